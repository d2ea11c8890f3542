//! Appending: from a record set to storage, and from what became durable to who waited for it.

use super::accept::{Accepted, Verdict, accept};
use super::append_then::CallBack;
use super::ask::{Acks, Failure, PartTicket, ProduceAsk, Produced, Tell};
use super::convert::{UpConverted, up_convert};
use super::producers::Sequenced;
use super::state::{Health, Parked, Partition, Role, Waiter, wait};
use super::{PartitionKey, Partitions, snapshot};
use crate::io::Now;
use crate::limits::{PENDING_APPENDS_MAX, SNAPSHOT_INTERVAL_BYTES, SPARSE_BYTES_MAX};
use crate::store::{Append, AppendRefused, BatchFacts, Chunk, Store};
use protocol::ErrorCode;
use protocol::batch::BatchView;
use std::borrow::Cow;

/// What an attempt to append came to.
enum Outcome {
    /// The waiter is told later, or was told.
    Settled,
    /// Storage has no memory now.
    Busy,
}

/// A small record set that has to wait gets memory of its own: it may lie in a buffer that is many times as large.
fn keep<C: Chunk>(ask: &mut ProduceAsk<C>) {
    if ask.records.len() <= SPARSE_BYTES_MAX {
        ask.records = C::from_vec(ask.records.to_vec());
    }
}

impl<S: Store> Partitions<S> {
    /// Appends a record set; the ticket is told how it ended.
    pub(super) fn produce(&mut self, now: Now, ticket: PartTicket, key: PartitionKey, mut ask: ProduceAsk<S::Chunk>) {
        let Some(partition) = self.by_key.get_mut(&key) else {
            return self.tell_produced(ticket, Err(self.absent().into()));
        };
        if !partition.parked.is_empty() {
            keep(&mut ask);
            partition.parked.push_back(Parked::Produce(ticket, ask));
            return;
        }
        if let Outcome::Busy = self.try_produce(now, ticket, key, &mut ask) {
            keep(&mut ask);
            self.park(key, Parked::Produce(ticket, ask));
        }
    }

    /// Appends a batch of our own.
    pub(super) fn append_own(&mut self, key: PartitionKey, batch: Vec<u8>, then: CallBack) {
        if let Outcome::Busy = self.try_own(key, &batch, then) {
            self.park(key, Parked::Own(batch, then));
        }
    }

    fn park(&mut self, key: PartitionKey, parked: Parked<S::Chunk>) {
        if let Some(partition) = self.by_key.get_mut(&key) {
            partition.parked.push_back(parked);
            self.parked.insert(key);
        }
    }

    /// Tries again what storage had no memory for, in the order it came.
    pub(crate) fn retry_parked(&mut self, now: Now) {
        for key in std::mem::take(&mut self.parked) {
            self.retry_parked_of(now, key);
        }
    }

