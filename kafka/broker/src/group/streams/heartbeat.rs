//! StreamsGroupHeartbeat: a member joins, reports its tasks, stays alive and leaves. The checks are in `request` and
//! `admission`.

use super::admission::Admitted;
use super::creation::Creation;
use super::endpoints::Directory;
use super::membership::restart_session;
use super::reconcile::Promotion;
use super::request::StreamsHeartbeat;
use super::state::{GroupMetadata, NO_TOPOLOGY, StreamsGroup};
use super::status::{Status, StatusCode};
use super::tasks::Tasks;
use super::{TYPE, records};
use crate::Now;
use crate::config::value::words_of;
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::Reply;
use crate::group::ids::{MemberId, RequestTicket};
use crate::group::modern::{DeferredReply, GroupError, GroupUpdate, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::group::state::Group;
use protocol::ErrorCode;
use protocol::messages::create_topics::CreatableTopic;
use std::sync::Arc;

/// First version whose clients know MISSING_CLIENT_TAGS.
const CLIENT_TAGS_STATUS_SINCE: i16 = 1;

/// A successful response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamsReply {
    pub(crate) member: String,
    pub(crate) epoch: i32,
    /// `None` for a member that left.
    pub(crate) config: Option<ClientConfig>,
    pub(crate) statuses: Vec<Status>,
    /// The member's assignment, unless it is known to have it already.
    pub(crate) tasks: Option<Tasks>,
    pub(crate) endpoint_epoch: i32,
    /// The endpoint directory, unless the member has the current one.
    pub(crate) directory: Option<Arc<Directory>>,
}

/// The group configs that the client applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientConfig {
    pub(crate) heartbeat_interval_ms: u64,
    pub(crate) task_offset_interval_ms: u64,
    pub(crate) acceptable_recovery_lag: u64,
}

type Creatable = Vec<CreatableTopic<'static>>;

impl GroupCoordinator {
    /// Handles StreamsGroupHeartbeat. The response waits until what changed is durable.
    ///
    /// Returns the internal topics that the caller has to create on behalf of the client; `may_create` holds for all of
    /// them.
    pub(crate) fn streams_heartbeat(
        &mut self,
        now: Now,
        to: RequestTicket,
        request: &StreamsHeartbeat<'_>,
        may_create: &dyn Fn(&str) -> bool,
    ) -> Creatable {
        self.cx.now = now;
        self.try_streams_heartbeat(to, request, may_create).unwrap_or_else(|refused| {
            self.cx.reply(to, Reply::StreamsHeartbeat(Err(refused)));
            Vec::new()
        })
    }

    fn try_streams_heartbeat(
        &mut self,
        to: RequestTicket,
        request: &StreamsHeartbeat<'_>,
        may_create: &dyn Fn(&str) -> bool,
    ) -> Result<Creatable, GroupError> {
        let (id, epoch) = (&request.group, request.body.member_epoch);
        self.check_active(id)?;
        if epoch == JOIN_EPOCH {
            self.check_room_for_group(id)?;
        }

        let not_found = |message| Err(GroupError::new(ErrorCode::GroupIdNotFound, message));
        let group = self.groups.get(id);
        let (admitted, records) = match group.and_then(|group| group.kind.of::<StreamsGroup>()) {
            Some(state) if epoch < JOIN_EPOCH => (state.find(request).map(|_| None)?, Vec::new()),
            Some(state) => (Some(state.admit(&mut self.cx, request)?), Vec::new()),
            None if epoch == JOIN_EPOCH && group.is_none_or(Group::is_empty_classic) => {
                let state = StreamsGroup::initial();
                (Some(state.admit(&mut self.cx, request)?), self.create_or_replace_group(id, Box::new(state)))
            }
            None if group.is_some() => return Err(GroupError::other_type(id, TYPE)),
            None if epoch < JOIN_EPOCH => return not_found(format!("Group {id} not found.")),
            None => return not_found(format!("Streams group {id} not found.")),
        };

        let Some(group) = self.groups.get_mut(id) else { unreachable!("the group was found or created") };
        let Some(state) = group.kind.of_mut::<StreamsGroup>() else { unreachable!("its type was checked") };
        if request.body.shutdown_application {
            state.shutdown_requester.get_or_insert_with(|| request.member.clone());
        }

        // The members' timers share the group's own copy of its id.
        let mut update = GroupUpdate { cx: &mut self.cx, group: &group.id, records };
        let (reply, creatable) = match admitted {
            Some(admitted) => state.heartbeat(&mut update, request, admitted, may_create),
            None => (state.leave(&mut update, &request.member, epoch), Vec::new()),
        };
        let records = update.records;
        group.store(&mut self.cx, records, Some(DeferredReply { to, reply: Reply::StreamsHeartbeat(Ok(reply)) }));
        Ok(creatable)
    }
}

impl StreamsGroup {
    fn leave(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId, epoch: i32) -> StreamsReply {
        if epoch == STATIC_LEAVE_EPOCH {
            self.leave_static(update, id);
        } else {
            self.remove_member(update, id);
        }
        StreamsReply { member: id.to_string(), epoch, ..StreamsReply::default() }
    }

