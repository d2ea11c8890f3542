//! Hosts the Raft client (`raft::Quorum`, Kafka's `KafkaRaftClient`) on shard 0: its requests and disk operations, and the controller that
//! exists while this node is the leader.
//!
//! The controller collects the records of each metadata change in a `Plan`, like Kafka's `ControllerResult`. To *stage* a
//! plan is to apply it in memory and queue its append. `links` are the outbound connections, like Kafka's `NetworkClient`.
//!
//! To follow a controller election, read `poll_event`, which executes the Raft client's effects, and then `leader_changed`,
//! which creates the controller on the winner. Three safeguards that KRaft does not have also hook in here. An election
//! in a healthy cluster can be read without them:
//!
//! - Sender checks (`sender_checks.rs`) reject a node whose committed metadata conflicts with the receiver's log. They
//!   read the `SenderInfo`, a tagged field that describes the sender of a request.
//! - Duplicate detection (`sender_checks.rs`, `controller/duplicates.rs`) rejects a second process with one `node.id`.
//! - Forced recovery (`recovery.rs`, `recovery_upload.rs`) rebuilds a quorum that has lost its majority from one
//!   surviving controller, after `ringlog cluster recover`. A node with newer metadata uploads that metadata to the
//!   surviving controller.

use super::sender_checks::COMMITTED_METADATA_CONFLICT;
use super::{ClusterMember, Context, MembershipCall, MembershipEvent};
use crate::Chunk;
use crate::cluster::ClusterEffect;
use crate::cluster::links::{Call, CallError, Channel, Outcome};
use crate::controller::duplicate_fetchers::FetchersByNodeId;
use crate::controller::sessions::Sessions;
use crate::controller::{ChangeTicket, Controller};
use crate::cores::Endpoint;
use crate::io::{LeaderEpoch, Now, Offset, Timer};
use crate::metadata::MetadataImage;
use crate::metadata::features::{self, KRAFT_VERSION, RINGLOG_REPLICATION};
use crate::request::Request;
use crate::settings::ClusterSettings;
use protocol::batch::iter_batches;
use protocol::{ApiKey, ErrorCode, VersionRange};
use raft::{AlarmKind, LeaderAndEpoch, Quorum, ReplyTo};
use std::sync::Arc;

impl ClusterMember {
    pub(crate) fn handle_request(
        &mut self,
        cx: &mut Context<'_>,
        request: &Request<impl Chunk>,
        body: &raft::Request<'_>,
    ) {
        self.request_count += 1;
        let reply_to = ReplyTo(self.request_count);
        self.pending_requests.insert(reply_to.0, (request.origin, request.header.clone()));
        let listener = cx.settings.controller_listener_at(request.client.local);
        self.replica.quorum.handle_request(cx.now.into(), reply_to, listener, body);
        cx.wake();
    }

    /// The `kraft.version` to report in ApiVersions responses. It comes from the log rather than from the committed
    /// metadata, so it is known before anything is committed.
    pub(crate) fn kraft_version(&self, cluster: &ClusterSettings) -> i16 {
        let quorum = self.quorum();
        // While a corrupt metadata log is being fetched again, report the version that the log had before. Otherwise
        // this node would report version 0, from which a joining node with an empty log would conclude that it is a
        // static voter.
        let (log_end_before_loss, lost_version) = self.log_before_corruption;
        let version = if quorum.log_end() < log_end_before_loss { lost_version } else { quorum.kraft_version() };
        version.max(cluster.voters_are_in_log.into())
    }

    /// The active controller's id or -1, and the `listener` endpoints of the voters and the other registered
    /// controllers.
    pub(crate) fn controllers(&self, image: &MetadataImage, listener: &str) -> (i32, Vec<Endpoint>) {
        let voters = self.replica.quorum.voters().iter().filter_map(|voter| {
            let at = voter.endpoints.address(listener)?;
            Some(Endpoint { id: voter.key.id, host: at.host.clone(), port: at.port })
        });
        let mut all: Vec<Endpoint> = voters.collect();
        for (&id, known) in &image.members().controllers {
            let at = known.end_points.iter().find(|at| at.name.eq_ignore_ascii_case(listener));
            if let Some(at) = at.filter(|_| all.iter().all(|voter| voter.id != id)) {
                all.push(Endpoint { id, host: at.host.to_string(), port: at.port });
            }
        }
        (self.replica.quorum.leader().leader_id.unwrap_or(-1), all)
    }

