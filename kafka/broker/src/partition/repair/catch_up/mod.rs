//! A leader that was elected uncleanly first copies the committed records that only the bucket has, as a follower would from
//! its leader. So does an empty one whose remote state file shows that it has lost records, and an only replica whose repair
//! has ended at a checkpoint, which may be older than the backup.
//!
//! ```text
//!                 the bucket continues the log              durable
//! Comparing ------------------------------------> Copying ----------> the leader serves
//!   ^   | truncates a tail that was never committed
//!   +---+
//! ```
//!
//! Meanwhile it serves no client and no follower, and uploads nothing. It also stays RECOVERING in the metadata, so the catch-up
//! continues after a crash. Batches keep their offsets and leader epochs, so other replicas find the same divergence as with the
//! lost leader. A tiered log does not copy its extents, but restarts at their end.
//!
//! A directory that is lost with a crash, within 5 s of its first record, looks like a partition that was never
//! written. It accepts producers at once, and only `restore --at` has the old records.

mod compare;
mod failures;

use super::Repairs;
use super::bucket::Reader;
use crate::io::{LeaderEpoch, Offset, Timer};
use crate::limits::REPAIRS_AT_ONCE;
use crate::metadata::PartitionImage;
use crate::metadata::image::RECOVERING;
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::partition::replica::purgatory::Waiter;
use crate::partition::replica::status::Health;
use crate::partition::replicas::{Change, FollowUp};
use crate::partition::replication::follower::may_have_missed_deletion;
use crate::store::{AppendError, FollowerAppendError, Storage};
use compare::{BucketLog, OwnLog, Scan, Verdict, compare};
use failures::{Failures, Stage};
use protocol::batch::{BatchView, ProducerBatch, iter_batches};
use std::collections::BTreeMap;
use tiering::replica::BucketReplica;
use tiering::restore::BackupRead;

const RETRY_MS: u64 = 500;
/// How often a catch-up looks at storage while it waits for it.
const STORAGE_POLL_MS: u64 = 10;

/// One shard's catch-ups.
pub(super) type CatchUps = BTreeMap<PartitionKey, CatchUp>;

#[derive(Debug)]
pub(super) struct CatchUp {
    phase: Phase,
    /// Why it began, for the log.
    cause: &'static str,
    /// The log end offset at the election.
    elected_end: Offset,
    /// The log start offset to apply in the end, once the bucket's log is known to continue this one.
    log_start: Option<Offset>,
    failures: Failures,
    /// The durable offset at the last step.
    durable: Offset,
    retry_ms: u64,
}

#[derive(Debug)]
enum Phase {
    /// `None` before the first read.
    Comparing(Option<Scan>),
    Copying(Transfer),
}

#[derive(Debug)]
struct Transfer {
    /// The offset at which the bucket's readable records end, as far as that is known.
    end: Offset,
    /// Why that is not the end of the bucket's log.
    problem: Option<String>,
    /// Downloaded batches that storage has not accepted yet.
    pending: Vec<u8>,
    /// The log end offset after the last append. A full disk can lower it.
    appended_end: Option<Offset>,
    /// A restart at the tiered end was requested, and its result has not been seen.
    awaits_restart: bool,
    /// All local records are from this transfer, so no compaction gap can affect them.
    is_fresh: bool,
}

/// What a catch-up needs next.
#[derive(Debug)]
enum Step {
    Continue,
    AwaitBucket(Stage),
    AwaitStorage,
    /// The bucket may have compacted away a tombstone or a marker that the log needs.
    Outdated,
    /// A search or a read has failed.
    BucketFailed(String),
    /// It has ended. The text says why the bucket has further records that the log does not get.
    End(Option<String>),
}

