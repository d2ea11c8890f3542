//! When two texts are one schema, and which text a registry stores for it.

use crate::{Parsed, Schema, protobuf};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// A text for a registry to store, by which Confluent's registry finds the schema for the client that submitted it.
#[derive(Debug)]
pub struct Storable {
    /// The caller must check that it parses to an equivalent schema, and store the canonical form otherwise.
    pub text: String,
    /// The text by which Confluent finds a descriptor whose custom options it would have dropped.
    pub lossy_text: Option<String>,
    /// Whether Confluent finds the schema only by this spelling, as it does for Protobuf.
    pub(crate) is_found_by_spelling: bool,
}

impl Storable {
    pub(crate) fn plain(text: String) -> Storable {
        Storable { text, lossy_text: None, is_found_by_spelling: false }
    }

    /// The Protobuf text in the layout that Confluent stores and derives GUIDs from, or `None` if it has none.
    /// The caller must check it like [`Storable::text`], and prefer it.
    pub fn laid_out(&self) -> Option<String> {
        self.is_found_by_spelling.then(|| protobuf::laid_out(&self.text))?
    }

    /// Whether the schema can take the id of an equivalent one with this text. An id has one text under all subjects.
    pub fn can_share(&self, stored: &str) -> bool {
        !self.is_found_by_spelling || protobuf::is_same_spelling(&self.text, stored)
    }
}

impl Schema {
    /// A text that is equal for all spellings of the schema. It is for comparisons, and may not parse.
    ///
    /// | Format | Ignores |
    /// |---|---|
    /// | Avro | The order of properties and aliases, how names are qualified, and whether a type is inlined or referenced |
    /// | Protobuf | The order of fields, oneofs, options, imports, reservations and extensions, how names, maps and options are written, and weak imports |
    /// | JSON Schema | Whitespace. Kafka Connect depends on the order of properties |
    pub fn identity(&self) -> String {
        match &self.0 {
            Parsed::Avro(it) => it.identity(),
            Parsed::Protobuf(it) => it.identity(),
            Parsed::Json(it) => it.canonical(),
        }
    }

    /// Whether both have one [`Schema::identity`]. A repeated comparison of different schemas prints nothing.
    pub fn is_equivalent(&self, other: &Schema) -> bool {
        let hash =
            |it: &Schema| *it.1.get_or_init(|| BuildHasherDefault::<DefaultHasher>::default().hash_one(it.identity()));
        self.format() == other.format() && hash(self) == hash(other) && self.identity() == other.identity()
    }

    /// The nested Protobuf messages whose index counts map entries, each with their number. Equivalent schemas that differ in this
    /// disagree about the type of such a record.
    pub fn shifted_messages(&self) -> Vec<String> {
        self.protobuf().map(protobuf::Schema::shifted_messages).unwrap_or_default()
    }

    /// If `submitted`, its own text, is what Java prints for a generated Protobuf class: a test for the schema that it was compiled from.
    pub fn source_test(&self, submitted: &str) -> Option<impl Fn(&Schema) -> bool + use<>> {
        let identity = self.protobuf().filter(|it| it.is_generated(submitted))?.identity();
        Some(move |source: &Schema| source.protobuf().is_some_and(|it| it.generated_identity() == identity))
    }

    /// What to store for `submitted`, its own text.
    pub fn storable(&self, submitted: &str) -> Storable {
        match self.protobuf() {
            Some(it) => it.storable(submitted),
            None => Storable::plain(self.canonical()),
        }
    }

    /// Like [`Schema::storable`], under `normalize=true`.
    pub fn storable_normalized(&self, submitted: &str) -> Storable {
        match self.protobuf() {
            Some(it) => it.storable_normalized(submitted),
            None => Storable::plain(self.normalized()),
        }
    }

    fn protobuf(&self) -> Option<&protobuf::Schema> {
        match &self.0 {
            Parsed::Protobuf(it) => Some(it),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }
}
