//! Apache Avro, as its Java library 1.12.1 parses, prints and compares it, because Confluent's registry uses that library.

mod binary;
mod compatibility;
mod decode;
mod defaults;
mod encode;
mod jackson;
mod logical;
mod memory;
mod model;
mod names;
mod parse;
mod print;
#[cfg(test)]
mod tests;

pub(crate) use names::outline;

use crate::{DecodeError, Dependency, EncodeError, Incompatibility, ParseError, Strictness, Style};
use model::{TypeId, Types};
use print::Order;
use std::collections::HashSet;

/// A schema with the types of its dependencies.
#[derive(Debug)]
pub(crate) struct Schema {
    types: Types,
    root: TypeId,
    canonical: String,
    normalized: String,
}

impl Schema {
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency<'_>],
        strictness: Strictness,
    ) -> Result<Schema, ParseError> {
        let mut parser = parse::Parser::default();
        for Dependency { name, text } in dependencies {
            let parsed = parser.document(text, Strictness::Stored);
            parsed.map_err(|problem| ParseError(format!("in the reference {name}: {problem}")))?;
        }
        let imported = parser.named_types();
        let root = parser.document(text, strictness).map_err(ParseError)?;
        let types = parser.into_types();

        // Printing moves each definition to its first use, so it can exceed the depth limit where the text did not.
        let printed = |order| print::print(&types, root, &imported, order);
        Ok(Schema { canonical: printed(Order::Written)?, normalized: printed(Order::Sorted)?, types, root })
    }

    pub(crate) fn canonical(&self) -> String {
        self.canonical.clone()
    }

    pub(crate) fn normalized(&self) -> String {
        self.normalized.clone()
    }

    /// The normalized form with the referenced types inlined. If that nests too deeply, no client can send it.
    pub(crate) fn identity(&self) -> String {
        print::print(&self.types, self.root, &HashSet::new(), Order::Sorted).unwrap_or_else(|_| self.normalized())
    }

    pub(crate) fn record_names(&self) -> Vec<String> {
        self.types[self.root].named().map(|named| named.name.full().to_owned()).into_iter().collect()
    }

    pub(crate) fn incompatibilities(&self, writer: &Schema) -> Vec<Incompatibility> {
        compatibility::check(self, writer)
    }

    pub(crate) fn decode(&self, payload: &[u8], style: Style) -> Result<String, DecodeError> {
        decode::decode(self, payload, style)
    }

    pub(crate) fn encode(&self, json: &str) -> Result<Vec<u8>, EncodeError> {
        encode::encode(self, json)
    }
}
