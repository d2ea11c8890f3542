//! Runs this node's two kinds of health probes, and derives the node's health from them. A disk probe is a periodic
//! test write to a log directory. A network probe is an ApiVersions request to a
//! [neighbour](crate::cluster::neighbours), which is a broker with an adjacent id.

use super::{ClusterMember, Context, MembershipCall};
use crate::cluster::health::{DirHealth, NodeHealth, Probed};
use crate::cluster::links::{Call, Channel};
use crate::cluster::neighbours::{CLIENT_SOFTWARE_NAME, Peer};
use crate::controller::Controller;
use crate::io::{Now, Timer};
use crate::log_dirs::DirId;
use crate::settings::ClusterSettings;
use protocol::VersionRange;
use protocol::messages::ApiVersionsRequest;

/// With this much free space, the metadata log no longer counts as full.
const LOG_SPACE_BYTES: u64 = 1 << 20;

impl ClusterMember {
    /// The next log directory to probe.
    pub(crate) fn poll_dir_probe(&mut self, timer: &mut Timer) -> Option<DirId> {
        self.watchdog.poll(timer).inspect(|dir| self.lifecycle.probe_files.begin(*dir, self.lifecycle.epoch))
    }

    /// The time until the first log directory rejects produce requests, at its recent growth rate.
    pub(crate) fn disk_full_in_ms(&self) -> Option<u64> {
        self.watchdog.full_in_ms()
    }

    pub(crate) fn probe_contents(&self, dir: DirId) -> Vec<u8> {
        self.lifecycle.probe_files.contents(dir)
    }

    pub(crate) fn dir_probed(&mut self, now: Now, dir: DirId, result: &Probed, cluster: &ClusterSettings) {
        if matches!(result, Probed::Written(_)) {
            self.lifecycle.probe_files.confirm(dir);
        }

        // A node without a configured quorum has no directory ids, and does not know which directory holds the metadata
        // log. Free space in any directory then counts.
        if (usize::from(dir.0) == cluster.metadata_directory || cluster.directory_ids.is_empty())
            && matches!(result, Probed::Written(volume) if volume.usable_bytes >= LOG_SPACE_BYTES)
        {
            self.is_log_full = false;
        }

        if !self.replica.image().has_peers() {
            self.watchdog.record_dir_presence(dir, result);
        }

        // If no other broker could take over, a directory that cannot be written stays online for reads.
        let stays_online = match result {
            Probed::Failed(_) => !self.replica.image().has_peers(),
            // The directory was unmounted, moved or deleted. It stays online only if it is the only directory. The
            // metadata log is then gone too, so no new partition can be created under the empty path.
            Probed::Gone(_) => !self.replica.image().has_peers() && self.watchdog.dirs().count() == 1,
            _ => false,
        };
        let result = if stays_online { &Probed::Inconclusive } else { result };
        let latency_ms = self.watchdog.probed(dir, result, now.mono_ms);
        if let Some(ms) = latency_ms.filter(|_| usize::from(dir.0) == cluster.metadata_directory) {
            self.replica.quorum.handle_flush_latency(now.into(), ms);
        }
    }

    pub(crate) fn note_flush(&mut self, mono_ms: u64) {
        self.watchdog.flushed_ms = mono_ms;
    }

    /// Evaluates the probes. An active controller whose metadata log hangs resigns, unless the other nodes are equally
    /// slow.
    pub(crate) fn check_health(
        &mut self,
        cx: &mut Context<'_>,
        controller: Option<&Controller>,
        cluster: &ClusterSettings,
        timer: &mut Timer,
    ) -> NodeHealth {
        // While disks are slow an election takes longer, so allow more time before concluding that this node has lost
        // contact with the controller.
        let mut health = self.watchdog.health();
        let is_merely_slow = health.is_slow && !health.has(DirHealth::Hanging);
        let election_ms = if is_merely_slow { 2 * self.replica.quorum.timeout_extension_ms() } else { 0 };
        health.has_lost_controller = self.lifecycle.has_lost_controller(cluster, election_ms, timer);
        health.is_fenced_for_disk = health.has(DirHealth::Hanging) && self.lifecycle.is_fenced;

        health.unreachable = self.neighbours.unreachable();
        health.has_unreachable_peers = self.neighbours.has_unreachable_peers() && !health.has_lost_controller;
        if health.has_unreachable_peers && !cx.image.health().has_unreachable_peers {
            self.lifecycle.request_heartbeat();
            let direction = if health.unreachable.is_empty() { "from" } else { "to" };
            tracing::error!(
                "connections {direction} the other brokers fail, so this broker gives up its leaderships and gets no new partitions. \
                 Check the brokers' logs for failed logins, then firewalls and the inter-broker listener in advertised.listeners"
            );
        }

        // Report a change in a log directory's health without waiting for the heartbeat interval.
        if cx.image.cluster_id().is_some() && health.dirs != cx.image.health().dirs {
            self.lifecycle.request_heartbeat();
        }

        let has_successor = self.replica.quorum.voters().iter().nth(1).is_some();
        let is_log_hanging = health.dirs.get(cluster.metadata_directory) == Some(&DirHealth::Hanging);
        if is_log_hanging
            && has_successor
            && let Some(controller) = controller
            && !controller.sessions.are_others_as_slow(cx.settings.node_id, self.watchdog.latency_ms(timer.now_ms))
        {
            self.replica.quorum.resign(cx.now.into());
        }
        health
    }

    /// Chooses the brokers to probe after a metadata change. Kafka brokers and older releases do not take part.
    pub(crate) fn choose_neighbours(&mut self, cx: &mut Context<'_>) {
        let image = cx.image;
        let ring = image.brokers().into_iter().filter(|id| image.is_active(*id) && image.sends_replica_reports(*id));
        let ring: Vec<Peer> = ring.map(|id| (id, image.broker_epoch(id))).collect();
        if self.neighbours.follow(cx.settings.node_id, &ring, cx.now.mono_ms) {
            cx.links.disconnect(&|_, channel| channel == Channel::Probes);
        }
    }

    pub(crate) fn send_probes(&mut self, cx: &mut Context<'_>, cluster: &ClusterSettings, timer: &mut Timer) {
        while let Some(peer) = self.neighbours.poll(timer) {
            let Some(to) = cx.image.inter_broker_address(peer.0) else {
                cx.links.fail_unroutable(MembershipCall::Probe(peer));
                continue;
            };
            let request = ApiVersionsRequest {
                client_software_name: CLIENT_SOFTWARE_NAME.into(),
                client_software_version: cx.settings.node_id.to_string().into(),
            };
            let call = Call { versions: VersionRange::new(4, 4), ..Call::of(request) };

            cx.links.call(
                &to,
                Channel::Probes,
                call,
                MembershipCall::Probe(peer),
                timer.now_ms + timeout_ms(cluster) / 2,
            );
        }
    }
}

/// The timeout of a probe of another broker. It is long enough for the controller to fence that broker first if it is
/// down.
pub(super) fn timeout_ms(cluster: &ClusterSettings) -> u64 {
    cluster.session_timeout_ms + 5_500
}
