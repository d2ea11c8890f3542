//! Keys of the balancer and of maintenance mode. Kafka has none of them.

use super::{BrokerKey, boolean, int, list, long, string};
use crate::config::broker::Scope::Cluster;
use crate::config::value::Rule::{Any, Min, Range};
use balancer::job::{DECOMMISSIONED, JOB, LAST_JOB, MAINTENANCE, MANUAL_MOVES};

pub(super) const KEYS: &[BrokerKey] = &[
    long("balancer.dead.broker.timeout.ms", Some("900000"), Min(1), Cluster)
        .used("Ringlog only: with balancer.enable, how long a broker may be down before its replicas are replaced."),
    int("balancer.disk.high.percent", Some("90"), Range(1, 100), Cluster)
        .used("Ringlog only: disk use above which a rebalance moves replicas off a broker. No planned move fills a disk beyond it."),
    int("balancer.disk.low.percent", Some("80"), Range(1, 100), Cluster)
        .used("Ringlog only: disk use up to which a rebalance fills a broker, and down to which it drains a full one."),
    boolean("balancer.enable", Some("false"), Any, Cluster)
        .used("Ringlog only: whether the controller rebalances replicas automatically, and replaces those of dead brokers."),
    long("balancer.interval.ms", Some("60000"), Min(100), Cluster)
        .used("Ringlog only: how often the balancer measures the disks and plans again."),
    string(JOB, None, Any, Cluster)
        .used("Ringlog only: the running rebalance, decommission or replication factor change. Set by those commands."),
    string(LAST_JOB, None, Any, Cluster).used("Ringlog only: the last rebalance, decommission or replication factor change that ended. Set by the controller."),
    list(MANUAL_MOVES, None, Any, Cluster)
        .used("Ringlog only: the reassignments that were started by hand during a job, which cancelling the job does not revert. Set by the controller."),
    int("balancer.max.moves.per.broker", Some("4"), Range(1, 100), Cluster)
        .used("Ringlog only: how many replicas a job copies to one broker at a time."),
    long("balancer.throttled.rate", Some("10000000"), Min(1), Cluster)
        .used("Ringlog only: bytes per second that each node may send, and fetch, for the moves that balancer.enable starts."),
    list(DECOMMISSIONED, None, Any, Cluster)
        .used("Ringlog only: decommissioned nodes, which hold no replicas and are not voters until `ringlog cluster recommission`."),
    list(MAINTENANCE, None, Any, Cluster)
        .used("Ringlog only: brokers in maintenance, which lead only where no other replica can. Set by `ringlog cluster maintenance`."),
];
