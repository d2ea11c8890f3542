//! How a gateway learns a broker's cluster id. It has no SASL credentials, so it can send only ApiVersions: to this client alone, the
//! response lists one more supported feature, whose name ends with the id.

use crate::messages::api_versions::{ApiVersionsResponse, SupportedFeatureKey};

/// The `client_software_name` that asks for the cluster id.
pub const CLIENT_SOFTWARE_NAME: &str = "ringlog-gateway";

const FEATURE_PREFIX: &str = "ringlog.cluster.id.";

/// The feature that carries `cluster_id`.
pub fn encode(cluster_id: &str) -> SupportedFeatureKey<'static> {
    SupportedFeatureKey { name: format!("{FEATURE_PREFIX}{cluster_id}").into(), min_version: 1, max_version: 1 }
}

/// The cluster id in a response. Release 19c43844 and earlier ones send none.
pub fn decode<'a>(response: &'a ApiVersionsResponse<'_>) -> Option<&'a str> {
    response.supported_features.iter().find_map(|feature| feature.name.strip_prefix(FEATURE_PREFIX))
}
