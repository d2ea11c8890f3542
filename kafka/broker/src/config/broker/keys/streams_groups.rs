//! Keys about streams groups (KIP-1071).

use super::{BrokerKey, class, int, list, long};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{TOPOLOGY_PLUGIN, WARMUP};
use crate::config::value::Rule::{Any, AnyOf, Min};

const ASSIGNORS: &[&str] = &["sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"];

pub(super) const KEYS: &[BrokerKey] = &[
    long("group.streams.acceptable.recovery.lag", Some("10000"), Min(0), Fixed).used(
        "Changelog lag, in offsets, up to which a member of a streams group counts as caught up. Sent to the members.",
    ),
    int("group.streams.assignment.interval.ms", Some("1000"), Min(0), Cluster)
        .used("Minimum time between assignments of a streams group."),
    list("group.streams.assignors", Some("sticky"), AnyOf(ASSIGNORS), Fixed)
        .unused("`sticky` is the only assignor", "Task assignors that streams groups may use."),
    int("group.streams.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .used("Heartbeat interval of streams group members."),
    int("group.streams.initial.rebalance.delay.ms", Some("3000"), Min(0), Fixed)
        .used("How long a new streams group waits for more members before its first assignment."),
    int("group.streams.max.assignment.interval.ms", Some("15000"), Min(0), Fixed)
        .used("Maximum assignment interval that a streams group may configure."),
    int("group.streams.max.heartbeat.interval.ms", Some("15000"), Min(1), Fixed)
        .used("Maximum heartbeat interval that a streams group may configure."),
    int("group.streams.max.session.timeout.ms", Some("60000"), Min(1), Fixed)
        .used("Maximum session timeout that a streams group may configure."),
    int("group.streams.max.size", Some("2147483647"), Min(1), Fixed)
        .used("Maximum number of members of a streams group."),
    int("group.streams.max.standby.replicas", Some("2"), Min(0), Fixed)
        .used("Maximum number of standby replicas that a streams group may configure."),
    int("group.streams.max.warmup.replicas", Some("20"), Min(0), Fixed)
        .used("Maximum number of warm-up tasks that a streams group may configure."),
    int("group.streams.min.assignment.interval.ms", Some("0"), Min(0), Fixed)
        .used("Minimum assignment interval that a streams group may configure."),
    int("group.streams.min.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .used("Minimum heartbeat interval that a streams group may configure."),
    int("group.streams.min.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .used("Minimum session timeout that a streams group may configure."),
    int("group.streams.min.task.offset.interval.ms", Some("15000"), Min(1), Fixed)
        .used("Minimum task offset interval that a streams group may configure."),
    int("group.streams.num.standby.replicas", Some("0"), Min(0), Fixed)
        .used("Standby replicas of each task of a streams group."),
    int("group.streams.num.warmup.replicas", Some("2"), Min(0), Fixed)
        .unused(WARMUP, "Maximum number of warm-up tasks of a streams group."),
    list("group.streams.rack.aware.assignment.tags", Some(""), Any, Fixed)
        .used("Client tags that every member of a streams group should have. A member without them gets a status."),
    int("group.streams.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .used("Time without a heartbeat after which a member of a streams group is removed."),
    int("group.streams.task.offset.interval.ms", Some("60000"), Min(1), Fixed)
        .used("How often members of a streams group report the changelog offsets of their tasks."),
    class("group.streams.topology.description.plugin.class", None, Any, Fixed)
        .unused(TOPOLOGY_PLUGIN, "Java class that stores the topology descriptions of streams groups."),
];
