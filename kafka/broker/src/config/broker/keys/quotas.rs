//! Keys about quotas.

use super::{BrokerKey, class, int, long};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{NO_POLICY, STEADY};
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    int("alter.log.dirs.replication.quota.window.num", Some("11"), Min(1), Fixed)
        .unused(STEADY, "Number of samples for the log directory move quota."),
    int("alter.log.dirs.replication.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .unused(STEADY, "Sample window of the log directory move quota."),
    class("client.quota.callback.class", None, Any, Fixed).refused(NO_POLICY, "Client quota callback class."),
    int("controller.quota.window.num", Some("11"), Min(1), Fixed)
        .used("Number of samples for controller mutation quotas."),
    int("controller.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .used("Sample window of controller mutation quotas."),
    long("follower.replication.throttled.rate", Some("9223372036854775807"), Min(0), Cluster)
        .used("Bytes per second that throttled replicas may fetch."),
    long("leader.replication.throttled.rate", Some("9223372036854775807"), Min(0), Cluster)
        .used("Bytes per second that leaders may send to throttled replicas."),
    int("quota.window.num", Some("11"), Min(1), Fixed).used("Number of samples for client quotas."),
    int("quota.window.size.seconds", Some("1"), Min(1), Fixed).used("Sample window of client quotas."),
    int("replication.quota.window.num", Some("11"), Min(1), Fixed)
        .unused(STEADY, "Number of samples for replication quotas."),
    int("replication.quota.window.size.seconds", Some("1"), Min(1), Fixed)
        .unused(STEADY, "Sample window of replication quotas."),
];
