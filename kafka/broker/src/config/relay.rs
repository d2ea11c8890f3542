//! The settings of replication through the bucket, and of the clients' zones.

use super::layers::{Layers, Values};
use super::value::{InvalidValue, words_of};
use security::acl::Subnet;

/// The topic setting, and its values.
pub(crate) const PATH: &str = "replication.path";
pub(crate) const PATHS: &[&str] = &["direct", BUCKET];
pub(crate) const BUCKET: &str = "bucket";

pub(crate) const WINDOW_MS: &str = "replication.bucket.window.ms";
pub(crate) const TIMEOUT_MS: &str = "replication.bucket.timeout.ms";
pub(crate) const BYTES_PER_S_MIN: &str = "replication.bucket.min.bytes.per.second";
pub(crate) const SUBNETS: &str = "client.rack.subnets";

/// A broker's effective settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct RelaySettings {
    pub(crate) window_ms: u64,
    pub(crate) timeout_ms: u64,
    pub(crate) bytes_per_s_min: u64,
    /// Each subnet with its rack. The first that has a client's address counts.
    pub(crate) subnets: Vec<(Subnet, Box<str>)>,
}

impl RelaySettings {
    pub(crate) fn resolve(layers: Layers<'_>) -> RelaySettings {
        let number = |key| layers.broker_parsed(key).unwrap_or(0);
        let subnets = layers.broker_value(SUBNETS).and_then(|(list, _)| parse_subnets(&list).ok());
        RelaySettings {
            window_ms: number(WINDOW_MS),
            timeout_ms: number(TIMEOUT_MS),
            bytes_per_s_min: number(BYTES_PER_S_MIN),
            subnets: subnets.unwrap_or_default(),
        }
    }
}

/// Whether a topic with these overrides has `replication.path=bucket`.
pub(crate) fn is_requested(overrides: &Values) -> bool {
    overrides.get(PATH).is_some_and(|path| path.trim() == BUCKET)
}

/// Checks what the table of broker keys cannot.
pub(super) fn validate(key: &str, value: &str) -> Result<(), InvalidValue> {
    if key == SUBNETS {
        parse_subnets(value).map(drop).map_err(|why| InvalidValue::new(key, value, why))
    } else {
        Ok(())
    }
}

fn parse_subnets(list: &str) -> Result<Vec<(Subnet, Box<str>)>, String> {
    let entry = |entry: &str| {
        let parts = entry.rsplit_once('=').filter(|(rack, _)| !rack.trim().is_empty());
        let (rack, subnet) =
            parts.ok_or_else(|| format!("{entry}: expected RACK=SUBNET, such as eu-1a=10.0.0.0/20"))?;
        Ok((subnet.trim().parse().map_err(|why| format!("{entry}: {why}"))?, rack.trim().into()))
    };
    words_of(list).filter(|entry| !entry.is_empty()).map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_subnet_is_named() {
        assert_eq!(parse_subnets(" a = 10.0.0.0/20 , a=10.0.16.0/20,b=2001:db8::/32").unwrap().len(), 3);
        for (list, expected) in [
            ("a=10.0.0.0/8,10.1.0.0/16", "10.1.0.0/16: expected RACK=SUBNET"),
            ("=10.0.0.0/8", "expected RACK=SUBNET"),
            ("a=10.0.0.0", "a=10.0.0.0: expected ADDRESS/BITS"),
            ("10.0.0.0/8=a", "expected ADDRESS/BITS"),
        ] {
            let message = validate(SUBNETS, list).unwrap_err().message;
            assert!(message.contains(expected), "{message}");
        }
    }
}
