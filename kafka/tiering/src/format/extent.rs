//! An extent object: blocks of batches, the producer state, and a footer that indexes them.

use super::codec::{self, Field, fields};
use super::{FormatError, Span, VERSION, require};
use crate::manifest::{Extent, push_epoch};
use crate::request::{BLOCK_BYTES, NewExtent, RemotePartition};
use crate::summary::EpochStart;
use records::batch::{AbortedTransaction, NO_TIMESTAMP, iter_batches};
use std::ops::Range;

const MAGIC: [u8; 4] = *b"RLEX";

/// The size of an object's last part: the footer's span, and the magic.
pub(crate) const TRAILER_BYTES: u64 = 24;

/// The part of a footer that describes one partition's batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Section {
    topic_id: [u8; 16],
    partition_index: i32,
    bytes: Range<u64>,
    offsets: Range<i64>,
    pub(crate) producers: Span,
    /// They cover `offsets` without a gap.
    pub(crate) blocks: Vec<BlockEntry>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) epochs: Vec<EpochStart>,
}
fields!(Section: topic_id, partition_index, bytes, offsets, producers, blocks, aborted, epochs);
fields!(AbortedTransaction: producer_id, first, last);

/// An entry of the block index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BlockEntry {
    /// From the end of the previous block to the end of this one's last batch.
    pub(crate) offsets: Range<i64>,
    pub(crate) span: Span,
    pub(crate) max_timestamp: i64,
    codec: u8,
    key_id: u32,
}
fields!(BlockEntry: offsets, span, max_timestamp, codec, key_id);

/// An object that is ready for upload, and what the manifest needs to know of it.
pub(crate) struct Encoded {
    pub(crate) object: Vec<u8>,
    pub(crate) extent: Extent,
    pub(crate) epochs: Vec<EpochStart>,
}

/// Builds the object in the buffer that already holds the batches.
pub(crate) fn encode(
    partition: &RemotePartition,
    key: String,
    new: NewExtent,
    now_ms: i64,
) -> Result<Encoded, FormatError> {
    let NewExtent { offsets, batches: mut object, aborted, producers } = new;
    let (blocks, epochs) = index(&object, &offsets)?;
    let size_bytes = object.len() as u64;
    let max_timestamp = blocks.iter().map(|block| block.max_timestamp).fold(NO_TIMESTAMP, i64::max);
    let block_count = blocks.len() as u32;

    let section = Section {
        topic_id: partition.topic.id,
        partition_index: partition.index,
        bytes: 0..size_bytes,
        offsets: offsets.clone(),
        producers: Span::of(&producers, object.len()),
        blocks,
        aborted,
        epochs: epochs.clone(),
    };
    let mut tail = codec::encode(MAGIC, &vec![section]);
    let footer = Span::of(&tail, object.len() + producers.len());

    // The trailer lets a reader without a manifest find the footer.
    footer.write(&mut tail);
    MAGIC.write(&mut tail);
    object.reserve_exact(producers.len() + tail.len());
    object.extend_from_slice(&producers);
    object.extend_from_slice(&tail);

    let extent = Extent {
        store: String::new(),
        key,
        format_version: VERSION,
        bytes: 0..size_bytes,
        footer,
        offsets,
        size_bytes,
        block_count,
        max_timestamp,
        uploaded_ms: now_ms,
        is_cut: false,
    };
    Ok(Encoded { object, extent, epochs })
}

/// The footer's span.
pub(crate) fn decode_trailer(mut trailer: &[u8]) -> Result<Span, FormatError> {
    let footer = Span::read(&mut trailer)?;
    require(trailer == MAGIC, "it has no trailer")?;
    Ok(footer)
}

/// Describes an extent that no manifest lists, from the verified `bytes` of its footer. Its upload time is unknown.
pub(crate) fn describe(
    partition: &RemotePartition,
    key: &str,
    footer: Span,
    bytes: &[u8],
) -> Result<Extent, FormatError> {
    let sections: Vec<Section> = codec::decode(MAGIC, bytes)?;
    let owner = (partition.topic.id, partition.index);
    let section = sections.into_iter().find(|section| (section.topic_id, section.partition_index) == owner);
    let section = section.ok_or(FormatError::Invalid("its footer has no section for this partition"))?;
    require(!section.offsets.is_empty(), "it covers no offsets")?;

    Ok(Extent {
        store: String::new(),
        key: key.to_owned(),
        format_version: VERSION,
        size_bytes: section.bytes.end.saturating_sub(section.bytes.start),
        bytes: section.bytes,
        footer,
        offsets: section.offsets,
        block_count: section.blocks.len() as u32,
        max_timestamp: section.blocks.iter().map(|block| block.max_timestamp).fold(NO_TIMESTAMP, i64::max),
        uploaded_ms: 0,
        is_cut: false,
    })
}

