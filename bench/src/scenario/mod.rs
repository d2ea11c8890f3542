//! The types that describe a scenario: its workload, its contenders and its goals.
//!
//! [`table`] lists the scenarios, and [`measure`](crate::measure) runs them.

pub mod table;

use crate::goal::Goal;
use crate::load::Pace;
use crate::members::Protocol;
use crate::peers::Contender;
use crate::stats::WINDOW_S;
use protocol::compress::Codec;
use std::time::Duration;

/// One scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: String,
    /// The row of the table of goals; 0 for figures without a goal there.
    pub row: u8,
    /// Its display name.
    pub title: String,
    /// The workload.
    pub work: Work,
    /// The Ringlog variant that the goals apply to.
    pub ours: Contender,
    /// The system that ratios are computed against.
    pub rival: Option<Contender>,
    /// Further systems that are measured for information, if `--peers` selects them.
    pub others: Vec<Contender>,
    /// Its goals.
    pub goals: Vec<Goal>,
    /// Part of `--quick`.
    pub quick: bool,
}

impl Scenario {
    /// Whether it is about transactions.
    pub fn has_transactions(&self) -> bool {
        matches!(self.work, Work::Transactions(_))
    }

    /// Whether it runs Kafka's Java clients, even against Ringlog.
    pub fn needs_java_clients(&self) -> bool {
        match self.work {
            Work::Cluster(ClusterWork::IdlePartitions(_) | ClusterWork::Keyed) => false,
            Work::Java | Work::ProducerPerformance | Work::EndToEndLatency | Work::Cluster(_) => true,
            _ => self.has_transactions(),
        }
    }

    /// Whether it needs three nodes.
    pub fn is_cluster(&self) -> bool {
        matches!(self.work, Work::Cluster(_) | Work::Sweep(Sweep { replicated: true, .. }))
    }
}

/// A workload.
#[derive(Clone, Debug, PartialEq)]
pub enum Work {
    /// Produce.
    Produce(Produce),
    /// Produce compressed JSON events.
    Json(Json),
    /// Produce to a disk with limited IOPS.
    SlowDisk {
        /// The load.
        load: Produce,
        /// The IOPS limit.
        writes_per_s: u64,
    },
    /// Frames through the QUIC transport alone.
    Streams,
    /// Fetch the same cached records repeatedly.
    Fetch {
        /// The maximum response size in bytes.
        max_bytes: i32,
        /// Consumers of the one partition.
        consumers: usize,
    },
    /// OffsetCommit for one partition, with one group per connection.
    Commits {
        /// Connections, and groups.
        connections: usize,
        /// The number of requests in flight per connection.
        depth: usize,
    },
    /// The rebalances of a group when a member joins or leaves.
    Settle {
        /// Members that stay.
        members: usize,
        /// Partitions that they share.
        partitions: i32,
        /// Which protocol they speak.
        protocol: Protocol,
    },
    /// This many idle groups, each with one member that only sends heartbeats.
    Groups(usize),
    /// Read a log that is larger than memory, beside a produce load.
    Cold,
    /// Kafka's own Java producer at a fixed rate; then end to end at the same rate.
    Java,
    /// SIGKILL under load, then start with large logs.
    RestartLogs,
    /// SIGKILL, then start with many partitions.
    RestartPartitions(i32),
    /// Create this many partitions, and leave them idle.
    CreatePartitions(i32),
    /// An idle broker.
    Idle,
    /// This many idle connections.
    Connections(usize),
    /// Appends to the engine in one process; the same with fio.
    Append {
        /// The batch size in bytes.
        block: usize,
        /// The number of batches in flight.
        depth: usize,
    },
    /// Three nodes.
    Cluster(ClusterWork),
    /// Transactions, by Kafka's Java clients.
    Transactions(TransactionWork),
    /// Open loop at a quarter of the disk's bandwidth, through segment rolls and retention.
    Steady(Segments),
    /// Each consumer reads the same freshly produced gigabyte once.
    Replay {
        /// The number of consumers.
        consumers: usize,
    },
    /// One consumer reads a gigabyte from disk.
    ColdRead,
    /// Kafka's `kafka-producer-perf-test` with its defaults, unthrottled.
    ProducerPerformance,
    /// Kafka's `kafka-e2e-latency`.
    EndToEndLatency,
    /// End-to-end latency at rising rates.
    Sweep(Sweep),
}

/// A closed loop of compressed JSON events, with one request in flight per connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Json {
    /// The producers' codec, which the broker keeps.
    pub codec: Codec,
    /// Whether Ringlog decompresses each batch to validate it, as Kafka does: the topic's `compression.validate`.
    pub is_validated: bool,
}

impl Json {
    pub(crate) const PARTITIONS: i32 = 4;
    pub(crate) const CONNECTIONS: usize = 64;
    /// With lz4 this fills the Java producer's default `batch.size`, which counts compressed bytes.
    pub(crate) const PLAIN_BATCH_BYTES: usize = 64_000;
}

