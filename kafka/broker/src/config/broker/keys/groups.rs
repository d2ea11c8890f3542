//! Keys about groups of every protocol, and about their offsets.

use super::{BrokerKey, boolean, int, list, long, short};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{BUFFERS, OFFSETS, THREADS};
use crate::config::value::Rule::{Any, AnyOf, Min, Range};

pub(super) const KEYS: &[BrokerKey] = &[
    int("group.coordinator.append.linger.ms", Some("-1"), Min(-1), Fixed)
        .unused(BUFFERS, "Linger time of the group coordinator's writes; -1 is adaptive."),
    int("group.coordinator.background.threads", Some("2"), Min(1), Fixed)
        .unused(THREADS, "Threads that compute assignments and match regular expressions."),
    int("group.coordinator.cached.buffer.max.bytes", Some("1048588"), Min(524_288), Cluster)
        .unused(BUFFERS, "Largest buffer that the coordinator keeps for its next write."),
    list(
        "group.coordinator.rebalance.protocols",
        Some("classic,consumer,streams"),
        AnyOf(&["consumer", "classic", "share", "streams"]),
        Fixed,
    )
    .used("Enabled rebalance protocols. \"consumer\" and \"streams\" are refused unless listed; \"classic\" is always served."),
    int("group.coordinator.threads", Some("4"), Min(1), Fixed).unused(THREADS, "Threads that run the coordinator."),
    int("group.heartbeat.hold.ms", Some("0"), Range(0, 20_000), Cluster).used(
        "Ringlog only: how long an empty heartbeat response to a Java consumer is held, so that the consumer learns of a \
         rebalance immediately. Its request.timeout.ms must be longer. 0 responds immediately, as Kafka does.",
    ),
    int("group.initial.rebalance.delay.ms", Some("3000"), Any, Fixed)
        .used("How long a new group waits for more members before its first rebalance."),
    int("group.max.session.timeout.ms", Some("1800000"), Any, Fixed)
        .used("Maximum session timeout that a group member may request."),
    int("group.max.size", Some("2147483647"), Min(1), Fixed).used("Maximum number of members of a group."),
    int("group.min.session.timeout.ms", Some("6000"), Any, Fixed)
        .used("Minimum session timeout that a group member may request."),
    int("offset.metadata.max.bytes", Some("4096"), Any, Fixed)
        .used("Maximum size of the metadata in an offset commit."),
    int("offsets.commit.timeout.ms", Some("5000"), Min(1), Fixed)
        .unused(OFFSETS, "Timeout for replicating an offset commit."),
    int("offsets.load.buffer.size", Some("5242880"), Min(1), Fixed)
        .unused(BUFFERS, "Read buffer size for loading __consumer_offsets."),
    long("offsets.retention.check.interval.ms", Some("600000"), Min(1), Fixed)
        .used("Interval between checks for expired offsets."),
    int("offsets.retention.minutes", Some("10080"), Min(1), Fixed)
        .used("Retention time of an empty group's committed offsets."),
    int("offsets.topic.compression.codec", Some("0"), Any, Fixed)
        .unused(OFFSETS, "Compression codec id for __consumer_offsets."),
    boolean("offsets.topic.delete.enable", Some("false"), Any, Cluster).used(
        "Ringlog only: whether __consumer_offsets can be deleted, as in Kafka. That erases all groups and committed offsets; the topic is \
         created again on demand. The controller reads it, so set it for all brokers.",
    ),
    int("offsets.topic.num.partitions", Some("50"), Min(1), Fixed)
        .used("Partitions of __consumer_offsets when it is created."),
    short("offsets.topic.replication.factor", Some("3"), Min(1), Fixed)
        .used("Replication factor of __consumer_offsets when it is created; 1 in a single-node cluster."),
    int("offsets.topic.segment.bytes", Some("104857600"), Min(1), Fixed)
        .used("Segment size of __consumer_offsets when it is created."),
];
