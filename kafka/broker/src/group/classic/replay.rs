//! Rebuilds a classic group from its metadata record.

use super::member::{Member, Protocol};
use super::state::{ClassicGroup, Generation, State};
use crate::group::effects::GroupContext;
use crate::group::ids::{InstanceId, MemberId};
use crate::group::state::Group;
use protocol::btree::CollectBTree;
use protocol::messages::group_metadata_record::{GroupMetadataValue, MemberMetadata};
use std::collections::BTreeSet;
use std::sync::Arc;

impl ClassicGroup {
    /// The state of `group` according to its record.
    pub(crate) fn restored(group: &Group, value: &GroupMetadataValue<'_>) -> Self {
        let protocol: Arc<str> = value.protocol.as_deref().unwrap_or_default().into();
        let state_since_wall_ms = (value.current_state_timestamp >= 0).then_some(value.current_state_timestamp);
        let mut classic = ClassicGroup::new(group, state_since_wall_ms);
        classic.protocol_type = (!value.protocol_type.is_empty()).then(|| value.protocol_type.as_ref().into());
        classic.generation =
            if marks::injected_bug!("broker: reset the group generation") { 0 } else { value.generation.max(0) };
        classic.members = value.members.iter().map(|m| restored_member(m, &protocol)).collect_map();
        let static_members = |(id, m): (&MemberId, &Member)| Some((m.instance.clone()?, id.clone()));
        classic.static_members = classic.members.iter().filter_map(static_members).collect();

        // The record may name no leader, or one that is not a member. Any member then becomes the leader, because a
        // group with members must have one.
        let leader = value.leader.as_deref().map(MemberId::from).filter(|id| classic.members.contains_key(id));
        classic.leader = leader.or_else(|| classic.members.keys().next().cloned());

        // Members are stored only together with an assignment, so a group that has any is Stable.
        if !classic.members.is_empty() {
            classic.state = State::Stable(Generation { protocol, pending_sync: BTreeSet::new() });
        }
        classic
    }

    /// Completes the load. Every member gets a full session timeout in which to find this coordinator.
    pub(crate) fn finish_replay(&mut self, cx: &mut GroupContext) {
        self.charge_protocol_type(&cx.oversized_names);
        self.members.keys().for_each(|id| self.restart_session(cx, id));
        if self.members.len() > cx.settings.members_max {
            self.prepare_rebalance(cx, "the group is larger than group.max.size");
        }
    }
}

fn restored_member(value: &MemberMetadata<'_>, protocol: &Arc<str>) -> (MemberId, Member) {
    // Version 0 of the record has no rebalance timeout.
    let has_rebalance_timeout = value.rebalance_timeout >= 0;
    let member = Member {
        instance: value.group_instance_id.as_deref().map(InstanceId::from),
        client_id: value.client_id.as_ref().into(),
        client_host: value.client_host.as_ref().into(),
        rebalance_timeout_ms: if has_rebalance_timeout { value.rebalance_timeout } else { value.session_timeout },
        session_timeout_ms: value.session_timeout,
        protocols: vec![Protocol { name: protocol.clone(), metadata: value.subscription.as_ref().into() }],
        assignment: value.assignment.as_ref().into(),
        ..Member::default()
    };
    (MemberId::from(&*value.member_id), member)
}
