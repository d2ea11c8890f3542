//! Driving the [`Member`](crate::cluster::member::Member) on shard 0, and giving the committed metadata to all shards. A broker acts
//! on no image from before its registration: the roles there are those of an earlier process.

use super::Purpose;
use crate::cluster::ClusterEffect;
use crate::cluster::health::{DirHealth, NodeHealth};
use crate::cluster::links::{Lane, Outcome};
use crate::cluster::member::check_levels;
use crate::io::Timer;
use crate::limits::{CONTROLLER_WAIT_MS, PROPOSAL_RETRY_MS};
use crate::metadata::MetadataImage;
use crate::metadata::features::ELR_VERSION;
use crate::settings::ClusterSettings;
use crate::{Broker, Effect, ShardId, Store};
use protocol::messages::{BrokerHeartbeatResponse, BrokerRegistrationResponse};
use raft::{Address, VoterSet};
use std::sync::Arc;

/// Milliseconds between two warnings that there is no controller.
const WARN_AGAIN_MS: u64 = 60_000;

/// How far the node is in joining and leaving.
#[derive(Debug)]
pub(super) struct Standing {
    /// The version of the image that each shard acts on.
    applied: Vec<i64>,
    /// Where heartbeats go.
    pub(super) controller: Option<Address>,
    /// When this node's controller registers next; `None` once it has.
    register_ms: Option<u64>,
    /// When the operator is told that there is no controller.
    warn_ms: u64,
    is_leaving_quorum: bool,
}

impl Standing {
    pub(super) fn new(shards: u16, now_ms: u64) -> Standing {
        Standing {
            applied: vec![0; usize::from(shards)],
            controller: None,
            register_ms: Some(0),
            warn_ms: now_ms + CONTROLLER_WAIT_MS,
            is_leaving_quorum: false,
        }
    }

    /// The version that all shards act on.
    pub(super) fn applied(&self) -> i64 {
        self.applied.iter().copied().min().unwrap_or(0)
    }
}

impl<S: Store> Broker<S> {
    pub(super) fn drive_membership(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        let health = self.check_health(cluster, timer);
        if let Err(reason) = self.publish_committed(cluster, &health) {
            return self.give_up(reason);
        }
        let is_ready = self.is_ready();
        let Some(seat) = &mut self.cluster.seat else { return };
        let (member, standing, links) = (&mut seat.member, &mut seat.standing, &mut self.cluster.links);
        if member.has_left(timer) {
            if !std::mem::replace(&mut standing.is_leaving_quorum, true) {
                seat.replica.quorum.shut_down(self.now.into());
            }
            return self.drain_quorum();
        }
        let controller = seat.replica.controller().map(|(_, at)| at);
        let has_caught_up = seat.replica.quorum.has_caught_up();
        if has_caught_up {
            standing.warn_ms = timer.now_ms + CONTROLLER_WAIT_MS;
        } else if timer.is_due(standing.warn_ms) {
            standing.warn_ms = timer.after(WARN_AGAIN_MS);
            let meanwhile = if is_ready {
                "Partitions keep their leaders, and nothing can be changed"
            } else {
                "This node waits, as it also does while another node has its node.id"
            };
            let mut hints = voters_by_disk(seat.replica.quorum.voters());
            if health.is_slow {
                let ms = seat.watchdog.latency_ms(timer.now_ms);
                hints = format!(
                    ". This node's disk is slow: a flush takes up to {ms} ms, and an election needs about eight{hints}"
                );
            }
            let lost = self.cluster.lost.0;
            if seat.replica.quorum.log_end() < lost {
                tracing::warn!(
                    "This node's metadata log was damaged, and no active controller supplies it up to offset {} in epoch {}. An \
                     election needs a majority of the voters, and an intact log that reaches as far as theirs did. Start all \
                     voters. If none has such a log, see --merge in `ringlog cluster recover --help`",
                    lost.offset,
                    lost.epoch
                );
            } else {
                tracing::warn!("{}. {meanwhile}{hints}", super::NO_CONTROLLER);
            }
        }
        // While none is known, the last one still gets the heartbeats: it may be only this node that doubts it.
        if controller.is_some() && controller != standing.controller {
            links.hang_up(|_, lane| lane == Lane::Heartbeats);
            member.hurry();
            standing.controller = controller;
        }
        let Some(to) = &standing.controller else { return };
        let (image, deadline_ms) = (seat.replica.image(), timer.now_ms + CONTROLLER_WAIT_MS);
        if member.epoch.is_some() && member.is_due(image, cluster, timer) {
            links.call(
                to,
                Lane::Heartbeats,
                member.heartbeat(image, cluster, standing.applied(), &health, seat.watchdog.latency_ms(timer.now_ms)),
                Purpose::Heartbeat,
                deadline_ms,
            );
        } else if member.epoch.is_none() && cluster.is_broker && has_caught_up && member.is_due(image, cluster, timer) {
            let registration = member.registration(image, cluster, seat.replica.quorum.voters());
            links.call(to, Lane::Heartbeats, registration, Purpose::Registration, deadline_ms);
        }
        if is_ready && standing.register_ms.is_some_and(|ms| timer.is_due(ms)) {
            standing.register_ms = member.controller_registration(image, cluster).map(|call| {
                links.call(to, Lane::Changes, call, Purpose::Nothing, deadline_ms);
                timer.after(PROPOSAL_RETRY_MS)
            });
        }
    }

