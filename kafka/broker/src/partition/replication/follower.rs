//! Following: what a replica asks its leader for, or an [observer](crate::partition::region) the leader in another region,
//! and what it does with the answer. It cuts its log by epochs alone, and takes a high
//! watermark only from an answer that found no difference between the logs.

use crate::io::{LeaderEpoch, Now, Offset, Timer};
use crate::limits::{CLOCK_SKEW_MS, COPY_PAUSE_MS_MIN, FETCH_PAUSE_MS};
use crate::metadata::region::{first_epoch, generation_of};
use crate::partition::producers::Producers;
use crate::partition::replica::{Health, Partition, Role};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::replication::report::Condition;
use crate::replication::session::{fetch_point, has_error_or_divergence};
use crate::store::{AppendRefused, Storage, VerbatimRefused};
use protocol::ErrorCode;
use protocol::batch::message_set::upgrade_fetched;
use protocol::batch::{BatchView, ProducerBatch, iter_batches};
use protocol::messages::fetch::{FetchPartition, PartitionData};
use protocol::strays::{Cause, Label};

/// A follower's state in one leader epoch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Follower {
    /// The leader's high watermark, as far as the two logs are known to agree.
    pub(in crate::partition) committed: i64,
    /// The same as it was told.
    told: i64,
    /// The leader has served one of its fetches.
    pub(in crate::partition) has_reached_leader: bool,
    /// The leader's start, where that lies within the batch that this empty log is to begin with.
    first_offset: i64,
    /// When it last appended, in monotonic milliseconds, if all of its log has come from this leader without a long pause.
    copied_ms: Option<u64>,
    /// The log start offset that the leader gave with OFFSET_OUT_OF_RANGE, because it lacks its oldest segments.
    leader_lacks_from: Option<i64>,
    /// The last pause; 0 while all goes well.
    pause_ms: u64,
    paused_until_ms: u64,
    /// The operator knows why it does not get on.
    has_warned: bool,
}

impl Follower {
    /// What stays true when an observer's source has another leader.
    pub(in crate::partition) fn under_new_leader(self) -> Follower {
        Follower { first_offset: self.first_offset, ..Follower::default() }
    }
}

/// Why an answer was not taken whole.
#[derive(Debug, thiserror::Error)]
enum Setback {
    #[error("its leader returns {0}")]
    Leader(ErrorCode),
    #[error("its log is too old to resume from")]
    Outdated,
    #[error("its leader lacks its committed records from offset {0} on")]
    Committed(i64),
    #[error("its controller has not reached the other region yet")]
    Generation,
    #[error(transparent)]
    Store(#[from] VerbatimRefused),
}

impl From<AppendRefused> for Setback {
    fn from(refused: AppendRefused) -> Self {
        Setback::Store(refused.into())
    }
}

impl<S: Storage> Partitions<S> {
    /// What a follower would ask for now, but for how much; `None` while it cannot take an answer.
    pub(crate) fn next_fetch(&self, key: &PartitionKey, timer: &mut Timer) -> Option<FetchPartition> {
        let partition = self.by_key.get(key).filter(|partition| partition.is_serving())?;
        let last_fetched_epoch = partition.last_epoch(&self.store);
        let (follower, current_leader_epoch) = match (&partition.role, &partition.observer) {
            (Role::Follower(follower), _) => (follower, partition.leader_epoch),
            (_, Some(observer)) => (&observer.copy, observer.epoch_to_ask(last_fetched_epoch)?),
            (Role::Leader(_), None) => return None,
        };
        if partition.missing_start.is_some() && partition.is_repairing() && partition.condition != Condition::Verified {
            return None;
        }
        timer.is_due(follower.paused_until_ms).then(|| FetchPartition {
            partition: key.index,
            current_leader_epoch,
            // A leader does not add a follower to the ISR by a fetch with an outdated epoch.
            partition_epoch: if partition.stays_out { 0 } else { partition.partition_epoch },
            fetch_offset: partition.offsets.end.max(follower.first_offset),
            flushed_offset: partition.offsets.durable.max(follower.first_offset),
            last_fetched_epoch,
            log_start_offset: partition
                .offsets
                .start
                .min(self.store.checkpointed_log_start(partition.log).unwrap_or(i64::MAX)),
            high_watermark: follower.told,
            ..FetchPartition::default()
        })
    }

