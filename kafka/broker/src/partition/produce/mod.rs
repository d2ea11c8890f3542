//! Appending: from a record set to storage, and from what became durable to who waited for it.

pub(crate) mod compressed;
pub(super) mod early_batches;
pub(crate) mod internal;
mod mirror;
mod txn_markers;
pub(super) mod txn_verification;
pub(crate) mod validate;

use crate::io::Now;
use crate::limits::{
    PENDING_APPENDS_MAX, SNAPSHOT_BYTES_MAX, SNAPSHOT_INTERVAL_BYTES, SNAPSHOT_SHARE, SPARSE_BYTES_MAX,
};
use crate::partition::legacy::convert::{UpConverted, up_convert};
use crate::partition::produce::internal::AppendCallback;
use crate::partition::produce::validate::{ValidatedBatch, Validation, failure, misplaced, validate};
use crate::partition::producers::{BatchSequence, SequenceError};
use crate::partition::replica::{Health, Parked, Partition, PendingAppend, Role, Waiter, wait};
use crate::partition::request::{
    Acks, PartitionResponse, ProduceError, ProduceParams, ProduceResult, ReplyTo, TxnVerification,
};
use crate::partition::{PartitionKey, Partitions, snapshot};
use crate::store::{AppendRefused, BatchMetadata, Chunk, Storage};
use protocol::ErrorCode;
use protocol::batch::{BatchView, ProducerBatch};
use std::borrow::Cow;
use std::collections::VecDeque;

/// What an attempt to append came to.
pub(in crate::partition) enum Outcome {
    /// The waiter is told later, or was told.
    Settled,
    /// Storage has no memory now.
    Busy,
}

impl<C: Chunk> Parked<C> {
    /// For waiting. A small record set gets memory of its own: it may lie in a buffer that is many times as large.
    pub(in crate::partition) fn kept(mut self) -> Self {
        if let Parked::Produce(_, ask) = &mut self
            && ask.records.len() <= SPARSE_BYTES_MAX
        {
            ask.records = C::from_vec(ask.records.to_vec());
        }
        self
    }
}

impl<S: Storage> Partitions<S> {
    /// Appends one record set of a Produce request. The result is reported once, now or later.
    #[inline(always)]
    pub(crate) fn produce(&mut self, now: Now, ticket: ReplyTo, key: PartitionKey, mut ask: ProduceParams<S::Chunk>) {
        if let Some(batch) = BatchSequence::peek(&ask.records) {
            let Some(partition) = self.by_key.get_mut(&key) else {
                self.early_batches.insert(key, &batch, now.mono_ms);
                return self.tell_produced(ticket, Err(self.absent().into()));
            };
            // Another leader may have appended the early batch since.
            if !self.early_batches.is_empty()
                && !partition.producers.has_batches(batch.producer_id)
                && self.early_batches.rejects(key, &batch, now.mono_ms)
            {
                return self.tell_produced(ticket, Err(overtaking_failure()));
            }
            if self.producer_memory.is_full() {
                return self.produce_at_limit(now, ticket, key, ask, &batch);
            }
            partition.producers.note_arrival(&batch);
        }

        // Only a transaction or a parked append can make it wait before its first attempt.
        if ask.txn_verification.is_some() || !self.parked.is_empty() {
            return self.submit(now, key, Parked::Produce(ticket, ask));
        }
        match self.try_produce(now, ticket, key, &mut ask) {
            Ok(Outcome::Settled) => {}
            Ok(Outcome::Busy) => self.park(key, Parked::Produce(ticket, ask)),
            Err(failure) => self.tell_produced(ticket, Err(failure)),
        }
    }

    /// The next Produce part that has succeeded. Failures come from [`Partitions::poll`].
    #[inline]
    pub(crate) fn poll_acknowledged(&mut self) -> Option<(ReplyTo, ProduceResult)> {
        self.acknowledged.pop_front()
    }