    /// Starts the probes that are due. An active controller whose metadata log hangs resigns, unless the other nodes are as slow.
    fn check_health(&mut self, cluster: &ClusterSettings, timer: &mut Timer) -> NodeHealth {
        let Some(seat) = self.cluster.seat.as_mut().filter(|_| !self.cluster.has_left) else {
            return self.image.health().clone();
        };
        while let Some(dir) = seat.watchdog.poll(timer) {
            self.effects.push_back(Effect::Cluster(ClusterEffect::ProbeDir(dir)));
        }

        // On slow disks an election takes long, which does not mean that this node is isolated.
        let mut health = seat.watchdog.health();
        let is_merely_slow = health.is_slow && !health.has(DirHealth::Hanging);
        let election_ms = if is_merely_slow { 2 * seat.replica.quorum.slack_ms() } else { 0 };
        health.has_lost_controller = seat.member.has_lost_controller(cluster, election_ms, timer);
        health.is_fenced_for_disk = health.has(DirHealth::Hanging) && seat.member.is_fenced;

        health.unreachable = seat.neighbours.unreachable();
        health.is_cut_off = seat.neighbours.is_cut_off() && !health.has_lost_controller;
        if health.is_cut_off && !self.image.health().is_cut_off {
            seat.member.hurry();
            let direction = if health.unreachable.is_empty() { "from" } else { "to" };
            tracing::error!(
                "connections {direction} the other brokers fail, so this broker gives up its leaderships and gets no new partitions. \
                 Check firewalls, and the inter-broker listener in advertised.listeners"
            );
        }

        if self.has_image && health.dirs != self.image.health().dirs {
            seat.member.hurry();
        }

        let has_successor = seat.replica.quorum.voters().iter().nth(1).is_some();
        let is_log_hanging = health.dirs.get(cluster.metadata_directory) == Some(&DirHealth::Hanging);
        if is_log_hanging
            && has_successor
            && let Some(controller) = &self.controller_host.controller
            && !controller.sessions.are_others_as_slow(self.settings.node_id, seat.watchdog.latency_ms(timer.now_ms))
        {
            seat.replica.quorum.resign(self.now.into());
            self.drain_quorum();
        }
        health
    }

