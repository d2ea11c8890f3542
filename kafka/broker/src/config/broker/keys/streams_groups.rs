//! Keys about streams groups (KIP-1071).

use super::{BrokerKey, int};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::STREAMS;
use crate::config::value::Rule::Min;

pub(super) const KEYS: &[BrokerKey] = &[
    int("group.streams.assignment.interval.ms", Some("1000"), Min(0), Cluster)
        .unused(STREAMS, "Minimum time between assignments of a streams group."),
    int("group.streams.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .unused(STREAMS, "Heartbeat interval of streams group members."),
    int("group.streams.initial.rebalance.delay.ms", Some("3000"), Min(0), Fixed)
        .unused(STREAMS, "How long a new streams group waits for more members before its first assignment."),
    int("group.streams.max.assignment.interval.ms", Some("15000"), Min(0), Fixed)
        .unused(STREAMS, "Maximum assignment interval that a streams group may configure."),
    int("group.streams.max.heartbeat.interval.ms", Some("15000"), Min(1), Fixed)
        .unused(STREAMS, "Maximum heartbeat interval that a streams group may configure."),
    int("group.streams.max.session.timeout.ms", Some("60000"), Min(1), Fixed)
        .unused(STREAMS, "Maximum session timeout that a streams group may configure."),
    int("group.streams.max.size", Some("2147483647"), Min(1), Fixed)
        .unused(STREAMS, "Maximum number of members of a streams group."),
    int("group.streams.max.standby.replicas", Some("2"), Min(0), Fixed)
        .unused(STREAMS, "Maximum number of standby replicas that a streams group may configure."),
    int("group.streams.min.assignment.interval.ms", Some("0"), Min(0), Fixed)
        .unused(STREAMS, "Minimum assignment interval that a streams group may configure."),
    int("group.streams.min.heartbeat.interval.ms", Some("5000"), Min(1), Fixed)
        .unused(STREAMS, "Minimum heartbeat interval that a streams group may configure."),
    int("group.streams.min.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .unused(STREAMS, "Minimum session timeout that a streams group may configure."),
    int("group.streams.num.standby.replicas", Some("0"), Min(0), Fixed)
        .unused(STREAMS, "Standby replicas of each task of a streams group."),
    int("group.streams.session.timeout.ms", Some("45000"), Min(1), Fixed)
        .unused(STREAMS, "Time without a heartbeat after which a member of a streams group is removed."),
];