    /// Makes an append now, or behind those that wait for memory. Its asker is told how it ended.
    pub(in crate::partition) fn submit(&mut self, now: Now, key: PartitionKey, append: Parked<S::Chunk>) {
        let is_behind = self.by_key.get(&key).is_some_and(|partition| !partition.parked.is_empty());
        let left = if is_behind { Some(append) } else { self.attempt(now, key, append) };
        if let Some(append) = left {
            self.park(key, append);
        }
    }

    fn park(&mut self, key: PartitionKey, append: Parked<S::Chunk>) {
        if let Some(partition) = self.by_key.get_mut(&key) {
            partition.parked.push_back(append.kept());
            self.parked.insert(key);
        }
    }

    /// Gives the append back if storage has no memory for it.
    fn attempt(&mut self, now: Now, key: PartitionKey, append: Parked<S::Chunk>) -> Option<Parked<S::Chunk>> {
        let mut append = self.unless_unverified(key, append)?;
        let outcome = match &mut append {
            Parked::Produce(ticket, ask) => self.try_produce(now, *ticket, key, ask),
            Parked::Own(batch, _, then) => self.try_own(key, batch, *then),
            Parked::Marker(ticket, ask, decided_ms) => self.try_mark(now, *ticket, key, ask, *decided_ms),
        };
        match outcome {
            Ok(Outcome::Settled) => {}
            Ok(Outcome::Busy) => return Some(append),
            Err(failure) => self.fail_parked(append, failure),
        }
        None
    }

    /// Tries again what storage had no memory for, in the order it came.
    pub(crate) fn retry_blocked_appends(&mut self, now: Now) {
        for key in std::mem::take(&mut self.parked) {
            self.retry_parked_of(now, key);
        }
    }

    pub(in crate::partition) fn retry_parked_of(&mut self, now: Now, key: PartitionKey) {
        while let Some(parked) = self.by_key.get_mut(&key).and_then(|partition| partition.parked.pop_front()) {
            if let Some(parked) = self.attempt(now, key, parked) {
                if let Some(partition) = self.by_key.get_mut(&key) {
                    partition.parked.push_front(parked);
                    self.parked.insert(key);
                }
                return;
            }
        }
    }

    fn try_produce(
        &mut self,
        now: Now,
        ticket: ReplyTo,
        key: PartitionKey,
        ask: &mut ProduceParams<S::Chunk>,
    ) -> Result<Outcome, ProduceError> {
        let Some(partition) = self.by_key.get_mut(&key) else {
            return Err(self.absent().into());
        };
        if partition.is_read_only && !marks::planted!("region: take records as a follower") {
            let message = "this region follows another, and is read-only: write to that one, or see `ringlog region`";
            return Err(failure(ErrorCode::PolicyViolation, message.to_owned()));
        }
        if let Err(failure) = partition.check_appends(ask.acks) {
            BatchSequence::peek(&ask.records)
                .iter()
                .for_each(|batch| partition.producers.expect_retry(batch.producer_id));
            return Err(failure);
        }
        if partition.is_disk_full {
            let batch = BatchSequence::peek(&ask.records);
            // A duplicate needs no space. If it were refused, librdkafka could send it again in a new epoch.
            if !batch.is_some_and(|batch| matches!(partition.producers.check(&batch), Ok(Some(_)))) {
                batch.iter().for_each(|batch| partition.producers.note_refusal(batch, now.wall_ms));
                return Err(storage_failure(AppendRefused::Full));
            }
        }
        if ask.mirror_end_offset.is_some() || partition.rules.is_mirrored {
            return self.try_mirror(now, ticket, key, ask);
        }
        if ask.may_be_message_set {
            match up_convert(&mut self.store, &self.settings, &ask.records, &partition.rules)? {
                // If it is zstd by now, that is the topic's choice and not the client's.
                UpConverted::Batch(batch) => (ask.records, ask.zstd_allowed) = (batch, true),
                UpConverted::AsItCame => {}
                UpConverted::Later => return Ok(Outcome::Busy),
            }
            ask.may_be_message_set = false;
        }
        if let Some(bytes_max) = partition.compressed.record_bytes_max {
            compressed::check_sizes(&ask.records, bytes_max, &partition.rules)
                .map_err(|failure| partition.reject(&ask.records, failure))?;
        }
        let (now_ms, depth) = (now.wall_ms, partition.compressed.depth(&ask.records, &partition.rules));
        let verdict = validate(&ask.records, depth, ask.zstd_allowed, &partition.rules, &partition.producers, now_ms);
        let (end, produced) = match verdict {
            Err(failure) => return Err(partition.reject(&ask.records, failure)),
            Ok(Validation::Duplicate(earlier)) => {
                marks::reached!("broker: a batch was sent again and was there");
                let append_time_ms = if partition.rules.log_append_time { earlier.timestamp } else { -1 };
                let log_start = partition.offsets.start;
                (earlier.last_offset + 1, ProduceResult { base_offset: earlier.base_offset, append_time_ms, log_start })
            }
            Ok(Validation::Append(accepted)) => {
                let taken = Taken::from(accepted);
                partition.check_transaction(&taken, ask.txn_verification.as_ref())?;
                if taken.sequenced.is_some_and(|batch| partition.producers.doubts(&batch)) {
                    return Err(overtaking_failure());
                }
                if partition.is_replicated {
                    self.unsent.insert(key);
                }
                match store_taken(
                    &mut self.store,
                    partition,
                    &mut ask.records,
                    &taken,
                    &mut self.appended_total,
                    now_ms,
                ) {
                    Ok(produced) => (partition.offsets.end, produced),
                    Err(AppendRefused::Busy) => {
                        marks::reached!("broker: an append waited for memory");
                        return Ok(Outcome::Busy);
                    }
                    Err(refused) => {
                        if partition.is_replicated && !std::mem::replace(&mut partition.is_short, true) {
                            self.needs_review = true;
                        }
                        taken.sequenced.iter().for_each(|batch| partition.producers.note_refusal(batch, now_ms));
                        return Err(storage_failure(refused));
                    }
                }
            }
        };
        partition.acknowledge(ticket, ask.acks, end, produced, &mut self.acknowledged);
        Ok(Outcome::Settled)
    }

