//! OffsetCommit, key 8, versions 2 to 10; 0 and 1 for clients before 0.9.
//!
//! Behaviour: offsets become visible, and are acknowledged, once their records are durable. Unknown topics and
//! partitions fail individually, and an error of the group applies to all remaining partitions. Generation -1 without a
//! member id commits to a group without members, as consumers with manual assignment and administrators do.
//!
//! Version 0, which Kafka wrote to ZooKeeper, is stored like the others and can be read by every version. The commit
//! timestamp of version 1 is ignored: the broker's retention applies.
//!
//! KIPs: 211 (retention_time_ms until version 4), 320 (leader epoch), 345 (static members), 848 (member epoch), 1251 (a
//! partition's owner may use any epoch since its assignment), 516 (topic ids from version 10 on).
//!
//! Deviations: values are written in record version 3; see `group::records`.

use crate::access::Access;
use crate::group::commit::{CommitPartition, CommitReply, CommitRequest, CommitTopic};
use crate::metadata::TopicImage;
use crate::metadata::region::RegionRole;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestTopic, OffsetCommitResponse, OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
};
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// First version that names topics by id.
const TOPIC_IDS_SINCE: i16 = 10;

/// Commits the offsets of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(OffsetCommitRequest::decode)?;
    broker.route_group(request, &body.group_id)?;
    let version = request.header.version;
    let mut commit = CommitRequest {
        version,
        group: (&*body.group_id).into(),
        member: (&*body.member_id).into(),
        instance: body.group_instance_id.as_deref().map(Into::into),
        generation: body.generation_id_or_member_epoch,
        retention_ms: (body.retention_time_ms >= 0).then_some(body.retention_time_ms),
        topics: body.topics.iter().map(|topic| commit_topic(broker.access(request), topic, version)).collect(),
        transaction: None,
    };

    // A region switchover compares group offsets, so they must not move. Clients retry this error.
    if broker.image.region_role() == RegionRole::Yielding {
        for partition in commit.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.refused.get_or_insert(ErrorCode::CoordinatorLoadInProgress);
        }
    }

    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.commit(broker.now, ticket, &commit);
    Ok(())
}

fn commit_topic(access: Access<'_>, requested: &OffsetCommitRequestTopic<'_>, version: i16) -> CommitTopic {
    let known =
        if version >= TOPIC_IDS_SINCE { access.topic_by_id(requested.topic_id) } else { access.topic(&requested.name) };

    let partitions = requested.partitions.iter().map(|partition| CommitPartition {
        index: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.as_deref().unwrap_or_default().into(),
        refused: partition_error(&known, partition.partition_index),
    });

    CommitTopic {
        name: known.as_ref().map_or_else(|_| Arc::from(&*requested.name), |topic| topic.name.clone()),
        id: requested.topic_id.0,
        partitions: partitions.collect(),
    }
}

/// The error for a partition of a topic that was looked up, if it has one.
pub(super) fn partition_error(topic: &Result<Arc<TopicImage>, ErrorCode>, index: i32) -> Option<ErrorCode> {
    match topic {
        Ok(topic) => topic.partition(index).is_none().then_some(ErrorCode::UnknownTopicOrPartition),
        Err(code) => Some(*code),
    }
}

/// Builds the response, once the records are durable or have failed.
pub(crate) fn response(reply: &CommitReply) -> OffsetCommitResponse<'_> {
    let topics = reply.topics.iter().map(|topic| OffsetCommitResponseTopic {
        name: (&*topic.name).into(),
        topic_id: Uuid(topic.id),
        partitions: topic
            .partitions
            .iter()
            .map(|(index, error)| OffsetCommitResponsePartition { partition_index: *index, error_code: error.code() })
            .collect(),
    });
    OffsetCommitResponse { topics: topics.collect(), ..OffsetCommitResponse::default() }
}
