//! The Produce path on a partition's leader.
//!
//! 1. [`Partitions::produce`] admits the request. It may wait here, for busy storage, for [transaction verification](txn_verification),
//!    or for the [schema registry](schemas).
//! 2. [`append`] checks the partition, [validates](validate) the batch, assigns its offsets and hands it to storage.
//! 3. The request then waits in the partition's purgatory. [`completion`] acknowledges it when the batch is durable
//!    (`acks=1`), or when the high watermark has passed it (`acks=all`).
//!
//! Coordinators' [records](internal), [transaction markers](txn_markers) and [mirrored batches](mirror) share these steps.

mod append;
mod completion;
pub(crate) mod compressed;
pub(super) mod early_batches;
pub(crate) mod internal;
mod mirror;
pub(crate) mod schema_feed;
pub(super) mod schemas;
mod txn_markers;
pub(super) mod txn_verification;
pub(crate) mod validate;

use super::producers::BatchSequence;
use super::replica::purgatory::QueuedAppend;
use super::request::{ProduceError, ProduceParams, ProduceResult, ReplyTo};
use super::{PartitionKey, Partitions};
use crate::io::Now;
use crate::limits::COPIED_RECORDS_BYTES_MAX;
use crate::store::{AppendError, Chunk, LogId, Storage, append_error_message};
use internal::AppendCallback;
use protocol::ErrorCode;
use std::collections::{BTreeSet, VecDeque};

/// One shard's appends that wait for a retry, and the results that have not been polled yet.
#[derive(Debug, Default)]
pub(super) struct AppendQueues {
    /// The partitions that have [blocked](Attempt::Blocked) appends.
    blocked: BTreeSet<PartitionKey>,
    /// Successful produces. They bypass `Partitions::outputs`, whose entries are three times as large.
    acknowledged: VecDeque<(ReplyTo, ProduceResult)>,
    /// Internal appends that have completed or failed.
    internal_results: VecDeque<(AppendCallback, Result<(), ErrorCode>)>,
    /// The token of the last transaction verification.
    verification_token: u64,
}

impl AppendQueues {
    #[inline]
    pub(super) fn has_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }

    #[inline]
    pub(super) fn has_acknowledged(&self) -> bool {
        !self.acknowledged.is_empty()
    }
}

/// The outcome of an append attempt that did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The response is sent, or waits in the purgatory.
    Done,
    /// Storage is [busy](AppendError::Busy), there is no memory to convert a legacy message set, or a
    /// [schema id](schemas) is not known yet. The append must be retried.
    Blocked,
}

impl<S: Storage> Partitions<S> {
    /// Handles one partition of a Produce request. It gets exactly one response, now or later.
    #[inline(always)]
    pub(crate) fn produce(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        key: PartitionKey,
        mut params: ProduceParams<S::Chunk>,
    ) {
        // An idempotent batch is tracked from its arrival: if it is rejected, the producer's later in-flight batches
        // must not be appended before its retry. `early_batches` tracks those that arrive before their partition is
        // open here.
        if let Some(batch) = BatchSequence::peek(&params.records) {
            let Some(partition) = self.table.get_mut(&key) else {
                self.early_batches.insert(key, &batch, now.mono_ms);
                return self.fail_produce(reply_to, self.not_open_error().into());
            };
            // Reject a batch that would overtake the retry of an early batch. That retry is no longer expected once the
            // log has batches of this producer, because another leader has then appended it.
            if !self.early_batches.is_empty()
                && !partition.producers.has_batches(batch.producer_id)
                && self.early_batches.rejects(key, &batch, now.mono_ms)
            {
                return self.fail_produce(reply_to, overtaking_error());
            }
            if self.producer_memory.is_full() {
                return self.produce_at_memory_limit(now, reply_to, key, params, &batch);
            }
            partition.producers.note_arrival(&batch);
        }

        // Only transaction verification or an earlier blocked append can delay the first attempt.
        if params.txn_verification.is_some() || self.appends.has_blocked() {
            return self.submit_append(now, key, QueuedAppend::Produce(reply_to, params));
        }
        match self.try_produce(now, reply_to, key, &mut params) {
            Ok(Attempt::Done) => {}
            Ok(Attempt::Blocked) => self.block_append(key, QueuedAppend::Produce(reply_to, params)),
            Err(error) => self.fail_produce(reply_to, error),
        }
    }

