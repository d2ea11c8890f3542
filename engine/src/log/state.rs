//! One log as the set holds it: its segments, writers, memory and health.

use crate::log::config::{Durability, LogConfig, LogName, RetentionHolds};
use crate::log::damage::Damage;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::names;
use crate::log::disk::open_file::OpenFile;
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::epochs::Epochs;
use crate::log::format::index::SegmentIndex;
use crate::log::kafka::index_files::KafkaIndexes;
use crate::log::limits::CHUNK_MIN;
use crate::log::read::read_ahead::ReadHistory;
use crate::log::set::{LogJournal, LogWriteBack, Relocation, RepairPass};
use crate::log::shortage::Shortage;
use crate::log::write::new_segment::{NewSegment, SpareFile};
use crate::log::write::policy::{Linger, Stagger};
use crate::log::write::rate::Rate;
use crate::log::write::tail_cache::TailCache;
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::time::{Mono, Wall};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) name: LogName,
    /// The index of its log directory in the set.
    pub(crate) dir: usize,
    /// Topic id.
    pub(crate) uid: [u8; 16],
    pub(crate) partition: i32,
    pub(crate) config: LogConfig,
    /// First readable offset; see [`Log::check_order`].
    pub(crate) start: i64,
    /// Where it should start, while segments below `start` are missing. Checkpoints keep saying this offset.
    pub(crate) missing_start: Option<i64>,
    /// Next offset.
    pub(crate) end: i64,
    /// Everything below is durable by the log's setting.
    pub(crate) durable: i64,
    pub(crate) health: Health,
    /// Oldest first; consecutive in offsets. Empty until the first append.
    pub(crate) segments: VecDeque<Segment>,
    /// Write sides of the youngest segments; the last one is the active segment's.
    pub(crate) writers: VecDeque<SegmentWriter>,
    pub(crate) tail: TailCache,
    /// Bytes of its next chunk.
    pub(crate) chunk_len: usize,
    pub(crate) epochs: Epochs,
    /// The file of its oldest unnamed segment, between the tasks that allocate and name it.
    pub(crate) new_segment: Option<Box<NewSegment>>,
    /// A file made ahead for the next segment.
    pub(crate) prepared: Option<SpareFile>,
    /// Files of ours that retention took out of service, to be written again.
    pub(crate) recycled: Vec<PathBuf>,
    /// Segments that left the log and still have their files.
    pub(crate) obsolete: Obsolete,
    /// Segments whose seal met a shortage, by base offset, and when it is tried again.
    pub(crate) unsealed: (Mono, Vec<i64>),
    /// Since when its files cannot be opened.
    pub(crate) unopened: Option<Mono>,
    /// Its file system cannot reserve space, so none of it is certain.
    pub(crate) lacks_fallocate: bool,
    pub(crate) preparing: bool,
    /// After a failure. A log that retried at once would never be quiet enough for a truncation.
    pub(crate) prepare_retry_at: Mono,
    /// True once the folder and its metadata are durable.
    pub(crate) has_folder: bool,
    /// Tasks that touch the log's files; deletion waits for them.
    pub(crate) tasks: u32,
    /// True while the id lies in the set's queue.
    pub(crate) is_dirty: bool,
    pub(crate) last_used: Mono,
    pub(crate) rate: Rate,
    pub(crate) linger: Linger,
    /// When the next interval flush is due.
    pub(crate) flush_at: Option<Mono>,
    /// Bad batches that recovery found below what was durable.
    pub(crate) damaged: bool,
    /// While that is so: how to recover it again after a repair.
    pub(crate) recovered_with: Option<Box<RecoverHints>>,
    pub(crate) readback: Option<super::set::Readback>,
    pub(crate) repair: Option<Box<RepairPass>>,
    /// The truncation in progress keeps what it removes in this directory.
    pub(crate) aside: Option<PathBuf>,
    /// For the names of its next `-stray` directories.
    pub(crate) stray_label: Option<crate::log::dirs::strays::StrayLabel>,
    /// Recovery could not read it: nothing that is known of it here is worth writing down.
    pub(crate) unreadable: bool,
    /// Its folder is a symbolic link: no file can be renamed between it and the data folder.
    pub(crate) is_linked: bool,
    /// Another broker began it, so a start believes any gap in it, also between segments.
    pub(crate) is_adopted: bool,
    /// It has taken a batch of a leader since the start.
    pub(crate) has_followed: bool,
    /// Base of the segment that was last said to be kept by a record from the future.
    pub(crate) told_of_future: Option<i64>,
    /// Where its folder goes when the log leaves.
    pub(crate) leaves: Leaves,
    /// From the end of that rename until the log has left: whether it succeeded.
    pub(crate) was_renamed: Option<bool>,
    /// A move to another data folder ended so that both may have a folder with its name; a start finds out.
    pub(crate) may_lie_twice: bool,
    pub(crate) snapshot: Option<(i64, Vec<u8>)>,
    /// After a failure, not before.
    pub(crate) snapshot_at: Mono,
    pub(crate) snapshot_writing: bool,
    /// Offsets of the snapshots on disk, ascending.
    pub(crate) snapshots: Vec<i64>,
    pub(crate) jitter_ms: i64,
    pub(crate) journal: LogJournal,
    pub(crate) write_back: LogWriteBack,
    /// A truncation that was asked for and met a full disk, or a log that was changing its folder.
    pub(crate) truncate_to: Option<i64>,
    /// Whether other nodes have replicas, from which the log can be repaired.
    pub(crate) is_replicated: bool,
    pub(crate) retention_holds: RetentionHolds,
    /// Compaction removes no tombstone for its age.
    pub(crate) keeps_tombstones: bool,
    /// Every other replica has compacted the offsets below; `i64::MAX` for a log without other replicas.
    pub(crate) peers_first_dirty: i64,
    /// The cut that was asked for takes everything, and the log then begins here.
    pub(crate) empty_at: Option<i64>,
    /// What checkpoints go on promising until a cut knows its end: the offset that was asked for may lie in a gap.
    pub(crate) promised_before_cut: Option<i64>,
    /// It is being moved to another data folder.
    pub(crate) relocation: Option<Box<Relocation>>,
    pub(crate) compaction: Compaction,
}

