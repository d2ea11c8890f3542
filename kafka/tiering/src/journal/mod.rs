//! The backup journal as values. Each shard writes one object per interval, with the committed batches that no extent has
//! yet. `BACKUP.md` explains the design; the service reads and writes the objects.
//!
//! | Term | Meaning |
//! |---|---|
//! | Stream | The objects that one shard writes while its process runs. Each has a new key, so a write that lands late replaces nothing |
//! | Progress | A footer's entry for one partition: its log start offset, its tiered end and its runs |
//! | Run | Offsets that one leader has journaled. A restore takes them from that leader's sections alone, and so skips diverged records |
//! | Journaled end | The end of the last run, or else the tiered end. ListOffsets returns it for the timestamp -7001 |

mod coverage;
mod index;
mod window;

pub(crate) use coverage::Newest;
pub use index::{Index, Piece, Plan};
pub use window::{Downloaded, Window, Windows};

use crate::format::Span;
use crate::request::RemotePartition;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// Names the objects that one shard writes while its process runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// One more than the highest number in the journal when the stream began.
    pub number: u64,
    /// It tells streams apart that began at the same time.
    pub random: u64,
}

/// A partition's leader, as the journal knows it. A later one compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Writer {
    /// Its leader epoch.
    pub leader_epoch: i32,
    /// Its shard's stream.
    pub stream: StreamId,
}

/// Consecutive offsets that one writer has journaled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// Only its sections are valid for these offsets. Those of other writers may have diverged.
    pub writer: Writer,
    /// The offsets.
    pub offsets: Range<i64>,
}

/// How much of a partition is in the bucket, according to one of its leaders.
///
/// ```text
///  deleted     extents        runs in the journal      not backed up
/// |-------|---------------|-----------|------------|-----------------|
///     log start       tiered end                  end             log end
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The partition.
    pub partition: RemotePartition,
    /// The leader.
    pub writer: Writer,
    /// The log start offset. It may be above the tiered end.
    pub log_start: i64,
    /// The end of a manifest that the leader has compared with its log.
    pub tiered_end: i64,
    /// In order and without gaps from [`Progress::covered_end`].
    pub runs: Vec<Run>,
    /// The leader epoch of the last batch in `runs`.
    pub last_epoch: i32,
    /// The leader's log end offset.
    pub log_end: i64,
}

impl Progress {
    /// Every offset below this one is deleted or in an extent, so the journal need not keep it.
    pub fn covered_end(&self) -> i64 {
        self.log_start.max(self.tiered_end)
    }

    /// The journaled end: every offset below it is deleted or in the bucket.
    pub fn end(&self) -> i64 {
        self.runs.last().map_or(self.covered_end(), |run| run.offsets.end)
    }

    /// Raises the log start offset and the tiered end, and drops the parts of the runs below them.
    pub fn cover(&mut self, log_start: i64, tiered_end: i64) {
        (self.log_start, self.tiered_end) = (self.log_start.max(log_start), self.tiered_end.max(tiered_end));
        let covered_end = self.covered_end();
        self.runs.retain(|run| run.offsets.end > covered_end);
        if let Some(first) = self.runs.first_mut() {
            first.offsets.start = covered_end;
        }
    }

    /// The writer has journaled the offsets from [`Progress::end`] to `end`, if there are any.
    pub fn extend(&mut self, end: i64, last_epoch: i32) {
        let (start, writer) = (self.end(), self.writer);
        if end <= start {
            return;
        }
        match self.runs.last_mut() {
            Some(last) if last.writer == writer => last.offsets.end = end,
            _ => self.runs.push(Run { writer, offsets: start..end }),
        }
        self.last_epoch = last_epoch;
    }
}

/// Consecutive batches of one partition in a journal object. It is the unit of reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Section {
    /// The partition.
    pub partition: RemotePartition,
    /// The epoch of the leader that wrote it.
    pub leader_epoch: i32,
    /// Batches may leave gaps in them, and the first batch may begin below them.
    pub offsets: Range<i64>,
    /// The batches.
    pub span: Span,
}

/// Describes a journal object, and the partitions that its shard leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Footer {
    /// The object's stream.
    pub stream: StreamId,
    /// Rises with each attempt to write an object, so a stream may have gaps.
    pub sequence: u64,
    /// In milliseconds since the Unix epoch.
    pub written_ms: i64,
    /// In the order of their positions.
    pub sections: Vec<Section>,
    /// It includes this object's sections.
    pub progress: Vec<Progress>,
}

/// A section that is to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSection {
    /// See [`Section::partition`].
    pub partition: RemotePartition,
    /// See [`Section::leader_epoch`].
    pub leader_epoch: i32,
    /// See [`Section::offsets`].
    pub offsets: Range<i64>,
    /// The positions of its batches in [`NewObject::batches`].
    pub bytes: Range<usize>,
}

/// The contents of a journal object that is to be written.
pub struct NewObject {
    /// See [`Footer::stream`].
    pub stream: StreamId,
    /// See [`Footer::sequence`].
    pub sequence: u64,
    /// See [`Footer::written_ms`].
    pub written_ms: i64,
    /// Whole, unchanged, committed batches.
    pub batches: Vec<u8>,
    /// See [`Footer::sections`].
    pub sections: Vec<NewSection>,
    /// See [`Footer::progress`].
    pub progress: Vec<Progress>,
}

impl fmt::Debug for NewObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, sequence, size_bytes) = (self.stream.number, self.sequence, self.batches.len());
        write!(f, "object {sequence} of stream {number}, with {size_bytes} bytes in {} sections", self.sections.len())
    }
}

/// What the newest object of each stream says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survey {
    /// An id for a stream that begins now.
    pub new_stream: StreamId,
    /// The progress of each partition's latest writer, in the order of the partitions.
    pub progress: Vec<Progress>,
}

/// A request that concerns the journal of the cluster with this id.
#[derive(Debug)]
pub enum JournalRequest {
    /// Reads the newest footer of each stream. Returns [`Response::Survey`](crate::request::Response::Survey).
    Survey(Arc<str>),
    /// Writes an object. Returns [`Response::Done`](crate::request::Response::Done).
    Write(Arc<str>, NewObject),
    /// Deletes the objects that are no longer needed, of all streams. Returns
    /// [`Response::Collected`](crate::request::Response::Collected).
    Collect {
        /// The cluster id.
        cluster_id: Arc<str>,
        /// The search of a stream ends at the first object that is needed, unless it was written before this time.
        overdue_before_ms: i64,
    },
}
