//! Driving a node of a cluster. Inputs only note what happened; all that follows from them is done once a turn, in
//! [`Broker::drive_cluster`], so that one request speaks for many partitions.
//!
//! Shard 0 has [`quorum`], [`membership`], [`probes`] and [`forward`]. Every shard has [`fetchers`], [`review`], [`stranded`] and [`transactions`]
//! for its own partitions, and in a follower [`region`].

mod disks;
mod fetchers;
mod forward;
mod membership;
mod probes;
mod quorum;
pub(super) mod region;
mod repairs;
mod review;
mod sickness;
mod stranded;
mod transactions;

use crate::cluster::health::Watchdog;
use crate::cluster::links::{Call, Lane, Links, Outcome};
use crate::cluster::{ClusterInput, FoundMetadata};
use crate::io::{ShardId, Timer};
use crate::limits::CONTROLLER_WAIT_MS;
use crate::partition::ReplicaState;
use crate::replication::checkpoint::HighWatermarks;
use crate::replication::session::Positions;
use crate::settings::ClusterSettings;
use crate::{Broker, Chunk, Effect, PartitionKey, Store};
use protocol::ApiKey;
use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Why nothing can be changed, for clients.
pub(crate) const NO_CONTROLLER: &str =
    "There is no active controller: more than half of the controllers must run and reach each other";

/// What a request to another node is for.
#[derive(Debug)]
enum Purpose {
    Quorum(raft::RequestId, ApiKey),
    Registration,
    Heartbeat,
    Probe(crate::cluster::neighbours::Peer),
    Forward(u64),
    /// How far the metadata goes behind that forwarded request.
    MetadataEnd(u64),
    ProducerIds,
    /// ISRs, each on top of that partition epoch.
    Proposals(BTreeMap<PartitionKey, i32>),
    Directories,
    Reports,
    /// With the time at which it was sent.
    Fetch(fetchers::FetcherKey, u64),
    /// To that leader of another region.
    RoundTrip(i32),
    /// To that leader.
    Acknowledgement(i32, Positions),
    LeaderStarts(Positions),
    Repair(crate::partition::repair::RepairFetch),
    Questions(super::transactions::Questions),
    Markers(Vec<super::markers::Sent>),
    Region(region::RegionCall),
    /// The answer says nothing that is needed.
    Nothing,
}

/// A shard's part in the cluster; idle on a node that is alone.
#[derive(Debug)]
pub(crate) struct Cluster<C> {
    links: Links<Purpose, C>,
    /// From recovery until the start.
    found: FoundMetadata,
    /// The end and `kraft.version` of a damaged metadata log that is being fetched again; zero otherwise.
    lost: (raft::OffsetAndEpoch, i16),
    /// On shard 0, from the start on.
    seat: Option<Box<quorum::Seat>>,
    forwards: forward::Forwards<C>,
    fetchers: fetchers::Fetchers,
    region: region::Region,
    review: review::Review,
    /// The host has recovered its logs by a shard map. Otherwise it relies on `shard_of`.
    pub(super) has_shard_map: bool,
    is_stranded: bool,
    /// The shards of this node that have a replica awaiting repair.
    damaged_shards: Vec<ShardId>,
    /// `cluster recover` on another node has left this controller an observer.
    pub(super) has_lost_vote: bool,
    /// On shard 0 of a standalone broker, which has no seat.
    pub(super) watchdog: Option<Watchdog>,
    /// When to drive again, in monotonic milliseconds; 0 when something has happened.
    pub(super) wake_ms: u64,
    /// The node has handed over what it could.
    pub(super) has_left: bool,
}

impl<C: Chunk> Cluster<C> {
    pub(super) fn new(settings: &crate::BrokerSettings) -> Self {
        Cluster {
            links: Links::new(settings),
            found: FoundMetadata::default(),
            lost: Default::default(),
            seat: None,
            forwards: forward::Forwards::new(),
            fetchers: Default::default(),
            region: Default::default(),
            review: Default::default(),
            has_shard_map: false,
            is_stranded: false,
            damaged_shards: Vec::new(),
            has_lost_vote: false,
            watchdog: None,
            wake_ms: 0,
            has_left: false,
        }
    }
}

impl<S: Store> Broker<S> {
    /// Takes what recovery found on a node of a cluster. Call it as [`Broker::adopt`]; `metadata` counts on shard 0.
    pub fn adopt_cluster(&mut self, metadata: FoundMetadata, high_watermarks: HighWatermarks) {
        (self.cluster.found, self.partitions.checkpointed) = (metadata, high_watermarks);
    }

