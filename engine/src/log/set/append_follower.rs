//! Appends batches that a follower has fetched. They keep the leader's offsets, which have gaps if its log is
//! compacted.
//!
//! `format/gaps.rs` decides where a segment may have a gap. Once in memory, such a batch is written like any other.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::event::{AppendError, AppendInfo, BatchBytes, FollowerAppendError};
use crate::log::write::policy::Linger;
use records::batch::BatchView;

impl LogSet {
    /// Appends a copy of a batch with its own base offset and leader epoch, at or above the log end offset. The batch's
    /// checksum is verified; its records are not.
    ///
    /// It returns at once. [`StorageEvent::Durable`](crate::log::StorageEvent::Durable) follows, or `NonDurableDropped`
    /// after a resource shortage, or `Unwritable` after an I/O error, unless the log is truncated or deleted first.
    pub fn append_as_follower(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<AppendInfo, FollowerAppendError> {
        let log = self.logs.get_mut(id).ok_or(AppendError::Deleted)?;
        log.status.check_appendable()?;
        self.memory.check_capacity(batch.size_bytes(), &self.limits)?;
        let summary = log.validate_follower_batch(batch)?;

        log.replication.has_followed = true;
        // A fetch response arrives as a whole, so there are no further batches to linger for.
        log.activity.linger = Linger::default();

        let (gap, bytes) = (log.offsets.end()..summary.base_offset, BatchBytes::Borrowed(batch.bytes()));
        if gap.is_empty() {
            return Ok(self.append_checked(id, &summary, bytes));
        }

        let rolled = log.roll_for_gap(gap.end, self.wall);
        let info = self.append_checked(id, &summary, bytes);
        let Some(log) = self.logs.get_mut(id) else { unreachable!("the log has just been appended to") };
        log.record_gap(&info);
        Ok(AppendInfo { rolled: rolled || info.rolled, ..info })
    }
}
