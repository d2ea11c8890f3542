//! Drives all of a shard's communication with other nodes. Inputs only record what happened. The resulting work is done
//! once per iteration of the event loop, in [`Broker::drive_cluster`], so that one request covers many partitions.
//!
//! Shard 0 has the node's [`ClusterMember`] of the quorum, and the [`Forwards`] to the active controller. Every shard has
//! its replica [`Fetchers`], a periodic [`ReplicaCheck`], and a link to the other [`Region`].

mod faults;
mod forward;
mod history;
mod in_process;
mod isolation;
mod last_backup;
mod membership;
mod remote_deletions;
mod replicas;
pub(crate) mod streams_topics;

use crate::api::k90_describe_share_group_offsets::{ListOffsetsCall, handle_remote_offsets};
use crate::backup::final_restore_point::{FinalRestorePoint, PointRequest};
use crate::backup::points::{RestorePoints, SampleCall};
use crate::cluster::forward::{ForwardCall, Forwards};
use crate::cluster::health::DirHealth;
use crate::cluster::history::HistoryKeeper;
use crate::cluster::links::{Channel, Links, Outcome};
use crate::cluster::remote_deletions::RemoteDeletions;
use crate::cluster::replica_check::{ReplicaCheck, ReplicaCheckCall};
use crate::cluster::{ClusterInput, FoundMetadata};
use crate::controller::balancer::Measurement;
use crate::controller::producer_ids::Block;
use crate::fetcher::{FetchCall, Fetchers};
use crate::io::{LeaderEpoch, Timer};
use crate::membership::{ClusterMember, MembershipCall};
use crate::metadata::MetadataImage;
use crate::metadata::replay::Replay;
use crate::quota::Kind;
use crate::region::{Region, RegionCall};
use crate::relay::outbound::RelayCall;
use crate::replication::checkpoint::HighWatermarks;
use crate::serve::host::Effect;
use crate::serve::producer_ids::granted_block;
use crate::serve::shard_message::ShardMessage;
use crate::serve::shares::produce_result;
use crate::settings::ClusterSettings;
use crate::share::dead_letters::DeadLetterCall;
use crate::share_state::persister::StateCall;
use crate::txn::remote::{self, TxnCall};
use crate::{Broker, Chunk, Storage};
use protocol::messages::DescribeLogDirsResponse;
use std::sync::Arc;

/// Builds the [`Context`](crate::cluster::context::Context) of a state machine. It is a macro because a method would
/// borrow the whole broker.
macro_rules! context {
    ($broker:ident) => {
        &mut $crate::cluster::context::Context {
            now: $broker.now,
            image: &$broker.image,
            settings: &$broker.settings,
            links: &mut $broker.cluster.links,
            wake_ms: &mut $broker.cluster.wake_ms,
        }
    };
}
pub(super) use context;
pub(super) use in_process::IN_PROCESS_CONN;

macro_rules! purposes {
    ($($machine:ident($call:ty)),*) => {
        /// Which state machine gets the response to a request that was sent to another node.
        #[derive(Debug)]
        pub(super) enum Purpose {
            ProducerIds,
            RemoteDeletions,
            History,
            $($machine($call)),*
        }

        $(impl From<$call> for Purpose {
            fn from(call: $call) -> Purpose {
                Purpose::$machine(call)
            }
        })*
    };
}
purposes! { ClusterMember(MembershipCall), Forward(ForwardCall), ReplicaCheck(ReplicaCheckCall), Fetch(FetchCall), Txn(TxnCall), ShareState(StateCall), ShareLag(ListOffsetsCall), Region(RegionCall), Backup(SampleCall), FinalRestorePoint(PointRequest), Balancer(Measurement), DeadLetter(DeadLetterCall), Relay(RelayCall) }

