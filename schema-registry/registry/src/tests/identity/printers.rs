//! Imitations of what each client sends for a Protobuf file. They share no code with the registry's printer.

use super::protobuf::{Field, File, Item, Label, Message};
use base64::prelude::{BASE64_STANDARD, Engine};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Client {
    /// The file as its author wrote it.
    Source,
    /// Java after it has parsed the source: declarations are grouped by kind.
    JavaText,
    /// Java for a generated class: names are qualified, maps have entries, and oneofs have no options.
    JavaClass,
    /// Go prints a descriptor with `map<key, value>` and qualified names.
    Go,
    /// A descriptor in Base64.
    Python,
    /// A descriptor in which every field has a `json_name`.
    JavaScript,
}

const IMPORTS: [&str; 2] = ["confluent/meta.proto", "acme.proto"];

pub(super) fn print(file: &File, client: Client) -> String {
    let printer = Printer { client, is_proto3: file.is_proto3 };
    match client {
        Client::Python | Client::JavaScript => BASE64_STANDARD.encode(printer.file_descriptor(file)),
        _ => printer.file(file),
    }
}

struct Printer {
    client: Client,
    is_proto3: bool,
}

impl Printer {
    fn is_compiled(&self) -> bool {
        !matches!(self.client, Client::Source | Client::JavaText)
    }

    fn file(&self, file: &File) -> String {
        let syntax = match (self.is_proto3, self.client) {
            (true, _) => "syntax = \"proto3\";\n",
            (false, Client::JavaClass) => "",
            (false, _) => "syntax = \"proto2\";\n",
        };
        let mut imports = IMPORTS.map(|it| format!("import \"{it}\";\n"));
        if self.client == Client::Go {
            imports.sort();
        }
        let mut options = ["option java_multiple_files = true;\n", "option optimize_for = SPEED;\n"];
        if !self.is_compiled() {
            options.reverse();
        }
        let options = if file.has_options { options.concat() } else { String::new() };

        let mut types = Vec::from_iter(file.messages.iter().map(|it| self.message(it, ".shop")));
        let state = "enum State {\nNEW = 0;\nPAID = 2;\nLOST = 1;\n}\n".to_owned();
        types.insert(if self.client == Client::Source { 0 } else { types.len() }, state);
        format!("{syntax}package shop;\n{}{options}{}", imports.concat(), types.concat())
    }

    fn message(&self, message: &Message, scope: &str) -> String {
        let scope = format!("{scope}.{}", message.name);
        // Each declaration with the rank of its kind in Java's output.
        let mut lines = Vec::new();
        for item in &message.items {
            lines.push(match item {
                Item::Reserved(number) if self.is_compiled() => (0, format!("reserved {number};\n")),
                Item::Reserved(number) => (0, format!("reserved {number} to {number};\n")),
                Item::Field(field) => (1, self.field(field, self.single(), &scope)),
                Item::Oneof { name, is_required, fields } => {
                    let has_option = *is_required && self.client != Client::JavaClass;
                    let option = if has_option { "option (acme.required) = true;\n" } else { "" };
                    let fields = String::from_iter(fields.iter().map(|it| self.field(it, "", &scope)));
                    (2, format!("oneof {name} {{\n{option}{fields}}}\n"))
                }
                Item::Message(nested) => (3, self.message(nested, &scope)),
            });
            if let Some(field) = map(item).filter(|_| self.client == Client::JavaClass) {
                let (single, value) = (self.single(), self.type_name(field));
                let body = format!("option map_entry = true;\n{single}string key = 1;\n{single}{value} value = 2;\n");
                lines.push((3, format!("message {} {{\n{body}}}\n", entry_name(field))));
            }
        }
        if matches!(self.client, Client::JavaText | Client::JavaClass) {
            lines.sort_by_key(|it| it.0);
        }
        let comment = if self.client == Client::Source { "// A comment's { text\n" } else { "" };
        format!("{comment}message {} {{\n{}}}\n", message.name, String::from_iter(lines.into_iter().map(|it| it.1)))
    }

