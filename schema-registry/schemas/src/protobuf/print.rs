//! Prints a linked descriptor as `.proto` text. Messages keep their order in every form, because message indexes depend on it.

use super::payload::sorted_entries;
use crate::limits::TOTAL_BYTES_MAX;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax, Value,
};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use std::cell::Cell;
use std::collections::HashSet;

const FIELD_NUMBER_MAX: i64 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    /// In the order of declaration within each kind.
    Canonical,
    /// Imports, fields, enum constants and reservations are sorted.
    Normalized,
}

pub(super) fn file(file: &FileDescriptor, form: Form) -> String {
    let mut printer = Printer {
        text: String::new(),
        depth: 0,
        scope: file.package_name().to_owned(),
        form,
        syntax: file.syntax(),
        maps: HashSet::new(),
        room: Room(Cell::new(TOTAL_BYTES_MAX)),
    };
    printer.file(file);
    printer.text
}

struct Printer {
    text: String,
    depth: usize,
    /// The full name of the enclosing message or package.
    scope: String,
    form: Form,
    syntax: Syntax,
    /// The full names of the entries that are printed as `map<key, value>`, instead of as a message.
    maps: HashSet<String>,
    room: Room,
}

impl Printer {
    fn line(&mut self, line: &str) {
        self.text.extend([&"  ".repeat(self.depth), line, "\n"]);
    }

    /// Separates what follows from what precedes it in the same block.
    fn gap(&mut self) {
        if !self.text.ends_with("{\n") && !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }

    fn paragraph(&mut self, lines: &[String]) {
        if !lines.is_empty() {
            self.gap();
        }
        lines.iter().for_each(|line| self.line(line));
    }

