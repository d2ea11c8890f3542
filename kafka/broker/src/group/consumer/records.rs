//! The records of a consumer group in `__consumer_offsets`, in Kafka's format: key types 3 and 5 to 8, and 16.
//!
//! ```text
//! 3  group epoch, hash of topics          7  a member's target assignment
//! 5  a member's metadata                  8  a member's current assignment
//! 6  assignment epoch                     16 the topics of a regular expression
//! ```
//! Key type 4, which Kafka wrote before 4.1, is skipped. Values have only version 0.

use super::member::{Classic, MemberMetadata, sorted_names};
use super::partitions::{self, PartitionSet};
use super::state::{ConsumerGroup, Owner};
use super::subscriptions::Resolved;
use crate::group::classic::member::Protocol;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::modern::records::{RecordTypes, VERSION, group_key, member_key, record};
use crate::group::records::{GroupRecord, check_text, prefixed};
use protocol::btree::CollectBTree;
use protocol::messages::consumer_group_records::*;
use protocol::{Bytes, DecodeError, Uuid};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

pub(super) const EPOCH: i16 = ConsumerGroupMetadataKey::RECORD_TYPE;
pub(super) const MEMBER: i16 = ConsumerGroupMemberMetadataKey::RECORD_TYPE;
pub(super) const ASSIGNMENT_EPOCH: i16 = ConsumerGroupTargetAssignmentMetadataKey::RECORD_TYPE;
pub(super) const TARGET: i16 = ConsumerGroupTargetAssignmentMemberKey::RECORD_TYPE;
pub(super) const CURRENT: i16 = ConsumerGroupCurrentMemberAssignmentKey::RECORD_TYPE;
pub(super) const PATTERN: i16 = ConsumerGroupRegularExpressionKey::RECORD_TYPE;

pub(crate) const TYPES: RecordTypes = RecordTypes {
    of_member: [CURRENT, TARGET, MEMBER],
    of_group: &[EPOCH, ASSIGNMENT_EPOCH, PATTERN],
    ending: &[EPOCH],
};

/// The record of the group epoch.
pub(super) fn group_epoch(group: &GroupId, state: &ConsumerGroup) -> GroupRecord {
    let value = ConsumerGroupMetadataValue { epoch: state.epoch, metadata_hash: state.metadata_hash };
    record(group_key(EPOCH, group), |w| value.encode(w, VERSION))
}

/// The record of a member's metadata.
pub(super) fn member_metadata_record(group: &GroupId, id: &MemberId, metadata: &MemberMetadata) -> GroupRecord {
    let classic = metadata.classic.as_ref().map(|classic| ClassicMemberMetadata {
        session_timeout_ms: classic.session_timeout_ms,
        supported_protocols: classic.protocols.iter().map(encode_protocol).collect(),
    });
    let value = ConsumerGroupMemberMetadataValue {
        instance_id: metadata.instance.as_ref().map(|instance| instance.as_str().into()),
        rack_id: metadata.rack.as_deref().map(Cow::Borrowed),
        client_id: Cow::Borrowed(&metadata.client_id),
        client_host: Cow::Borrowed(&metadata.client_host),
        subscribed_topic_names: metadata.subscribed_topic_names.iter().map(|name| Cow::Borrowed(&**name)).collect(),
        subscribed_topic_regex: metadata.regex.as_deref().map(Cow::Borrowed),
        rebalance_timeout_ms: metadata.rebalance_timeout_ms,
        server_assignor: metadata.assignor.as_deref().map(Cow::Borrowed),
        classic_member_metadata: classic,
    };
    record(member_key(MEMBER, group, id), |w| value.encode(w, VERSION))
}

fn encode_protocol(protocol: &Protocol) -> ClassicProtocol<'_> {
    ClassicProtocol { name: Cow::Borrowed(&protocol.name), metadata: Bytes::Borrowed(&protocol.metadata) }
}

/// The record of the assignment epoch.
pub(super) fn assignment_epoch(group: &GroupId, state: &ConsumerGroup) -> GroupRecord {
    let value = ConsumerGroupTargetAssignmentMetadataValue {
        assignment_epoch: state.assignment_epoch,
        assignment_timestamp: state.assigned_wall_ms,
    };
    record(group_key(ASSIGNMENT_EPOCH, group), |w| value.encode(w, VERSION))
}

