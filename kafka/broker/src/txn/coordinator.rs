//! The ids of one shard: loading them, writing down what is decided of them, and answering once that is durable.
//!
//! Kafka refuses every request while a record of its id is being written. Here it is decided against the newest record, durable or not,
//! and answered when that one is. Each record has the whole state, so one that fails takes nothing from those behind it.

use super::decide::{Decision, Means, decide};
use super::ending::Marking;
use super::limits::{
    DEFER_MS, HELD_MAX, HOLD_MS, ID_BYTES, ID_BYTES_MAX, PARTITION_BYTES, PARTITION_COPY_BYTES, WRITE_WAIT_MS,
};
use super::query::{Filter, TxnOutcome, TxnQuery, TxnRequest, TxnResult};
use super::record;
use super::settings::TxnSettings;
use super::state::{State, Transaction, TxnId, assert_transition};
use crate::Now;
use crate::controller::producer_ids::Block;
use crate::coordinator::Load;
use crate::group::effects::append_error;
use crate::group::memory::{Charge, LongIds};
use crate::group::offsets::TopicPartition;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::hash;
use crate::partition::request::ReplyTo;
use protocol::ErrorCode;
use protocol::batch::{BatchView, Limits};
use protocol::btree::CollectBTree;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// One thing to do.
#[derive(Debug)]
pub(crate) enum TxnOutput {
    QueryResult(ReplyTo, TxnResult),
    /// Append to a partition of `__transaction_state`, then call [`TxnCoordinator::appended`].
    Append {
        partition: i32,
        batch: Vec<u8>,
        token: u64,
    },
    /// Have markers written, and call [`TxnCoordinator::marked`] for each.
    Mark(Markers),
    /// Get a block of producer ids, then call [`TxnCoordinator::ids_granted`].
    RequestProducerIds,
}

/// Markers of one transaction.
#[derive(Clone, Debug)]
pub(crate) struct Markers {
    pub(crate) id: TxnId,
    /// Tells these from those of the id's other transactions, and from those of an earlier time as its coordinator.
    pub(crate) round: u64,
    /// The id's partition of `__transaction_state`, whose leader epoch is the coordinator's.
    pub(crate) home: i32,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) is_commit: bool,
    pub(crate) decided_ms: i64,
    pub(crate) version: i16,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// A record on its way.
#[derive(Debug)]
struct Write {
    /// `None` until it is handed to the log; up to then a newer state takes its place.
    token: Option<u64>,
    /// Until when it is kept from the log, in monotonic milliseconds.
    due_ms: u64,
    /// `None` forgets the id.
    state: Option<Transaction>,
    answers: Vec<(ReplyTo, TxnResult)>,
}

/// One id.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) partition: i32,
    pub(super) durable: Option<Transaction>,
    /// Oldest first.
    writes: VecDeque<Write>,
    /// When an open transaction is aborted, in monotonic milliseconds.
    pub(super) abort_ms: u64,
    /// While the durable state is a prepared one.
    pub(super) marking: Option<Box<Marking>>,
    _id_charge: Charge,
    charge: Charge,
    /// The partitions' part of `charge`.
    open_charge: Charge,
}

impl Entry {
    fn new(id: &str, partition: i32, durable: Option<Transaction>, pools: [&Pool; 2], long_ids: &LongIds) -> Box<Self> {
        let (writes, _id_charge) = (VecDeque::new(), long_ids.charge(id));
        let [charge, open_charge] = pools.map(|pool| pool.charge(0));
        let mut entry =
            Box::new(Entry { partition, durable, writes, abort_ms: 0, marking: None, _id_charge, charge, open_charge });
        entry.recharge(id);
        entry
    }

