//! Notices an active segment whose [file was lost](crate::log::write::lost_file), and rolls it, which makes new records safe.
//!
//! Sealing then restores the file or reports it for repair. Sealed segments are checked by reads and by the scrubber.

use super::LogSet;
use super::failure::Trouble;
use super::outcome::Result as TaskResult;
use crate::log::config::LogId;
use crate::log::damage::Damage;
use crate::log::disk::names;
use crate::log::event::LogEvent;
use crate::log::limits::{FILE_CHECK_LOGS, FILE_CHECK_MS, FILE_CHECK_READ_LOGS};
use crate::log::state::{Health, Log};
use crate::log::write::lost_file::{self, ExpectedFile};
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::shard::Io;
use crate::time::Mono;

/// Two round robins over a set's logs.
pub(super) struct FileCheck {
    due: Mono,
    /// Index of the next log, by [`Depth`].
    cursors: [usize; 2],
    running: usize,
}

#[derive(Clone, Copy)]
enum Depth {
    /// Needs no disk read.
    Length,
    /// Only for segments that were written since the last such check.
    Batches,
}

impl FileCheck {
    pub(super) fn new(io: &Io) -> FileCheck {
        FileCheck { due: io.now().plus_millis(FILE_CHECK_MS), cursors: [0; 2], running: 0 }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        (self.running == 0).then_some(self.due)
    }
}

impl LogSet {
    /// Checks the next logs once that is due.
    pub(super) fn check_files(&mut self) {
        if self.file_check.deadline().is_none_or(|due| due > self.now) || self.closing.get() {
            return;
        }
        self.file_check.due = self.now.plus_millis(FILE_CHECK_MS);

        for (depth, running_max) in [(Depth::Batches, FILE_CHECK_READ_LOGS), (Depth::Length, FILE_CHECK_LOGS)] {
            for _ in 0..self.logs.len() {
                if self.file_check.running == running_max {
                    break;
                }
                let at = self.file_check.cursors[depth as usize] % self.logs.len();
                self.file_check.cursors[depth as usize] = at + 1;
                self.check_file(LogId(at as u32), depth);
            }
        }
    }

    fn check_file(&mut self, id: LogId, depth: Depth) {
        let Some(writer) = self.log_mut(id).and_then(Log::writer_to_check) else { return };
        let expected_file = match depth {
            Depth::Length => ExpectedFile { batches: Vec::new(), ..writer.expected_file() },
            Depth::Batches if writer.is_unchecked => writer.expected_file(),
            Depth::Batches => return,
        };
        writer.is_unchecked &= expected_file.batches.is_empty();
        writer.is_check_outdated = false;
        let (base, is_known) = (writer.base, writer.has_lost_file);

        // As one of the log's tasks, it holds back a truncation or a move, which would remove the file legitimately.
        let Some(log) = self.log(id) else { return };
        let dir = &self.dirs[log.dir];
        let (io, turn, path) = (self.io.clone(), dir.file_check.clone(), names::segment(&log.name.dir, base));
        self.file_check.running += 1;
        self.start(id, async move {
            let _turn = turn.acquire().await;
            TaskResult::FileChecked { base, is_lost: is_known || expected_file.is_lost_at(&io, &path).await }
        });
    }

    pub(super) fn file_checked(&mut self, id: LogId, base: i64, is_lost: bool) {
        self.file_check.running -= 1;
        let (wall, is_closing) = (self.wall, self.closing.get());
        let Some(log) = self.log_mut(id).filter(|_| is_lost) else { return };
        if log.writer_mut(base).is_some_and(|writer| writer.is_check_outdated) {
            return;
        }
        log.writer_mut(base).into_iter().for_each(|writer| writer.has_lost_file = true);
        let is_replicated = log.is_replicated;
        let Some(writer) = log.writer_to_check().filter(|writer| writer.base == base && !is_closing) else { return };

        if !is_replicated && !matches!(writer.file, WriterFile::Open(_)) {
            // Only the operator can bring these records back, or give them up.
            return self.fence(id, &Trouble::at_segment("write", base, lost_file::error()));
        }
        log.roll(wall);
    }

    /// The file of a sealed segment could not be restored, so it is repaired like any other damage.
    pub(super) fn report_lost_file(&mut self, id: LogId, base: i64) {
        let Some(segment) = self.log(id).and_then(|log| log.segments.iter().find(|it| it.base == base)) else { return };
        let (file, reason) = (segment.path.clone(), lost_file::error().to_string());
        let damage = Damage { position: 0, bytes: segment.bytes, base_offset: base, end_offset: segment.end, reason };
        self.suspects.add(id, base);
        self.events.push_back(LogEvent::Damaged { id, file, damage });
    }
}

impl Log {
    /// That of the active segment, if it has records in a file.
    fn writer_to_check(&mut self) -> Option<&mut SegmentWriter> {
        let is_writable = matches!(self.health, Health::Good);
        self.writers.back_mut().filter(|it| is_writable && !it.is_rolled && it.is_created() && it.appended > 0)
    }
}
