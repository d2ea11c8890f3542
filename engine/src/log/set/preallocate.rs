//! Preallocates space beyond a segment's end, and releases it: when the log is idle, and on a full disk before any
//! producer is refused.
//!
//! With preallocated space, a group commit need not change the file's length, and a write-back cannot find the disk
//! full.

use super::LogSet;
use super::dirs::DirState;
use super::failure::IoFailure;
use super::ops::LogOp;
use super::tasks::{DirOutcome, LogOutcome};
use crate::io::{FileId, Op, OpenMode};
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::limits::{BLOCK_BYTES, FREE_SPACE_MS, GROW_SLOW_MAX};
use crate::log::shortage::Shortage;
use crate::log::state::Log;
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
    /// The last measurement, if it succeeded.
    free_bytes: Option<u64>,
    /// The earliest time of the next measurement.
    measure_at: Mono,
    /// While this shard releases its space: the logs that are still being shrunk.
    shrinking: Option<Vec<LogId>>,
    is_removing_spares: bool,
    /// The logs that wait until all shards have released their space.
    waiting: Vec<LogId>,
}

/// The result of a task that concerns free space.
pub(super) enum SpaceOutcome {
    Measured(io::Result<u64>),
    SparesRemoved,
}

impl DirSpace {
    pub(super) fn handle(&mut self, outcome: SpaceOutcome) {
        match outcome {
            SpaceOutcome::Measured(free_bytes) => self.free_bytes = free_bytes.ok(),
            SpaceOutcome::SparesRemoved => self.is_removing_spares = false,
        }
    }
}

impl DirState {
    /// Requests that all shards release the space that they have preallocated here.
    pub(super) fn request_space_release(&self) {
        self.device.with(|state, _| state.release.request());
    }
}

impl LogSet {
    /// Makes all shards release the space that they have preallocated in the log directory `data`. The future completes
    /// when they have, or after `timeout_ms`.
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

    /// The inputs that decide how much space the log's writer with the index `at` preallocates.
    pub(super) fn growth(&self, log: &Log, at: usize) -> Growth {
        let needs_exact_size = log.writers[at].skips_preallocation || log.writers[at].is_rolled;
        let measured = self.dirs[log.dir.log_dir].space.free_bytes;
        let free_bytes = if needs_exact_size { 0 } else { measured.unwrap_or(u64::MAX) };
        Growth { bytes_per_s: log.activity.rate.bytes_per_s, free_bytes }
    }

    /// Grows the file of the log's writer with the index `at`, if it is running out of space.
    pub(super) fn preallocate(&mut self, log: &mut Log, at: usize, file: FileId) {
        let (growth, writer) = (self.growth(log, at), &mut log.writers[at]);
        // A log without new batches keeps the space that it has, even if the file was shrunk.
        if writer.resizing != Resizing::No || !writer.has_bytes_to_write() {
            return;
        }
        let Some(upto) = growth.next_length(writer.reserved, writer.appended, &log.config) else { return };

        writer.resizing = Resizing::Growing;
        let op = match log.dir.lacks_fallocate {
            true => Op::SetLen { file, len: upto },
            false => Op::Allocate { file, at: writer.reserved, len: upto - writer.reserved },
        };
        self.ops.submit(&self.io, LogOp::Preallocate { id: log.id, base: writer.base, upto }, None, op);
        self.measure_free_space(log.dir.log_dir);
    }

