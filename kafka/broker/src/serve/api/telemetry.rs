//! The common part of GetTelemetrySubscriptions (71) and PushTelemetry (72): which metrics a client should push
//! (KIP-714).
//!
//! Deviations: both APIs are served only while a subscription exists, so that clients of a cluster without
//! subscriptions send no telemetry requests. The state of a client's pushes belongs to its connection, not to its
//! instance id.

use crate::config::value::words_of;
use crate::connections::Conn;
use crate::metadata::MetadataImage;
use crate::request::{Disconnect, Request};
use crate::{Broker, BrokerSettings, Chunk, Storage};
use protocol::messages::keys::supported;
use protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use protocol::{ApiKey, ErrorCode, Uuid};
use regex::{Regex, RegexBuilder};
use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};

/// The push interval of a subscription that sets none.
const INTERVAL_MS: i32 = 300_000;
/// The number of compiled patterns that a shard caches.
const PATTERNS_MAX: usize = 256;

/// Compiled `match` patterns by their text; `None` for one that does not compile within the size limit.
pub(crate) type Patterns = HashMap<String, Option<Regex>>;

/// The union of all subscriptions that match a client.
pub(super) struct Subscription {
    /// Metric name prefixes.
    pub(super) metrics: BTreeSet<String>,
    pub(super) interval_ms: i32,
    /// A hash of the other fields and the instance id.
    pub(super) id: i32,
}

/// Metrics of a client, for the node's exporter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pushed {
    /// The client instance id.
    pub instance: Uuid,
    /// Its `client.id`.
    pub client_id: String,
    /// The push interval, in milliseconds.
    pub interval_ms: i32,
    /// OTLP's `MetricsData`, not compressed.
    pub metrics: Vec<u8>,
}

pub(super) fn is_accepted(image: &MetadataImage, settings: &BrokerSettings) -> bool {
    image.client_metrics_names().next().is_some()
        && settings.statics.get("metrics.listener").is_none_or(|it| !it.trim().is_empty())
}

/// While the keys are not advertised, a client that sends one anyway gets UNSUPPORTED_VERSION instead of losing its
/// connection.
pub(crate) fn refuse<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let (key, version) = (request.header.key, request.header.version);
    if !supported(key).is_some_and(|range| range.contains(version)) {
        return Err(Disconnect::Version { key, version });
    }

    // A malformed request still closes its connection.
    if key == ApiKey::PushTelemetry {
        request.body(PushTelemetryRequest::decode)?;
    } else {
        request.body(GetTelemetrySubscriptionsRequest::decode)?;
    }

    tracing::debug!(api = key.name(), version, peer = %request.client.peer, "not served; refused");
    broker.deny(request, ErrorCode::UnsupportedVersion);
    Ok(())
}

pub(super) fn bytes_max(settings: &BrokerSettings) -> i32 {
    const KEY: &str = "telemetry.max.bytes";
    settings
        .statics
        .get(KEY)
        .and_then(|it| it.trim().parse().ok())
        .unwrap_or_else(|| crate::config::broker::default(KEY))
}

pub(super) fn subscription_for(
    patterns: &mut Patterns,
    image: &MetadataImage,
    conn: &Conn,
    request: &Request<impl Chunk>,
    instance: Uuid,
) -> Subscription {
    let software = conn.software.as_deref();
    let attribute = |selector: &str| match selector {
        "client_id" => request.header.client_id.as_deref().unwrap_or_default().to_owned(),
        "client_instance_id" => instance.to_string(),
        "client_software_name" => software.map_or("unknown", |it| &it.0).to_owned(),
        "client_software_version" => software.map_or("unknown", |it| &it.1).to_owned(),
        "client_source_address" => crate::access::java_address(request.client.peer.ip()),
        _ => request.client.peer.port().to_string(),
    };

    if patterns.len() > PATTERNS_MAX {
        patterns.clear();
    }
    let (mut metrics, mut interval_ms) = (BTreeSet::new(), None::<i32>);
    for values in image.client_metrics_names().filter_map(|name| image.client_metrics(name)) {
        let list = |key: &str| words_of(values.get(key).map_or("", String::as_str));
        let is_match = list("match").filter_map(|pair| pair.split_once('=')).all(|(selector, pattern)| {
            let compile = || RegexBuilder::new(&format!("^(?:{})$", pattern.trim())).size_limit(1 << 20).build().ok();
            let pattern = patterns.entry(pattern.to_owned()).or_insert_with(compile);
            pattern.as_ref().is_some_and(|it| it.is_match(&attribute(selector.trim())))
        });
        if is_match {
            metrics.extend(list("metrics").map(str::to_owned));
            let requested_ms = values.get("interval.ms").and_then(|it| it.trim().parse().ok()).unwrap_or(INTERVAL_MS);
            interval_ms = Some(interval_ms.map_or(requested_ms, |least| least.min(requested_ms)));
        }
    }

    if metrics.contains("*") {
        metrics.retain(|it| it == "*");
    }
    let (interval_ms, mut hasher) = (interval_ms.unwrap_or(INTERVAL_MS), DefaultHasher::new());
    (&metrics, interval_ms, instance).hash(&mut hasher);
    Subscription { metrics, interval_ms, id: hasher.finish() as i32 }
}
