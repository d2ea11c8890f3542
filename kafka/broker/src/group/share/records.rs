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
use crate::group::modern::MemberState;
use crate::group::modern::records::{RecordTypes, VERSION, group_key, member_key, record};
use crate::group::records::GroupRecord;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::messages::share_group_records::*;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MEMBER: i16 = ShareGroupMemberMetadataKey::RECORD_TYPE;
pub(super) const EPOCH: i16 = ShareGroupMetadataKey::RECORD_TYPE;
pub(super) const ASSIGNMENT_EPOCH: i16 = ShareGroupTargetAssignmentMetadataKey::RECORD_TYPE;
pub(super) const TARGET: i16 = ShareGroupTargetAssignmentMemberKey::RECORD_TYPE;
pub(super) const CURRENT: i16 = ShareGroupCurrentMemberAssignmentKey::RECORD_TYPE;
pub(super) const TOPICS: i16 = ShareGroupStatePartitionMetadataKey::RECORD_TYPE;

pub(crate) const TYPES: RecordTypes = RecordTypes {
    of_member: [CURRENT, TARGET, MEMBER],
    of_group: &[ASSIGNMENT_EPOCH, TOPICS, EPOCH],
    ending: &[EPOCH],
};

pub(super) fn group_epoch(group: &GroupId, state: &ShareGroup) -> GroupRecord {
    let value = ShareGroupMetadataValue { epoch: state.epoch, metadata_hash: state.metadata_hash };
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

pub(super) fn member_metadata_record(group: &GroupId, id: &MemberId, metadata: &MemberMetadata) -> GroupRecord {
    let value = ShareGroupMemberMetadataValue {
        rack_id: metadata.rack.as_deref().map(Into::into),
        client_id: (&*metadata.client_id).into(),
        client_host: (&*metadata.client_host).into(),
        subscribed_topic_names: metadata.topics.iter().map(|name| (&**name).into()).collect(),
    };
    record(member_key(MEMBER, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn target_assignment(group: &GroupId, id: &MemberId, target: &PartitionSet) -> GroupRecord {
    let topics = target.iter().map(|(&topic_id, of)| TopicPartition { topic_id, partitions: list(of) });
    let value = ShareGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() };
    record(member_key(TARGET, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn current_assignment(group: &GroupId, id: &MemberId, current: &Assignment) -> GroupRecord {
    let topics = current.partitions.iter().map(|(&topic_id, of)| TopicPartitions { topic_id, partitions: list(of) });
    let value = ShareGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: MemberState::Stable as i8,
        assigned_partitions: topics.collect(),
    };
    record(member_key(CURRENT, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn group_tombstones(group: &GroupId) -> [GroupRecord; 3] {
    [ASSIGNMENT_EPOCH, TOPICS, EPOCH].map(|kind| GroupRecord { key: group_key(kind, group), value: None })
}

pub(super) fn all_records(group: &GroupId, state: &ShareGroup) -> Vec<GroupRecord> {
    let mut records = vec![group_epoch(group, state), state_topics(group, state)];
    for (id, it) in &state.members {
        records.extend([
            member_metadata_record(group, id, &it.metadata),
            target_assignment(group, id, &it.target),
            current_assignment(group, id, &it.current),
        ]);
    }
    records.push(assignment_epoch(group, state));
    records
}

pub(super) fn decode_member(value: &ShareGroupMemberMetadataValue<'_>) -> MemberMetadata {
    MemberMetadata {
        rack: value.rack_id.as_deref().map(Into::into),
        client_id: (&*value.client_id).into(),
        client_host: (&*value.client_host).into(),
        topics: sorted_names(value.subscribed_topic_names.iter().map(|name| &**name)),
    }
}

pub(super) fn decode_target(value: ShareGroupTargetAssignmentMemberValue) -> PartitionSet {
    set(value.topic_partitions.into_iter().map(|it| (it.topic_id, it.partitions)))
}

pub(super) fn decode_current(value: ShareGroupCurrentMemberAssignmentValue) -> Assignment {
    let partitions = set(value.assigned_partitions.into_iter().map(|it| (it.topic_id, it.partitions)));
    Assignment { epoch: value.member_epoch, previous_epoch: value.previous_member_epoch, partitions }
}

pub(super) fn decode_topics(value: ShareGroupStatePartitionMetadataValue<'_>) -> BTreeMap<Uuid, StateTopic> {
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
