//! How thoroughly Produce validates a compressed batch: `compression.validate` and `max.decompressed.message.bytes`.
//!
//! Unlike Kafka, only Produce enforces that limit on a record. Compaction and timestamp lookups bound their memory without it, and keep
//! working after it is lowered.

use crate::config::topic::{COMPRESSION_VALIDATE, MAX_DECOMPRESSED_MESSAGE_BYTES};
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::produce::validate::AppendRules;
use crate::partition::request::{ProduceError, ProduceParams};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::batch::{BatchView, Depth, Limits, ProduceRules, recompress, validate_produce};
use protocol::compress::{Codec, Decoder};
use std::io::{self, BufReader, Read};

/// A topic's rules for compressed batches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CompressedBatchRules {
    /// `max.decompressed.message.bytes`. The check decompresses the batch a second time, so this is `None` if the limit on a whole
    /// decompressed batch is stricter anyway.
    record_bytes_max: Option<u32>,
    /// `compression.validate` is false.
    skips_record_validation: bool,
}

impl CompressedBatchRules {
    pub(crate) fn of(image: &MetadataImage, topic: &TopicImage) -> CompressedBatchRules {
        let (value, _) = image.layers().topic_value(&MAX_DECOMPRESSED_MESSAGE_BYTES, &topic.overrides);
        let limits = Limits::for_batches_of(AppendRules::of(&topic.settings).batch_bytes_max);
        let record_bytes_max = value.trim().parse::<u32>().ok();
        let validates = topic.overrides.get(COMPRESSION_VALIDATE);
        CompressedBatchRules {
            record_bytes_max: record_bytes_max.filter(|bytes| (*bytes as usize) < limits.decompressed_bytes_max),
            skips_record_validation: validates.is_some_and(|value| value.trim().eq_ignore_ascii_case("false")),
        }
    }

    #[inline]
    pub(super) fn record_bytes_max(self) -> Option<u32> {
        self.record_bytes_max
    }

    /// Whether validation must decompress `records`.
    #[inline]
    pub(super) fn depth(self, records: &[u8], rules: &AppendRules) -> Depth {
        let is_trusted =
            self.skips_record_validation && BatchView::parse(records).is_ok_and(|it| is_stored_as_is(&it.0, rules));
        if is_trusted { Depth::Shallow } else { Depth::Deep }
    }
}

/// The batch in the topic's `compression.type`, if its leader would otherwise rebuild it, and so could not use its upload.
/// `None` too if anything is wrong with it: the leader reports that.
pub(crate) fn recompress_before_upload<C: Chunk>(
    image: &MetadataImage,
    topic: &TopicImage,
    params: &ProduceParams<C>,
) -> Option<Vec<u8>> {
    let rules = AppendRules::of(&topic.settings);
    let (codec, level) = rules.codec.filter(|_| !params.may_be_message_set && params.expected_end_offset.is_none())?;
    // The limit on a record depends on the producer's codec.
    if BatchView::parse(&params.records).ok()?.0.codec() == codec
        || CompressedBatchRules::of(image, topic).record_bytes_max.is_some()
    {
        return None;
    }
    let checks =
        ProduceRules { zstd_allowed: params.zstd_allowed, ..ProduceRules::new(rules.batch_bytes_max, Depth::Deep) };
    let valid = validate_produce(&params.records, &checks).ok()?;
    let limits = Limits::for_batches_of(rules.batch_bytes_max);
    recompress(&valid.batch, codec, level, valid.max_timestamp, rules.batch_bytes_max, &limits).ok()
}

/// Whether `batch` can be stored without decompressing it: it needs no recompression, the topic is not compacted, and
/// its header is plausible. The max timestamp is checked because some clients leave it unset. The record count is
/// checked because share groups process every offset that a batch claims.
fn is_stored_as_is(batch: &BatchView<'_>, rules: &AppendRules) -> bool {
    batch.codec() != Codec::None
        && rules.codec.is_none_or(|(codec, _)| codec == batch.codec())
        && !rules.is_compacted()
        && batch.max_timestamp() >= batch.base_timestamp()
        && usize::try_from(batch.record_count()).is_ok_and(|records| records <= batch.size_bytes())
}

/// Rejects a compressed batch with a record above `record_bytes_max`. Every other defect is left to [`validate`](super::validate::validate).
#[inline(never)]
pub(super) fn check_record_sizes(
    records: &[u8],
    record_bytes_max: u32,
    rules: &AppendRules,
) -> Result<(), ProduceError> {
    let Some(size) = first_oversized(records, record_bytes_max.into(), rules) else { return Ok(()) };
    let message = format!("a record of {size} bytes exceeds max.decompressed.message.bytes={record_bytes_max}");
    Err(ProduceError::new(ErrorCode::InvalidRecord, message))
}

fn first_oversized(records: &[u8], record_bytes_max: u64, rules: &AppendRules) -> Option<u64> {
    let (batch, _) = BatchView::parse(records).ok().filter(|(batch, _)| batch.codec() != Codec::None)?;
    batch.check_crc().ok()?;

    let cap_bytes = Limits::for_batches_of(rules.batch_bytes_max).decompressed_bytes_max;
    let mut decompressed = BufReader::new(Decoder::for_consumers(batch.codec(), batch.body(), cap_bytes).ok()?);
    for _ in 0..batch.record_count() {
        let size = read_size(&mut decompressed)?;
        if size > record_bytes_max {
            return Some(size);
        }
        io::copy(&mut decompressed.by_ref().take(size), &mut io::sink()).ok()?;
    }
    None
}

/// Reads the zigzag varint that gives a record's size. `None` unless it is positive.
fn read_size(decompressed: &mut impl Read) -> Option<u64> {
    let (mut zigzag, mut byte) = (0_u32, [0]);
    for shift in [0, 7, 14, 21, 28] {
        decompressed.read_exact(&mut byte).ok()?;
        zigzag |= u32::from(byte[0] & 0x7f) << shift;
        if byte[0] < 0x80 {
            return (zigzag > 0 && zigzag & 1 == 0).then_some(u64::from(zigzag >> 1));
        }
    }
    None
}
