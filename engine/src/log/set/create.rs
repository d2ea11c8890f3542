//! Gives new segments their files: it takes each through the states of [`CreationState`], and prepares the next file of a busy log.
//!
//! A segment is written only once its name is durable. Until then, small batches become durable in the journal, together with a
//! *creation* record from which startup can create the file. A *confirmation* record cancels that once the name is durable.
//!
//! While a creation record is in force, nothing else acknowledges a batch of the segment, its log is not quiet, and a deleted log has
//! not left. So the journal has all that counts, and a replay brings back nothing whose removal was reported.

use super::LogSet;
use super::failure::Trouble;
use super::journal::Confirmation;
use super::outcome::Result;
use crate::log::config::LogId;
use crate::log::dirs::{markers, partition_dir};
use crate::log::disk::{file_ops, names};
use crate::log::format::gaps;
use crate::log::limits::{BLOCK_BYTES, GROW_FREE_SHARE, OPEN_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Health, Log};
use crate::log::write::new_segment::{NewSegment, create_spare, open_recycled};
use crate::log::write::writer::{CreationState, WriterFile};
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;

/// A log slower than this, in bytes per second, gets its next segment when it needs it.
const PREPARE_RATE_MIN: u64 = 64 << 10;

/// The new logs of a shard whose first batches are in the journal, and that wait to be named.
pub(super) struct Namings {
    /// Nothing waits for these.
    background: VecDeque<LogId>,
    urgent: VecDeque<LogId>,
    running: usize,
    background_max: usize,
    running_max: usize,
}

impl Namings {
    pub(super) fn new(background_max: usize, running_max: usize) -> Namings {
        Namings { background: VecDeque::new(), urgent: VecDeque::new(), running: 0, background_max, running_max }
    }

    /// The next log whose turn it is. It may have been named or deleted since it was queued.
    fn pop(&mut self) -> Option<LogId> {
        let urgent = self.urgent.pop_front_if(|_| self.running < self.running_max);
        urgent.or_else(|| self.background.pop_front_if(|_| self.running < self.background_max))
    }
}

impl LogSet {
    /// Allocates the file of the oldest segment that lacks one. Segments get their names in order, so that a power cut leaves no hole.
    pub(super) fn allocate_segment(&mut self, id: LogId, log: &mut Log) {
        let Some(at) = log.unnamed_writer().filter(|at| log.writers[*at].wants_file()) else { return };
        // Startup would take the lost end of the previous segment for a gap, and the follower would never fetch it again.
        let believes_any_gap = log.is_adopted && log.has_followed;
        if self.leaving.contains(&log.name.dir) || (believes_any_gap && at > 0 && !log.writers[at - 1].is_synced()) {
            return;
        }

        let (base, has_gap) = (log.writers[at].base, log.writers[at].needs_gaps_file);
        let path = names::segment(&log.name.dir, base);
        let needs_zeros = (has_gap || believes_any_gap) && !marks::planted!("engine: put gaps into a recycled file");
        if let Some(prepared) = log.prepared.take_if(|_| !has_gap && !needs_zeros) {
            return log.take_allocated(base, Box::new(NewSegment::from_spare(path, prepared)));
        }

        log.writers[at].file = WriterFile::Opening;
        let recycled = if needs_zeros { None } else { take_recycled(log) };
        let reserved =
            self.growth(log, at).next_length(0, log.writers[at].appended, &log.config).unwrap_or(BLOCK_BYTES);
        self.measure_free_space(log.dir);

        let (io, devices, beginning) = (self.io.clone(), self.devices.clone(), self.beginning.clone());
        let (dir, uid, partition, has_folder) = (log.name.dir.clone(), log.uid, log.partition, log.has_folder);
        let allocate = async move {
            let turn = if has_folder { None } else { Some(beginning.acquire().await) };
            if !has_folder && (has_gap || recycled.is_some()) {
                partition_dir::create_partition_dir(&io, &dir, &uid, partition).await?;
            }
            if has_gap {
                gaps::create_gaps_file(&io, &dir).await?;
            }

            let mut segment = match recycled {
                Some(recycled) => NewSegment::from_spare(path, open_recycled(&io, recycled).await?),
                None if has_folder || has_gap => NewSegment::create(&io, path, reserved).await?,
                None => NewSegment::create_with_dir(&io, path, (uid, partition), reserved).await?,
            };
            // Otherwise a power cut could bring back another shard's deleted log under this name, in the way of a replay.
            if segment.has_new_dir()
                && devices.has_pending_rename()
                && let Err(error) = file_ops::sync_dir(&io, names::parent(&dir)).await
            {
                segment.discard(&io).await;
                return Err(error);
            }
            segment.permit = turn;
            Ok(Box::new(segment))
        };
        self.start_on(id, log, async move { Result::Allocated { base, result: allocate.await } });
    }