    fn retry_parked_of(&mut self, now: Now, key: PartitionKey) {
        while let Some(mut parked) = self.by_key.get_mut(&key).and_then(|partition| partition.parked.pop_front()) {
            let outcome = match &mut parked {
                Parked::Produce(ticket, ask) => self.try_produce(now, *ticket, key, ask),
                Parked::Own(batch, then) => self.try_own(key, batch, *then),
            };
            if let Outcome::Busy = outcome {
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
        ticket: PartTicket,
        key: PartitionKey,
        ask: &mut ProduceAsk<S::Chunk>,
    ) -> Outcome {
        let Some(partition) = self.by_key.get_mut(&key) else {
            self.tell_produced(ticket, Err(self.absent().into()));
            return Outcome::Settled;
        };
        if let Err(failure) = partition.check_appends(ask.acks) {
            self.tell_produced(ticket, Err(failure));
            return Outcome::Settled;
        }
        if ask.message_set {
            match up_convert(&mut self.store, &self.settings, &ask.records, &partition.rules) {
                // If it is zstd by now, that is the topic's choice and not the client's.
                UpConverted::Batch(batch) => (ask.records, ask.zstd_allowed) = (batch, true),
                UpConverted::AsItCame => {}
                UpConverted::Later => return Outcome::Busy,
                UpConverted::Refused(failure) => {
                    self.tell_produced(ticket, Err(failure));
                    return Outcome::Settled;
                }
            }
            ask.message_set = false;
        }
        let now_ms = now.wall_ms;
        let verdict = accept(&ask.records, ask.zstd_allowed, &partition.rules, &partition.producers, now_ms);
        let (end, produced) = match verdict {
            Err(failure) => {
                self.tell_produced(ticket, Err(failure));
                return Outcome::Settled;
            }
            Ok(Verdict::Repeated(earlier)) => {
                marks::reached!("broker: a batch was sent again and was there");
                let append_time_ms = if partition.rules.log_append_time { earlier.timestamp } else { -1 };
                let log_start = partition.offsets.start;
                (earlier.last_offset + 1, Produced { base_offset: earlier.base_offset, append_time_ms, log_start })
            }
            Ok(Verdict::Append(accepted)) => {
                let taken = Taken::from(accepted);
                if self.settings.cluster.is_some()
                    && taken.sequenced.is_some_and(|batch| partition.producers.doubts(&batch))
                {
                    let message =
                        Some("this leader has not seen the producer's earlier batches: send again".to_owned());
                    self.tell_produced(ticket, Err(Failure { message, ..ErrorCode::NotLeaderOrFollower.into() }));
                    return Outcome::Settled;
                }
                if partition.is_replicated {
                    self.unsent.insert(key);
                }
                match store_taken(&mut self.store, partition, &mut ask.records, &taken, now_ms) {
                    Ok(produced) => (partition.offsets.end, produced),
                    Err(AppendRefused::Busy) => {
                        marks::reached!("broker: an append waited for memory");
                        return Outcome::Busy;
                    }
                    Err(refused) => {
                        self.tell_produced(ticket, Err(storage_failure(refused)));
                        return Outcome::Settled;
                    }
                }
            }
        };
        let (queue, done) = match ask.acks {
            Acks::Leader => (&mut partition.flushing, partition.offsets.durable),
            Acks::All | Acks::None => (&mut partition.pending, partition.high_watermark),
        };
        if ask.acks != Acks::None && end > done && !marks::planted!("broker: acknowledge what is appended") {
            wait(queue, end, Waiter::Produce(ticket, produced));
        } else {
            self.tell_produced(ticket, Ok(produced));
        }
        Outcome::Settled
    }

    fn try_own(&mut self, key: PartitionKey, batch: &[u8], then: CallBack) -> Outcome {
        let Some(partition) = self.by_key.get_mut(&key) else {
            self.appended.push_back((then, Err(ErrorCode::NotLeaderOrFollower)));
            return Outcome::Settled;
        };
        if let Err(failure) = partition.check_appends(Acks::All) {
            self.appended.push_back((then, Err(failure.code)));
            return Outcome::Settled;
        }
        let Ok((view, _)) = BatchView::parse(batch) else {
            self.appended.push_back((then, Err(ErrorCode::UnknownServerError)));
            return Outcome::Settled;
        };
        let base_offset = partition.offsets.end;
        let append = Append {
            bytes: batch,
            base_offset,
            last_offset: base_offset + i64::from(view.last_offset_delta()),
            leader_epoch: partition.leader_epoch,
            max_timestamp: view.max_timestamp(),
        };
        match self.store.append(partition.log, append) {
            Ok(()) => {
                partition.offsets.end = append.last_offset + 1;
                wait(&mut partition.pending, partition.offsets.end, Waiter::CallBack(then));
                if partition.is_replicated {
                    self.unsent.insert(key);
                }
                Outcome::Settled
            }
            Err(AppendRefused::Busy) => Outcome::Busy,
            Err(AppendRefused::Fenced | AppendRefused::Full | AppendRefused::NoFiles | AppendRefused::NoMemory) => {
                self.appended.push_back((then, Err(ErrorCode::KafkaStorageError)));
                Outcome::Settled
            }
        }
    }

    /// Ends a parked append that will not be tried again.
    pub(super) fn fail_parked(&mut self, parked: Parked<S::Chunk>, code: ErrorCode) {
        match parked {
            Parked::Produce(ticket, _) => self.tell_produced(ticket, Err(code.into())),
            Parked::Own(_, then) => self.appended.push_back((then, Err(code))),
        }
    }

    pub(super) fn tell_produced(&mut self, ticket: PartTicket, result: Result<Produced, Failure>) {
        self.tell(ticket, Tell::Produced(result));
    }

    /// Everything below `upto` is durable: moves the high watermark and tells who waited for that.
    pub(super) fn durable(&mut self, key: PartitionKey, upto: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if upto <= partition.offsets.durable {
            return;
        }
        partition.offsets.durable = upto;
        if let Some((covers, state)) = partition.snapshots.taken.take_if(|(covers, _)| *covers <= upto) {
            partition.snapshots.kept = Some(covers);
            self.store.put_snapshot(partition.log, covers, state);
        }
        if let Role::Follower(_) = partition.role {
            self.progressed.insert(key);
        }
        let ready = partition.flushing.partition_point(|pending| pending.end <= upto);
        for pending in partition.flushing.drain(..ready).collect::<Vec<_>>() {
            self.release(key, pending.waiter);
        }
        self.commit(key);
    }

    /// Storage dropped everything from `from` on before it was acknowledged.
    pub(super) fn rejected(&mut self, key: PartitionKey, from: i64, why: AppendRefused) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        partition.cut(from);
        match partition.role {
            Role::Leader(_)
                if partition.is_replicated && !marks::planted!("leader: go on after storage dropped records") =>
            {
                (partition.is_stepping_down, self.wants_review) = (true, true)
            }
            Role::Leader(_) => {}
            Role::Follower(_) => _ = self.progressed.insert(key),
        }
        for waiter in partition.take_waiters(from) {
            match waiter {
                Waiter::Produce(ticket, _) => self.tell_produced(ticket, Err(storage_failure(why))),
                waiter => self.fail_waiter(waiter, ErrorCode::KafkaStorageError),
            }
        }
    }

    /// An I/O error ended the log's service: whoever waits learns it, readers keep what is durable.
    pub(super) fn fenced(&mut self, now: Now, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        partition.snapshots.taken = None;
        for waiter in partition.take_waiters(-1) {
            self.fail_waiter(waiter, ErrorCode::KafkaStorageError);
        }
        self.worsen(key, Health::Fenced);
        self.retry_parked_of(now, key);
    }
}

/// What was accepted, apart from the bytes: those are the asker's, unless they had to be rebuilt.
struct Taken {
    rebuilt: Option<Vec<u8>>,
    bytes: usize,
    last_offset_delta: i32,
    max_timestamp: i64,
    append_time_ms: i64,
    sequenced: Option<Sequenced>,
}

impl From<Accepted<'_>> for Taken {
    fn from(accepted: Accepted<'_>) -> Taken {
        let Accepted { bytes, last_offset_delta, max_timestamp, append_time_ms, sequenced } = accepted;
        let len = bytes.len();
        let rebuilt = match bytes {
            Cow::Borrowed(_) => None,
            Cow::Owned(rebuilt) => Some(rebuilt),
        };
        Taken { rebuilt, bytes: len, last_offset_delta, max_timestamp, append_time_ms, sequenced }
    }
}

