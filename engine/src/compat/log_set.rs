//! The released names of methods of [`LogSet`] and [`Shutdown`].
#![allow(deprecated, reason = "the released forms use each other")]

use crate::internal::RetentionHold;
use crate::log::{
    Append, AppendError, AppendInfo, FutureLog, LeasedAppend, LogConfig, LogId, LogSet, ReadError, RecoveredLog,
    Shutdown, TimeHit, VerbatimError,
};
use crate::time::{Mono, Wall};
use records::batch::BatchView;

impl LogSet {
    #[doc(hidden)]
    #[deprecated(note = "use `poll`")]
    pub fn pump(&mut self, now: Mono, wall: Wall) {
        self.poll(now, wall);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `add_recovered`")]
    pub fn adopt(&mut self, recovered: RecoveredLog, config: LogConfig) -> LogId {
        self.add_recovered(recovered, config)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `segment_timestamps`")]
    pub fn segment_times(&self, id: LogId) -> Vec<(i64, i64)> {
        self.segment_timestamps(id)
    }

    /// Sets the replication hold. The log counts as replicated unless `offset` is `i64::MAX`.
    #[doc(hidden)]
    #[deprecated(note = "use `mark_replicated` and `set_retention_hold`")]
    pub fn retain_from(&mut self, id: LogId, offset: i64) {
        self.set_replicated(id, offset != i64::MAX);
        self.set_retention_hold(id, RetentionHold::Replication, offset);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `append_as_leader`")]
    pub fn append(&mut self, id: LogId, batch: Append<'_>) -> Result<AppendInfo, AppendError> {
        Ok(self.append_as_leader(id, batch)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `append_in_place`")]
    pub fn append_leased(&mut self, id: LogId, batch: LeasedAppend) -> Result<AppendInfo, (AppendError, LeasedAppend)> {
        self.append_in_place(id, batch).map_err(|(error, batch)| (error.into(), batch))
    }

    #[doc(hidden)]
    #[deprecated(note = "use `truncate_to_epoch_end`")]
    pub fn truncate_by_epoch(&mut self, id: LogId, epoch: i32, leader_end: i64) -> Result<(), AppendError> {
        Ok(self.truncate_to_epoch_end(id, epoch, leader_end)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `append_as_follower`")]
    pub fn append_verbatim(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<AppendInfo, VerbatimError> {
        Ok(self.append_as_follower(id, batch)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `truncate_fully_and_start_at`")]
    pub fn empty_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendError> {
        Ok(self.truncate_fully_and_start_at(id, offset)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `write_snapshot`")]
    pub fn put_snapshot(&mut self, id: LogId, upto: i64, bytes: Vec<u8>) {
        self.write_snapshot(id, upto, bytes);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `lookup_timestamp`")]
    pub fn lookup_time(
        &mut self,
        id: LogId,
        timestamp: i64,
    ) -> impl Future<Output = Result<Option<TimeHit>, ReadError>> + 'static {
        self.lookup_timestamp(id, timestamp)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `advance_log_start`")]
    pub fn advance_start(&mut self, id: LogId, new_start: i64) {
        self.advance_log_start(id, new_start);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `first_dirty_offset`")]
    pub fn first_dirty(&self, id: LogId) -> i64 {
        self.first_dirty_offset(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `rename_to_stray`")]
    pub fn put_aside(&mut self, id: LogId) {
        self.rename_to_stray(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `is_unwritable`")]
    pub fn is_fenced(&self, id: LogId) -> bool {
        self.is_unwritable(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `future_log`")]
    pub fn future(&self, id: LogId) -> Option<FutureLog> {
        self.future_log(id)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `tail_cache_bytes`")]
    pub fn held_bytes(&self) -> usize {
        self.tail_cache_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `partial_block_bytes`")]
    pub fn edge_bytes(&self) -> u64 {
        self.partial_block_bytes()
    }
}

impl Shutdown {
    #[doc(hidden)]
    #[deprecated(note = "use `remaining`")]
    pub fn left(&self) -> usize {
        self.remaining()
    }
}
