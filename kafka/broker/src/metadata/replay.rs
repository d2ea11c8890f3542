//! Builds a metadata image by replaying a snapshot and the metadata log after it.
//!
//! The records between a BeginTransaction and its EndTransaction are applied atomically. The log is read as a sole
//! voter would read it: every complete batch is treated as committed.

use super::image::{ApplyError, MetadataImage};
use super::snapshot;
use protocol::batch::{BatchError, BatchView, Limits, iter_batches};
use protocol::messages::PartitionRecord;
use protocol::metadata_record::{MetadataRecord, QuorumRecord};
use protocol::{DecodeError, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// Why a metadata log or snapshot cannot be replayed. A broker must not start from a partial replay of its own log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The batch at this offset is damaged.
    #[error("the metadata log's batch at offset {offset} is damaged: {error}")]
    Batch {
        /// The expected base offset of the batch.
        offset: i64,
        /// The cause.
        error: BatchError,
    },
    /// Batches must follow each other without a gap.
    #[error("the metadata log continues at offset {got}, expected {expected}")]
    Gap {
        /// The next offset.
        expected: i64,
        /// The offset found.
        got: i64,
    },
    /// A record cannot be read.
    #[error("the metadata record at offset {offset} cannot be read: {error}")]
    Record {
        /// Its offset.
        offset: i64,
        /// The decoder's error.
        error: DecodeError,
    },
    /// A record contradicts those before it.
    #[error("the metadata record at offset {offset} does not fit those before it: {error}")]
    Apply {
        /// Its offset.
        offset: i64,
        /// The conflict.
        error: ApplyError,
    },
    /// A record is from a newer version. Skipping it would lose metadata.
    #[error("the metadata record at offset {offset} is not known: the metadata was written by a newer version")]
    Unknown {
        /// Its offset.
        offset: i64,
    },
    /// A snapshot's batch has a different epoch than its first batch.
    #[error("the snapshot's batch at offset {offset} has another epoch than the first")]
    Epoch {
        /// Its offset.
        offset: i64,
    },
    /// A snapshot ends without its footer.
    #[error("the snapshot is not complete")]
    Incomplete,
}

/// Reads a metadata log.
///
/// Calling order: [`Replay::restore`] if there is a snapshot, [`Replay::batch`] or [`Replay::batches`] with the log,
/// then [`Replay::finish`]. Discard the replay after an error in the log.
#[derive(Clone, Debug, Default)]
pub struct Replay {
    image: MetadataImage,
    /// The image as of the start of the open metadata transaction, if there is one.
    before: Option<Box<MetadataImage>>,
    /// Partition records that arrived before those with lower indexes. Kafka writes them in hash table order.
    early: BTreeMap<(Uuid, i32), (i64, PartitionRecord)>,
    /// Offset of the first record that this version cannot read.
    unknown: Option<i64>,
}

impl Replay {
    /// Starts a replay on top of `image`, at its end offset.
    pub fn new(image: MetadataImage) -> Self {
        Self { image, before: None, early: BTreeMap::new(), unknown: None }
    }

    /// Applies the node's settings, from `empty`, to a replay that started from the default image. Startup reads the log
    /// before it has the settings.
    #[must_use]
    pub fn rebased(mut self, empty: &MetadataImage) -> Self {
        self.images_mut().for_each(|image| image.rebase(empty));
        self
    }

    /// The offset of the next record to replay.
    pub fn next_offset(&self) -> i64 {
        self.image.end_offset()
    }

    /// The image of the records replayed so far, without an open metadata transaction and without unsupported records.
    pub fn image(&self) -> &MetadataImage {
        self.before.as_deref().unwrap_or(&self.image)
    }

    /// Whether this release supports every record that was replayed, so that the image is complete.
    pub fn supports_all_records(&self) -> bool {
        self.unknown.is_none() && self.early.is_empty()
    }

    /// Fails once the log has had a record that this version does not know.
    pub fn check_no_unknown_records(&self) -> Result<(), ReplayError> {
        self.unknown.map_or(Ok(()), |offset| Err(ReplayError::Unknown { offset }))
    }

    /// Stops tracking these deleted topics, whose partition directories have been removed.
    pub fn forget_deleted(&mut self, gone: &BTreeSet<Uuid>) {
        self.images_mut().for_each(|image| image.forget_deleted(gone));
    }

    /// Whether a metadata transaction is open.
    pub fn is_in_transaction(&self) -> bool {
        self.before.is_some()
    }

    /// Loads a complete snapshot, which covers the offsets below `end`. Call it before replaying any batch. If `bytes`
    /// is not a valid snapshot, the replay is left unchanged.
    pub fn restore(&mut self, end: i64, bytes: &[u8]) -> Result<(), ReplayError> {
        snapshot::check(bytes)?;
        let mut read = self.clone();
        iter_batches(bytes).flatten().try_for_each(|batch| read.apply(&batch))?;
        read.advance(end);
        *self = read;
        Ok(())
    }

