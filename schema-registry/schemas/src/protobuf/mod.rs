//! Protocol Buffers. Everything is derived from the linked descriptor, so a schema is the same whether it arrives as text or in Base64.

mod builtin;
mod check;
mod compatibility;
mod cost;
mod dialect;
mod exports;
mod files;
mod identity;
mod layout;
mod options;
mod parse;
mod payload;
mod print;
mod raw;
mod readable;
mod spelling;
#[cfg(test)]
mod tests;

pub(crate) use layout::laid_out;
pub use raw::decode_raw;
pub(crate) use spelling::is_same_spelling;

use crate::memory::HeapSize;
use crate::{DecodeError, Dependency, EncodeError, Incompatibility, ParseError, Strictness, Style};
use base64::prelude::{BASE64_STANDARD, Engine};
use files::Files;
use prost_reflect::{FileDescriptor, MessageDescriptor};
use std::sync::OnceLock;

/// A file with its imports. The linked form is large, so a comparison links them again, and drops the result.
#[derive(Debug)]
pub(crate) struct Schema {
    files: Files,
    canonical: String,
    normalized: String,
    encoded: Vec<u8>,
    record_names: Vec<String>,
    identity: identity::Identity,
    /// The file of a record's message, kept from the first payload on. A registry never has one.
    linked: OnceLock<FileDescriptor>,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        strictness: Strictness,
    ) -> Result<Schema, ParseError> {
        let schema = parse::link(text, dependencies, strictness).map_err(ParseError).map(|(file, files)| Schema {
            files,
            canonical: print::file(&file, print::Form::Canonical),
            normalized: print::file(&file, print::Form::Normalized),
            encoded: file.encode_to_vec(),
            record_names: exports::exported_messages(&file).iter().map(|it| it.full_name().to_owned()).collect(),
            identity: identity::Identity::of(&file),
            linked: OnceLock::new(),
        })?;
        // The canonical form is what a registry stores, and it can exceed a limit that the text did not.
        if strictness == Strictness::New {
            let canonical = schema.canonical();
            crate::limits::check_sizes(&canonical, dependencies)?;
            parse::link(&canonical, dependencies, strictness)
                .map_err(|error| ParseError(format!("in its canonical form, {error}")))?;
        }
        Ok(schema)
    }

    pub(crate) fn canonical(&self) -> String {
        self.canonical.clone()
    }

    pub(crate) fn normalized(&self) -> String {
        self.normalized.clone()
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(&self.encoded)
    }

    pub(crate) fn record_names(&self) -> Vec<String> {
        self.record_names.clone()
    }

    pub(crate) fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::compare(&self.files.link(), &writer.files.link())
    }

    pub(crate) fn decode(&self, payload: &[u8], style: Style) -> Result<String, DecodeError> {
        payload::decode(self.linked(), payload, style).map_err(DecodeError)
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, EncodeError> {
        payload::encode(self.linked(), json, message).map_err(EncodeError)
    }

    pub(crate) fn linked_bytes(&self) -> usize {
        self.files.linked_bytes(self.linked().parent_pool())
    }

    fn linked(&self) -> &FileDescriptor {
        self.linked.get_or_init(|| exports::record_file(&self.files.link()))
    }
}

impl HeapSize for Schema {
    fn heap_bytes(&self) -> usize {
        let forms = self.canonical.heap_bytes() + self.normalized.heap_bytes() + self.encoded.heap_bytes();
        forms + self.files.heap_bytes() + self.record_names.heap_bytes() + self.identity.heap_bytes()
    }
}

/// The messages that the file declares, outer ones first. The entries of maps are not declared, and are left out.
fn messages(file: &FileDescriptor) -> Vec<MessageDescriptor> {
    let mut all: Vec<_> = file.messages().collect();
    let mut next = 0;
    while let Some(message) = all.get(next).cloned() {
        all.extend(message.child_messages().filter(|it| !it.is_map_entry()));
        next += 1;
    }
    all
}
