//! Finds out how far the other replicas have compacted, before each compaction pass.
//!
//! A repair combines the batches of two replicas. If one had removed a tombstone while the other still has the deleted value, the key
//! would come back. So a pass removes a tombstone or a transaction marker only once every replica has compacted past it.
//!
//! The leader's response also says how far its backup is. Any replica may become the leader, so none compacts beyond that.
//!
//! To avoid missing a tombstone, a compacted replica is copied again in full if the leader has compacted past its end
//! and its newest record is older than `delete.retention.ms` minus `message.timestamp.after.max.ms` (at least an hour).
//! A leader change restarts the copy, and a copy from Kafka must finish within `delete.retention.ms`.
//!
//! Kafka and releases before 0.3 remove tombstones without waiting for the other replicas. Until every replica has
//! compacted again after an upgrade, a repair can bring such a key back.

use super::{FetchPurpose, RepairFetch, Repairs, ShardRepairs};
use crate::io::Offset;
use crate::metadata::MetadataImage;
use crate::partition::PartitionKey;
use crate::partition::replicas::{FollowUp, PeerLimits};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::internal::fetch::FetchOffsets;
use protocol::messages::fetch::PartitionData;

/// No log has this offset, so the response is OFFSET_OUT_OF_RANGE. It has the peer's compaction limits.
const NO_OFFSET: i64 = -1;

/// A compaction pass that waits for the other replicas' responses.
#[derive(Debug)]
pub(super) struct PendingCompaction {
    key: PartitionKey,
    /// The number of fetches in flight; 0 until they are sent.
    in_flight: usize,
    /// The leader when the fetches were sent.
    leader: Option<i32>,
    /// What the responses so far allow. A peer that does not respond has a first dirty offset of 0.
    limits: PeerLimits,
}

impl ShardRepairs {
    /// Whether [`Repairs::poll_peer_compaction`] has work.
    pub(super) fn has_unsent_fetches(&self) -> bool {
        self.pending_compactions.iter().any(|pending| pending.in_flight == 0)
    }
}

impl<S: Storage> Repairs<'_, S> {
    /// Storage wants to compact the partition's log.
    pub(super) fn handle_compaction_due(&mut self, key: PartitionKey) {
        let limits = PeerLimits { first_dirty: Offset::MAX, backup_limit: None };
        if !self.replicas.table.get(&key).is_some_and(|partition| partition.metadata.is_replicated()) {
            self.replicas.follow_up(FollowUp::Compact(key, limits));
        } else if self.state.pending_compactions.iter().all(|pending| pending.key != key) {
            self.state.pending_compactions.push(PendingCompaction { key, in_flight: 0, leader: None, limits });
        }
    }

    /// The fetches to send for the passes that have become due.
    pub(super) fn poll_peer_compaction(&mut self, image: &MetadataImage) -> Vec<RepairFetch> {
        let mut fetches = Vec::new();
        while let Some(index) = self.state.pending_compactions.iter().position(|pending| pending.in_flight == 0) {
            let pending = &mut self.state.pending_compactions[index];
            let key = pending.key;
            pending.leader = image.partition(key).map(|state| state.leader);
            let replicas = image.partition(key).into_iter().flat_map(|state| state.replicas.iter().copied());

            // Kafka and older releases take no part in repairs.
            for peer in replicas.filter(|id| *id != self.replicas.settings.node_id && image.sends_replica_reports(*id))
            {
                if image.is_unfenced(peer) {
                    pending.in_flight += 1;
                    fetches.push(RepairFetch { key, peer, offset: NO_OFFSET, purpose: FetchPurpose::FirstDirty });
                } else {
                    pending.limits.first_dirty = Offset(0);
                }
            }
            self.compact_if_complete(index);
        }
        fetches
    }

    pub(super) fn handle_first_dirty_response(&mut self, fetch: RepairFetch, response: Option<&PartitionData<'_>>) {
        let Some(index) = self.state.pending_compactions.iter().position(|pending| pending.key == fetch.key) else {
            return;
        };
        let response = response.filter(|it| it.error_code == ErrorCode::OffsetOutOfRange.code());
        let reported = response.map(FetchOffsets::decode_compaction_limits);
        let pending = &mut self.state.pending_compactions[index];
        let limits = &mut pending.limits;
        limits.first_dirty = limits.first_dirty.min(Offset(reported.map_or(0, |it| it.first_dirty)));
        if pending.leader == Some(fetch.peer) {
            limits.backup_limit = reported.map(|it| Offset(it.backup_limit));
        }
        pending.in_flight -= 1;
        self.compact_if_complete(index);
    }

    fn compact_if_complete(&mut self, index: usize) {
        if self.state.pending_compactions[index].in_flight == 0 {
            let pending = self.state.pending_compactions.swap_remove(index);
            self.replicas.follow_up(FollowUp::Compact(pending.key, pending.limits));
        }
    }
}
