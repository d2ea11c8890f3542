//! The share coordinator of one shard: which partitions of `__share_group_state` it serves, which results wait for a commit, and when
//! a log is pruned. What an operation means is in `log`.

use super::limits::{ENTRIES_MEMORY_DIVISOR, ENTRIES_RESERVE_DIVISOR};
use super::log::StateLog;
use super::persister::Job;
use super::{Operation, StateResult, has_exact_epochs};
use crate::coordinator::{Append, Coordinator, LoadState};
use crate::io::{Now, Timer};
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::region::RegionRole;
use crate::metadata::{MetadataImage, SHARE_STATE_TOPIC};
use crate::partition::produce::internal::AppendCallback;
use crate::settings::BrokerSettings;
use crate::store::ReadFault;
use protocol::ErrorCode;
use protocol::batch::BatchView;
use protocol::limits::CLASSIC_STRING_BYTES_MAX;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// What the shard has to do to a partition of `__share_group_state`.
#[derive(Debug)]
pub(crate) enum Output {
    Append(Append),
    /// Delete the records below `offset`.
    Prune {
        partition: i32,
        offset: i64,
    },
}

/// A result that waits for the commit of the record with this sequence number.
#[derive(Debug)]
struct Waiter {
    sequence: u64,
    deadline_ms: u64,
    job: Job,
    result: StateResult,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pruning {
    #[default]
    Idle,
    Due,
    /// The records below `offset` go once the checkpoint that ends at `sequence` is committed.
    Checkpointing {
        sequence: u64,
        offset: i64,
    },
}

#[derive(Debug, Default)]
struct Partition {
    load: LoadState,
    log: StateLog,
    /// Records up to this sequence number are committed or abandoned.
    settled: u64,
    /// Ordered by sequence number and by deadline.
    waiters: VecDeque<Waiter>,
    pruning: Pruning,
    prune_ms: u64,
}

/// Calling order: [`ShareCoordinator::execute`] for the jobs of a turn, then [`ShareCoordinator::poll`] until it is `None`. After any
/// call, take `completed`.
#[derive(Debug)]
pub(crate) struct ShareCoordinator {
    image: Arc<MetadataImage>,
    /// This region is handing over to another.
    is_yielding: bool,
    has_exact_epochs: bool,
    partitions: BTreeMap<i32, Partition>,
    /// Partitions that may have output.
    dirty: BTreeSet<i32>,
    /// By token: the partition, and the sequence number of the last record.
    appends: FxHashMap<u64, (i32, u64)>,
    next_token: u64,
    /// No timeout or pruning is due before this.
    wake_ms: u64,
    write_timeout_ms: u64,
    prune_interval_ms: u64,
    updates_per_snapshot: u32,
    /// Holds the limit, beyond which no share partition is initialized. Each log counts its own entries.
    pub(crate) memory: Pool,
    pub(crate) completed: Vec<(Job, StateResult)>,
}

impl ShareCoordinator {
    pub(crate) fn new(settings: &Arc<BrokerSettings>, shards: u16) -> Self {
        let image = Arc::new(MetadataImage::new(Arc::clone(settings)));
        let setting = |key| image.layers().broker_parsed::<u32>(key).unwrap_or(u32::MAX);
        ShareCoordinator {
            write_timeout_ms: setting("share.coordinator.write.timeout.ms").into(),
            prune_interval_ms: setting("share.coordinator.state.topic.prune.interval.ms").into(),
            updates_per_snapshot: setting("share.coordinator.snapshot.update.records.per.snapshot"),
            memory: Pool::new(MemoryLimit::Offsets.of_shard(&settings.statics, shards) / ENTRIES_MEMORY_DIVISOR),
            image,
            is_yielding: false,
            has_exact_epochs: false,
            partitions: BTreeMap::new(),
            dirty: BTreeSet::new(),
            appends: FxHashMap::default(),
            next_token: 0,
            wake_ms: u64::MAX,
            completed: Vec::new(),
        }
    }

