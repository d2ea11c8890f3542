//! The life of a private metadata log, that of a node without a controller listener. [`begin`] creates it in place of a format step,
//! [`released`] reads the log of release f56da71, [`share`] opens it to other nodes, and [`rebuild`] replaces a damaged one.
//! [`quorum_log`](crate::quorum_log) reads and writes it; `kafka/broker/METADATA.md` has the layout.
//!
//! Release 19c43844 wrote the same records through the engine. The first startup copies the durable offset from the
//! engine's checkpoint to `metadata-flushed`, removes the engine's files from the directory, and truncates the
//! preallocated end. Each step can be repeated after a crash.
//!
//! In a log that Kafka began, its feature levels are in force and are advertised; that release ignored all but
//! `transaction.version`. Change them with `kafka-features`.
//!
//! A private log has no voter address to record, so an upgrade to `kraft.version` 1 writes only a `FeatureLevelRecord`.
//! Release 19c43844 and nodes with a controller listener ignore it.

pub mod begin;
pub mod rebuild;
pub mod released;
pub mod share;
pub mod snapshots;

use crate::checkpoints::PRIVATE;
use crate::quorum_log::verify::finding;
use crate::quorum_log::{FLUSHED, Inspected};
use broker::metadata::MetadataImage;
use broker::metadata::replay::Replay;
use broker::metadata::snapshot::SnapshotId;
use engine::io::{DirEntry, Op};
use engine::log;
use engine::shard::Io;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

/// The topic of the metadata log.
pub const TOPIC: &str = "__cluster_metadata";
/// Its partition directory.
pub const FOLDER: &str = "__cluster_metadata-0";
/// The read size for segments. Kafka writes no metadata batch larger than 8 MiB.
pub(crate) const PIECE_BYTES: usize = 16 << 20;
/// The size limit for a file that is read into memory. The metadata of 100,000 partitions takes about 10 MB.
pub const FILE_BYTES_MAX: u64 = 1 << 30;

/// A nested log directory inside the first one, for a metadata log that cannot use Kafka's location.
const APART: &str = ".ringlog/metadata";
/// The segments and snapshots of a Kafka log that ours continues, once ours has been trimmed.
pub(crate) const BEFORE_RINGLOG: &str = ".ringlog/before-ringlog";
/// The name prefix of an empty marker file in `.ringlog`. The suffix is the first offset that Ringlog wrote.
const MARK: &str = "metadata-from-";

/// An error in a file or directory of the metadata log.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct MetadataLogError {
    path: PathBuf,
    reason: String,
}

/// Attaches a path to an error.
pub fn at<E: Display>(path: &Path) -> impl Fn(E) -> MetadataLogError {
    move |error| MetadataLogError { path: path.to_owned(), reason: error.to_string() }
}

/// The location of our metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataLog {
    /// The log directory that contains it.
    pub home: PathBuf,
    /// Our first offset. Kafka wrote all earlier ones.
    pub from: i64,
}

impl MetadataLog {
    /// Finds the log in the first log directory. Returns `None` if it has not been created yet.
    pub async fn find(io: &Io, data: &Path) -> Result<Option<MetadataLog>, MetadataLogError> {
        for home in [data.to_owned(), data.join(APART)] {
            let entries = list(io, &home.join(PRIVATE)).await?;
            if let Some(from) = entries.iter().find_map(|entry| marked_offset(&entry.name)) {
                return Ok(Some(MetadataLog { home, from }));
            }
        }
        Ok(None)
    }

    /// The log's partition directory.
    pub fn dir(&self) -> PathBuf {
        self.home.join(FOLDER)
    }

    /// Whether a file of a metadata log is a segment or a snapshot that was there before ours.
    pub fn is_kafkas(ours: Option<&MetadataLog>, dir: &Path, name: &str) -> bool {
        let from = ours.filter(|ours| ours.dir() == dir).map_or(i64::MAX, |ours| ours.from);
        segment_base(name).is_some_and(|base| base < from)
            || SnapshotId::of_file(name).is_some_and(|id| id.end_offset <= from)
    }

    /// Opens the log as one of the engine's.
    #[deprecated(note = "use `QuorumLog::open`")]
    pub async fn recover(&self, io: &Io, hints: log::RecoverHints) -> Result<log::RecoveredLog, MetadataLogError> {
        log::recover(io, log::LogName { dir: self.dir() }, hints).await.map_err(at(&self.dir()))
    }

