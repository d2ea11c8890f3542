//! What the manual calls workloads, systems and metrics. Scripts read the titles of the terminal and JSON reports, so
//! those are separate.

use crate::load::Pace;
use crate::peers::Contender;
use crate::peers::contender::{GATEWAY, KAFKA_FSYNC, RINGLOG, RINGLOG_NONE, TRANSPORT};
use crate::report::number;
use crate::scenario::{ClusterWork, Fault, Produce, SWEEP_STEPS, Scenario, Segments, TransactionWork, Work};
use serde_json::Value;
use std::cmp::Ordering;

/// One line of a table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Metric {
    pub(super) key: &'static str,
    pub(super) label: &'static str,
    /// How a better value compares with a worse one, if the metric ranks systems.
    pub(super) better: Option<Ordering>,
}

impl Metric {
    /// The value in the label's unit: latencies are stored in microseconds and shown in milliseconds.
    pub(super) fn of(self, figures: &Value) -> Option<f64> {
        figures[self.key].as_f64().map(|value| if self.key.ends_with("_us") { value / 1000.0 } else { value })
    }
}

const fn higher(key: &'static str, label: &'static str) -> Metric {
    Metric { key, label, better: Some(Ordering::Greater) }
}

const fn lower(key: &'static str, label: &'static str) -> Metric {
    Metric { key, label, better: Some(Ordering::Less) }
}

const fn neutral(key: &'static str, label: &'static str) -> Metric {
    Metric { key, label, better: None }
}

pub(super) const THROUGHPUT: Metric = higher("mb_per_s", "Throughput, MB/s");
pub(super) const P99: Metric = lower("p99_us", "p99 latency, ms");
pub(super) const PAUSE: Metric = lower("gap_ms", "Producer pause, ms");
const REQUESTS: Metric = higher("requests_per_s", "Requests/s");
const RECORDS: Metric = higher("records_per_s", "Records/s");
const RECORDS_PER_CPU_S: Metric = higher("records_per_cpu_s", "Records per CPU second");
const TRANSACTIONS: Metric = higher("transactions_per_s", "Transactions/s");
const CPU_PER_GB: Metric = lower("cpu_s_per_gb", "CPU, s/GB");
const CPU_PER_REQUEST: Metric = lower("cpu_us_per_request", "CPU, µs/request");
const GATEWAY_CPU: Metric = lower("gateway_cpu_s_per_gb", "Gateway CPU, s/GB");
const CORES: Metric = lower("cpu_share", "CPU, cores");
const MEMORY: Metric = lower("resident_mb", "Memory, MB");
const PEAK_MEMORY: Metric = lower("peak_resident_mb", "Peak memory, MB");
const MEAN: Metric = lower("mean_us", "Mean latency, ms");
/// Kafka's writes may still be in the page cache when a run ends, so they do not rank.
const AMPLIFICATION: Metric = neutral("disk_bytes_per_byte", "Write amplification");
const OF_FIO: Metric = neutral("of_fio", "Fraction of fio");
const READY: Metric = lower("ready_s", "Startup time, s");

