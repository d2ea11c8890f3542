//! Changes of leaders, ISRs and directory assignments. Each proposes a partition state, and [`elect`] decides the
//! result.

use super::Plan;
use crate::controller::elect::{self, Election};
use crate::controller::limits::REBALANCED_MAX;
use crate::controller::sessions::Sessions;
use crate::metadata::PartitionImage;
use crate::metadata::image::{RECOVERING, was_in_sync};
use protocol::messages::alter_partition::PartitionData;
use protocol::{ErrorCode, Uuid};

impl Plan {
    /// A partition's state, including the records planned so far.
    pub fn partition(&self, topic: Uuid, index: i32) -> Result<PartitionImage, ErrorCode> {
        let topic = self.image.topic_by_id(topic).ok_or(ErrorCode::UnknownTopicId)?;
        topic.partition(index).cloned().ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Like [`Plan::partition`], by topic name.
    pub fn partition_by_name(&self, topic: &str, index: i32) -> Result<PartitionImage, ErrorCode> {
        self.partition(self.image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.id, index)
    }

    /// Runs an election on the proposed state `wanted`, and plans the change, if any. Returns the resulting leader.
    pub(super) fn change_partition(&mut self, old: &PartitionImage, wanted: PartitionImage, election: Election) -> i32 {
        let Some(topic) = self.image.topic_by_id(old.topic_id) else { return -1 };
        let mut new = elect::elect(&self.image, topic, old, wanted, election);

        // Prefer an in-sync replica that its peers can reach, and that is not in maintenance.
        if new.leader != old.leader && election != Election::Preferred && self.unreachable.contains(&new.leader) {
            new.leader = self.reachable_in_sync(&new).unwrap_or(new.leader);
        }
        new.leader = self.substitute_leader(&new, old.leader).unwrap_or(new.leader);
        self.push_partition(old, &new);
        new.leader
    }

    /// The first in-sync replica, other than the leader, that its peers can reach.
    pub(super) fn reachable_in_sync(&self, partition: &PartitionImage) -> Option<i32> {
        let can_lead =
            |id: &i32| *id != partition.leader && partition.isr.contains(id) && self.image.is_usable(partition, *id);
        partition.replicas.iter().copied().filter(can_lead).find(|id| !self.unreachable.contains(id))
    }

    /// Removes an isolated broker from the ISRs that it leads, as far as min ISR allows. Followers may still fetch from
    /// it, but it can neither verify transactions nor write their markers.
    pub(super) fn move_leaders_from(&mut self, broker: i32, sessions: &Sessions) {
        let before = self.image.clone();
        for topic in before.topics() {
            for old in topic.partitions.iter().filter(|it| it.leader == broker) {
                if old.isr.iter().filter(|id| !sessions.has_unreachable_peers(**id)).count()
                    >= topic.min_isr(old).max(1)
                {
                    marks::reached!("controller: moved a leadership from an isolated broker");
                    let isr = old.isr.iter().copied().filter(|id| !sessions.has_unreachable_peers(*id)).collect();
                    self.change_partition(old, PartitionImage { isr, ..old.clone() }, Election::ONLINE);
                }
            }
        }
    }

    /// Plans the record that turns `old` into `new`, if they differ.
    pub(super) fn push_partition(&mut self, old: &PartitionImage, new: &PartitionImage) {
        let Some(topic) = self.image.topic_by_id(old.topic_id) else { return };
        // The partition may still be recovering from an earlier unclean election.
        let was_eligible = was_in_sync(old, new.leader);
        let is_unclean = new.leader_recovery_state > old.leader_recovery_state
            || (new.leader_recovery_state > 0 && new.leader >= 0 && !was_eligible);
        if new.leader != old.leader && is_unclean && new.replicas.len() > 1 {
            self.warn(format!(
                "{}-{}: unclean leader election: broker {} may lack acknowledged records",
                topic.name, old.partition_id, new.leader
            ));
        }
        if new != old {
            self.push(elect::change(old, new).into());
        }
    }

    /// Runs an election for each partition that `concerned` selects, against the brokers' current state.
    pub fn elect_all(&mut self, election: Election, mut concerned: impl FnMut(&PartitionImage) -> bool) {
        let before = self.image.clone();
        for partition in before.partitions().filter(|partition| concerned(partition)) {
            let is_stable = election == Election::ONLINE
                && !self.maintenance.contains(&partition.leader)
                && elect::is_stable(&before, partition);

            // A debug build runs the skipped elections too, to verify the shortcut.
            if !is_stable || cfg!(debug_assertions) {
                let planned = self.records.len();
                self.change_partition(partition, partition.clone(), election);
                assert!(!is_stable || self.records.len() == planned, "an election changes {partition:?}");
            }
        }
    }

    /// Runs preferred leader elections, up to a limit. Returns whether more may be due.
    pub fn rebalance_leaders(&mut self) -> bool {
        let (mut count, unhealthy) = (0, self.placer.unhealthy.clone());
        self.elect_all(Election::Preferred, |partition| {
            let first = partition.replicas.first().filter(|id| partition.leader >= 0 && **id != partition.leader);
            let is_due =
                count < REBALANCED_MAX && first.is_some_and(|id| partition.isr.contains(id) && !unhealthy.contains(id));
            count += usize::from(is_due);
            is_due
        });
        count == REBALANCED_MAX
    }

    /// Handles one partition of an ElectLeaders request.
    pub fn elect_leader(&mut self, topic: &str, index: i32, election: Election) -> Result<(), ErrorCode> {
        let old = self.partition_by_name(topic, index)?;
        let is_satisfied = |leader: i32| {
            if election == Election::Preferred { old.replicas.first() == Some(&leader) } else { leader >= 0 }
        };
        if is_satisfied(old.leader) {
            return Err(ErrorCode::ElectionNotNeeded);
        }
        match election {
            _ if is_satisfied(self.change_partition(&old, old.clone(), election)) => Ok(()),
            Election::Preferred => Err(ErrorCode::PreferredLeaderNotAvailable),
            _ => Err(ErrorCode::EligibleLeadersNotAvailable),
        }
    }

    /// Handles a leader's proposal for its ISR (AlterPartition). Returns the partition's resulting state.
    pub fn alter_partition(
        &mut self,
        leader: i32,
        topic: Uuid,
        request: &PartitionData,
    ) -> Result<PartitionImage, ErrorCode> {
        let old = self.partition(topic, request.partition_index)?;
        let with_epochs = &request.new_isr_with_epochs;
        let isr: Vec<i32> = request.new_isr.iter().copied().chain(with_epochs.iter().map(|it| it.broker_id)).collect();
        let is_subset = old.replicas.iter().filter(|id| isr.contains(id)).count() == isr.len();
        let state = request.leader_recovery_state;
        let is_valid_state =
            state == 0 || (state == RECOVERING && state == old.leader_recovery_state && isr.len() == 1);

        // A leader with a later epoch has newer metadata than this controller, which therefore is no longer the active
        // one.
        if request.leader_epoch > old.leader_epoch || request.partition_epoch > old.partition_epoch {
            return Err(ErrorCode::NotController);
        } else if request.leader_epoch < old.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        } else if leader != old.leader {
            return Err(ErrorCode::InvalidRequest);
        } else if request.partition_epoch < old.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        } else if !is_subset || !isr.contains(&leader) || !is_valid_state {
            return Err(ErrorCode::InvalidRequest);
        }

