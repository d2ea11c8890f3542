//! The encoding of manifests and their pages, and the rules that decoded ones must satisfy.

use super::codec::{self, Field, fields};
use super::{FormatError, require};
use crate::manifest::{Entry, Extent, Garbage, Manifest, Page, PageEntry};
use crate::request::RemotePartition;
use crate::summary::OldestExtent;
use records::crc::crc32c;
use std::ops::Range;

const MANIFEST_MAGIC: [u8; 4] = *b"RLMF";
const PAGE_MAGIC: [u8; 4] = *b"RLMP";

fields!(Manifest: topic_id, partition_index, sequence, leader_epoch, write_id, is_deleted, offsets, epochs, entries,
    garbage, set_aside);
fields!(Extent: store, key, format_version, bytes, footer, offsets, size_bytes, block_count, max_timestamp,
    uploaded_ms, is_cut);
fields!(PageEntry: key, span, skipped_count, offsets, size_bytes, max_timestamp, oldest);
fields!(OldestExtent: end, size_bytes, max_timestamp);
fields!(Garbage: due_ms, entry);
fields!(Page: extents);

impl Field for Entry {
    fn write(&self, out: &mut Vec<u8>) {
        matches!(self, Entry::Page(_)).write(out);
        match self {
            Entry::Extent(extent) => extent.write(out),
            Entry::Page(page) => page.write(out),
        }
    }

    fn read(input: &mut &[u8]) -> Result<Self, FormatError> {
        let is_page = bool::read(input)?;
        if is_page { Field::read(input).map(Entry::Page) } else { Field::read(input).map(Entry::Extent) }
    }
}

impl Manifest {
    /// The object's bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = codec::encode(MANIFEST_MAGIC, self);
        crc32c(&out).write(&mut out);
        out
    }

    /// Verifies and decodes the manifest of `partition`.
    pub fn decode(bytes: &[u8], partition: &RemotePartition) -> Result<Manifest, FormatError> {
        let (body, checksum) = bytes.split_last_chunk().ok_or(FormatError::Checksum)?;
        if crc32c(body) != u32::from_be_bytes(*checksum) {
            return Err(FormatError::Checksum);
        }

        let manifest: Manifest = codec::decode(MANIFEST_MAGIC, body)?;
        let owner = (manifest.topic_id, manifest.partition_index);
        require(owner == (partition.topic.id, partition.index), "it belongs to another partition")?;
        manifest.check()?;
        Ok(manifest)
    }

    /// Checks the invariants, both after a read and before a write.
    pub(crate) fn check(&self) -> Result<(), FormatError> {
        let Range { start, end } = self.offsets;
        require(self.sequence > 0, "its sequence number is 0")?;
        require(0 <= start && start <= end, "its offsets are invalid")?;
        require(self.epochs.is_sorted_by(|a, b| a.start < b.start), "its leader epochs are out of order")?;
        require(are_consecutive(self.entries.iter().map(Entry::offsets)), "its extents are not consecutive")?;

        let is_covered = match (self.entries.first(), self.entries.last()) {
            (Some(first), Some(last)) => first.offsets().contains(&start) && last.offsets().end == end,
            _ => start == end,
        };
        require(is_covered, "its extents do not cover its offsets")
    }
}

impl Page {
    /// The object's bytes. Their checksum is in the manifest.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode(PAGE_MAGIC, self)
    }

    /// Decodes a page. The caller has verified the checksum.
    pub fn decode(bytes: &[u8]) -> Result<Page, FormatError> {
        let page: Page = codec::decode(PAGE_MAGIC, bytes)?;
        require(are_consecutive(page.extents.iter().map(|extent| &extent.offsets)), "its extents are not consecutive")?;
        Ok(page)
    }
}

fn are_consecutive<'a>(mut ranges: impl Iterator<Item = &'a Range<i64>>) -> bool {
    let mut previous_end = None;
    ranges.all(|range| !range.is_empty() && previous_end.replace(range.end).is_none_or(|end| end == range.start))
}
