//! Registration, heartbeats, and the publication of committed metadata to the shards.
//!
//! A broker never acts on an image from before its registration, because the partition leaderships in such an image
//! were given to the broker's previous process.

use super::{ClusterMember, Context, MembershipCall};
use crate::cluster::health::NodeHealth;
use crate::cluster::lifecycle::check_levels;
use crate::cluster::links::Channel;
use crate::cluster::{NO_CONTROLLER, tiered};
use crate::config::{Layers, Source, Values, topic};
use crate::controller::Controller;
use crate::controller::health_report::FIXED_BYTES;
use crate::io::Timer;
use crate::limits::CONTROLLER_WAIT_MS;
use crate::metadata::MetadataImage;
use crate::metadata::features::ELR_VERSION;
use crate::settings::ClusterSettings;
use protocol::internal::tags;
use raft::VoterSet;
use std::sync::Arc;

/// The delay before a ControllerRegistration request is sent again, if the registration is not in the metadata yet.
const CONTROLLER_REGISTRATION_RETRY_MS: u64 = 1_000;

impl ClusterMember {
    /// Registers and sends heartbeats. Leaves the quorum once a controlled shutdown is complete.
    pub(crate) fn drive_lifecycle(
        &mut self,
        cx: &mut Context<'_>,
        controller: Option<&Controller>,
        health: &NodeHealth,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) {
        let is_ready = cx.image.cluster_id().is_some();
        let (applied, lifecycle) = (self.applied(), &mut self.lifecycle);
        if lifecycle.is_shutdown_complete(timer) {
            if !std::mem::replace(&mut self.is_leaving_quorum, true) {
                self.replica.quorum.shut_down(cx.now.into());
            }
            return;
        }

        // A single-node cluster needs no registration request or heartbeats: its controller registers the broker
        // directly, in `leader_changed`.
        let needs_session = controller
            .map_or_else(|| self.replica.image().has_peers(), |it| lifecycle.needs_session(it.uncommitted_image()));
        let controller = self.replica.controller().map(|(_, at)| at);
        let has_caught_up = self.replica.quorum.has_caught_up();

        // If there has been no active controller for a while, warn with every hint that applies.
        if has_caught_up {
            self.no_controller_warning.postpone(timer.now_ms);
        } else if self.no_controller_warning.poll(timer) {
            let meanwhile = if is_ready {
                "Partitions keep their leaders, and metadata cannot be changed"
            } else {
                "This node waits. If it has logged a failed login, fix that first. Another possible cause is a second node with the same node.id"
            };
            let mut hints = voter_directories_hint(self.replica.quorum.voters());
            if health.is_slow {
                let ms = self.watchdog.latency_ms(timer.now_ms);
                hints = format!(
                    ". This node's disk is slow: a flush takes up to {ms} ms, and an election needs about eight flushes{hints}"
                );
            }
            if self.replica.quorum.log_end().offset == 0 && self.replica.quorum.kraft_version() > 0 {
                hints = format!(
                    ". This node has no metadata, so it votes only in a new cluster: start the other voters{hints}"
                );
            }
            if let Some((end, node)) =
                self.replica.quorum.unfetched_committed_end().zip(self.sender_checks.most_advanced_node)
            {
                hints = format!(
                    ". Node {node} has committed metadata up to offset {} in epoch {}, which this node lacks, so it votes only \
                     for a node that has it. Start all voters. If they were restored or formatted again, see `ringlog cluster \
                     recover --help`{hints}",
                    end.offset, end.epoch
                );
            }
            let lost = self.log_before_corruption.0;
            if self.replica.quorum.log_end() < lost {
                tracing::warn!(
                    "This node's metadata log was damaged, and no active controller supplies it up to offset {} in epoch {}. An \
                     election needs a majority of the voters, and an intact log that is as long as their logs were. Start all \
                     voters. If none has such a log, see --merge in `ringlog cluster recover --help`",
                    lost.offset,
                    lost.epoch
                );
            } else {
                tracing::warn!("{}. {meanwhile}{hints}", NO_CONTROLLER);
            }
        }
        // While no leader is known, heartbeats still go to the last known leader: this node may be the only one that
        // has lost contact with that leader.
        if controller.is_some() && controller != self.controller {
            cx.links.disconnect(&|_, channel| channel == Channel::Heartbeats);
            lifecycle.request_heartbeat();
            self.controller = controller;
        }
        let Some(to) = &self.controller else { return };
        let (image, deadline_ms) = (self.replica.image(), timer.now_ms + CONTROLLER_WAIT_MS);
        if !needs_session {
            lifecycle.suspend_session();
        } else if lifecycle.epoch.is_some() && lifecycle.is_due(image, cluster, timer) {
            let heartbeat =
                lifecycle.heartbeat_request(image, cluster, applied, health, self.watchdog.latency_ms(timer.now_ms));
            let heartbeat = super::clock::with_clock_reading(heartbeat, self.clock.reading(self.system));
            // Each log directory has a generation counter, which every periodic test write increments. The counters let
            // the controller detect a directory that was restored from an old copy. A single-node cluster sends no
            // counters: its metadata log would be restored together with its partitions, so the counters would always
            // match.
            let flushed = image.has_peers().then(|| lifecycle.probe_files.flushed(&cluster.directory_ids));
            let heartbeat = super::clock::with_field(heartbeat, move |body| {
                tags::append(tags::DIRECTORY_GENERATIONS, body, FIXED_BYTES, &flushed.unwrap_or_default().encode());
            });
            cx.links.call(to, Channel::Heartbeats, heartbeat, MembershipCall::Heartbeat, deadline_ms);
        } else if lifecycle.epoch.is_none()
            && cluster.is_broker
            && has_caught_up
            && lifecycle.is_due(image, cluster, timer)
        {
            let registration = lifecycle.registration_request(image, cluster, self.replica.quorum.voters());
            cx.links.call(to, Channel::Heartbeats, registration, MembershipCall::Registration, deadline_ms);
        }

        // The controller registration is retried until it appears in the metadata.
        if is_ready
            && !self.sender_checks.is_rejected_as_duplicate
            && self.next_controller_registration_ms.is_some_and(|ms| timer.is_due(ms))
        {
            self.next_controller_registration_ms = lifecycle.controller_registration(image, cluster).map(|call| {
                cx.links.call(
                    to,
                    Channel::BrokerToController,
                    call,
                    MembershipCall::ControllerRegistration,
                    deadline_ms,
                );
                timer.after(CONTROLLER_REGISTRATION_RETRY_MS)
            });
        }
    }

