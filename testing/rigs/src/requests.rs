//! One function for each request that the rigs send. Errors that a fault can cause are returned as values. Any other
//! error code is [`WireError::Refused`].

use crate::places::Place;
use crate::wire::{Connection, WireError};
use protocol::ErrorCode;
use protocol::client::InFlight;
use protocol::messages::{delete_topics, fetch, find_coordinator, init_producer_id, metadata, produce};

const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 11;
const TIMEOUT_MS: i32 = 20_000;

/// The special timestamps of ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edge {
    /// The log's first offset.
    Start,
    /// The high watermark.
    End,
}

/// One batch of a Produce request.
#[derive(Clone, Copy, Debug)]
pub struct ProduceEntry<'a> {
    /// Where it goes.
    pub place: &'a Place,
    /// The batch.
    pub batch: &'a [u8],
}

/// Sends a Produce request. There must be at most one batch per partition, in ascending order.
pub fn produce(to: &mut Connection, acks: i16, entries: &[ProduceEntry<'_>]) -> Result<InFlight, WireError> {
    let request = requests::produce_many(entries.iter().map(|it| (it.place.topic, it.place.partition, it.batch)));
    to.send(PRODUCE_VERSION, &produce::ProduceRequest { acks, timeout_ms: TIMEOUT_MS, ..request })
}

/// The result of producing one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Produced {
    /// The partition's topic.
    pub topic: String,
    /// Its index.
    pub partition: i32,
    /// Kafka's error code.
    pub code: i16,
    /// The first record's offset.
    pub offset: i64,
}

/// Receives the response to a Produce request, with one result per batch.
pub fn produced(from: &mut Connection, asked: InFlight) -> Result<Vec<Produced>, WireError> {
    let answer = from.receive::<produce::ProduceRequest<'_>>(asked)?;
    let mut all = Vec::new();
    for topic in &answer.read().responses {
        all.extend(topic.partition_responses.iter().map(|partition| Produced {
            topic: topic.name.to_string(),
            partition: partition.index,
            code: partition.error_code,
            offset: partition.base_offset,
        }));
    }
    Ok(all)
}

/// A producer id and epoch for an idempotent producer.
pub fn init_producer_id(on: &mut Connection) -> Result<(i64, i16), WireError> {
    let version = 4;
    let request = init_producer_id::InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let answer = on.ask(version, &request)?;
    let response = answer.read();
    expect_ok("InitProducerId", response.error_code)?;
    Ok((response.producer_id, response.producer_epoch))
}

/// Creates one topic, and returns the error code.
pub fn create_topic(
    on: &mut Connection,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<i16, WireError> {
    let version = 5;
    let mut request = requests::create_topic(name, partitions, 1, configs);
    request.timeout_ms = TIMEOUT_MS;
    let answer = on.ask(version, &request)?;
    let response = answer.read();
    Ok(response.topics.first().map_or(NO_ENTRY, |topic| topic.error_code))
}

/// Deletes one topic, and returns the error code.
pub fn delete_topic(on: &mut Connection, name: &str) -> Result<i16, WireError> {
    let version = 5;
    let request = delete_topics::DeleteTopicsRequest { timeout_ms: TIMEOUT_MS, ..requests::delete_topic(name) };
    let answer = on.ask(version, &request)?;
    let response = answer.read();
    Ok(response.responses.first().map_or(NO_ENTRY, |topic| topic.error_code))
}

/// The names of all topics.
pub fn topics(on: &mut Connection) -> Result<Vec<String>, WireError> {
    let version = 9;
    let request = metadata::MetadataRequest { topics: None, ..Default::default() };
    let answer = on.ask(version, &request)?;
    let response = answer.read();
    Ok(response.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect())
}

/// The log start offset or the high watermark.
pub fn edge(on: &mut Connection, place: &Place, edge: Edge) -> Result<i64, WireError> {
    let version = 5;
    let timestamp = if edge == Edge::Start { -2 } else { -1 };
    let answer = on.ask(version, &requests::list_offsets(place.topic, place.partition, timestamp))?;
    let response = answer.read();
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let (code, offset) = partition.map_or((NO_ENTRY, -1), |partition| (partition.error_code, partition.offset));
    expect_ok(&format!("ListOffsets of {place}"), code)?;
    Ok(offset)
}

/// One partition of a Fetch response.
#[derive(Clone, Copy, Debug)]
pub struct Fetched<'a> {
    /// Kafka's error code.
    pub code: i16,
    /// Complete batches, possibly followed by a partial one.
    pub records: &'a [u8],
}

/// Fetches each partition, in ascending order, from its offset. Calls `each` with the index in `wanted` and the result.
pub fn fetch(
    on: &mut Connection,
    wanted: &[(&Place, i64)],
    max_bytes: i32,
    max_wait_ms: i32,
    mut each: impl FnMut(usize, Fetched<'_>),
) -> Result<(), WireError> {
    let entries = wanted.iter().map(|&(place, offset)| (place.topic, place.partition, offset));
    let request =
        fetch::FetchRequest { max_wait_ms, min_bytes: 1, max_bytes, ..requests::fetch_many(entries, max_bytes) };
    let answer = on.ask(FETCH_VERSION, &request)?;
    let response = answer.read();
    for topic in &response.responses {
        for partition in &topic.partitions {
            let is_it = |(place, _): &(&Place, i64)| {
                place.topic == &*topic.topic && place.partition == partition.partition_index
            };
            let Some(at) = wanted.iter().position(is_it) else { continue };
            let records = partition.records.bytes().unwrap_or_default();
            each(at, Fetched { code: partition.error_code, records });
        }
    }
    expect_ok("Fetch", response.error_code)
}

/// Sends FindCoordinator, which creates `__consumer_offsets` if needed, and returns the error code.
pub fn find_coordinator(on: &mut Connection, group: &str) -> Result<i16, WireError> {
    let version = 2;
    let request = find_coordinator::FindCoordinatorRequest { key: group.into(), ..Default::default() };
    Ok(on.ask(version, &request)?.read().error_code)
}

/// Error code of committing one offset for a group without members.
pub fn commit(on: &mut Connection, group: &str, place: &Place, offset: i64) -> Result<i16, WireError> {
    let version = 7;
    let answer = on.ask(version, &requests::offset_commit(group, place.topic, place.partition, offset))?;
    let response = answer.read();
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(partition.map_or(NO_ENTRY, |partition| partition.error_code))
}

/// Error code and committed offset, -1 where nothing was committed.
pub fn committed(on: &mut Connection, group: &str, place: &Place) -> Result<(i16, i64), WireError> {
    let version = 7;
    let answer = on.ask(version, &requests::offset_fetch(group, place.topic, place.partition))?;
    let response = answer.read();
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let code = response.error_code;
    Ok(partition.map_or((if code == 0 { NO_ENTRY } else { code }, -1), |partition| {
        (partition.error_code, partition.committed_offset)
    }))
}

/// The error code used when a response omits the requested entry.
const NO_ENTRY: i16 = ErrorCode::UnknownServerError.code();

/// Turns any error code other than success into an error.
pub fn expect_ok(what: &str, code: i16) -> Result<(), WireError> {
    if code == 0 { Ok(()) } else { Err(WireError::Refused { what: what.to_owned(), code }) }
}
