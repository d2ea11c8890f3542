//! What a replica is to its partition as the metadata changes, and what becomes of one that is not well.

use crate::io::{LeaderEpoch, Offset};
use crate::metadata::image::{LOST_DIRECTORY, directory_of, was_in_sync};
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::produce::compressed::CompressedRules;
use crate::partition::produce::validate::failure;
use crate::partition::repair::isr_can_spare;
use crate::partition::replica::{Health, Role, Waiter};
use crate::partition::replication::follower::Follower;
use crate::partition::request::{FetchResult, PartitionResponse};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::leader::Leader;
use crate::replication::report::Condition;
use crate::store::{LogOffsets, Storage};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;

/// What has to be done about the replicas of a shard.
#[derive(Debug, Default)]
pub(crate) struct ReplicaActions {
    /// Those that the metadata should have in another directory, by that directory.
    pub(crate) directories: BTreeMap<Uuid, Vec<PartitionKey>>,
    /// Those that are to be copied anew from their leaders.
    pub(crate) to_replace: Vec<PartitionKey>,
}

/// How a replica stands.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaState {
    /// The epoch in which it leads or follows.
    pub leader_epoch: i32,
    /// Whether it takes itself for the leader.
    pub leads: bool,
    /// No fault of its log is known.
    pub is_well: bool,
    /// Of its log.
    pub offsets: LogOffsets,
    /// Exclusive end of what it knows to be committed.
    pub high_watermark: i64,
}

impl<S: Storage> Partitions<S> {
    /// How an open replica stands.
    pub(crate) fn replica_state(&self, key: &PartitionKey) -> Option<ReplicaState> {
        self.by_key.get(key).map(|partition| ReplicaState {
            leader_epoch: partition.leader_epoch,
            leads: matches!(partition.role, Role::Leader(_)),
            is_well: matches!(partition.health, Health::Good | Health::Outdated),
            offsets: partition.offsets,
            high_watermark: partition.high_watermark,
        })
    }

    /// Gives an open partition its role and its rules for compressed batches.
    pub(crate) fn apply_partition_state(&mut self, key: PartitionKey, topic: &TopicImage, compressed: CompressedRules) {
        let (Some(partition), Some(state)) = (self.by_key.get_mut(&key), topic.partition(key.index)) else { return };
        partition.compressed = compressed;
        let is_new_epoch = std::mem::replace(&mut partition.leader_epoch, state.leader_epoch) != state.leader_epoch;
        partition.partition_epoch = state.partition_epoch;
        partition.is_replicated = state.replicas.len() > 1;
        partition.is_awaited &= !state.removing_replicas.is_empty();
        partition.is_being_added = state.adding_replicas.contains(&self.settings.node_id);
        let others = state.isr.iter().filter(|id| **id != self.settings.node_id).count();
        if others < state.isr.len() {
            self.renewing.remove(&key);
            partition.stays_out = false;
            if state.leader >= 0 {
                partition.condition = Condition::Verified;
                partition.is_partial_copy = false;
                partition.agreed_epoch = state.leader_epoch;
            }
        } else {
            partition.is_short = false;
        }
        partition.allows_unclean = topic.settings.unclean_leader_election_enable;
        partition.can_set_aside = !state.directories.is_empty();
        partition.is_last_reserve = others < 2 && partition.can_set_aside && !self.renewing.contains(&key);
        self.store.set_keep_tombstones(partition.log, state.isr.len() < state.replicas.len());
        partition.is_stepping_down &= !is_new_epoch;
        self.needs_review = true;
        if state.leader != self.settings.node_id {
            if is_new_epoch {
                partition.role = Role::Follower(Follower::default());
            }
            if self.has_peers {
                self.store.set_replication_hold(partition.log, partition.retained_from());
            }
            partition.take_region(self.region);
            if is_new_epoch && !marks::planted!("leader: keep producers waiting as a follower") {
                self.dismiss(key, ErrorCode::NotLeaderOrFollower);
            }
            return;
        }
        let wants_successor = matches!(&partition.role, Role::Leader(leader) if leader.wants_successor);
        let mut leader = match &mut partition.role {
            Role::Leader(leader) if !is_new_epoch => std::mem::take(leader),
            _ if marks::planted!("leader: forget where its epoch began") => Leader::new(Offset(0)),
            _ => Leader::new(Offset(partition.offsets.end)),
        };
        leader.wants_successor = wants_successor;
        leader.update_assignment(state, topic.min_isr_to_commit(state), self.now_ms);
        let mut refused = Vec::new();
        if !leader.has_min_isr() {
            // The coordinator's appends go on waiting: it would take their failure to mean that they are not in the log.
            partition.pending.retain(|pending| {
                let Waiter::Produce(ticket, _) = pending.waiter else { return true };
                refused.push((ticket, leader.min_isr_error_message()));
                false
            });
        }
        partition.role = Role::Leader(leader);
        if self.has_peers {
            self.store.set_replication_hold(partition.log, partition.retained_from());
        }
        partition.take_region(self.region);
        for (ticket, message) in refused {
            self.tell_produced(ticket, Err(failure(ErrorCode::NotEnoughReplicasAfterAppend, message)));
        }
        if is_new_epoch {
            self.wake(key);
        }
        self.commit(key);
    }

    /// Whether this broker leads the partition.
    pub(crate) fn leads(&self, key: &PartitionKey) -> bool {
        self.by_key.get(key).is_some_and(|partition| matches!(partition.role, Role::Leader(_)))
    }