/// The record of a member's target assignment.
pub(super) fn target_assignment(group: &GroupId, id: &MemberId, partitions: &PartitionSet) -> GroupRecord {
    let of = |(topic, set): (&Uuid, &std::collections::BTreeSet<i32>)| TopicPartition {
        topic_id: *topic,
        partitions: set.iter().copied().collect(),
    };
    let value = ConsumerGroupTargetAssignmentMemberValue { topic_partitions: partitions.iter().map(of).collect() };
    record(member_key(TARGET, group, id), |w| value.encode(w, VERSION))
}

/// The record of a member's current assignment, or `None` if it is not a member.
pub(super) fn current_assignment(group: &GroupId, id: &MemberId, state: &ConsumerGroup) -> Option<GroupRecord> {
    let member = state.members.get(id)?;
    let value = ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: member.epoch,
        previous_member_epoch: member.previous_epoch,
        state: member.state as i8,
        assigned_partitions: with_epochs(&member.assigned, &state.owners),
        partitions_pending_revocation: with_epochs(&member.revoking, &state.owners),
    };
    Some(record(member_key(CURRENT, group, id), |w| value.encode(w, VERSION)))
}

fn with_epochs(partitions: &PartitionSet, owners: &HashMap<(Uuid, i32), Owner>) -> Vec<TopicPartitions> {
    let of = |(topic, set): (&Uuid, &std::collections::BTreeSet<i32>)| TopicPartitions {
        topic_id: *topic,
        partitions: set.iter().copied().collect(),
        assignment_epochs: Some(
            set.iter().map(|p| owners.get(&(*topic, *p)).map_or(0, |owner| owner.assignment_epoch)).collect(),
        ),
    };
    partitions.iter().map(of).collect()
}

/// The record of the topics that a regular expression matches.
pub(super) fn pattern(group: &GroupId, text: &str, resolved: &Resolved) -> GroupRecord {
    let value = ConsumerGroupRegularExpressionValue {
        topics: resolved.topics.iter().map(|name| Cow::Borrowed(&**name)).collect(),
        version_: resolved.version,
        timestamp: resolved.matched_wall_ms,
    };
    record(pattern_key(group, text), |w| value.encode(w, VERSION))
}

/// The tombstone of a regular expression that no member uses any more.
pub(super) fn pattern_tombstone(group: &GroupId, text: &str) -> GroupRecord {
    GroupRecord { key: pattern_key(group, text), value: None }
}

/// The tombstones of the whole group, except its offsets.
pub(crate) fn group_tombstones(group: &GroupId, state: &ConsumerGroup) -> Vec<GroupRecord> {
    let mut records: Vec<GroupRecord> =
        state.members.keys().flat_map(|id| TYPES.member_tombstones(group, id)).collect();
    records.push(GroupRecord { key: group_key(ASSIGNMENT_EPOCH, group), value: None });
    records.extend(state.patterns.keys().map(|text| pattern_tombstone(group, text)));
    records.push(GroupRecord { key: group_key(EPOCH, group), value: None });
    records
}

/// Records that recreate the whole group.
pub(super) fn all_records(group: &GroupId, state: &ConsumerGroup) -> Vec<GroupRecord> {
    let mut records: Vec<GroupRecord> =
        state.members.iter().map(|(id, m)| member_metadata_record(group, id, &m.metadata)).collect();
    records.push(group_epoch(group, state));
    records.extend(state.patterns.iter().map(|(text, resolved)| pattern(group, text, resolved)));
    records.extend(state.targets.iter().map(|(id, partitions)| target_assignment(group, id, partitions)));
    records.push(assignment_epoch(group, state));
    records.extend(state.members.keys().filter_map(|id| current_assignment(group, id, state)));
    records
}

pub(super) fn decode_target(value: &ConsumerGroupTargetAssignmentMemberValue) -> PartitionSet {
    let topics = value.topic_partitions.iter();
    partitions::collect(topics.flat_map(|t| t.partitions.iter().map(move |p| (t.topic_id, *p))))
}

