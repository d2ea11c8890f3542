//! Membership by the classic protocol.

use super::{Member, SESSION_MS, embedded};
use crate::actor::Actor;
use crate::checks::{Checked, Violation, ensure};
use protocol::ErrorCode;
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::messages::{HeartbeatRequest, LeaveGroupRequest};

impl Member {
    pub(super) async fn join(&mut self, me: &mut Actor) -> Checked {
        let metadata = embedded::subscription(&self.topic).into();
        let request = JoinGroupRequest {
            group_id: self.group.clone().into(),
            session_timeout_ms: SESSION_MS as i32,
            rebalance_timeout_ms: 2 * SESSION_MS as i32,
            member_id: self.id.clone().into(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata }],
            ..Default::default()
        };
        let known = me.scene.group(&self.group).generation;
        let Some(reply) = self.call(me, if self.is_old { 1 } else { 4 }, &request).await? else { return Ok(()) };
        let response = reply.read();
        if response.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = response.member_id.to_string();
            return Ok(());
        } else if !self.handle_code(me, response.error_code)? {
            return Ok(());
        }

        let (group, got) = (self.group.clone(), response.generation_id);
        ensure!(got >= known || self.sent_at.is_none(), Violation::GenerationWentBack { group, known, got });
        self.id = response.member_id.to_string();

        // Only the group leader gets the list of members.
        let count = self.partition_count(me);
        self.assigned_count = (response.leader == response.member_id).then_some(count);
        let assignments = response.members.iter().zip(0..).map(|(member, first)| {
            let partitions = (first..count as i32).step_by(response.members.len()).collect();
            let assignment = embedded::assignment(&self.topic, partitions).into();
            SyncGroupRequestAssignment { member_id: member.member_id.clone(), assignment }
        });
        self.sync(me, got, assignments.collect()).await
    }

    async fn sync(
        &mut self,
        me: &mut Actor,
        generation_id: i32,
        assignments: Vec<SyncGroupRequestAssignment<'_>>,
    ) -> Checked {
        let (group_id, member_id) = (self.group.clone().into(), self.id.clone().into());
        let request = SyncGroupRequest { group_id, generation_id, member_id, assignments, ..Default::default() };
        let Some(reply) = self.call(me, 2, &request).await? else { return Ok(()) };
        let response = reply.read();
        if !self.handle_code(me, response.error_code)? {
            return Ok(());
        }

        self.epoch = Some(generation_id);
        self.heartbeat_at = me.now().plus_millis(SESSION_MS / 6);
        self.positions = embedded::assigned(&response.assignment)?.into_iter().map(|index| (index, None)).collect();
        if self.is_in_mixed_group {
            self.renew(me)
        } else {
            me.scene.group(&self.group).owns(generation_id, &self.id, &self.partitions())
        }
    }

    pub(super) async fn classic_heartbeat(&mut self, me: &mut Actor, generation_id: i32) -> Checked {
        // In this protocol, the leader has to notice new partitions.
        if self.assigned_count.is_some_and(|count| count < self.partition_count(me)) {
            self.release(me);
            return Ok(());
        }

        let (group_id, member_id) = (self.group.clone().into(), self.id.clone().into());
        let request = HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() };
        let Some(reply) = self.call(me, 2, &request).await? else { return Ok(()) };
        let code = reply.read().error_code;
        if self.handle_code(me, code)? && self.is_in_mixed_group { self.renew(me) } else { Ok(()) }
    }

    pub(super) async fn classic_leave(&mut self, me: &mut Actor) -> Checked {
        let (group_id, member_id) = (self.group.clone().into(), self.id.clone().into());
        self.reset(me);
        self.call(me, 2, &LeaveGroupRequest { group_id, member_id, ..Default::default() }).await.map(drop)
    }
}