/// A shard's state for communicating with other nodes.
#[derive(Debug)]
pub(crate) struct Cluster<C> {
    /// The outgoing connections, and the requests in flight on them.
    pub(super) links: Links<Purpose, C>,
    /// The recovered metadata log, until [`Broker::start`].
    metadata_on_disk: FoundMetadata,
    /// The snapshot in `metadata_on_disk`, if recovery has decoded it.
    decoded_snapshot: Option<Box<Replay>>,
    /// The end and `kraft.version` of a damaged metadata log that is being fetched again; zero otherwise.
    log_before_corruption: (raft::OffsetAndEpoch, i16),
    /// The arguments of [`Broker::adopt_previous_run`], until [`Broker::start`].
    previous_run: (Vec<Vec<u8>>, raft::OffsetAndEpoch),
    /// On shard 0, after [`Broker::start`].
    membership: Option<Box<ClusterMember>>,
    forwards: Forwards<C>,
    /// Deletes the objects of deleted topics from object storage.
    remote_deletions: RemoteDeletions,
    /// Periodically renews this cluster's claim to its object storage bucket, against clones and rolled-back copies.
    history: HistoryKeeper,
    pub(super) fetchers: Fetchers,
    /// Replication to or from a cluster in another region.
    pub(super) region: Region,
    restore_points: RestorePoints,
    /// Present while a shutdown waits for the backup to object storage to write its final restore point.
    final_restore_point: Option<FinalRestorePoint>,
    replica_check: ReplicaCheck,
    /// Partitions are assigned to shards by the map from [`Broker::adopt_shard_map`], instead of by `shard_of`.
    pub(super) has_shard_map: bool,
    /// The first metadata image, between the moment when shard 0 has sent it to the other shards and shard 0's next
    /// event, at which shard 0 applies it too.
    pub(super) first_image: Option<Arc<MetadataImage>>,
    /// See [`Broker::is_isolated`].
    is_isolated: bool,
    pub(super) faults: faults::Faults,
    /// When to call [`Broker::drive_cluster`] next, in monotonic milliseconds. 0 means at once.
    pub(crate) wake_ms: u64,
    /// The system's wall clock time at this input. The broker itself uses the corrected time, [`MetadataImage::time`].
    pub(super) system_wall_ms: i64,
    /// The controlled shutdown is over: the node has handed over all the leaderships that it could.
    is_shutdown_complete: bool,
}

impl<C: Chunk> Cluster<C> {
    pub(super) fn new(settings: &crate::BrokerSettings) -> Self {
        Cluster {
            links: Links::new(settings),
            metadata_on_disk: FoundMetadata::default(),
            decoded_snapshot: None,
            log_before_corruption: Default::default(),
            previous_run: Default::default(),
            membership: None,
            forwards: Forwards::new(),
            remote_deletions: RemoteDeletions::default(),
            history: HistoryKeeper::default(),
            fetchers: Default::default(),
            region: Default::default(),
            restore_points: Default::default(),
            final_restore_point: None,
            replica_check: Default::default(),
            has_shard_map: false,
            first_image: None,
            is_isolated: false,
            faults: Default::default(),
            wake_ms: 0,
            system_wall_ms: 0,
            is_shutdown_complete: false,
        }
    }

    /// The estimated time until a disk is full. Only shard 0 knows it, because it probes the log directories.
    pub(super) fn disk_full_in_ms(&self) -> Option<u64> {
        self.membership.as_ref()?.disk_full_in_ms()
    }

    pub(super) fn complete_shutdown(&mut self) {
        self.is_shutdown_complete = true;
        self.region.stop();
    }
}

impl<S: Storage> Broker<S> {
    /// Sets the recovered metadata log, which only shard 0 uses, and the checkpointed high watermarks. Call it before
    /// [`Broker::start`].
    pub fn adopt_cluster(&mut self, metadata: FoundMetadata, high_watermarks: HighWatermarks) {
        self.cluster.metadata_on_disk = metadata;
        self.partitions.load_checkpoint(high_watermarks);
    }

    /// Reuses the snapshot that an `earlier` read of the metadata log decoded, if the adopted log has the same
    /// snapshot. Call it after [`Broker::adopt_cluster`].
    pub fn reuse_snapshot(&mut self, earlier: &FoundMetadata, restored: &Replay) {
        self.cluster.decoded_snapshot =
            (earlier.snapshot == self.cluster.metadata_on_disk.snapshot).then(|| Box::new(restored.clone()));
    }