    pub(super) fn on_quorum_response(
        &mut self,
        now: Now,
        id: raft::RequestId,
        key: ApiKey,
        outcome: &Outcome<impl Chunk>,
    ) {
        let response =
            outcome.read(|r, version| raft::Response::decode(r, key, version)).map_err(|error| match error {
                CallError::Refused => raft::Failure::Refused,
                CallError::Broken => raft::Failure::Unreachable,
                CallError::Version => raft::Failure::UnsupportedVersion,
            });

        // Ringlog uses some error codes as signals between its own nodes. The Raft state machine treats them as
        // ordinary failures and retries, so they are handled here. COMMITTED_METADATA_CONFLICT means that the peer
        // lacks metadata that this node knows to be committed; unlike with ordinary log divergence, this node must not
        // truncate its log. In a forced recovery, the surviving controller uses Fetch errors to request an upload of
        // this node's newer metadata (NEWER_METADATA_WANTED), or to say that it no longer accepts uploads
        // (NEWER_METADATA_REJECTED).
        if response.as_ref().is_ok_and(|it| it.error() == COMMITTED_METADATA_CONFLICT) {
            self.on_committed_metadata_conflict(now);
        } else if let Ok(fetched @ raft::Response::Fetch(_)) = &response
            && fetched.error() != ErrorCode::None
        {
            self.on_fetch_error(now, fetched.error());
        }
        self.replica.quorum.handle_response(now.into(), id, response);
    }

    /// Whether the metadata log can store the changes that lead to the image `next`. When its disk is full, a single
    /// node rejects changes that add partitions, and keeps the remaining space for deletions.
    pub(crate) fn can_store(&self, next: &MetadataImage) -> bool {
        let grows = || next.partition_count() > self.replica.image().partition_count();
        self.log_failure.is_none() && !(self.is_log_full && !next.has_peers() && grows())
    }

    pub(crate) fn log_failure(&self) -> Option<&str> {
        self.log_failure.as_deref()
    }

    /// Marks the metadata log as unwritable, which fails the uncommitted changes and all later ones.
    pub(crate) fn fail_log(&mut self, controller: &mut Controller, reason: String) {
        self.log_failure = Some(reason);
        if let Some((ticket, _)) = self.uncommitted.take() {
            controller.appended(ticket, Err(ErrorCode::KafkaStorageError));
        }
    }

    /// The snapshot to store before a clean shutdown.
    pub(crate) fn last_snapshot(&self) -> Option<ClusterEffect> {
        self.replica.last_snapshot().map(|(id, bytes)| ClusterEffect::StoreSnapshot(id, bytes))
    }

    /// Appends a controller change to the log. If the Raft client does not accept all of its batches, this node resigns, and
    /// the next controller starts from what the log has.
    pub(crate) fn append(&mut self, cx: &mut Context<'_>, ticket: ChangeTicket, batches: &[u8], from: &Controller) {
        let (applied, next) = (self.replica.image().end_offset(), from.uncommitted_image());
        let (quorum, now) = (&mut self.replica.quorum, cx.now.into());
        let is_only_change = quorum.log_end().offset == applied && from.last_pending_change() == Some(ticket);
        match iter_batches(batches)
            .flatten()
            .try_fold(0, |_, batch| quorum.append(now, self.epoch.0, batch.bytes().to_vec()))
        {
            Ok(end) => {
                self.uncommitted = Some((ticket, Offset(end)));
                // Reuse the controller's image at the commit, instead of replaying the records. Startup and topic
                // creation would otherwise wait for a second pass over every partition.
                if is_only_change && end == next.end_offset() && !next.has_peers() {
                    self.replica.planned_image = Some(MetadataImage::clone(next));
                }
            }
            // The leadership is already lost, and the `Leader` event that follows replaces the controller.
            Err(raft::AppendError::NotLeader(_)) => {}
            Err(error) => {
                tracing::error!("a metadata change cannot be written: {error}");
                quorum.resign(now);
            }
        }
        cx.wake();
    }