fn store_taken<S: Store>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    records: &mut S::Chunk,
    taken: &Taken,
    now_ms: i64,
) -> Result<Produced, AppendRefused> {
    let base_offset = partition.offsets.end;
    let last_offset = base_offset + i64::from(taken.last_offset_delta);
    let max_timestamp = taken.max_timestamp;
    let facts = BatchFacts { base_offset, last_offset, leader_epoch: partition.leader_epoch, max_timestamp };
    match &taken.rebuilt {
        Some(rebuilt) => store.append(partition.log, facts.with(rebuilt))?,
        None => store.append_chunk(partition.log, records, facts)?,
    }
    partition.offsets.end = last_offset + 1;
    if let Some(sequenced) = &taken.sequenced {
        partition.producers.record(sequenced, base_offset, max_timestamp, now_ms);
        partition.count_for_snapshot(taken.bytes);
    }
    Ok(Produced { base_offset, append_time_ms: taken.append_time_ms, log_start: partition.offsets.start })
}

fn storage_failure(refused: AppendRefused) -> Failure {
    Failure { code: ErrorCode::KafkaStorageError, message: Some(refused.to_string()), records: Vec::new() }
}

impl<C> Partition<C> {
    /// Whether it takes appends that wait for `acks`.
    fn check_appends(&self, acks: Acks) -> Result<(), Failure> {
        let leader = self.leader()?;
        if acks == Acks::All && !leader.has_min_isr() {
            return Err(Failure { message: Some(leader.shortfall()), ..ErrorCode::NotEnoughReplicas.into() });
        }
        if self.is_replicated && self.pending.len() >= PENDING_APPENDS_MAX {
            return Err(Failure {
                message: Some("a replica in sync does not answer".to_owned()),
                ..ErrorCode::NotEnoughReplicas.into()
            });
        }
        Ok(())
    }

    /// The log ends at `end` now: forgets what was known of the batches behind it.
    pub(super) fn cut(&mut self, end: i64) {
        self.offsets.end = end;
        self.producers.forget_from(end);
        self.snapshots.taken.take_if(|(covers, _)| *covers > end);
        self.snapshots.kept.take_if(|covers| *covers > end);
    }

    /// An idempotent producer's batch of so many bytes was appended.
    pub(super) fn count_for_snapshot(&mut self, bytes: usize) {
        self.snapshots.bytes_since += bytes as u64;
        if self.snapshots.bytes_since >= SNAPSHOT_INTERVAL_BYTES {
            self.take_snapshot();
        }
    }

    /// Takes the producers' state as of the log's end; it is kept once all of that is durable. A crash in between must not
    /// find state of records that are gone.
    pub(super) fn take_snapshot(&mut self) {
        self.snapshots.taken = Some((self.offsets.end, snapshot::encode(&self.producers)));
        self.snapshots.bytes_since = 0;
    }
}
