//! Validates a StreamsGroupHeartbeat request by itself, before the group is looked at.

use super::member::{Endpoint, Metadata, StreamsMember, TaskOffsets};
use super::status::summarize;
use super::tasks::{self, Task, Tasks};
use super::topology::{Topology, entry_count};
use crate::controller::names;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::limits::{
    CLIENT_TAGS_BYTES_MAX, RECORD_TEXT_BYTES_MAX, STREAMS_TASKS_MAX, SUBTOPOLOGIES_MAX, SUBTOPOLOGY_ID_BYTES_MAX,
    TOPOLOGY_ENTRIES_MAX,
};
use crate::group::modern::{
    GroupError, JOIN_EPOCH, STATIC_LEAVE_EPOCH, check_id_lengths, check_not_blank, reported_or_previous,
};
use crate::metadata::INTERNAL_TOPICS;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::streams_group_heartbeat_v1::{self as wire, StreamsGroupHeartbeatRequest};
use protocol::messages::streams_group_records as record;
use std::sync::Arc;

/// Who sent a heartbeat.
#[derive(Debug)]
pub(crate) struct Sender {
    /// The API version of the request.
    pub(crate) version: i16,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
}

/// A valid heartbeat. A null field of the body means "unchanged".
#[derive(Debug)]
pub(crate) struct StreamsHeartbeat<'a> {
    pub(super) sender: Sender,
    /// The request, without its topology.
    pub(super) body: StreamsGroupHeartbeatRequest<'a>,
    pub(crate) group: GroupId,
    pub(super) member: MemberId,
    pub(super) instance: Option<InstanceId>,
    /// Present exactly when the member joins.
    pub(crate) topology: Option<Arc<Topology>>,
    pub(super) owned: Option<Tasks>,
}

impl<'a> StreamsHeartbeat<'a> {
    pub(crate) fn parse(sender: Sender, mut body: StreamsGroupHeartbeatRequest<'a>) -> Result<Self, GroupError> {
        check_strings(&sender, &body)?;
        check_fields(&body)?;
        check_task_counts(&body)?;

        let owned = match (&body.active_tasks, &body.standby_tasks, &body.warmup_tasks) {
            (Some(active), Some(standby), Some(warmup)) => {
                Some(tasks::from_lists([&active[..], standby, warmup], |it| (&it.subtopology_id, &it.partitions)))
            }
            (None, None, None) => None,
            _ => return Err(GroupError::invalid("If one task-type is non-null, all must be non-null.")),
        };
        Ok(StreamsHeartbeat {
            group: GroupId::from(&*body.group_id),
            member: MemberId::from(&*body.member_id),
            instance: body.instance_id.as_deref().map(InstanceId::from),
            topology: body.topology.take().map(parse_topology).transpose()?.map(Arc::new),
            owned,
            sender,
            body,
        })
    }

    /// The member with what this heartbeat reports about it.
    pub(super) fn applied_to(&self, before: &StreamsMember) -> StreamsMember {
        let (body, known) = (&self.body, &before.metadata);
        let endpoint = body.user_endpoint.as_ref().map(|it| Endpoint { host: Arc::from(&*it.host), port: it.port });
        let tags =
            body.client_tags.as_ref().map(|tags| tags.iter().map(|it| (it.key.to_string(), it.value.to_string())));
        let metadata = Metadata {
            instance: self.instance.clone().or_else(|| known.instance.clone()),
            rack: reported_or_previous(body.rack_id.as_deref(), &known.rack),
            client_id: self.sender.client_id.clone(),
            client_host: self.sender.client_host.clone(),
            rebalance_timeout_ms: if body.rebalance_timeout_ms == -1 {
                known.rebalance_timeout_ms
            } else {
                body.rebalance_timeout_ms
            },
            topology_epoch: self.topology.as_ref().map_or(known.topology_epoch, |it| it.epoch),
            process: body.process_id.as_deref().map_or_else(|| known.process.clone(), Arc::from),
            // A static member may restart without its endpoint.
            endpoint: endpoint.or_else(|| known.endpoint.clone().filter(|_| body.member_epoch != JOIN_EPOCH)),
            tags: tags.map_or_else(|| known.tags.clone(), |tags| Arc::new(tags.collect_map())),
        };

        StreamsMember {
            metadata: Arc::new(metadata),
            current: before.current.clone(),
            offsets: body.task_offsets.as_deref().map_or_else(|| before.offsets.clone(), task_offsets),
            end_offsets: body.task_end_offsets.as_deref().map_or_else(|| before.end_offsets.clone(), task_offsets),
            ..StreamsMember::default()
        }
    }
}

