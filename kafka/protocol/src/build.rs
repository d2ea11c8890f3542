//! The version and commit of a Ringlog binary, and how a node reports them to Ringlog's tools.
//!
//! An authenticated ApiVersions request with [`sickness::CLIENT_SOFTWARE_NAME`](crate::sickness::CLIENT_SOFTWARE_NAME) gets one more
//! supported feature in its response, named `ringlog.build.VERSION+COMMIT`. Kafka, and Ringlog before 0.4, send none.

use crate::messages::api_versions::ApiVersionsResponse;
use std::fmt;
use std::sync::OnceLock;

/// The product's version. The crates have their own, 0.1.x, which dependents record as their requirement.
pub const VERSION: &str = "0.5.0";

const UNKNOWN_COMMIT: &str = "unknown";
const FEATURE_PREFIX: &str = "ringlog.build.";
/// For a version or commit that a peer reports.
const PART_BYTES_MAX: usize = 64;

/// Set at run time: compiled into this crate, the commit would rebuild the whole workspace whenever it changes.
static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit that this process was built from. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// What a binary was built from. Displays as `0.5.0 (1a2b3c4d)`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Build {
    /// The product's version.
    pub version: String,
    /// The abbreviated git commit, or `unknown`.
    pub commit: String,
}

impl Build {
    /// The build of this process.
    pub fn current() -> Build {
        Build { version: VERSION.to_owned(), commit: COMMIT.get().copied().unwrap_or(UNKNOWN_COMMIT).to_owned() }
    }

    /// The name of the feature that carries it.
    pub fn feature_name(&self) -> String {
        format!("{FEATURE_PREFIX}{}+{}", self.version, self.commit)
    }

    /// The build that a response reports. Tools print it, so anything but two plain words is ignored.
    pub fn decode(response: &ApiVersionsResponse<'_>) -> Option<Build> {
        let text = response.supported_features.iter().find_map(|feature| feature.name.strip_prefix(FEATURE_PREFIX))?;
        let (version, commit) = text.rsplit_once('+')?;
        (is_plain(version) && is_plain(commit))
            .then(|| Build { version: version.to_owned(), commit: commit.to_owned() })
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.version, self.commit)
    }
}

fn is_plain(text: &str) -> bool {
    (1..=PART_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-+".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::api_versions::SupportedFeatureKey;

    fn decode(feature: &str) -> Option<Build> {
        let feature = SupportedFeatureKey { name: feature.into(), min_version: 1, max_version: 1 };
        Build::decode(&ApiVersionsResponse { supported_features: vec![feature], ..ApiVersionsResponse::default() })
    }

    #[test]
    fn a_build_survives_the_wire() {
        assert_eq!(decode(&Build::current().feature_name()), Some(Build::current()));
        assert_eq!(decode("ringlog.build.1.0.0-rc.1+1a2b3c4d").unwrap().to_string(), "1.0.0-rc.1 (1a2b3c4d)");
    }

    #[test]
    fn other_text_is_no_build() {
        let long = format!("ringlog.build.1+{}", "a".repeat(65));
        for name in ["ringlog.version", "ringlog.build.1", "ringlog.build.+a", "ringlog.build.1+\x1b[2J", &long] {
            assert_eq!(decode(name), None, "{name:?}");
        }
    }
}
