//! What happens when the disk fails, or the system is short of something.
//!
//! A failed write or flush is never repeated: the kernel may have dropped the pages, and a second try would only look
//! like a success. The log is fenced until a restart has read back what the device holds. A shortage (see [`Shortage`]) is
//! different: nothing that was acknowledged is lost, so what could not be written is dropped, and appends resume once a file
//! can be made again.

use super::LogSet;
use super::outcome::Result;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::log::event::LogEvent;
use crate::log::limits::{FULL_RESERVE_BYTES, OPEN_TIMEOUT_MS, SHORTAGE_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Cut, Health, Lack, Log};
use crate::log::write::writer::SegmentWriter;
use crate::shard::Io;
use std::io;
use std::path::{Path, PathBuf};

/// What failed, where.
pub(super) struct Trouble {
    what: &'static str,
    base: i64,
    error: io::Error,
}

impl Trouble {
    pub(super) fn at_segment(what: &'static str, base: i64, error: io::Error) -> Trouble {
        Trouble { what, base, error }
    }

    fn shortage(&self) -> Option<Shortage> {
        let shortage = Shortage::of(&self.error);
        shortage.filter(|_| !marks::planted!("engine: take a log out of service for want of a descriptor"))
    }
}

impl LogSet {
    /// Decides what an error means for the log.
    pub(super) fn trouble(&mut self, id: LogId, trouble: Trouble) {
        let Some(shortage) = trouble.shortage() else { return self.fence(id, &trouble) };
        if shortage == Shortage::Files {
            self.devices.descriptors().request();
            self.give_back_files();
        }
        let Some(log) = self.any_log_mut(id) else { return };
        // What the segment already holds needs no more space.
        let unwritten =
            log.writer_mut(trouble.base).map_or(0, |writer| writer.appended.saturating_sub(writer.written()));
        let cutting = match log.health {
            Health::Truncating { to, why: Cut::Asked, started: false } => Some(to),
            Health::Switching { .. } => log.truncate_to,
            _ => None,
        };
        if matches!(log.health, Health::Good | Health::Switching { started: false }) || cutting.is_some() {
            LogSet::restart_relocation(log);
            log.truncate_to = cutting;
            let needed = match shortage {
                Shortage::Room => unwritten,
                Shortage::Files | Shortage::Memory => 0,
            };
            log.health = Health::Draining(Lack { shortage, needed });
            let (dir, index) = (log.name.dir.clone(), log.dir);
            self.tell_short(id, &dir, shortage, &trouble.error);
            if shortage == Shortage::Room {
                self.request_release(index);
            }
        }
    }

    /// A file that must be opened could not be. If others can be closed for it, appends are refused only once that has not helped.
    /// Returns whether they still go on.
    pub(super) fn wait_for_descriptor(&mut self, id: LogId, trouble: Trouble) -> bool {
        // Descriptors are a cache: those of logs that have nothing to write are as good as free.
        let (now, frees) = (self.now, Shortage::of(&trouble.error) == Some(Shortage::Files) && self.give_back_files());
        let Some(log) = self.any_log_mut(id) else { return false };
        let since = *log.unopened.get_or_insert(now);
        let waits = frees && now.since(since).as_millis() < u128::from(OPEN_TIMEOUT_MS);
        if !waits {
            self.trouble(id, trouble);
        }
        waits
    }

    /// Closes idle files if any shard has found no descriptor.
    pub(super) fn serve_descriptor_requests(&mut self) {
        let requests = self.devices.descriptors().requests();
        // A shutdown restores a lost file from its descriptor.
        if std::mem::replace(&mut self.descriptor_requests, requests) != requests && !self.closing.get() {
            self.give_back_files();
        }
    }

    /// The log refuses from now on. The operator is told once, however many others meet the same.
    fn tell_short(&mut self, id: LogId, dir: &Path, shortage: Shortage, error: &io::Error) {
        let is_first = self.short.is_empty();
        self.short.insert(id);
        if !is_first {
            return tracing::debug!(log = %dir.display(), %error, "{shortage}: appends are refused here, too");
        }
        let (what, until) = match shortage {
            Shortage::Room => ("disk full", "space and inodes are available"),
            Shortage::Files => (
                "no file can be opened",
                "files can be opened again; raise the open file limit (ulimit -n, LimitNOFILE)",
            ),
            Shortage::Memory => ("the system is short of memory", "memory is available"),
        };
        tracing::warn!(log = %dir.display(), %error, "{what}: appends are refused until {until}, on this and any other affected log");
    }

    /// The log takes appends again, or will never be asked to.
    pub(super) fn is_short_no_more(&mut self, id: LogId) {
        if self.short.remove(&id) && self.short.is_empty() {
            tracing::info!("resource shortage is over: all logs accept appends again");
        }
    }

    pub(super) fn fence(&mut self, id: LogId, trouble: &Trouble) {
        let Some(mut log) = self.logs.get_mut(id.0 as usize).and_then(Option::take) else { return };
        self.fence_held(id, &mut log, trouble);
        self.logs[id.0 as usize] = Some(log);
    }

