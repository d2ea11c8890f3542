//! GetTelemetrySubscriptions, key 71, version 0.
//!
//! Behaviour: a client without an instance id gets one. The answer has the metrics of all subscriptions that mean it, and the shortest of their
//! intervals. Who asks again within that is told THROTTLING_QUOTA_EXCEEDED, unless a push was refused meanwhile.
//!
//! KIPs: 714. Deviations: see [`telemetry`](super::telemetry). Sums are asked for as totals, which is what Prometheus wants; Kafka asks for deltas.

use super::telemetry;
use crate::connections::TelemetryState;
use crate::metadata::image::random_uuid;
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use protocol::{ErrorCode, Uuid};

/// zstd, lz4, gzip, snappy.
const CODECS: [i8; 4] = [4, 3, 1, 2];

/// Tells a client what to push.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let mut instance = request.body(GetTelemetrySubscriptionsRequest::decode)?.client_instance_id;
    if instance == Uuid::ZERO {
        let mut tries = 0;
        instance = random_uuid(&mut || {
            tries += 1;
            let purpose = format!("instance {:?} {} {tries}", request.origin, broker.settings.incarnation);
            let bytes = security::derive(&broker.settings.security.secret.0, purpose.as_bytes());
            bytes.iter().fold(0, |number, byte| number << 8 | u128::from(*byte))
        });
    }
    let Some(conn) = broker.connections.by_id.get_mut(&request.origin.conn) else { return Ok(()) };
    let wanted = telemetry::wanted(&mut broker.telemetry_patterns, &broker.image, conn, request, instance);
    let (now_ms, telemetry_max_bytes) = (broker.now.mono_ms, telemetry::bytes_max(&broker.settings));
    let is_early =
        |it: &TelemetryState| !it.may_resubscribe && now_ms < it.last_ms + u64::from(wanted.interval_ms.unsigned_abs());
    let response = if conn.telemetry.as_deref().is_some_and(is_early) {
        GetTelemetrySubscriptionsResponse {
            error_code: ErrorCode::ThrottlingQuotaExceeded.code(),
            ..Default::default()
        }
    } else {
        conn.telemetry = Some(Box::new(TelemetryState { last_ms: now_ms, ..TelemetryState::default() }));
        GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id: wanted.id,
            accepted_compression_types: CODECS.into(),
            push_interval_ms: wanted.interval_ms,
            telemetry_max_bytes,
            delta_temporality: false,
            requested_metrics: wanted.metrics.into_iter().map(Into::into).collect(),
            ..Default::default()
        }
    };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
