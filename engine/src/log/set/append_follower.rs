//! Appending a leader's batches as they are, gaps included. Where a gap may lie is decided in `log/format/gaps.rs`; from memory on such a
//! batch goes the way of any other.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::event::{AppendError, AppendInfo, BatchBytes, BatchSummary, VerbatimError};
use crate::log::format::gaps;
use crate::log::state::Log;
use crate::log::write::policy::Linger;
use crate::log::write::writer::WriterFile;
use crate::time::Wall;
use records::batch::BatchView;

impl LogSet {
    /// Copies a batch to the log with the base offset and leader epoch that it has: at the log's end or anywhere above. Its checksum
    /// is verified, its records are not. Synchronous; [`LogEvent::Durable`](crate::log::LogEvent::Durable) or `Rejected` follows.
    pub fn append_as_follower(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<AppendInfo, VerbatimError> {
        let log = self.log(id).ok_or(AppendError::Deleted)?;
        log.accepts()?;
        self.has_memory_for(batch.size_bytes())?;
        let summary = log.check_verbatim(batch)?;
        let (gap, body, wall) = (log.end..summary.base_offset, BatchBytes::Borrowed(batch.bytes()), self.wall);
        if let Some(log) = self.log_mut(id) {
            log.has_followed = true;
            // A fetch response is a complete group.
            log.linger = Linger::default();
        }
        if gap.is_empty() {
            return Ok(self.take(id, &summary, body));
        }
        let rolled = self.log_mut(id).is_some_and(|log| log.make_room_for_gap(gap.end, wall));
        let info = self.take(id, &summary, body);
        let Some(log) = self.log_mut(id) else { unreachable!("the log took a batch") };
        log.tail.cover_gap(gap);
        if let Some(writer) = log.writers.back_mut().filter(|_| info.position == 0) {
            assert!(
                matches!(writer.file, WriterFile::Closed) && writer.reserved == 0,
                "an empty segment has opened no file"
            );
            writer.needs_gaps_file = true;
        }
        Ok(AppendInfo { rolled: rolled || info.rolled, ..info })
    }
}

impl Log {
    /// Refuses what a start would take for the log's end, and what would make its list of epochs wrong.
    fn check_verbatim(&self, batch: &BatchView<'_>) -> Result<BatchSummary, VerbatimError> {
        batch.check_crc().map_err(|_| VerbatimError::Checksum)?;
        let base_offset = batch.base_offset();
        if base_offset < self.end {
            return Err(VerbatimError::BelowEnd { got: base_offset, end: self.end });
        }
        let (leader_epoch, last_offset) = (batch.leader_epoch(), batch.last_offset());
        // A batch that was converted from an old format has no epoch.
        if let Some(&(last, _)) = self.epochs.entries().last()
            && (0..last).contains(&leader_epoch)
        {
            return Err(VerbatimError::OlderEpoch { got: leader_epoch, last });
        }
        let (len, max_timestamp) = (batch.size_bytes(), batch.largest_timestamp());
        Ok(BatchSummary {
            len,
            base_offset,
            last_offset,
            leader_epoch,
            max_timestamp,
            offset_of_max_timestamp: last_offset,
        })
    }

    /// Makes sure that the active segment may go on at `base_offset`; true when that meant a new one.
    fn make_room_for_gap(&mut self, base_offset: i64, wall: Wall) -> bool {
        let rolls = self.segments.back_mut().is_some_and(|active| !gaps::allows_gap(active.index_mut(), base_offset));
        if rolls {
            self.roll(wall);
        }
        rolls
    }
}
