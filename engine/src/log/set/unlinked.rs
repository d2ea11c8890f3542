//! Notices an active segment whose file was deleted. Writes and flushes to its open descriptor keep succeeding, so records would
//! be acknowledged that no restart can find. Sealed segments are checked by reads and by the scrubber.

use super::LogSet;
use super::health::Trouble;
use super::outcome::Result as TaskResult;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::event::LogEvent;
use crate::log::files::OpenFile;
use crate::log::limits::{UNLINK_CHECK_LOGS, UNLINK_CHECK_MS};
use crate::log::names;
use crate::log::scan::Damage;
use crate::log::state::{Health, Log};
use crate::shard::Io;
use crate::time::Mono;
use std::io;
use std::path::Path;

/// A round robin over a set's logs.
pub(super) struct UnlinkCheck {
    due: Mono,
    /// Index of the next log.
    cursor: usize,
    running: usize,
}

impl UnlinkCheck {
    pub(super) fn new(io: &Io) -> UnlinkCheck {
        UnlinkCheck { due: io.now().plus_millis(UNLINK_CHECK_MS), cursor: 0, running: 0 }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        (self.running == 0).then_some(self.due)
    }
}

impl LogSet {
    /// Checks the next logs once that is due.
    pub(super) fn check_unlinked(&mut self) {
        if self.unlink_check.deadline().is_none_or(|due| due > self.now) || self.closing.get() {
            return;
        }
        self.unlink_check.due = self.now.plus_millis(UNLINK_CHECK_MS);

        for _ in 0..self.logs.len() {
            if self.unlink_check.running == UNLINK_CHECK_LOGS {
                break;
            }
            let at = self.unlink_check.cursor % self.logs.len();
            self.unlink_check.cursor = at + 1;
            let id = LogId(at as u32);
            let Some((log, base)) = self.log(id).and_then(|log| Some((log, log.base_to_check()?))) else { continue };

            // As one of the log's tasks, it holds back a truncation or a move, which would remove the file legitimately.
            let Some(dir) = self.dirs.get(log.name.data_dir()) else { continue };
            let (io, turn, path) = (self.io.clone(), dir.unlink_check.clone(), names::segment(&log.name.dir, base));
            self.unlink_check.running += 1;
            self.start(id, async move {
                let _turn = turn.acquire().await;
                TaskResult::UnlinkChecked { base, is_unlinked: is_unlinked(&io, &path).await }
            });
        }
    }

    pub(super) fn unlink_checked(&mut self, id: LogId, base: i64, is_unlinked: bool) {
        self.unlink_check.running -= 1;
        if is_unlinked && self.log(id).and_then(Log::base_to_check) == Some(base) {
            self.fence(id, &Trouble::at_segment("write", base, unlinked_error()));
        }
    }

    /// The segment was rolled before a check saw it. New records are safe, so it is repaired like any sealed segment.
    pub(super) fn report_unlinked(&mut self, id: LogId, base: i64) {
        let Some(segment) = self.log(id).and_then(|log| log.segments.iter().find(|it| it.base == base)) else { return };
        let (file, reason) = (segment.path.clone(), unlinked_error().to_string());
        let damage = Damage { position: 0, bytes: segment.bytes, base_offset: base, end_offset: segment.end, reason };
        self.suspects.add(id, base);
        self.events.push_back(LogEvent::Damaged { id, file, damage });
    }
}

impl Log {
    /// The newest segment that is being written and has a file.
    fn base_to_check(&self) -> Option<i64> {
        // A repair rolls the segment and replaces its file anyway.
        let is_writable = matches!(self.health, Health::Good) && self.repair.is_none();
        self.writers.iter().rev().find(|writer| is_writable && !writer.unnamed).map(|writer| writer.base)
    }
}

/// Any other error says nothing about the file, and is left to the next write.
pub(super) async fn is_unlinked(io: &Io, path: &Path) -> bool {
    OpenFile::open(io, path, OpenMode::Read).await.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        && !marks::planted!("node: overlook an unlinked segment")
}

pub(super) fn unlinked_error() -> io::Error {
    let message =
        "the file was deleted or truncated while in use. To free space, use kafka-delete-records or retention";
    io::Error::new(io::ErrorKind::NotFound, message)
}
