//! Drives the node's [`ClusterMember`] on shard 0, and connects it with the controller and the other shards.

use super::{Cluster, context};
use crate::cluster::ClusterEffect;
use crate::cluster::health::NodeHealth;
use crate::controller::ChangeTicket;
use crate::cores::Endpoint;
use crate::io::Timer;
use crate::log_dirs::DirId;
use crate::membership::{ClusterMember, MembershipEvent, SenderVerdict};
use crate::metadata::MetadataImage;
use crate::request::{Disconnect, Request};
use crate::serve::host::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::settings::ClusterSettings;
use crate::{Broker, ShardId, Storage};
use protocol::ErrorCode;

impl<C> Cluster<C> {
    /// The level of `kraft.version`. On shard 0.
    pub(crate) fn kraft_version(&self, cluster: &ClusterSettings) -> Option<i16> {
        Some(self.membership.as_ref()?.kraft_version(cluster))
    }

    /// See [`ClusterMember::controllers`].
    pub(crate) fn controllers(&self, image: &MetadataImage, listener: &str) -> (i32, Vec<Endpoint>) {
        let membership = self.membership.as_ref();
        membership.map_or((-1, Vec::new()), |it| it.controllers(image, listener))
    }

    /// Records that a shard has applied the metadata log up to this offset.
    pub(in crate::serve) fn shard_applied(&mut self, shard: ShardId, end_offset: i64) {
        if let Some(membership) = &mut self.membership {
            membership.shard_applied(shard, end_offset);
            self.wake_ms = 0;
        }
    }
}

impl<S: Storage> Broker<S> {
    /// Joins the metadata quorum with the recovered metadata log.
    pub(in crate::serve) fn start_quorum(&mut self) {
        let on_disk = std::mem::take(&mut self.cluster.metadata_on_disk);
        let snapshot = self.cluster.decoded_snapshot.take().map(|it| *it);
        let log_before_corruption = self.cluster.log_before_corruption;
        match ClusterMember::new(self.now, &self.settings, self.shard_count, on_disk, snapshot, log_before_corruption) {
            Ok(mut membership) => {
                let (probe_contents, committed) = std::mem::take(&mut self.cluster.previous_run);
                membership.adopt_previous_run(&probe_contents, committed);
                self.cluster.membership.insert(Box::new(membership)).resume_recovery(self.now);
            }
            Err(reason) => self.fail_node(reason),
        }
        self.drain_quorum();
    }

    /// Serves a Raft request, or forwards one that arrived on a broker's listener to the quorum's leader.
    pub(in crate::serve) fn serve_quorum_request(&mut self, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
        let mut body = request.body(|r, version| raft::Request::decode(r, request.header.key, version))?;
        if !request.client.is_on_controller_listener {
            if !self.pass_to_controller_shard(request) {
                self.forward_to_active_controller(request);
            }
        } else if let (Some(membership), cluster) = (&mut self.cluster.membership, self.settings.cluster()) {
            // Two checks precede the Raft client, and a healthy cluster's requests pass both. The sender is checked for
            // conflicting committed metadata and for a duplicate node id. A forced recovery (`ringlog cluster recover`)
            // then takes the uploads of newer metadata, and the fetches that the Raft client must not see. If either returns
            // a code, that is the response. For an accepted upload, the code is NONE.
            let early_response = match membership.check_sender(self.now, request, &mut body, cluster) {
                SenderVerdict::Accepted => membership.serve_recovery_request(self.now, request, &body),
                SenderVerdict::Rejected(code) => Some(code),
                SenderVerdict::Fatal(reason) => {
                    self.fail_node(reason);
                    return Ok(());
                }
            };
            if let Some(code) = early_response {
                let reply = raft::Reply::from(body.error_response(code));
                self.respond(request.origin, &request.header, |writer, version| reply.encode(writer, version));
                self.cluster.wake_ms = 0;
            } else {
                membership.handle_request(context!(self), request, &body);
            }
            self.drain_quorum();
        }
        Ok(())
    }

    pub(in crate::serve) fn append_to_quorum(&mut self, ticket: ChangeTicket, batches: &[u8]) {
        let (Some(membership), Some(controller)) = (&mut self.cluster.membership, self.controller_host.controller())
        else {
            return;
        };
        if membership.can_store(controller.uncommitted_image()) {
            membership.append(context!(self), ticket, batches, controller);
        } else {
            controller.appended(ticket, Err(ErrorCode::KafkaStorageError));
        }
    }

    /// Why the metadata cannot be changed until a restart, on a node without peers. On shard 0.
    pub fn metadata_log_failure(&self) -> Option<&str> {
        self.cluster.membership.as_ref()?.log_failure()
    }

    /// Handles a failure of the metadata log. A node with peers exits, so that the peers take over. A single node keeps
    /// serving its partitions.
    pub(super) fn metadata_log_failed(&mut self, reason: String) {
        let keeps_serving = self.is_ready() && !self.image.has_peers();
        match (&mut self.cluster.membership, self.controller_host.controller()) {
            (Some(membership), Some(controller)) if keeps_serving => {
                tracing::error!("{reason}. The metadata cannot be changed until a restart");
                membership.fail_log(controller, reason);
                self.drive_controller();
            }
            _ => self.fail_node(reason),
        }
    }

