//! Hosting the quorum on shard 0: its requests and files, and the controller that exists while this node leads it.

use super::Purpose;
use crate::cluster::ClusterEffect;
use crate::cluster::health::Watchdog;
use crate::cluster::links::{Call, CallError, Lane, Outcome};
use crate::cluster::member::Member;
use crate::cluster::metadata_replica::MetadataReplica;
use crate::cluster::neighbours::Neighbours;
use crate::controller::sessions::Sessions;
use crate::controller::{ChangeTicket, Controller};
use crate::cores::Endpoint;
use crate::io::Timer;
use crate::metadata::MetadataImage;
use crate::metadata::features::{self, KRAFT_VERSION, RINGLOG_REPLICATION};
use crate::request::{Disconnect, Header, Request};
use crate::settings::ClusterSettings;
use crate::{Broker, Effect, Message, Origin, ShardId, Store};
use protocol::batch::iter_batches;
use protocol::{ApiKey, ErrorCode, VersionRange};
use raft::{Alarm, LeaderAndEpoch, Quorum, ReplyTo};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What shard 0 has for the whole node.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) replica: MetadataReplica,
    pub(super) member: Member,
    pub(super) watchdog: Watchdog,
    pub(super) neighbours: Neighbours,
    pub(super) standing: super::membership::Standing,
    /// Requests that the quorum has yet to answer.
    asked: BTreeMap<ReplyTo, (Origin, Header)>,
    asked_count: u64,
    /// The quorum's epoch, as of the last effect that was acted on, and the last leader that was known.
    epoch: i32,
    last_leader: Option<i32>,
    /// The controller's change that is in the log, and where it ends.
    uncommitted: Option<(ChangeTicket, i64)>,
    /// When partitions go back to their preferred leaders next.
    rebalance_ms: u64,
}

impl<S: Store> Broker<S> {
    /// Takes this node's place in the quorum.
    pub(in crate::serve) fn start_quorum(&mut self, cluster: &ClusterSettings) {
        let found = std::mem::take(&mut self.cluster.found);
        match MetadataReplica::new(self.now, &self.settings, cluster, &found, self.cluster.lost.0) {
            Err(error) => self.give_up(error.to_string()),
            Ok(replica) => {
                self.cluster.seat = Some(Box::new(Seat {
                    replica,
                    member: Member::new(&self.settings, found.predecessors),
                    watchdog: Watchdog::new(&self.settings.log_dirs, self.now.mono_ms),
                    neighbours: Neighbours::default(),
                    standing: super::membership::Standing::new(self.shards, self.now.mono_ms),
                    asked: BTreeMap::new(),
                    asked_count: 0,
                    epoch: 0,
                    last_leader: None,
                    uncommitted: None,
                    rebalance_ms: 0,
                }));
                self.drain_quorum();
            }
        }
    }

    /// Serves a request of the quorum's, or forwards a client's to its leader.
    pub(in crate::serve) fn ask_quorum(&mut self, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
        let body = request.body(|r, version| raft::Request::decode(r, request.header.key, version))?;
        if !request.client.is_at_controller {
            if !self.forward_to_controller(request) {
                self.forward_request(request);
            }
        } else if let (Some(seat), Some(cluster)) = (&mut self.cluster.seat, &self.settings.cluster) {
            seat.asked_count += 1;
            seat.asked.insert(ReplyTo(seat.asked_count), (request.origin, request.header.clone()));
            seat.replica.quorum.handle_request(
                self.now.into(),
                ReplyTo(seat.asked_count),
                &cluster.controller_listener_name,
                &body,
            );
            self.cluster.wake_ms = 0;
            self.drain_quorum();
        }
        Ok(())
    }

    /// On shard 0, the level of `kraft.version`: it is known before anything is committed.
    pub(crate) fn kraft_version(&self) -> Option<i16> {
        let (quorum, cluster) = (&self.cluster.seat.as_ref()?.replica.quorum, self.settings.cluster.as_ref()?);
        // An empty node that heard level 0 during a refetch would take itself for a static voter.
        let (lost_end, lost_version) = self.cluster.lost;
        let version = if quorum.log_end() < lost_end { lost_version } else { quorum.kraft_version() };
        Some(version.max(cluster.voters_are_in_log.into()))
    }

    /// The active controller or -1, and where the voters and the other registered controllers listen.
    pub(crate) fn controllers(&self) -> (i32, Vec<Endpoint>) {
        let (Some(seat), Some(cluster)) = (&self.cluster.seat, &self.settings.cluster) else { return (-1, Vec::new()) };
        let voters = seat.replica.quorum.voters().iter().filter_map(|voter| {
            let at = voter.endpoints.address(&cluster.controller_listener_name)?;
            Some(Endpoint { id: voter.key.id, host: at.host.clone(), port: at.port })
        });
        let mut all: Vec<Endpoint> = voters.collect();
        for (&id, known) in &self.image.members().controllers {
            let at = known.end_points.iter().find(|at| at.name.eq_ignore_ascii_case(&cluster.controller_listener_name));
            if let Some(at) = at.filter(|_| all.iter().all(|voter| voter.id != id)) {
                all.push(Endpoint { id, host: at.host.to_string(), port: at.port });
            }
        }
        (seat.replica.quorum.leader().leader_id.unwrap_or(-1), all)
    }

