//! Tracks a log's producer state snapshots: those on disk, and the one that waits to be written.

use crate::log::limits::SNAPSHOTS_KEPT;
use crate::time::Mono;

/// The caller's state after all records below `offset`. The engine does not interpret the bytes.
pub(crate) struct Snapshot {
    pub(crate) offset: i64,
    pub(crate) bytes: Vec<u8>,
}

/// A snapshot that could not be written.
pub(crate) struct FailedSnapshot {
    pub(crate) snapshot: Snapshot,
    pub(crate) is_shortage: bool,
}

/// The base offset of a segment, and a byte position in it.
type LogPosition = (i64, u64);

#[derive(Default)]
pub(crate) struct Snapshots {
    /// The offsets of the snapshots that are on disk or being written, ascending.
    offsets: Vec<i64>,
    /// The offsets of other files that may exist: replaced snapshots, and those whose write failed. Recovery would load
    /// them, so a truncation must delete them too.
    obsolete: Vec<i64>,
    pending: Option<Snapshot>,
    /// A snapshot that waits for the log to be flushed up to this position. No newer one replaces it, or a busy log
    /// would never write any.
    awaiting_flush: Option<Box<(Snapshot, LogPosition)>>,
    /// The offset of the snapshot that is being written.
    writing: Option<i64>,
    /// The last retention check kept a segment only because a snapshot was not on disk yet.
    blocks_retention: bool,
    /// The earliest time of the next write after a failure.
    retry_at: Mono,
}

impl Snapshots {
    /// `offsets` are those of the files that recovery found, ascending.
    pub(crate) fn recovered(offsets: Vec<i64>) -> Snapshots {
        Snapshots { offsets, ..Snapshots::default() }
    }

