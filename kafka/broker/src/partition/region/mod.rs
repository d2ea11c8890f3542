//! The partitions' part of cross-region replication. `design/regions.md` describes the design.
//!
//! In a follower region, partitions are read-only, and each leader is an [`observer`] that replicates from the primary
//! region. A failover [rolls back](rollback_marker) the transactions that were only partly replicated, and [`holdback`] keeps
//! the records that it needs.

mod holdback;
mod observer;
mod rollback_marker;

use super::PartitionKey;
use super::replica::Partition;
use super::replicas::{Change, Replicas};
use crate::io::{LeaderEpoch, Offset};
use crate::metadata::region::RegionRole;
use crate::metadata::shadow::is_shadow_name;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage};
use crate::store::Storage;
use holdback::{Baselines, Holdback};
use observer::Observer;
use std::collections::BTreeMap;

/// The cluster's role among regions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RegionMode {
    role: RegionRole,
    /// A failover is reading the logs, so nothing more is replicated.
    is_frozen: bool,
    /// The cluster is being restored from a backup.
    is_restoring: bool,
}

/// The region state of one shard.
#[derive(Debug, Default)]
pub(super) struct ShardRegion {
    mode: RegionMode,
    baselines: Baselines,
    /// The leader epoch and offset of each DeleteRecords request that is held back for follower regions.
    held_deletions: BTreeMap<PartitionKey, (LeaderEpoch, Offset)>,
    /// When the other region last responded to this shard, in monotonic milliseconds.
    source_responded_ms: Option<u64>,
}

impl ShardRegion {
    pub(super) fn mode(&self) -> RegionMode {
        self.mode
    }
}

/// The region state of one replica.
#[derive(Debug, Default)]
pub(crate) struct RegionState {
    access: Access,
    /// How far compaction and DeleteRecords may go without removing records that a region failover may need (`holdback.rs`).
    removal_limit: Holdback,
    /// The first offset that a failover has revoked, and the time since which compaction has been held back there, in
    /// monotonic milliseconds.
    revoked: Option<(Offset, u64)>,
}

/// Where a partition's records come from.
#[derive(Debug, Default)]
enum Access {
    /// From producers.
    #[default]
    Writable,
    /// From another region, but this replica does not fetch from there: it is a follower, or the region currently
    /// follows no other.
    ReadOnly,
    /// From another region, and this replica, the leader, fetches them.
    Observing(Box<Observer>),
    /// From a backup. `ringlog restore` appends them, and consumers wait.
    Restoring,
}

impl RegionState {
    #[inline]
    pub(super) fn is_read_only(&self) -> bool {
        !matches!(self.access, Access::Writable)
    }

    #[inline]
    pub(super) fn is_restoring(&self) -> bool {
        matches!(self.access, Access::Restoring)
    }

    #[inline]
    pub(super) fn observer(&self) -> Option<&Observer> {
        match &self.access {
            Access::Observing(observer) => Some(observer),
            Access::Writable | Access::ReadOnly | Access::Restoring => None,
        }
    }

    pub(super) fn observer_mut(&mut self) -> Option<&mut Observer> {
        match &mut self.access {
            Access::Observing(observer) => Some(observer),
            Access::Writable | Access::ReadOnly | Access::Restoring => None,
        }
    }

    /// Whether this is an observer that has stopped for a failover.
    pub(super) fn is_frozen(&self) -> bool {
        self.observer().is_some_and(|observer| observer.is_frozen)
    }

    /// Whether this is an observer whose tail the operator has given up or the source has too, and whose log no failover is reading.
    pub(super) fn may_truncate_tail(&self) -> bool {
        self.observer().is_some_and(|observer| (observer.may_truncate || observer.is_recopying) && !observer.is_frozen)
    }

    /// Whether this is an observer that copies records again. An empty one may have begun that before a restart.
    pub(super) fn may_be_recopying(&self, is_empty: bool) -> bool {
        self.observer().is_some_and(|observer| observer.is_recopying || (is_empty && observer.may_truncate))
    }

    /// Forgets how far compaction and DeleteRecords may go, because those offsets may no longer refer to the same records.
    pub(super) fn reset_removal_limit(&mut self) {
        self.removal_limit = Holdback::default();
    }
}

impl<C> Partition<C> {
    /// Derives the partition's [`Access`] from the region's mode and the replica's role. Call it when either has changed.
    pub(super) fn apply_region_mode(&mut self, RegionMode { role, is_frozen, is_restoring }: RegionMode) {
        self.region.access = if !(role.is_read_only() || is_restoring) || INTERNAL_TOPICS.contains(&&*self.name) {
            Access::Writable
        } else if is_restoring {
            Access::Restoring
        } else if role.follows() && self.status.is_leader() {
            let may_truncate = role == RegionRole::Cutting || is_shadow_name(&self.name);
            let old = self.region.observer().copied().unwrap_or_default();
            Access::Observing(Box::new(Observer { may_truncate, is_frozen, ..old }))
        } else {
            Access::ReadOnly
        };
    }
}

/// The machine for the part that one shard's replicas have in replication between regions.
pub(crate) struct Regions<'a, S: Storage> {
    state: &'a mut ShardRegion,
    replicas: Replicas<'a, S>,
}

impl<'a, S: Storage> Regions<'a, S> {
    pub(super) fn new(state: &'a mut ShardRegion, replicas: Replicas<'a, S>) -> Self {
        Regions { state, replicas }
    }

    /// Reacts to a change of one replica.
    pub(super) fn handle(&mut self, key: PartitionKey, change: Change<'_>) {
        if let Change::SourceResponded(response) = change {
            self.apply_source_offsets(key, response);
        }
    }

    /// Applies the cluster's role among regions to all partitions.
    pub(super) fn apply_role(&mut self, image: &MetadataImage) {
        let mode = RegionMode {
            role: image.region_role(),
            is_frozen: image.is_region_frozen(),
            is_restoring: image.is_restoring(),
        };
        if std::mem::replace(&mut self.state.mode, mode) != mode {
            self.replicas.request_replica_check();
            self.replicas.table.update_all(|partition| partition.apply_region_mode(mode));
        }
    }

    /// Records when the other region last responded, in monotonic milliseconds.
    pub(crate) fn record_source_response(&mut self, at_ms: Option<u64>) {
        self.state.source_responded_ms = at_ms;
    }
}
