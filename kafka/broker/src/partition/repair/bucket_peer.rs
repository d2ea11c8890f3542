//! The bucket as one more peer of a repair pass. Storage verifies its batches as it does a broker's: by their leader epochs,
//! or by the checksum of the segment's headers.
//!
//! - A compacted log takes only identical batches, because the bucket may have values whose tombstones are gone. Its
//!   missing segments need `restore --topic`.
//! - If the bucket has only some of the missing oldest segments, consumers skip all, and the partition stays damaged
//!   until `skip-corrupt`.

use super::Repairs;
use super::bucket::Reader;
use crate::io::LeaderEpoch;
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::replication::repair::{BUCKET, MissingRange, PeerFailure, Status};
use crate::store::Storage;
use log_types::SAME_HISTORY;
use protocol::batch::{ProducerBatch, iter_batches};
use std::collections::BTreeSet;
use tiering::replica::BucketReplica;
use tiering::restore::BackupRead;
use tiering::summary::EpochStart;

/// The bucket's part in one pass.
#[derive(Debug, Default)]
pub(super) struct BucketPeer {
    /// The id of the fetch that the bucket is to serve.
    pub(super) fetch_id: Option<u64>,
    /// The producers whose transactions are open at the end of the batches that it has supplied.
    open_transactions: BTreeSet<i64>,
    has_logged: bool,
}

/// Why the bucket did not supply a range, for the repair and for the log.
type Refusal = (PeerFailure, String);

impl<S: Storage> Repairs<'_, S> {
    /// Advances the fetches that passes have sent to the bucket.
    pub(super) fn drive_bucket_fetches(&mut self) {
        for key in Vec::from_iter(self.state.scheduled.iter().copied()) {
            let Some(state) = self.replicas.table.get(&key).map(|partition| &partition.repair) else { continue };
            let range = state.bucket_peer.as_ref().and_then(|it| state.progress.as_ref()?.range_of_fetch(it.fetch_id?));
            let Some(result) = range.and_then(|range| self.supply_from_bucket(key, &range).transpose()) else {
                continue;
            };

            self.state.bucket.has_news = true;
            let Some(partition) = self.replicas.table.get_mut(&key) else { continue };
            let (Some(repair), Some(peer)) = (&mut partition.repair.progress, &mut partition.repair.bucket_peer) else {
                continue;
            };
            match result {
                Ok(()) => repair.record_success(),
                Err((failure, reason)) => {
                    repair.record_failure(BUCKET, failure);
                    if !std::mem::replace(&mut peer.has_logged, true) {
                        tracing::info!("{}-{} is not repaired from the bucket: {reason}", partition.name, key.index);
                    }
                }
            }
        }
    }

    /// `None` while a request is in flight.
    fn supply_from_bucket(&mut self, key: PartitionKey, range: &MissingRange) -> Result<Option<()>, Refusal> {
        let found = self.state.bucket.poll_replica(key, Reader::Pass);
        let Some(replica) = found.map_err(|reason| (PeerFailure::Unavailable, reason))? else { return Ok(None) };
        self.replicas.table[&key].check_bucket_replica(self.replicas.store, &replica, range)?;

        let next = (range.next_epoch >= 0).then_some(EpochStart { epoch: range.next_epoch, start: range.offsets.end });
        let Some(result) = self.poll_bucket_read((key, Reader::Pass), range.offsets.start, next) else {
            return Ok(None);
        };
        let batches = match result.read {
            BackupRead::Batches(batches) => batches,
            BackupRead::Lost { problem, .. } => return Err(unusable(problem)),
            BackupRead::End => return Err(unusable("it has no batch at these offsets")),
        };

        let Some(partition) = self.replicas.table.get_mut(&key) else { return Ok(None) };
        if partition.bucket_would_expose_aborted(self.replicas.store, &batches, range) {
            return Err(unusable("it has an aborted transaction there that this replica has no record of"));
        }

        // No later batch can vouch for the end of a log. But the bucket has followed the only replica, unless that has been
        // elected uncleanly since.
        let is_same_history = !partition.metadata.is_replicated()
            && !partition.metadata.has_unclean_election_after(LeaderEpoch(replica.last_epoch));
        let peer_epoch = match next {
            Some(next) if result.has_epoch => next.epoch,
            None if is_same_history => SAME_HISTORY,
            Some(_) | None => -1,
        };
        self.replicas.store.supply_batches(partition.log, &batches, peer_epoch).map(Some).map_err(unusable)
    }
}

impl<C> Partition<C> {
    /// Whether a pass has the bucket as a peer. Without a backup, the manifest has already decided about missing oldest segments.
    pub(super) fn repairs_from_bucket(&self, range: &MissingRange) -> bool {
        self.is_backed_up() || (self.tiered().is_some() && range.offsets.start >= self.offsets.local_start().0)
    }

    /// The checks that need no download.
    fn check_bucket_replica(
        &self,
        store: &impl Storage,
        replica: &BucketReplica,
        range: &MissingRange,
    ) -> Result<(), Refusal> {
        let (offsets, from) = (replica.offsets(), range.offsets.start);
        // Storage restores the oldest segments only as a whole, and consumers of a tiered log wait until that is decided.
        let is_needed_whole = self.tiered().is_some() && from < self.offsets.local_start().0;
        if offsets.end <= from || (is_needed_whole && offsets.end < range.offsets.end) {
            return Err((PeerFailure::EndsBefore, format!("it ends at offset {}", offsets.end)));
        } else if offsets.start > from {
            return Err((PeerFailure::StartsAt(offsets.start), format!("it starts at offset {}", offsets.start)));
        }

        // Compaction here does not wait for the bucket's copy, which may have the values of keys whose tombstones are gone.
        // So the bucket serves a compacted log only in a pass that requires identical batches, or that replaces all of it.
        let accepts_other_batches = matches!(self.repair.status(), Some(Status::Failed | Status::Lost))
            || self.is_salvage_enabled()
            || self.is_skipping();
        let is_whole = self.repair.is_rebuilding && offsets.end >= self.offsets.log_end().0;
        if accepts_other_batches
            && !is_whole
            && (self.rules.is_compacted() || from < store.first_dirty_offset(self.log))
        {
            return Err(unusable("its copy of the compacted log may bring deleted keys back"));
        }
        Ok(())
    }

    /// Whether the batches end a transaction with an abort that this replica has forgotten. The bucket's journal has no list of
    /// aborted transactions, so they are followed across the reads of a pass.
    fn bucket_would_expose_aborted(&mut self, store: &impl Storage, batches: &[u8], range: &MissingRange) -> bool {
        let forgotten_end = store.first_dirty_offset(self.log).max(self.offsets.local_start().0).min(range.offsets.end);
        let Some(peer) = &mut self.repair.bucket_peer else { return false };
        let batches = iter_batches(batches).flatten().take_while(|batch| batch.base_offset() < forgotten_end);
        batches.filter_map(|batch| ProducerBatch::of(&batch)).any(|batch| {
            let (producer_id, offset) = (batch.header.producer_id, batch.header.base_offset);
            peer.open_transactions.extend(batch.has_transactional_records().then_some(producer_id));
            let is_abort = batch.marker.is_some_and(|it| peer.open_transactions.remove(&producer_id) && !it.is_commit);
            let known = || self.producers.transactions.aborted_in_range(offset, offset + 1);
            is_abort && known().iter().all(|it| it.producer_id != producer_id)
        })
    }
}

/// Nothing is given up for such a refusal, but neither does the repair expect the bucket to help later.
fn unusable(reason: impl Into<String>) -> Refusal {
    (PeerFailure::Partial, reason.into())
}
