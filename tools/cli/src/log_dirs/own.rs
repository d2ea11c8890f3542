//! `ringlog log-dirs`: the replicas and sizes in each broker's log directories.

use crate::client::{Client, Cluster, Program, Topics};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{ClusterArgs, Output, print_json};
use crate::progress;
use crate::table::{Table, or_dash};
use clap::Args;
use client::admin::log_dirs::{self, LogDir};
use client::admin::strays;
use client::text::{escaped, joined};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;

const COLUMNS: &str = "FOLDER is the log directory. FREE and TOTAL are the bytes of its file system.";

/// `ringlog log-dirs`.
#[derive(Clone, Debug, Args)]
#[command(after_help = format!("{COLUMNS}\n\n{}", crate::exit::EXIT_CODES))]
pub struct LogDirsArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Only these topics.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only these brokers.
    #[arg(long = "broker", value_name = "ID")]
    brokers: Vec<i32>,
    /// Print the size of each partition.
    #[arg(long)]
    partitions: bool,
    /// Print the size of each topic, summed over its replicas, largest first.
    #[arg(long, conflicts_with = "partitions")]
    by_topic: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

/// What the replicas of one topic occupy.
#[derive(Debug, Default)]
struct TopicUsage {
    partitions: BTreeSet<i32>,
    /// Excludes future replicas, although `size_bytes` includes them.
    replica_count: usize,
    size_bytes: i64,
}

/// Runs the command.
pub fn run(args: &LogDirsArgs, io: &mut Io<'_>) -> Outcome {
    let mut client = args.cluster.connect(io)?;
    let cluster = client.metadata(Topics::None)?;
    let all = cluster.brokers.iter().map(|broker| broker.id);
    if let Some(id) = log_dirs::missing(&cluster, &args.brokers).first() {
        return Err(Failure::not_found(format!("there is no broker {id}; there are {}", joined(all, ", "))));
    }
    let brokers: Vec<i32> = all.filter(|id| args.brokers.is_empty() || args.brokers.contains(id)).collect();
    let dirs = log_dirs::read(&mut client, &brokers, &args.topics)?;
    // A script that reads the columns gets bytes.
    let units = std::io::stdout().is_terminal();
    match args.output {
        Output::Json => {
            let documents: Vec<Value> = dirs.iter().map(document).collect();
            let mut all = json!({ "schema": "ringlog.log-dirs/v1", "log_dirs": documents });
            if args.by_topic {
                all["topics"] = topic_usage(&dirs).iter().map(|(topic, usage)| topic_document(topic, usage)).collect();
            }
            print_json(io, &all)?;
        }
        Output::Table if args.by_topic => by_topic(&dirs, units).print(io.out)?,
        Output::Table if args.partitions => by_partition(&dirs).print(io.out)?,
        Output::Table => by_log_dir(&dirs, units).print(io.out)?,
    }
    if args.topics.is_empty() {
        mention_strays(&mut client, &cluster, &brokers, io);
    }
    let is_listed = |topic: &&String| dirs.iter().flat_map(|dir| &dir.replicas).any(|it| it.topic == **topic);
    for topic in args.topics.iter().filter(|topic| !is_listed(topic)) {
        io.notice(format!(
            "no replica of topic `{}` was found; `ringlog topics list` shows the topics",
            escaped(topic)
        ));
    }
    let broken = dirs.iter().filter_map(|dir| {
        let message = |code| format!("broker {}: {} is offline ({code})", dir.broker, dir.path);
        dir.error.map(|code| Failure::failed(message(code)))
    });
    crate::failure::all(broken.collect())
}

/// Prints a notice for stray directories, which use disk space that belongs to no replica.
fn mention_strays(client: &mut Client, cluster: &Cluster, brokers: &[i32], io: &mut Io<'_>) {
    for broker in cluster.brokers.iter().filter(|broker| brokers.contains(&broker.id)) {
        if !client.hello(&broker.address).is_ok_and(|hello| hello.program == Program::Ringlog) {
            continue;
        }
        let timeout = client.settings().request_timeout;
        let bytes: u64 = strays::list(client, broker.id, timeout).unwrap_or_default().iter().map(|it| it.bytes).sum();
        if bytes > 0 {
            let (id, bytes) = (broker.id, progress::bytes(bytes));
            io.notice(format!("broker {id} also has {bytes} in stray directories: see `ringlog strays list`"));
        }
    }
}

