//! Whether a reader's file can read what a writer's file describes. Fields are matched by number, and messages by name.

use super::exports::{exported_messages, record_file};
use super::print::type_name;
use crate::Incompatibility;
use crate::limits::{COMPARISON_STEPS_MAX, INCOMPATIBILITIES_MAX};
use prost_reflect::{
    Cardinality, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor,
};
use std::collections::{HashMap, HashSet};

const NEW_NUMBER: &str = "restore the field, and add another with a new number";

pub(super) fn compare(reader: &FileDescriptor, writer: &FileDescriptor) -> Vec<Incompatibility> {
    run(reader, writer).found
}

fn run(reader: &FileDescriptor, writer: &FileDescriptor) -> Comparison {
    let mut comparison = Comparison::default();
    let is_same_package = reader.package_name() == writer.package_name()
        || record_file(reader).package_name() == record_file(writer).package_name();
    if !is_same_package {
        let problem = format!(
            "the reader's package is '{}', and the writer's is '{}'",
            reader.package_name(),
            writer.package_name()
        );
        comparison.report("PACKAGE_CHANGED", "", problem, "keep the package, or use another subject");
        return comparison;
    }
    for written in exported_messages(writer) {
        let name = written.full_name();
        match reader.parent_pool().get_message_by_name(name) {
            Some(read) => comparison.pending.push((read, written)),
            None => comparison.report(
                "MESSAGE_REMOVED",
                name,
                format!("the reader lacks the message {name}"),
                "keep the message",
            ),
        }
    }

    // Each pair is compared once, including the imported messages that fields use.
    let mut seen = HashSet::new();
    comparison.pending.reverse();
    while let Some((read, written)) = comparison.pending.pop() {
        if !seen.insert((read.full_name().to_owned(), written.full_name().to_owned())) {
            continue;
        }
        let size = |it: &MessageDescriptor| it.fields().len() + it.extensions().len();
        comparison.charge([read.full_name(), written.full_name()], size(&read) + size(&written));
        comparison.message(&read, &written);
        if comparison.steps > COMPARISON_STEPS_MAX {
            let problem = "the changed parts of the schemas are too complex to compare".to_owned();
            let remedy = "simplify the schema, or set the subject's compatibility to NONE";
            comparison.report("SCHEMA_TOO_COMPLEX", "", problem, remedy);
            break;
        }
    }
    comparison
}

#[derive(Default)]
struct Comparison {
    found: Vec<Incompatibility>,
    /// The reader's and the writer's messages that are still to be compared.
    pending: Vec<(MessageDescriptor, MessageDescriptor)>,
    /// By the names of the reader's enum and the writer's: whether the first has every number of the second.
    enums: HashMap<[String; 2], bool>,
    steps: usize,
}

/// A field or an extension, which look the same on the wire.
struct Member<'a> {
    full_name: &'a str,
    kind: Kind,
    is_list: bool,
    is_map: bool,
    is_group: bool,
}

impl<'a> Member<'a> {
    fn field(it: &'a FieldDescriptor) -> Self {
        let (is_list, is_map, is_group) = (it.is_list(), it.is_map(), it.is_group());
        Member { full_name: it.full_name(), kind: it.kind(), is_list, is_map, is_group }
    }

    fn extension(it: &'a ExtensionDescriptor) -> Self {
        let (is_list, is_map, is_group) = (it.is_list(), it.is_map(), it.is_group());
        Member { full_name: it.full_name(), kind: it.kind(), is_list, is_map, is_group }
    }
}

