//! Whether a log directory belongs to a cluster's node, and which processes have used it.

use crate::checkpoints::{HIGH_WATERMARKS, PRIVATE, read_sealed};
use crate::data_dir::{KAFKA_WAS_HERE, NOT_BY_FIRST};
use crate::identity;
use crate::metadata_log::released;
use broker::PartitionKey;
use broker::cluster::Predecessors;
use broker::replication::checkpoint::HighWatermarks;
use engine::log;
use engine::shard::Io;
use protocol::Uuid;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Marks a cluster node's first log directory. Holds the layout version and, for [`Past::Joined`], [`JOINED`].
pub const MEMBER: &str = ".ringlog/member";

/// A copy of [`MEMBER`] where release f56da71 needs a directory, so that it fails instead of starting without topics.
pub const FENCE: &str = released::HOME;

const VERSION: &str = "version=1";

const JOINED: &str = "joined=true";

/// The incarnation ids of recent processes, 16 bytes each. If the id that registered last is missing, the directory is
/// not as that process left it.
pub const INCARNATIONS: &str = "incarnations";

/// The broker epoch from Kafka's clean shutdown, before Ringlog took over these log directories.
const KAFKA_EPOCH: &str = "kafka-epoch";

/// How many starts in a row may fail before the last registered id is dropped. That many ids fit in a registration.
const INCARNATIONS_MAX: usize = 1_000;

/// Whether `data` has a shared metadata log. Its [`FENCE`] shows that even if [`MEMBER`] is lost.
pub fn is_member(data: &Path) -> bool {
    data.join(MEMBER).exists() || data.join(FENCE).is_file()
}

/// Fails if `data` has lost both [`MEMBER`] and [`FENCE`]. Treating its log as private would fork the metadata.
pub fn check_never_shared(data: &Path) -> Result<(), String> {
    if Past::of_log_dir(data) != Past::Unused || !data.join(PRIVATE).join(INCARNATIONS).exists() {
        return Ok(());
    }
    Err(format!(
        "{} is missing, but this node has had a controller listener. Restore that file, or write the lines {VERSION} and {JOINED} to it",
        data.join(MEMBER).display()
    ))
}

/// How a log directory has been used so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Past {
    /// Empty, formatted, or Kafka's.
    Unused,
    /// It has a private metadata log: its node has had no controller listener.
    Alone,
    /// It belongs to a cluster node.
    Member,
    /// It belongs to a cluster node that started empty, in a cluster whose metadata log lists the voters.
    Joined,
    /// It belongs to a cluster node, but has a layout that this version does not know.
    Newer,
}

impl Past {
    /// Returns the state of the directory with the metadata log, at any position in `log.dirs`.
    pub fn of(dirs: &[PathBuf]) -> Past {
        dirs.iter().map(|dir| Past::of_log_dir(dir)).find(|past| *past != Past::Unused).unwrap_or(Past::Unused)
    }

    fn of_log_dir(data: &Path) -> Past {
        match fs::read(data.join(MEMBER)).or_else(|_| fs::read(data.join(FENCE))) {
            Ok(bytes) => Past::of_member_file(&bytes),
            _ if data.join(MEMBER).exists() => Past::Member,
            _ if data.join(released::HOME).exists() => Past::Alone,
            _ => Past::Unused,
        }
    }

    /// The file has no checksum. But version 1 has only two texts, of different lengths, so a corrupt one is still recognized.
    fn of_member_file(bytes: &[u8]) -> Past {
        let text = String::from_utf8_lossy(bytes);
        let version = text.lines().next().and_then(|line| line.strip_prefix("version=")?.parse::<u32>().ok());
        let has_known_length = [Past::Member, Past::Joined].iter().any(|past| past.text().len() == bytes.len());
        if version > Some(1) || (version != Some(1) && !has_known_length) {
            Past::Newer
        } else if text.contains(JOINED) || bytes.len() == Past::Joined.text().len() {
            Past::Joined
        } else {
            Past::Member
        }
    }

    /// The content of the [`MEMBER`] file.
    pub fn text(self) -> String {
        format!("{VERSION}\n{}\n", if self == Past::Joined { JOINED } else { "" })
    }

    /// Marks the directory as a cluster node's, unless it already is. A corrupt file is rewritten.
    pub fn mark(self, data: &Path) -> io::Result<()> {
        self.write_member(data)?;
        let (fence, text) = (data.join(FENCE), Past::of_log_dir(data).text().into_bytes());
        if !fence.is_dir() && !fs::read(&fence).is_ok_and(|stored| stored == text) {
            // A full disk must not fail the start, and the next one tries again.
            let _ = identity::replace(&fence, &text);
        }
        Ok(())
    }

