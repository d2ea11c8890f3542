//! The in-memory state of one partition log, the counterpart of Kafka's `UnifiedLog`. Nothing here does I/O.
//!
//! [`LogStatus`] says what a log may do, and [`Offsets`] which offsets it has. The log set (`set/`) and the
//! background jobs (`maintenance/`) change that state and start the I/O that follows from it.

mod append;
mod logs;
mod offsets;
mod parts;
mod read;
mod recovery_point;
mod remote_state;
mod run_queue;
mod segment;
mod snapshots;
mod spare_files;
mod status;

pub(crate) use logs::Logs;
pub(crate) use offsets::Offsets;
pub(crate) use parts::{
    Activity, Integrity, LogJournal, LogWriteBack, ObsoleteSegment, ObsoleteSegments, PartitionDir, PendingTruncation,
    Replication, Retention, SealRetries,
};
pub(crate) use remote_state::RemoteState;
pub(crate) use run_queue::RunQueue;
pub(crate) use segment::{Segment, SegmentIndexState};
pub(crate) use snapshots::{FailedSnapshot, Snapshot, Snapshots};
pub(crate) use spare_files::SpareFiles;
pub(crate) use status::{DeletionStep, Disposal, LogStatus, ResourceNeed, TruncationCause};

use crate::log::config::{Durability, LogConfig, LogId, LogName};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::epochs::Epochs;
use crate::log::format::index::SegmentIndex;
use crate::log::write::new_segment::NewSegment;
use crate::log::write::policy::Stagger;
use crate::log::write::tail_cache::TailCache;
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::time::Wall;
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

/// One partition log.
pub(crate) struct Log {
    pub(crate) id: LogId,
    pub(crate) name: LogName,
    pub(crate) topic_id: [u8; 16],
    pub(crate) partition: i32,
    pub(crate) config: LogConfig,
    /// The random part of `segment.jitter.ms` that this log subtracts from `segment.ms`.
    pub(crate) roll_jitter_ms: i64,
    pub(crate) dir: PartitionDir,
    pub(crate) replication: Replication,

    pub(crate) status: LogStatus,
    pub(crate) integrity: Integrity,
    pub(crate) offsets: Offsets,
    pub(crate) epochs: Epochs,
    pub(crate) truncation: PendingTruncation,

    /// Oldest first; the last is the active segment. Empty until the first append.
    pub(crate) segments: VecDeque<Segment>,
    /// The writers of the newest segments, oldest first. A writer is removed when its segment is sealed.
    pub(crate) writers: VecDeque<SegmentWriter>,
    /// The newest batches. They are written to disk, and served to consumers that keep up, from here.
    pub(crate) tail: TailCache,
    /// The file of the oldest segment whose directory entry is not durable yet. It is kept here between the task that
    /// preallocates it and the task that makes it durable.
    pub(crate) new_segment: Option<Box<NewSegment>>,
    pub(crate) spares: SpareFiles,
    pub(crate) seal_retries: SealRetries,
    pub(crate) journal: LogJournal,
    pub(crate) write_back: LogWriteBack,
    pub(crate) activity: Activity,
    pub(crate) snapshots: Snapshots,
    /// Only a tiered log has one.
    pub(crate) remote_state: Option<Box<RemoteState>>,

    pub(crate) retention: Retention,
    /// The contents of `ringlog.compacted`, except that a truncation lowers the first dirty offset here first.
    pub(crate) cleaner_checkpoint: CleanerCheckpoint,
    /// The offsets of the segments whose files compaction or a repair is replacing. Retention must not delete them.
    pub(crate) replacing: Option<Range<i64>>,

    /// Running tasks that use the log's files. Truncation, deletion and a move wait for them.
    pub(crate) tasks: u32,
    /// The log is in the [`RunQueue`].
    is_queued: bool,
}

impl Log {
    /// An empty log whose first record gets the offset `start`.
    pub(crate) fn new(
        id: LogId,
        name: LogName,
        topic_id: [u8; 16],
        partition: i32,
        config: LogConfig,
        start: i64,
    ) -> Log {
        Log {
            id,
            name,
            topic_id,
            partition,
            config,
            roll_jitter_ms: 0,
            dir: PartitionDir::default(),
            replication: Replication::default(),
            status: LogStatus::Online,
            integrity: Integrity::Intact,
            offsets: Offsets::new(start, start),
            epochs: Epochs::default(),
            truncation: PendingTruncation::default(),
            segments: VecDeque::new(),
            writers: VecDeque::new(),
            tail: TailCache::default(),
            new_segment: None,
            spares: SpareFiles::default(),
            seal_retries: SealRetries::default(),
            journal: LogJournal::default(),
            write_back: LogWriteBack::default(),
            activity: Activity::default(),
            snapshots: Snapshots::default(),
            remote_state: None,
            retention: Retention::default(),
            cleaner_checkpoint: CleanerCheckpoint::default(),
            replacing: None,
            tasks: 0,
            is_queued: false,
        }
    }

