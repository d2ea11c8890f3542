//! The records of a streams group in `__consumer_offsets`, in Kafka's format.
//!
//! ```text
//! key: group                         key: group, member
//! 17  group epoch and its inputs     19  member metadata
//! 20  assignment epoch               21  target assignment
//! 23  topology                       22  current assignment
//! ```

use super::member::{Current, Endpoint, Metadata, StreamsMember};
use super::state::{AssignmentConfig, GroupMetadata, StreamsGroup};
use super::tasks::{self, Task, Tasks};
use super::topology::Topology;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::MemberState;
use crate::group::modern::records::{RecordTypes, VERSION, group_key, member_key, record};
use crate::group::records::GroupRecord;
use protocol::btree::CollectBTree;
use protocol::messages::streams_group_records::{
    self as wire, AssignedTaskIds, KeyValue, LastAssignmentConfig,
    StreamsGroupCurrentMemberAssignmentValue as CurrentValue, StreamsGroupMemberMetadataKey as MemberKey,
    StreamsGroupMemberMetadataValue as MemberValue, StreamsGroupMetadataKey as GroupKey,
    StreamsGroupMetadataValue as GroupValue, StreamsGroupTargetAssignmentMemberValue as TargetValue,
    StreamsGroupTargetAssignmentMetadataValue as AssignmentValue, TaskIds,
};
use std::sync::Arc;

pub(super) const GROUP: i16 = GroupKey::RECORD_TYPE;
pub(super) const MEMBER: i16 = MemberKey::RECORD_TYPE;
pub(super) const ASSIGNMENT: i16 = wire::StreamsGroupTargetAssignmentMetadataKey::RECORD_TYPE;
pub(super) const TARGET: i16 = wire::StreamsGroupTargetAssignmentMemberKey::RECORD_TYPE;
pub(super) const CURRENT: i16 = wire::StreamsGroupCurrentMemberAssignmentKey::RECORD_TYPE;
pub(super) const TOPOLOGY: i16 = wire::StreamsGroupTopologyKey::RECORD_TYPE;

/// Member states are numbered from 1, unlike those of consumer groups.
const FIRST_STATE: i8 = 1;
const STANDBYS_CONFIG: &str = "num.standby.replicas";
const RACK_TAGS_CONFIG: &str = "rack.aware.assignment.tags";

/// The three tombstones of a member, or of a group, are always written together, and every earlier value has one of
/// their keys. So each of them stands for the whole removal, whichever compaction leaves.
pub(crate) const TYPES: RecordTypes =
    RecordTypes { of_member: [CURRENT, TARGET, MEMBER], of_group: &OF_GROUP, ending: &OF_GROUP };
const OF_GROUP: [i16; 3] = [ASSIGNMENT, GROUP, TOPOLOGY];

pub(super) fn group_metadata(group: &GroupId, metadata: &GroupMetadata) -> GroupRecord {
    let configs = [
        (STANDBYS_CONFIG, metadata.config.standbys.to_string()),
        (RACK_TAGS_CONFIG, metadata.config.rack_tags.clone()),
    ];
    let configs = configs.into_iter().filter(|(_, value)| !value.is_empty());
    let value = GroupValue {
        epoch: metadata.epoch,
        metadata_hash: metadata.metadata_hash,
        validated_topology_epoch: metadata.validated_topology_epoch,
        last_assignment_configs: Some(
            configs.map(|(key, value)| LastAssignmentConfig { key: key.into(), value: value.into() }).collect(),
        ),
        stored_description_topology_epoch: metadata.description_epochs.0,
        failed_description_topology_epoch: metadata.description_epochs.1,
    };
    record(group_key(GROUP, group), |w| value.encode(w, VERSION))
}

pub(super) fn topology(group: &GroupId, topology: &Topology) -> GroupRecord {
    GroupRecord { key: group_key(TOPOLOGY, group), value: Some(topology.encoded.clone()) }
}

pub(super) fn assignment_epoch(group: &GroupId, state: &StreamsGroup) -> GroupRecord {
    let value =
        AssignmentValue { assignment_epoch: state.assignment_epoch, assignment_timestamp: state.assigned_wall_ms };
    record(group_key(ASSIGNMENT, group), |w| value.encode(w, VERSION))
}

