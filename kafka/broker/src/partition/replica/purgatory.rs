//! The operations that wait at one partition, like the delayed operations in Kafka's purgatories.

use crate::io::Offset;
use crate::partition::fetch::idle::IdleWatch;
use crate::partition::fetch::parked::ParkedFetch;
use crate::partition::produce::internal::AppendCallback;
use crate::partition::produce::txn_verification::PendingVerifications;
use crate::partition::replay::ReplayOf;
use crate::partition::request::{
    FetchClient, FetchParams, ListOffsetsParams, ProduceParams, ProduceResult, ReplyTo, TxnMarkerParams,
    TxnVerification,
};
use std::collections::{BTreeMap, VecDeque};

/// An operation that waits for records in the log to be durable or committed.
#[derive(Clone, Debug)]
pub(crate) enum Waiter {
    /// A Produce request, with the result that it gets on success.
    Produce(ReplyTo, ProduceResult),
    /// An `acks=1` produce that waits for the followers in the ISR, which lag by a download. Min ISR does not apply to it.
    RelayedProduce(ReplyTo, ProduceResult),
    TxnMarker(ReplyTo),
    /// An append by one of this shard's coordinators.
    Internal(AppendCallback),
    /// A coordinator that loads its log once all of it is committed.
    Replay(ReplayOf),
    /// A ListOffsets request for the largest timestamp, which is in the batch at this offset.
    ListOffsets(ReplyTo, ListOffsetsParams, Offset),
}

/// An append that is not in the log yet, because it is blocked, or its transaction is being verified.
#[derive(Clone, Debug)]
pub(crate) enum QueuedAppend<C> {
    Produce(ReplyTo, ProduceParams<C>),
    /// A batch of one of this shard's coordinators.
    Internal(Vec<u8>, Option<TxnVerification>, AppendCallback),
    /// A marker, and the time of the coordinator's decision in milliseconds.
    TxnMarker(ReplyTo, TxnMarkerParams, Option<i64>),
}

/// The operations that [`Purgatory::take_all`] has removed.
pub(crate) struct AbortedOperations<C> {
    pub(crate) waiters: Vec<Waiter>,
    pub(crate) appends: VecDeque<QueuedAppend<C>>,
    pub(crate) fetches: Vec<ReplyTo>,
    pub(crate) parked_fetches: Vec<ParkedFetch>,
    pub(crate) delete_records: Vec<ReplyTo>,
}

/// Waiters, ordered by the end offset of the records that each waits for.
#[derive(Debug, Default)]
struct WaitQueue(VecDeque<(Offset, Waiter)>);

/// The operations that wait at one partition.
///
/// It has no timers. A timeout applies to a whole request, whose partitions may be on several shards, and only the shard with the
/// connection can respond. So the deadlines are there, one per request, in `serve::pending_produces` and `serve::pending_requests`.
/// A deadline here would cost a timer per partition of each request, and could not fire while this shard is stalled or has yet to
/// receive the operation.
///
/// A fetch that times out is cancelled here. Any other operation stays until it completes or fails, and its late result is ignored.
#[derive(Debug)]
pub(crate) struct Purgatory<C> {
    /// Waiters for the high watermark, such as `acks=all` produces.
    awaiting_commit: WaitQueue,
    /// Waiters for this replica's durable offset: `acks=1` produces.
    awaiting_durable: WaitQueue,
    /// Appends that wait for storage, memory or the schema registry, in order of arrival. Later appends queue behind
    /// them.
    blocked_appends: VecDeque<QueuedAppend<C>>,
    verifications: PendingVerifications<C>,
    /// Fetches that wait for more records.
    delayed_fetches: BTreeMap<ReplyTo, FetchParams>,
    /// Fetch sessions that skip this partition until it changes.
    idle_watches: Vec<IdleWatch>,
    /// At most one for each follower.
    parked_fetches: Vec<ParkedFetch>,
    /// DeleteRecords requests, each with the offset that the low watermark must reach.
    delete_records: Vec<(ReplyTo, Offset)>,
}

