//! A current or proposed replica assignment, in Kafka's JSON format.
//!
//! ```json
//! {"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1,2],"log_dirs":["any","/data/b"]}]}
//! ```

use crate::cluster::{TopicPartition, file, joined};
use protocol::btree::CollectBTree;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The log directory that leaves the choice to the broker.
const ANY: &str = "any";

/// The replicas of each partition, with the preferred leader first.
pub(super) type Assignment = BTreeMap<TopicPartition, Vec<i32>>;
/// The log directory of each replica.
pub(super) type DirsByReplica = BTreeMap<Replica, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub replicas: Assignment,
    /// Replicas whose log directory is `any` have no entry.
    pub dirs: DirsByReplica,
}

/// A partition on one broker. It is shown as `orders-0-2`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replica {
    pub broker: i32,
    pub partition: TopicPartition,
}

impl Plan {
    pub(super) fn parse(document: &Value) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let rows = file::rows(document, "partitions", |row| Ok((file::partition(row)?, placements(row)?)))?;
        for (partition, placements) in rows {
            plan.replicas.insert(partition.clone(), placements.iter().map(|(broker, _)| *broker).collect());
            let named = placements.into_iter().filter(|(_, log_dir)| log_dir != ANY);
            plan.dirs
                .extend(named.map(|(broker, log_dir)| (Replica { broker, partition: partition.clone() }, log_dir)));
        }
        Ok(plan)
    }

    pub(super) fn topics(&self) -> Vec<&str> {
        let mut topics: Vec<&str> = self.replicas.keys().map(|partition| partition.topic.as_str()).collect();
        topics.dedup();
        topics
    }

    pub(super) fn brokers(&self) -> BTreeSet<i32> {
        self.replicas.values().flatten().copied().collect_set()
    }
}

/// Parses the replicas of a row, each as its broker and log directory.
fn placements(row: &Value) -> Result<Vec<(i32, String)>, String> {
    let brokers = file::field(row, "replicas", "ids of brokers, at least one and none twice", |list| {
        let ids: Vec<i32> = list.as_array()?.iter().map(file::number).collect::<Option<_>>()?;
        (!ids.is_empty() && ids.iter().copied().collect_set().len() == ids.len()).then_some(ids)
    })?;
    let dirs = match row.get("log_dirs") {
        None => vec![ANY; brokers.len()],
        Some(_) => file::field(row, "log_dirs", "a path or \"any\" for each replica", |list| {
            list.as_array().filter(|list| list.len() == brokers.len())?.iter().map(Value::as_str).collect()
        })?,
    };
    Ok(brokers.into_iter().zip(dirs.into_iter().map(str::to_owned)).collect())
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.replicas.iter().map(|(partition, brokers)| {
            let log_dir =
                |&broker| self.dirs.get(&Replica { broker, partition: partition.clone() }).map_or(ANY, String::as_str);
            let dirs: Value = brokers.iter().map(log_dir).collect();
            let (topic, index, brokers) = (json!(partition.topic), partition.partition, json!(brokers));
            format!(r#"{{"topic":{topic},"partition":{index},"replicas":{brokers},"log_dirs":{dirs}}}"#)
        });
        write!(f, r#"{{"version":1,"partitions":[{}]}}"#, joined(rows, ","))
    }
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition, self.broker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_printed_as_it_was_read() {
        let text =
            r#"{"version":1,"partitions":[{"topic":"a","partition":0,"replicas":[2,1],"log_dirs":["any","/\"b"]}]}"#;
        let plan = Plan::parse(&text.parse().unwrap()).unwrap();
        assert_eq!((plan.to_string().as_str(), plan.dirs.len()), (text, 1));
    }

    #[test]
    fn errors_include_their_json_path() {
        let good = json!({"topic": "a", "partition": 0, "replicas": [1]});
        for (field, value, expect) in [
            ("topic", json!(1), "partitions[1].topic: expected a topic's name, got 1"),
            ("partition", json!(-1), "partitions[1].partition:"),
            ("replicas", json!([]), "partitions[1].replicas:"),
            ("replicas", json!([1, 1]), "partitions[1].replicas:"),
            ("log_dirs", json!(["any", "any"]), "partitions[1].log_dirs:"),
            ("replicas", json!([2]), "partitions[1]: a-0 is named twice"),
        ] {
            let mut row = good.clone();
            row[field] = value;
            let got = Plan::parse(&json!({"partitions": [good, row]})).unwrap_err();
            assert!(got.starts_with(expect), "{got}");
        }
        assert_eq!(Plan::parse(&json!({"version": 2})).unwrap_err(), "version 2: only 1 is supported");
    }
}
