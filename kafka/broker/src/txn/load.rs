//! Loads the partitions of `__transaction_state` that this shard leads, and unloads them when it resigns.

use super::coordinator::{TxnCoordinator, TxnOutput};
use super::entry::Entry;
use super::record;
use super::state::TxnId;
use crate::Now;
use crate::coordinator::LoadState;
use protocol::ErrorCode;
use protocol::batch::{BatchView, Limits};
use std::collections::BTreeSet;

impl TxnCoordinator {
    /// This shard has become a partition's leader. [`TxnCoordinator::replay`] its whole log, then call
    /// [`TxnCoordinator::finish_load`].
    pub(crate) fn begin_load(&mut self, partition: i32) {
        self.partitions.insert(partition, LoadState::Loading);
    }

    /// Applies the next batch of a partition that is loading.
    ///
    /// An error takes the partition out of service: skipping a record could reissue an old producer epoch, or abort a
    /// committed transaction.
    pub(crate) fn replay(&mut self, partition: i32, batch: &BatchView<'_>) -> Result<(), String> {
        if batch.is_control() || self.partitions.get(&partition) != Some(&LoadState::Loading) {
            return Ok(());
        }
        let mut read = || -> Result<(), Box<dyn std::error::Error>> {
            for stored in batch.records(&Limits::default())?.iter() {
                let stored = stored?;
                match record::decode(stored.key.unwrap_or_default(), stored.value)? {
                    Some((id, None)) => drop(self.entries.remove(&id)),
                    Some((id, durable_state)) => {
                        let entry = Entry::new(
                            &id,
                            partition,
                            durable_state,
                            [&self.memory, &self.partition_memory],
                            &self.oversized_names,
                        );
                        self.entries.insert(id, entry);
                    }
                    None => {}
                }
            }
            Ok(())
        };
        read().map_err(|error| error.to_string()).inspect_err(|_| self.fail_load(partition))
    }

    /// Starts to serve a partition that has been replayed. Prepared transactions get their markers, and ongoing ones
    /// keep the rest of their timeout.
    pub(crate) fn finish_load(&mut self, now: Now, partition: i32) {
        self.now = now;
        let Some(load @ LoadState::Loading) = self.partitions.get_mut(&partition) else { return };
        *load = LoadState::Active;
        let mut prepared = BTreeSet::new();
        for (id, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.partition == partition) {
            let Some(txn) = &entry.durable_state else { continue };

            // The log has wall-clock times, but timers run on the monotonic clock.
            let elapsed_ms = now.wall_ms.saturating_sub(txn.started_ms).max(0);
            entry.timeout_deadline_ms =
                now.mono_ms + i64::from(txn.timeout_ms).saturating_sub(elapsed_ms).max(0).unsigned_abs();
            prepared.extend(txn.state.is_prepared().then(|| id.clone()));
        }

        // The log does not record which markers the previous coordinator delivered, so all are sent again.
        for id in &prepared {
            marks::reached!("coordinator: a decided transaction was found at startup");
            self.start_markers(id, !marks::injected_bug!("coordinator: send no markers after a restart"));
        }
    }

    /// Takes a partition that cannot be read out of service.
    pub(crate) fn fail_load(&mut self, partition: i32) {
        self.unload(partition);
        self.partitions.insert(partition, LoadState::Failed);
    }

    /// This shard no longer leads a partition. Waiting requests fail with NOT_COORDINATOR.
    pub(crate) fn unload(&mut self, partition: i32) {
        self.partitions.remove(&partition);
        let unloaded = self.ids_where(|_, entry| entry.partition == partition);
        let unloaded = unloaded.iter().filter_map(|id| self.entries.remove(id));
        for (reply_to, _) in unloaded.flat_map(|entry| entry.writes).flat_map(|write| write.responses) {
            self.outputs.push_back(TxnOutput::OperationResult(reply_to, Err(ErrorCode::NotCoordinator)));
        }

        // A request that waits for producer ids may have no entry in `entries`, so search `held` itself for this
        // partition's transactional ids.
        let unloaded_ids: Vec<TxnId> = self.held.keys().filter(|id| self.partition_for(id).is_err()).cloned().collect();
        unloaded_ids.iter().for_each(|id| self.fail_held_requests(id, ErrorCode::NotCoordinator));
    }
}
