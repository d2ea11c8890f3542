//! OffsetFetch, key 9, versions 1 to 10; 0, which read ZooKeeper, is answered like 1, but for a partition without an offset: that is
//! UNKNOWN_TOPIC_OR_PARTITION with offset -1, as it was.
//!
//! Behaviour: durable offsets only; -1 where a group has none, also for groups that do not exist. Without topics (null, from
//! version 2 on) all offsets of the group. From version 8 on several groups at once, each with its own error, which may live on
//! several shards.
//!
//! KIPs: 320 (leader epoch), 447 (require_stable: UNSTABLE_OFFSET_COMMIT while a transaction has one), 709 (several groups),
//! 848 (member epoch, of groups of the new protocol), 516 (topic ids from version 10 on). Deviations: a group or partition that
//! is named twice is answered once, for its first entry.

use super::dedup::distinct_by;
use crate::access::Access;
use crate::group::ask::{GroupQuery, GroupResult, OffsetsQuery, OffsetsResult, OffsetsTopic};
use crate::group::offsets::{Committed, TopicPartition};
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
/// From this version on a partition without an offset is no error.
const NONE_SINCE: i16 = 1;
/// First version with an error for the whole answer.
const TOP_ERROR_SINCE: i16 = 2;

/// Looks up the offsets of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(OffsetFetchRequest::decode)?;
    let version = request.header.version;
    let asks: Vec<_> = if version >= GROUPS_SINCE {
        let groups = distinct_by(&body.groups, |&group| &group.group_id);
        groups.map(|group| ask_group(broker, request.origin, group, version, body.require_stable)).collect()
    } else {
        let topics = body.topics.as_ref().map(|topics| {
            let topic = topics.iter().map(|t| OffsetsTopic {
                name: Arc::from(&*t.name),
                id: [0; 16],
                partitions: t.partition_indexes.clone(),
            });
            without_repeats(topic.collect())
        });
        vec![OffsetsQuery {
            origin: request.origin,
            group: (&*body.group_id).into(),
            reader: None,
            topics,
            require_stable: body.require_stable,
        }]
    };
    broker.query_groups(request, asks.into_iter().map(GroupQuery::Fetch).collect());
    Ok(())
}

fn ask_group<S: Storage>(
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
        without_repeats(topic.collect())
    });
    let reader = group.member_id.as_deref().map(|member| (member.into(), group.member_epoch));
    OffsetsQuery { origin, group: (&*group.group_id).into(), reader, topics, require_stable }
}

/// Each offset may carry kilobytes of metadata.
fn without_repeats(mut topics: Vec<OffsetsTopic>) -> Vec<OffsetsTopic> {
    let mut seen: HashMap<_, HashSet<i32>> = HashMap::new();
    for topic in &mut topics {
        let seen = seen.entry((Arc::clone(&topic.name), topic.id)).or_default();
        topic.partitions.retain(|index| seen.insert(*index));
    }
    topics
}

/// Answers once every group was looked up.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, gather: &PendingGroupRequest, tells: &[GroupResult]) {
    let version = gather.header.version;
    let fetched = tells.iter().filter_map(|tell| match tell {
        GroupResult::Fetched(fetched) => Some(fetched),
        _ => None,
    });
    let access = broker.access_of(&gather.client, gather.header.key);
    let response = if version >= GROUPS_SINCE {
        let groups = fetched.map(|tell| encode_group(broker, access, tell, version)).collect();
        OffsetFetchResponse { groups, ..OffsetFetchResponse::default() }
    } else {
        fetched.map(|tell| encode_single(access, tell, version)).next().unwrap_or_default()
    };
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
}

fn encode_group<'a, S: Storage>(
    broker: &Broker<S>,
    access: Access<'_>,
    tell: &'a OffsetsResult,
    version: i16,
) -> OffsetFetchResponseGroup<'a> {
    let mut response = OffsetFetchResponseGroup {
        group_id: tell.group.as_str().into(),
        error_code: tell.error.code(),
        ..OffsetFetchResponseGroup::default()
    };
    if tell.error != ErrorCode::None {
        return response;
    }
    for (topic, found, is_denied) in visible(access, tell) {
        let is_named = topic.id == [0; 16];
        let known = broker.image.topic(&topic.name).filter(|_| is_named).map(|t| t.id.0);
        let id = known.unwrap_or(topic.id);
        // Offsets of a topic that is gone, or never was, cannot be named by id.
        if version >= TOPIC_IDS_SINCE && is_named && known.is_none() {
            continue;
        }
        let missing = version >= TOPIC_IDS_SINCE && topic.name.is_empty();
        let error = if missing { ErrorCode::UnknownTopicId } else { ErrorCode::None };
        let partitions = topic.partitions.iter().zip(found);
        let partitions =
            partitions.map(|(index, it)| encode_partition(tell, topic, is_denied, *index, it.as_ref(), error));
        response.topics.push(OffsetFetchResponseTopics {
            name: (&*topic.name).into(),
            topic_id: Uuid(id),
            partitions: partitions.collect(),
        });
    }
    response
}

/// Versions 0 to 7. The first two have no error but those of partitions.
fn encode_single<'a>(access: Access<'_>, tell: &'a OffsetsResult, version: i16) -> OffsetFetchResponse<'a> {
    if tell.error != ErrorCode::None && version >= TOP_ERROR_SINCE {
        return OffsetFetchResponse { error_code: tell.error.code(), ..OffsetFetchResponse::default() };
    }
    let missing = match tell.error {
        ErrorCode::None => ErrorCode::UnknownTopicOrPartition,
        error => error,
    };
    let topics = visible(access, tell).map(|(topic, found, is_denied)| {
        let partitions = topic.partitions.iter().zip(found).map(|(index, committed)| {
            let error = if version < NONE_SINCE && committed.is_none() { missing } else { tell.error };
            let it = encode_partition(tell, topic, is_denied, *index, committed.as_ref(), error);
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

/// The topics of an answer, and whether each is denied. Those that were not named are left out then.
fn visible<'a>(
    access: Access<'_>,
    tell: &'a OffsetsResult,
) -> impl Iterator<Item = (&'a OffsetsTopic, &'a [Option<Committed>], bool)> {
    let access = if tell.is_of_all { access.quietly() } else { access };
    let is_denied =
        move |name: &str| tell.error == ErrorCode::None && !name.is_empty() && access.topic_name(name).is_err();
    let all = tell.topics.iter().map(move |(topic, found)| (topic, &found[..], is_denied(&topic.name)));
    let mut topics: Vec<_> = all.filter(|(.., is_denied)| !(*is_denied && tell.is_of_all)).collect();

    // As in Kafka, unauthorized topics and unknown topic ids follow the others.
    topics.sort_by_key(|(topic, _, is_denied)| *is_denied || topic.name.is_empty());
    topics.into_iter()
}

/// What is said of one partition: `committed` and `error`, unless its topic is denied or a transaction may be about to replace it.
fn encode_partition<'a>(
    tell: &OffsetsResult,
    topic: &OffsetsTopic,
    is_denied: bool,
    partition: i32,
    committed: Option<&'a Committed>,
    error: ErrorCode,
) -> OffsetFetchResponsePartitions<'a> {
    let is_unstable = !tell.unstable.is_empty()
        && tell.unstable.contains(&TopicPartition { topic: Arc::clone(&topic.name), partition });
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
