//! Up-converts messages that a broker before Kafka 0.11 stored in its log. The batches have the offsets, timestamps,
//! keys and values that Kafka's readers return. Unlike a producer's message set, a log can mix formats, and has
//! assigned offsets, gaps from compaction, and log append times.
//!
//! Consecutive uncompressed messages become batches of about [`RUN_BYTES`]. Each wrapper becomes a batch with the same
//! codec.

use super::message::{self, Message, PREFIX_LEN};
use super::{Magic, MessageSetError, messages};
use crate::batch::{BatchBuilder, BatchView, Limits, layout, set_log_append_time};
use crate::compress::Codec;
use std::borrow::Cow;
use std::io::Read;

/// The uncompressed size at which a run of messages is closed as a batch.
const RUN_BYTES: usize = 64 << 10;

/// The fields at the start of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredFront {
    /// The message's offset. For a wrapper, the offset of its last inner message.
    pub offset: i64,
    /// Its format.
    pub magic: Magic,
    /// Bytes of the whole message.
    pub size_bytes: usize,
}

/// Reads the first fields of `bytes`, if they can start a message of magic 0 or 1.
#[must_use]
pub fn front_of_stored(bytes: &[u8]) -> Option<StoredFront> {
    let magic = Magic::from_byte(*bytes.get(layout::MAGIC)?)?;
    let offset = i64::from_be_bytes(*bytes.first_chunk()?);
    let size_bytes = message::len_by_prefix(bytes.first_chunk()?, 0).ok()?;
    (size_bytes >= PREFIX_LEN + magic.size_min()).then_some(StoredFront { offset, magic, size_bytes })
}

/// Up-converts the legacy messages in the records of a fetch from offset `asked`. No resulting batch spans that offset.
/// Bytes after the last complete message or batch are left unchanged.
pub fn upgrade_fetched(records: &[u8], asked: i64) -> Result<Cow<'_, [u8]>, MessageSetError> {
    let (mut upgrade, mut upgraded, mut kept_from, mut rest) = (Upgrade::new(0), Vec::new(), 0, records);
    loop {
        if let Some(front) = front_of_stored(rest) {
            upgraded.extend_from_slice(&records[kept_from..records.len() - rest.len()]);
            let Some((message, after)) = rest.split_at_checked(front.size_bytes) else {
                kept_from = records.len();
                break;
            };
            let put = &mut |batch: &[u8]| upgraded.extend_from_slice(batch);
            if upgrade.next_offset() <= asked && asked <= front.offset {
                upgrade.finish(put);
            }
            upgrade.take(message, put)?;
            (rest, kept_from) = (after, records.len() - after.len());
        } else if let Ok((_, after)) = BatchView::parse(rest) {
            upgrade.finish(&mut |batch| upgraded.extend_from_slice(batch));
            rest = after;
        } else {
            break;
        }
    }
    if kept_from == 0 {
        return Ok(Cow::Borrowed(records));
    }
    upgrade.finish(&mut |batch| upgraded.extend_from_slice(batch));
    upgraded.extend_from_slice(&records[kept_from..]);
    Ok(Cow::Owned(upgraded))
}

/// Converts a sequence of legacy messages to batches.
#[derive(Debug)]
pub struct Upgrade {
    /// The lowest offset that the next record may have.
    next: i64,
    run: Option<Run>,
}

/// The batch being built.
#[derive(Debug)]
struct Run {
    builder: BatchBuilder,
    base: i64,
    /// The log append time in milliseconds, if the broker set the timestamps.
    append_time: Option<i64>,
}

impl Upgrade {
    /// Creates a converter for messages at or after this offset.
    #[must_use]
    pub fn new(next: i64) -> Upgrade {
        Upgrade { next, run: None }
    }

    /// The offset after the last record.
    #[must_use]
    pub fn next_offset(&self) -> i64 {
        self.next
    }

    /// Advances past a batch of magic 2 whose last offset is below `next`.
    pub fn pass(&mut self, next: i64) {
        self.next = next;
    }

    /// Converts `bytes`, which hold exactly one message, and calls `put` with each completed batch.
    pub fn take(&mut self, bytes: &[u8], put: &mut dyn FnMut(&[u8])) -> Result<(), MessageSetError> {
        let message = Message::read(bytes, 0, None)?;
        if message.codec() == Codec::None.id() {
            let append_time = message.has_append_time().then_some(message.timestamp);
            return self.append(&message, Codec::None, append_time, put);
        }
        self.finish(put);
        self.unwrap(&message, put)?;
        self.finish(put);
        Ok(())
    }

