//! Validates a heartbeat against its group. Nothing changes here, so a refused heartbeat leaves no trace.

use super::layout::Layout;
use super::member::{StreamsMember, TaskOffsets};
use super::request::{StreamsHeartbeat, check_limit};
use super::state::{AssignmentConfig, StreamsGroup, group_bytes};
use super::tasks::{Task, Tasks};
use super::topology::Topology;
use super::{TYPE, records};
use crate::config::value::words_of;
use crate::group::effects::GroupContext;
use crate::group::ids::MemberId;
use crate::group::modern::{self, GroupError, JOIN_EPOCH, STATIC_LEAVE_EPOCH, hash_topics};
use protocol::ErrorCode;
use protocol::batch::HEADER_LEN;
use std::sync::Arc;

/// The state of the member and the group after an accepted heartbeat.
pub(super) struct Admitted {
    /// The static member that it replaces.
    pub(super) replaces: Option<MemberId>,
    /// The member, with the metadata and offsets that it reports.
    pub(super) member: StreamsMember,
    pub(super) topology: Arc<Topology>,
    pub(super) layout: Arc<Layout>,
    pub(super) config: AssignmentConfig,
}

impl StreamsGroup {
    /// Validates a heartbeat that does not leave.
    pub(super) fn admit(&self, cx: &mut GroupContext, request: &StreamsHeartbeat<'_>) -> Result<Admitted, GroupError> {
        let group = &request.group;
        let replaces = match request.body.member_epoch {
            JOIN_EPOCH => self.check_join(cx, request)?,
            epoch => {
                let current = &self.find(request)?.current;
                let is_covered = || request.owned.as_ref().is_some_and(|owned| current.covers(owned));
                modern::check_epoch(TYPE, epoch, current.epoch, current.previous_epoch, is_covered)?;
                None
            }
        };

        let topology = self.check_topology(cx, request)?;
        let is_fresh = |layout: &&Arc<Layout>| {
            self.checked_topics_version == Some(cx.topics_version)
                || layout.metadata_hash == hash_topics(&cx.image, &topology.topics)
        };
        let layout = match self.layout.as_ref().filter(is_fresh) {
            Some(layout) => layout.clone(),
            None => Arc::new(Layout::derive(&topology, &cx.image)?),
        };
        let before = self.members.get(replaces.as_ref().unwrap_or(&request.member));
        if let Some((owned, before)) = request.owned.as_ref().zip(before).filter(|_| layout.is_ready()) {
            check_owned(owned, before, &topology, &layout)?;
        }

        let config = AssignmentConfig {
            standbys: cx.group_config_u64(group, "streams.num.standby.replicas") as usize,
            rack_tags: words_of(&cx.group_config_str(group, "streams.rack.aware.assignment.tags"))
                .collect::<Vec<_>>()
                .join(","),
        };
        let mut member = request.applied_to(before.unwrap_or(&StreamsMember::default()));
        let charge = before.map(|it| &it.charge);

        // Task offsets are only hints for the assignor, whereas a refusal ends the stream thread.
        if !cx.memory.has_room_for(member.bytes(&request.member), charge) {
            (member.offsets, member.end_offsets) = (TaskOffsets::default(), TaskOffsets::default());
        }
        cx.check_memory(group, member.bytes(&request.member), charge)?;
        cx.check_memory(group, group_bytes(&topology, Some(&layout), &config), Some(&self.charge))?;

        Ok(Admitted { replaces, member, topology, layout, config })
    }

    pub(super) fn find(&self, request: &StreamsHeartbeat<'_>) -> Result<&StreamsMember, GroupError> {
        modern::find_member(
            &request.group,
            &self.members,
            &self.static_members,
            &request.member,
            request.instance.as_ref(),
        )
    }

    /// Returns the static member that is replaced, if any.
    fn check_join(&self, cx: &GroupContext, request: &StreamsHeartbeat<'_>) -> Result<Option<MemberId>, GroupError> {
        let id = &request.member;
        let is_member = self.members.contains_key(id);
        let Some((instance, holder)) = request.instance.as_ref().and_then(|it| self.static_members.get_key_value(it))
        else {
            if !is_member {
                let members_max = cx.image.layers().broker_parsed("group.streams.max.size").unwrap_or(usize::MAX);
                modern::check_size(TYPE, self.members.len(), members_max)?;
            }
            return Ok(None);
        };

        if holder == id {
            Ok(None)
        } else if self.members[holder].current.epoch != STATIC_LEAVE_EPOCH {
            Err(modern::unreleased_instance(id, instance, holder))
        } else if is_member {
            Err(GroupError::invalid(format!(
                "Member {id} is already in the group and cannot take over instance id {instance}."
            )))
        } else {
            Ok(Some(holder.clone()))
        }
    }

    /// The group's topology after this heartbeat.
    fn check_topology(&self, cx: &GroupContext, request: &StreamsHeartbeat<'_>) -> Result<Arc<Topology>, GroupError> {
        match (&self.topology, &request.topology) {
            (Some(known), Some(sent)) if sent.epoch >= known.epoch && sent != known => Err(GroupError::invalid(
                "Topology updates are not supported yet. Use a new application.id, or stop the application and delete its \
                 group, which also deletes its committed offsets.",
            )),
            (Some(known), _) => Ok(known.clone()),
            (None, Some(sent)) => {
                let bytes = HEADER_LEN + records::topology(&request.group, sent).size_bytes_max();
                let what = "bytes of topology, which must fit max.message.bytes of __consumer_offsets";
                check_limit(ErrorCode::StreamsInvalidTopology, what, bytes, cx.settings.batch_bytes_max)?;
                Ok(sent.clone())
            }
            (None, None) => {
                Err(GroupError::new(ErrorCode::FencedMemberEpoch, "The group has no topology. The member must rejoin."))
            }
        }
    }
}

/// Refuses tasks that the topology does not have. Unlike Kafka it accepts those that the member was given before a
/// topic was recreated with fewer partitions.
fn check_owned(owned: &Tasks, member: &StreamsMember, topology: &Topology, layout: &Layout) -> Result<(), GroupError> {
    let is_held =
        |task: &Task| member.current.assigned.contains_key(task) || member.current.revoking.contains_key(task);
    for Task { subtopology, partition } in owned.keys().filter(|task| !is_held(task)) {
        let Some(&index) = topology.by_id.get(subtopology) else {
            return Err(GroupError::invalid(format!("Subtopology {subtopology} does not exist in the topology.")));
        };
        let count = layout.task_counts[index];
        if !(0..count).contains(partition) {
            return Err(GroupError::invalid(format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {count}"
            )));
        }
    }
    Ok(())
}
