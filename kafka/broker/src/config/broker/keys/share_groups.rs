//! Keys about share groups (KIP-932).

use super::{BrokerKey, boolean, int, list, short, string};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{BUFFERS, PURGATORY, SHARE_APPENDS, THREADS};
use crate::config::value::Rule::{Any, AnyOf, Min, Range};

/// By name, and by Kafka's class.
const ASSIGNORS: &[&str] = &["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"];

pub(super) const KEYS: &[BrokerKey] = &[
    boolean("errors.deadletterqueue.auto.create.topics.enable", Some("false"), Any, Cluster)
        .used("Whether the dead-letter topic of a share group is created on first use."),
    string("errors.deadletterqueue.topic.name.prefix", Some("dlq."), Any, Cluster)
        .used("Required prefix of dead-letter topic names; empty allows any name."),
    int("group.share.assignment.interval.ms", Some("1000"), Min(0), Cluster)
        .used("Minimum time between assignments of a share group."),
    list("group.share.assignors", Some("simple"), AnyOf(ASSIGNORS), Fixed)
        .unused("`simple` is the only assignor", "Assignors that share groups may use."),
    int("group.share.delivery.count.limit", Some("5"), Range(2, 10), Fixed)
        .used("Maximum delivery attempts for a record."),
    int("group.share.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .used("Heartbeat interval of share group members."),
    int("group.share.max.assignment.interval.ms", Some("15000"), Min(0), Fixed)
        .used("Maximum assignment interval that a share group may configure."),
    int("group.share.max.delivery.count.limit", Some("10"), Range(5, 25), Fixed)
        .used("Maximum delivery count limit that a share group may configure."),
    int("group.share.max.heartbeat.interval.ms", Some("15000"), Min(1), Fixed)
        .used("Maximum heartbeat interval that a share group may configure."),
    int("group.share.max.partition.max.record.locks", Some("4000"), Range(2000, 10000), Fixed)
        .used("Maximum number of record locks per partition that a share group may configure."),
    int("group.share.max.record.lock.duration.ms", Some("60000"), Range(30000, 3_600_000), Fixed)
        .used("Maximum record lock duration that a share group may configure."),
    int("group.share.max.session.timeout.ms", Some("60000"), Min(1), Fixed)
        .used("Maximum session timeout that a share group may configure."),
    int("group.share.max.share.sessions", Some("2000"), Min(1), Fixed).used("Maximum number of share sessions."),
    int("group.share.max.size", Some("200"), Range(1, 1000), Fixed).used("Maximum number of members of a share group."),
    int("group.share.min.assignment.interval.ms", Some("0"), Min(0), Fixed)
        .used("Minimum assignment interval that a share group may configure."),
    int("group.share.min.delivery.count.limit", Some("2"), Range(2, 5), Fixed)
        .used("Minimum delivery count limit that a share group may configure."),
    int("group.share.min.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .used("Minimum heartbeat interval that a share group may configure."),
    int("group.share.min.partition.max.record.locks", Some("100"), Range(100, 2000), Fixed)
        .used("Minimum number of record locks per partition that a share group may configure."),
    int("group.share.min.record.lock.duration.ms", Some("15000"), Range(1000, 30000), Fixed)
        .used("Minimum record lock duration that a share group may configure."),
    int("group.share.min.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .used("Minimum session timeout that a share group may configure."),
    int("group.share.partition.max.record.locks", Some("2000"), Range(100, 10000), Fixed)
        .used("Maximum record locks per partition."),
    int("group.share.record.lock.duration.ms", Some("30000"), Range(1000, 3_600_000), Fixed)
        .used("Record lock duration in share groups."),
    int("group.share.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .used("Time without a heartbeat after which a member of a share group is removed."),
    int("share.coordinator.append.linger.ms", Some("-1"), Min(-1), Fixed)
        .unused(SHARE_APPENDS, "Linger time of the share coordinator's writes; -1 is adaptive."),
    int("share.coordinator.cached.buffer.max.bytes", Some("1048588"), Min(524_288), Cluster)
        .unused(BUFFERS, "Largest buffer that the share coordinator keeps for its next write."),
    int("share.coordinator.load.buffer.size", Some("5242880"), Min(1), Fixed)
        .unused(BUFFERS, "Read buffer size for loading __share_group_state."),
    int("share.coordinator.snapshot.update.records.per.snapshot", Some("500"), Range(0, 500), Fixed)
        .used("Update records of a share partition between two snapshots."),
    int("share.coordinator.state.topic.compression.codec", Some("0"), Any, Fixed)
        .unused(SHARE_APPENDS, "Compression codec id for __share_group_state."),
    short("share.coordinator.state.topic.min.isr", Some("2"), Min(1), Fixed)
        .used("Minimum ISR of __share_group_state."),
    int("share.coordinator.state.topic.num.partitions", Some("50"), Min(1), Fixed)
        .used("Partitions of __share_group_state."),
    int("share.coordinator.state.topic.prune.interval.ms", Some("300000"), Min(1), Fixed)
        .used("Interval at which redundant records are deleted from __share_group_state."),
    short("share.coordinator.state.topic.replication.factor", Some("3"), Min(1), Fixed)
        .used("Replication factor of __share_group_state. If unset, at most that of __consumer_offsets."),
    int("share.coordinator.state.topic.segment.bytes", Some("104857600"), Min(1), Fixed)
        .used("Segment size of __share_group_state."),
    int("share.coordinator.threads", Some("1"), Min(1), Fixed).unused(THREADS, "Number of share coordinator threads."),
    int("share.coordinator.write.timeout.ms", Some("5000"), Min(1), Fixed)
        .used("How long a write to __share_group_state waits for its commit."),
    int("share.fetch.purgatory.purge.interval.requests", Some("1000"), Any, Fixed)
        .unused(PURGATORY, "Purge interval of the ShareFetch purgatory, in requests."),
];