    /// Call it after every change of `durable` or `writes`.
    fn recharge(&mut self, id: &str) {
        let states = self.durable.iter().chain(self.writes.iter().filter_map(|write| write.state.as_ref()));
        let (most, all) =
            states.map(|it| it.partitions.len()).fold((0, 0), |(most, all), len| (len.max(most), all + len));
        self.open_charge.resize(most * PARTITION_BYTES + (all - most) * PARTITION_COPY_BYTES);
        self.charge.resize(ID_BYTES + id.len() + self.open_charge.bytes());
    }

    pub(super) fn newest(&self) -> Option<&Transaction> {
        self.writes.back().map_or(&self.durable, |write| &write.state).as_ref()
    }

    pub(super) fn is_writing(&self) -> bool {
        !self.writes.is_empty()
    }
}

/// A request that waits for the end of a transaction, or for producer ids.
#[derive(Debug)]
pub(super) struct Held {
    pub(super) ticket: ReplyTo,
    request: TxnRequest,
    pub(super) until_ms: u64,
}

/// See the module.
///
/// Tell it which partitions are its own ([`TxnCoordinator::begin_load`], `replay`, `finish_load`), then for every turn: hand in
/// questions, call [`TxnCoordinator::handle_timers`] when [`TxnCoordinator::next_deadline`] has passed, and drain [`TxnCoordinator::poll`].
/// Every question is answered exactly once.
#[derive(Debug, Default)]
pub(crate) struct TxnCoordinator {
    pub(crate) settings: TxnSettings,
    /// Of `__transaction_state`; 0 without that topic.
    pub(crate) partition_count: i32,
    /// As of the current call.
    pub(super) now: Now,
    pub(super) partitions: BTreeMap<i32, Load>,
    /// Its order is random, so iterate with [`TxnCoordinator::ids_where`].
    pub(super) entries: HashMap<TxnId, Box<Entry>>,
    pub(super) long_ids: LongIds,
    /// The shard's share of `transaction.state.bytes.max`.
    pub(crate) memory: Pool,
    /// Counts the partitions' part of `memory`.
    pub(super) open_memory: Pool,
    pub(super) held: BTreeMap<TxnId, VecDeque<Held>>,
    /// The deadline of each held request, in monotonic milliseconds.
    pub(super) hold_timers: BTreeSet<(u64, TxnId)>,
    /// When an id's markers may be due again, in monotonic milliseconds.
    pub(super) retry_timers: BTreeSet<(u64, TxnId)>,
    /// When all ids are looked at for their timeouts, and for their age.
    pub(super) sweeps_ms: (u64, u64),
    pub(crate) ids: Block,
    pub(super) wants_ids: bool,
    /// Ids with a record that the log has not got.
    pub(super) unwritten: VecDeque<TxnId>,
    /// Ids with a record that nobody waits for, and when the log gets it, in monotonic milliseconds.
    pub(super) deferred: VecDeque<(u64, TxnId)>,
    /// Whose each append is.
    appends: FxHashMap<u64, TxnId>,
    /// Until when each is waited for, in monotonic milliseconds; one that is late is not here.
    pub(super) awaited: BTreeMap<u64, u64>,
    /// The last number given to an append or to a round of markers.
    pub(super) serial: u64,
    pub(super) outputs: VecDeque<TxnOutput>,
}

impl TxnCoordinator {
    /// A coordinator of nothing.
    pub(crate) fn new(settings: TxnSettings) -> TxnCoordinator {
        TxnCoordinator { settings, ..TxnCoordinator::default() }
    }

    /// A partition is ours: [`TxnCoordinator::replay`] all of it, then [`TxnCoordinator::finish_load`].
    pub(crate) fn begin_load(&mut self, partition: i32) {
        self.partitions.insert(partition, Load::Reading);
    }

