//! One function for each request that the rigs send. Errors that a fault can cause are returned as values. Any other
//! error code is [`WireError::Rejected`].

use crate::partitions::Partition;
use crate::wire::{Connection, WireError};
use protocol::ErrorCode;
use protocol::client::InFlight;
use protocol::messages::{delete_topics, fetch, find_coordinator, init_producer_id, metadata, produce};

const PRODUCE_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 11;
const TIMEOUT_MS: i32 = 20_000;

/// The special timestamps of ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogBound {
    /// The log's first offset.
    Start,
    /// The high watermark.
    End,
}

/// One batch of a Produce request.
#[derive(Clone, Copy, Debug)]
pub struct ProduceEntry<'a> {
    /// Where it goes.
    pub partition: &'a Partition,
    /// The batch.
    pub batch: &'a [u8],
}

/// Sends a Produce request. There must be at most one batch per partition, in ascending order.
pub fn produce(to: &mut Connection, acks: i16, entries: &[ProduceEntry<'_>]) -> Result<InFlight, WireError> {
    let request = requests::produce_many(entries.iter().map(|it| (it.partition.topic, it.partition.index, it.batch)));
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
pub fn produced(from: &mut Connection, in_flight: InFlight) -> Result<Vec<Produced>, WireError> {
    let reply = from.receive::<produce::ProduceRequest<'_>>(in_flight)?;
    let mut all = Vec::new();
    for topic in &reply.read().responses {
        all.extend(topic.partition_responses.iter().map(|entry| Produced {
            topic: topic.name.to_string(),
            partition: entry.index,
            code: entry.error_code,
            offset: entry.base_offset,
        }));
    }
    Ok(all)
}

/// A producer id and epoch for an idempotent producer.
pub fn init_producer_id(on: &mut Connection) -> Result<(i64, i16), WireError> {
    let version = 4;
    let request = init_producer_id::InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let reply = on.call(version, &request)?;
    let response = reply.read();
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
    let reply = on.call(version, &request)?;
    let response = reply.read();
    Ok(response.topics.first().map_or(NO_ENTRY, |topic| topic.error_code))
}

/// Deletes one topic, and returns the error code.
pub fn delete_topic(on: &mut Connection, name: &str) -> Result<i16, WireError> {
    let version = 5;
    let request = delete_topics::DeleteTopicsRequest { timeout_ms: TIMEOUT_MS, ..requests::delete_topic(name) };
    let reply = on.call(version, &request)?;
    let response = reply.read();
    Ok(response.responses.first().map_or(NO_ENTRY, |topic| topic.error_code))
}

/// The names of all topics.
pub fn topics(on: &mut Connection) -> Result<Vec<String>, WireError> {
    let version = 9;
    let request = metadata::MetadataRequest { topics: None, ..Default::default() };
    let reply = on.call(version, &request)?;
    let response = reply.read();
    Ok(response.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())).collect())
}

/// The log start offset or the high watermark.
pub fn list_offset(on: &mut Connection, partition: &Partition, bound: LogBound) -> Result<i64, WireError> {
    let version = 5;
    let timestamp = if bound == LogBound::Start { -2 } else { -1 };
    let reply = on.call(version, &requests::list_offsets(partition.topic, partition.index, timestamp))?;
    let response = reply.read();
    let entry = response.topics.first().and_then(|topic| topic.partitions.first());
    let (code, offset) = entry.map_or((NO_ENTRY, -1), |entry| (entry.error_code, entry.offset));
    expect_ok(&format!("ListOffsets of {partition}"), code)?;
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
    wanted: &[(&Partition, i64)],
    max_bytes: i32,
    max_wait_ms: i32,
    mut each: impl FnMut(usize, Fetched<'_>),
) -> Result<(), WireError> {
    let entries = wanted.iter().map(|&(partition, offset)| (partition.topic, partition.index, offset));
    let request =
        fetch::FetchRequest { max_wait_ms, min_bytes: 1, max_bytes, ..requests::fetch_many(entries, max_bytes) };
    let reply = on.call(FETCH_VERSION, &request)?;
    let response = reply.read();
    for topic in &response.responses {
        for entry in &topic.partitions {
            let is_same = |(partition, _): &(&Partition, i64)| {
                partition.topic == &*topic.topic && partition.index == entry.partition_index
            };
            let Some(at) = wanted.iter().position(is_same) else { continue };
            let records = entry.records.bytes().unwrap_or_default();
            each(at, Fetched { code: entry.error_code, records });
        }
    }
    expect_ok("Fetch", response.error_code)
}

/// Sends FindCoordinator, which creates `__consumer_offsets` if needed, and returns the error code.
pub fn find_coordinator(on: &mut Connection, group: &str) -> Result<i16, WireError> {
    let version = 2;
    let request = find_coordinator::FindCoordinatorRequest { key: group.into(), ..Default::default() };
    Ok(on.call(version, &request)?.read().error_code)
}

/// Error code of committing one offset for a group without members.
pub fn commit(on: &mut Connection, group: &str, partition: &Partition, offset: i64) -> Result<i16, WireError> {
    let version = 7;
    let reply = on.call(version, &requests::offset_commit(group, partition.topic, partition.index, offset))?;
    let response = reply.read();
    let entry = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(entry.map_or(NO_ENTRY, |entry| entry.error_code))
}

/// Error code and committed offset, -1 where nothing was committed.
pub fn committed(on: &mut Connection, group: &str, partition: &Partition) -> Result<(i16, i64), WireError> {
    let version = 7;
    let reply = on.call(version, &requests::offset_fetch(group, partition.topic, partition.index))?;
    let response = reply.read();
    let entry = response.topics.first().and_then(|topic| topic.partitions.first());
    let code = response.error_code;
    Ok(entry.map_or((if code == 0 { NO_ENTRY } else { code }, -1), |entry| (entry.error_code, entry.committed_offset)))
}

/// The error code used when a response omits the requested entry.
const NO_ENTRY: i16 = ErrorCode::UnknownServerError.code();

/// Turns any error code other than success into an error.
pub fn expect_ok(what: &str, code: i16) -> Result<(), WireError> {
    if code == 0 { Ok(()) } else { Err(WireError::Rejected { what: what.to_owned(), code }) }
}