    /// Handles the Raft client's timer. Returns the snapshot to store, if one is due.
    pub(crate) fn drive_quorum(&mut self, now: Now) -> Option<ClusterEffect> {
        if self.replica.quorum.deadline_ms().is_some_and(|ms| ms <= now.mono_ms) {
            self.replica.quorum.handle_timeout(now.into());
        }
        // This keeps snapshots small.
        self.replica.drop_topic_ids_deleted_before_startup(now);
        let (id, bytes) = self.replica.take_snapshot()?;
        Some(ClusterEffect::StoreSnapshot(id, bytes))
    }

    /// Stages the controller's periodic work: fencing, preferred leader elections, and unclean recovery (KIP-966) of
    /// partitions with an empty ISR. Returns whether that work was due.
    pub(crate) fn run_controller_tasks(
        &mut self,
        now: Now,
        controller: &mut Controller,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) -> bool {
        // A single-node cluster has no broker sessions to expire. Its remaining tasks are not worth waking an idle
        // shard for, so they use a temporary timer whose deadline is discarded, and run when the shard next wakes for
        // another reason.
        let has_sessions = self.lifecycle.needs_session(controller.uncommitted_image());
        let timer = if has_sessions { timer } else { &mut Timer::new(now) };
        if !timer.is_due(controller.sessions.deadline_ms()) {
            return false;
        } else if !has_sessions {
            controller.sessions = Sessions::new(controller.uncommitted_image(), None, now.mono_ms);
        }

        let mut plan = controller.plan();
        controller.sessions.extend_for_overload(self.replica.quorum.timeout_extension_ms(), timer.now_ms);
        let expired = controller.sessions.expire_together(plan.image(), timer.now_ms);
        for id in expired.iter().filter(|id| plan.image().is_unfenced(**id)) {
            marks::reached!("controller: a silent broker was fenced");
            tracing::warn!("fencing broker {id}: its heartbeats have stopped");
        }
        plan.fence_together(&expired);
        // Each log directory has a generation counter (`controller/generations.rs`) that increases while its broker
        // runs. Store the values that the expired brokers last reported. A lower counter at a later registration
        // reveals a directory that was restored from an old copy.
        expired.iter().for_each(|id| controller.generations.store(&mut plan, *id));
        controller.generations.store_if_due(&mut plan, timer.now_ms);
        plan.run_unclean_recovery(&mut controller.replica_log_reports, &controller.sessions, timer.now_ms);
        // Write the newly detected processes with a duplicate `node.id` to the metadata.
        self.record_duplicates(&mut plan, &mut controller.rejected_registrations, timer.now_ms);
        controller.rejected_registrations.expire(&mut plan, timer.now_ms);
        timer.wake_at(controller.sessions.deadline_ms());
        if let Some(ms) = plan.image().leader_rebalance_ms(cluster.rebalance_interval_ms)
            && timer.is_due(self.next_preferred_election_ms)
            && !plan.rebalance_leaders()
        {
            self.next_preferred_election_ms = timer.after(ms);
        }
        self.record_nodes_with_newer_metadata(&mut plan);
        if should_upgrade_kraft_version(&self.replica.quorum, plan.image()) {
            // The upgrade is rejected until all voters have reported their directory ids.
            let _ = self.replica.quorum.upgrade_kraft_version(now.into());
        }
        controller.stage(plan);
        true
    }

    /// Notifies the controller that the log is committed up to `offset`.
    pub(crate) fn on_committed(&mut self, controller: &mut Controller, offset: Offset) {
        if let Some((ticket, _)) = self.uncommitted.take_if(|(_, end)| *end <= offset) {
            controller.appended(ticket, Ok(()));
        }
        controller.adopt_committed_image(self.replica.image());
    }

