//! Keys about logs; most supply the value of a topic key.

use super::{BrokerKey, boolean, int, list, long, string};
use crate::config::DurabilityClass;
use crate::config::broker::Scope::{Broker, Cluster, Fixed};
use crate::config::broker::why::RECOVERY;
use crate::config::value::Rule::{Any, AnyOf, DefaultOr, Min, OneOf, Range};

pub(super) const KEYS: &[BrokerKey] = &[
    boolean("auto.format.enable", None, Any, Fixed).used(
        "Ringlog only: whether a standalone broker creates a cluster in unformatted log directories. If unset, it does \
         unless their volume is in /etc/fstab and not mounted.",
    ),
    int("compression.gzip.level", Some("-1"), DefaultOr(1, 9), Cluster)
        .used("Compression level of gzip for topics without a compression.gzip.level; -1 uses the codec default."),
    int("compression.lz4.level", Some("9"), Range(1, 17), Cluster)
        .used("Compression level of lz4 for topics without a compression.lz4.level."),
    string(
        "compression.type",
        Some("producer"),
        OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        Cluster,
    )
    .used("Compression codec for topics without a compression.type; \"producer\" keeps the producer's codec."),
    int("compression.zstd.level", Some("3"), Range(-131_072, 22), Cluster)
        .used("Compression level of zstd for topics without a compression.zstd.level."),
    list("cordoned.log.dirs", Some(""), Any, Broker)
        .used("Entries of log.dirs that get no new replicas, or *. A broker with all of them cordoned gets none."),
    string("durability", Some("fsync"), OneOf(DurabilityClass::WORDS), Fixed).used(
        "Ringlog only: when a write is acknowledged, for topics without an override: \"fsync\", \"interval\" or \"none\".",
    ),
    list("log.cleanup.policy", Some("delete"), AnyOf(&["compact", "delete"]), Cluster)
        .used("Whether old data is deleted, compacted or both, for topics without a cleanup.policy."),
    list("log.dir", Some("/tmp/kafka-logs"), Any, Fixed).used("Log directory, if log.dirs is not set; ./ringlog-data unless set."),
    long("log.dir.failure.timeout.ms", Some("30000"), Min(1), Fixed).unused(
        RECOVERY,
        "How long a broker that cannot report a failed log directory to the controller waits before it stops.",
    ),
    list("log.dirs", None, Any, Fixed).used("Log directories; new partitions are spread over those that are not much fuller than the emptiest."),
    long("log.flush.interval.messages", Some("9223372036854775807"), Min(1), Cluster).used(
        "Maximum number of records between flushes, for topics without a flush.messages. Any value enables fsync \
         before each acknowledgement.",
    ),
    long("log.flush.interval.ms", None, Any, Cluster)
        .used("Maximum time that an acknowledged write waits for its flush, for topics without a flush.ms."),
    int("log.flush.offset.checkpoint.interval.ms", Some("60000"), Min(0), Fixed)
        .unused(RECOVERY, "Interval between recovery point checkpoints."),
    long("log.flush.scheduler.interval.ms", Some("9223372036854775807"), Any, Fixed)
        .used("The value of log.flush.interval.ms where that is not set."),
    int("log.flush.start.offset.checkpoint.interval.ms", Some("60000"), Min(0), Fixed)
        .unused(RECOVERY, "Interval between log start offset checkpoints."),
    int("log.index.interval.bytes", Some("4096"), Min(0), Cluster)
        .used("Bytes between entries of an index, for topics without an index.interval.bytes."),
    int("log.index.size.max.bytes", Some("10485760"), Min(4), Cluster)
        .used("Index size at which a segment is rolled, for topics without a segment.index.bytes."),
    long("log.initial.task.delay.ms", Some("30000"), Min(0), Fixed)
        .unused(RECOVERY, "Delay after startup before periodic log tasks run."),
    list("log.journal.dirs", None, Any, Fixed).used(
        "Ringlog only: directories on other devices for the journals of log.dirs, one for all or one for each. Needs \
         ringlog.version 2.",
    ),
    long("log.local.retention.bytes", Some("-2"), Min(-2), Cluster).used(
        "With tiered storage, the size that stays on local disks, for topics without a local.retention.bytes.",
    ),
    long("log.local.retention.ms", Some("-2"), Min(-2), Cluster).used(
        "With tiered storage, how long data stays on local disks, for topics without a local.retention.ms.",
    ),
    long("log.message.timestamp.after.max.ms", Some("3600000"), Min(0), Cluster)
        .used("How far timestamps may be in the future, for topics without a message.timestamp.after.max.ms."),
    long("log.message.timestamp.before.max.ms", Some("9223372036854775807"), Min(0), Cluster)
        .used("How far timestamps may be in the past, for topics without a message.timestamp.before.max.ms."),
    string("log.message.timestamp.type", Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]), Cluster)
        .used("Timestamp type, CreateTime or LogAppendTime, for topics without a message.timestamp.type."),
    boolean("log.preallocate", Some("false"), Any, Cluster)
        .used("Whether segments are preallocated, for topics without a preallocate."),
    long("log.read.cache.max.bytes", Some("-1"), Min(-1), Fixed).used(
        "Ringlog only: the most free memory that the node borrows to cache records for lagging consumers; -1 is a \
         quarter of the memory.",
    ),
    boolean("log.read.cache.on.write", Some("false"), Any, Fixed).used(
        "Ringlog only: whether that memory also caches all new records for a minute, so that their first replay does \
         not read the disk.",
    ),
    long("log.retention.bytes", Some("-1"), Any, Cluster)
        .used("Size of a partition above which its oldest segments are deleted, for topics without a retention.bytes."),
    long("log.retention.check.interval.ms", Some("300000"), Min(1), Fixed).used("Interval between retention checks."),
    int("log.retention.hours", Some("168"), Any, Fixed)
        .used("The value of log.retention.minutes where that is not set, in hours."),
    int("log.retention.minutes", None, Any, Fixed)
        .used("The value of log.retention.ms where that is not set, in minutes."),
    long("log.retention.ms", None, Any, Cluster)
        .used("Retention time, for topics without a retention.ms; -1 is unlimited."),
    int("log.roll.hours", Some("168"), Min(1), Fixed).used("The value of log.roll.ms where that is not set, in hours."),
    int("log.roll.jitter.hours", Some("0"), Min(0), Fixed)
        .used("The value of log.roll.jitter.ms where that is not set, in hours."),
    long("log.roll.jitter.ms", None, Any, Cluster)
        .used("Maximum random jitter subtracted from the segment roll time, for topics without a segment.jitter.ms."),
    long("log.roll.ms", None, Any, Cluster).used("Age at which a segment is rolled, for topics without a segment.ms."),
    long("log.scrub.bytes.per.second", Some("16777216"), Min(1), Fixed).used(
        "Ringlog only: throttle for scrubbing (background verification of stored records), in bytes per second per node.",
    ),
    long("log.scrub.interval.ms", Some("604800000"), Min(0), Fixed).used(
        "Ringlog only: interval between the starts of scrub passes, which verify all stored records to detect bit rot early; \
         0 disables scrubbing.",
    ),
    int("log.segment.bytes", Some("1073741824"), Min(1_048_576), Cluster)
        .used("Size at which a segment is rolled, for topics without a segment.bytes."),
    long("log.segment.delete.delay.ms", Some("60000"), Min(0), Cluster)
        .used("Delay before a deleted segment's file is removed, for topics without a file.delete.delay.ms."),
    int("max.decompressed.message.bytes", Some("2147483639"), Range(1, 2_147_483_639), Cluster)
        .used("Maximum size of one record of a compressed batch, for topics without their own limit."),
    int("message.max.bytes", Some("1048588"), Min(0), Cluster)
        .used("Maximum record batch size, for topics without a max.message.bytes."),
    int("min.insync.replicas", Some("1"), Min(1), Cluster)
        .used("Minimum ISR size for writes with acks=all, for topics without a min.insync.replicas."),
    boolean("unclean.leader.election.enable", Some("false"), Any, Cluster).used(
        "Whether an out-of-sync replica may be elected leader, for topics without an unclean.leader.election.enable.",
    ),
];
