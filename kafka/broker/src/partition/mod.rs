//! The partition replicas of one shard: the counterpart of Kafka's `ReplicaManager` and `Partition`.
//!
//! This is a state machine without I/O. Requests, metadata changes and storage events go in; responses and disk reads come out.
//! `serve` splits Kafka requests by partition, and assembles the responses.
//!
//! | Module | Job |
//! |---|---|
//! | `request` | The per-partition requests and responses |
//! | `replica` | The state of one replica: log offsets, role and health (`ReplicaStatus`), purgatory, and where an offset is |
//! | `table` | The open replicas, with change tracking |
//! | [`lifecycle`] | Opening, configuring and removing replicas; storage events |
//! | `produce` | Validating and appending batches, and acknowledging them |
//! | `fetch` | Reading from memory or disk, and delayed fetches |
//! | `list_offsets`, `delete_records` | ListOffsets, OffsetForLeaderEpoch and DeleteRecords |
//! | `legacy` | Conversions for old clients and old batches |
//! | [`replay`] | Loading an internal topic for its coordinator |
//! | [`producers`] | Idempotent producers, transactions, and their snapshots |
//! | `replication` | Leader and follower: high watermark, ISR changes, truncation |
//! | `features`, `replicas` | How the modules above, the *core*, meet the features below, which are machines of their own |
//! | `repair` | Restoring a damaged log from other replicas, or from the bucket |
//! | `region` | Replication from another region |
//! | `remote` | Tiered storage |
//! | `backup` | Feeding the backup stream |
//!
//! Terms that Kafka does not have:
//!
//! | Term | Meaning |
//! |---|---|
//! | durable | Stored on this replica as the topic's `durability` requires: fsynced by default, otherwise only written. *Committed* is below the high watermark |
//! | unwritable | A log that accepts no appends after an I/O error or corruption. Its durable records are still read |
//! | replica check | The periodic pass that shrinks and expands ISRs, like Kafka's `isr-expiration` task, and reports to the controller |
//! | turn | One iteration of the shard's event loop |
//! | bucket | The object store of tiered storage: Kafka's remote storage |
//! | set aside | Moved to a `-stray` directory instead of being deleted |
//! | salvage | Giving up the unreadable batches of a log that has won an unclean election (`repair/salvage.rs`) |
//! | data loss epoch | The leader epoch in which a log was last salvaged |
//! | observer | A leader in a follower region, which itself fetches from the other region (`region/observer.rs`) |
//! | generation | The high bits of a leader epoch. They keep the epochs of two regions apart (`metadata/region.rs`) |
//! | rollback marker | Also *failover abort* or *revocation*: a region failover's abort marker, even for a committed transaction (`region/rollback_marker.rs`) |
//!
//! `marks::injected_bug!` is false in a normal build. The simulator enables it, to check that it finds that bug.

pub(crate) mod request;

mod features;
mod replica;
mod replicas;
mod table;

mod audit;
mod backup;
mod delete_records;
pub(crate) mod fetch;
pub(crate) mod legacy;
pub mod lifecycle;
pub(crate) mod list_offsets;
pub(crate) mod produce;
pub mod producers;
mod region;
pub(crate) mod remote;
pub(crate) mod repair;
pub mod replay;
pub(crate) mod replication;
mod stats;
mod timestamp_scan;

#[doc(hidden)]
pub use crate::compat::partition::in_partition::*;
pub use crate::io::PartitionKey;
pub(crate) use produce::overtaking_error;
pub use producers::{kafka_snapshot, snapshot, transactions};
pub(crate) use replica::relayed::RelayedBatch;
pub use stats::ReplicaState;