    fn block(&mut self, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}");
    }

    fn ordered<T, K: Ord>(&self, items: impl Iterator<Item = T>, key: impl FnMut(&T) -> K) -> Vec<T> {
        let mut items: Vec<T> = items.collect();
        if self.form == Form::Normalized {
            items.sort_by_key(key);
        }
        items
    }

    fn file(&mut self, file: &FileDescriptor) {
        self.line(if self.syntax == Syntax::Proto3 { "syntax = \"proto3\";" } else { "syntax = \"proto2\";" });
        if !file.package_name().is_empty() {
            self.line(&format!("package {};", file.package_name()));
        }
        let proto = file.file_descriptor_proto();
        let imports = proto.dependency.iter().zip(0..).map(|(path, index)| {
            let weak = if proto.weak_dependency.contains(&index) { "weak " } else { "" };
            let modifier = if proto.public_dependency.contains(&index) { "public " } else { weak };
            format!("import {modifier}{};", quote(path))
        });
        self.paragraph(&self.ordered(imports, String::clone));
        self.options(&file.options());
        self.declarations(file.messages().collect(), file.enums().collect(), file.extensions().collect());
        file.services().for_each(|service| self.service(&service));
    }

    fn declarations(
        &mut self,
        messages: Vec<MessageDescriptor>,
        enums: Vec<EnumDescriptor>,
        extensions: Vec<ExtensionDescriptor>,
    ) {
        if !messages.is_empty() || !enums.is_empty() || !extensions.is_empty() {
            self.gap();
        }
        let groups = message_names(extensions.iter().filter(|it| it.is_group()).map(ExtensionDescriptor::kind));
        for message in messages.iter().filter(|it| !groups.contains(it.full_name())) {
            self.block(&format!("message {}", message.name()), |it| it.message(message));
        }
        enums.iter().for_each(|it| self.enumeration(it));
        for run in extensions.chunk_by(|a, b| a.containing_message() == b.containing_message()) {
            self.block(&format!("extend .{}", run[0].containing_message().full_name()), |printer| {
                run.iter().for_each(|it| printer.field(it.field_descriptor_proto(), &it.kind(), &it.options()));
            });
        }
    }

    fn options(&mut self, of: &DynamicMessage) {
        self.paragraph(&options(of, &self.room).iter().map(|it| format!("option {it};")).collect::<Vec<_>>());
    }

    fn reserved<'a>(
        &mut self,
        ranges: impl Iterator<Item = (i64, i64)>,
        max: i64,
        names: impl Iterator<Item = &'a str>,
    ) {
        let ranges = self.ordered(ranges, |it| *it).into_iter().map(|(first, last)| range(first, last, max));
        let names = self.ordered(names, |it| *it).into_iter().map(quote);
        self.paragraph(&ranges.chain(names).map(|it| format!("reserved {it};")).collect::<Vec<_>>());
    }

    fn message(&mut self, message: &MessageDescriptor) {
        let outer = std::mem::replace(&mut self.scope, message.full_name().to_owned());
        self.options(&message.options());
        let proto = message.descriptor_proto();
        let ranges = proto.reserved_range.iter().map(|it| (it.start().into(), i64::from(it.end()) - 1));
        self.reserved(ranges, FIELD_NUMBER_MAX, message.reserved_names());

        self.maps.extend(implicit_entries(message, self.form));
        // A descriptor's fields are in the order of declaration, and `fields` has them by number.
        let declared = proto.field.iter().filter_map(|it| message.get_field_by_name(it.name()));
        let fields = self.ordered(declared, FieldDescriptor::number);
        if !fields.is_empty() {
            self.gap();
        }
        let mut printed = HashSet::new();
        for field in &fields {
            match field.containing_oneof().filter(|it| !it.is_synthetic()) {
                None => self.field(field.field_descriptor_proto(), &field.kind(), &field.options()),
                Some(oneof) if printed.insert(oneof.name().to_owned()) => {
                    self.block(&format!("oneof {}", oneof.name()), |printer| {
                        printer.options(&oneof.options());
                        for it in printer.ordered(oneof.fields(), FieldDescriptor::number) {
                            printer.field(it.field_descriptor_proto(), &it.kind(), &it.options());
                        }
                    })
                }
                Some(_) => {}
            }
        }

        let ranges =
            proto.extension_range.iter().map(|it| range(it.start().into(), i64::from(it.end()) - 1, FIELD_NUMBER_MAX));
        self.paragraph(&ranges.map(|it| format!("extensions {it};")).collect::<Vec<_>>());
        let groups = message_names(fields.iter().filter(|it| it.is_group()).map(FieldDescriptor::kind));
        let nested = message
            .child_messages()
            .filter(|it| !groups.contains(it.full_name()) && !self.maps.contains(it.full_name()));
        self.declarations(nested.collect(), message.child_enums().collect(), message.child_extensions().collect());
        self.scope = outer;
    }

    fn field(&mut self, field: &FieldDescriptorProto, kind: &Kind, field_options: &DynamicMessage) {
        let mut settings = Vec::new();
        if let Some(default) = &field.default_value {
            settings.push(match kind {
                Kind::String => format!("default = {}", quote(default)),
                // The descriptor holds bytes already escaped.
                Kind::Bytes => format!("default = \"{default}\""),
                _ => format!("default = {default}"),
            });
        }
        if let Some(name) = field.json_name.as_ref().filter(|&it| *it != default_json_name(field.name())) {
            settings.push(format!("json_name = {}", quote(name)));
        }
        settings.extend(options(field_options, &self.room));
        let tail = format!("= {}{}", field.number(), bracketed(&settings));
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if field.proto3_optional() => "optional ",
            Label::Optional if self.syntax == Syntax::Proto2 && field.oneof_index.is_none() => "optional ",
            Label::Optional => "",
        };
        match kind {
            Kind::Message(entry)
                if self.maps.contains(entry.full_name()) && is_own_entry(field, entry, &self.scope) =>
            {
                let (key, value) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
                self.line(&format!("map<{}, {}> {} {tail};", type_name(&key), type_name(&value), field.name()));
            }
            // A descriptor can name any message as a group, even one that encloses the field.
            Kind::Message(group) if field.r#type() == Type::Group && is_own_group(field, group, &self.scope) => {
                self.block(&format!("{label}group {} {tail}", group.name()), |it| it.message(group));
            }
            _ => self.line(&format!("{label}{} {} {tail};", type_name(kind), field.name())),
        }
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        self.block(&format!("enum {}", enumeration.name()), |printer| {
            printer.options(&enumeration.options());
            let ranges = enumeration.reserved_ranges().map(|it| (i64::from(*it.start()), i64::from(*it.end())));
            printer.reserved(ranges, i32::MAX.into(), enumeration.reserved_names());
            // The first constant is the default, so it stays first.
            let declared = enumeration.enum_descriptor_proto().value.iter().enumerate();
            let constants = printer.ordered(declared, |(index, it)| (*index > 0, it.number()));
            let constants = constants.iter().filter_map(|(_, it)| enumeration.get_value_by_name(it.name()));
            let lines = constants.map(|it| {
                format!("{} = {}{};", it.name(), it.number(), bracketed(&options(&it.options(), &printer.room)))
            });
            printer.paragraph(&lines.collect::<Vec<_>>());
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.gap();
        self.block(&format!("service {}", service.name()), |printer| {
            printer.options(&service.options());
            for method in service.methods() {
                let side = |is_stream, it: MessageDescriptor| {
                    format!("({}.{})", if is_stream { "stream " } else { "" }, it.full_name())
                };
                let input = side(method.is_client_streaming(), method.input());
                let head = format!(
                    "rpc {} {input} returns {}",
                    method.name(),
                    side(method.is_server_streaming(), method.output())
                );
                if options(&method.options(), &printer.room).is_empty() {
                    printer.line(&format!("{head};"));
                } else {
                    printer.block(&head, |it| it.options(&method.options()));
                }
            }
        });
    }
}

