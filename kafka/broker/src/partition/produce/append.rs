//! Appends a producer's batch to the leader's log: the counterpart of Kafka's `Partition.appendRecordsToLeader`.

use super::validate::{ValidatedBatch, Validation, sequence_error, validate};
use super::{AppendQueues, Attempt, compressed, overtaking_error, storage_error};
use crate::counters::Appended;
use crate::io::{Now, Offset};
use crate::limits::PENDING_APPENDS_MAX;
use crate::partition::legacy::convert::{UpConverted, up_convert};
use crate::partition::producers::{BatchSequence, RetainedBatch, SequenceError};
use crate::partition::replica::Partition;
use crate::partition::request::{Acks, ProduceError, ProduceParams, ProduceResult, ReplyTo, TxnVerification};
use crate::partition::{PartitionKey, Partitions, RelayedBatch};
use crate::store::{AppendError, BatchMetadata, Shortage, Storage};
use protocol::ErrorCode;
use protocol::batch::NO_TIMESTAMP;
use std::borrow::Cow;

/// A [`ValidatedBatch`] that does not borrow the request's records, so that storage can take those over.
struct AppendInfo {
    /// The bytes to append, if validation had to rewrite the batch.
    rewritten: Option<Vec<u8>>,
    size_bytes: usize,
    last_offset_delta: i32,
    max_timestamp: i64,
    append_time_ms: i64,
    sequence: Option<BatchSequence>,
    is_transactional: bool,
}

impl From<ValidatedBatch<'_>> for AppendInfo {
    #[inline]
    fn from(batch: ValidatedBatch<'_>) -> AppendInfo {
        AppendInfo {
            size_bytes: batch.bytes.len(),
            rewritten: match batch.bytes {
                Cow::Borrowed(_) => None,
                Cow::Owned(rewritten) => Some(rewritten),
            },
            last_offset_delta: batch.last_offset_delta,
            max_timestamp: batch.max_timestamp,
            append_time_ms: batch.append_time_ms,
            sequence: batch.sequence,
            is_transactional: batch.is_transactional,
        }
    }
}

impl<S: Storage> Partitions<S> {
    /// Validates and appends one record set. If the attempt is blocked, `params` is ready for the next one.
    pub(super) fn try_produce(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &mut ProduceParams<S::Chunk>,
    ) -> Result<Attempt, ProduceError> {
        let Some(partition) = self.table.get_mut(&key) else {
            return Err(self.not_open_error().into());
        };
        if let Err(error) = partition.check_produce(&params.records, params.acks, now) {
            // A partition that is being restored from a backup is read-only, except for the restore's own batches.
            let is_restoring = partition.region.is_restoring();
            return if is_restoring { self.try_append_restored(now, reply_to, key, params) } else { Err(error) };
        }

        // `expected_end_offset` is Ringlog's extension of Produce. On the schema registry's topic it makes an ordinary
        // append conditional. On any other topic it marks mirrored batches, which keep their offsets.
        if params.expected_end_offset.is_some() || partition.rules.is_mirrored {
            match params.expected_end_offset.filter(|_| partition.schemas.is_registry && !partition.rules.is_mirrored) {
                Some(expected_end) => partition.check_conditional_append(expected_end, &params.records, params.acks)?,
                None => return self.try_append_mirrored(now, reply_to, key, params),
            }
        }

        // An old client may have sent a legacy message set. It is converted only once, even if the append is blocked.
        if params.may_be_message_set {
            match up_convert(&mut self.store, &self.settings, &params.records, &partition.rules)? {
                // If the batch is zstd now, the topic's `compression.type` has chosen that, not the client.
                UpConverted::Batch(batch) => (params.records, params.zstd_allowed) = (batch, true),
                UpConverted::AlreadyBatch => {}
                UpConverted::NoMemory => return Ok(Attempt::Blocked),
            }
            params.may_be_message_set = false;
        }

        // Validation also detects duplicates. They skip the transaction check below, because the original is already in
        // the log.
        let validation = if partition.schemas.validates() {
            match partition.validate_with_schemas(
                &self.schema_feed,
                reply_to,
                &params.records,
                params.zstd_allowed,
                now,
            )? {
                Some(validation) => validation,
                None => return Ok(Attempt::Blocked),
            }
        } else {
            partition.validate_records(&params.records, params.zstd_allowed, now.wall_ms)?
        };
        let info = match validation {
            Validation::Append(batch) => AppendInfo::from(batch),
            Validation::Duplicate(original) => {
                acknowledge_duplicate(&mut self.appends, partition, reply_to, params.acks, &original);
                return Ok(Attempt::Done);
            }
        };

        // A batch that is valid by itself must also fit its producer's transaction and order of arrival.
        partition.check_transaction(&info, params.txn_verification.as_ref())?;
        if info.sequence.is_some_and(|batch| partition.producers.overtakes_first_batch(&batch)) {
            return Err(overtaking_error());
        }

        // The followers' delayed fetches get the batch before it is durable on the leader.
        if partition.metadata.is_replicated() {
            self.followers_to_wake.insert(key);
        }

        // Storage may take the records over, so they are compared first.
        let relayed = params.location.as_ref().and_then(|location| {
            let position = (partition.offsets.log_end(), partition.metadata.leader_epoch());
            RelayedBatch::of(&params.records, info.rewritten.as_deref(), **location, position)
        });

        let total = &mut self.counters.appended;
        match append_as_leader(&mut self.store, partition, &mut params.records, &info, total, now.wall_ms) {
            Ok(result) => {
                if let Some(batch) = relayed {
                    partition.relayed.get_or_insert_default().push(batch, partition.offsets.high_watermark());
                }
                let end = partition.offsets.log_end();
                self.appends.acknowledge_or_delay(partition, reply_to, params.acks, end, result);
                Ok(Attempt::Done)
            }
            Err(AppendError::Busy) => {
                marks::reached!("broker: an append waited for memory");
                Ok(Attempt::Blocked)
            }
            Err(refused) => {
                self.needs_replica_check |= partition.record_refused_append(&info, now.wall_ms);
                Err(storage_error(refused))
            }
        }
    }
}

