//! Finds out how far the other replicas have compacted, before each compaction pass.
//!
//! A [repair](crate::partition::repair) combines batches of two replicas. If one had removed a tombstone while the other still has the deleted
//! value, the key would come back. So a pass removes a tombstone or a transaction marker only once every replica has compacted past it.

use crate::metadata::MetadataImage;
use crate::partition::repair::{FetchPurpose, RepairFetch};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::messages::fetch::PartitionData;

/// No log has this offset, so the response is OFFSET_OUT_OF_RANGE, which has the first dirty offset as its high watermark.
const NO_OFFSET: i64 = -1;

/// A compaction pass that waits for the other replicas.
#[derive(Debug)]
pub(in crate::partition) struct PendingPass {
    key: PartitionKey,
    /// Responses that are outstanding; 0 until the fetches are sent.
    awaited: usize,
    /// The lowest so far.
    first_dirty: i64,
}

impl<S: Storage> Partitions<S> {
    /// Storage wants to compact the partition's log.
    pub(in crate::partition) fn compaction_due(&mut self, key: PartitionKey) {
        if !self.by_key.get(&key).is_some_and(|partition| partition.is_replicated) {
            self.compact(key, i64::MAX);
        } else if self.pending_passes.iter().all(|pass| pass.key != key) {
            self.pending_passes.push(PendingPass { key, awaited: 0, first_dirty: i64::MAX });
        }
    }

    pub(in crate::partition) fn has_unsent_pass(&self) -> bool {
        self.pending_passes.iter().any(|pass| pass.awaited == 0)
    }

    /// The fetches to send for passes that have become due.
    pub(crate) fn poll_peer_compaction(&mut self, image: &MetadataImage) -> Vec<RepairFetch> {
        let mut fetches = Vec::new();
        while let Some(at) = self.pending_passes.iter().position(|pass| pass.awaited == 0) {
            let pass = &mut self.pending_passes[at];
            let key = pass.key;
            let replicas = image.partition(key).into_iter().flat_map(|state| state.replicas.iter().copied());
            // Kafka and older releases take no part in repairs.
            for peer in replicas.filter(|id| *id != self.settings.node_id && image.sends_reports(*id)) {
                if image.is_alive(peer) {
                    pass.awaited += 1;
                    fetches.push(RepairFetch { key, peer, offset: NO_OFFSET, purpose: FetchPurpose::FirstDirty });
                } else {
                    pass.first_dirty = 0;
                }
            }
            self.compact_if_complete(at);
        }
        fetches
    }

    pub(in crate::partition) fn first_dirty_fetched(
        &mut self,
        key: PartitionKey,
        response: Option<&PartitionData<'_>>,
    ) {
        let Some(at) = self.pending_passes.iter().position(|pass| pass.key == key) else { return };
        let response = response.filter(|it| it.error_code == ErrorCode::OffsetOutOfRange.code());
        let pass = &mut self.pending_passes[at];
        pass.first_dirty = pass.first_dirty.min(response.map_or(0, |it| it.high_watermark));
        pass.awaited -= 1;
        self.compact_if_complete(at);
    }

    fn compact_if_complete(&mut self, at: usize) {
        if self.pending_passes[at].awaited == 0 {
            let pass = self.pending_passes.swap_remove(at);
            self.compact(pass.key, pass.first_dirty);
        }
    }
}