    /// Takes in the next batch of a partition that is being read. Without one of its records an id could be given an old epoch again,
    /// or a commit be aborted: so the error ends the partition's service.
    pub(crate) fn replay(&mut self, partition: i32, batch: &BatchView<'_>) -> Result<(), String> {
        if batch.is_control() || self.partitions.get(&partition) != Some(&Load::Reading) {
            return Ok(());
        }
        let mut read = || -> Result<(), Box<dyn std::error::Error>> {
            for found in batch.records(&Limits::default())?.iter() {
                let found = found?;
                match record::decode(found.key.unwrap_or_default(), found.value)? {
                    Some((id, None)) => drop(self.entries.remove(&id)),
                    Some((id, durable)) => {
                        let entry =
                            Entry::new(&id, partition, durable, [&self.memory, &self.open_memory], &self.long_ids);
                        self.entries.insert(id, entry);
                    }
                    None => {}
                }
            }
            Ok(())
        };
        read().map_err(|error| error.to_string()).inspect_err(|_| self.fail_load(partition))
    }

    /// All of a partition was read: what was decided is carried out, and what is open has the rest of its time.
    pub(crate) fn finish_load(&mut self, now: Now, partition: i32) {
        self.now = now;
        let Some(load @ Load::Reading) = self.partitions.get_mut(&partition) else { return };
        *load = Load::Done;
        let mut prepared = BTreeSet::new();
        for (id, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.partition == partition) {
            let Some(known) = &entry.durable else { continue };
            let spent_ms = now.wall_ms.saturating_sub(known.started_ms).max(0);
            entry.abort_ms = now.mono_ms + i64::from(known.timeout_ms).saturating_sub(spent_ms).max(0).unsigned_abs();
            prepared.extend(known.state.is_prepared().then(|| id.clone()));
        }
        for id in &prepared {
            marks::reached!("coordinator: a decided transaction was found at startup");
            self.begin_marking(id, !marks::planted!("coordinator: send no markers after a restart"));
        }
    }

    /// A partition cannot be read, and is not served.
    pub(crate) fn fail_load(&mut self, partition: i32) {
        self.unload(partition);
        self.partitions.insert(partition, Load::Failed);
    }

    /// A partition is not ours any more: who waits is told to look elsewhere.
    pub(crate) fn unload(&mut self, partition: i32) {
        self.partitions.remove(&partition);
        let gone = self.ids_where(|_, entry| entry.partition == partition);
        let gone = gone.iter().filter_map(|id| self.entries.remove(id));
        for (ticket, _) in gone.flat_map(|entry| entry.writes).flat_map(|write| write.answers) {
            self.outputs.push_back(TxnOutput::QueryResult(ticket, Err(ErrorCode::NotCoordinator)));
        }
        let orphans: Vec<TxnId> = self.held.keys().filter(|id| self.home_of(id).is_err()).cloned().collect();
        orphans.iter().for_each(|id| self.refuse_held(id, ErrorCode::NotCoordinator));
    }

    /// The ids that pass a filter, sorted so that the coordinator is deterministic.
    pub(super) fn ids_where(&self, is_wanted: impl Fn(&str, &Entry) -> bool) -> BTreeSet<TxnId> {
        self.entries.iter().filter(|(id, entry)| is_wanted(id, entry)).map(|(id, _)| id.clone()).collect_set()
    }

    /// The partition of an id that is served here and now.
    fn home_of(&self, id: &str) -> Result<i32, ErrorCode> {
        let partition = (self.partition_count > 0).then(|| hash::partition_of(id, self.partition_count));
        let (&partition, load) =
            partition.and_then(|it| self.partitions.get_key_value(&it)).ok_or(ErrorCode::NotCoordinator)?;
        load.check().map(|()| partition)
    }