impl Comparison {
    fn report(&mut self, kind: &'static str, name: &str, problem: String, remedy: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility { kind, path: format!("/{name}"), problem, remedy: remedy.to_owned() });
        }
    }

    /// Charges for a pair of types. A type has one namesake, so comparing those is linear in the size of the schemas, and free.
    fn charge(&mut self, [reader, writer]: [&str; 2], members: usize) {
        if reader != writer {
            self.steps += (reader.len() + writer.len()) / 32 + members;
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
        // A oneof can be removed as a whole. It remains if the reader has its name or any of its fields.
        let survivors =
            writer.fields().filter(|it| reader.get_field(it.number()).is_some()).filter_map(|it| oneof(&it));
        let kept_oneofs: HashSet<String> = reader.oneofs().chain(survivors).map(|it| it.name().to_owned()).collect();
        for written in writer.fields() {
            let (name, read) = (written.name(), reader.get_field(written.number()));
            if let Some(read) = &read {
                self.field(&Member::field(read), &Member::field(&written));
                self.required_enum(read, &written);
            } else if is_required(&written) {
                let problem = format!("the reader lacks the writer's required field '{name}'");
                self.report("REQUIRED_FIELD_REMOVED", written.full_name(), problem, "keep the field");
            }
            if let Some(old) = oneof(&written).filter(|it| read.is_none() && kept_oneofs.contains(it.name())) {
                let problem = format!("the reader's oneof '{}' lacks the writer's field '{name}'", old.name());
                self.report("ONEOF_FIELD_REMOVED", written.full_name(), problem, "keep the field in the oneof");
            }
        }
        reader.oneofs().for_each(|it| self.oneof(&it, writer));
        self.extensions(reader, writer);
    }

    /// Compares the numbers that are an extension on either side.
    fn extensions(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for read in reader.extensions() {
            if let Some(written) = writer.get_field(read.number()) {
                self.field(&Member::extension(&read), &Member::field(&written));
            }
        }
        let known: HashMap<u32, ExtensionDescriptor> = reader.extensions().map(|it| (it.number(), it)).collect();
        for written in writer.extensions() {
            if let Some(read) = known.get(&written.number()) {
                self.field(&Member::extension(read), &Member::extension(&written));
            } else if let Some(read) = reader.get_field(written.number()) {
                self.field(&Member::field(&read), &Member::extension(&written));
            }
        }
    }

    /// In proto2, a number that the enum lacks leaves its field unset. If the field is required, the message fails to parse.
    fn required_enum(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let (Kind::Enum(read), Cardinality::Required) = (reader.kind(), reader.cardinality()) else { return };
        let is_complete = match writer.kind() {
            Kind::Enum(written) => {
                let names = [read.full_name(), written.full_name()];
                let key = names.map(str::to_owned);
                if !self.enums.contains_key(&key) {
                    self.charge(names, written.values().len());
                }
                *self
                    .enums
                    .entry(key)
                    .or_insert_with(|| written.values().all(|it| read.get_value(it.number()).is_some()))
            }
            Kind::Bool => [0, 1].into_iter().all(|it| read.get_value(it).is_some()),
            // Any other encoding has been reported already.
            other => encoding(&other) != Kind::Int64,
        };
        if !is_complete {
            let problem =
                format!("the enum of the reader's required field '{}' lacks a value of the writer", reader.name());
            self.report(
                "ENUM_CONST_REMOVED",
                reader.full_name(),
                problem,
                "keep every value, or make the field optional",
            );
        }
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

    fn field(&mut self, reader: &Member<'_>, writer: &Member<'_>) {
        let (read, written) = (&reader.kind, &writer.kind);
        let kind = match (read, written) {
            // An entry is named after its field, which can be renamed.
            (Kind::Message(a), Kind::Message(b)) if reader.is_map && writer.is_map => {
                self.field(&Member::field(&a.map_entry_key_field()), &Member::field(&b.map_entry_key_field()));
                return self
                    .field(&Member::field(&a.map_entry_value_field()), &Member::field(&b.map_entry_value_field()));
            }
            (Kind::Message(_), Kind::Message(_)) if reader.is_group != writer.is_group => "FIELD_KIND_CHANGED",
            (Kind::Message(a), Kind::Message(b)) if local_name(a) == local_name(b) => {
                return self.pending.push((a.clone(), b.clone()));
            }
            (Kind::Message(_), Kind::Message(_)) => "FIELD_NAMED_TYPE_CHANGED",
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if encoding(read) != encoding(written) => "FIELD_SCALAR_KIND_CHANGED",
            _ if reader.is_list != writer.is_list && encoding(read) != Kind::Bytes => "FIELD_NUMERIC_LABEL_CHANGED",
            _ => return,
        };
        let spell = |it: &Member<'_>| format!("{}{}", if it.is_list { "repeated " } else { "" }, type_name(&it.kind));
        let problem = format!(
            "the field '{}' is {} for the reader, and {} for the writer",
            reader.full_name.rsplit('.').next().unwrap_or_default(),
            spell(reader),
            spell(writer)
        );
        self.report(kind, reader.full_name, problem, NEW_NUMBER);
    }
}

/// The name within its package. An imported message can move to another package, such as that of a new version.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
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

#[cfg(test)]
mod tests;
