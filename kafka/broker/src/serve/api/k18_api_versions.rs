//! ApiVersions, key 18, versions 0 to 5.
//!
//! Behaviour: every version gets a response. An unknown one gets a version 0 response with UNSUPPORTED_VERSION and all
//! keys, from which the client picks another (KIP-511). The response header is always version 0. From version 3 on the
//! client's software name and version must match Kafka's pattern, or the response is INVALID_REQUEST. A version 5
//! request that names another cluster or node gets REBOOTSTRAP_REQUIRED (KIP-1242).
//!
//! KIPs: 35, 511 (names), 482 (flexible), 584 and 1022 (features). Version 3 leaves out features whose lowest level is
//! 0, which clients before 3.9 refuse (KAFKA-17011); version 4 has them.
//!
//! Deviations: only the API keys that are served are listed. Versions that Kafka 4.0 removed are served and not listed,
//! unless `legacy.clients` says otherwise; Produce is listed from 0 in any case (KAFKA-18659). For an unknown version
//! Kafka lists only ApiVersions; Ringlog lists every key.

use crate::cluster::neighbours;
use crate::connections::HeartbeatHold;
use crate::limits::CLIENT_SOFTWARE_BYTES_MAX;
use crate::metadata::features;
use crate::request::{Disconnect, Request};
use crate::{Broker, Client, Storage};
use protocol::btree::CollectBTree;
use protocol::build::Build;
use protocol::messages::api_versions_v5::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use protocol::messages::keys::{CONTROLLER_VERSIONS, TELEMETRY_VERSIONS, VERSIONS};
use protocol::sickness::{self, Sickness};
use protocol::{ApiVersionRow, ErrorCode, cluster_probe};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// A feature's supported range of levels, and its finalized level.
#[derive(Clone, Copy)]
struct Feature {
    name: &'static str,
    min: i16,
    max: i16,
    finalized: i16,
}

