//! Avro, Protobuf and JSON Schema: parsing, canonical forms, compatibility, and the conversion of payloads to and from JSON.
//!
//! Nothing here does I/O. An import or a `$ref` resolves only to a [`Dependency`] that the caller passes in. All input is untrusted: see
//! [`limits`]. Subjects, versions and ids belong to the crate `registry`.
//!
//! The crate is internal to Ringlog, and its interface can change in any release.

pub mod document;
pub mod limits;
pub mod memory;
pub mod wire;

mod avro;
mod calendar;
mod decimal;
mod error;
mod identity;
mod json_schema;
mod outline;
mod protobuf;

pub use error::{DecodeError, EncodeError, Incompatibility, ParseError};
pub use identity::Storable;
pub use outline::Outline;
pub use protobuf::decode_raw as decode_raw_protobuf;

use std::sync::OnceLock;

/// A schema language.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Format {
    /// Apache Avro, the default of the REST API.
    Avro,
    /// Protocol Buffers, `proto2` or `proto3`.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl Format {
    /// The value of `schemaType` in the REST API and in `_schemas`.
    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Protobuf => "PROTOBUF",
            Format::Json => "JSON",
        }
    }

    /// The inverse of [`Format::name`], in any case.
    pub fn from_name(name: &str) -> Option<Format> {
        [Format::Avro, Format::Protobuf, Format::Json].into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }
}

/// A schema that another one references, directly or indirectly.
#[derive(Clone, Copy, Debug)]
pub struct Dependency<'a> {
    /// The reference's name: an Avro full name, a Protobuf import path, or a URL in a `$ref`.
    pub name: &'a str,
    /// The referenced schema, in the format of the one that references it.
    pub text: &'a str,
}

/// How much [`Schema::parse`] checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// A schema that is being registered: defaults must be valid, and a JSON Schema must match its metaschema.
    New,
    /// A schema that a registry has already accepted, possibly under other rules.
    Stored,
}

/// The rule for properties that a new JSON Schema adds or removes (`compatibilityPolicy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// An optional property cannot be added to an open object, or removed from a closed one.
    #[default]
    Strict,
    /// Both are allowed, and so is closing an open object.
    Lenient,
}

/// How a payload is written as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// For people: unions are not wrapped, and decimals, dates and timestamps are readable.
    Readable,
    /// The format's own JSON encoding, as Confluent's console consumers print it.
    Standard,
}

/// A parsed schema with its dependencies.
#[derive(Debug)]
pub struct Schema(Parsed, /* The hash of its identity. */ OnceLock<u64>);

#[derive(Debug)]
enum Parsed {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json_schema::Schema),
}

/// Evaluates the expression for whichever format the schema has.
macro_rules! each_format {
    ($schema:expr, $name:ident => $body:expr) => {
        match &$schema.0 {
            Parsed::Avro($name) => $body,
            Parsed::Protobuf($name) => $body,
            Parsed::Json($name) => $body,
        }
    };
}

impl Schema {
    /// Parses `text`. A Protobuf schema can also be a `FileDescriptorProto` in Base64.
    ///
    /// `dependencies` holds every transitive reference once, each after those that it references. The thread needs a stack of
    /// [`limits::STACK_BYTES`], here and in every other method.
    pub fn parse(
        format: Format,
        text: &str,
        dependencies: &[Dependency<'_>],
        strictness: Strictness,
    ) -> Result<Schema, ParseError> {
        limits::check_sizes(text, dependencies)?;
        let parsed = match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse(text, dependencies, strictness)?),
            Format::Protobuf => Parsed::Protobuf(protobuf::Schema::parse(text, dependencies, strictness)?),
            Format::Json => Parsed::Json(json_schema::Schema::parse(text, dependencies, strictness)?),
        };
        Ok(Schema(parsed, OnceLock::new()))
    }

    /// Its language.
    pub fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The heap memory that it holds. [`Schema::decode`] and [`Schema::encode`] can add more, which is not counted.
    pub fn heap_bytes(&self) -> usize {
        each_format!(self, it => memory::HeapSize::heap_bytes(it))
    }

    /// Prepares it for [`Schema::decode`], and returns the heap memory that it then holds.
    pub fn prepare_decoding(&self) -> usize {
        match &self.0 {
            Parsed::Protobuf(it) => self.heap_bytes() + it.linked_bytes(),
            Parsed::Avro(_) | Parsed::Json(_) => self.heap_bytes(),
        }
    }

    /// The text without differences of layout. Parsing it gives the same text again.
    pub fn canonical(&self) -> String {
        each_format!(self, it => it.canonical())
    }

    /// The text under `normalize=true`, which also removes differences of order and qualification that have no meaning.
    pub fn normalized(&self) -> String {
        each_format!(self, it => it.normalized())
    }

    /// The text under `format=serialized`: a `FileDescriptorProto` in Base64. `None` for the other formats.
    pub fn serialized(&self) -> Option<String> {
        match &self.0 {
            Parsed::Protobuf(it) => Some(it.serialized()),
            Parsed::Avro(_) | Parsed::Json(_) => None,
        }
    }

    /// The names that the record name strategies can use: Avro's full name, every Protobuf message with the first one first, or a JSON
    /// Schema's title.
    pub fn record_names(&self) -> Vec<String> {
        each_format!(self, it => it.record_names())
    }

    /// Why a reader with this schema cannot read all data that `writer` describes. Empty if it can.
    pub fn incompatibilities(&self, writer: &Schema, policy: Policy) -> Vec<Incompatibility> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.incompatibilities(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.incompatibilities(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.incompatibilities(writer, policy),
            _ => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                path: "/".to_owned(),
                problem: format!(
                    "the reader is {}, and the writer is {}",
                    self.format().name(),
                    writer.format().name()
                ),
                remedy: "register the schema under another subject".to_owned(),
            }],
        }
    }

    /// Decodes what follows the schema id in a key or value into one line of JSON, with fields in the schema's order. For Protobuf, the
    /// payload starts with the message indexes. It fails unless the whole payload is consumed.
    pub fn decode(&self, payload: &[u8], style: Style) -> Result<String, DecodeError> {
        each_format!(self, it => it.decode(payload, style))
    }

    /// The inverse of [`Schema::decode`], for JSON in either [`Style`]. `message` selects a Protobuf message by name, instead of the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, EncodeError> {
        match &self.0 {
            Parsed::Avro(it) => it.encode(json),
            Parsed::Protobuf(it) => it.encode(json, message),
            Parsed::Json(it) => it.encode(json),
        }
    }
}