fn task_offsets(list: &[wire::TaskOffset<'_>]) -> TaskOffsets {
    let task =
        |it: &wire::TaskOffset<'_>| Task { subtopology: Arc::from(&*it.subtopology_id), partition: it.partition };
    list.iter().map(|it| (task(it), it.offset)).collect_map().into_iter().collect()
}

fn invalid_topology(message: String) -> GroupError {
    GroupError::new(ErrorCode::StreamsInvalidTopology, message)
}

/// Refuses `count` of `what` above `max`.
pub(crate) fn check_limit(error: ErrorCode, what: &str, count: usize, max: usize) -> Result<(), GroupError> {
    if count <= max {
        return Ok(());
    }
    Err(GroupError::new(error, format!("The request has {count} {what}; at most {max} are allowed.")))
}

fn check_strings(sender: &Sender, body: &StreamsGroupHeartbeatRequest<'_>) -> Result<(), GroupError> {
    let ids = [
        ("MemberId", Some(&*body.member_id)),
        ("GroupId", Some(&*body.group_id)),
        ("InstanceId", body.instance_id.as_deref()),
        ("RackId", body.rack_id.as_deref()),
    ];
    check_not_blank(&ids)?;

    let others =
        [Some(&*sender.client_id), body.process_id.as_deref(), body.user_endpoint.as_ref().map(|it| &*it.host)];
    check_id_lengths(ids.into_iter().map(|(_, id)| id).chain(others).flatten())?;

    let tag_bytes = body.client_tags.iter().flatten().map(|tag| 1 + tag.key.len() + tag.value.len()).sum();
    check_limit(ErrorCode::InvalidRequest, "bytes of client tags", tag_bytes, CLIENT_TAGS_BYTES_MAX)
}

/// Which fields each member epoch requires and forbids.
fn check_fields(body: &StreamsGroupHeartbeatRequest<'_>) -> Result<(), GroupError> {
    let is_empty = |list: &Option<Vec<wire::TaskIds<'_>>>| list.as_ref().is_some_and(Vec::is_empty);
    let has_regex = body.topology.iter().flat_map(|it| &it.subtopologies).any(|it| !it.source_topic_regex.is_empty());
    Err(GroupError::invalid(match body.member_epoch {
        _ if has_regex => "Regular expressions for source topics are not supported yet.",
        JOIN_EPOCH if body.rebalance_timeout_ms == -1 => "RebalanceTimeoutMs must be provided in first request.",
        JOIN_EPOCH if !is_empty(&body.active_tasks) => "ActiveTasks must be empty when (re-)joining.",
        JOIN_EPOCH if !is_empty(&body.standby_tasks) => "StandbyTasks must be empty when (re-)joining.",
        JOIN_EPOCH if !is_empty(&body.warmup_tasks) => "WarmupTasks must be empty when (re-)joining.",
        JOIN_EPOCH if body.topology.is_none() => "Topology must be non-null when (re-)joining.",
        JOIN_EPOCH => return Ok(()),
        STATIC_LEAVE_EPOCH if body.instance_id.is_none() => "InstanceId can't be null.",
        epoch @ ..STATIC_LEAVE_EPOCH => {
            return Err(GroupError::invalid(format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to -2."
            )));
        }
        _ if body.topology.is_some() => "Topology can only be provided when (re-)joining.",
        _ => return Ok(()),
    }))
}

fn check_task_counts(body: &StreamsGroupHeartbeatRequest<'_>) -> Result<(), GroupError> {
    let check = |what, count, max| check_limit(ErrorCode::InvalidRequest, what, count, max);
    let owned = || [&body.active_tasks, &body.standby_tasks, &body.warmup_tasks].into_iter().flatten().flatten();
    let offsets = || [&body.task_offsets, &body.task_end_offsets].into_iter().flatten();
    check("tasks", owned().map(|it| it.partitions.len().max(1)).sum(), STREAMS_TASKS_MAX)?;
    offsets().try_for_each(|list| check("task offsets", list.len(), STREAMS_TASKS_MAX))?;

    let mut ids = owned().map(|it| &it.subtopology_id).chain(offsets().flatten().map(|it| &it.subtopology_id));
    ids.try_for_each(|id| check("bytes in a subtopology id", id.len(), SUBTOPOLOGY_ID_BYTES_MAX))
}

