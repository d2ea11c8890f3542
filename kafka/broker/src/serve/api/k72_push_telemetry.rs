//! PushTelemetry, key 72, version 0.
//!
//! Behaviour: a push is rejected, in this order, if it has no instance id or follows a terminating one
//! (INVALID_REQUEST); if it comes before its interval has passed and is neither the first nor terminating
//! (THROTTLING_QUOTA_EXCEEDED); if it has another subscription id or an unknown codec; or if it exceeds
//! `telemetry.max.bytes`, before or after decompression.
//!
//! KIPs: 714. Deviations: see [`telemetry`](super::telemetry). The payload is decoded off the shard, so a malformed one
//! is counted, not rejected.

use super::telemetry::{self, Pushed, Subscription};
use crate::request::{Disconnect, Request};
use crate::serve::host::Effect;
use crate::{Broker, Storage};
use protocol::compress::{Codec, CompressError, decompress_capped};
use protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};
use protocol::{ErrorCode, Uuid};

/// Accepts a client's metrics, and passes them to the node's exporter.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(PushTelemetryRequest::decode)?;
    let Some(conn) = broker.connections.by_id.get_mut(&request.origin.conn) else { return Ok(()) };
    let subscription = telemetry::subscription_for(
        &mut broker.telemetry_patterns,
        &broker.image,
        conn,
        request,
        body.client_instance_id,
    );

    let (now_ms, bytes_max) = (broker.now.mono_ms, telemetry::bytes_max(&broker.settings).unsigned_abs() as usize);
    let pushes = conn.telemetry.get_or_insert_default();
    let is_early = pushes.has_pushed && now_ms < pushes.last_ms + u64::from(subscription.interval_ms.unsigned_abs());
    let accepted = if body.client_instance_id == Uuid::ZERO || pushes.is_terminating {
        Err(ErrorCode::InvalidRequest)
    } else if is_early && !body.terminating {
        Err(ErrorCode::ThrottlingQuotaExceeded)
    } else {
        let accepted = unpack(&body, &subscription, bytes_max);
        (pushes.last_ms, pushes.has_pushed, pushes.is_terminating) = (now_ms, true, body.terminating);
        // A terminating push is exempt from the interval. So it is the last one even if it fails, and its failure does
        // not allow an early GetTelemetrySubscriptions request.
        let is_stale =
            matches!(accepted, Err(ErrorCode::UnknownSubscriptionId | ErrorCode::UnsupportedCompressionType));
        pushes.may_resubscribe = is_stale && !body.terminating;
        accepted
    };

    let error_code = accepted.as_ref().err().map_or(0, |code| code.code());
    // The metrics of a client that no subscription matches are dropped.
    if let Some(metrics) = accepted.ok().filter(|_| !subscription.metrics.is_empty()) {
        let client_id = request.header.client_id.as_deref().unwrap_or_default().to_owned();
        let pushed =
            Pushed { instance: body.client_instance_id, client_id, interval_ms: subscription.interval_ms, metrics };
        broker.effects.push_back(Effect::Telemetry(Box::new(pushed)));
    }

    let response = PushTelemetryResponse { throttle_time_ms: 0, error_code };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn unpack(
    body: &PushTelemetryRequest<'_>,
    subscription: &Subscription,
    bytes_max: usize,
) -> Result<Vec<u8>, ErrorCode> {
    if body.subscription_id != subscription.id {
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
