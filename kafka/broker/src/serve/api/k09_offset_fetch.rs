//! OffsetFetch, key 9, versions 1 to 10. Version 0, which read ZooKeeper, is served like version 1, except that a
//! partition without an offset is UNKNOWN_TOPIC_OR_PARTITION, as it was in Kafka.
//!
//! Behaviour: returns durable offsets only, and -1 if the group has none or does not exist. A null topic list (from
//! version 2 on) means all of the group's offsets. From version 8 on a request has several groups, each with its own
//! error, which may be on different shards.
//!
//! KIPs: 320 (leader epoch), 447 (require_stable: UNSTABLE_OFFSET_COMMIT while a transaction has a pending offset), 709
//! (several groups), 848 (member epoch), 516 (topic ids from version 10 on).
//!
//! Deviations: a group or partition that is named twice is listed once, for its first entry.

use super::dedup::distinct_by;
use crate::access::Access;
use crate::group::offsets::{Committed, TopicPartition};
use crate::group::query::{GroupQuery, GroupResult, OffsetsQuery, OffsetsResult, OffsetsTopic};
use crate::io::Origin;
use crate::request::{Disconnect, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::{ErrorCode, Uuid};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// First version with several groups.
const GROUPS_SINCE: i16 = 8;
/// First version that names topics by id.
const TOPIC_IDS_SINCE: i16 = 10;
/// First version in which a partition without an offset is not an error.
const MISSING_OFFSET_OK_SINCE: i16 = 1;
/// First version with a top-level error code.
const TOP_LEVEL_ERROR_SINCE: i16 = 2;

/// Looks up the offsets of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(OffsetFetchRequest::decode)?;
    let version = request.header.version;
    if broker.awaits_restore(request) {
        let response = loading_response(&body, version);
        broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        return Ok(());
    }

    let queries: Vec<_> = if version >= GROUPS_SINCE {
        let groups = distinct_by(&body.groups, |&group| &group.group_id);
        groups.map(|group| group_query(broker, request.origin, group, version, body.require_stable)).collect()
    } else {
        let topics = body.topics.as_ref().map(|topics| {
            let topic = topics.iter().map(|t| OffsetsTopic {
                name: Arc::from(&*t.name),
                id: [0; 16],
                partitions: t.partition_indexes.clone(),
            });
            dedup_partitions(topic.collect())
        });
        vec![OffsetsQuery {
            origin: request.origin,
            group: (&*body.group_id).into(),
            reader: None,
            topics,
            require_stable: body.require_stable,
        }]
    };

    broker.query_groups(request, queries.into_iter().map(GroupQuery::Fetch).collect());
    Ok(())
}

/// A COORDINATOR_LOAD_IN_PROGRESS response, which makes the client retry. Depending on its version, the request has
/// either groups or topics.
fn loading_response<'a>(body: &OffsetFetchRequest<'a>, version: i16) -> OffsetFetchResponse<'a> {
    let error_code = ErrorCode::CoordinatorLoadInProgress.code();
    let groups = body.groups.iter().map(|group| OffsetFetchResponseGroup {
        group_id: group.group_id.clone(),
        error_code,
        ..OffsetFetchResponseGroup::default()
    });
    let topics = body.topics.iter().flatten().map(|topic| {
        let partitions = topic.partition_indexes.iter().map(|&partition_index| OffsetFetchResponsePartition {
            partition_index,
            committed_offset: -1,
            error_code,
            ..OffsetFetchResponsePartition::default()
        });
        OffsetFetchResponseTopic { name: topic.name.clone(), partitions: partitions.collect() }
    });
    let error_code = if (TOP_LEVEL_ERROR_SINCE..GROUPS_SINCE).contains(&version) { error_code } else { 0 };
    OffsetFetchResponse { error_code, groups: groups.collect(), topics: topics.collect(), ..Default::default() }
}

fn group_query<S: Storage>(
    broker: &Broker<S>,
    origin: Origin,
    group: &OffsetFetchRequestGroup<'_>,
    version: i16,
    require_stable: bool,
) -> OffsetsQuery {
    let name = |name: &str, id: Uuid| match version >= TOPIC_IDS_SINCE {
        true => broker.image.topic_by_id(id).map_or_else(|| Arc::from(""), |topic| topic.name.clone()),
        false => Arc::from(name),
    };

    let topics = group.topics.as_ref().map(|topics| {
        let topic = topics.iter().map(|t| OffsetsTopic {
            name: name(&t.name, t.topic_id),
            id: t.topic_id.0,
            partitions: t.partition_indexes.clone(),
        });
        dedup_partitions(topic.collect())
    });

    let reader = group.member_id.as_deref().map(|member| (member.into(), group.member_epoch));
    OffsetsQuery { origin, group: (&*group.group_id).into(), reader, topics, require_stable }
}

/// Removes repeated partitions, because each offset may carry kilobytes of metadata.
fn dedup_partitions(mut topics: Vec<OffsetsTopic>) -> Vec<OffsetsTopic> {
    let mut seen: HashMap<_, HashSet<i32>> = HashMap::new();
    for topic in &mut topics {
        let seen = seen.entry((Arc::clone(&topic.name), topic.id)).or_default();
        topic.partitions.retain(|index| seen.insert(*index));
    }
    topics
}

