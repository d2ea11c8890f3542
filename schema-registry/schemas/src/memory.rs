//! The heap memory that values hold, for the bounds on caches and on a registry's state.
//!
//! A size includes unused capacity and the allocator's rounding, but not the value itself.

use crate::document::Json;
use std::collections::{BTreeMap, HashMap};

/// The entries in one node of the standard library's B-tree. Every node but the root is at least half full.
const NODE_ENTRIES: usize = 11;

/// A value that knows its heap memory.
pub trait HeapSize {
    /// An upper estimate, in bytes.
    fn heap_bytes(&self) -> usize;
}

/// What an allocation of this size takes. Allocators have about four size classes between two powers of two.
pub fn block_bytes(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).clamp(16, 4096))
}

/// What the allocation of an `Arc<T>` takes, with its two counters.
pub fn arc_bytes<T>() -> usize {
    block_bytes(2 * size_of::<usize>() + size_of::<T>())
}

impl HeapSize for u8 {
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl HeapSize for usize {
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl HeapSize for &'static str {
    fn heap_bytes(&self) -> usize {
        0
    }
}

impl HeapSize for String {
    fn heap_bytes(&self) -> usize {
        block_bytes(self.capacity())
    }
}

impl<T: HeapSize> HeapSize for Option<T> {
    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::heap_bytes)
    }
}

impl<T: HeapSize> HeapSize for Box<T> {
    fn heap_bytes(&self) -> usize {
        block_bytes(size_of::<T>()) + T::heap_bytes(self)
    }
}

impl<A: HeapSize, B: HeapSize> HeapSize for (A, B) {
    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes() + self.1.heap_bytes()
    }
}

impl<T: HeapSize> HeapSize for Vec<T> {
    fn heap_bytes(&self) -> usize {
        block_bytes(self.capacity() * size_of::<T>()) + self.iter().map(T::heap_bytes).sum::<usize>()
    }
}

impl<K: HeapSize, V: HeapSize> HeapSize for HashMap<K, V> {
    fn heap_bytes(&self) -> usize {
        // The table has a power of two of slots, each with a control byte, and a group of such bytes at its end.
        let slots = (self.capacity() + 1).next_power_of_two();
        let table = if self.capacity() == 0 { 0 } else { block_bytes(slots * (size_of::<(K, V)>() + 1) + 32) };
        table + self.iter().map(|(key, value)| key.heap_bytes() + value.heap_bytes()).sum::<usize>()
    }
}

impl<K: HeapSize, V: HeapSize> HeapSize for BTreeMap<K, V> {
    fn heap_bytes(&self) -> usize {
        let leaf = 16 + NODE_ENTRIES * size_of::<(K, V)>();
        let nodes = match self.len() {
            0 => 0,
            1..=NODE_ENTRIES => block_bytes(leaf),
            length => (1 + length / (NODE_ENTRIES / 2)) * block_bytes(leaf + size_of::<usize>() * (NODE_ENTRIES + 1)),
        };
        nodes + self.iter().map(|(key, value)| key.heap_bytes() + value.heap_bytes()).sum::<usize>()
    }
}

impl HeapSize for Json {
    fn heap_bytes(&self) -> usize {
        match self {
            Json::Null | Json::Bool(_) => 0,
            Json::Number(text) | Json::String(text) => text.heap_bytes(),
            Json::Array(items) => items.heap_bytes(),
            Json::Object(members) => members.heap_bytes(),
        }
    }
}
