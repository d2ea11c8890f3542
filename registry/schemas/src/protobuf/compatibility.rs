//! Whether a reader's file can read what a writer's file describes. Fields are matched by number, and messages by name.

use super::{messages, print::type_name};
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;
use prost_reflect::{Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};
use std::collections::HashSet;

const NEW_NUMBER: &str = "restore the field, and add another with a new number";

pub(super) fn compare(reader: &FileDescriptor, writer: &FileDescriptor) -> Vec<Incompatibility> {
    let mut comparison = Comparison { found: Vec::new(), pending: messages(writer) };
    if reader.package_name() != writer.package_name() {
        let problem = format!(
            "the reader's package is '{}', and the writer's is '{}'",
            reader.package_name(),
            writer.package_name()
        );
        comparison.report("PACKAGE_CHANGED", "", problem, "keep the package, or use another subject");
        return comparison.found;
    }
    // Each message is compared once, including imported ones that fields use, so the work is linear.
    let mut seen = HashSet::new();
    comparison.pending.reverse();
    while let Some(written) = comparison.pending.pop() {
        let name = written.full_name();
        if !seen.insert(name.to_owned()) {
            continue;
        }
        match reader.parent_pool().get_message_by_name(name) {
            Some(read) => comparison.message(&read, &written),
            None => comparison.report(
                "MESSAGE_REMOVED",
                name,
                format!("the reader lacks the message {name}"),
                "keep the message",
            ),
        }
    }
    comparison.found
}

struct Comparison {
    found: Vec<Incompatibility>,
    /// The writer's messages that are still to be compared.
    pending: Vec<MessageDescriptor>,
}

impl Comparison {
    fn report(&mut self, kind: &'static str, name: &str, problem: String, remedy: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { kind, path: format!("/{name}"), problem, remedy: remedy.to_owned() });
        }
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        let is_required = |it: &FieldDescriptor| it.cardinality() == Cardinality::Required;
        for read in reader
            .fields()
            .filter(|it| is_required(it) && !writer.get_field(it.number()).is_some_and(|it| is_required(&it)))
        {
            let problem = format!("the reader requires the field '{}', and the writer does not", read.name());
            self.report("REQUIRED_FIELD_ADDED", read.full_name(), problem, "make the field optional");
        }
        let read_oneofs: HashSet<String> = reader.oneofs().map(|it| it.name().to_owned()).collect();
        for written in writer.fields() {
            let (name, read) = (written.name(), reader.get_field(written.number()));
            if let Some(read) = &read {
                self.field(read, &written);
            } else if is_required(&written) {
                let problem = format!("the reader lacks the writer's required field '{name}'");
                self.report("REQUIRED_FIELD_REMOVED", written.full_name(), problem, "keep the field");
            }
            if let Some(old) = oneof(&written).filter(|it| read_oneofs.contains(it.name()))
                && read.as_ref().and_then(oneof).is_none_or(|it| it.name() != old.name())
            {
                let problem = format!("the reader's oneof '{}' lacks the writer's field '{name}'", old.name());
                self.report("ONEOF_FIELD_REMOVED", written.full_name(), problem, "keep the field in the oneof");
            }
        }
        reader.oneofs().for_each(|it| self.oneof(&it, writer));
    }

    /// The reader keeps one field of a oneof, so the writer must not be able to set two of them.
    fn oneof(&mut self, reader: &OneofDescriptor, writer: &MessageDescriptor) {
        let written = reader.fields().filter_map(|it| writer.get_field(it.number()));
        let (grouped, moved): (Vec<_>, Vec<_>) = written.partition(|it| oneof(it).is_some());
        let sources: HashSet<String> = grouped.iter().filter_map(oneof).map(|it| it.name().to_owned()).collect();
        let kind = match (moved.len(), sources.len()) {
            (0, 0 | 1) | (1, 0) => return,
            (0 | 1, _) => "FIELD_MOVED_TO_EXISTING_ONEOF",
            _ => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        };
        let names: Vec<&str> = moved.iter().chain(&grouped).map(FieldDescriptor::name).collect();
        let problem = format!(
            "the reader's oneof '{}' has fields that the writer can set together: {}",
            reader.name(),
            names.join(", ")
        );
        self.report(kind, reader.full_name(), problem, "give the fields in the oneof new numbers");
    }

    fn field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let (read, written) = (reader.kind(), writer.kind());
        let kind = match (&read, &written) {
            // An entry is named after its field, which can be renamed.
            (Kind::Message(a), Kind::Message(b)) if reader.is_map() && writer.is_map() => {
                self.field(&a.map_entry_key_field(), &b.map_entry_key_field());
                return self.field(&a.map_entry_value_field(), &b.map_entry_value_field());
            }
            (Kind::Message(_), Kind::Message(_)) if reader.is_group() != writer.is_group() => "FIELD_KIND_CHANGED",
            (Kind::Message(a), Kind::Message(b)) if a.full_name() == b.full_name() => {
                return self.pending.push(b.clone());
            }
            (Kind::Message(_), Kind::Message(_)) => "FIELD_NAMED_TYPE_CHANGED",
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if encoding(&read) != encoding(&written) => "FIELD_SCALAR_KIND_CHANGED",
            _ if reader.is_list() != writer.is_list() && encoding(&read) != Kind::Bytes => {
                "FIELD_NUMERIC_LABEL_CHANGED"
            }
            _ => return,
        };
        let spell =
            |it: &FieldDescriptor| format!("{}{}", if it.is_list() { "repeated " } else { "" }, type_name(&it.kind()));
        let problem = format!(
            "the field '{}' is {} for the reader, and {} for the writer",
            reader.name(),
            spell(reader),
            spell(writer)
        );
        self.report(kind, reader.full_name(), problem, NEW_NUMBER);
    }
}

/// The field's oneof, unless that only marks it as `optional`.
fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|it| !it.is_synthetic())
}

/// One representative of each group of types that can read each other.
fn encoding(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::String => Kind::Bytes,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        other => other.clone(),
    }
}
