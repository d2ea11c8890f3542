//! One block of a journal: a header, records, a checksum, and zero padding to a multiple of [`BLOCK_BYTES`].
//!
//! ```text
//!  0        8  10 12      16        24     32      40       48          64           64 + n    68 + n
//!  | magic | v | k | n   | sequence| nonce| needed| durable| zeros     | records    | CRC-32C | zeros ...
//! ```
//! `v` is the format version, `k` the file kind, and `n` the length of the records. The nonce is random for each file.
//! No producer knows it, so a producer's data cannot be mistaken for a block.

use crate::log::format::envelope::MAGIC;
use crate::log::limits::BLOCK_BYTES;
use crate::mem::{Buf, Slice};
use records::crc::crc32c;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

const VERSION: u16 = 1;
const LINK_VERSION: u16 = 2;
const KIND: u16 = 4;

/// Bytes before the records.
pub(crate) const HEADER_LEN: usize = 64;
const CRC_LEN: usize = 4;
/// The length of a [`RecordHeader`].
pub(crate) const RECORD_HEADER_LEN: usize = 40;
/// The maximum length of an encoded [`Creation`].
pub(crate) const CREATION_LEN_MAX: usize = 2 + u8::MAX as usize;

/// The header fields of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    /// The sequence number, consecutive from 1.
    pub(crate) sequence: u64,
    /// The file's nonce.
    pub(crate) nonce: u64,
    /// The sequence number of the oldest block that replay needs. All earlier blocks are flushed to their segments.
    pub(crate) needed: u64,
    /// The blocks up to this sequence number were durable when this block was built.
    pub(crate) durable: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordKind {
    /// Whole batches, as they are stored in the segment.
    Batches,
    /// Invalidates all earlier records of its log, so that replay cannot undo a truncation. It has no contents.
    Invalidation,
    /// A [`Creation`], and the first batches of that segment.
    Creation,
    /// Cancels the creation record of its segment, because the file exists durably or the log is deleted. It has no
    /// contents.
    Cancellation,
}

/// What startup needs to create a segment whose directory entry may not have become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Creation<'a> {
    /// The name of the partition directory.
    pub(crate) dir: &'a OsStr,
    /// The partition directory is new as well.
    pub(crate) has_new_dir: bool,
    /// The segment gets a new-segment marker file.
    pub(crate) has_marker_file: bool,
}

/// The header of a record: its kind, and where its batches belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordHeader {
    pub(crate) kind: RecordKind,
    pub(crate) topic_id: [u8; 16],
    pub(crate) partition: i32,
    /// Base offset of the segment.
    pub(crate) base: i64,
    /// Position in the segment's file.
    pub(crate) position: u64,
}

/// The file in a log directory that points to a journal on another device. It is a regular file, not a symbolic link,
/// and holds a header, that journal's path and a checksum.
///
/// Its length is never a valid journal length, so a release that does not support links refuses to start.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) target: PathBuf,
}

/// A record's header and contents.
type Record<'a> = (RecordHeader, &'a [u8]);

impl Block {
    /// The size in the file of a block that has `records` bytes of records.
    pub(crate) fn len_with(records: usize) -> u64 {
        ((HEADER_LEN + records + CRC_LEN) as u64).next_multiple_of(BLOCK_BYTES)
    }

    /// Encodes the block with `records`, each a header and the slices of its contents.
    pub(crate) fn encode_with_records<'a>(
        &self,
        records: impl Iterator<Item = (RecordHeader, &'a [Slice])> + Clone,
    ) -> Slice {
        let bytes = |slices: &[Slice]| slices.iter().map(|slice| slice.len()).sum::<usize>();
        let payload: usize = records.clone().map(|(_, slices)| RECORD_HEADER_LEN + bytes(slices)).sum();
        let block_len = Block::len_with(payload) as usize;
        let mut buf = Buf::with_capacity(block_len);
        buf.extend_from_slice(&self.header(payload));
        for (header, slices) in records {
            buf.extend_from_slice(&header.encode(bytes(slices)));
            slices.iter().for_each(|slice| buf.extend_from_slice(slice));
        }
        let crc = crc32c(buf.as_slice());
        buf.extend_from_slice(&crc.to_le_bytes());
        let rest = block_len - buf.len();
        buf.fill_zero(rest);
        buf.freeze()
    }

    fn header(&self, payload: usize) -> [u8; HEADER_LEN] {
        let mut header = [0; HEADER_LEN];
        header[..8].copy_from_slice(&MAGIC);
        header[8..10].copy_from_slice(&VERSION.to_le_bytes());
        header[10..12].copy_from_slice(&KIND.to_le_bytes());
        let payload = u32::try_from(payload).unwrap_or_else(|_| unreachable!("a block fits a region"));
        header[12..16].copy_from_slice(&payload.to_le_bytes());
        for (at, field) in [(16, self.sequence), (24, self.nonce), (32, self.needed), (40, self.durable)] {
            header[at..at + 8].copy_from_slice(&field.to_le_bytes());
        }
        header
    }