    pub(super) fn quorum_answered(&mut self, id: raft::RequestId, key: ApiKey, outcome: &Outcome<S::Chunk>) {
        let Some(seat) = &mut self.cluster.seat else { return };
        let response =
            outcome.read(|r, version| raft::Response::decode(r, key, version)).map_err(|error| match error {
                CallError::Refused => raft::Failure::Refused,
                CallError::Broken => raft::Failure::Unreachable,
                CallError::Version => raft::Failure::UnsupportedVersion,
            });
        seat.replica.quorum.handle_response(self.now.into(), id, response);
        self.drain_quorum();
    }

    /// Gives the quorum a change of the controller's. If it does not take all of it, this node gives up the lead: the next controller
    /// begins with what the log has.
    pub(in crate::serve) fn append_to_quorum(&mut self, ticket: ChangeTicket, batches: &[u8]) {
        let Some(seat) = &mut self.cluster.seat else { return };
        let (quorum, now) = (&mut seat.replica.quorum, self.now.into());
        match iter_batches(batches)
            .flatten()
            .try_fold(0, |_, batch| quorum.append(now, seat.epoch, batch.bytes().to_vec()))
        {
            Ok(end) => seat.uncommitted = Some((ticket, end)),
            Err(raft::AppendError::NotLeader(_)) => {}
            Err(error) => {
                tracing::error!("a change of the metadata cannot be written: {error}");
                quorum.resign(now);
            }
        }
        self.cluster.wake_ms = 0;
    }

    /// Acts on time, for the quorum and the controller.
    pub(super) fn drive_quorum(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        let Some(seat) = &mut self.cluster.seat else { return };
        if seat.replica.quorum.deadline_ms().is_some_and(|ms| ms <= timer.now_ms) {
            seat.replica.quorum.handle_timeout(self.now.into());
        }
        if let Some((id, bytes)) = seat.replica.take_snapshot(cluster.bytes_between_snapshots) {
            self.effects.push_back(Effect::Cluster(ClusterEffect::StoreSnapshot(id, bytes)));
        }
        if let Some(controller) = self.controller_host.controller()
            && timer.is_due(controller.sessions.deadline_ms())
        {
            let mut plan = controller.plan();
            controller.sessions.allow_for_overload(seat.replica.quorum.slack_ms(), timer.now_ms);
            let expired = controller.sessions.expire_together(plan.image(), timer.now_ms);
            for id in expired.iter().filter(|id| plan.image().is_alive(**id)) {
                marks::reached!("controller: a silent broker was fenced");
                tracing::warn!("fencing broker {id}: its heartbeats have stopped");
            }
            plan.fence_together(&expired);
            plan.compare_logs(&mut controller.logs, &controller.sessions, timer.now_ms);
            timer.is_due(controller.sessions.deadline_ms());
            if let Some(ms) = plan.image().leader_rebalance_ms(cluster.rebalance_interval_ms)
                && timer.is_due(seat.rebalance_ms)
                && !plan.rebalance_leaders()
            {
                seat.rebalance_ms = timer.after(ms);
            }
            if may_name_disks(&seat.replica.quorum, plan.image()) {
                // It is refused until all voters have said their directories.
                let _ = seat.replica.quorum.upgrade_kraft_version(self.now.into());
            }
            controller.stage(plan);
            self.drive_controller();
        }
        self.drain_quorum();
    }

