//! Creates the files of new segments, through the states of [`CreationState`], and precreates a busy log's next file as
//! a *spare file*, which the roll only has to rename.
//!
//! In error messages, the operation "name" is the step that makes the file durable under its name.
//!
//! A segment is written only once its file is durable under its name. Until then, small batches become durable in the
//! journal, together with a *creation* record from which recovery can create the file. A *cancellation* record revokes
//! that once the file is durable.
//!
//! While a creation record is in force, only the journal acknowledges batches of the segment, its log is not quiescent,
//! and a deletion of the log is not reported. So the journal has everything that was acknowledged, and a replay
//! restores nothing whose removal was reported.

use super::LogSet;
use super::failure::IoFailure;
use super::journal::CancelProgress;
use super::tasks::LogOutcome;
use crate::log::config::LogId;
use crate::log::dirs::active_marker::ActiveMarker;
use crate::log::dirs::{markers, partition_dir};
use crate::log::disk::{file_ops, names};
use crate::log::format::gaps;
use crate::log::limits::{
    BLOCK_BYTES, CREATE_CONCURRENCY, CREATE_CONCURRENCY_MIN, CREATE_FLUSH_CONCURRENCY, GROW_FREE_SHARE, OPEN_RETRY_MS,
    SHORTAGE_RETRY_MS,
};
use crate::log::shortage::Shortage;
use crate::log::state::Log;
use crate::log::write::new_segment::{NewSegment, SpareFile, create_spare, open_recycled};
use crate::log::write::writer::{CreationState, WriterFile};
use crate::shard::{Io, Semaphore};
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;

/// A log that is appended to at a lower rate, in bytes per second, gets no spare file.
const SPARE_RATE_MIN: u64 = 64 << 10;

/// Bounds the new logs that a shard creates at a time. A new topic can bring thousands.
pub(super) struct Creations {
    /// Held while a partition directory is being created.
    dir_permits: Semaphore,
    /// New logs whose first batches are in the journal, and whose files wait to be flushed. Nothing else waits for
    /// these.
    background: VecDeque<LogId>,
    /// New logs whose flush blocks a write or a change of state.
    urgent: VecDeque<LogId>,
    running: usize,
    background_max: usize,
    running_max: usize,
}

impl Creations {
    pub(super) fn new(io: &Io, shards: usize) -> Creations {
        let running_max = (CREATE_CONCURRENCY / shards).max(CREATE_CONCURRENCY_MIN);
        Creations {
            dir_permits: Semaphore::new(io, running_max),
            background: VecDeque::new(),
            urgent: VecDeque::new(),
            running: 0,
            background_max: (CREATE_FLUSH_CONCURRENCY / shards).max(1),
            running_max,
        }
    }

    /// The next log whose files may be flushed. Since it was queued, its files may have been flushed already, or it may
    /// have been deleted.
    fn pop(&mut self) -> Option<LogId> {
        let urgent = self.urgent.pop_front_if(|_| self.running < self.running_max);
        urgent.or_else(|| self.background.pop_front_if(|_| self.running < self.background_max))
    }
}

