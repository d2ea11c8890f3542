//! The routes that are based on DescribeLogDirs: disk usage, topic sizes with their tiers, and the progress of
//! reassignments.
//!
//! A topic's size counts the largest replica of each partition, and its message count is the offset range.

use super::Caller;
use client::admin::log_dirs::{self, LogDir};
use client::admin::tiers::{self, Scope};
use client::admin::{json, reassignments};
use client::failure::Failure;
use client::{Client, Cluster, Error, Settings, Topics};
use security::acl::Operation;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::time::Duration;

/// A broker that takes longer is reported as unavailable, so that it cannot hide the others.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
const THREADS_MAX: usize = 8;

/// Each broker's log directories, or why they are unknown.
struct Survey(Vec<(i32, Result<Vec<LogDir>, Error>)>);

/// By topic and partition: the broker and bytes of each replica that was reported.
struct Sizes<'a>(HashMap<(&'a str, i32), Vec<(i32, i64)>>);

pub(super) fn disks(caller: &Caller) -> Result<Value, Failure> {
    caller.require_permission(Operation::Describe)?;
    let client = &mut caller.connect()?;
    let survey = Survey::of(caller, &client.metadata(Topics::None)?);

    let dirs = survey.dirs().map(|dir| {
        json!({
            "broker": dir.broker, "path": dir.path, "online": dir.error.is_none(), "total": dir.total_bytes, "free": dir.usable_bytes,
            "replicas": dir.replicas.len(), "bytes": dir.replicas.iter().map(|it| it.size_bytes).fold(0, i64::saturating_add),
        })
    });
    let failed = survey.0.iter().filter_map(|(id, result)| Some((*id, result.as_ref().err()?.to_string())));
    let fenced = client.nodes()?.fenced.into_iter().map(|id| (id, "it is fenced".to_owned()));
    let unavailable = failed.chain(fenced).map(|(broker, why)| json!({ "broker": broker, "why": why }));
    Ok(json!({ "dirs": Value::from_iter(dirs), "unavailable": Value::from_iter(unavailable) }))
}

/// Partition sizes of one topic, or of all that the user may describe. They are null without DESCRIBE on the cluster. A
/// single topic also has `tiers`, by partition, if it is tiered.
pub(super) fn sizes(caller: &Caller, topic: &str) -> Result<Value, Failure> {
    let named = [topic];
    let cluster = caller.connect()?.metadata(if topic.is_empty() { Topics::All } else { Topics::Named(&named) })?;
    // Checked first, or every refresh would add a denial to each broker's audit log.
    let is_allowed = caller.require_permission(Operation::Describe).is_ok();
    let survey = if is_allowed { Survey::of(caller, &cluster) } else { Survey(Vec::new()) };
    let sizes = survey.sizes();
    let tiered = if is_allowed && !topic.is_empty() { read_tiers(caller, &cluster, topic) } else { HashMap::new() };

    let topics = cluster.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| sizes.largest(&topic.name, it.index));
        let replicas = topic.partitions.iter().flat_map(|it| sizes.replicas(&topic.name, it.index));
        let is_complete =
            topic.partitions.iter().all(|it| sizes.replicas(&topic.name, it.index).len() >= it.replicas.len());
        let disk_bytes = replicas.map(|(_, bytes)| *bytes).reduce(i64::saturating_add).filter(|_| is_complete);
        let mut row =
            json!({ "name": topic.name, "partitions": Value::from_iter(partitions), "disk_bytes": disk_bytes });
        if !tiered.is_empty() {
            row["tiers"] = Value::from_iter(topic.partitions.iter().map(|it| tiered.get(&it.index).cloned()));
        }
        row
    });
    Ok(json!({ "topics": Value::from_iter(topics) }))
}

