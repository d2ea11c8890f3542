//! DescribeShareGroupOffsets, key 90, versions 0 and 1.
//!
//! Behaviour: the start offset and lag of the requested partitions, or of all that the group has initialized. Both are
//! -1 for a partition that is unknown or has not been consumed. The lag is the high watermark, less the start offset
//! and the records after it that are acknowledged or archived. It is at most the size of the log, since the start
//! offset follows deleted records only at a fetch.
//!
//! ```text
//! group coordinators: partitions ─┬─► share coordinators: summaries ─┬─► response
//!                                 └─► leaders: both ends of the logs ┘
//! ```
//!
//! KIPs: 932, 1226 (lag, version 1). Deviations: an unavailable share coordinator is an error of the partition, where
//! Kafka reports start offset -1. An unavailable leader gives lag -1, where Kafka reports an error. A group that is
//! named twice is described once. Naming more than 100,000 partitions is INVALID_REQUEST.

use crate::cluster::links::{Call, Channel, Outcome};
use crate::group::query::{GroupQuery, GroupResult, OffsetsTopic};
use crate::io::{LeaderEpoch, Origin};
use crate::partition::list_offsets::{EARLIEST, LATEST};
use crate::partition::request::{ListOffsetsParams, PartitionRequest, ReplyTo, TimestampAndOffset};
use crate::region::sample::{list_ends, listed_offsets};
use crate::request::{Disconnect, Header, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::serve::pending_requests::InlineVec;
use crate::share_state::{Caller, Operation, ShareKey, ShareState, StateResult};
use crate::{Broker, PartitionKey, Storage};
use protocol::limits::CLASSIC_STRING_BYTES_MAX;
use protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestTopic as RequestTopic, DescribeShareGroupOffsetsResponseGroup as Group,
    DescribeShareGroupOffsetsResponsePartition as Partition, DescribeShareGroupOffsetsResponseTopic as Topic,
};
use protocol::messages::{DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ListOffsetsResponse};
use protocol::{ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

const LAG_SINCE: i16 = 1;
/// The limit on a request's partitions. Each takes 4 bytes in the request, but hundreds in memory until the response is
/// encoded.
const PARTITIONS_MAX: usize = 100_000;
/// How long another broker has to report its offsets.
const LIST_OFFSETS_TIMEOUT_MS: u64 = 5_000;

/// A request that waits for summaries and log offsets.
#[derive(Debug)]
pub(crate) struct PendingDescribeOffsets {
    origin: Origin,
    header: Header,
    /// The response without offsets, and the summaries so far.
    groups: Vec<(Group<'static>, HashMap<PartitionKey, StateResult>)>,
    /// The lookups in partitions that this broker leads, indexed by their result slot.
    local: Vec<Lookup>,
    offsets: HashMap<Lookup, i64>,
    /// The number of results that have not arrived.
    missing: usize,
}

/// A partition, and [`EARLIEST`] or [`LATEST`].
type Lookup = (PartitionKey, i64);

/// Identifies a ListOffsets request to another broker: the id of the waiting request, and the timestamp looked up.
#[derive(Debug)]
pub(crate) struct ListOffsetsCall(u64, i64);

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let mut groups = request.body(DescribeShareGroupOffsetsRequest::decode)?.groups;
    let mut seen = HashSet::new();
    groups.retain(|it| seen.insert(it.group_id.to_string()));

    let named: usize = groups.iter().flat_map(|it| it.topics.iter().flatten()).map(|it| it.partitions.len()).sum();
    if named > PARTITIONS_MAX {
        let message = format!("the request names {named} partitions; at most {PARTITIONS_MAX} are allowed");
        let refused = groups.into_iter().map(|it| Group {
            group_id: it.group_id,
            error_code: ErrorCode::InvalidRequest.code(),
            error_message: Some(message.as_str().into()),
            topics: Vec::new(),
        });
        let response = DescribeShareGroupOffsetsResponse { groups: refused.collect(), ..Default::default() };
        broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        return Ok(());
    }

    let topic =
        |it: RequestTopic<'_>| OffsetsTopic { name: (&*it.topic_name).into(), id: [0; 16], partitions: it.partitions };
    let queries = Vec::from_iter(groups.into_iter().map(|it| {
        let topics = it.topics.map(|topics| topics.into_iter().map(topic).collect());
        GroupQuery::SharePartitions { group: (&*it.group_id).into(), topics }
    }));

    broker.query_groups(request, queries);
    Ok(())
}

/// Once every group's partitions are known, requests their share state summaries and log offsets.
pub(crate) fn read_offsets<S: Storage>(
    broker: &mut Broker<S>,
    pending: &PendingGroupRequest,
    results: Vec<GroupResult>,
) {
    let id = broker.pending_requests.next_id();
    let (mut groups, mut lagging, mut missing) = (Vec::new(), BTreeSet::new(), 0);
    for (slot, result) in results.into_iter().enumerate() {
        let (group, partitions) = response_skeleton(broker, pending, result);
        let name: Arc<str> = Arc::from(&*group.group_id);
        for &partition in &partitions {
            let key = ShareKey { partition, group: Arc::clone(&name) };
            broker.persister.submit(broker.now, Caller::Offsets(id, slot), key, Operation::Summarize);
        }
        missing += partitions.len();
        lagging.extend(partitions.into_iter().filter(|_| pending.header.version >= LAG_SINCE));
        groups.push((group, HashMap::new()));
    }

    // The lag needs each partition's log start offset and high watermark, from its leader.
    let mut by_leader: BTreeMap<i32, Vec<(PartitionKey, LeaderEpoch)>> = BTreeMap::new();
    for key in lagging {
        let leader = broker.image.partition(key).map_or(-1, |it| it.leader);
        by_leader.entry(leader).or_default().push((key, LeaderEpoch::NONE));
    }

    let local = by_leader.remove(&broker.settings.node_id).unwrap_or_default();
    let local = Vec::from_iter(local.into_iter().flat_map(|(key, _)| [(key, EARLIEST), (key, LATEST)]));
    for (leader, partitions) in by_leader {
        let Some(to) = broker.image.broker_address(leader) else { continue };
        for timestamp in [EARLIEST, LATEST] {
            let mut request = list_ends(&partitions, &|id| broker.image.topic_name(id));
            request.topics.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.timestamp = timestamp);
            let (call, purpose) = (Call::of(request), ListOffsetsCall(id, timestamp).into());
            broker.cluster.links.call(
                &to,
                Channel::ShareLag,
                call,
                purpose,
                broker.now.mono_ms + LIST_OFFSETS_TIMEOUT_MS,
            );
            missing += 1;
        }
        broker.cluster.wake_ms = 0;
    }

    let lookups = InlineVec::from_iter((0..).zip(&local).map(|(slot, &(key, timestamp))| {
        let params = ListOffsetsParams { timestamp, current_epoch: -1, replica_id: -1, read_committed: false };
        (broker.image.owner(key.topic, key.index, broker.shard_count), slot, key, PartitionRequest::ListOffsets(params))
    }));

    // This call counts as a result too, so that a request without partitions completes.
    let (origin, header, missing) = (pending.origin, pending.header.clone(), missing + local.len() + 1);
    broker
        .share_offset_requests
        .insert(id, PendingDescribeOffsets { origin, header, groups, local, offsets: HashMap::new(), missing });
    broker.send_to_shards(id, lookups);
    resolve(broker, id, |_| {});
}

