//! `ringlog verify`: checks everything that a log directory depends on, without changing it. That is what startup, the
//! scrubber and reads would otherwise find over time: batches with their offsets and headers, indexes, snapshots,
//! checkpoints, and Kafka's small files against Ringlog's checksums of them. It uses the shard's `Io`, so the simulator
//! runs it too.
//!
//! It does not check the space after a log's end, spare and deleted files, or Kafka's indexes and checkpoints, which
//! have no checksum and are not read once a log is adopted.

mod data_dir;
mod partition_dir;

use crate::log::damage::Damage;
use crate::log::disk::names;
use crate::log::recovery::CheckpointedLog;
use crate::shard::Io;
use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(crate) use data_dir::CheckpointState;

/// Introduces the remedy in a finding's text.
const WHAT_TO_DO: &str = ". What to do: ";

/// Data that is corrupt or unreadable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file.
    pub file: PathBuf,
    /// The position of the first bad byte, as closely as it is known.
    pub position: u64,
    /// The offsets of the affected records, if any.
    pub offsets: Option<Range<i64>>,
    /// What is wrong. It ends with its own remedy if `advice` is too general.
    pub what: String,
    /// What to do.
    pub advice: Advice,
}

/// What to do about a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// A segment has corrupt records.
    RestoreSegment,
    /// Segments are missing.
    RestoreMissing,
    /// The next startup rebuilds the file from others, or sets it aside.
    NextStart,
    /// The file cannot be rebuilt, but there is a checksummed copy.
    PutBackCopy,
    /// The file cannot be rebuilt.
    RestoreFile,
    /// The device or the file system reports errors.
    CheckDevice,
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Advice::RestoreSegment => {
                "these records are not served, and if they are the log's last, nothing is appended; put the file back from a \
                 replica or a backup, or start the broker, which repairs what other replicas or the bucket have, and give up the rest \
                 with `ringlog skip-corrupt`"
            }
            Advice::RestoreMissing => {
                "nothing is appended to the partition; put its missing files back from a replica or a backup, or give their records up \
                 with `ringlog accept-loss` and the partition directory: consumers then pass over these offsets. \
                 If the node has a bucket, run that with --dry-run first, which says how to get them back from there"
            }
            Advice::NextStart => "nothing is lost: the next start notices and writes it again",
            Advice::PutBackCopy => "put back the copy that is kept in .ringlog (its text begins at byte 32)",
            Advice::RestoreFile => "put the file back from a backup",
            Advice::CheckDevice => "look at the system's log and the device's health, then run verify again",
        })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: byte {}", self.file.display(), self.position)?;
        if let Some(Range { start, end }) = &self.offsets {
            write!(f, ", offsets {start} to {}", end - 1)?;
        }
        write!(f, ": {}", self.what)?;
        if self.what.contains(WHAT_TO_DO) { Ok(()) } else { write!(f, "{WHAT_TO_DO}{}", self.advice) }
    }
}

/// The totals and findings of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// All findings, in directory order.
    pub findings: Vec<Finding>,
    /// Whether anything could not be read, so that the findings may be incomplete.
    pub unreadable: bool,
    /// The number of logs, including the metadata log.
    pub logs: u64,
    /// The number of files.
    pub files: u64,
    /// The number of bytes that were checked.
    pub bytes: u64,
    /// The number of record batches.
    pub batches: u64,
    /// The checkpointed logs that have no directory here. Only the metadata shows whether one is lost, was deleted,
    /// or has moved to another log directory.
    pub unclaimed: Vec<CheckpointedLog>,
}

impl Verified {
    fn report(&mut self, file: &Path, what: impl Into<String>, advice: Advice) {
        self.report_at(file, 0, what, advice);
    }

    fn report_at(&mut self, file: &Path, position: u64, what: impl Into<String>, advice: Advice) {
        self.findings.push(Finding { file: file.to_owned(), position, offsets: None, what: what.into(), advice });
    }

    fn report_with_remedy(&mut self, file: &Path, what: impl fmt::Display, remedy: &str, advice: Advice) {
        self.report(file, format!("{what}{WHAT_TO_DO}{remedy}"), advice);
    }

    fn report_damage(&mut self, file: &Path, damage: &Damage) {
        let Damage { position, bytes, base_offset, end_offset, reason } = damage;
        // Missing records have no bytes.
        let what =
            if *bytes == 0 { reason.clone() } else { format!("{bytes} bytes are not what was written: {reason}") };
        self.findings.push(Finding {
            file: file.to_owned(),
            position: *position,
            offsets: Some(*base_offset..*end_offset),
            what,
            advice: Advice::RestoreSegment,
        });
    }

    fn report_unreadable(&mut self, file: &Path, error: &io::Error) {
        self.unreadable = true;
        self.report(file, format!("cannot be read: {error}"), Advice::CheckDevice);
    }

    fn count_read(&mut self, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
    }
}

/// Verifies a log directory that no process is using. It fails only if the directory cannot be listed; any other read
/// error is a finding.
pub async fn verify(io: &Io, log_dir: &Path) -> io::Result<Verified> {
    let mut verified = Verified::default();
    data_dir::verify(io, log_dir, &mut verified).await?;
    Ok(verified)
}

/// As [`verify`], for only these partition directories of `log_dir`.
pub async fn verify_logs(io: &Io, log_dir: &Path, dirs: &[PathBuf]) -> io::Result<Verified> {
    let (checkpoints, mut verified) = (CheckpointState::of_checkpoints(io, log_dir).await?, Verified::default());
    for dir in dirs {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let Some((_, partition)) = names::parse_partition_dir(&name) else { continue };
        if let Err(error) = partition_dir::verify(io, dir, partition, &checkpoints, &mut verified).await {
            verified.report_unreadable(dir, &error);
        }
    }
    Ok(verified)
}