use crate::io::{Now, Offset, ShardId};
use crate::limits::BLOCKED_APPEND_RETRY_MS;
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::throttle::Throttle;
use crate::settings::BrokerSettings;
use crate::store::{LogId, ReadFault, ReadRange, Storage};
use features::Features;
use fetch::delayed::DelayedFetches;
use fetch::disk::DiskReads;
use fetch::idle::IdleSessions;
use lifecycle::recovery::RecoveredState;
use produce::AppendQueues;
use produce::early_batches::EarlyBatches;
use produce::schema_feed::SchemaFeed;
use producers::expiration::ProducerExpiration;
use producers::memory::ProducerMemory;
use protocol::{ErrorCode, Uuid};
use remote::BucketLink;
use replay::{ReplayOf, Replays};
use replica::Partition;
use replica::purgatory::QueuedAppend;
use replicas::FollowUp;
use request::{PartitionRequest, PartitionResponse, ReplyTo, RoutedRequest, VerificationRequest};
use smallvec::SmallVec;
use stats::PartitionCounters;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use table::PartitionTable;

/// Kafka's topic id and partition of `__cluster_metadata`. The metadata image does not list it.
pub const METADATA_LOG: PartitionKey =
    PartitionKey { topic: Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]), index: 0 };

/// An action for the caller of [`Partitions::poll`].
#[derive(Debug)]
pub(crate) enum PartitionOutput<C> {
    /// Deliver this response. A delayed fetch may get several, of which the last one counts.
    Response(ReplyTo, PartitionResponse<C>),
    /// Read batches that are not in memory, then call [`Partitions::handle_disk_read`]. See
    /// [`Effect::ReadDisk`](crate::internal::Effect::ReadDisk).
    ReadDisk { ticket: u64, log: LogId, range: ReadRange, may_be_empty: bool },
    /// Find a batch by timestamp, then call [`Partitions::handle_timestamp_lookup`]. See
    /// [`Effect::FindTimestamp`](crate::internal::Effect::FindTimestamp).
    FindTimestamp { ticket: u64, log: LogId, timestamp: i64 },
    /// Send this to the transaction coordinator, then call [`Partitions::handle_verification`].
    VerifyTransaction(VerificationRequest),
    /// The next complete batches of an internal topic's partition, for the coordinator that is loading it.
    Replay(ReplayOf, C),
    /// The coordinator has received its whole log, or the log cannot be read.
    ReplayDone(ReplayOf, Result<(), ReadFault>),
}

/// The partition replicas of one shard.
///
/// Calling order:
/// 1. [`Partitions::add_recovered_log`] for each log that recovery found.
/// 2. [`Partitions::open`], [`Partitions::apply_partition_state`] and [`Partitions::apply_removal`] as the metadata changes.
/// 3. Inputs for open partitions: [`Partitions::handle_requests`], [`Partitions::append_internal`],
///    [`Partitions::handle_fetch_response`] and [`Partitions::handle_storage_event`].
/// 4. After each input, [`Partitions::poll_internal_append`], [`Partitions::poll_acknowledged`] and [`Partitions::poll`] until they
///    return `None`.
/// 5. The next turn must come by [`Partitions::next_deadline`].
#[derive(Debug)]
pub(crate) struct Partitions<S: Storage> {
    store: S,
    settings: Arc<BrokerSettings>,
    table: PartitionTable<S::Chunk>,
    outputs: VecDeque<PartitionOutput<S::Chunk>>,
    pub(crate) counters: PartitionCounters,

    // Set by `serve`.
    /// The time of the current turn, in monotonic milliseconds.
    pub(crate) now_ms: u64,
    /// The metadata has listed another broker since this process started, so partitions may be replicated and repaired.
    pub(crate) has_peers: bool,
    /// The metadata allows time-based retention and producer expiration.
    pub(crate) permits_expiry: bool,

    // Startup.
    recovered: RecoveredState,

    // Produce.
    appends: AppendQueues,
    pub(crate) early_batches: EarlyBatches,
    pub(crate) schema_feed: Arc<SchemaFeed>,
    pub(crate) producer_memory: ProducerMemory,
    producer_expiration: ProducerExpiration,

    // Reads.
    delayed_fetches: DelayedFetches,
    idle_sessions: IdleSessions,
    disk_reads: DiskReads<S::Chunk>,
    replays: Replays,