pub(super) fn decode_pattern(value: &ConsumerGroupRegularExpressionValue<'_>) -> Resolved {
    let topics = Arc::new(value.topics.iter().map(|name| Arc::from(&**name)).collect_set());
    Resolved { topics, version: value.version_, matched_wall_ms: value.timestamp }
}

/// Refuses strings that only a flexible record can hold, because a downgrade may have to write them to a classic
/// record.
pub(super) fn decode_metadata(value: &ConsumerGroupMemberMetadataValue<'_>) -> Result<MemberMetadata, DecodeError> {
    let ids = [value.instance_id.as_deref(), Some(&*value.client_id), Some(&*value.client_host)];
    ids.into_iter().flatten().try_for_each(check_text)?;
    let mut supported = value.classic_member_metadata.iter().flat_map(|classic| &classic.supported_protocols);
    supported.try_for_each(|protocol| check_text(&protocol.name))?;

    let protocols = |classic: &ClassicMemberMetadata<'_>| Classic {
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic
            .supported_protocols
            .iter()
            .map(|p| Protocol { name: (&*p.name).into(), metadata: (&*p.metadata).into() })
            .collect(),
    };
    Ok(MemberMetadata {
        instance: value.instance_id.as_deref().map(InstanceId::from),
        rack: value.rack_id.as_deref().map(Arc::from),
        client_id: value.client_id.as_ref().into(),
        client_host: value.client_host.as_ref().into(),
        subscribed_topic_names: sorted_names(value.subscribed_topic_names.iter().map(|name| &**name)),
        regex: value.subscribed_topic_regex.as_deref().map(Arc::from),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: value.server_assignor.as_deref().map(Arc::from),
        classic: value.classic_member_metadata.as_ref().map(protocols),
    })
}

/// Each partition with the epoch in which it was assigned.
///
/// Kafka before 4.3 wrote no assignment epochs. Such partitions count as assigned in the member's epoch.
pub(super) fn decode_partitions_with_epochs(topics: &[TopicPartitions], member_epoch: i32) -> Vec<((Uuid, i32), i32)> {
    let mut all = Vec::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        for (at, partition) in topic.partitions.iter().enumerate() {
            let assignment_epoch = epochs.get(at).copied().unwrap_or(member_epoch);
            all.push(((topic.topic_id, *partition), assignment_epoch));
        }
    }
    all
}

fn pattern_key(group: &GroupId, text: &str) -> Vec<u8> {
    let key = ConsumerGroupRegularExpressionKey { group_id: group.as_str().into(), regular_expression: text.into() };
    prefixed(PATTERN, |w| key.encode(w, VERSION))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::records::{DecodedRecord, decode, versioned};

    /// The bytes are those that Kafka 4.3.1's own class writes, with and without classic metadata.
    #[test]
    fn a_member_byte_for_byte() {
        let metadata = MemberMetadata {
            client_id: "c".into(),
            client_host: "h".into(),
            rebalance_timeout_ms: 1,
            ..MemberMetadata::default()
        };
        let classic = Some(Classic { session_timeout_ms: 7, protocols: Arc::from([]) });
        let head = b"\0\0\0\0\x02c\x02h\x01\0\0\0\0\x01\0\x01\0".to_vec();
        for (metadata, tail) in
            [(metadata.clone(), &b"\x01\0"[..]), (MemberMetadata { classic, ..metadata }, b"\x07\x01\0\0\0\x07\x01\0")]
        {
            let record = member_metadata_record(&"g".into(), &"m".into(), &metadata);
            assert_eq!(record.key, b"\0\x05\0\x01g\0\x01m");
            assert_eq!(record.value, Some([&head, tail].concat()));

            let Ok(DecodedRecord::Consumer(read)) = decode(&record.key, record.value.as_deref()) else {
                panic!("not read")
            };
            assert_eq!((read.kind, read.group.as_str(), read.member.as_str()), (MEMBER, "g", "m"));
            let value = versioned(read.value, ConsumerGroupMemberMetadataValue::decode).unwrap().unwrap();
            assert_eq!(decode_metadata(&value), Ok(metadata));
        }
    }
}
