//! Appends a batch to a log in memory: rolls the active segment if necessary, copies the batch into the tail cache, and
//! updates the index, the leader epoch cache and the log end offset. `LogSet` writes it to disk later.

use super::{Log, Segment, SegmentIndexState};
use crate::log::event::{AppendInfo, BatchBytes, BatchSummary, FollowerAppendError};
use crate::log::format::gaps;
use crate::log::format::index::IndexedBatch;
use crate::log::write::space::{RollParams, should_roll};
use crate::log::write::tail_cache::Appended;
use crate::log::write::writer::WriterFile;
use crate::time::Wall;
use records::batch::BatchView;
use records::batch::layout::HEADER_LEN;

impl Log {
    /// Appends a validated batch. Returns its location, and the memory that it took.
    pub(crate) fn append(&mut self, batch: &BatchSummary, bytes: BatchBytes<'_>, wall: Wall) -> (AppendInfo, Appended) {
        let rolled = self
            .segments
            .back()
            .is_none_or(|active| self.must_roll(active, batch.len, batch.last_offset, batch.max_timestamp, wall));
        if rolled {
            self.roll(wall);
        }
        let Some(active) = self.segments.back_mut() else { unreachable!("a roll leaves an active segment") };
        let info = AppendInfo { segment: active.base, position: active.bytes, rolled };

        // The index checksums the header as it is stored, with its base offset and leader epoch assigned.
        let mut header = [0; HEADER_LEN];
        header.copy_from_slice(&bytes.bytes()[..HEADER_LEN]);
        records::batch::patch(&mut header, batch.base_offset, batch.leader_epoch);

        let appended = self.tail.append(info.segment, info.position, batch, bytes, self.activity.chunk_bytes);
        let header_crc = active.index_batch(batch, &header, self.config.index_interval_bytes);
        if let Some(writer) = self.writers.back_mut() {
            writer.record_append(batch.len as u64, active.end, header_crc);
        }

        self.offsets.advance_end(active.end);
        self.epochs.assign(batch.leader_epoch, batch.base_offset);
        self.activity.rate.add(batch.len as u64);
        (info, appended)
    }

    /// Whether a batch of `len` bytes belongs in a new segment instead of `active` (Kafka's `LogSegment.shouldRoll`).
    pub(crate) fn must_roll(
        &self,
        active: &Segment,
        len: usize,
        last_offset: i64,
        max_timestamp: i64,
        wall: Wall,
    ) -> bool {
        let SegmentIndexState::Memory(index) = &active.index else { panic!("the active segment's index is in memory") };

        // A segment's age is measured by record timestamps. If its first batch has none, the clock is used instead.
        let (first_timestamp, timestamp) = match index.first_timestamp {
            first @ 0.. => (first, if max_timestamp >= 0 { max_timestamp } else { wall.0 }),
            _ => (active.created.0, wall.0),
        };
        let params = RollParams {
            bytes: active.bytes,
            base_offset: active.base,
            first_timestamp,
            batch_bytes: len as u64,
            last_offset,
            timestamp,
            jitter_ms: self.roll_jitter_ms,
            indexes: active.kafka_indexes,
        };
        should_roll(&params, &self.config)
    }

    /// Validates a batch that was fetched from the leader. Recovery would stop at a batch with a bad checksum or a
    /// lower offset, and an older leader epoch would corrupt the epoch cache.
    pub(crate) fn validate_follower_batch(&self, batch: &BatchView<'_>) -> Result<BatchSummary, FollowerAppendError> {
        batch.check_crc().map_err(|_| FollowerAppendError::Checksum)?;
        let (base_offset, end) = (batch.base_offset(), self.offsets.end());
        if base_offset < end {
            return Err(FollowerAppendError::BelowEnd { got: base_offset, end });
        }

        // A batch that was converted from an old message format has the epoch -1, and is accepted.
        let (leader_epoch, last_offset) = (batch.leader_epoch(), batch.last_offset());
        if let Some(&(last, _)) = self.epochs.entries().last()
            && (0..last).contains(&leader_epoch)
        {
            return Err(FollowerAppendError::OlderEpoch { got: leader_epoch, last });
        }

        let (len, max_timestamp) = (batch.size_bytes(), batch.largest_timestamp());
        Ok(BatchSummary {
            len,
            base_offset,
            last_offset,
            leader_epoch,
            max_timestamp,
            offset_of_max_timestamp: last_offset,
        })
    }

    /// The next batch starts at `base_offset`, above the log end offset. Rolls a new segment if the active one may not
    /// contain that offset gap, and returns whether it did.
    pub(crate) fn roll_for_gap(&mut self, base_offset: i64, wall: Wall) -> bool {
        let rolls = self.segments.back_mut().is_some_and(|active| !gaps::allows_gap(active.index_mut(), base_offset));
        if rolls {
            self.roll(wall);
        }
        rolls
    }

    /// Records that the batch that was just appended at `info` has skipped offsets.
    pub(crate) fn record_gap(&mut self, info: &AppendInfo) {
        // The gaps file, which makes recovery expect gaps, must exist before a segment that starts with one is written.
        if let Some(writer) = self.writers.back_mut().filter(|_| info.position == 0) {
            assert!(
                matches!(writer.file, WriterFile::Closed) && writer.reserved == 0,
                "an empty segment has no open file"
            );
            writer.needs_gaps_file = true;
        }
    }
}

impl Segment {
    /// Extends the active segment by a batch. Returns the chained checksum of all its batch headers.
    fn index_batch(&mut self, batch: &BatchSummary, header: &[u8; HEADER_LEN], index_interval_bytes: u32) -> u32 {
        let indexed = IndexedBatch {
            header,
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            leader_epoch: batch.leader_epoch,
            max_timestamp: batch.max_timestamp,
            offset_of_max_timestamp: batch.offset_of_max_timestamp,
            len: batch.len,
        };
        let index = self.index_mut();
        let has_new_entry = index.add_batch(&indexed, index_interval_bytes);
        let (header_crc, max_timestamp) = (index.header_crc, index.max_timestamp);
        if has_new_entry {
            self.kafka_indexes.add(max_timestamp);
        }

        if self.bytes == 0 {
            self.first_timestamp = batch.max_timestamp;
        }
        if batch.max_timestamp > self.max_timestamp {
            self.max_timestamp = batch.max_timestamp;
            self.offset_of_max_timestamp = batch.offset_of_max_timestamp;
        }
        self.bytes += batch.len as u64;
        self.end = batch.last_offset + 1;
        header_crc
    }
}
