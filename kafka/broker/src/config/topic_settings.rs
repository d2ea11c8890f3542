//! A topic's effective, typed settings, resolved from all configuration layers.

use super::durability::{self, DurabilityClass, DurabilityConfigs};
use super::layers::{Layers, Source, Values};
use super::topic;
use super::value::{boolean, decimal, words_of};
use log_types::{Durability, LogConfig};

/// `cleanup.policy`. Neither set: nothing is ever removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Keep the newest record of each key.
    pub compact: bool,
    /// Delete segments by age and size.
    pub delete: bool,
}

/// `compression.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// As the producer sent it.
    Producer,
    /// None.
    Uncompressed,
    /// gzip.
    Gzip,
    /// snappy.
    Snappy,
    /// lz4.
    Lz4,
    /// zstd.
    Zstd,
}

/// `message.timestamp.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's.
    CreateTime,
    /// The broker's.
    LogAppendTime,
}

/// `*.replication.throttled.replicas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// Every replica.
    All,
    /// These pairs of partition and broker.
    Pairs(Vec<(i32, i32)>),
}

/// The typed configuration of one topic. Names and units are those of Kafka's keys.
#[expect(missing_docs, reason = "each field is the key of the same name in config::topic, described there")]
#[derive(Clone, Debug, PartialEq)]
pub struct TopicSettings {
    pub cleanup_policy: CleanupPolicy,
    /// `log.cleaner.enable`. It applies only to user topics, because uncompacted internal topics would fill the disk.
    pub is_cleaned: bool,
    pub compression_type: CompressionType,
    pub compression_gzip_level: i32,
    pub compression_lz4_level: i32,
    pub compression_zstd_level: i32,
    pub delete_retention_ms: i64,
    pub file_delete_delay_ms: i64,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub follower_throttled_replicas: ThrottledReplicas,
    pub leader_throttled_replicas: ThrottledReplicas,
    pub index_interval_bytes: i32,
    pub local_retention_bytes: i64,
    pub local_retention_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub max_message_bytes: i32,
    pub message_timestamp_after_max_ms: i64,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_type: TimestampType,
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub min_insync_replicas: i32,
    /// `mirror.source` is set.
    pub is_mirrored: bool,
    pub preallocate: bool,
    pub remote_log_copy_disable: bool,
    pub remote_log_delete_on_disable: bool,
    pub remote_storage_enable: bool,
    pub retention_bytes: i64,
    pub retention_ms: i64,
    pub segment_bytes: i32,
    pub segment_index_bytes: i32,
    pub segment_jitter_ms: i64,
    pub segment_ms: i64,
    pub unclean_leader_election_enable: bool,
    /// The result of [`durability::choose`].
    pub durability: Durability,
}

fn is_cleaner_off(statics: &Values) -> bool {
    statics.get("log.cleaner.enable").is_some_and(|word| word.eq_ignore_ascii_case("false"))
}

impl TopicSettings {
    /// Resolves every key for a topic with these overrides. Values were validated when they were set. One that still
    /// does not parse, because an older version accepted it, falls back to the default.
    pub fn resolve(layers: Layers<'_>, overrides: &Values, internal: bool) -> Self {
        let resolver = ConfigResolver { layers, overrides };
        Self {
            cleanup_policy: cleanup(&resolver.text("cleanup.policy")),
            compression_type: compression(&resolver.text("compression.type")),
            compression_gzip_level: resolver.parsed("compression.gzip.level"),
            compression_lz4_level: resolver.parsed("compression.lz4.level"),
            compression_zstd_level: resolver.parsed("compression.zstd.level"),
            delete_retention_ms: resolver.parsed("delete.retention.ms"),
            file_delete_delay_ms: resolver.parsed("file.delete.delay.ms"),
            flush_messages: resolver.parsed("flush.messages"),
            flush_ms: resolver.parsed("flush.ms"),
            follower_throttled_replicas: replicas(&resolver.text("follower.replication.throttled.replicas")),
            leader_throttled_replicas: replicas(&resolver.text("leader.replication.throttled.replicas")),
            index_interval_bytes: resolver.parsed("index.interval.bytes"),
            local_retention_bytes: resolver.parsed("local.retention.bytes"),
            local_retention_ms: resolver.parsed("local.retention.ms"),
            max_compaction_lag_ms: resolver.parsed("max.compaction.lag.ms"),
            max_message_bytes: resolver.parsed("max.message.bytes"),
            message_timestamp_after_max_ms: resolver.parsed("message.timestamp.after.max.ms"),
            message_timestamp_before_max_ms: resolver.parsed("message.timestamp.before.max.ms"),
            message_timestamp_type: timestamp(&resolver.text("message.timestamp.type")),
            min_cleanable_dirty_ratio: resolver.decimal("min.cleanable.dirty.ratio"),
            min_compaction_lag_ms: resolver.parsed("min.compaction.lag.ms"),
            min_insync_replicas: resolver.parsed("min.insync.replicas"),
            is_mirrored: !resolver.text("mirror.source").is_empty(),
            preallocate: resolver.flag("preallocate"),
            remote_log_copy_disable: resolver.flag("remote.log.copy.disable"),
            remote_log_delete_on_disable: resolver.flag("remote.log.delete.on.disable"),
            remote_storage_enable: resolver.flag("remote.storage.enable"),
            retention_bytes: resolver.parsed("retention.bytes"),
            retention_ms: resolver.parsed("retention.ms"),
            segment_bytes: resolver
                .explicit(topic::INTERNAL_SEGMENT_BYTES.name)
                .and_then(|bytes| bytes.parse().ok())
                .unwrap_or_else(|| resolver.parsed("segment.bytes")),
            segment_index_bytes: resolver.parsed("segment.index.bytes"),
            segment_jitter_ms: resolver.parsed("segment.jitter.ms"),
            segment_ms: resolver.parsed("segment.ms"),
            unclean_leader_election_enable: resolver.flag("unclean.leader.election.enable"),
            durability: durability::choose(resolver.durability_configs(internal)),
            is_cleaned: internal || !is_cleaner_off(layers.statics),
        }
    }