    /// Decodes the block at the start of `bytes`. Returns it with its records and its padded size, or `None` if it is
    /// invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Block, &[u8], u64)> {
        let (_, header) = header_of(bytes).filter(|(version, _)| *version == VERSION)?;
        let end = HEADER_LEN.checked_add(u32_at(header, 12) as usize)?;
        let (body, rest) = bytes.split_at_checked(end)?;
        let stored = u32::from_le_bytes(*rest.first_chunk()?);
        if stored != crc32c(body) {
            return None;
        }
        let block = Block {
            sequence: u64_at(header, 16),
            nonce: u64_at(header, 24),
            needed: u64_at(header, 32),
            durable: u64_at(header, 40),
        };
        Some((block, &body[HEADER_LEN..], Block::len_with(end - HEADER_LEN)))
    }

    /// The padded size of the block at the start of `bytes`, according to its unverified header.
    pub(crate) fn claimed_len(bytes: &[u8]) -> Option<u64> {
        let (_, header) = header_of(bytes).filter(|(version, _)| *version == VERSION)?;
        Some(Block::len_with(u32_at(header, 12) as usize))
    }

    /// The version and nonce, if a block of an unknown version starts here. Its checksum is not verified, because
    /// another version may store it elsewhere.
    pub(crate) fn of_unknown_version(bytes: &[u8]) -> Option<(u16, u64)> {
        let (version, header) = header_of(bytes).filter(|(version, _)| *version != VERSION)?;
        Some((version, u64_at(header, 24)))
    }
}

impl Link {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let target = self.target.as_os_str().as_bytes();
        let mut file = Block { sequence: 0, nonce: 0, needed: 0, durable: 0 }.header(target.len()).to_vec();
        file[8..10].copy_from_slice(&LINK_VERSION.to_le_bytes());
        file.extend_from_slice(target);
        file.extend_from_slice(&crc32c(&file).to_le_bytes());
        file
    }

    pub(crate) fn decode(file: &[u8]) -> Option<Link> {
        header_of(file).filter(|(version, _)| *version == LINK_VERSION)?;
        let (body, crc) = file.split_last_chunk::<CRC_LEN>()?;
        let target = body.get(HEADER_LEN..).filter(|_| crc32c(body) == u32::from_le_bytes(*crc))?;
        Some(Link { target: OsStr::from_bytes(target).into() })
    }
}

/// Version and header of a block of any version.
fn header_of(bytes: &[u8]) -> Option<(u16, &[u8; HEADER_LEN])> {
    let header: &[u8; HEADER_LEN] = bytes.first_chunk()?;
    let version = u16::from_le_bytes([header[8], header[9]]);
    let kind = u16::from_le_bytes([header[10], header[11]]);
    (header[..8] == MAGIC && kind == KIND).then_some((version, header))
}

impl RecordHeader {
    fn encode(&self, len: usize) -> [u8; RECORD_HEADER_LEN] {
        let mut header = [0; RECORD_HEADER_LEN];
        header[..16].copy_from_slice(&self.topic_id);
        header[16..20].copy_from_slice(&self.partition.to_le_bytes());
        let len = u32::try_from(len).unwrap_or_else(|_| unreachable!("a record fits a block"));
        header[20..24].copy_from_slice(&len.to_le_bytes());
        header[24..32].copy_from_slice(&self.base.to_le_bytes());
        header[32..39].copy_from_slice(&self.position.to_le_bytes()[..7]);
        header[39] = match self.kind {
            RecordKind::Batches | RecordKind::Invalidation => 0,
            RecordKind::Creation => 1,
            RecordKind::Cancellation => 2,
        };
        header
    }

    /// The records of a block.
    pub(crate) fn records(mut rest: &[u8]) -> impl Iterator<Item = Record<'_>> {
        std::iter::from_fn(move || {
            let record;
            (record, rest) = RecordHeader::next(rest)?;
            Some(record)
        })
    }

    /// The first record of `records`, and the bytes after it. `None` if it is incomplete or of an unknown kind.
    fn next(records: &[u8]) -> Option<(Record<'_>, &[u8])> {
        let header: &[u8; RECORD_HEADER_LEN] = records.first_chunk()?;
        let mut topic_id = [0; 16];
        topic_id.copy_from_slice(&header[..16]);
        let (bytes, rest) = records[RECORD_HEADER_LEN..].split_at_checked(u32_at(header, 20) as usize)?;
        let kind = match header[39] {
            0 if bytes.is_empty() => RecordKind::Invalidation,
            0 => RecordKind::Batches,
            1 => RecordKind::Creation,
            2 => RecordKind::Cancellation,
            _ => return None,
        };
        let header = RecordHeader {
            kind,
            topic_id,
            partition: u32_at(header, 16) as i32,
            base: u64_at(header, 24) as i64,
            position: u64_at(header, 32) & (u64::MAX >> 8),
        };
        Some(((header, bytes), rest))
    }
}

