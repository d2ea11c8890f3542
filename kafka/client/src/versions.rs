//! The versions that a broker serves, which is its answer to ApiVersions, kept for as long as the connection; and those that
//! we speak.

use protocol::client::Api;
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, VersionRange};
use std::collections::HashMap;

/// The versions of each API that a broker serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Served {
    ranges: HashMap<i16, VersionRange>,
}

impl Served {
    /// Takes the table of an answer.
    pub fn new(answer: &ApiVersionsResponse<'_>) -> Self {
        let row = |row: &protocol::messages::api_versions::ApiVersion| {
            (row.api_key, VersionRange::new(row.min_version, row.max_version))
        };
        Served { ranges: answer.api_keys.iter().map(row).collect() }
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

/// The versions of a request that this client speaks: all but those that need what a command line does not have, ids of topics
/// in place of their names.
pub(super) fn spoken<Q: Api>() -> VersionRange {
    let max = match Q::KEY {
        ApiKey::Produce | ApiKey::Fetch => 12,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        _ => Q::VERSIONS.max,
    };
    VersionRange::new(Q::VERSIONS.min, max)
}

/// The request that asks a node what it supports, in the name of this `software`.
pub fn api_versions_request(software: &'static str) -> ApiVersionsRequest<'static> {
    ApiVersionsRequest {
        client_software_name: software.into(),
        client_software_version: protocol::build::VERSION.into(),
    }
}
