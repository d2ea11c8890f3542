//! Streams groups (KIP-1071): topology, members and tasks. They commit offsets like consumer groups.

use super::plan::PartitionKey;
use super::read::{self, Group, Kind, Member};
use crate::{Client, Error};
use protocol::btree::CollectBTree;
use protocol::messages::StreamsGroupDescribeRequest;
use protocol::messages::streams_group_describe::{self as wire, DescribedGroup};
use std::collections::BTreeSet;

/// A member chooses its topology, and partitions are the product of its topics and tasks.
const PARTITIONS_MAX: usize = 100_000;

/// A streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroup {
    /// What all types of group have. A member's partitions are those that its active tasks read.
    pub group: Group,
    /// In the order of the group's members.
    pub members: Vec<StreamsMember>,
    /// None until a member has sent a topology.
    pub topology_epoch: Option<i32>,
    /// The application's source topics.
    pub input_topics: BTreeSet<String>,
    /// Repartition and changelog topics, except for source topics that serve as a changelog.
    pub internal_topics: BTreeSet<String>,
}

/// What only a member of a streams group has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsMember {
    /// Identifies the application instance.
    pub process: String,
    /// Whether it uses the classic protocol.
    pub is_classic: bool,
    /// The tasks that it owns.
    pub assigned: Tasks,
    /// Its target assignment.
    pub target: Tasks,
}

/// Tasks by role, each as a subtopology id with partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the roles are Kafka's")]
pub struct Tasks {
    pub active: Vec<(String, Vec<i32>)>,
    pub standby: Vec<(String, Vec<i32>)>,
    pub warmup: Vec<(String, Vec<i32>)>,
}

/// Describes a streams group.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if it does not exist or has another type.
pub fn describe(client: &mut Client, id: &str) -> Result<StreamsGroup, Error> {
    let request = StreamsGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
    let what = || format!("group `{id}`");
    client.retrying(|client| {
        let coordinator = read::coordinator(client, id)?;
        let response = client.broker(coordinator.id, &request)?;
        let group = response.read().groups.pop().ok_or_else(|| Error::omitted(what()))?;
        Error::check(group.error_code, group.error_message.as_deref(), what)?;

        let parts = subtopologies(&group);
        let input_topics = parts.iter().flat_map(|it| &it.source_topics).map(ToString::to_string).collect_set();
        let internal =
            parts.iter().flat_map(|it| it.repartition_source_topics.iter().chain(&it.state_changelog_topics));
        let internal = internal.map(|it| it.name.to_string()).filter(|name| !input_topics.contains(name));
        Ok(StreamsGroup {
            group: Group {
                id: id.to_owned(),
                kind: Kind::Streams,
                coordinator,
                state: group.group_state.to_string(),
                assignor: String::new(),
                epochs: Some((group.group_epoch, group.assignment_epoch)),
                members: members(&group),
            },
            members: group.members.iter().map(streams_member).collect(),
            topology_epoch: group.topology.as_ref().map(|it| it.epoch),
            internal_topics: internal.collect_set(),
            input_topics,
        })
    })
}

/// The members in a response, with the partitions that their active tasks read.
pub(super) fn members(group: &DescribedGroup<'_>) -> Vec<Member> {
    let member = |member: &wire::Member<'_>| Member {
        id: member.member_id.to_string(),
        instance: member.instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: partitions(subtopologies(group), &member.assignment.active_tasks),
        target: partitions(subtopologies(group), &member.target_assignment.active_tasks),
        epoch: Some(member.member_epoch),
        is_upgraded: Some(!member.is_classic),
    };
    group.members.iter().map(member).collect()
}

fn subtopologies<'g, 'a>(group: &'g DescribedGroup<'a>) -> &'g [wire::Subtopology<'a>] {
    group.topology.as_ref().and_then(|it| it.subtopologies.as_deref()).unwrap_or_default()
}

fn partitions(subtopologies: &[wire::Subtopology<'_>], tasks: &[wire::TaskIds<'_>]) -> Vec<PartitionKey> {
    let mut places = Vec::new();
    for tasks in tasks {
        let Some(part) = subtopologies.iter().find(|it| it.subtopology_id == tasks.subtopology_id) else { continue };
        for topic in part.source_topics.iter().chain(part.repartition_source_topics.iter().map(|it| &it.name)) {
            let room = PARTITIONS_MAX - places.len();
            places.extend(tasks.partitions.iter().take(room).map(|index| (topic.to_string(), *index)));
        }
    }
    places
}

fn streams_member(member: &wire::Member<'_>) -> StreamsMember {
    let ids = |all: &[wire::TaskIds<'_>]| {
        all.iter().map(|it| (it.subtopology_id.to_string(), it.partitions.clone())).collect()
    };
    let tasks = |it: &wire::Assignment<'_>| Tasks {
        active: ids(&it.active_tasks),
        standby: ids(&it.standby_tasks),
        warmup: ids(&it.warmup_tasks),
    };
    StreamsMember {
        process: member.process_id.to_string(),
        is_classic: member.is_classic,
        assigned: tasks(&member.assignment),
        target: tasks(&member.target_assignment),
    }
}
