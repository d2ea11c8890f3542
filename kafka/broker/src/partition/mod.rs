//! The partitions of one shard, a machine of their own: questions, appends and what storage reports go in, answers and reads
//! from disk come out. Which request a question belongs to, and what the metadata says of a partition, is `serve`'s.
//!
//! `request` has the requests and responses, and `replica` the state of one partition.

pub(crate) mod request;

mod replica;
mod table;

pub(crate) mod fetch;
pub(crate) mod legacy;
pub mod lifecycle;
pub(crate) mod list_offsets;
pub(crate) mod produce;
pub mod producers;
mod region;
pub(crate) mod repair;
pub mod replay;
pub(crate) mod replication;

#[doc(hidden)]
pub use crate::compat::partition::in_partition::*;
pub use producers::{kafka_snapshot, snapshot, transactions};

pub(crate) use produce::overtaking_failure;
pub use replication::role::ReplicaState;

use crate::counters::{Appended, ReplicaReading};
pub use crate::io::PartitionKey;
use crate::io::{Now, ReadFault, ShardId};
use crate::limits::PARKED_RETRY_MS;
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::throttle::Throttle;
use crate::settings::BrokerSettings;
use crate::store::{LogId, ReadRange, Storage};
use fetch::disk::Disk;
use lifecycle::Adopted;
use produce::early_batches::EarlyBatches;
use produce::internal::AppendCallback;
use protocol::{ErrorCode, Uuid};
use replay::{Replay, ReplayOf};
use replica::{Parked, Partition};
use request::{PartitionRequest, PartitionResponse, ProduceResult, ReplyTo, RoutedRequest, VerificationRequest};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use table::PartitionTable;

/// Kafka's topic id and partition of `__cluster_metadata`. No image lists it.
pub const METADATA_LOG: PartitionKey =
    PartitionKey { topic: Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]), index: 0 };

/// What the partitions want done.
#[derive(Debug)]
pub(crate) enum PartitionOutput<C> {
    /// Hand this answer to whoever asked. It comes again for a fetch that waits.
    Response(ReplyTo, PartitionResponse<C>),
    /// Read batches that are not in memory, then call [`Partitions::handle_disk_read`]. See
    /// [`Effect::ReadDisk`](crate::Effect::ReadDisk).
    ReadDisk { ticket: u64, log: LogId, range: ReadRange, may_be_empty: bool },
    /// Find a batch by time, then call [`Partitions::handle_timestamp_lookup`]. See [`Effect::FindTime`](crate::Effect::FindTime).
    FindTime { ticket: u64, log: LogId, timestamp: i64 },
    /// Ask a transaction's coordinator, then call [`Partitions::handle_verification`].
    VerifyTransaction(VerificationRequest),
    /// Whole batches of an internal log, for its owner.
    Replay(ReplayOf, C),
    /// The owner has all batches of its log, or the log cannot be read.
    ReplayDone(ReplayOf, Result<(), ReadFault>),
}