/// Segments that are out of service and are to leave the disk, oldest first.
#[derive(Default)]
pub(crate) struct Obsolete {
    pub(crate) segments: Vec<OldSegment>,
    /// A task takes some away.
    pub(crate) is_leaving: bool,
    /// So many of them it may keep for later segments.
    pub(crate) recycling: usize,
    /// After a failure, not before.
    pub(crate) retry_at: Mono,
}

/// One of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldSegment {
    pub(crate) base: i64,
    /// Bytes of a file that holds nothing but what we wrote, and so may be written again; 0 for any other.
    pub(crate) reusable_bytes: u64,
}

/// What becomes of the folder of a log that leaves the set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Leaves {
    /// It is removed.
    #[default]
    Deleted,
    /// It stays, under a name that is in no topic's way.
    Aside,
}

/// Where a log stands with its compaction.
#[derive(Default)]
pub(crate) struct Compaction {
    /// As on disk, but for a first dirty offset that came down since.
    pub(crate) mark: CleanerCheckpoint,
    /// Not looked at before.
    pub(crate) retry_at: Mono,
    /// Attempts in a row that failed.
    pub(crate) failures: u32,
    /// Ends the pass that is under way.
    pub(crate) stop: Option<Rc<Cell<bool>>>,
    /// Offsets of the segments whose files are being replaced: they cannot leave.
    pub(crate) swapping: Option<Range<i64>>,
}

/// What a log may do.
#[derive(Default)]
pub(crate) enum Health {
    #[default]
    Good,
    /// The system is short of something; what is in flight finishes before the rest is dropped.
    Draining(Lack),
    /// Nothing is appended until the system has what was missing; looked at again at this time.
    Short { probe_at: Mono, probing: bool, lack: Lack },
    /// An I/O error; nothing is written any more.
    Fenced,
    /// A suffix is being removed, once nothing is in flight.
    Truncating { to: i64, why: Cut, started: bool },
    /// It stands still: its copy in another data folder takes its place.
    Switching { started: bool },
    /// Its files are being removed, once nothing is in flight.
    Deleting { started: bool },
}

/// What was missing when something was to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lack {
    pub(crate) shortage: Shortage,
    /// Free bytes that were wanted.
    pub(crate) needed: u64,
}

/// Why a suffix is removed, and so what follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// The system is short of this.
    Short(Lack),
    /// The owner said so.
    Asked,
}

pub(crate) struct Segment {
    pub(crate) base: i64,
    /// Exclusive end.
    pub(crate) end: i64,
    pub(crate) bytes: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) offset_of_max_timestamp: i64,
    /// Timestamp of its first batch, in milliseconds; -1 where there is none or nobody looked.
    pub(crate) first_timestamp: i64,
    /// Wall clock at its creation, for batches without timestamps.
    pub(crate) created: Wall,
    pub(crate) path: PathBuf,
    pub(crate) index: SegmentIndexState,
    /// What Kafka's index files of it would hold; of importance while it is the active one.
    pub(crate) kafka_indexes: KafkaIndexes,
    /// False once the file is out of service; readers look before they believe what they read.
    pub(crate) alive: Rc<Cell<bool>>,
    /// True for a file that we wrote from its first byte on and never cut: it may be recycled.
    pub(crate) is_native: bool,
    /// Complete, flushed, cut to its length, and indexed in a file of its own.
    pub(crate) is_sealed: bool,
    /// What the scrub found in it; shared with reads that are under way.
    pub(crate) damage: Rc<RefCell<Vec<Damage>>>,
    /// A repair has found the exact bounds of that damage.
    pub(crate) is_surveyed: bool,
    pub(crate) read_history: Rc<ReadHistory>,
    /// The file, while its name changes.
    pub(crate) unsettled: Option<Rc<OpenFile>>,
}

