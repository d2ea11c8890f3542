//! Reads and checks a cluster node's metadata log without changing it. What startup does about damage is in `refetch`.
//!
//! Invalid bytes beyond the acknowledged end are a torn write. Anything invalid or missing before it is damage.
//! The only voter cannot fetch its log again, so it does without a damaged file if the others have all that it acknowledged.

use super::acknowledged::{ACKNOWLEDGED, Acknowledged};
use super::segment::{Segment, batch_ends};
use super::{FLUSHED, STATE, id_of};
use crate::metadata_log::{self, FILE_BYTES_MAX, FOLDER};
use broker::cluster::FoundMetadata;
use broker::controller::recovery;
use broker::metadata::MetadataImage;
use broker::metadata::replay::Replay;
use broker::metadata::snapshot::{self, SnapshotId};
use engine::log::{self, Advice, Finding};
use engine::shard::Io;
use protocol::batch::iter_batches;
use protocol::btree::CollectBTree;
use raft::{LogError, OffsetAndEpoch, QuorumState, SnapshotReader};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// Reads of a file that must fail, and the milliseconds between them, before that counts as damage.
const READ_ATTEMPTS: u32 = 5;
const READ_PAUSE_MS: u64 = 200;

/// What the files hold.
#[derive(Default)]
pub struct Inspected {
    /// The log directory.
    pub(super) data: PathBuf,
    /// See [`private`](super::private).
    pub(super) is_private: bool,
    /// Incomplete if there is `damage`.
    pub found: FoundMetadata,
    pub(super) segments: Vec<Segment>,
    pub(super) snapshots: BTreeSet<SnapshotId>,
    /// The log is known to be durable below this offset.
    pub(super) flushed: i64,
    /// `None` if that file is missing or corrupt, or if Kafka or an earlier release wrote the log last.
    pub(super) acknowledged: Option<Acknowledged>,
    pub(super) state_file: StateFile,
    /// The first problem that makes the log unusable.
    pub(super) damage: Option<String>,
    /// Damage that the other files make up for, and the files that were not read because of it, oldest first.
    pub(super) bypassed: Option<(String, Vec<PathBuf>)>,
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
        let whole = Inspected::read_without(io, data, &[]).await?;
        let (Some(damage), Some(newest), true) = (&whole.damage, whole.snapshots.last(), whole.is_only_voter()) else {
            return Ok(whole);
        };

        // The newest snapshot and the segments before it hold the same metadata.
        let dir = data.join(FOLDER);
        let mut candidates = vec![vec![dir.join(newest.file_name())]];
        if whole.found.snapshot.is_some() {
            let segments = metadata_log::segments(&dir, &metadata_log::list(io, &dir).await.map_err(io::Error::other)?);
            let before =
                Vec::from_iter(segments.into_iter().filter(|(base, _)| *base < newest.end_offset).map(|it| it.1));
            // The last of them may also have newer records.
            candidates = vec![before[..before.len().saturating_sub(1)].to_vec(), before];
        }

