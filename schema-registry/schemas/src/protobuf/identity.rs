//! Protobuf's side of `crate::identity`.

use super::print::{self, Explicit, Form, Spelling};
use super::{Schema, messages, spelling};
use crate::Storable;
use crate::memory::HeapSize;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::{FileDescriptor, Kind};
use prost_types::{FieldDescriptorProto, FileDescriptorProto};
use std::collections::HashSet;

/// What comparisons need, so that they link nothing.
#[derive(Debug)]
pub(super) struct Identity {
    /// `None` if it is the normalized form.
    text: Option<String>,
    /// `None` if it is the same as `text`.
    generated: Option<String>,
    /// Each as its full name and the number of entries before it.
    shifted_messages: Vec<String>,
}

impl Identity {
    pub(super) fn of(file: &FileDescriptor) -> Identity {
        let text = print::spelled(file, Form::Normalized, Spelling::Identity);
        let generated = Some(print::spelled(file, Form::Normalized, Spelling::Generated)).filter(|it| *it != text);
        let has_weak_imports = !file.file_descriptor_proto().weak_dependency.is_empty();

        let mut shifted_messages = Vec::new();
        for parent in messages(file) {
            let mut entries = 0;
            for child in parent.child_messages() {
                if child.is_map_entry() {
                    entries += 1;
                } else if entries > 0 {
                    shifted_messages.push(format!("{} {entries}", child.full_name()));
                }
            }
        }
        Identity { text: has_weak_imports.then_some(text), generated, shifted_messages }
    }
}

impl HeapSize for Identity {
    fn heap_bytes(&self) -> usize {
        self.text.heap_bytes() + self.generated.heap_bytes() + self.shifted_messages.heap_bytes()
    }
}

impl Schema {
    pub(crate) fn identity(&self) -> String {
        self.identity.text.clone().unwrap_or_else(|| self.normalized())
    }

    /// The identity of what Java prints for a class that was compiled from it.
    pub(crate) fn generated_identity(&self) -> String {
        self.identity.generated.clone().unwrap_or_else(|| self.identity())
    }

    pub(crate) fn shifted_messages(&self) -> Vec<String> {
        self.identity.shifted_messages.clone()
    }

    /// Whether its text may have been printed from a descriptor: it has no `map<key, value>`, and fully qualifies the types of fields.
    pub(crate) fn is_generated(&self, submitted: &str) -> bool {
        if descriptor(submitted).is_some() {
            return false;
        }
        let words: HashSet<&str> = spelling::words(submitted).collect();
        let is_spelled_out = |kind: Kind| {
            !matches!(kind, Kind::Message(_) | Kind::Enum(_)) || words.contains(print::type_name(&kind).as_str())
        };
        // The type of a map is its entry, so this covers maps.
        messages(&self.files.link()).iter().all(|it| it.fields().all(|field| is_spelled_out(field.kind())))
    }

    /// Text stays as it is, without its comments. A descriptor is spelled as Confluent would. `layout` arranges both.
    pub(crate) fn storable(&self, submitted: &str) -> Storable {
        let storable = match descriptor(submitted) {
            Some(file) => self.printed(&file, Form::Canonical),
            None => Storable::plain(spelling::without_comments(submitted)),
        };
        Storable { is_found_by_spelling: true, ..storable }
    }

    pub(crate) fn storable_normalized(&self, submitted: &str) -> Storable {
        let storable = match descriptor(submitted) {
            Some(file) => self.printed(&file, Form::Normalized),
            None => Storable::plain(print::spelled(
                &self.files.link(),
                Form::Normalized,
                Spelling::Confluent(&self.explicit_in(submitted)),
            )),
        };
        Storable { is_found_by_spelling: true, ..storable }
    }

    /// A field counts if the text gives its `json_name` to any field.
    fn explicit_in(&self, text: &str) -> Explicit {
        let pairs = spelling::words(text).zip(spelling::words(text).skip(1));
        let stated: HashSet<&str> = pairs.filter(|it| it.0 == "json_name").map(|it| it.1).collect();
        let mut explicit = Explicit::default();
        for message in messages(&self.files.link()) {
            let fields = message.fields().filter(|it| stated.contains(it.json_name()));
            explicit.json_names.extend(fields.map(|it| it.full_name().to_owned()));
        }
        explicit
    }

    fn printed(&self, submitted: &FileDescriptorProto, form: Form) -> Storable {
        let explicit = explicit(submitted);
        let file = self.files.link();
        let text = print::spelled(&file, form, Spelling::Confluent(&explicit));
        let lossy = print::spelled(&file, form, Spelling::ConfluentLossy(&explicit));
        Storable { lossy_text: (lossy != text && !lossy.is_empty()).then_some(lossy), ..Storable::plain(text) }
    }
}

fn descriptor(submitted: &str) -> Option<FileDescriptorProto> {
    let bytes = BASE64_STANDARD.decode(submitted.trim()).ok().filter(|it| !it.is_empty())?;
    // The parser has accepted it without decoding its positions and comments, so only those can be malformed.
    Some(FileDescriptorProto::decode(&bytes[..]).unwrap_or_default())
}

fn explicit(file: &FileDescriptorProto) -> Explicit {
    let mut json_names = HashSet::new();
    let mut add = |scope: &str, fields: &[FieldDescriptorProto]| {
        json_names
            .extend(fields.iter().filter(|it| it.json_name.is_some()).map(|it| print::qualified(scope, it.name())));
    };
    add(file.package(), &file.extension);

    let mut pending =
        Vec::from_iter(file.message_type.iter().map(|it| (print::qualified(file.package(), it.name()), it)));
    while let Some((name, message)) = pending.pop() {
        add(&name, &message.field);
        add(&name, &message.extension);
        pending.extend(message.nested_type.iter().map(|it| (print::qualified(&name, it.name()), it)));
    }
    Explicit { has_syntax: !file.syntax().is_empty(), json_names }
}
