//! Driving the [`Member`](crate::cluster::member::Member) on shard 0, and giving the committed metadata to all shards. A broker acts
//! on no image from before its registration: the roles there are those of an earlier process.

use super::Purpose;
use crate::cluster::links::{Lane, Outcome};
use crate::cluster::member::check_levels;
use crate::io::Timer;
use crate::limits::{CONTROLLER_WAIT_MS, PROPOSAL_RETRY_MS};
use crate::metadata::MetadataImage;
use crate::settings::ClusterSettings;
use crate::{Broker, ShardId, Store};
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
    controller: Option<Address>,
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
        if let Err(reason) = self.publish_committed(cluster) {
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
            tracing::warn!("{}. {meanwhile}{}", super::NO_CONTROLLER, voters_by_disk(seat.replica.quorum.voters()));
        }
        // While none is known, the last one still gets the heartbeats: it may be only this node that doubts it.
        if controller.is_some() && controller != standing.controller {
            links.hang_up(|_, lane| lane == Lane::Heartbeats);
            member.controller_changed();
            standing.controller = controller;
        }
        let Some(to) = &standing.controller else { return };
        let (image, deadline_ms) = (seat.replica.image(), timer.now_ms + CONTROLLER_WAIT_MS);
        if member.epoch.is_some() && member.is_due(image, cluster, timer) {
            links.call(
                to,
                Lane::Heartbeats,
                member.heartbeat(image, cluster, standing.applied()),
                Purpose::Heartbeat,
                deadline_ms,
            );
        } else if member.epoch.is_none() && cluster.is_broker && has_caught_up && member.is_due(image, cluster, timer) {
            links.call(to, Lane::Heartbeats, member.registration(image, cluster), Purpose::Registration, deadline_ms);
        }
        if is_ready && standing.register_ms.is_some_and(|ms| timer.is_due(ms)) {
            standing.register_ms = member.controller_registration(image, cluster).map(|call| {
                links.call(to, Lane::Changes, call, Purpose::Nothing, deadline_ms);
                timer.after(PROPOSAL_RETRY_MS)
            });
        }
    }

    /// The error says why the node cannot go on.
    fn publish_committed(&mut self, cluster: &ClusterSettings) -> Result<(), String> {
        let is_first = !self.is_ready();
        let Some(seat) = &mut self.cluster.seat else { return Ok(()) };
        let (committed, controller) = (seat.replica.image(), seat.replica.controller());
        if committed.version() == self.image.version()
            && controller.as_ref().map(|(_, at)| at) == self.image.controller_address()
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
        let image = Arc::new(committed.under(controller));
        if is_first && cluster.is_broker {
            warn_of_min_isr(&image);
            // Only now is it sure that no other process has this id, whose place among the voters this one would take.
            if cluster.auto_join {
                seat.replica.quorum.join(self.now.into());
            }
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
        ". Among the voters {}. If most of these disks are lost, keep this one, and see docs/cluster.md",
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

/// Logs which nodes have come and gone.
fn tell_members(old: &MetadataImage, new: &MetadataImage) {
    for id in new.brokers().into_iter().filter(|id| new.is_alive(*id) != old.is_alive(*id)) {
        tracing::info!("broker {id} {}", if new.is_alive(id) { "serves" } else { "no longer serves" });
    }
    let before = old.quorum().voters();
    for (id, directory) in new.quorum().voters().into_iter().filter(|voter| !before.contains(voter)) {
        tracing::info!("node {id} votes with directory.id={directory}");
    }
}
