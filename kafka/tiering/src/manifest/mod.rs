//! A partition's manifest as a value. `change` has the ways in which it changes; the service reads and writes it.

mod change;
mod divergence;
mod rewrite;

pub(crate) use change::{Addition, Kept, push_epoch};
pub(crate) use divergence::divergence;

use crate::format::Span;
use crate::request::RemotePartition;
use crate::summary::{EpochStart, OldestExtent, Summary};
use records::batch::NO_TIMESTAMP;
use std::ops::Range;

/// The leader epoch with which a restore claims a manifest. It fences every leader.
pub(crate) const CLAIMED_EPOCH: i32 = i32::MAX;

/// What the bucket holds of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The id of the partition's topic.
    pub topic_id: [u8; 16],
    /// The partition index.
    pub partition_index: i32,
    /// Rises with each write. 0 stands for a manifest that does not exist.
    pub sequence: u64,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: i32,
    /// A random number, by which a writer recognizes its write after an unknown outcome.
    pub write_id: u64,
    /// Whether the topic is deleted.
    pub is_deleted: bool,
    /// From the log start offset, which lies in the first entry, to the tiered end.
    pub offsets: Range<i64>,
    /// The leader epochs of `offsets`, in order.
    pub epochs: Vec<EpochStart>,
    /// The log's extents, in order and without gaps.
    pub entries: Vec<Entry>,
    /// Extents that have left the log, and are deleted after a grace period.
    pub garbage: Vec<Garbage>,
    /// Extents that diverged from a leader's log. Their records were committed, so they are kept for the operator.
    pub set_aside: Vec<Entry>,
}

/// One or more consecutive extents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// An extent that the manifest lists itself.
    Extent(Extent),
    /// Extents that a page lists.
    Page(PageEntry),
}

/// Where an extent is stored, and what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The name of the store; empty for the one that has the manifest.
    pub store: String,
    /// The object's whole key.
    pub key: String,
    /// The object's format version.
    pub format_version: u16,
    /// The positions of the batches in the object. They identify the extent's section in the footer.
    pub bytes: Range<u64>,
    /// The object's footer.
    pub footer: Span,
    /// The offsets that it covers; after a cut, only some of those of the section.
    pub offsets: Range<i64>,
    /// The size of the batches in `offsets`.
    pub size_bytes: u64,
    /// The number of blocks in `offsets`.
    pub block_count: u32,
    /// The largest timestamp in `offsets`; -1 if there is none.
    pub max_timestamp: i64,
    /// When its upload began, in milliseconds since the Unix epoch.
    pub uploaded_ms: i64,
    /// Whether the section's later batches are set aside. If so, their entry owns the object, and the section's
    /// producer state does not apply to this one.
    pub is_cut: bool,
}

/// An immutable object that lists old extents, so that the manifest stays small.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// In order and without gaps.
    pub extents: Vec<Extent>,
}

/// Refers to a page, and has the totals of its extents other than the skipped ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageEntry {
    /// The page's whole key.
    pub key: String,
    /// The whole page.
    pub span: Span,
    /// How many of the page's first extents have been removed.
    pub skipped_count: u32,
    /// The offsets that the extents cover.
    pub offsets: Range<i64>,
    /// The size of their batches.
    pub size_bytes: u64,
    /// Their largest timestamp; -1 if there is none.
    pub max_timestamp: i64,
    /// The first of them.
    pub oldest: OldestExtent,
}

/// Extents that wait for their deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Garbage {
    /// When the grace period ends, in milliseconds since the Unix epoch. If `None`, the next trim starts it.
    pub due_ms: Option<i64>,
    /// The extents, and their page if they have one.
    pub entry: Entry,
}

impl Manifest {
    /// Stands for the manifest of a partition that has none yet.
    pub(crate) fn absent(partition: &RemotePartition) -> Manifest {
        Manifest {
            topic_id: partition.topic.id,
            partition_index: partition.index,
            sequence: 0,
            leader_epoch: -1,
            write_id: 0,
            is_deleted: false,
            offsets: 0..0,
            epochs: Vec::new(),
            entries: Vec::new(),
            garbage: Vec::new(),
            set_aside: Vec::new(),
        }
    }

    /// The marker that a deleted topic leaves. It supersedes every other manifest.
    pub(crate) fn deleted(partition: &RemotePartition) -> Manifest {
        Manifest { sequence: u64::MAX, leader_epoch: i32::MAX, is_deleted: true, ..Manifest::absent(partition) }
    }