    /// Executes the Raft client's effects until it reaches one that the caller must handle, such as a commit or a leader
    /// change, and returns that one as an event.
    pub(crate) fn poll_event(&mut self, cx: &mut Context<'_>, cluster: &ClusterSettings) -> Option<MembershipEvent> {
        loop {
            let effect = match self.replica.poll(cx.now) {
                Ok(effect) => effect?,
                Err(error) => return Some(MembershipEvent::Failed(error.to_string())),
            };
            match effect {
                raft::Effect::Send { id, to, request } => {
                    let key = request.key();

                    // A fetch waits at the leader, so it must not share a connection with votes.
                    let channel = if matches!(key, ApiKey::Fetch | ApiKey::FetchSnapshot) {
                        Channel::Metadata
                    } else {
                        Channel::Elections
                    };
                    let Some(row) = raft::VERSIONS.iter().find(|row| row.key == key) else {
                        unreachable!("{key:?} is not an API of the quorum")
                    };

                    // Ringlog adds a tagged field that describes the sender: the identity of its log, its committed
                    // offset and its incarnation ids. The receiver checks it in `check_sender`; Kafka ignores it.
                    let sender_info = self.sender_info(cluster);
                    let call = Call {
                        key,
                        versions: VersionRange::new(row.min, row.max),
                        encode: Box::new(move |w, version| sender_info.encode(request, w, version)),
                    };
                    let to = self.replica.route(&to, &cluster.controller_listener_name);
                    if key == ApiKey::Fetch {
                        // Remember the peer: in a forced recovery, its Fetch response may request an upload of this
                        // node's metadata.
                        self.recovery_upload.fetched_from = Some(to.clone());
                    }
                    let deadline_ms = cx.now.mono_ms
                        + cluster.quorum_timeouts.request_ms
                        + self.replica.quorum.timeout_extension_ms();
                    cx.links.call(to, channel, call, MembershipCall::Quorum(id, key), deadline_ms);
                }
                raft::Effect::Reply(to, reply) => {
                    let Some((origin, header)) = self.pending_requests.remove(&to.0) else {
                        unreachable!("each request has one response")
                    };
                    return Some(MembershipEvent::Respond(origin, header, reply));
                }
                raft::Effect::Disk(op) => return Some(MembershipEvent::Disk(op)),
                raft::Effect::Committed(offset) => {
                    // The committed metadata lists the processes that were rejected for a duplicate node id. If this
                    // process is among them, it stops voting.
                    self.apply_rejected_duplicate_nodes(cx.now, cluster);
                    return Some(MembershipEvent::Committed(Offset(offset)));
                }
                raft::Effect::LoadSnapshot(_) => self.apply_rejected_duplicate_nodes(cx.now, cluster),
                raft::Effect::Leader(leader) => return Some(MembershipEvent::Leader(leader)),
                raft::Effect::Alarm(alarm) => match alarm.kind() {
                    AlarmKind::RequestRejected(at, ErrorCode::InconsistentClusterId) => tracing::error!(
                        "{at} belongs to another cluster than this node ({}): one of the two was formatted separately. \
                         Keep the log directories that have your records, and do not edit their cluster.id. Start the \
                         other node with an empty log directory, and it will join",
                        cx.settings.cluster_id.as_deref().unwrap_or_default()
                    ),
                    // This node advertises the same address as the leader. If this node were elected, its followers
                    // would connect to the wrong process, so the error is fatal. Static voters are not affected,
                    // because the addresses in `controller.quorum.voters` override the advertised ones.
                    AlarmKind::RequestRejected(at, ErrorCode::DuplicateVoter) if cluster.voters.is_empty() => {
                        let why =
                            format!("advertised.listeners: {at} is the active controller's address; use this node's");
                        return Some(MembershipEvent::Failed(why));
                    }
                    // The leader has this node's id. If this node is a broker, it sends one BrokerRegistration to that
                    // leader before it exits. The controller learns of the duplicate id from the request, and rejects
                    // this process from then on.
                    AlarmKind::DuplicateNodeId(at) if cluster.is_broker => {
                        let call = self.lifecycle.registration_request(
                            self.replica.image(),
                            cluster,
                            self.replica.quorum.voters(),
                        );
                        let deadline_ms = cx.now.mono_ms + cluster.quorum_timeouts.request_ms;
                        cx.links.call(
                            &at,
                            Channel::Heartbeats,
                            call,
                            MembershipCall::DuplicateRegistration(at.clone()),
                            deadline_ms,
                        );
                    }
                    AlarmKind::DuplicateNodeId(at) => {
                        return Some(MembershipEvent::Failed(self.duplicate_id_message(&at)));
                    }
                    _ => tracing::error!("controller quorum: {alarm}"),
                },
                raft::Effect::Stopped => return Some(MembershipEvent::Stopped),
            }
        }
    }

