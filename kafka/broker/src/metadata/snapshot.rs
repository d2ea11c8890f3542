//! The whole metadata in one piece, as Kafka's `.checkpoint` files have it, so that a start need not replay the log from its
//! beginning. [`Replay::restore`](super::replay::Replay::restore) reads one.

use super::MetadataImage;
use super::batches::{Batches, NO_TIMESTAMP};
use super::replay::ReplayError;
use protocol::batch::{BatchView, Limits, iter_batches};
use protocol::messages::SnapshotFooterRecord;
use protocol::metadata_record::{MetadataRecord, QuorumRecord};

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
    let mut out = Batches::new(0, image.quorum().epoch, NO_TIMESTAMP);
    out.control(&image.quorum().header(NO_TIMESTAMP));
    out.data(image.records(), image.metadata_version());
    out.data(image.note(), image.metadata_version());
    out.control(&[QuorumRecord::SnapshotFooter(SnapshotFooterRecord::default())]);
    out.bytes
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
