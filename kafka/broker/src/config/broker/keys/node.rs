//! Keys about the node itself and the topics that are made on it: identity, policies, defaults.

use super::{BrokerKey, boolean, class, int, list, long, string};
use crate::config::broker::Scope::{Cluster, Fixed};
use crate::config::broker::why::{NO_POLICY, THREADS, UNSTABLE};
use crate::config::value::Rule::{Any, AnyOf, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    class("alter.config.policy.class.name", None, Any, Fixed)
        .refused(NO_POLICY, "Policy class that validates config changes."),
    boolean("auto.create.topics.enable", Some("true"), Any, Fixed)
        .used("Whether a Metadata request auto-creates an unknown topic."),
    int("broker.id", Some("-1"), Any, Fixed).used("The older name of node.id."),
    string("broker.rack", None, Any, Fixed).used("Rack of this broker; clients use it to prefer nearby replicas."),
    list("config.providers", Some(""), Any, Cluster).used("Config providers that resolve variables in this file."),
    class("create.topic.policy.class.name", None, Any, Fixed)
        .refused(NO_POLICY, "Policy class that validates topic creation."),
    int("default.replication.factor", Some("1"), Any, Fixed).used("Default replication factor of new topics."),
    boolean("delete.topic.enable", Some("true"), Any, Fixed).used("Whether topics can be deleted."),
    int("node.id", None, Min(0), Fixed).used("The id of this node, unique in the cluster."),
    int("num.partitions", Some("1"), Min(1), Fixed).used("Default number of partitions of new topics."),
    int("num.recovery.threads.per.data.dir", Some("2"), Min(1), Cluster)
        .unused(THREADS, "Threads per log directory for recovery at startup and flushing at shutdown."),
    int("num.replica.alter.log.dirs.threads", None, Any, Fixed)
        .unused(THREADS, "Threads that copy replicas from one log directory to another."),
    int("num.replica.fetchers", Some("1"), Min(1), Cluster).used(
        "Connections or streams on which a shard fetches from each leader. Up to 24; over QUIC 16 unless set. \
               After a change a partition keeps its fetcher until its leader changes. \
               Between regions it is the number of fetchers for busy partitions, over QUIC 4 unless set.",
    ),
    list("process.roles", None, AnyOf(&["broker", "controller"]), Fixed)
        .used("Roles of the node, broker or controller; both unless set."),
    long("replica.alter.log.dirs.io.max.bytes.per.second", Some("9223372036854775807"), Min(0), Cluster)
        .used("Throttle for moving replicas between this broker's log directories, in bytes per second."),
    boolean("unstable.api.versions.enable", Some("false"), Any, Fixed)
        .unused(UNSTABLE, "Whether unstable API versions are enabled."),
    boolean("unstable.feature.versions.enable", Some("false"), Any, Fixed)
        .unused(UNSTABLE, "Whether unstable feature versions are enabled."),
];