    // Replication.
    /// The leader replicas that had appends in this turn. While there are any, [`Partitions::next_deadline`] is due, so
    /// the turn ends with a tick that calls [`Partitions::wake_followers`]. The followers thus get all those appends
    /// together.
    followers_to_wake: BTreeSet<PartitionKey>,
    /// This shard's follower replicas whose offsets or health have changed, so that their next fetches or
    /// acknowledgements are due. The next tick passes this set to `Fetchers::drive`.
    pub(crate) changed_followers: BTreeSet<PartitionKey>,
    /// An ISR or a replica has changed, so the periodic replica check (`cluster/replica_check.rs`) should run now.
    pub(crate) needs_replica_check: bool,
    /// A data loss epoch has changed or a log was replaced, so the high watermark checkpoint should be written now.
    pub(crate) needs_checkpoint: bool,
    /// The last checkpoint that was built. Only the partitions that have changed since are updated.
    checkpoint: HighWatermarks,
    /// `leader.replication.throttled.rate`.
    pub(crate) leader_throttle: Throttle,

    // Features.
    features: Features<S::Chunk>,
    pub(crate) bucket: BucketLink,
    /// Empty, except while a feature or a command runs.
    follow_ups: Vec<FollowUp>,
}

impl<S: Storage> Partitions<S> {
    pub(crate) fn new(store: S, settings: Arc<BrokerSettings>) -> Self {
        Partitions {
            store,
            settings,
            table: PartitionTable::new(),
            outputs: VecDeque::new(),
            counters: PartitionCounters::default(),
            now_ms: 0,
            has_peers: false,
            permits_expiry: true,
            recovered: RecoveredState::default(),
            appends: AppendQueues::default(),
            early_batches: EarlyBatches::default(),
            schema_feed: Arc::default(),
            producer_memory: ProducerMemory::default(),
            producer_expiration: ProducerExpiration::default(),
            delayed_fetches: DelayedFetches::default(),
            idle_sessions: IdleSessions::default(),
            disk_reads: DiskReads::new(),
            replays: Replays::default(),
            followers_to_wake: BTreeSet::new(),
            changed_followers: BTreeSet::new(),
            needs_replica_check: false,
            needs_checkpoint: false,
            checkpoint: HighWatermarks::default(),
            leader_throttle: Throttle::default(),
            features: Features::new(),
            bucket: BucketLink::default(),
            follow_ups: Vec::new(),
        }
    }

    /// Handles the parts of one pending request of `shard` whose partitions belong to this shard. Each part gets a response, now or
    /// later.
    pub(crate) fn handle_requests(
        &mut self,
        now: Now,
        shard: ShardId,
        request_id: u64,
        parts: impl IntoIterator<Item = RoutedRequest<S::Chunk>>,
    ) {
        // The partitions of a Fetch share its byte limits, so they are read together.
        let mut fetches = SmallVec::<_, 1>::new();
        for (slot, key, request) in parts {
            let reply_to = ReplyTo { shard, request_id, slot };
            match request {
                PartitionRequest::Produce(params) => self.produce(now, reply_to, key, params),
                PartitionRequest::WriteTxnMarker(params, prepared_ms) => {
                    self.submit_append(now, key, QueuedAppend::TxnMarker(reply_to, params, prepared_ms));
                }
                PartitionRequest::Fetch(params) => fetches.push((reply_to, key, params)),
                PartitionRequest::Acknowledge(params) => self.record_acknowledgement(key, &params),
                PartitionRequest::ListOffsets(params) => self.list_offsets(reply_to, key, &params),
                PartitionRequest::ListSegments { timestamp, count_max } => {
                    self.list_segments(reply_to, key, timestamp, count_max);
                }
                PartitionRequest::DeleteRecords { offset } => self.delete_records(reply_to, key, offset),
                PartitionRequest::OffsetForLeaderEpoch { current_epoch, epoch } => {
                    self.offset_for_leader_epoch(reply_to, key, current_epoch, epoch);
                }
                PartitionRequest::DescribeProducers => self.describe_producers(reply_to, key),
                PartitionRequest::AlterReplicaLogDir(dir) => self.alter_replica_log_dir(reply_to, key, dir),
            }
        }
        self.fetch(&fetches);
    }