    /// Has [`Partitions::poll_fetch_position_change`] return the partition when its position may have changed.
    pub(crate) fn track_fetch_position(&mut self, key: &PartitionKey) {
        self.by_key.subscribe(Subscriber::Fetchers, key);
    }

    /// A partition that was opened, closed, or modified since [`Partitions::track_fetch_position`].
    pub(crate) fn poll_fetch_position_change(&mut self) -> Option<PartitionKey> {
        self.by_key.pop_changed(Subscriber::Fetchers)
    }

    /// Whether the follower still is where it was when it asked.
    fn is_at(&self, key: &PartitionKey, asked: &FetchPartition) -> bool {
        self.next_fetch(key, &mut Timer { now_ms: u64::MAX, wake_ms: 0 })
            .is_some_and(|now| fetch_point(&now) == fetch_point(asked))
    }

    /// The leader's answer to `asked`. False if the follower is elsewhere by now.
    pub(crate) fn handle_fetch_response(
        &mut self,
        now: Now,
        key: PartitionKey,
        asked: &FetchPartition,
        answer: &PartitionData<'_>,
    ) -> bool {
        if !self.is_at(&key, asked) && !marks::planted!("follower: take an answer for another offset") {
            return false;
        }
        let Some(partition) = self.by_key.get_mut(&key) else { return false };
        let salvage_epoch = partition.salvage_epoch;
        let outcome = take(&mut self.store, partition, answer, now, &mut self.records_set_aside);
        self.needs_checkpoint |= partition.salvage_epoch != salvage_epoch;
        if partition.observer.is_some() {
            self.hear_observed(key, answer);
        } else {
            self.apply_leader_offsets(key, LeaderEpoch(asked.current_leader_epoch), Offset(i64::MAX), answer);
        }
        self.note_outcome(key, outcome);
        true
    }

    /// Takes the high watermark and the start of an answer which speaks for the log below `upto`.
    pub(crate) fn apply_leader_offsets(
        &mut self,
        key: PartitionKey,
        LeaderEpoch(leader_epoch): LeaderEpoch,
        Offset(upto): Offset,
        answer: &PartitionData<'_>,
    ) {
        let Some(partition) = self.by_key.get_mut(&key).filter(|it| it.leader_epoch == leader_epoch && it.is_serving())
        else {
            return;
        };
        let Role::Follower(follower) = &mut partition.role else { return };
        if has_error_or_divergence(answer) {
            return;
        }
        follower.has_reached_leader = true;
        follower.told = follower.told.max(answer.high_watermark);
        follower.committed = follower.committed.max(answer.high_watermark.min(upto).min(partition.offsets.end));
        let start = answer.log_start_offset.min(follower.committed).min(partition.offsets.durable);
        if start > partition.offsets.start {
            self.store.advance_log_start(partition.log, start);
            partition.offsets.start = start;
            self.progressed_followers.insert(key);
        } else if partition.missing_start.is_some() {
            self.raise_missing_start(key, answer.log_start_offset);
        }
        self.commit(key);
    }

    /// The same of an answer from another region. What is committed here, the replicas here decide.
    fn hear_observed(&mut self, key: PartitionKey, answer: &PartitionData<'_>) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let Some(observer) = partition.observer.as_mut().filter(|_| answer.error_code == ErrorCode::None.code()) else {
            return;
        };
        observer.peer_end = Some(answer.high_watermark.max(0));
        if has_error_or_divergence(answer) || partition.is_truncating {
            return;
        }
        (observer.tail, observer.is_tail_sure, observer.peer_start) = (None, false, answer.log_start_offset);
        self.release_start(key);
    }