impl<'a> Creation<'a> {
    pub(crate) fn encode(&self) -> Slice {
        let flags = u8::from(self.has_new_dir) | u8::from(self.has_marker_file) << 1;
        let len = u8::try_from(self.dir.len()).unwrap_or_else(|_| unreachable!("the directory exists"));
        Slice::from([&[flags, len][..], self.dir.as_bytes()].concat())
    }

    /// Splits the contents of a creation record into the creation and the batches after it.
    pub(crate) fn decode(record: &'a [u8]) -> Option<(Creation<'a>, &'a [u8])> {
        let (&[flags, len], rest) = record.split_first_chunk()?;
        let (dir, batches) = rest.split_at_checked(usize::from(len))?;
        let dir = OsStr::from_bytes(dir);
        let creation = Creation { dir, has_new_dir: flags & 1 != 0, has_marker_file: flags & 2 != 0 };
        // The name is joined to the log directory's path, and must not lead out of it.
        (Path::new(dir).file_name() == Some(dir)).then_some((creation, batches))
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(field)
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0; 8];
    field.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(field)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: Block = Block { sequence: 7, nonce: 0xfeed, needed: 3, durable: 5 };

    fn header(n: u8) -> RecordHeader {
        let kind = if n == 1 { RecordKind::Batches } else { RecordKind::Invalidation };
        RecordHeader { kind, topic_id: [n; 16], partition: -1, base: i64::MAX, position: u64::from(n) << 40 }
    }

    fn encoded() -> Slice {
        let two = [Slice::from_static(b"one"), Slice::from_static(b"two")];
        BLOCK.encode_with_records([(header(1), &two[..]), (header(2), &[])].into_iter())
    }

    #[test]
    fn a_link_is_not_a_block_and_is_checksummed() {
        let link = Link { target: "/mnt/journal/a.rjnl".into() };
        let mut file = link.encode();
        assert_eq!((Link::decode(&file), Block::decode(&file), Link::decode(&encoded())), (Some(link), None, None));
        file[HEADER_LEN] ^= 1;
        assert_eq!(Link::decode(&file), None);
    }

    #[test]
    fn a_block_round_trips() {
        let bytes = encoded();
        assert_eq!(bytes.len() as u64, BLOCK_BYTES);
        let (block, records, len) = Block::decode(&bytes).unwrap();
        assert_eq!((block, len), (BLOCK, BLOCK_BYTES));
        let (first, rest) = RecordHeader::next(records).unwrap();
        assert_eq!(first, (header(1), &b"onetwo"[..]));
        let (second, rest) = RecordHeader::next(rest).unwrap();
        assert_eq!((second, rest.len()), ((header(2), &b""[..]), 0));
        assert_eq!(RecordHeader::next(rest), None);
    }

    #[test]
    fn a_creation_names_only_a_directory_of_its_log_directory() {
        for (dir, is_valid) in [("t-0", true), ("", false), ("..", false), ("../t-0", false), ("/t-0", false)] {
            let creation = Creation { dir: OsStr::new(dir), has_new_dir: false, has_marker_file: true };
            let record = [&creation.encode()[..], b"batches"].concat();
            assert_eq!(Creation::decode(&record), is_valid.then_some((creation, &b"batches"[..])), "{dir}");
        }
    }

    #[test]
    fn every_flipped_bit_and_truncation_is_detected() {
        let bytes = encoded();
        let used = HEADER_LEN + 2 * RECORD_HEADER_LEN + 6 + CRC_LEN;
        for bit in 0..used * 8 {
            let mut bad = bytes.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Block::decode(&bad), None, "bit {bit}");
        }
        for len in 0..used {
            assert_eq!(Block::decode(&bytes[..len]), None, "{len} bytes");
        }
    }

    #[test]
    fn a_block_is_padded_to_the_device_block_size() {
        let overhead = HEADER_LEN + CRC_LEN;
        for (records, blocks) in [(0, 1), (4096 - overhead, 1), (4097 - overhead, 2), (1 << 20, 257)] {
            assert_eq!(Block::len_with(records), blocks * BLOCK_BYTES, "{records}");
        }
    }
}
