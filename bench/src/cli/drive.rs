//! The load generator's commands.

use bench::append;
use bench::load::{self, LoadError, Options, Pace, Plan, ReadMode, Readers, RequestKind, Window, Writers, nats};
use bench::peers::tls;
use bench::stats::Stats;
use clap::{Args, ValueEnum};
use protocol::compress::Codec;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
struct Target {
    /// Broker address.
    #[arg(long, default_value = "127.0.0.1:9092")]
    bootstrap: SocketAddr,
    /// Connect with TLS, and trust the CA in this PEM file.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// An existing topic.
    #[arg(long, default_value = "bench")]
    topic: String,
    /// Number of partitions to use.
    #[arg(long, default_value_t = 1)]
    partitions: i32,
    /// Number of connections.
    #[arg(long, default_value_t = 1)]
    connections: usize,
    /// Threads to divide the connections among. JetStream's load always has one.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Print one JSON object instead of text, and `begin` before it when the warm-up is over.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
pub(super) struct Times {
    /// Measured seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Minimum warm-up in seconds.
    #[arg(long, default_value_t = 2)]
    warm_up: u64,
    /// Minimum number of completed warm-up requests.
    #[arg(long, default_value_t = 0)]
    warm_up_requests: u64,
    /// Also warm up until the rate stops rising.
    #[arg(long)]
    warm_up_until_flat: bool,
    /// Also warm up until the JIT compiler of this local JVM is nearly idle; may be repeated.
    #[arg(long, value_name = "PID", requires = "warm_up_until_flat")]
    jvm_pid: Vec<u32>,
    /// Maximum warm-up in seconds.
    #[arg(long, default_value_t = 60)]
    warm_up_max: u64,
    /// Maximum warm-up in bytes.
    #[arg(long, default_value_t = u64::MAX)]
    warm_up_bytes_max: u64,
    /// Ends the run early after this many bytes.
    #[arg(long, default_value_t = u64::MAX)]
    bytes_max: u64,
}

impl Times {
    pub(super) fn options(&self) -> Options {
        Options { warm_until_flat: self.warm_up_until_flat, jvm_pids: self.jvm_pid.clone(), ..Options::default() }
    }

    pub(super) fn window(&self) -> Window {
        Window {
            warm_up: Duration::from_secs(self.warm_up),
            warm_up_requests: self.warm_up_requests,
            warm_up_max: Duration::from_secs(self.warm_up_max),
            warm_up_bytes_max: self.warm_up_bytes_max,
            duration: Duration::from_secs(self.seconds),
            bytes_max: self.bytes_max,
        }
    }
}

#[derive(Args)]
struct Records {
    /// Batch size in bytes; 1 for one record per batch.
    #[arg(long, default_value_t = 16_000)]
    batch: usize,
    /// Record value size in bytes.
    #[arg(long, default_value_t = 100)]
    record: usize,
    /// Send JSON events of about 400 bytes, compressed with this codec. `--batch` is then the size before compression.
    #[arg(long, value_parser = super::compaction::codec, conflicts_with = "record")]
    codec: Option<Codec>,
    /// In-flight requests per connection, closed loop.
    #[arg(long, default_value_t = 1)]
    depth: usize,
    /// Requests per second across all connections; without it, closed loop.
    #[arg(long)]
    rate: Option<f64>,
    /// The acks field: 0, 1 or -1.
    #[arg(long, default_value_t = -1, allow_negative_numbers = true)]
    acks: i16,
}

impl Records {
    fn writers(&self, target: &Target) -> Writers {
        Writers {
            pace: self.rate.map_or(Pace::Closed { depth: self.depth }, |per_s| Pace::Open { per_s }),
            batch_bytes: self.batch,
            record_bytes: self.record,
            acks: self.acks,
            kind: self.codec.map_or(RequestKind::Batches, RequestKind::Json),
            ..Writers::new(&target.topic, target.partitions, target.connections)
        }
    }

