//! What tasks hand back to the set, and what the set makes of it.

use super::compact::Step;
use super::journal::FileEvent;
use super::preallocate::SpaceEvent;
use super::retention::Removed;
use super::truncate::CutJob;
use super::{LogSet, relocate, repair, truncate_fully};
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::format::index::SegmentIndex;
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::write::new_segment::{NewSegment, SpareFile};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// The end of one task. It changes nothing by itself.
pub(super) struct Outcome {
    pub(super) id: LogId,
    pub(super) result: Result,
}

pub(super) enum Result {
    /// The writer's file is open.
    Opened { base: i64, result: io::Result<Rc<OpenFile>> },
    /// It is time to try again to open it.
    OpenAgain { base: i64 },
    /// A file for the next segment is ready under a private name.
    Prepared(io::Result<SpareFile>),
    /// A new segment has its space.
    Allocated { base: i64, result: io::Result<Box<NewSegment>> },
    /// Its name is durable.
    Named { base: i64, segment: Box<NewSegment>, result: io::Result<()> },
    /// A segment is flushed, cut and indexed.
    Sealed { base: i64, result: io::Result<super::seal::SealedFile> },
    /// It is known whether an active segment still has its file.
    FileChecked { base: i64, is_lost: bool },
    /// It is known where the log ends once its suffix is gone.
    Measured { cut: Suffix, result: io::Result<CutEnd> },
    /// A suffix is gone.
    Cut { job: Box<CutJob>, result: io::Result<()> },
    /// A step of emptying the log is over.
    Emptying { step: truncate_fully::Step, result: io::Result<()> },
    /// Whether the system has again what was missing.
    Probed(io::Result<bool>),
    /// Files of segments out of service were taken away.
    Removed(Removed),
    /// A segment's preallocated space was released.
    Trimmed { base: i64, result: io::Result<()> },
    /// A task of the log directory `dir` has ended.
    Journal { dir: usize, event: FileEvent },
    /// Likewise.
    Space { dir: usize, event: SpaceEvent },
    /// A pass of compaction has come so far.
    Compaction(Step),
    /// The snapshot is durable, or was given up with a warning; or it comes back, to be tried again.
    Snapshot(Option<(i64, Vec<u8>)>),
    /// A segment was verified on request. Not one of the log's tasks.
    ReadBack(Box<crate::log::maintenance::scrub::Outcome>),
    /// The folder has its deleted name.
    FolderRenamed(io::Result<()>),
    /// The folder is gone.
    Deleted,
    /// A move of the log has come further. Not one of the log's tasks.
    Relocating(relocate::Step),
    /// A repair has surveyed or rebuilt a segment. Not one of the log's tasks.
    Repairing(repair::Progress),
    /// A step of putting a repaired segment into service is done.
    Repair(repair::Step),
}

/// The files of a suffix that is removed.
pub(super) struct Suffix {
    /// The segment in which the log ends then.
    pub(super) path: PathBuf,
    pub(super) base: i64,
    /// Its size before the truncation.
    pub(super) bytes: u64,
    /// The file may not exist.
    pub(super) unnamed: bool,
    /// What goes as a whole, oldest first.
    pub(super) obsolete: Vec<PathBuf>,
    /// Something durable is removed, so less has to be promised first.
    pub(super) lowers_recovery_point: bool,
}

/// What is left of a segment whose suffix was removed.
pub(super) struct CutEnd {
    pub(super) index: SegmentIndex,
    /// Bytes of the begun block.
    pub(super) partial_block: Vec<u8>,
    /// False when there is no file: it was never made.
    pub(super) exists: bool,
}

impl LogSet {
    pub(super) fn take_outcomes(&mut self) {
        loop {
            let next = self.outcomes.borrow_mut().pop_front();
            let Some(Outcome { id, result }) = next else { return };
            if let Some(log) = self.any_log_mut(id)
                && !matches!(result, Result::Relocating(_) | Result::Repairing(_) | Result::ReadBack(_))
            {
                log.tasks -= 1;
            }
            self.take_outcome(id, result);
            self.mark_dirty(id);
        }
    }

    fn take_outcome(&mut self, id: LogId, result: Result) {
        match result {
            Result::Opened { base, result } => self.opened(id, base, result),
            Result::OpenAgain { base } => self.open_again(id, base),
            Result::Prepared(result) => self.prepared(id, result),
            Result::Allocated { base, result } => self.allocated(id, base, result),
            Result::Named { base, segment, result } => self.named(id, base, segment, result),
            Result::Sealed { base, result } => self.sealed(id, base, result),
            Result::FileChecked { base, is_lost } => self.file_checked(id, base, is_lost),
            Result::Measured { cut, result } => self.measured(id, cut, result),
            Result::Cut { job, result } => self.cut_done(id, job, result),
            Result::Emptying { step, result } => self.emptying(id, step, result),
            Result::Probed(enough) => self.probed(id, enough),
            Result::Removed(removed) => self.removed(id, removed),
            Result::Trimmed { base, result } => self.trimmed(id, base, result),
            Result::Journal { dir, event } => {
                self.dirs[dir].tasks -= 1;
                self.journal_file_event(dir, event);
            }
            Result::Space { dir, event } => {
                self.dirs[dir].tasks -= 1;
                self.space_event(dir, event);
            }
            Result::Compaction(step) => self.compaction(id, step),
            Result::Snapshot(again) => self.snapshot_written(id, again),
            Result::ReadBack(outcome) => self.segment_read_back(*outcome),
            Result::FolderRenamed(result) => self.folder_renamed(id, result),
            Result::Deleted => self.deleted(id),
            Result::Relocating(step) => self.relocating(id, step),
            Result::Repairing(progress) => self.repairing(id, progress),
            Result::Repair(step) => self.repair_step(id, step),
        }
    }

    fn prepared(&mut self, id: LogId, result: io::Result<SpareFile>) {
        let retry_at = self.now.plus_millis(SHORTAGE_RETRY_MS);
        let Some(log) = self.any_log_mut(id) else { return };
        log.preparing = false;
        match result {
            Ok(prepared) => log.prepared = Some(prepared),
            // Without a prepared file the roll makes its own, and meets the same trouble if it is still there.
            Err(error) => {
                log.prepare_retry_at = retry_at;
                tracing::debug!(log = %log.name.dir.display(), %error, "the next segment was not preallocated");
            }
        }
    }
}