    /// Records that the adopted metadata log replaces a damaged one, which reached `end` and had this `kraft.version`.
    /// Call it on shard 0, before [`Broker::start`].
    pub fn adopt_metadata_loss(&mut self, end: raft::OffsetAndEpoch, kraft_version: i16) {
        self.cluster.log_before_corruption = (end, kraft_version);
    }

    /// Takes the last [`Broker::probe_contents`] of each log directory, empty where unreadable, and the last
    /// [`Broker::committed_metadata`] that was stored. Call it on shard 0 of a node with a configured quorum, before
    /// [`Broker::start`].
    #[doc(hidden)]
    pub fn adopt_previous_run(&mut self, probe_contents: Vec<Vec<u8>>, committed: raft::OffsetAndEpoch) {
        self.cluster.previous_run = (probe_contents, committed);
    }

    /// Whether the node has started up: it has metadata and, if it is a broker, is unfenced and has its initial users.
    pub fn has_joined(&self) -> bool {
        let lacks_users = self.cluster.forwards.lacks_bootstrap_users(&self.image);
        self.is_ready()
            && (!self.settings.cluster().is_broker || (self.image.is_unfenced(self.settings.node_id) && !lacks_users))
    }

    /// The epoch in which this node leads the quorum, while it does. On shard 0.
    pub fn controller_epoch(&self) -> Option<i32> {
        let leader = self.quorum()?.leader();
        (leader.leader_id == Some(self.settings.node_id)).then_some(leader.epoch)
    }

    /// This node's replica of the metadata log. On shard 0.
    pub fn quorum(&self) -> Option<&raft::Quorum> {
        Some(self.cluster.membership.as_ref()?.quorum())
    }

    /// Whether a controller lacks metadata that this node knows to be committed. On shard 0.
    pub fn has_metadata_conflict(&self) -> bool {
        self.cluster.membership.as_ref().is_some_and(|membership| membership.has_metadata_conflict(self.now))
    }

    /// Whether the shutdown may proceed to close connections: see [`ClusterInput::Leave`].
    pub fn may_stop(&self) -> bool {
        let is_waiting = self.settings.cluster().has_quorum_address() || self.cluster.final_restore_point.is_some();
        !is_waiting || self.cluster.is_shutdown_complete
    }

    pub(super) fn handle_cluster_input(&mut self, input: ClusterInput<S::Chunk>) {
        let (now, may_stop, cluster) = (self.now, self.may_stop(), &mut self.cluster);
        cluster.wake_ms = 0;
        match (input, &mut cluster.membership) {
            (ClusterInput::Frame(link, frame), _) => cluster.links.handle_frame(link, &frame, now.mono_ms),
            (ClusterInput::Closed(link, error), _) => cluster.links.handle_closed(link, &error, now.mono_ms),
            (ClusterInput::DirProbed(dir, result), Some(membership)) => {
                membership.dir_probed(now, dir, &result, self.settings.cluster())
            }
            (ClusterInput::HighWatermarksStored(bytes), _) => self.cluster.replica_check.high_watermarks_stored(
                context!(self),
                &mut self.partitions,
                bytes.as_deref(),
            ),
            (ClusterInput::DiskFailed(reason), _) => self.metadata_log_failed(reason),
            (ClusterInput::Leave, _) if self.image.running_backup().is_some() => self.begin_final_restore_point(),
            (ClusterInput::Leave, _) if may_stop => {}
            (input, Some(membership)) => membership.handle_input(now, input),
            (_, None) => {}
        }
        self.drain_quorum();
    }