    fn try_own(&mut self, key: PartitionKey, batch: &[u8], then: AppendCallback) -> Result<Outcome, ProduceError> {
        let partition = self.by_key.get(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        partition.check_appends(Acks::All)?;
        let (view, _) = BatchView::parse(batch).map_err(|_| ErrorCode::UnknownServerError)?;
        if partition.producers.is_fenced(view.producer_id(), view.producer_epoch()) {
            return Err(ErrorCode::InvalidProducerEpoch.into());
        }

        let outcome = self.store_own(key, batch)?;
        if let Outcome::Settled = outcome
            && let Some(partition) = self.by_key.get_mut(&key)
        {
            wait(&mut partition.pending, partition.offsets.end, Waiter::CallBack(then));
        }
        Ok(outcome)
    }

    /// Puts a batch that this broker has made at the end of a log that takes appends.
    pub(in crate::partition) fn store_own(&mut self, key: PartitionKey, batch: &[u8]) -> Result<Outcome, ErrorCode> {
        let partition = self.by_key.get_mut(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        let (view, _) = BatchView::parse(batch).map_err(|_| ErrorCode::UnknownServerError)?;
        let base_offset = partition.offsets.end;
        let metadata = BatchMetadata {
            base_offset,
            last_offset: base_offset + i64::from(view.last_offset_delta()),
            leader_epoch: partition.leader_epoch,
            max_timestamp: view.max_timestamp(),
        };
        match self.store.append(partition.log, metadata.with_bytes(batch)) {
            Ok(()) => {}
            Err(AppendRefused::Busy) => return Ok(Outcome::Busy),
            Err(AppendRefused::Fenced | AppendRefused::Full | AppendRefused::NoFiles | AppendRefused::NoMemory) => {
                return Err(ErrorCode::KafkaStorageError);
            }
        }
        partition.offsets.end = metadata.last_offset + 1;
        if let Some(mut noted) = ProducerBatch::of(&view) {
            noted.header.base_offset = base_offset;
            partition.producers.learn(&noted, view.max_timestamp());
            partition.count_for_snapshot(batch.len());
        }
        if partition.is_replicated {
            self.unsent.insert(key);
        }
        Ok(Outcome::Settled)
    }

    /// Ends a parked append that will not be tried again.
    pub(in crate::partition) fn fail_parked(&mut self, parked: Parked<S::Chunk>, failure: ProduceError) {
        match parked {
            Parked::Produce(ticket, _) => self.tell_produced(ticket, Err(failure)),
            Parked::Own(_, _, then) => self.appended.push_back((then, Err(failure.code))),
            Parked::Marker(ticket, ..) => self.tell(ticket, PartitionResponse::WriteTxnMarker(Err(failure.code))),
        }
    }

    pub(in crate::partition) fn tell_produced(&mut self, ticket: ReplyTo, result: Result<ProduceResult, ProduceError>) {
        match result {
            Ok(produced) => self.acknowledged.push_back((ticket, produced)),
            Err(_) => self.tell(ticket, PartitionResponse::Produce(result)),
        }
    }

    /// Everything below `upto` is durable: moves the high watermark and tells who waited for that.
    pub(in crate::partition) fn durable(&mut self, key: PartitionKey, upto: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if upto <= partition.offsets.durable {
            return;
        }
        (partition.offsets.durable, partition.is_short) = (upto, false);
        partition.keep_snapshot(&mut self.store);
        if let Role::Follower(_) = partition.role {
            self.progressed_followers.insert(key);
        }
        for waiter in take_ready(&mut partition.flushing, upto, &mut self.acknowledged) {
            self.release(key, waiter);
        }
        self.commit(key);
    }

    /// Storage dropped everything from `from` on before it was acknowledged.
    pub(in crate::partition) fn rejected(&mut self, key: PartitionKey, from: i64, why: AppendRefused) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        partition.cut(from);
        match partition.role {
            Role::Leader(_)
                if partition.is_replicated && !marks::planted!("leader: go on after storage dropped records") =>
            {
                (partition.is_stepping_down, self.needs_review) = (true, true)
            }
            Role::Leader(_) => {}
            Role::Follower(_) => {
                (partition.is_short, self.needs_review) = (true, true);
                self.progressed_followers.insert(key);
            }
        }
        for waiter in partition.take_waiters(from) {
            match waiter {
                Waiter::Produce(ticket, _) => self.tell_produced(ticket, Err(storage_failure(why))),
                waiter => self.fail_waiter(waiter, ErrorCode::KafkaStorageError),
            }
        }
    }

    /// An I/O error ended the log's service: whoever waits learns it, readers keep what is durable.
    pub(in crate::partition) fn fenced(&mut self, now: Now, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        partition.snapshots.taken = None;
        for waiter in partition.take_waiters(-1) {
            self.fail_waiter(waiter, ErrorCode::KafkaStorageError);
        }
        self.worsen(key, Health::Fenced);
        self.unusable.insert(key);
        self.retry_parked_of(now, key);
    }
}

/// Removes the waiters up to offset `upto`. Produce parts move to `acknowledged`, and the rare others are returned.
pub(in crate::partition) fn take_ready(
    queue: &mut VecDeque<PendingAppend>,
    upto: i64,
    acknowledged: &mut VecDeque<(ReplyTo, ProduceResult)>,
) -> Vec<Waiter> {
    let mut others = Vec::new();
    while let Some(pending) = queue.pop_front_if(|pending| pending.end <= upto) {
        match pending.waiter {
            Waiter::Produce(ticket, produced) => acknowledged.push_back((ticket, produced)),
            other => others.push(other),
        }
    }
    others
}

/// What was accepted, apart from the bytes: those are the asker's, unless they had to be rebuilt.
struct Taken {
    rebuilt: Option<Vec<u8>>,
    bytes: usize,
    last_offset_delta: i32,
    max_timestamp: i64,
    append_time_ms: i64,
    sequenced: Option<BatchSequence>,
    is_transactional: bool,
}

impl From<ValidatedBatch<'_>> for Taken {
    #[inline]
    fn from(accepted: ValidatedBatch<'_>) -> Taken {
        let ValidatedBatch { bytes, last_offset_delta, max_timestamp, append_time_ms, sequenced, is_transactional } =
            accepted;
        let len = bytes.len();
        let rebuilt = match bytes {
            Cow::Borrowed(_) => None,
            Cow::Owned(rebuilt) => Some(rebuilt),
        };
        Taken { rebuilt, bytes: len, last_offset_delta, max_timestamp, append_time_ms, sequenced, is_transactional }
    }
}