    /// As [`LogSet::fence`], for a log that the caller holds.
    pub(super) fn fence_held(&mut self, id: LogId, log: &mut Log, trouble: &Trouble) {
        if matches!(log.health, Health::Fenced | Health::Deleting { .. }) {
            return;
        }
        let file = names::segment(&log.name.dir, trouble.base);
        let error = format!("{}: {}: {}", file.display(), trouble.what, trouble.error);
        tracing::error!(%error, "the log is fenced until a restart has verified it");
        log.health = Health::Fenced;
        self.dirs[log.dir].journal.note_fenced(id, log);
        self.dirs[log.dir].account_write_back(log);
        let unwritten: u64 = log.writers.iter_mut().map(SegmentWriter::discard_unwritten).sum();
        self.unwritten -= unwritten;
        self.is_short_no_more(id);
        self.events.push_back(LogEvent::Fenced { id, error });
    }

    /// Everything in flight has finished: what is not on the device is dropped.
    pub(super) fn drop_unwritten(&mut self, id: LogId, log: &mut Log, lack: Lack) {
        let unfinished = log.writers.iter().find(|writer| !writer.is_written() || !writer.is_created());
        let to = unfinished.map_or(log.end, |writer| writer.last_written_batch_end().offset);
        if let Some(writer) = unfinished.filter(|_| to < log.durable) {
            // The journal has it, and its place in the segment was reserved: a disk that refuses it does not keep its word.
            let error = io::ErrorKind::StorageFull.into();
            return self.fence_held(id, log, &Trouble::at_segment("fill", writer.base, error));
        }
        let to = to.max(log.durable).min(log.truncate_to.unwrap_or(i64::MAX));
        log.health = Health::Truncating { to, why: Cut::Short(lack), started: false };
    }

    /// After a cut: what its reason wants next.
    pub(super) fn after_cut(&mut self, id: LogId, why: Cut, end: i64) {
        let probe_at = self.now.plus_millis(SHORTAGE_RETRY_MS);
        let Some(log) = self.any_log_mut(id) else { return };
        log.aside = None;
        match why {
            Cut::Asked => {
                // If the log was short of something before the cut, its next write shows whether it still is.
                (log.health, log.unopened) = (Health::Good, None);
                self.is_short_no_more(id);
                self.events.push_back(LogEvent::Truncated { id, end });
            }
            Cut::Short(lack) => {
                log.health = Health::Short { probe_at, probing: false, lack };
                let asked = log.truncate_to.take().is_some();
                self.timers.insert((probe_at, id));
                self.events.push_back(LogEvent::Rejected { id, from: end, shortage: lack.shortage });
                if asked {
                    self.events.push_back(LogEvent::Truncated { id, end });
                }
            }
        }
    }

    /// Looks whether the system has again what was missing, once a second.
    pub(super) fn probe(&mut self, id: LogId, log: &mut Log) {
        let Health::Short { probe_at, probing, lack } = &mut log.health else { return };
        if *probing || *probe_at > self.now {
            return;
        }
        *probing = true;
        // The folder of a log that is a symbolic link lies on another file system than the data folder.
        let home = if log.is_linked { &log.name.dir } else { log.name.data_dir() }.to_owned();
        let (io, lack, data) = (self.io.clone(), *lack, log.name.data_dir().to_owned());
        let file = names::spares(&data).join(format!("{}.probe", self.shard));
        self.start_on(id, log, async move { Result::Probed(has_enough(&io, home, &data, &file, lack).await) });
    }

    pub(super) fn probed(&mut self, id: LogId, enough: io::Result<bool>) {
        let next = self.now.plus_millis(SHORTAGE_RETRY_MS);
        let Some(log) = self.any_log_mut(id) else { return };
        let Health::Short { lack, .. } = log.health else { return };
        if enough.is_ok_and(|enough| enough) {
            log.health = Health::Good;
            log.unopened = None;
            log.writers.iter_mut().for_each(|writer| writer.skips_preallocation = lack.shortage == Shortage::Room);
            self.is_short_no_more(id);
            self.events.push_back(LogEvent::Healed { id });
        } else {
            log.health = Health::Short { probe_at: next, probing: false, lack };
            self.timers.insert((next, id));
        }
    }
}

/// Whether what was missing is there. Free bytes say nothing of inodes and descriptors, so a file is made.
async fn has_enough(io: &Io, home: PathBuf, data: &Path, file: &Path, lack: Lack) -> io::Result<bool> {
    let free = file_ops::free_bytes(io, &home).await?;
    if lack.shortage == Shortage::Room && free < lack.needed + FULL_RESERVE_BYTES {
        return Ok(false);
    }
    file_ops::make_dir(io, &names::private(data)).await?;
    file_ops::make_dir(io, &names::spares(data)).await?;
    drop(OpenFile::open(io, file, OpenMode::Write).await?);
    file_ops::unlink(io, file).await?;
    Ok(true)
}
