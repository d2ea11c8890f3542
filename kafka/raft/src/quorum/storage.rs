//! Disk completions, flushes, truncation and snapshots. The operation queue is in `disk`.

use super::Quorum;
use super::serve_fetch::Fetch;
use super::serve_snapshot::SnapshotFetch;
use crate::clock::Now;
use crate::control::ControlBatch;
use crate::disk::DiskOp;
use crate::effect::Effect;
use crate::log::{Log, OffsetAndEpoch};
use crate::snapshot::Snapshot;

/// What to do when a disk operation completes.
#[derive(Debug)]
pub(super) enum Completion {
    Nothing,
    Flushed(i64),
    Installed(OffsetAndEpoch),
    RespondToFetch(Fetch),
    RespondToFetchSnapshot(SnapshotFetch),
}

impl Quorum {
    /// Reports that the outstanding [`DiskOp`] has completed. `read` is empty unless the operation was a read.
    ///
    /// A failed operation is never reported or retried: the host drops the state machine instead.
    pub fn handle_disk(&mut self, now: Now, read: Vec<u8>) {
        self.timeout_extension.disk_finished(now.mono_ms);
        self.handle_event(now, |quorum| match quorum.disk.finish() {
            Completion::Nothing => {}
            Completion::Flushed(offset) => quorum.flushed_offset = offset,
            Completion::Installed(id) => {
                (quorum.flushed_offset, quorum.committed_offset) = (id.offset, id.offset);
                quorum.effects.push_back(Effect::LoadSnapshot(id));
            }
            Completion::RespondToFetch(fetch) => quorum.respond_with_records(&fetch, read),
            Completion::RespondToFetchSnapshot(fetch) => quorum.respond_with_chunk(&fetch, read),
        });
    }

    /// The id and first batch of a snapshot of all records below `end_offset`, the last of which has the given
    /// timestamp.
    ///
    /// Returns `None` unless a committed batch of the log ends at `end_offset`.
    pub fn snapshot_header(&self, end_offset: i64, last_timestamp_ms: i64) -> Option<(OffsetAndEpoch, Vec<u8>)> {
        let is_committed = end_offset > self.log.start().offset && end_offset <= self.committed_offset;
        let id =
            self.log.batch_boundary_at_or_below(end_offset).filter(|id| id.offset == end_offset && is_committed)?;
        let membership = self.log.memberships_until(end_offset).last()?;
        let mut batch = ControlBatch::new(0, id.epoch, self.clock.now.wall_ms).snapshot_header(last_timestamp_ms);
        if let Some(voters) = &membership.voters {
            batch = batch.kraft_version(membership.kraft_version).voters(voters);
        }
        Some((id, batch.build()))
    }

    /// Reports that a snapshot is durable under its final name. It is offered to followers unless a newer one exists.
    pub fn handle_snapshot_written(&mut self, id: OffsetAndEpoch, size_bytes: u64) {
        assert!(id.offset <= self.committed_offset, "a snapshot of records that are not committed");
        self.log.add_snapshot(id, size_bytes);
    }

    /// Advances the log start to this snapshot, if it is still offered. The host must not delete anything before it
    /// gets [`DiskOp::DeleteBefore`], because reads may still be queued.
    pub fn delete_before(&mut self, id: OffsetAndEpoch) {
        if self.log.snapshot_size_bytes(id).is_some() {
            self.log.delete_before(id);
            self.disk.push(DiskOp::DeleteBefore(id.offset), Completion::Nothing);
        }
    }

    pub(super) fn flush(&mut self) {
        if self.flushing_offset < self.log.end().offset {
            self.flushing_offset = self.log.end().offset;
            self.disk.push(DiskOp::Flush, Completion::Flushed(self.flushing_offset));
        }
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.flushed_offset == self.log.end().offset
    }

    pub(super) fn truncate(&mut self, end_offset: i64) {
        assert!(self.is_flushed(), "a pending flush would report truncated offsets");
        assert!(end_offset >= self.high_watermark, "committed records are never truncated");
        self.log.truncate(end_offset);
        (self.flushed_offset, self.flushing_offset) = (end_offset, end_offset);
        self.disk.push(DiskOp::Truncate(end_offset), Completion::Nothing);
    }

    /// Replaces the log with the snapshot whose last chunk has been queued for the disk.
    pub(super) fn install_snapshot(&mut self, snapshot: Snapshot) {
        assert!(self.is_flushed(), "a pending flush would report offsets of the old log");
        let id = snapshot.id;
        assert!(id.offset > self.high_watermark, "installing a snapshot advances the high watermark");
        self.log = Log::new(snapshot, self.config.static_voters.clone());
        // The old log stays on disk until the reset completes, and the new high watermark does not apply to it. So no
        // further records of the old log may be reported as committed.
        self.flushed_offset = self.committed_offset;
        (self.flushing_offset, self.high_watermark) = (id.offset, id.offset);

        // The snapshot becomes durable before the log is discarded. After a crash in between, `Recovery` discards the
        // log at the next start.
        self.disk.push(DiskOp::FinishSnapshot(id), Completion::Nothing);
        self.disk.push(DiskOp::Reset(id.offset), Completion::Installed(id));
    }
}
