//! Removes records: truncation, the retention of read-only partitions, and the deletion of logs.

use super::partitions::Partitions;
use super::state::Status;
use crate::embedded::limits::{RETENTION_CHECK_MS, SEGMENT_BYTES, TRUNCATION_RETRY_MS};
use crate::embedded::reply::Reply;
use crate::embedded::{Error, Result};
use crate::internal::AppendError;
use crate::log::LogId;
use crate::time::Mono;

/// A truncation that readers see already, and that waits for a checkpoint to make it durable.
pub(super) struct PendingTruncation {
    log: LogId,
    start: i64,
    /// Until then a failed checkpoint is not reported: on a full disk, the deleted segments make room for the next.
    retry_until: Mono,
    reply: Reply<()>,
}

impl Partitions {
    pub(super) fn truncate(&mut self, log: LogId, offset: u64, reply: Reply<()>) {
        match self.offsets(log) {
            Ok(available) if offset <= available.end => {}
            Ok(available) => return reply.send(Err(self.state(log).out_of_range(offset, available))),
            Err(error) => return reply.send(Err(error)),
        }

        let start = offset as i64;
        self.logs.advance_log_start(log, start);
        self.logs.roll_below_start(log, *SEGMENT_BYTES.start());
        let retry_until = self.io.now().plus_millis(TRUNCATION_RETRY_MS);
        self.truncations.push(PendingTruncation { log, start, retry_until, reply });
    }

    pub(super) fn finish_truncations(&mut self) {
        for truncation in std::mem::take(&mut self.truncations) {
            match self.result_of(&truncation) {
                Some(result) => truncation.reply.send(result),
                None => self.truncations.push(truncation),
            }
        }
    }

    /// The set's own retention leaves read-only logs alone.
    pub(super) fn retain_read_only(&mut self) {
        self.retention_at = self.io.now().plus_millis(RETENTION_CHECK_MS);
        for (index, state) in self.states.iter().enumerate() {
            if matches!(state.status, Status::ReadOnly { .. }) {
                self.logs.apply_retention_to_unwritable(LogId(index as u32));
            }
        }
    }

    pub(super) fn delete(&mut self, log: LogId, reply: Reply<bool>) {
        self.logs.delete(log);

        let state = self.state(log);
        state.status = Status::Deleting { has_left: false, reply };
        state.fail_appends(0, AppendError::Deleted);
        for (_, reply) in std::mem::take(&mut state.fetches) {
            reply.send(Err(state.append_error(AppendError::Deleted)));
        }
    }

    /// Nothing on disk or in the journal can bring the log back.
    pub(super) fn handle_left(&mut self, log: LogId) {
        if let Status::Deleting { has_left, .. } = &mut self.state(log).status {
            *has_left = true;
        }
    }

    /// The set is done with the log's files.
    pub(super) fn handle_deleted(&mut self, log: LogId) {
        if let Status::Deleting { has_left, reply } = std::mem::replace(&mut self.state(log).status, Status::Deleted) {
            reply.send(Ok(has_left));
        }
    }

    fn result_of(&self, truncation: &PendingTruncation) -> Option<Result<()>> {
        let state = &self.states[truncation.log.0 as usize];
        if let Err(deleted) = state.check_readable() {
            return Some(Err(deleted));
        }
        if self.logs.checkpointed_log_start(truncation.log).is_none_or(|durable| durable >= truncation.start) {
            return Some(Ok(()));
        }
        let has_failed = self.logs.has_checkpoint_failed() && self.io.now() >= truncation.retry_until;
        has_failed.then(|| Err(Error::TruncationNotDurable { partition: state.name.clone() }))
    }
}