#[inline(always)]
fn store_taken<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    records: &mut S::Chunk,
    taken: &Taken,
    ever: &mut crate::counters::Appended,
    now_ms: i64,
) -> Result<ProduceResult, AppendRefused> {
    let base_offset = partition.offsets.end;
    let last_offset = base_offset + i64::from(taken.last_offset_delta);
    let max_timestamp = taken.max_timestamp;
    let metadata = BatchMetadata { base_offset, last_offset, leader_epoch: partition.leader_epoch, max_timestamp };
    match &taken.rebuilt {
        Some(rebuilt) => store.append(partition.log, metadata.with_bytes(rebuilt))?,
        None => store.append_chunk(partition.log, records, metadata)?,
    }
    partition.offsets.end = last_offset + 1;
    for appended in [&mut partition.appended, ever] {
        appended.records += u64::from(taken.last_offset_delta.unsigned_abs()) + 1;
        appended.bytes += taken.bytes as u64;
    }
    if let Some(sequenced) = &taken.sequenced {
        partition.producers.record(sequenced, base_offset, max_timestamp, now_ms);
        if taken.is_transactional {
            partition.producers.transactions.add(sequenced.producer_id, sequenced.epoch, base_offset);
        }
        partition.count_for_snapshot(taken.bytes);
    }
    Ok(ProduceResult { base_offset, append_time_ms: taken.append_time_ms, log_start: partition.offsets.start })
}

