//! The records of a dead-letter topic, in Kafka's format: six headers, and optionally the original key and value.

use super::Letter;
use crate::share::window::Cause;
use crate::share_state::ShareKey;
use protocol::batch::layout::HEADER_LEN;
use protocol::batch::{BatchBuilder, Header, Limits, Record, iter_batches};

/// A batch with several records is at most this large.
pub(super) const BYTES_MAX: usize = 1 << 20;

/// An upper bound for a record's lengths, deltas and attributes.
const RECORD_OVERHEAD_BYTES: usize = 48;

/// A batch for a non-empty prefix of `letters`, and the length of that prefix. Keys and values are copied from `pieces`, which were
/// read at the first letter's offset. A record that is gone, unreadable or too large for the topic gets only the headers.
pub(super) fn build(
    source: &ShareKey,
    topic: &str,
    letters: &[Letter],
    pieces: &[&[u8]],
    bytes_max: usize,
    wall_ms: i64,
) -> (Vec<u8>, usize) {
    let mut writer =
        Writer { source, topic, builder: BatchBuilder::new(), bytes: HEADER_LEN, bytes_max, wall_ms, rest: letters };
    for batch in pieces.iter().flat_map(|piece| iter_batches(piece).map_while(Result::ok)) {
        if writer.rest.first().is_some_and(|letter| letter.offset < batch.next_offset())
            && !batch.is_control()
            && let Ok(records) = batch.records(&Limits::default())
        {
            records.iter().map_while(Result::ok).for_each(|record| writer.append_through(record.offset, Some(&record)));
        }
        writer.append_through(batch.last_offset(), None);
    }
    if writer.builder.record_count() == 0 {
        writer.append_through(i64::MAX, None);
    }

    let count = writer.builder.record_count() as usize;
    (writer.builder.build(), count)
}

struct Writer<'a> {
    source: &'a ShareKey,
    topic: &'a str,
    builder: BatchBuilder,
    bytes: usize,
    bytes_max: usize,
    wall_ms: i64,
    /// Empty once the batch is full.
    rest: &'a [Letter],
}

impl Writer<'_> {
    /// Appends the letters up to and including `offset`, which is that of `record`.
    fn append_through(&mut self, offset: i64, record: Option<&Record<'_>>) {
        while let Some((letter, rest)) = self.rest.split_first().filter(|(letter, _)| letter.offset <= offset) {
            self.rest = if self.append(letter, record.filter(|_| letter.offset == offset)) { rest } else { &[] };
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
        let size = |record: &Record<'_>| bare + record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
        let original = original.filter(|record| HEADER_LEN + size(record) <= self.bytes_max);
        self.bytes += original.map_or(bare, size);
        if self.builder.record_count() > 0 && self.bytes > self.bytes_max.min(BYTES_MAX) {
            return false;
        }

        let headers = headers.map(|(key, value)| Header { key: key.as_bytes(), value: Some(value.as_bytes()) });
        self.builder.append(self.wall_ms, original.and_then(|it| it.key), original.and_then(|it| it.value), &headers);
        true
    }
}
