//! Reads and checks a node's metadata log without changing it. What startup does about damage is in `refetch`.
//!
//! Invalid bytes beyond the acknowledged end are a torn write. Anything invalid or missing before it is damage.
//! The only voter cannot fetch its log again, so it does without a damaged file if the others have all that it acknowledged.

use super::acknowledged::Acknowledged;
use super::segment::{Segment, batch_ends};
use crate::metadata_log::{self, FOLDER, MetadataLog, begin, share};
use broker::cluster::FoundMetadata;
use broker::controller::recovery;
use broker::metadata::MetadataImage;
use broker::metadata::replay::{Replay, ReplayError};
use broker::metadata::snapshot::SnapshotId;
use engine::shard::Io;
use protocol::batch::iter_batches;
use raft::OffsetAndEpoch;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::SystemTime;

/// What the files hold.
#[derive(Debug, Default)]
pub struct Inspected {
    /// The log directory.
    pub(super) data: PathBuf,
    /// The directory of the segments and snapshots.
    pub(super) dir: PathBuf,
    /// For a [private](super) log, the first offset that Kafka did not write.
    pub(super) private_from: Option<i64>,
    /// The base offset of the first segment file, which is not always read.
    pub(super) first_base: i64,
    /// Incomplete if there is `damage`.
    pub found: FoundMetadata,
    pub(super) segments: Vec<Segment>,
    pub(super) snapshots: BTreeSet<SnapshotId>,
    /// The log is known to be durable below this offset.
    pub(crate) flushed: i64,
    /// `None` if that file is missing or corrupt, or if Kafka or an earlier release wrote the log last.
    pub(super) acknowledged: Option<Acknowledged>,
    pub(super) state_file: StateFile,
    /// The first problem that makes the log unusable.
    pub(super) damage: Option<String>,
    /// Damage to segments that the snapshot makes up for.
    pub(super) covered_damage: Option<String>,
    /// Snapshots that startup deletes, each with its corruption, if that is the reason.
    pub(crate) unusable_snapshots: Vec<(PathBuf, Option<String>)>,
    /// Each file with its size and modification time, if they were noted before the read.
    pub(crate) stamps: Option<Vec<(PathBuf, u64, SystemTime)>>,
    /// The snapshot, and the snapshot with the log, replayed onto the default image on first use.
    pub(super) replays: OnceLock<Result<Box<[Replay; 2]>, ReplayError>>,
}

/// How `quorum-state` compares with its copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StateFile {
    #[default]
    Current,
    Missing,
    /// A crash can leave it so.
    Behind,
    Corrupt,
}

impl Inspected {
    /// Reads the log in the log directory `data`. An I/O error is damage only if it persists, and is confined to one file.
    pub async fn read(io: &Io, data: &Path) -> io::Result<Inspected> {
        let locate = async {
            let stage = share::Stage::of(io, data).await?;
            if stage == share::Stage::Private
                && let Some(ours) = MetadataLog::find(io, data).await?
            {
                return Ok(Inspected::of(&ours));
            }
            let dir = data.join(if stage == share::Stage::Unfinished { share::STAGING } else { FOLDER });
            Ok::<_, metadata_log::MetadataLogError>(Inspected { data: data.to_owned(), dir, ..Inspected::default() })
        };
        locate.await.map_err(io::Error::other)?.read_files(io).await
    }

    /// A private log that has not been read yet.
    pub(crate) fn of(ours: &MetadataLog) -> Inspected {
        Inspected { data: ours.home.clone(), dir: ours.dir(), private_from: Some(ours.from), ..Inspected::default() }
    }

    pub(crate) async fn read_files(mut self, io: &Io) -> io::Result<Inspected> {
        self.read_marks(io).await?;
        // The `quorum-state` beside a private log is Kafka's.
        let of_state = if self.private_from.is_some() { None } else { self.read_state(io).await? };
        self.damage = of_state.or(self.read_log(io).await?);
        Ok(self)
    }