    pub(super) fn allocated(&mut self, id: LogId, base: i64, result: io::Result<Box<NewSegment>>) {
        match result {
            Ok(segment) => {
                let Some(log) = self.any_log_mut(id) else { unreachable!("a log waits for its tasks before it goes") };
                log.take_allocated(base, segment);
            }
            Err(error) => self.not_opened(id, base, error),
        }
    }

    /// Takes the next step with the log's new segment. A log in service is not quiet before the last.
    pub(super) fn drive_naming(&mut self, id: LogId, log: &mut Log) {
        let Some(at) = log.unnamed_writer() else { return };
        let writer = &mut log.writers[at];
        let is_task_running = log.new_segment.is_none() && writer.creation != CreationState::Unconfirmed;
        if is_task_running || matches!(writer.creation, CreationState::Absent | CreationState::Abandoned) {
            return;
        }
        if matches!(log.health, Health::Fenced | Health::Deleting { .. }) {
            writer.creation = CreationState::Abandoned;
            return self.unlink_all(Vec::from_iter(log.new_segment.take().and_then(|segment| segment.into_spare())));
        }

        match writer.creation {
            CreationState::Allocated
                if matches!(log.health, Health::Good) && writer.unplanned_bytes() == writer.appended => {}
            CreationState::Allocated => {
                writer.commit_directly();
                self.name_segment(id, log, at);
            }
            CreationState::Journaled => self.queue_naming(id, log, at),
            CreationState::Unconfirmed => self.confirm(id, log, at),
            CreationState::Absent | CreationState::Done | CreationState::Abandoned => {
                unreachable!("such a segment has no next step")
            }
        }
    }

    /// A roll is named at once. New logs come by the thousand, so they queue, and leave their descriptors to the flushes.
    fn queue_naming(&mut self, id: LogId, log: &mut Log, at: usize) {
        let (Some(segment), writer) = (&mut log.new_segment, &log.writers[at]) else { return };
        (segment.file, segment.permit) = (None, None);
        if !segment.has_new_dir() {
            return self.name_segment(id, log, at);
        }

        let is_urgent = writer.wants_write() || writer.needs_allocation() || !matches!(log.health, Health::Good);
        if segment.queued < Some(is_urgent) {
            segment.queued = Some(is_urgent);
            if is_urgent { &mut self.namings.urgent } else { &mut self.namings.background }.push_back(id);
        }
    }

    pub(super) fn pump_namings(&mut self) {
        while let Some(id) = self.namings.pop() {
            let is_queued = |log: &mut Box<Log>| log.new_segment.as_ref().is_some_and(|it| it.queued.is_some());
            let Some(mut log) = self.logs[id.0 as usize].take_if(is_queued) else { continue };
            let Some(at) = log.unnamed_writer() else { unreachable!("a new segment has its writer") };
            self.namings.running += 1;
            self.name_segment(id, &mut log, at);
            self.logs[id.0 as usize] = Some(log);
        }
    }

    fn name_segment(&mut self, id: LogId, log: &mut Log, at: usize) {
        let Some(mut segment) = log.new_segment.take() else {
            unreachable!("a segment is allocated before it is named")
        };
        let (io, base, is_journaled) =
            (self.io.clone(), log.writers[at].base, log.writers[at].creation == CreationState::Journaled);
        self.start_on(id, log, async move {
            let result = segment.make_durable(&io).await;
            match &result {
                Ok(()) => markers::create(&io, segment.marker.as_deref()).await,
                Err(_) if is_journaled => io.sleep_until(io.now().plus_millis(OPEN_RETRY_MS)).await,
                Err(_) => segment.discard(&io).await,
            }
            segment.permit = None;
            Result::Named { base, segment, result }
        });
    }

