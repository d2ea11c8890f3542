//! The API versions that a broker supports, from its ApiVersions response, and those that this client supports. A
//! broker's versions are kept for the lifetime of the connection.

use protocol::client::Api;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, VersionRange};
use std::collections::HashMap;

/// The versions of each API that a broker serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SupportedVersions {
    ranges: HashMap<i16, VersionRange>,
}

impl SupportedVersions {
    /// Reads an ApiVersions response.
    pub fn new(response: &ApiVersionsResponse<'_>) -> Self {
        let row = |row: &protocol::messages::api_versions::ApiVersion| {
            (row.api_key, VersionRange::new(row.min_version, row.max_version))
        };
        SupportedVersions { ranges: response.api_keys.iter().map(row).collect() }
    }

    /// The versions of one API.
    pub fn range(&self, key: ApiKey) -> Option<VersionRange> {
        self.ranges.get(&(key as i16)).copied()
    }

    /// Whether the broker serves the API at all.
    pub fn has(&self, key: ApiKey) -> bool {
        self.ranges.contains_key(&(key as i16))
    }
}

/// The versions of a request that this client supports. It excludes those that identify topics by id, because commands
/// know topics by name.
pub(super) fn client_versions<Q: Api>() -> VersionRange {
    let max = match Q::KEY {
        ApiKey::Produce | ApiKey::Fetch => 12,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        _ => Q::VERSIONS.max,
    };
    VersionRange::new(Q::VERSIONS.min, max)
}

/// Builds an ApiVersions request with `software` as the client software name.
pub fn api_versions_request(software: &'static str) -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: software.into(),
        client_software_version: protocol::build::VERSION.into(),
    }
}