/// The partitions of one shard.
///
/// Calling order: [`Partitions::add_recovered_log`] for each log that recovery found, then [`Partitions::open`], [`Partitions::configure`]
/// and [`Partitions::remove`] as the metadata says. Partitions that are open are asked ([`Partitions::handle_requests`]), appended to
/// ([`Partitions::append_internal`]) and told what storage found out ([`Partitions::handle_store_event`]). After each call
/// [`Partitions::poll_acknowledged`] and [`Partitions::poll`] are asked until they are `None`,
/// and once a turn [`Partitions::poll_internal_append`]. Time is looked at again no
/// later than [`Partitions::next_deadline`].
#[derive(Debug)]
pub(crate) struct Partitions<S: Storage> {
    store: S,
    settings: Arc<BrokerSettings>,
    by_key: PartitionTable<S::Chunk>,
    by_log: FxHashMap<LogId, PartitionKey>,
    /// Logs that recovery found and no image has named yet.
    adopted: BTreeMap<PartitionKey, Adopted>,
    /// Partitions with parked appends.
    parked: BTreeSet<PartitionKey>,
    /// The watches of each fetch, by the shard that gathers it and its gather.
    watching: FxHashMap<(ShardId, u64), Vec<(ReplyTo, PartitionKey)>>,
    /// Watches whose partition has more to read than before. They are served one at a time, because the answer to one may
    /// complete its fetch, which ends the others.
    woken: VecDeque<(ReplyTo, PartitionKey)>,
    watchers: fetch::idle::Watchers,
    disk: Disk<S::Chunk>,
    replays: BTreeMap<LogId, Replay>,
    /// Appends of our own that ended and whose asker was not called yet.
    appended: VecDeque<(AppendCallback, Result<(), ErrorCode>)>,
    /// Successful Produce parts. They bypass `outputs`, whose entries are three times as large.
    acknowledged: VecDeque<(ReplyTo, ProduceResult)>,
    pub(crate) appended_total: Appended,
    producers_checked_ms: u64,
    pub(crate) producer_memory: producers::memory::ProducerMemory,
    /// Of partitions that were not open here, and of topics that this shard's connections named before it knew them.
    pub(crate) early_batches: EarlyBatches,
    /// How often a coordinator was asked.
    questions: u64,
    /// The time of this turn, in monotonic milliseconds.
    pub(crate) now_ms: u64,
    /// What the last run wrote down, of partitions that are not open yet.
    pub(crate) checkpointed: HighWatermarks,
    /// What the next run should know, except for the partitions that have changed since.
    checkpoint: HighWatermarks,
    /// Partitions that were appended to in this turn. Their followers get all of it together, at its end.
    unsent: BTreeSet<PartitionKey>,
    /// Partitions whose followers here have flushed or truncated since this was last taken.
    pub(crate) progressed_followers: BTreeSet<PartitionKey>,
    /// The metadata has named another node during this run, which could lead, follow or repair these partitions.
    pub(crate) has_peers: bool,
    /// As the metadata image says.
    pub(crate) permits_expiry: bool,
    clock_jumps: crate::metadata::clock::ForwardJumps,
    /// An ISR or a replica has to be looked at.
    pub(crate) needs_review: bool,
    /// A salvage epoch has changed or a log was replaced, which is stored with the high watermarks.
    pub(crate) needs_checkpoint: bool,
    /// See [`Broker::note_crash`](crate::Broker::note_crash).
    pub(crate) has_crashed: bool,
    /// Replicas that were copied anew in this run. That is done once, so that a bad disk does not fill up with copies.
    replaced: BTreeSet<PartitionKey>,
    /// Those whose outdated log was put aside, until they are in sync. Their unfinished copies are not worth keeping.
    renewing: BTreeSet<PartitionKey>,
    /// The partitions that have a repair.
    repairing: BTreeSet<PartitionKey>,
    /// The partitions whose logs were offline when they were opened, or have been fenced.
    unusable: BTreeSet<PartitionKey>,
    /// Numbers their fetches.
    repair_fetches: u64,
    pub(crate) repairs_completed: u64,
    /// The partitions whose source check has a fetch to send, and the number of such fetches in flight.
    source_checks: VecDeque<PartitionKey>,
    source_fetches: usize,
    pending_passes: Vec<repair::peer_compaction::PendingPass>,
    /// Records that replicas here have set aside because their leaders lacked them.
    pub(crate) records_set_aside: u64,
    region: region::RegionMode,
    baselines: region::holdback::Baselines,
    /// DeleteRecords requests that wait for follower regions: the leader epoch and the offset.
    held_deletions: BTreeMap<PartitionKey, (i32, i64)>,
    /// When the other region has last answered this shard, in monotonic milliseconds.
    pub(crate) source_responded_ms: Option<u64>,
    /// Records that the other region deleted before they were replicated.
    pub(crate) region_skipped_records: u64,
    pub(crate) leader_throttle: Throttle,
    outputs: VecDeque<PartitionOutput<S::Chunk>>,
}

