//! Makes a replica the leader or a follower as the metadata changes: Kafka's `makeLeader` and `makeFollower`.

use crate::config::schemas::SchemaRules;
use crate::io::{LeaderEpoch, Offset};
use crate::metadata::{PartitionImage, TopicImage};
use crate::partition::produce::compressed::CompressedBatchRules;
use crate::partition::replica::Partition;
use crate::partition::replicas::Change;
use crate::partition::request::{ProduceError, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;

impl<S: Storage> Partitions<S> {
    /// Applies an open partition's leader, replicas and ISR, and its topic's rules for compressed batches.
    pub(crate) fn apply_partition_state(
        &mut self,
        key: PartitionKey,
        topic: &TopicImage,
        compressed: CompressedBatchRules,
    ) {
        let (Some(partition), Some(state)) = (self.table.get_mut(&key), topic.partition(key.index)) else { return };
        let (me, leader_epoch) = (self.settings.node_id, LeaderEpoch(state.leader_epoch));
        let is_new_epoch = leader_epoch != partition.metadata.leader_epoch();

        let is_in_isr = state.isr.contains(&me);
        if is_in_isr {
            partition.disk.allow_isr_membership();
            if state.leader >= 0 {
                // A leader adds a follower at its first fetch, before the response that shows its data loss epoch.
                let is_uncompared = state.leader != me && partition.may_have_missed_unclean_election();
                let matched_epoch = if is_uncompared { partition.status.matched_epoch() } else { leader_epoch };
                partition.status.confirm_in_sync(matched_epoch);
            }
        } else {
            partition.disk.clear_append_failure();
        }
        partition.compressed = compressed;
        // Clear any wait for the schema registry, because a role change below may fail the append that is waiting.
        (partition.schemas, partition.schema_wait) = (SchemaRules::of(&topic.overrides), None);
        partition.metadata.update(topic, state, me, !is_in_isr && self.features.repairs().is_recopying(key));
        partition.repair.update_reassignment(state);
        self.needs_replica_check = true;

        // A replica that is out of sync must still see every tombstone and marker when it catches up.
        self.store.set_keep_tombstones(partition.log, state.isr.len() < state.replicas.len());

        let mut under_min_isr = Vec::new();
        if state.leader == me {
            if is_new_epoch || !partition.status.is_leader() {
                let forgets = marks::injected_bug!("leader: forget where its epoch began");
                partition.status.become_leader(if forgets { Offset(0) } else { partition.offsets.log_end() });
            }
            under_min_isr = partition.update_isr(state, topic.min_isr_to_commit(state), self.now_ms);
        } else if is_new_epoch {
            partition.status.become_follower();
        }
        if self.has_peers {
            partition.update_replication_hold(&mut self.store);
        }
        partition.apply_region_mode(self.features.region().mode());
        self.report(key, Change::RoleChanged(state));

        if state.leader == me {
            for (reply_to, error) in under_min_isr {
                self.fail_produce(reply_to, error);
            }
            // Delayed fetches must learn that their leader epoch is fenced.
            if is_new_epoch {
                self.wake_delayed_fetches(key);
            }
            // The ISR may have shrunk.
            self.maybe_advance_high_watermark(key);
        } else if is_new_epoch && !marks::injected_bug!("leader: keep producers waiting as a follower") {
            self.fail_delayed_operations(key, ErrorCode::NotLeaderOrFollower);
        }
    }
}

impl<C> Partition<C> {
    /// Gives the leader its replicas and ISR. If that leaves it under min ISR, returns the waiting produces, which must fail.
    ///
    /// Coordinators' appends keep waiting, because a coordinator would take a failure to mean that its records are not in the log.
    fn update_isr(&mut self, state: &PartitionImage, min_isr: usize, now_ms: u64) -> Vec<(ReplyTo, ProduceError)> {
        let Some(leader) = self.status.as_leader_mut() else { unreachable!("the caller has made it the leader") };
        leader.update_assignment(state, min_isr, now_ms);
        if leader.has_min_isr() {
            return Vec::new();
        }

        let error = || ProduceError::new(ErrorCode::NotEnoughReplicasAfterAppend, leader.min_isr_error_message());
        self.purgatory.take_uncommitted_produces().into_iter().map(|reply_to| (reply_to, error())).collect()
    }
}