/// One group's response without offsets, and the partitions that may have some.
fn response_skeleton<S: Storage>(
    broker: &Broker<S>,
    pending: &PendingGroupRequest,
    result: GroupResult,
) -> (Group<'static>, BTreeSet<PartitionKey>) {
    let GroupResult::SharePartitions { group, is_for_all_topics, mut topics } = result else {
        unreachable!("{result:?}")
    };
    if broker.image.share_version() == 0 {
        topics = Err(ErrorCode::UnsupportedVersion);
    } else if group.as_str().len() > CLASSIC_STRING_BYTES_MAX {
        topics = Err(ErrorCode::InvalidGroupId);
    }

    let error_code = topics.as_ref().err().map_or(0, |error| error.code());
    let (mut group, mut keys) =
        (Group { group_id: group.to_string().into(), error_code, ..Group::default() }, BTreeSet::new());

    let access = broker.access_of(&pending.client, pending.header.key);
    for OffsetsTopic { name, partitions, .. } in topics.unwrap_or_default() {
        let topic = if is_for_all_topics { access.unaudited() } else { access }.topic_ref(&name);
        let summary = match topic {
            Err(_) if is_for_all_topics => continue,
            Err(error @ ErrorCode::TopicAuthorizationFailed) => Err(error),
            _ => Ok(ShareState::NONE),
        };

        let topic_id = topic.map_or(Uuid::ZERO, |topic| topic.id);
        let existing = partitions.iter().filter(|index| topic.is_ok_and(|topic| topic.partition(**index).is_some()));
        keys.extend(existing.map(|&index| PartitionKey { topic: topic_id, index }));
        let partitions = partitions.into_iter().map(|index| encode(index, &summary, [None; 2])).collect();
        group.topics.push(Topic { topic_name: name.to_string().into(), topic_id, partitions });
    }
    (group, keys)
}