impl<S: Storage> Repairs<'_, S> {
    /// Begins a catch-up if the replica has just been elected uncleanly or without its records, and ends that of an earlier leader epoch.
    pub(super) fn update_catch_up(&mut self, key: PartitionKey, state: &PartitionImage) {
        if !self.bucket.has_replica(key) && !self.state.catch_ups.contains_key(&key) {
            return;
        }
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if !partition.status.is_leader() {
            partition.repair.pending_log_start = None;
        }

        let epoch = Some(LeaderEpoch(state.leader_epoch));
        let is_unclean = state.leader_recovery_state == RECOVERING;
        let begins = (is_unclean || partition.has_lost_uploaded_records())
            && partition.status.is_leader()
            && partition.repair.catch_up_epoch != epoch
            && partition.has_bucket_replica()
            && !partition.region.is_read_only();
        if begins || !partition.status.is_catching_up() {
            self.forget_catch_up(key);
        }
        if begins {
            self.begin_catch_up(key, if is_unclean { "was elected uncleanly" } else { "was found empty" });
        }
    }

    /// The replica must be the leader. `cause` is for the log.
    pub(super) fn begin_catch_up(&mut self, key: PartitionKey, cause: &'static str) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        partition.repair.catch_up_epoch = Some(partition.metadata.leader_epoch());
        partition.repair.pending_log_start = None;
        partition.status.begin_catch_up();
        let catch_up = CatchUp {
            phase: Phase::Comparing(None),
            cause,
            elected_end: partition.offsets.log_end(),
            log_start: None,
            failures: Failures::default(),
            durable: partition.offsets.durable(),
            retry_ms: 0,
        };
        self.state.catch_ups.insert(key, catch_up);
        self.state.bucket.has_news = true;
    }

    pub(super) fn forget_catch_up(&mut self, key: PartitionKey) {
        self.state.catch_ups.remove(&key);
        self.state.bucket.forget(key, Reader::CatchUp);
    }

    /// Advances each catch-up as far as it can go now.
    pub(super) fn drive_catch_ups(&mut self, wall_ms: i64, timer: &mut Timer) {
        let mut catch_ups = std::mem::take(&mut self.state.catch_ups);
        let mut downloads = catch_ups.iter().filter(|(key, it)| self.has_download(**key, it)).count();
        catch_ups.retain(|&key, catch_up| {
            if !self.replicas.table.get(&key).is_some_and(|partition| partition.status.is_catching_up()) {
                // It has stepped down.
                self.state.bucket.forget(key, Reader::CatchUp);
                return false;
            } else if !timer.is_due(catch_up.retry_ms) {
                return true;
            }
            downloads -= usize::from(self.has_download(key, catch_up));
            let downloads_left = REPAIRS_AT_ONCE.saturating_sub(downloads);
            if let Step::End(problem) = self.drive_catch_up(key, catch_up, downloads_left, wall_ms, timer) {
                self.finish_catch_up(key, catch_up, problem);
                return false;
            }
            downloads += usize::from(self.has_download(key, catch_up));
            true
        });
        self.state.catch_ups = catch_ups;
    }

    fn has_download(&self, key: PartitionKey, catch_up: &CatchUp) -> bool {
        self.state.bucket.is_reading(key, Reader::CatchUp)
            || matches!(&catch_up.phase, Phase::Copying(copy) if !copy.pending.is_empty())
    }

    /// `downloads_left` is the number of downloads that the shard may still start.
    fn drive_catch_up(
        &mut self,
        key: PartitionKey,
        catch_up: &mut CatchUp,
        downloads_left: usize,
        wall_ms: i64,
        timer: &mut Timer,
    ) -> Step {
        let durable = self.replicas.table[&key].offsets.durable();
        if std::mem::replace(&mut catch_up.durable, durable) != durable {
            catch_up.failures.handle_success(Stage::Log);
        }

        let (stage, failure) = loop {
            match self.step_catch_up(key, catch_up, downloads_left, wall_ms) {
                Ok(Step::Continue) => {}
                Ok(Step::AwaitStorage) => {
                    timer.after(STORAGE_POLL_MS);
                    return Step::AwaitStorage;
                }
                Ok(Step::AwaitBucket(stage)) => {
                    if timer.is_due(catch_up.failures.handle_wait(stage, timer.now_ms)) {
                        return Step::End(Some("the bucket has not responded in time".to_owned()));
                    } else if stage == Stage::Log {
                        // The response goes to tiering.
                        timer.after(STORAGE_POLL_MS);
                    }
                    return Step::AwaitBucket(stage);
                }
                Ok(step @ (Step::End(_) | Step::Outdated)) => return step,
                Ok(Step::BucketFailed(failure)) => break (catch_up.failures.bucket_stage(), failure),
                Err(failure) => break (Stage::Log, failure),
            }
        };

        if catch_up.failures.handle_failure(stage, timer.now_ms) {
            return Step::End(Some(failure));
        }
        catch_up.retry_ms = timer.after(RETRY_MS);
        Step::AwaitBucket(stage)
    }

    /// An error is a failure to change the log, and is retried.
    fn step_catch_up(
        &mut self,
        key: PartitionKey,
        catch_up: &mut CatchUp,
        downloads_left: usize,
        wall_ms: i64,
    ) -> Result<Step, String> {
        let partition = &self.replicas.table[&key];
        if partition.status.health() >= Health::Unwritable {
            // A replicated log is salvaged, or else resigns.
            let may_recover = partition.metadata.is_replicated() || partition.is_repairing();
            return Ok(if may_recover {
                Step::AwaitStorage
            } else {
                Step::End(Some("its log is unwritable".to_owned()))
            });
        } else if partition.status.is_truncating() || partition.is_restarting_at_tiered_offset() {
            return Ok(Step::AwaitStorage);
        }

        let replica = match self.state.bucket.poll_replica(key, Reader::CatchUp) {
            Ok(Some(replica)) => replica,
            Ok(None) => return Ok(Step::AwaitBucket(Stage::Search)),
            Err(failure) => {
                self.state.bucket.retry(key, Reader::CatchUp);
                return Ok(Step::BucketFailed(failure));
            }
        };
        catch_up.failures.handle_success(Stage::Search);
        if downloads_left == 0 && !self.has_download(key, catch_up) {
            return Ok(Step::AwaitStorage);
        }
        match &mut catch_up.phase {
            Phase::Comparing(scan) => {
                let scan = *scan;
                self.compare_with_bucket(key, catch_up, &replica, scan)
            }
            Phase::Copying(copy) => {
                match self.copy_from_bucket(key, copy, &mut catch_up.failures, &replica, wall_ms)? {
                    Step::Outdated => self.recopy_from_bucket(key, catch_up, &replica),
                    step => Ok(step),
                }
            }
        }
    }

    /// Replaces an outdated log, as a follower would, unless that would lose records.
    fn recopy_from_bucket(
        &mut self,
        key: PartitionKey,
        catch_up: &mut CatchUp,
        replica: &BucketReplica,
    ) -> Result<Step, String> {
        let offsets = self.replicas.table[&key].offsets;
        if replica.log.plan.missing.iter().any(|gap| gap.start < offsets.log_end().0) {
            return Ok(Step::End(Some(
                "they may lack tombstones or markers, and some older ones are missing".to_owned(),
            )));
        }
        self.replicas.recopy_leader(key, offsets.log_start().max(Offset(replica.offsets().start)))?;
        catch_up.phase = Phase::Comparing(None);
        Ok(Step::Continue)
    }

    fn compare_with_bucket(
        &mut self,
        key: PartitionKey,
        catch_up: &mut CatchUp,
        replica: &BucketReplica,
        scan: Option<Scan>,
    ) -> Result<Step, String> {
        let partition = &self.replicas.table[&key];
        let (own, offsets) = (partition.own_log(self.replicas.store), replica.offsets());
        let is_tier_ahead = partition.is_behind_tier(replica);
        let bucket = BucketLog {
            epoch_before_own_end: replica.log.epoch_at(own.offsets.end - 1),
            last_epoch: replica.last_epoch,
            offsets,
        };
        let Some(scan) = scan.or_else(|| Scan::first(&own, &bucket)) else { return Ok(Step::End(None)) };

        let Some(result) = self.poll_bucket_read((key, Reader::CatchUp), scan.from, None) else {
            return Ok(Step::AwaitBucket(Stage::Read));
        };
        catch_up.failures.handle_success(Stage::Read);
        let batches = match result.read {
            BackupRead::Batches(batches) => batches,
            BackupRead::End => Vec::new(),
            BackupRead::Lost { problem, .. } => return Ok(Step::End(Some(problem))),
        };
        let batches =
            iter_batches(&batches).flatten().map(|it| (it.base_offset()..it.next_offset(), it.leader_epoch()));

        let copy = Transfer {
            end: Offset(bucket.offsets.end),
            problem: None,
            pending: Vec::new(),
            appended_end: None,
            awaits_restart: false,
            is_fresh: false,
        };
        catch_up.phase = match compare(&own, &bucket, scan, batches) {
            Verdict::Keep => return Ok(Step::End(None)),
            Verdict::Diverged => {
                return Ok(Step::End(Some("the records there belong to another leader's log".to_owned())));
            }
            Verdict::Scan(next) => Phase::Comparing(Some(next)),
            Verdict::TruncateTo(offset) => {
                self.replicas.truncate_leader(key, Offset(offset))?;
                catch_up.elected_end = Offset(offset);
                Phase::Comparing(None)
            }
            Verdict::RestartAt(offset) if !is_tier_ahead => {
                self.replicas.restart_leader(key, Offset(offset))?;
                Phase::Copying(copy)
            }
            Verdict::Continues | Verdict::RestartAt(_) => Phase::Copying(copy),
        };
        if matches!(catch_up.phase, Phase::Copying(_)) {
            catch_up.log_start = Some(Offset(bucket.offsets.start.max(own.offsets.start)));
        }
        Ok(Step::Continue)
    }

    fn copy_from_bucket(
        &mut self,
        key: PartitionKey,
        copy: &mut Transfer,
        failures: &mut Failures,
        replica: &BucketReplica,
        wall_ms: i64,
    ) -> Result<Step, String> {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return Ok(Step::End(None)) };
        let log_end = partition.offsets.log_end();
        if copy.appended_end.take_if(|end| *end != log_end).is_some() {
            copy.pending.clear();
            return Err("storage has dropped the copied records. Is the disk full?".to_owned());
        }

        if partition.is_behind_tier(replica) {
            let tiered_end = Offset(replica.log.plan.extents.end);
            if !partition.is_searching_restart_point() {
                if std::mem::take(&mut copy.awaits_restart) {
                    return Err(format!("its log cannot restart at the tiered end, offset {tiered_end}"));
                }
                copy.awaits_restart = true;
                self.replicas.follow_up(FollowUp::Report(key, Change::LeaderStartsAt(tiered_end)));
            }
            return Ok(Step::AwaitBucket(Stage::Log));
        } else if !copy.pending.is_empty() {
            return partition.append_from_bucket(self.replicas.store, copy, wall_ms);
        } else if log_end >= copy.end {
            let is_durable = partition.offsets.durable() == log_end;
            return Ok(if is_durable { Step::End(copy.problem.take()) } else { Step::AwaitStorage });
        }

        let Some(result) = self.poll_bucket_read((key, Reader::CatchUp), log_end.0, None) else {
            return Ok(Step::AwaitBucket(Stage::Read));
        };
        failures.handle_success(Stage::Read);
        match result.read {
            BackupRead::Batches(batches) => (copy.pending, copy.appended_end) = (batches, Some(log_end)),
            BackupRead::End => copy.end = log_end,
            // Later records are left out too, because the lost ones may have the markers of transactions.
            BackupRead::Lost { problem, .. } => (copy.end, copy.problem) = (log_end, Some(problem)),
        }
        Ok(Step::Continue)
    }

    fn finish_catch_up(&mut self, key: PartitionKey, catch_up: &CatchUp, problem: Option<String>) {
        self.state.bucket.forget(key, Reader::CatchUp);
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let (name, index, log_end) = (&partition.name, key.index, partition.offsets.log_end());
        let cause = catch_up.cause;
        if log_end > catch_up.elected_end {
            marks::reached!("repair: an unclean leader continued from the bucket");
            tracing::warn!(
                "{name}-{index} {cause} with its log up to offset {}, and continues from the bucket up to offset \
                 {log_end}",
                catch_up.elected_end
            );
        }
        if let Some(problem) = problem {
            tracing::error!(
                "{name}-{index} {cause}, and continues at offset {log_end} without the later records that the \
                 bucket may have: {problem}. With a backup, `ringlog restore --topic {name} --as NAME --at TIME` copies them"
            );
        }

        partition.status.finish_catch_up(log_end, self.replicas.now_ms);
        let log_start = catch_up.log_start.map(|offset| offset.min(log_end));
        partition.repair.pending_log_start = log_start.filter(|offset| *offset > partition.offsets.log_start());
        for owner in partition.purgatory.take_replays() {
            self.replicas.follow_up(FollowUp::Complete(key, Waiter::Replay(owner)));
        }
        self.replicas.maybe_advance_high_watermark(key);
        if let Some(log_start) = self.replicas.table.get_mut(&key).and_then(Partition::poll_pending_log_start) {
            self.replicas.advance_log_start(key, log_start.0);
        }
        // The next ISR proposal reports the leader as recovered.
        self.replicas.request_replica_check();
    }
}

