//! What a shard reports for metrics and status requests, and the recording of request latencies.

use crate::counters::{Counters, QuorumReading, ReplicaReading, ReplicationCounters};
use crate::partition::ReplicaState;
use crate::{Broker, ConnId, PartitionKey, Storage};
use protocol::ApiKey;
use protocol::region::Report;
use std::ops::Range;

impl<S: Storage> Broker<S> {
    /// Sets the clock for request latencies. Call it once per iteration of the event loop.
    pub fn set_request_clock(&mut self, mono_us: u64) {
        self.request_clock_us = mono_us;
    }

    /// Records the latencies of consecutive requests whose responses leave now.
    pub(super) fn record_latencies(&mut self, conn: ConnId, seqs: Range<u64>) {
        let Some(conn) = self.connections.by_id.get_mut(&conn) else { return };
        let in_flight = &mut conn.in_flight;
        let mut seq = seqs.start;
        while seq < seqs.end {
            let request = in_flight.iter().position(|it| it.0 == seq).and_then(|at| in_flight.remove(at));
            seq += 1;
            let Some((first, key, since_us)) = request else { continue };

            // Requests that arrived in the same iteration have the same latency.
            while seq < seqs.end && in_flight.pop_front_if(|next| *next == (seq, key, since_us)).is_some() {
                seq += 1;
            }
            let latency_us = self.request_clock_us.saturating_sub(since_us);
            self.counters.record_responses(key, latency_us, seq - first);
            if key == ApiKey::Fetch && (conn.is_follower || conn.client.is_on_controller_listener) {
                self.replication_counters.follower_fetches.record(latency_us, seq - first);
            }
        }
    }

    /// ISR changes, and fetch latency by kind of sender.
    pub fn replication_counters(&self) -> ReplicationCounters {
        let fetches = self.counters.latencies.get(ApiKey::Fetch as usize).copied().unwrap_or_default();
        let consumer_fetches = fetches.without(&self.replication_counters.follower_fetches);
        ReplicationCounters { consumer_fetches, ..self.replication_counters }
    }

    /// A copy of all counters.
    pub fn counters(&self) -> Counters {
        let mut counters = self.counters.clone();
        self.fetch_sessions.fetch_counts().for_each(|(topic, count)| counters.add_fetches(topic, count));
        Counters {
            appended: self.partitions.counters.appended,
            denials: self.audit.denials(),
            unclean_elections: self.controller_host.controller.as_ref().map_or(0, |it| it.unclean_elections()),
            ..counters
        }
    }

    /// How often this shard has accessed the state of a partition: a measure of work that is independent of the
    /// machine.
    pub fn partition_visits(&self) -> u64 {
        self.partitions.visits()
    }

    /// Each listener's name, and its number of connections on this shard.
    pub fn connections_by_listener(&self) -> Vec<(String, usize)> {
        let count_of = |name: &str| {
            let counts = self.connections.count_by_address.iter();
            counts.filter(|(local, _)| self.settings.listener_at(**local) == name).map(|(_, count)| count).sum()
        };
        self.settings.listeners.iter().map(|listener| (listener.name.clone(), count_of(&listener.name))).collect()
    }

    /// Up to `count` replicas of this shard, starting after the key `after`. Paging keeps a scrape from stalling the
    /// shard.
    pub fn replicas(&self, after: Option<PartitionKey>, count: usize) -> Vec<ReplicaReading> {
        self.partitions.readings(after, count)
    }

    /// The number of records that the primary region deleted before this shard had replicated them.
    pub fn region_skipped_records(&self) -> u64 {
        self.partitions.counters.region_skipped_records
    }

    /// On the active controller: this region's replication report if it is a follower region, or else the reports of
    /// its follower regions.
    pub fn region_reports(&self) -> Vec<Report> {
        self.cluster.region.reports(self.now)
    }

    /// On the active controller: why the balancer's job makes no progress, if it has been stalled for some time.
    #[doc(hidden)]
    pub fn job_stall(&self) -> Option<String> {
        self.controller_host.controller.as_ref()?.job_stall(self.now.mono_ms)
    }

    /// How often this shard has repaired a replica, or verified it after a failed read.
    pub fn repairs_completed(&self) -> u64 {
        self.partitions.counters.repairs_completed
    }

    /// The state of this shard's replica of a partition, if it has one.
    pub fn replica_state(&self, key: &PartitionKey) -> Option<ReplicaState> {
        self.partitions.replica_state(key)
    }

    /// The local log start offset of this shard's replica of a partition, if it has one.
    #[doc(hidden)]
    pub fn local_log_start(&self, key: &PartitionKey) -> Option<i64> {
        self.partitions.local_log_start(key)
    }

    /// The segments of this shard's replica of a partition, oldest first.
    #[doc(hidden)]
    pub fn local_segments(&self, key: &PartitionKey) -> Vec<log_types::SegmentInfo> {
        self.partitions.local_segments(key)
    }

    /// Whether this shard coordinates the group, and has loaded it.
    pub fn has_loaded_group(&self, group: &str) -> bool {
        self.coordinators.groups.coordinator.check_active(&group.into()).is_ok()
    }

    /// The first offset that the replica should have, if its oldest segment files are missing.
    pub fn missing_start(&self, key: &PartitionKey) -> Option<i64> {
        self.partitions.missing_start(key)
    }

    /// The number of records that this shard's replicas have moved to `-stray` directories, because their leaders
    /// lacked them.
    pub fn records_set_aside(&self) -> u64 {
        self.partitions.counters.stray_records
    }

    /// The state of the metadata quorum. On shard 0.
    pub fn quorum_reading(&self) -> Option<QuorumReading> {
        let quorum = self.quorum()?;
        Some(QuorumReading {
            state: quorum.state(),
            // A node still remembers its epoch's leader while it looks for another.
            leader: quorum.leader().leader_id.filter(|_| quorum.has_caught_up()),
            vote: quorum.voted_for(),
            epoch: quorum.leader().epoch,
            log_end: quorum.log_end().offset,
            high_watermark: quorum.high_watermark(),
        })
    }
}
