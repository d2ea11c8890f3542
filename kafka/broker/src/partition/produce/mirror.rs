//! Appends by `ringlog mirror`: batches of another cluster, which keep their offsets, gaps, timestamps and transaction markers. They
//! are trusted as a follower trusts its leader, so the request needs the CLUSTER_ACTION permission.
//!
//! Each request states the log end offset that it expects. So no batch is appended twice, or after a lost one, however
//! many mirror processes run. `ringlog restore` appends in the same way, but its batches also keep their leader epochs.

use super::{Attempt, storage_error};
use crate::io::{Now, Offset};
use crate::partition::replica::Partition;
use crate::partition::request::{ProduceError, ProduceParams, ProduceResult, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{AppendError, Chunk, FollowerAppendError, Shortage, Storage};
use protocol::ErrorCode;
use protocol::batch::{BatchView, NO_TIMESTAMP, ProducerBatch};

/// The highest base offset of a mirrored batch. It leaves offsets for producers after the cutover.
const OFFSET_MAX: i64 = 1 << 62;

impl<S: Storage> Partitions<S> {
    /// The caller has checked that the partition accepts appends. If the attempt is blocked, `params` keeps the remaining batches.
    pub(super) fn try_append_mirrored(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &mut ProduceParams<S::Chunk>,
    ) -> Result<Attempt, ProduceError> {
        let Some(partition) = self.table.get_mut(&key) else { return Ok(Attempt::Done) };
        if partition.metadata.is_replicated() {
            self.followers_to_wake.insert(key);
        }
        check_end_offset(partition, params.expected_end_offset)?;

        let (base_offset, log_start) = (partition.offsets.log_end().0, partition.offsets.log_start().0);
        let attempt = append_batches(&mut self.store, partition, params, now)?;
        if attempt == Attempt::Done {
            let result = ProduceResult { base_offset, append_time_ms: NO_TIMESTAMP, log_start };
            let end = partition.offsets.log_end();
            self.appends.acknowledge_or_delay(partition, reply_to, params.acks, end, result);
        }
        Ok(attempt)
    }

    /// Handles a produce to a partition that is being restored from a backup. Only the restore's batches are accepted.
    #[cold]
    pub(super) fn try_append_restored(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &mut ProduceParams<S::Chunk>,
    ) -> Result<Attempt, ProduceError> {
        // The error is retriable, because brokers do not learn of the restore's end at the same moment.
        if params.expected_end_offset.is_none() {
            return reject(ErrorCode::LeaderNotAvailable, "this cluster is being restored from a backup");
        }
        let partition = self.partition(&key)?;
        partition.check_can_append(params.acks)?;
        if partition.disk.is_full() {
            return Err(storage_error(AppendError::Exhausted(Shortage::DiskSpace)));
        }
        self.try_append_mirrored(now, reply_to, key, params)
    }
}

/// Checks that the request comes from a mirror or a restore, that the topic accepts it, and that it expects the current
/// log end offset.
fn check_end_offset<C>(partition: &Partition<C>, expected: Option<i64>) -> Result<(), ProduceError> {
    let Offset(log_end) = partition.offsets.log_end();
    match expected {
        None => reject(
            ErrorCode::PolicyViolation,
            "this topic mirrors another, and is read-only until `ringlog mirror cutover`",
        ),
        Some(_) if !partition.rules.is_mirrored && !partition.region.is_restoring() => {
            reject(ErrorCode::PolicyViolation, "this topic is not a mirror, or has been cut over")
        }
        Some(expected) if expected != log_end => {
            reject(ErrorCode::OffsetOutOfRange, &format!("the copy ends at offset {log_end}, not {expected}"))
        }
        Some(_) => Ok(()),
    }
}

fn append_batches<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    params: &mut ProduceParams<S::Chunk>,
    now: Now,
) -> Result<Attempt, ProduceError> {
    assert!(partition.status.is_leader(), "{}: only the leader accepts mirrored batches", partition.name);
    let mut rest = &params.records[..];
    while !rest.is_empty() {
        let (batch, after) =
            BatchView::parse(rest).map_err(|error| ProduceError::new(ErrorCode::CorruptMessage, error.to_string()))?;

        // A batch must carry this leader's epoch. Only a restored one may have an earlier epoch.
        let own_epoch = partition.metadata.leader_epoch().0;
        if batch.leader_epoch() > own_epoch || (batch.leader_epoch() < own_epoch && !partition.region.is_restoring()) {
            return reject(ErrorCode::FencedLeaderEpoch, "the batch is for another epoch of this leader");
        } else if batch.base_offset() > OFFSET_MAX {
            return reject(ErrorCode::CorruptMessage, &format!("no log reaches offset {}", batch.base_offset()));
        }

        match store.append_as_follower(partition.log, &batch) {
            Ok(()) => partition.offsets.advance_log_end(Offset(batch.next_offset())),
            Err(FollowerAppendError::Refused(AppendError::Busy)) => {
                // The earlier batches are in the log, so the retry continues after them.
                let remaining = params.records.len() - rest.len()..params.records.len();
                params.records = params.records.slice(remaining);
                params.expected_end_offset = Some(partition.offsets.log_end().0);
                return Ok(Attempt::Blocked);
            }
            Err(FollowerAppendError::Refused(refused)) => return Err(storage_error(refused)),
            Err(invalid) => return reject(ErrorCode::CorruptMessage, &invalid.to_string()),
        }

        if let Some(producer_batch) = ProducerBatch::of(&batch) {
            partition.apply_producer_batch(&producer_batch, batch.size_bytes(), now.wall_ms);
        }
        rest = after;
    }
    Ok(Attempt::Done)
}

fn reject<T>(code: ErrorCode, message: &str) -> Result<T, ProduceError> {
    Err(ProduceError::new(code, message.to_owned()))
}