    /// Handles the responses of other nodes, runs the expired timers, and sends the resulting requests.
    pub(super) fn drive_cluster(&mut self) {
        let settings = Arc::clone(&self.settings);
        let cluster = settings.cluster();
        let mut timer = Timer::new(self.now);
        self.cluster.wake_ms = u64::MAX;
        while let Some((purpose, outcome)) = self.cluster.links.completed.pop_front() {
            self.handle_call_outcome(purpose, &outcome, cluster);
        }

        self.drive_relay(cluster, &mut timer);
        self.drive_quorum(cluster, &mut timer);
        self.drive_membership(cluster, &mut timer);
        self.drive_forwards(&mut timer);
        self.drive_history(&mut timer);
        self.drive_remote_deletions(&mut timer);
        self.drive_final_restore_point(&mut timer);
        self.drive_replication(cluster, &mut timer);
        self.send_local_requests();
        self.drain_partitions();

        // Hand the requests to the host, and run again at once if any have already completed.
        let Cluster { links, membership, wake_ms, .. } = &mut self.cluster;
        links.expire(&mut timer);
        self.effects.extend(links.effects.drain(..).map(Effect::Cluster));
        let quorum_ms = membership.as_ref().and_then(|it| it.quorum().deadline_ms()).unwrap_or(u64::MAX);
        *wake_ms = if links.completed.is_empty() && links.local_requests.is_empty() {
            timer.wake_ms.min(quorum_ms).min(*wake_ms)
        } else {
            0
        };
    }

    /// Drives this shard's replicas: repairs, the replica check, the region link and the replica fetchers.
    fn drive_replication(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        self.drive_repairs(timer);
        self.check_replicas(cluster, timer);

        self.broadcast_damage_change();
        if let Some(membership) = &self.cluster.membership
            && let Some(has_lost_vote) = self.cluster.faults.check_voter_status(membership.quorum(), &self.settings)
        {
            self.broadcast(|| ShardMessage::LostVote(has_lost_vote));
        }

        self.drive_region_and_backup(self.controller_epoch().map(LeaderEpoch), timer);
        if self.cluster.is_shutdown_complete {
            self.partitions.changed_followers.clear();
        } else {
            let peer = self.cluster.region.followed_peer(&self.image);
            self.cluster.fetchers.drive(context!(self), &mut self.partitions, peer, cluster, timer);
        }

        self.partitions.wake_followers();
    }

    /// Passes a response, or the failure of a request, to the state machine that sent the request.
    fn handle_call_outcome(&mut self, purpose: Purpose, outcome: &Outcome<S::Chunk>, cluster: &ClusterSettings) {
        match purpose {
            Purpose::ClusterMember(call) => {
                let Some(membership) = &mut self.cluster.membership else { return };
                let is_quorum_call = matches!(call, MembershipCall::Quorum(..));
                match membership.handle_response(self.now, call, outcome, cluster) {
                    Ok(()) if is_quorum_call => self.drain_quorum(),
                    Ok(()) => {}
                    Err(reason) => self.fail_node(reason),
                }
            }
            Purpose::Forward(call) => {
                self.cluster.forwards.handle_response(context!(self), call, outcome);
                self.drain_forwards();
            }
            Purpose::ProducerIds => self.handle_producer_id_block(granted_block(outcome)),
            Purpose::RemoteDeletions => self.cluster.remote_deletions.handle_report_end(self.now.mono_ms),
            Purpose::History => self.cluster.history.handle_report_end(),
            Purpose::Balancer(measurement) => {
                if let Some(controller) = self.controller_host.controller() {
                    controller
                        .handle_measurement(measurement, outcome.read(DescribeLogDirsResponse::decode).ok().as_ref());
                }
            }
            Purpose::DeadLetter(call) => self.dead_letters_written(call.0, produce_result(outcome)),
            Purpose::ReplicaCheck(call) => {
                self.cluster.replica_check.handle_response(context!(self), &mut self.partitions, call, outcome)
            }
            Purpose::Relay(call) => {
                let relay = &mut self.relay;
                relay.outbound.handle_response(
                    &call,
                    outcome,
                    &mut relay.transfers,
                    &mut relay.outputs,
                    self.now.mono_ms,
                );
            }
            Purpose::Fetch(call) => {
                let transfers = &mut self.relay.transfers;
                self.cluster.fetchers.handle_response(
                    context!(self),
                    &mut self.partitions,
                    call,
                    outcome,
                    transfers,
                    cluster,
                );
                if self.cluster.fetchers.take_region_refresh() {
                    self.cluster.region.schedule_refresh();
                }
            }
            Purpose::Txn(TxnCall::Verifications(verifications)) => {
                remote::handle_verification_response(&mut self.partitions, self.now, &verifications, outcome)
            }
            Purpose::Txn(TxnCall::Markers(sent)) => remote::handle_markers_response(
                &mut self.coordinators.transactions.coordinator,
                self.now,
                &sent,
                outcome,
            ),
            Purpose::ShareState(call) => {
                self.persister.handle_response(self.now, &self.image, call, outcome);
                self.drain_persister();
            }
            Purpose::ShareLag(call) => handle_remote_offsets(self, call, outcome),
            Purpose::Backup(call) => self.with_restore_points(|points, cx| points.handle_response(cx, call, outcome)),
            Purpose::FinalRestorePoint(request) => {
                if let Some(final_restore_point) = &mut self.cluster.final_restore_point {
                    final_restore_point.handle_response(request, outcome, self.now.mono_ms);
                }
            }
            Purpose::Region(call) => self.with_region(|region, cx| region.handle_response(cx, call, outcome)),
        }
    }