/// The segment size under a steady load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Segments {
    /// A quarter of what a partition receives in the run.
    Scaled,
    /// 1 GiB. The run lasts until the first segments are deleted.
    Default,
}

/// The deployment under a load sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sweep {
    /// Three nodes with replication factor 3, instead of one.
    pub replicated: bool,
    /// Clients and replication use TLS.
    pub tls: bool,
}

/// One offered load of a sweep, and the names of its results.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SweepStep {
    pub(crate) mb_per_s: f64,
    pub(crate) p50_key: &'static str,
    pub(crate) p99_key: &'static str,
    /// Heads the p99 in reports.
    pub(crate) column: &'static str,
    /// Names the p99 in the manual.
    pub(crate) label: &'static str,
}

macro_rules! sweep_steps {
    ($($rate:literal),*) => {
        &[$(SweepStep {
            mb_per_s: $rate as f64,
            p50_key: concat!("p50_at_", $rate, "_us"),
            p99_key: concat!("p99_at_", $rate, "_us"),
            column: concat!("p99 µs at ", $rate),
            label: concat!("p99 at ", $rate, " MB/s, ms"),
        }),*]
    };
}

/// Fixed rates, so that systems, pairs and machines can be compared point by point.
pub(crate) const SWEEP_STEPS: &[SweepStep] = sweep_steps![5, 10, 20, 40, 80, 160, 320, 640, 1280];

/// A transactional workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionWork {
    /// This many Java producers commit transactions of 10 records over 3 partitions, back to back.
    Producers(usize),
    /// The same requests from the load generator, which leaves most of its core free.
    LightProducers(usize),
    /// End-to-end latency from one Java producer to a `read_committed` consumer.
    Seen,
    /// Kafka Streams counts words with `exactly_once_v2`.
    Streams,
}

/// A workload on three nodes, with replication factor 3 and `min.insync.replicas=2`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ClusterWork {
    /// Produce, to each partition's leader.
    Produce(Produce),
    /// Keyed producers and their consumers at a fixed rate: 1 KB records over 100 partitions.
    Keyed,
    /// A fault of each node in turn, under Kafka's Java producer.
    InTurn(Fault),
    /// Saturated CPUs, without a fault.
    Busy,
    /// Repeated SIGKILL of a random node.
    RandomKills,
    /// Repeated power loss on all nodes at once.
    PowerCuts,
    /// SIGKILL of a node that leads a third of many partitions.
    Partitions,
    /// An idle cluster.
    Idle,
    /// Single records to one partition, beside none and then this many idle partitions.
    IdlePartitions(i32),
}

/// What happens to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, later a start.
    Kill,
    /// SIGSTOP, later SIGCONT.
    Freeze {
        /// The producer's `request.timeout.ms`.
        timeout_ms: u32,
    },
    /// SIGTERM, then a start.
    Restart,
}

/// A produce load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Produce {
    /// Partitions of the topic, all of them written to.
    pub partitions: i32,
    /// Connections.
    pub connections: usize,
    /// When requests are sent.
    pub pace: Pace,
    /// The batch size in bytes.
    pub batch: usize,
    /// The record value size in bytes.
    pub record: usize,
    /// Small segments and retention by size, so that files are recycled during the run; else the log grows.
    pub steady: bool,
}

impl Produce {
    /// A batch holds whole records, so it is a little smaller than `batch`.
    pub(crate) fn encoded_batch_bytes(&self) -> usize {
        crate::frames::batch(self.batch, self.record, 0).0.len()
    }
}

/// The durations and sizes of the runs. Its `Debug` output is part of the session id.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Timing {
    /// The measured seconds per run.
    pub seconds: u64,
    /// The minimum warm-up in seconds for a system without a JIT compiler.
    pub warm_s: u64,
    /// The minimum warm-up in seconds for a JVM.
    pub warm_jvm_s: u64,
    /// The minimum number of warm-up requests for a JVM.
    pub warm_jvm_requests: u64,
    /// The maximum warm-up in seconds.
    pub warm_jvm_max_s: u64,
    /// Seconds that fio writes before each pair.
    pub fio_s: u64,
    /// The size of the logs before a restart, in bytes.
    pub restart_bytes: u64,
    /// What a cold consumer reads, in bytes.
    pub cold_bytes: u64,
    /// The memory limit for the broker and its page cache during that read, in bytes.
    pub cold_limit: u64,
    /// How long a cluster's CPUs are saturated, in seconds.
    pub busy_s: u64,
    /// Seconds for which random nodes are killed.
    pub kills_s: u64,
    /// The number of power cuts.
    pub power_cuts: u64,
    /// The partition count of `cluster-10k`.
    pub cluster_partitions: i32,
    /// Records per second of the keyed load, for each of the broker's CPUs.
    pub keyed_rate: u32,
}