/// Responds to an ApiVersions request of any version.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if !ApiVersionsRequest::VERSIONS.contains(request.header.version) {
        let response = response(broker, &request.client, ErrorCode::UnsupportedVersion, 0, -1);
        broker.respond(request.origin, &request.header, |writer, _| response.encode(writer, 0));
        return Ok(());
    }

    let body = request.body(ApiVersionsRequest::decode)?;
    let has_valid_software =
        request.header.version < 3 || (is_valid(&body.client_software_name) && is_valid(&body.client_software_version));
    let response = if !has_valid_software || body.cluster_id.is_some() != (body.node_id != -1) {
        ApiVersionsResponse { error_code: ErrorCode::InvalidRequest.code(), ..ApiVersionsResponse::default() }
    } else if !request.client.is_on_controller_listener && is_misrouted(broker, &body) {
        ApiVersionsResponse { error_code: ErrorCode::RebootstrapRequired.code(), ..ApiVersionsResponse::default() }
    } else {
        if let Some(conn) = broker.connections.by_id.get_mut(&request.origin.conn) {
            conn.client.heartbeat_hold = HeartbeatHold::of(&body.client_software_name, &body.client_software_version);
            conn.software =
                Some(Box::new((body.client_software_name.to_string(), body.client_software_version.to_string())));
        }

        let mut response =
            response(broker, &request.client, ErrorCode::None, request.header.version, broker.image.end_offset());
        add_node_status(broker, request, &body, &mut response);
        response
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// Ringlog's nodes and tools probe a node with ApiVersions. Their client software name selects what the response adds.
fn add_node_status<S: Storage>(
    broker: &Broker<S>,
    request: &Request<S::Chunk>,
    body: &ApiVersionsRequest<'_>,
    response: &mut ApiVersionsResponse<'static>,
) {
    let is_authenticated =
        broker.connections.by_id.get(&request.origin.conn).is_some_and(|conn| conn.is_authenticated(broker.now));
    let has_fault = |cause: Sickness| match cause {
        Sickness::MemoryLimit => broker.is_at_memory_limit(),
        Sickness::CertificateRejected => broker.settings.security.has_rejected_store.load(Ordering::Relaxed),
        _ => broker.cluster.faults.has(&broker.image, cause),
    };

    // The private tagged field: whether this node has joined, whether it cannot reach a given peer, or its faults.
    response.ringlog = match &*body.client_software_name {
        "ringlog" => 1 + i8::from(broker.has_joined()),
        neighbours::CLIENT_SOFTWARE_NAME if is_authenticated => {
            body.client_software_version.parse().is_ok_and(|id| broker.image.health().unreachable.contains(&id)).into()
        }
        sickness::CLIENT_SOFTWARE_NAME if is_authenticated => Sickness::encode(has_fault),
        _ => 0,
    };

    // What does not fit in that field is encoded in feature names.
    if &*body.client_software_name == cluster_probe::CLIENT_SOFTWARE_NAME {
        let cluster_id = broker.image.cluster_id().or(broker.settings.cluster_id.as_deref());
        response.supported_features.extend(cluster_id.map(cluster_probe::encode).map(|it| SupportedFeatureKey {
            name: it.name,
            min_version: it.min_version,
            max_version: it.max_version,
        }));
    }

    if &*body.client_software_name == sickness::CLIENT_SOFTWARE_NAME && is_authenticated {
        let name = Build::current().feature_name().into();
        response.supported_features.push(SupportedFeatureKey { name, min_version: 1, max_version: 1 });
        for name in Sickness::feature_names(has_fault) {
            response.supported_features.push(SupportedFeatureKey { name: name.into(), min_version: 1, max_version: 1 });
        }
    }
}

/// Whether the client expects another cluster or node at this address (KIP-1242).
fn is_misrouted<S: Storage>(broker: &Broker<S>, request: &ApiVersionsRequest<'_>) -> bool {
    let Some(expected) = request.cluster_id.as_deref() else { return false };
    let cluster_id = broker.image.cluster_id().or(broker.settings.cluster_id.as_deref());
    cluster_id.is_some_and(|id| id != expected) || broker.settings.node_of(request.node_id) != broker.settings.node_id
}

fn response<S: Storage>(
    broker: &Broker<S>,
    client: &Client,
    code: ErrorCode,
    version: i16,
    features_epoch: i64,
) -> ApiVersionsResponse<'static> {
    let lowest = |row: &ApiVersionRow| broker.settings.legacy_clients.advertised_min(row.key, row.min);
    // A later row for the same key overrides an earlier one, so a controller listener advertises the quorum's versions.
    let controller_rows = CONTROLLER_VERSIONS.iter().chain(raft::VERSIONS).filter(|_| client.is_on_controller_listener);
    let known: BTreeMap<i16, &ApiVersionRow> =
        VERSIONS.iter().chain(TELEMETRY_VERSIONS).chain(controller_rows).map(|row| (row.key as i16, row)).collect_map();
    let served = known.into_values().filter(|known| super::lookup(broker, client, known.key).is_advertised());

    let kraft_version = broker.cluster.kraft_version(broker.settings.cluster());
    let feature = |(name, min, max): (&'static str, i16, i16)| {
        // A single node may have inherited a feature level from Kafka that is above the highest it supports.
        let finalized = broker.image.levels().find(|(known, _)| *known == name).map_or(0, |(_, level)| level.min(max));
        let in_quorum = kraft_version.filter(|_| name == features::KRAFT_VERSION).unwrap_or(0);
        Feature { name, min, max, finalized: finalized.max(in_quorum) }
    };

    let features = features::SUPPORTED.map(feature);
    let has_quic = broker.settings.cluster().has_quic_links;
    let quic = has_quic.then_some(Feature { name: features::RINGLOG_QUIC, min: 0, max: 1, finalized: 0 });
    let ringlog_feature =
        Some(feature(features::RINGLOG_VERSIONS)).filter(|it| it.finalized > 0 || broker.image.is_upgrade_pending());
    let listed = features.iter().chain(&ringlog_feature).chain(&quic).filter(|feature| version >= 4 || feature.min > 0);
    ApiVersionsResponse {
        error_code: code.code(),
        api_keys: served
            .map(|row| ApiVersion { api_key: row.key as i16, min_version: lowest(row), max_version: row.max })
            .collect(),
        supported_features: listed
            .map(|feature| SupportedFeatureKey {
                name: feature.name.into(),
                min_version: feature.min,
                max_version: feature.max,
            })
            .collect(),
        finalized_features_epoch: features_epoch,
        finalized_features: features
            .iter()
            .chain(&ringlog_feature)
            .filter(|feature| feature.finalized > 0)
            .map(|feature| FinalizedFeatureKey {
                name: feature.name.into(),
                max_version_level: feature.finalized,
                min_version_level: feature.finalized,
            })
            .collect(),
        ..ApiVersionsResponse::default()
    }
}

/// Letters, digits, `-` and `.`, with a letter or digit at both ends.
fn is_valid(text: &str) -> bool {
    let bytes = text.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else { return false };
    bytes.len() <= CLIENT_SOFTWARE_BYTES_MAX
        && first.is_ascii_alphanumeric()
        && last.is_ascii_alphanumeric()
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::is_valid;

    #[test]
    fn client_software_names() {
        for good in ["apache-kafka-java", "4.3.1", "a", "librdkafka", "2.15.0-RC1"] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["", "-a", "a-", "a b", "a_b", "é", "1.", &"x".repeat(2000)] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}