    /// The durability of a topic without overrides.
    pub fn default_durability(layers: Layers<'_>) -> Durability {
        durability::choose(ConfigResolver { layers, overrides: &Values::new() }.durability_configs(false))
    }

    /// The part that storage acts on.
    pub(crate) fn log_config(&self) -> LogConfig {
        LogConfig {
            segment_bytes: u64::from(self.segment_bytes.unsigned_abs()),
            segment_ms: self.roll_ms(),
            segment_jitter_ms: self.segment_jitter_ms,
            retention_ms: self.retention_ms,
            retention_bytes: self.retention_bytes,
            delete_policy: self.cleanup_policy.delete,
            compact_policy: self.cleanup_policy.compact && self.is_cleaned,
            delete_retention_ms: self.delete_retention_ms,
            min_compaction_lag_ms: self.min_compaction_lag_ms,
            max_compaction_lag_ms: self.max_compaction_lag_ms,
            min_cleanable_ppm: (self.min_cleanable_dirty_ratio * 1e6) as u32,
            index_interval_bytes: self.index_interval_bytes.unsigned_abs(),
            segment_index_bytes: self.segment_index_bytes.unsigned_abs(),
            preallocate: self.preallocate,
            file_delete_delay_ms: self.file_delete_delay_ms.unsigned_abs(),
            durability: self.durability,
            may_journal: true,
        }
    }

    /// The active segment cannot be compacted, so a compacted log rolls within `max.compaction.lag.ms`.
    fn roll_ms(&self) -> i64 {
        if self.cleanup_policy.compact { self.segment_ms.min(self.max_compaction_lag_ms) } else { self.segment_ms }
    }
}

struct ConfigResolver<'a> {
    layers: Layers<'a>,
    overrides: &'a Values,
}

impl ConfigResolver<'_> {
    fn text(&self, name: &str) -> String {
        let Some(key) = topic::find(name) else { unreachable!("{name} is in the table: every call is tested") };
        let (value, _) = self.layers.topic_value(key, self.overrides);
        match topic::validate(name, &value) {
            Ok(()) => value.trim().to_owned(),
            Err(_) => key.default.to_owned(),
        }
    }

    fn parsed<T: std::str::FromStr>(&self, name: &str) -> T {
        match self.text(name).parse() {
            Ok(value) => value,
            Err(_) => unreachable!("{name} was checked against its type"),
        }
    }

    fn decimal(&self, name: &str) -> f64 {
        match decimal(&self.text(name)) {
            Some(value) => value,
            None => unreachable!("{name} was checked against its type"),
        }
    }

    fn flag(&self, name: &str) -> bool {
        boolean(&self.text(name)).unwrap_or(false)
    }

    fn explicit(&self, name: &str) -> Option<String> {
        let key = topic::find(name)?;
        let (_, source) = self.layers.topic_value(key, self.overrides);
        (source != Source::Default).then(|| self.text(name))
    }

    fn durability_configs(&self, internal: bool) -> DurabilityConfigs {
        let number = |name| self.explicit(name).and_then(|text| text.parse().ok());
        let own = self.overrides.get("durability").and_then(|word| DurabilityClass::parse(word.trim()));
        let broker = self.layers.configured_values(["durability"].into_iter()).next();
        let broker = broker.and_then(|(_, word, _)| DurabilityClass::parse(word.trim()));
        DurabilityConfigs {
            internal,
            topic: own,
            explicit_flush_messages: number("flush.messages"),
            explicit_flush_ms: number("flush.ms"),
            broker: broker.unwrap_or(DurabilityClass::Fsync),
        }
    }
}

fn cleanup(list: &str) -> CleanupPolicy {
    CleanupPolicy {
        compact: words_of(list).any(|word| word == "compact"),
        delete: words_of(list).any(|word| word == "delete"),
    }
}

fn compression(word: &str) -> CompressionType {
    match word {
        "uncompressed" => CompressionType::Uncompressed,
        "gzip" => CompressionType::Gzip,
        "snappy" => CompressionType::Snappy,
        "lz4" => CompressionType::Lz4,
        "zstd" => CompressionType::Zstd,
        _ => CompressionType::Producer,
    }
}

