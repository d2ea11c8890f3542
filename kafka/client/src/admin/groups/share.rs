//! Share groups (KIP-932): their members and start offsets.

use super::plan::PartitionKey;
use super::read::{self, Committed, Group, Kind, Member};
use crate::admin::topics::change::PerTopic;
use crate::{Client, CoordinatorKind, Error};
use protocol::btree::CollectBTree;
use protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic;
use protocol::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponseGroup,
};
use protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest, share_group_describe,
};
use std::collections::BTreeMap;

/// A group's progress in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartOffset {
    /// Every record before this offset is acknowledged or archived.
    pub offset: i64,
    /// The epoch of the leader that last wrote the state.
    pub leader_epoch: Option<i32>,
    /// Records from `offset` on that are neither acknowledged nor archived. Kafka reports it since 4.2.
    pub lag: Option<i64>,
}

impl From<StartOffset> for Committed {
    fn from(StartOffset { offset, leader_epoch, .. }: StartOffset) -> Self {
        Committed { offset, leader_epoch, metadata: String::new() }
    }
}

/// The partitions of a group. One has no start offset until its first acknowledgement.
pub type Offsets = BTreeMap<PartitionKey, Result<Option<StartOffset>, Error>>;

/// A share group with its members.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` if it does not exist or has another type.
pub fn describe(client: &mut Client, id: &str) -> Result<Group, Error> {
    let request = ShareGroupDescribeRequest { group_ids: vec![id.into()], ..Default::default() };
    let what = || format!("group `{id}`");
    client.retrying(|client| {
        let coordinator = read::coordinator(client, id)?;
        let response = client.broker(coordinator.id, &request)?;
        let group = response.read().groups.pop().ok_or_else(|| Error::omitted(what()))?;
        Error::check(group.error_code, group.error_message.as_deref(), what)?;

        Ok(Group {
            id: id.to_owned(),
            kind: Kind::Share,
            coordinator,
            state: group.group_state.to_string(),
            assignor: group.assignor_name.to_string(),
            epochs: Some((group.group_epoch, group.assignment_epoch)),
            members: members(&group),
        })
    })
}

/// The members in a response.
pub(super) fn members(group: &share_group_describe::DescribedGroup<'_>) -> Vec<Member> {
    let member = |member: &share_group_describe::Member<'_>| {
        let topics = member.assignment.topic_partitions.iter();
        let assigned = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_name.to_string(), *index)));
        Member {
            id: member.member_id.to_string(),
            client: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assigned: assigned.collect(),
            epoch: Some(member.member_epoch),
            ..Member::default()
        }
    };
    group.members.iter().map(member).collect()
}

/// The start offsets and lag of a group.
pub fn offsets(client: &mut Client, id: &str) -> Result<Offsets, Error> {
    client.request_coordinator(CoordinatorKind::Group, id, &offsets_request(&[id]), |response| {
        offsets_in(response.groups.last().ok_or_else(|| Error::omitted(format!("group `{id}`")))?)
    })
}

/// The offsets of groups that have the same coordinator, by group id, without retries.
pub fn offsets_on(
    client: &mut Client,
    broker: i32,
    ids: &[&str],
) -> Result<BTreeMap<String, Result<Offsets, Error>>, Error> {
    let response = client.broker(broker, &offsets_request(ids))?;
    Ok(response.read().groups.iter().map(|group| (group.group_id.to_string(), offsets_in(group))).collect_map())
}

fn offsets_request<'a>(ids: &[&'a str]) -> DescribeShareGroupOffsetsRequest<'a> {
    let groups = ids.iter().map(|id| DescribeShareGroupOffsetsRequestGroup { group_id: (*id).into(), topics: None });
    DescribeShareGroupOffsetsRequest { groups: groups.collect() }
}

fn offsets_in(group: &DescribeShareGroupOffsetsResponseGroup<'_>) -> Result<Offsets, Error> {
    let id = &group.group_id;
    Error::check(group.error_code, group.error_message.as_deref(), || format!("offsets of group `{id}`"))?;

    let rows = group.topics.iter().flat_map(|topic| topic.partitions.iter().map(|row| (&topic.topic_name, row)));
    let offsets = rows.map(|(topic, row)| {
        let start = (row.start_offset >= 0).then_some(StartOffset {
            offset: row.start_offset,
            leader_epoch: (row.leader_epoch >= 0).then_some(row.leader_epoch),
            lag: (row.lag >= 0).then_some(row.lag),
        });
        let what = || format!("offset of group `{id}` for {topic}-{}", row.partition_index);
        let checked = Error::check(row.error_code, row.error_message.as_deref(), what);
        ((topic.to_string(), row.partition_index), checked.map(|()| start))
    });
    Ok(offsets.collect_map())
}

/// Sets start offsets of a group without members, and creates the group if necessary. Discards the partitions' delivery
/// state.
pub fn alter_offsets(client: &mut Client, id: &str, offsets: &[(PartitionKey, i64)]) -> Result<(), Error> {
    let mut offsets = offsets.to_vec();
    crate::sort::ascending(&mut offsets);
    let partition = |((_, index), offset): &(PartitionKey, i64)| AlterShareGroupOffsetsRequestPartition {
        partition_index: *index,
        start_offset: *offset,
    };
    let topics = offsets.chunk_by(|(a, _), (b, _)| a.0 == b.0).map(|rows| AlterShareGroupOffsetsRequestTopic {
        topic_name: rows[0].0.0.as_str().into(),
        partitions: rows.iter().map(partition).collect(),
    });
    let request = AlterShareGroupOffsetsRequest { group_id: id.into(), topics: topics.collect() };

    client.request_coordinator(CoordinatorKind::Group, id, &request, |response| {
        Error::check(response.error_code, response.error_message.as_deref(), || format!("group `{id}`"))?;

        for topic in &response.responses {
            for row in &topic.partitions {
                let what = || format!("group `{id}`, {}-{}", topic.topic_name, row.partition_index);
                Error::check(row.error_code, row.error_message.as_deref(), what)?;
            }
        }
        Ok(())
    })
}

/// Deletes the state of whole topics from a group without members.
pub fn delete_offsets(client: &mut Client, id: &str, topics: &[String]) -> Result<Vec<PerTopic>, Error> {
    let rows = topics.iter().map(|name| DeleteShareGroupOffsetsRequestTopic { topic_name: name.into() });
    let request = DeleteShareGroupOffsetsRequest { group_id: id.into(), topics: rows.collect() };

    client.request_coordinator(CoordinatorKind::Group, id, &request, |response| {
        Error::check(response.error_code, response.error_message.as_deref(), || format!("group `{id}`"))?;

        let result = |name: &str| {
            let what = || format!("topic `{name}`");
            let row =
                response.responses.iter().find(|it| it.topic_name == name).ok_or_else(|| Error::omitted(what()))?;
            Error::check(row.error_code, row.error_message.as_deref(), what)
        };
        Ok(topics.iter().map(|name| (name.clone(), result(name))).collect())
    })
}
