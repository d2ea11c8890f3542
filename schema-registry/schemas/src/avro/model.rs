//! Parsed types. They refer to each other by index, so a recursive type needs no cycle and a long chain is dropped without recursion.

use super::logical::Logical;
use crate::document::Json;
use std::collections::HashMap;

/// An index into [`Types`]. A named type has one, and any other type has one per occurrence.
pub(super) type TypeId = usize;
pub(super) type Types = Vec<Type>;
/// The members that Avro does not define, in the order written.
pub(super) type Properties = Vec<(String, Json)>;

#[derive(Debug)]
pub(super) struct Type {
    pub kind: Kind,
    pub properties: Properties,
    pub logical: Option<Logical>,
}

#[derive(Debug)]
pub(super) enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Union),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(Box<Named>, usize),
}

#[derive(Debug)]
pub(super) struct Union {
    pub branches: Vec<TypeId>,
    /// The position of each branch by its [`Type::label`].
    pub positions: Positions,
}

#[derive(Debug)]
pub(super) struct Record {
    pub named: Named,
    pub is_error: bool,
    pub fields: Vec<Field>,
    pub positions: Positions,
}

#[derive(Debug)]
pub(super) struct Field {
    pub name: String,
    pub type_id: TypeId,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// `None` is ascending.
    pub order: Option<String>,
    pub aliases: Vec<String>,
    pub properties: Properties,
}

#[derive(Debug)]
pub(super) struct Enum {
    pub named: Named,
    pub symbols: Vec<String>,
    pub positions: Positions,
    pub default: Option<String>,
}

pub(super) type Positions = HashMap<String, usize>;

/// What records, enums and fixed types share.
#[derive(Debug)]
pub(super) struct Named {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: Vec<Name>,
}

/// A full name. The empty namespace is the null namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Name(String);

impl Name {
    /// A name with a dot ignores `namespace`.
    pub(super) fn new(name: &str, namespace: &str) -> Name {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => Name(simple.to_owned()),
            (namespace, simple) => Name(format!("{namespace}.{simple}")),
        }
    }

    pub(super) fn full(&self) -> &str {
        &self.0
    }

    pub(super) fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, simple)| simple)
    }

    pub(super) fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(namespace, _)| namespace)
    }
}

impl Kind {
    pub(super) fn primitive(name: &str) -> Option<Kind> {
        [Kind::Null, Kind::Boolean, Kind::Int, Kind::Long, Kind::Float, Kind::Double, Kind::Bytes, Kind::String]
            .into_iter()
            .find(|kind| kind.keyword() == name)
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(_) => "record",
            Kind::Enum(_) => "enum",
            Kind::Fixed(..) => "fixed",
        }
    }
}

impl Type {
    pub(super) fn plain(kind: Kind) -> Type {
        Type { kind, properties: Vec::new(), logical: None }
    }

    pub(super) fn named(&self) -> Option<&Named> {
        match &self.kind {
            Kind::Record(record) => Some(&record.named),
            Kind::Enum(enumeration) => Some(&enumeration.named),
            Kind::Fixed(named, _) => Some(named),
            _ => None,
        }
    }

    /// What identifies it in a union: its full name, or else its keyword.
    pub(super) fn label(&self) -> &str {
        self.named().map_or(self.kind.keyword(), |named| named.name.full())
    }
}

/// The steps that an operation has left.
pub(super) struct Budget(pub usize);

impl Budget {
    /// Takes one step that reads this many bytes. Returns false if too few are left, and from then on.
    pub(super) fn spend(&mut self, bytes: usize) -> bool {
        self.0 = self.0.saturating_sub(1 + bytes / 64);
        self.0 > 0
    }
}
