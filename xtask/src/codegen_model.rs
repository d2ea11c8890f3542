//! The data model of a schema file. `codegen_parse` parses it, and `codegen_rust` generates Rust from it.

use std::fmt;

/// Versions `min..=max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) min: i16,
    pub(crate) max: i16,
}

impl Range {
    pub(crate) fn iter(self) -> impl Iterator<Item = i16> {
        self.min..=self.max
    }

    pub(crate) fn contains(self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    pub(crate) fn intersect(self, other: Self) -> Option<Self> {
        let both = Self { min: self.min.max(other.min), max: self.max.min(other.max) };
        (both.min <= both.max).then_some(both)
    }

    /// The Rust condition under which a version of `scope` lies in this range; `None` if all of them do.
    pub(crate) fn condition(self, scope: Self) -> Option<String> {
        match (self.min > scope.min, self.max < scope.max) {
            (false, false) => None,
            _ if self.min == self.max => Some(format!("version == {}", self.min)),
            (true, false) => Some(format!("version >= {}", self.min)),
            (false, true) => Some(format!("version <= {}", self.max)),
            (true, true) => Some(format!("({}..={}).contains(&version)", self.min, self.max)),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.min == self.max { write!(f, "{}", self.min) } else { write!(f, "{}-{}", self.min, self.max) }
    }
}

/// The type of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Bool,
    I8,
    I16,
    U16,
    I32,
    I64,
    F64,
    Uuid,
    String,
    Bytes,
    Records,
    Struct(String),
    Array(Box<Type>),
}

/// Each primitive type with its keyword in our schema and its name in Kafka's definitions.
static PRIMITIVES: [(Type, &str, &str); 11] = [
    (Type::Bool, "bool", "bool"),
    (Type::I8, "i8", "int8"),
    (Type::I16, "i16", "int16"),
    (Type::U16, "u16", "uint16"),
    (Type::I32, "i32", "int32"),
    (Type::I64, "i64", "int64"),
    (Type::F64, "f64", "float64"),
    (Type::Uuid, "uuid", "uuid"),
    (Type::String, "string", "string"),
    (Type::Bytes, "bytes", "bytes"),
    (Type::Records, "records", "records"),
];

/// One line of a struct.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// Kafka's name, in camel case.
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) versions: Range,
    /// Versions that allow null.
    pub(crate) nullable: Option<Range>,
    /// As written: `null`, a number, `true`, `"text"`.
    pub(crate) default: Option<String>,
    pub(crate) tag: Option<u32>,
    /// Part of the key of Kafka's in-memory map. It marks uniqueness, and does not affect the encoding.
    pub(crate) key: bool,
    /// Versions without the field drop its value instead of refusing it.
    pub(crate) ignorable: bool,
    /// Keeps the classic encoding in flexible versions.
    pub(crate) inflexible: bool,
    /// Kafka's name of the struct, where another struct of the file has that name already.
    pub(crate) called: Option<String>,
    /// The name in the frozen module, if Kafka has renamed the field since.
    pub(crate) was: Option<String>,
    pub(crate) note: Option<String>,
}

/// A nested struct, where it is first used.
#[derive(Clone, Debug)]
pub(crate) struct Struct {
    pub(crate) name: String,
    pub(crate) versions: Range,
    pub(crate) fields: Vec<Field>,
}

/// The kind of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Request,
    Response,
    /// Data that is not a request or response. For record keys and values, the number identifies the record type.
    Data(Option<i16>),
}

/// A request, a response, a header or a record's key or value.
#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) kind: Kind,
    pub(crate) body: Struct,
    /// First version with compact lengths and tags.
    pub(crate) flexible: Option<i16>,
}

/// The API of a file.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    pub(crate) key: i16,
    pub(crate) name: String,
    /// First version that Kafka itself calls unstable: decodable, never supported.
    pub(crate) unstable: Option<i16>,
    /// Versions that Kafka 4.0 removed (KIP-896): decodable, never advertised as Kafka's own.
    pub(crate) legacy: Option<Range>,
    /// The last version of the released structs, if later ones add fields. See `codegen_frozen`.
    pub(crate) frozen: Option<i16>,
}

