//! StreamsGroupDescribe, key 89, versions 0 and 1.
//!
//! Behaviour: each streams group with its epochs, topology and members. A missing group, or one of another type, is
//! GROUP_ID_NOT_FOUND. A topology with a topic that the client may not describe is TOPIC_AUTHORIZATION_FAILED.
//!
//! KIPs: 1071, 1331 (version 1; a topology description is never stored, as in Kafka without a plugin). Deviations:
//! members are sorted by id; a group that is named twice is described once.

use super::dedup::distinct;
use crate::access::Access;
use crate::group::describe::DescribeError;
use crate::group::ids::{GroupId, MemberId};
use crate::group::query::{GroupQuery, GroupResult};
use crate::group::streams::describe::DescribedStreamsGroup;
use crate::group::streams::layout::Layout;
use crate::group::streams::member::{StreamsMember, TaskOffsets};
use crate::group::streams::tasks::{self, Tasks};
use crate::group::streams::topology::{InternalTopic, Topology};
use crate::group::streams::{TYPE, sticky};
use crate::request::{Disconnect, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::streams_group_describe_v1::{
    self as wire, DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use security::acl::Resource;
use std::collections::BTreeMap;
use std::sync::Arc;

const DESCRIPTION_NOT_REQUESTED: i8 = 0;
const DESCRIPTION_NOT_STORED: i8 = 1;

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(StreamsGroupDescribeRequest::decode)?;
    if !broker.image.serves_streams_protocol() {
        let groups = body.group_ids.iter().map(|id| failed(id, ErrorCode::UnsupportedVersion, None));
        let response = StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
        broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        return Ok(());
    }

    let queries = Vec::from_iter(distinct(&body.group_ids).map(|group| GroupQuery::DescribeStreams {
        group: GroupId::from(&**group),
        operations: broker.access(request).operations(body.include_authorized_operations, Resource::Group, group),
        wants_description: body.include_topology_description,
    }));

    broker.query_groups(request, queries);
    Ok(())
}

pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, results: &[GroupResult]) {
    let access = broker.access_of(&pending.client, pending.header.key);
    let groups = results.iter().filter_map(|result| {
        let GroupResult::DescribedStreams { group: id, operations, wants_description, described } = result else {
            return None;
        };
        Some(match described {
            Err(DescribeError::Failed(error)) => failed(id.as_str(), *error, None),
            Err(absent) => failed(id.as_str(), ErrorCode::GroupIdNotFound, absent.message(id, TYPE)),
            Ok(group) if has_hidden_topic(access, group) => {
                let message = "The described group uses topics that the client is not authorized to describe.";
                failed(id.as_str(), ErrorCode::TopicAuthorizationFailed, Some(message.to_owned()))
            }
            Ok(group) => DescribedGroup {
                group_id: id.as_str().into(),
                group_state: group.state.into(),
                group_epoch: group.epoch,
                assignment_epoch: group.assignment_epoch,
                topology: group.topology.as_ref().map(|it| encode_topology(it, group.layout.as_deref())),
                members: group.members.iter().map(|(id, member)| encode_member(id, member)).collect(),
                authorized_operations: *operations,
                topology_description_status: if *wants_description {
                    DESCRIPTION_NOT_STORED
                } else {
                    DESCRIPTION_NOT_REQUESTED
                },
                assignor_name: Some(sticky::NAME.into()),
                ..Default::default()
            },
        })
    });

    let response = StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn has_hidden_topic(access: Access<'_>, group: &DescribedStreamsGroup) -> bool {
    group.topology.iter().flat_map(|it| &it.topics).any(|topic| access.topic_name(topic).is_err())
}

fn failed(id: &str, error: ErrorCode, message: Option<String>) -> DescribedGroup<'_> {
    DescribedGroup {
        group_id: id.into(),
        error_code: error.code(),
        error_message: message.map(Into::into),
        ..Default::default()
    }
}

fn encode_topology<'a>(topology: &'a Topology, layout: Option<&Layout>) -> wire::Topology<'a> {
    let internal = |(name, topic): (&'a Arc<str>, &'a InternalTopic)| wire::TopicInfo {
        name: (&**name).into(),
        partitions: layout.map_or(topic.partitions, |layout| layout.partitions[name]),
        replication_factor: topic.replication_factor,
        topic_configs: encode_pairs(&topic.configs),
    };

    let subtopologies =
        topology.by_id.values().map(|index| &topology.subtopologies[*index]).map(|it| wire::Subtopology {
            subtopology_id: (&*it.id).into(),
            source_topics: it.sources.iter().map(|name| (&**name).into()).collect(),
            repartition_sink_topics: it.repartition_sinks.iter().map(|name| (&**name).into()).collect(),
            state_changelog_topics: it.changelogs.iter().map(internal).collect(),
            repartition_source_topics: it.repartition_sources.iter().map(internal).collect(),
        });
    wire::Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn encode_member<'a>(id: &'a MemberId, member: &'a StreamsMember) -> wire::Member<'a> {
    let metadata = &member.metadata;
    wire::Member {
        member_id: id.as_str().into(),
        member_epoch: member.current.epoch,
        instance_id: metadata.instance.as_ref().map(|it| it.as_str().into()),
        rack_id: metadata.rack.as_deref().map(Into::into),
        client_id: (&*metadata.client_id).into(),
        client_host: (&*metadata.client_host).into(),
        topology_epoch: metadata.topology_epoch,
        process_id: (&*metadata.process).into(),
        user_endpoint: metadata.endpoint.as_ref().map(|it| wire::Endpoint { host: (&*it.host).into(), port: it.port }),
        client_tags: encode_pairs(&metadata.tags),
        task_offsets: encode_offsets(&member.offsets),
        task_end_offsets: encode_offsets(&member.end_offsets),
        assignment: encode_tasks(&member.current.assigned),
        target_assignment: encode_tasks(&member.target),
        is_classic: false,
    }
}

fn encode_pairs(pairs: &BTreeMap<String, String>) -> Vec<wire::KeyValue<'_>> {
    pairs.iter().map(|(key, value)| wire::KeyValue { key: key.into(), value: value.into() }).collect()
}

fn encode_offsets(offsets: &TaskOffsets) -> Vec<wire::TaskOffset<'_>> {
    let entries = offsets.iter().map(|(task, offset)| wire::TaskOffset {
        subtopology_id: (&*task.subtopology).into(),
        partition: task.partition,
        offset: *offset,
    });
    entries.collect()
}

fn encode_tasks(tasks: &Tasks) -> wire::Assignment<'_> {
    let [active_tasks, standby_tasks, warmup_tasks] =
        tasks::to_lists(tasks, |id, partitions| wire::TaskIds { subtopology_id: id.into(), partitions });
    wire::Assignment { active_tasks, standby_tasks, warmup_tasks }
}
