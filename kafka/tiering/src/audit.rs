//! What an audit of the bucket checks, and what it finds. It only reads, and uses no cache.
//!
//! | Object | Check | If it is missing or corrupt |
//! |---|---|---|
//! | Extent | Its footer and one block, which is the next one each time | The leader uploads it again, if its local log still has the records |
//! | Page, manifest | Whole | Only reported. A missing manifest of a topic that is only backed up starts over |
//! | Journal objects of the current runs | Their footers, and one section of each | The records go into an extent at once |
//!
//! Findings are kept in memory, so after a restart they are unreported until the partition's next turn. Garbage,
//! extents that are set aside, and the objects that only earlier restore points need are not checked.

use crate::backup::Cipher;
use crate::journal::Progress;
use crate::request::RemotePartition;
use std::ops::Range;
use std::sync::Arc;

/// How many extents one [`Audit::Extents`] checks.
pub const EXTENTS_PER_STEP: usize = 4;

/// One request of an audit.
#[derive(Debug)]
#[non_exhaustive]
pub enum Audit {
    /// Checks a manifest and its next extents: the footer of each, and one block. Returns [`Audited::Extents`].
    Extents {
        /// The partition.
        partition: RemotePartition,
        /// The extents that end at or below this offset are skipped.
        from: i64,
        /// A manifest with a lower sequence counts as missing.
        min_sequence: u64,
        /// Selects the block. Consecutive rounds read all of them.
        round: u64,
        /// The [`Damage::offset`] of earlier findings. Their blocks are read instead.
        suspects: Vec<i64>,
    },
    /// Checks that the journal has the sections of these runs, and reads one section of each object. Returns
    /// [`Audited::Journal`].
    Journal {
        /// The cluster's directory in the bucket.
        directory: Arc<str>,
        /// As the last footer of the partitions' leader has it.
        progress: Vec<Progress>,
    },
    /// Reads the latest restore point as a restore would. Returns [`Audited::RestorePoint`].
    RestorePoint {
        /// The cluster's directory in the bucket.
        directory: Arc<str>,
        /// One of them must decrypt the snapshot.
        ciphers: Vec<Arc<dyn Cipher>>,
    },
}

/// The result of an [`Audit`].
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Audited {
    /// The extents up to `end` are checked.
    Extents {
        /// `i64::MAX` after the last extent.
        end: i64,
        /// In the order of their offsets.
        damage: Vec<Damage>,
    },
    /// The partitions with records that neither the journal nor an extent has, each with a range that spans them.
    Journal(Vec<(RemotePartition, Range<i64>)>),
    /// The state of the restore point.
    RestorePoint(PointState),
}

/// What a restore would find.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PointState {
    /// The restore point can be read, or there is none.
    Intact,
    /// No cipher decrypts the snapshot.
    WrongPassword,
    /// The checkpoint or the snapshot cannot be read, for this reason.
    Damaged(String),
}

/// A missing or corrupt object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Damage {
    /// What it is.
    pub kind: DamageKind,
    /// The offsets that depend on it. Those of a manifest end at `i64::MAX`.
    pub offsets: Range<i64>,
    /// An offset in the block that was read.
    pub offset: i64,
    /// A sentence with the object's key.
    pub cause: String,
}

/// The kinds of [`Damage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DamageKind {
    /// The manifest is missing, or has been replaced with an older one.
    MissingManifest,
    /// The manifest cannot be decoded.
    CorruptManifest,
    /// A page is missing or corrupt.
    Page,
    /// An extent is missing or corrupt.
    Extent,
    /// The store refuses to serve a page or an extent, such as an archived one. It may be intact.
    Refused,
}