    /// The job appears in `completed` exactly once.
    pub(crate) fn execute(&mut self, now: Now, job: Job) {
        let checked = self.check(&job);
        if checked == Err(ErrorCode::GroupMaxSizeReached) {
            // The warning states the usage.
            let _charge = self.memory.charge(self.entries_bytes());
            self.memory.warn(now.mono_ms, MemoryLimit::Offsets, "a share partition's state was refused");
        }
        let partition = match (checked, self.partitions.get_mut(&job.home)) {
            (Ok(()), Some(partition)) => partition,
            (checked, _) => return self.completed.push((job, Err(checked.err().unwrap_or(ErrorCode::NotCoordinator)))),
        };

        let result = partition.log.execute(&job.key, &job.operation, self.has_exact_epochs, now.wall_ms);
        let sequence = partition.log.sequence();
        if sequence == partition.settled {
            return self.completed.push((job, result));
        }

        let deadline_ms = now.mono_ms + self.write_timeout_ms;
        self.wake_ms = self.wake_ms.min(deadline_ms);
        self.dirty.insert(job.home);
        partition.waiters.push_back(Waiter { sequence, deadline_ms, job, result });
    }

    fn check(&self, Job { home, key, operation, .. }: &Job) -> Result<(), ErrorCode> {
        let partition = self.partitions.get(home).ok_or(ErrorCode::NotCoordinator)?;
        partition.load.check()?;

        if key.partition.index < 0 || !(1..=CLASSIC_STRING_BYTES_MAX).contains(&key.group.len()) {
            return Err(ErrorCode::InvalidRequest);
        }
        self.image.partition(key.partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;

        // A region switchover compares start offsets, so they must not move.
        if *operation != Operation::Summarize && self.is_yielding {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }

        let max = self.memory.max();
        let is_too_much = match operation {
            Operation::Initialize { .. } => !partition.log.contains(key) && self.entries_bytes() >= max,
            Operation::Write(change) => {
                !change.batches.is_empty()
                    && self.entries_bytes() >= max + max / ENTRIES_RESERVE_DIVISOR
                    && partition.log.would_fragment(key, change)
            }
            _ => false,
        };
        if is_too_much { Err(ErrorCode::GroupMaxSizeReached) } else { Ok(()) }
    }

    fn entries_bytes(&self) -> usize {
        self.partitions.values().map(|it| it.log.entries_bytes()).sum()
    }

    /// `high_watermark` looks up a partition of `__share_group_state`.
    pub(crate) fn poll(&mut self, now: Now, high_watermark: &dyn Fn(i32) -> i64) -> Option<Output> {
        loop {
            let index = *self.dirty.first()?;
            let Some(partition) = self.partitions.get_mut(&index) else { unreachable!("unload clears `dirty`") };

            if partition.pruning == Pruning::Due || (partition.pruning == Pruning::Idle && partition.log.is_overgrown())
            {
                partition.log.checkpoint(now.wall_ms);
                partition.pruning =
                    Pruning::Checkpointing { sequence: partition.log.sequence(), offset: high_watermark(index) };
            }
            if let Some((batch, sequence)) = partition.log.poll_batch() {
                self.next_token += 1;
                self.appends.insert(self.next_token, (index, sequence));
                let then = AppendCallback::ShareState(self.next_token);
                return Some(Output::Append(Append { partition: index, batch, txn_verification: None, then }));
            }

            self.dirty.remove(&index);
            if let Pruning::Checkpointing { sequence, offset } = partition.pruning
                && sequence <= partition.settled
            {
                partition.pruning = Pruning::Idle;
                return Some(Output::Prune { partition: index, offset });
            }
        }
    }

    /// Fails all that is not committed, because later records build on earlier ones.
    fn abandon(&mut self, index: i32, error: ErrorCode) {
        let Some(partition) = self.partitions.get_mut(&index) else { return };
        partition.log.abandon_after(partition.settled);
        partition.settled = partition.log.sequence();
        partition.pruning = Pruning::Idle;

        self.appends.retain(|_, (of, _)| *of != index);
        self.completed.extend(partition.waiters.drain(..).map(|waiter| (waiter.job, Err(error))));
    }
}

impl Coordinator for ShareCoordinator {
    fn apply_image(&mut self, now: Now, old: &MetadataImage, new: &Arc<MetadataImage>) {
        self.image = Arc::clone(new);
        self.is_yielding = new.region_role() == RegionRole::Yielding;
        self.has_exact_epochs = has_exact_epochs(new);
        if new.has_same_topic_ids(old) {
            return;
        }

        let is_deleted = |id| new.topic_by_id(id).is_none() && old.topic_by_id(id).is_some();
        for (index, partition) in self.partitions.iter_mut().filter(|(_, it)| it.load == LoadState::Active) {
            partition.log.delete_topics(&is_deleted, now.wall_ms);
            self.dirty.insert(*index);
        }
    }