    /// Applies one batch of the log. A batch that the image already contains is skipped.
    pub fn batch(&mut self, batch: &BatchView<'_>) -> Result<(), ReplayError> {
        let expected = self.next_offset();
        if batch.next_offset() <= expected {
            return Ok(());
        }
        if batch.base_offset() > expected {
            return Err(ReplayError::Gap { expected, got: batch.base_offset() });
        }
        batch.check_crc().map_err(|error| ReplayError::Batch { offset: expected, error })?;
        self.apply(batch)?;
        self.advance(batch.next_offset());
        Ok(())
    }

    /// Applies the complete batches at the start of `bytes`, which is part of a segment, and returns the number of
    /// bytes consumed. A trailing partial batch is left for the next call.
    pub fn batches(&mut self, bytes: &[u8]) -> Result<usize, ReplayError> {
        let mut batches = iter_batches(bytes);
        loop {
            let used = batches.position();
            match batches.next() {
                None => return Ok(used),
                Some(Err(error)) if error.is_partial() => return Ok(used),
                Some(Err(error)) => return Err(ReplayError::Batch { offset: self.next_offset(), error }),
                Some(Ok(batch)) => self.batch(&batch)?,
            }
        }
    }

    /// Returns the final image, without the records of an open transaction. Fails if any record was unknown.
    pub fn finish(mut self) -> Result<MetadataImage, ReplayError> {
        self.check_no_unknown_records()?;
        for (offset, record) in std::mem::take(&mut self.early).into_values() {
            self.image.apply(&record.into()).map_err(|error| ReplayError::Apply { offset, error })?;
        }
        Ok(self.before.map_or(self.image, |before| *before))
    }

    /// The current image and the one from before the open transaction. The end offset and the quorum state advance in
    /// both, because an abort does not roll them back.
    fn images_mut(&mut self) -> impl Iterator<Item = &mut MetadataImage> {
        std::iter::once(&mut self.image).chain(self.before.as_deref_mut())
    }

    fn advance(&mut self, next: i64) {
        self.images_mut().for_each(|image| image.advance(next));
    }

