//! Sends the fetches that [repairs](crate::partition::repair) need. They are ordinary Fetch requests with a reserved replica id.

use super::Purpose;
use super::fetchers::{answers, fetch_call};
use crate::cluster::links::{Lane, Outcome};
use crate::io::Timer;
use crate::limits::{REPAIR_FETCH_BYTES, REPAIR_FETCH_MS};
use crate::partition::repair::{FetchPurpose, RepairFetch};
use crate::replication::repair::REPAIRING_REPLICA;
use crate::replication::session;
use crate::settings::ClusterSettings;
use crate::{Broker, PartitionKey, Store};
use protocol::messages::fetch::{FetchPartition, ReplicaState};
use protocol::messages::{FetchRequest, FetchResponse};
use raft::Address;

impl<S: Store> Broker<S> {
    /// How often this shard has repaired a replica, or verified it after a failed read.
    pub fn repairs_completed(&self) -> u64 {
        self.partitions.repairs_completed
    }

    pub(super) fn drive_repairs(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        if std::mem::take(&mut self.partitions.wants_checkpoint) {
            self.store_high_watermarks();
        }

        let mut fetches = self.partitions.drive_repairs(self.now, &self.image, timer);
        fetches.append(&mut self.partitions.poll_peer_compaction(&self.image));
        fetches.extend(std::iter::from_fn(|| self.partitions.poll_source_check()));
        fetches.into_iter().for_each(|fetch| self.send_repair_fetch(fetch, cluster));
    }

    /// Sets the replica aside and copies it again, once its leader is known to be a good source.
    pub(super) fn replace_when_safe(&mut self, key: PartitionKey, cluster: &ClusterSettings) {
        if self.partitions.may_set_aside(key, &self.image) {
            self.replace_replica(key);
        } else if let Some(fetch) = self.partitions.poll_source_check() {
            self.send_repair_fetch(fetch, cluster);
        }
    }

    fn send_repair_fetch(&mut self, fetch: RepairFetch, cluster: &ClusterSettings) {
        let Some(endpoint) = self.image.endpoint(fetch.peer, &cluster.inter_broker_listener_name) else {
            self.partitions.repair_fetched(fetch, None);
            self.cluster.wake_ms = 0;
            return;
        };
        let (current_leader_epoch, last_fetched_epoch) = match fetch.purpose {
            FetchPurpose::Range { next_epoch, .. } => (-1, next_epoch),
            FetchPurpose::SourceCheck { leader_epoch } => (leader_epoch, -1),
            FetchPurpose::FirstDirty => (-1, -1),
        };
        let partition = FetchPartition {
            partition: fetch.key.index,
            current_leader_epoch,
            fetch_offset: fetch.offset,
            last_fetched_epoch,
            partition_max_bytes: REPAIR_FETCH_BYTES,
            ..FetchPartition::default()
        };
        let request = FetchRequest {
            replica_state: ReplicaState { replica_id: REPAIRING_REPLICA, replica_epoch: -1 },
            // READ_COMMITTED only adds the list of aborted transactions here.
            isolation_level: 1,
            topics: session::topics([(fetch.key, partition)]),
            ..FetchRequest::default()
        };
        let (to, deadline_ms) =
            (Address { host: endpoint.host, port: endpoint.port }, self.now.mono_ms + REPAIR_FETCH_MS);
        self.cluster.links.call(&to, Lane::Repairs, fetch_call(request), Purpose::Repair(fetch), deadline_ms);
    }

    pub(super) fn repair_answered(&mut self, fetch: RepairFetch, outcome: &Outcome<S::Chunk>) {
        let response = outcome.read(FetchResponse::decode).unwrap_or_default();
        self.partitions
            .repair_fetched(fetch, answers(&response).find(|(key, _)| *key == fetch.key).map(|(_, data)| data));
    }
}