        // A replica that has restarted since the leader saw it catch up may have lost records (KIP-903).
        let has_restarted =
            with_epochs.iter().any(|it| ![-1, self.image.broker_epoch(it.broker_id)].contains(&it.broker_epoch));
        if has_restarted || isr.iter().any(|id| !self.image.is_usable(&old, *id)) {
            // The leader abandons the proposal. Bumping the partition epoch prevents a delayed copy of it from being
            // accepted later.
            self.push(elect::change(&old, &old).into());
            return Err(ErrorCode::IneligibleReplica);
        }

        // The new ISR may complete a reassignment that removes the leader.
        let wanted = PartitionImage { isr, leader_recovery_state: state, ..old.clone() };
        if self.change_partition(&old, wanted, Election::ONLINE) != leader {
            return Err(ErrorCode::NewLeaderElected);
        }
        self.partition(topic, request.partition_index)
    }

    /// Records the log directory of a broker's replica (AssignReplicasToDirs).
    pub fn assign_directory(&mut self, broker: i32, topic: Uuid, index: i32, directory: Uuid) -> Result<(), ErrorCode> {
        let old = self.partition(topic, index)?;
        if !old.replicas.contains(&broker) {
            return Err(ErrorCode::NotLeaderOrFollower);
        } else if self.image.awaits_directory(&old, broker) {
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        let mut wanted = old.clone();
        elect::assign_directory(&mut wanted, broker, directory);
        self.change_partition(&old, wanted, Election::ONLINE);
        Ok(())
    }
}
