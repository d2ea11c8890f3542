//! PushTelemetry, key 72, version 0.
//!
//! Behaviour: refused are, in this order, a push without an instance id or after the last one (INVALID_REQUEST), one before its interval is
//! over (THROTTLING_QUOTA_EXCEEDED; not the first, nor the last), one for another subscription, an unknown codec, and more than
//! `telemetry.max.bytes`, also after decompression.
//!
//! KIPs: 714. Deviations: see [`telemetry`](super::telemetry). The payload is decoded off the shard, so a wrong one is counted, not refused.

use super::telemetry::{self, Pushed, Wanted};
use crate::request::{Disconnect, Request};
use crate::{Broker, Effect, Storage};
use protocol::compress::{Codec, CompressError, decompress_capped};
use protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use protocol::{ErrorCode, Uuid};

/// Takes a client's metrics.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(PushTelemetryRequest::decode)?;
    let Some(conn) = broker.connections.by_id.get_mut(&request.origin.conn) else { return Ok(()) };
    let wanted =
        telemetry::wanted(&mut broker.telemetry_patterns, &broker.image, conn, request, body.client_instance_id);
    let (now_ms, bytes_max) = (broker.now.mono_ms, telemetry::bytes_max(&broker.settings).unsigned_abs() as usize);
    let pushes = conn.telemetry.get_or_insert_default();
    let is_early = pushes.has_pushed && now_ms < pushes.last_ms + u64::from(wanted.interval_ms.unsigned_abs());
    let taken = if body.client_instance_id == Uuid::ZERO || pushes.is_terminating {
        Err(ErrorCode::InvalidRequest)
    } else if is_early && !body.terminating {
        Err(ErrorCode::ThrottlingQuotaExceeded)
    } else {
        let taken = unpack(&body, &wanted, bytes_max);
        (pushes.last_ms, pushes.has_pushed, pushes.is_terminating) = (now_ms, true, body.terminating);
        // The last push is exempt from the interval, so it counts even if it fails, and lifts no throttle.
        let is_stale = matches!(taken, Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType));
        pushes.may_resubscribe = is_stale && !body.terminating;
        taken
    };
    let error_code = taken.as_ref().err().map_or(0, |code| code.code());
    // Who is not asked for metrics has no place among them.
    if let Some(metrics) = taken.ok().filter(|_| !wanted.metrics.is_empty()) {
        let client_id = request.header.client_id.as_deref().unwrap_or_default().to_owned();
        let pushed = Pushed { instance: body.client_instance_id, client_id, interval_ms: wanted.interval_ms, metrics };
        broker.effects.push_back(Effect::Telemetry(Box::new(pushed)));
    }
    let response = PushTelemetryResponse { throttle_time_ms: 0, error_code };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn unpack(body: &PushTelemetryRequest<'_>, wanted: &Wanted, bytes_max: usize) -> Result<Vec<u8>, ErrorCode> {
    if body.subscription_id != wanted.id {
        return Err(ErrorCode::UnknownSubscriptionId);
    }
    let codec = Codec::from_id(body.compression_type.cast_unsigned()).ok_or(ErrorCode::UnsupportedCompressionType)?;
    if body.metrics.len() > bytes_max {
        return Err(ErrorCode::TelemetryTooLarge);
    } else if body.metrics.is_empty() {
        return Ok(Vec::new());
    }
    decompress_capped(codec, &body.metrics, bytes_max).map_err(|error| match error {
        CompressError::TooLarge { .. } => ErrorCode::TelemetryTooLarge,
        _ => ErrorCode::InvalidRecord,
    })
}
