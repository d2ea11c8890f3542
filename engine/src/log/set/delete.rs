//! Deleting a whole log: its folder gets Kafka's `-delete` name at once and goes after the delay.

use super::LogSet;
use super::journal::Confirmation;
use super::outcome::Result;
use crate::log::config::LogId;
use crate::log::dirs::partition_dir;
use crate::log::dirs::strays::{self, StrayLabel};
use crate::log::disk::{file_ops, names};
use crate::log::event::LogEvent;
use crate::log::limits::{RENAME_BACKOFF_MS, SHORTAGE_RETRY_MS};
use crate::log::state::{Health, Leaves, Log};
use crate::log::write::writer::SegmentWriter;
use crate::shard::Io;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The logs that are out of service and still have their folders' names. Several in a row may have had the same.
#[derive(Default)]
pub(super) struct Leaving {
    pub(super) folders: BTreeSet<(PathBuf, LogId)>,
    /// By topic id and partition.
    partitions: BTreeSet<([u8; 16], i32, LogId)>,
}

impl Leaving {
    pub(super) fn contains(&self, dir: &Path) -> bool {
        !self.folders.is_empty()
            && self.folders.range((dir.to_owned(), LogId(0))..).next().is_some_and(|it| it.0 == dir)
    }

    /// Whether one of them has the name of `log`, or is the same partition in another data folder.
    pub(super) fn holds_up(&self, log: &Log) -> bool {
        let of = |id| (log.uid, log.partition, LogId(id));
        self.contains(&log.name.dir) || self.partitions.range(of(0)..=of(u32::MAX)).next().is_some()
    }
}

impl LogSet {
    /// Takes the log out of service; `Deleted` follows once its files are gone, after the configured delay. A new log
    /// may take the name at once.
    pub fn delete(&mut self, id: LogId) {
        self.leave(id, Leaves::Deleted);
    }

    /// Takes the log out of the set and its folder out of the way of another topic's: it gets Kafka's `-stray` name and stays.
    pub fn rename_to_stray(&mut self, id: LogId) {
        self.leave(id, Leaves::Aside);
    }

    /// Puts `label` into the names of the `-stray` directories that are made of the log from now on.
    pub fn label_strays(&mut self, id: LogId, label: StrayLabel) {
        if let Some(log) = self.log_mut(id) {
            log.stray_label = Some(label);
        }
    }

    /// Says that a log which was just made has the topic id and partition of an earlier one. Checkpoints and the journal know logs by
    /// these alone, so it begins by being [emptied](LogSet::truncate_fully_and_start_at), which takes back all that they say.
    pub fn supersede(&mut self, id: LogId) {
        let Some(log) = self.log_mut(id) else { return };
        log.journal.holds = true;
        let start = log.start;
        assert!(self.truncate_fully_and_start_at(id, start).is_ok(), "a new log takes appends");
    }

    /// The topic id and partition of a log.
    pub fn identity(&self, id: LogId) -> Option<([u8; 16], i32)> {
        self.log(id).map(|log| (log.uid, log.partition))
    }

    fn leave(&mut self, id: LogId, leaves: Leaves) {
        let Some(log) = self.log_mut(id) else { return };
        log.leaves = leaves;
        log.repair = None;
        log.health = Health::Deleting { started: false };
        log.stop_compaction();
        for segment in &log.segments {
            segment.alive.set(false);
        }
        let (freed, dir) = (log.tail.reset(Vec::new()), log.name.dir.clone());
        let unwritten: u64 = log.writers.iter_mut().map(SegmentWriter::discard_unwritten).sum();
        let partition = (log.uid, log.partition, id);
        self.held -= freed;
        self.unwritten -= unwritten;
        self.forget_cached(id);
        self.leaving.folders.insert((dir, id));
        self.leaving.partitions.insert(partition);
        self.is_short_no_more(id);
        self.mark_dirty(id);
    }