    pub(crate) fn offsets(&self) -> &[i64] {
        &self.offsets
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// While a snapshot is on its way to disk, the offset from which recovery would still have to read the log. `None`
    /// otherwise.
    pub(crate) fn replay_start(&self) -> Option<i64> {
        let newest = self.offsets.iter().copied().rfind(|&offset| Some(offset) != self.writing);
        (self.is_waiting() || self.is_writing()).then(|| newest.unwrap_or(0))
    }

    pub(crate) fn blocks_retention(&self) -> bool {
        self.blocks_retention
    }

    pub(crate) fn set_blocks_retention(&mut self, blocks_retention: bool) {
        self.blocks_retention = blocks_retention;
    }

    /// Queues a snapshot, in place of any that has not been written yet.
    pub(crate) fn queue(&mut self, snapshot: Snapshot) {
        self.pending = Some(snapshot);
    }

    pub(crate) fn is_write_due(&self, now: Mono) -> bool {
        self.is_waiting() && !self.is_writing() && self.retry_at <= now
    }

    fn is_waiting(&self) -> bool {
        self.pending.is_some() || self.awaiting_flush.is_some()
    }

    /// How far the log must be flushed before the next write, once [`Snapshots::await_flush`] has set that.
    pub(crate) fn awaited_flush(&self) -> Option<LogPosition> {
        self.awaiting_flush.as_ref().map(|awaiting| awaiting.1)
    }

    /// Makes the queued snapshot the next one to be written.
    pub(crate) fn await_flush(&mut self, position: LogPosition) {
        assert!(self.awaiting_flush.is_none(), "one snapshot at a time waits for a flush");
        self.awaiting_flush = self.pending.take().map(|snapshot| Box::new((snapshot, position)));
    }

    /// Returns the snapshot to write, and the offsets of the old ones to delete afterwards.
    pub(crate) fn begin_write(&mut self) -> Option<(Snapshot, Vec<i64>)> {
        let snapshot = self.awaiting_flush.take().map(|awaiting| awaiting.0).or_else(|| self.pending.take())?;
        self.writing = Some(snapshot.offset);
        self.offsets.retain(|&offset| offset != snapshot.offset);
        self.offsets.push(snapshot.offset);
        self.offsets.sort_unstable();

        let excess = self.offsets.len().saturating_sub(SNAPSHOTS_KEPT);
        self.obsolete.retain(|&offset| offset != snapshot.offset);
        self.obsolete.extend(self.offsets.drain(..excess));
        Some((snapshot, self.obsolete.clone()))
    }

    /// The snapshot is on disk, and the obsolete ones are deleted.
    pub(crate) fn end_write(&mut self) {
        self.obsolete.clear();
        (self.writing, self.blocks_retention) = (None, false);
    }

    /// Ends a failed write. Its snapshot is queued again, unless a newer one is queued.
    pub(crate) fn retry(&mut self, snapshot: Snapshot, at: Mono) {
        self.offsets.retain(|&offset| offset != snapshot.offset);
        self.obsolete.push(snapshot.offset);
        self.pending.get_or_insert(snapshot);
        (self.writing, self.retry_at) = (None, at);
    }

    /// Forgets the snapshots above the new log end offset `end`, and returns the offsets of their files.
    pub(crate) fn truncate_to(&mut self, end: i64) -> Vec<i64> {
        self.pending.take_if(|snapshot| snapshot.offset > end);
        self.awaiting_flush.take_if(|awaiting| awaiting.0.offset > end);
        let is_above = |offset: &mut i64| *offset > end;
        self.obsolete.extract_if(.., is_above).chain(self.offsets.extract_if(.., is_above)).collect()
    }

    /// All snapshot files are about to be deleted.
    pub(crate) fn forget_files(&mut self) {
        self.offsets.clear();
        self.obsolete.clear();
    }

    pub(crate) fn discard_pending(&mut self) {
        (self.pending, self.awaiting_flush) = (None, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64) -> Snapshot {
        Snapshot { offset, bytes: Vec::new() }
    }

    #[test]
    fn a_write_makes_the_oldest_snapshot_obsolete() {
        let mut snapshots = Snapshots::recovered(vec![10, 20]);
        snapshots.queue(at(25));
        snapshots.queue(at(30));
        let (snapshot, obsolete) = snapshots.begin_write().unwrap();
        assert_eq!((snapshot.offset, obsolete, snapshots.offsets()), (30, vec![10], &[20, 30][..]));
    }

    #[test]
    fn the_log_is_needed_until_a_snapshot_is_durable() {
        let mut snapshots = Snapshots::recovered(vec![10]);
        assert_eq!(snapshots.replay_start(), None);
        snapshots.queue(at(30));
        assert_eq!(snapshots.replay_start(), Some(10));
        snapshots.begin_write().unwrap();
        assert_eq!(snapshots.replay_start(), Some(10));

        snapshots.queue(at(40));
        snapshots.end_write();
        assert_eq!(snapshots.replay_start(), Some(30));

        snapshots.begin_write().unwrap();
        snapshots.end_write();
        assert_eq!(snapshots.replay_start(), None);
    }

    #[test]
    fn the_log_is_still_needed_after_a_failed_write() {
        let mut snapshots = Snapshots::recovered(vec![10]);
        snapshots.queue(at(30));
        let (snapshot, _) = snapshots.begin_write().unwrap();
        snapshots.retry(snapshot, Mono(5));
        assert_eq!((snapshots.replay_start(), snapshots.offsets()), (Some(10), &[10][..]));
    }

    #[test]
    fn files_that_a_failed_write_left_are_deleted_by_a_truncation_or_the_next_write() {
        let mut snapshots = Snapshots::recovered(vec![10, 20]);
        snapshots.queue(at(30));
        let (snapshot, _) = snapshots.begin_write().unwrap();
        snapshots.retry(snapshot, Mono(5));
        assert_eq!(snapshots.truncate_to(25), [30]);

        snapshots.queue(at(25));
        let (snapshot, obsolete) = snapshots.begin_write().unwrap();
        assert_eq!(obsolete, [10]);
        snapshots.retry(snapshot, Mono(5));
        assert_eq!(snapshots.truncate_to(5), [10, 25, 20]);
    }

    #[test]
    fn a_snapshot_that_awaits_a_flush_keeps_the_log_and_is_not_replaced() {
        let mut snapshots = Snapshots::recovered(vec![10]);
        snapshots.queue(at(20));
        snapshots.await_flush((15, 500));
        assert_eq!((snapshots.replay_start(), snapshots.awaited_flush()), (Some(10), Some((15, 500))));

        snapshots.queue(at(30));
        assert_eq!(snapshots.begin_write().unwrap().0.offset, 20);
        snapshots.end_write();
        assert_eq!((snapshots.is_write_due(Mono(0)), snapshots.awaited_flush()), (true, None));
    }

    #[test]
    fn a_failed_write_is_retried_later_unless_it_is_truncated() {
        let mut snapshots = Snapshots::recovered(vec![10]);
        snapshots.queue(at(30));
        let (snapshot, _) = snapshots.begin_write().unwrap();
        snapshots.retry(snapshot, Mono(5));
        assert_eq!([Mono(4), Mono(5)].map(|now| snapshots.is_write_due(now)), [false, true]);

        assert_eq!(snapshots.truncate_to(5), [30, 10]);
        assert!(!snapshots.is_write_due(Mono(5)));
    }
}