    /// The leader, for which `asked` was out of range, starts at `start`. A log that has nothing in common with it begins again there.
    pub(crate) fn handle_leader_log_start(&mut self, key: PartitionKey, asked: &FetchPartition, Offset(start): Offset) {
        let is_apart = start > asked.fetch_offset || (asked.last_fetched_epoch < 0 && start != asked.fetch_offset);
        if start >= 0
            && is_apart
            && !marks::planted!("follower: stay below its leader's start")
            && self.is_at(&key, asked)
            && let Some(partition) = self.by_key.get_mut(&key)
            // Whether what another generation has written is a tail, a leader that starts behind it cannot say.
            && !((0..first_epoch(generation_of(asked.current_leader_epoch))).contains(&asked.last_fetched_epoch)
                && partition.keeps_tail(key.index, partition.offsets.start))
        {
            marks::reached!("follower: a log began again at its leader's start");
            let leader_lacks_from = partition.copy_mut().and_then(|copy| copy.leader_lacks_from);
            let outcome = begin_again(&mut self.store, partition, start, start);
            if let Some(from) = leader_lacks_from.filter(|_| outcome.is_ok()) {
                self.records_set_aside += set_aside(&mut self.store, partition, key.index, from);
            }
            // A new follower region starts at offset 0, and has missed nothing.
            if outcome.is_ok() && partition.observer.is_some() && (1..start).contains(&asked.fetch_offset) {
                self.region_skipped_records =
                    self.region_skipped_records.saturating_add(start.abs_diff(asked.fetch_offset));
                tracing::warn!(
                    "{}-{}: the other region deleted the records {} to {} before they were replicated",
                    partition.name,
                    key.index,
                    asked.fetch_offset,
                    start - 1
                );
            } else if outcome.is_ok() {
                tracing::info!(
                    "{}-{} restarts at offset {start}, its leader's log start offset",
                    partition.name,
                    key.index
                );
            }
            self.note_outcome(key, outcome);
        }
    }

    fn note_outcome(&mut self, key: PartitionKey, outcome: Result<(), Setback>) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let (name, Some(follower)) = (partition.name.clone(), partition.copy_mut()) else { return };
        let longest_ms = self.settings.cluster().replica_fetch_backoff_ms;
        match outcome {
            Ok(()) => (follower.pause_ms, follower.has_warned) = (0, false),
            Err(Setback::Outdated) => self.worsen(key, Health::Outdated),
            Err(Setback::Committed(from)) => {
                let upto = partition.high_watermark;
                tracing::error!(
                    "{name}-{}: the records {from} to {} were committed, and the leader lacks them after an unclean election. \
                     This log is set aside in a directory that ends in -stray",
                    key.index,
                    upto - 1
                );
                partition.lost = Some(Label { cause: Cause::Lost, offset: from });
                self.records_set_aside += upto.abs_diff(from);
                self.worsen(key, Health::Outdated);
            }
            Err(Setback::Store(VerbatimRefused::Log(AppendRefused::Busy))) => {
                follower.paused_until_ms = self.now_ms + FETCH_PAUSE_MS
            }
            Err(setback) => {
                if follower.pause_ms == longest_ms && !std::mem::replace(&mut follower.has_warned, true) {
                    tracing::warn!("{name}-{} cannot catch up with its leader: {setback}", key.index);
                }
                follower.pause_ms = (follower.pause_ms * 2).max(FETCH_PAUSE_MS).min(longest_ms);
                follower.paused_until_ms = self.now_ms + follower.pause_ms;
                if let Setback::Store(VerbatimRefused::Log(_)) = setback {
                    (partition.is_short, self.needs_review) = (true, true);
                }
            }
        }
    }

    /// Storage has cut or emptied the log.
    pub(in crate::partition) fn truncated(&mut self, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let offsets = self.store.offsets(partition.log).to_offsets();
        if offsets.end < partition.high_watermark && partition.is_read_only {
            let (name, from, to) = (&partition.name, offsets.end, partition.high_watermark - 1);
            tracing::warn!(
                "{name}-{}: the records {from} to {to} are truncated, to resume replication from the other region",
                key.index
            );
        } else if offsets.end < partition.high_watermark {
            let (name, from, to) = (&partition.name, offsets.end, partition.high_watermark - 1);
            tracing::error!(
                "{name}-{}: the records {from} to {to} were committed, and the leader lacks them: they are lost",
                key.index
            );
        }
        if !marks::planted!("follower: remember batches that were cut") {
            partition.cut(offsets.end);
        }
        (partition.offsets, partition.is_truncating) = (offsets, false);
        partition.high_watermark = partition.high_watermark.min(offsets.durable).max(offsets.start);
        assert!(offsets.start <= offsets.durable && offsets.durable <= offsets.end, "{key:?}: {offsets:?}");
        self.store.mark_replicated(partition.log);
        self.store.set_replication_hold(partition.log, partition.retained_from());
        match &mut partition.role {
            Role::Leader(leader) => leader.handle_truncation(Offset(offsets.end)),
            Role::Follower(follower) => follower.committed = follower.committed.min(offsets.end),
        }
        if let Some(observer) = &mut partition.observer {
            (observer.is_tail_sure, observer.peer_start) = (false, 0);
            (observer.safe_start, observer.start_holdback) = Default::default();
            self.wake(key);
        }
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        // It may have been elected meanwhile. Nothing was appended, so only a replay can be waiting.
        for waiter in partition.take_waiters(-1) {
            self.release(key, waiter);
        }
        self.progressed_followers.insert(key);
        self.commit(key);
    }
}

