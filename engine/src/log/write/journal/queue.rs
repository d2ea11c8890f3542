//! The records that shards have submitted to a journal, until they are part of a block.

use crate::log::config::LogId;
use crate::log::format::journal::block::{Block, RECORD_HEADER_LEN, RecordHeader, RecordKind};
use crate::log::sharing::ShardIndex;
use crate::mem::Slice;
use std::collections::VecDeque;

/// The submitted records of all shards, oldest first.
#[derive(Default)]
pub(super) struct Queue {
    records: VecDeque<(ShardIndex, Record)>,
    /// The records' contents, in the same order. They share their memory with the tail caches.
    slices: VecDeque<Slice>,
    /// The space that the records need in a block, including their headers.
    bytes: usize,
}

/// The records that a shard submits at once, or that one block holds.
#[derive(Default)]
pub(crate) struct RecordGroup {
    records: Vec<Record>,
    slices: Vec<Slice>,
}

struct Record {
    id: LogId,
    header: RecordHeader,
    /// The length of the contents, including the prefix.
    len: usize,
    /// The length of the creation data that precedes the batches of a creation record.
    prefix_len: usize,
    slice_count: usize,
}

/// Identifies a record in its completion, so that the log knows what has become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordTag {
    /// A record of `len` bytes, whose batches end at the position `upto` of the segment with the base offset `base`.
    Batches { id: LogId, base: i64, upto: u64, len: u64 },
    /// A record that invalidates the log's earlier records, as before a truncation.
    Invalidation(LogId),
    /// A record that cancels the log's creation record.
    Cancellation(LogId),
}

impl RecordGroup {
    /// Adds a record of `prefix` and the batches that `collect` appends.
    pub(crate) fn push(
        &mut self,
        id: LogId,
        header: RecordHeader,
        prefix: Option<Slice>,
        collect: impl FnOnce(&mut Vec<Slice>),
    ) {
        let (first, prefix_len) = (self.slices.len(), prefix.as_ref().map_or(0, |prefix| prefix.len()));
        self.slices.extend(prefix);
        collect(&mut self.slices);

        let len = self.slices[first..].iter().map(|slice| slice.len()).sum();
        assert_eq!(
            len > prefix_len,
            matches!(header.kind, RecordKind::Batches | RecordKind::Creation),
            "{header:?} has {len} bytes"
        );
        self.records.push(Record { id, header, len, prefix_len, slice_count: self.slices.len() - first });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Encodes the records as `block`.
    pub(crate) fn encode_block(&self, block: Block) -> Slice {
        let records = self.records.iter().scan(0, |next, record| {
            *next += record.slice_count;
            Some((record.header, &self.slices[*next - record.slice_count..*next]))
        });
        block.encode_with_records(records)
    }
}

impl Record {
    fn tag(&self) -> RecordTag {
        let (id, RecordHeader { kind, base, position, .. }) = (self.id, self.header);
        match kind {
            RecordKind::Batches | RecordKind::Creation => RecordTag::Batches {
                id,
                base,
                upto: position + (self.len - self.prefix_len) as u64,
                len: self.len as u64,
            },
            RecordKind::Invalidation => RecordTag::Invalidation(id),
            RecordKind::Cancellation => RecordTag::Cancellation(id),
        }
    }
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// The shard of each record, oldest first.
    pub(super) fn owners(&self) -> impl Iterator<Item = ShardIndex> {
        self.records.iter().map(|(owner, _)| *owner)
    }

    /// The length of a block with only the oldest record.
    pub(super) fn first_block_len(&self) -> Option<u64> {
        self.records.front().map(|(_, first)| Block::len_with(RECORD_HEADER_LEN + first.len))
    }

    /// Moves the records of `group` to the queue, and returns their size without headers.
    pub(super) fn append(&mut self, owner: ShardIndex, group: &mut RecordGroup) -> u64 {
        let bytes: usize = group.records.iter().map(|record| record.len).sum();
        self.bytes += bytes + RECORD_HEADER_LEN * group.records.len();
        self.records.extend(group.records.drain(..).map(|record| (owner, record)));
        self.slices.extend(group.slices.drain(..));
        bytes as u64
    }

    /// Takes the records that fit a block of `len_max` bytes, and returns them with the block's length.
    pub(super) fn take(&mut self, len_max: u64) -> (RecordGroup, Vec<(ShardIndex, RecordTag)>, u64) {
        let (mut group, mut tags, mut bytes) = (RecordGroup::default(), Vec::new(), 0);
        let fits = |bytes: usize, record: &Record| Block::len_with(bytes + RECORD_HEADER_LEN + record.len) <= len_max;
        while let Some((owner, record)) = self.records.pop_front_if(|(_, record)| fits(bytes, record)) {
            bytes += RECORD_HEADER_LEN + record.len;
            tags.push((owner, record.tag()));
            group.slices.extend(self.slices.drain(..record.slice_count));
            group.records.push(record);
        }
        self.bytes -= bytes;
        (group, tags, Block::len_with(bytes))
    }

    /// Removes and returns the queued records. With `keeps_control_records`, invalidations and cancellations stay
    /// queued.
    pub(super) fn reject(&mut self, keeps_control_records: bool) -> Vec<(ShardIndex, RecordTag)> {
        let (kept, rejected): (VecDeque<_>, _) =
            std::mem::take(self).records.into_iter().partition(|(_, record)| keeps_control_records && record.len == 0);
        (self.bytes, self.records) = (RECORD_HEADER_LEN * kept.len(), kept);
        rejected.into_iter().map(|(owner, record)| (owner, record.tag())).collect()
    }
}