    pub(super) fn handle_preallocation(&mut self, id: LogId, base: i64, upto: u64, result: io::Result<u32>) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let used_fallocate = !log.dir.lacks_fallocate;
        let Some(writer) = log.writer_mut(base) else { return };
        writer.resizing = Resizing::No;
        match result {
            Ok(_) => {
                writer.reserved = writer.reserved.max(upto);
                (writer.skips_preallocation, writer.has_awaited_release, writer.is_shrunk) = (false, false, false);
            }
            // From now on the file is only lengthened, which guarantees no space.
            Err(error) if used_fallocate && file_ops::is_unsupported(&error) => log.dir.lacks_fallocate = true,

            // After a shortage, allocate only the space that is needed, then wait for all shards to release theirs,
            // then give up.
            Err(error) if Shortage::of(&error).is_some() && !writer.skips_preallocation => {
                writer.skips_preallocation = true;
            }
            Err(error) if Shortage::of(&error).is_some() && writer.appended <= writer.reserved => {}
            Err(error) if self.wait_for_space_release(id, base, &error) => {}
            Err(error) => self.handle_io_failure(id, IoFailure::new("reserve space", base, error)),
        }
    }

    /// If `error` is the writer's first disk-full error, schedules a retry for when all shards have released their
    /// preallocated space. Returns whether a retry was scheduled.
    pub(super) fn wait_for_space_release(&mut self, id: LogId, base: i64, error: &io::Error) -> bool {
        let is_disk_full = Shortage::of(error) == Some(Shortage::DiskSpace);
        let Some(log) = self.logs.get_mut(id).filter(|_| is_disk_full) else { return false };
        let dir = &mut self.dirs[log.dir.log_dir];
        let Some(writer) = log.writer_mut(base).filter(|writer| !writer.has_awaited_release) else { return false };

        writer.resizing = Resizing::AwaitsRelease;
        (writer.has_awaited_release, writer.skips_preallocation) = (true, true);
        dir.space.waiting.push(id);
        dir.request_space_release();
        true
    }

    /// The log directory `index` is full. This shard removes its spare files there, and shrinks every active segment.
    pub(super) fn begin_space_release(&mut self, index: usize) {
        // A shutdown removes the spare files and shrinks the segments anyway.
        let (is_closing, mut spares, mut shrinking) = (self.is_closing.get(), Vec::new(), Vec::new());
        for log in self.logs.iter_mut().filter(|log| !is_closing && log.dir.log_dir == index) {
            spares.extend(log.spares.take_all());
            if log.writers.back_mut().is_some_and(|writer| may_have_surplus(writer) && request_shrink(writer)) {
                shrinking.push(log.id);
                self.run_queue.push(log);
            }
        }

        let (io, dir) = (self.io.clone(), &mut self.dirs[index]);
        (dir.space.shrinking, dir.space.is_removing_spares, dir.space.free_bytes) = (Some(shrinking), true, Some(0));
        self.tasks.spawn_for_dir(dir, async move {
            for spare in spares {
                // If this fails, the next startup removes the file.
                let _ = file_ops::unlink(&io, &spare).await;
            }
            DirOutcome::Space(SpaceOutcome::SparesRemoved)
        });
    }

    /// Notifies the other shards once this one has released its space.
    pub(super) fn poll_space_release(&mut self, index: usize) {
        let (logs, dir) = (&self.logs, &mut self.dirs[index]);
        let Some(shrinking) = &mut dir.space.shrinking else { return };
        let is_shrinking = |log: &Log| log.writers.iter().any(SegmentWriter::is_shrinking);
        while shrinking.pop_if(|id| !logs.get_any(*id).is_some_and(is_shrinking)).is_some() {}

        if shrinking.is_empty() && !dir.space.is_removing_spares {
            dir.space.shrinking = None;
            dir.device.with(|state, me| state.release.finish(me));
        }
    }

    /// No shard is releasing space any more, so the waiting writers try again.
    pub(super) fn resume_after_space_release(&mut self, index: usize) {
        for id in std::mem::take(&mut self.dirs[index].space.waiting) {
            let Some(log) = self.logs.get_any_mut(id) else { continue };
            for writer in log.writers.iter_mut().filter(|writer| writer.resizing == Resizing::AwaitsRelease) {
                writer.resizing = Resizing::No;
            }
            self.run_queue.push(log);
        }
    }

    /// Shrinks the segment files whose unused preallocated space is to be released, each once it has no I/O in flight.
    pub(super) fn release_preallocated_space(&self, log: &mut Log) {
        for at in 0..log.writers.len() {
            let writer = &mut log.writers[at];
            if writer.resizing != Resizing::AwaitsShrink {
                continue;
            }
            if !log.status.is_stable() || self.is_closing.get() {
                writer.resizing = Resizing::No;
                continue;
            }
            if !writer.has_no_io_in_flight() {
                continue;
            }

            let (base, is_recycled) = (writer.base, writer.is_recycled);
            let len = writer.appended.next_multiple_of(BLOCK_BYTES);
            (writer.resizing, writer.reserved) = (Resizing::Shrinking, writer.reserved.min(len));
            (writer.is_shrunk, writer.is_lost_file_check_outdated) = (true, true);

            let file = if let WriterFile::Open(file) = &writer.file { Some(Rc::clone(file)) } else { None };
            let (io, semaphore) = (self.io.clone(), self.dirs[log.dir.log_dir].file_checks.clone());
            let path = names::segment(&log.name.dir, base);
            self.tasks.spawn_for(log, async move {
                let _permit = semaphore.acquire().await;
                LogOutcome::Shrunk { base, result: shrink_file(&io, file, &path, len, is_recycled).await }
            });
        }
    }

    pub(super) fn handle_shrunk(&mut self, id: LogId, base: i64, result: io::Result<()>) {
        let Some(writer) = self.logs.get_any_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        writer.resizing = Resizing::No;
        match result {
            Ok(()) => marks::reached!("engine: preallocated space was released"),
            // The file may still have its old length. Zeros there do no harm, but a recycled file's old batches would,
            // so it is opened again to find out.
            Err(error) if Shortage::of(&error).is_some() && writer.is_recycled => writer.file = WriterFile::Closed,
            Err(error) if Shortage::of(&error).is_some() => {}
            Err(error) => self.mark_unwritable(id, &IoFailure::new("release space", base, error)),
        }
    }

    /// Refreshes the free space of the log directory `index`, unless the last measurement is recent.
    pub(super) fn measure_free_space(&mut self, index: usize) {
        let dir = &mut self.dirs[index];
        if self.now < dir.space.measure_at {
            return;
        }
        dir.space.measure_at = self.now.plus_millis(FREE_SPACE_MS);
        let (io, path) = (self.io.clone(), dir.path.clone());
        self.tasks.spawn_for_dir(dir, async move {
            DirOutcome::Space(SpaceOutcome::Measured(file_ops::free_bytes(&io, &path).await))
        });
    }
}

