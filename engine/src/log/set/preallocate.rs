//! Preallocates space ahead of a segment's end, and gives it back: when the log is idle, and on a full disk before a producer is refused.
//!
//! Preallocated space lets a commit leave the file's length alone, and promises that write-back will find room.

use super::failure::Trouble;
use super::outcome::Result;
use super::{LogOp, LogSet};
use crate::io::{FileId, Op, OpenMode};
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::limits::{BLOCK_BYTES, FREE_SPACE_MS, GROW_SLOW_MAX};
use crate::log::shortage::Shortage;
use crate::log::state::{Health, Log};
use crate::log::write::space::Growth;
use crate::log::write::writer::{Resizing, SegmentWriter, WriterFile};
use crate::shard::Io;
use crate::time::Mono;
use std::io;
use std::path::Path;
use std::rc::Rc;

const RELEASE_POLL_MS: u64 = 5;

/// What one shard knows of a log directory's free space.
#[derive(Default)]
pub(super) struct DirSpace {
    /// At the last look; `None` before the first.
    free_bytes: Option<u64>,
    /// No look begins before this time.
    look_at: Mono,
    /// While this shard releases its space: the logs that are still being trimmed.
    releasing: Option<Vec<LogId>>,
    is_removing_spares: bool,
    /// Logs that wait for all shards to have released theirs.
    waiting: Vec<LogId>,
}

/// The end of a task about free space.
pub(super) enum SpaceEvent {
    Measured(io::Result<u64>),
    SparesRemoved,
}

impl LogSet {
    /// Makes all shards give up the space that they have preallocated in the log directory `data`. The future ends when they have, or
    /// after `timeout_ms`.
    pub fn release_space(&self, data: &Path, timeout_ms: u64) -> impl Future<Output = ()> + use<> {
        let (io, device) = (self.io.clone(), self.dirs.find(data).map(|dir| Rc::clone(&dir.device)));
        async move {
            let (Some(device), deadline) = (device, io.now().plus_millis(timeout_ms)) else { return };
            device.with(|state, _| state.release.request());
            while io.now() < deadline && device.with(|state, _| state.release.is_in_progress()) {
                io.sleep_until(io.now().plus_millis(RELEASE_POLL_MS)).await;
            }
        }
    }

    /// How the log's writer `at` grows now.
    pub(super) fn growth(&self, log: &Log, at: usize) -> Growth {
        let is_exact = log.writers[at].skips_preallocation || log.writers[at].is_rolled;
        let free_bytes = if is_exact { 0 } else { self.dirs[log.dir].space.free_bytes.unwrap_or(u64::MAX) };
        Growth { bytes_per_s: log.rate.bytes_per_s, free_bytes }
    }

    pub(super) fn reserve(&mut self, id: LogId, log: &mut Log, at: usize, file: FileId) {
        let (growth, writer) = (self.growth(log, at), &mut log.writers[at]);
        // A log without new batches keeps what it has, even if that was trimmed.
        if writer.resizing != Resizing::No || !writer.has_unsubmitted() {
            return;
        }
        let Some(upto) = growth.next_length(writer.reserved, writer.appended, &log.config) else { return };

        writer.resizing = Resizing::Growing;
        let op = match log.lacks_fallocate {
            true => Op::SetLen { file, len: upto },
            false => Op::Allocate { file, at: writer.reserved, len: upto - writer.reserved },
        };
        self.submit(LogOp::Reserve { id, base: writer.base, upto }, None, op);
        self.measure_free_space(log.dir);
    }

    pub(super) fn reserve_done(&mut self, id: LogId, base: i64, upto: u64, result: io::Result<u32>) {
        let Some(log) = self.any_log_mut(id) else { return };
        let was_hollow = log.lacks_fallocate;
        let Some(writer) = log.writer_mut(base) else { return };
        writer.resizing = Resizing::No;
        match result {
            Ok(_) => {
                writer.reserved = writer.reserved.max(upto);
                (writer.skips_preallocation, writer.has_awaited_release, writer.is_trimmed) = (false, false, false);
            }
            // The file is lengthened instead, and its space not counted on.
            Err(error) if !was_hollow && file_ops::is_unsupported(&error) => log.lacks_fallocate = true,
            Err(error) if Shortage::of(&error).is_some() && !writer.skips_preallocation => {
                writer.skips_preallocation = true
            }
            Err(error) if Shortage::of(&error).is_some() && writer.appended <= writer.reserved => {}
            Err(error) if self.awaits_release(id, base, &error) => {}
            Err(error) => self.trouble(id, Trouble::at_segment("reserve space", base, error)),
        }
    }