    /// Calls `put` with the batch being built, if there is one.
    pub fn finish(&mut self, put: &mut dyn FnMut(&[u8])) {
        let Some(Run { builder, append_time, .. }) = self.run.take() else { return };
        let mut batch = builder.build();
        if let Some(append_time) = append_time {
            set_log_append_time(&mut batch, append_time);
        }
        put(&batch);
    }

    /// Converts a wrapper's inner messages. Their offsets are absolute, or relative with the last one at the wrapper's
    /// offset (KIP-31).
    fn unwrap(&mut self, wrapper: &Message<'_>, put: &mut dyn FnMut(&[u8])) -> Result<(), MessageSetError> {
        let codec = wrapper.wrapper_codec()?;
        let mut decoder = wrapper.decoder(codec, Limits::default().decompressed_bytes_max)?;
        let mut plain = Vec::new();
        decoder.read_to_end(&mut plain).map_err(|error| crate::compress::CompressError::from_io(codec, error))?;
        let last = messages(&plain).last().ok_or(MessageSetError::EmptyWrapper)??;
        let shift = if wrapper.magic == Magic::V1 { wrapper.offset.wrapping_sub(last.offset) } else { 0 };
        let append_time = wrapper.has_append_time().then_some(wrapper.timestamp);
        for (index, message) in (0..).zip(messages(&plain)) {
            let message = message?;
            if message.codec() != Codec::None.id() {
                return Err(MessageSetError::Nested { index });
            }
            let offset = message.offset.wrapping_add(shift);
            self.append(&Message { offset, ..message }, codec, append_time, put)?;
        }
        Ok(())
    }

    /// Appends a record to the batch being built, or to a new batch if it cannot join that one.
    fn append(
        &mut self,
        message: &Message<'_>,
        codec: Codec,
        append_time: Option<i64>,
        put: &mut dyn FnMut(&[u8]),
    ) -> Result<(), MessageSetError> {
        let Message { offset, timestamp, key, value, .. } = *message;
        if offset < self.next || offset == i64::MAX {
            return Err(MessageSetError::Offset { got: offset, least: self.next });
        }
        let delta = |run: &Run| i32::try_from(offset - run.base).ok().filter(|delta| *delta < i32::MAX);
        let goes_on = |run: &Run| {
            let has_room = codec != Codec::None || run.builder.plain_size_bytes() < RUN_BYTES;
            has_room && run.append_time == append_time && delta(run).is_some()
        };
        if !self.run.as_ref().is_some_and(goes_on) {
            self.finish(put);
        }
        let begin = || {
            let builder = BatchBuilder::new().compression(codec, None).position(offset, super::super::NO_LEADER_EPOCH);
            Run { builder, base: offset, append_time }
        };
        let run = self.run.get_or_insert_with(begin);
        let offset_delta = delta(run).unwrap_or_default();
        run.builder.append_at(offset_delta, timestamp, key, value, &[]);
        self.next = offset + 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::message::{LOG_APPEND_TIME, write};
    use super::*;
    use crate::batch::{TimestampType, iter_batches};
    use crate::compress::{break_header_checksum, compress};

    fn message(magic: Magic, offset: i64, attributes: u8, timestamp: i64, value: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let key = (offset % 2 == 0).then_some(&b"key"[..]);
        write(&Message { offset, magic, attributes, timestamp, key, value: Some(value) }, |piece| bytes.extend(piece));
        bytes
    }

    #[test]
    fn a_fetch_of_mixed_formats_becomes_batches_in_order() {
        let old = |offset| message(Magic::V1, offset, 0, 7, b"old");
        let new = BatchBuilder::new().position(3, 0).build();
        assert!(matches!(upgrade_fetched(&new, 3), Ok(Cow::Borrowed(_))));
        let fetched = [old(0), old(1), old(2), new, old(4), old(5)].concat();
        let upgraded = upgrade_fetched(&fetched[..fetched.len() - 1], 1).expect("whole but for the last");
        let offsets = iter_batches(&upgraded).map(|batch| batch.map(|it| it.base_offset()..it.next_offset()));
        assert_eq!(offsets.collect::<Result<Vec<_>, _>>(), Ok(vec![0..1, 1..3, 3..4, 4..5]));
    }

    fn wrapper(magic: Magic, codec: Codec, offset: i64, flags: u8, inside: &[Vec<u8>]) -> Vec<u8> {
        let mut packed = compress(codec, None, &inside.concat());
        if magic == Magic::V0 && codec == Codec::Lz4 {
            break_header_checksum(&mut packed);
        }
        message(magic, offset, codec.id() | flags, 777, &packed)
    }

    /// The offset, timestamp, value and timestamp type of a record.
    type Read = (i64, i64, Vec<u8>, TimestampType);

    fn upgraded(log: &[Vec<u8>]) -> Result<Vec<Read>, MessageSetError> {
        let mut upgrade = Upgrade::new(0);
        let mut out = Vec::new();
        let mut put = |batch: &[u8]| out.extend_from_slice(batch);
        for message in log {
            assert_eq!(front_of_stored(message).map(|front| front.size_bytes), Some(message.len()));
            upgrade.take(message, &mut put)?;
        }
        upgrade.finish(&mut put);
        let mut read = Vec::new();
        for batch in iter_batches(&out) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            for record in &batch.records(&Limits::default()).unwrap() {
                let record = record.unwrap();
                assert_eq!(record.key.is_some(), record.value.unwrap()[0] == b'k');
                read.push((record.offset, record.timestamp, record.value.unwrap().to_vec(), batch.timestamp_type()));
            }
        }
        Ok(read)
    }