/// Gives a retried batch the result of the original. The response still waits for `acks`, because the original may not be
/// durable or committed yet.
#[cold]
fn acknowledge_duplicate<C>(
    appends: &mut AppendQueues,
    partition: &mut Partition<C>,
    reply_to: ReplyTo,
    acks: Acks,
    original: &RetainedBatch,
) {
    marks::reached!("broker: a duplicate batch was acknowledged");
    let result = ProduceResult {
        base_offset: original.base_offset,
        append_time_ms: if partition.rules.log_append_time { original.timestamp } else { NO_TIMESTAMP },
        log_start: partition.offsets.log_start().0,
    };
    appends.acknowledge_or_delay(partition, reply_to, acks, Offset(original.last_offset + 1), result);
}

/// Assigns the batch its offsets and leader epoch, hands it to storage, and updates the producer state. The batch is not durable yet.
#[inline(always)]
fn append_as_leader<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    records: &mut S::Chunk,
    info: &AppendInfo,
    shard_total: &mut Appended,
    now_ms: i64,
) -> Result<ProduceResult, AppendError> {
    assert!(partition.status.is_leader(), "{}: only the leader assigns offsets", partition.name);
    assert!(info.last_offset_delta >= 0, "{}: a validated batch has at least one offset", partition.name);
    let Offset(base_offset) = partition.offsets.log_end();
    let last_offset = base_offset + i64::from(info.last_offset_delta);
    let (leader_epoch, max_timestamp) = (partition.metadata.leader_epoch().0, info.max_timestamp);
    let metadata = BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp };
    match &info.rewritten {
        Some(bytes) => store.append(partition.log, metadata.with_bytes(bytes))?,
        None => store.append_chunk(partition.log, records, metadata)?,
    }
    partition.offsets.advance_log_end(Offset(last_offset + 1));

    for appended in [&mut partition.appended, shard_total] {
        appended.records += u64::from(info.last_offset_delta.unsigned_abs()) + 1;
        appended.bytes += info.size_bytes as u64;
    }

    // The producer state changes only after storage has accepted the batch, so that the retry of a refused one is not
    // taken for a duplicate. A transaction's first batch holds back the last stable offset until its marker.
    if let Some(sequence) = &info.sequence {
        partition.producers.record(sequence, base_offset, max_timestamp, now_ms);
        if info.is_transactional {
            partition.producers.transactions.add(sequence.producer_id, sequence.epoch, base_offset);
        }
        partition.snapshots.count_batch(info.size_bytes, &partition.producers, partition.offsets.log_end());
    }
    Ok(ProduceResult { base_offset, append_time_ms: info.append_time_ms, log_start: partition.offsets.log_start().0 })
}

impl<C> Partition<C> {
    /// Checks that this replica is the leader, and can satisfy `acks`.
    #[inline(always)]
    pub(in crate::partition) fn check_can_append(&self, acks: Acks) -> Result<(), ProduceError> {
        let leader = self.leader()?;
        self.check_loaded()?;
        if acks == Acks::All && !leader.has_min_isr() {
            return Err(ProduceError::new(ErrorCode::NotEnoughReplicas, leader.min_isr_error_message()));
        }
        // This bounds the purgatory while a follower that has stopped fetching is still in the ISR.
        if self.metadata.is_replicated() && self.purgatory.awaiting_commit_count() >= PENDING_APPENDS_MAX {
            let message = "an in-sync replica is not responding";
            return Err(ProduceError::new(ErrorCode::NotEnoughReplicas, message.to_owned()));
        }
        Ok(())
    }