    fn heartbeat(
        &mut self,
        update: &mut GroupUpdate<'_>,
        request: &StreamsHeartbeat<'_>,
        admitted: Admitted,
        may_create: &dyn Fn(&str) -> bool,
    ) -> (StreamsReply, Creatable) {
        let (id, now_ms) = (&request.member, update.cx.now.mono_ms);

        // The first member starts the initial delay, so that the threads of a starting application share one
        // assignment.
        if self.members.is_empty() && self.delayed_until_ms <= now_ms {
            self.delayed_until_ms =
                now_ms + update.cx.group_config_u64(update.group, "streams.initial.rebalance.delay.ms");
        }

        let member_changed = self.update_member(update, id, &admitted);
        let inputs_changed = self.update_inputs(update, admitted);
        if member_changed || inputs_changed {
            self.bump_epoch(update);
            self.update_memory_charge(&update.cx.memory);
        }
        let delayed = self.update_targets(update);
        let tasks_changed = self.reconcile(update, id, request.owned.as_ref(), Promotion::of(request.sender.version));
        restart_session(update.cx, update.group, id);

        let (obstacle, creatable) = self.review_topics(update, may_create).unzip();
        let statuses = [self.stale_topology(id), delayed, obstacle, self.shutdown(), self.missing_tags(request)];
        let directory = self.directory(&update.cx.image);

        let Some(member) = self.members.get_mut(id) else { unreachable!("the member was admitted") };
        member.charge_to(id, &update.cx.memory);

        let has_epoch = request.body.member_epoch == member.current.epoch;
        if tasks_changed {
            member.epoch_confirms_tasks = !has_epoch;
        }

        // Kafka sends an assignment once. After a lost response the client reports its tasks again, and here it then
        // gets a repeat.
        let assigned = &member.current.assigned;
        let may_be_lost =
            !(has_epoch && member.epoch_confirms_tasks) && request.owned.as_ref().is_some_and(|it| it != assigned);
        let lacks_tasks = tasks_changed || request.body.member_epoch == JOIN_EPOCH || may_be_lost;
        let lacks_directory = std::mem::take(&mut member.has_foreign_endpoints)
            || request.body.endpoint_information_epoch != self.endpoints.epoch;

        let reply = StreamsReply {
            member: id.to_string(),
            epoch: member.current.epoch,
            config: Some(ClientConfig {
                heartbeat_interval_ms: update.cx.group_config_u64(update.group, "streams.heartbeat.interval.ms"),
                task_offset_interval_ms: update.cx.group_config_u64(update.group, "streams.task.offset.interval.ms"),
                acceptable_recovery_lag: update.cx.group_config_u64(update.group, "streams.acceptable.recovery.lag"),
            }),
            statuses: statuses.into_iter().flatten().collect(),
            tasks: lacks_tasks.then(|| assigned.clone()),
            endpoint_epoch: self.endpoints.epoch,
            directory: lacks_directory.then_some(directory),
        };
        (reply, creatable.unwrap_or_default())
    }

    /// Adds or updates the member. Returns whether the group needs a new assignment.
    fn update_member(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId, admitted: &Admitted) -> bool {
        if let Some(old) = &admitted.replaces {
            self.replace(update, old, id);
        }

        let reported = &admitted.member;
        let before = self.members.get(id).map(|member| member.metadata.clone());
        if before.as_ref() != Some(&reported.metadata) {
            update.records.push(records::member_metadata_record(update.group, id, &reported.metadata));
            self.put_metadata(id, reported.metadata.clone());
        }
        if let Some(member) = self.members.get_mut(id) {
            (member.offsets, member.end_offsets) = (reported.offsets.clone(), reported.end_offsets.clone());
        }
        before.is_none_or(|before| reported.metadata.needs_assignment(&before))
    }

    /// Adopts the topology, its layout and the group configs. Returns whether the group needs a new assignment.
    fn update_inputs(
        &mut self,
        update: &mut GroupUpdate<'_>,
        Admitted { topology, layout, config, .. }: Admitted,
    ) -> bool {
        if self.topology.is_none() {
            update.records.push(records::topology(update.group, &topology));
        }
        if layout.metadata_hash != self.metadata.metadata_hash {
            self.creation = Creation::default();
            self.endpoints.on_topics_changed();
        }

        let validated_topology_epoch = if layout.is_ready() { topology.epoch } else { NO_TOPOLOGY };
        let metadata =
            GroupMetadata { metadata_hash: layout.metadata_hash, validated_topology_epoch, config, ..self.metadata };
        self.topology = Some(topology);
        self.layout = Some(layout);
        self.checked_topics_version = Some(update.cx.topics_version);
        std::mem::replace(&mut self.metadata, metadata) != self.metadata
    }

    fn stale_topology(&self, id: &MemberId) -> Option<Status> {
        let (own, current) = (self.members[id].metadata.topology_epoch, self.topology.as_ref()?.epoch);
        let detail = || format!("The member's topology epoch {own} is behind the group's topology epoch {current}.");
        (own < current).then(|| StatusCode::StaleTopology.with(detail()))
    }

    fn shutdown(&self) -> Option<Status> {
        let id = self.shutdown_requester.as_ref()?.as_str();
        Some(StatusCode::ShutdownApplication.with(format!(
            "Streams group member {id:.256} encountered a fatal error and requested a shutdown for the entire application."
        )))
    }

    fn missing_tags(&self, request: &StreamsHeartbeat<'_>) -> Option<Status> {
        let tags = &self.members[&request.member].metadata.tags;
        let missing: Vec<&str> =
            words_of(&self.metadata.config.rack_tags).filter(|tag| !tags.contains_key(*tag)).collect();
        (!missing.is_empty() && request.sender.version >= CLIENT_TAGS_STATUS_SINCE).then(|| {
            StatusCode::MissingClientTags.with(format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' \
                 in your Streams config.",
                missing.join(", ")
            ))
        })
    }
}
