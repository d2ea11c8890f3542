//! Rebuilds a streams group from its records, which compaction may have left in any order.

use super::layout::Layout;
use super::member::Current;
use super::membership::restart_session;
use super::records::StreamsFact;
use super::state::StreamsGroup;
use super::tasks::Role;
use crate::group::coordinator::Coordinator;
use crate::group::effects::Effects;
use crate::group::ids::{GroupId, MemberId};
use crate::group::modern::INITIAL_EPOCH;
use protocol::btree::CollectBTree;
use std::sync::Arc;

impl Coordinator {
    pub(crate) fn replay_streams(&mut self, id: &GroupId, partition: i32, fact: StreamsFact) {
        let initial = StreamsGroup::initial;
        match fact {
            StreamsFact::Group(metadata) => self.replayed(id, partition, initial).metadata = metadata,
            StreamsFact::Topology(topology) => self.replayed(id, partition, initial).topology = Some(topology),
            StreamsFact::AssignmentEpoch { epoch, wall_ms } => {
                let state = self.replayed(id, partition, initial);
                (state.assignment_epoch, state.assigned_wall_ms) = (epoch, wall_ms);
            }
            StreamsFact::Member(member, metadata) => {
                self.replayed(id, partition, initial).put_metadata(&member, metadata)
            }
            StreamsFact::Target(member, target) => {
                self.replayed(id, partition, initial).members.entry(member).or_default().target = Arc::new(target)
            }
            StreamsFact::Current(member, current) => {
                self.replayed(id, partition, initial).replay_current(&member, current)
            }
            StreamsFact::MemberRemoved(member) => {
                if let Some(state) = self.modern_mut::<StreamsGroup>(id) {
                    state.take(&member);
                }
            }
            StreamsFact::GroupRemoved => self.replay_end::<StreamsGroup>(id),
        }
    }
}

impl StreamsGroup {
    /// If two members have an active task, the later record is right: the append in which the first released it has failed.
    fn replay_current(&mut self, id: &MemberId, current: Current) {
        let holders = current.actives().flat_map(|task| self.other_holders(task, id));
        let outdated =
            holders.filter(|(_, role)| *role == Role::Active).map(|(holder, _)| holder.clone()).collect_set();
        for other in outdated {
            let mut rest = (*self.members[&other].current).clone();
            for tasks in [&mut rest.assigned, &mut rest.revoking] {
                tasks.retain(|task, role| *role != Role::Active || !current.active_since.contains_key(task));
            }
            rest.active_since.retain(|task, _| !current.active_since.contains_key(task));
            self.put_current(&other, rest);
        }

        self.put_current(id, current);
    }

    /// All records were replayed. The first heartbeat finds out whether topics have changed meanwhile.
    pub(super) fn resume(&mut self, fx: &mut Effects, group: &GroupId) {
        self.metadata.epoch = self.metadata.epoch.max(self.assignment_epoch).max(INITIAL_EPOCH);
        self.layout = self.topology.as_ref().and_then(|it| Layout::derive(it, &fx.image).ok()).map(Arc::new);
        self.recharge(&fx.memory);

        self.members.values_mut().for_each(|member| member.has_foreign_endpoints = true);
        for id in self.members.keys() {
            restart_session(fx, group, id);
            self.watch_revocation(fx, group, id);
        }
    }
}
