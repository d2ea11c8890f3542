//! When a replica takes and writes its producer snapshots. Their format is in [`snapshot`].
//!
//! A snapshot is taken at the log end offset, but written only once the log is durable up to there. Otherwise recovery after a crash
//! could find the state of records that are gone.

use crate::io::Offset;
use crate::limits::{SNAPSHOT_BYTES_MAX, SNAPSHOT_INTERVAL_BYTES, SNAPSHOT_INTERVAL_FACTOR};
use crate::partition::producers::Producers;
use crate::partition::snapshot;
use crate::store::{LogId, Storage};

#[derive(Debug, Default)]
pub(crate) struct ProducerSnapshots {
    /// The size of the batches with a producer id since the last snapshot was taken.
    bytes_since: u64,
    /// The size of that snapshot.
    size_bytes: u64,
    /// The offset of the newest snapshot in storage.
    written: Option<Offset>,
    /// A snapshot that waits for the log to be durable up to its offset.
    pending: Option<(Offset, Vec<u8>)>,
    /// Recovery has rebuilt the producer state from the log alone, which began at this offset.
    incomplete_below: Option<Offset>,
}

impl ProducerSnapshots {
    /// The offset of the newest snapshot in storage.
    pub(crate) fn written(&self) -> Option<Offset> {
        self.written
    }

    /// The offset from which recovery needs the log to rebuild the producer state. If the state is too large for a
    /// snapshot, this is `Offset::MAX`, or the log would be retained forever.
    pub(crate) fn replay_start(&self) -> Offset {
        if self.size_bytes > SNAPSHOT_BYTES_MAX as u64 { Offset::MAX } else { self.written.unwrap_or(Offset(0)) }
    }

    /// Whether a snapshot waits for the log to be durable up to its offset.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Recovery has loaded the producer state from the snapshot at `offset`, or else from the log, which begins at `local_start`.
    pub(crate) fn handle_recovery(&mut self, offset: Option<Offset>, local_start: Offset) {
        (self.written, self.pending) = (offset, None);
        self.incomplete_below = (offset.is_none() && local_start > Offset(0)).then_some(local_start);
    }

    /// The offset below which the producer state lacks all batches.
    pub(crate) fn incomplete_below(&self) -> Option<Offset> {
        self.incomplete_below
    }

    pub(crate) fn mark_complete(&mut self) {
        self.incomplete_below = None;
    }

    /// Counts an appended batch with a producer id, and takes a snapshot if one is due. Large snapshots are taken less often.
    #[inline]
    pub(crate) fn count_batch(&mut self, size_bytes: usize, producers: &Producers, log_end: Offset) {
        self.bytes_since += size_bytes as u64;
        if self.bytes_since >= SNAPSHOT_INTERVAL_BYTES.max(self.size_bytes * SNAPSHOT_INTERVAL_FACTOR) {
            self.take(producers, log_end);
        }
    }

    pub(crate) fn take(&mut self, producers: &Producers, log_end: Offset) {
        // A snapshot cannot distinguish a revocation (the abort marker of a region failover) from an ordinary abort, so
        // recovery must read it from the log.
        if producers.transactions.has_uncommitted_revocation() || self.incomplete_below.is_some() {
            return;
        }

        let bytes = snapshot::encode(producers);
        (self.bytes_since, self.size_bytes) = (0, bytes.len() as u64);
        self.pending = (bytes.len() <= SNAPSHOT_BYTES_MAX).then_some((log_end, bytes));
    }

    /// Writes the pending snapshot if it covers only durable records.
    #[inline]
    pub(crate) fn write_if_durable(&mut self, store: &mut impl Storage, log: LogId, durable: Offset) {
        if let Some((offset, bytes)) = self.pending.take_if(|(offset, _)| *offset <= durable) {
            self.written = Some(offset);
            store.write_snapshot(log, offset.0, bytes);
        }
    }

    pub(crate) fn discard_pending(&mut self) {
        self.pending = None;
    }

    /// Forgets the snapshots that cover records at or above `log_end`.
    pub(crate) fn truncate_to(&mut self, log_end: Offset) {
        self.pending.take_if(|(offset, _)| *offset > log_end);
        self.written.take_if(|offset| *offset > log_end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_needed_from_the_newest_snapshot_in_storage() {
        let mut snapshots = ProducerSnapshots::default();
        assert_eq!(snapshots.replay_start(), Offset(0));
        snapshots.handle_recovery(Some(Offset(10)), Offset(0));
        snapshots.take(&Producers::default(), Offset(20));
        assert_eq!(snapshots.replay_start(), Offset(10));

        snapshots.size_bytes = SNAPSHOT_BYTES_MAX as u64 + 1;
        assert_eq!(snapshots.replay_start(), Offset::MAX);
    }
}
