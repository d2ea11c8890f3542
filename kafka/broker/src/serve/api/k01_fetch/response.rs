//! Builds the response to a completed fetch: selects the records that fit, updates the session, the metrics and the
//! quota, and encodes it.
//!
//! `results` and `records` have one element for each slot of the request. `records` is the part of the results' chunks
//! that is sent.

use super::delayed::{DelayedFetch, fetch_result};
use super::legacy::{self, Conversion};
use super::{observer, session, zones};
use crate::connections::sender::FetchSender;
use crate::partition::legacy::convert::FETCH_BATCHES_SINCE;
use crate::partition::legacy::recompress::recompress_for_consumers;
use crate::partition::request::FetchResult;
use crate::request::Header;
use crate::serve::connections::connection_context;
use crate::serve::pending_requests::PendingRequest;
use crate::{Broker, Chunk, Origin, Storage};
use protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, PartitionData,
};
use protocol::{ErrorCode, Records};
use smallvec::SmallVec;

/// From this version on, clients know KAFKA_STORAGE_ERROR. Older ones would not retry.
const STORAGE_ERROR_SINCE: i16 = 6;

/// The chunks of records that are sent, for each slot.
pub(super) type SelectedRecords<C> = SmallVec<Vec<C>, 8>;

/// Responds with the results that the partitions have returned.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, request: &PendingRequest<S::Chunk>, fetch: &DelayedFetch) {
    let (origin, header) = (request.origin, &request.header);
    let missing = FetchResult::failed(ErrorCode::UnknownServerError);
    let converted: Vec<FetchResult<S::Chunk>>;
    let mut results: SmallVec<&FetchResult<S::Chunk>, 8> =
        request.slots.iter().map(|slot| fetch_result(slot).unwrap_or(&missing)).collect();

    // Other connections may have used up the quota while this fetch was delayed.
    let quota_bytes = match fetch.is_replica {
        true => usize::MAX,
        false => broker.connections.fetch_bytes_max(&broker.image, broker.now, origin.conn),
    };
    let mut records = select_records(fetch, &results, quota_bytes);

    if fetch.version < FETCH_BATCHES_SINCE {
        converted = match legacy::down_convert_all(broker, fetch, &results, &records) {
            Conversion::Done(converted) => converted,
            Conversion::Retry(retry) => return legacy::retry(broker, request, *retry),
        };
        records = converted.iter().map(|result| result.chunks.clone()).collect();
        results = converted.iter().collect();
    } else {
        recompress_for_consumers(broker.partitions.store_mut(), &broker.settings, &results, &mut records);
    }

    // The session may have been evicted, or used by a newer request, while this fetch was delayed.
    let (session_id, included) = match session::record_response(broker, fetch, &results, &records) {
        Ok(recorded) => recorded,
        Err(code) => return respond_with_error(broker, origin, header, code),
    };
    if let Some(queue) = broker.fetch_sessions.get_mut(session_id).and_then(|session| session.fair_queue.as_mut()) {
        observer::charge_fair_queue(queue, &fetch.fetch_partitions, &results, &records);
    }

    let is_empty = records.iter().all(Vec::is_empty);
    if let Some(conn) = broker.connections.by_id.get_mut(&origin.conn) {
        conn.session = (session_id != 0).then_some(session_id).or(conn.session);
        let has_timed_out = request.deadline_ms.is_none_or(|ms| ms <= broker.now.mono_ms);
        conn.follower_wait.timed_out_empty = has_timed_out && is_empty;
    }
    if fetch.accepts_references {
        zones::substitute_references(&results, &mut records);
    }
    update_metrics(broker, request, fetch, session_id, &results, &records);
    if !is_empty && broker.settings.rack.is_some() {
        zones::count_traffic(broker, request, fetch, &records);
    }

    let mut throttle_time_ms = 0;
    if !fetch.is_replica {
        let bytes = || records.iter().map(|chunks| size_bytes(chunks)).sum();
        throttle_time_ms = broker.connections.throttle_fetch(connection_context!(broker), origin.conn, bytes);
    }
    if fetch.mute_if_empty_ms > 0 && is_empty {
        broker.connections.mute(connection_context!(broker), origin.conn, fetch.mute_if_empty_ms.into());
    }

    let responses = topic_responses(request, fetch, included.as_deref(), &results, &records);
    let response = FetchResponse { throttle_time_ms, session_id, responses, ..FetchResponse::default() };
    broker.respond_with(origin, header, &records, |writer| response.encode(writer, header.version));
    broker.watch_idle_partitions(session_id, origin.conn, fetch);
}

/// Responds with a top-level error and no partitions.
pub(super) fn respond_with_error<S: Storage>(broker: &mut Broker<S>, origin: Origin, header: &Header, code: ErrorCode) {
    let response = FetchResponse { error_code: code.code(), ..FetchResponse::default() };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}

pub(super) fn size_bytes<C: Chunk>(chunks: &[C]) -> usize {
    chunks.iter().map(|chunk| chunk.len()).sum()
}

