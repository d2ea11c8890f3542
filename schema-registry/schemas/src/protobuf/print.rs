//! Prints a linked descriptor as `.proto` text. Messages keep their order in every form, because message indexes depend on it.

use super::options::{Options, quote};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ServiceDescriptor, Syntax,
};
use prost_types::FieldDescriptorProto;
use prost_types::field_descriptor_proto::{Label, Type};
use std::collections::{HashMap, HashSet};

const FIELD_NUMBER_MAX: i64 = (1 << 29) - 1;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    /// In the order of declaration within each kind.
    Canonical,
    /// Imports, fields, enum constants, extensions and reservations are sorted.
    Normalized,
}

/// The choices that remain once the order is fixed.
#[derive(Clone, Copy)]
pub(super) enum Spelling<'a> {
    /// It parses in any scope, and is what 0.4 stored.
    Plain,
    /// Without weak imports, which Java's client drops.
    Identity,
    /// Also without the options that Java's client drops from a generated class.
    Generated,
    /// The declarations that Confluent's registry prints for a descriptor. Its comparisons ignore only whitespace and comments.
    Confluent(&'a Explicit),
    /// The same without the options that Confluent drops from a descriptor: those that Java drops, and all custom ones but its own.
    ConfluentLossy(&'a Explicit),
}

/// What a submitted descriptor states although it is the default. Linking loses that.
#[derive(Default)]
pub(super) struct Explicit {
    pub(super) has_syntax: bool,
    /// The full names of the fields that have a `json_name`.
    pub(super) json_names: HashSet<String>,
}

impl<'a> Spelling<'a> {
    /// What the descriptor states, if the spelling is Confluent's.
    pub(super) fn explicit(self) -> Option<&'a Explicit> {
        match self {
            Spelling::Confluent(explicit) | Spelling::ConfluentLossy(explicit) => Some(explicit),
            Spelling::Plain | Spelling::Identity | Spelling::Generated => None,
        }
    }

    /// Whether it lacks the options that Java's printer drops.
    pub(super) fn is_lossy(self) -> bool {
        matches!(self, Spelling::Generated | Spelling::ConfluentLossy(_))
    }
}

pub(super) fn file(file: &FileDescriptor, form: Form) -> String {
    spelled(file, form, Spelling::Plain)
}

pub(super) fn spelled(file: &FileDescriptor, form: Form, spelling: Spelling<'_>) -> String {
    let mut printer = Printer {
        text: String::new(),
        depth: 0,
        scope: file.package_name().to_owned(),
        form,
        spelling,
        syntax: file.syntax(),
        maps: HashSet::new(),
        options: Options::new(form, spelling),
    };
    printer.file(file);
    printer.text
}

struct Printer<'a> {
    text: String,
    depth: usize,
    /// The full name of the enclosing message or package.
    scope: String,
    form: Form,
    spelling: Spelling<'a>,
    syntax: Syntax,
    /// The full names of the entries that are printed as `map<key, value>`, instead of as a message.
    maps: HashSet<String>,
    options: Options<'a>,
}

impl Printer<'_> {
    fn line(&mut self, line: &str) {
        self.text.extend([&"  ".repeat(self.depth), line, "\n"]);
    }

    /// Separates what follows from what precedes it in the same block.
    fn gap(&mut self) {
        if !self.text.is_empty() && !self.text.ends_with("{\n") && !self.text.ends_with("\n\n") {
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
        match (self.syntax, self.spelling.explicit()) {
            (Syntax::Proto3, _) => self.line("syntax = \"proto3\";"),
            (_, Some(explicit)) if !explicit.has_syntax || self.form == Form::Normalized => {}
            _ => self.line("syntax = \"proto2\";"),
        }
        if !file.package_name().is_empty() {
            self.line(&format!("package {};", file.package_name()));
        }
        let proto = file.file_descriptor_proto();
        let imports = proto.dependency.iter().zip(0..).map(|(path, index)| {
            let weak = if proto.weak_dependency.contains(&index) { "weak " } else { "" };
            let modifier = if proto.public_dependency.contains(&index) { "public " } else { weak };
            format!("import {modifier}{};", quote(path))
        });
        let keeps_weak = !matches!(self.spelling, Spelling::Identity | Spelling::Generated);
        let imports = imports.filter(|it| keeps_weak || !it.starts_with("import weak"));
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
        for run in self.arranged(extensions).chunk_by(|a, b| a.containing_message() == b.containing_message()) {
            self.block(&format!("extend .{}", run[0].containing_message().full_name()), |printer| {
                run.iter().for_each(|it| printer.field(it.field_descriptor_proto(), &it.kind(), &it.options()));
            });
        }
    }

    /// Confluent has one block for each extended message, in the order of their first extensions.
    fn arranged(&self, extensions: Vec<ExtensionDescriptor>) -> Vec<ExtensionDescriptor> {
        let extended = |it: &ExtensionDescriptor| it.containing_message().full_name().to_owned();
        if self.spelling.explicit().is_none() {
            return self.ordered(extensions.into_iter(), |it| (extended(it), it.number()));
        }
        let first: HashMap<String, usize> =
            extensions.iter().enumerate().rev().map(|(at, it)| (extended(it), at)).collect();
        let mut extensions = self.ordered(extensions.into_iter(), ExtensionDescriptor::number);
        extensions.sort_by_cached_key(|it| first[&extended(it)]);
        extensions
    }

    fn options(&mut self, of: &DynamicMessage) {
        self.paragraph(&self.options.print(of).iter().map(|it| format!("option {it};")).collect::<Vec<_>>());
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

        if self.form == Form::Normalized || self.spelling.explicit().is_none() {
            self.maps.extend(implicit_entries(message, self.form));
        }
        // A descriptor's fields are in the order of declaration, and `fields` has them by number.
        let declared = proto.field.iter().filter_map(|it| message.get_field_by_name(it.name()));
        let mut fields = self.ordered(declared, FieldDescriptor::number);
        if self.spelling.explicit().is_some() {
            fields.sort_by_key(|it| it.containing_oneof().is_some_and(|it| !it.is_synthetic()));
        }
        if !fields.is_empty() {
            self.gap();
        }
        let mut printed = HashSet::new();
        for field in &fields {
            match field.containing_oneof().filter(|it| !it.is_synthetic()) {
                None => self.field(field.field_descriptor_proto(), &field.kind(), &field.options()),
                Some(oneof) if printed.insert(oneof.name().to_owned()) => {
                    self.block(&format!("oneof {}", oneof.name()), |printer| {
                        if !printer.spelling.is_lossy() {
                            printer.options(&oneof.options());
                        }
                        for it in printer.ordered(oneof.fields(), FieldDescriptor::number) {
                            printer.field(it.field_descriptor_proto(), &it.kind(), &it.options());
                        }
                    })
                }
                Some(_) => {}
            }
        }

        let ranges = self.ordered(proto.extension_range.iter(), |it| it.start());
        let ranges = ranges.iter().map(|it| range(it.start().into(), i64::from(it.end()) - 1, FIELD_NUMBER_MAX));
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
        let is_explicit =
            self.spelling.explicit().is_some_and(|it| it.json_names.contains(&qualified(&self.scope, field.name())));
        if let Some(name) = field.json_name.as_ref().filter(|&it| is_explicit || *it != default_json_name(field.name()))
        {
            settings.push(format!("json_name = {}", quote(name)));
        }
        settings.extend(self.options.print(field_options));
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
                format!("{} = {}{};", it.name(), it.number(), bracketed(&printer.options.print(&it.options())))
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
                if printer.options.print(&method.options()).is_empty() {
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

pub(super) fn qualified(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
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
