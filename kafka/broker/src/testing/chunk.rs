//! The buffers of the in-memory storage.

use crate::store::Chunk;
use std::ops::{Deref, Range};
use std::sync::Arc;

/// A range of a reference-counted vector.
#[derive(Clone, Debug)]
pub struct MemoryChunk {
    pub(super) bytes: Arc<Vec<u8>>,
    range: Range<usize>,
}

impl Deref for MemoryChunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.range.clone()]
    }
}

impl Chunk for MemoryChunk {
    fn slice(&self, range: Range<usize>) -> Self {
        assert!(range.end <= self.range.len(), "{range:?} of {} bytes", self.range.len());
        let start = self.range.start + range.start;
        MemoryChunk { bytes: Arc::clone(&self.bytes), range: start..self.range.start + range.end }
    }

    fn from_vec(bytes: Vec<u8>) -> Self {
        let range = 0..bytes.len();
        MemoryChunk { bytes: Arc::new(bytes), range }
    }
}
