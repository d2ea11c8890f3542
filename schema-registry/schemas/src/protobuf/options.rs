//! Prints the options of a declaration, and their values.

use super::payload::sorted_entries;
use super::print::{Form, Spelling};
use crate::limits::TOTAL_BYTES_MAX;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, ReflectMessage, Value};
use std::cell::Cell;

/// The standard options that Java's client does not print for a generated class.
const DROPPED_BY_JAVA: &[&str] = &[
    "lazy",
    "unverified_lazy",
    "weak",
    "message_set_wire_format",
    "php_generic_services",
    "deprecated_legacy_json_field_conflicts",
];

pub(super) struct Options<'a> {
    form: Form,
    spelling: Spelling<'a>,
    /// The bytes that names can still take. A list repeats a long name for each short element. Names are left out only from a text
    /// that is already far too large to be accepted.
    room: Cell<usize>,
}

/// A field of a message that is set.
struct Member<'a> {
    /// An extension's is its full name.
    name: String,
    is_extension: bool,
    kind: Kind,
    value: &'a Value,
}

impl<'a> Options<'a> {
    pub(super) fn new(form: Form, spelling: Spelling<'a>) -> Options<'a> {
        Options { form, spelling, room: Cell::new(TOTAL_BYTES_MAX) }
    }

    /// Each as `name = value`. A repeated option is printed once for each element.
    pub(super) fn print(&self, options: &DynamicMessage) -> Vec<String> {
        let mut members = self.members(options);
        if self.spelling.is_lossy() {
            members.retain(|it| it.is_extension || !DROPPED_BY_JAVA.contains(&it.name.as_str()));
        }
        if matches!(self.spelling, Spelling::ConfluentLossy(_)) {
            members.retain(|it| !it.is_extension || it.name.starts_with("confluent."));
        }
        // Confluent has the standard options in the order of `descriptor.proto`, then its own, then the others.
        if self.is_confluents() && self.form == Form::Canonical && members.len() > 1 {
            let descriptor = options.descriptor();
            let declared = &descriptor.descriptor_proto().field;
            members.sort_by_key(|member| {
                let position = declared.iter().position(|it| it.name() == member.name);
                (member.is_extension, position, !member.name.starts_with("confluent."))
            });
        }

        let root = if self.is_confluents() { "" } else { "." };
        let mut lines = Vec::new();
        for Member { name, is_extension, kind, value } in members {
            let name = if is_extension { format!("({root}{name})") } else { name };
            lines.extend(self.constants(value, &kind).iter().map(|it| format!("{} = {it}", self.take(&name))));
        }
        lines
    }

    fn is_confluents(&self) -> bool {
        self.spelling.explicit().is_some()
    }

    fn take<'n>(&self, name: &'n str) -> &'n str {
        self.room.set(self.room.get().saturating_sub(name.len()));
        if self.room.get() > 0 { name } else { "_" }
    }

    /// By number, extensions last. Confluent normalizes by name.
    fn members<'m>(&self, message: &'m DynamicMessage) -> Vec<Member<'m>> {
        // The text format calls a group by its type's name.
        let spelled = |field: &FieldDescriptor| match field.kind() {
            Kind::Message(group) if field.is_group() => group.name().to_owned(),
            _ => field.name().to_owned(),
        };
        let fields = message.fields().map(|(it, value)| Member {
            name: spelled(&it),
            is_extension: false,
            kind: it.kind(),
            value,
        });
        let extensions = message.extensions().map(|(it, value)| Member {
            name: it.full_name().to_owned(),
            is_extension: true,
            kind: it.kind(),
            value,
        });
        let mut members: Vec<_> = fields.chain(extensions).collect();
        if self.is_confluents() && self.form == Form::Normalized {
            members.sort_by(|left, right| left.name.cmp(&right.name));
        }
        members
    }

    /// A message in the text format.
    fn aggregate(&self, message: &DynamicMessage) -> String {
        let mut parts = Vec::new();
        for Member { name, is_extension, kind, value } in self.members(message) {
            let name = if is_extension { format!("[{name}]") } else { name };
            let mut constants = self.constants(value, &kind);
            let is_list = matches!(value, Value::List(_) | Value::Map(_));
            if is_list && self.is_confluents() && (self.form == Form::Canonical || constants.len() > 1) {
                constants = vec![format!("[{}]", constants.join(", "))];
            }
            parts.extend(constants.iter().map(|it| format!("{}: {it}", self.take(&name))));
        }
        format!("{{ {} }}", parts.join(", "))
    }

    fn entry(&self, key: &str, value: &str) -> String {
        // Confluent prints the parameters of a decimal with the value first.
        if self.is_confluents() && self.form == Form::Canonical && matches!(key, "\"precision\"" | "\"scale\"") {
            return format!("{{ value: {value}, key: {key} }}");
        }
        format!("{{ key: {key}, value: {value} }}")
    }

    fn float(&self, digits: &str) -> String {
        // Confluent normalizes a whole number to an integer.
        let is_normalized = self.is_confluents() && self.form == Form::Normalized;
        digits.strip_suffix(".0").filter(|it| is_normalized && *it != "-0").unwrap_or(digits).to_lowercase()
    }

    /// The value as a constant, or as one for each element of a list or map.
    fn constants(&self, value: &Value, kind: &Kind) -> Vec<String> {
        vec![match value {
            Value::List(items) => return items.iter().flat_map(|it| self.constants(it, kind)).collect(),
            Value::Map(entries) => {
                let kind = kind.as_message().map_or(Kind::Bytes, |it| it.map_entry_value_field().kind());
                let one = |it: &Value| self.constants(it, &kind).concat();
                let entries = sorted_entries(entries).into_iter();
                return entries.map(|(key, value)| self.entry(&one(&key.clone().into()), &one(value))).collect();
            }
            Value::Message(it) => self.aggregate(it),
            Value::EnumNumber(number) => kind
                .as_enum()
                .and_then(|it| it.get_value(*number))
                .map_or_else(|| number.to_string(), |it| self.take(it.name()).to_owned()),
            Value::String(it) => quote(it),
            Value::Bytes(it) => format!("\"{}\"", it.escape_ascii()),
            Value::Bool(it) => it.to_string(),
            Value::I32(it) => it.to_string(),
            Value::I64(it) => it.to_string(),
            Value::U32(it) => it.to_string(),
            Value::U64(it) => it.to_string(),
            Value::F32(it) => self.float(&format!("{it:?}")),
            Value::F64(it) => self.float(&format!("{it:?}")),
        }]
    }
}

pub(super) fn quote(text: &str) -> String {
    let escape =
        |it: char| if it.is_ascii() && it != '\'' { (it as u8).escape_ascii().to_string() } else { it.to_string() };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
