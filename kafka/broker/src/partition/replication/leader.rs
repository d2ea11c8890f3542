//! The leader's side of replication: follower fetches as acknowledgements, and ISR changes. The rules are in
//! [`Leader`](crate::replication::leader::Leader).

use crate::io::{Offset, PartitionEpoch};
use crate::limits::REPLICA_CHECK_MS;
use crate::partition::fetch::read::diverging_epoch;
use crate::partition::request::{FetchClient, FetchParams, ReplicaFetch};
use crate::partition::{PartitionKey, Partitions};
use crate::replication::repair::REPAIRING_REPLICA;
use crate::settings::ClusterSettings;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::messages::alter_partition::{BrokerState, PartitionData};

impl<S: Storage> Partitions<S> {
    /// Records a follower's progress from its fetch, which may advance the high watermark. A fetch that is out of range or whose
    /// log has diverged acknowledges nothing.
    pub(in crate::partition) fn record_follower_fetch(
        &mut self,
        key: PartitionKey,
        params: &FetchParams,
        fetch: ReplicaFetch,
    ) -> Result<(), ErrorCode> {
        let partition = self.table.get_mut(&key).ok_or(ErrorCode::NotLeaderOrFollower)?;
        if fetch.id == REPAIRING_REPLICA {
            return Ok(());
        }
        partition.check_leader(params.current_leader_epoch)?;

        let fetch_offset = Offset(params.offset);
        if partition.offsets.is_in_range(fetch_offset)
            && diverging_epoch(&self.store, partition, params).is_none()
            && let Some(leader) = partition.status.as_leader_mut()
        {
            leader.record_fetch(fetch, fetch_offset, partition.offsets.log_end(), self.now_ms)?;
            self.needs_replica_check |= leader.can_expand_isr(partition.offsets.high_watermark(), self.now_ms);
            self.maybe_advance_high_watermark(key);
        }
        Ok(())
    }

    /// Records a follower's progress from a one-way acknowledgement. Its fetches get the same error, if there is one.
    pub(in crate::partition) fn record_acknowledgement(&mut self, key: PartitionKey, params: &FetchParams) {
        if let FetchClient::Follower(fetch) = params.client {
            _ = self.record_follower_fetch(key, params, fetch);
        }
    }

    /// Wakes the followers' delayed fetches for the records that were appended since the last `Input::Tick`. They are
    /// not durable on the leader yet, so all replicas write them in parallel.
    pub(crate) fn wake_followers(&mut self) {
        for key in std::mem::take(&mut self.followers_to_wake) {
            // `get_mut` marks the partition as changed, so fetch sessions that skip it as idle check it again.
            let Some(partition) = self.table.get_mut(&key) else { continue };
            for (reply_to, params) in partition.purgatory.delayed_fetches() {
                if matches!(params.client, FetchClient::Follower(_)) {
                    self.delayed_fetches.wake(*reply_to, key);
                }
            }
            self.delayed_fetches.wake_parked(partition.purgatory.parked_fetches(), key);
        }
    }

    /// The ISR changes to send to the controller in an AlterPartition request. `me` is this broker.
    pub(crate) fn propose_isr_changes(
        &mut self,
        me: &BrokerState,
        cluster: &ClusterSettings,
    ) -> Vec<(PartitionKey, PartitionData)> {
        let mut proposals = Vec::new();
        for key in &self.keys_to_check() {
            let Some(partition) = self.table.get_mut(key).filter(|it| it.is_serving()) else { continue };
            let Some(leader) = partition.status.as_leader_mut() else { continue };
            let can_hand_over = partition.metadata.supports_replica_reports();

            // If every follower lags, the fault may be this leader's. They stay in the ISR long enough for one to take over.
            let mut lag_ms_max = cluster.replica_lag_time_max_ms;
            if can_hand_over && leader.would_shrink_to_leader(lag_ms_max, self.now_ms) {
                lag_ms_max = lag_ms_max.max(cluster.peer_timeout_ms() + 3 * REPLICA_CHECK_MS);
            }

            // A follower that stops fetching is removed from the ISR only after a leadership handover has had time to
            // happen. The timeout grows with `replica.lag.time.max.ms`, because on a slow link one response can take
            // long to arrive.
            let fetch_timeout_ms =
                (cluster.replica_lag_time_max_ms / 5).max(cluster.peer_timeout_ms() + 2 * REPLICA_CHECK_MS);
            leader.mark_unreachable_followers(if can_hand_over { fetch_timeout_ms } else { u64::MAX }, self.now_ms);

            let (high_watermark, log_end) = (partition.offsets.high_watermark(), partition.offsets.log_end());
            let Some(followers) = leader.propose_isr(high_watermark, log_end, lag_ms_max, self.now_ms) else {
                continue;
            };
            assert!(followers.iter().all(|it| it.broker_id != me.broker_id), "{key:?}: the leader is its own follower");
            let proposal = PartitionData {
                partition_index: key.index,
                leader_epoch: partition.metadata.leader_epoch().0,
                partition_epoch: leader.partition_epoch().0,
                new_isr_with_epochs: std::iter::once(me.clone()).chain(followers).collect(),
                ..PartitionData::default()
            };
            proposals.push((*key, proposal));
        }
        proposals
    }

    /// The controller has definitively rejected the ISR change that was based on `partition_epoch`.
    pub(crate) fn handle_isr_change_rejected(&mut self, key: PartitionKey, partition_epoch: PartitionEpoch) {
        if let Some(leader) = self.table.get_mut(&key).and_then(|partition| partition.status.as_leader_mut())
            && leader.partition_epoch() == partition_epoch
        {
            leader.withdraw_proposal(self.now_ms + REPLICA_CHECK_MS);
            // The high watermark no longer waits for the followers that the change would have added.
            self.maybe_advance_high_watermark(key);
        }
    }
}
