//! Recompresses a batch for a topic's `compression.type`. The records are streamed, so they are never all in memory
//! uncompressed.

use super::edit::finish;
use super::header::put;
use super::layout::{self, HEADER_LEN};
use super::{BatchError, BatchView, Limits, check};
use crate::compress::{self, Codec, CompressError, transcode};

/// Recompresses `batch` with `codec`, into at most `batch_bytes_max` bytes. `max_timestamp` is the largest record
/// timestamp, in milliseconds. `level` is as in [`compress`](crate::compress::compress).
pub fn recompress(
    batch: &BatchView<'_>,
    codec: Codec,
    level: Option<i32>,
    max_timestamp: i64,
    batch_bytes_max: usize,
    limits: &Limits,
) -> Result<Vec<u8>, BatchError> {
    let records = check::plain(batch, limits)?;
    let too_large = |error| match error {
        CompressError::TooLarge { cap_bytes } if cap_bytes != limits.decompressed_bytes_max => {
            BatchError::TooLarge { got_bytes: HEADER_LEN + cap_bytes + 1, max_bytes: batch_bytes_max }
        }
        error => error.into(),
    };
    let room = batch_bytes_max.min(i32::MAX as usize).saturating_sub(HEADER_LEN);
    let body = transcode(records, codec, level, room).map_err(too_large)?;
    let mut bytes = [&batch.bytes()[..HEADER_LEN], &body].concat();
    put(&mut bytes, layout::MAX_TIMESTAMP, max_timestamp.to_be_bytes());
    put(&mut bytes, layout::ATTRIBUTES, batch.attributes().with_codec(codec).0.to_be_bytes());
    finish(&mut bytes);
    Ok(bytes)
}

/// Recompresses `batch` if Kafka's consumers cannot read it. Returns `None` if they can, which usually takes only a
/// check of the codec's framing. Release 0.1 accepted lz4 with linked blocks or several frames, on which those
/// consumers fail.
pub fn for_consumers(batch: &BatchView<'_>, limits: &Limits) -> Result<Option<Vec<u8>>, BatchError> {
    let is_fine = compress::is_for_consumers(batch.codec(), batch.body())
        || batch.record_count() == 0
        || check::is_for_consumers(batch, limits);
    if is_fine {
        return Ok(None);
    }
    recompress(batch, batch.codec(), None, batch.max_timestamp(), usize::MAX, limits).map(Some)
}
