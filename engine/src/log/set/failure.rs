//! Handles I/O errors and resource shortages.
//!
//! A failed write or flush is never retried: the kernel may have dropped the pages, and a second attempt would only
//! appear to succeed. The log is unwritable until a restart has recovered it from disk.
//!
//! A [`Shortage`], such as a full disk, loses nothing that was acknowledged. The unwritten batches are truncated, and
//! the log is suspended until a probe finds the resource available.

use super::LogSet;
use super::tasks::LogOutcome;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::event::StorageEvent;
use crate::log::limits::{FULL_RESERVE_BYTES, OPEN_TIMEOUT_MS, SHORTAGE_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Log, LogStatus, ResourceNeed, TruncationCause};
use crate::shard::Io;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

/// A failed operation on a segment.
pub(super) struct IoFailure {
    /// Names the operation in the error message.
    operation: &'static str,
    /// The segment's base offset.
    base: i64,
    error: io::Error,
}

impl IoFailure {
    pub(super) fn new(operation: &'static str, base: i64, error: io::Error) -> IoFailure {
        IoFailure { operation, base, error }
    }

    /// A failed truncation. Operators match on the error message, which calls the operation "cut".
    pub(super) fn of_truncation(base: i64, error: io::Error) -> IoFailure {
        IoFailure::new("cut", base, error)
    }

    fn shortage(&self) -> Option<Shortage> {
        let shortage = Shortage::of(&self.error);
        shortage.filter(|_| !marks::injected_bug!("engine: fail a log when descriptors run out"))
    }
}

/// A shard's resource shortages. One message is logged when they begin and one when they end, however many logs are
/// affected.
pub(super) struct Shortages {
    /// The logs that refuse appends.
    logs: BTreeSet<LogId>,
    /// The [requests](crate::log::disk::descriptors::Descriptors::requests) to close idle files that this shard has
    /// served.
    descriptor_requests: u64,
}

impl Shortages {
    pub(super) fn new(descriptor_requests: u64) -> Shortages {
        Shortages { logs: BTreeSet::new(), descriptor_requests }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    fn begin(&mut self, log: &Log, shortage: Shortage, error: &io::Error) {
        let (is_first, dir) = (self.logs.is_empty(), log.name.dir.display());
        self.logs.insert(log.id);
        if !is_first {
            return tracing::debug!(log = %dir, %error, "{shortage}: appends are refused here, too");
        }

        let (what, until) = match shortage {
            Shortage::DiskSpace => ("disk full", "space and inodes are available"),
            Shortage::FileDescriptors => (
                "no file can be opened",
                "files can be opened again; raise the open file limit (ulimit -n, LimitNOFILE)",
            ),
            Shortage::Memory => ("the system is short of memory", "memory is available"),
        };
        tracing::warn!(log = %dir, %error, "{what}: appends are refused until {until}, on this and any other affected log");
    }

    /// The log accepts appends again, or is unwritable or deleted.
    pub(super) fn end(&mut self, id: LogId) {
        if self.logs.remove(&id) && self.logs.is_empty() {
            tracing::info!("resource shortage is over: all logs accept appends again");
        }
    }
}

impl LogSet {
    /// Starts to drain the log after a shortage, and marks it unwritable after any other error.
    pub(super) fn handle_io_failure(&mut self, id: LogId, failure: IoFailure) {
        let Some(shortage) = failure.shortage() else { return self.mark_unwritable(id, &failure) };
        if shortage == Shortage::FileDescriptors {
            self.devices.descriptors().request();
            self.close_idle_files();
        }

        // A truncation that was requested and has not started is carried out together with the one that follows the
        // drain.
        let Some(log) = self.logs.get_any_mut(id) else { return };
        log.truncation.deferred_to = match log.status {
            LogStatus::Online => None,
            LogStatus::Truncating { to, cause: TruncationCause::Requested, is_started: false } => Some(to),
            LogStatus::Switching { is_started } if !is_started || log.truncation.deferred_to.is_some() => {
                log.truncation.deferred_to
            }
            _ => return,
        };

        let bytes = match (shortage, log.writer(failure.base)) {
            (Shortage::DiskSpace, Some(writer)) => writer.appended.saturating_sub(writer.written()),
            _ => 0,
        };
        log.status = LogStatus::Draining(ResourceNeed { shortage, bytes });
        self.jobs.relocator.restart(id);
        self.shortages.begin(log, shortage, &failure.error);
        if shortage == Shortage::DiskSpace {
            self.dirs[log.dir.log_dir].request_space_release();
        }
    }

    /// Handles a failure to open a file. While other files can be closed to free a descriptor, the log stays online for
    /// a limited time. Returns whether it does.
    pub(super) fn wait_for_descriptor(&mut self, id: LogId, failure: IoFailure) -> bool {
        let may_help = Shortage::of(&failure.error) == Some(Shortage::FileDescriptors) && self.close_idle_files();
        let Some(log) = self.logs.get_any_mut(id) else { return false };
        let since = *log.dir.open_failing_since.get_or_insert(self.now);

        let waits = may_help && self.now.since(since).as_millis() < u128::from(OPEN_TIMEOUT_MS);
        if !waits {
            self.handle_io_failure(id, failure);
        }
        waits
    }