    /// If `error` is the first to say that the disk is full, the writer tries again after all shards have released their space.
    pub(super) fn awaits_release(&mut self, id: LogId, base: i64, error: &io::Error) -> bool {
        let Some(log) = self.log_mut(id).filter(|_| Shortage::of(error) == Some(Shortage::Room)) else { return false };
        let index = log.dir;
        let Some(writer) = log.writer_mut(base).filter(|writer| !writer.has_awaited_release) else { return false };
        (writer.resizing, writer.has_awaited_release, writer.skips_preallocation) =
            (Resizing::AwaitsRelease, true, true);
        self.dirs[index].space.waiting.push(id);
        self.request_release(index);
        true
    }

    pub(super) fn request_release(&self, index: usize) {
        self.dirs[index].device.with(|state, _| state.release.request());
    }

    /// The disk is full: this shard removes its spare files there, and trims every active segment.
    pub(super) fn begin_release(&mut self, index: usize) {
        let (mut spares, mut trimmed) = (Vec::new(), Vec::new());
        // A shutdown does both anyway.
        let logs = (0..).map(LogId).zip(&mut self.logs).filter(|_| !self.closing.get());
        for (id, log) in logs.filter_map(|(id, log)| Some((id, log.as_deref_mut().filter(|log| log.dir == index)?))) {
            spares.extend(log.take_spares());
            let is_trimmed =
                log.writers.back_mut().is_some_and(|writer| writer.may_have_spare_space() && writer.order_trim());
            trimmed.extend(is_trimmed.then_some(id));
        }
        trimmed.iter().for_each(|id| self.mark_dirty(*id));

        let space = &mut self.dirs[index].space;
        (space.releasing, space.is_removing_spares, space.free_bytes) = (Some(trimmed), true, Some(0));
        let io = self.io.clone();
        self.start_on_dir(index, async move {
            for spare in spares {
                // The next start removes what stays.
                let _ = file_ops::unlink(&io, &spare).await;
            }
            Result::Space { dir: index, event: SpaceEvent::SparesRemoved }
        });
    }

    /// Tells the other shards once this one has released its space.
    pub(super) fn pump_release(&mut self, index: usize) {
        let (logs, dir) = (&self.logs, &mut self.dirs[index]);
        let Some(releasing) = &mut dir.space.releasing else { return };
        let is_trimming = |log: &Log| log.writers.iter().any(SegmentWriter::is_trimming);
        while releasing.pop_if(|id| !logs[id.0 as usize].as_deref().is_some_and(is_trimming)).is_some() {}
        if releasing.is_empty() && !dir.space.is_removing_spares {
            dir.space.releasing = None;
            dir.device.with(|state, me| state.release.finish(me));
        }
    }

    /// No shard is releasing space any more.
    pub(super) fn resume_after_release(&mut self, index: usize) {
        for id in std::mem::take(&mut self.dirs[index].space.waiting) {
            let writers = self.any_log_mut(id).into_iter().flat_map(|log| &mut log.writers);
            writers.filter(|it| it.resizing == Resizing::AwaitsRelease).for_each(|it| it.resizing = Resizing::No);
            self.mark_dirty(id);
        }
    }

