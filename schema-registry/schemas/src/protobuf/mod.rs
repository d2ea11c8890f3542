//! Protocol Buffers. Everything is derived from the linked descriptor, so a schema is the same whether it arrives as text or in Base64.

mod builtin;
mod check;
mod compatibility;
mod cost;
mod dialect;
mod identity;
mod options;
mod parse;
mod payload;
mod print;
mod raw;
mod readable;
mod spelling;
#[cfg(test)]
mod tests;

pub use raw::decode_raw;
pub(crate) use spelling::is_same_spelling;

use crate::{DecodeError, Dependency, EncodeError, Incompatibility, ParseError, Strictness, Style};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::{FileDescriptor, MessageDescriptor};

/// A file that is linked with its imports.
#[derive(Debug)]
pub(crate) struct Schema(FileDescriptor);

impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        strictness: Strictness,
    ) -> Result<Schema, ParseError> {
        let schema = Schema(parse::link(text, dependencies, strictness).map_err(ParseError)?);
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
        print::file(&self.0, print::Form::Canonical)
    }

    pub(crate) fn normalized(&self) -> String {
        print::file(&self.0, print::Form::Normalized)
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.0.encode_to_vec())
    }

    pub(crate) fn record_names(&self) -> Vec<String> {
        messages(&self.0).iter().map(|it| it.full_name().to_owned()).collect()
    }

    pub(crate) fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::compare(&self.0, &writer.0)
    }

    pub(crate) fn decode(&self, payload: &[u8], style: Style) -> Result<String, DecodeError> {
        payload::decode(&self.0, payload, style).map_err(DecodeError)
    }

    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, EncodeError> {
        payload::encode(&self.0, json, message).map_err(EncodeError)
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