    /// Applies the changes between `old` and the current image to the links, fetchers and replicas.
    pub(super) fn apply_image_to_cluster(&mut self, old: &MetadataImage) {
        if let Some(membership) = &mut self.cluster.membership {
            membership.choose_neighbours(context!(self));
        }

        // Requests to a replaced controller fail now, and are retried at the new one.
        let controller = self.image.controller_address();
        self.cluster.links.disconnect(|to, channel| {
            matches!(channel, Channel::BrokerToController | Channel::Forwarding) && Some(to) != controller
        });
        self.partitions.leader_throttle.configure(&self.image, Kind::ReplicationOut, self.now.mono_ms);
        self.cluster.fetchers.apply_image(old, &self.image, self.now.mono_ms);

        let has_same_members = self.image.has_same_members(old);

        if !self.image.has_same_topics(old) || !has_same_members {
            // A fenced broker may never respond, and its partitions have other leaders.
            let alive = self.image.broker_addresses();
            self.cluster.links.disconnect(|to, channel| {
                use Channel::{EntryProduces, EntryQueries, Markers, ShareState, Verifications};
                matches!(channel, Verifications | Markers | ShareState | EntryProduces | EntryQueries)
                    && !alive.contains(to)
            });
        }

        // A change of brokers or features may affect any replica. After the first image, all replicas are checked
        // anyway.
        if self.has_image
            && ((self.partitions.has_peers && !has_same_members) || self.image.features() != old.features())
        {
            self.partitions.recheck_all_replicas();
        }

        // A status request may come before the first replica check.
        if !self.has_image {
            self.cluster.faults.check_logs(&self.image, &self.partitions);
            self.broadcast_damage_change();
        }

        if self.image.health() != old.health() || self.image.controller_address() != old.controller_address() {
            self.partitions.needs_replica_check = true;
        }
        if self.image.health().free_percents != old.health().free_percents {
            self.partitions.configure_log_dirs(&self.image);
        }

        if self.image.health().dirs != old.health().dirs {
            self.partitions.configure_log_dirs(&self.image);
            if old.health().dirs.iter().chain(&self.image.health().dirs).any(|dir| *dir != DirHealth::Healthy) {
                self.partitions.apply_dir_health(&self.image);
            }
        }

        if self.image.generation() != old.generation() {
            // The region generation has changed, so the cluster in another region has been the primary meanwhile. That
            // cluster may have assigned the producer ids that remain in this shard's blocks.
            self.producer_ids.block = Block::default();
            self.coordinators.transactions.coordinator.producer_ids = Block::default();
        }

        self.apply_image_to_history();
        self.cluster.restore_points.apply_image();
        self.with_region(|region, cx| region.apply_image(cx, old));
        self.cluster.wake_ms = 0;
    }

    /// Leaves the quorum after a fatal error. The process reports the reason and exits.
    fn fail_node(&mut self, reason: String) {
        self.cluster.membership = None;
        self.resign_controller();
        self.controller_host.failure.get_or_insert(reason);
    }
}