    /// The adopted metadata log replaces a damaged one, which reached `end` and had this `kraft.version`. On shard 0, before the start.
    pub fn adopt_metadata_loss(&mut self, end: raft::OffsetAndEpoch, kraft_version: i16) {
        self.cluster.lost = (end, kraft_version);
    }

    /// Whether the other nodes send clients here, or never will.
    pub fn has_joined(&self) -> bool {
        self.is_ready()
            && !(self.image.is_alone() && self.lacks_first_users())
            && self.settings.cluster.as_ref().is_none_or(|cluster| {
                !cluster.is_broker || (self.image.is_alive(self.settings.node_id) && !self.lacks_first_users())
            })
    }

    /// How the replica of a partition stands, if this shard has one.
    pub fn replica_state(&self, key: &PartitionKey) -> Option<ReplicaState> {
        self.partitions.replica_state(key)
    }

    /// The first offset that the replica should have, if its oldest segment files are missing.
    pub fn missing_start(&self, key: &PartitionKey) -> Option<i64> {
        self.partitions.missing_start(key)
    }

    /// Records that this shard's replicas have set aside because their leaders lacked them.
    pub fn records_set_aside(&self) -> u64 {
        self.partitions.records_set_aside
    }

    /// The epoch in which this node leads the quorum, while it does. On shard 0.
    pub fn controller_epoch(&self) -> Option<i32> {
        let leader = self.cluster.seat.as_ref()?.replica.quorum.leader();
        (leader.leader_id == Some(self.settings.node_id)).then_some(leader.epoch)
    }

    /// This node's replica of the metadata log. On shard 0.
    pub fn quorum(&self) -> Option<&raft::Quorum> {
        Some(&self.cluster.seat.as_ref()?.replica.quorum)
    }

    /// Whether connections may be closed for a stop: see [`ClusterInput::Leave`].
    pub fn may_stop(&self) -> bool {
        self.settings.cluster.is_none() || self.cluster.has_left
    }

    pub(super) fn cluster_input(&mut self, input: ClusterInput<S::Chunk>) {
        let (now, cluster) = (self.now, &mut self.cluster);
        cluster.wake_ms = 0;
        match (input, &mut cluster.seat) {
            (ClusterInput::Frame(link, frame), _) => cluster.links.handle_frame(link, &frame, now.mono_ms),
            (ClusterInput::Closed(link, error), _) => cluster.links.handle_closed(link, &error, now.mono_ms),
            (ClusterInput::Disk(read), Some(seat)) => seat.replica.quorum.handle_disk(now.into(), read),
            (ClusterInput::SnapshotStored(id, size_bytes), Some(seat)) => seat.replica.snapshot_stored(id, size_bytes),
            (ClusterInput::MetadataFilesLost, Some(seat)) => seat.replica.replace_log(),
            (ClusterInput::Leave, Some(seat)) => seat.member.leave(now.mono_ms),
            (ClusterInput::DirProbed(dir, result), _) => self.dir_probed(dir, &result),
            (ClusterInput::HighWatermarksStored(bytes), _) => self.high_watermarks_stored(bytes.as_deref()),
            (ClusterInput::DiskFailed(reason), _) => self.give_up(reason),
            (_, None) => {}
        }
        self.drain_quorum();
    }

    /// Does all that has become possible or due.
    pub(super) fn drive_cluster(&mut self) {
        let settings = Arc::clone(&self.settings);
        let Some(cluster) = &settings.cluster else { return self.drive_standalone_watchdog() };
        let mut timer = Timer::new(self.now);
        self.cluster.wake_ms = u64::MAX;
        while let Some((purpose, outcome)) = self.cluster.links.ended.pop_front() {
            self.call_ended(purpose, &outcome, cluster);
        }
        self.drive_quorum(cluster, &mut timer);
        self.drive_membership(cluster, &mut timer);
        self.send_probes(cluster, &mut timer);
        self.drive_forwards(&mut timer);
        self.drive_repairs(cluster, &mut timer);
        self.review(cluster, &mut timer);
        self.announce_damage();
        self.announce_lost_vote();
        self.drive_region(&mut timer);
        self.drive_fetchers(cluster, &mut timer);
        self.partitions.wake_followers();
        self.drain_partitions();
        let Cluster { links, seat, wake_ms, .. } = &mut self.cluster;
        links.expire(&mut timer);
        self.effects.extend(links.effects.drain(..).map(Effect::Cluster));
        let quorum_ms = seat.as_ref().and_then(|seat| seat.replica.quorum.deadline_ms()).unwrap_or(u64::MAX);
        *wake_ms = if links.ended.is_empty() { timer.wake_ms.min(quorum_ms).min(*wake_ms) } else { 0 };
    }