    /// Writes the high watermark checkpoint and a metadata snapshot at shutdown.
    pub(in crate::serve) fn store_for_next_start(&mut self) {
        self.effects.extend(self.cluster.replica_check.checkpoint(&mut self.partitions).map(Effect::Cluster));

        // A node that is leaving the quorum stores no snapshot, unless it is a single node: a single node has no other
        // replica, so the snapshot is its only second copy of the metadata.
        if let Some(membership) =
            self.cluster.membership.as_ref().filter(|it| !it.is_leaving() || !self.image.has_peers())
        {
            self.effects.extend(membership.last_snapshot().map(Effect::Cluster));
        }
    }

    /// The bytes that the disk probe writes to a log directory. The next start passes them to
    /// [`Broker::adopt_previous_run`]. On shard 0.
    #[doc(hidden)]
    pub fn probe_contents(&self, dir: DirId) -> Vec<u8> {
        self.cluster.membership.as_ref().map(|it| it.probe_contents(dir)).unwrap_or_default()
    }

    /// How far the metadata log is known to be committed. The next start passes it to [`Broker::adopt_previous_run`].
    /// On shard 0.
    #[doc(hidden)]
    pub fn committed_metadata(&self) -> Option<raft::OffsetAndEpoch> {
        Some(self.cluster.membership.as_ref()?.committed_end())
    }

    /// Records the completion time of a flush that shares an I/O queue with the disk probes. While flushes complete, a
    /// late probe does not mean that the disk hangs.
    pub fn note_flush(&mut self, mono_ms: u64) {
        if let Some(membership) = &mut self.cluster.membership {
            membership.note_flush(mono_ms);
        }
    }

    /// Runs the timers of the Raft client, the controller and the balancer.
    pub(super) fn drive_quorum(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        let Some(membership) = &mut self.cluster.membership else { return };

        // These two steps act only in a forced recovery. The surviving controller waits for the newest metadata log,
        // and a node with a newer log than the survivor's uploads the next chunk of its metadata.
        membership.drive_recovery(self.now, timer);
        membership.send_recovery_chunk(context!(self), cluster);
        self.effects.extend(membership.drive_quorum(self.now).map(Effect::Cluster));
        if let Some(controller) = self.controller_host.controller()
            && membership.run_controller_tasks(self.now, controller, cluster, timer)
        {
            self.drive_controller();
        }
        self.drain_quorum();

        if let (Some(membership), Some(controller)) = (&mut self.cluster.membership, self.controller_host.controller())
            && membership.balance(context!(self), controller, cluster, timer)
        {
            self.drive_controller();
            self.drain_quorum();
        }
    }

    /// Checks the node's health, publishes the committed metadata and sends heartbeats. Each step can fail fatally,
    /// after which the node has left the quorum.
    pub(super) fn drive_membership(&mut self, cluster: &ClusterSettings, timer: &mut Timer) {
        let Some(membership) = &mut self.cluster.membership else { return };
        let health = if self.cluster.is_shutdown_complete {
            self.image.health().clone()
        } else {
            while let Some(dir) = membership.poll_dir_probe(timer) {
                self.effects.push_back(Effect::Cluster(ClusterEffect::ProbeDir(dir)));
            }
            let controller = &mut self.controller_host.controller;
            let clock = membership.check_clock(context!(self), self.cluster.system_wall_ms, controller.as_mut());
            NodeHealth { clock, ..membership.check_health(context!(self), controller.as_ref(), cluster, timer) }
        };
        self.drain_quorum();

        let Some(membership) = &mut self.cluster.membership else { return };
        match membership.poll_image(context!(self), cluster, &health) {
            Ok(Some(image)) if !self.has_image && self.shard_count > 1 => return self.send_first_image(&image),
            Ok(Some(image)) => {
                self.publish_image(&image);
                self.cluster.shard_applied(self.shard, image.end_offset());
            }
            Ok(None) => {}
            Err(reason) => self.fail_node(reason),
        }

        let Some(membership) = &mut self.cluster.membership else { return };
        membership.drive_lifecycle(context!(self), self.controller_host.controller.as_ref(), &health, cluster, timer);
        if membership.is_leaving() {
            self.drain_quorum();
        }

        if let Some(membership) = &mut self.cluster.membership {
            membership.send_probes(context!(self), cluster, timer);
        }
    }

    /// Executes the Raft client's effects: responses, disk writes, commits and leader changes.
    pub(super) fn drain_quorum(&mut self) {
        while let (Some(membership), cluster) = (&mut self.cluster.membership, self.settings.cluster())
            && let Some(event) = membership.poll_event(context!(self), cluster)
        {
            match event {
                MembershipEvent::Respond(origin, header, reply) => {
                    self.respond(origin, &header, |w, version| reply.encode(w, version))
                }
                MembershipEvent::Disk(op) => self.effects.push_back(Effect::Cluster(ClusterEffect::Disk(op))),
                MembershipEvent::Committed(offset) => {
                    let Some(controller) = self.controller_host.controller() else { continue };
                    membership.on_committed(controller, offset);
                    self.drive_controller();
                }
                MembershipEvent::Leader(leader) => {
                    let controller = membership.leader_changed(context!(self), leader, cluster);
                    self.resign_controller();
                    self.controller_host.controller = controller;
                    self.drive_controller();
                }
                MembershipEvent::Stopped => {
                    self.cluster.complete_shutdown();
                    self.broadcast(|| ShardMessage::ShutdownAllowed);
                }
                MembershipEvent::Failed(reason) => self.fail_node(reason),
            }
        }
    }
}
