//! Offset expiry (KIP-211). A group with members keeps the offsets of its subscribed topics.
//! `offsets.retention.minutes` counts from when a classic group became Empty, and otherwise from the last commit.

use super::classic::state::{ClassicGroup, State};
use super::coordinator::GroupCoordinator;
use super::ids::GroupId;
use super::offsets::{Committed, TopicPartition};
use super::state::{Group, GroupKind};
use super::timers::Timer;

/// What the retention check does with a group.
#[derive(Debug, PartialEq, Eq)]
enum ExpiryAction {
    /// Nothing has expired.
    Keep,
    /// These offsets have expired.
    DeleteOffsets(Vec<TopicPartition>),
    /// The group is Empty, and has no offsets that are still retained.
    DeleteGroup,
}

impl GroupCoordinator {
    /// Checks all groups for expiry, and schedules the next check.
    pub(crate) fn expire(&mut self) {
        self.cx.set_timer(Timer::Expiry, self.cx.settings.retention_check_interval_ms);

        // Expiry is suspended while this node's clock is not trusted, and during a forced recovery of the quorum. Using
        // the earliest possible time then keeps all offsets. Groups without offsets are still deleted.
        let wall_ms = if self.cx.image.permits_expiry() { self.cx.now.wall_ms } else { i64::MIN };
        let ids: Vec<GroupId> = self.groups.keys().cloned().collect();
        for id in ids {
            let Some(group) = self.groups.get(&id) else { continue };
            if self.check_partition(Some(group.partition)).is_err() || !group.commits_offsets() {
                continue;
            }
            match group.decide_expiry(self.cx.settings.offsets_retention_ms, wall_ms) {
                ExpiryAction::Keep => {}
                ExpiryAction::DeleteGroup => self.write_group_tombstones(&id, None),
                ExpiryAction::DeleteOffsets(removed) => group.write_offset_tombstones(&mut self.cx, removed),
            }
        }
    }
}

impl Group {
    fn decide_expiry(&self, retention_ms: i64, wall_ms: i64) -> ExpiryAction {
        let expired = self.expired(retention_ms, wall_ms);
        let has_pending_members = self.classic().is_some_and(|classic| !classic.pending_members.is_empty());
        if self.is_empty() && !has_pending_members && expired.len() == self.offsets.keys().len() {
            ExpiryAction::DeleteGroup
        } else if expired.is_empty() {
            ExpiryAction::Keep
        } else {
            ExpiryAction::DeleteOffsets(expired)
        }
    }

    /// The offsets that have expired.
    fn expired(&self, retention_ms: i64, wall_ms: i64) -> Vec<TopicPartition> {
        let counts_from = |committed: &Committed| match &self.kind {
            // A modern group keeps the offsets of subscribed topics. The others expire by their commit time.
            GroupKind::OffsetsOnly | GroupKind::Modern(_) => Some(committed.committed_ms),
            GroupKind::Classic(classic) => classic.retention_start_ms(committed),
        };
        let is_expired = |committed: &Committed| match (committed.expires_ms, counts_from(committed)) {
            (_, None) => false,
            (Some(expires_ms), Some(_)) => wall_ms >= expires_ms,
            (None, Some(from_ms)) => wall_ms.saturating_sub(from_ms) >= retention_ms,
        };
        self.offsets.settled_if(|topic, committed| is_expired(committed) && !self.is_subscribed_to(topic))
    }
}

impl ClassicGroup {
    /// The time from which an offset's retention counts, or `None` if it cannot expire in this state.
    fn retention_start_ms(&self, committed: &Committed) -> Option<i64> {
        match &self.state {
            _ if self.protocol_type.is_none() => Some(committed.committed_ms),
            State::Empty => Some(self.state_since_wall_ms.unwrap_or(committed.committed_ms)),
            State::Stable(_) if self.has_consumer_protocol_type() => Some(committed.committed_ms),
            State::PreparingRebalance { .. } | State::CompletingRebalance { .. } | State::Stable(_) => None,
        }
    }
}