    #[test]
    fn records_stay_where_and_what_they_were() {
        use TimestampType::{CreateTime, LogAppendTime};
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4] {
            let log = [
                message(Magic::V0, 0, 0, -1, b"k0"),
                message(Magic::V0, 3, 0, -1, b"3"),
                // Absolute offsets, with a gap.
                wrapper(Magic::V0, codec, 6, 0, &[4, 6].map(|at| message(Magic::V0, at, 0, -1, b"k"))),
                // Relative offsets, of which the last corresponds to the wrapper's offset.
                wrapper(Magic::V1, codec, 12, 0, &[0, 2].map(|at| message(Magic::V1, at, 0, 50 + at, b"k"))),
                wrapper(Magic::V1, codec, 13, LOG_APPEND_TIME, &[message(Magic::V1, 0, 0, 1, b"k")]),
                message(Magic::V1, 14, LOG_APPEND_TIME, 60, b"k14"),
                message(Magic::V1, 15, 0, 61, b"15"),
            ];
            let expected: [(i64, i64, &[u8], TimestampType); 9] = [
                (0, -1, b"k0", CreateTime),
                (3, -1, b"3", CreateTime),
                (4, -1, b"k", CreateTime),
                (6, -1, b"k", CreateTime),
                (10, 50, b"k", CreateTime),
                (12, 52, b"k", CreateTime),
                (13, 777, b"k", LogAppendTime),
                (14, 60, b"k14", LogAppendTime),
                (15, 61, b"15", CreateTime),
            ];
            let expected = expected.iter().map(|&(offset, at, value, by)| (offset, at, value.to_vec(), by));
            assert_eq!(upgraded(&log).unwrap(), expected.collect::<Vec<_>>(), "{codec:?}");
        }
    }

    #[test]
    fn what_cannot_be_right_is_refused() {
        let twice = [message(Magic::V1, 5, 0, 1, b"5"), message(Magic::V1, 5, 0, 1, b"5")];
        assert_eq!(upgraded(&twice), Err(MessageSetError::Offset { got: 5, least: 6 }));
        let inner = wrapper(Magic::V1, Codec::Gzip, 0, 0, &[message(Magic::V1, 0, 0, 1, b"k")]);
        let nested = wrapper(Magic::V1, Codec::Gzip, 0, 0, &[inner]);
        assert_eq!(upgraded(&[nested]), Err(MessageSetError::Nested { index: 0 }));
        assert_eq!(upgraded(&[message(Magic::V1, 0, 4, 1, b"k")]), Err(MessageSetError::Codec { index: 0, got: 4 }));
        let mut torn = message(Magic::V0, 0, 0, -1, b"k0");
        *torn.last_mut().unwrap() ^= 1;
        assert!(matches!(upgraded(&[torn]), Err(MessageSetError::Crc { .. })));
        for bytes in [&[0; 100][..], &[], &[3; 17]] {
            assert_eq!(front_of_stored(bytes), None);
        }
    }
}
