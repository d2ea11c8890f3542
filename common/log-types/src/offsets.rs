//! The offsets at which a log starts and ends.

/// The start, durable end and end of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogOffsets {
    /// The first offset that can be read.
    pub start: i64,
    /// Every record below this offset is durable, as the log's [`Durability`](crate::Durability) defines it.
    pub durable: i64,
    /// The log end offset, which the next appended record gets.
    pub end: i64,
}

/// The offsets that storage reports to the broker: `start <= local_start <= durable <= end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    /// The log start offset: the first offset that a client can read.
    pub start: i64,
    /// The local log start offset (KIP-405): the first offset on this node's disks.
    pub local_start: i64,
    /// Every record below this offset is durable, as the log's [`Durability`](crate::Durability) defines it.
    pub durable: i64,
    /// The log end offset, which the next appended record gets.
    pub end: i64,
}

impl LogBounds {
    /// The bounds of a log whose records are all on local disks.
    #[inline]
    pub fn all_local(LogOffsets { start, durable, end }: LogOffsets) -> LogBounds {
        LogBounds { start, local_start: start, durable, end }
    }

    /// The offsets of the whole log, wherever its records are stored.
    #[inline]
    pub fn to_offsets(self) -> LogOffsets {
        LogOffsets { start: self.start, durable: self.durable, end: self.end }
    }
}