impl<C> Purgatory<C> {
    pub(crate) fn new() -> Self {
        Purgatory {
            awaiting_commit: WaitQueue::default(),
            awaiting_durable: WaitQueue::default(),
            blocked_appends: VecDeque::new(),
            verifications: PendingVerifications::new(),
            delayed_fetches: BTreeMap::new(),
            idle_watches: Vec::new(),
            parked_fetches: Vec::new(),
            delete_records: Vec::new(),
        }
    }

    /// Removes everything except the idle watches, which notice the change themselves.
    pub(crate) fn take_all(&mut self) -> AbortedOperations<C> {
        let mut appends = std::mem::take(&mut self.blocked_appends);
        appends.extend(self.verifications.take_all());
        AbortedOperations {
            waiters: self.take_waiters(),
            appends,
            fetches: std::mem::take(&mut self.delayed_fetches).into_keys().collect(),
            parked_fetches: std::mem::take(&mut self.parked_fetches),
            delete_records: self.delete_records.drain(..).map(|(reply_to, _)| reply_to).collect(),
        }
    }

    // Waiters for the durable offset or the high watermark.

    /// Adds a waiter for the high watermark to reach `end`.
    #[inline(always)]
    pub(crate) fn await_commit(&mut self, end: Offset, waiter: Waiter) {
        self.awaiting_commit.insert(end, waiter);
    }

    /// Adds a waiter for the durable offset to reach `end`.
    #[inline(always)]
    pub(crate) fn await_durable(&mut self, end: Offset, waiter: Waiter) {
        self.awaiting_durable.insert(end, waiter);
    }

    #[inline]
    pub(crate) fn awaiting_commit_count(&self) -> usize {
        self.awaiting_commit.0.len()
    }

    #[inline]
    pub(crate) fn drain_committed(&mut self, high_watermark: Offset) -> impl Iterator<Item = Waiter> {
        self.awaiting_commit.drain_up_to(high_watermark)
    }

    #[inline]
    pub(crate) fn drain_durable(&mut self, durable: Offset) -> impl Iterator<Item = Waiter> {
        self.awaiting_durable.drain_up_to(durable)
    }

    pub(crate) fn take_waiters(&mut self) -> Vec<Waiter> {
        self.take_waiters_above(Offset(-1))
    }

    /// Removes the waiters for records at or above `offset`.
    pub(crate) fn take_waiters_above(&mut self, offset: Offset) -> Vec<Waiter> {
        let above = |queue: &mut WaitQueue| queue.0.split_off(queue.0.partition_point(|(end, _)| *end <= offset));
        let waiters = above(&mut self.awaiting_commit).into_iter().chain(above(&mut self.awaiting_durable));
        waiters.map(|(_, waiter)| waiter).collect()
    }

    /// Removes the `acks=all` produces.
    pub(crate) fn take_uncommitted_produces(&mut self) -> Vec<ReplyTo> {
        self.awaiting_commit.extract(|waiter| match waiter {
            Waiter::Produce(reply_to, _) => Some(*reply_to),
            _ => None,
        })
    }

    /// Removes the `acks=1` produces that end at or below `offset`, which need not be committed.
    #[cold]
    pub(crate) fn take_relayed_produces(&mut self, offset: Offset) -> Vec<Waiter> {
        let is_ready =
            |(end, waiter): &(Offset, Waiter)| *end <= offset && matches!(waiter, Waiter::RelayedProduce(..));
        let (ready, others): (VecDeque<_>, _) = self.awaiting_commit.0.drain(..).partition(is_ready);
        self.awaiting_commit.0 = others;
        ready.into_iter().map(|(_, waiter)| waiter).collect()
    }

    pub(crate) fn has_replay(&self) -> bool {
        self.awaiting_commit.0.iter().any(|(_, waiter)| matches!(waiter, Waiter::Replay(_)))
    }

    pub(crate) fn take_replays(&mut self) -> Vec<ReplayOf> {
        self.awaiting_commit.extract(|waiter| match waiter {
            Waiter::Replay(owner) => Some(*owner),
            _ => None,
        })
    }

    // Appends that are not in the log yet.

    #[inline]
    pub(crate) fn has_blocked_appends(&self) -> bool {
        !self.blocked_appends.is_empty()
    }