fn timestamp(word: &str) -> TimestampType {
    if word == "LogAppendTime" { TimestampType::LogAppendTime } else { TimestampType::CreateTime }
}

fn replicas(list: &str) -> ThrottledReplicas {
    if list == "*" {
        return ThrottledReplicas::All;
    }
    let pair = |word: &str| {
        let (partition, broker) = word.split_once(':')?;
        Some((partition.parse().ok()?, broker.parse().ok()?))
    };
    ThrottledReplicas::Pairs(words_of(list).filter_map(pair).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::values;

    fn resolve(overrides: &[(&str, &str)], dynamic: &[(&str, &str)], statics: &[(&str, &str)]) -> TopicSettings {
        let broker = values(dynamic);
        let cluster = Values::new();
        let statics = values(statics);
        let layers = Layers { broker: &broker, cluster: &cluster, statics: &statics };
        TopicSettings::resolve(layers, &values(overrides), false)
    }

    #[test]
    fn defaults_are_kafkas_and_durable() {
        let settings = resolve(&[], &[], &[]);
        assert_eq!(settings.retention_ms, 604_800_000);
        assert_eq!(settings.segment_bytes, 1 << 30);
        assert_eq!(settings.max_message_bytes, 1_048_588);
        assert_eq!(settings.cleanup_policy, CleanupPolicy { compact: false, delete: true });
        assert_eq!(settings.durability, Durability::Fsync);
        assert!(settings.log_config().delete_policy);
    }

    #[test]
    fn the_strongest_layer_wins() {
        for (overrides, dynamic, statics, expect) in [
            (&[][..], &[][..], &[("log.retention.hours", "1")][..], 3_600_000),
            (&[], &[], &[("log.retention.hours", "1"), ("log.retention.minutes", "2")], 120_000),
            (&[], &[], &[("log.retention.minutes", "2"), ("log.retention.ms", "3")], 3),
            (&[], &[("log.retention.ms", "4")], &[("log.retention.ms", "3")], 4),
            (&[("retention.ms", "5")], &[("log.retention.ms", "4")], &[], 5),
            (&[("retention.ms", "junk")], &[], &[], 604_800_000),
        ] {
            assert_eq!(resolve(overrides, dynamic, statics).retention_ms, expect);
        }
    }

    #[test]
    fn durability_comes_from_the_topic_or_else_the_broker() {
        assert_eq!(resolve(&[], &[], &[("durability", "none")]).durability, Durability::None);
        assert_eq!(resolve(&[("durability", "fsync")], &[], &[("durability", "none")]).durability, Durability::Fsync);
        let flushed = resolve(&[], &[], &[("durability", "none"), ("log.flush.interval.messages", "1")]);
        assert_eq!(flushed.durability, Durability::Fsync);
    }

    #[test]
    fn a_flush_interval_never_weakens_durability() {
        let (none, interval) = (("durability", "none"), ("log.flush.interval.ms", "20"));
        for (overrides, dynamic, statics, expect) in [
            (&[][..], &[][..], &[interval][..], Durability::Fsync),
            (&[], &[], &[("log.flush.scheduler.interval.ms", "20")], Durability::Fsync),
            (&[], &[interval], &[], Durability::Fsync),
            (&[("flush.ms", "20")], &[], &[], Durability::Fsync),
            (&[("flush.ms", "20")], &[], &[none], Durability::Interval { ms: 20 }),
            (&[("durability", "interval")], &[], &[interval], Durability::Interval { ms: 20 }),
        ] {
            assert_eq!(
                resolve(overrides, dynamic, statics).durability,
                expect,
                "{overrides:?} {dynamic:?} {statics:?}"
            );
        }
    }

    #[test]
    fn words_become_types() {
        let settings = resolve(
            &[
                ("cleanup.policy", "compact,delete"),
                ("compression.type", "zstd"),
                ("message.timestamp.type", "LogAppendTime"),
                ("leader.replication.throttled.replicas", "0:1,2:3"),
                ("follower.replication.throttled.replicas", "*"),
            ],
            &[],
            &[],
        );
        assert_eq!(settings.cleanup_policy, CleanupPolicy { compact: true, delete: true });
        assert_eq!(settings.compression_type, CompressionType::Zstd);
        assert_eq!(settings.message_timestamp_type, TimestampType::LogAppendTime);
        assert_eq!(settings.leader_throttled_replicas, ThrottledReplicas::Pairs(vec![(0, 1), (2, 3)]));
        assert_eq!(settings.follower_throttled_replicas, ThrottledReplicas::All);
    }

    #[test]
    fn a_cleaner_that_is_off_cleans_what_the_broker_relies_on() {
        let statics = values(&[("log.cleaner.enable", "False")]);
        let none = Values::new();
        let compacted = values(&[("cleanup.policy", "compact")]);
        let layers = Layers { broker: &none, cluster: &none, statics: &statics };
        let cleans = |internal| TopicSettings::resolve(layers, &compacted, internal).log_config().compact_policy;
        assert_eq!([cleans(false), cleans(true)], [false, true]);
    }
}