    /// The checks that precede validation: the partition is writable, led by this replica, can detect duplicates, and has disk space.
    #[inline(always)]
    fn check_produce(&mut self, records: &[u8], acks: Acks, now: Now) -> Result<(), ProduceError> {
        if self.region.is_read_only() && !marks::injected_bug!("region: accept produces as a follower") {
            let message = "this region follows another, and is read-only: write to that one, or see `ringlog region`";
            return Err(ProduceError::new(ErrorCode::PolicyViolation, message.to_owned()));
        }

        if let Err(error) = self.check_can_append(acks) {
            if let Some(batch) = BatchSequence::peek(records) {
                self.producers.expect_retry(batch.producer_id);
            }
            return Err(error);
        }

        if self.snapshots.incomplete_below().is_some()
            && let Some(batch) = BatchSequence::peek(records)
            && self.may_be_unknown_retry(&batch, now.mono_ms)
        {
            self.producers.expect_retry(batch.producer_id);
            let message =
                "the leader has lost its producer snapshot, and is loading the producer state from tiered storage";
            return Err(ProduceError::new(ErrorCode::NotEnoughReplicas, message.to_owned()));
        }

        if self.disk.is_full() {
            // A duplicate needs no space. If it were refused, librdkafka could send it again in a new producer epoch.
            let batch = BatchSequence::peek(records);
            let is_duplicate = batch.is_some_and(|batch| matches!(self.producers.check(&batch), Ok(Some(_))));
            if !is_duplicate {
                if let Some(batch) = &batch {
                    self.producers.record_storage_rejection(batch, now.wall_ms);
                }
                return Err(storage_error(AppendError::Exhausted(Shortage::DiskSpace)));
            }
        }
        Ok(())
    }

    /// Validates a record set against the topic's configuration and its producer's sequence numbers.
    #[inline(always)]
    fn validate_records<'a>(
        &mut self,
        records: &'a [u8],
        zstd_allowed: bool,
        now_ms: i64,
    ) -> Result<Validation<'a>, ProduceError> {
        if let Some(bytes_max) = self.compressed.record_bytes_max() {
            compressed::check_record_sizes(records, bytes_max, &self.rules)
                .map_err(|error| self.reject_invalid(records, error))?;
        }

        // `depth` says whether validation decompresses the records, or checks only the batch.
        let depth = self.compressed.depth(records, &self.rules);
        validate(records, depth, zstd_allowed, &self.rules, &self.producers, now_ms)
            .map_err(|error| self.reject_invalid(records, error))
    }

    /// Records a failed append. Returns whether the replica check (`cluster/replica_check.rs`) should run now: it
    /// removes a replica that cannot write from the ISR, so that another becomes the leader.
    #[cold]
    fn record_refused_append(&mut self, info: &AppendInfo, now_ms: i64) -> bool {
        let needs_replica_check = self.metadata.is_replicated() && self.disk.record_append_failure();
        if let Some(batch) = &info.sequence {
            self.producers.record_storage_rejection(batch, now_ms);
        }
        needs_replica_check
    }

    /// Records that a batch has failed validation, and returns the error to send.
    #[cold]
    pub(super) fn reject_invalid(&mut self, records: &[u8], mut error: ProduceError) -> ProduceError {
        let Some(batch) = BatchSequence::peek(records) else { return error };
        match error.code {
            // Unlike in Kafka, a sequence gap after a batch that got a retriable error is retriable too. On
            // OUT_OF_ORDER_SEQUENCE_NUMBER librdkafka bumps its epoch and renumbers all unacknowledged batches, which
            // duplicates those that the previous leader has replicated, or that are in the bucket.
            ErrorCode::OutOfOrderSequenceNumber
                if (self.metadata.is_replicated() || self.tiered().is_some())
                    && self.producers.tolerate_gap(&batch) =>
            {
                error.code = ErrorCode::NotLeaderOrFollower;
            }
            // The Java client and kafka-python split such a batch and resend the parts with the same sequence numbers,
            // so a retry is still expected.
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge if batch.first != batch.last => {}
            code if code == ErrorCode::OutOfOrderSequenceNumber || code.is_retriable() => {}
            _ => self.producers.record_invalid_batch(&batch),
        }
        error
    }

    /// Checks that a batch continues its producer's open transaction, begins a verified one, or is outside any.
    #[inline(always)]
    fn check_transaction(&self, info: &AppendInfo, verification: Option<&TxnVerification>) -> Result<(), ProduceError> {
        let Some(BatchSequence { producer_id, epoch, first, .. }) = info.sequence else { return Ok(()) };
        let reject = |code, reason: &str| Err(ProduceError::new(code, format!("producer {producer_id}: {reason}")));
        match verification {
            _ if !info.is_transactional => match self.producers.transactions.open_transaction(producer_id) {
                Some(_) => {
                    reject(ErrorCode::InvalidTxnState, "its open transaction has to end before it writes outside one")
                }
                None => Ok(()),
            },
            None => reject(
                ErrorCode::TransactionalIdAuthorizationFailed,
                "a transactional batch needs a request with a transactional id",
            ),
            Some(_) if self.producers.is_in_transaction(producer_id, epoch) => Ok(()),
            Some(TxnVerification { is_verified: false, .. }) => {
                reject(ErrorCode::InvalidTxnState, "this partition is not in its transaction")
            }
            // With transaction version 2, each transaction has its own producer epoch, and so begins at sequence 0.
            Some(TxnVerification { adds_partition: true, .. })
                if first != 0 && !self.producers.has_batches(producer_id) =>
            {
                Err(sequence_error(&SequenceError::OutOfOrder { producer_id, expected: 0, got: first }))
            }
            Some(_) => Ok(()),
        }
    }
}