    pub(super) fn named(&mut self, id: LogId, base: i64, mut segment: Box<NewSegment>, result: io::Result<()>) {
        self.namings.running -= usize::from(segment.queued.take().is_some());
        let Some(log) = self.any_log_mut(id) else { unreachable!("a log waits for its tasks before it goes") };
        let Some(writer) = log.writer_mut(base) else { unreachable!("a writer stays until its log is quiet") };
        let is_journaled = writer.creation == CreationState::Journaled;

        match result {
            Ok(()) => {
                writer.creation = if is_journaled { CreationState::Unconfirmed } else { CreationState::Done };
                writer.file = segment.file.map_or(WriterFile::Closed, WriterFile::Open);
                (writer.has_awaited_release, writer.needs_gaps_file) = (false, false);
                (log.has_folder, log.unopened) = (true, None);
                segment.marker.into_iter().for_each(|marker| self.add_marker(id, base, marker));
            }
            Err(error) if !is_journaled => {
                (writer.creation, writer.reserved, writer.is_recycled) = (CreationState::Absent, 0, false);
                self.not_opened(id, base, error);
            }
            // What the journal has acknowledged is not given up: a shortage is waited out, and any other error fences the log.
            Err(error) => {
                log.new_segment = Some(segment);
                // A shutdown does not wait for space. The journal then stays for the next start.
                if self.closing.get() && Shortage::of(&error) == Some(Shortage::Room) {
                    return self.fence(id, &Trouble::at_segment("name", base, error));
                }
                self.wait_for_descriptor(id, Trouble::at_segment("name", base, error));
            }
        }
    }

    fn confirm(&mut self, id: LogId, log: &mut Log, at: usize) {
        match self.confirm_creation(id, log) {
            Confirmation::Pending => return,
            Confirmation::Done => log.writers[at].creation = CreationState::Done,
            Confirmation::Impossible => {
                let error = io::Error::other("the journal failed earlier, and holds the creation of this segment");
                self.fence_held(id, log, &Trouble::at_segment("name", log.writers[at].base, error));
            }
        }
        self.mark_dirty_held(id, log);
    }

    /// Creates the next segment's file before it is needed.
    pub(super) fn prepare_next(&mut self, id: LogId, log: &mut Log) {
        let Some(active) = log.segments.back() else { return };
        let is_near = active.bytes >= log.config.segment_bytes / 4 * 3;
        let is_worth_it =
            log.rate.bytes_per_s >= PREPARE_RATE_MIN && !self.closing.get() && self.now >= log.prepare_retry_at;
        let may_have_spare = log.has_folder && !log.is_linked && !log.writers.is_empty();
        if !(is_near && is_worth_it && may_have_spare) || log.prepared.is_some() || log.preparing {
            return;
        }

        log.preparing = true;
        let (recycled, fresh) = (take_recycled(log), self.private_path(log, "next"));
        // Its first quarter of a second needs no allocation.
        let (growth, early_bytes) = (self.growth(log, log.writers.len() - 1), log.rate.bytes_per_s / 4);
        let early_bytes = early_bytes.min(growth.free_bytes / GROW_FREE_SHARE).min(log.config.segment_bytes);
        let reserved = growth.next_length(0, early_bytes, &log.config).unwrap_or(BLOCK_BYTES);

        let (io, data) = (self.io.clone(), log.name.data_dir().to_owned());
        let prepare = async move {
            file_ops::create_private_dirs(&io, &data).await?;
            match recycled {
                Some(recycled) => open_recycled(&io, recycled).await,
                None => create_spare(&io, fresh, reserved).await,
            }
        };
        self.start_on(id, log, async move { Result::Prepared(prepare.await) });
    }

    /// A new name in the spare directory for a file of `log`.
    pub(super) fn private_path(&mut self, log: &Log, suffix: &str) -> PathBuf {
        let data = log.name.data_dir().to_owned();
        let incarnation = self.dirs[log.dir].incarnation;
        let (uid, partition, shard) = (names::hex(&log.uid), log.partition, self.shard);
        let serial = self.next_serial();
        names::spares(&data).join(format!("{uid}-{partition}-{incarnation}-{shard}-{serial}.{suffix}"))
    }
}

impl Log {
    /// The index of the oldest writer whose segment is not [named](CreationState::Done). No later one has a file.
    fn unnamed_writer(&self) -> Option<usize> {
        self.writers.iter().position(|writer| !writer.is_created())
    }

    fn take_allocated(&mut self, base: i64, mut segment: Box<NewSegment>) {
        let Some(writer) = self.writer_mut(base) else { unreachable!("a writer stays until its log is quiet") };
        assert_eq!(writer.creation, CreationState::Absent, "segment {base} is allocated once");
        (writer.creation, writer.file) = (CreationState::Allocated, WriterFile::Closed);
        (writer.reserved, writer.is_recycled) = (segment.reserved, segment.is_recycled);

        self.lacks_fallocate |= segment.lacks_fallocate;
        segment.marker = self.marker_path(base);
        assert!(self.new_segment.replace(segment).is_none(), "segments get their names in order");
    }
}

/// One of the log's own deleted segments, whose stale batches end below any new base offset.
fn take_recycled(log: &mut Log) -> Option<PathBuf> {
    let path = log.recycled.pop()?;
    marks::reached!("engine: a file was recycled");
    Some(path)
}
