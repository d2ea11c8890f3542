//! Sending clients away from a node that can no longer learn that it has been replaced.
//!
//! A node that is cut off from its peers, or whose metadata log hangs, keeps describing itself as the leader. Clients refresh their
//! metadata over a connection that they already have, so an error code would not move them. A closed connection does. Young
//! connections stay, so that reads and tools keep working when this node is in fact the only survivor.

use super::Cluster;
use crate::cluster::health::DirHealth;
use crate::connections::Connections;
use crate::metadata::MetadataImage;
use crate::partition::Partitions;
use crate::serve::connections::Context;
use crate::{Broker, BrokerSettings, Chunk, Control, Effect, Now, Origin, Store};

/// A connection is closed so many microseconds after it first produced, fetched or acted in a group.
const CONNECTION_AGE_US: u64 = 2_000_000;

impl<S: Store> Broker<S> {
    /// Whether this shard's partitions probably have other leaders than its metadata says.
    pub fn is_isolated(&self) -> bool {
        self.cluster.is_isolated
    }
}

impl<C> Cluster<C> {
    /// Returns whether the shard is stranded.
    pub(super) fn review_isolation(
        &mut self,
        now: Now,
        image: &MetadataImage,
        settings: &BrokerSettings,
        partitions: &Partitions<impl Store>,
    ) -> bool {
        let (health, me, silent_ms) = (image.health(), settings.node_id, settings.cluster().unheard_ms());
        let is_silent =
            || partitions.has_silent_followers(silent_ms) || self.fetchers.has_silent_leader(silent_ms, now.mono_ms);
        let shares_isr = || image.partitions().any(|it| it.isr.len() > 1 && it.isr.contains(&me));
        let is_replaced_for_disk =
            health.is_fenced_for_disk || (health.has(DirHealth::Hanging) && health.has_lost_controller);
        // Brokers that still replicate are not stranded by an outage of the controllers.
        self.is_isolated = (health.has_lost_controller && is_silent()) || (is_replaced_for_disk && shares_isr());
        self.is_isolated
    }
}

impl Connections {
    /// Closes the connection of a Metadata request if the controller has said that this broker is fenced, and its hanging metadata
    /// log has not. A response would send the client straight back here. Ringlog's tools are served, to diagnose the node.
    pub(in crate::serve) fn withholds_metadata(&mut self, cx: &mut Context<'_, impl Chunk>, origin: Origin) -> bool {
        if !(cx.image.health().is_fenced_for_disk && cx.image.is_alive(cx.settings.node_id)) {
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

    pub(in crate::serve) fn disconnect_clients(&mut self, cx: &mut Context<'_, impl Chunk>, now_us: u64) {
        let old = self.by_id.iter_mut().filter_map(|(id, conn)| {
            conn.routed_since_us.take_if(|since_us| now_us >= *since_us + CONNECTION_AGE_US)?;
            (!conn.client.is_at_controller).then_some(*id)
        });
        for conn in old.collect::<Vec<_>>() {
            let reason = "this node may have been replaced as a leader, so the client has to refresh its metadata";
            cx.control(conn, Control::End(reason.to_owned()));
        }
    }
}
