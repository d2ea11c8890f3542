//! Rollback markers: the abort markers with which a region failover undoes the transactions that were only partly
//! replicated, even if they are committed in this partition. [`protocol::region::revocation`] builds one, and
//! [`protocol::region::revoked_from`] returns the first offset that it rolls back.

use super::Regions;
use crate::io::Offset;
use crate::metadata::shadow::is_shadow_name;
use crate::partition::produce::Attempt;
use crate::partition::replica::Partition;
use crate::partition::table::Subscriber;
use crate::partition::transactions::OpenTransaction;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::{Marker, ProducerBatch};
use protocol::region::{revocation, revoked_from};

impl<C> Partition<C> {
    /// The first offset that this cluster has written since it last followed another region.
    pub(in crate::partition) fn first_offset_as_primary(&self, store: &impl Storage) -> Offset {
        let last_foreign_epoch = self.metadata.region_generation_start().0 - 1;
        let end = (last_foreign_epoch >= 0).then(|| store.end_offset_for_epoch(self.log, last_foreign_epoch));
        end.flatten().map_or(Offset::MIN, |(_, end)| Offset(end))
    }

    /// Adjusts a rollback marker for an append at the log end offset. It encodes the first rolled-back offset as a
    /// distance from its own offset, and the controller has computed that distance from the end of the primary's
    /// records.
    pub(in crate::partition) fn rollback_marker_at_log_end(
        &self,
        store: &impl Storage,
        requested: Marker,
    ) -> Result<Marker, ErrorCode> {
        let first = revoked_from(requested, self.first_offset_as_primary(store).0).filter(|_| self.region.is_frozen());
        first.map(|first| revocation(first, self.offsets.log_end().0)).ok_or(ErrorCode::TransactionCoordinatorFenced)
    }

    /// Whether `batch` rolls back records that this replica has treated as committed, and may have compacted as such.
    pub(in crate::partition) fn is_failover_abort_of_committed(
        &self,
        store: &impl Storage,
        batch: &ProducerBatch,
    ) -> bool {
        let first = batch.marker.and_then(|marker| revoked_from(marker, batch.header.base_offset));
        let may_be_compacted = |first: &i64| self.rules.is_compacted() || *first < store.first_dirty_offset(self.log);
        let Some(first) = first.filter(may_be_compacted) else { return false };

        let open = self.producers.transactions.open_transaction(batch.header.producer_id);
        Offset(first) >= self.offsets.local_start() && open.is_none_or(|open| open.first > first)
    }
}

impl<S: Storage> Regions<'_, S> {
    /// After a promotion, aborts the transactions that were open in the other region, because their coordinators have stayed there.
    pub(crate) fn abort_transactions_of_old_primary(&mut self, wall_ms: i64) {
        let mut aborts = Vec::new();
        for (key, partition) in self.replicas.table.iter_changed(Subscriber::ReplicaCheck) {
            let is_promoted = !partition.region.is_read_only() && partition.metadata.has_followed_region();
            if is_promoted && !is_shadow_name(&partition.name) && partition.leader().is_ok() {
                let open = partition.producers.transactions.open();
                let foreign = open
                    .filter(|(_, open)| Offset(open.first) < partition.first_offset_as_primary(self.replicas.store));
                aborts.extend(foreign.map(|(producer_id, open)| (*key, producer_id, open)));
            }
        }

        // An append that fails is repeated by the next replica check.
        for (key, producer_id, OpenTransaction { first, epoch }) in aborts {
            let partition = &self.replicas.table[&key];
            let (name, Offset(log_end)) = (partition.name.clone(), partition.offsets.log_end());
            let batch = revocation(first, log_end).to_batch(producer_id, epoch.max(0), wall_ms);
            if self.replicas.append_unvalidated(key, &batch) == Ok(Attempt::Done) {
                tracing::warn!(
                    "{name}-{}: the transaction from offset {first} on was open in the other region, and is aborted",
                    key.index
                );
            }
        }
    }
}
