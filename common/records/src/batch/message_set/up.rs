//! Up-converts a message set from a client older than 0.11 into one record batch, record by record, in bounded memory.
//!
//! The client's offsets are ignored, and records are numbered in order. Kafka 3.9 does the same, because some clients
//! wrote wrong offsets into magic 1 wrappers. The caller validates the result like any other batch (keys, timestamps,
//! size) before appending it.

use super::message::{self, Message, PREFIX_LEN};
use super::{Magic, MessageSetError, messages};
use crate::batch::builder::nullable_len;
use crate::batch::edit::finish;
use crate::batch::varint::{put_varint, put_varlong, varlong_len};
use crate::batch::{Attributes, BatchHeader, HEADER_LEN};
use crate::compress::{Codec, CompressError, Decoder, Encoder};
use std::io::Read;

/// The limits and target codec of a conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UpRules {
    /// The maximum size of the batch: `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// The maximum decompressed size of a wrapper message.
    pub plain_bytes_max: usize,
    /// The maximum size of an inner message. One is held in memory at a time.
    pub message_bytes_max: usize,
    /// The batch's codec and level; `None` keeps the wrapper's.
    pub codec: Option<(Codec, Option<i32>)>,
}

/// Converts all messages in `set` into one record batch with base offset 0.
pub fn up(set: &[u8], rules: &UpRules) -> Result<Vec<u8>, MessageSetError> {
    let mut all = messages(set);
    let first = all.next().ok_or(MessageSetError::Empty)??;
    if first.codec() != Codec::None.id() {
        if all.next().is_some() {
            return Err(MessageSetError::NotAlone { index: 0 });
        }
        return unwrap(&first, rules);
    }
    let mut batch = BatchWriter::new(Codec::None, rules);
    batch.append(&first)?;
    for (index, message) in (1..).zip(all) {
        let message = message?;
        if message.codec() != Codec::None.id() {
            return Err(MessageSetError::NotAlone { index });
        }
        batch.append(&message)?;
    }
    batch.finish()
}

/// Converts the inner messages of a compressed wrapper into a batch.
fn unwrap(wrapper: &Message<'_>, rules: &UpRules) -> Result<Vec<u8>, MessageSetError> {
    let codec = wrapper.wrapper_codec()?;
    if wrapper.has_append_time() {
        return Err(MessageSetError::LogAppendTimeFromClient { index: 0 });
    }
    let plain = wrapper.decoder(codec, rules.plain_bytes_max)?;
    let mut inner = Inner { plain, codec, magic: wrapper.magic, message_bytes_max: rules.message_bytes_max, index: 0 };
    let mut batch = BatchWriter::new(codec, rules);
    let mut bytes = Vec::new();
    while let Some(message) = inner.next_into(&mut bytes)? {
        batch.append(&message)?;
    }
    if batch.header.record_count == 0 { Err(MessageSetError::EmptyWrapper) } else { batch.finish() }
}

/// The messages in a wrapper, as they are decompressed.
struct Inner<'a> {
    plain: Decoder<'a>,
    codec: Codec,
    magic: Magic,
    message_bytes_max: usize,
    index: i32,
}