    fn call_ended(&mut self, purpose: Purpose, outcome: &Outcome<S::Chunk>, cluster: &ClusterSettings) {
        match purpose {
            Purpose::Quorum(id, key) => self.quorum_answered(id, key, outcome),
            Purpose::Registration => self.registration_answered(outcome, cluster),
            Purpose::Heartbeat => self.heartbeat_answered(outcome),
            Purpose::Probe(peer) => self.probe_answered(peer, outcome, cluster),
            Purpose::Forward(id) => self.forward_answered(id, outcome),
            Purpose::MetadataEnd(id) => self.metadata_end_told(id, outcome),
            Purpose::ProducerIds => {
                let is_block = |it: &AllocateProducerIdsResponse| {
                    it.error_code == 0
                        && (0..i64::MAX / 2).contains(&it.producer_id_start)
                        && i64::from(it.producer_id_len) >= crate::controller::limits::PRODUCER_IDS_PER_BLOCK
                };
                self.ids_granted(
                    outcome
                        .read(AllocateProducerIdsResponse::decode)
                        .ok()
                        .filter(is_block)
                        .map(|it| it.producer_id_start),
                );
            }
            Purpose::Proposals(epochs) => self.proposals_answered(&epochs, outcome),
            Purpose::Directories => self.directories_answered(),
            Purpose::Reports => self.reports_answered(outcome),
            Purpose::Fetch(key, sent_ms) => self.fetch_answered(key, sent_ms, outcome, cluster),
            Purpose::RoundTrip(leader) => self.round_trip_measured(leader, outcome),
            Purpose::Acknowledgement(leader, asked) => self.acknowledgement_answered(leader, &asked, outcome),
            Purpose::LeaderStarts(asked) => self.starts_answered(&asked, outcome),
            Purpose::Repair(fetch) => self.repair_answered(fetch, outcome),
            Purpose::Questions(questions) => self.questions_answered(&questions, outcome),
            Purpose::Markers(sent) => self.markers_answered(&sent, outcome),
            Purpose::Region(about) => self.region_answered(about, outcome),
            Purpose::Nothing => {}
        }
    }

    /// Asks the controller for a block of producer ids for this shard.
    pub(super) fn allocate_producer_ids(&mut self) {
        let broker_id = self.settings.node_id;
        let request = AllocateProducerIdsRequest { broker_id, broker_epoch: self.image.broker_epoch(broker_id) };
        if !self.call_controller(Call::of(request), Purpose::ProducerIds) {
            self.ids_granted(None);
        }
    }

    /// False where no controller is known.
    fn call_controller(&mut self, call: Call, purpose: Purpose) -> bool {
        let Some(to) = self.image.controller_address() else { return false };
        // The response waits for the commits of all earlier changes, and a retry would queue behind them again.
        let wait_ms = if self.image.health().is_slow { 12 * CONTROLLER_WAIT_MS } else { CONTROLLER_WAIT_MS };
        self.cluster.links.call(to, Lane::Changes, call, purpose, self.now.mono_ms + wait_ms);
        self.cluster.wake_ms = 0;
        true
    }

    /// This shard has a newer image than `old`.
    pub(super) fn cluster_follows_image(&mut self, old: &crate::metadata::MetadataImage) {
        self.choose_neighbours();
        let controller = self.image.controller_address();
        self.cluster
            .links
            .hang_up(|to, lane| matches!(lane, Lane::Changes | Lane::Forwarding) && Some(to) != controller);
        self.partitions.leader_throttle.configure(&self.image, "leader.replication.throttled.rate", self.shards);
        self.cluster.fetchers.throttle.configure(&self.image, "follower.replication.throttled.rate", self.shards);
        let has_same_members = self.image.has_same_members(old);
        self.cluster.fetchers.is_outdated |= !has_same_members;
        if !self.image.has_same_topics(old) || !has_same_members {
            self.hang_up_on_fenced();
        }
        if !has_same_members || self.image.features() != old.features() {
            self.partitions.unsettle_all();
        }
        if self.image.health() != old.health() || self.image.controller_address() != old.controller_address() {
            self.partitions.wants_review = true;
        }
        if self.image.health().dirs != old.health().dirs {
            self.configure_log_dirs();
            self.partitions.follow_health(&self.image);
        }
        self.region_follows_image(old);
        self.cluster.wake_ms = 0;
    }

    /// The node cannot be a member any more; the process says why and ends.
    fn give_up(&mut self, reason: String) {
        self.cluster.seat = None;
        self.resign_controller();
        self.controller_host.failure.get_or_insert(reason);
    }
}
