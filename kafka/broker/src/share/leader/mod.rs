//! The share partitions of the topic partitions that a shard leads: the table, its timers, and the fetches that wait in it.
//! The life of a single one is in `partition`.

mod load;
mod partition;

use super::Acknowledgements;
use super::dead_letters::{DeadLetters, Letter};
use super::message::{Failure, Outbox, RequestId, ShareMessage, Visit};
use crate::counters::ShareCounters;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::MetadataImage;
use crate::partition::Partitions;
use crate::partition::request::{FetchParams, FetchResult, PartitionRequest, PartitionResponse, ReplyTo};
use crate::share_state::{Persister, ShareKey, StateResult};
use crate::{Chunk, Now, PartitionKey, ShardId, Storage};
use partition::{Attempt, SharePartition};
use protocol::ErrorCode;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Marks the tickets of log reads as ours. No request has so many partitions.
pub(crate) const SLOT: u32 = u32::MAX - 1;

/// What [`Leader`] borrows from its shard.
pub(crate) struct Context<'a, S: Storage> {
    pub(crate) now: Now,
    pub(crate) me: ShardId,
    pub(crate) image: &'a MetadataImage,
    pub(crate) partitions: &'a mut Partitions<S>,
    pub(crate) persister: &'a mut Persister,
    pub(crate) dead_letters: &'a mut DeadLetters,
    pub(crate) outbox: &'a mut Outbox<S::Chunk>,
    pub(crate) counters: &'a mut ShareCounters,
    pub(crate) memory: &'a mut Pool,
}

/// Every `handle_*` method leaves the share partitions that it touched settled: written, woken and scheduled.
#[derive(Debug)]
pub(crate) struct Leader<C> {
    /// An entry stays while it has an operation in flight, so a result never meets a successor.
    table: BTreeMap<ShareKey, Box<SharePartition>>,
    /// One for each entry, in monotonic milliseconds. It may be early.
    timers: BTreeSet<(u64, ShareKey)>,
    /// The queues that each waiting fetch is in.
    queued: FxHashMap<RequestId, (Arc<str>, Vec<PartitionKey>)>,
    /// By the number of their tickets.
    reads: FxHashMap<u64, (ShareKey, Read<C>)>,
    next_ticket: u64,
}

#[derive(Debug)]
enum Read<C> {
    /// For `share.auto.offset.reset`.
    StartOffset,
    /// The visit continues at its partition `index`. It is `None` once cancelled.
    Records { ask: FetchParams, index: usize, visit: Option<Box<Visit<C>>> },
}

impl<C: Chunk> Leader<C> {
    pub(super) fn new() -> Self {
        let (table, timers, queued, reads) = Default::default();
        Leader { table, timers, queued, reads, next_ticket: 0 }
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.table.len()
    }

    /// The offsets between the start and end offsets of all share partitions.
    pub(crate) fn in_flight_count(&self) -> u64 {
        self.table.values().map(|partition| partition.in_flight_count()).fold(0, u64::saturating_add)
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.timers.first().map(|(ms, _)| *ms)
    }

    pub(crate) fn handle_acquire<S: Storage<Chunk = C>>(&mut self, cx: &mut Context<'_, S>, visit: Box<Visit<C>>) {
        // Leaders are not notified when offsets are reset or a group is deleted. Both need an empty group, so a new session follows.
        for &partition in &visit.added {
            if let Some(partition) =
                self.table.get_mut(&ShareKey { partition, group: Arc::clone(&visit.session.group) })
            {
                partition.request_reload();
            }
        }
        self.visit(cx, visit, 0, None);
    }

    pub(crate) fn handle_cancel<S: Storage<Chunk = C>>(&mut self, cx: &mut Context<'_, S>, request: RequestId) {
        for (_, read) in self.reads.values_mut() {
            if let Read::Records { visit, .. } = read {
                visit.take_if(|visit| visit.request == request);
            }
        }
        self.dequeue(cx, request);
    }