impl Inner<'_> {
    /// Reads the next message into `bytes`; `None` at the end.
    fn next_into<'b>(&mut self, bytes: &'b mut Vec<u8>) -> Result<Option<Message<'b>>, MessageSetError> {
        let index = self.index;
        bytes.clear();
        self.append(bytes, PREFIX_LEN)?;
        if bytes.is_empty() {
            return Ok(None);
        }
        let short = |needed: usize, got: usize| MessageSetError::Truncated { index, needed, got };
        let prefix: [u8; PREFIX_LEN] =
            bytes.as_slice().try_into().map_err(|_| short(PREFIX_LEN + Magic::V0.size_min(), bytes.len()))?;
        let needed = message::len_by_prefix(&prefix, index)?;
        if needed > self.message_bytes_max {
            return Err(MessageSetError::TooLarge { max_bytes: self.message_bytes_max });
        }
        self.append(bytes, needed - PREFIX_LEN)?;
        if bytes.len() < needed {
            return Err(short(needed, bytes.len()));
        }
        let message = Message::read(bytes, index, Some(self.magic))?;
        if message.codec() != Codec::None.id() {
            return Err(MessageSetError::Nested { index });
        }
        self.index += 1;
        Ok(Some(message))
    }

    /// Reads `count` bytes, or fewer at the end of the input. The buffer grows only as data arrives.
    fn append(&mut self, bytes: &mut Vec<u8>, count: usize) -> Result<(), CompressError> {
        let read = self.plain.by_ref().take(count as u64).read_to_end(bytes);
        read.map(drop).map_err(|error| CompressError::from_io(self.codec, error))
    }
}

/// Builds a batch incrementally, compressing records as they are added.
struct BatchWriter {
    header: BatchHeader,
    body: Encoder,
    body_bytes_max: usize,
    batch_bytes_max: usize,
    /// Scratch buffer for the varints of one record.
    piece: Vec<u8>,
}

impl BatchWriter {
    fn new(codec: Codec, rules: &UpRules) -> BatchWriter {
        let (codec, level) = rules.codec.unwrap_or((codec, None));
        BatchWriter {
            header: BatchHeader { attributes: Attributes::default().with_codec(codec), ..BatchHeader::EMPTY },
            body: Encoder::new(codec, level),
            body_bytes_max: rules.batch_bytes_max.min(i32::MAX as usize).saturating_sub(HEADER_LEN),
            batch_bytes_max: rules.batch_bytes_max,
            piece: Vec::new(),
        }
    }

    /// Adds a message as the next record.
    fn append(&mut self, message: &Message<'_>) -> Result<(), MessageSetError> {
        if message.has_append_time() {
            return Err(MessageSetError::LogAppendTimeFromClient { index: self.header.record_count });
        }
        let Message { timestamp, key, value, .. } = *message;
        if self.header.record_count == 0 {
            (self.header.base_timestamp, self.header.max_timestamp) = (timestamp, timestamp);
        }
        self.header.max_timestamp = self.header.max_timestamp.max(timestamp);
        self.header.last_offset_delta += 1;
        self.header.record_count += 1;
        let delta = timestamp.wrapping_sub(self.header.base_timestamp);
        self.put_record(delta, key, value);
        if self.body.written() > self.body_bytes_max {
            return Err(MessageSetError::TooLarge { max_bytes: self.batch_bytes_max });
        }
        Ok(())
    }

    fn put_record(&mut self, timestamp_delta: i64, key: Option<&[u8]>, value: Option<&[u8]>) {
        let offset_delta = self.header.last_offset_delta;
        let len = 1
            + varlong_len(timestamp_delta)
            + varlong_len(offset_delta.into())
            + nullable_len(key)
            + nullable_len(value)
            + NO_HEADERS.len();
        self.piece.clear();
        put_varint(&mut self.piece, len as i32);
        self.piece.push(0);
        put_varlong(&mut self.piece, timestamp_delta);
        put_varint(&mut self.piece, offset_delta);
        for bytes in [key, value] {
            put_varint(&mut self.piece, bytes.map_or(-1, |bytes| bytes.len() as i32));
            self.body.write(&self.piece);
            self.body.write(bytes.unwrap_or_default());
            self.piece.clear();
        }
        self.body.write(&NO_HEADERS);
    }

    fn finish(self) -> Result<Vec<u8>, MessageSetError> {
        let body = self.body.finish();
        if body.len() > self.body_bytes_max {
            return Err(MessageSetError::TooLarge { max_bytes: self.batch_bytes_max });
        }
        let mut batch = [&self.header.encode()[..], &body].concat();
        finish(&mut batch);
        Ok(batch)
    }
}

/// A record's count of headers, a varint.
const NO_HEADERS: [u8; 1] = [0];
