//! Rebuilds share groups from their records.

use super::records::ShareFact;
use super::state::ShareGroup;
use crate::group::coordinator::Coordinator;
use crate::group::ids::GroupId;

impl Coordinator {
    pub(in crate::group) fn replay_share(&mut self, id: &GroupId, partition: i32, fact: ShareFact) {
        match fact {
            ShareFact::Deleted => self.replay_end::<ShareGroup>(id),
            ShareFact::MemberLeft(member) => _ = self.modern_mut::<ShareGroup>(id).map(|it| it.members.remove(&member)),
            ShareFact::OtherTombstone => {}
            fact => self.replayed(id, partition, ShareGroup::initial).replay(fact),
        }
    }
}

impl ShareGroup {
    /// After compaction, any of a member's records may come first.
    fn replay(&mut self, fact: ShareFact) {
        match fact {
            ShareFact::Epoch { epoch, topics_hash } => (self.epoch, self.topics_hash) = (epoch, topics_hash),
            ShareFact::AssignmentEpoch { epoch, wall_ms } => {
                (self.assignment_epoch, self.assigned_wall_ms) = (epoch, wall_ms)
            }
            ShareFact::Member(id, metadata) => self.members.entry(id).or_default().metadata = metadata,
            ShareFact::Target(id, target) => self.members.entry(id).or_default().target = target,
            ShareFact::Current(id, current) => self.members.entry(id).or_default().current = current,
            ShareFact::Topics(topics) => self.topics = topics,
            ShareFact::Deleted | ShareFact::MemberLeft(_) | ShareFact::OtherTombstone => {
                unreachable!("tombstones create no group")
            }
        }
    }
}
