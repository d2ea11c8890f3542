//! Disconnects clients from an isolated node: one that cannot learn that it has been replaced as a leader.
//!
//! A node that is partitioned from its peers, or whose metadata log hangs, keeps describing itself as the leader.
//! Clients refresh their metadata over a connection that they already have, so an error code would not move them, but a
//! closed connection does. A new connection stays open for two seconds, so that reads and tools work if this node is in
//! fact the only survivor.

use super::Cluster;
use crate::cluster::health::DirHealth;
use crate::connections::Connections;
use crate::metadata::MetadataImage;
use crate::partition::Partitions;
use crate::serve::connections::Context;
use crate::serve::host::Effect;
use crate::{Broker, BrokerSettings, Chunk, Control, Now, Origin, Storage};

/// On an isolated node, a connection is closed this long after its first Produce, Fetch or group request.
const CONNECTION_AGE_US: u64 = 2_000_000;

impl<S: Storage> Broker<S> {
    /// Whether this shard's partitions probably have other leaders than its metadata says.
    pub fn is_isolated(&self) -> bool {
        self.cluster.is_isolated
    }
}

impl<C> Cluster<C> {
    /// Decides whether the shard is isolated, and returns that.
    pub(super) fn check_isolation(
        &mut self,
        now: Now,
        image: &MetadataImage,
        settings: &BrokerSettings,
        partitions: &Partitions<impl Storage>,
    ) -> bool {
        let (health, me, silent_ms) = (image.health(), settings.node_id, settings.cluster().peer_timeout_ms());
        let is_silent =
            || partitions.has_silent_followers(silent_ms) || self.fetchers.has_silent_leader(silent_ms, now.mono_ms);
        let shares_isr = || image.partitions().any(|it| it.isr.len() > 1 && it.isr.contains(&me));
        let is_replaced_for_disk =
            health.is_fenced_for_disk || (health.has(DirHealth::Hanging) && health.has_lost_controller);
        // A controller outage alone does not isolate brokers that still replicate.
        self.is_isolated = (health.has_lost_controller && is_silent()) || (is_replaced_for_disk && shares_isr());
        self.is_isolated
    }
}

impl Connections {
    /// Closes the connection of a Metadata request, and returns true, if the controller has fenced this broker but the
    /// hanging metadata log does not show it. A response would send the client straight back here. Ringlog's tools are
    /// served, to diagnose the node.
    pub(in crate::serve) fn withholds_metadata(&mut self, cx: &mut Context<'_, impl Chunk>, origin: Origin) -> bool {
        if !(cx.image.health().is_fenced_for_disk && cx.image.is_unfenced(cx.settings.node_id)) {
            return false;
        }
        let software = self.by_id.get(&origin.conn).and_then(|conn| conn.software.as_ref());
        if software.is_some_and(|it| it.0 == "ringlog-cli") {
            return false;
        }

        let reason =
            "this broker is fenced and its disk hangs, so the client has to get its metadata from another".to_owned();
        cx.effects.push_back(Effect::Close { conn: origin.conn, seq: origin.seq, reason });
        true
    }

    /// Closes the client connections that have reached [`CONNECTION_AGE_US`].
    pub(in crate::serve) fn disconnect_clients(&mut self, cx: &mut Context<'_, impl Chunk>, now_us: u64) {
        let old = self.by_id.iter_mut().filter_map(|(id, conn)| {
            conn.first_leader_request_us.take_if(|since_us| now_us >= *since_us + CONNECTION_AGE_US)?;
            (!conn.client.is_on_controller_listener).then_some(*id)
        });
        for conn in old.collect::<Vec<_>>() {
            let reason = "this node may have been replaced as a leader, so the client has to refresh its metadata";
            cx.control(conn, Control::End(reason.to_owned()));
        }
    }
}