    /// Returns the partition's log if a batch of `size_bytes` would be appended at once and unmodified, so that it can be received
    /// directly into the log's memory. The result is only a hint: the append checks again.
    pub(crate) fn log_for_in_place_receive(&self, key: &PartitionKey, size_bytes: usize) -> Option<LogId> {
        let partition = self.table.get(key)?;
        let rules = &partition.rules;
        let is_unmodified = !rules.log_append_time
            && !rules.is_mirrored
            && !partition.schemas.validates()
            && rules.codec.is_none()
            && size_bytes <= rules.batch_bytes_max;
        let is_ready = is_unmodified && !partition.purgatory.has_blocked_appends() && partition.leader().is_ok();
        is_ready.then_some(partition.log)
    }

    /// Retries the [blocked](Attempt::Blocked) appends.
    pub(crate) fn retry_blocked_appends(&mut self, now: Now) {
        for key in std::mem::take(&mut self.appends.blocked) {
            self.retry_blocked_appends_of(now, key);
        }
    }

    /// Attempts an append, unless earlier appends to the partition are blocked. Then it queues behind them.
    pub(super) fn submit_append(&mut self, now: Now, key: PartitionKey, append: QueuedAppend<S::Chunk>) {
        let must_queue = self.table.get(&key).is_some_and(|partition| partition.purgatory.has_blocked_appends());
        let blocked = if must_queue { Some(append) } else { self.attempt_append(now, key, append) };
        if let Some(append) = blocked {
            self.block_append(key, append);
        }
    }

    fn block_append(&mut self, key: PartitionKey, append: QueuedAppend<S::Chunk>) {
        let Some(partition) = self.table.get_mut(&key) else { unreachable!("{key:?} blocks appends, but is not open") };
        partition.purgatory.push_blocked_append(append.copy_small_records());
        self.appends.blocked.insert(key);
    }

    /// Retries one partition's blocked appends in order of arrival, until one blocks again.
    fn retry_blocked_appends_of(&mut self, now: Now, key: PartitionKey) {
        while let Some(append) = self.table.get_mut(&key).and_then(|partition| partition.purgatory.pop_blocked_append())
        {
            if let Some(append) = self.attempt_append(now, key, append) {
                if let Some(partition) = self.table.get_mut(&key) {
                    partition.purgatory.push_blocked_append_front(append);
                    self.appends.blocked.insert(key);
                }
                return;
            }
        }
    }

    /// Returns the append if it is [blocked](Attempt::Blocked).
    fn attempt_append(
        &mut self,
        now: Now,
        key: PartitionKey,
        append: QueuedAppend<S::Chunk>,
    ) -> Option<QueuedAppend<S::Chunk>> {
        let mut append = self.hold_for_verification(key, append)?;
        let attempt = match &mut append {
            QueuedAppend::Produce(reply_to, params) => self.try_produce(now, *reply_to, key, params),
            QueuedAppend::Internal(batch, _, callback) => self.try_append_internal(key, batch, *callback),
            QueuedAppend::TxnMarker(reply_to, params, prepared_ms) => {
                self.try_append_marker(now, *reply_to, key, params, *prepared_ms)
            }
        };

        match attempt {
            Ok(Attempt::Done) => {}
            Ok(Attempt::Blocked) => return Some(append),
            Err(error) => self.fail_queued_append(append, error),
        }
        None
    }
}

impl<C: Chunk> QueuedAppend<C> {
    /// Copies a small record set before it waits, so that it does not pin a receive buffer many times its size.
    fn copy_small_records(mut self) -> Self {
        if let QueuedAppend::Produce(_, params) = &mut self
            && params.records.len() <= COPIED_RECORDS_BYTES_MAX
        {
            params.records = C::from_vec(params.records.to_vec());
        }
        self
    }
}

/// The retriable error for a batch that would be appended before the retry of an earlier one. It is not
/// OUT_OF_ORDER_SEQUENCE_NUMBER, on which librdkafka bumps its epoch.
#[cold]
pub(crate) fn overtaking_error() -> ProduceError {
    let message = "an earlier batch of this producer was rejected: retry in order";
    ProduceError::new(ErrorCode::NotLeaderOrFollower, message.to_owned())
}

fn storage_error(error: AppendError) -> ProduceError {
    ProduceError::new(ErrorCode::KafkaStorageError, append_error_message(error).to_owned())
}