    async fn read_log(&mut self, io: &Io) -> io::Result<Option<String>> {
        let entries = metadata_log::list(io, &self.dir).await.map_err(io::Error::other)?;
        if let Some(damage) = self.read_snapshots(io, &entries).await? {
            return Ok(Some(damage));
        }

        let mut files = metadata_log::segments(&self.dir, &entries);
        if let Some(from) = self.private_from.filter(|from| begin::is_staged(&entries, *from)) {
            files.retain(|(base, _)| *base != from);
            files.push((from, self.dir.join(begin::STAGED)));
            files.sort_unstable();
        }

        self.first_base = files.first().map_or(0, |(base, _)| *base);

        // A private log may retain any number of older segments, and rereading them would make each start slower than the last.
        let snapshot = self.snapshot_id().offset;
        let start = files.first().filter(|_| self.private_from.is_none()).map_or(snapshot, |(base, _)| *base);
        let damage = self.read_segments(io, &files, start).await?;
        if damage.is_none() || start >= snapshot || !self.is_only_voter() {
            return Ok(damage);
        }
        self.covered_damage = damage;
        self.read_segments(io, &files, snapshot).await
    }

    /// Replays the log onto `empty`, with any uncommitted records.
    pub fn replay(&self, empty: MetadataImage) -> Result<Replay, ReplayError> {
        let replays = self.replays.get_or_init(|| self.decode().map(Box::new));
        let [_, whole] = replays.as_deref().map_err(ReplayError::clone)?;
        Ok(whole.clone().rebased(&empty))
    }

    /// The snapshot alone, if a replay has decoded it.
    pub fn restored(&self) -> Option<&Replay> {
        self.replays.get()?.as_ref().ok()?.first()
    }

    fn decode(&self) -> Result<[Replay; 2], ReplayError> {
        let mut restored = Replay::default();
        // The bootstrap snapshot's records reach the image through the log.
        if let Some((id, bytes)) = self.found.snapshot.as_ref().filter(|(id, _)| id.offset > 0) {
            restored.restore(id.offset, bytes)?;
        }
        let mut whole = restored.clone();
        if self.meets_snapshot() {
            whole.batches(&self.found.log)?;
        }
        Ok([restored, whole])
    }

    /// The result of [`Inspected::replay`]; `None` if the log is incomplete, or has records that only Kafka can read.
    pub fn image(&self, empty: MetadataImage) -> Option<MetadataImage> {
        self.incompleteness().is_none().then(|| Some(self.replay(empty).ok()?.image().clone()))?
    }

    /// Where the replica ends, as the quorum sees it.
    pub fn end(&self) -> OffsetAndEpoch {
        batch_ends(&self.segments).next_back().filter(|_| self.meets_snapshot()).unwrap_or(self.snapshot_id())
    }

    /// Whether the log lines up with the snapshot. It does not if the node stopped between storing its leader's
    /// snapshot and truncating its own log, which is then obsolete.
    pub fn meets_snapshot(&self) -> bool {
        let id = self.snapshot_id();
        self.found.log_start == id.offset || batch_ends(&self.segments).any(|end| end == id)
    }

    /// Why the log lacks records that this node has acknowledged, if it does.
    pub fn incompleteness(&self) -> Option<String> {
        self.damage.clone().or_else(|| {
            let lost = self.acknowledged.filter(|it| it.is_refetching && self.end() < it.end)?;
            Some(format!(
                "the metadata log was damaged, and has not been fetched again up to offset {} yet",
                lost.end.offset
            ))
        })
    }

    /// Whether `ringlog cluster recover` has changed the voters here, and was interrupted before its last record.
    pub fn is_half_recovered(&self) -> bool {
        // A node that has fetched those records knows a later epoch, that of their first leader.
        let epoch = self.end().epoch;
        let batches = || iter_batches(&self.found.log).flatten().filter(|it| it.leader_epoch() == epoch);
        raft::is_forced_state(&self.found.state, epoch)
            // After a snapshot, any batch of its epoch can be the first in the files.
            && self.snapshot_id().epoch < epoch
            && batches().next().is_some_and(|first| raft::is_forced(&first))
            && batches().last().is_some_and(|last| !recovery::is_last(&last))
    }