impl LogSet {
    /// Allocates the file of the oldest segment that lacks one. Files are created in order, so that a power failure
    /// leaves no gap.
    pub(super) fn allocate_segment(&mut self, log: &mut Log) {
        let Some(at) = first_uncreated(log).filter(|at| log.writers[*at].wants_file()) else { return };

        // The write of the remote state file is creating the partition directory.
        if !log.dir.exists && log.remote_state.as_ref().is_some_and(|state| state.is_writing()) {
            return;
        }

        // Recovery of an adopted log accepts any gap. If a crash lost the end of the previous segment, recovery would
        // mistake that for a gap, and a follower would never fetch those records again.
        let may_hide_loss = log.dir.is_adopted && log.replication.has_followed;
        if self.deletions.occupies(&log.name.dir) || (may_hide_loss && at > 0 && !log.writers[at - 1].is_synced()) {
            return;
        }

        // Where gaps are accepted, recovery could mistake a batch inside an old record's value for the next batch, so a
        // recycled file is unsafe.
        let (base, has_gap) = (log.writers[at].base, log.writers[at].needs_gaps_file);
        let path = names::segment(&log.name.dir, base);
        let needs_zeros =
            (has_gap || may_hide_loss) && !marks::injected_bug!("engine: write gaps into a recycled file");
        if !has_gap
            && !needs_zeros
            && let Some(spare) = log.spares.take_prepared()
        {
            return record_allocated(log, base, Box::new(NewSegment::from_spare(path, spare)));
        }

        log.writers[at].file = WriterFile::Opening;
        let recycled = if needs_zeros { None } else { log.spares.take_recycled() };
        let reserved =
            self.growth(log, at).next_length(0, log.writers[at].appended, &log.config).unwrap_or(BLOCK_BYTES);
        self.measure_free_space(log.dir.log_dir);

        let (io, devices, dir_permits) = (self.io.clone(), self.devices.clone(), self.creations.dir_permits.clone());
        let (dir, topic_id, partition, has_dir) = (log.name.dir.clone(), log.topic_id, log.partition, log.dir.exists);
        let allocate = async move {
            let permit = if has_dir { None } else { Some(dir_permits.acquire().await) };
            if !has_dir && (has_gap || recycled.is_some()) {
                partition_dir::create_partition_dir(&io, &dir, &topic_id, partition).await?;
            }
            if has_gap {
                gaps::create_gaps_file(&io, &dir).await?;
            }

            let mut segment = match recycled {
                Some(recycled) => NewSegment::from_spare(path, open_recycled(&io, recycled).await?),
                None if has_dir || has_gap => NewSegment::create(&io, path, reserved).await?,
                None => NewSegment::create_with_dir(&io, path, (topic_id, partition), reserved).await?,
            };

            // Otherwise a power failure could bring back another shard's deleted log under this name, and block a
            // replay.
            if segment.has_new_dir()
                && devices.has_pending_rename()
                && let Err(error) = file_ops::sync_dir(&io, names::parent(&dir)).await
            {
                segment.discard(&io).await;
                return Err(error);
            }
            segment.permit = permit;
            Ok(Box::new(segment))
        };
        self.tasks.spawn_for(log, async move { LogOutcome::Allocated { base, result: allocate.await } });
    }

    pub(super) fn handle_allocated(&mut self, id: LogId, base: i64, result: io::Result<Box<NewSegment>>) {
        match result {
            Ok(segment) => {
                let Some(log) = self.logs.get_any_mut(id) else { unreachable!("a log outlives its tasks") };
                record_allocated(log, base, segment);
            }
            Err(error) => self.handle_open_failure(id, base, error),
        }
    }

    /// Takes the next step with the log's new segment. Unless the log becomes unwritable or is deleted, it is not
    /// quiescent before the last one.
    pub(super) fn advance_creation(&mut self, log: &mut Log) {
        let Some(at) = first_uncreated(log) else { return };
        let writer = &mut log.writers[at];
        let is_task_running = log.new_segment.is_none() && writer.creation != CreationState::AwaitsCancellation;
        if is_task_running || matches!(writer.creation, CreationState::Absent | CreationState::Abandoned) {
            return;
        }
        if log.status.is_unwritable_or_deleting() {
            writer.creation = CreationState::Abandoned;
            let spare = log.new_segment.take().and_then(|segment| segment.into_spare());
            return self.tasks.unlink_spares(Vec::from_iter(spare));
        }

        match writer.creation {
            // The flush policy has yet to choose between the journal and the segment file for the first batches.
            CreationState::Allocated if log.status.is_online() && writer.unrouted_bytes() == writer.appended => {}
            CreationState::Allocated => {
                writer.route_to_segment();
                self.make_segment_durable(log, at);
            }
            CreationState::Journaled => self.queue_creation(log, at),
            CreationState::AwaitsCancellation => self.finish_journaled_creation(log, at),
            CreationState::Absent | CreationState::Done | CreationState::Abandoned => {
                unreachable!("such a segment has no next step")
            }
        }
    }

