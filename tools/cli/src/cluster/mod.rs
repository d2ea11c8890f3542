//! The cluster as a whole: `ringlog cluster status`, and Kafka's tools for its nodes, quorum, features, leaders and replicas.
//!
//! Deliberately elsewhere: `ringlog cluster start` starts processes, and is `node`'s.

pub mod election;
pub mod features;
mod file;
pub mod metadata_quorum;
pub mod nodes;
pub mod reassign;
pub mod status;
pub mod survey;

use crate::client::Error;
use client::text::{joined, plural};
use std::collections::BTreeMap;
use std::fmt;

/// A partition by its topic and number. It is shown as `orders-0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TopicPartition {
    topic: String,
    index: i32,
}

impl TopicPartition {
    fn new(topic: &str, index: i32) -> Self {
        TopicPartition { topic: topic.to_owned(), index }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// Values under their keys, as requests have partitions under their topics.
fn grouped<K: Ord, V>(pairs: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, Vec<V>> {
    let mut groups: BTreeMap<K, Vec<V>> = BTreeMap::new();
    for (key, value) in pairs {
        groups.entry(key).or_default().push(value);
    }
    groups
}

/// The cluster's own words for a refusal, which Kafka's tools print as they are.
fn words(error: &Error) -> String {
    match error {
        Error::Refused { code, message, .. } => message.as_deref().unwrap_or(code.message()).to_owned(),
        other => other.to_string(),
    }
}
