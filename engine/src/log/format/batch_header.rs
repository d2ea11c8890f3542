//! Reads the few header fields that the hot path needs, in place, from batches that are already validated.

use records::batch::layout::{
    BASE_OFFSET, BATCH_LENGTH, HEADER_LEN, LAST_OFFSET_DELTA, LENGTH_PREFIX_LEN, MAX_TIMESTAMP,
};

/// The offsets, timestamp and size of a validated batch in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoredBatch {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    /// The size of the whole batch.
    pub(crate) len: usize,
}

impl StoredBatch {
    /// The batch at the start of `bytes`. `None` if it is incomplete, or its header is implausible.
    pub(crate) fn at(bytes: &[u8]) -> Option<StoredBatch> {
        let header: &[u8; HEADER_LEN] = bytes.first_chunk()?;
        let base_offset = i64::from_be_bytes(field(header, BASE_OFFSET));
        let rest = usize::try_from(i32::from_be_bytes(field(header, BATCH_LENGTH))).ok()?;
        let len = rest + LENGTH_PREFIX_LEN;
        let delta = i32::from_be_bytes(field(header, LAST_OFFSET_DELTA));
        let max_timestamp = i64::from_be_bytes(field(header, MAX_TIMESTAMP));
        let last_offset = base_offset.checked_add(i64::from(delta))?;
        (len >= HEADER_LEN && len <= bytes.len()).then_some(StoredBatch {
            base_offset,
            last_offset,
            max_timestamp,
            len,
        })
    }
}

fn field<const N: usize>(header: &[u8; HEADER_LEN], at: usize) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&header[at..at + N]);
    bytes
}
