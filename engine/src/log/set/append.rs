//! Appends batches as the leader. An append only copies the batch into the log's tail cache and queues the log. The
//! next [`LogSet::poll`] starts to write it (`group_commit.rs`), and
//! [`StorageEvent::Durable`](crate::log::StorageEvent::Durable) reports when it can be acknowledged.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::event::{Append, AppendError, AppendInfo, BatchBytes, BatchSummary, LeasedAppend};
use crate::mem::Lease;
use records::batch::layout::HEADER_LEN;

impl LogSet {
    /// Appends a copy of one validated batch, and writes the base offset and leader epoch into the copy.
    ///
    /// It returns at once. [`StorageEvent::Durable`](crate::log::StorageEvent::Durable) follows, or `NonDurableDropped`
    /// after a resource shortage, or `Unwritable` after an I/O error, unless the log is truncated or deleted first.
    pub fn append_as_leader(&mut self, id: LogId, batch: Append<'_>) -> Result<AppendInfo, AppendError> {
        let summary = BatchSummary::from(&batch);
        self.check_append(id, &summary)?;
        Ok(self.append_checked(id, &summary, BatchBytes::Borrowed(batch.bytes)))
    }

    /// Like [`LogSet::append_as_leader`], for a batch that was received into a [lease](LogSet::lease). Nothing is
    /// copied unless the lease has been revoked. An error returns the batch.
    pub fn append_in_place(
        &mut self,
        id: LogId,
        batch: LeasedAppend,
    ) -> Result<AppendInfo, (AppendError, LeasedAppend)> {
        let summary = BatchSummary::from(&batch);
        match self.check_append(id, &summary) {
            Ok(()) => Ok(self.append_checked(id, &summary, BatchBytes::Leased(batch.lease))),
            Err(error) => Err((error, batch)),
        }
    }

    /// Reserves the next `len` bytes of the log's tail cache for a zero-copy receive of a batch from its socket.
    ///
    /// Any other append revokes the lease, and [`LogSet::append_in_place`] then copies the batch. Returns `None` if the
    /// log would refuse such a batch now, or would roll for it.
    pub fn lease(&mut self, id: LogId, len: usize) -> Option<Lease> {
        self.memory.check_capacity(len, &self.limits).ok()?;
        let log = self.logs.get_mut(id)?;
        log.status.check_appendable().ok()?;

        // The batch is not received yet, so the roll check uses the log end offset and the segment's max timestamp.
        let (active, end) = (log.segments.back()?, log.offsets.end());
        if log.must_roll(active, len, end, active.max_timestamp, self.wall) {
            return None;
        }

        let (base, position) = (active.base, active.bytes);
        let (lease, chunk_bytes) = log.tail.lease(base, position, end, len, log.activity.chunk_bytes)?;
        log.activity.last_used = self.now;
        self.account_new_chunk(id, chunk_bytes, position);
        Some(lease)
    }

    fn check_append(&self, id: LogId, batch: &BatchSummary) -> Result<(), AppendError> {
        let log = self.logs.get(id).ok_or(AppendError::Deleted)?;
        log.status.check_appendable()?;

        let end = log.offsets.end();
        assert!(batch.base_offset == end, "append at {} of a log that ends at {end}", batch.base_offset);
        assert!(batch.last_offset >= batch.base_offset, "a batch has at least one offset");
        assert!(batch.len >= HEADER_LEN, "a validated batch has a header");
        self.memory.check_capacity(batch.len, &self.limits)
    }

    /// Appends a batch that has passed the checks for a leader or a follower.
    pub(super) fn append_checked(&mut self, id: LogId, batch: &BatchSummary, bytes: BatchBytes<'_>) -> AppendInfo {
        let Some(log) = self.logs.get_mut(id) else { unreachable!("the checks found the log") };
        let (info, appended) = log.append(batch, bytes, self.wall);
        log.activity.last_used = self.now;
        self.run_queue.push(log);

        self.memory.record_append(batch.len, appended.copied);
        self.account_new_chunk(id, appended.allocated, info.position);
        info
    }
}
