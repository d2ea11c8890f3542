//! The parsers of the log's files, for the fuzz targets. They are behind the `testing` feature, and no shipped code
//! uses them.

#[doc(hidden)]
pub use crate::compat::in_testing::*;

use crate::log::disk::names::{self, FileKind};
use crate::log::format::batch_header::StoredBatch;
use crate::log::format::checkpoint::CheckpointFile;
use crate::log::format::envelope::{self, EnvelopeError, Kind};
use crate::log::format::epochs::Epochs;
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{self, Parsed, Stop};
use crate::log::kafka::checksum_files::TopicSeal;
use crate::log::kafka::text_files;

use std::path::Path;

/// The result of [`judge`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judged {
    /// A whole batch of this size, with a valid CRC.
    Batch(usize),
    /// The header of an incomplete batch of this size.
    Partial(usize),
    /// No batch, for this reason.
    Bad(Stop),
}

/// Decodes an index file.
pub fn index(file: &[u8]) -> Result<SegmentIndex, EnvelopeError> {
    SegmentIndex::from_file(file)
}

/// Encodes an index file. `None` if serialization fails.
pub fn index_file(index: &SegmentIndex) -> Option<Vec<u8>> {
    index.to_file().ok()
}

/// The positions at which a read starts to scan for `offset`, and for `timestamp`.
pub fn positions(index: &SegmentIndex, offset: i64, timestamp: i64) -> (u64, u64) {
    (index.start_before(offset).position, index.start_before_time(timestamp).position)
}

/// Encodes a checkpoint file.
pub fn checkpoint_file(checkpoint: &CheckpointFile) -> Vec<u8> {
    checkpoint.to_file()
}

/// A snapshot's payload: eight bytes of offset, then the owner's state.
pub fn snapshot(file: &[u8]) -> Result<&[u8], EnvelopeError> {
    envelope::decode(Kind::Snapshot, file)
}

/// Decodes and re-encodes a topic seal. `None` for an empty file.
pub fn topic_seal(file: &[u8]) -> Result<Option<Vec<u8>>, EnvelopeError> {
    Ok(TopicSeal::from_file(file)?.map(TopicSeal::to_file))
}

/// A valid envelope around an arbitrary payload. `kind` selects an index, snapshot, checkpoint, seal or copy, and
/// `version` overrides the current one.
pub fn sealed(kind: u8, version: Option<u16>, payload: &[u8]) -> Vec<u8> {
    let kinds = [Kind::Index, Kind::Snapshot, Kind::Checkpoint, Kind::Topic, Kind::Copy];
    let mut file = envelope::encode(kinds[usize::from(kind) % kinds.len()], payload);
    if let Some(version) = version {
        envelope::set_version(&mut file, version);
    }
    file
}

/// The topic id in a `partition.metadata`.
pub fn topic_id(text: &str) -> Option<[u8; 16]> {
    text_files::topic_id(text)
}

/// The text of a `partition.metadata`.
pub fn partition_metadata(uid: &[u8; 16]) -> String {
    text_files::partition_metadata(uid)
}

/// The epochs in a `leader-epoch-checkpoint`.
pub fn leader_epochs(text: &str) -> Option<Epochs> {
    text_files::leader_epochs(text)
}

/// Topic, partition and offset of each line of a `log-start-offset-checkpoint`.
pub fn starts(text: &str) -> Option<Vec<(String, i32, i64)>> {
    text_files::offsets(text)
}

/// The offset in a file's name, and the canonical name of a file of that kind and offset.
pub fn named_offset(name: &str) -> Option<(i64, String)> {
    let (offset, path) = match FileKind::of(name) {
        FileKind::Segment(base) => (base, names::segment(Path::new(""), base)),
        FileKind::Index(base) => (base, names::index(Path::new(""), base)),
        FileKind::Snapshot(upto) => (upto, names::snapshot(Path::new(""), upto)),
        _ => return None,
    };
    Some((offset, path.display().to_string()))
}

/// The topic and partition in a partition directory's name.
pub fn topic_partition(dir_name: &str) -> Option<(&str, i32)> {
    names::parse_partition_dir(dir_name)
}

/// Base offset, last offset, largest timestamp and bytes of the batch at the front, as the hot path reads them from
/// batches that were validated before.
pub fn peek(bytes: &[u8]) -> Option<(i64, i64, i64, usize)> {
    StoredBatch::at(bytes).map(|batch| (batch.base_offset, batch.last_offset, batch.max_timestamp, batch.len))
}

/// Parses a batch as recovery does, `remaining` bytes before the end of the file.
pub fn judge(bytes: &[u8], remaining: u64, expected: i64, gaps: bool) -> Judged {
    match scan::parse_batch(bytes, remaining, expected, gaps) {
        Parsed::Batch(view) => Judged::Batch(view.size_bytes()),
        Parsed::Partial(needed) => Judged::Partial(needed),
        Parsed::Bad(stop) => Judged::Bad(stop),
    }
}
