//! Metadata snapshots in the format of Kafka's `.checkpoint` files, so that startup need not replay the whole log.
//! [`Replay::restore`](super::replay::Replay::restore) loads one.

use super::MetadataImage;
use super::batches::{Batches, NO_TIMESTAMP};
use super::replay::ReplayError;
use protocol::batch::{BatchView, Limits, iter_batches};
use protocol::internal::tags;
use protocol::messages::SnapshotFooterRecord;
use protocol::metadata_record::{MetadataRecord, QuorumRecord};

/// The control record type of a `SnapshotHeaderRecord`.
const HEADER: i16 = 3;
/// The encoded header up to the origin, which is a tagged field that Kafka and earlier releases skip.
///
/// ```text
/// version 0 i16 | no timestamp i64 | one field | tag varint | size 8
/// ```
const HEADER_WITH_ORIGIN: [u8; 14] = {
    let (low, high) = (tags::SNAPSHOT_ORIGIN as u8 | 0x80, (tags::SNAPSHOT_ORIGIN >> 7) as u8);
    [0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, low, high, 8]
};

/// Identifies a snapshot by the log prefix that it covers. A greater id is a newer snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The first offset that the snapshot does not cover.
    pub end_offset: i64,
    /// The quorum's leader epoch at the end of the snapshot.
    pub epoch: i32,
}

impl SnapshotId {
    /// `00000000000000000042-0000000007.checkpoint`.
    pub fn file_name(self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end_offset, self.epoch)
    }

    /// Parses a snapshot's file name.
    pub fn of_file(name: &str) -> Option<Self> {
        let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
        let id = Self { end_offset: end.parse().ok()?, epoch: epoch.parse().ok()? };
        (id.file_name() == name).then_some(id)
    }
}

/// The implementation that a snapshot was written for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// It ends with Ringlog's [note](MetadataImage::note), so it has all the state of a Ringlog metadata log.
    Ringlog,
    /// It was written by Kafka, or by a hand-back to Kafka.
    Kafka,
}

/// The snapshot of `image`.
pub fn encode(image: &MetadataImage) -> Vec<u8> {
    encode_with_origin(image, None)
}

/// Like [`encode`], with an origin: a number that all replicas of one metadata log share, and that distinguishes it
/// from other logs.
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

/// The origin that was passed to `encode_with_origin`, if any.
pub(crate) fn origin(bytes: &[u8]) -> Option<u64> {
    let (batch, _) = BatchView::parse(bytes).ok()?;
    let records = batch.records(&Limits::default()).ok()?;
    let value = records.iter().next()?.ok()?.value?;
    Some(u64::from_be_bytes(value.strip_prefix(&HEADER_WITH_ORIGIN[..])?.try_into().ok()?))
}

/// Verifies a snapshot's checksums, offsets, epochs and footer, without building its image.
pub fn check(bytes: &[u8]) -> Result<Reader, ReplayError> {
    let mut batches: Vec<BatchView<'_>> = Vec::new();
    for batch in iter_batches(bytes) {
        let expected = batches.last().map_or(0, BatchView::next_offset);
        let damaged = |error| ReplayError::Batch { offset: expected, error };
        let batch = batch.map_err(damaged)?;
        batch.check_crc().map_err(damaged)?;
        // The CRC covers neither the base offset nor the leader epoch.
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
