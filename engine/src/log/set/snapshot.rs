//! Writes the caller's producer state snapshots into a log's directory. The engine does not interpret their bytes.

use super::LogSet;
use super::tasks::LogOutcome;
use crate::log::config::LogId;
use crate::log::disk::{file_ops, names};
use crate::log::format::envelope::{self, Kind};
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::shortage::Shortage;
use crate::log::state::{FailedSnapshot, Log, Snapshot};
use crate::log::write::writer::SegmentWriter;

/// The pause after an I/O error, which is logged each time.
const ERROR_RETRY_MS: u64 = 10_000;

impl LogSet {
    /// Stores the caller's state after all records below the offset `upto`. Recovery returns the newest snapshot that
    /// is not above the log end offset.
    ///
    /// It is written in the background, and replaces one that is still waiting. A log that was never written to stores
    /// none.
    pub fn write_snapshot(&mut self, id: LogId, upto: i64, bytes: Vec<u8>) {
        let Some(log) = self.logs.get_mut(id) else { return };
        log.snapshots.queue(Snapshot { offset: upto, bytes });
        self.run_queue.push(log);
    }

    /// Starts to write the log's waiting snapshot, if it has one.
    pub(super) fn start_snapshot(&mut self, log: &mut Log) {
        // A suspended log may need retention to free space before it can resume.
        let blocks_retention = log.snapshots.blocks_retention();
        let may_write = if blocks_retention { log.status.is_stable() } else { log.status.is_online() };
        if !log.snapshots.is_write_due(self.now) || !log.dir.exists || !may_write {
            return;
        }
        if !self.flush_for_snapshot(log) {
            return;
        }
        let Some((snapshot, obsolete)) = log.snapshots.begin_write() else { return };

        let (io, semaphore, dir) = (self.io.clone(), self.runtime.semaphore(), log.name.dir.clone());
        self.tasks.spawn_for(log, async move {
            let _permit = semaphore.acquire().await;
            let path = names::snapshot(&dir, snapshot.offset);
            let payload = [&snapshot.offset.to_le_bytes()[..], &snapshot.bytes].concat();
            if let Err(error) = file_ops::replace(&io, &path, envelope::encode(Kind::Snapshot, &payload)).await {
                let shortage = Shortage::of(&error);
                // Segments can be deleted only after this write, so a full disk would otherwise stay full.
                if blocks_retention && shortage == Some(Shortage::DiskSpace) {
                    let _ = file_ops::unlink(&io, &names::reserve(names::parent(&dir))).await;
                }

                let is_shortage = shortage.is_some();
                if !is_shortage {
                    tracing::warn!(file = %path.display(), %error, "snapshot not written: recovery reads more of the log instead");
                }
                return LogOutcome::SnapshotWritten { failed: Some(FailedSnapshot { snapshot, is_shortage }) };
            }

            for offset in obsolete {
                // An extra snapshot does no harm, and the next startup finds it.
                let _ = file_ops::unlink(&io, &names::snapshot(&dir, offset)).await;
            }
            LogOutcome::SnapshotWritten { failed: None }
        });
    }

    /// Returns whether the next snapshot may be written, and otherwise requests the flush that it waits for.
    ///
    /// Local retention deletes the segments below a tiered log's snapshot, although their records stay in remote
    /// storage and their producer state is still needed. Recovery discards a snapshot of records that a power failure
    /// has dropped, so those are flushed first.
    fn flush_for_snapshot(&mut self, log: &mut Log) -> bool {
        if log.snapshots.awaited_flush().is_none()
            && log.retention.holds.is_tiered()
            && !log.are_durable_batches_flushed()
            && let Some(position) = log.writers.back().map(|last| (last.base, last.written()))
        {
            log.writers.iter_mut().for_each(SegmentWriter::request_flush);
            log.snapshots.await_flush(position);
            self.run_queue.push(log);
        }

        let Some(position) = log.snapshots.awaited_flush() else { return true };
        log.writers.iter().all(|writer| !writer.is_flush_requested() || (writer.base, writer.synced()) >= position)
    }

    pub(super) fn handle_snapshot_written(&mut self, id: LogId, failed: Option<FailedSnapshot>) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let Some(failed) = failed else { return log.snapshots.end_write() };

        let retry_at = self.now.plus_millis(if failed.is_shortage { SHORTAGE_RETRY_MS } else { ERROR_RETRY_MS });
        log.snapshots.retry(failed.snapshot, retry_at);
        self.run_queue.push_at(retry_at, id);
    }
}