pub(crate) enum SegmentIndexState {
    /// In memory, growing or just sealed.
    Memory(Rc<SegmentIndex>),
    /// In its own file, loaded when wanted.
    File,
}

impl Log {
    pub(crate) fn new(name: LogName, uid: [u8; 16], partition: i32, config: LogConfig, start: i64) -> Log {
        Log {
            name,
            uid,
            partition,
            config,
            start,
            end: start,
            durable: start,
            chunk_len: CHUNK_MIN,
            is_replicated: false,
            retention_holds: RetentionHolds::NONE,
            peers_first_dirty: i64::MAX,
            ..Log::default()
        }
    }

    /// True when durable means flushed.
    pub(crate) fn flushes(&self) -> bool {
        self.config.durability == Durability::Fsync
    }

    /// True when its batches are written to the page cache.
    pub(crate) fn is_cached(&self) -> bool {
        self.config.durability == Durability::None
    }

    pub(crate) fn stagger(&self) -> Stagger {
        Stagger::of(&self.uid, self.partition)
    }

    /// True when nothing of the log is in flight and no task touches its files.
    pub(crate) fn is_quiet(&self) -> bool {
        self.tasks == 0
            && !self.is_copied()
            && self.journal.in_flight == 0
            && self.writers.iter().all(SegmentWriter::is_quiet)
    }

    /// True while a step of its move to another data folder is under way.
    pub(crate) fn is_copied(&self) -> bool {
        self.relocation.as_ref().is_some_and(|moving| moving.is_busy)
    }

    /// The one rule of the offsets: start, durable and end ascend, whatever was asked in whatever order. On disk it is
    /// start ≤ durable ≤ what recovery finds (see [`Log::promise`]), so that no record ever lies below the start.
    pub(crate) fn check_order(&self) {
        let (start, durable, end) = (self.start, self.durable, self.end);
        assert!(start <= durable && durable <= end, "{}: {start}..{durable}..{end}", self.name.dir.display());
    }

    /// Ends a pass over the log, because its files are needed for something else.
    pub(crate) fn stop_compaction(&self) {
        self.compaction.stop.iter().for_each(|stop| stop.set(true));
    }

    /// The log ends here at the latest, and so do the other offsets.
    pub(crate) fn lower_end(&mut self, end: i64) {
        self.compaction.mark.first_dirty = self.compaction.mark.first_dirty.min(end);
        self.end = self.end.min(end);
        self.durable = self.durable.min(end);
        self.start = self.start.min(end);
    }

    /// How far the start may rise: what is durable and not about to be removed.
    pub(crate) fn start_max(&self) -> i64 {
        let cut = match self.health {
            Health::Truncating { to, .. } => to,
            _ => self.truncate_to.unwrap_or(i64::MAX),
        };
        self.durable.min(cut)
    }

    /// Start and durable offset as a checkpoint says them: a power cut certainly leaves that much, so no recovered log
    /// ends below its start. `is_drained` when everything is flushed, as a clean stop leaves it.
    pub(crate) fn promise(&self, is_drained: bool) -> (i64, i64) {
        let is_flushed = is_drained && matches!(self.health, Health::Good | Health::Short { .. });
        let durable = if is_flushed { self.durable } else { self.recovery_point() };
        (self.missing_start.unwrap_or(self.start).min(durable), durable)
    }

    /// Which segment ends, as far as it is promised, at `durable`, and the chained checksum of its headers up to there;
    /// `None` where it has been sealed since, and its index says so.
    pub(crate) fn header_proof(&self, durable: i64) -> Option<(i64, u32)> {
        if let Some((recovery_point, proof)) = self.unconfirmed_proof() {
            return (recovery_point == durable).then_some(proof);
        }
        let ends_there = |writer: &&SegmentWriter| writer.base < durable && writer.durable().offset == durable;
        self.writers.iter().find(ends_there).map(|writer| (writer.base, writer.durable().header_crc))
    }

    /// The recovery point and header checksum that a damaged log was recovered with. Checkpoints repeat them, because a checksum of
    /// the damaged headers would make the next recovery accept those.
    fn unconfirmed_proof(&self) -> Option<(i64, (i64, u32))> {
        let hints = self.recovered_with.as_deref()?;
        hints.recovery_point.filter(|offset| (self.start..=self.durable).contains(offset)).zip(hints.header_proof)
    }