fn parse_topology(topology: wire::Topology<'_>) -> Result<Topology, GroupError> {
    let error = ErrorCode::StreamsInvalidTopology;
    check_limit(error, "subtopologies", topology.subtopologies.len(), SUBTOPOLOGIES_MAX)?;
    let subtopologies = topology.subtopologies.into_iter().map(to_record).collect();
    let value = record::StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies };
    check_limit(error, "topics, topic configs and copartition entries", entry_count(&value), TOPOLOGY_ENTRIES_MAX)?;
    value.subtopologies.iter().try_for_each(check_subtopology)?;

    let topology = Topology::new(&value);
    if topology.by_id.len() < topology.subtopologies.len() {
        return Err(invalid_topology("Subtopology ids must be unique.".to_owned()));
    }

    let internal: Vec<&str> =
        topology.topics.iter().map(|it| &**it).filter(|it| INTERNAL_TOPICS.contains(it)).collect();
    if !internal.is_empty() {
        let names = internal.join(",");
        return Err(invalid_topology(format!(
            "Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."
        )));
    }

    let mut malformed = topology.topics.iter().filter(|it| names::validate(it).is_err()).peekable();
    if malformed.peek().is_some() {
        let names = summarize(malformed.map(|name| format!("{name:.256}")), "more");
        return Err(invalid_topology(format!("Topic names {names} are not valid topic names.")));
    }
    Ok(topology)
}

fn check_subtopology(subtopology: &record::Subtopology<'_>) -> Result<(), GroupError> {
    let record::Subtopology {
        subtopology_id: id,
        source_topics: sources,
        repartition_source_topics: repartitions,
        state_changelog_topics: changelogs,
        ..
    } = subtopology;
    let error = ErrorCode::StreamsInvalidTopology;
    check_limit(error, "bytes in a subtopology id", id.len(), SUBTOPOLOGY_ID_BYTES_MAX)?;

    // Kafka could not load a record with a longer string.
    let internal = || changelogs.iter().chain(repartitions);
    let configs = internal().flat_map(|topic| &topic.topic_configs).flat_map(|config| [&config.key, &config.value]);
    let names = sources.iter().chain(&subtopology.repartition_sink_topics).chain(internal().map(|topic| &topic.name));
    names
        .chain(configs)
        .try_for_each(|text| check_limit(error, "bytes in a string", text.len(), RECORD_TEXT_BYTES_MAX))?;

    if let Some(record::TopicInfo { name, partitions, .. }) = changelogs.iter().find(|it| it.partitions != 0) {
        let message = format!(
            "Changelog topic {name:.256} must have an undefined partition count, but it is set to {partitions}."
        );
        return Err(invalid_topology(message));
    }
    if let Some(record::TopicInfo { name, partitions, .. }) = repartitions.iter().find(|it| it.partitions < 0) {
        return Err(invalid_topology(format!(
            "Repartition topic {name:.256} has the negative partition count {partitions}."
        )));
    }

    let fit = |indexes: &[i16], count| indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < count));
    let is_valid = |group: &record::CopartitionGroup| {
        fit(&group.source_topics, sources.len())
            && fit(&group.repartition_source_topics, repartitions.len())
            && group.source_topic_regex.is_empty()
    };
    if !subtopology.copartition_groups.iter().all(is_valid) {
        return Err(invalid_topology(format!(
            "A copartition group of subtopology {id} has a topic index out of range."
        )));
    }
    Ok(())
}

fn to_record<'a>(subtopology: wire::Subtopology<'a>) -> record::Subtopology<'a> {
    let topic = |it: wire::TopicInfo<'a>| record::TopicInfo {
        name: it.name,
        partitions: it.partitions,
        replication_factor: it.replication_factor,
        topic_configs: it
            .topic_configs
            .into_iter()
            .map(|it| record::TopicConfig { key: it.key, value: it.value })
            .collect(),
    };
    let group = |it: wire::CopartitionGroup| record::CopartitionGroup {
        source_topics: it.source_topics,
        source_topic_regex: it.source_topic_regex,
        repartition_source_topics: it.repartition_source_topics,
    };
    record::Subtopology {
        subtopology_id: subtopology.subtopology_id,
        source_topics: subtopology.source_topics,
        source_topic_regex: subtopology.source_topic_regex,
        state_changelog_topics: subtopology.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_sink_topics: subtopology.repartition_sink_topics,
        repartition_source_topics: subtopology.repartition_source_topics.into_iter().map(topic).collect(),
        copartition_groups: subtopology.copartition_groups.into_iter().map(group).collect(),
    }
}
