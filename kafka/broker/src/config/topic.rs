//! The topic config keys: the 33 of Kafka 4.3.1, [those of 4.4](SINCE_4_4) and [Ringlog's own](OWN). Each has its type,
//! rule, default, documentation, and the broker keys that apply if the topic has no override.
//!
//! [`topic_settings`](super::topic_settings) resolves a topic's effective settings.

use super::durability::DurabilityClass;
use super::layers::Values;
use super::value::{InvalidValue, Kind, Rule, check};
use super::{relay, schemas};

/// How the value of a broker key becomes the value of a topic key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// No conversion.
    Same,
    /// Minutes, converted to milliseconds.
    Minutes,
    /// Hours, converted to milliseconds.
    Hours,
}

/// A broker key that supplies a topic key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The broker key.
    pub key: &'static str,
    /// Its unit.
    pub unit: Unit,
}

impl Synonym {
    /// The broker's value in the topic key's unit. The conversion saturates on overflow.
    pub fn convert(&self, value: &str) -> String {
        let factor = match self.unit {
            // As in Kafka, any negative retention of a broker is unlimited. A topic takes only -1.
            Unit::Same if self.key == "log.retention.ms" => 1,
            Unit::Same => return value.to_owned(),
            Unit::Minutes => 60_000,
            Unit::Hours => 3_600_000,
        };
        match value.trim().parse::<i64>() {
            Ok(number) if number < 0 => "-1".to_owned(),
            Ok(number) => number.saturating_mul(factor).to_string(),
            Err(_) => value.to_owned(),
        }
    }
}

/// The keys that can make a log retain more than it does by default.
pub(crate) const RETENTION: [&str; 4] =
    ["retention.ms", "cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms"];

/// One topic configuration key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TopicKey {
    /// Its name.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// What its value must satisfy.
    pub rule: Rule,
    /// The default value.
    pub default: &'static str,
    /// The broker keys that supply the value, in order of precedence.
    pub synonyms: &'static [Synonym],
    /// Its documentation.
    pub doc: &'static str,
}

/// The key of that name.
pub fn find(name: &str) -> Option<&'static TopicKey> {
    KEYS.iter()
        .chain(SINCE_4_4)
        .chain(SCHEMAS)
        .chain([&REPLICATION_PATH, &INTERNAL_SEGMENT_BYTES])
        .find(|key| key.name == name)
}

/// The keys that DescribeConfigs lists for a topic with these overrides. Internal keys, those of 4.4 and those about
/// schemas are listed only if they are set.
pub(crate) fn described(overrides: &Values) -> impl Iterator<Item = &'static TopicKey> {
    let optional = SINCE_4_4.iter().chain(SCHEMAS).chain([&REPLICATION_PATH, &INTERNAL_SEGMENT_BYTES]);
    KEYS.iter().chain(optional.filter(|key| overrides.contains_key(key.name)))
}

/// Checks one override. Unknown keys are refused, as Kafka does for topics.
pub fn validate(name: &str, value: &str) -> Result<(), InvalidValue> {
    let Some(key) = find(name) else {
        let message = format!("Unknown topic config name: {name}");
        return Err(InvalidValue::saying(name, value, message, "this is not a topic config"));
    };
    check(name, key.kind, key.rule, value)
}

/// Checks a broker's value by the rule of the topic key that inherits it, which may be stricter.
pub fn validate_inherited(broker_key: &str, value: &str) -> Result<(), InvalidValue> {
    KEYS.iter().try_for_each(|key| {
        let synonym = key.synonyms.iter().find(|synonym| synonym.key == broker_key);
        synonym.map_or(Ok(()), |synonym| check(broker_key, key.kind, key.rule, &synonym.convert(value)))
    })
}

/// Whether a topic's value would make a difference only with tiered storage.
pub(crate) fn needs_tiered_storage(name: &str, value: &str) -> bool {
    ["local.retention.", "remote.copy.", "remote.log."].iter().any(|prefix| name.starts_with(prefix))
        && find(name).is_some_and(|key| key.default != value)
}