        // The snapshot at offset 0 comes from formatting, and no log stands for it.
        for redundant in candidates.into_iter().filter(|files| !files.is_empty() && newest.end_offset > 0) {
            let rest = Inspected::read_without(io, data, &redundant).await?;
            if rest.damage.is_none() && rest.end() >= id_of(newest) {
                return Ok(Inspected { bypassed: Some((damage.clone(), redundant)), ..rest });
            }
        }
        Ok(whole)
    }

    async fn read_without(io: &Io, data: &Path, skipped: &[PathBuf]) -> io::Result<Inspected> {
        let mut inspected = Inspected { data: data.to_owned(), ..Inspected::default() };
        inspected.read_marks(io).await?;

        let of_state = inspected.read_state(io).await?;
        let of_files = inspected.read_log(io, skipped).await?;
        inspected.damage = of_state.or(of_files).or_else(|| inspected.check_offsets().err());
        Ok(inspected)
    }

    /// Where the replica ends, as the quorum sees it.
    pub fn end(&self) -> OffsetAndEpoch {
        batch_ends(&self.segments).next_back().filter(|_| self.meets_snapshot()).unwrap_or(self.snapshot_id())
    }

    /// False if the node stopped between storing its leader's snapshot and emptying its own log, which is void then.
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
        self.found.state.epoch == epoch
            // After a snapshot, any batch of its epoch can be the first in the files.
            && self.snapshot_id().epoch < epoch
            && batches().next().is_some_and(|first| raft::is_forced(&first))
            && batches().last().is_some_and(|last| !recovery::is_last(&last))
    }

    /// What `ringlog verify` reports.
    pub fn findings(&self) -> Vec<Finding> {
        let finding = |file, what, advice| Finding { file, position: 0, offsets: None, what, advice };
        let dir = self.data.join(FOLDER);
        if let Some((what, _)) = &self.bypassed {
            return vec![finding(dir, format!("{what}; its other files have all the metadata"), Advice::NextStart)];
        }

        let of_state = match (self.incompleteness(), self.state_file) {
            (Some(what), _) if self.obstacle().is_some() => return vec![finding(dir, what, Advice::RestoreFile)],
            (Some(what), _) => {
                return vec![finding(dir, format!("{what}; the node fetches it from the quorum"), Advice::NextStart)];
            }
            (None, StateFile::Current | StateFile::Behind) => return Vec::new(),
            (None, StateFile::Missing) => "missing",
            (None, StateFile::Corrupt) => "corrupt",
        };
        vec![finding(dir.join(STATE), of_state.to_owned(), Advice::NextStart)]
    }

    /// Whether the quorum had no other voter at the last flush.
    pub fn is_only_voter(&self) -> bool {
        self.acknowledged.is_some_and(|it| it.membership.is_only_voter && !it.is_refetching)
    }

    fn snapshot_id(&self) -> OffsetAndEpoch {
        let read = self.found.snapshot.as_ref().map(|(id, _)| *id);
        read.or(self.snapshots.last().map(id_of)).unwrap_or_default()
    }

    pub(super) async fn read_marks(&mut self, io: &Io) -> io::Result<()> {
        let sealed = read_optional(io, &self.data.join(FLUSHED)).await?.unwrap_or_default();
        let flushed =
            log::open_copy(&sealed).ok().and_then(|bytes| bytes.try_into().ok()).map_or(0, i64::from_be_bytes);
        let file = read_optional(io, &self.data.join(ACKNOWLEDGED)).await?.unwrap_or_default();

        (self.acknowledged, self.flushed) = match Acknowledged::decode(&file) {
            // Both marks describe the log that was set aside.
            Some(acknowledged) if acknowledged.is_refetching => (Some(acknowledged), 0),
            // An earlier release advances only `flushed`, which shows that the other file is out of date.
            acknowledged => (acknowledged.filter(|it| it.end.offset >= flushed), flushed),
        };
        Ok(())
    }

    /// Returns the damage, if the election state is lost.
    async fn read_state(&mut self, io: &Io) -> io::Result<Option<String>> {
        let text = match self.read_file(io, &self.data.join(FOLDER).join(STATE), FILE_BYTES_MAX).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // An unreadable file fails to parse, like a corrupt one.
            read => Some(read?.unwrap_or_default()),
        };
        let stored = text.map(|text| String::from_utf8_lossy(&text).parse::<QuorumState>());
        let copy = self.acknowledged.unwrap_or_default();

        (self.found.state, self.state_file) = match stored {
            Some(Ok(stored)) if copy.is_kept_by(&stored) => (stored, StateFile::Current),
            Some(Ok(_)) => (copy.state, StateFile::Behind),
            Some(Err(error)) if self.acknowledged.is_none() => return Ok(Some(error.to_string())),
            Some(Err(_)) => (copy.state, StateFile::Corrupt),
            None if copy.state == QuorumState::default() => (copy.state, StateFile::Current),
            None => (copy.state, StateFile::Missing),
        };
        Ok(None)
    }

    /// Reads the newest snapshot and the segments, up to the first damage, which it returns.
    async fn read_log(&mut self, io: &Io, skipped: &[PathBuf]) -> io::Result<Option<String>> {
        let dir = self.data.join(FOLDER);
        let mut entries = metadata_log::list(io, &dir).await.map_err(io::Error::other)?;
        entries.retain(|entry| !skipped.iter().any(|path| path.ends_with(&entry.name)));
        self.snapshots = entries.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)).collect_set();
        if let Some(id) = self.snapshots.last() {
            let path = dir.join(id.file_name());
            let Some(bytes) = self.read_file(io, &path, FILE_BYTES_MAX).await? else {
                return Ok(Some(unreadable(&path)));
            };
            if let Err(error) = check_snapshot(id_of(id), &bytes) {
                return Ok(Some(format!("the metadata snapshot {} is corrupt: {error}", id.file_name())));
            }
            self.found.snapshot = Some((id_of(id), bytes));
        }

        let files = metadata_log::segments(&dir, &entries);
        self.found.log_start = files.first().map_or(self.snapshot_id().offset, |(base, _)| *base);
        for (base, path) in files {
            if base != self.end_of_segments() {
                return Ok(Some(lacks(self.end_of_segments(), base)));
            }
            let mut segment = Segment::new(base);
            let Some(bytes) = self.read_file(io, &path, 2 * FILE_BYTES_MAX).await? else {
                return Ok(Some(unreadable(&path)));
            };
            self.found.log.extend(&bytes[..segment.note(&bytes)]);
            self.segments.push(segment);
        }
        Ok(None)
    }

    /// `None` for a file with a bad sector. A disk that fails other reads too may recover, and its log is not given up.
    async fn read_file(&self, io: &Io, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        for _ in 0..READ_ATTEMPTS {
            match log::read_whole(io, path, bytes_max).await {
                Err(error) if error.raw_os_error() == Some(libc::EIO) => {}
                read => return read.map(Some),
            }
            io.sleep_until(io.now().plus_millis(READ_PAUSE_MS)).await;
            read_optional(io, &self.data.join(ACKNOWLEDGED)).await?;
        }
        Ok(None)
    }

    pub(super) fn end_of_segments(&self) -> i64 {
        self.segments.last().map_or(self.found.log_start, Segment::end)
    }

    /// Checks that the snapshot and the valid batches together cover all that was acknowledged.
    fn check_offsets(&self) -> Result<(), String> {
        let (snapshot, end) = (self.snapshot_id(), self.end());
        if self.found.log_start > snapshot.offset {
            return Err(lacks(snapshot.offset, self.found.log_start));
        }
        if self.end_of_segments() < self.flushed {
            return Err(lacks(self.end_of_segments(), self.flushed));
        }

        let acknowledged =
            self.acknowledged.filter(|it| !it.is_refetching).map(|it| it.end).filter(|it| *it > snapshot);
        if let Some(acknowledged) = acknowledged.filter(|it| end.offset < it.offset) {
            return Err(lacks(end.offset, acknowledged.offset));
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
}

/// Replays a log onto `empty`; `None` if it has records that only Kafka can read.
pub fn image_of(found: &FoundMetadata, empty: MetadataImage) -> Option<MetadataImage> {
    let mut replay = Replay::new(empty);
    if let Some((id, bytes)) = found.snapshot.as_ref().filter(|(id, _)| id.offset > 0) {
        replay.restore(id.offset, bytes).ok()?;
    }
    replay.batches(&found.log).ok()?;
    Some(replay.image().clone())
}

/// Makes the checks of both the quorum and the image, either of which would stop the node.
pub(super) fn check_snapshot(id: OffsetAndEpoch, bytes: &[u8]) -> Result<(), LogError> {
    SnapshotReader::new(id).read(bytes)?.finish()?;
    snapshot::check(bytes).map(drop).map_err(|_| LogError::Snapshot("in which a batch has a wrong offset or epoch"))
}

async fn read_optional(io: &Io, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match log::read_whole(io, path, FILE_BYTES_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

fn unreadable(path: &Path) -> String {
    format!("every read of {} fails with an I/O error", path.display())
}

fn lacks(from: i64, upto: i64) -> String {
    format!("the metadata log is damaged or missing from offset {from} to {upto}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use engine::io::sim::{OpKind, SimWorld};

    /// Inspects a log with one segment while these reads fail. The first three are of the marks and the election state.
    fn inspect(failing: &[u64]) -> io::Result<Option<String>> {
        let world = SimWorld::new(1);
        world.write_file(Path::new("/data").join(FOLDER).join(metadata_log::segment_name(0)), b"torn").unwrap();
        world.faults(|faults| failing.iter().for_each(|nth| faults.fail_nth(OpKind::Read, *nth, libc::EIO)));
        let io = Io::new(Box::new(world.driver()));
        let task_io = io.clone();
        io.block_on(async move { Ok(Inspected::read(&task_io, Path::new("/data")).await?.damage) }, |_| {})
    }

    #[test]
    fn a_snapshot_is_corrupt_also_where_no_checksum_covers_it() {
        let (id, intact) = (OffsetAndEpoch::default(), snapshot::encode(&Default::default()));
        assert!(check_snapshot(id, &intact).is_ok());
        for position in [7, 15] {
            let mut corrupt = intact.clone();
            corrupt[position] ^= 1;
            assert!(check_snapshot(id, &corrupt).is_err(), "byte {position}");
        }
    }

    #[test]
    fn a_read_error_is_damage_only_if_it_persists_while_other_files_can_be_read() {
        assert!(inspect(&[4, 6, 8, 10, 12]).unwrap().unwrap().contains("fails with an I/O error"));
        assert_eq!(inspect(&[4, 6]).unwrap(), None);
        assert!(inspect(&[4, 5]).is_err());
    }
}