/// Requests the release of the space that an idle log has preallocated for a rate that it no longer has. Returns
/// whether there is any.
pub(super) fn request_idle_shrink(log: &mut Log) -> bool {
    let has_surplus =
        |writer: &&mut SegmentWriter| !writer.is_recycled && writer.reserved > writer.appended + 2 * GROW_SLOW_MAX;
    !log.config.preallocate && log.writers.back_mut().filter(has_surplus).is_some_and(request_shrink)
}

/// The length of a recovered file is unknown, and `reserved` is zero, until the file is opened.
fn may_have_surplus(writer: &SegmentWriter) -> bool {
    !writer.is_shrunk && (writer.reserved == 0 || writer.reserved > writer.appended.next_multiple_of(BLOCK_BYTES))
}

/// Returns false if the file does not exist yet, is about to be sealed, or is being resized already.
fn request_shrink(writer: &mut SegmentWriter) -> bool {
    let may_shrink = writer.resizing == Resizing::No && writer.appended > 0 && writer.is_created() && !writer.is_rolled;
    if may_shrink {
        writer.resizing = Resizing::AwaitsShrink;
    }
    may_shrink
}

/// Shrinks a segment's file to `len`, which removes no batch.
async fn shrink_file(io: &Io, file: Option<Rc<OpenFile>>, path: &Path, len: u64, is_recycled: bool) -> io::Result<()> {
    let file = match file {
        Some(file) => file,
        // Opening a lost file for writing would create an empty one. The file check reports it instead.
        None => match file_ops::if_exists(OpenFile::open(io, path, OpenMode::Read).await)? {
            Some(found) if found.len > len => OpenFile::open(io, path, OpenMode::Write).await?,
            _ => return Ok(()),
        },
    };
    file_ops::set_len(io, &file, len).await?;

    // A write at the new end has no zero terminator, so a crash must not bring back the old batches after it.
    if is_recycled { file_ops::sync_data(io, &file).await } else { Ok(()) }
}