    fn write_member(self, data: &Path) -> io::Result<()> {
        let path = data.join(MEMBER);
        if path.exists() {
            let Ok(stored) = fs::read(&path) else { return Ok(()) };
            let past = Past::of_member_file(&stored);
            if past == Past::Newer || stored.trim_ascii_end() == past.text().trim_end().as_bytes() {
                return Ok(());
            }
            tracing::warn!("{} is corrupt, and is rewritten", path.display());
            return identity::replace(&path, past.text().as_bytes());
        }
        if is_member(data) {
            return identity::replace(&path, Past::of_log_dir(data).text().as_bytes());
        }
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::File::create(data.join(NOT_BY_FIRST))?;
        identity::replace(&path, self.text().as_bytes())?;
        fs::File::open(data)?.sync_all()
    }
}

/// Imports Kafka's high watermarks and clean shutdown epoch. Call it before the directories are marked as a member's.
pub fn inherit(dirs: &[PathBuf]) -> io::Result<()> {
    let text = |path: PathBuf| std::fs::read_to_string(path).unwrap_or_default();
    let keep = |name: &str, bytes: &[u8]| identity::replace(&dirs[0].join(PRIVATE).join(name), &log::seal_copy(bytes));
    let (mut committed, mut epochs) = (HighWatermarks::default(), Vec::new());
    for dir in dirs {
        let offsets = log::offsets_of_text(&text(dir.join("replication-offset-checkpoint")));
        for (name, index, offset) in offsets.iter().flatten() {
            if let Some(id) = log::topic_id_of_text(&text(dir.join(format!("{name}-{index}/partition.metadata")))) {
                committed.inherit(PartitionKey { topic: Uuid(id), index: *index }, *offset);
            }
        }
        let clean = text(dir.join(KAFKA_WAS_HERE));
        let epoch = clean
            .split_once("\"brokerEpoch\":")
            .and_then(|(_, rest)| rest.split([',', '}']).next()?.trim().parse::<i64>().ok());
        // Kafka writes no clean shutdown file in a directory that holds only the metadata log.
        if offsets.is_some_and(|of_replicas| !of_replicas.is_empty()) {
            epochs.push(epoch);
        }
    }
    if committed != HighWatermarks::default() {
        keep(&format!("{HIGH_WATERMARKS}0"), &committed.encode())?;
    }
    epochs.dedup();
    match epochs[..] {
        [Some(epoch)] => keep(KAFKA_EPOCH, &epoch.to_be_bytes()),
        _ => Ok(()),
    }
}

/// Reads the incarnation ids of earlier processes, and the broker epoch of Kafka's clean shutdown.
pub async fn predecessors(io: &Io, data: &Path) -> io::Result<Predecessors> {
    let bytes = read_sealed(io, &data.join(PRIVATE).join(INCARNATIONS)).await?;
    let epoch = read_sealed(io, &data.join(PRIVATE).join(KAFKA_EPOCH)).await?;
    Ok(Predecessors {
        incarnations: bytes.as_chunks().0.iter().copied().map(Uuid).collect(),
        kafka_epoch: epoch.try_into().ok().map(i64::from_be_bytes),
    })
}

/// Durably records this process's incarnation id, and returns its predecessors.
pub async fn note_incarnation(io: &Io, data: &Path, own: Uuid) -> io::Result<Predecessors> {
    let earlier = predecessors(io, data).await?;
    let all: Vec<u8> =
        std::iter::once(&own).chain(&earlier.incarnations).take(INCARNATIONS_MAX).flat_map(|id| id.0).collect();
    log::replace(io, &data.join(PRIVATE).join(INCARNATIONS), log::seal_copy(&all)).await.map(|()| earlier)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_member_file_is_restored_from_the_fence() {
        for past in [Past::Member, Past::Joined] {
            let data = tempfile::tempdir().unwrap();
            past.mark(data.path()).unwrap();
            fs::write(data.path().join(FENCE), "").unwrap();
            past.mark(data.path()).unwrap();
            fs::remove_file(data.path().join(MEMBER)).unwrap();
            assert_eq!(Past::of_log_dir(data.path()), past);
            Past::Member.mark(data.path()).unwrap();
            assert_eq!(fs::read_to_string(data.path().join(MEMBER)).unwrap(), past.text());
        }
    }

    #[test]
    fn a_flipped_bit_in_the_member_file_is_repaired_unless_it_spells_a_newer_version() {
        for past in [Past::Member, Past::Joined] {
            let text = past.text().into_bytes();
            for (at, bit) in (0..text.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
                let mut bytes = text.clone();
                bytes[at] ^= 1 << bit;
                let is_newer = at == VERSION.len() - 1 && matches!(bytes[at], b'2'..=b'9');
                assert_eq!(Past::of_member_file(&bytes), if is_newer { Past::Newer } else { past }, "{bytes:?}");
            }
        }

        assert_eq!(Past::of_member_file(b""), Past::Newer, "it may have been either");

        let data = tempfile::tempdir().unwrap();
        Past::Joined.mark(data.path()).unwrap();
        fs::write(data.path().join(MEMBER), "wersion=1\njoined=true\n").unwrap();
        Past::Member.mark(data.path()).unwrap();
        assert_eq!(fs::read_to_string(data.path().join(MEMBER)).unwrap(), Past::Joined.text());
    }
}
