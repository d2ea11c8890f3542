//! What the disk's completions mean, and the snapshots that the host takes. The queue itself is in `disk`.

use super::Quorum;
use super::serve_fetch::Fetch;
use super::serve_snapshot::SnapshotFetch;
use crate::clock::Now;
use crate::control::ControlBatch;
use crate::disk::DiskOp;
use crate::effect::Effect;
use crate::log::{Log, OffsetAndEpoch};
use crate::snapshot::Snapshot;

/// What follows when an operation is done.
#[derive(Debug)]
pub(super) enum Then {
    Nothing,
    Flushed(i64),
    Installed(OffsetAndEpoch),
    AnswerFetch(Fetch),
    AnswerSnapshotFetch(SnapshotFetch),
}

impl Quorum {
    /// The [`DiskOp`] that was out is done; `read` is empty unless it was a read.
    ///
    /// An operation that fails is never reported or repeated: the host drops the machine.
    pub fn handle_disk(&mut self, now: Now, read: Vec<u8>) {
        self.slack.disk_finished(now.mono_ms);
        self.event(now, |quorum| match quorum.disk.finish() {
            Then::Nothing => {}
            Then::Flushed(offset) => quorum.flushed_offset = offset,
            Then::Installed(id) => {
                (quorum.flushed_offset, quorum.committed_offset) = (id.offset, id.offset);
                quorum.effects.push_back(Effect::LoadSnapshot(id));
            }
            Then::AnswerFetch(fetch) => quorum.answer_with_records(&fetch, read),
            Then::AnswerSnapshotFetch(fetch) => quorum.answer_with_piece(&fetch, read),
        });
    }

    /// The id and first batch of a snapshot of all records below `end_offset`, the last of which has this timestamp.
    ///
    /// `None` unless a committed batch of the log ends there.
    pub fn snapshot_header(&self, end_offset: i64, last_timestamp_ms: i64) -> Option<(OffsetAndEpoch, Vec<u8>)> {
        let is_committed = end_offset > self.log.start().offset && end_offset <= self.committed_offset;
        let id = self.log.floor(end_offset).filter(|id| id.offset == end_offset && is_committed)?;
        let membership = self.log.memberships_until(end_offset).last()?;
        let mut batch = ControlBatch::new(0, id.epoch, self.clock.now.wall_ms).snapshot_header(last_timestamp_ms);
        if let Some(voters) = &membership.voters {
            batch = batch.kraft_version(membership.kraft_version).voters(voters);
        }
        Some((id, batch.build()))
    }

    /// The host's snapshot is durable under its name. It is offered to followers, unless a newer one came meanwhile.
    pub fn handle_snapshot_written(&mut self, id: OffsetAndEpoch, size_bytes: u64) {
        assert!(id.offset <= self.committed_offset, "a snapshot of records that are not committed");
        self.log.add_snapshot(id, size_bytes);
    }

    /// Lets the log start at this snapshot, if it is still offered. The host deletes on [`DiskOp::DeleteBefore`], not
    /// earlier: reads may be waiting.
    pub fn delete_before(&mut self, id: OffsetAndEpoch) {
        if self.log.snapshot_size_bytes(id).is_some() {
            self.log.delete_before(id);
            self.disk.push(DiskOp::DeleteBefore(id.offset), Then::Nothing);
        }
    }

    pub(super) fn flush(&mut self) {
        if self.flushing_offset < self.log.end().offset {
            self.flushing_offset = self.log.end().offset;
            self.disk.push(DiskOp::Flush, Then::Flushed(self.flushing_offset));
        }
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.flushed_offset == self.log.end().offset
    }

    pub(super) fn truncate(&mut self, end_offset: i64) {
        assert!(self.is_flushed(), "a flush under way would report offsets that are cut");
        self.log.truncate(end_offset);
        (self.flushed_offset, self.flushing_offset) = (end_offset, end_offset);
        self.disk.push(DiskOp::Truncate(end_offset), Then::Nothing);
    }

    /// Replaces the log by the snapshot whose last piece is on its way to the disk.
    pub(super) fn install(&mut self, snapshot: Snapshot) {
        assert!(self.is_flushed(), "a flush under way would report offsets of the old log");
        let id = snapshot.id;
        self.log = Log::new(snapshot, self.config.static_voters.clone());
        // The new high watermark says nothing about the old log, which is on the disk for a while yet.
        self.flushed_offset = self.committed_offset;
        (self.flushing_offset, self.high_watermark) = (id.offset, id.offset);
        self.disk.push(DiskOp::FinishSnapshot(id), Then::Nothing);
        self.disk.push(DiskOp::Reset(id.offset), Then::Installed(id));
    }
}
