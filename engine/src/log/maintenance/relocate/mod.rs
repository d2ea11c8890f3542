//! Moves logs between log directories while they are in use (AlterReplicaLogDirs, KIP-113).
//!
//! The copy is Kafka's *future log*. Segments are copied batch by batch, and each batch is verified. When at most one
//! step's worth is left, appends pause until the rest is flushed and copied and the directories are renamed. That takes
//! milliseconds, however large the log is.
//!
//! The [`Relocator`] holds a shard's moves, `relocation` is the state machine of one move, and `files` has its I/O.

mod files;
mod relocation;

pub(crate) use files::{is_moved_copy, remove_copy};
pub(crate) use relocation::Step;

use super::Context;
use crate::log::config::LogId;
use crate::log::device::{Pacer, PendingRename};
use crate::log::disk::checkpoint_writer::CheckpointJob;
use crate::log::disk::{file_ops, names};
use crate::log::event::StorageEvent;
use crate::log::state::{Log, Logs};
use crate::shard::{Io, Semaphore};
use files::SwitchError;
use relocation::{AfterCancel, Relocation, end_switch, move_into};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Why a log cannot be moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RelocateError {
    /// The log is unwritable, damaged or deleted.
    #[error("the log is offline")]
    OutOfService,
    /// The destination is not one of the set's log directories.
    #[error("no such log directory")]
    NoSuchFolder,
}

/// The copy of a log that is being moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FutureLog {
    /// The destination log directory.
    pub data_dir: PathBuf,
    /// The bytes that have been copied.
    pub bytes: u64,
    /// The copy's log end offset.
    pub end: i64,
}

/// Calling order: [`Relocator::request`]; then [`Relocator::poll`] whenever the log is processed, and
/// [`Relocator::handle`] for each [`Step`]. An action names the method that continues the move.
pub(crate) struct Relocator {
    moves: BTreeMap<LogId, Relocation>,
    /// A shard takes one step at a time, whatever the number of its moves.
    semaphore: Semaphore,
    bytes_per_s: u64,
    /// Applies `bytes_per_s` to the moves of all shards together.
    pacer: Arc<Pacer>,
}

/// What the `LogSet` must do to prepare a log for the switch to its copy.
pub(crate) enum PollAction {
    /// Appends have paused. A compaction pass would delay the switch for long, so stop it.
    StopCompaction,
    /// Everything is copied. Once no journal record could be replayed into the old directory, call
    /// [`Relocator::begin_switch`].
    LeaveJournal,
}

/// What the `LogSet` must do during that switch.
pub(crate) enum SwitchAction {
    /// The copy is complete and durable. Call [`Relocator::rename_dirs`] with a checkpoint of this log directory.
    Checkpoint(PathBuf),
    /// The log is now in this log directory. Detach it from the old one, then call [`Relocator::finish`].
    Reassign(PathBuf),
    /// It is unknown which directory has the log's name on disk. Only recovery can find out.
    MarkUnwritable(io::Error),
}

impl Relocator {
    pub(crate) fn new(io: &Io, bytes_per_s: u64, pacer: Arc<Pacer>) -> Relocator {
        Relocator { moves: BTreeMap::new(), semaphore: Semaphore::new(io, 1), bytes_per_s: bytes_per_s.max(1), pacer }
    }

    /// Whether the log is being moved. Every write calls this, so the usual case is decided without a lookup.
    #[inline]
    pub(crate) fn is_moving(&self, id: LogId) -> bool {
        !self.moves.is_empty() && self.moves.contains_key(&id)
    }

    /// Whether a task of the log's move is running.
    pub(crate) fn is_busy(&self, id: LogId) -> bool {
        self.moves.get(&id).is_some_and(Relocation::is_busy)
    }

    /// The log directory that the log is moving to.
    pub(crate) fn destination(&self, id: LogId) -> Option<&Path> {
        self.moves.get(&id).map(Relocation::destination)
    }

    /// `None` if the log has no move, or its move is cancelled.
    pub(crate) fn future_log(&self, id: LogId) -> Option<FutureLog> {
        self.moves.get(&id)?.future_log()
    }

    /// Moves the log to the log directory `to`, and cancels a move to any other.
    pub(crate) fn request(&mut self, cx: &mut Context<'_>, log: &mut Log, to: &Path) -> Result<(), RelocateError> {
        if log.status.is_unwritable_or_deleting() || log.integrity.failed_recovery() {
            return Err(RelocateError::OutOfService);
        }

        let is_there = log.name.data_dir() == to;
        match self.moves.get_mut(&log.id) {
            Some(relocation) if relocation.destination() == to && !is_there => relocation.resume(),
            // A request for the current directory is remembered too, because it may be too late to cancel the switch.
            Some(relocation) => relocation.redirect(to),
            None if is_there => {}
            None => _ = self.moves.insert(log.id, Relocation::new(log, to, self.semaphore.clone())),
        }
        cx.run_queue.push(log);
        Ok(())
    }