    /// Whether the leader of this epoch must stop writing.
    pub(crate) fn fences(&self, leader_epoch: i32) -> bool {
        let is_superseded = self.leader_epoch > leader_epoch && !marks::injected_bug!("tiering: ignore a higher epoch");
        self.is_deleted || is_superseded
    }

    /// Whether a restored cluster has inherited its extents.
    pub(crate) fn is_claimed(&self) -> bool {
        self.leader_epoch == CLAIMED_EPOCH && !self.is_deleted
    }

    /// What replicas keep of it.
    pub fn summary(&self) -> Summary {
        Summary {
            sequence: self.sequence,
            offsets: self.offsets.clone(),
            size_bytes: total_bytes(&self.entries),
            max_timestamp: self.entries.iter().map(Entry::max_timestamp).fold(NO_TIMESTAMP, i64::max),
            oldest: self.entries.first().map(Entry::oldest),
            epochs: self.epochs.clone(),
            garbage_due_ms: self.garbage.iter().map(|garbage| garbage.due_ms.unwrap_or(0)).min(),
            set_aside_bytes: total_bytes(&self.set_aside),
        }
    }

    /// The entries that end above `offset`.
    pub(crate) fn entries_from(&self, offset: i64) -> &[Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.offsets().end <= offset)..]
    }

    /// Roughly the memory that it occupies.
    pub(crate) fn memory_bytes(&self) -> usize {
        let entries =
            self.entries.iter().chain(&self.set_aside).chain(self.garbage.iter().map(|garbage| &garbage.entry));
        let entry_bytes: usize = entries.map(|entry| size_of::<Garbage>() + entry.key().len()).sum();
        size_of::<Manifest>() + size_of_val(&*self.epochs) + entry_bytes
    }
}

impl Entry {
    /// The key of the extent or the page.
    pub fn key(&self) -> &str {
        match self {
            Entry::Extent(Extent { key, .. }) | Entry::Page(PageEntry { key, .. }) => key,
        }
    }

    /// The offsets that it covers.
    pub fn offsets(&self) -> &Range<i64> {
        match self {
            Entry::Extent(Extent { offsets, .. }) | Entry::Page(PageEntry { offsets, .. }) => offsets,
        }
    }

    pub(crate) fn as_extent(&self) -> Option<&Extent> {
        if let Entry::Extent(extent) = self { Some(extent) } else { None }
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        match self {
            Entry::Extent(Extent { size_bytes, .. }) | Entry::Page(PageEntry { size_bytes, .. }) => *size_bytes,
        }
    }

    pub(crate) fn max_timestamp(&self) -> i64 {
        match self {
            Entry::Extent(extent) => extent.max_timestamp,
            Entry::Page(page) => page.max_timestamp,
        }
    }

    pub(crate) fn oldest(&self) -> OldestExtent {
        match self {
            Entry::Extent(extent) => extent.as_oldest(),
            Entry::Page(page) => page.oldest,
        }
    }
}

impl Extent {
    pub(crate) fn as_oldest(&self) -> OldestExtent {
        // An extent that never expires would keep all later ones too. Kafka falls back to a file's modification time.
        let max_timestamp = if self.max_timestamp < 0 { self.uploaded_ms } else { self.max_timestamp };
        OldestExtent { end: self.offsets.end, size_bytes: self.size_bytes, max_timestamp }
    }
}

impl PageEntry {
    /// Describes `extents`, which follow the skipped ones in a page. `None` if there are none.
    pub(crate) fn new(key: String, span: Span, skipped_count: u32, extents: &[Extent]) -> Option<PageEntry> {
        let (first, last) = (extents.first()?, extents.last()?);
        Some(PageEntry {
            key,
            span,
            skipped_count,
            offsets: first.offsets.start..last.offsets.end,
            size_bytes: extents.iter().map(|extent| extent.size_bytes).fold(0, u64::saturating_add),
            max_timestamp: extents.iter().map(|extent| extent.max_timestamp).fold(NO_TIMESTAMP, i64::max),
            oldest: first.as_oldest(),
        })
    }
}

impl Garbage {
    pub(crate) fn is_due(&self, now_ms: i64) -> bool {
        self.due_ms.is_some_and(|due_ms| due_ms <= now_ms) || marks::injected_bug!("tiering: skip the grace period")
    }
}

fn total_bytes(entries: &[Entry]) -> u64 {
    entries.iter().map(Entry::size_bytes).fold(0, u64::saturating_add)
}