    /// The segment's first batches are in the journal. A rolled log's file is flushed at once. Thousands of new logs
    /// may be created at once, so they are queued, and hold no file descriptor meanwhile.
    fn queue_creation(&mut self, log: &mut Log, at: usize) {
        let (Some(segment), writer) = (&mut log.new_segment, &log.writers[at]) else { return };
        (segment.file, segment.permit) = (None, None);
        if !segment.has_new_dir() {
            return self.make_segment_durable(log, at);
        }

        // A log that is queued in the background is queued again when it becomes urgent.
        let is_urgent = writer.wants_write() || writer.needs_allocation() || !log.status.is_online();
        if segment.queued < Some(is_urgent) {
            segment.queued = Some(is_urgent);
            if is_urgent { &mut self.creations.urgent } else { &mut self.creations.background }.push_back(log.id);
        }
    }

    /// Starts to flush as many queued new logs as the bounds allow.
    pub(super) fn poll_creations(&mut self) {
        while let Some(id) = self.creations.pop() {
            let Some(mut log) = self.logs.take(id) else { continue };
            if log.new_segment.as_ref().is_some_and(|segment| segment.queued.is_some()) {
                let Some(at) = first_uncreated(&log) else { unreachable!("a new segment has its writer") };
                self.creations.running += 1;
                self.make_segment_durable(&mut log, at);
            }
            self.logs.put_back(log);
        }
    }

    fn make_segment_durable(&self, log: &mut Log, at: usize) {
        let Some(mut segment) = log.new_segment.take() else { unreachable!("a segment is allocated first") };
        let (io, base) = (self.io.clone(), log.writers[at].base);
        let is_journaled = log.writers[at].creation == CreationState::Journaled;
        self.tasks.spawn_for(log, async move {
            let result = segment.make_durable(&io).await;
            match &result {
                Ok(()) => markers::create(&io, segment.marker.as_deref()).await,
                Err(_) if is_journaled => io.sleep_until(io.now().plus_millis(OPEN_RETRY_MS)).await,
                Err(_) => segment.discard(&io).await,
            }
            segment.permit = None;
            LogOutcome::Created { base, segment, result }
        });
    }

    pub(super) fn handle_created(
        &mut self,
        id: LogId,
        base: i64,
        mut segment: Box<NewSegment>,
        result: io::Result<()>,
    ) {
        self.creations.running -= usize::from(segment.queued.take().is_some());
        let Some(log) = self.logs.get_any_mut(id) else { unreachable!("a log outlives its tasks") };
        let Some(writer) = log.writer_mut(base) else { unreachable!("a writer stays until its log is quiescent") };
        let is_journaled = writer.creation == CreationState::Journaled;

        match result {
            Ok(()) => {
                writer.creation = if is_journaled { CreationState::AwaitsCancellation } else { CreationState::Done };
                writer.file = segment.file.map_or(WriterFile::Closed, WriterFile::Open);
                (writer.has_awaited_release, writer.needs_gaps_file) = (false, false);
                (log.dir.exists, log.dir.open_failing_since) = (true, None);
                if let Some(marker) = segment.marker {
                    self.dirs[log.dir.log_dir].add_marker(id, base, marker);
                    self.schedule_checkpoint(id);
                }
            }
            Err(error) if !is_journaled => {
                (writer.creation, writer.reserved, writer.is_recycled) = (CreationState::Absent, 0, false);
                self.handle_open_failure(id, base, error);
            }
            // Batches that the journal has acknowledged cannot be dropped: a shortage is waited out, and any other
            // error makes the log unwritable.
            Err(error) => {
                log.new_segment = Some(segment);
                // A shutdown does not wait for space. The journal then stays for the next startup.
                if self.is_closing.get() && Shortage::of(&error) == Some(Shortage::DiskSpace) {
                    return self.mark_unwritable(id, &IoFailure::new("name", base, error));
                }
                self.wait_for_descriptor(id, IoFailure::new("name", base, error));
            }
        }
    }

    fn finish_journaled_creation(&mut self, log: &mut Log, at: usize) {
        match self.dirs[log.dir.log_dir].cancel_creation_record(log) {
            CancelProgress::Pending => return,
            CancelProgress::Done => log.writers[at].creation = CreationState::Done,
            CancelProgress::Impossible => {
                let error = io::Error::other("the journal failed earlier, and holds the creation of this segment");
                let failure = IoFailure::new("name", log.writers[at].base, error);
                self.mark_log_unwritable(log, &failure);
            }
        }
        self.run_queue.push(log);
    }

