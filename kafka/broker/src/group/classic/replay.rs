//! What a record of the log says becomes a classic group again.

use super::member::{Member, Protocol};
use super::state::{ClassicGroup, Generation, State};
use crate::group::effects::Effects;
use crate::group::ids::{InstanceId, MemberId};
use crate::group::state::Group;
use protocol::btree::CollectBTree;
use protocol::messages::group_metadata_record::{GroupMetadataValue, MemberMetadata};
use std::collections::BTreeSet;
use std::sync::Arc;

impl ClassicGroup {
    /// The shape that a record tells of `group`.
    pub(crate) fn restored(group: &Group, value: &GroupMetadataValue<'_>) -> Self {
        let protocol: Arc<str> = value.protocol.as_deref().unwrap_or_default().into();
        let state_since_wall_ms = (value.current_state_timestamp >= 0).then_some(value.current_state_timestamp);
        let mut classic = ClassicGroup::new(group, state_since_wall_ms);
        classic.protocol_type = (!value.protocol_type.is_empty()).then(|| value.protocol_type.as_ref().into());
        classic.generation =
            if marks::planted!("broker: reset the group generation") { 0 } else { value.generation.max(0) };
        classic.members = value.members.iter().map(|m| restored_member(m, &protocol)).collect_map();
        let static_members = |(id, m): (&MemberId, &Member)| Some((m.instance.clone()?, id.clone()));
        classic.static_members = classic.members.iter().filter_map(static_members).collect();
        let leader = value.leader.as_deref().map(MemberId::from).filter(|id| classic.members.contains_key(id));
        classic.leader = leader.or_else(|| classic.members.keys().next().cloned());
        if !classic.members.is_empty() {
            classic.state = State::Stable(Generation { protocol, pending_sync: BTreeSet::new() });
        }
        classic
    }

    /// All records were read: sessions begin anew.
    pub(crate) fn finish_replay(&mut self, fx: &mut Effects) {
        self.charge_protocol_type(&fx.long_ids);
        self.members.keys().for_each(|id| self.restart_session(fx, id));
        if self.members.len() > fx.settings.members_max {
            self.prepare_rebalance(fx, "the group is larger than group.max.size");
        }
    }
}

fn restored_member(value: &MemberMetadata<'_>, protocol: &Arc<str>) -> (MemberId, Member) {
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