/// The entries that can be printed as `map<key, value>`. In Confluent's Java and Python serializers, an entry that precedes a nested
/// message counts towards that message's index, so it must keep its place. Their normalized form has no entries.
fn implicit_entries(message: &MessageDescriptor, form: Form) -> HashSet<String> {
    let is_map = |field: &FieldDescriptor| {
        field
            .kind()
            .as_message()
            .is_some_and(|it| is_own_entry(field.field_descriptor_proto(), it, message.full_name()))
    };
    let entries = message_names(message.fields().filter(is_map).map(|it| it.kind()));
    if form == Form::Normalized {
        return entries;
    }
    let nested: Vec<String> = message.child_messages().map(|it| it.full_name().to_owned()).collect();
    nested.into_iter().rev().take_while(|it| entries.contains(it)).collect()
}

/// Whether a compiler would generate this entry for the field.
fn is_own_entry(field: &FieldDescriptorProto, entry: &MessageDescriptor, scope: &str) -> bool {
    entry.is_map_entry()
        && field.label() == Label::Repeated
        && entry.full_name() == format!("{scope}.{}Entry", default_json_name(&format!("_{}", field.name())))
}

fn message_names(kinds: impl Iterator<Item = Kind>) -> HashSet<String> {
    kinds.filter_map(|it| it.as_message().map(|it| it.full_name().to_owned())).collect()
}

/// Whether the group is declared beside the field and named after it, so that it is printed once.
fn is_own_group(field: &FieldDescriptorProto, group: &MessageDescriptor, scope: &str) -> bool {
    field.name() == group.name().to_ascii_lowercase()
        && group.full_name().rsplit_once('.').map_or("", |it| it.0) == scope
}

/// A scalar's keyword, or a fully qualified name, which no declaration can shadow.
pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(it) => format!(".{}", it.full_name()),
        Kind::Enum(it) => format!(".{}", it.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn default_json_name(name: &str) -> String {
    let previous = std::iter::once(' ').chain(name.chars());
    let letters = name.chars().zip(previous).filter(|(it, _)| *it != '_');
    letters.map(|(it, previous)| if previous == '_' { it.to_ascii_uppercase() } else { it }).collect()
}

fn range(first: i64, last: i64, max: i64) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last == max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn bracketed(settings: &[String]) -> String {
    if settings.is_empty() { String::new() } else { format!(" [{}]", settings.join(", ")) }
}

/// The bytes that names in options can still take. A list repeats a long name for each short element. Names are left out only from a
/// text that is already far too large to be accepted.
struct Room(Cell<usize>);

impl Room {
    fn take<'a>(&self, name: &'a str) -> &'a str {
        self.0.set(self.0.get().saturating_sub(name.len()));
        if self.0.get() > 0 { name } else { "_" }
    }
}

fn options(options: &DynamicMessage, room: &Room) -> Vec<String> {
    members(options, " = ", ('(', ')'), room)
}

/// Each value that is set, with its name. An option and a member of its value differ only in punctuation.
fn members(message: &DynamicMessage, separator: &str, (open, close): (char, char), room: &Room) -> Vec<String> {
    let root = if open == '(' { "." } else { "" };
    // The text format calls a group by its type's name.
    let spelled = |field: &FieldDescriptor| match field.kind() {
        Kind::Message(group) if field.is_group() => group.name().to_owned(),
        _ => field.name().to_owned(),
    };
    let fields = message.fields().map(|(it, value)| (spelled(&it), it.kind(), value));
    let extensions =
        message.extensions().map(|(it, value)| (format!("{open}{root}{}{close}", it.full_name()), it.kind(), value));
    let mut lines = Vec::new();
    for (name, kind, value) in fields.chain(extensions) {
        lines.extend(constants(value, &kind, room).iter().map(|it| format!("{}{separator}{it}", room.take(&name))));
    }
    lines
}

/// The value as a constant, or as one for each element of a list or map.
fn constants(value: &Value, kind: &Kind, room: &Room) -> Vec<String> {
    vec![match value {
        Value::List(items) => return items.iter().flat_map(|it| constants(it, kind, room)).collect(),
        Value::Map(entries) => {
            let kind = kind.as_message().map_or(Kind::Bytes, |it| it.map_entry_value_field().kind());
            let one = |it: &Value| constants(it, &kind, room).concat();
            let entries = sorted_entries(entries).into_iter();
            return entries
                .map(|(key, value)| format!("{{ key: {}, value: {} }}", one(&key.clone().into()), one(value)))
                .collect();
        }
        Value::Message(it) => format!("{{ {} }}", members(it, ": ", ('[', ']'), room).join(", ")),
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|it| it.get_value(*number))
            .map_or_else(|| number.to_string(), |it| room.take(it.name()).to_owned()),
        Value::String(it) => quote(it),
        Value::Bytes(it) => format!("\"{}\"", it.escape_ascii()),
        Value::Bool(it) => it.to_string(),
        Value::I32(it) => it.to_string(),
        Value::I64(it) => it.to_string(),
        Value::U32(it) => it.to_string(),
        Value::U64(it) => it.to_string(),
        Value::F32(it) => format!("{it:?}").to_lowercase(),
        Value::F64(it) => format!("{it:?}").to_lowercase(),
    }]
}

fn quote(text: &str) -> String {
    let escape =
        |it: char| if it.is_ascii() && it != '\'' { (it as u8).escape_ascii().to_string() } else { it.to_string() };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