    /// Closes idle files if any shard has run out of descriptors.
    pub(super) fn serve_descriptor_requests(&mut self) {
        let requests = self.devices.descriptors().requests();
        // Files stay open during a shutdown, which restores a lost segment file from its open descriptor.
        if std::mem::replace(&mut self.shortages.descriptor_requests, requests) != requests && !self.is_closing.get() {
            self.close_idle_files();
        }
    }

    /// Makes the log refuse all writes until a restart. Its durable records stay readable.
    pub(super) fn mark_unwritable(&mut self, id: LogId, failure: &IoFailure) {
        let Some(mut log) = self.logs.take(id) else { return };
        self.mark_log_unwritable(&mut log, failure);
        self.logs.put_back(log);
    }

    /// Like [`LogSet::mark_unwritable`], for a log that is out of its slot.
    pub(super) fn mark_log_unwritable(&mut self, log: &mut Log, failure: &IoFailure) {
        if log.status.is_unwritable_or_deleting() {
            return;
        }
        let file = names::segment(&log.name.dir, failure.base);
        let error = format!("{}: {}: {}", file.display(), failure.operation, failure.error);
        // Operators match on this message, in which "fenced" means unwritable.
        tracing::error!(%error, "the log is fenced until a restart has verified it");
        log.status = LogStatus::Unwritable;

        let dir = &mut self.dirs[log.dir.log_dir];
        dir.journal.record_unwritable(log);
        dir.account_write_back(log);
        self.memory.discard_unwritten(log);
        self.shortages.end(log.id);
        self.events.push_back(StorageEvent::Unwritable { id: log.id, error });
    }

    /// The log has drained. Schedules the truncation of the batches that did not reach their files.
    pub(super) fn truncate_unwritten(&mut self, log: &mut Log, need: ResourceNeed) {
        let unfinished = log.writers.iter().find(|writer| !writer.is_written() || !writer.is_created());
        let written_end = unfinished.map_or(log.offsets.end(), |writer| writer.last_written_batch_end().offset);

        // Journaled batches cannot be dropped, and their space was preallocated. A disk that refuses them is broken.
        if let Some(writer) = unfinished.filter(|_| written_end < log.offsets.durable()) {
            // In the error message, "fill" is the write of journaled batches to their segment.
            let failure = IoFailure::new("fill", writer.base, io::ErrorKind::StorageFull.into());
            return self.mark_log_unwritable(log, &failure);
        }

        let to = written_end.max(log.offsets.durable()).min(log.truncation.deferred_to.unwrap_or(i64::MAX));
        log.status = LogStatus::Truncating { to, cause: TruncationCause::Shortage(need), is_started: false };
    }

    /// Checks whether a suspended log's resource is available again, once that is due.
    pub(super) fn start_probe(&self, log: &mut Log) {
        let LogStatus::Suspended { need, probe_at, is_probing: false } = log.status else { return };
        if probe_at > self.now {
            return;
        }
        log.status = LogStatus::Suspended { need, probe_at, is_probing: true };

        // A symbolic link may lead to another file system than that of the log directory.
        let (io, log_dir) = (self.io.clone(), log.name.data_dir().to_owned());
        let file_system = if log.dir.is_symlink { log.name.dir.clone() } else { log_dir.clone() };
        let file = names::spares(&log_dir).join(format!("{}.probe", self.shard));
        self.tasks
            .spawn_for(log, async move { LogOutcome::Probed(probe(&io, &file_system, &log_dir, &file, need).await) });
    }

    pub(super) fn handle_probe(&mut self, id: LogId, result: io::Result<bool>) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let LogStatus::Suspended { need, .. } = log.status else { return };
        if !matches!(result, Ok(true)) {
            let probe_at = self.now.plus_millis(SHORTAGE_RETRY_MS);
            log.status = LogStatus::Suspended { need, probe_at, is_probing: false };
            return self.run_queue.push_at(probe_at, id);
        }

        (log.status, log.dir.open_failing_since) = (LogStatus::Online, None);
        // On a disk that was just full, the next write allocates only the space that it needs.
        log.writers.iter_mut().for_each(|writer| writer.skips_preallocation = need.shortage == Shortage::DiskSpace);
        self.shortages.end(id);
        self.events.push_back(StorageEvent::AppendsResumed { id });
    }
}

/// Whether `need` can be met. Free space says nothing about inodes and descriptors, so this also creates `file`.
async fn probe(io: &Io, file_system: &Path, log_dir: &Path, file: &Path, need: ResourceNeed) -> io::Result<bool> {
    let free_bytes = file_ops::free_bytes(io, file_system).await?;
    if need.shortage == Shortage::DiskSpace && free_bytes < need.bytes + FULL_RESERVE_BYTES {
        return Ok(false);
    }

    file_ops::make_dir(io, &names::private(log_dir)).await?;
    file_ops::make_dir(io, &names::spares(log_dir)).await?;
    drop(OpenFile::open(io, file, OpenMode::Write).await?);
    file_ops::unlink(io, file).await?;
    Ok(true)
}