    /// Takes a question; its answer comes as [`TxnOutput::QueryResult`].
    pub(crate) fn ask(&mut self, now: Now, ticket: ReplyTo, question: TxnQuery) {
        self.now = now;
        let answer = match question {
            TxnQuery::Request(id, _) | TxnQuery::Describe(id) if id.is_empty() || id.len() > ID_BYTES_MAX => {
                Err(ErrorCode::InvalidRequest)
            }
            TxnQuery::Request(id, request) => {
                return self.serve(&id, Held { ticket, request, until_ms: now.mono_ms + HOLD_MS });
            }
            TxnQuery::Describe(id) => self.home_of(&id).and_then(|_| {
                let known = self.entries.get(&id).and_then(|entry| match (&entry.durable, &entry.marking) {
                    (Some(prepared), Some(marking)) => {
                        Some(Transaction { partitions: marking.left.clone(), ..*prepared })
                    }
                    (durable, _) => durable.clone(),
                });
                known.map(|known| TxnOutcome::Transactions(vec![(id, known)])).ok_or(ErrorCode::TransactionalIdNotFound)
            }),
            TxnQuery::List(filter) => self.list(&filter),
        };
        self.outputs.push_back(TxnOutput::QueryResult(ticket, answer));
    }

    fn list(&self, filter: &Filter) -> TxnResult {
        self.partitions.values().try_for_each(|load| load.check())?;
        let producer_ids: BTreeSet<i64> = filter.producer_ids.iter().copied().collect_set();
        let wanted = self.ids_where(|id, entry| {
            let Some(it) = &entry.durable else { return false };
            filter.states.as_ref().is_none_or(|states| states.contains(&it.state))
                && (producer_ids.is_empty() || producer_ids.contains(&it.producer_id))
                && filter.duration_ms.is_none_or(|ms| self.now.wall_ms.saturating_sub(it.started_ms) > ms)
                && filter.pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
        });
        let listed = wanted.into_iter().filter_map(|id| self.entries[&id].durable.clone().map(|it| (id, it)));
        Ok(TxnOutcome::Transactions(listed.collect()))
    }

    fn serve(&mut self, id: &TxnId, asked: Held) {
        if let Err(code) = self.home_of(id).and_then(|_| self.admit(id, &asked.request)) {
            return self.outputs.push_back(TxnOutput::QueryResult(asked.ticket, Err(code)));
        }
        let entry = self.entries.get(id);
        let oldest = entry.and_then(|entry| entry.writes.front()?.token);
        if oldest.is_some_and(|token| !self.awaited.contains_key(&token)) {
            return self
                .outputs
                .push_back(TxnOutput::QueryResult(asked.ticket, Err(ErrorCode::CoordinatorNotAvailable)));
        }
        let known = entry.and_then(|entry| entry.newest());
        if known.is_some_and(|known| known.state.is_prepared()) {
            marks::reached!("coordinator: a request waited for the end of a transaction");
            return self.hold(id, asked);
        }
        let means = &mut Means { settings: &self.settings, ids: &mut self.ids, now_ms: self.now.wall_ms };
        let answer = match decide(known, &asked.request, means) {
            Decision::Answer(answer) => {
                // A producer dies of a refusal and believes a commit, so neither may come from a coordinator of yesterday, which can
                // commit no record. That a partition is in the open transaction is asked too often for that, and no state
                // makes a timeout valid.
                let is_routine = matches!(&answer, Ok(TxnOutcome::Missing(missing)) if missing.is_empty())
                    || answer == Err(ErrorCode::InvalidTransactionTimeout);
                if self.settings.may_be_deposed && !is_routine && !marks::planted!("coordinator: refuse from memory") {
                    self.write(id, known.cloned());
                }
                answer
            }
            Decision::Write(next, told) => {
                let added = next.partitions.len().saturating_sub(known.map_or(0, |known| known.partitions.len()));
                if !self.has_room_for_partitions(added) {
                    let consequence = "a transaction waits to add partitions";
                    self.memory.warn(self.now.mono_ms, MemoryLimit::Transactions, consequence);
                    let refusal = Err(ErrorCode::CoordinatorNotAvailable);
                    return self.outputs.push_back(TxnOutput::QueryResult(asked.ticket, refusal));
                }
                self.write(id, Some(next));
                Ok(told)
            }
            Decision::AbortFirst(next) => {
                self.write(id, Some(next));
                return self.hold(id, asked);
            }
            Decision::NeedsId => {
                self.want_ids();
                return self.hold(id, asked);
            }
        };
        match self.entries.get_mut(id).and_then(|entry| entry.writes.back_mut()) {
            Some(write) if !marks::planted!("coordinator: respond before the record is durable") => {
                if std::mem::take(&mut write.due_ms) > 0 {
                    self.unwritten.push_back(id.clone());
                }
                write.answers.push((asked.ticket, answer))
            }
            _ => self.outputs.push_back(TxnOutput::QueryResult(asked.ticket, answer)),
        }
    }

