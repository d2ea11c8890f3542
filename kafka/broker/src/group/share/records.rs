//! The records of a share group in `__consumer_offsets`, in Kafka's format.
//!
//! ```text
//! by group                                  by member
//! 11  group epoch, hash of topics           10  metadata and subscription
//! 12  assignment epoch                      13  target assignment
//! 15  partitions with share state           14  current assignment
//! ```

use super::state::{Assignment, MemberMetadata, ShareGroup, StateTopic};
use crate::group::consumer::member::sorted_names;
use crate::group::consumer::partitions::PartitionSet;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::Progress;
use crate::group::modern::records::{VERSION, group_key, member_key, record};
use crate::group::records::{GroupRecord, check_text};
use protocol::btree::CollectBTree;
use protocol::messages::share_group_records::*;
use protocol::{DecodeError, Reader, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

const MEMBER: i16 = ShareGroupMemberMetadataKey::RECORD_TYPE;
const EPOCH: i16 = ShareGroupMetadataKey::RECORD_TYPE;
const ASSIGNMENT_EPOCH: i16 = ShareGroupTargetAssignmentMetadataKey::RECORD_TYPE;
const TARGET: i16 = ShareGroupTargetAssignmentMemberKey::RECORD_TYPE;
const CURRENT: i16 = ShareGroupCurrentMemberAssignmentKey::RECORD_TYPE;
const TOPICS: i16 = ShareGroupStatePartitionMetadataKey::RECORD_TYPE;
pub(in crate::group) const TYPES: RangeInclusive<i16> = MEMBER..=TOPICS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ShareFact {
    Epoch {
        epoch: i32,
        topics_hash: i64,
    },
    AssignmentEpoch {
        epoch: i32,
        wall_ms: i64,
    },
    Topics(BTreeMap<Uuid, StateTopic>),
    Member(MemberId, MemberMetadata),
    Target(MemberId, PartitionSet),
    Current(MemberId, Assignment),
    MemberLeft(MemberId),
    Deleted,
    /// Precedes one of the two above, which implies it.
    OtherTombstone,
}

pub(super) fn group_epoch(group: &GroupId, state: &ShareGroup) -> GroupRecord {
    let value = ShareGroupMetadataValue { epoch: state.epoch, metadata_hash: state.topics_hash };
    record(group_key(EPOCH, group), |w| value.encode(w, VERSION))
}

pub(super) fn assignment_epoch(group: &GroupId, state: &ShareGroup) -> GroupRecord {
    let value = ShareGroupTargetAssignmentMetadataValue {
        assignment_epoch: state.assignment_epoch,
        assignment_timestamp: state.assigned_wall_ms,
    };
    record(group_key(ASSIGNMENT_EPOCH, group), |w| value.encode(w, VERSION))
}

pub(super) fn state_topics(group: &GroupId, state: &ShareGroup) -> GroupRecord {
    let mut value = ShareGroupStatePartitionMetadataValue::default();
    for (&topic_id, topic) in &state.topics {
        let name = &*topic.name;
        let info = |of: &BTreeSet<i32>| {
            (!of.is_empty()).then(|| TopicPartitionsInfo { topic_id, topic_name: name.into(), partitions: list(of) })
        };
        value.initializing_topics.extend(info(&topic.initializing));
        value.initialized_topics.extend(info(&topic.initialized));
        value.deleting_topics.extend(topic.is_deleting.then(|| TopicInfo { topic_id, topic_name: name.into() }));
    }
    record(group_key(TOPICS, group), |w| value.encode(w, VERSION))
}

pub(super) fn member(group: &GroupId, id: &MemberId, metadata: &MemberMetadata) -> GroupRecord {
    let value = ShareGroupMemberMetadataValue {
        rack_id: metadata.rack.as_deref().map(Into::into),
        client_id: (&*metadata.client_id).into(),
        client_host: (&*metadata.client_host).into(),
        subscribed_topic_names: metadata.topics.iter().map(|name| (&**name).into()).collect(),
    };
    record(member_key(MEMBER, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn target(group: &GroupId, id: &MemberId, target: &PartitionSet) -> GroupRecord {
    let topics = target.iter().map(|(&topic_id, of)| TopicPartition { topic_id, partitions: list(of) });
    let value = ShareGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() };
    record(member_key(TARGET, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn current(group: &GroupId, id: &MemberId, current: &Assignment) -> GroupRecord {
    let topics = current.partitions.iter().map(|(&topic_id, of)| TopicPartitions { topic_id, partitions: list(of) });
    let value = ShareGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: Progress::Stable as i8,
        assigned_partitions: topics.collect(),
    };
    record(member_key(CURRENT, group, id), |w| value.encode(w, VERSION))
}

/// Kafka fails to load them in any other order.
pub(super) fn member_tombstones(group: &GroupId, id: &MemberId) -> [GroupRecord; 3] {
    [CURRENT, TARGET, MEMBER].map(|kind| GroupRecord { key: member_key(kind, group, id), value: None })
}

pub(super) fn group_tombstones(group: &GroupId) -> [GroupRecord; 3] {
    [ASSIGNMENT_EPOCH, TOPICS, EPOCH].map(|kind| GroupRecord { key: group_key(kind, group), value: None })
}

pub(super) fn snapshot(group: &GroupId, state: &ShareGroup) -> Vec<GroupRecord> {
    let mut records = vec![group_epoch(group, state), state_topics(group, state)];
    for (id, it) in &state.members {
        records.extend([
            member(group, id, &it.metadata),
            target(group, id, &it.target),
            current(group, id, &it.current),
        ]);
    }
    records.push(assignment_epoch(group, state));
    records
}

/// `kind` is one of [`TYPES`], and `key` is the rest of the key.
pub(in crate::group) fn decode(
    kind: i16,
    key: &mut Reader<'_>,
    value: Option<&[u8]>,
) -> Result<(GroupId, ShareFact), DecodeError> {
    let (group, member) = match kind {
        MEMBER | TARGET | CURRENT => {
            ShareGroupMemberMetadataKey::decode(key, VERSION).map(|it| (it.group_id, it.member_id))?
        }
        _ => (ShareGroupMetadataKey::decode(key, VERSION)?.group_id, "".into()),
    };
    check_text(&group).and(check_text(&member))?;

    let member = MemberId::from(&*member);
    let fact = match (kind, value) {
        (_, Some(value)) => decode_value(kind, member, &mut Reader::new(value))?,
        (MEMBER, None) => ShareFact::MemberLeft(member),
        (EPOCH, None) => ShareFact::Deleted,
        (_, None) => ShareFact::OtherTombstone,
    };
    Ok((GroupId::from(&*group), fact))
}

fn decode_value(kind: i16, member: MemberId, reader: &mut Reader<'_>) -> Result<ShareFact, DecodeError> {
    let version = reader.i16()?;
    Ok(match kind {
        EPOCH => {
            let value = ShareGroupMetadataValue::decode(reader, version)?;
            ShareFact::Epoch { epoch: value.epoch, topics_hash: value.metadata_hash }
        }
        ASSIGNMENT_EPOCH => {
            let value = ShareGroupTargetAssignmentMetadataValue::decode(reader, version)?;
            ShareFact::AssignmentEpoch { epoch: value.assignment_epoch, wall_ms: value.assignment_timestamp }
        }
        MEMBER => {
            let value = ShareGroupMemberMetadataValue::decode(reader, version)?;
            let metadata = MemberMetadata {
                rack: value.rack_id.as_deref().map(Into::into),
                client_id: (&*value.client_id).into(),
                client_host: (&*value.client_host).into(),
                topics: sorted_names(value.subscribed_topic_names.iter().map(|name| &**name)),
            };
            ShareFact::Member(member, metadata)
        }
        TARGET => {
            let topics = ShareGroupTargetAssignmentMemberValue::decode(reader, version)?.topic_partitions;
            ShareFact::Target(member, set(topics.into_iter().map(|it| (it.topic_id, it.partitions))))
        }
        CURRENT => {
            let value = ShareGroupCurrentMemberAssignmentValue::decode(reader, version)?;
            let partitions = set(value.assigned_partitions.into_iter().map(|it| (it.topic_id, it.partitions)));
            let (epoch, previous_epoch) = (value.member_epoch, value.previous_member_epoch);
            ShareFact::Current(member, Assignment { epoch, previous_epoch, partitions })
        }
        TOPICS => ShareFact::Topics(decode_topics(ShareGroupStatePartitionMetadataValue::decode(reader, version)?)),
        _ => unreachable!("{kind} is not a record of share groups"),
    })
}

fn decode_topics(value: ShareGroupStatePartitionMetadataValue<'_>) -> BTreeMap<Uuid, StateTopic> {
    let mut topics = BTreeMap::new();
    let named = |name: &str| StateTopic { name: name.into(), ..StateTopic::default() };
    for it in value.initializing_topics {
        topics.entry(it.topic_id).or_insert(named(&it.topic_name)).initializing.extend(it.partitions);
    }
    for it in value.initialized_topics {
        topics.entry(it.topic_id).or_insert(named(&it.topic_name)).initialized.extend(it.partitions);
    }
    for it in value.deleting_topics {
        topics.entry(it.topic_id).or_insert(named(&it.topic_name)).is_deleting = true;
    }
    topics
}

fn list(partitions: &BTreeSet<i32>) -> Vec<i32> {
    partitions.iter().copied().collect()
}

fn set(topics: impl Iterator<Item = (Uuid, Vec<i32>)>) -> PartitionSet {
    topics.filter(|(_, of)| !of.is_empty()).map(|(id, of)| (id, of.into_iter().collect_set())).collect_map()
}