/// Cuts the log or appends to it, as the answer says.
fn take<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    answer: &PartitionData<'_>,
    now: Now,
    records_set_aside: &mut u64,
) -> Result<(), Setback> {
    assert!(partition.is_serving(), "{}: a replica that is out of service fetches nothing", partition.name);
    let (index, leader_start) = (answer.partition_index, answer.log_start_offset.max(0));
    let last_epoch = partition.last_epoch(store);
    // What a later generation than the other region's has written, that one knows nothing of.
    let outrun = partition.observer.as_deref().and_then(|it| it.peer_epoch).filter(|epoch| *epoch < last_epoch);
    if outrun.is_none() && answer.error_code != ErrorCode::None.code() {
        if let Some(copy) = partition.copy_mut().filter(|_| answer.error_code == ErrorCode::OffsetOutOfRange.code()) {
            copy.leader_lacks_from = Some(answer.log_start_offset).filter(|start| *start >= 0);
        }
        return Err(Setback::Leader(answer.error_code.try_into().unwrap_or(ErrorCode::UnknownServerError)));
    }
    let (epoch, end) =
        outrun.map_or((answer.diverging_epoch.epoch, answer.diverging_epoch.end_offset), |epoch| (epoch, i64::MAX));
    if epoch >= 0 && end < 0 {
        return Err(Setback::Leader(ErrorCode::UnknownLeaderEpoch));
    } else if epoch >= 0 {
        let own_end = store.end_offset_for_epoch(partition.log, epoch).map_or(0, |(_, end)| end);
        if partition.keeps_tail(index, end.min(own_end)) {
            return Ok(());
        }
        let compactable_end = if partition.rules.keys_required { partition.high_watermark } else { 0 };
        let may_be_compacted_below = store.first_dirty_offset(partition.log).max(compactable_end);
        let cut = end.min(own_end).max(partition.offsets.start);
        if generation_of(partition.leader_epoch) > 0
            && (partition.offsets.start + 1..may_be_compacted_below).contains(&cut)
        {
            let name = &partition.name;
            tracing::warn!(
                "{name}-{index} is re-replicated: compaction may have removed records that its divergent tail superseded"
            );
            return begin_again(store, partition, partition.offsets.start, 0);
        }
        // Truncating a revocation would reopen transactions whose commit markers lie below the cut.
        if generation_of(last_epoch) > generation_of(epoch)
            && cut < partition.high_watermark
            && !partition.producers.transactions.touching(cut, cut).is_empty()
        {
            let name = &partition.name;
            tracing::warn!("{name}-{index} is re-replicated: its tail has aborted transactions of the other region");
            return begin_again(store, partition, partition.offsets.start, 0);
        }
        // Between regions, a tail is truncated only after the operator has agreed.
        let is_between_regions = partition.is_read_only || generation_of(partition.leader_epoch) > 0;
        // Where any replica may be elected, the unfinished new copy could lead, and the shared records would go too.
        if cut < partition.high_watermark && partition.can_set_aside && !partition.allows_unclean && !is_between_regions
        {
            return Err(Setback::Committed(cut));
        }
        marks::reached!("follower: a log was cut to its leader's");
        store.truncate_by_epoch(partition.log, epoch, end)?;
        // After a restart the high watermark is seconds old, and a follower's is always a fetch behind.
        let has_restarted = partition.condition != Condition::Verified && cut < partition.inherited_end;
        if (cut < partition.high_watermark || has_restarted || partition.allows_unclean) && !is_between_regions {
            *records_set_aside += set_aside(store, partition, index, cut);
        }
        partition.copy_mut().into_iter().for_each(|copy| copy.copied_ms = None);
        partition.is_truncating = true;
        partition.snapshots.taken = None;
        return Ok(());
    }
    let salvage_epoch = Some(answer.preferred_read_replica).filter(|epoch| *epoch >= 0);
    // Kafka and older releases send none.
    let is_comparable = partition.observer.is_none() && (salvage_epoch.is_some() || partition.has_reports);
    if is_comparable && !partition.adopt_salvage_epoch(salvage_epoch, last_epoch) {
        tracing::error!(
            "{}-{index} differs from its leader's log, because an unclean election gave up unreadable batches. It is set aside with \
             whatever it has of them, in a directory that ends in -stray",
            partition.name
        );
        partition.lost = Some(Label { cause: Cause::Salvaged, offset: 0 });
        return Err(Setback::Outdated);
    }
    partition.agreed_epoch = partition.leader_epoch;

    let records = upgrade_fetched(answer.records.bytes().unwrap_or_default(), partition.offsets.end)
        .map_err(|error| VerbatimRefused::Batch(error.to_string()))?;
    for batch in iter_batches(&records) {
        let batch = match batch {
            // Kafka's answers may end within a batch.
            Err(error) if error.is_partial() => break,
            batch => batch.map_err(|error| VerbatimRefused::Batch(error.to_string()))?,
        };
        let offsets = partition.offsets;
        // An observer's own epochs are of a later generation than all that it copies.
        if partition.observer.is_some() && batch.leader_epoch() >= first_epoch(generation_of(partition.leader_epoch)) {
            return Err(Setback::Generation);
        } else if partition.observer.is_none() && batch.leader_epoch() > partition.leader_epoch {
            return Err(Setback::Leader(ErrorCode::FencedLeaderEpoch));
        } else if offsets.start == offsets.end && (0..offsets.end).contains(&batch.base_offset()) {
            return begin_again(store, partition, batch.base_offset(), offsets.end);
        } else if batch.leader_epoch() < 0 && (batch.base_offset() + 1..batch.next_offset()).contains(&offsets.end) {
            // Each replica makes its own batches of old messages, and this copy was begun from another.
            return begin_again(store, partition, leader_start, leader_start);
        }
        // What a mirror brings has the gaps of its source, which all replicas in sync get alike.
        let is_live_mirror = partition.rules.is_mirrored && offsets.end >= answer.high_watermark;
        let is_fresh = is_fresh_copy(partition, now);
        let noted = ProducerBatch::of(&batch);
        // What was committed without this replica cannot depend on it.
        if !is_fresh
            && batch.base_offset() < answer.high_watermark
            && noted.as_ref().is_some_and(|it| partition.has_misjudged(store, it))
        {
            let name = &partition.name;
            tracing::warn!(
                "{name}-{index} is re-replicated: the other region has aborted a transaction that was committed here"
            );
            return begin_again(store, partition, leader_start, leader_start);
        } else if !is_fresh && !is_live_mirror && may_miss_removals(store, partition, last_epoch, &batch, now) {
            marks::reached!("follower: a log was too old to go on from");
            let name = partition.name.clone();
            // The leader's disk may be damaged where nobody has looked, so the last other copy is put aside, not emptied.
            let outcome = if partition.is_last_reserve && partition.observer.is_none() {
                Err(Setback::Outdated)
            } else {
                Ok(begin_again(store, partition, leader_start, leader_start)?)
            };
            tracing::warn!(
                "{name}-{index} is re-replicated: it ends at offset {}, and after that its leader may have \
                 compacted tombstones or markers away (delete.retention.ms)",
                offsets.end
            );
            return outcome;
        }
        store.append_as_follower(partition.log, &batch)?;
        if let Some(follower) = partition.copy_mut() {
            follower.copied_ms = is_fresh.then_some(now.mono_ms);
        }
        partition.offsets.end = batch.next_offset();
        if let Some(noted) = noted
            && !marks::planted!("follower: learn no producers")
        {
            if batch.base_offset() < answer.high_watermark {
                partition.producers.note_history(batch.next_offset());
            }
            partition.producers.learn(&noted, now.wall_ms);
            partition.count_for_snapshot(batch.size_bytes());
        }
    }
    Ok(())
}