    fn hold(&mut self, id: &TxnId, asked: Held) {
        let held = self.held.entry(id.clone()).or_default();
        if held.len() >= HELD_MAX {
            return self
                .outputs
                .push_back(TxnOutput::QueryResult(asked.ticket, Err(ErrorCode::ConcurrentTransactions)));
        }
        self.hold_timers.insert((asked.until_ms, id.clone()));
        held.push_back(asked);
    }

    /// Looks again at the requests that wait for an id.
    pub(super) fn serve_held(&mut self, id: &TxnId) {
        for asked in self.take_held(id) {
            self.serve(id, asked);
        }
    }

    fn refuse_held(&mut self, id: &TxnId, code: ErrorCode) {
        let held = self.take_held(id);
        self.outputs.extend(held.into_iter().map(|asked| TxnOutput::QueryResult(asked.ticket, Err(code))));
    }

    fn take_held(&mut self, id: &TxnId) -> VecDeque<Held> {
        let held = self.held.remove(id).unwrap_or_default();
        for asked in &held {
            self.hold_timers.remove(&(asked.until_ms, id.clone()));
        }
        held
    }

    pub(super) fn want_ids(&mut self) {
        if !std::mem::replace(&mut self.wants_ids, true) {
            self.outputs.push_back(TxnOutput::RequestProducerIds);
        }
    }

    /// Takes a block of producer ids if it has asked for one, and gives it back otherwise. Without one, who waits is told to come again
    /// when its time is over.
    pub(crate) fn ids_granted(&mut self, now: Now, block: Option<Block>) -> Option<Block> {
        if !std::mem::take(&mut self.wants_ids) {
            return block;
        }
        (self.now, self.ids) = (now, block?);
        self.held.keys().cloned().collect::<Vec<_>>().iter().for_each(|id| self.serve_held(id));
        None
    }

    /// Makes `state` the newest of an id that is served here, and has it written in this turn.
    pub(super) fn write(&mut self, id: &TxnId, state: Option<Transaction>) {
        self.stage(id, state, 0);
        self.unwritten.push_back(id.clone());
    }

    /// The same for a record that nobody waits for: the id's next one may take its place, and spare a flush.
    pub(super) fn write_later(&mut self, id: &TxnId, state: Option<Transaction>) {
        let due_ms = self.now.mono_ms + DEFER_MS;
        self.stage(id, state, due_ms);
        self.deferred.push_back((due_ms, id.clone()));
    }

    fn stage(&mut self, id: &TxnId, state: Option<Transaction>, due_ms: u64) {
        let Ok(partition) = self.home_of(id) else { return };
        let entry = self
            .entries
            .entry(id.clone())
            .or_insert_with(|| Entry::new(id, partition, None, [&self.memory, &self.open_memory], &self.long_ids));
        assert_transition(entry.newest(), state.as_ref());
        let is_open = |state: &&Transaction| state.state == State::Ongoing;
        if let Some(begun) = state.as_ref().filter(is_open).filter(|_| entry.newest().filter(is_open).is_none()) {
            entry.abort_ms = self.now.mono_ms + u64::from(begun.timeout_ms.unsigned_abs());
        }
        match entry.writes.back_mut() {
            Some(write @ Write { token: None, .. }) => (write.state, write.due_ms) = (state, due_ms),
            _ => entry.writes.push_back(Write { token: None, due_ms, state, answers: Vec::new() }),
        }
        entry.recharge(id);
    }

