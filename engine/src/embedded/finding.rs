//! What `open` reports of the records that recovery dropped or cannot serve.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

/// One entry of [`Engine::findings`](crate::Engine::findings).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: usize,
    /// What became of its records.
    pub kind: FindingKind,
    /// What recovery saw, with the file, for people to read.
    pub reason: String,
}

/// What became of a partition's records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant's summary explains its fields")]
pub enum FindingKind {
    /// Invalid data was dropped from the end, and appends reuse the offsets from `end` on. This is usually a write that a crash
    /// interrupted, which was never acknowledged. Damage to the records of the last seconds before a crash looks the same.
    #[non_exhaustive]
    TailDropped { end: u64 },
    /// The oldest segments, with these offsets, are gone. They were removed by hand, or by retention or truncation on a full disk.
    #[non_exhaustive]
    OldestMissing { offsets: Range<u64> },
    /// These offsets are damaged or missing. The partition is read-only, and its other records can be read.
    #[non_exhaustive]
    Damaged { offsets: Range<u64> },
    /// The partition's files cannot be read. Its operations return [`Error::Unreadable`](crate::Error::Unreadable).
    Unreadable,
    /// After a crash, the journal had records whose segment or partition directory was missing. They are kept as segment files in
    /// the directory `path`, which is reported until it is removed. A read-only engine creates that directory in memory only.
    #[non_exhaustive]
    SetAside { path: PathBuf },
    /// A checkpoint was deleted, or damaged beyond repair. Truncated records may be back, an empty partition may have restarted at
    /// a lower offset, and the loss of its newest records cannot be detected. Every partition has this finding.
    CheckpointLost,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}: ", self.topic, self.partition)?;
        match &self.kind {
            FindingKind::TailDropped { end } => write!(f, "the data from offset {end} on was dropped"),
            FindingKind::OldestMissing { offsets } => write!(f, "the oldest offsets, {offsets:?}, are missing"),
            FindingKind::Damaged { offsets } => write!(f, "offsets {offsets:?} are damaged"),
            FindingKind::Unreadable => write!(f, "the partition is unreadable"),
            FindingKind::SetAside { path } => write!(f, "records are set aside in {}", path.display()),
            FindingKind::CheckpointLost => write!(f, "a checkpoint is lost, so check the first and the next offset"),
        }?;
        write!(f, ": {}", self.reason)
    }
}