const fn same(key: &'static str) -> Synonym {
    Synonym { key, unit: Unit::Same }
}

const NEVER: &str = "9223372036854775807";
const COMPRESSION_TYPES: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/// Begins a row of the table, which [`TopicKey::about`] ends.
const fn key(name: &'static str, kind: Kind, rule: Rule, default: &'static str) -> TopicKey {
    TopicKey { name, kind, rule, default, synonyms: &[], doc: "" }
}

impl TopicKey {
    const fn inherits(self, synonyms: &'static [Synonym]) -> Self {
        Self { synonyms, ..self }
    }

    const fn about(self, doc: &'static str) -> Self {
        Self { doc, ..self }
    }
}

/// Kafka's internal key for small segments. It has no default.
pub(crate) const INTERNAL_SEGMENT_BYTES: TopicKey = key("internal.segment.bytes", Kind::Int, Rule::Min(1), "")
    .about("Overrides segment.bytes, without its lower bound of 1 MiB. Meant for tests.");

pub(crate) const MAX_DECOMPRESSED_MESSAGE_BYTES: TopicKey =
    key("max.decompressed.message.bytes", Kind::Int, Rule::Range(1, 2_147_483_639), "2147483639")
        .inherits(&[same("max.decompressed.message.bytes")])
        .about("Maximum size of one record of a compressed batch, after decompression. Checked when it is produced. The whole batch is limited to 32 times max.message.bytes, and at most 128 MiB.");

/// Keys that Kafka 4.4 added. They are described only where they are set, so that a copy of a topic's configuration suits older brokers.
pub const SINCE_4_4: &[TopicKey] = &[
    key("errors.deadletterqueue.group.enable", Kind::Boolean, Rule::Any, "false")
        .about("Whether share groups may use the topic for dead letters."),
    MAX_DECOMPRESSED_MESSAGE_BYTES,
    key("remote.copy.lag.bytes", Kind::Long, Rule::Min(-1), "-1")
        .inherits(&[same("log.remote.copy.lag.bytes")])
        .about("With tiered storage, the bytes of newer log after which a segment is copied."),
    key("remote.copy.lag.ms", Kind::Long, Rule::Min(-1), "0")
        .inherits(&[same("log.remote.copy.lag.ms")])
        .about("With tiered storage, the age at which a segment is copied."),
];

/// The keys of the schema registry and of validation. They are described only where they are set.
pub const SCHEMAS: &[TopicKey] = &[
    key(schemas::KEY_VALIDATION, Kind::Boolean, Rule::Any, "false")
        .about("Whether each non-null key needs a schema id that is registered under its subject."),
    key(schemas::KEY_STRATEGY, Kind::String, Rule::OneOf(schemas::STRATEGIES), schemas::TOPIC_NAME)
        .about("The subject of keys: TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy."),
    key(schemas::VALUE_VALIDATION, Kind::Boolean, Rule::Any, "false")
        .about("The same for values. Dead letters are validated too; mirrored and replicated records are not."),
    key(schemas::VALUE_STRATEGY, Kind::String, Rule::OneOf(schemas::STRATEGIES), schemas::TOPIC_NAME)
        .about("The subject of values."),
    key(schemas::ID_FLOOR, Kind::String, Rule::Any, "").about("Set by the schema registry, so that no id is reused."),
    key(schemas::REGISTRY, Kind::Boolean, Rule::Any, "false")
        .about("Lets the schema registry write to the topic, and protects the topic from deletion."),
    key(schemas::UNCLEAN_EPOCH, Kind::String, Rule::Any, "")
        .about("Set by the controller at an unclean election of the schema registry's topic."),
];

/// It is described only where it is set.
pub const REPLICATION_PATH: TopicKey = key(relay::PATH, Kind::String, Rule::OneOf(relay::PATHS), "direct").about(
    "With \"bucket\", records cross zones through the bucket, which is cheaper and slower. Specific to Ringlog.",
);

pub(crate) const COMPRESSION_VALIDATE: &str = "compression.validate";