    /// Where the log ended before the runs of `ringlog cluster recover` that no election has followed, and the epoch of the first run.
    pub fn before_recovery(&self) -> (OffsetAndEpoch, Option<i32>) {
        let (mut end, mut epoch, mut first_forced) = (self.snapshot_id(), self.snapshot_id().epoch, None);
        let batches = iter_batches(if self.meets_snapshot() { &self.found.log[..] } else { &[] }).flatten();
        for batch in batches.filter(|it| it.next_offset() > self.snapshot_id().offset) {
            if std::mem::replace(&mut epoch, batch.leader_epoch()) < epoch {
                first_forced = raft::is_forced(&batch).then(|| first_forced.unwrap_or(epoch));
            }
            if first_forced.is_none() {
                end = OffsetAndEpoch { epoch, offset: batch.next_offset() };
            }
        }
        (end, first_forced)
    }

    /// Whether the quorum had no other voter at the last flush.
    pub fn is_only_voter(&self) -> bool {
        self.private_from.is_some()
            || self.acknowledged.is_some_and(|it| it.membership.is_only_voter && !it.is_refetching)
    }

    pub(super) fn snapshot_id(&self) -> OffsetAndEpoch {
        self.found.snapshot.as_ref().map(|(id, _)| *id).unwrap_or_default()
    }

    pub(super) fn end_of_segments(&self) -> i64 {
        self.segments.last().map_or(self.found.log_start, Segment::end)
    }

    /// Checks that the snapshot and the valid batches together cover all that was acknowledged.
    pub(super) fn check_offsets(&self) -> Result<(), String> {
        let (snapshot, end) = (self.snapshot_id(), self.end());
        if self.found.log_start > snapshot.offset {
            return Err(self.lacks(snapshot.offset, self.found.log_start));
        }
        if self.end_of_segments() < self.flushed {
            return Err(self.lacks(self.end_of_segments(), self.flushed));
        }

        // A private log's flushed offset may lag after a power loss. But it always has a segment, and the first one
        // holds a complete transaction.
        if let Some(from) = self.private_from {
            let is_begun = || {
                let image = self.decode().and_then(|[_, whole]| whole.finish());
                image.map_or(true, |image| image.cluster_id().is_some())
            };
            if self.segments.is_empty()
                || end.offset <= from
                || (self.flushed.max(snapshot.offset) <= from && !is_begun())
            {
                return Err(self.lacks(from.min(end.offset), from));
            }
        }

        let acknowledged =
            self.acknowledged.filter(|it| !it.is_refetching).map(|it| it.end).filter(|it| *it > snapshot);
        if let Some(acknowledged) = acknowledged.filter(|it| end.offset < it.offset) {
            return Err(self.lacks(end.offset, acknowledged.offset));
        }

        // A batch's checksum does not cover its leader epoch.
        let ends = || batch_ends(&self.segments);
        let follows_snapshot = |it: OffsetAndEpoch| it.offset <= snapshot.offset || it.epoch >= snapshot.epoch;
        let are_epochs_valid = ends().is_sorted()
            && (!self.meets_snapshot() || ends().all(follows_snapshot))
            // Only a follower's log can diverge from its snapshot.
            && (!self.is_only_voter() || ends().all(|it| it.offset != snapshot.offset || it == snapshot))
            && acknowledged.is_none_or(|acknowledged| ends().any(|it| it == acknowledged));
        if are_epochs_valid {
            Ok(())
        } else {
            Err("the metadata log has a batch with a corrupt leader epoch".to_owned())
        }
    }

    /// Describes missing offsets. The expected end of a private log is unknown.
    pub(super) fn lacks(&self, from: i64, upto: i64) -> String {
        match self.private_from {
            Some(_) => format!("the metadata log is missing from offset {from} on, or is corrupt there"),
            None => format!("the metadata log is damaged or missing from offset {from} to {upto}"),
        }
    }
}