    fn apply(&mut self, batch: &BatchView<'_>) -> Result<(), ReplayError> {
        let damaged = |error| ReplayError::Batch { offset: batch.base_offset(), error };
        for record in &batch.records(&Limits::default()).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            let (offset, value) = (record.offset, record.value.unwrap_or_default());
            // A snapshot may end within a batch.
            if offset < self.next_offset() {
                continue;
            }
            let malformed = |error| ReplayError::Record { offset, error };
            if batch.is_control() {
                let control = QuorumRecord::decode(record.key.unwrap_or_default(), value).map_err(malformed)?;
                self.images_mut().for_each(|image| image.quorum_mut().apply_control_record(&control, value));
            } else {
                let record = MetadataRecord::decode(value).map_err(malformed)?;
                self.apply_record(offset, record).map_err(|error| ReplayError::Apply { offset, error })?;
            }
        }
        if batch.leader_epoch() > self.image.quorum().epoch {
            self.images_mut().for_each(|image| image.quorum_mut().epoch = batch.leader_epoch());
        }
        Ok(())
    }

    fn apply_record(&mut self, offset: i64, record: MetadataRecord<'_>) -> Result<(), ApplyError> {
        if let MetadataRecord::Partition(partition) = record {
            return self.apply_partition(offset, partition);
        }
        match (self.image.apply(&record), record) {
            (Ok(()), MetadataRecord::BeginTransaction(_)) => self.before = Some(Box::new(self.image.clone())),
            (Ok(()), MetadataRecord::EndTransaction(_)) => self.before = None,
            (Ok(()), MetadataRecord::AbortTransaction(_)) => {
                if let Some(before) = self.before.take() {
                    self.image = *before;
                    self.early.clear();
                }
            }
            (Err(ApplyError::Unknown), _) => _ = self.unknown.get_or_insert(offset),
            (applied, _) => applied?,
        }
        Ok(())
    }

    fn apply_partition(&mut self, offset: i64, record: PartitionRecord) -> Result<(), ApplyError> {
        let (topic_id, index) = (record.topic_id, record.partition_id);
        if self.image.topic_by_id(topic_id).is_some_and(|it| index < 0 || index as usize > it.partitions.len()) {
            self.early.insert((topic_id, index), (offset, record));
            return Ok(());
        }

        self.image.put_partition(record)?;
        let mut successors = (index + 1..).map_while(|index| self.early.remove(&(topic_id, index)));
        successors.try_for_each(|(_, next)| self.image.put_partition(next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::batches::Batches;
    use protocol::messages::*;

    fn batch(at: i64, records: &[MetadataRecord<'_>]) -> Vec<u8> {
        let mut out = Batches::new(at, 1, 0);
        out.data(records.iter().cloned(), 0);
        out.bytes
    }

    fn control(at: i64, record: &QuorumRecord<'_>) -> Vec<u8> {
        let mut out = Batches::new(at, 1, 0);
        out.control(std::slice::from_ref(record));
        out.bytes
    }

    fn topic(name: &'static str, id: u8) -> MetadataRecord<'static> {
        TopicRecord { name: name.into(), topic_id: Uuid([id; 16]) }.into()
    }

    fn names(log: &Replay) -> Vec<String> {
        log.image().topics().map(|topic| topic.name.to_string()).collect()
    }

    #[test]
    fn a_transaction_counts_whole_or_not_at_all() {
        let begin = || MetadataRecord::from(BeginTransactionRecord::default());
        let mut log = Replay::default();
        log.batches(&batch(0, &[topic("a", 1), begin(), topic("b", 2)])).expect("sound");
        assert_eq!(names(&log), ["a"], "it is open");
        log.batches(&batch(3, &[EndTransactionRecord {}.into(), begin(), topic("c", 3)])).expect("sound");
        log.batches(&batch(6, &[AbortTransactionRecord::default().into(), topic("d", 4)])).expect("sound");
        assert_eq!(names(&log), ["a", "b", "d"]);
    }

    #[test]
    fn a_log_goes_on_behind_its_checkpoint() {
        let header = QuorumRecord::SnapshotHeader(SnapshotHeaderRecord::default());
        let footer = QuorumRecord::SnapshotFooter(SnapshotFooterRecord::default());
        let checkpoint = [control(0, &header), batch(1, &[topic("a", 1)]), control(2, &footer)].concat();
        let mut log = Replay::default();
        let cut = &checkpoint[..checkpoint.len() - control(2, &footer).len()];
        assert_eq!(log.restore(10, cut), Err(ReplayError::Incomplete));
        log.restore(10, &checkpoint).expect("whole");
        let segment = [batch(8, &[topic("gone", 8), topic("gone", 9)]), batch(10, &[topic("b", 2)])].concat();
        assert_eq!(log.batches(&segment), Ok(segment.len()));
        assert_eq!((names(&log), log.next_offset()), (vec!["a".to_owned(), "b".to_owned()], 11));
        assert_eq!(log.batches(&batch(12, &[topic("c", 3)])), Err(ReplayError::Gap { expected: 11, got: 12 }));
    }

    #[test]
    fn pieces_of_any_size_come_to_the_same() {
        let segment = [batch(0, &[topic("a", 1)]), batch(1, &[topic("b", 2)]), batch(2, &[topic("c", 3)])].concat();
        for size in 1..segment.len() {
            let mut log = Replay::default();
            let mut kept = Vec::new();
            for piece in segment.chunks(size) {
                kept.extend_from_slice(piece);
                let used = log.batches(&kept).expect("sound");
                kept.drain(..used);
            }
            assert_eq!((names(&log).len(), kept.len()), (3, 0), "pieces of {size}");
        }
    }

    #[test]
    fn a_flipped_bit_is_found() {
        let mut segment = batch(0, &[topic("a", 1)]);
        let last = segment.len() - 1;
        segment[last] ^= 1;
        let error = Replay::default().batches(&segment).expect_err("it is damaged");
        assert!(matches!(error, ReplayError::Batch { offset: 0, error: BatchError::Crc { .. } }), "{error}");
    }

    #[test]
    fn partitions_may_come_in_any_order_and_none_may_be_missing() {
        let partition = |index| crate::metadata::record::partition(Uuid([1; 16]), index, vec![1], 0);
        let mut log = Replay::default();
        log.batches(&batch(0, &[topic("a", 1), partition(2), partition(1)])).expect("sound");
        assert!(matches!(log.clone().finish(), Err(ReplayError::Apply { offset: 2, .. })));
        log.batches(&batch(3, &[partition(0)])).expect("sound");
        assert_eq!(log.finish().map(|image| image.partition_count()), Ok(3));
    }

    #[test]
    fn a_log_of_a_newer_version_is_refused() {
        let record = protocol::metadata_record::UnknownRecord { record_type: 99, version: 0, body: &[] };
        for newer in [MetadataRecord::Unknown(record), ConfigRecord { resource_type: 99, ..Default::default() }.into()]
        {
            let mut log = Replay::default();
            log.batches(&batch(0, &[newer, topic("a", 1)])).expect("sound");
            assert_eq!(names(&log), ["a"], "a take-over uses what can be read");
            assert_eq!(log.finish(), Err(ReplayError::Unknown { offset: 0 }));
        }
    }
}
