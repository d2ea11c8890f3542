//! Committing: from what replicas have flushed to the high watermark, and to who waited for it. The rules are
//! [`Leader`](crate::replication::leader::Leader)'s.

use crate::io::{Offset, PartitionEpoch};
use crate::limits::REVIEW_MS;
use crate::partition::fetch::diverging;
use crate::partition::replica::Role;
use crate::partition::request::{FetchClient, FetchParams, PartitionResponse, ReplicaFetch};
use crate::partition::{PartitionKey, Partitions};
use crate::replication::repair::REPAIRING_REPLICA;
use crate::settings::ClusterSettings;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::messages::alter_partition::{BrokerState, PartitionData};

impl<S: Storage> Partitions<S> {
    /// Raises the high watermark as far as it may go now.
    pub(in crate::partition) fn commit(&mut self, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key).filter(|partition| partition.is_serving()) else { return };
        let committed = match &partition.role {
            Role::Leader(leader) => {
                let previous = self.store.checkpointed_log_start(partition.log).unwrap_or(i64::MAX);
                let start = leader.low_watermark(Offset(partition.intended_start().min(previous))).0;
                let deleted = partition.deleting.extract_if(.., |(_, offset)| *offset <= start);
                self.outputs.extend(deleted.map(|(ticket, _)| {
                    crate::partition::PartitionOutput::Response(ticket, PartitionResponse::DeleteRecords(Ok(start)))
                }));
                leader.committed_offset(Offset(partition.offsets.durable), self.now_ms).map(|offset| offset.0)
            }
            Role::Follower(follower) => Some(follower.committed.min(partition.offsets.durable)),
        };
        let Some(upto) = committed.filter(|upto| *upto > partition.high_watermark) else { return };
        assert!(upto <= partition.offsets.durable, "{key:?}: {upto} is committed, but not durable here");
        partition.high_watermark = upto;
        partition.producers.transactions.settle(upto);
        partition.follow_start(&mut self.store);
        if self.has_peers {
            self.store.set_replication_hold(partition.log, partition.retained_from());
        }
        for waiter in crate::partition::produce::take_ready(&mut partition.pending, upto, &mut self.acknowledged) {
            self.release(key, waiter);
        }
        self.wake(key);
    }

    /// Takes a follower's fetch as its acknowledgement, unless its log is not a part of ours.
    pub(in crate::partition) fn replica_fetched(
        &mut self,
        key: PartitionKey,
        ask: &FetchParams,
        fetch: ReplicaFetch,
    ) -> Result<(), ErrorCode> {
        let partition = self.by_key.get_mut(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if fetch.id == REPAIRING_REPLICA {
            return Ok(());
        }
        partition.check_leader(ask.current_leader_epoch)?;
        let offsets = partition.offsets;
        if (offsets.start..=offsets.end).contains(&ask.offset)
            && diverging(&self.store, partition, ask).is_none()
            && let Role::Leader(leader) = &mut partition.role
        {
            leader.record_fetch(fetch, Offset(ask.offset), Offset(offsets.end), self.now_ms)?;
            self.needs_review |= leader.can_expand_isr(Offset(partition.high_watermark), self.now_ms);
            self.commit(key);
        }
        Ok(())
    }

    /// Gives the followers that wait what was appended in this turn, before it is flushed here.
    pub(crate) fn wake_followers(&mut self) {
        for key in std::mem::take(&mut self.unsent) {
            // The mutable access has the followers' idle watches checked too.
            let watches = self.by_key.get_mut(&key).into_iter().flat_map(|partition| &partition.watches);
            let followers = watches.filter(|(_, ask)| matches!(ask.client, FetchClient::Follower(_)));
            self.woken.extend(followers.map(|(ticket, _)| (*ticket, key)));
        }
    }

    /// The ISRs that the controller has to be asked for now; `me` is this broker.
    pub(crate) fn propose_isr_changes(
        &mut self,
        me: &BrokerState,
        cluster: &ClusterSettings,
    ) -> Vec<(PartitionKey, PartitionData)> {
        let mut proposals = Vec::new();
        for key in &self.unsettled_keys() {
            let Some(partition) = self.by_key.get_mut(key).filter(|it| it.is_serving()) else { continue };
            let Role::Leader(leader) = &mut partition.role else { continue };
            let mut lag_ms_max = cluster.replica_lag_time_max_ms;
            if partition.has_reports && leader.would_shrink_to_leader(lag_ms_max, self.now_ms) {
                // The fault may be this leader's, and a successor has to be in the ISR.
                lag_ms_max = lag_ms_max.max(cluster.unheard_ms() + 3 * REVIEW_MS);
            }
            // It comes after a handover, and grows with the setting: on a slow link, one response can take long to arrive.
            let silence_ms_max = (cluster.replica_lag_time_max_ms / 5).max(cluster.unheard_ms() + 2 * REVIEW_MS);
            leader
                .mark_unreachable_followers(if partition.has_reports { silence_ms_max } else { u64::MAX }, self.now_ms);
            let Some(followers) = leader.propose_isr(
                Offset(partition.high_watermark),
                Offset(partition.offsets.end),
                lag_ms_max,
                self.now_ms,
            ) else {
                continue;
            };
            assert!(followers.iter().all(|it| it.broker_id != me.broker_id), "{key:?}: the leader is its own follower");
            let proposal = PartitionData {
                partition_index: key.index,
                leader_epoch: partition.leader_epoch,
                partition_epoch: leader.partition_epoch().0,
                new_isr_with_epochs: std::iter::once(me.clone()).chain(followers).collect(),
                ..PartitionData::default()
            };
            proposals.push((*key, proposal));
        }
        proposals
    }

    /// Commits what has waited only for a follower that was about to join, and has not.
    pub(crate) fn advance_high_watermarks(&mut self) {
        let behind = self.unsettled().filter(|(_, partition)| partition.high_watermark < partition.offsets.durable);
        for key in behind.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.commit(key);
        }
    }

    /// The controller has refused for good what was proposed on top of that epoch.
    pub(crate) fn handle_isr_change_rejected(&mut self, key: PartitionKey, partition_epoch: PartitionEpoch) {
        if let Some(Role::Leader(leader)) = self.by_key.get_mut(&key).map(|partition| &mut partition.role)
            && leader.partition_epoch() == partition_epoch
        {
            leader.withdraw_proposal(self.now_ms + REVIEW_MS);
            self.commit(key);
        }
    }
}
