//! Earlier states of a backup. `BACKUP.md` explains the design.
//!
//! During the *window* nothing is deleted that a restore point has needed: manifests list it as garbage or as set aside,
//! and journal objects are only marked as retired. So a point stores just two numbers for each log, and a restore finds the
//! log again among those objects.
//!
//! | Module | Job |
//! |---|---|
//! | `timeline` | Which footers describe a log at that time, and so which sections it has |
//! | `extents` | Which of the extents that a manifest still lists belonged to it |
//!
//! A restore point adds only each log's start offset and leader epoch to its checkpoint. `restore --at` takes the last
//! point before the given time.

mod extents;
mod timeline;

pub(crate) use extents::Pool;
pub use timeline::PastIndex;

use crate::backup::{Backup, Checkpoint, Head, Snapshot, Topic};
use crate::manifest::Manifest;
use crate::restore::BackupLog;
use std::collections::BTreeSet;
use std::ops::Range;

/// What the controller adds to a write of the head.
#[derive(Clone, Debug, Default)]
pub struct Window {
    /// Those of the new restore point, if there is one, ordered by topic id and index.
    pub positions: Vec<LogPosition>,
    /// If present, the restore points that were taken before this time are deleted, except the newest.
    pub start_ms: Option<i64>,
}

/// What a checkpoint does not say of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// The topic id.
    pub topic_id: [u8; 16],
    /// The partition index.
    pub index: i32,
    /// The epoch of its leader.
    pub leader_epoch: i32,
    /// Its log start offset; -1 if it had no leader.
    pub log_start: i64,
}

/// A restore point in a listing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct ListedPoint {
    /// [`Head::sequence`] of the head that first named it.
    pub sequence: u64,
    /// When it was taken, in milliseconds since the Unix epoch.
    pub taken_ms: i64,
    /// The key of its object.
    pub key: String,
}

/// The object of a restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredPoint {
    pub(crate) head: Head,
    pub(crate) positions: Vec<LogPosition>,
}

/// A backup as it was at some time.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PastBackup {
    /// The last restore point before that time. It has the metadata and the group offsets.
    pub backup: Backup,
    /// The time, in milliseconds since the Unix epoch. The logs continue up to it.
    pub at_ms: i64,
    /// Ordered by topic id and index.
    pub positions: Vec<LogPosition>,
    /// The ids of the topics that `backup` has from the next restore point. Only one with records is certain to have existed.
    pub newer_topics: Vec<[u8; 16]>,
    /// The checkpoint and the positions of the next restore point, if there is one.
    pub(crate) next: Option<(Checkpoint, Vec<LogPosition>)>,
}

/// One partition's log as it was.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PastLog {
    /// Its manifest has the sequence of the current one.
    pub log: BackupLog,
    /// It lists the extents of that time, without pages, and has only the current leader epochs. Beyond the plan's extents,
    /// they alternate with its pieces.
    pub manifest: Manifest,
    /// The offsets that were deleted before they reached the bucket. That is no damage.
    pub deleted: Vec<Range<i64>>,
}

/// What a restore point says of one log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) leader_epoch: i32,
    pub(crate) log_start: Option<i64>,
    pub(crate) high_watermark: i64,
    pub(crate) is_waived: bool,
    /// When the point was written. The bucket had the log up to its high watermark by then.
    pub(crate) written_ms: i64,
    /// The high watermark at the next point, if that has the same leader. Later records are later than the time.
    pub(crate) end_max: Option<i64>,
}

impl PastBackup {
    /// Adds the topics that were created between the two restore points, unless they cannot have existed at the time.
    pub(crate) fn add_newer_topics(&mut self, next: Snapshot) {
        let (gone, mut later): (Vec<_>, Vec<_>) =
            next.deleted_topics.into_iter().partition(|it| it.deleted_at_ms <= self.at_ms);
        let Snapshot { topics, deleted_topics, .. } = &mut self.backup.snapshot;
        let mut known = BTreeSet::new();
        known.extend(topics.iter().chain(deleted_topics.iter().map(|it| &it.topic)).map(|topic| topic.id));

        // Of several with one name, the first to be deleted is the oldest.
        later.sort_by_key(|deleted| deleted.deleted_at_ms);
        for topic in later.into_iter().map(|it| it.topic).chain(next.topics).filter(|it| !known.contains(&it.id)) {
            topics.retain(|old| old.name != topic.name || gone.iter().all(|it| it.topic.id != old.id));
            if topics.iter().all(|old| old.name != topic.name) {
                self.newer_topics.push(topic.id);
                topics.push(topic);
            }
        }

        // A namesake has replaced those.
        let is_replaced = |id: [u8; 16]| gone.iter().any(|it| it.topic.id == id) && topics.iter().all(|it| it.id != id);
        let Checkpoint { partitions, groups } = &mut self.backup.checkpoint;
        partitions.retain(|partition| !is_replaced(partition.topic_id));
        groups.iter_mut().for_each(|group| group.offsets.retain(|offset| !is_replaced(offset.topic_id)));
    }

    pub(crate) fn bounds(&self, topic: &Topic, index: i32) -> Bounds {
        let own = Bounds::of(&self.backup.checkpoint, &self.positions, (topic.id, index));
        let next =
            self.next.as_ref().map(|(checkpoint, positions)| Bounds::of(checkpoint, positions, (topic.id, index)));

        // A topic that was deleted in between has no high watermark there.
        let is_comparable =
            |next: &Bounds| next.leader_epoch == own.leader_epoch && !next.is_waived && next.high_watermark > 0;
        Bounds {
            written_ms: self.backup.head.writer.now_ms,
            end_max: next.filter(is_comparable).map(|next| next.high_watermark),
            ..own
        }
    }
}

impl Bounds {
    /// A partition that is newer than the checkpoint was empty.
    fn of(checkpoint: &Checkpoint, positions: &[LogPosition], wanted: ([u8; 16], i32)) -> Bounds {
        let partition = checkpoint.partitions.binary_search_by_key(&wanted, |it| (it.topic_id, it.index));
        let partition = partition.ok().map(|at| checkpoint.partitions[at]);
        let position =
            positions.binary_search_by_key(&wanted, |it| (it.topic_id, it.index)).ok().map(|at| positions[at]);
        Bounds {
            leader_epoch: position.map_or(0, |it| it.leader_epoch),
            log_start: position.map_or(Some(0), |it| (it.log_start >= 0).then_some(it.log_start)),
            high_watermark: partition.map_or(0, |it| it.high_watermark),
            is_waived: partition.is_some_and(|it| it.is_waived),
            written_ms: i64::MAX,
            end_max: None,
        }
    }
}
