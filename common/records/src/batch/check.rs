//! Validates every record of a produced batch without retaining any. Compressed records are decompressed one buffer at
//! a time.

use std::io::BufRead;

use crate::compress::{self, Chunks, Codec, CompressError, Decoder};

use super::TimestampType;
use super::fields::{self, Fields, Flaw};
use super::quick;
use super::varint::{Cursor, Stop};
use super::view::BatchView;
use super::{BatchError, Limits};

pub(super) const OFFSET_REASON: &str = "its offset delta is not its index";
pub(super) const TRAILING_REASON: &str = "bytes follow the last record";

/// Calls `visit` with each record and its index. The batch must hold exactly its record count, with consecutive offset
/// deltas from 0.
pub(super) fn each_record(
    batch: &BatchView<'_>,
    limits: &Limits,
    visit: impl FnMut(i32, &Fields<()>) -> Result<(), BatchError>,
) -> Result<(), BatchError> {
    match batch.codec() {
        Codec::None => walk_plain(batch, visit),
        _ => walk_compressed(batch, limits, visit),
    }
}

/// Calls `visit` with the offset and timestamp of each record, in order, without retaining any record.
pub(super) fn each_timestamp(
    batch: &BatchView<'_>,
    limits: &Limits,
    mut visit: impl FnMut(i64, i64),
) -> Result<(), BatchError> {
    let (base_offset, base_timestamp) = (batch.base_offset(), batch.base_timestamp());
    let append_time = (batch.timestamp_type() == TimestampType::LogAppendTime).then(|| batch.max_timestamp());
    let mut show = |fields: &Fields<()>| {
        let timestamp = append_time.unwrap_or(base_timestamp.wrapping_add(fields.timestamp_delta));
        visit(base_offset.wrapping_add(i64::from(fields.offset_delta)), timestamp);
    };
    let codec = batch.codec();
    let mut cursor = Cursor::new(Chunks::new(plain(batch, limits)?));
    for index in 0..batch.record_count() {
        show(&record(&mut cursor).map_err(|flaw| flaw.at(index, codec))?);
    }
    Ok(())
}

/// Returns a decoder for the records of a stored batch. If Kafka's consumers can read the batch, it yields what they
/// would read: they ignore any bytes after an lz4 frame. Release 0.1 also accepted batches that they cannot read.
pub(super) fn plain<'a>(batch: &BatchView<'a>, limits: &Limits) -> Result<Decoder<'a>, CompressError> {
    let (codec, body, cap_bytes) = (batch.codec(), batch.body(), limits.decompressed_bytes_max);
    if compress::is_for_consumers(codec, body) || !is_for_consumers(batch, limits) {
        return Decoder::new(codec, body, cap_bytes);
    }
    Decoder::for_consumers(codec, body, cap_bytes)
}

/// Whether Kafka's consumers can decode every record, with no trailing bytes.
pub(super) fn is_for_consumers(batch: &BatchView<'_>, limits: &Limits) -> bool {
    let decoder = Decoder::for_consumers(batch.codec(), batch.body(), limits.decompressed_bytes_max);
    let Ok(decoder) = decoder else { return false };
    let mut cursor = Cursor::new(Chunks::new(decoder));
    (0..batch.record_count()).all(|_| record(&mut cursor).is_ok()) && matches!(cursor.at_end(), Ok(true))
}

/// Iterates over uncompressed records in place.
fn walk_plain(
    batch: &BatchView<'_>,
    mut visit: impl FnMut(i32, &Fields<()>) -> Result<(), BatchError>,
) -> Result<(), BatchError> {
    let mut rest = batch.body();
    for index in 0..batch.record_count() {
        let (fields, len) = match quick::record(rest) {
            Some(found) => found,
            None => {
                let mut cursor = Cursor::new(rest);
                let fields = record(&mut cursor).map_err(|flaw| flaw.at(index, Codec::None))?;
                (fields, rest.len() - cursor.rest().len())
            }
        };
        rest = &rest[len..];
        if fields.offset_delta != index {
            return Err(BatchError::Record { index, reason: OFFSET_REASON });
        }
        visit(index, &fields)?;
    }
    if rest.is_empty() {
        Ok(())
    } else {
        Err(BatchError::Record { index: batch.record_count(), reason: TRAILING_REASON })
    }
}

/// Not inlined, so that uncompressed batches do not pay for the decoders' stack frame.
#[inline(never)]
fn walk_compressed(
    batch: &BatchView<'_>,
    limits: &Limits,
    mut visit: impl FnMut(i32, &Fields<()>) -> Result<(), BatchError>,
) -> Result<(), BatchError> {
    let codec = batch.codec();
    let decoder = Decoder::for_consumers(codec, batch.body(), limits.decompressed_bytes_max)?;
    let mut chunks = Chunks::new(decoder);
    for index in 0..batch.record_count() {
        let fields = next_record(&mut chunks).map_err(|flaw| flaw.at(index, codec))?;
        if fields.offset_delta != index {
            return Err(BatchError::Record { index, reason: OFFSET_REASON });
        }
        visit(index, &fields)?;
    }
    match Cursor::new(chunks).at_end().map_err(Flaw::from) {
        Ok(true) => Ok(()),
        Ok(false) => Err(BatchError::Record { index: batch.record_count(), reason: TRAILING_REASON }),
        Err(flaw) => Err(flaw.at(batch.record_count(), codec)),
    }
}

/// Only a record that has headers or crosses the end of a chunk needs the full parser.
#[inline(always)]
fn next_record(chunks: &mut Chunks<'_>) -> Result<Fields<()>, Flaw> {
    let Some((fields, len)) = quick::record(chunks.fill_buf().map_err(Stop::Source)?) else {
        return record(&mut Cursor::new(chunks));
    };
    chunks.consume(len);
    Ok(fields)
}

fn record<R: BufRead>(cursor: &mut Cursor<R>) -> Result<Fields<()>, Flaw> {
    let fields = fields::open(cursor, |cursor, len| cursor.skip(u64::from(len)))?;
    fields::close(cursor, fields.header_count)?;
    Ok(fields)
}