    /// Replaces the log by the result of recovering it again. Recovery knows only the files, so whatever the set and
    /// its caller have assigned to the log carries over.
    pub(crate) fn reopen(&mut self, mut recovered: Log) {
        assert_eq!(recovered.id, self.id, "a reopened log keeps its id");
        recovered.roll_jitter_ms = self.roll_jitter_ms;
        recovered.dir.log_dir = self.dir.log_dir;
        recovered.dir.stray_label = self.dir.stray_label;
        recovered.replication = self.replication;
        recovered.retention.holds = self.retention.holds;
        recovered.activity.last_used = self.activity.last_used;
        recovered.remote_state = self.remote_state.take();
        recovered.tasks = self.tasks;
        recovered.is_queued = self.is_queued;
        *self = recovered;
    }

    /// Whether a batch is acknowledged only after an fsync.
    pub(crate) fn needs_fsync(&self) -> bool {
        self.config.durability == Durability::Fsync
    }

    /// Whether batches are written to the page cache instead of with direct I/O.
    pub(crate) fn uses_page_cache(&self) -> bool {
        self.config.durability == Durability::None
    }

    /// This log's fixed offset into each write-back period, so that the logs are not all written back at once.
    pub(crate) fn stagger(&self) -> Stagger {
        Stagger::of(&self.topic_id, self.partition)
    }

    /// Whether the log has no I/O in flight and no running task.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.tasks == 0 && self.journal.in_flight == 0 && self.writers.iter().all(SegmentWriter::has_no_io_in_flight)
    }

    /// The size of all segments.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The index in `segments` of the last segment whose base offset is at most `offset`.
    pub(crate) fn floor_segment(&self, offset: i64) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }

    /// The segment with the base offset `base`.
    pub(crate) fn segment(&self, base: i64) -> Option<&Segment> {
        self.segments.iter().find(|segment| segment.base == base)
    }

    pub(crate) fn segment_mut(&mut self, base: i64) -> Option<&mut Segment> {
        self.segments.iter_mut().find(|segment| segment.base == base)
    }

    /// The writer of the segment with the base offset `base`, unless that is sealed.
    pub(crate) fn writer(&self, base: i64) -> Option<&SegmentWriter> {
        self.writers.iter().find(|writer| writer.base == base)
    }

    pub(crate) fn writer_mut(&mut self, base: i64) -> Option<&mut SegmentWriter> {
        self.writers.iter_mut().find(|writer| writer.base == base)
    }

    /// Starts a new, empty active segment at the log end offset. The previous one is sealed once it is flushed.
    pub(crate) fn roll(&mut self, wall: Wall) {
        if let Some(writer) = self.writers.back_mut() {
            writer.is_rolled = true;
        }
        if self.segments.is_empty() {
            // On a broker with many partitions most logs never roll, and a first push would allocate capacity for four.
            self.segments.reserve_exact(1);
            self.writers.reserve_exact(1);
        }

        let base = self.offsets.end();
        let index = Rc::new(SegmentIndex::new(base));
        self.segments.push_back(Segment { is_recyclable: true, ..Segment::new(&self.name.dir, index, wall) });
        self.writers.push_back(SegmentWriter::without_file(base));
    }

    /// Lowers the log end offset to at most `end`, and with it every offset that must not exceed it.
    pub(crate) fn lower_end(&mut self, end: i64) {
        self.offsets.truncate_to(end);
        self.cleaner_checkpoint.first_dirty = self.cleaner_checkpoint.first_dirty.min(end);
    }

    /// How far the log start offset may advance: over records that are durable and not about to be truncated.
    pub(crate) fn max_start(&self) -> i64 {
        let truncation = match self.status {
            LogStatus::Truncating { to, .. } => to,
            _ => self.truncation.deferred_to.unwrap_or(i64::MAX),
        };
        self.offsets.durable().min(truncation)
    }

    /// Closes the files of writers that have nothing to do, and frees their buffers.
    pub(crate) fn close_idle_writers(&mut self) {
        self.writers.iter_mut().for_each(SegmentWriter::shrink);
        for writer in self.writers.iter_mut().filter(|writer| writer.has_no_io_in_flight() && writer.is_synced()) {
            writer.file = WriterFile::Closed;
        }
    }
}