    /// What a power cut certainly leaves. Without a flush before the acknowledgement only sealed segments count. What is missing
    /// of a damaged log stays promised, or the next start would not miss it.
    pub(crate) fn recovery_point(&self) -> i64 {
        if let Some(promised) = self.promised_before_cut
            && !marks::planted!("engine: promise an offset in a gap during a cut")
        {
            return promised;
        }
        if let Some((recovery_point, _)) = self.unconfirmed_proof() {
            return recovery_point;
        }
        if self.flushes() || self.damaged {
            return self.durable;
        }
        let sealed = self.segments.iter().take_while(|segment| segment.is_sealed).last().map(|sealed| sealed.end);
        let oldest = self.segments.front().map_or(self.start, |oldest| oldest.base);
        sealed.unwrap_or(oldest).min(self.durable)
    }

    /// True when a suffix may be removed now: nothing is in flight, and what stays is on the device.
    pub(crate) fn may_cut(&self) -> bool {
        let asked = matches!(self.health, Health::Truncating { why: Cut::Asked, .. });
        self.is_quiet() && (!asked || self.writers.iter().all(SegmentWriter::is_written))
    }

    /// Bytes of all segments.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// Index in `segments` of the one that holds `offset`.
    pub(crate) fn segment_of(&self, offset: i64) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base <= offset).checked_sub(1)
    }

    /// Opens a new, empty active segment at the log's end.
    pub(crate) fn begin_segment(&mut self, wall: Wall) {
        let base = self.end;
        if self.segments.is_empty() {
            // Most logs of a broker with many have one segment ever; the usual first step makes room for four.
            self.segments.reserve_exact(1);
            self.writers.reserve_exact(1);
        }
        let index = Rc::new(SegmentIndex::new(base));
        self.segments.push_back(Segment { is_native: true, ..Segment::new(&self.name.dir, index, wall) });
        self.writers.push_back(SegmentWriter::without_file(base));
    }

    /// Begins a new segment. The active one takes no more batches and is sealed once it is flushed.
    pub(crate) fn roll(&mut self, wall: Wall) {
        if let Some(writer) = self.writers.back_mut() {
            writer.is_rolled = true;
        }
        self.begin_segment(wall);
    }

    /// Gives up the files that were kept or prepared for later segments.
    pub(crate) fn take_spares(&mut self) -> Vec<PathBuf> {
        self.recycled.drain(..).chain(self.prepared.take().map(|made| made.path)).collect()
    }

    /// Where the write side of `base` stands, if it has one.
    pub(crate) fn writer_mut(&mut self, base: i64) -> Option<&mut SegmentWriter> {
        self.writers.iter_mut().find(|writer| writer.base == base)
    }

    /// Gives back what a log needs only while it is written to: files, and the room of its lists.
    pub(crate) fn rest(&mut self) {
        self.writers.iter_mut().for_each(SegmentWriter::shrink);
        for writer in self.writers.iter_mut().filter(|writer| writer.is_quiet() && writer.is_synced()) {
            writer.file = WriterFile::Closed;
        }
    }
}

impl Segment {
    /// An unsealed segment with the batches that `index` covers.
    pub(crate) fn new(dir: &Path, index: Rc<SegmentIndex>, created: Wall) -> Segment {
        Segment {
            base: index.base_offset,
            end: index.end_offset,
            bytes: index.bytes,
            first_timestamp: index.first_timestamp,
            max_timestamp: index.max_timestamp,
            offset_of_max_timestamp: index.offset_of_max_timestamp,
            created,
            path: names::segment(dir, index.base_offset),
            kafka_indexes: KafkaIndexes::of(&index),
            index: SegmentIndexState::Memory(index),
            alive: Rc::new(Cell::new(true)),
            is_native: false,
            is_sealed: false,
            damage: Rc::default(),
            is_surveyed: false,
            read_history: Rc::default(),
            unsettled: None,
        }
    }

    /// A segment that compaction or a repair has written.
    pub(crate) fn sealed(dir: &Path, index: &Rc<SegmentIndex>, created: Wall) -> Segment {
        Segment { is_sealed: true, ..Segment::new(dir, Rc::clone(index), created) }
    }

    /// The index in memory, to grow it; only the active segment has one to itself.
    pub(crate) fn index_mut(&mut self) -> &mut SegmentIndex {
        match &mut self.index {
            SegmentIndexState::Memory(index) => Rc::make_mut(index),
            SegmentIndexState::File => panic!("segment {} is sealed, its index does not grow", self.base),
        }
    }
}