/// The tiers of each partition whose leader reports them.
fn read_tiers(caller: &Caller, cluster: &Cluster, topic: &str) -> HashMap<i32, Value> {
    let reports = query_brokers(caller, cluster, |client, id| tiers::report(client, id, Scope::Topic(topic), TIMEOUT));
    let partitions = reports.into_iter().filter_map(|(_, report)| report.ok()).flat_map(|report| report.partitions);
    partitions.map(|it| (it.partition, json::partition_tiers(&it))).collect()
}

pub(super) fn reassignments(caller: &Caller) -> Result<Value, Failure> {
    let client = &mut caller.connect()?;
    let moves = reassignments::listed_in(client.any(&reassignments::request(client))?.read())?;
    if moves.is_empty() {
        return Ok(json!({ "reassignments": [] }));
    }

    let survey = Survey::of(caller, &client.metadata(Topics::None)?);
    let sizes = survey.sizes();
    let rows = moves.iter().map(|(at, it)| {
        let (topic, index, adding) = (&at.topic, at.partition, &it.adding);
        let copies = sizes.replicas(topic, index).iter().filter(|(broker, _)| adding.contains(broker));
        // Without a source replica's size, a partial copy would be mistaken for the total.
        let has_source = sizes.replicas(topic, index).iter().any(|(broker, _)| !adding.contains(broker));
        let size = sizes.largest(topic, index).filter(|_| has_source);
        json!({
            "topic": topic, "partition": index, "replicas": it.replicas, "adding": adding, "removing": it.removing,
            "copied_bytes": copies.map(|(_, bytes)| *bytes).fold(0, i64::saturating_add),
            "total_bytes": size.map(|bytes| bytes.saturating_mul(adding.len() as i64)),
        })
    });
    Ok(json!({ "reassignments": Value::from_iter(rows) }))
}

/// Queries each broker over a connection of its own, several at a time.
pub(super) fn query_brokers<T: Send>(
    caller: &Caller,
    cluster: &Cluster,
    query: impl Fn(&mut Client, i32) -> Result<T, Error> + Sync,
) -> Vec<(i32, Result<T, Error>)> {
    let read = |broker: &client::Broker| {
        let settings = Settings {
            bootstrap: vec![broker.address.clone()],
            connect_timeout: TIMEOUT,
            request_timeout: TIMEOUT,
            ..caller.settings.clone()
        };
        (broker.id, Client::connect(settings).and_then(|mut client| query(&mut client, broker.id)))
    };

    let batches = cluster.brokers.chunks(cluster.brokers.len().div_ceil(THREADS_MAX).max(1));
    std::thread::scope(|scope| {
        let threads = Vec::from_iter(batches.map(|batch| scope.spawn(move || Vec::from_iter(batch.iter().map(read)))));
        threads.into_iter().flat_map(|thread| thread.join().unwrap_or_default()).collect()
    })
}

impl Survey {
    fn of(caller: &Caller, cluster: &Cluster) -> Survey {
        Survey(query_brokers(caller, cluster, |client, id| log_dirs::read(client, &[id], &[])))
    }

    fn dirs(&self) -> impl Iterator<Item = &LogDir> {
        self.0.iter().flat_map(|(_, result)| result.iter().flatten())
    }

    fn sizes(&self) -> Sizes<'_> {
        let mut sizes = Sizes(HashMap::new());
        for dir in self.dirs() {
            for replica in dir.replicas.iter().filter(|it| !it.is_future) {
                sizes.0.entry((&replica.topic, replica.partition)).or_default().push((dir.broker, replica.size_bytes));
            }
        }
        sizes
    }
}

impl<'a> Sizes<'a> {
    fn replicas(&self, topic: &'a str, partition: i32) -> &[(i32, i64)] {
        self.0.get(&(topic, partition)).map_or(&[], Vec::as_slice)
    }

    fn largest(&self, topic: &'a str, partition: i32) -> Option<i64> {
        self.replicas(topic, partition).iter().map(|(_, bytes)| *bytes).max()
    }
}