pub(in crate::partition) fn storage_failure(refused: AppendRefused) -> ProduceError {
    failure(ErrorCode::KafkaStorageError, refused.to_string())
}

/// Not OUT_OF_ORDER_SEQUENCE_NUMBER, on which librdkafka bumps its epoch.
#[cold]
pub(crate) fn overtaking_failure() -> ProduceError {
    failure(ErrorCode::NotLeaderOrFollower, "an earlier batch of this producer was rejected: retry in order".to_owned())
}

impl<C> Partition<C> {
    /// Acknowledges a Produce part once the log below `end` is as safe as `acks` requires, which may be at once.
    #[inline(always)]
    pub(in crate::partition) fn acknowledge(
        &mut self,
        ticket: ReplyTo,
        acks: Acks,
        end: i64,
        produced: ProduceResult,
        acknowledged: &mut VecDeque<(ReplyTo, ProduceResult)>,
    ) {
        let (queue, done) = match acks {
            Acks::Leader => (&mut self.flushing, self.offsets.durable),
            Acks::All | Acks::None => (&mut self.pending, self.high_watermark),
        };
        if acks != Acks::None && end > done && !marks::planted!("broker: acknowledge what is appended") {
            wait(queue, end, Waiter::Produce(ticket, produced));
        } else {
            acknowledged.push_back((ticket, produced));
        }
    }

    /// Whether it takes appends that wait for `acks`.
    #[inline(always)]
    pub(in crate::partition) fn check_appends(&self, acks: Acks) -> Result<(), ProduceError> {
        let leader = self.leader()?;
        self.check_online()?;
        if acks == Acks::All && !leader.has_min_isr() {
            return Err(failure(ErrorCode::NotEnoughReplicas, leader.min_isr_error_message()));
        }
        if self.is_replicated && self.pending.len() >= PENDING_APPENDS_MAX {
            return Err(failure(ErrorCode::NotEnoughReplicas, "an in-sync replica is not responding".to_owned()));
        }
        Ok(())
    }