impl<S: Storage> Partitions<S> {
    /// No partitions over `store`.
    pub(crate) fn new(store: S, settings: Arc<BrokerSettings>) -> Self {
        Partitions {
            store,
            settings,
            by_key: PartitionTable::new(),
            by_log: FxHashMap::default(),
            adopted: BTreeMap::new(),
            parked: BTreeSet::new(),
            watching: FxHashMap::default(),
            woken: VecDeque::new(),
            watchers: fetch::idle::Watchers::default(),
            disk: Disk::new(),
            replays: BTreeMap::new(),
            appended: VecDeque::new(),
            acknowledged: VecDeque::new(),
            appended_total: Appended::default(),
            producers_checked_ms: 0,
            producer_memory: Default::default(),
            early_batches: EarlyBatches::default(),
            questions: 0,
            now_ms: 0,
            checkpointed: HighWatermarks::default(),
            checkpoint: HighWatermarks::default(),
            unsent: BTreeSet::new(),
            progressed_followers: BTreeSet::new(),
            has_peers: false,
            permits_expiry: true,
            clock_jumps: Default::default(),
            needs_review: false,
            needs_checkpoint: false,
            has_crashed: false,
            replaced: BTreeSet::new(),
            renewing: BTreeSet::new(),
            repairing: BTreeSet::new(),
            unusable: BTreeSet::new(),
            repair_fetches: 0,
            repairs_completed: 0,
            source_checks: VecDeque::new(),
            source_fetches: 0,
            pending_passes: Vec::new(),
            records_set_aside: 0,
            region: Default::default(),
            baselines: Default::default(),
            held_deletions: BTreeMap::new(),
            source_responded_ms: None,
            region_skipped_records: 0,
            leader_throttle: Throttle::default(),
            outputs: VecDeque::new(),
        }
    }

    /// The storage below.
    pub(crate) fn store(&self) -> &S {
        &self.store
    }

    /// The storage below.
    pub(crate) fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// See [`Broker::replicas`](crate::Broker::replicas).
    pub(crate) fn readings(&self, after: Option<PartitionKey>, count: usize) -> Vec<ReplicaReading> {
        let (all, suspects) = (self.by_key.iter_after(after).take(count), self.store.logs_with_read_errors());
        Vec::from_iter(all.map(|(key, partition)| ReplicaReading {
            key: *key,
            size_bytes: self.store.size_bytes(partition.log),
            start: partition.offsets.start,
            end: partition.offsets.end,
            appended: partition.appended,
            is_ailing: partition.is_offline
                || partition.health != replica::Health::Good
                || suspects.contains(&partition.log),
        }))
    }