/// Formats a size: human-readable with `units`, and otherwise in bytes.
fn size(bytes: i64, units: bool) -> String {
    match u64::try_from(bytes) {
        Ok(bytes) if units => progress::bytes(bytes),
        _ => bytes.to_string(),
    }
}

fn by_log_dir(dirs: &[LogDir], units: bool) -> Table {
    let mut table = Table::new(&["BROKER", "FOLDER", "PARTITIONS", "BYTES", "FREE", "TOTAL"]);
    for dir in dirs {
        let bytes: i64 = dir.replicas.iter().map(|replica| replica.size_bytes).sum();
        let shown = |bytes: i64| size(bytes, units);

        table.row(vec![
            dir.broker.to_string(),
            dir.path.clone(),
            dir.replicas.len().to_string(),
            shown(bytes),
            or_dash(dir.usable_bytes.map(shown)),
            or_dash(dir.total_bytes.map(shown)),
        ]);
    }
    table
}

fn by_partition(dirs: &[LogDir]) -> Table {
    let mut table = Table::new(&["BROKER", "FOLDER", "TOPIC", "PARTITION", "BYTES", "LAG", "MOVING"]);
    for dir in dirs {
        for replica in &dir.replicas {
            table.row(vec![
                dir.broker.to_string(),
                dir.path.clone(),
                replica.topic.clone(),
                replica.partition.to_string(),
                replica.size_bytes.to_string(),
                replica.offset_lag.to_string(),
                if replica.is_future { "yes" } else { "no" }.to_owned(),
            ]);
        }
    }
    table
}

/// The largest topic first, and topics of equal size by name.
fn topic_usage(dirs: &[LogDir]) -> Vec<(&str, TopicUsage)> {
    let mut topics: BTreeMap<&str, TopicUsage> = BTreeMap::new();
    for replica in dirs.iter().flat_map(|dir| &dir.replicas) {
        let usage = topics.entry(replica.topic.as_str()).or_default();
        usage.partitions.insert(replica.partition);
        usage.replica_count += usize::from(!replica.is_future);
        usage.size_bytes += replica.size_bytes;
    }

    let mut topics = Vec::from_iter(topics);
    client::sort::by_key(&mut topics, |(_, usage)| Reverse(usage.size_bytes));
    topics
}

fn by_topic(dirs: &[LogDir], units: bool) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "REPLICAS", "BYTES"]);
    for (topic, usage) in topic_usage(dirs) {
        table.row(vec![
            topic.to_owned(),
            usage.partitions.len().to_string(),
            usage.replica_count.to_string(),
            size(usage.size_bytes, units),
        ]);
    }
    table
}

fn topic_document(topic: &str, usage: &TopicUsage) -> Value {
    json!({
        "topic": topic, "partitions": usage.partitions.len(), "replicas": usage.replica_count, "bytes": usage.size_bytes,
    })
}

fn document(dir: &LogDir) -> Value {
    let replicas = dir.replicas.iter().map(|replica| {
        json!({
            "topic": replica.topic, "partition": replica.partition, "bytes": replica.size_bytes,
            "offset_lag": replica.offset_lag, "future": replica.is_future,
        })
    });
    json!({
        "broker": dir.broker, "path": dir.path, "error": dir.error.map(|code| code.name()),
        "total_bytes": dir.total_bytes, "usable_bytes": dir.usable_bytes, "replicas": replicas.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(broker: i32, replicas: &[(&str, i32, i64, bool)]) -> LogDir {
        let replicas = replicas.iter().map(|&(topic, partition, size_bytes, is_future)| log_dirs::Replica {
            topic: topic.to_owned(),
            partition,
            size_bytes,
            offset_lag: 0,
            is_future,
        });
        let (path, replicas) = ("/data".to_owned(), replicas.collect());
        LogDir { broker, path, error: None, total_bytes: None, usable_bytes: None, replicas }
    }

    #[test]
    fn topics_are_summed_over_brokers_and_the_largest_comes_first() {
        let dirs = [
            dir(1, &[("a", 0, 50, false), ("b", 0, 30, false), ("b", 1, 10, false), ("c", 0, 50, false)]),
            dir(2, &[("b", 0, 30, false), ("b", 0, 5, true)]),
        ];
        let mut text = Vec::new();
        by_topic(&dirs, false).print(&mut text).unwrap();

        let text = String::from_utf8(text).unwrap();
        let rows: Vec<String> = text.lines().map(|line| joined(line.split_whitespace(), " ")).collect();
        assert_eq!(rows, ["TOPIC PARTITIONS REPLICAS BYTES", "b 2 3 75", "a 1 1 50", "c 1 1 50"]);
    }
}
