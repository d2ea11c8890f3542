//! Lists and describes groups, their members and their committed offsets.

use super::plan::PartitionKey;
use crate::{Broker, Client, CoordinatorKind, Error, Topics};
use protocol::messages::offset_fetch::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics};
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest, ListGroupsRequest,
    ListGroupsResponse, OffsetFetchRequest, consumer_group_describe, describe_groups,
};
use protocol::{ApiKey, ErrorCode, Reader};
use std::collections::{BTreeMap, BTreeSet};

/// The type of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The classic protocol, in which the group leader assigns the partitions.
    Classic,
    /// The consumer protocol, in which the coordinator assigns the partitions (KIP-848).
    Consumer,
    /// Members share partitions, and acknowledge each record (KIP-932).
    Share,
    /// The broker assigns the tasks of a Kafka Streams application (KIP-1071).
    Streams,
}

/// One group in a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Listed {
    pub id: String,
    /// `Classic`, `Consumer`, `Share` or `Streams`. It is `Unknown` if the broker does not report the type.
    pub kind: String,
    pub state: String,
    /// The protocol type, such as `consumer` or `connect`; empty for a group that only commits offsets.
    pub protocol: String,
}

impl Listed {
    /// Its type; none if it does not consume topics.
    pub fn consumes_as(&self) -> Option<Kind> {
        match (self.kind.as_str(), self.protocol.as_str()) {
            ("Classic" | "Unknown", "" | "consumer") => Some(Kind::Classic),
            ("Consumer", _) => Some(Kind::Consumer),
            ("Share", _) => Some(Kind::Share),
            ("Streams", _) => Some(Kind::Streams),
            _ => None,
        }
    }
}

/// A group and its members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Group {
    pub id: String,
    pub kind: Kind,
    pub coordinator: Broker,
    pub state: String,
    /// The strategy that assigns partitions; empty while there is none.
    pub assignor: String,
    /// The epochs of group and assignment; none for a classic group.
    pub epochs: Option<(i32, i32)>,
    pub members: Vec<Member>,
}

impl Group {
    /// Whether it has members, which prevents an offset reset.
    pub fn is_active(&self) -> bool {
        !matches!(self.state.as_str(), "Empty" | "Dead")
    }
}

/// One member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Member {
    pub id: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    pub assigned: Vec<PartitionKey>,
    /// The target assignment. Only consumer-protocol and streams groups report one.
    pub target: Vec<PartitionKey>,
    pub epoch: Option<i32>,
    /// Whether it uses the new protocol, or `None` if the broker does not report that.
    pub is_upgraded: Option<bool>,
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Committed {
    pub offset: i64,
    pub leader_epoch: Option<i32>,
    pub metadata: String,
}

impl Committed {
    /// From the fields of an OffsetFetch response; `None` if nothing is committed.
    fn new(offset: i64, epoch: i32, metadata: Option<&str>) -> Option<Committed> {
        let (leader_epoch, metadata) = ((epoch >= 0).then_some(epoch), metadata.unwrap_or_default().to_owned());
        (offset >= 0).then_some(Committed { offset, leader_epoch, metadata })
    }
}

/// The consumer groups of all brokers, in broker order. `states` and `types` filter them, unless empty.
pub fn list(client: &mut Client, states: &[String], types: &[String]) -> Result<Vec<Listed>, Error> {
    let mut groups = list_all(client, states, types)?;
    groups.retain(|group| matches!(group.consumes_as(), Some(Kind::Classic | Kind::Consumer)));
    Ok(groups)
}

/// Like [`list`], for groups of every type and protocol.
pub fn list_all(client: &mut Client, states: &[String], types: &[String]) -> Result<Vec<Listed>, Error> {
    // A retry starts over, because a failed broker's groups may move to brokers that were already queried.
    client.retrying(|client| list_once(client, states, types))
}

fn list_once(client: &mut Client, states: &[String], types: &[String]) -> Result<Vec<Listed>, Error> {
    let cluster = client.metadata(Topics::None)?;
    let mut groups: Vec<Listed> = Vec::new();
    for broker in &cluster.brokers {
        groups.extend(list_on(client, broker.id, states, types)?);
    }
    // A group whose coordinator moves during the listing may be reported by both brokers.
    let mut seen = BTreeSet::new();
    groups.retain(|group| seen.insert(group.id.clone()));
    Ok(groups)
}

/// The groups that one broker coordinates, without retries.
pub fn list_on(client: &mut Client, broker: i32, states: &[String], types: &[String]) -> Result<Vec<Listed>, Error> {
    let text = |all: &[String]| all.iter().map(|one| one.clone().into()).collect();
    let reply = client.broker(broker, &ListGroupsRequest { states_filter: text(states), types_filter: text(types) })?;
    let response = reply.read();
    Error::check(response.error_code, None, || format!("groups of broker {broker}"))?;
    Ok(listed_in(&response))
}

