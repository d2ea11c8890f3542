//! What a log keeps in memory about each of its segments.

use crate::log::damage::Damage;
use crate::log::disk::names;
use crate::log::disk::open_file::OpenFile;
use crate::log::format::index::SegmentIndex;
use crate::log::kafka::index_files::KafkaIndexes;
use crate::time::Wall;
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// One `.log` file, including the batches that are appended and not yet written.
pub(crate) struct Segment {
    /// The base offset.
    pub(crate) base: i64,
    /// The offset after the last record.
    pub(crate) end: i64,
    pub(crate) bytes: u64,
    pub(crate) max_timestamp: i64,
    pub(crate) offset_of_max_timestamp: i64,
    /// The timestamp of the first batch, in milliseconds; -1 if it has none or is unknown.
    pub(crate) first_timestamp: i64,
    /// The creation time, which stands in for missing timestamps.
    pub(crate) created: Wall,
    pub(crate) path: PathBuf,
    pub(crate) index: SegmentIndexState,
    /// How full Kafka's index files would be. The active segment rolls when they would overflow.
    pub(crate) kafka_indexes: KafkaIndexes,
    /// Cleared when the file is deleted, truncated or replaced. A task checks it before it trusts what it has read.
    pub(crate) is_live: Rc<Cell<bool>>,
    /// Ringlog wrote the file from its first byte and never truncated it, so it may be reused for a later segment.
    pub(crate) is_recyclable: bool,
    /// The file is complete, flushed and trimmed to its size, and its index has been written.
    pub(crate) is_sealed: bool,
    /// The known corrupt ranges, shared with reads in progress.
    pub(crate) damage: Rc<RefCell<Vec<Damage>>>,
    /// A repair has found the exact bounds of `damage`.
    pub(crate) has_exact_damage_bounds: bool,
    /// The open file, while compaction or a repair is renaming it to `path`. Reads use it instead of the path.
    pub(crate) renaming_file: Option<Rc<OpenFile>>,
}

/// Where a segment's index is.
pub(crate) enum SegmentIndexState {
    /// The segment is not sealed yet, or its index file could not be written.
    Memory(Rc<SegmentIndex>),
    /// Reads load it on demand.
    File,
}

impl Segment {
    /// An unsealed segment in the partition directory `dir`, with the batches that `index` covers.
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
            is_live: Rc::new(Cell::new(true)),
            is_recyclable: false,
            is_sealed: false,
            damage: Rc::default(),
            has_exact_damage_bounds: false,
            renaming_file: None,
        }
    }

    /// A segment that compaction or a repair has written.
    pub(crate) fn sealed(dir: &Path, index: &Rc<SegmentIndex>, created: Wall) -> Segment {
        Segment { is_sealed: true, ..Segment::new(dir, Rc::clone(index), created) }
    }

    /// Releases the in-memory index, now that its file is written.
    pub(crate) fn take_index(&mut self) -> Option<Rc<SegmentIndex>> {
        match std::mem::replace(&mut self.index, SegmentIndexState::File) {
            SegmentIndexState::Memory(index) => Some(index),
            SegmentIndexState::File => None,
        }
    }

    /// The index of the active segment, for an append.
    pub(super) fn index_mut(&mut self) -> &mut SegmentIndex {
        match &mut self.index {
            SegmentIndexState::Memory(index) => Rc::make_mut(index),
            SegmentIndexState::File => panic!("segment {} is sealed, so its index cannot grow", self.base),
        }
    }
}
