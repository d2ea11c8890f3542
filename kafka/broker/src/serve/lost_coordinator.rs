//! Wakes a librdkafka producer that waits for a group coordinator which has left the cluster.
//!
//! After AddOffsetsToTxn, librdkafka sends TxnOffsetCommit to the coordinator that it has cached. If Metadata has
//! omitted that broker meanwhile, the client has stopped connecting to it. It looks for another coordinator only when
//! one of its connections opens or closes, and ignores the call's timeout (librdkafka issues 5511 and 5456). So this
//! broker closes the connection on which the transaction has stalled. A producer that is merely slow reconnects, and
//! its transaction continues. Kafka does not do this.

use super::connections::Context;
use super::host::Control;
use crate::Chunk;
use crate::connections::Connections;
use crate::io::ConnId;
use crate::metadata::MetadataImage;

/// The time after AddOffsetsToTxn at which a transaction counts as stalled. librdkafka does not look up a coordinator
/// in the first second.
const STALLED_MS: u64 = 3_000;
/// How long librdkafka caches a coordinator that it does not use.
const COORDINATOR_CACHE_MS: u64 = 15 * 60_000;

impl Connections {
    /// Starts to watch the transaction of a connection that has sent AddOffsetsToTxn, until its EndTxn.
    pub(crate) fn watch_offset_commit(&mut self, id: ConnId, now_ms: u64) {
        let Some(conn) = self.by_id.get_mut(&id) else { return };
        let is_librdkafka = conn.software.as_deref().is_some_and(|(name, version)| {
            name.starts_with("confluent-kafka") || name.contains("rdkafka") || version.contains("rdkafka")
        });
        conn.is_committing_offsets = is_librdkafka;
        if is_librdkafka && self.broker_left_ms.is_some_and(|left_ms| now_ms < left_ms + COORDINATOR_CACHE_MS) {
            self.check_later(id, now_ms);
        }
    }

    /// If a broker has left between the two images, schedules a check of every connection that is committing offsets.
    pub(super) fn follow_brokers(&mut self, old: &MetadataImage, new: &MetadataImage, now_ms: u64) {
        // If this node has just been unfenced, it is itself a broker that was missing from Metadata responses.
        let me = new.settings().node_id;
        let has_returned = !old.is_unfenced(me) && new.is_unfenced(me) && new.members().brokers.len() > 1;
        if !has_returned && old.members().brokers.keys().all(|id| !old.is_unfenced(*id) || new.is_unfenced(*id)) {
            return;
        }

        self.broker_left_ms = Some(now_ms);
        let committing = self.by_id.iter().filter(|(_, conn)| conn.is_committing_offsets).map(|(id, _)| *id);
        for id in Vec::from_iter(committing) {
            self.check_later(id, now_ms);
        }
    }

    /// Closes the connections whose transactions have not ended by the time of their check.
    pub(super) fn close_stalled(&mut self, cx: &mut Context<'_, impl Chunk>) {
        while let Some(&(at_ms, id)) = self.stall_checks.first().filter(|(at_ms, _)| *at_ms <= cx.now.mono_ms) {
            self.stall_checks.remove(&(at_ms, id));
            if self.by_id.get(&id).is_some_and(|conn| conn.is_committing_offsets) {
                let reason = "its transaction has stalled since a broker left; reconnecting makes librdkafka look up the \
                              group's coordinator again";
                cx.control(id, Control::End(reason.to_owned()));
            }
        }
    }

    fn check_later(&mut self, id: ConnId, now_ms: u64) {
        let Some(conn) = self.by_id.get_mut(&id) else { return };
        self.stall_checks.remove(&(conn.stall_check_ms, id));
        conn.stall_check_ms = now_ms + STALLED_MS;
        self.stall_checks.insert((conn.stall_check_ms, id));
    }
}
