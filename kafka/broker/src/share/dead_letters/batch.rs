//! The records of a dead-letter topic, in Kafka's format: six headers, and optionally the original key, value and headers.

use super::Letter;
use super::target::Target;
use crate::share::window::Cause;
use crate::share_state::ShareKey;
use protocol::batch::layout::HEADER_LEN;
use protocol::batch::{BatchBuilder, BatchView, Header, Limits, Record, iter_batches};

/// A batch with several records is at most this large.
pub(super) const BYTES_MAX: usize = 1 << 20;

/// An upper bound for a record's lengths, deltas and attributes.
const RECORD_OVERHEAD_BYTES: usize = 48;

/// An upper bound for the two lengths of a header.
const HEADER_OVERHEAD_BYTES: usize = 10;

/// The dead letters for a prefix of a job's offsets.
pub(super) struct Built {
    /// Empty if none of those offsets has a record.
    pub(super) batch: BatchBuilder,
    /// The length of the prefix; at least 1.
    pub(super) covered: usize,
}

/// `pieces` were read at the first letter's offset. An offset with a transaction marker, or whose record was compacted away, gets no
/// dead letter. A record that is unreadable or too large for the topic gets only the headers.
pub(super) fn build(
    source: &ShareKey,
    topic: &str,
    letters: &[Letter],
    pieces: &[&[u8]],
    target: &Target,
    wall_ms: i64,
) -> Built {
    let (builder, bytes) = (BatchBuilder::new(), HEADER_LEN);
    let mut writer = Writer { source, topic, target, builder, bytes, wall_ms, rest: letters, is_full: false };
    for batch in pieces.iter().flat_map(|piece| iter_batches(piece).map_while(Result::ok)) {
        writer.append_batch(&batch);
    }
    // The log cannot be read.
    if writer.rest.len() == letters.len() {
        writer.append_through(i64::MAX, None);
    }
    Built { covered: letters.len() - writer.rest.len(), batch: writer.builder }
}

struct Writer<'a> {
    source: &'a ShareKey,
    topic: &'a str,
    target: &'a Target,
    builder: BatchBuilder,
    bytes: usize,
    wall_ms: i64,
    /// The letters that are neither appended nor skipped.
    rest: &'a [Letter],
    is_full: bool,
}

impl Writer<'_> {
    fn append_batch(&mut self, batch: &BatchView<'_>) {
        self.skip_below(if batch.is_control() { batch.next_offset() } else { batch.base_offset() });
        if self.is_full || self.rest.first().is_none_or(|letter| letter.offset >= batch.next_offset()) {
            return;
        }

        // The header of a batch without gaps tells which offsets have a record.
        let has_gaps = i64::from(batch.record_count()) < batch.next_offset() - batch.base_offset();
        if (has_gaps || self.target.copies_records)
            && let Ok(records) = batch.records(&Limits::default())
        {
            for record in records.iter() {
                let Ok(record) = record else { return self.append_through(batch.last_offset(), None) };
                self.skip_below(record.offset);
                self.append_through(record.offset, self.target.copies_records.then_some(&record));
            }
            self.skip_below(batch.next_offset());
        } else {
            self.append_through(batch.last_offset(), None);
        }
    }

    fn skip_below(&mut self, offset: i64) {
        if !self.is_full {
            self.rest = &self.rest[self.rest.partition_point(|letter| letter.offset < offset)..];
        }
    }

    /// Appends the letters up to and including `offset`.
    fn append_through(&mut self, offset: i64, original: Option<&Record<'_>>) {
        while let Some((letter, rest)) = self.rest.split_first().filter(|(it, _)| !self.is_full && it.offset <= offset)
        {
            if self.append(letter, original) {
                self.rest = rest;
            } else {
                self.is_full = true;
            }
        }
    }

    /// False if the batch is full.
    fn append(&mut self, letter: &Letter, original: Option<&Record<'_>>) -> bool {
        let numbers = [self.source.partition.index.into(), letter.offset, letter.delivery_count.into()];
        let [partition, offset, delivery_count] = numbers.map(|number: i64| number.to_string());
        let message = match letter.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let headers: [(&str, &str); 6] = [
            ("__dlq.errors.topic", self.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &self.source.group),
            ("__dlq.errors.delivery.count", &delivery_count),
            ("__dlq.errors.message", message),
        ];

        let bare = RECORD_OVERHEAD_BYTES + headers.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let size = |record: &Record<'_>| {
            let copied = record.headers().map(|it| HEADER_OVERHEAD_BYTES + it.key.len() + length(it.value));
            bare + length(record.key) + length(record.value) + copied.sum::<usize>()
        };
        let original = original.filter(|record| HEADER_LEN + size(record) <= self.target.batch_bytes_max);
        self.bytes += original.map_or(bare, size);
        if self.builder.record_count() > 0 && self.bytes > self.target.batch_bytes_max.min(BYTES_MAX) {
            return false;
        }

        // The original may have its schema id in a header, and may be a dead letter itself.
        let own = headers.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
        let copied = original.into_iter().flat_map(Record::headers);
        let headers = Vec::from_iter(copied.filter(|header| own.iter().all(|it| it.key != header.key)).chain(own));
        self.builder.append(self.wall_ms, original.and_then(|it| it.key), original.and_then(|it| it.value), &headers);
        true
    }
}
