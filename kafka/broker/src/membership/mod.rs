//! A node's cluster membership, which runs on shard 0: its replica in the metadata [`quorum`], its registration and
//! [`heartbeats`], and the [`probes`] of its disks and of its connections to other brokers. A *shard* is one of the
//! broker's event loop threads, and owns a subset of the partitions.
//!
//! A node *has peers* (`MetadataImage::has_peers`) unless it is a single-node cluster, which skips heartbeats and the
//! other steps that need a second node. `is_ringlog` distinguishes Ringlog nodes from Kafka nodes, because a cluster
//! has both during a migration. `cx.links` holds the shard's outbound connections, like Kafka's `NetworkClient`.
//!
//! `marks::reached!` is a coverage marker for the simulator, and `marks::injected_bug!` is false outside the simulator.

mod balancing;
mod clock;
mod heartbeats;
mod no_controller;
mod probes;
mod quorum;
mod recovery;
mod recovery_upload;
mod sender_checks;

pub(crate) use sender_checks::SenderVerdict;

use crate::cluster::clock::ClockWatch;
use crate::cluster::health::Watchdog;
use crate::cluster::lifecycle::BrokerLifecycle;
use crate::cluster::links::Outcome;
use crate::cluster::metadata_replica::MetadataReplica;
use crate::cluster::neighbours::{Neighbours, Peer};
use crate::cluster::probe_files::ProbeFiles;
use crate::cluster::{ClusterInput, FoundMetadata};
use crate::controller::ChangeTicket;
use crate::io::{LeaderEpoch, Now, Offset};
use crate::metadata::replay::Replay;
use crate::request::Header;
use crate::settings::{BrokerSettings, ClusterSettings};
use crate::{Chunk, Origin, ShardId};
use protocol::ApiKey;
use protocol::messages::{ApiVersionsResponse, BrokerHeartbeatResponse, BrokerRegistrationResponse};
use raft::{Address, LeaderAndEpoch, OffsetAndEpoch, Quorum};
use rustc_hash::FxHashMap;
use std::sync::Arc;

type Context<'a> = crate::cluster::context::Context<'a, MembershipCall>;

/// What a request to another node is for.
#[derive(Debug)]
pub(crate) enum MembershipCall {
    Quorum(raft::RequestId, ApiKey),
    Registration,
    /// The BrokerRegistration of a node that has the same `node.id` as the active controller at this address. The node
    /// exits after the response.
    DuplicateRegistration(Address),
    ControllerRegistration,
    Heartbeat,
    /// An ApiVersions request that checks whether another broker is reachable.
    Probe(Peer),
    /// A chunk of this node's metadata, uploaded during a forced recovery of the quorum.
    RecoveryChunk,
}

/// An action for the shard.
pub(crate) enum MembershipEvent {
    Respond(Origin, Header, raft::Reply),
    Disk(raft::DiskOp),
    /// The metadata log is committed up to this offset. If this node is the active controller, pass the offset to
    /// [`ClusterMember::on_committed`].
    Committed(Offset),
    /// The quorum's leader or epoch has changed. Replace this node's controller, if any, with the result of
    /// [`ClusterMember::leader_changed`].
    Leader(LeaderAndEpoch),
    /// The controlled shutdown has moved away every leadership that it could, and the node may stop.
    Stopped,
    /// A fatal error, with its reason.
    Failed(String),
}

/// A node's part in the cluster: Kafka's `KafkaRaftManager` and `BrokerLifecycleManager` in one state machine.
///
/// After each input or command, call [`ClusterMember::poll_event`] until it returns
/// `None`.
#[derive(Debug)]
pub(crate) struct ClusterMember {
    replica: MetadataReplica,
    lifecycle: BrokerLifecycle,
    /// Detects full, failed and hanging log directories with a periodic test write, the disk *probe*.
    watchdog: Watchdog,
    /// Checks with ApiVersions requests that the two brokers with the adjacent ids are reachable.
    neighbours: Neighbours,
    /// Detects clock skew between this node and the majority of the cluster.
    clock: ClockWatch,
    /// The time of this event loop iteration according to the operating system. Elsewhere, the wall-clock time may be
    /// corrected to the cluster's time.
    system: Now,
    /// The end and `kraft.version` of a corrupt metadata log that is being fetched again. Otherwise both are zero.
    log_before_corruption: (OffsetAndEpoch, i16),
    /// The requests to which the Raft client has not responded yet, by their [`raft::ReplyTo`].
    pending_requests: FxHashMap<u64, (Origin, Header)>,
    request_count: u64,
    /// The quorum's epoch as of the last handled effect.
    epoch: LeaderEpoch,
    /// The last known leader. The value stays while the quorum has no leader.
    last_leader: Option<i32>,
    /// The controller's change that is appended but not committed, and its end offset.
    uncommitted: Option<(ChangeTicket, Offset)>,
    /// Why the metadata log can no longer be written.
    log_failure: Option<String>,
    /// A write to the metadata log found the disk full, and no probe has found free space since.
    is_log_full: bool,
    /// When the next preferred leader election is due.
    next_preferred_election_ms: u64,
    /// The offset up to which each shard has applied the metadata log.
    applied: Vec<i64>,
    /// The controller to which heartbeats are sent.
    controller: Option<Address>,
    /// When the next controller registration is due, or `None` once it is in the metadata.
    next_controller_registration_ms: Option<u64>,
    no_controller_warning: no_controller::NoControllerWarning,
    is_leaving_quorum: bool,
    /// The state of a forced recovery (`ringlog cluster recover`), if this node is the surviving controller.
    recovering: recovery::Recovering,
    /// The upload of this node's newer metadata to the surviving controller of a forced recovery.
    recovery_upload: recovery_upload::RecoveryUpload,
    /// Detects quorum requests from nodes with conflicting metadata or a duplicate node id.
    sender_checks: sender_checks::SenderChecks,
}

