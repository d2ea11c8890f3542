//! The log cleaner's throughput settings: the dynamic `log.cleaner.*` keys that have no topic-level counterpart. The
//! storage engine supplies the default of any that is not set.

use super::layers::{Layers, Source};
use super::value::decimal;

/// The log cleaner's configured settings, for all shards together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanerSettings {
    /// `log.cleaner.backoff.ms`.
    pub backoff_ms: Option<u64>,
    /// `log.cleaner.dedupe.buffer.size`, in bytes.
    pub keys_bytes: Option<u64>,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub bytes_per_s: Option<u64>,
}

impl CleanerSettings {
    /// Reads the settings from these layers.
    pub fn resolve(layers: Layers<'_>) -> CleanerSettings {
        let number = |name| {
            let (value, source) = layers.broker_value(name)?;
            // Kafka's rate is a floating-point number. Its fraction is insignificant, and is dropped.
            decimal(&value).filter(|_| source != Source::Default).map(|number| number as u64)
        };
        CleanerSettings {
            backoff_ms: number("log.cleaner.backoff.ms"),
            keys_bytes: number("log.cleaner.dedupe.buffer.size"),
            bytes_per_s: number("log.cleaner.io.max.bytes.per.second"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::layers::Values;
    use crate::testing::values;

    #[test]
    fn only_explicit_settings_apply() {
        let [broker, cluster, statics] = [
            values(&[("log.cleaner.backoff.ms", "7")]),
            values(&[("log.cleaner.backoff.ms", "8"), ("log.cleaner.io.max.bytes.per.second", "1.5E6f")]),
            values(&[("log.cleaner.dedupe.buffer.size", "9000000000")]),
        ];
        let set = CleanerSettings::resolve(Layers { broker: &broker, cluster: &cluster, statics: &statics });
        let expected =
            CleanerSettings { backoff_ms: Some(7), keys_bytes: Some(9_000_000_000), bytes_per_s: Some(1_500_000) };
        assert_eq!(set, expected);
        let none = Values::new();
        let unset = CleanerSettings::resolve(Layers { broker: &none, cluster: &none, statics: &none });
        assert_eq!(unset, CleanerSettings::default());
    }
}
