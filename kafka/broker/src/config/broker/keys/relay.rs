//! Keys of replication through the bucket. Kafka has none of them.

use super::{BrokerKey, int, list, long};
use crate::config::broker::Scope::Cluster;
use crate::config::relay::{BYTES_PER_S_MIN, SUBNETS, TIMEOUT_MS, WINDOW_MS};
use crate::config::value::Rule::{Any, Min, Range};

pub(super) const KEYS: &[BrokerKey] = &[
    list(SUBNETS, None, Any, Cluster).used("Ringlog only: RACK=SUBNET pairs for clients that name no zone."),
    long(BYTES_PER_S_MIN, Some("1048576"), Min(0), Cluster)
        .used("Ringlog only: a node that receives less for replication.path=bucket sends it directly."),
    int(TIMEOUT_MS, Some("1000"), Range(100, 3000), Cluster)
        .used("Ringlog only: time for an upload or download, after which records go directly."),
    int(WINDOW_MS, Some("250"), Range(10, 1000), Cluster)
        .used("Ringlog only: interval between a node's uploads for replication.path=bucket."),
];