/// Divides batches into blocks, and collects their leader epochs.
fn index(batches: &[u8], offsets: &Range<i64>) -> Result<(Vec<BlockEntry>, Vec<EpochStart>), FormatError> {
    require(0 <= offsets.start && offsets.start < offsets.end, "it covers no offsets")?;
    let block = |offsets, bytes: Range<usize>, max_timestamp| {
        let span = Span::of(&batches[bytes.clone()], bytes.start);
        BlockEntry { offsets, span, max_timestamp, codec: 0, key_id: 0 }
    };

    let (mut blocks, mut epochs) = (Vec::new(), Vec::new());
    let (mut open_offsets, mut open_bytes, mut max_timestamp) = (offsets.start..offsets.start, 0..0, NO_TIMESTAMP);
    for batch in iter_batches(batches) {
        let batch = batch.map_err(|_| FormatError::Invalid("a batch is malformed"))?;
        let is_in_order = open_offsets.end < batch.next_offset() && batch.next_offset() <= offsets.end;
        require(is_in_order, "a batch is out of order, or outside the extent's offsets")?;

        if !open_bytes.is_empty() && open_bytes.len() + batch.size_bytes() > BLOCK_BYTES {
            blocks.push(block(open_offsets.clone(), open_bytes.clone(), max_timestamp));
            (open_offsets.start, open_bytes.start, max_timestamp) = (open_offsets.end, open_bytes.end, NO_TIMESTAMP);
        }

        let start = batch.base_offset().max(open_offsets.end);
        push_epoch(&mut epochs, EpochStart { epoch: batch.leader_epoch(), start });
        open_offsets.end = batch.next_offset();
        open_bytes.end += batch.size_bytes();
        max_timestamp = max_timestamp.max(batch.largest_timestamp());
    }
    if !open_bytes.is_empty() {
        blocks.push(block(open_offsets.clone(), open_bytes, max_timestamp));
    }

    // A final gap is an empty block, so that every other block has a batch that ends above each of its offsets.
    if open_offsets.end < offsets.end {
        blocks.push(block(open_offsets.end..offsets.end, batches.len()..batches.len(), NO_TIMESTAMP));
    }
    Ok((blocks, epochs))
}

impl Section {
    /// Decodes a footer, and returns the section that `extent` refers to. The caller has verified the checksum.
    pub(crate) fn decode(footer: &[u8], partition: &RemotePartition, extent: &Extent) -> Result<Section, FormatError> {
        let sections: Vec<Section> = codec::decode(MAGIC, footer)?;
        let section = sections.into_iter().find(|section| {
            (section.topic_id, section.partition_index) == (partition.topic.id, partition.index)
                && section.bytes == extent.bytes
        });
        let section = section.ok_or(FormatError::Invalid("its footer has no section for this partition"))?;

        let mut next = (section.offsets.start, section.bytes.start);
        for block in &section.blocks {
            require(block.codec == 0 && block.key_id == 0, "a block has a codec or a key that needs a later release")?;
            let is_next = (block.offsets.start, block.span.position) == next && !block.offsets.is_empty();
            require(is_next, "its blocks are not consecutive")?;
            next = (block.offsets.end, block.span.range().end);
        }
        require(next == (section.offsets.end, section.bytes.end), "its blocks do not cover it")?;
        Ok(section)
    }

    /// The blocks that overlap `offsets`.
    pub(crate) fn blocks_in(&self, offsets: Range<i64>) -> &[BlockEntry] {
        let below_end = &self.blocks[..self.blocks.partition_point(|block| block.offsets.start < offsets.end)];
        &below_end[below_end.partition_point(|block| block.offsets.end <= offsets.start)..]
    }

    /// Roughly the memory that it occupies.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.blocks) + size_of_val(&*self.aborted) + size_of_val(&*self.epochs) + size_of::<Section>()
    }
}