/// Responds once every group has been looked up.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, results: &[GroupResult]) {
    let version = pending.header.version;
    let fetched = results.iter().filter_map(|result| match result {
        GroupResult::Fetched(fetched) => Some(fetched),
        _ => None,
    });
    let access = broker.access_of(&pending.client, pending.header.key);
    let response = if version >= GROUPS_SINCE {
        let groups = fetched.map(|result| encode_group(broker, access, result, version)).collect();
        OffsetFetchResponse { groups, ..OffsetFetchResponse::default() }
    } else {
        fetched.map(|result| encode_single(access, result, version)).next().unwrap_or_default()
    };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode_group<'a, S: Storage>(
    broker: &Broker<S>,
    access: Access<'_>,
    result: &'a OffsetsResult,
    version: i16,
) -> OffsetFetchResponseGroup<'a> {
    let mut response = OffsetFetchResponseGroup {
        group_id: result.group.as_str().into(),
        error_code: result.error.code(),
        ..OffsetFetchResponseGroup::default()
    };

    if result.error != ErrorCode::None {
        return response;
    }
    for (topic, found, is_denied) in visible(access, result) {
        let is_named = topic.id == [0; 16];
        let known = broker.image.topic(&topic.name).filter(|_| is_named).map(|t| t.id.0);
        let id = known.unwrap_or(topic.id);
        // A topic that does not exist has no id to list its offsets under.
        if version >= TOPIC_IDS_SINCE && is_named && known.is_none() {
            continue;
        }
        let missing = version >= TOPIC_IDS_SINCE && topic.name.is_empty();
        let error = if missing { ErrorCode::UnknownTopicId } else { ErrorCode::None };
        let partitions = topic.partitions.iter().zip(found);
        let partitions =
            partitions.map(|(index, it)| encode_partition(result, topic, is_denied, *index, it.as_ref(), error));
        response.topics.push(OffsetFetchResponseTopics {
            name: (&*topic.name).into(),
            topic_id: Uuid(id),
            partitions: partitions.collect(),
        });
    }
    response
}

/// The response of versions 0 to 7. Versions 0 and 1 have errors only per partition.
fn encode_single<'a>(access: Access<'_>, result: &'a OffsetsResult, version: i16) -> OffsetFetchResponse<'a> {
    if result.error != ErrorCode::None && version >= TOP_LEVEL_ERROR_SINCE {
        return OffsetFetchResponse { error_code: result.error.code(), ..OffsetFetchResponse::default() };
    }
    let missing = match result.error {
        ErrorCode::None => ErrorCode::UnknownTopicOrPartition,
        error => error,
    };

    let topics = visible(access, result).map(|(topic, found, is_denied)| {
        let partitions = topic.partitions.iter().zip(found).map(|(index, committed)| {
            let error = if version < MISSING_OFFSET_OK_SINCE && committed.is_none() { missing } else { result.error };
            let it = encode_partition(result, topic, is_denied, *index, committed.as_ref(), error);
            OffsetFetchResponsePartition {
                partition_index: it.partition_index,
                committed_offset: it.committed_offset,
                committed_leader_epoch: it.committed_leader_epoch,
                metadata: it.metadata,
                error_code: it.error_code,
            }
        });
        OffsetFetchResponseTopic { name: (&*topic.name).into(), partitions: partitions.collect() }
    });
    OffsetFetchResponse { topics: topics.collect(), ..OffsetFetchResponse::default() }
}

/// The topics of a result, and whether each is unauthorized. Unauthorized topics are left out if the request was for
/// all topics.
fn visible<'a>(
    access: Access<'_>,
    result: &'a OffsetsResult,
) -> impl Iterator<Item = (&'a OffsetsTopic, &'a [Option<Committed>], bool)> {
    let access = if result.is_for_all_topics { access.unaudited() } else { access };
    let is_denied =
        move |name: &str| result.error == ErrorCode::None && !name.is_empty() && access.topic_name(name).is_err();
    let all = result.topics.iter().map(move |(topic, found)| (topic, &found[..], is_denied(&topic.name)));
    let mut topics: Vec<_> = all.filter(|(.., is_denied)| !(*is_denied && result.is_for_all_topics)).collect();

    // As in Kafka, unauthorized topics and unknown topic ids follow the others.
    topics.sort_by_key(|(topic, _, is_denied)| *is_denied || topic.name.is_empty());
    topics.into_iter()
}

/// One partition's entry: `committed` and `error`, unless its topic is unauthorized or a transaction has a pending
/// offset for it.
fn encode_partition<'a>(
    result: &OffsetsResult,
    topic: &OffsetsTopic,
    is_denied: bool,
    partition: i32,
    committed: Option<&'a Committed>,
    error: ErrorCode,
) -> OffsetFetchResponsePartitions<'a> {
    let is_unstable = !result.unstable.is_empty()
        && result.unstable.contains(&TopicPartition { topic: Arc::clone(&topic.name), partition });
    let (committed, error) = match (is_denied, is_unstable) {
        (true, _) => (None, ErrorCode::TopicAuthorizationFailed),
        (false, true) => (None, ErrorCode::UnstableOffsetCommit),
        (false, false) => (committed, error),
    };

    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: committed.map_or(-1, |it| it.offset),
        committed_leader_epoch: committed.map_or(-1, |it| it.leader_epoch),
        metadata: Some(committed.map_or("", |it| &*it.metadata).into()),
        error_code: error.code(),
    }
}