    /// Nothing is in flight any more.
    pub(super) fn start_delete(&mut self, id: LogId, log: &mut Log) {
        log.health = Health::Deleting { started: true };
        log.writers.clear();
        let copy = log.relocation.take().map(|moving| moving.folder().to_owned());
        let spares = log.take_spares();
        let (io, from) = (self.io.clone(), log.name.dir.clone());
        let (uid, partition) = (log.uid, log.partition);
        let to = match log.leaves {
            Leaves::Deleted => names::deleted_dir(&from, &uid),
            Leaves::Aside => strays::new_path(&io, &from, log.stray_label),
        };
        let vacating = self.devices.begin_rename();
        self.start_on(id, log, async move {
            if let Some(copy) = copy {
                // What stays of it goes at the next start.
                let _ = file_ops::remove_dir_all(&io, &copy).await;
            }
            for spare in spares {
                // A start removes it.
                let _ = file_ops::unlink(&io, &spare).await;
            }
            // Until then its name is not free, and nobody else's.
            let renamed = rename_folder(&io, (&from, &to), &uid, partition).await;
            if renamed.is_err() {
                // The name may be free and never become so durably.
                std::mem::forget(vacating);
            }
            Result::FolderRenamed(renamed)
        });
    }

    pub(super) fn folder_renamed(&mut self, id: LogId, result: io::Result<()>) {
        let Some(log) = self.any_log_mut(id) else { return };
        if let Err(error) = &result {
            tracing::error!(folder = %log.name.dir.display(), %error, "cannot rename a removed log's directory: the next start retries");
        }
        log.was_renamed = Some(result.is_ok());
        // A confirmation may need the room that the log's own records take.
        self.forget_in_journal(id);
    }

    /// Once its directory is renamed and no replay can create it again, the log has left.
    pub(super) fn finish_leaving(&mut self, id: LogId, log: &mut Log) {
        let Some(was_renamed) = log.was_renamed else { return };
        let confirmation = self.confirm_creation(id, log);
        if confirmation == Confirmation::Pending {
            return;
        }
        log.was_renamed = None;
        if was_renamed && confirmation == Confirmation::Done && !log.may_lie_twice {
            self.events.push_back(LogEvent::Left { id });
        }

        let (dir, delay_ms) = (log.name.dir.clone(), log.config.file_delete_delay_ms);
        let folder = Some(names::deleted_dir(&dir, &log.uid)).filter(|_| log.leaves == Leaves::Deleted);
        let Log { uid, partition, .. } = *log;
        self.leaving.folders.remove(&(dir.clone(), id));
        self.leaving.partitions.remove(&(uid, partition, id));
        self.dirs[log.dir].checkpoint_at = Some(self.now);
        let waiting = |log: &&Log| {
            (log.name.dir == dir || (log.uid, log.partition) == (uid, partition))
                && !matches!(log.health, Health::Deleting { .. })
        };
        let successor = self.logs.iter().position(|log| log.as_deref().as_ref().is_some_and(waiting));
        successor.into_iter().for_each(|at| self.mark_dirty(LogId(at as u32)));
        let io = self.io.clone();
        self.start_on(id, log, async move {
            let Some(folder) = folder else { return Result::Deleted };
            io.sleep_until(io.now().plus_millis(delay_ms)).await;
            let removed = file_ops::retry_on_shortage(&io, SHORTAGE_RETRY_MS, async || file_ops::remove_dir_all(&io, &folder).await);
            if let Err(error) = removed.await {
                tracing::warn!(folder = %folder.display(), %error, "a deleted log's directory is left for the next start");
            }
            Result::Deleted
        });
    }

    pub(super) fn deleted(&mut self, id: LogId) {
        if self.logs.get_mut(id.0 as usize).and_then(Option::take).is_some() {
            self.log_count -= 1;
        }
        self.events.push_back(LogEvent::Deleted { id });
    }
}

/// Only if it is the log's: one that was never written has none, and another log may have the name by now.
async fn rename_folder(io: &Io, (from, to): (&Path, &Path), uid: &[u8; 16], partition: i32) -> io::Result<()> {
    let rename = async || {
        if !partition_dir::belongs_to(io, from, uid, partition).await? {
            return Ok(false);
        }
        // The log may have been moved away from here and back a moment ago.
        file_ops::remove_dir_all(io, to).await?;
        file_ops::rename(io, from, to).await.map(|()| true)
    };
    let attempt = || file_ops::retry_on_shortage(io, SHORTAGE_RETRY_MS, &rename);
    let (mut needs_flush, mut backoffs) = (attempt().await, RENAME_BACKOFF_MS.into_iter());
    while let (Err(Some(libc::EIO)), Some(ms)) =
        (needs_flush.as_ref().map_err(io::Error::raw_os_error), backoffs.next())
    {
        io.sleep_until(io.now().plus_millis(ms)).await;
        // A rename that reported an error may have happened.
        needs_flush = attempt().await.map(|_| true);
    }
    if needs_flush? { file_ops::sync_dir_with_retry(io, names::parent(from)).await } else { Ok(()) }
}