/// Whether the log is empty, or has been copied in one go from this leader since it was.
fn is_fresh_copy<C>(partition: &mut Partition<C>, now: Now) -> bool {
    let pause_ms_max = (partition.rules.delete_retention_ms.unsigned_abs() / 2).max(COPY_PAUSE_MS_MIN);
    partition.offsets.start == partition.offsets.end
        || partition.copy_mut().and_then(|copy| copy.copied_ms).is_some_and(|ms| now.mono_ms < ms + pause_ms_max)
}

/// Whether compaction may have taken a tombstone or a marker out of `next`, or from before it, that this log needs: without it a deleted
/// key would come back, or an aborted transaction count as part of its producer's next.
///
/// Our replicas keep both while another is out of sync. That does not help a disk that went back in time, a copy that was begun from
/// another leader, or a follower of Kafka. What is missing was written after all that this log has, and stayed `delete.retention.ms`.
/// Only what was committed is compacted, so a replica that meets a gap cannot be elected anyway.
fn may_miss_removals<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    last_epoch: i32,
    next: &BatchView<'_>,
    now: Now,
) -> bool {
    if i64::from(next.record_count()) >= next.next_offset() - partition.offsets.end {
        return false;
    }
    // A promoted region's first batches are its revocations. Its settings at the time of their compaction are unknown.
    if generation_of(next.leader_epoch()) > generation_of(last_epoch) && partition.producers.has_transactions() {
        return true;
    }
    let rules = &partition.rules;
    let lead_ms = if rules.log_append_time { CLOCK_SKEW_MS } else { rules.after_max_ms.max(CLOCK_SKEW_MS) };
    let age_ms = store.max_timestamp(partition.log).map(|(newest_ms, _)| now.wall_ms.saturating_sub(newest_ms));
    let safe_ages_ms = -lead_ms..rules.delete_retention_ms.saturating_sub(lead_ms);
    !age_ms.is_some_and(|ms| safe_ages_ms.contains(&ms)) && !marks::planted!("follower: go on from a log of any age")
}

