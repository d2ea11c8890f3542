//! The whole metadata in one piece, as Kafka's `.checkpoint` files have it, so that a start need not replay the log from its
//! beginning. [`Replay::restore`](super::replay::Replay::restore) reads one.

use super::MetadataImage;
use super::batches::{Batches, NO_TIMESTAMP};
use super::replay::ReplayError;
use protocol::batch::{BatchView, Limits, iter_batches};
use protocol::internal::tags;
use protocol::messages::SnapshotFooterRecord;
use protocol::metadata_record::{MetadataRecord, QuorumRecord};

/// The kind of a snapshot's first control record.
const HEADER: i16 = 3;
/// Its value up to the origin, which is a tagged field that Kafka and earlier releases skip.
///
/// ```text
/// version 0 i16 | no timestamp i64 | one field | tag varint | size 8
/// ```
const HEADER_WITH_ORIGIN: [u8; 14] = {
    let (low, high) = (tags::SNAPSHOT_ORIGIN as u8 | 0x80, (tags::SNAPSHOT_ORIGIN >> 7) as u8);
    [0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, low, high, 8]
};

/// Which part of the log a snapshot covers. Of two the greater is the newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// Exclusive.
    pub end_offset: i64,
    /// The quorum's epoch there.
    pub epoch: i32,
}

impl SnapshotId {
    /// `00000000000000000042-0000000007.checkpoint`.
    pub fn file_name(self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end_offset, self.epoch)
    }

    /// The id in a file's name.
    pub fn of_file(name: &str) -> Option<Self> {
        let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
        let id = Self { end_offset: end.parse().ok()?, epoch: epoch.parse().ok()? };
        (id.file_name() == name).then_some(id)
    }
}

/// For whom a snapshot was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// It ends with our note, and says all that our log does.
    Ringlog,
    /// Kafka wrote it, or a hand-back.
    Kafka,
}

/// The snapshot of `image`.
pub fn encode(image: &MetadataImage) -> Vec<u8> {
    encode_with_origin(image, None)
}

/// The same, with a number that is equal in all replicas of one metadata log, and tells it from other logs.
pub(crate) fn encode_with_origin(image: &MetadataImage, origin: Option<u64>) -> Vec<u8> {
    let mut out = Batches::new(0, image.quorum().epoch, NO_TIMESTAMP);
    let tagged = origin.map(|origin| [&HEADER_WITH_ORIGIN[..], &origin.to_be_bytes()].concat());
    let mut header = image.quorum().header(NO_TIMESTAMP);
    if let Some(value) = &tagged {
        header[0] = QuorumRecord::Unknown { kind: HEADER, value };
    }
    out.control(&header);
    out.data(image.records(), image.metadata_version());
    out.data(image.note(), image.metadata_version());
    out.control(&[QuorumRecord::SnapshotFooter(SnapshotFooterRecord::default())]);
    out.bytes
}

/// What `encode_with_origin` was given.
pub(crate) fn origin(bytes: &[u8]) -> Option<u64> {
    let (batch, _) = BatchView::parse(bytes).ok()?;
    let records = batch.records(&Limits::default()).ok()?;
    let value = records.iter().next()?.ok()?.value?;
    Some(u64::from_be_bytes(value.strip_prefix(&HEADER_WITH_ORIGIN[..])?.try_into().ok()?))
}

/// Proves every byte of a snapshot without making its image.
pub fn check(bytes: &[u8]) -> Result<Reader, ReplayError> {
    let mut batches: Vec<BatchView<'_>> = Vec::new();
    for batch in iter_batches(bytes) {
        let expected = batches.last().map_or(0, BatchView::next_offset);
        let damaged = |error| ReplayError::Batch { offset: expected, error };
        let batch = batch.map_err(damaged)?;
        batch.check_crc().map_err(damaged)?;
        // No checksum covers these two.
        if batch.base_offset() != expected {
            return Err(ReplayError::Gap { expected, got: batch.base_offset() });
        }
        if batches.first().is_some_and(|first| first.leader_epoch() != batch.leader_epoch()) {
            return Err(ReplayError::Epoch { offset: expected });
        }
        batches.push(batch);
    }
    let is_footer =
        |key: &[u8], value: &[u8]| matches!(QuorumRecord::decode(key, value), Ok(QuorumRecord::SnapshotFooter(_)));
    let is_note = |_: &[u8], value: &[u8]| matches!(MetadataRecord::decode(value), Ok(MetadataRecord::Note(_)));
    match &batches[..] {
        [.., before, last] if last.is_control() && begins_with(last, is_footer) => {
            Ok(if begins_with(before, is_note) { Reader::Ringlog } else { Reader::Kafka })
        }
        _ => Err(ReplayError::Incomplete),
    }
}

fn begins_with(batch: &BatchView<'_>, is_it: impl Fn(&[u8], &[u8]) -> bool) -> bool {
    let Ok(records) = batch.records(&Limits::default()) else { return false };
    let first = records.iter().next().and_then(Result::ok);
    first.is_some_and(|record| is_it(record.key.unwrap_or_default(), record.value.unwrap_or_default()))
}
