//! One fetch session: its partitions, what the client was last sent for each, and which of them the next fetch reads.
//!
//! A partition is *active*, *idle* or [*parked*](super::parked). Every fetch reads the active ones. A partition becomes idle after several
//! responses have omitted it, and active again when it changes or the client lists it with a new position.

use super::fair::FairQueue;
use super::idle::{IdlePartitions, Outbox};
use super::parked::{self, ParkedPartitions};
use super::{
    FetchOutcome, FetchPosition, INITIAL_EPOCH, IdlePartition, Requester, SentOffsets, TopicPartition, TopicRef,
    next_epoch,
};
use crate::connections::sender::FetchSender;
use crate::io::{Offset, ShardId};
use crate::limits::{EMPTY_FETCHES_MAX, PARKED_MS_MAX};
use crate::memory::Charge;
use crate::partition::PartitionKey;
use crate::partition::fetch::idle::{IdleFetch, WatchId};
use crate::replication::session::OffsetAndEpoch;
use std::collections::BTreeMap;

/// One partition of a session, like Kafka's class of the same name.
#[derive(Clone, Copy, Debug)]
pub(super) struct CachedPartition {
    position: FetchPosition,
    /// The offsets that the client has. `None` makes the next response include the partition.
    sent: Option<SentOffsets>,
    /// The high watermark of the last result, even if `sent` is `None`.
    high_watermark: Offset,
    /// The end of the records sent to a follower since its last fetch that was not pipelined.
    records_end: Option<OffsetAndEpoch>,
    /// The partition's key in `Session::active`. It keeps the key while it is idle or parked.
    read_order: u64,
    /// The number of consecutive responses that have omitted the partition.
    omitted_count: u8,
    /// Set while the partition is idle.
    watch: Option<WatchId>,
    /// The partition became active after the current fetch had begun, so that fetch may complete without reading it.
    has_joined: bool,
}

impl CachedPartition {
    /// The position that the follower will have once it has received all responses so far.
    pub(super) fn continued_position(&self) -> FetchPosition {
        let mut position = self.position;
        if let Some(end) = self.records_end {
            (position.fetch_offset, position.last_fetched_epoch) = (end.offset, end.epoch);
        }
        position.high_watermark = position.high_watermark.max(self.high_watermark);
        position
    }

    /// Records the offsets and records of a result. Returns whether an incremental response must include it.
    fn record_outcome(&mut self, outcome: &FetchOutcome) -> bool {
        let is_included = outcome.must_respond || outcome.has_records || self.sent != Some(outcome.offsets);
        self.sent = (!outcome.must_respond).then_some(outcome.offsets);
        self.high_watermark = Offset(outcome.offsets.high_watermark);
        if outcome.has_records {
            self.records_end = outcome.records_end;
        }
        is_included
    }
}

#[derive(Debug)]
pub(crate) struct Session {
    /// The session epoch that the next request must have.
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    /// A follower or an observer opened the session.
    pub(super) is_privileged: bool,
    pub(super) created_ms: u64,
    pub(super) last_used_ms: u64,
    /// The requester for which the idle partitions were authorized and evaluated; `None` if that has to be repeated.
    pub(super) requester: Option<Requester>,
    /// The request id of the latest fetch, which may have completed.
    pub(crate) current_fetch: Option<u64>,
    /// All but the parked partitions. Invariant: each is either in `active` or in `idle`.
    partitions: BTreeMap<TopicPartition, CachedPartition>,
    /// In the order of reading. A partition that returns records moves to the end, so that full responses do not starve the others.
    active: BTreeMap<u64, TopicPartition>,
    next_read_order: u64,
    /// Overrides that order for an observer's session of high-traffic partitions.
    pub(crate) fair_queue: Option<Box<FairQueue>>,
    pub(crate) idle: IdlePartitions,
    pub(crate) parked: ParkedPartitions,
    /// From when a fetch reads the parked partitions again, in monotonic milliseconds.
    unpark_ms: u64,
    /// The current fetch is a follower's pipelined one.
    may_park: bool,
    /// The active partitions that may become idle or parked after the current response.
    pub(super) idle_candidates: Vec<IdlePartition>,
    /// The session's memory, as counted against the cache's limit.
    pub(super) charge: Charge,
}

impl Session {
    pub(super) fn new(id: i32, sender: &FetchSender, first_topic: &TopicRef, now_ms: u64) -> Session {
        Session {
            epoch: next_epoch(INITIAL_EPOCH),
            uses_topic_ids: matches!(first_topic, TopicRef::Id(_)),
            is_privileged: sender.is_replica(),
            created_ms: now_ms,
            last_used_ms: now_ms,
            requester: None,
            current_fetch: None,
            partitions: BTreeMap::new(),
            active: BTreeMap::new(),
            next_read_order: 0,
            fair_queue: matches!(sender, FetchSender::Observer).then(Box::default),
            idle: IdlePartitions::new(id),
            parked: ParkedPartitions::default(),
            unpark_ms: 0,
            may_park: false,
            idle_candidates: Vec::new(),
            charge: Charge::default(),
        }
    }