    fn begin_load(&mut self, partition: i32) {
        self.abandon(partition, ErrorCode::NotCoordinator);
        self.dirty.remove(&partition);
        let log = StateLog::new(self.updates_per_snapshot);
        self.partitions.insert(partition, Partition { log, ..Partition::default() });
    }

    fn replay(&mut self, partition: i32, batch: &BatchView<'_>) {
        if let Some(loading) = self.partitions.get_mut(&partition).filter(|it| it.load == LoadState::Loading)
            && let Err(error) = loading.log.replay(batch)
        {
            let offset = batch.base_offset();
            tracing::error!(
                partition,
                offset,
                error,
                "invalid record in {SHARE_STATE_TOPIC}; its share partitions are not served"
            );
            loading.load = LoadState::Failed;
        }
    }

    fn finish_load(&mut self, now: Now, partition: i32) {
        if let Some(loaded) = self.partitions.get_mut(&partition).filter(|it| it.load == LoadState::Loading) {
            loaded.load = LoadState::Active;
            loaded.prune_ms = now.mono_ms + self.prune_interval_ms;
            self.wake_ms = self.wake_ms.min(loaded.prune_ms);
        }
    }

    fn fail_load(&mut self, _: Now, partition: i32, fault: &ReadFault) {
        tracing::error!(partition, ?fault, "{SHARE_STATE_TOPIC} cannot be read; its share partitions are not served");
        self.partitions.entry(partition).and_modify(|it| it.load = LoadState::Failed);
    }

    fn unload(&mut self, _: Now, partition: i32) {
        self.abandon(partition, ErrorCode::NotCoordinator);
        self.dirty.remove(&partition);
        self.partitions.remove(&partition);
    }

    fn appended(&mut self, _: Now, token: u64, result: Result<(), ErrorCode>) {
        let Some((index, sequence)) = self.appends.remove(&token) else { return };
        if let Err(error) = result {
            tracing::debug!(partition = index, ?error, "an append to {SHARE_STATE_TOPIC} failed");
            let has_moved = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError);
            return self.abandon(
                index,
                if has_moved { ErrorCode::NotCoordinator } else { ErrorCode::CoordinatorNotAvailable },
            );
        }

        let Some(partition) = self.partitions.get_mut(&index) else { unreachable!("unload clears `appends`") };
        assert!(sequence > partition.settled, "appends commit in order");
        partition.settled = sequence;
        while let Some(waiter) = partition.waiters.pop_front_if(|waiter| waiter.sequence <= sequence) {
            self.completed.push((waiter.job, waiter.result));
        }
        if partition.pruning != Pruning::Idle {
            self.dirty.insert(index);
        }
    }

    fn next_deadline(&self) -> Option<u64> {
        if self.dirty.is_empty() { Some(self.wake_ms).filter(|ms| *ms < u64::MAX) } else { Some(0) }
    }

    fn handle_timers(&mut self, now: Now) {
        if now.mono_ms < self.wake_ms {
            return;
        }

        let mut timer = Timer::new(now);
        for (index, partition) in self.partitions.iter_mut().filter(|(_, it)| it.load == LoadState::Active) {
            while let Some(waiter) = partition.waiters.pop_front_if(|waiter| timer.is_due(waiter.deadline_ms)) {
                self.completed.push((waiter.job, Err(ErrorCode::CoordinatorNotAvailable)));
            }

            if timer.is_due(partition.prune_ms) {
                partition.prune_ms = timer.after(self.prune_interval_ms);
                // A topic may have been deleted while no coordinator had this partition loaded.
                partition.log.delete_topics(&|id| self.image.topic_by_id(id).is_none(), now.wall_ms);
                if partition.log.has_grown() && partition.pruning == Pruning::Idle {
                    partition.pruning = Pruning::Due;
                }
                self.dirty.insert(*index);
            }
        }
        self.wake_ms = timer.wake_ms;
    }
}
