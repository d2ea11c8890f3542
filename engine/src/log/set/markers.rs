//! Markers for the segments of replicated logs that no checkpoint covers yet.
//!
//! Recovery notices a lost segment by the checkpoint, which is seconds old. A log that has lost a newer one looks complete, and as
//! the leader it would make the other replicas truncate. So an empty file names each new segment before anything but the journal
//! acknowledges its records. The file is outside the log's directory, which may be lost as a whole, and is removed once a checkpoint covers the segment.

use super::LogSet;
use crate::io::Op;
use crate::log::config::LogId;
use crate::log::dirs::markers;
use crate::log::disk::{file_ops, names};
use crate::log::state::Log;
use crate::shard::Io;
use std::io;
use std::path::{Path, PathBuf};

pub(super) struct Marker {
    id: LogId,
    base: i64,
    path: PathBuf,
}

impl LogSet {
    /// The topic ids and partitions that have a marker in the log directory `data`.
    pub async fn marked_partitions(io: &Io, data: &Path) -> io::Result<Vec<([u8; 16], i32)>> {
        let entries = file_ops::list(io, &names::private(data)).await?;
        Ok(entries
            .iter()
            .filter_map(|entry| markers::parse(&entry.name))
            .map(|(uid, partition, _)| (uid, partition))
            .collect())
    }

    /// The topic ids and partitions that had a new segment, and whose records this set lacks: the log ends before the segment, or is
    /// not in this set at all. Call it once, after adopting the recovered logs. `is_own` says which partitions belong to this set.
    ///
    /// A log that starts after such a segment gets a [missing start](LogSet::missing_start), unless a checkpoint says where it starts.
    pub async fn lost_segments(&mut self, is_own: impl Fn([u8; 16], i32) -> bool) -> io::Result<Vec<([u8; 16], i32)>> {
        let (mut lost, unpromised) = (Vec::new(), std::mem::take(&mut self.unpromised));
        for dir in self.dirs.iter_mut() {
            let data = &dir.path;
            for entry in file_ops::list(&self.io, &names::private(data)).await? {
                let Some((uid, partition, base)) = markers::parse(&entry.name).filter(|it| is_own(it.0, it.1)) else {
                    continue;
                };
                let mut logs = (0..).zip(&self.logs).filter_map(|(at, log)| Some((LogId(at), log.as_deref()?)));
                let found = logs.find(|(_, log)| (log.uid, log.partition) == (uid, partition));
                if found.is_none_or(|(_, log)| log.end <= base) {
                    lost.push((uid, partition));
                }
                if let Some((_, log)) = found.filter(|(_, log)| log.end <= base) {
                    tracing::warn!(
                        "{}: the new segment at offset {base} is missing or empty. Unless the crash came before its first \
                         flush, its records are lost on this replica",
                        log.name.dir.display()
                    );
                }

                let path = names::private(data).join(entry.name);
                match found {
                    Some((id, _)) => dir.markers.push(Marker { id, base, path }),
                    None => self.orphaned_markers.push(((uid, partition), path)),
                }
            }
        }

        for (id, offsets) in unpromised {
            let markers = self.dirs.iter().flat_map(|dir| &dir.markers);
            if let Some(base) = markers.filter(|it| it.id == id && offsets.contains(&it.base)).map(|it| it.base).min() {
                self.set_missing_start(id, Some(base));
            }
        }
        Ok(lost)
    }

    /// Removes the markers that [`LogSet::lost_segments`] found without a log, unless the log has been created since. Call it once
    /// the owner has created all that it is to have: the others were deleted, not lost.
    pub fn remove_orphaned_markers(&mut self) {
        for (identity, path) in std::mem::take(&mut self.orphaned_markers) {
            if !self.logs.iter().flatten().any(|log| (log.uid, log.partition) == identity) {
                self.io.detach(Op::Unlink { path });
            }
        }
    }

    /// The segment at `base` has got the marker at `path`.
    pub(super) fn add_marker(&mut self, id: LogId, base: i64, path: PathBuf) {
        let Some(dir) = self.any_log_mut(id).map(|log| log.dir) else { return };
        self.dirs[dir].markers.push(Marker { id, base, path });
        self.note_checkpoint(id);
    }

    /// The markers that a checkpoint taken now makes obsolete, and those of segments that were truncated or deleted.
    pub(super) fn take_obsolete_markers(&mut self, data: &Path) -> Vec<PathBuf> {
        let mut markers = self.dirs.find_mut(data).map(|dir| std::mem::take(&mut dir.markers)).unwrap_or_default();
        let is_needed =
            |it: &Marker| self.log(it.id).is_some_and(|log| (log.promise(false).1..log.end).contains(&it.base));
        let obsolete = markers.extract_if(.., |it| !is_needed(it)).map(|it| it.path).collect();
        if let Some(dir) = self.dirs.find_mut(data) {
            dir.markers = markers;
        }
        obsolete
    }
}

impl Log {
    /// The marker that a new segment at `base` needs, if any. A log that does not flush promises nothing after a crash.
    pub(super) fn marker_path(&self, base: i64) -> Option<PathBuf> {
        (self.is_replicated && self.flushes())
            .then(|| markers::path(self.name.data_dir(), self.uid, self.partition, base))
    }
}