pub(crate) fn handle_summary<S: Storage>(
    broker: &mut Broker<S>,
    id: u64,
    group: usize,
    key: PartitionKey,
    summary: StateResult,
) {
    resolve(broker, id, |it| _ = it.groups[group].1.insert(key, summary));
}

pub(crate) fn handle_local_offset<S: Storage>(
    broker: &mut Broker<S>,
    reply_to: ReplyTo,
    end: Result<TimestampAndOffset, ErrorCode>,
) {
    resolve(broker, reply_to.request_id, |it| {
        it.offsets.extend(end.map(|end| (it.local[reply_to.slot as usize], end.offset)))
    });
}

pub(crate) fn handle_remote_offsets<S: Storage>(
    broker: &mut Broker<S>,
    ListOffsetsCall(id, timestamp): ListOffsetsCall,
    outcome: &Outcome<S::Chunk>,
) {
    let response = outcome.read(ListOffsetsResponse::decode).unwrap_or_default();
    let ends = listed_offsets(&response, &|name| broker.image.topic(name).map(|topic| topic.id));
    resolve(broker, id, |it| it.offsets.extend(ends.into_iter().map(|(key, offset)| ((key, timestamp), offset))));
}

/// Stores one result, and responds after the last.
fn resolve<S: Storage>(broker: &mut Broker<S>, id: u64, store: impl FnOnce(&mut PendingDescribeOffsets)) {
    let Some(pending) = broker.share_offset_requests.get_mut(&id) else { unreachable!("a request outlives its parts") };
    store(pending);
    pending.missing -= 1;
    if pending.missing == 0
        && let Some(complete) = broker.share_offset_requests.remove(&id)
    {
        respond(broker, complete);
    }
}

fn respond<S: Storage>(
    broker: &mut Broker<S>,
    PendingDescribeOffsets { origin, header, groups, offsets, .. }: PendingDescribeOffsets,
) {
    let mut response = DescribeShareGroupOffsetsResponse::default();
    for (mut group, summaries) in groups {
        for topic in &mut group.topics {
            for partition in &mut topic.partitions {
                let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
                if let Some(summary) = summaries.get(&key) {
                    *partition =
                        encode(key.index, summary, [EARLIEST, LATEST].map(|at| offsets.get(&(key, at)).copied()));
                }
            }
        }
        response.groups.push(group);
    }
    broker.respond(origin, &header, |writer, version| response.encode(writer, version));
}

fn encode(partition_index: i32, summary: &StateResult, [log_start, end]: [Option<i64>; 2]) -> Partition<'static> {
    let unknown = Partition { partition_index, start_offset: -1, ..Partition::default() };
    match *summary {
        // As in Kafka, a fetch from a partition that never had a record gives the group no start offset.
        Ok(ref state) if state.has_started_empty() && end == Some(0) => unknown,
        Ok(ref state @ ShareState { start_offset, leader_epoch, delivery_complete_count, .. }) => {
            let complete = if state.has_started_empty() { 0 } else { delivery_complete_count };
            // The high watermark may have been read before the summary.
            let lag = |end: i64| {
                let incomplete = end.saturating_sub(start_offset).saturating_sub(complete.into());
                incomplete.min(end - log_start.unwrap_or(0)).max(0)
            };
            Partition {
                start_offset,
                leader_epoch: leader_epoch.max(0),
                lag: end.filter(|_| start_offset >= 0 && complete >= 0).map_or(-1, lag),
                ..unknown
            }
        }
        Err(error) => Partition { error_code: error.code(), error_message: Some(error.message().into()), ..unknown },
    }
}