/// Chooses the records that are sent. The shards have read independently, so together they may have exceeded the limit.
fn select_records<C: Chunk>(
    fetch: &DelayedFetch,
    results: &[&FetchResult<C>],
    quota_bytes: usize,
) -> SelectedRecords<C> {
    let mut records = match fetch.sender {
        FetchSender::QuietObserver => observer::select_quiet(&fetch.fetch_partitions, results, fetch.bytes_max),
        _ => select_within(results, fetch.bytes_max.min(quota_bytes)),
    };
    if matches!(fetch.sender, FetchSender::Observer) {
        observer::trim_bulk(&fetch.fetch_partitions, results, fetch.bytes_max, &mut records);
    }

    // A consumer without any quota left does not even get the first batch.
    if quota_bytes == 0 {
        records.iter_mut().for_each(Vec::clear);
    }
    records
}

/// Selects the first partition that has records whatever their size (KIP-74), and each further one if it fits within
/// `bytes_max`.
fn select_within<C: Chunk>(results: &[&FetchResult<C>], bytes_max: usize) -> SelectedRecords<C> {
    let mut selected_bytes = 0;
    let select = |result: &&FetchResult<C>| {
        let bytes = result.size_bytes();
        if selected_bytes > 0 && selected_bytes + bytes > bytes_max {
            return Vec::new();
        }
        selected_bytes += bytes;
        result.chunks.clone()
    };
    results.iter().map(select).collect()
}

/// Counts the fetch and its bytes for each topic.
fn update_metrics<S: Storage>(
    broker: &mut Broker<S>,
    request: &PendingRequest<S::Chunk>,
    fetch: &DelayedFetch,
    session_id: i32,
    results: &[&FetchResult<S::Chunk>],
    records: &[Vec<S::Chunk>],
) {
    // The session counts a consumer's fetch for all topics that have idle partitions, without visiting them.
    let session = broker.fetch_sessions.get_mut(session_id);
    let mut idle = session.map(|session| &mut session.idle).filter(|idle| !fetch.is_replica && !idle.is_empty());
    idle.iter_mut().for_each(|idle| idle.count_fetch());

    let mut slots = 0..0;
    for topic in &request.topics {
        slots = slots.end..slots.end + topic.partitions.len();
        let Some(counts) = broker.counters.topic_mut(&broker.image, topic.id, &topic.name) else { continue };
        let bytes: u64 = records[slots.clone()].iter().map(|chunks| size_bytes(chunks) as u64).sum();
        if fetch.is_replica {
            counts.replicated_bytes += bytes;
            continue;
        }

        let id = || broker.image.topic(&topic.name).map_or(topic.id, |known| known.id);
        counts.fetches += u64::from(idle.as_ref().is_none_or(|idle| !idle.has_topic(id())));
        counts.failed_fetches += u64::from(results[slots.clone()].iter().any(|result| result.code != ErrorCode::None));
        counts.fetched_bytes += bytes;
    }
}

/// The topics of the response. An incremental fetch has only the slots that are `included`.
fn topic_responses<'a, C: Chunk>(
    request: &'a PendingRequest<C>,
    fetch: &DelayedFetch,
    included: Option<&[bool]>,
    results: &[&FetchResult<C>],
    records: &[Vec<C>],
) -> Vec<FetchableTopicResponse<'a>> {
    let (mut responses, mut slot) = (Vec::with_capacity(1), 0);
    for topic in &request.topics {
        let slots = slot..slot + topic.partitions.len();
        let count = included.map_or(slots.len(), |included| included[slots].iter().filter(|it| **it).count());
        let mut partitions = Vec::with_capacity(count);
        for &index in &topic.partitions {
            if included.is_none_or(|included| included[slot]) {
                partitions.push(partition_data(fetch, index, slot, results[slot], &records[slot]));
            }
            slot += 1;
        }
        if !partitions.is_empty() {
            responses.push(FetchableTopicResponse { topic: (&*topic.name).into(), topic_id: topic.id, partitions });
        }
    }
    responses
}

fn partition_data<C: Chunk>(
    fetch: &DelayedFetch,
    partition_index: i32,
    slot: usize,
    result: &FetchResult<C>,
    chunks: &[C],
) -> PartitionData<'static> {
    let bytes = size_bytes(chunks);
    let code = match result.code {
        ErrorCode::KafkaStorageError if fetch.version < STORAGE_ERROR_SINCE => ErrorCode::NotLeaderOrFollower,
        code => code,
    };
    let offsets = result.offsets.encode();
    let diverging_epoch = result.diverging_epoch.map(|(epoch, end_offset)| EpochEndOffset { epoch, end_offset });
    let aborted = result.aborted.iter().filter(|_| bytes > 0).map(|transaction| AbortedTransaction {
        producer_id: transaction.producer_id,
        first_offset: transaction.first,
    });

    PartitionData {
        partition_index,
        error_code: code.code(),
        high_watermark: offsets.high_watermark,
        last_stable_offset: offsets.last_stable_offset,
        log_start_offset: result.log_start,
        diverging_epoch: diverging_epoch.unwrap_or_default(),
        aborted_transactions: (fetch.read_committed || code != ErrorCode::None).then(|| aborted.collect()),
        preferred_read_replica: result.hint.encode().unwrap_or(-1),
        // The encoder leaves a gap for the records, and `Broker::respond_with` fills it with the chunks of this slot.
        records: Records::External { tag: slot as u32, len: bytes as u32 },
        ..PartitionData::default()
    }
}