    /// Starts the trims that were ordered for the log, once their writers are quiet.
    pub(super) fn drive_trims(&mut self, id: LogId, log: &mut Log) {
        let may_trim = matches!(log.health, Health::Good | Health::Short { .. }) && !self.closing.get();
        for at in 0..log.writers.len() {
            let writer = &mut log.writers[at];
            if writer.resizing != Resizing::AwaitsTrim || (may_trim && !writer.is_quiet()) {
                continue;
            }
            if !may_trim {
                writer.resizing = Resizing::No;
                continue;
            }

            let (base, len, is_recycled) =
                (writer.base, writer.appended.next_multiple_of(BLOCK_BYTES), writer.is_recycled);
            (writer.resizing, writer.reserved) = (Resizing::Trimming, writer.reserved.min(len));
            (writer.is_trimmed, writer.is_check_outdated) = (true, true);
            let file = if let WriterFile::Open(file) = &writer.file { Some(Rc::clone(file)) } else { None };
            let (io, turn) = (self.io.clone(), self.dirs[log.dir].file_check.clone());
            let path = names::segment(&log.name.dir, base);
            self.start_on(id, log, async move {
                let _turn = turn.acquire().await;
                Result::Trimmed { base, result: trim(&io, file, &path, len, is_recycled).await }
            });
        }
    }

    pub(super) fn trimmed(&mut self, id: LogId, base: i64, result: io::Result<()>) {
        let Some(writer) = self.any_log_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        writer.resizing = Resizing::No;
        match result {
            Ok(()) => marks::reached!("engine: preallocated space was released"),
            // Zeros beyond the recorded length do no harm, but stale batches would.
            Err(error) if Shortage::of(&error).is_some() && writer.is_recycled => writer.file = WriterFile::Closed,
            Err(error) if Shortage::of(&error).is_some() => {}
            Err(error) => self.fence(id, &Trouble::at_segment("release space", base, error)),
        }
    }

    pub(super) fn measure_free_space(&mut self, index: usize) {
        let (dir, now) = (&mut self.dirs[index], self.now);
        if now < dir.space.look_at {
            return;
        }
        dir.space.look_at = now.plus_millis(FREE_SPACE_MS);
        let (io, path) = (self.io.clone(), dir.path.clone());
        self.start_on_dir(index, async move {
            Result::Space { dir: index, event: SpaceEvent::Measured(file_ops::free_bytes(&io, &path).await) }
        });
    }

    pub(super) fn space_event(&mut self, index: usize, event: SpaceEvent) {
        let space = &mut self.dirs[index].space;
        match event {
            SpaceEvent::Measured(free_bytes) => space.free_bytes = free_bytes.ok(),
            SpaceEvent::SparesRemoved => space.is_removing_spares = false,
        }
    }
}

impl Log {
    /// Orders a trim of what an idle log has preallocated for a rate that it no longer has. Returns whether there is any.
    pub(super) fn order_idle_trim(&mut self) -> bool {
        let has_surplus =
            |writer: &&mut SegmentWriter| !writer.is_recycled && writer.reserved > writer.appended + 2 * GROW_SLOW_MAX;
        !self.config.preallocate && self.writers.back_mut().filter(has_surplus).is_some_and(SegmentWriter::order_trim)
    }
}

impl SegmentWriter {
    /// The length of a recovered file is unknown until it is opened.
    fn may_have_spare_space(&self) -> bool {
        !self.is_trimmed && (self.reserved == 0 || self.reserved > self.appended.next_multiple_of(BLOCK_BYTES))
    }

    /// False if the file is not there yet, is about to be sealed, or is being resized already.
    fn order_trim(&mut self) -> bool {
        let may_trim = self.resizing == Resizing::No && self.appended > 0 && self.is_created() && !self.is_rolled;
        if may_trim {
            self.resizing = Resizing::AwaitsTrim;
        }
        may_trim
    }
}

/// Shortens a segment's file to `len`.
async fn trim(io: &Io, file: Option<Rc<OpenFile>>, path: &Path, len: u64, is_recycled: bool) -> io::Result<()> {
    let file = match file {
        Some(file) => file,
        // Opening a lost file for writing would create an empty one. The file check reports it instead.
        None => match file_ops::if_exists(OpenFile::open(io, path, OpenMode::Read).await)? {
            Some(found) if found.len > len => OpenFile::open(io, path, OpenMode::Write).await?,
            _ => return Ok(()),
        },
    };
    file_ops::set_len(io, &file, len).await?;

    // A write at the new end has no stopper, so a crash must not bring the stale batches back behind it.
    if is_recycled { file_ops::sync_data(io, &file).await } else { Ok(()) }
}
