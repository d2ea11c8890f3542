//! Keys of the balancer and of maintenance mode. Kafka has none of them.

use super::{BrokerKey, boolean, int, list, long, string};
use crate::config::broker::Scope::Cluster;
use crate::config::value::Rule::{Any, Min, Range};
use balancer::job::{DECOMMISSIONED, JOB, LAST_JOB, MAINTENANCE};

pub(super) const KEYS: &[BrokerKey] = &[
    long("balancer.dead.broker.timeout.ms", Some("900000"), Min(1), Cluster)
        .used("Ours: with balancer.enable, how long a broker may be down before its replicas are replaced."),
    int("balancer.disk.high.percent", Some("90"), Range(1, 100), Cluster)
        .used("Ours: disk use above which a rebalance relieves a broker. No planned move fills a disk beyond it."),
    int("balancer.disk.low.percent", Some("80"), Range(1, 100), Cluster)
        .used("Ours: disk use up to which a rebalance fills a broker, and down to which it relieves a full one."),
    boolean("balancer.enable", Some("false"), Any, Cluster)
        .used("Ours: whether the controller rebalances replicas by itself, and replaces those of dead brokers."),
    long("balancer.interval.ms", Some("60000"), Min(100), Cluster)
        .used("Ours: how often the balancer measures the disks and plans again."),
    string(JOB, None, Any, Cluster)
        .used("Ours: the running rebalance, decommission or replication factor change. Set by those commands."),
    string(LAST_JOB, None, Any, Cluster).used("Ours: the last such job that ended. Set by the controller."),
    int("balancer.max.moves.per.broker", Some("4"), Range(1, 100), Cluster)
        .used("Ours: how many replicas a job copies to one broker at a time."),
    long("balancer.throttled.rate", Some("10000000"), Min(1), Cluster)
        .used("Ours: bytes per second that each node may send, and fetch, for the moves that balancer.enable starts."),
    list(DECOMMISSIONED, None, Any, Cluster)
        .used("Ours: nodes that get no replicas and no vote, until `ringlog cluster recommission`."),
    list(MAINTENANCE, None, Any, Cluster)
        .used("Ours: brokers that lead only where no other replica can. Set by `ringlog cluster maintenance`."),
];
