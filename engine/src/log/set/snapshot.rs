//! Snapshots of the owner's state: opaque bytes in files beside the log.

use super::LogSet;
use super::outcome::Result;
use crate::log::config::LogId;
use crate::log::disk::{file_ops, names};
use crate::log::format::envelope::{self, Kind};
use crate::log::limits::{SHORTAGE_RETRY_MS, SNAPSHOTS_KEPT};
use crate::log::shortage::Shortage;
use crate::log::state::{Health, Log};

impl LogSet {
    /// Keeps the owner's state as of offset `upto`; recovery hands back the newest one not above the recovered end.
    /// Written in the background; of several in a row the last one counts. A log that was never written keeps none:
    /// there is nothing that the state could be about.
    pub fn put_snapshot(&mut self, id: LogId, upto: i64, bytes: Vec<u8>) {
        let Some(log) = self.log_mut(id) else { return };
        log.snapshot = Some((upto, bytes));
        self.mark_dirty(id);
    }

    pub(super) fn start_snapshot(&mut self, id: LogId, log: &mut Log) {
        let may_write = log.has_folder && log.snapshot_at <= self.now && matches!(log.health, Health::Good);
        if log.snapshot_writing || !may_write {
            return;
        }
        let Some((upto, bytes)) = log.snapshot.take() else { return };
        log.snapshot_writing = true;
        log.snapshots.retain(|&known| known != upto);
        log.snapshots.push(upto);
        log.snapshots.sort_unstable();
        let excess = log.snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
        let obsolete: Vec<_> = log.snapshots.drain(..excess).map(|old| names::snapshot(&log.name.dir, old)).collect();
        let path = names::snapshot(&log.name.dir, upto);
        let (io, class) = (self.io.clone(), self.background.clone());
        self.start_on(id, log, async move {
            let _turn = class.acquire().await;
            let payload = [&upto.to_le_bytes()[..], &bytes].concat();
            let written = file_ops::replace(&io, &path, envelope::encode(Kind::Snapshot, &payload)).await;
            if let Err(error) = written {
                if Shortage::of(&error).is_some() {
                    return Result::Snapshot(Some((upto, bytes)));
                }
                tracing::warn!(file = %path.display(), %error, "snapshot not written: recovery reads more of the log instead");
                return Result::Snapshot(None);
            }
            for old in obsolete {
                // One too many does no harm; the next start lists it.
                let _ = file_ops::unlink(&io, &old).await;
            }
            Result::Snapshot(None)
        });
    }

    /// The writing of a snapshot is over. One that met a shortage comes back, and is tried again unless there is a newer one.
    pub(super) fn snapshot_written(&mut self, id: LogId, again: Option<(i64, Vec<u8>)>) {
        let retry_at = self.now.plus_millis(SHORTAGE_RETRY_MS);
        let Some(log) = self.any_log_mut(id) else { return };
        log.snapshot_writing = false;
        if let Some((upto, bytes)) = again {
            log.snapshots.retain(|&known| known != upto);
            log.snapshot.get_or_insert((upto, bytes));
            log.snapshot_at = retry_at;
            self.timers.insert((retry_at, id));
        }
    }
}