    pub(crate) fn set_rate(&mut self, cx: &mut Context<'_>, logs: &mut Logs, bytes_per_s: u64) {
        let bytes_per_s = bytes_per_s.max(1);
        if std::mem::replace(&mut self.bytes_per_s, bytes_per_s) == bytes_per_s {
            return;
        }

        // A pause computed from a very low rate could outlast the throttle by days.
        self.pacer.reset();
        for (id, relocation) in &mut self.moves {
            if let Some(log) = logs.get_mut(*id) {
                relocation.pause_until(cx.now);
                cx.run_queue.push(log);
            }
        }
    }

    /// The log has changed in a range that may be copied already, so its move starts over.
    pub(crate) fn restart(&mut self, id: LogId) {
        if let Some(relocation) = self.moves.get_mut(&id) {
            relocation.restart();
        }
    }

    /// Ends the move of a deleted log. Returns the directory of its copy, for the caller to remove.
    pub(crate) fn abandon(&mut self, id: LogId) -> Option<PathBuf> {
        let relocation = self.moves.remove(&id)?;
        debug_assert!(!relocation.is_busy(), "a log is deleted only when it is quiescent");
        Some(relocation.future_dir().to_owned())
    }

    /// Starts the next step of the log's move, if there is one to take.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, log: &mut Log) -> Option<PollAction> {
        self.moves.get_mut(&log.id)?.poll(cx, log)
    }

    /// Continues after [`PollAction::LeaveJournal`].
    pub(crate) fn begin_switch(&mut self, cx: &mut Context<'_>, log: &mut Log) {
        if let Some(relocation) = self.moves.get_mut(&log.id) {
            relocation.begin_switch(cx, log);
        }
    }

    /// Continues after [`SwitchAction::Checkpoint`].
    pub(crate) fn rename_dirs(
        &mut self,
        cx: &Context<'_>,
        log: &mut Log,
        checkpoint: CheckpointJob,
        pending_rename: PendingRename,
    ) {
        if let Some(relocation) = self.moves.get_mut(&log.id) {
            relocation.rename_dirs(cx, log, checkpoint, pending_rename);
        }
    }

    /// Takes the result of a task of the log's move.
    pub(crate) fn handle(&mut self, cx: &mut Context<'_>, log: &mut Log, step: Step) -> Option<SwitchAction> {
        let relocation = self.moves.get_mut(&log.id)?;
        relocation.end_task();
        match step {
            Step::Copying(progress) => {
                if let Some(bytes) = relocation.handle_progress(cx, log, *progress) {
                    relocation.pause_until(self.pacer.charge(cx.now, bytes, self.bytes_per_s).end);
                }
                None
            }
            Step::Finalized(result) => relocation.handle_finalized(cx, log, result),
            Step::Switched(Ok(())) => Some(SwitchAction::Reassign(relocation.destination().to_owned())),
            Step::Switched(Err(SwitchError::Undone { error, leaves_duplicate })) => {
                log.dir.may_have_duplicate |= leaves_duplicate;
                end_switch(log);
                relocation.fail(cx, log.id, &error);
                None
            }
            Step::Switched(Err(SwitchError::Unknown(error))) => {
                self.moves.remove(&log.id);
                log.dir.may_have_duplicate = true;
                Some(SwitchAction::MarkUnwritable(error))
            }
            Step::Discarded => {
                let next = match self.moves.remove(&log.id)?.into_next() {
                    (to, Some(AfterCancel::Restart)) | (_, Some(AfterCancel::MoveTo(to))) => to,
                    (_, Some(AfterCancel::Stay) | None) => return None,
                };
                // A log that has become unwritable or was deleted meanwhile stays where it is.
                let _ = self.request(cx, log, &next);
                None
            }
        }
    }

    /// Continues after [`SwitchAction::Reassign`]: points the log at its new files, and removes the old ones after
    /// `file.delete.delay.ms`.
    pub(crate) fn finish(&mut self, cx: &mut Context<'_>, log: &mut Log) {
        let Some(relocation) = self.moves.remove(&log.id) else { return };
        let (to, next) = relocation.into_next();
        let old_dir = move_into(log, &to);
        end_switch(log);
        cx.events.push_back(StorageEvent::Relocated { id: log.id, from: names::parent(&old_dir).to_owned(), to });
        if let Some(AfterCancel::MoveTo(next)) = next {
            let _ = self.request(cx, log, &next);
        }

        let (io, deleted) = (cx.io.clone(), names::deleted_dir(&old_dir, &log.topic_id));
        let delay_ms = log.config.file_delete_delay_ms;
        cx.io.spawn(async move {
            io.sleep_until(io.now().plus_millis(delay_ms)).await;
            if let Err(error) = file_ops::remove_dir_all(&io, &deleted).await {
                tracing::warn!(folder = %deleted.display(), %error, "a moved log's old directory is left for the next start");
            }
        });
    }
}