    pub(crate) fn handle_acknowledge<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        ticket: ReplyTo,
        key: &ShareKey,
        member: &str,
        acks: &Acknowledgements,
    ) {
        let result = match self.table.get_mut(key) {
            Some(partition) => partition.acknowledge(cx, ticket, member, acks),
            None => Err(cx.partitions.leader_view(key.partition).map_or_else(Failure::from, |_| Failure::NOT_ACQUIRED)),
        };
        if result.is_err() {
            cx.outbox.push_back((ticket.shard, ShareMessage::Acknowledged(ticket, result)));
        }
        self.settle(cx, key);
    }

    pub(crate) fn handle_release<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        key: &ShareKey,
        member: &str,
    ) {
        if let Some(partition) = self.table.get_mut(key) {
            partition.release(cx.image, member);
        }
        self.settle(cx, key);
    }

    /// The share coordinator has responded to a read or write.
    pub(crate) fn handle_persisted<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        key: &ShareKey,
        result: StateResult,
    ) {
        if let Some(lookup) = self.table.get_mut(key).and_then(|partition| partition.handle_persisted(cx, result)) {
            self.read(cx, key, PartitionRequest::ListOffsets(lookup), Read::StartOffset);
        }
        self.settle(cx, key);
    }

    /// The log has responded.
    pub(crate) fn handle_read<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        ticket: u64,
        partition_response: PartitionResponse<C>,
    ) {
        let Some((key, read)) = self.reads.remove(&ticket) else { return };
        let Some(partition) = self.table.get_mut(&key) else { unreachable!("{key} was dropped during a read") };
        match (read, partition_response) {
            (Read::StartOffset, PartitionResponse::ListOffsets(listed)) => partition.handle_start_offset(cx, listed),
            (Read::Records { ask, index, visit }, PartitionResponse::Fetch(fetched)) => {
                partition.is_reading = false;
                if let Some(visit) = visit {
                    self.visit(cx, visit, index, Some((ask, fetched)));
                }
            }
            (read, partition_response) => unreachable!("{partition_response:?} for {read:?}"),
        }
        self.settle(cx, &key);
    }

    pub(crate) fn handle_dead_lettered<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        key: &ShareKey,
        letters: &[Letter],
    ) {
        if let Some(partition) = self.table.get_mut(key) {
            partition.handle_dead_lettered(letters);
        }
        self.settle(cx, key);
    }

    /// A topic partition at which fetches wait may have new records or another leader.
    pub(crate) fn handle_change<S: Storage<Chunk = C>>(&mut self, cx: &mut Context<'_, S>, partition: PartitionKey) {
        let keys = self.table.range(ShareKey { partition, group: Arc::default() }..).map(|(key, _)| key);
        for key in Vec::from_iter(keys.take_while(|key| key.partition == partition).cloned()) {
            self.settle(cx, &key);
        }
    }

    pub(crate) fn handle_timers<S: Storage<Chunk = C>>(&mut self, cx: &mut Context<'_, S>) {
        while let Some((_, key)) = self.timers.first().filter(|(ms, _)| *ms <= cx.now.mono_ms).cloned() {
            self.settle(cx, &key);
        }
    }

    /// Acquires from the visit's partitions, beginning at index `first`, for which `read` may have come from disk.
    fn visit<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        mut visit: Box<Visit<C>>,
        first: usize,
        mut read: Option<(FetchParams, FetchResult<C>)>,
    ) {
        let group = Arc::clone(&visit.session.group);
        let key_of = |partition| ShareKey { partition, group: Arc::clone(&group) };
        let mut failed = Vec::new();
        for index in first..visit.partitions.len() {
            if visit.budget.is_spent() {
                break;
            }
            let (key, read) = (key_of(visit.partitions[index]), read.take());
            match self.open(cx, &key).and_then(|it| it.acquire(cx, &visit.session.member, &mut visit.budget, read)) {
                Ok(Attempt::Done(delivery)) if delivery.ranges.is_empty() => {}
                Ok(Attempt::Done(delivery)) => visit.results.push((key.partition, Ok(delivery))),
                Ok(Attempt::NeedsDisk(ask)) => {
                    // Other fetches must not wait behind this one for the other partitions.
                    self.dequeue(cx, visit.request);
                    self.read(cx, &key, PartitionRequest::Fetch(ask), Read::Records { ask, index, visit: Some(visit) });
                    return self.settle(cx, &key);
                }
                Err(failure) => {
                    failed.push(index);
                    visit.results.push((key.partition, Err(failure)));
                }
            }
            self.settle(cx, &key);
        }

        // This fetch does not try them again.
        failed.into_iter().rev().for_each(|index| _ = visit.partitions.remove(index));
        self.dequeue(cx, visit.request);
        if !visit.budget.is_satisfied() {
            for key in visit.partitions.iter().copied().map(key_of) {
                self.table.get_mut(&key).into_iter().for_each(|it| it.enqueue(visit.request));
                self.settle(cx, &key);
            }
            self.queued.insert(visit.request, (group, visit.partitions.clone()));
        }
        cx.outbox.push_back((visit.request.0, ShareMessage::Acquired(visit)));
    }

    fn dequeue<S: Storage<Chunk = C>>(&mut self, cx: &mut Context<'_, S>, request: RequestId) {
        let Some((group, partitions)) = self.queued.remove(&request) else { return };
        for partition in partitions {
            let key = ShareKey { partition, group: Arc::clone(&group) };
            if self.table.get_mut(&key).is_some_and(|it| it.dequeue(request)) {
                self.settle(cx, &key);
            }
        }
    }

    fn open<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        key: &ShareKey,
    ) -> Result<&mut SharePartition, Failure> {
        if !cx.memory.has_room(1) && self.table.get(key).is_none_or(|it| it.is_fragmented()) {
            cx.memory.warn(cx.now.mono_ms, MemoryLimit::FetchSessions, "a share partition delivers no records");
            return Err(Failure::new(
                ErrorCode::ReplicaNotAvailable,
                "Share partitions have reached their part of fetch.sessions.bytes.max.",
            ));
        }
        let new = || Box::new(SharePartition::new(key.clone(), cx.memory.charge(0), cx.image));
        Ok(self.table.entry(key.clone()).or_insert_with(new))
    }

    fn read<S: Storage<Chunk = C>>(
        &mut self,
        cx: &mut Context<'_, S>,
        key: &ShareKey,
        ask: PartitionRequest<C>,
        read: Read<C>,
    ) {
        self.next_ticket += 1;
        self.reads.insert(self.next_ticket, (key.clone(), read));
        cx.partitions.handle_requests(cx.now, cx.me, self.next_ticket, vec![(SLOT, key.partition, ask)]);
    }

    fn settle<S: Storage<Chunk = C>>(&mut self, cx: &mut Context<'_, S>, key: &ShareKey) {
        let Some(partition) = self.table.get_mut(key) else { return };
        let next_ms = partition.settle(cx);

        // A timer only moves to an earlier time, so a busy partition touches it once per lock duration.
        if next_ms.is_some_and(|ms| (cx.now.mono_ms + 1..=ms).contains(&partition.timer_ms)) {
            return;
        }
        self.timers.remove(&(partition.timer_ms, key.clone()));
        match next_ms {
            Some(ms) => {
                assert!(ms > cx.now.mono_ms, "{key} has left work undone");
                partition.timer_ms = ms;
                self.timers.insert((ms, key.clone()));
            }
            None => _ = self.table.remove(key),
        }
    }
}