    pub(crate) fn push_blocked_append(&mut self, append: QueuedAppend<C>) {
        self.blocked_appends.push_back(append);
    }

    /// Queues an append that arrived before all those that are queued.
    pub(crate) fn push_blocked_append_front(&mut self, append: QueuedAppend<C>) {
        self.blocked_appends.push_front(append);
    }

    pub(crate) fn pop_blocked_append(&mut self) -> Option<QueuedAppend<C>> {
        self.blocked_appends.pop_front()
    }

    pub(crate) fn verifications_mut(&mut self) -> &mut PendingVerifications<C> {
        &mut self.verifications
    }

    // Fetches.

    pub(crate) fn delayed_fetches(&self) -> &BTreeMap<ReplyTo, FetchParams> {
        &self.delayed_fetches
    }

    pub(crate) fn add_delayed_fetch(&mut self, reply_to: ReplyTo, params: FetchParams) {
        self.delayed_fetches.insert(reply_to, params);
    }

    pub(crate) fn remove_delayed_fetch(&mut self, reply_to: ReplyTo) {
        self.delayed_fetches.remove(&reply_to);
    }

    /// Makes the followers' delayed fetches complete when they are next read, as they do when their high watermark is stale.
    pub(crate) fn expedite_follower_fetches(&mut self) {
        for params in self.delayed_fetches.values_mut() {
            if let FetchClient::Follower(fetch) = &mut params.client {
                fetch.high_watermark = -1;
            }
        }
    }

    pub(crate) fn idle_watches(&self) -> &[IdleWatch] {
        &self.idle_watches
    }

    pub(crate) fn add_idle_watch(&mut self, watch: IdleWatch) {
        self.idle_watches.push(watch);
    }

    pub(crate) fn remove_idle_watch(&mut self, is_match: impl FnMut(&IdleWatch) -> bool) -> Option<IdleWatch> {
        let index = self.idle_watches.iter().position(is_match)?;
        Some(self.idle_watches.swap_remove(index))
    }

    pub(crate) fn parked_fetches(&self) -> &[ParkedFetch] {
        &self.parked_fetches
    }

    /// Returns the earlier one of the same follower, which it replaces.
    pub(crate) fn add_parked_fetch(&mut self, fetch: ParkedFetch) -> Option<ParkedFetch> {
        if let Some(earlier) = self.parked_fetches.iter_mut().find(|earlier| earlier.follower == fetch.follower) {
            return Some(std::mem::replace(earlier, fetch));
        }
        self.parked_fetches.push(fetch);
        None
    }

    // DeleteRecords.

    pub(crate) fn has_delete_records(&self) -> bool {
        !self.delete_records.is_empty()
    }

    pub(crate) fn await_low_watermark(&mut self, offset: Offset, reply_to: ReplyTo) {
        self.delete_records.push((reply_to, offset));
    }

    #[inline]
    pub(crate) fn drain_deleted(&mut self, low_watermark: Offset) -> impl Iterator<Item = ReplyTo> {
        self.delete_records.extract_if(.., move |(_, offset)| *offset <= low_watermark).map(|(reply_to, _)| reply_to)
    }
}

impl WaitQueue {
    #[inline(always)]
    fn insert(&mut self, end: Offset, waiter: Waiter) {
        if self.0.back().is_none_or(|(last, _)| *last <= end) {
            self.0.push_back((end, waiter));
        } else {
            // A duplicate batch waits for the offsets of the original.
            self.0.insert(self.0.partition_point(|(other, _)| *other <= end), (end, waiter));
        }
    }

    #[inline]
    fn drain_up_to(&mut self, offset: Offset) -> impl Iterator<Item = Waiter> {
        std::iter::from_fn(move || self.0.pop_front_if(|(end, _)| *end <= offset).map(|(_, waiter)| waiter))
    }

    /// Removes the waiters that `select` maps to a value, and returns those values.
    fn extract<T>(&mut self, select: impl Fn(&Waiter) -> Option<T>) -> Vec<T> {
        let selected = self.0.iter().filter_map(|(_, waiter)| select(waiter)).collect();
        self.0.retain(|(_, waiter)| select(waiter).is_none());
        selected
    }
}
