//! Keys about groups of the consumer protocol (KIP-848).

use super::{BrokerKey, int, list, string};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::value::Rule::{AnyOf, Min, OneOfAnyCase};

/// By name, and by Kafka's classes.
const ASSIGNORS: &[&str] = &[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
];

pub(super) const KEYS: &[BrokerKey] = &[
    int("group.consumer.assignment.interval.ms", Some("1000"), Min(0), Cluster)
        .used("Minimum time between assignments of a consumer group, so that changes are batched."),
    list("group.consumer.assignors", Some("uniform,range"), AnyOf(ASSIGNORS), Fixed)
        .used("Assignors that consumer groups may use, the default first."),
    int("group.consumer.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .used("Heartbeat interval of consumer group members."),
    int("group.consumer.max.assignment.interval.ms", Some("15000"), Min(0), Fixed)
        .used("Maximum assignment interval that a group may configure."),
    int("group.consumer.max.heartbeat.interval.ms", Some("15000"), Min(1), Fixed)
        .used("Maximum heartbeat interval that a group may configure."),
    int("group.consumer.max.session.timeout.ms", Some("60000"), Min(1), Fixed)
        .used("Maximum session timeout that a group may configure."),
    int("group.consumer.max.size", Some("2147483647"), Min(1), Fixed).used("Maximum number of members of a consumer group."),
    string(
        "group.consumer.migration.policy",
        Some("bidirectional"),
        OneOfAnyCase(&["disabled", "downgrade", "upgrade", "bidirectional"]),
        Fixed,
    )
    .used("Allowed directions of online group migration between the classic and the consumer protocol."),
    int("group.consumer.min.assignment.interval.ms", Some("0"), Min(0), Fixed)
        .used("Minimum assignment interval that a group may configure."),
    int("group.consumer.min.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .used("Minimum heartbeat interval that a group may configure."),
    int("group.consumer.min.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .used("Minimum session timeout that a group may configure."),
    int("group.consumer.reconciliation.heartbeat.interval.ms", Some("500"), Min(1), Fixed).used(
        "Ringlog only: upper bound on the heartbeat interval of a member that waits for others to revoke its partitions, which shortens \
         rebalances. With 2147483647 it keeps the group's interval, as in Kafka.",
    ),
    int("group.consumer.regex.refresh.interval.ms", Some("600000"), Min(10000), Fixed)
        .used("Refresh interval of regular expression subscriptions when no topic has changed."),
    int("group.consumer.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .used("Session timeout of consumer group members."),
];