pub(super) fn member_metadata_record(group: &GroupId, id: &MemberId, metadata: &Metadata) -> GroupRecord {
    let value = MemberValue {
        instance_id: metadata.instance.as_ref().map(|it| it.as_str().into()),
        rack_id: metadata.rack.as_deref().map(Into::into),
        client_id: (&*metadata.client_id).into(),
        client_host: (&*metadata.client_host).into(),
        rebalance_timeout_ms: metadata.rebalance_timeout_ms,
        topology_epoch: metadata.topology_epoch,
        process_id: (&*metadata.process).into(),
        user_endpoint: metadata.endpoint.as_ref().map(|it| wire::Endpoint { host: (&*it.host).into(), port: it.port }),
        client_tags: metadata
            .tags
            .iter()
            .map(|(key, value)| KeyValue { key: key.into(), value: value.into() })
            .collect(),
    };
    record(member_key(MEMBER, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn target_assignment(group: &GroupId, id: &MemberId, target: &Tasks) -> GroupRecord {
    let [active_tasks, standby_tasks, warmup_tasks] =
        tasks::to_lists(target, |id, partitions| TaskIds { subtopology_id: id.into(), partitions });
    let value = TargetValue { active_tasks, standby_tasks, warmup_tasks };
    record(member_key(TARGET, group, id), |w| value.encode(w, VERSION))
}

pub(super) fn current_assignment(group: &GroupId, id: &MemberId, current: &Current) -> GroupRecord {
    let [active_tasks, standby_tasks, warmup_tasks] = with_epochs(&current.assigned, current);
    let [active, standby, warmup] = with_epochs(&current.revoking, current);
    let value = CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state as i8 + FIRST_STATE,
        active_tasks,
        standby_tasks,
        warmup_tasks,
        active_tasks_pending_revocation: active,
        standby_tasks_pending_revocation: standby,
        warmup_tasks_pending_revocation: warmup,
    };
    record(member_key(CURRENT, group, id), |w| value.encode(w, VERSION))
}

fn with_epochs<'a>(tasks: &'a Tasks, current: &Current) -> [Vec<AssignedTaskIds<'a>>; 3] {
    let [mut active, standby, warmup] = tasks::to_lists(tasks, |id, partitions| AssignedTaskIds {
        subtopology_id: id.into(),
        partitions,
        assignment_epochs: None,
    });
    for entry in &mut active {
        entry.assignment_epochs = Some(tasks_of(entry).map(|task| current.active_since[&task]).collect());
    }
    [active, standby, warmup]
}

fn tasks_of(entry: &AssignedTaskIds<'_>) -> impl Iterator<Item = Task> {
    let subtopology = Arc::<str>::from(&*entry.subtopology_id);
    entry.partitions.iter().map(move |&partition| Task { subtopology: subtopology.clone(), partition })
}

pub(super) fn whole_member(group: &GroupId, id: &MemberId, state: &StreamsMember) -> [GroupRecord; 3] {
    [
        member_metadata_record(group, id, &state.metadata),
        target_assignment(group, id, &state.target),
        current_assignment(group, id, &state.current),
    ]
}

pub(super) fn all_records(group: &GroupId, state: &StreamsGroup) -> Vec<GroupRecord> {
    let mut records: Vec<GroupRecord> = state.topology.iter().map(|it| topology(group, it)).collect();
    records.push(group_metadata(group, &state.metadata));
    records.extend(state.members.iter().flat_map(|(id, member)| whole_member(group, id, member)));
    records.push(assignment_epoch(group, state));
    records
}

/// Kafka's replay requires this order.
pub(super) fn group_tombstones(group: &GroupId, state: &StreamsGroup) -> Vec<GroupRecord> {
    let own = OF_GROUP.map(|kind| GroupRecord { key: group_key(kind, group), value: None });
    state.members.keys().flat_map(|id| TYPES.member_tombstones(group, id)).chain(own).collect()
}

pub(super) fn decode_target(value: &TargetValue<'_>) -> Tasks {
    let lists = [&value.active_tasks[..], &value.standby_tasks, &value.warmup_tasks];
    tasks::from_lists(lists, |it| (&it.subtopology_id, &it.partitions))
}

pub(super) fn decode_group(value: &GroupValue<'_>) -> GroupMetadata {
    let config =
        |key: &str| value.last_assignment_configs.iter().flatten().find(|it| it.key == key).map_or("", |it| &it.value);
    GroupMetadata {
        epoch: value.epoch,
        metadata_hash: value.metadata_hash,
        validated_topology_epoch: value.validated_topology_epoch,
        config: AssignmentConfig {
            standbys: config(STANDBYS_CONFIG).parse::<u16>().map_or(0, usize::from),
            rack_tags: config(RACK_TAGS_CONFIG).to_owned(),
        },
        description_epochs: (value.stored_description_topology_epoch, value.failed_description_topology_epoch),
    }
}

pub(super) fn decode_member(value: &MemberValue<'_>) -> Metadata {
    Metadata {
        instance: value.instance_id.as_deref().map(Into::into),
        rack: value.rack_id.as_deref().map(Into::into),
        client_id: Arc::from(&*value.client_id),
        client_host: Arc::from(&*value.client_host),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        topology_epoch: value.topology_epoch,
        process: Arc::from(&*value.process_id),
        endpoint: value.user_endpoint.as_ref().map(|it| Endpoint { host: Arc::from(&*it.host), port: it.port }),
        tags: Arc::new(value.client_tags.iter().map(|it| (it.key.to_string(), it.value.to_string())).collect_map()),
    }
}

pub(super) fn decode_current(value: &CurrentValue<'_>) -> Current {
    let assigned = [&value.active_tasks[..], &value.standby_tasks, &value.warmup_tasks];
    let revoking = [
        &value.active_tasks_pending_revocation[..],
        &value.standby_tasks_pending_revocation,
        &value.warmup_tasks_pending_revocation,
    ];

    // Kafka 4.1 wrote no assignment epochs. Its tasks count as assigned in the member's epoch.
    let active_since = assigned[0].iter().chain(revoking[0]).flat_map(|entry| {
        tasks_of(entry)
            .zip(entry.assignment_epochs.iter().flatten().copied().chain(std::iter::repeat(value.member_epoch)))
    });
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: MemberState::from(value.state.wrapping_sub(FIRST_STATE)),
        assigned: tasks::from_lists(assigned, |it| (&it.subtopology_id, &it.partitions)),
        revoking: tasks::from_lists(revoking, |it| (&it.subtopology_id, &it.partitions)),
        active_since: active_since.collect(),
    }
}