    /// False if [`Partitions::poll`] and [`Partitions::poll_acknowledged`] are sure to return `None`.
    pub(crate) fn may_have_output(&self) -> bool {
        !self.outputs.is_empty() || self.delayed_fetches.has_woken() || self.appends.has_acknowledged()
    }

    /// The next action for the caller.
    pub(crate) fn poll(&mut self) -> Option<PartitionOutput<S::Chunk>> {
        // Woken fetches are read one at a time, because one response may complete its request and so cancel the others.
        while self.outputs.is_empty() {
            let (reply_to, key) = self.delayed_fetches.pop_woken()?;
            self.retry_delayed_fetch(reply_to, key);
        }
        self.outputs.pop_front()
    }

    /// When the next turn is due, in monotonic milliseconds.
    pub(crate) fn next_deadline(&self, now: Now) -> u64 {
        if !self.followers_to_wake.is_empty()
            || !self.changed_followers.is_empty()
            || self.needs_replica_check
            || self.needs_checkpoint
            || self.store.has_repair_event()
            || self.features.repairs().has_work()
        {
            return now.mono_ms;
        }

        let expiration_ms = self.producer_expiration.next_check_ms(&self.settings);
        let eviction_ms = self.producer_memory.next_deadline().max(now.mono_ms);
        let due_ms = self.replays.retry_times().fold(expiration_ms.min(eviction_ms), u64::min);
        let due_ms = due_ms.min(self.features.next_remote_deadline(&self.bucket, &self.table, now));
        if self.appends.has_blocked() { due_ms.min(now.mono_ms + BLOCKED_APPEND_RETRY_MS) } else { due_ms }
    }

    pub(crate) fn store(&self) -> &S {
        &self.store
    }

    pub(crate) fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// The open partitions, in order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.table.keys()
    }

    /// The number of open partitions.
    pub(crate) fn replica_count(&self) -> usize {
        self.table.count()
    }

    pub(crate) fn is_open(&self, key: &PartitionKey) -> bool {
        self.table.get(key).is_some()
    }

    /// The open partition that has this log.
    pub(crate) fn key_of(&self, log: LogId) -> Option<PartitionKey> {
        self.table.key_of(log)
    }

    /// Whether the metadata has made this broker the partition's leader.
    pub(crate) fn leads(&self, key: &PartitionKey) -> bool {
        self.table.get(key).is_some_and(|partition| partition.status.is_leader())
    }

    pub(crate) fn leader_epoch(&self, key: &PartitionKey) -> Option<i32> {
        self.table.get(key).map(|partition| partition.metadata.leader_epoch().0)
    }

    pub(crate) fn log_end(&self, key: &PartitionKey) -> Option<Offset> {
        self.table.get(key).map(|partition| partition.offsets.log_end())
    }

    /// The high watermark; 0 for a partition that is not open.
    pub(crate) fn high_watermark(&self, key: &PartitionKey) -> i64 {
        self.table.get(key).map_or(0, |partition| partition.offsets.high_watermark().0)
    }

    /// Whether incremental state is compared with a full scan, as it is in debug builds with few partitions.
    pub(crate) fn is_cross_checked(&self) -> bool {
        self.table.is_cross_checked()
    }

    fn partition(&self, key: &PartitionKey) -> Result<&Partition<S::Chunk>, ErrorCode> {
        self.table.get(key).ok_or(self.not_open_error())
    }

    /// The partition, if it passes [`Partition::check_leader`].
    fn led_partition(&self, key: &PartitionKey, current_epoch: i32) -> Result<&Partition<S::Chunk>, ErrorCode> {
        let partition = self.partition(key)?;
        partition.check_leader(current_epoch).map(|_| partition)
    }

    /// The error for a partition that is not open on this shard.
    fn not_open_error(&self) -> ErrorCode {
        not_open_error(self.has_peers)
    }

    fn respond(&mut self, reply_to: ReplyTo, response: PartitionResponse<S::Chunk>) {
        self.outputs.push_back(PartitionOutput::Response(reply_to, response));
    }
}

fn not_open_error(has_peers: bool) -> ErrorCode {
    if has_peers { ErrorCode::NotLeaderOrFollower } else { ErrorCode::UnknownTopicOrPartition }
}