    /// Records whether this node has the wrong password for the cluster's encrypted backup in object storage. The flag
    /// travels in the ControllerRegistration request, so a change causes a new registration, which lets all nodes
    /// report the problem. Returns whether the flag has changed.
    pub(crate) fn report_backup_password(&mut self, is_wrong: bool) -> bool {
        let has_changed = std::mem::replace(&mut self.lifecycle.has_wrong_backup_password, is_wrong) != is_wrong;
        if has_changed {
            self.next_controller_registration_ms = Some(0);
        }
        has_changed
    }

    /// The image to publish to the shards, if there is a new one. An error is fatal for the node.
    pub(crate) fn poll_image(
        &mut self,
        cx: &mut Context<'_>,
        cluster: &ClusterSettings,
        health: &NodeHealth,
    ) -> Result<Option<Arc<MetadataImage>>, String> {
        let is_first = cx.image.cluster_id().is_none();
        let (committed, controller) = (self.replica.image(), self.replica.controller());
        if committed.end_offset() == cx.image.end_offset()
            && controller.as_ref().map(|(_, at)| at) == cx.image.controller_address()
            && (is_first || health == cx.image.health())
        {
            return Ok(None);
        }
        let is_current = self.replica.quorum.has_caught_up() && committed.metadata_version() > 0;
        // Unsupported feature levels are fatal only in a cluster of several nodes. A single node that has taken over
        // Kafka's log directories can ignore the Kafka features that it does not support.
        if is_current && committed.has_peers() {
            check_levels(committed)?;
            if is_first {
                tiered::check_joining(committed)?;
            }
        }
        self.lifecycle.apply_image(committed)?;

        // The first image waits until the broker has registered, or until a dedicated controller has caught up.
        if is_first && !(if cluster.is_broker { self.lifecycle.epoch.is_some() } else { is_current }) {
            return Ok(None);
        }
        let image = Arc::new(committed.with_controller_and_health(controller, health.clone()));

        // Auto-join normally does not add a removed voter again. There are two exceptions: a node whose disk was
        // replaced, and a node whose decommissioning was cancelled.
        let is_decommissioned = |image: &MetadataImage| image.decommissioned_brokers().contains(&cx.settings.node_id);
        let can_auto_join = cluster.auto_join && !is_decommissioned(&image);
        let replaces_disk = is_first && !is_decommissioned(&image) && self.has_replaced_voters_disk(cluster);
        if replaces_disk || (can_auto_join && is_decommissioned(cx.image)) {
            self.replica.quorum.rejoin(cx.now.into());
        }
        if is_first && cluster.is_broker {
            warn_of_overridden_settings(&image);
            let is_voter = self.replica.quorum.voters().by_id(cx.settings.node_id).is_some();
            if is_voter && cluster.controller.is_none() && image.has_peers() {
                tracing::warn!(
                    "this node is a voter without a controller listener, so elections cannot reach it. Restore its controller \
                     role, or run `ringlog kafka-metadata-quorum remove-controller`"
                );
            }
            // Auto-join replaces any voter entry with this node's id. So auto-join starts only after this broker's
            // registration, which proves that no other running process has that id.
            if can_auto_join {
                self.replica.quorum.join(cx.now.into());
            }
        }
        if lacks_log_comparison(&image) && (is_first || !lacks_log_comparison(cx.image)) {
            tracing::warn!(
                "{ELR_VERSION} is 0, so a replica that has lost records can be elected, as in Kafka, and make the others truncate. \
                 See \"Enable log comparison\" in the manual's migration page"
            );
        }
        if configures_no_other_controller(&image, cluster)
            && (is_first || !configures_no_other_controller(cx.image, cluster))
        {
            tracing::warn!(
                "this node's configuration names no other controller, so after losing its disk it would create a second cluster. \
                 List all controllers in controller.quorum.bootstrap.servers, or with --join, before its next start"
            );
        }
        log_membership_changes(cx.image, &image);
        Ok(Some(image))
    }

