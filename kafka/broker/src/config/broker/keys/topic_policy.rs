//! Keys of the topic policy. Kafka has none of them, and loads Java classes instead.

use super::{BrokerKey, int, list, string};
use crate::config::broker::Scope::Cluster;
use crate::config::topic_policy::{CONFIGS, MAX_PARTITIONS, MIN_FACTOR, MIN_ISR, NAME_PATTERN};
use crate::config::value::Rule::{Any, Min};

pub(super) const KEYS: &[BrokerKey] = &[
    list(CONFIGS, None, Any, Cluster).used("Ringlog only: allowed ranges and values of topic settings."),
    int(MAX_PARTITIONS, None, Min(1), Cluster).used("Ringlog only: the most partitions of a topic."),
    int(MIN_ISR, None, Min(1), Cluster).used("Ringlog only: the lowest min.insync.replicas of a topic."),
    int(MIN_FACTOR, None, Min(1), Cluster).used("Ringlog only: the lowest replication factor of a topic."),
    string(NAME_PATTERN, None, Any, Cluster).used("Ringlog only: regular expression for the names of new topics."),
];
