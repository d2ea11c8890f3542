//! Whether the protocol versions that Kafka 4.0 removed (KIP-896) are served, and whether they are advertised.

use protocol::{ApiKey, legacy, supported};

/// `legacy.clients`: whether versions that Kafka 4.0 removed are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LegacyClients {
    /// Served, but not listed in ApiVersions, so that clients that negotiate versions do not choose them.
    #[default]
    Unadvertised,
    /// Served, and listed in ApiVersions.
    Advertised,
    /// Refused, as Kafka 4.3.1 does.
    Off,
}

impl LegacyClients {
    /// The valid config values.
    pub const WORDS: &'static [&'static str] = &["unadvertised", "advertised", "off"];

    /// Parses a config value; `None` if it is invalid.
    pub fn from_word(word: &str) -> Option<Self> {
        Some(match word {
            "unadvertised" => LegacyClients::Unadvertised,
            "advertised" => LegacyClients::Advertised,
            "off" => LegacyClients::Off,
            _ => return None,
        })
    }

    /// Whether requests of this key and version are served.
    #[inline]
    pub(crate) fn serves(self, key: ApiKey, version: i16) -> bool {
        let old = || self != LegacyClients::Off && legacy(key).is_some_and(|range| range.contains(version));
        supported(key).is_some_and(|range| range.contains(version)) || old()
    }

    /// The lowest version that ApiVersions lists, given what Kafka 4.3.1 lists.
    pub(crate) fn advertised_min(self, key: ApiKey, min: i16) -> i16 {
        match self {
            LegacyClients::Advertised => legacy(key).map_or(min, |old| old.min.min(min)),
            LegacyClients::Unadvertised | LegacyClients::Off => min,
        }
    }
}