    /// Prepares the file for a busy log's next segment, once the active segment is three quarters full. It recycles a
    /// deleted segment's file if there is one.
    pub(super) fn precreate_next_segment(&mut self, log: &mut Log) {
        let is_due = log.segments.back().is_some_and(|active| active.bytes >= log.config.segment_bytes / 4 * 3)
            && log.activity.rate.bytes_per_s >= SPARE_RATE_MIN
            && log.spares.may_prepare(self.now);
        if !is_due || self.is_closing.get() || !log.dir.exists || log.dir.is_symlink || log.writers.is_empty() {
            return;
        }

        log.spares.begin_preparing();
        let (recycled, new_path) = (log.spares.take_recycled(), self.new_spare_path(log, "next"));

        // Preallocate a quarter of a second of appends, so that the first writes need not wait for an allocation.
        let (growth, early_bytes) = (self.growth(log, log.writers.len() - 1), log.activity.rate.bytes_per_s / 4);
        let early_bytes = early_bytes.min(growth.free_bytes / GROW_FREE_SHARE).min(log.config.segment_bytes);
        let reserved = growth.next_length(0, early_bytes, &log.config).unwrap_or(BLOCK_BYTES);

        let (io, log_dir) = (self.io.clone(), log.name.data_dir().to_owned());
        let prepare = async move {
            file_ops::create_private_dirs(&io, &log_dir).await?;
            match recycled {
                Some(recycled) => open_recycled(&io, recycled).await,
                None => create_spare(&io, new_path, reserved).await,
            }
        };
        self.tasks.spawn_for(log, async move { LogOutcome::SparePrepared(prepare.await) });
    }

    pub(super) fn handle_spare_prepared(&mut self, id: LogId, result: io::Result<SpareFile>) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        match result {
            Ok(spare) => log.spares.finish_preparing(spare),
            // The roll then creates its own file, and reports the error if it persists.
            Err(error) => {
                log.spares.fail_preparing(self.now.plus_millis(SHORTAGE_RETRY_MS));
                tracing::debug!(log = %log.name.dir.display(), %error, "the next segment was not preallocated");
            }
        }
    }

    /// An unused path for a spare file of `log`.
    pub(super) fn new_spare_path(&self, log: &Log, suffix: &str) -> PathBuf {
        let (topic_id, partition) = (names::hex(&log.topic_id), log.partition);
        let (incarnation, shard, serial) =
            (self.dirs[log.dir.log_dir].incarnation, self.shard, self.runtime.next_serial());
        names::spares(log.name.data_dir())
            .join(format!("{topic_id}-{partition}-{incarnation}-{shard}-{serial}.{suffix}"))
    }
}

/// The index of the oldest writer whose segment is not [created](CreationState::Done). No later one has a file.
fn first_uncreated(log: &Log) -> Option<usize> {
    log.writers.iter().position(|writer| !writer.is_created())
}

fn record_allocated(log: &mut Log, base: i64, mut segment: Box<NewSegment>) {
    let Some(writer) = log.writer_mut(base) else { unreachable!("a writer stays until its log is quiescent") };
    assert_eq!(writer.creation, CreationState::Absent, "segment {base} is allocated once");
    (writer.creation, writer.file) = (CreationState::Allocated, WriterFile::Closed);
    (writer.reserved, writer.is_recycled) = (segment.reserved, segment.is_recycled);
    log.dir.lacks_fallocate |= segment.lacks_fallocate;

    // See `markers.rs`. Without an fsync, a log may lose its newest segments in any crash, so a marker would prove
    // nothing.
    let needs_marker = log.replication.is_replicated && log.needs_fsync();
    segment.marker = needs_marker.then(|| markers::path(log.name.data_dir(), log.topic_id, log.partition, base));
    let previous = log.segments.iter().rev().map(|it| it.base).find(|it| *it < base);
    segment.active = Some((ActiveMarker { topic_id: log.topic_id, base }, previous));
    assert!(log.new_segment.replace(segment).is_none(), "segments are created in order");
}