impl ClusterMember {
    pub(crate) fn new(
        now: Now,
        settings: &Arc<BrokerSettings>,
        shards: u16,
        on_disk: FoundMetadata,
        decoded_snapshot: Option<Replay>,
        log_before_corruption: (OffsetAndEpoch, i16),
    ) -> Result<ClusterMember, String> {
        Ok(ClusterMember {
            replica: MetadataReplica::new(
                now,
                settings,
                settings.cluster(),
                &on_disk,
                decoded_snapshot,
                log_before_corruption.0,
            )
            .map_err(|error| error.to_string())?,
            lifecycle: BrokerLifecycle::new(settings, &on_disk),
            watchdog: Watchdog::new(&settings.log_dirs, now.mono_ms),
            neighbours: Neighbours::default(),
            clock: ClockWatch::default(),
            system: now,
            log_before_corruption,
            pending_requests: FxHashMap::default(),
            request_count: 0,
            epoch: LeaderEpoch(0),
            last_leader: None,
            uncommitted: None,
            log_failure: None,
            is_log_full: false,
            next_preferred_election_ms: 0,
            applied: vec![0; usize::from(shards)],
            controller: None,
            next_controller_registration_ms: Some(0),
            no_controller_warning: no_controller::NoControllerWarning::new(now.mono_ms),
            is_leaving_quorum: false,
            recovering: recovery::Recovering::default(),
            recovery_upload: recovery_upload::RecoveryUpload::default(),
            sender_checks: sender_checks::SenderChecks::new(now.mono_ms),
        })
    }

    /// Takes over the state that this node's previous process stored: the contents of the disk probe files, and the
    /// committed log end. Call it before any other method. See
    /// [`Broker::adopt_previous_run`](crate::Broker::adopt_previous_run).
    pub(crate) fn adopt_previous_run(&mut self, probe_contents: &[Vec<u8>], committed: OffsetAndEpoch) {
        self.lifecycle.probe_files = ProbeFiles::new(probe_contents);
        self.sender_checks.stored_committed = committed;
    }

    pub(crate) fn quorum(&self) -> &Quorum {
        &self.replica.quorum
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving_quorum
    }

    /// The offset up to which all shards have applied the metadata log.
    pub(crate) fn applied(&self) -> i64 {
        self.applied.iter().copied().min().unwrap_or(0)
    }

    pub(crate) fn shard_applied(&mut self, shard: ShardId, offset: i64) {
        self.applied[usize::from(shard.0)] = offset;
    }

    /// Handles the inputs that concern the metadata log and shutdown.
    pub(crate) fn handle_input<C>(&mut self, now: Now, input: ClusterInput<C>) {
        match input {
            ClusterInput::Disk(read) => self.replica.quorum.handle_disk(now.into(), read),
            ClusterInput::SnapshotStored(id, size_bytes) => self.replica.snapshot_stored(id, size_bytes),
            ClusterInput::MetadataFilesLost => self.replica.force_snapshot(),
            ClusterInput::MetadataDiskFull => self.is_log_full = true,
            ClusterInput::Leave => self.lifecycle.begin_controlled_shutdown(now.mono_ms),
            _ => unreachable!("`ClusterMember` does not handle this input"),
        }
    }

    /// Handles the response to a [`MembershipCall`]. An error is fatal for the node.
    pub(crate) fn handle_response(
        &mut self,
        now: Now,
        call: MembershipCall,
        outcome: &Outcome<impl Chunk>,
        cluster: &ClusterSettings,
    ) -> Result<(), String> {
        if matches!(call, MembershipCall::Heartbeat) {
            self.on_clock_comparison(outcome, now.mono_ms);
        }
        match call {
            MembershipCall::Quorum(id, key) => self.on_quorum_response(now, id, key, outcome),
            MembershipCall::Registration => {
                let response = outcome.read(BrokerRegistrationResponse::decode);
                self.lifecycle.handle_registration_response(response, self.replica.image(), cluster, now.mono_ms)?;
            }
            MembershipCall::DuplicateRegistration(at) => return Err(self.duplicate_id_message(&at)),
            // The response is ignored, because the committed metadata shows whether the registration succeeded.
            MembershipCall::ControllerRegistration => {}
            MembershipCall::Heartbeat => {
                self.lifecycle.handle_heartbeat_response(outcome.read(BrokerHeartbeatResponse::decode), now.mono_ms)
            }
            MembershipCall::RecoveryChunk => self.on_recovery_chunk_response(now, outcome),
            MembershipCall::Probe(peer) => {
                let response = outcome.read(ApiVersionsResponse::decode).ok().map(|response| response.ringlog == 1);
                self.neighbours.probed(peer, response, probes::timeout_ms(cluster), now.mono_ms);
            }
        }
        Ok(())
    }

    fn duplicate_id_message(&self, controller: &Address) -> String {
        let id = self.replica.image().settings().node_id;
        format!(
            "node {id} is running already at {controller}, as the active controller; give each node a node.id of its own"
        )
    }
}
