//! What can be done to the durable state of a share partition, and the result. The same types serve every route to the coordinator.

use crate::io::PartitionKey;
use crate::metadata::MetadataImage;
use protocol::{ApiKey, ErrorCode};
use std::fmt;
use std::sync::Arc;

/// A share partition: one group's view of one topic partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ShareKey {
    pub(crate) partition: PartitionKey,
    pub(crate) group: Arc<str>,
}

impl ShareKey {
    /// The inverse of `to_string`. The group id may contain colons.
    pub(crate) fn parse(text: &str) -> Option<ShareKey> {
        let mut parts = text.rsplitn(3, ':');
        let (index, topic, group) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?);
        (!group.trim().is_empty()).then(|| ShareKey { partition: PartitionKey { topic, index }, group: group.into() })
    }
}

/// The key of FindCoordinator, which is also what is hashed to a partition of `__share_group_state`.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.partition.topic, self.partition.index)
    }
}

/// Consecutive offsets with the same state. Both ends are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateBatch {
    pub(crate) first_offset: i64,
    pub(crate) last_offset: i64,
    /// Kafka's `RecordState`: 0 available, 2 acknowledged, 3 archiving, 4 archived.
    pub(crate) delivery_state: i8,
    pub(crate) delivery_count: i16,
}

impl StateBatch {
    /// Whether it has offsets, and the one after it exists.
    pub(super) fn is_valid(&self) -> bool {
        (0..=self.last_offset).contains(&self.first_offset) && self.last_offset < i64::MAX
    }
}

/// Converts a list of batches. Each message has its own type with these fields.
macro_rules! convert_batches {
    ($batches:expr => $($to:ident)::+) => {
        Vec::from_iter($batches.iter().map(|it| $($to)::+ {
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            delivery_state: it.delivery_state,
            delivery_count: it.delivery_count,
        }))
    };
}
pub(super) use convert_batches;

/// The state of a share partition, or a change to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShareState {
    /// Raised by the group coordinator with each initialization, which fences what leaders have cached.
    pub(crate) state_epoch: i32,
    /// -1 in a state: no leader has read it since its initialization. A summary also has -1 in place of an
    /// [inexact](has_exact_epochs) epoch.
    pub(crate) leader_epoch: i32,
    /// -1 in a state: `share.auto.offset.reset` has yet to be applied. -1 in a change: unchanged.
    pub(crate) start_offset: i64,
    /// Acknowledged and archived offsets from `start_offset` on (KIP-1226); -1 if unknown.
    pub(crate) delivery_complete_count: i32,
    /// In a state they are sorted, disjoint and not below `start_offset`.
    pub(crate) batches: Vec<StateBatch>,
}

impl ShareState {
    /// The summary of an uninitialized share partition, and the result of operations that return no state.
    pub(crate) const NONE: ShareState = ShareState {
        state_epoch: 0,
        leader_epoch: 0,
        start_offset: -1,
        delivery_complete_count: -1,
        batches: Vec::new(),
    };

    /// What a leader stores when a group starts in a partition that never had a record: offset 0, without a count.
    pub(crate) const STARTED_EMPTY: ShareState = ShareState {
        start_offset: 0,
        batches: Vec::new(),
        state_epoch: 0,
        leader_epoch: 0,
        delivery_complete_count: -1,
    };

    pub(crate) fn has_started_empty(&self) -> bool {
        (self.start_offset, self.delivery_complete_count) == (0, -1)
    }

    /// The first offset after all that the state covers.
    pub(crate) fn end_offset(&self) -> i64 {
        self.batches.last().map_or(self.start_offset, |batch| batch.last_offset.saturating_add(1))
    }
}

/// Whether the leader epochs that are stored now are exact: no record that a state covers has a later epoch than the state.
///
/// Kafka's leaders and coordinators keep old epochs, and a follower region's records have the epochs of the other region.
pub(crate) fn has_exact_epochs(image: &MetadataImage) -> bool {
    !image.region_role().is_read_only() && image.brokers().into_iter().all(|id| image.is_ringlog(id))
}

/// One partition of a request with key 83 to 87. Each is idempotent, so it can be retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Replaces the state.
    Initialize {
        state_epoch: i32,
        start_offset: i64,
    },
    /// Returns the state, and fences older leaders. With epoch -1 it changes nothing.
    Read {
        leader_epoch: i32,
    },
    Write(ShareState),
    Delete,
    /// Returns the state without its batches.
    Summarize,
}

impl Operation {
    pub(super) fn api(&self) -> ApiKey {
        match self {
            Operation::Initialize { .. } => ApiKey::InitializeShareGroupState,
            Operation::Read { .. } => ApiKey::ReadShareGroupState,
            Operation::Write(_) => ApiKey::WriteShareGroupState,
            Operation::Delete => ApiKey::DeleteShareGroupState,
            Operation::Summarize => ApiKey::ReadShareGroupStateSummary,
        }
    }
}

pub(crate) type StateResult = Result<ShareState, ErrorCode>;
