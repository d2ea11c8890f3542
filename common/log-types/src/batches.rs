//! The arguments of an append and of a read.

/// Exactly one validated record batch in format v2, to be appended to a log.
#[derive(Clone, Copy, Debug)]
pub struct Append<'a> {
    /// The batch. The log copies it, and writes the base offset and the leader epoch into the copy.
    pub bytes: &'a [u8],
    /// The offset of its first record, which must be the log end offset.
    pub base_offset: i64,
    /// The offset of its last record.
    pub last_offset: i64,
    /// The epoch of the leader that appends it.
    pub leader_epoch: i32,
    /// The largest timestamp in the batch, in milliseconds, or -1.
    pub max_timestamp: i64,
    /// The offset of the record with that timestamp if the caller knows it, otherwise `last_offset`.
    pub offset_of_max_timestamp: i64,
}

/// What a leader has determined about a batch before it appends it.
#[derive(Clone, Copy, Debug)]
pub struct BatchMetadata {
    /// The offset of its first record, which must be the log end offset.
    pub base_offset: i64,
    /// The offset of its last record.
    pub last_offset: i64,
    /// The epoch of the leader that appends it.
    pub leader_epoch: i32,
    /// The largest timestamp in the batch, in milliseconds, or -1.
    pub max_timestamp: i64,
}

impl BatchMetadata {
    /// The append of the batch in `bytes`.
    #[inline]
    pub fn with_bytes(self, bytes: &[u8]) -> Append<'_> {
        let BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp } = self;
        Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp: last_offset }
    }
}

/// Selects the batches of a read. All limits apply together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRange {
    /// The fetch offset, which the first returned batch contains.
    pub from: i64,
    /// No batch at or above this offset is returned.
    pub upto: i64,
    /// The maximum size of the result.
    pub max_bytes: usize,
    /// Returns the first batch even if it is larger than `max_bytes`, as Kafka's `minOneMessage` does.
    pub at_least_one: bool,
}