/// Makes the truncation that was just requested keep the records from offset `from` on. Returns their number.
fn set_aside<S: Storage>(store: &mut S, partition: &Partition<S::Chunk>, index: i32, from: i64) -> u64 {
    let (from, end) = (from.max(partition.offsets.start), partition.offsets.end);
    let cause = if from < partition.high_watermark { Cause::Lost } else { Cause::Uncommitted };
    store.set_stray_label(partition.log, partition.stray_label(store, cause, from));
    let Some(directory) = (from < end).then(|| store.preserve_truncated(partition.log)).flatten() else { return 0 };
    tracing::warn!(
        "{}-{index}: the leader lacks the records {from} to {}, which may have been acknowledged. They are set aside in {directory}",
        partition.name,
        end - 1
    );
    end.abs_diff(from)
}

/// Empties the log, which then starts at `start`; the leader is asked for `first_offset`.
fn begin_again<S: Storage>(
    store: &mut S,
    partition: &mut Partition<S::Chunk>,
    start: i64,
    first_offset: i64,
) -> Result<(), Setback> {
    store.truncate_fully_and_start_at(partition.log, start)?;
    partition.producers.replace(Producers::default());
    (partition.is_truncating, partition.snapshots) = (true, Default::default());
    (partition.high_watermark, partition.missing_start) = (partition.high_watermark.min(start), None);
    partition.copy_mut().into_iter().for_each(|copy| *copy = Follower { first_offset, ..Follower::default() });
    Ok(())
}