    fn needs_a_rate(&self, what: &str) -> Result<(), String> {
        self.rate.map(|_| ()).ok_or_else(|| format!("{what} needs --rate: a closed loop would measure its own queue"))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Protocol {
    /// The Kafka protocol.
    #[default]
    Kafka,
    /// NATS JetStream; `--partitions` counts streams, which `compare` creates.
    Nats,
}

#[derive(Args)]
pub(crate) struct Produce {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    times: Times,
    #[command(flatten)]
    records: Records,
    /// Wire protocol.
    #[arg(long, value_enum, default_value_t = Protocol::Kafka)]
    protocol: Protocol,
    /// For `produce` to a cluster: the address of each partition's leader, in order.
    #[arg(long, value_delimiter = ',')]
    leaders: Vec<SocketAddr>,
    /// Attach a consumer to each partition: the partitions' current end offsets, in order.
    #[arg(long, value_delimiter = ',', value_name = "OFFSETS")]
    consume_from: Vec<i64>,
}

impl Produce {
    pub(crate) fn produce(&self) -> Result<(), String> {
        let count = self.leaders.len();
        if count > 0 && (count != self.target.partitions as usize || count > self.target.connections) {
            return Err("--leaders needs one address, and at least one connection, for each partition".into());
        }
        let writers = Writers { leaders: self.leaders.clone(), ..self.records.writers(&self.target) };
        if self.protocol == Protocol::Nats {
            if self.target.ca.is_some() || !self.consume_from.is_empty() {
                return Err("--ca and --consume-from need --protocol kafka".into());
            }
            if self.records.codec.is_some() {
                return Err("--codec needs --protocol kafka".into());
            }
            let json = self.target.json;
            return print_results(
                nats::run(self.target.bootstrap, &writers, self.times.window(), || signal_begin(json)),
                json,
            );
        }
        self.drive(writers, (!self.consume_from.is_empty()).then(|| self.consumers()))
    }

    pub(crate) fn end_to_end(&self) -> Result<(), String> {
        self.records.needs_a_rate("end-to-end")?;
        self.drive(self.records.writers(&self.target), Some(self.consumers()))
    }

    fn consumers(&self) -> Readers {
        Readers {
            topic: self.target.topic.clone(),
            partitions: self.target.partitions,
            connections: usize::try_from(self.target.partitions).unwrap_or(1),
            max_bytes: 1 << 20,
            mode: ReadMode::Follow,
        }
    }

    fn drive(&self, writers: Writers, readers: Option<Readers>) -> Result<(), String> {
        if ![0, self.target.partitions as usize].contains(&self.consume_from.len()) {
            return Err("--consume-from needs one offset for each partition".into());
        }
        if readers.is_some() && self.records.codec.is_some() {
            return Err("--codec cannot be used with consumers, which need batches of one size".into());
        }
        drive(&self.target, Some(writers), readers, &self.times, &self.consume_from)
    }
}

#[derive(Args)]
pub(crate) struct Commit {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    times: Times,
    /// In-flight requests per connection.
    #[arg(long, default_value_t = 1)]
    depth: usize,
}

impl Commit {
    pub(crate) fn run(&self) -> Result<(), String> {
        let writers = Writers::new(&self.target.topic, self.target.partitions, self.target.connections);
        let writers = Writers { pace: Pace::Closed { depth: self.depth }, kind: RequestKind::Commits, ..writers };
        drive(&self.target, Some(writers), None, &self.times, &[])
    }
}

#[derive(Args)]
pub(crate) struct Fetch {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    times: Times,
    /// Maximum fetch response size in bytes.
    #[arg(long, default_value_t = 1_000_000)]
    max_bytes: i32,
    /// Stop when every connection has reached the end of its partition.
    #[arg(long)]
    once: bool,
}

impl Fetch {
    pub(crate) fn run(&self) -> Result<(), String> {
        let readers = Readers {
            topic: self.target.topic.clone(),
            partitions: self.target.partitions,
            connections: self.target.connections,
            max_bytes: self.max_bytes,
            mode: if self.once { ReadMode::Once } else { ReadMode::Repeat },
        };
        drive(&self.target, None, Some(readers), &self.times, &[])
    }
}

#[derive(Args)]
pub(crate) struct CatchUp {
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    times: Times,
    #[command(flatten)]
    records: Records,
    /// The topic to consume, with one connection per partition; the run ends once it is fully read.
    #[arg(long)]
    cold_topic: String,
    /// The topic's partition count.
    #[arg(long, default_value_t = 1)]
    cold_partitions: i32,
    /// Maximum fetch response size in bytes.
    #[arg(long, default_value_t = 1_000_000)]
    max_bytes: i32,
}

impl CatchUp {
    pub(crate) fn run(&self) -> Result<(), String> {
        self.records.needs_a_rate("catch-up")?;
        let readers = Readers {
            topic: self.cold_topic.clone(),
            partitions: self.cold_partitions,
            connections: usize::try_from(self.cold_partitions).unwrap_or(1),
            max_bytes: self.max_bytes,
            mode: ReadMode::Once,
        };
        drive(&self.target, Some(self.records.writers(&self.target)), Some(readers), &self.times, &[])
    }
}

#[derive(Args)]
pub(crate) struct Append {
    /// Batch size in bytes.
    #[arg(long, default_value_t = 65_536)]
    block: usize,
    /// In-flight batches: appended but not yet durable.
    #[arg(long, default_value_t = 16)]
    depth: usize,
    /// Measured seconds.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Warm-up in seconds.
    #[arg(long, default_value_t = 2)]
    warm_up: u64,
    /// I/O driver: auto, uring or posix.
    #[arg(long, default_value = "auto")]
    io: String,
    /// Directory on the disk to measure.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// Compare with the engine's library API, in this many pairs of runs (4 if no number is given).
    #[arg(long, value_name = "PAIRS", num_args = 0..=1, default_missing_value = "4", value_parser = clap::value_parser!(u32).range(1..))]
    library: Option<u32>,
}

impl Append {
    pub(crate) fn run(&self) -> Result<(), String> {
        let plan = append::Plan {
            block: self.block,
            depth: self.depth,
            warm_up: Duration::from_secs(self.warm_up),
            duration: Duration::from_secs(self.seconds),
            io: self.io.clone(),
        };
        if let Some(pairs) = self.library {
            let comparison = append::library::compare(&plan, &self.dir, pairs).map_err(|e| e.to_string())?;
            println!("{}", if self.json { comparison.to_json().to_string() } else { comparison.to_string() });
            return Ok(());
        }
        let stats = append::run(&plan, &self.dir).map_err(|e| e.to_string())?;
        println!("{}", if self.json { append::to_json(&stats).to_string() } else { stats.to_string() });
        Ok(())
    }
}

fn drive(
    target: &Target,
    writers: Option<Writers>,
    readers: Option<Readers>,
    times: &Times,
    start_offsets: &[i64],
) -> Result<(), String> {
    let trusted = target.ca.as_ref().map(|ca| tls::trusting(ca).map_err(|e| format!("{}: {e}", ca.display())));
    let options = Options {
        protection: trusted.transpose()?.unwrap_or_default(),
        start_offsets: start_offsets.to_vec(),
        threads: target.threads,
        ..times.options()
    };
    let plan = Plan { address: target.bootstrap, writers, readers, window: times.window() };
    print_results(load::run_with(&plan, &options, || signal_begin(target.json), || false), target.json)
}

/// Signals the end of the warm-up to the parent process.
pub(super) fn signal_begin(json: bool) {
    if json {
        println!("{}", bench::measure::BEGIN);
    }
}

pub(super) fn print_results(stats: Result<Stats, LoadError>, json: bool) -> Result<(), String> {
    let stats = stats.map_err(|e| e.to_string())?;
    println!("{}", if json { stats.to_json().to_string() } else { stats.to_string() });
    Ok(())
}
