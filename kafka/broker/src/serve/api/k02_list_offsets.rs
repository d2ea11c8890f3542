//! ListOffsets, key 2, versions 1 to 11; 0 for clients before 0.10.1.
//!
//! Behaviour: for each partition the offset of the first record at or past a timestamp, or one of Kafka's sentinels: -1 latest (the
//! high watermark, for readers of committed records the last stable offset), -2 earliest, -3 the record with the largest timestamp (from 7, KIP-734), -4 earliest on local disks (from
//! 8, KIP-405), -5 latest tiered (from 9, KIP-1005) and -6 earliest waiting for upload (from 11, KIP-1023), which without
//! tiering are unknown. Unknown is offset and timestamp -1 without an error. A sentinel that the version does not have is
//! UNSUPPORTED_VERSION, a partition that is asked twice INVALID_REQUEST. Timestamps are compared record by record, which
//! decompresses one batch. From version 4 on the client's leader epoch is checked and the record's is told (KIP-320).
//!
//! Version 0 answers a list: where segments begin that had begun by the timestamp, newest first, as many as asked; for -1 the high
//! watermark before them, for -2 the log's start.
//!
//! Deviations: a segment's age is its largest timestamp where Kafka 3.9 took its file's. `timeout_ms` changes nothing, since
//! nothing is remote. Followers (replica id 0 and above) get TOPIC_AUTHORIZATION_FAILED from a node that is alone.

use crate::partition::list_offsets;
use crate::partition::request::{ListOffsetsParams, PartitionRequest, PartitionResponse, TimestampAndOffset};
use crate::request::{Disconnect, Request};
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::{Broker, Storage};
use protocol::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use protocol::{ErrorCode, Uuid};
use std::collections::HashSet;
use std::sync::Arc;

/// From this version on a partition's answer is one offset, and no list.
const ONE_OFFSET_SINCE: i16 = 1;
/// From this version on answers have the leader epoch.
const EPOCHS_SINCE: i16 = 4;

/// Finds the offsets that one request asks for.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ListOffsetsRequest::decode)?;
    let named =
        body.topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (&*topic.name, it.partition_index)));
    let mut seen = HashSet::new();
    let twice: HashSet<(&str, i32)> = named.filter(|place| !seen.insert(*place)).collect();
    let mut parts = SplitRequest::new();
    for asked in &body.topics {
        parts.add_topic(Arc::from(&*asked.name), Uuid::ZERO);
        let access = broker.access(request);
        let is_node = body.replica_id >= 0 && access.as_node().quietly().cluster().is_ok();
        let topic = if is_node { access.as_node() } else { access }.topic_ref(&asked.name);
        for partition in &asked.partitions {
            let checked = if (body.replica_id >= 0 && !broker.settings.has_inter_broker_listener())
                || matches!(topic, Err(ErrorCode::TopicAuthorizationFailed))
            {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if twice.contains(&(&*asked.name, partition.partition_index)) {
                Err(ErrorCode::InvalidRequest)
            } else {
                check_timestamp(partition.timestamp, request.header.version)
            };
            let place = checked.and(topic).and_then(|topic| broker.locate(topic, partition.partition_index));
            match place {
                Err(code) => parts.add_result(partition.partition_index, PartitionResponse::ListOffsets(Err(code))),
                Ok((owner, key)) => parts.add_request(owner, key, ask(partition, &body, request.header.version)),
            }
        }
    }
    let deadline_ms = Some(broker.now.mono_ms + u64::from(broker.settings.request_timeout_ms.unsigned_abs()));
    broker.fan_out(request.origin, &request.header, deadline_ms, parts, RequestKind::ListOffsets);
    Ok(())
}

fn ask<C>(partition: &ListOffsetsPartition, body: &ListOffsetsRequest<'_>, version: i16) -> PartitionRequest<C> {
    let timestamp = partition.timestamp;
    if version < ONE_OFFSET_SINCE {
        return PartitionRequest::ListSegments {
            timestamp,
            count_max: partition.max_num_offsets.max(0).unsigned_abs() as usize,
        };
    }
    PartitionRequest::ListOffsets(ListOffsetsParams {
        timestamp,
        current_epoch: partition.current_leader_epoch,
        replica_id: body.replica_id,
        read_committed: body.isolation_level == 1,
    })
}

fn check_timestamp(timestamp: i64, version: i16) -> Result<(), ErrorCode> {
    let since = match timestamp {
        0.. | list_offsets::LATEST | list_offsets::EARLIEST => 0,
        list_offsets::MAX_TIMESTAMP | list_offsets::FROZEN_END => 7,
        list_offsets::EARLIEST_LOCAL => 8,
        list_offsets::LATEST_TIERED => 9,
        list_offsets::EARLIEST_PENDING_UPLOAD => 11,
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    if version >= since { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

/// Answers once every part is in.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, gather: &PendingRequest<S::Chunk>) {
    let topics = gather.results(|index, slot| encode(gather.header.version, index, slot));
    let topics = topics.map(|(name, partitions)| ListOffsetsTopicResponse { name: name.into(), partitions });
    let response = ListOffsetsResponse { topics: topics.collect(), ..ListOffsetsResponse::default() };
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
}

fn encode<C>(version: i16, partition_index: i32, slot: &Option<PartitionResponse<C>>) -> ListOffsetsPartitionResponse {
    if let Some(PartitionResponse::ListSegments(Ok(offsets))) = slot {
        let old_style_offsets = offsets.clone();
        return ListOffsetsPartitionResponse { partition_index, old_style_offsets, ..Default::default() };
    }
    let (code, listed) = match slot {
        Some(PartitionResponse::ListSegments(Err(code))) => (*code, TimestampAndOffset::NONE),
        Some(PartitionResponse::ListOffsets(Ok(listed))) => (ErrorCode::None, *listed),
        Some(PartitionResponse::ListOffsets(Err(ErrorCode::OffsetNotAvailable))) if version < 5 => {
            (ErrorCode::LeaderNotAvailable, TimestampAndOffset::NONE)
        }
        Some(PartitionResponse::ListOffsets(Err(code))) => (*code, TimestampAndOffset::NONE),
        _ => (ErrorCode::RequestTimedOut, TimestampAndOffset::NONE),
    };
    let TimestampAndOffset { timestamp, offset, epoch } = listed;
    let leader_epoch = if version >= EPOCHS_SINCE { epoch } else { -1 };
    let error_code = code.code();
    ListOffsetsPartitionResponse { partition_index, error_code, timestamp, offset, leader_epoch, ..Default::default() }
}