    /// Answers all that wait at a partition with `code`.
    pub(in crate::partition) fn dismiss(&mut self, key: PartitionKey, code: ErrorCode) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        self.parked.remove(&key);
        if self.replays.remove(&partition.log).is_some() {
            self.disk.forget_replay(partition.log);
        }
        let (waiters, mut parked) = (partition.take_waiters(-1), std::mem::take(&mut partition.parked));
        parked.extend(std::mem::take(&mut partition.verifying).into_values().flat_map(|verifying| verifying.waiting));
        let (watches, deleting) = (std::mem::take(&mut partition.watches), std::mem::take(&mut partition.deleting));
        waiters.into_iter().for_each(|waiter| self.fail_waiter(waiter, code));
        parked.into_iter().for_each(|parked| self.fail_parked(parked, code.into()));
        watches.into_keys().for_each(|ticket| self.tell(ticket, PartitionResponse::Fetch(FetchResult::failed(code))));
        deleting.into_iter().for_each(|(ticket, _)| self.tell(ticket, PartitionResponse::DeleteRecords(Err(code))));
    }

    /// A replica is at best in this state from now on.
    pub(in crate::partition) fn worsen(&mut self, key: PartitionKey, health: Health) {
        if let Some(partition) = self.by_key.get_mut(&key).filter(|it| it.health < health) {
            (partition.health, self.needs_review) = (health, true);
            self.progressed_followers.insert(key);
        }
    }

    /// Holds the unsettled replicas against what the metadata says of them. One that is not well is first reported as lost, which takes it out of
    /// the ISR, and replaced only when the metadata says that another leads and this one cannot be elected.
    pub(crate) fn replica_actions(&self, image: &MetadataImage, directory_ids: &[Uuid]) -> ReplicaActions {
        let (me, mut care) = (self.settings.node_id, ReplicaActions::default());
        let is_hasty = marks::planted!("follower: copy a damaged replica again instead of repairing it");
        for (key, partition) in self.unsettled() {
            let Some(state) = image.partition(*key).filter(|it| !image.awaits_own_directory(it)) else { continue };
            let is_eligible = was_in_sync(state, me);
            let may_replace = match partition.health {
                Health::Damaged | Health::Fenced if partition.awaits_repair() => false,
                Health::Damaged if partition.has_reports && !isr_can_spare(state, me) && !is_hasty => false,
                Health::Damaged | Health::Fenced => !self.replaced.contains(key),
                Health::Outdated => true,
                Health::Good | Health::OutOfService => false,
            };
            let wants_successor = matches!(&partition.role, Role::Leader(leader) if leader.wants_successor);
            // Outside the ISR it leads only after its log was compared, so it can stay eligible.
            let is_on_hold = partition.health == Health::Fenced
                && partition.awaits_repair()
                && !state.isr.contains(&me)
                && image.compares_logs(state);
            let is_salvaging = self.is_salvaging(partition, image, state);
            let is_lost = partition.is_stepping_down
                || (partition.is_replicated && partition.health >= Health::Fenced && !is_on_hold && !is_salvaging)
                || ((may_replace || wants_successor) && state.isr.iter().any(|id| *id != me));
            let own =
                self.store.location(partition.log).dir.and_then(|dir| directory_ids.get(usize::from(dir.0)).copied());
            // A last leader that comes back with an empty disk must not look as if it had its records.
            let may_be_found = state.leader >= 0
                || !partition.is_replicated
                || partition.offsets.end > 0
                || (is_eligible && image.has_elr());
            match if is_lost { Some(LOST_DIRECTORY) } else { own.filter(|_| may_be_found) } {
                Some(wanted) if wanted != directory_of(state, me) => {
                    care.directories.entry(wanted).or_default().push(*key)
                }
                _ if is_lost && may_replace && state.leader >= 0 && !is_eligible => care.to_replace.push(*key),
                _ => {}
            }
        }
        care
    }

    /// Whether [`Partitions::high_watermark_checkpoint`] may differ from its last result.
    pub(crate) fn has_checkpoint_changes(&self) -> bool {
        !self.by_key.changed(Subscriber::Checkpoint).is_empty()
    }

    /// What a restart should know.
    pub(crate) fn high_watermark_checkpoint(&mut self) -> &HighWatermarks {
        let mut checkpoint = std::mem::take(&mut self.checkpoint);
        while let Some(key) = self.by_key.pop_changed(Subscriber::Checkpoint) {
            self.by_key.subscribe(Subscriber::Checkpoint, &key);
            checkpoint.remove(key);
            self.add_to_checkpoint(key, &mut checkpoint);
        }

        if self.by_key.is_cross_checked() {
            let mut full = HighWatermarks::default();
            self.adopted.keys().chain(self.by_key.keys()).for_each(|key| self.add_to_checkpoint(*key, &mut full));
            assert_eq!(checkpoint, full, "the checkpoint has missed a change");
        }
        self.checkpoint = checkpoint;
        &self.checkpoint
    }

    fn add_to_checkpoint(&self, key: PartitionKey, checkpoint: &mut HighWatermarks) {
        if self.adopted.contains_key(&key) {
            checkpoint.carry_over(&self.checkpointed, key);
        }
        let Some(partition) = self.by_key.get(&key).filter(|it| it.is_replicated) else { return };
        checkpoint.insert(key, LeaderEpoch(partition.leader_epoch), Offset(partition.high_watermark));
        if partition.condition == Condition::Suspect {
            checkpoint.mark_suspect(key);
        }
        if partition.is_partial_copy {
            checkpoint.mark_partial_copy(key);
        }
        partition.salvage_epoch.into_iter().for_each(|epoch| checkpoint.mark_salvaged(key, LeaderEpoch(epoch)));
    }
}