/// The metrics of a workload. The ratio is that of the first.
pub(super) fn metrics(work: &Work) -> Vec<Metric> {
    match work {
        Work::Produce(load) if load.batch > load.record => {
            vec![THROUGHPUT, P99, CPU_PER_GB, GATEWAY_CPU, OF_FIO, AMPLIFICATION, MEMORY]
        }
        Work::Produce(_) | Work::SlowDisk { .. } | Work::Commits { .. } => vec![REQUESTS, P99, CPU_PER_REQUEST],
        Work::Json(_) => vec![RECORDS_PER_CPU_S, RECORDS],
        Work::Fetch { max_bytes: ..=1_000, .. } => vec![REQUESTS, P99],
        Work::Fetch { .. } | Work::Streams | Work::Append { .. } => vec![THROUGHPUT, P99, CPU_PER_GB, GATEWAY_CPU],
        Work::Cold => vec![THROUGHPUT, lower("p99_us", "Produce p99 latency, ms"), CPU_PER_GB],
        Work::Steady(_) => vec![
            lower("worst_window_p99_us", "p99 of the worst 4 s, ms"),
            lower("median_window_p99_us", "p99 of the median 4 s, ms"),
            neutral("fio_p99_us", "fio's p99 at that rate, ms"),
            neutral("mb_per_s", "Rate, MB/s"),
            AMPLIFICATION,
            PEAK_MEMORY,
        ],
        Work::Replay { .. } => {
            vec![THROUGHPUT, higher("third_pass_mb_per_s", "Third pass, MB/s"), CPU_PER_GB, PEAK_MEMORY]
        }
        Work::ColdRead => vec![
            THROUGHPUT,
            OF_FIO,
            lower("produce_p99_us", "Produce p99 during the read, ms"),
            lower("quiet_p99_us", "Produce p99 without it, ms"),
            PEAK_MEMORY,
        ],
        Work::ProducerPerformance => vec![THROUGHPUT, MEAN, CPU_PER_GB, PEAK_MEMORY],
        Work::EndToEndLatency => vec![MEAN, neutral("fio_flush_us", "One flush by fio, ms"), PEAK_MEMORY],
        Work::Sweep(_) => {
            let steps = SWEEP_STEPS.iter().map(|step| lower(step.p99_key, step.label));
            [higher("mb_per_s", "Highest throughput, MB/s")].into_iter().chain(steps).collect()
        }
        Work::Cluster(ClusterWork::IdlePartitions(_)) => vec![
            lower("cpu_us_beside_idle", "CPU, µs/record"),
            lower("cpu_us_alone", "Without them, µs/record"),
            lower("rest_cpu_share", "CPU at rest, cores"),
            PEAK_MEMORY,
        ],
        Work::Java => vec![lower("p99_us", "End-to-end p99 latency, ms"), CORES],
        Work::Settle { .. } => vec![
            lower("join_ms", "After a join, ms"),
            lower("leave_ms", "After a leave, ms"),
            lower("again_ms", "Back to back, ms"),
        ],
        Work::Groups(_) => vec![CORES],
        Work::Transactions(TransactionWork::Seen) => vec![P99, TRANSACTIONS, CORES],
        Work::Transactions(TransactionWork::Streams) => vec![RECORDS, CORES],
        Work::Transactions(_) => vec![TRANSACTIONS, P99, CORES],
        Work::RestartLogs => vec![READY, neutral("log_gb", "Log size, GB")],
        Work::RestartPartitions(_) => vec![READY, lower("resident_before_mb", "Memory, MB")],
        Work::CreatePartitions(_) => {
            vec![lower("created_s", "Time, s"), MEMORY, lower("kib_per_partition", "Memory per partition, KiB")]
        }
        Work::Connections(_) => vec![lower("kib_per_connection", "Memory per connection, KiB"), MEMORY],
        Work::Idle | Work::Cluster(ClusterWork::Idle) => vec![MEMORY, CORES],
        Work::Cluster(ClusterWork::Produce(_)) => {
            vec![THROUGHPUT, P99, higher("mb_per_cpu_s", "MB per CPU second"), OF_FIO]
        }
        Work::Cluster(ClusterWork::Keyed) => vec![
            RECORDS_PER_CPU_S,
            lower("p99_us", "End-to-end p99 latency, ms"),
            neutral("records_per_s", "Rate, records/s"),
            neutral("records_per_request", "Records per request"),
            CORES,
        ],
        Work::Cluster(ClusterWork::InTurn(_)) => {
            vec![PAUSE, lower("new_leader_ms", "Leader election, ms"), lower("errors", "Producer errors")]
        }
        Work::Cluster(ClusterWork::Partitions) => vec![
            lower("serving_ms", "Fenced to writable, ms"),
            lower("moved_ms", "Fenced to new leaders, ms"),
            lower("since_kill_ms", "Killed to writable, ms"),
        ],
        Work::Cluster(ClusterWork::Busy) => vec![PAUSE, lower("fenced", "Brokers fenced")],
        Work::Cluster(ClusterWork::RandomKills | ClusterWork::PowerCuts) => vec![
            neutral("acknowledged", "Records acknowledged"),
            neutral("kills", "Kills"),
            neutral("cuts", "Power cuts"),
            lower("lost", "Lost"),
            lower("doubled", "Duplicated"),
            lower("reordered", "Reordered"),
        ],
    }
}

pub(super) fn is_quic(scenario: &Scenario) -> bool {
    matches!(scenario.ours, GATEWAY | TRANSPORT)
}

pub(super) fn column(scenario: &Scenario, contender: Contender) -> &'static str {
    match contender {
        GATEWAY | TRANSPORT => "QUIC",
        RINGLOG if is_quic(scenario) => "Plaintext TCP",
        RINGLOG_NONE => "Ringlog, no fsync",
        _ => contender.name(),
    }
}