impl<C> Partition<C> {
    /// The bucket's log start offset, as far as the high watermark allows it now. Under min ISR that takes until a follower joins.
    #[inline]
    pub(in crate::partition) fn poll_pending_log_start(&mut self) -> Option<Offset> {
        let log_start = self.repair.pending_log_start?.min(self.offsets.high_watermark());
        self.repair.pending_log_start.take_if(|pending| *pending == log_start);
        Some(log_start)
    }

    fn own_log(&self, store: &impl Storage) -> OwnLog {
        let offsets = &self.offsets;
        let first_dirty = Offset(store.first_dirty_offset(self.log));
        OwnLog {
            offsets: offsets.log_start().0..offsets.log_end().0,
            fixed_end: offsets.high_watermark().max(offsets.local_start()).max(first_dirty).0,
            epochs: self.leader_epochs(store),
        }
    }

    /// Whether the log is empty, although its stored summary has later records. Without such evidence a producer never waits for
    /// the bucket.
    fn has_lost_uploaded_records(&self) -> bool {
        // The offsets of an unwritable log show nothing, and it accepts no producer.
        let summary = self.tiered().filter(|_| self.status.health() < Health::Unwritable).and_then(|it| it.summary());
        self.offsets.is_empty() && summary.is_some_and(|it| it.offsets.end > self.offsets.log_end().0)
    }