    fn single(&self) -> &'static str {
        if self.is_proto3 { "" } else { "optional " }
    }

    fn type_name(&self, field: &Field) -> String {
        let is_qualified = self.is_compiled() && is_named(field);
        format!("{}{}", if is_qualified { ".shop." } else { "" }, field.kind.0)
    }

    fn field(&self, field: &Field, single: &str, scope: &str) -> String {
        let kind = match (field.label, self.type_name(field)) {
            (Label::Single, name) => format!("{single}{name}"),
            (Label::Repeated, name) => format!("repeated {name}"),
            (Label::Map, _) if self.client == Client::JavaClass => format!("repeated {scope}.{}", entry_name(field)),
            (Label::Map, name) => format!("map<string, {name}>"),
        };
        let mut options = Vec::from_iter(field.is_deprecated.then(|| "deprecated = true".to_owned()));
        options.extend(field.tag.map(|tag| match self.is_compiled() {
            true => format!("(confluent.field_meta) = {{\ntags: [\n\"{tag}\"\n]\n}}"),
            false => format!("(confluent.field_meta).tags = \"{tag}\""),
        }));
        options.extend(field.unit.map(|unit| format!("(acme.unit) = \"{unit}\"")));
        options.extend(field.range.map(|(min, max)| match self.is_compiled() {
            true => format!("(acme.range) = {{\nmin: {min},\nmax: {max}\n}}"),
            false => format!("(acme.range).min = {min}, (acme.range).max = {max}"),
        }));
        if !self.is_compiled() {
            options.reverse();
        }
        let options = if options.is_empty() { String::new() } else { format!(" [{}]", options.join(", ")) };
        format!("{kind} {} = {}{options};\n", field.name, field.number)
    }

    /// The numbers here and below are those of the fields in `descriptor.proto`.
    fn file_descriptor(&self, file: &File) -> Vec<u8> {
        let mut parts = vec![bytes(1, "shop.proto"), bytes(2, "shop")];
        parts.extend(IMPORTS.map(|it| bytes(3, it)));
        parts.extend(file.messages.iter().map(|it| bytes(4, self.message_descriptor(it, ".shop"))));
        let constants =
            [("NEW", 0), ("PAID", 2), ("LOST", 1)].map(|it| bytes(2, [bytes(1, it.0), int(2, it.1)].concat()));
        parts.push(bytes(5, [bytes(1, "State"), constants.concat()].concat()));
        parts.extend(file.has_options.then(|| bytes(8, [int(9, 1), int(10, 1)].concat())));
        parts.extend(self.is_proto3.then(|| bytes(12, "proto3")));
        parts.concat()
    }

    fn message_descriptor(&self, message: &Message, scope: &str) -> Vec<u8> {
        let scope = format!("{scope}.{}", message.name);
        let (mut parts, mut oneofs) = (vec![bytes(1, &message.name)], 0);
        for item in &message.items {
            match item {
                Item::Reserved(number) => parts.push(bytes(9, [int(1, *number), int(2, number + 1)].concat())),
                Item::Field(field) => parts.push(bytes(2, self.field_descriptor(field, &scope))),
                Item::Oneof { name, is_required, fields } => {
                    let options = if *is_required { bytes(2, int(50001, 1)) } else { Vec::new() };
                    parts.push(bytes(8, [bytes(1, name), options].concat()));
                    parts.extend(
                        fields.iter().map(|it| bytes(2, [self.field_descriptor(it, &scope), int(9, oneofs)].concat())),
                    );
                    oneofs += 1;
                }
                Item::Message(nested) => parts.push(bytes(3, self.message_descriptor(nested, &scope))),
            }
            if let Some(field) = map(item) {
                let member = |name: &str, number, kind| {
                    let (name, label) = (name.to_owned(), Label::Single);
                    let plain =
                        Field { name, number, label, kind, is_deprecated: false, tag: None, unit: None, range: None };
                    bytes(2, self.field_descriptor(&plain, &scope))
                };
                let fields = [member("key", 1, ("string", 9)), member("value", 2, field.kind)].concat();
                parts.push(bytes(3, [bytes(1, entry_name(field)), fields, bytes(7, int(7, 1))].concat()));
            }
        }
        parts.concat()
    }

    fn field_descriptor(&self, field: &Field, scope: &str) -> Vec<u8> {
        let label = if field.label == Label::Single { 1 } else { 3 };
        let mut parts = vec![bytes(1, &field.name), int(3, field.number), int(4, label)];
        if field.label == Label::Map {
            parts.extend([int(5, 11), bytes(6, format!("{scope}.{}", entry_name(field)))]);
        } else {
            parts.push(int(5, field.kind.1));
            parts.extend(is_named(field).then(|| bytes(6, self.type_name(field))));
        }
        let options = [
            field.is_deprecated.then(|| int(3, 1)),
            field.tag.map(|it| bytes(1088, bytes(3, it))),
            field.unit.map(|it| bytes(50001, it)),
            field.range.map(|(min, max)| bytes(50002, [int(1, min), int(2, max)].concat())),
        ];
        parts.extend(options.into_iter().flatten().reduce(|a, b| [a, b].concat()).map(|it| bytes(8, it)));
        parts.extend((self.client == Client::JavaScript).then(|| bytes(10, field.name.replace("_f", "F"))));
        parts.concat()
    }
}

fn map(item: &Item) -> Option<&Field> {
    match item {
        Item::Field(field) if field.label == Label::Map => Some(field),
        _ => None,
    }
}

fn is_named(field: &Field) -> bool {
    field.kind.0.starts_with(char::is_uppercase)
}

fn entry_name(field: &Field) -> String {
    field.name.replace("my_f", "MyF") + "Entry"
}

fn varint(value: u64) -> Vec<u8> {
    if value < 0x80 { vec![value as u8] } else { [vec![value as u8 | 0x80], varint(value >> 7)].concat() }
}

fn int(number: u64, value: u64) -> Vec<u8> {
    [varint(number << 3), varint(value)].concat()
}

fn bytes(number: u64, value: impl AsRef<[u8]>) -> Vec<u8> {
    let value = value.as_ref();
    [&varint((number << 3) | 2), &varint(value.len() as u64), value].concat()
}