    /// Carries out what the quorum wants done.
    pub(super) fn drain_quorum(&mut self) {
        while let (Some(seat), Some(cluster)) = (&mut self.cluster.seat, &self.settings.cluster) {
            let effect = match seat.replica.poll(self.now) {
                Ok(Some(effect)) => effect,
                Ok(None) => return,
                Err(error) => return self.give_up(error.to_string()),
            };
            match effect {
                raft::Effect::Send { id, to, request } => {
                    let key = request.key();
                    let lane = if matches!(key, ApiKey::Fetch | ApiKey::FetchSnapshot) {
                        Lane::Metadata
                    } else {
                        Lane::Elections
                    };
                    let Some(row) = raft::VERSIONS.iter().find(|row| row.key == key) else {
                        unreachable!("{key:?} is the quorum's")
                    };
                    let call = Call {
                        key,
                        versions: VersionRange::new(row.min, row.max),
                        encode: Box::new(|w, version| request.encode(w, version)),
                    };
                    let to = seat.replica.route(&to, &cluster.controller_listener_name);
                    self.cluster.links.call(
                        to,
                        lane,
                        call,
                        Purpose::Quorum(id, key),
                        self.now.mono_ms + cluster.quorum_timeouts.request_ms + seat.replica.quorum.slack_ms(),
                    );
                }
                raft::Effect::Reply(to, reply) => {
                    let Some((origin, header)) = seat.asked.remove(&to) else {
                        unreachable!("each request has one answer")
                    };
                    self.respond(origin, &header, |w, version| reply.encode(w, version));
                }
                raft::Effect::Disk(op) => self.effects.push_back(Effect::Cluster(ClusterEffect::Disk(op))),
                raft::Effect::Committed(offset) => {
                    let Some(controller) = self.controller_host.controller() else { continue };
                    if let Some((ticket, _)) = seat.uncommitted.take_if(|(_, end)| *end <= offset) {
                        controller.appended(ticket, Ok(()));
                    }
                    controller.follow(seat.replica.image());
                    self.drive_controller();
                }
                raft::Effect::LoadSnapshot(_) => {}
                raft::Effect::Leader(leader) => self.leader_changed(leader),
                raft::Effect::Alarm(Alarm::Refused(at, ErrorCode::InconsistentClusterId)) => tracing::error!(
                    "{at} belongs to another cluster than this node ({}): one of the two was formatted separately. \
                     Keep the log directories that have your records, and do not edit their cluster.id. Start the \
                     other with an empty directory: it joins",
                    self.settings.cluster_id.as_deref().unwrap_or_default()
                ),
                raft::Effect::Alarm(Alarm::Twin(at)) => self.give_up(format!(
                    "node {} is running already at {at}, as the active controller; give each node a node.id of its own",
                    self.settings.node_id
                )),
                raft::Effect::Alarm(alarm) => tracing::error!("the quorum of the controllers: {alarm}"),
                raft::Effect::Stopped => {
                    self.cluster.has_left = true;
                    self.effects
                        .extend((1..self.shards).map(|to| Effect::Send { to: ShardId(to), msg: Message::Left }));
                }
            }
        }
    }

    fn leader_changed(&mut self, LeaderAndEpoch { leader_id, epoch }: LeaderAndEpoch) {
        self.resign_controller();
        let (Some(seat), Some(cluster)) = (&mut self.cluster.seat, &self.settings.cluster) else { return };
        (seat.epoch, seat.uncommitted, self.cluster.wake_ms) = (epoch, None, 0);
        let Some(leader) = leader_id else { return };
        let predecessor = seat.last_leader.replace(leader);
        if predecessor.is_none() && leader != self.settings.node_id {
            // A start may have this from its files, and has not heard from that node then.
            tracing::info!("this node follows node {leader}, which was elected controller in epoch {epoch}");
        } else if predecessor != leader_id {
            tracing::info!("node {leader} is the active controller, in epoch {epoch}");
        }
        if leader == self.settings.node_id {
            let image = Arc::new(seat.replica.image().clone());
            let mut controller =
                Controller::new(Arc::clone(&image), 1, self.settings.incarnation ^ u64::from(epoch.unsigned_abs()));
            controller.sessions = Sessions::new(&image, predecessor, self.now.mono_ms);
            if let (Some(id), Some(at)) = (predecessor, &seat.standing.controller)
                && self.cluster.links.is_refused(at)
            {
                controller.sessions.note_exited(id);
            }
            controller.sessions.allow_for_search(&image, seat.replica.quorum.slack_ms());
            let mut plan = controller.plan();
            if seat.replica.is_in_transaction() {
                plan.abort_transaction();
            }
            plan.activate();
            controller.stage(plan);
            seat.rebalance_ms = self.now.mono_ms.saturating_add(cluster.rebalance_interval_ms.unwrap_or(0));
            self.controller_host.controller = Some(controller);
            self.drive_controller();
        }
    }
}

/// Whether the voters of `controller.quorum.voters` are to go into the log with their directory ids (KIP-853), so that one that has
/// lost its disk cannot vote. A quorum with a Kafka in it is left as its operator made it.
fn may_name_disks(quorum: &Quorum, image: &MetadataImage) -> bool {
    let members = image.members();
    let is_ours = |id| {
        members.controllers.get(&id).is_some_and(|node| node.features.iter().any(|it| it.name == RINGLOG_REPLICATION))
    };
    quorum.kraft_version() == 0
        && quorum.voters().iter().all(|voter| is_ours(voter.key.id))
        && members.brokers.values().all(|broker| {
            features::has(
                broker.features.iter().map(|it| (&*it.name, it.min_supported_version, it.max_supported_version)),
                KRAFT_VERSION,
                1,
            )
        })
}