    /// Completes an interrupted creation, and converts the log of release 19c43844. `first` is the scanned first log directory.
    pub async fn prepare(&self, io: &Io, first: &log::DataDir) -> Result<(), MetadataLogError> {
        begin::finish(io, self).await?;

        let flushed =
            |dir: &log::DataDir| dir.logs.iter().find(|log| log.name.dir.ends_with(FOLDER))?.hints.recovery_point;
        let flushed = if self.home == first.path {
            flushed(first)
        } else {
            flushed(&log::scan_data_dir(io, &self.home).await.map_err(at(&self.home))?)
        };

        // That release wrote the same segments through the engine. Both steps can be repeated after a crash.
        let (mut marks, path) = (Inspected::of(self), self.home.join(FLUSHED));
        marks.read_marks(io).await.map_err(at(&path))?;
        if let Some(flushed) = flushed.filter(|it| *it > marks.flushed) {
            log::replace(io, &path, log::seal_copy(&flushed.to_be_bytes())).await.map_err(at(&path))?;
        }

        // The engine's indexes would not follow further appends.
        match log::remove_our_files(io, &self.dir()).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(at(&self.dir())),
        }
    }

    /// Replays the log onto `empty`. Changes nothing, and fails if flushed records are missing.
    pub async fn read(&self, io: &Io, empty: MetadataImage) -> Result<MetadataImage, MetadataLogError> {
        let dir = self.dir();
        let log = Inspected::of(self).read_files(io).await.map_err(at(&dir))?;
        log.refusal().map_or(Ok(()), Err).map_err(at(&dir))?;
        log.replay(empty).and_then(Replay::finish).map_err(at(&dir))
    }
}

/// Reads a stopped node's metadata in either format, from its first log directory `data`. Returns `empty` if the node
/// has never run. Changes nothing.
pub async fn read_at_rest(io: &Io, data: &Path, empty: MetadataImage) -> Result<MetadataImage, MetadataLogError> {
    match MetadataLog::find(io, data).await? {
        Some(ours) => ours.read(io, empty).await,
        None => released::read(io, data, empty).await,
    }
}

/// What is wrong with the metadata log of a log directory.
pub async fn verify(io: &Io, data: &Path) -> Vec<log::Finding> {
    let findings = async {
        if !share::Stage::of(io, data).await?.is_shared() && MetadataLog::find(io, data).await?.is_none() {
            return released::refuse_outdated(io, data).await.map(|()| Vec::new());
        }
        let read = async { Inspected::read(io, data).await?.findings(io).await };
        Ok(read.await.unwrap_or_else(|error| {
            vec![finding(&data.join(FOLDER), format!("cannot be read: {error}"), log::Advice::CheckDevice)]
        }))
    };
    findings.await.unwrap_or_else(|error| vec![finding(&error.path, error.reason, log::Advice::RestoreFile)])
}

/// Whether Kafka left metadata in the log directory. It blocks, for use at startup before there is a driver.
pub fn has_kafkas(data: &Path) -> bool {
    let names = |dir: &Path| {
        std::fs::read_dir(dir).into_iter().flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok())
    };
    let from = names(&data.join(PRIVATE)).find_map(|name| marked_offset(&name));
    let (ours, dir) = (from.map(|from| MetadataLog { home: data.to_owned(), from }), data.join(FOLDER));
    from.is_some_and(|from| from > 0) || names(&dir).any(|name| MetadataLog::is_kafkas(ours.as_ref(), &dir, &name))
}

fn marked_offset(name: &str) -> Option<i64> {
    name.strip_prefix(MARK)?.parse().ok()
}

/// Lists a directory. A missing directory is treated as empty.
pub async fn list(io: &Io, path: &Path) -> Result<Vec<DirEntry>, MetadataLogError> {
    let done = io.call(Op::List { path: path.to_owned(), entries: Vec::new() }).await;
    match (done.result, done.op) {
        (Ok(_), Op::List { entries, .. }) => Ok(entries),
        (Err(error), _) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(Vec::new()),
    }
}

/// Base offsets and paths of the segments among the entries of `dir`, oldest first.
pub(crate) fn segments(dir: &Path, entries: &[DirEntry]) -> Vec<(i64, PathBuf)> {
    let mut found: Vec<_> =
        entries.iter().filter_map(|entry| Some((segment_base(&entry.name)?, dir.join(&entry.name)))).collect();
    found.sort_unstable();
    found
}

/// Parses the base offset from a name such as `00000000000000000042.log`.
pub(crate) fn segment_base(name: &str) -> Option<i64> {
    name.strip_suffix(".log").filter(|digits| digits.len() == 20)?.parse().ok()
}

pub(crate) fn segment_name(base: i64) -> String {
    format!("{base:020}.log")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_say_whose_they_are() {
        let ours = MetadataLog { home: "/data".into(), from: 42 };
        for (name, is_kafkas) in [
            ("00000000000000000041.log", true),
            ("00000000000000000042.log", false),
            ("00000000000000000042-0000000007.checkpoint", true),
            ("00000000000000000043-0000000008.checkpoint", false),
            ("00000000000000000001.snapshot", false),
            ("1.log", false),
            ("1-7.checkpoint", false),
            ("bootstrap.checkpoint", false),
        ] {
            assert_eq!(MetadataLog::is_kafkas(Some(&ours), &ours.dir(), name), is_kafkas, "{name}");
        }
        assert!(MetadataLog::is_kafkas(Some(&ours), Path::new("/other"), "00000000000000000042.log"));
    }
}