    /// The error says why the node cannot go on.
    fn publish_committed(&mut self, cluster: &ClusterSettings, health: &NodeHealth) -> Result<(), String> {
        let is_first = !self.is_ready();
        let Some(seat) = &mut self.cluster.seat else { return Ok(()) };
        let (committed, controller) = (seat.replica.image(), seat.replica.controller());
        if committed.version() == self.image.version()
            && controller.as_ref().map(|(_, at)| at) == self.image.controller_address()
            && (is_first || health == self.image.health())
        {
            return Ok(());
        }
        let is_current = seat.replica.quorum.has_caught_up() && committed.metadata_version() > 0;
        if is_current {
            check_levels(committed)?;
        }
        seat.member.follow(committed)?;
        if is_first && !(if cluster.is_broker { seat.member.epoch.is_some() } else { is_current }) {
            return Ok(());
        }
        let image = Arc::new(committed.under(controller, health.clone()));
        if is_first && cluster.is_broker {
            warn_of_min_isr(&image);
            // Only now is it sure that no other process has this id, whose place among the voters this one would take.
            if cluster.auto_join {
                seat.replica.quorum.join(self.now.into());
            }
        }
        if lacks_log_comparison(&image) && (is_first || !lacks_log_comparison(&self.image)) {
            tracing::warn!(
                "{ELR_VERSION} is 0, so a replica that has lost records can be elected, as in Kafka, and make the others truncate. \
                 See \"Enable log comparison\" in the manual's migration page"
            );
        }
        tell_members(&self.image, &image);
        self.publish_image(&image);
        self.shard_applied(self.me, image.version());
        Ok(())
    }

    /// A shard acts on the image of that version.
    pub(in crate::serve) fn shard_applied(&mut self, shard: ShardId, version: i64) {
        if let Some(seat) = &mut self.cluster.seat {
            (seat.standing.applied[usize::from(shard.0)], self.cluster.wake_ms) = (version, 0);
        }
    }

    pub(super) fn registration_answered(&mut self, outcome: &Outcome<S::Chunk>, cluster: &ClusterSettings) {
        let Some(seat) = &mut self.cluster.seat else { return };
        let answer = outcome.read(BrokerRegistrationResponse::decode);
        if let Err(reason) = seat.member.registered(answer, seat.replica.image(), cluster, self.now.mono_ms) {
            self.give_up(reason);
        }
    }

    pub(super) fn heartbeat_answered(&mut self, outcome: &Outcome<S::Chunk>) {
        if let Some(seat) = &mut self.cluster.seat {
            seat.member.heard(outcome.read(BrokerHeartbeatResponse::decode), self.now.mono_ms);
        }
    }
}

/// Controllers that run may still not be the voters; nothing where the log does not know their disks.
fn voters_by_disk(voters: &VoterSet) -> String {
    let keys = voters.iter().map(|voter| voter.key).filter(|key| !key.directory_id.is_zero());
    let named: Vec<String> = keys.map(|key| format!("node {} has directory.id={}", key.id, key.directory_id)).collect();
    if named.is_empty() {
        return String::new();
    }
    format!(
        ". Among the voters {}. If most of these disks are lost, keep this one, and see `ringlog cluster recover --help`",
        named.join(", ")
    )
}

/// The first controller wrote its own value down for all brokers, and that counts above their files.
fn warn_of_min_isr(image: &MetadataImage) {
    const KEY: &str = "min.insync.replicas";
    if let (Some(own), Some(all)) = (image.layers().statics.get(KEY), image.layers().cluster.get(KEY))
        && own.trim() != all
    {
        tracing::warn!(
            "{KEY}={own} has no effect: the cluster has {all}. To change that: ringlog configs set broker default {KEY}={own}"
        );
    }
}

/// Whether only the feature level keeps the controller from comparing logs. A cluster keeps Kafka's levels when it is migrated.
fn lacks_log_comparison(image: &MetadataImage) -> bool {
    !image.has_elr() && image.brokers().len() > 1 && image.brokers().into_iter().all(|id| image.sends_reports(id))
}

/// Logs which nodes have come and gone.
fn tell_members(old: &MetadataImage, new: &MetadataImage) {
    for id in new.brokers().into_iter().filter(|id| new.is_alive(*id) != old.is_alive(*id)) {
        tracing::info!("broker {id} {}", if new.is_alive(id) { "is unfenced" } else { "is fenced" });
    }
    let before = old.quorum().voters();
    for (id, directory) in new.quorum().voters().into_iter().filter(|voter| !before.contains(voter)) {
        tracing::info!("node {id} votes with directory.id={directory}");
    }
}
