//! The identifiers of shards, connections, requests and partitions, and the time types that all modules share.

#[doc(hidden)]
pub use crate::compat::in_io::*;

pub(crate) use log_types::{LeaderEpoch, Offset};
use protocol::Uuid;

/// A shard: one thread of this process, which owns some connections and partitions.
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

/// The monotonic clock and the wall clock, as of this iteration of the event loop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Now {
    /// Monotonic milliseconds.
    pub mono_ms: u64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// Checks deadlines against the current time, and remembers the earliest one that has not passed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timer {
    pub(crate) now_ms: u64,
    pub(crate) wake_ms: u64,
}

impl Timer {
    pub(crate) fn new(now: Now) -> Timer {
        Timer { now_ms: now.mono_ms, wake_ms: u64::MAX }
    }

    /// Whether the deadline has passed. If not, a wake-up is scheduled for it.
    pub(crate) fn is_due(&mut self, deadline_ms: u64) -> bool {
        self.wake_at(deadline_ms);
        deadline_ms <= self.now_ms
    }

    /// Schedules a wake-up for the deadline, unless it has passed.
    pub(crate) fn wake_at(&mut self, deadline_ms: u64) {
        if deadline_ms > self.now_ms {
            self.wake_ms = self.wake_ms.min(deadline_ms);
        }
    }

    /// Returns the deadline `ms` milliseconds from now, and schedules a wake-up for it.
    pub(crate) fn after(&mut self, ms: u64) -> u64 {
        let deadline_ms = self.now_ms.saturating_add(ms);
        self.wake_ms = self.wake_ms.min(deadline_ms);
        deadline_ms
    }
}

/// Identifies a request, and so the connection that gets its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Origin {
    /// The shard that holds the connection.
    pub shard: ShardId,
    /// The connection.
    pub conn: ConnId,
    /// The request's sequence number on its connection, from 0. The transport sends responses in this order.
    pub seq: u64,
}

/// A piece of a response frame. The pieces are sent in order.
#[derive(Clone, Debug)]
pub enum ReplyPart<C> {
    /// Encoded bytes.
    Bytes(Vec<u8>),
    /// Record batches in the log's memory, sent without copying.
    Chunk(C),
}

/// Identifies a partition by topic id, so that a re-created topic has other keys.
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