    /// Handles a change of the quorum's leader or epoch. Returns the new controller if this node is the leader.
    pub(crate) fn leader_changed(
        &mut self,
        cx: &mut Context<'_>,
        LeaderAndEpoch { leader_id, epoch }: LeaderAndEpoch,
        cluster: &ClusterSettings,
    ) -> Option<Controller> {
        (self.epoch, self.uncommitted) = (LeaderEpoch(epoch), None);
        // Duplicate detection starts over: forget which process has been fetching under each node id.
        self.sender_checks.fetchers_by_node_id = FetchersByNodeId::default();
        cx.wake();
        let leader = leader_id?;
        let predecessor = self.last_leader.replace(leader);
        if predecessor.is_none() && leader != cx.settings.node_id {
            // The first leader that this process knows of may have been read from `quorum-state`, and may no longer be
            // active. So the message reports only a past election.
            tracing::info!("this node follows node {leader}, which was elected controller in epoch {epoch}");
        } else if predecessor != leader_id && cluster.has_quorum_address() {
            tracing::info!("node {leader} is the active controller, in epoch {epoch}");
        }
        if leader != cx.settings.node_id {
            return None;
        }

        // The Raft client reports this node as the leader only after the node has applied the whole log, so the image is
        // complete.
        let image = Arc::new(self.replica.image().clone());
        let mut controller =
            Controller::new(Arc::clone(&image), 1, cx.settings.incarnation ^ u64::from(epoch.unsigned_abs()));
        controller.sessions = Sessions::new(&image, predecessor, cx.now.mono_ms);
        // A refused TCP connection shows that the previous controller's process has exited.
        if let (Some(id), Some(previous_controller)) = (predecessor, &self.controller)
            && cx.links.is_connection_refused(previous_controller)
        {
            controller.sessions.mark_exited(id);
        }
        // Brokers that are not voters must first discover this controller. While slow disks extend the quorum's
        // timeouts, that takes longer, so their sessions are extended too.
        controller.sessions.extend_for_controller_discovery(&image, self.replica.quorum.timeout_extension_ms());

        let mut plan = controller.plan();

        // The previous controller failed in the middle of a metadata transaction (KIP-868), so abort that transaction.
        if self.replica.is_in_transaction() {
            plan.abort_transaction();
        }
        // The bootstrap records must precede the broker's registration. `activate` does not repeat them.
        plan.bootstrap();
        plan.register_single_node_broker(self.lifecycle.incarnation);
        plan.activate();

        // Apply the records in memory, and queue their append.
        controller.stage(plan);
        self.next_preferred_election_ms = cx.now.mono_ms.saturating_add(cluster.rebalance_interval_ms.unwrap_or(0));
        Some(controller)
    }
}

/// Whether to move the static voters into the log with their directory ids (KIP-853), so that a voter that has lost its
/// disk cannot vote. A quorum that includes a Kafka controller is left as its operator configured it.
fn should_upgrade_kraft_version(quorum: &Quorum, image: &MetadataImage) -> bool {
    let members = image.members();
    let is_ringlog = |id| {
        members.controllers.get(&id).is_some_and(|node| node.features.iter().any(|it| it.name == RINGLOG_REPLICATION))
    };
    quorum.kraft_version() == 0
        && quorum.voters().iter().all(|voter| is_ringlog(voter.key.id))
        && members.brokers.values().all(|broker| {
            let ranges =
                broker.features.iter().map(|it| (&*it.name, it.min_supported_version, it.max_supported_version));
            features::has(ranges, KRAFT_VERSION, 1)
        })
}
