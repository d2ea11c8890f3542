//! Shards, connections, partitions, offsets, epochs and clocks: the words for where something comes from and when.

#[doc(hidden)]
pub use crate::compat::in_io::*;

pub(crate) use log_types::{LeaderEpoch, Offset};
use protocol::Uuid;

/// One core of this process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ShardId(pub u16);

/// One client connection of one shard. Never reused within a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnId(pub u64);

/// Rises with each change to a partition's leader, replicas or ISR.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartitionEpoch(pub(crate) i32);

/// Identifies one registration of a broker, and so one of its processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BrokerEpoch(pub(crate) i64);

/// Both clocks, as of this turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Now {
    /// Monotonic milliseconds.
    pub mono_ms: u64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// The time of a turn, and the nearest deadline that was looked at in it and had not come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timer {
    pub(crate) now_ms: u64,
    pub(crate) wake_ms: u64,
}

impl Timer {
    pub(crate) fn new(now: Now) -> Timer {
        Timer { now_ms: now.mono_ms, wake_ms: u64::MAX }
    }

    /// Whether the deadline has come. If not, there will be a turn for it.
    pub(crate) fn is_due(&mut self, deadline_ms: u64) -> bool {
        if deadline_ms > self.now_ms {
            self.wake_ms = self.wake_ms.min(deadline_ms);
        }
        deadline_ms <= self.now_ms
    }

    /// A deadline in so many milliseconds, for which there will be a turn.
    pub(crate) fn after(&mut self, ms: u64) -> u64 {
        let deadline_ms = self.now_ms.saturating_add(ms);
        self.wake_ms = self.wake_ms.min(deadline_ms);
        deadline_ms
    }
}

/// Where a request came from and where its answer belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Origin {
    /// The shard that holds the connection.
    pub shard: ShardId,
    /// The connection.
    pub conn: ConnId,
    /// Position of the request on its connection, from 0; the transport sends answers in this order.
    pub seq: u64,
}

/// Why reading from disk failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFault {
    /// The bytes there do not match their checksum; the text names file, position and offsets.
    Corrupt(String),
    /// The device or file system answered with an error.
    Io(String),
    /// The log was deleted or truncated meanwhile.
    Gone,
}

/// A piece of an answer, in sending order.
#[derive(Clone, Debug)]
pub enum ReplyPart<C> {
    /// Encoded bytes.
    Bytes(Vec<u8>),
    /// Log memory, sent as it is.
    Chunk(C),
}

/// Names a partition across re-creations of its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionKey {
    /// The topic's id.
    pub topic: Uuid,
    /// The partition's index.
    pub index: i32,
}

/// Hashes integers, where the derived implementation would hash a slice and its length.
impl std::hash::Hash for PartitionKey {
    #[inline]
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (u128::from_ne_bytes(self.topic.0), self.index).hash(state);
    }
}