pub(super) fn workload(scenario: &Scenario) -> String {
    match &scenario.work {
        Work::Produce(load) if scenario.rival == Some(KAFKA_FSYNC) => produce(load) + ", Kafka with `flush.messages=1`",
        Work::Produce(load) | Work::Cluster(ClusterWork::Produce(load)) => produce(load),
        Work::SlowDisk { load, writes_per_s } => format!("{}, disk limited to {writes_per_s} IOPS", produce(load)),
        Work::Fetch { max_bytes, consumers } => {
            format!("Fetch {} from cache, {}", size(*max_bytes as f64), count(*consumers as f64, "consumer"))
        }
        Work::Json(json) => {
            let setting = if json.is_validated { "" } else { ", `compression.validate=false`" };
            format!("Produce JSON with {}{setting}", json.codec.name())
        }
        Work::Cold => "Fetch from disk while producing".into(),
        Work::Steady(Segments::Scaled) => "Steady load, 16 KB, 4 partitions, small segments".into(),
        Work::Steady(Segments::Default) => "Steady load, 16 KB, 4 partitions, 1 GiB segments".into(),
        Work::Replay { consumers } => format!("Replay 1 GB, {}", count(*consumers as f64, "consumer")),
        Work::ColdRead => "Read 1 GB from disk, 1 consumer".into(),
        Work::ProducerPerformance => "Kafka's `kafka-producer-perf-test`, 1 KB records, 6 partitions".into(),
        Work::EndToEndLatency => "Kafka's `kafka-e2e-latency`, 1 KB records".into(),
        Work::Sweep(sweep) => format!("End to end by offered load, {}", if sweep.tls { "TLS" } else { "plaintext" }),
        Work::Cluster(ClusterWork::IdlePartitions(n)) => {
            format!("Single records beside {}", count(*n as f64, "idle partition"))
        }
        Work::Cluster(ClusterWork::Keyed) => "Keyed producers and consumers, 1 KB records, 100 partitions".into(),
        Work::Java => "Java producer at 50 MB/s".into(),
        Work::Streams => "Transport only, 1 MB frames on one stream".into(),
        Work::Append { block, depth } => format!("Storage engine only, {} KiB, queue depth {depth}", block >> 10),
        Work::Commits { connections, depth } => format!("Offset commits, {connections} connections, {depth} in flight"),
        Work::Settle { members, partitions, protocol } => {
            format!(
                "Rebalance {members} members, {}, {} protocol",
                count(*partitions as f64, "partition"),
                protocol.name()
            )
        }
        Work::Groups(groups) => format!("Heartbeats of {}, every 3 s", count(*groups as f64, "group")),
        Work::RestartLogs => "Restart after `kill -9`, large logs".into(),
        Work::RestartPartitions(n) => format!("Restart after `kill -9`, {}", count(*n as f64, "non-empty partition")),
        Work::CreatePartitions(n) => format!("Create {}", count(*n as f64, "partition")),
        Work::Connections(n) => count(*n as f64, "idle connection"),
        Work::Idle | Work::Cluster(ClusterWork::Idle) => "Idle broker".into(),
        Work::Transactions(TransactionWork::Producers(n)) => count(*n as f64, "Java producer"),
        Work::Transactions(TransactionWork::LightProducers(n)) => format!("{n} producers in the load generator"),
        Work::Transactions(TransactionWork::Seen) => "End to end, to a `read_committed` consumer".into(),
        Work::Transactions(TransactionWork::Streams) => "Kafka Streams word count, `exactly_once_v2`".into(),
        Work::Cluster(ClusterWork::InTurn(Fault::Kill)) => "Crash, `kill -9`".into(),
        Work::Cluster(ClusterWork::InTurn(Fault::Freeze { timeout_ms })) => {
            format!("Hang, SIGSTOP, `request.timeout.ms={timeout_ms}`")
        }
        Work::Cluster(ClusterWork::InTurn(Fault::Restart)) => "Rolling restart".into(),
        Work::Cluster(ClusterWork::Partitions) => "Crash with 10,000 partitions".into(),
        Work::Cluster(ClusterWork::Busy) => "Both cores saturated for an hour".into(),
        Work::Cluster(ClusterWork::RandomKills) => "`kill -9` of a random node every 3 s".into(),
        Work::Cluster(ClusterWork::PowerCuts) => "Power loss on all nodes at once".into(),
    }
}

fn produce(load: &Produce) -> String {
    let pace = match load.pace {
        Pace::Closed { depth: 1 } => String::new(),
        Pace::Closed { depth } => format!(", {depth} in flight"),
        Pace::Open { per_s } => format!(", {} requests/s", number(per_s)),
    };
    format!(
        "Produce {}, {}{pace}, {}{}",
        size(load.batch.max(load.record) as f64),
        count(load.connections as f64, "connection"),
        count(load.partitions as f64, "partition"),
        if load.steady { ", with retention" } else { "" },
    )
}

fn size(bytes: f64) -> String {
    match bytes {
        1e6.. => format!("{} MB", bytes / 1e6),
        1e3.. => format!("{} KB", bytes / 1e3),
        _ => format!("{bytes} B"),
    }
}

fn count(count: f64, noun: &str) -> String {
    format!("{} {noun}{}", super::figure(count), if count == 1.0 { "" } else { "s" })
}
