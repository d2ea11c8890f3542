//! Membership by the consumer protocol (KIP-848), in which heartbeats join, acknowledge assignments and leave.

use super::Member;
use crate::actor::Actor;
use crate::checks::{Checked, Violation, ensure};
use protocol::ErrorCode;
use protocol::messages::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, TopicPartitions};

/// Longer than any run. A member that is fenced for a slow revocation uses its partitions until it learns of that,
/// which the check for two holders could not distinguish from a bug.
const REBALANCE_MS: i32 = 3_600_000;

impl Member {
    /// Epoch 0 joins. Any other but the member's own must be fenced.
    pub(super) async fn consumer_heartbeat(&mut self, me: &mut Actor, member_epoch: i32) -> Checked {
        if self.id.is_empty() {
            self.id = format!("{} since {}", me.name, me.now().0);
        }
        let is_full = std::mem::replace(&mut self.has_missed_response, true) || member_epoch == 0;
        let owned = TopicPartitions { topic_id: self.topic_id, partitions: self.partitions() };
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone().into(),
            member_id: self.id.clone().into(),
            member_epoch,
            rebalance_timeout_ms: if is_full { REBALANCE_MS } else { -1 },
            subscribed_topic_names: is_full.then(|| vec![self.topic.clone().into()]),
            topic_partitions: Some(if self.positions.is_empty() { Vec::new() } else { vec![owned] }),
            ..Default::default()
        };
        let Some(reply) = self.call(me, 1, &request).await? else { return Ok(()) };
        let response = reply.read();

        let current = self.epoch.unwrap_or(0);
        let is_fenced = member_epoch != current && response.error_code == ErrorCode::FencedMemberEpoch.code();
        if is_fenced || !self.handle_code(me, response.error_code)? {
            return Ok(());
        }
        ensure!(member_epoch == current, Violation::Zombie { group: self.group.clone(), old: member_epoch, current });
        // As if the response were lost: the next heartbeat has the previous epoch and partitions.
        if !me.scene.is_ending.get() && me.rng.below(10) == 0 {
            return Ok(());
        }

        (self.epoch, self.has_missed_response) = (Some(response.member_epoch), false);
        if let Some(assignment) = response.assignment {
            let mut before = std::mem::take(&mut self.positions);
            let assigned = assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions);
            self.positions = assigned.map(|index| (index, before.remove(&index).flatten())).collect();
            self.revoked = before.pop_last().map(|(index, _)| (index, current)).or(self.revoked);
        }
        self.renew(me)
    }

    pub(super) async fn consumer_leave(&mut self, me: &mut Actor) -> Checked {
        let (group_id, member_id) = (self.group.clone().into(), self.id.clone().into());
        self.reset(me);
        let request = ConsumerGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch: -1,
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        self.call(me, 1, &request).await.map(drop)
    }
}
