//! This shard's share of the I/O on a journal's file: creating, opening, writing, growing and removing it.
//!
//! The journal's shared state decides which shard takes each [`Step`]. This module reports the results back to it.

use crate::io::Op;
use crate::log::disk::headroom::SyncedWrite;
use crate::log::disk::names;
use crate::log::disk::open_file::OpenFile;
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::set::LogSet;
use crate::log::set::dirs::DirState;
use crate::log::set::ops::LogOp;
use crate::log::set::tasks::DirOutcome;
use crate::log::shortage::Shortage;
use crate::log::write::journal::file::{self, CreateOptions, Created};
use crate::log::write::journal::{Phase, Step, spare};
use crate::time::Mono;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// This shard's descriptor of the journal. Each shard opens its own, because a file id is valid in only one driver.
pub(super) enum JournalFile {
    Closed { retry_at: Mono },
    Opening,
    Open(Rc<OpenFile>),
}

impl Default for JournalFile {
    fn default() -> JournalFile {
        JournalFile::Closed { retry_at: Mono(0) }
    }
}

impl JournalFile {
    pub(super) fn is_open(&self) -> bool {
        matches!(self, JournalFile::Open(_))
    }

    /// Whether it is being opened, or will be for the first time in this poll.
    pub(super) fn is_opening(&self) -> bool {
        matches!(self, JournalFile::Opening | JournalFile::Closed { retry_at: Mono(0) })
    }
}

/// The result of a task on the journal's file.
pub(in crate::log::set) enum FileOutcome {
    /// Whether the last journal's file was kept.
    SpareSought(bool),
    Created(io::Result<Created>),
    Opened(io::Result<Rc<OpenFile>>),
    /// The result holds the new size of the ring.
    Grown(io::Result<u64>),
    Removed(io::Result<()>),
}

impl DirState {
    /// The write of the block `sequence` has completed, with this latency.
    pub(in crate::log::set) fn handle_journal_write(&mut self, sequence: u64, result: io::Result<Duration>) {
        self.journal.needs_poll = true;
        match result {
            Ok(latency) => self.device.with(|state, _| state.journal.handle_block_written(sequence, latency)),
            Err(error) => self.fail_journal(&error),
        }
    }

    fn fail_journal(&self, error: &io::Error) {
        let newly_failed = self.device.with(|state, _| state.journal.fail().then(|| state.journal.location().cloned()));
        if let Some(location) = newly_failed.flatten() {
            tracing::error!(journal = %location.file().display(), %error, "the journal is disabled; every log flushes separately until a restart");
        }
    }
}

impl LogSet {
    /// Puts the next journal of the log directory `data` on another device, or with `None` into the directory itself.
    /// An existing journal stays where it is until the shutdown. The setting applies to all shards.
    ///
    /// The journal's path starts with `prefix`, an absolute path in an existing directory. No other journal may have
    /// that prefix.
    pub fn place_journal(&self, data: &Path, prefix: Option<PathBuf>) {
        assert!(prefix.as_deref().is_none_or(Path::is_absolute), "a link must not depend on the working directory");
        let Some(dir) = self.dirs.find(data) else { return };
        dir.device.with(|state, _| state.journal.external_prefix = prefix);
    }

    /// The prefix that [`LogSet::place_journal`] last set for the log directory `data`, unless its journal is disabled.
    pub fn journal_prefix(&self, data: &Path) -> Option<PathBuf> {
        let dir = self.dirs.find(data).filter(|dir| dir.journal.status.phase != Phase::Off)?;
        dir.device.with(|state, _| state.journal.external_prefix.clone())
    }

    /// Sets whether journals that are created from now on also record the creation of logs and segments. The setting
    /// applies to all shards. Releases up to 0.3 refuse such a journal, which a clean shutdown removes.
    pub fn allow_journaled_creation(&self, is_allowed: bool) {
        self.dirs.iter().for_each(|dir| dir.device.with(|state, _| state.journal.allows_creations = is_allowed));
    }

    /// Looks once for the file of the last journal in the log directory `index`, which has logs from before the restart.
    pub(in crate::log::set) fn seek_spare_journal(&mut self, index: usize) {
        let dir = &mut self.dirs[index];
        if !std::mem::replace(&mut dir.journal.has_sought_spare, true) {
            let (io, journal) = (self.io.clone(), names::journal(&dir.path, self.devices.number()));
            self.spawn_journal_task(index, async move { FileOutcome::SpareSought(spare::exists(&io, &journal).await) });
        }
    }

    /// Counts a group commit that went to its segment file only because there is no journal. After enough of those, it
    /// starts creating the journal.
    pub(in crate::log::set) fn count_journal_demand(&mut self, index: usize) {
        let (dir, now) = (&self.dirs[index], self.now);
        if dir.journal.status.phase != Phase::Absent {
            return;
        }
        let Some(file_bytes) = dir.device.with(|state, _| state.journal.count_journal_demand(now)) else { return };

        let options = CreateOptions {
            entry: names::journal(&dir.path, self.devices.number()),
            external_prefix: dir.device.with(|state, _| state.journal.external_prefix.clone()),
            accepts_creation_records: dir.device.with(|state, _| state.journal.allows_creations),
            file_bytes,
            bytes: self.policy.journal_initial_bytes,
        };
        let (io, scheduler, is_closing) =
            (self.io.clone(), dir.device.scheduler().clone(), Rc::clone(&self.is_closing));
        self.spawn_journal_task(index, async move {
            FileOutcome::Created(file::create(&io, &scheduler, options, &is_closing).await)
        });
    }

