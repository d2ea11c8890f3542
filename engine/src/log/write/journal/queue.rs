//! Records on their way from the shards into a journal's blocks.

use crate::log::config::LogId;
use crate::log::format::journal::block::{Block, RECORD_HEADER_LEN, RecordHeader, RecordKind};
use crate::log::sharing::Member;
use crate::mem::Slice;
use std::collections::VecDeque;

/// The records of all shards that are in no block yet.
#[derive(Default)]
pub(super) struct Queue {
    records: VecDeque<(Member, Record)>,
    /// Their bytes, in the same order.
    slices: VecDeque<Slice>,
    /// What they take in a block.
    bytes: usize,
}

/// Records on their way from a shard into the queue, or from there into a block.
#[derive(Default)]
pub(crate) struct RecordGroup {
    records: Vec<Record>,
    slices: Vec<Slice>,
}

struct Record {
    id: LogId,
    place: RecordHeader,
    /// With the prefix.
    len: usize,
    prefix_len: usize,
    slice_count: usize,
}

/// What a record is to its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordTag {
    /// A record of `len` bytes, with the batches below the position `upto` of the segment `base`.
    Batches { id: LogId, base: i64, upto: u64, len: u64 },
    /// It invalidates the log's earlier records.
    Invalidation(LogId),
    /// It cancels the log's creation record.
    Confirmation(LogId),
}

impl RecordGroup {
    /// Adds a record of `prefix` and the batches that `collect` appends.
    pub(crate) fn push(
        &mut self,
        id: LogId,
        place: RecordHeader,
        prefix: Option<Slice>,
        collect: impl FnOnce(&mut Vec<Slice>),
    ) {
        let (first, prefix_len) = (self.slices.len(), prefix.as_ref().map_or(0, |prefix| prefix.len()));
        self.slices.extend(prefix);
        collect(&mut self.slices);

        let len = self.slices[first..].iter().map(|slice| slice.len()).sum();
        assert_eq!(
            len > prefix_len,
            matches!(place.kind, RecordKind::Batches | RecordKind::Creation),
            "{place:?} has {len} bytes"
        );
        self.records.push(Record { id, place, len, prefix_len, slice_count: self.slices.len() - first });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The block as it is written.
    pub(crate) fn seal(&self, block: Block) -> Slice {
        let records = self.records.iter().scan(0, |next, record| {
            *next += record.slice_count;
            Some((record.place, &self.slices[*next - record.slice_count..*next]))
        });
        block.seal(records)
    }
}

impl Record {
    fn tag(&self) -> RecordTag {
        let (id, RecordHeader { kind, base, position, .. }) = (self.id, self.place);
        match kind {
            RecordKind::Batches | RecordKind::Creation => RecordTag::Batches {
                id,
                base,
                upto: position + (self.len - self.prefix_len) as u64,
                len: self.len as u64,
            },
            RecordKind::Invalidation => RecordTag::Invalidation(id),
            RecordKind::Confirmation => RecordTag::Confirmation(id),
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

    /// The member of each record, oldest first.
    pub(super) fn owners(&self) -> impl Iterator<Item = Member> {
        self.records.iter().map(|(owner, _)| *owner)
    }

    /// The length of a block with only the oldest record.
    pub(super) fn first_block_len(&self) -> Option<u64> {
        self.records.front().map(|(_, first)| Block::len_with(RECORD_HEADER_LEN + first.len))
    }

    /// Moves the records of `batch` here, and returns their bytes without headers.
    pub(super) fn append(&mut self, owner: Member, batch: &mut RecordGroup) -> u64 {
        let bytes: usize = batch.records.iter().map(|record| record.len).sum();
        self.bytes += bytes + RECORD_HEADER_LEN * batch.records.len();
        self.records.extend(batch.records.drain(..).map(|record| (owner, record)));
        self.slices.extend(batch.slices.drain(..));
        bytes as u64
    }

    /// Takes the records that fit a block of `len_max` bytes, and returns them with the block's length.
    pub(super) fn take(&mut self, len_max: u64) -> (RecordGroup, Vec<(Member, RecordTag)>, u64) {
        let (mut batch, mut tags, mut bytes) = (RecordGroup::default(), Vec::new(), 0);
        let fits = |bytes: usize, record: &Record| Block::len_with(bytes + RECORD_HEADER_LEN + record.len) <= len_max;
        while let Some((owner, record)) = self.records.pop_front_if(|(_, record)| fits(bytes, record)) {
            bytes += RECORD_HEADER_LEN + record.len;
            tags.push((owner, record.tag()));
            batch.slices.extend(self.slices.drain(..record.slice_count));
            batch.records.push(record);
        }
        self.bytes -= bytes;
        (batch, tags, Block::len_with(bytes))
    }

    /// Removes all records, or with `keeps_empty` only those that have batches.
    pub(super) fn refuse(&mut self, keeps_empty: bool) -> Vec<(Member, RecordTag)> {
        let (kept, refused): (VecDeque<_>, _) =
            std::mem::take(self).records.into_iter().partition(|(_, record)| keeps_empty && record.len == 0);
        (self.bytes, self.records) = (RECORD_HEADER_LEN * kept.len(), kept);
        refused.into_iter().map(|(owner, record)| (owner, record.tag())).collect()
    }
}