    /// All open partitions.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.by_key.keys()
    }

    /// See [`Broker::partition_visits`](crate::Broker::partition_visits).
    pub(crate) fn visits(&self) -> u64 {
        self.by_key.visits()
    }

    /// Whether incremental state is compared with a full scan.
    pub(crate) fn is_cross_checked(&self) -> bool {
        self.by_key.is_cross_checked()
    }

    /// Whether any replica awaits repair.
    pub(crate) fn has_repairs(&self) -> bool {
        !self.repairing.is_empty()
    }

    /// Whether the only replica of some partition is fenced or offline. It keeps its leadership, so the metadata does not show that.
    pub(crate) fn has_unusable_sole_replica(&self) -> bool {
        let mut replicas = self.unusable.iter().filter_map(|key| self.by_key.get(key));
        replicas.any(|it| !it.is_replicated && it.health >= replica::Health::Fenced)
    }

    /// The open partition that has this log.
    pub(crate) fn key_of(&self, log: LogId) -> Option<PartitionKey> {
        self.by_log.get(&log).copied()
    }

    /// The epoch in which an open partition is led or followed.
    pub(crate) fn leader_epoch(&self, key: &PartitionKey) -> Option<i32> {
        self.by_key.get(key).map(|partition| partition.leader_epoch)
    }

    /// The log of a partition that would take a batch of so many bytes as it comes, now. A promise of nothing.
    pub(crate) fn log_for_direct_receive(&self, key: &PartitionKey, bytes: usize) -> Option<LogId> {
        let partition = self.by_key.get(key)?;
        let rules = &partition.rules;
        let as_it_comes =
            !rules.log_append_time && !rules.is_mirrored && rules.codec.is_none() && bytes <= rules.batch_bytes_max;
        (as_it_comes && partition.parked.is_empty() && partition.leader().is_ok()).then_some(partition.log)
    }

    /// When to look at the time again, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self, now: Now) -> u64 {
        if !self.unsent.is_empty()
            || !self.progressed_followers.is_empty()
            || self.needs_review
            || self.needs_checkpoint
            || self.store.has_repair_event()
            || self.has_unsent_pass()
        {
            return now.mono_ms;
        }
        let producers = self.producers_checked_ms + self.settings.producer_id_expiration_check_interval_ms;
        let producers = producers.min(self.producer_memory.next_deadline().max(now.mono_ms));
        let due_ms = self.replays.values().filter_map(|replay| replay.retry_at_ms).fold(producers, u64::min);
        if self.parked.is_empty() { due_ms } else { due_ms.min(now.mono_ms + PARKED_RETRY_MS) }
    }

    /// The replicas that this shard has open.
    pub(crate) fn replica_count(&self) -> usize {
        self.by_key.count()
    }

    /// Takes the questions that one gather of `shard` has for partitions here. Each is answered by [`PartitionOutput::Response`],
    /// now or later.
    pub(crate) fn handle_requests(
        &mut self,
        now: Now,
        shard: ShardId,
        gather: u64,
        parts: impl IntoIterator<Item = RoutedRequest<S::Chunk>>,
    ) {
        let mut fetches = SmallVec::<[_; 1]>::new();
        for (slot, key, ask) in parts {
            let ticket = ReplyTo { shard, request_id: gather, slot };
            match ask {
                PartitionRequest::Produce(ask) => self.produce(now, ticket, key, ask),
                PartitionRequest::WriteTxnMarker(ask, ms) => self.submit(now, key, Parked::Marker(ticket, ask, ms)),
                PartitionRequest::Fetch(ask) => fetches.push((ticket, key, ask)),
                PartitionRequest::ListOffsets(ask) => self.list_offset(ticket, key, ask),
                PartitionRequest::ListSegments { timestamp, count_max } => {
                    self.list_segments(ticket, key, timestamp, count_max)
                }
                PartitionRequest::DeleteRecords { offset } => self.delete_records(ticket, key, offset),
                PartitionRequest::DescribeProducers => self.describe_producers(ticket, key),
                PartitionRequest::AlterReplicaLogDir(to) => self.move_replica(ticket, key, to),
                PartitionRequest::OffsetForLeaderEpoch { current_epoch, epoch } => {
                    self.epoch_end(ticket, key, current_epoch, epoch)
                }
            }
        }
        self.fetch(&fetches);
    }

    fn partition(&self, key: &PartitionKey) -> Result<&Partition<S::Chunk>, ErrorCode> {
        self.by_key.get(key).ok_or(self.absent())
    }

    /// A partition that this broker can lead now; see [`Partition::check_leader`].
    fn led(&self, key: &PartitionKey, current_epoch: i32) -> Result<&Partition<S::Chunk>, ErrorCode> {
        let partition = self.partition(key)?;
        partition.check_leader(current_epoch).map(|_| partition)
    }

    /// What is said of a partition that is not open here.
    fn absent(&self) -> ErrorCode {
        if self.has_peers { ErrorCode::NotLeaderOrFollower } else { ErrorCode::UnknownTopicOrPartition }
    }

    fn tell(&mut self, ticket: ReplyTo, tell: PartitionResponse<S::Chunk>) {
        self.outputs.push_back(PartitionOutput::Response(ticket, tell));
    }

    /// False if [`Partitions::poll`] and [`Partitions::poll_acknowledged`] are sure to return `None`.
    pub(crate) fn may_have_output(&self) -> bool {
        !self.outputs.is_empty() || !self.woken.is_empty() || !self.acknowledged.is_empty()
    }

    /// What is to be done next.
    pub(crate) fn poll(&mut self) -> Option<PartitionOutput<S::Chunk>> {
        while self.outputs.is_empty() {
            let (ticket, key) = self.woken.pop_front()?;
            self.read_again(ticket, key);
        }
        self.outputs.pop_front()
    }

    /// The next append of our own that is durable or has failed.
    pub(crate) fn poll_internal_append(&mut self) -> Option<(AppendCallback, Result<(), ErrorCode>)> {
        self.appended.pop_front()
    }
}
