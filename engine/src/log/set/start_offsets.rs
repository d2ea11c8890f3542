//! Tracks the log start offsets that no durable checkpoint has yet. A crash would bring their deleted records back.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::state::{Health, Log};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

#[derive(Default)]
pub(super) struct Starts {
    /// See [`LogSet::previous_start`].
    previous: BTreeMap<LogId, i64>,
    /// A checkpoint's task adds its [`LogSet::pending_starts`] once it has succeeded.
    pub(super) written: Rc<RefCell<Vec<(LogId, i64)>>>,
    /// For [`LogSet::poll_checkpointed_start`].
    checkpointed: BTreeSet<LogId>,
}

impl Starts {
    pub(super) fn are_pending(&self) -> bool {
        !self.previous.is_empty()
    }
}

impl LogSet {
    /// The start offset that a crash would bring back, until a durable checkpoint has the log's current one.
    ///
    /// Without [`Durability::Fsync`](crate::log::Durability::Fsync), a checkpoint's start offset never exceeds the sealed segments.
    pub fn previous_start(&self, id: LogId) -> Option<i64> {
        self.starts.previous.get(&id).copied()
    }

    /// A log whose [`LogSet::previous_start`] has risen or ended.
    pub fn poll_checkpointed_start(&mut self) -> Option<LogId> {
        self.starts.checkpointed.pop_first()
    }

    /// The log's start is about to rise.
    pub(super) fn note_rising_start(&mut self, id: LogId) {
        let Some(start) = self.log(id).map(Log::intended_start) else { return };
        self.starts.previous.entry(id).or_insert(start);
        self.checkpoint_now(id);
    }

    /// The starts that a checkpoint of the log directory `data` makes durable, if it is taken now.
    pub(super) fn pending_starts(&mut self, data: &Path) -> Vec<(LogId, i64)> {
        let logs = &self.logs;
        self.starts.previous.retain(|id, _| logs[id.0 as usize].is_some());

        let mut starts = Vec::new();
        for id in Vec::from_iter(self.starts.previous.keys().copied()) {
            let Some(log) = self.log(id).filter(|log| log.name.data_dir() == data) else { continue };
            if matches!(log.health, Health::Switching { started: true }) {
                // It may end up in its other directory, whose checkpoint is older.
                self.note_checkpoint(id);
            } else {
                starts.push((id, log.intended_start()));
            }
        }
        starts
    }

    pub(super) fn take_written_starts(&mut self) {
        for (id, start) in self.starts.written.take() {
            if self.log(id).is_some_and(|log| start < log.intended_start()) {
                self.starts.previous.entry(id).and_modify(|previous| *previous = start);
            } else {
                self.starts.previous.remove(&id);
            }
            self.starts.checkpointed.insert(id);
        }
    }
}

impl Log {
    /// Where it would start if no segments were missing.
    pub(super) fn intended_start(&self) -> i64 {
        self.missing_start.unwrap_or(self.start)
    }
}