    /// Opens the journal of the log directory `index`, if it exists and this shard has no descriptor for it.
    pub(super) fn open_journal(&mut self, index: usize) {
        let dir = &mut self.dirs[index];
        let (&JournalFile::Closed { retry_at }, Phase::Open) = (&dir.journal.file, dir.journal.status.phase) else {
            return;
        };
        if retry_at > self.now {
            dir.journal.retry_at = Some(retry_at);
            return;
        }

        let Some(location) = dir.device.with(|state, _| state.journal.location().cloned()) else { return };
        dir.journal.file = JournalFile::Opening;
        let io = self.io.clone();
        self.spawn_journal_task(index, async move { FileOutcome::Opened(file::open(&io, location.file()).await) });
    }

    pub(super) fn start_journal_io(&mut self, index: usize, step: Step) {
        let dir = &mut self.dirs[index];
        match (step, &dir.journal.file) {
            (Step::Write(at, block, records), JournalFile::Open(file)) => {
                let op = Op::WriteSynced { file: file.id, at, bufs: vec![records.encode_block(block)] };
                let purpose = LogOp::JournalWrite { dir: index, sequence: block.sequence, _file: Rc::clone(file) };
                let group_commit = dir.begin_group_commit(self.now, Some(SyncedWrite::JournalBlock));
                self.ops.submit(&self.io, purpose, Some(group_commit), op);
            }
            (Step::Grow { location, file_bytes, from, to }, JournalFile::Open(file)) => {
                let (io, is_closing) = (self.io.clone(), Rc::clone(&self.is_closing));
                let (file, scheduler) = (Rc::clone(file), dir.device.scheduler().clone());
                let grow = async move {
                    location.check_free_space(&io, to - from).await?;
                    file::grow(&io, &scheduler, &file, file_bytes, from..to, &is_closing).await.map(|()| to)
                };
                self.spawn_journal_task(index, async move { FileOutcome::Grown(grow.await) });
            }
            (Step::Write(..) | Step::Grow { .. }, _) => unreachable!("only a shard with a descriptor writes"),
            (Step::Remove(location), _) => {
                let (io, is_closing) = (self.io.clone(), Rc::clone(&self.is_closing));
                self.spawn_journal_task(index, async move {
                    loop {
                        match location.remove(&io).await {
                            Err(error) if Shortage::of(&error).is_some() && !is_closing.get() => {}
                            result => return FileOutcome::Removed(result),
                        }
                        io.sleep_until(io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
                    }
                });
            }
            (Step::RetryAt(at), _) => dir.journal.retry_at = Some(at),
            // Operators match on this message, in which "fenced" means unwritable.
            (Step::Fail, _) => dir.fail_journal(&io::Error::other("it is full, and holds records of a fenced log")),
        }
    }

    fn spawn_journal_task(&mut self, index: usize, task: impl Future<Output = FileOutcome> + 'static) {
        self.tasks.spawn_for_dir(&mut self.dirs[index], async move { DirOutcome::Journal(task.await) });
    }

    pub(in crate::log::set) fn handle_journal_file_outcome(&mut self, index: usize, outcome: FileOutcome) {
        let (dir, now) = (&mut self.dirs[index], self.now);
        let data = dir.path.display();
        dir.journal.needs_poll = true;
        match outcome {
            FileOutcome::SpareSought(false) => {}
            FileOutcome::SpareSought(true) => dir.device.with(|state, _| state.journal.handle_spare_found()),
            FileOutcome::Created(Ok(created)) => dir.device.with(|state, _| state.journal.handle_created(created)),
            FileOutcome::Created(Err(error)) => {
                let is_transient = Shortage::of(&error).is_some();
                dir.device.with(|state, _| state.journal.handle_creation_failure(is_transient.then_some(now)));
                if self.is_closing.get() || std::mem::replace(&mut dir.journal.has_warned, true) {
                    return;
                }
                match is_transient {
                    true => tracing::warn!(
                        %data, %error,
                        "no journal yet, so small batches cannot share a flush; it needs free disk space of sixteen times its size"
                    ),
                    false => {
                        tracing::warn!(%data, %error, "no journal was created, so small batches cannot share a flush until a restart")
                    }
                }
            }

            FileOutcome::Opened(Ok(file)) => dir.journal.file = JournalFile::Open(file),
            FileOutcome::Opened(Err(error)) => {
                dir.journal.file = JournalFile::Closed { retry_at: now.plus_millis(SHORTAGE_RETRY_MS) };
                if Shortage::of(&error).is_none() {
                    dir.fail_journal(&error);
                }
            }

            FileOutcome::Grown(Ok(bytes)) => dir.device.with(|state, _| state.journal.handle_grown(bytes)),
            FileOutcome::Grown(Err(_)) if self.is_closing.get() => {}
            FileOutcome::Grown(Err(error)) if Shortage::of(&error).is_some() => {
                tracing::debug!(%data, %error, "the journal keeps its size for now");
                dir.device.with(|state, _| state.journal.handle_growth_failure(now));
            }
            // The failed flush may have consumed the write-back error of a block, whose own write would then not report
            // it.
            FileOutcome::Grown(Err(error)) => dir.fail_journal(&error),

            FileOutcome::Removed(Ok(())) => dir.device.with(|state, _| state.journal.handle_removed()),
            // The next startup replays it into segments that already have all its batches.
            FileOutcome::Removed(Err(error)) => {
                tracing::warn!(%data, %error, "the disabled journal was not removed");
                dir.device.with(|state, _| state.journal.handle_removal_failure());
            }
        }
    }
}
