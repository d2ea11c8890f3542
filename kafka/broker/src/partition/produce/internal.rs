//! Appends of batches that the broker builds itself, such as a coordinator's records. They always wait for the high watermark.

use super::Attempt;
use crate::io::{Now, Offset};
use crate::partition::replica::purgatory::{QueuedAppend, Waiter};
use crate::partition::replicas::Replicas;
use crate::partition::request::{Acks, ProduceError, TxnVerification};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{AppendError, BatchMetadata, Storage};
use protocol::ErrorCode;
use protocol::batch::{BatchView, ProducerBatch};

/// The component that is notified when an internal append is committed or has failed. The number is that component's token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendCallback {
    /// This shard's group coordinator.
    Group(u64),
    /// The group coordinator, about a transaction marker in one of its partitions.
    Marker {
        /// The partition of `__consumer_offsets`.
        partition: i32,
        /// The producer whose transaction has ended.
        producer_id: i64,
        /// The transaction's offset commits take effect.
        is_commit: bool,
    },
    /// This shard's transaction coordinator.
    Transaction(u64),
    /// Unused: the controller appends through the quorum.
    Controller(u64),
    /// This shard's share coordinator.
    ShareState(u64),
}

impl<S: Storage> Partitions<S> {
    /// Appends one batch, and assigns its offsets. [`Partitions::poll_internal_append`] returns `callback` exactly once.
    pub(crate) fn append_internal(
        &mut self,
        now: Now,
        key: PartitionKey,
        batch: Vec<u8>,
        txn_verification: Option<TxnVerification>,
        callback: AppendCallback,
    ) {
        self.submit_append(now, key, QueuedAppend::Internal(batch, txn_verification, callback));
    }

    /// The next internal append that is committed or has failed.
    pub(crate) fn poll_internal_append(&mut self) -> Option<(AppendCallback, Result<(), ErrorCode>)> {
        self.appends.internal_results.pop_front()
    }

    pub(super) fn try_append_internal(
        &mut self,
        key: PartitionKey,
        bytes: &[u8],
        callback: AppendCallback,
    ) -> Result<Attempt, ProduceError> {
        let partition = self.table.get(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        partition.check_can_append(Acks::All)?;
        // A transactional offset commit carries its producer's id and epoch.
        let (batch, _) = BatchView::parse(bytes).map_err(|_| ErrorCode::UnknownServerError)?;
        if partition.producers.is_fenced(batch.producer_id(), batch.producer_epoch()) {
            return Err(ErrorCode::InvalidProducerEpoch.into());
        }

        let attempt = self.with_replicas(|replicas| replicas.append_unvalidated(key, bytes))?;
        if attempt == Attempt::Done
            && let Some(partition) = self.table.get_mut(&key)
        {
            partition.purgatory.await_commit(partition.offsets.log_end(), Waiter::Internal(callback));
        }
        Ok(attempt)
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Appends a batch that this broker has built. The caller has checked that this replica is the leader.
    pub(in crate::partition) fn append_unvalidated(
        &mut self,
        key: PartitionKey,
        bytes: &[u8],
    ) -> Result<Attempt, ErrorCode> {
        let partition = self.table.get_mut(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (batch, _) = BatchView::parse(bytes).map_err(|_| ErrorCode::UnknownServerError)?;

        assert!(partition.status.is_leader(), "{key:?}: only the leader assigns offsets");
        let Offset(base_offset) = partition.offsets.log_end();
        let last_offset = base_offset + i64::from(batch.last_offset_delta());
        let (leader_epoch, max_timestamp) = (partition.metadata.leader_epoch().0, batch.max_timestamp());
        let metadata = BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp };
        match self.store.append(partition.log, metadata.with_bytes(bytes)) {
            Ok(()) => partition.offsets.advance_log_end(Offset(last_offset + 1)),
            Err(AppendError::Busy) => return Ok(Attempt::Blocked),
            Err(AppendError::Unwritable | AppendError::Deleted | AppendError::Exhausted(_)) => {
                return Err(ErrorCode::KafkaStorageError);
            }
        }

        // A marker ends its transaction in the producer state here, and a transactional offset commit opens one.
        if let Some(mut producer_batch) = ProducerBatch::of(&batch) {
            producer_batch.header.base_offset = base_offset;
            partition.apply_producer_batch(&producer_batch, bytes.len(), max_timestamp);
        }
        if partition.metadata.is_replicated() {
            self.wake_followers(key);
        }
        Ok(Attempt::Done)
    }
}
