//! The engine's buffers as the broker's [`Chunk`]s.

use broker::store::Chunk;
use engine::mem::{Lease, Slice};
use std::ops::{Deref, Range};
use std::sync::Arc;

/// Shared bytes in the engine's memory.
#[derive(Clone, Debug)]
pub enum EngineChunk {
    /// An ordinary buffer.
    Slice(Slice),
    /// A range of a batch that was received directly into a buffer leased from a log's tail cache (the in-memory end of
    /// the log). The log can append the batch without a copy if there is no other reference to it.
    Leased(Arc<Lease>, Range<usize>),
}

impl EngineChunk {
    /// Wraps the bytes that were received into `lease`.
    pub fn leased(lease: Lease) -> EngineChunk {
        let range = 0..lease.as_slice().len();
        EngineChunk::Leased(Arc::new(lease), range)
    }

    /// Converts to the engine's buffer type. Leased bytes are copied, because only their log may keep them.
    pub fn into_slice(self) -> Slice {
        match self {
            EngineChunk::Slice(slice) => slice,
            leased @ EngineChunk::Leased(..) => Slice::copy_of(&leased),
        }
    }

    /// The lease, if this chunk covers all of it and is its only reference. Otherwise the chunk is returned unchanged.
    pub(super) fn into_lease(self) -> Result<Lease, EngineChunk> {
        match self {
            EngineChunk::Leased(lease, range) if range == (0..lease.as_slice().len()) => {
                Arc::try_unwrap(lease).map_err(|lease| EngineChunk::Leased(lease, range))
            }
            other => Err(other),
        }
    }
}

impl Deref for EngineChunk {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            EngineChunk::Slice(slice) => slice,
            EngineChunk::Leased(lease, range) => &lease.as_slice()[range.clone()],
        }
    }
}

impl Chunk for EngineChunk {
    #[inline]
    fn slice(&self, range: Range<usize>) -> EngineChunk {
        match self {
            EngineChunk::Slice(slice) => EngineChunk::Slice(slice.slice(range)),
            EngineChunk::Leased(lease, outer) => {
                assert!(range.start <= range.end && range.end <= outer.len(), "{range:?} is not inside {outer:?}");
                EngineChunk::Leased(Arc::clone(lease), outer.start + range.start..outer.start + range.end)
            }
        }
    }

    fn from_vec(bytes: Vec<u8>) -> EngineChunk {
        EngineChunk::Slice(Slice::from(bytes))
    }
}

/// Wraps the result of a read.
pub(crate) fn into_chunks(slices: Vec<Slice>) -> Vec<EngineChunk> {
    slices.into_iter().map(EngineChunk::Slice).collect()
}