    /// Notes that a record set has failed validation, and returns the error for its producer.
    #[cold]
    fn reject(&mut self, records: &[u8], mut failure: ProduceError) -> ProduceError {
        let Some(batch) = BatchSequence::peek(records) else { return failure };
        match failure.code {
            // Unlike Kafka. On this error librdkafka bumps its epoch and renumbers all unacknowledged batches, which duplicates
            // those that the previous leader has replicated.
            ErrorCode::OutOfOrderSequenceNumber if self.is_replicated && self.producers.excuse_gap(&batch) => {
                failure.code = ErrorCode::NotLeaderOrFollower;
            }
            // The Java client and kafka-python split such a batch, and send the parts with its sequences.
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge if batch.first != batch.last => {}
            code if code == ErrorCode::OutOfOrderSequenceNumber || code.is_retriable() => {}
            _ => self.producers.note_invalid(&batch),
        }
        failure
    }

    /// Whether a batch fits the transaction that its producer has open, or may begin one.
    #[inline(always)]
    fn check_transaction(&self, taken: &Taken, txn_verification: Option<&TxnVerification>) -> Result<(), ProduceError> {
        let Some(BatchSequence { producer_id, epoch, first, .. }) = taken.sequenced else { return Ok(()) };
        let refuse = |code, why: &str| Err(failure(code, format!("producer {producer_id}: {why}")));
        match txn_verification {
            _ if !taken.is_transactional => match self.producers.transactions.open_of(producer_id) {
                Some(_) => {
                    refuse(ErrorCode::InvalidTxnState, "its open transaction has to end before it writes outside one")
                }
                None => Ok(()),
            },
            None => refuse(
                ErrorCode::TransactionalIdAuthorizationFailed,
                "a transactional batch needs a request with a transactional id",
            ),
            Some(_) if self.producers.is_in_transaction(producer_id, epoch) => Ok(()),
            Some(TxnVerification { is_verified: false, .. }) => {
                refuse(ErrorCode::InvalidTxnState, "this partition is not in its transaction")
            }
            // Each of these transactions has an epoch of its own, and so begins with sequence 0.
            Some(TxnVerification { adds_partition: true, .. })
                if first != 0 && !self.producers.has_batches(producer_id) =>
            {
                Err(misplaced(&SequenceError::OutOfOrder { producer_id, expected: 0, got: first }))
            }
            Some(_) => Ok(()),
        }
    }

    /// The log ends at `end` now: forgets what was known of the batches behind it.
    pub(in crate::partition) fn cut(&mut self, end: i64) {
        self.offsets.end = end;
        self.compaction_holdback = Default::default();
        self.producers.forget_from(end);
        self.snapshots.taken.take_if(|(covers, _)| *covers > end);
        self.snapshots.kept.take_if(|covers| *covers > end);
    }

    /// An idempotent producer's batch of so many bytes was appended.
    pub(in crate::partition) fn count_for_snapshot(&mut self, bytes: usize) {
        self.snapshots.bytes_since += bytes as u64;
        if self.snapshots.bytes_since >= SNAPSHOT_INTERVAL_BYTES.max(self.snapshots.size_bytes * SNAPSHOT_SHARE) {
            self.take_snapshot();
        }
    }

    /// Takes the producers' state as of the log's end; it is kept once all of that is durable. A crash in between must not
    /// find state of records that are gone.
    pub(in crate::partition) fn take_snapshot(&mut self) {
        // A snapshot could not tell it from an ordinary abort, so recovery must read it from the log.
        if self.producers.transactions.has_uncommitted_revocation() {
            return;
        }
        let state = snapshot::encode(&self.producers);
        (self.snapshots.bytes_since, self.snapshots.size_bytes) = (0, state.len() as u64);
        self.snapshots.taken = (state.len() <= SNAPSHOT_BYTES_MAX).then_some((self.offsets.end, state));
    }

    /// Stores the snapshot that was taken, if all that it covers is durable.
    pub(in crate::partition) fn keep_snapshot(&mut self, store: &mut impl Storage) {
        if let Some((covers, state)) = self.snapshots.taken.take_if(|(covers, _)| *covers <= self.offsets.durable) {
            self.snapshots.kept = Some(covers);
            store.write_snapshot(self.log, covers, state);
        }
    }
}
