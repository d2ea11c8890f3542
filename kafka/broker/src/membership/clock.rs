//! Piggybacks the [clock comparison](crate::cluster::clock) on broker heartbeats.

use super::{ClusterMember, Context};
use crate::Chunk;
use crate::cluster::links::{Call, Outcome};
use crate::controller::Controller;
use crate::controller::clocks::{Reading, TimedResponse, Verdict};
use crate::io::Now;
use crate::metadata::clock::ClockHealth;
use protocol::messages::BrokerHeartbeatResponse;
use protocol::{ErrorCode, Writer};

impl ClusterMember {
    /// Evaluates this node's clock. It takes the system's wall-clock time, because the time in `cx` may be the
    /// cluster's.
    pub(crate) fn check_clock(
        &mut self,
        cx: &mut Context<'_>,
        system_wall_ms: i64,
        controller: Option<&mut Controller>,
    ) -> ClockHealth {
        self.system = Now { wall_ms: system_wall_ms, ..cx.now };
        let now_ms = cx.now.mono_ms;

        // A controller without the broker role sends no heartbeats, so the active one compares its own clock directly.
        if let Some(controller) = controller.filter(|_| !cx.settings.cluster().is_broker) {
            let clocks = &mut controller.sessions.clocks;
            clocks.note(cx.settings.node_id, Some(self.clock.reading(self.system)), now_ms);
            self.clock.handle_verdict(clocks.compare(cx.image, now_ms), now_ms, now_ms);
        }
        let is_broker = cx.image.cluster_id().is_some() && cx.settings.cluster().is_broker;
        self.clock.record_wait_for_peer(|| is_broker && cx.image.has_local_peers(), now_ms);
        self.clock.check_health(self.system)
    }

    /// Reads from a heartbeat response how this node's clock compares with those of the other nodes.
    pub(super) fn on_clock_comparison(&mut self, outcome: &Outcome<impl Chunk>, now_ms: u64) {
        if outcome.read(BrokerHeartbeatResponse::decode).is_ok_and(|it| it.error_code == ErrorCode::None.code())
            && let Ok(verdict) = outcome.read(|body, _| TimedResponse::decode_verdict(body))
        {
            let (sent_ms, verdict) = verdict.unwrap_or((now_ms, Verdict::Unchecked));
            self.clock.handle_verdict(verdict, sent_ms, now_ms);
        }
    }
}

/// Adds a reading of this node's clocks to a heartbeat.
pub(super) fn with_clock_reading(heartbeat: Call, reading: Reading) -> Call {
    with_field(heartbeat, move |body| reading.append_to(body))
}

/// Wraps a request so that `append` can add a tagged field to its encoded body.
pub(super) fn with_field(
    Call { key, versions, encode: encode_plain }: Call,
    append: impl FnOnce(&mut Vec<u8>) + 'static,
) -> Call {
    let encode = move |writer: &mut Writer, version| {
        let mut plain = Writer::new();
        encode_plain(&mut plain, version)?;
        let mut body = plain.as_bytes().to_vec();
        append(&mut body);
        writer.put_encoded(&body);
        Ok(())
    };
    Call { key, versions, encode: Box::new(encode) }
}
