//! Detects the loss of a replicated log's newest segments, which no checkpoint covers yet.
//!
//! Recovery detects a lost segment by comparing the log with the checkpoint, which may be several seconds old. A log
//! that has lost a newer segment looks complete, and as the leader it would make the other replicas truncate. So an
//! empty *marker* file names each new segment before anything but the journal acknowledges its records. The marker is
//! outside the partition directory, which may be lost as a whole, and is removed once a checkpoint covers the segment.

use super::LogSet;
use super::dirs::DirState;
use crate::io::Op;
use crate::log::config::LogId;
use crate::log::dirs::markers;
use crate::log::disk::{file_ops, names};
use crate::log::state::Logs;
use crate::shard::Io;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The marker file of the segment at `base`.
pub(super) struct Marker {
    id: LogId,
    base: i64,
    path: PathBuf,
}

/// What startup has found, until the caller has opened all its partitions.
#[derive(Default)]
pub(super) struct StartupFindings {
    /// The markers without a log, by topic id and partition.
    orphaned_markers: Vec<(([u8; 16], i32), PathBuf)>,
    /// Offsets below a recovered log's first segment, where no checkpoint says whether the log had them.
    unverified: Vec<(LogId, Range<i64>)>,
}

impl StartupFindings {
    pub(super) fn add_unverified(&mut self, id: LogId, offsets: Range<i64>) {
        if !offsets.is_empty() {
            self.unverified.push((id, offsets));
        }
    }
}

impl DirState {
    pub(super) fn add_marker(&mut self, id: LogId, base: i64, path: PathBuf) {
        self.markers.push(Marker { id, base, path });
    }

    /// The markers that a checkpoint captured now makes obsolete, and those of segments that were truncated or deleted.
    pub(super) fn take_obsolete_markers(&mut self, logs: &Logs) -> Vec<PathBuf> {
        let is_needed = |marker: &Marker| {
            logs.get(marker.id).is_some_and(|log| (log.recovery_point()..log.offsets.end()).contains(&marker.base))
        };
        self.markers.extract_if(.., |marker| !is_needed(marker)).map(|marker| marker.path).collect()
    }
}

impl LogSet {
    /// The topic ids and partitions that have a marker in the log directory `data`.
    pub async fn marked_partitions(io: &Io, data: &Path) -> io::Result<Vec<([u8; 16], i32)>> {
        let entries = file_ops::list(io, &names::private(data)).await?;
        let parsed = entries.iter().filter_map(|entry| markers::parse(&entry.name));
        Ok(parsed.map(|(topic_id, partition, _)| (topic_id, partition)).collect())
    }

    /// The topic ids and partitions that had a new segment whose records this set lacks: the log ends before the
    /// segment, or is not in this set at all. Call it once, after adopting the recovered logs. `is_own` says which
    /// partitions belong to this set.
    ///
    /// A log that starts after such a segment gets a [missing start](LogSet::missing_start), unless a checkpoint has
    /// its start.
    pub async fn lost_segments(&mut self, is_own: impl Fn([u8; 16], i32) -> bool) -> io::Result<Vec<([u8; 16], i32)>> {
        let (mut lost, unverified) = (Vec::new(), std::mem::take(&mut self.startup.unverified));
        for dir in self.dirs.iter_mut() {
            let private_dir = names::private(&dir.path);
            for entry in file_ops::list(&self.io, &private_dir).await? {
                let own_marker = markers::parse(&entry.name).filter(|it| is_own(it.0, it.1));
                let Some((topic_id, partition, base)) = own_marker else { continue };
                let (identity, path) = ((topic_id, partition), private_dir.join(entry.name));
                let Some(log) = self.logs.iter().find(|log| (log.topic_id, log.partition) == identity) else {
                    lost.push(identity);
                    self.startup.orphaned_markers.push((identity, path));
                    continue;
                };

                if log.offsets.end() <= base {
                    lost.push(identity);
                    tracing::warn!(
                        "{}: the new segment at offset {base} is missing or empty. Unless the crash came before its first \
                         flush, its records are lost on this replica",
                        log.name.dir.display()
                    );
                }
                dir.add_marker(log.id, base, path);
            }
        }

        for (id, offsets) in unverified {
            let markers = self.dirs.iter().flat_map(|dir| &dir.markers);
            if let Some(base) = markers.filter(|it| it.id == id && offsets.contains(&it.base)).map(|it| it.base).min() {
                self.set_missing_start(id, Some(base));
            }
        }
        Ok(lost)
    }

    /// Removes the markers that [`LogSet::lost_segments`] found without a log, unless the log has been created since.
    /// Call it once all assigned partitions have their logs: the others were deleted, not lost.
    pub fn remove_orphaned_markers(&mut self) {
        for (identity, path) in std::mem::take(&mut self.startup.orphaned_markers) {
            if !self.logs.iter().any(|log| (log.topic_id, log.partition) == identity) {
                self.io.detach(Op::Unlink { path });
            }
        }
    }
}