    /// The number of partitions.
    pub(super) fn len(&self) -> usize {
        self.partitions.len() + self.parked.len()
    }

    /// Whether there are partitions that a fetch does not read, but still waits for.
    pub(crate) fn has_skipped_partitions(&self) -> bool {
        self.active.len() < self.len()
    }

    /// The active partitions with their positions, in the order of reading. A pipelined fetch was sent before the previous responses
    /// arrived, and is treated as if the follower had received them.
    pub(crate) fn partitions_to_read(&mut self, is_pipelined: bool) -> Vec<(TopicPartition, FetchPosition)> {
        assert_eq!(self.active.len() + self.idle.len(), self.partitions.len(), "a partition is either active or idle");
        let is_quiet_queue = self.requester.as_ref().is_some_and(|it| it.sender == FetchSender::QuietObserver);
        let is_follower = self.requester.as_ref().is_some_and(|it| matches!(it.sender, FetchSender::Replica { .. }));
        self.may_park = is_pipelined && is_follower && self.uses_topic_ids;

        let with_position = |partition: &TopicPartition| {
            let cached = self.partitions.get_mut(partition)?;
            cached.has_joined = false;
            let position = if is_pipelined { cached.continued_position() } else { cached.position };
            if is_pipelined {
                marks::reached!("leader: a fetch continued the one before it");
            } else {
                cached.records_end = None;
                // An observer's fetch for low-traffic partitions gets no records of a partition that is far behind,
                // such as after a truncation. The response must still include the partition, so that the observer sees
                // the lag and moves it to a bulk queue.
                cached.sent.take_if(|sent| is_quiet_queue && position.fetch_offset.0 < sent.high_watermark);
            }
            Some((partition.clone(), position))
        };
        let mut to_read: Vec<_> = self.active.values().filter_map(with_position).collect();

        if let Some(queue) = &self.fair_queue {
            // After an outage all ranks are equal, and the shortest backlog goes first.
            to_read.sort_by_cached_key(|(partition, position)| {
                let backlog = self.partitions[partition].high_watermark.0.saturating_sub(position.fetch_offset.0);
                (queue.rank(partition), backlog)
            });
        }
        to_read
    }

    /// Adds a partition that a request lists, or updates its position.
    pub(super) fn set_position(&mut self, partition: TopicPartition, position: FetchPosition, outbox: &mut Outbox) {
        if let Some(parked) = self.parked.find(&partition) {
            if position.differs_only_in_progress(&parked.cached.position) {
                (parked.cached.position, parked.cached.omitted_count) = (position, 0);
                return;
            }
            self.unpark(partition.clone());
        }

        match self.partitions.get_mut(&partition) {
            Some(cached) if cached.position == position => {}
            Some(cached) => {
                // The follower discards the responses in flight from another leader epoch.
                cached.records_end.take_if(|_| position.current_leader_epoch != cached.position.current_leader_epoch);
                (cached.position, cached.omitted_count) = (position, 0);
                if let Some(watch) = cached.watch {
                    self.idle.unwatch(watch, outbox);
                    self.activate(partition);
                }
            }
            None => {
                let cached = CachedPartition {
                    position,
                    sent: None,
                    high_watermark: Offset(-1),
                    records_end: None,
                    read_order: self.next_read_order,
                    omitted_count: 0,
                    watch: None,
                    has_joined: false,
                };
                self.next_read_order += 1;
                self.active.insert(cached.read_order, partition.clone());
                self.partitions.insert(partition, cached);
            }
        }
    }

    /// Removes a partition that a request lists as forgotten.
    pub(super) fn forget(&mut self, partition: &TopicPartition, outbox: &mut Outbox) {
        self.fair_queue.iter_mut().for_each(|queue| queue.forget(partition));
        self.parked.remove(partition);
        match self.partitions.remove(partition) {
            Some(CachedPartition { watch: Some(watch), .. }) => self.idle.unwatch(watch, outbox),
            Some(CachedPartition { read_order, .. }) => _ = self.active.remove(&read_order),
            None => {}
        }
    }