    /// False if [`Self::poll`] is sure to return `None`.
    #[inline]
    pub(crate) fn may_have_output(&self) -> bool {
        !self.outputs.is_empty() || !self.unwritten.is_empty()
    }

    /// The next thing to do.
    pub(crate) fn poll(&mut self) -> Option<TxnOutput> {
        while self.outputs.is_empty() {
            let id = self.unwritten.pop_front()?;
            let Some(entry) = self.entries.get_mut(&id) else { continue };
            let Some(write @ Write { token: None, .. }) = entry.writes.back_mut() else { continue };
            if write.due_ms > self.now.mono_ms {
                continue;
            }
            self.serial += 1;
            write.token = Some(self.serial);
            let batch = record::batch(&id, write.state.as_ref(), self.settings.level, self.now.wall_ms);
            let earlier = self.appends.insert(self.serial, id);
            assert!(earlier.is_none(), "each append has its own token");
            self.awaited.insert(self.serial, self.now.mono_ms + WRITE_WAIT_MS);
            return Some(TxnOutput::Append { partition: entry.partition, batch, token: self.serial });
        }
        self.outputs.pop_front()
    }

    /// Refuses who waits for a record that is late, which may still come to count: other ids' answers wait behind theirs.
    pub(super) fn give_up_late(&mut self) {
        while let Some(late) = self.awaited.first_entry().filter(|first| *first.get() <= self.now.mono_ms) {
            let entry = self.appends.get(&late.remove_entry().0).and_then(|id| self.entries.get_mut(id));
            for (ticket, _) in
                entry.into_iter().flat_map(|entry| &mut entry.writes).flat_map(|write| write.answers.drain(..))
            {
                self.outputs.push_back(TxnOutput::QueryResult(ticket, Err(ErrorCode::CoordinatorNotAvailable)));
            }
        }
    }

