//! Notices an active segment whose [file was lost](crate::log::write::lost_file), and rolls it, so that new records go
//! to a file that recovery can find.
//!
//! Sealing the segment then restores its file, or reports it for repair. Reads and the scrubber check sealed segments.

use crate::log::config::LogId;
use crate::log::disk::names;
use crate::log::limits::{FILE_CHECK_LOGS, FILE_CHECK_MS, FILE_CHECK_READ_LOGS};
use crate::log::maintenance::{Context, JobOutcome};
use crate::log::state::{Log, Logs};
use crate::log::write::lost_file::{self, ExpectedFile};
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::time::Mono;
use std::io;

/// Calling order: [`FileChecker::poll`] in every `LogSet::poll`, and [`FileChecker::handle`] for each result.
pub(crate) struct FileChecker {
    next_at: Mono,
    /// One round robin over the logs for each [`Depth`]: the index of the next log.
    cursors: [usize; 2],
    running: usize,
}

#[derive(Clone, Copy)]
enum Depth {
    /// Checks the file's length, which needs no disk read.
    Length,
    /// Also reads two batch headers. Only for segments that were written since the last such check.
    Batches,
}

impl FileChecker {
    pub(crate) fn new(now: Mono) -> FileChecker {
        FileChecker { next_at: now.plus_millis(FILE_CHECK_MS), cursors: [0; 2], running: 0 }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        (self.running == 0).then_some(self.next_at)
    }

    /// Checks the next logs once that is due.
    pub(crate) fn poll(&mut self, cx: &Context<'_>, logs: &mut Logs) {
        if self.deadline().is_none_or(|at| at > cx.now) || cx.is_closing() {
            return;
        }
        self.next_at = cx.now.plus_millis(FILE_CHECK_MS);

        for (depth, running_max) in [(Depth::Batches, FILE_CHECK_READ_LOGS), (Depth::Length, FILE_CHECK_LOGS)] {
            for _ in 0..logs.id_count() {
                if self.running == running_max {
                    break;
                }
                let at = self.cursors[depth as usize] % logs.id_count();
                self.cursors[depth as usize] = at + 1;
                if let Some(log) = logs.get_mut(LogId(at as u32)) {
                    self.start_check(cx, log, depth);
                }
            }
        }
    }

    fn start_check(&mut self, cx: &Context<'_>, log: &mut Log, depth: Depth) {
        let Some(writer) = active_writer(log) else { return };
        let expected = match depth {
            Depth::Length => ExpectedFile { batches: Vec::new(), ..writer.expected_file() },
            Depth::Batches if writer.needs_lost_file_check => writer.expected_file(),
            Depth::Batches => return,
        };
        writer.needs_lost_file_check &= expected.batches.is_empty();
        writer.is_lost_file_check_outdated = false;
        let (base, is_known_lost) = (writer.base, writer.has_lost_file);

        // As one of the log's tasks, the check delays a truncation or a move, which would remove the file legitimately.
        let (io, semaphore) = (cx.io.clone(), cx.runtime.queues_of(log).file_checks.clone());
        let path = names::segment(&log.name.dir, base);
        self.running += 1;
        cx.spawn_for(log, async move {
            let _permit = semaphore.acquire().await;
            JobOutcome::FileCheck { base, is_lost: is_known_lost || expected.is_lost_at(&io, &path).await }
        });
    }

    /// Takes the result for the segment at `base`. After an error, the set must mark the log unwritable.
    pub(crate) fn handle(&mut self, cx: &Context<'_>, log: &mut Log, base: i64, is_lost: bool) -> io::Result<()> {
        self.running -= 1;
        if !is_lost || log.status.is_deleting() {
            return Ok(());
        }
        let Some(writer) = log.writer_mut(base).filter(|writer| !writer.is_lost_file_check_outdated) else {
            return Ok(());
        };
        writer.has_lost_file = true;

        let is_replicated = log.replication.is_replicated;
        let Some(writer) = active_writer(log).filter(|writer| writer.base == base && !cx.is_closing()) else {
            return Ok(());
        };
        // Without a descriptor or another replica, only the operator can restore these records, or accept their loss.
        if !is_replicated && !matches!(writer.file, WriterFile::Open(_)) {
            return Err(lost_file::error());
        }
        log.roll(cx.wall);
        Ok(())
    }
}

/// The writer of the active segment, if the log is online and that segment has a file with records.
fn active_writer(log: &mut Log) -> Option<&mut SegmentWriter> {
    let is_online = log.status.is_online();
    log.writers.back_mut().filter(|writer| is_online && !writer.is_rolled && writer.is_created() && writer.appended > 0)
}
