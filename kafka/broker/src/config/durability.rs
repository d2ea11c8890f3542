//! The durability setting, which determines when a write may be acknowledged, and the precedence of the related
//! configs.
//!
//! In Kafka an acknowledgement never waits for an fsync. In Ringlog it does, unless a weaker durability is configured.

use log_types::Durability;

#[doc(hidden)]
pub use crate::compat::in_durability::*;

/// The `durability` of a topic or a broker, as written in configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DurabilityClass {
    /// Acknowledged after the fsync.
    Fsync,
    /// Acknowledged once written; flushed every `flush.ms`.
    Interval,
    /// Acknowledged once written; flushed whenever the operating system chooses.
    None,
}

impl DurabilityClass {
    /// The valid config values.
    pub const WORDS: &'static [&'static str] = &["fsync", "interval", "none"];

    /// Reads one of [`WORDS`](Self::WORDS).
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "fsync" => Some(Self::Fsync),
            "interval" => Some(Self::Interval),
            "none" => Some(Self::None),
            _ => None,
        }
    }

    /// The value of `durability` that describes `durability`.
    pub fn word_of(durability: Durability) -> &'static str {
        match durability {
            Durability::Fsync => "fsync",
            Durability::Interval { .. } => "interval",
            Durability::None => "none",
        }
    }
}

/// The configs that determine one topic's durability. `explicit_*` are values set on the topic or the broker, and
/// exclude Kafka's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DurabilityConfigs {
    /// Internal topics are always flushed.
    pub internal: bool,
    /// The topic's own `durability`.
    pub topic: Option<DurabilityClass>,
    /// `flush.messages`, if set.
    pub explicit_flush_messages: Option<i64>,
    /// `flush.ms`, if set.
    pub explicit_flush_ms: Option<i64>,
    /// The broker's `durability`.
    pub broker: DurabilityClass,
}

/// The flush interval of `interval` if `flush.ms` is not set, in milliseconds.
pub const DEFAULT_INTERVAL_MS: u64 = 1_000;

/// Decides: internal topics, then the topic's `durability`, then the broker's, which flush settings can only strengthen.
///
/// An fsync before every acknowledgement satisfies any `flush.messages` and any `flush.ms`.
pub fn choose(configs: DurabilityConfigs) -> Durability {
    let messages = configs.explicit_flush_messages.filter(|messages| *messages != i64::MAX);
    let ms = configs.explicit_flush_ms.filter(|ms| *ms != i64::MAX).map(i64::unsigned_abs);
    let class = match configs {
        DurabilityConfigs { internal: true, .. } => DurabilityClass::Fsync,
        DurabilityConfigs { topic: Some(class), .. } => class,
        DurabilityConfigs { .. } if messages.is_some() => DurabilityClass::Fsync,
        DurabilityConfigs { broker: DurabilityClass::None, .. } if ms.is_some() => DurabilityClass::Interval,
        DurabilityConfigs { broker, .. } => broker,
    };
    match class {
        DurabilityClass::Fsync => Durability::Fsync,
        DurabilityClass::Interval => Durability::Interval { ms: ms.unwrap_or(DEFAULT_INTERVAL_MS) },
        DurabilityClass::None => Durability::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use DurabilityClass as Class;

    #[test]
    fn precedence() {
        let nothing = DurabilityConfigs {
            internal: false,
            topic: None,
            explicit_flush_messages: None,
            explicit_flush_ms: None,
            broker: Class::Fsync,
        };
        for (configs, expect) in [
            (nothing, Durability::Fsync),
            (DurabilityConfigs { broker: Class::None, ..nothing }, Durability::None),
            (
                DurabilityConfigs { broker: Class::Interval, ..nothing },
                Durability::Interval { ms: DEFAULT_INTERVAL_MS },
            ),
            (DurabilityConfigs { explicit_flush_ms: Some(50), ..nothing }, Durability::Fsync),
            (
                DurabilityConfigs { explicit_flush_ms: Some(50), broker: Class::None, ..nothing },
                Durability::Interval { ms: 50 },
            ),
            (DurabilityConfigs { explicit_flush_ms: Some(i64::MAX), broker: Class::None, ..nothing }, Durability::None),
            (
                DurabilityConfigs { explicit_flush_ms: Some(50), explicit_flush_messages: Some(1), ..nothing },
                Durability::Fsync,
            ),
            (
                DurabilityConfigs { explicit_flush_messages: Some(10_000), broker: Class::None, ..nothing },
                Durability::Fsync,
            ),
            (
                DurabilityConfigs { explicit_flush_messages: Some(i64::MAX), broker: Class::None, ..nothing },
                Durability::None,
            ),
            (
                DurabilityConfigs { topic: Some(Class::None), explicit_flush_messages: Some(1), ..nothing },
                Durability::None,
            ),
            (
                DurabilityConfigs { topic: Some(Class::Interval), explicit_flush_ms: Some(7), ..nothing },
                Durability::Interval { ms: 7 },
            ),
            (DurabilityConfigs { internal: true, topic: Some(Class::None), ..nothing }, Durability::Fsync),
        ] {
            assert_eq!(choose(configs), expect, "{configs:?}");
        }
    }
}