    /// Records what a fetch has found for a partition. Returns whether an incremental response must include it.
    pub(super) fn record_outcome(&mut self, partition: &TopicPartition, outcome: FetchOutcome) -> bool {
        if let Some(parked) = self.parked.find(partition) {
            if parked.is_caught_up_by(&outcome) {
                (parked.cached.read_order, parked.cached.omitted_count) = (self.next_read_order, 0);
                self.next_read_order += 1;
                return parked.cached.record_outcome(&outcome);
            }
            self.unpark(partition.clone());
        }

        let Some(cached) = self.partitions.get_mut(partition) else { return outcome.must_respond };
        let is_included = cached.record_outcome(&outcome);
        if outcome.has_records {
            self.active.remove(&cached.read_order);
            cached.read_order = self.next_read_order;
            self.next_read_order += 1;
            self.active.insert(cached.read_order, partition.clone());
        }

        // Until the follower confirms the records in flight, the offset to read depends on whether a fetch is pipelined. A watch has only
        // one offset, so the partition does not become idle.
        let position = cached.position;
        let confirmed = OffsetAndEpoch { offset: position.fetch_offset, epoch: position.last_fetched_epoch };
        let is_confirmed = cached.records_end.is_none_or(|end| end == confirmed);
        cached.omitted_count = if is_included || !is_confirmed { 0 } else { cached.omitted_count + 1 };

        // A partition is parked after an empty read, so one that has records for every fetch stays active. One that has joined is
        // known not to, but its result counts as a read only if it has records.
        let should_park = self.may_park
            && cached.records_end.is_some()
            && !outcome.must_respond
            && outcome.has_records == cached.has_joined;

        let sent = outcome.offsets;
        if cached.omitted_count == EMPTY_FETCHES_MAX {
            cached.omitted_count = 0;
            self.idle_candidates.push(IdlePartition { partition: partition.clone(), position, sent, is_parked: false });
        } else if should_park {
            let position = cached.continued_position();
            self.idle_candidates.push(IdlePartition { partition: partition.clone(), position, sent, is_parked: true });
        }
        is_included
    }

    /// Makes an active partition idle.
    pub(super) fn watch(
        &mut self,
        partition: TopicPartition,
        location: (ShardId, PartitionKey),
        fetch: IdleFetch,
        outbox: &mut Outbox,
    ) {
        let Some(cached) = self.partitions.get_mut(&partition) else { return };
        assert!(self.active.remove(&cached.read_order).is_some(), "{partition:?} is idle already");
        cached.records_end = None;
        cached.watch = Some(self.idle.watch(partition, location, fetch, outbox));
    }

    /// Parks an active partition. The caller has subscribed this session to it.
    pub(crate) fn park(&mut self, partition: &TopicPartition) {
        let Some(key) = parked::key_of(partition) else { unreachable!("{partition:?} was no candidate") };
        let Some(cached) = self.partitions.remove(partition) else { return };
        assert!(self.active.remove(&cached.read_order).is_some(), "{partition:?} is idle");
        marks::reached!("leader: a busy partition was parked");
        self.parked.insert(key, cached);
    }

    /// Makes a parked partition active.
    pub(crate) fn unpark(&mut self, partition: TopicPartition) {
        let Some(cached) = self.parked.remove(&partition) else { return };
        self.active.insert(cached.read_order, partition.clone());
        self.partitions.insert(partition, CachedPartition { has_joined: false, ..cached });
    }

    /// Makes a parked partition active, and returns it for a delayed fetch to join.
    pub(crate) fn unpark_for_join(&mut self, partition: TopicPartition) -> Option<IdlePartition> {
        self.unpark(partition.clone());
        let cached = self.partitions.get_mut(&partition)?;
        cached.has_joined = true;
        Some(IdlePartition { partition, position: cached.continued_position(), sent: cached.sent?, is_parked: false })
    }

    /// Makes the parked partitions active if the next fetch has to read them. One that is not pipelined must, because it does not
    /// continue after the last response, and its offsets are the follower's acknowledgement.
    pub(super) fn unpark_if_due(&mut self, is_pipelined: bool, now_ms: u64) {
        if !is_pipelined || now_ms >= self.unpark_ms {
            self.unpark_ms = now_ms + PARKED_MS_MAX;
            self.unpark_all();
        }
    }

    fn unpark_all(&mut self) {
        for (partition, cached) in self.parked.drain() {
            self.active.insert(cached.read_order, partition.clone());
            self.partitions.insert(partition, cached);
        }
    }

    /// Makes a partition active after its watch has ended. Returns its position, and the offsets that the client has.
    pub(super) fn activate(&mut self, partition: TopicPartition) -> Option<(FetchPosition, SentOffsets)> {
        let cached = self.partitions.get_mut(&partition)?;
        assert!(cached.watch.take().is_some(), "{partition:?} is active already");
        self.active.insert(cached.read_order, partition);
        cached.has_joined = true;
        Some((cached.position, cached.sent?))
    }

    pub(super) fn activate_all(&mut self, outbox: &mut Outbox) {
        self.unpark_all();
        for partition in self.idle.unwatch_all(outbox) {
            self.activate(partition);
        }
    }
}