    /// Whether the log is tiered, and its next records are in extents.
    fn is_behind_tier(&self, replica: &BucketReplica) -> bool {
        let extents = &replica.log.plan.extents;
        self.tiered().is_some() && !extents.is_empty() && self.offsets.log_end().0 < extents.end
    }

    /// Appends pending batches until storage is busy.
    fn append_from_bucket<S: Storage<Chunk = C>>(
        &mut self,
        store: &mut S,
        copy: &mut Transfer,
        wall_ms: i64,
    ) -> Result<Step, String> {
        copy.is_fresh |= self.offsets.is_locally_empty();
        let pending = std::mem::take(&mut copy.pending);
        let mut rest = &pending[..];
        while !rest.is_empty() {
            let (batch, after) = BatchView::parse(rest).map_err(|error| error.to_string())?;
            if LeaderEpoch(batch.leader_epoch()) > self.metadata.leader_epoch() {
                copy.end = self.offsets.log_end();
                copy.problem = Some("they are from a later leader epoch than the metadata".to_owned());
                return Ok(Step::Continue);
            } else if !copy.is_fresh && may_have_missed_deletion(store, self, &batch, wall_ms) {
                return Ok(Step::Outdated);
            }
            match store.append_as_follower(self.log, &batch) {
                Ok(()) => self.offsets.advance_log_end(Offset(batch.next_offset())),
                Err(FollowerAppendError::Refused(AppendError::Busy)) => {
                    copy.pending = rest.to_vec();
                    return Ok(Step::AwaitStorage);
                }
                Err(error) => return Err(error.to_string()),
            }

            if let Some(producer_batch) = ProducerBatch::of(&batch) {
                self.producers.record_catch_up_end(batch.next_offset());
                self.apply_producer_batch(&producer_batch, batch.size_bytes(), wall_ms);
            }
            (rest, copy.appended_end) = (after, Some(self.offsets.log_end()));
        }
        Ok(Step::Continue)
    }
}
