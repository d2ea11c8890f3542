//! Validates and appends transaction markers (WriteTxnMarkers). A coordinator resends each marker until it is committed.

use super::Attempt;
use super::internal::AppendCallback;
use crate::io::{Now, Offset};
use crate::metadata::OFFSETS_TOPIC;
use crate::partition::replica::Partition;
use crate::partition::replica::purgatory::Waiter;
use crate::partition::request::{Acks, PartitionResponse, ProduceError, ReplyTo, TxnMarkerParams};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::Marker;
use protocol::region::is_rollback_marker;

impl<S: Storage> Partitions<S> {
    /// Appends a marker, and responds once the high watermark has passed it. `prepared_ms` is the time of the
    /// coordinator's prepare record, if known.
    ///
    /// An ordinary marker is validated and appended, and its response then waits in the purgatory. The two special
    /// cases, a rollback marker and a read-only region, arise only with replication between regions.
    pub(super) fn try_append_marker(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &TxnMarkerParams,
        prepared_ms: Option<i64>,
    ) -> Result<Attempt, ProduceError> {
        let TxnMarkerParams { producer_id, epoch, marker, .. } = *params;

        // A failover to another region rolls back the committed transactions whose records had reached that region only
        // in part. It does so with a rollback marker: an abort marker that also aborts committed records.
        let is_rollback = is_rollback_marker(marker);
        let partition = self.partition(&key)?;

        // A read-only cluster replicates its partitions from another region, markers included. It appends a marker
        // itself only for a transaction that began while this cluster was still writable. Any other marker is
        // acknowledged without being appended.
        let open = partition.producers.transactions.open_transaction(producer_id);
        if partition.region.is_read_only()
            && partition.leader().is_ok()
            && !is_rollback
            && open.is_none_or(|open| Offset(open.first) < partition.first_offset_as_primary(&self.store))
        {
            self.respond(reply_to, PartitionResponse::WriteTxnMarker(Ok(())));
            return Ok(Attempt::Done);
        }

        partition.check_can_append(Acks::All)?;
        // A group coordinator that is still loading the partition would miss the marker.
        let is_offsets_topic = &*partition.name == OFFSETS_TOPIC;
        if is_offsets_topic && (self.replays.is_running(partition.log) || partition.purgatory.has_replay()) {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        let to_append = if is_rollback {
            partition.rollback_marker_at_log_end(&self.store, marker)?
        } else {
            partition.check_marker(params)?;
            marker
        };

        // A commit marker's timestamp is that of the transaction's PrepareCommit record.
        let timestamp_ms = prepared_ms.filter(|_| marker.is_commit).unwrap_or(now.wall_ms);
        let batch = to_append.to_batch(producer_id, epoch, timestamp_ms);
        if self.with_replicas(|replicas| replicas.append_unvalidated(key, &batch))? == Attempt::Blocked {
            return Ok(Attempt::Blocked);
        }

        // Invalidate the producer's in-flight verifications (KIP-890), as Kafka's `VerificationGuard` does. Otherwise a
        // late success would admit a batch of the ended transaction after its marker.
        let Some(partition) = self.table.get_mut(&key) else { return Ok(Attempt::Done) };
        partition.purgatory.verifications_mut().handle_marker(params);

        // The coordinator never resends an acknowledged marker, so the response waits until it is committed. The
        // group coordinator waits for that too, before it applies or discards the transaction's offset commits.
        let end = partition.offsets.log_end();
        debug_assert!(end > partition.offsets.high_watermark(), "{key:?}: a marker is committed only after its append");
        if is_offsets_topic {
            let callback = AppendCallback::Marker { partition: key.index, producer_id, is_commit: marker.is_commit };
            partition.purgatory.await_commit(end, Waiter::Internal(callback));
        }
        partition.purgatory.await_commit(end, Waiter::TxnMarker(reply_to));
        Ok(Attempt::Done)
    }
}

impl<C> Partition<C> {
    /// Rejects a marker from a fenced coordinator, or for an earlier transaction of the producer.
    fn check_marker(&self, params: &TxnMarkerParams) -> Result<(), ErrorCode> {
        let TxnMarkerParams { producer_id, epoch, marker, bumps_epoch, .. } = *params;
        // The highest producer id is reserved: `ringlog mirror` writes markers with it, to skip the offsets that the
        // source cluster has deleted.
        if !(0..Marker::GAP_PRODUCER_ID).contains(&producer_id) || epoch < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        if params.checks_coordinator_epoch && marker.coordinator_epoch < self.producers.coordinator_epoch(producer_id) {
            return Err(ErrorCode::TransactionCoordinatorFenced);
        }

        // A marker that bumps the epoch ends only a transaction of a lower epoch. With an equal epoch it is a late
        // duplicate, which must not end the next transaction. The highest epoch cannot be bumped.
        let has_stale_epoch = match self.producers.transactions.open_transaction(producer_id) {
            Some(open) if bumps_epoch && epoch != i16::MAX => epoch <= open.epoch,
            Some(open) => epoch < open.epoch,
            None => self.producers.is_fenced(producer_id, epoch),
        };
        if has_stale_epoch { Err(ErrorCode::InvalidProducerEpoch) } else { Ok(()) }
    }
}
