//! Up- and down-conversion for the clients that Kafka 4.0 dropped (KIP-896). Their message sets become record batches when they are
//! produced, and message sets again when they are fetched. The formats are implemented in `protocol`.
//!
//! Conversions have their own memory budget. [`conversion_budget`] is what one of them may use. Its result counts against the budget
//! until the last reference to it is dropped, which may be a socket's.

use crate::partition::produce::validate::AppendRules;
use crate::partition::request::{FetchResult, ProduceError};
use crate::settings::BrokerSettings;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::message_set::{Down, DownRules, First, Magic, UpRules, down, magic_of, up};
use protocol::batch::{Limits, MAGIC};

/// From this version on Produce carries record batches.
pub(crate) const PRODUCE_BATCHES_SINCE: i16 = 3;
/// From this version on Fetch returns record batches.
pub(crate) const FETCH_BATCHES_SINCE: i16 = 4;
/// From this version on Fetch has one limit for all partitions, and returns a first message that is larger (KIP-74).
pub(crate) const FETCH_MAX_BYTES_SINCE: i16 = 3;
/// From this version on clients know timestamps (KIP-32), for Produce and Fetch alike.
const MAGIC_1_SINCE: i16 = 2;

/// The bytes that one conversion may use: a fraction of what is left of the budget.
pub(crate) fn conversion_budget<S: Storage>(store: &S, settings: &BrokerSettings) -> usize {
    settings.legacy_bytes_max.saturating_sub(store.converted_bytes()) / COPIES_PER_RECORD
}

/// A record's key and value, its message and its message set may be in memory at the same time during a conversion.
const COPIES_PER_RECORD: usize = 4;

/// The result of up-converting the records of a client before 0.11.
pub(crate) enum UpConverted<C> {
    /// The records as one batch.
    Batch(C),
    /// The client has sent a batch in an old request version. Kafka accepted that too.
    AlreadyBatch,
    /// The budget is in use, so the conversion must be retried.
    NoMemory,
}

/// Converts a produced message set into one batch.
pub(crate) fn up_convert<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    set: &[u8],
    rules: &AppendRules,
) -> Result<UpConverted<S::Chunk>, ProduceError> {
    if magic_of(set) == Some(MAGIC) {
        return Ok(UpConverted::AlreadyBatch);
    }
    let budget = conversion_budget(store, settings);
    // A conversion that has the whole budget to itself never waits, because waiting would not give it more.
    if store.converted_bytes() > 0
        && budget < rules.batch_bytes_max.min(settings.legacy_bytes_max / COPIES_PER_RECORD / 2)
    {
        return Ok(UpConverted::NoMemory);
    }
    let limits = Limits::for_batches_of(rules.batch_bytes_max);
    let up_rules = UpRules {
        batch_bytes_max: rules.batch_bytes_max.min(budget),
        plain_bytes_max: limits.decompressed_bytes_max,
        message_bytes_max: budget,
        codec: rules.codec,
    };
    let batch = up(set, &up_rules).map_err(|error| {
        ProduceError::new(
            ErrorCode::try_from(error.kafka_error()).unwrap_or(ErrorCode::CorruptMessage),
            error.to_string(),
        )
    })?;
    Ok(UpConverted::Batch(store.track_converted(batch)))
}

/// The result of down-converting one partition's batches.
pub(crate) enum DownConverted<C> {
    /// The result to send.
    Done(FetchResult<C>),
    /// The batches had no records for this client, so the partition must be read again from this offset.
    SkipTo(i64),
}

/// Converts one partition's batches into the message format of Fetch `version`.
pub(crate) fn down_convert<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    version: i16,
    offset: i64,
    bytes_max: i32,
    result: &FetchResult<S::Chunk>,
    chunks: &[S::Chunk],
) -> DownConverted<S::Chunk> {
    let mut converted = FetchResult { chunks: Vec::new(), ..result.clone() };
    let bytes_max = bytes_max.max(0).unsigned_abs() as usize;
    let first = if version >= FETCH_MAX_BYTES_SINCE { First::Whole } else { First::Cut };
    if chunks.is_empty() || (first == First::Cut && bytes_max == 0) {
        return DownConverted::Done(converted);
    }
    let room_bytes = conversion_budget(store, settings);
    let rules = DownRules {
        magic: if version >= MAGIC_1_SINCE { Magic::V1 } else { Magic::V0 },
        from: offset,
        bytes_max,
        first,
        room_bytes,
        limits: Limits::default(),
    };
    match down(chunks.iter().map(|chunk| &chunk[..]), &rules) {
        Ok(Down { set, next_offset: Some(next) }) if set.is_empty() => DownConverted::SkipTo(next),
        Ok(Down { set, .. }) if set.is_empty() => {
            // The client fetches again after an empty response. That helps only if other conversions hold some of the budget.
            if store.converted_bytes() == 0 {
                converted = FetchResult::failed(ErrorCode::MessageTooLarge);
                tracing::warn!(offset, room_bytes, "a batch is too large to be converted for an old client");
            }
            DownConverted::Done(converted)
        }
        Ok(Down { set, .. }) => {
            converted.chunks.push(store.track_converted(set));
            DownConverted::Done(converted)
        }
        Err(error) => {
            let code = ErrorCode::try_from(error.kafka_error()).unwrap_or(ErrorCode::CorruptMessage);
            DownConverted::Done(FetchResult::failed(code))
        }
    }
}
