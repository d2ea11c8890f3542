//! The memory of a parsed schema. A field that owns memory must be counted here, except the validator of payloads.

use super::Schema;
use super::graph::{Graph, Node};
use crate::memory::HeapSize;

impl HeapSize for Schema {
    fn heap_bytes(&self) -> usize {
        self.document.heap_bytes() + self.graph.heap_bytes()
    }
}

impl HeapSize for Graph {
    fn heap_bytes(&self) -> usize {
        self.nodes.heap_bytes() + self.literal.heap_bytes() + self.dynamic_source.heap_bytes()
    }
}

impl HeapSize for Node {
    fn heap_bytes(&self) -> usize {
        self.constraints.heap_bytes() + self.single.heap_bytes() + self.lists.heap_bytes() + self.maps.heap_bytes()
    }
}
