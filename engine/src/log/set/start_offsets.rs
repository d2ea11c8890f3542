//! Advances log start offsets, and tracks those that no durable checkpoint has yet. Until then, a crash would bring the
//! deleted records back, so DeleteRecords must not be acknowledged.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::event::StorageEvent;
use crate::log::state::{LogStatus, Logs};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Log start offsets, by log.
type StartOffsets = Vec<(LogId, i64)>;

/// The logs whose start offset is ahead of their last durable checkpoint.
#[derive(Default)]
pub(super) struct PendingStarts {
    /// See [`LogSet::checkpointed_log_start`].
    previous: BTreeMap<LogId, i64>,
    /// A checkpoint's task adds its offsets once it has succeeded.
    durable: Rc<RefCell<StartOffsets>>,
    /// See [`LogSet::poll_checkpointed_start`].
    changed: BTreeSet<LogId>,
}

/// The pending start offsets that are in one checkpoint.
pub(super) struct CapturedStarts {
    offsets: StartOffsets,
    durable: Rc<RefCell<StartOffsets>>,
}

impl CapturedStarts {
    pub(super) fn report_durable(&self) {
        self.durable.borrow_mut().extend_from_slice(&self.offsets);
    }
}

impl PendingStarts {
    pub(super) fn is_empty(&self) -> bool {
        self.previous.is_empty()
    }

    /// Takes note of the checkpoints that have become durable since the last call.
    pub(super) fn apply_checkpointed(&mut self, logs: &Logs) {
        for (id, start) in self.durable.take() {
            // The start offset may have advanced again while the checkpoint was being written.
            if logs.get(id).is_some_and(|log| start < log.offsets.log_start()) {
                self.previous.entry(id).and_modify(|previous| *previous = start);
            } else {
                self.previous.remove(&id);
            }
            self.changed.insert(id);
        }
    }
}

impl LogSet {
    /// Advances the log start offset (DeleteRecords), and deletes the segments below it. The offset never decreases,
    /// and never passes a record that is not durable or is being truncated.
    ///
    /// The change is durable once there is no [`LogSet::checkpointed_log_start`].
    pub fn advance_log_start(&mut self, id: LogId, new_start: i64) {
        let Some(log) = self.logs.get(id) else { return };
        let start = new_start.min(log.max_start());
        if start > log.offsets.first_readable() {
            self.set_log_start(id, start);
            self.delete_segments_below_start(id);
        }
    }

    /// The start offset that a crash would bring back, until a durable checkpoint has the log's current one.
    ///
    /// Without [`Durability::Fsync`](crate::log::Durability::Fsync), a checkpoint's start offset never exceeds the end
    /// offset of the last sealed segment.
    pub fn checkpointed_log_start(&self, id: LogId) -> Option<i64> {
        self.starts.previous.get(&id).copied()
    }

    /// The next log whose [`LogSet::checkpointed_log_start`] has risen, or has become `None`.
    pub fn poll_checkpointed_start(&mut self) -> Option<LogId> {
        self.starts.changed.pop_first()
    }

    /// The log start offset, if the segments from there to the first readable offset are missing.
    pub fn missing_start(&self, id: LogId) -> Option<i64> {
        self.logs.get(id)?.offsets.missing_start()
    }

    /// Declares that the log starts at `start`, although its oldest segments are missing. Checkpoints keep that offset,
    /// so that the next recovery also reports them as missing. `None` accepts their loss.
    pub fn set_missing_start(&mut self, id: LogId, start: Option<i64>) {
        let Some(log) = self.logs.get(id) else { return };
        let local_start = log.offsets.first_readable();
        assert!(start.is_none_or(|start| start < local_start), "{start:?} is not below the log's start {local_start}");
        if start.unwrap_or(local_start) > log.offsets.log_start() {
            self.track_pending_start(id);
        }

        if let Some(log) = self.logs.get_mut(id) {
            log.offsets.set_missing_start(start);
        }
        self.schedule_checkpoint(id);
    }

    pub(super) fn set_log_start(&mut self, id: LogId, start: i64) {
        self.track_pending_start(id);
        let Some(log) = self.logs.get_any_mut(id) else { return };
        log.offsets.advance_start(start);
        log.epochs.truncate_prefix(start);
        self.events.push_back(StorageEvent::LogStartAdvanced { id, start });
    }

    /// The log start offset is about to advance.
    fn track_pending_start(&mut self, id: LogId) {
        let Some(log) = self.logs.get(id) else { return };
        self.starts.previous.entry(id).or_insert(log.offsets.log_start());
        self.schedule_checkpoint_now(id);
    }

    /// The pending start offsets that a checkpoint of the log directory `index` makes durable, if it is captured now.
    pub(super) fn capture_pending_starts(&mut self, index: usize) -> CapturedStarts {
        self.starts.previous.retain(|id, _| self.logs.get_any(*id).is_some());

        let mut offsets = Vec::new();
        let pending = self.starts.previous.keys().filter_map(|id| self.logs.get(*id));
        for log in pending.filter(|log| log.dir.log_dir == index) {
            if matches!(log.status, LogStatus::Switching { is_started: true }) {
                // The log may end up in its other directory, whose checkpoint is older, so it waits for the next one.
                self.dirs[index].checkpoint.schedule(self.now.plus_millis(self.limits.checkpoint_ms));
            } else {
                offsets.push((log.id, log.offsets.log_start()));
            }
        }
        CapturedStarts { offsets, durable: Rc::clone(&self.starts.durable) }
    }
}