/// One schema file.
#[derive(Clone, Debug, Default)]
pub(crate) struct File {
    /// File name without number and suffix, the Rust module's name.
    pub(crate) module: String,
    /// File name with suffix.
    pub(crate) source: String,
    pub(crate) notes: Vec<String>,
    pub(crate) api: Option<Api>,
    pub(crate) messages: Vec<Message>,
    /// Nested structs, each once, in order of first use.
    pub(crate) structs: Vec<Struct>,
}

impl File {
    /// Whether `messages` re-exports the file's messages. A frozen module keeps the names that it shares with its successor.
    pub(crate) fn is_reexported(&self) -> bool {
        self.module != "header" && self.api.as_ref().is_none_or(|api| api.frozen.is_none())
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Struct> {
        self.structs.iter().find(|s| s.name == name)
    }

    /// Versions of the file's first message: those of the API.
    pub(crate) fn versions(&self) -> Range {
        self.messages.first().map_or(Range { min: 0, max: 0 }, |m| m.body.versions)
    }

    /// First flexible version of the message that `name` belongs to; all messages of a file share it where they share
    /// a struct.
    pub(crate) fn flexible_of(&self, name: &str) -> Option<i16> {
        let uses = |m: &&Message| m.body.name == name || self.contains(&m.body, &|ty| ty.struct_name() == Some(name));
        self.messages.iter().find(uses).and_then(|m| m.flexible)
    }

    /// Whether values of the struct borrow from the frame.
    pub(crate) fn struct_borrows(&self, s: &Struct) -> bool {
        self.contains(s, &|ty| matches!(ty, Type::String | Type::Bytes | Type::Records))
    }

    /// Whether a `wanted` type occurs in the struct, at any depth.
    pub(crate) fn contains(&self, s: &Struct, wanted: &dyn Fn(&Type) -> bool) -> bool {
        s.fields.iter().any(|field| {
            let nested = field.ty.struct_name().and_then(|name| self.find(name));
            wanted(field.ty.element()) || nested.is_some_and(|nested| self.contains(nested, wanted))
        })
    }
}

impl Type {
    pub(crate) fn from_keyword(keyword: &str) -> Option<Self> {
        PRIMITIVES.iter().find(|(_, ours, _)| *ours == keyword).map(|(ty, ..)| ty.clone())
    }

    /// A primitive's keyword, which also names the methods that read and write it.
    pub(crate) fn keyword(&self) -> &'static str {
        PRIMITIVES.iter().find(|(ty, ..)| ty == self).map_or("", |(_, ours, _)| *ours)
    }

    /// The type as Kafka's definitions write it.
    pub(crate) fn kafka_name(&self) -> String {
        match self {
            Self::Struct(name) => name.clone(),
            Self::Array(item) => format!("[]{}", item.kafka_name()),
            _ => PRIMITIVES.iter().find(|(ty, ..)| ty == self).map_or("", |(.., kafkas)| *kafkas).to_owned(),
        }
    }

    /// The item type of an array, or else the type itself. Arrays do not nest.
    fn element(&self) -> &Self {
        if let Self::Array(item) = self { item } else { self }
    }

    /// The struct inside, if any.
    pub(crate) fn struct_name(&self) -> Option<&str> {
        if let Self::Struct(name) = self.element() { Some(name) } else { None }
    }
}

/// One row of `api_keys.table`.
#[derive(Clone, Debug)]
pub(crate) struct KeyRow {
    pub(crate) key: i16,
    pub(crate) name: String,
    pub(crate) versions: Range,
    pub(crate) flexible: Option<i16>,
    pub(crate) group: String,
}

/// Converts `TopicId` to `topic_id`. Rust keywords and the generated code's version parameter get a trailing `_`.
pub(crate) fn snake(name: &str) -> String {
    let mut out = String::new();
    for (i, c) in name.chars().enumerate() {
        if c.is_ascii_uppercase() && i > 0 {
            out.push('_');
        }
        out.push(c.to_ascii_lowercase());
    }
    if matches!(out.as_str(), "type" | "match" | "move" | "ref" | "version") { format!("{out}_") } else { out }
}
