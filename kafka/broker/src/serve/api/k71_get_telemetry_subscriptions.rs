//! GetTelemetrySubscriptions, key 71, version 0.
//!
//! Behaviour: assigns an instance id to a client that has none. The response has the metrics of all matching
//! subscriptions, and the shortest of their intervals. Another request within that interval is
//! THROTTLING_QUOTA_EXCEEDED, unless a push was rejected meanwhile.
//!
//! KIPs: 714. Deviations: see [`telemetry`](super::telemetry). Sums are requested with cumulative temporality, as
//! Prometheus needs; Kafka requests deltas.

use super::telemetry;
use crate::connections::TelemetryState;
use crate::metadata::image::random_uuid;
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use protocol::{ErrorCode, Uuid};

/// The accepted compression types, in order of preference: zstd, lz4, gzip, snappy.
const CODECS: [i8; 4] = [4, 3, 1, 2];

/// Responds with the metrics that a client should push.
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
    let subscription =
        telemetry::subscription_for(&mut broker.telemetry_patterns, &broker.image, conn, request, instance);
    let (now_ms, telemetry_max_bytes) = (broker.now.mono_ms, telemetry::bytes_max(&broker.settings));
    let is_early = |it: &TelemetryState| {
        !it.may_resubscribe && now_ms < it.last_ms + u64::from(subscription.interval_ms.unsigned_abs())
    };

    let response = if conn.telemetry.as_deref().is_some_and(is_early) {
        GetTelemetrySubscriptionsResponse {
            error_code: ErrorCode::ThrottlingQuotaExceeded.code(),
            ..Default::default()
        }
    } else {
        conn.telemetry = Some(Box::new(TelemetryState { last_ms: now_ms, ..TelemetryState::default() }));
        GetTelemetrySubscriptionsResponse {
            client_instance_id: instance,
            subscription_id: subscription.id,
            accepted_compression_types: CODECS.into(),
            push_interval_ms: subscription.interval_ms,
            telemetry_max_bytes,
            delta_temporality: false,
            requested_metrics: subscription.metrics.into_iter().map(Into::into).collect(),
            ..Default::default()
        }
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
