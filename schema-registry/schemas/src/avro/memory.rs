//! The memory of a parsed schema. A field that owns memory must be counted here.

use super::Schema;
use super::model::{Enum, Field, Kind, Name, Named, Record, Type};
use crate::memory::{HeapSize, block_bytes};

impl HeapSize for Schema {
    fn heap_bytes(&self) -> usize {
        self.types.heap_bytes() + self.canonical.heap_bytes() + self.normalized.heap_bytes()
    }
}

impl HeapSize for Type {
    fn heap_bytes(&self) -> usize {
        let kind = match &self.kind {
            Kind::Union(union) => union.branches.heap_bytes() + union.positions.heap_bytes(),
            Kind::Record(record) => record.heap_bytes(),
            Kind::Enum(enumeration) => enumeration.heap_bytes(),
            Kind::Fixed(named, _) => named.heap_bytes(),
            _ => 0,
        };
        kind + self.properties.heap_bytes()
    }
}

impl HeapSize for Record {
    fn heap_bytes(&self) -> usize {
        self.named.heap_bytes() + self.fields.heap_bytes() + self.positions.heap_bytes()
    }
}

impl HeapSize for Field {
    fn heap_bytes(&self) -> usize {
        let texts = self.name.heap_bytes() + self.doc.heap_bytes() + self.order.heap_bytes();
        texts + self.default.heap_bytes() + self.aliases.heap_bytes() + self.properties.heap_bytes()
    }
}

impl HeapSize for Enum {
    fn heap_bytes(&self) -> usize {
        self.named.heap_bytes() + self.symbols.heap_bytes() + self.positions.heap_bytes() + self.default.heap_bytes()
    }
}

impl HeapSize for Named {
    fn heap_bytes(&self) -> usize {
        self.name.heap_bytes() + self.doc.heap_bytes() + self.aliases.heap_bytes()
    }
}

impl HeapSize for Name {
    /// A name is formatted, which can double its capacity.
    fn heap_bytes(&self) -> usize {
        block_bytes(2 * self.full().len())
    }
}