    /// The record of [`TxnOutput::Append`] is durable, or will never count while this shard coordinates its id.
    pub(crate) fn appended(&mut self, now: Now, token: u64, result: Result<(), ErrorCode>) {
        self.now = now;
        self.awaited.remove(&token);
        let Some(id) = self.appends.remove(&token) else { return };
        let Some(entry) = self.entries.get_mut(&id) else { return };
        let at = entry.writes.iter().position(|write| write.token == Some(token));
        let Some(Write { state, answers, .. }) = at.and_then(|at| entry.writes.remove(at)) else { return };
        let result = result.map_err(|code| append_error(code, ErrorCode::CoordinatorNotAvailable));
        self.outputs
            .extend(answers.into_iter().map(|(ticket, answer)| TxnOutput::QueryResult(ticket, result.and(answer))));
        if result.is_ok() {
            (entry.durable, entry.marking) = (state, None);
        }
        entry.recharge(&id);
        if entry.writes.is_empty() {
            entry.writes.shrink_to_fit();
            if entry.durable.is_none() {
                self.entries.remove(&id);
            }
        }
        match result {
            Ok(()) => self.begin_marking(&id, true),
            Err(code) => {
                self.refuse_held(&id, code);
                self.retry_later(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BrokerSettings, ShardId};

    const TICKET: ReplyTo = ReplyTo { shard: ShardId(0), request_id: 0, slot: 0 };

    /// The coordinator of a single, empty partition.
    fn loaded() -> TxnCoordinator {
        let mut it = TxnCoordinator::new(TxnSettings::of(&BrokerSettings::default()));
        it.partition_count = 1;
        it.begin_load(0);
        it.finish_load(Now::default(), 0);
        it
    }

    #[test]
    fn a_refusal_waits_until_its_coordinator_is_known_to_be_the_real_one() {
        let outcomes = [
            (Ok(()), ErrorCode::InvalidProducerIdMapping),
            (Err(ErrorCode::NotLeaderOrFollower), ErrorCode::NotCoordinator),
        ];
        for (appended, told) in outcomes {
            let (mut it, now) = (loaded(), Now::default());
            it.settings.may_be_deposed = true;
            let end = TxnRequest::End { producer: (7, 0), is_commit: true, version: 2 };
            it.ask(now, TICKET, TxnQuery::Request("id".into(), end));
            let Some(TxnOutput::Append { token, .. }) = it.poll() else { panic!("it has answered from memory") };
            assert!(it.poll().is_none());
            it.appended(now, token, appended);
            assert!(matches!(it.poll(), Some(TxnOutput::QueryResult(_, Err(code))) if code == told), "{appended:?}");
        }
    }

    #[test]
    fn long_ids_have_a_memory_limit_that_short_ones_ignore() {
        let (mut it, now) = (loaded(), Now::default());
        let init = |it: &mut TxnCoordinator, id: &str| {
            it.ids = Block::starting(0);
            let request = TxnQuery::Request(id.into(), TxnRequest::Init { timeout_ms: 1_000, current: None });
            it.ask(now, TICKET, request);
            loop {
                match it.poll() {
                    Some(TxnOutput::Append { token, .. }) => it.appended(now, token, Ok(())),
                    Some(TxnOutput::QueryResult(_, answer)) => return answer.err(),
                    other => panic!("{other:?}"),
                }
            }
        };

        let long = |number: usize| format!("{number:x<30000}");
        let refused = (0..2_000).find_map(|number| init(&mut it, &long(number)));
        assert_eq!(refused, Some(ErrorCode::TransactionalIdAuthorizationFailed));
        assert_eq!(init(&mut it, &long(0)), None, "a known id");
        assert_eq!(init(&mut it, "short"), None);

        it.unload(0);
        assert!(it.long_ids.has_room_for(&long(0)));
    }

    #[test]
    fn the_next_transaction_spares_the_record_of_a_complete_one() {
        let mut it = loaded();
        let (now, id): (_, TxnId) = (Now::default(), "id".into());
        let at = TopicPartition { topic: "t".into(), partition: 0 };
        // Does all that it wants, and says how many records that were.
        let settle = |it: &mut TxnCoordinator, now| {
            let mut records = 0;
            while let Some(output) = it.poll() {
                records += usize::from(matches!(output, TxnOutput::Append { .. }));
                match output {
                    TxnOutput::Append { token, .. } => it.appended(now, token, Ok(())),
                    TxnOutput::Mark(markers) => it.marked(now, &id, markers.round, &at, Ok(())),
                    TxnOutput::RequestProducerIds => _ = it.ids_granted(now, Some(Block::starting(0))),
                    TxnOutput::QueryResult(_, answer) => assert!(answer.is_ok(), "{answer:?}"),
                }
            }
            records
        };
        let add = |epoch| TxnRequest::Add { producer: (0, epoch), partitions: vec![at.clone()], version: 2 };
        let end = |epoch| TxnRequest::End { producer: (0, epoch), is_commit: true, version: 2 };
        for request in [TxnRequest::Init { timeout_ms: 1_000, current: None }, add(0), end(0), add(1), end(1)] {
            it.ask(now, TICKET, TxnQuery::Request(id.clone(), request));
            assert_eq!(settle(&mut it, now), 1);
        }
        let later = Now { mono_ms: DEFER_MS, ..now };
        it.handle_timers(later);
        assert_eq!(settle(&mut it, later), 1);
        assert_eq!(it.entries[&id].durable.as_ref().map(|it| it.state), Some(State::CompleteCommit));
        assert!(it.next_deadline() > Some(HOLD_MS), "the request that waited for a producer id has left a timer");
    }
}