/// Keys that Kafka does not have.
pub const OWN: &[&str] = &[
    COMPRESSION_VALIDATE,
    "durability",
    "mirror.source",
    relay::PATH,
    schemas::KEY_VALIDATION,
    schemas::KEY_STRATEGY,
    schemas::VALUE_VALIDATION,
    schemas::VALUE_STRATEGY,
    schemas::ID_FLOOR,
    schemas::REGISTRY,
    schemas::UNCLEAN_EPOCH,
];

/// All keys, sorted by name: Kafka 4.3.1's `LogConfig` and [`OWN`].
pub const KEYS: &[TopicKey] = &[
    key("cleanup.policy", Kind::List, Rule::AnyOf(&["compact", "delete"]), "delete")
        .inherits(&[same("log.cleanup.policy")])
        .about(
            "What happens to old data: \"delete\" drops whole segments by age and size, \"compact\" keeps the newest record of \
             every key, both do both, and an empty list keeps everything.",
        ),
    key("compression.gzip.level", Kind::Int, Rule::DefaultOr(1, 9), "-1")
        .inherits(&[same("compression.gzip.level")])
        .about("Compression level of gzip where the broker compresses; -1 uses the codec default."),
    key("compression.lz4.level", Kind::Int, Rule::Range(1, 17), "9")
        .inherits(&[same("compression.lz4.level")])
        .about("Compression level of lz4 where the broker compresses."),
    key("compression.type", Kind::String, Rule::OneOf(COMPRESSION_TYPES), "producer")
        .inherits(&[same("compression.type")])
        .about("Compression codec of stored batches. \"producer\" keeps the producer's codec."),
    key(COMPRESSION_VALIDATE, Kind::Boolean, Rule::Any, "true").about(
        "Whether Produce decompresses a batch to validate its records. With false, only its header and checksum are checked, so a \
         faulty producer can store records that stop consumers, lookups by time and later compaction. \
         Compacted or recompressed topics always validate. Specific to Ringlog.",
    ),
    key("compression.zstd.level", Kind::Int, Rule::Range(-131_072, 22), "3")
        .inherits(&[same("compression.zstd.level")])
        .about("Compression level of zstd where the broker compresses."),
    key("delete.retention.ms", Kind::Long, Rule::Min(0), "86400000")
        .inherits(&[same("log.cleaner.delete.retention.ms")])
        .about("How long a compacted topic retains tombstones, so that slow consumers still see them."),
    key("durability", Kind::String, Rule::OneOf(DurabilityClass::WORDS), "fsync")
        .inherits(&[same("durability")])
        .about(
            "When a write is acknowledged: \"fsync\" once the device has it, \"interval\" once written with a flush \
             every flush.ms, \"none\" once written. Without a topic override, each replica follows its own broker's \
             settings. Specific to Ringlog.",
        ),
    key("file.delete.delay.ms", Kind::Long, Rule::Min(0), "60000")
        .inherits(&[same("log.segment.delete.delay.ms")])
        .about("Delay before a deleted segment's file is removed."),
    key("flush.messages", Kind::Long, Rule::Min(1), NEVER)
        .inherits(&[same("log.flush.interval.messages")])
        .about("Maximum number of records between flushes. Any value enables fsync before each acknowledgement."),
    key("flush.ms", Kind::Long, Rule::Min(0), NEVER)
        .inherits(&[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")])
        .about(
            "Maximum time that an acknowledged write may wait for its flush. It never turns fsync off: only \
             durability does.",
        ),
    key("follower.replication.throttled.replicas", Kind::List, Rule::Replicas, "")
        .about("Replicas that are throttled on the follower side: partition:broker pairs, or * for all."),
    key("index.interval.bytes", Kind::Int, Rule::Min(0), "4096")
        .inherits(&[same("log.index.interval.bytes")])
        .about("Bytes of log between entries of its index."),
    key("leader.replication.throttled.replicas", Kind::List, Rule::Replicas, "")
        .about("Replicas that are throttled on the leader side: partition:broker pairs, or * for all."),
    key("local.retention.bytes", Kind::Long, Rule::Min(-2), "-2")
        .inherits(&[same("log.local.retention.bytes")])
        .about("With tiered storage, the size that stays on local disks; -2 means as retention.bytes."),
    key("local.retention.ms", Kind::Long, Rule::Min(-2), "-2")
        .inherits(&[same("log.local.retention.ms")])
        .about("With tiered storage, how long data stays on local disks; -2 means as retention.ms."),
    key("max.compaction.lag.ms", Kind::Long, Rule::Min(1), NEVER)
        .inherits(&[same("log.cleaner.max.compaction.lag.ms")])
        .about("Maximum time that a record may wait before compaction considers it."),
    key("max.message.bytes", Kind::Int, Rule::Min(0), "1048588")
        .inherits(&[same("message.max.bytes")])
        .about("Maximum record batch size, in bytes as sent. It may decompress to 32 times this, and at most 128 MiB."),
    key("message.timestamp.after.max.ms", Kind::Long, Rule::Min(0), "3600000")
        .inherits(&[same("log.message.timestamp.after.max.ms")])
        .about("How far a record's timestamp may be in the future. Has no effect with LogAppendTime."),
    key("message.timestamp.before.max.ms", Kind::Long, Rule::Min(0), NEVER)
        .inherits(&[same("log.message.timestamp.before.max.ms")])
        .about("How far a record's timestamp may be in the past. Has no effect with LogAppendTime."),
    key("message.timestamp.type", Kind::String, Rule::OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime")
        .inherits(&[same("log.message.timestamp.type")])
        .about("Whether records carry the producer's timestamp (CreateTime) or the broker's (LogAppendTime)."),
    key("min.cleanable.dirty.ratio", Kind::Double, Rule::Fraction(0.0, 1.0), "0.5")
        .inherits(&[same("log.cleaner.min.cleanable.ratio")])
        .about("Minimum dirty ratio (uncompacted fraction of the log) that triggers compaction."),
    key("min.compaction.lag.ms", Kind::Long, Rule::Min(0), "0")
        .inherits(&[same("log.cleaner.min.compaction.lag.ms")])
        .about("Minimum time that a record stays uncompacted."),
    key("min.insync.replicas", Kind::Int, Rule::Min(1), "1")
        .inherits(&[same("min.insync.replicas")])
        .about("Minimum ISR size for writes with acks=all, capped at the replication factor."),
    key("mirror.source", Kind::String, Rule::Any, "")
        .about(
            "The cluster and topic that `ringlog mirror` copies into this one, which refuses producers until `ringlog \
             mirror cutover` removes the setting. Specific to Ringlog.",
        ),
    key("preallocate", Kind::Boolean, Rule::Any, "false")
        .inherits(&[same("log.preallocate")])
        .about(
            "Whether segment.bytes is preallocated at a segment's first batch. Unused space is freed when the segment is \
             rolled. Otherwise space is allocated on demand.",
        ),
    key("remote.log.copy.disable", Kind::Boolean, Rule::Any, "false")
        .about("With tiered storage, stops copying segments while those already copied stay readable."),
    key("remote.log.delete.on.disable", Kind::Boolean, Rule::Any, "false")
        .about("Whether turning tiered storage off deletes what it had stored."),
    key("remote.storage.enable", Kind::Boolean, Rule::Any, "false")
        .about("Whether sealed segments are uploaded to the bucket that remote.log.storage.url names."),
    key("retention.bytes", Kind::Long, Rule::Any, "-1")
        .inherits(&[same("log.retention.bytes")])
        .about("Size that a partition may reach before its oldest segments are deleted; -1 sets no limit."),
    key("retention.ms", Kind::Long, Rule::Min(-1), "604800000")
        .inherits(&[
            same("log.retention.ms"),
            Synonym { key: "log.retention.minutes", unit: Unit::Minutes },
            Synonym { key: "log.retention.hours", unit: Unit::Hours },
        ])
        .about("Retention time: the minimum age of a record before its segment may be deleted; -1 is unlimited."),
    key("segment.bytes", Kind::Int, Rule::Min(1_048_576), "1073741824")
        .inherits(&[same("log.segment.bytes")])
        .about("Segment size. Retention and compaction work on whole segments."),
    key("segment.index.bytes", Kind::Int, Rule::Min(4), "10485760")
        .inherits(&[same("log.index.size.max.bytes")])
        .about(
            "A segment is rolled when an index of this size is full in Kafka's format: 8 bytes for each index.interval.bytes, 12 \
             where the newest timestamp rose. Ringlog's index files are not preallocated.",
        ),
    key("segment.jitter.ms", Kind::Long, Rule::Min(0), "0")
        .inherits(&[same("log.roll.jitter.ms"), Synonym { key: "log.roll.jitter.hours", unit: Unit::Hours }])
        .about("Maximum random jitter subtracted from segment.ms, so that many partitions do not roll at once."),
    key("segment.ms", Kind::Long, Rule::Min(1), "604800000")
        .inherits(&[same("log.roll.ms"), Synonym { key: "log.roll.hours", unit: Unit::Hours }])
        .about("Age at which a segment is rolled even though it is not full."),
    key("unclean.leader.election.enable", Kind::Boolean, Rule::Any, "false")
        .inherits(&[same("unclean.leader.election.enable")])
        .about(
            "Whether an out-of-sync replica may be elected leader as a last resort. This can lose acknowledged records.",
        ),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The public topic configurations of Kafka 4.3.1.
    const KAFKA: [&str; 33] = [
        "cleanup.policy",
        "compression.gzip.level",
        "compression.lz4.level",
        "compression.type",
        "compression.zstd.level",
        "delete.retention.ms",
        "file.delete.delay.ms",
        "flush.messages",
        "flush.ms",
        "follower.replication.throttled.replicas",
        "index.interval.bytes",
        "leader.replication.throttled.replicas",
        "local.retention.bytes",
        "local.retention.ms",
        "max.compaction.lag.ms",
        "max.message.bytes",
        "message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms",
        "message.timestamp.type",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
        "min.insync.replicas",
        "preallocate",
        "remote.log.copy.disable",
        "remote.log.delete.on.disable",
        "remote.storage.enable",
        "retention.bytes",
        "retention.ms",
        "segment.bytes",
        "segment.index.bytes",
        "segment.jitter.ms",
        "segment.ms",
        "unclean.leader.election.enable",
    ];

    #[test]
    fn the_table_is_kafkas_and_durability() {
        let ours: Vec<&str> = KEYS.iter().map(|key| key.name).filter(|name| !OWN.contains(name)).collect();
        assert_eq!(ours, KAFKA, "names, order and number");
        assert!(find("durability").is_some());
        assert!(KEYS.is_sorted_by_key(|key| key.name));
    }

    #[test]
    fn every_default_obeys_its_own_rule() {
        for key in KEYS {
            assert_eq!(validate(key.name, key.default), Ok(()), "{}", key.name);
            assert!(key.doc.ends_with('.'), "{}", key.name);
        }
    }

    #[test]
    fn refusals() {
        for (name, value) in [
            ("cleanup.policy", "shred"),
            ("compression.type", "brotli"),
            ("segment.bytes", "1000"),
            ("retention.ms", "-2"),
            ("max.message.bytes", "9999999999"),
            ("min.cleanable.dirty.ratio", "1.5"),
            ("durability", "maybe"),
            ("remote.storage.enable", "yes"),
            ("message.format.version", "3.0"),
            ("no.such.key", "1"),
        ] {
            let refusal = validate(name, value).expect_err(name);
            assert_eq!((refusal.key.as_str(), refusal.value.as_str()), (name, value));
        }
        assert_eq!(validate("cleanup.policy", ""), Ok(()), "an empty list keeps everything");
    }

    #[test]
    fn units_convert_without_overflow() {
        let hours = Synonym { key: "log.retention.hours", unit: Unit::Hours };
        for (value, expect) in [("168", "604800000"), ("-1", "-1"), (NEVER, NEVER), ("0", "0")] {
            assert_eq!(hours.convert(value), expect);
        }
    }
}