impl Timing {
    /// For figures that are published.
    pub const FULL: Timing = Timing {
        seconds: 30,
        warm_s: 5,
        warm_jvm_s: 20,
        warm_jvm_requests: 200_000,
        warm_jvm_max_s: 120,
        fio_s: 4,
        restart_bytes: 20_000_000_000,
        cold_bytes: 2_684_354_560,
        cold_limit: 1 << 30,
        busy_s: 3_600,
        kills_s: 600,
        power_cuts: 100,
        cluster_partitions: 10_000,
        keyed_rate: 5_000,
    };

    /// For a comparison in about half an hour.
    pub const QUICK: Timing = Timing {
        seconds: 5,
        warm_s: 2,
        warm_jvm_s: 6,
        warm_jvm_requests: 20_000,
        warm_jvm_max_s: 120,
        fio_s: 2,
        restart_bytes: 4_000_000_000,
        cold_bytes: 2_684_354_560,
        cold_limit: 1 << 30,
        busy_s: 30,
        kills_s: 30,
        power_cuts: 5,
        cluster_partitions: 10_000,
        keyed_rate: 5_000,
    };

    /// Seconds of a steady load: whole windows, and at least two.
    pub(crate) fn steady_s(&self) -> u64 {
        self.seconds.next_multiple_of(WINDOW_S).max(2 * WINDOW_S)
    }

    /// Seconds at each rate of a sweep.
    pub(crate) fn sweep_step_s(&self) -> u64 {
        self.seconds.div_ceil(4).max(1)
    }

    /// A rough estimate of one run's duration. It is used only for scheduling.
    pub fn estimate(&self, work: &Work, contender: Contender) -> Duration {
        use crate::peers::Peer;
        let jvm = contender.peer == Peer::Kafka;
        // Most other workloads reuse a warm JVM.
        let is_cold = matches!(
            work,
            Work::Cluster(_)
                | Work::Cold
                | Work::Commits { .. }
                | Work::Sweep(Sweep { tls: true, .. } | Sweep { replicated: true, .. })
        );
        let warm_jvm = if is_cold { self.warm_jvm_max_s } else { self.warm_jvm_max_s.min(self.warm_jvm_s + 10) };
        let (start, warm) = if jvm { (6, warm_jvm) } else { (1, self.warm_s) };
        let fill = |bytes: u64| bytes / if jvm { 250_000_000 } else { 600_000_000 };
        let seconds = match work {
            Work::Produce(_) | Work::Json(_) | Work::Fetch { .. } | Work::Commits { .. } => start + warm + self.seconds,
            Work::Cluster(work) => {
                let seconds = match work {
                    ClusterWork::Produce(_) | ClusterWork::Keyed => warm + self.seconds,
                    ClusterWork::InTurn(_) if jvm => 60,
                    ClusterWork::InTurn(_) => 15,
                    ClusterWork::Busy => 7 + self.busy_s,
                    ClusterWork::RandomKills => 7 + 3 * start + self.kills_s,
                    ClusterWork::Partitions if jvm => 240,
                    ClusterWork::Partitions => 40,
                    ClusterWork::PowerCuts => 7 + 3 * self.power_cuts,
                    ClusterWork::Idle => 6,
                    ClusterWork::IdlePartitions(count) => 2 * (4 + warm + self.seconds) + *count as u64 / 1_000,
                };
                3 * start + seconds
            }
            Work::Transactions(_) => start + 8 + self.warm_jvm_s + self.seconds,
            Work::Steady(Segments::Scaled) => start + warm + self.steady_s(),
            Work::Steady(Segments::Default) => start + warm + self.steady_s().max(50),
            Work::Replay { .. } => start + warm + 11,
            Work::ColdRead => start + warm + 15,
            Work::ProducerPerformance => start + (self.warm_jvm_s + self.warm_jvm_max_s) / 2 + self.seconds,
            Work::EndToEndLatency => start + warm + 3 + self.seconds,
            Work::Sweep(Sweep { replicated: false, .. }) => start + warm + 7 * self.sweep_step_s(),
            Work::Sweep(Sweep { replicated: true, .. }) => 3 * start + warm + 5 * self.sweep_step_s(),
            Work::Cold => start + fill(self.cold_bytes) + warm + 3 * self.seconds,
            Work::Java => start + 2 * (warm + self.seconds) + 4,
            Work::RestartLogs => start + fill(self.restart_bytes) * 3 / 2 + if jvm { 12 } else { 2 },
            Work::RestartPartitions(_) => start + 33 + if jvm { 90 } else { 15 },
            Work::CreatePartitions(_) => start + if jvm { 90 } else { 15 },
            Work::Settle { .. } | Work::Groups(_) => start + 10 + warm + self.seconds,
            Work::Idle | Work::Connections(_) => start + 5,
            Work::SlowDisk { .. } => start + 15 + warm + self.seconds,
            Work::Append { .. } | Work::Streams => warm + self.seconds,
        };
        Duration::from_secs(seconds)
    }
}