pub(super) fn listed_in(response: &ListGroupsResponse<'_>) -> Vec<Listed> {
    let groups = response.groups.iter().map(|group| Listed {
        id: group.group_id.to_string(),
        kind: if group.group_type.is_empty() { "Unknown".to_owned() } else { title(&group.group_type) },
        state: group.group_state.to_string(),
        protocol: group.protocol_type.to_string(),
    });
    groups.collect()
}

fn title(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

/// A consumer group with its members.
///
/// # Errors
/// `GROUP_ID_NOT_FOUND` for one that does not exist.
pub fn describe(client: &mut Client, id: &str) -> Result<Group, Error> {
    client.retrying(|client| {
        let broker = coordinator(client, id)?;
        let not_found_message = match describe_consumer(client, id, &broker)? {
            ConsumerDescription::Found(group) => return Ok(group),
            ConsumerDescription::NotConsumerGroup(not_found_message) => not_found_message,
        };
        // If both requests report a missing group, Kafka's tools print the first message.
        describe_classic(client, id, &broker).map_err(|error| match error {
            Error::Refused { what, code: code @ ErrorCode::GroupIdNotFound, message } => {
                Error::Refused { what, code, message: not_found_message.or(message) }
            }
            error => error,
        })
    })
}

/// The broker that coordinates a group.
pub fn coordinator(client: &mut Client, id: &str) -> Result<Broker, Error> {
    let broker_id = client.coordinator(CoordinatorKind::Group, id)?;
    let known = client.metadata(Topics::None)?.brokers;
    let found = known.into_iter().find(|broker| broker.id == broker_id);
    // The coordinator may have been fenced between the two requests.
    found.ok_or_else(|| Error::refused(ErrorCode::CoordinatorNotAvailable, format!("group `{id}`")))
}

/// The result of ConsumerGroupDescribe.
enum ConsumerDescription {
    Found(Group),
    /// The group is classic or missing, or the broker lacks the consumer protocol. Holds the broker's message, if any.
    NotConsumerGroup(Option<String>),
}

fn describe_consumer(client: &mut Client, id: &str, broker: &Broker) -> Result<ConsumerDescription, Error> {
    if !client.bootstrap_connection()?.supported_versions().has(ApiKey::ConsumerGroupDescribe) {
        return Ok(ConsumerDescription::NotConsumerGroup(None));
    }
    let request = ConsumerGroupDescribeRequest { group_ids: vec![id.into()], include_authorized_operations: false };
    let reply = match client.broker(broker.id, &request) {
        Err(Error::NotServed { .. }) => return Ok(ConsumerDescription::NotConsumerGroup(None)),
        reply => reply?,
    };
    let response = reply.read();
    let Some(group) = response.groups.into_iter().next() else {
        return Ok(ConsumerDescription::NotConsumerGroup(None));
    };
    // Offsets may be committed under the name "", which groups of the new protocol cannot have.
    let is_other =
        [ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion, ErrorCode::InvalidGroupId].map(ErrorCode::code);
    if is_other.contains(&group.error_code) {
        let not_found_message = group.error_message.filter(|_| group.error_code == ErrorCode::GroupIdNotFound.code());
        return Ok(ConsumerDescription::NotConsumerGroup(not_found_message.map(|text| text.to_string())));
    }
    Error::check(group.error_code, group.error_message.as_deref(), || format!("group `{id}`"))?;
    Ok(ConsumerDescription::Found(Group {
        id: id.to_owned(),
        kind: Kind::Consumer,
        coordinator: broker.clone(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        members: group.members.iter().map(consumer_member).collect(),
    }))
}

/// A member in a ConsumerGroupDescribe response.
pub(super) fn consumer_member(member: &consumer_group_describe::Member<'_>) -> Member {
    let places = |assignment: &consumer_group_describe::Assignment<'_>| -> Vec<PartitionKey> {
        let rows = assignment.topic_partitions.iter();
        rows.flat_map(|row| row.partitions.iter().map(|partition| (row.topic_name.to_string(), *partition))).collect()
    };
    Member {
        id: member.member_id.to_string(),
        instance: member.instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: places(&member.assignment),
        target: places(&member.target_assignment),
        epoch: Some(member.member_epoch),
        is_upgraded: (member.member_type >= 0).then_some(member.member_type == 1),
    }
}

fn describe_classic(client: &mut Client, id: &str, broker: &Broker) -> Result<Group, Error> {
    let request = DescribeGroupsRequest { groups: vec![id.into()], include_authorized_operations: false };
    let reply = client.broker(broker.id, &request)?;
    let what = || format!("group `{id}`");
    let not_found = ErrorCode::GroupIdNotFound.code();
    let response = reply.read();
    let Some(group) = response.groups.into_iter().next() else {
        return Err(Error::refused(ErrorCode::GroupIdNotFound, what()));
    };
    Error::check(group.error_code, group.error_message.as_deref(), what)?;
    // Before version 6 a group that does not exist was described as a dead one.
    if group.group_state == "Dead" && group.members.is_empty() {
        Error::check(not_found, Some(&format!("Group {id} not found.")), what)?;
    }
    if !matches!(group.protocol_type.as_ref(), "" | "consumer") {
        let message = format!("it is not a consumer group ({})", group.protocol_type);
        Error::check(ErrorCode::InconsistentGroupProtocol.code(), Some(&message), what)?;
    }
    Ok(Group {
        id: id.to_owned(),
        kind: Kind::Classic,
        coordinator: broker.clone(),
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        epochs: None,
        members: group.members.iter().map(classic_member).collect(),
    })
}

/// A member in a DescribeGroups response.
pub(super) fn classic_member(member: &describe_groups::DescribedGroupMember<'_>) -> Member {
    Member {
        id: member.member_id.to_string(),
        instance: member.group_instance_id.as_ref().map(ToString::to_string),
        client: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assigned: assigned(&member.member_assignment),
        ..Member::default()
    }
}

/// Decodes the partitions of a classic member's assignment. A client with a custom protocol may send other bytes, which
/// yield no partitions.
pub fn assigned(bytes: &[u8]) -> Vec<PartitionKey> {
    /// A member chooses the bytes, and each partition costs a copy of its topic's name.
    const PARTITIONS_MAX: usize = 100_000;
    const NAME_BYTES_MAX: usize = 249;
    let mut reader = Reader::new(bytes);
    let Ok(version) = reader.i16() else { return Vec::new() };
    let version = version.clamp(0, ConsumerProtocolAssignment::VERSIONS.max);
    let Ok(assignment) = ConsumerProtocolAssignment::decode(&mut reader, version) else { return Vec::new() };
    let rows = assignment.assigned_partitions.iter().filter(|row| row.topic.len() <= NAME_BYTES_MAX);
    let places = rows.flat_map(|row| row.partitions.iter().map(|partition| (row.topic.to_string(), *partition)));
    places.take(PARTITIONS_MAX).collect()
}

/// Every committed offset of a group.
pub fn committed(client: &mut Client, id: &str) -> Result<BTreeMap<PartitionKey, Committed>, Error> {
    fetch_committed_offsets(client, id, None)
}

/// The committed offsets of a group. With `stable`, it fetches only those partitions, and retries while a transactional
/// commit is pending for one of them (KIP-447).
pub(crate) fn fetch_committed_offsets(
    client: &mut Client,
    id: &str,
    stable: Option<&[PartitionKey]>,
) -> Result<BTreeMap<PartitionKey, Committed>, Error> {
    client.retrying(|client| {
        let broker = client.coordinator(CoordinatorKind::Group, id)?;
        committed_at(client, broker, id, stable)
    })
}

fn committed_at(
    client: &mut Client,
    broker: i32,
    id: &str,
    stable: Option<&[PartitionKey]>,
) -> Result<BTreeMap<PartitionKey, Committed>, Error> {
    let version = client.bootstrap_connection()?.version_for::<OffsetFetchRequest<'_>>()?;
    let require_stable = stable.is_some() && version >= 7;
    let named = stable.map(|places| {
        let topics = places.chunk_by(|a, b| a.0 == b.0);
        topics.map(|of_topic| (of_topic[0].0.as_str().into(), of_topic.iter().map(|place| place.1).collect()))
    });
    let request = if version >= 8 {
        let topic =
            |(name, partition_indexes)| OffsetFetchRequestTopics { name, partition_indexes, ..Default::default() };
        let topics = named.map(|named| named.map(topic).collect());
        let group = OffsetFetchRequestGroup { group_id: id.into(), topics, ..OffsetFetchRequestGroup::default() };
        OffsetFetchRequest { groups: vec![group], require_stable, ..OffsetFetchRequest::default() }
    } else {
        let topics = named.map(|named| {
            named.map(|(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes }).collect()
        });
        OffsetFetchRequest { group_id: id.into(), topics, require_stable, ..OffsetFetchRequest::default() }
    };
    let reply = client.broker(broker, &request)?;
    let response = reply.read();
    let what = || format!("offsets of group `{id}`");
    Error::check(response.error_code, None, what)?;
    response.groups.iter().try_for_each(|group| Error::check(group.error_code, None, what))?;

    let mut all = BTreeMap::new();
    let mut add = |topic: &str, partition: i32, code: i16, committed: Option<Committed>| -> Result<(), Error> {
        Error::check(code, None, || format!("offset of group `{id}` for {topic}-{partition}"))?;
        all.extend(committed.map(|it| ((topic.to_owned(), partition), it)));
        Ok(())
    };
    for topic in &response.topics {
        for it in &topic.partitions {
            let committed = Committed::new(it.committed_offset, it.committed_leader_epoch, it.metadata.as_deref());
            add(&topic.name, it.partition_index, it.error_code, committed)?;
        }
    }
    // Version 8 moved the same fields into a list of groups.
    for topic in response.groups.iter().flat_map(|group| &group.topics) {
        for it in &topic.partitions {
            let committed = Committed::new(it.committed_offset, it.committed_leader_epoch, it.metadata.as_deref());
            add(&topic.name, it.partition_index, it.error_code, committed)?;
        }
    }
    Ok(all)
}
