//! The message sets of clients that Kafka 4.0 turned away (KIP-896): they become batches when they are produced, and messages
//! again when they are fetched. The formats themselves are `protocol`'s.
//!
//! Beside compaction this is the only place that rebuilds batches. It has a budget of its own: [`room`] says what a conversion
//! may take of it, and what it made counts (`Storage::track_converted`) until its last holder lets go, be that a socket.

use crate::partition::produce::validate::{AppendRules, failure};
use crate::partition::request::{FetchResult, ProduceError};
use crate::settings::BrokerSettings;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::message_set::{Down, DownRules, First, Magic, UpRules, down, magic_of, up};
use protocol::batch::{Limits, MAGIC};

/// From this version on Produce carries record batches.
pub(crate) const PRODUCE_BATCHES_SINCE: i16 = 3;
/// From this version on Fetch answers record batches.
pub(crate) const FETCH_BATCHES_SINCE: i16 = 4;
/// From this version on Fetch has one limit for all partitions, and returns a first message that is larger (KIP-74).
pub(crate) const FETCH_WHOLE_FIRST_SINCE: i16 = 3;
/// From this version on clients know timestamps (KIP-32), for Produce and Fetch alike.
const MAGIC_1_SINCE: i16 = 2;

/// What one conversion may take, in bytes: a part of what is left of the budget, since key, value, message and set of a record
/// may be in memory side by side while it is converted.
pub(crate) fn room<S: Storage>(store: &S, settings: &BrokerSettings) -> usize {
    settings.legacy_bytes_max.saturating_sub(store.converted_bytes()) / SIDE_BY_SIDE
}

/// How much of a record is in memory at a time, in records.
const SIDE_BY_SIDE: usize = 4;

/// What becomes of a record set that a client before 0.11 produced.
pub(crate) enum UpConverted<C> {
    /// The same as one batch.
    Batch(C),
    /// It is a batch already, in a version that had none: Kafka took that, and so do we.
    AsItCame,
    /// There is no memory now; there will be.
    Later,
}

/// Makes a produced message set one batch.
pub(crate) fn up_convert<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    set: &[u8],
    rules: &AppendRules,
) -> Result<UpConverted<S::Chunk>, ProduceError> {
    if magic_of(set) == Some(MAGIC) {
        return Ok(UpConverted::AsItCame);
    }
    let room = room(store, settings);
    // One may always be under way, and with the whole budget for itself it must be enough.
    if store.converted_bytes() > 0 && room < rules.batch_bytes_max.min(settings.legacy_bytes_max / SIDE_BY_SIDE / 2) {
        return Ok(UpConverted::Later);
    }
    let limits = Limits::for_batches_of(rules.batch_bytes_max);
    let up_rules = UpRules {
        batch_bytes_max: rules.batch_bytes_max.min(room),
        plain_bytes_max: limits.decompressed_bytes_max,
        message_bytes_max: room,
        codec: rules.codec,
    };
    let batch = up(set, &up_rules).map_err(|error| {
        failure(ErrorCode::try_from(error.kafka_error()).unwrap_or(ErrorCode::CorruptMessage), error.to_string())
    })?;
    Ok(UpConverted::Batch(store.track_converted(batch)))
}

/// What became of one partition's batches.
pub(crate) enum DownConverted<C> {
    /// The answer.
    Done(FetchResult<C>),
    /// There was nothing in them for this client: it has to be looked for from this offset on.
    SkipTo(i64),
}

/// Makes what one partition was read the message set that a fetch of `version` has.
pub(crate) fn down_convert<S: Storage>(
    store: &mut S,
    settings: &BrokerSettings,
    version: i16,
    offset: i64,
    bytes_max: i32,
    fetched: &FetchResult<S::Chunk>,
    pieces: &[S::Chunk],
) -> DownConverted<S::Chunk> {
    let mut told = FetchResult { chunks: Vec::new(), ..fetched.clone() };
    let bytes_max = bytes_max.max(0).unsigned_abs() as usize;
    let first = if version >= FETCH_WHOLE_FIRST_SINCE { First::Whole } else { First::Cut };
    if pieces.is_empty() || (first == First::Cut && bytes_max == 0) {
        return DownConverted::Done(told);
    }
    let room_bytes = room(store, settings);
    let rules = DownRules {
        magic: if version >= MAGIC_1_SINCE { Magic::V1 } else { Magic::V0 },
        from: offset,
        bytes_max,
        first,
        room_bytes,
        limits: Limits::default(),
    };
    match down(pieces.iter().map(|piece| &piece[..]), &rules) {
        Ok(Down { set, next_offset: Some(next) }) if set.is_empty() => DownConverted::SkipTo(next),
        Ok(Down { set, .. }) if set.is_empty() => {
            // While others hold memory the client finds nothing and asks again; alone it would do so for ever.
            if store.converted_bytes() == 0 {
                told = FetchResult::failed(ErrorCode::MessageTooLarge);
                tracing::warn!(offset, room_bytes, "a batch is too large to be converted for an old client");
            }
            DownConverted::Done(told)
        }
        Ok(Down { set, .. }) => {
            told.chunks.push(store.track_converted(set));
            DownConverted::Done(told)
        }
        Err(error) => {
            let code = ErrorCode::try_from(error.kafka_error()).unwrap_or(ErrorCode::CorruptMessage);
            DownConverted::Done(FetchResult::failed(code))
        }
    }
}