    /// Whether the voter set lists this node with another directory id, which means that its disk was replaced, and the
    /// node may replace that voter entry. The operator has made this node a voter, so only an explicit
    /// `controller.quorum.auto.join.enable=false` forbids the replacement.
    fn has_replaced_voters_disk(&self, cluster: &ClusterSettings) -> bool {
        let settings = self.replica.image().settings();
        let own = cluster.directory_ids.get(cluster.metadata_directory);
        let entry = self.replica.quorum.voters().by_id(settings.node_id).map(|voter| voter.key.directory_id);
        entry.is_some_and(|id| !id.is_zero() && own.is_some_and(|own| *own != id))
            && (cluster.auto_join || !settings.statics.contains_key("controller.quorum.auto.join.enable"))
    }
}

/// A hint that lists the voters' directory ids, because a running controller may have another disk than its voter
/// entry. It is empty if the log has no directory ids.
fn voter_directories_hint(voters: &VoterSet) -> String {
    let keys = voters.iter().map(|voter| voter.key).filter(|key| !key.directory_id.is_zero());
    let named: Vec<String> = keys.map(|key| format!("node {} has directory.id={}", key.id, key.directory_id)).collect();
    if named.is_empty() {
        return String::new();
    }
    format!(
        ". In the voter set, {}. A voter can change its address only while a controller is active. If most of these disks are \
         lost, keep this one, and see `ringlog cluster recover --help`",
        named.join(", ")
    )
}

/// Warns of settings in this broker's properties file that have no effect, because the controller has automatically set
/// a cluster-wide default that overrides them.
fn warn_of_overridden_settings(image: &MetadataImage) {
    let (layers, none) = (image.layers(), Values::new());
    // The controller copies retention settings to the cluster-wide defaults only when a second broker joins.
    let retention = topic::RETENTION.iter().filter(|_| image.has_peers());
    for key in ["min.insync.replicas"].iter().chain(retention).filter_map(|name| topic::find(name)) {
        let (own, source) = Layers { broker: &none, cluster: &none, ..layers }.topic_value(key, &none);
        let (name, own) = (key.synonyms[0].key, own.trim());
        if let Some(all) = layers.cluster.get(name).filter(|all| source == Source::Static && *all != own) {
            tracing::warn!(
                "{name}={own} has no effect: the cluster has {all}. To change that: ringlog configs set broker default {name}={own}"
            );
        }
    }
}

/// Whether this node is one of several voters, although its configuration names no other controller. After losing its
/// disk, such a node would format a new one and create a second cluster.
fn configures_no_other_controller(image: &MetadataImage, cluster: &ClusterSettings) -> bool {
    let mut named = cluster.voters.values().chain(&cluster.bootstrap_servers);
    image.quorum().voters().len() > 1
        && cluster.controller.as_ref().is_some_and(|own| named.all(|at| *at == own.advertised))
}

/// Whether electing partition leaders by comparing their replicas' logs (`controller/compare.rs`) is disabled only
/// because the feature level for eligible leader replicas (KIP-966) is 0. That can happen after a migration from Kafka,
/// which keeps the feature levels.
fn lacks_log_comparison(image: &MetadataImage) -> bool {
    !image.has_elr()
        && image.brokers().len() > 1
        && image.brokers().into_iter().all(|id| image.sends_replica_reports(id))
}

/// Logs the brokers that were fenced or unfenced, and the new voters.
fn log_membership_changes(old: &MetadataImage, new: &MetadataImage) {
    for id in new.brokers().into_iter().filter(|id| new.is_unfenced(*id) != old.is_unfenced(*id) && new.has_peers()) {
        tracing::info!("broker {id} {}", if new.is_unfenced(id) { "is unfenced" } else { "is fenced" });
    }
    let before = old.quorum().voters();
    for (id, directory) in new.quorum().voters().into_iter().filter(|voter| !before.contains(voter)) {
        tracing::info!("node {id} votes with directory.id={directory}");
    }
}
