//! Measures the cost of log compaction.
//!
//! Two topics are filled with the same data, ten versions per key. Their `cleanup.policy` is then changed to `compact`,
//! one after the other. A compaction ends when the broker's cleaner checkpoint reaches the active segment.
//!
//! ```text
//!   fill both │ warm up │ clients alone │ clients and the first log │ the second log alone │
//!                         p99: idle       p99: busy                   CPU time
//! ```
//! The clients produce to and fetch from a third topic at a fixed rate. The CPU time is that of the whole process
//! during one compaction without client load. That compaction comes second, so that a JVM is warm by then.
//!
//! Records have 100 bytes. Both brokers have a cleaner backoff of 100 ms, and Kafka's cleaner otherwise has its
//! defaults.

mod fill;
mod watch;

use crate::frames::{self, ResponseError};
use crate::load::{self, LoadError, Pace, Plan as Load, ReadMode, Readers, Window, Writers};
use crate::measure::wait_for_leaders;
use crate::peers::Contender;
use crate::peers::process::{Broker, BrokerError, Setup, Tools};
use crate::placement::CpuList;
use crate::stats::Stats;
use protocol::EncodeError;
use protocol::compress::Codec;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use watch::PartitionDir;

/// The topic that is compacted under client load, and the one that is compacted on an idle broker.
const DIRTY_TOPICS: [&str; 2] = ["beside", "alone"];

/// The clients' topics: for the warm-up, for the baseline, and during compaction.
const CLIENT_TOPICS: [&str; 3] = ["warm-up", "before", "meanwhile"];

/// How often the cleaner checkpoint is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long one compaction may take.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The size of each topic on disk, in bytes.
    pub bytes: u64,
    /// The uncompressed batch size in bytes.
    pub batch_bytes: usize,
    /// The record value size in bytes.
    pub record_bytes: usize,
    /// How batches are compressed.
    pub codec: Codec,
    /// The segment size in bytes.
    pub segment_bytes: u64,
    /// The client load, in 1 KB requests per second.
    pub rate: f64,
    /// How long the client load is measured before compaction, as a baseline.
    pub idle: Duration,
}

impl Default for Plan {
    fn default() -> Plan {
        Plan {
            bytes: 512_000_000,
            batch_bytes: 16_000,
            record_bytes: 100,
            codec: Codec::None,
            segment_bytes: 64 << 20,
            rate: 1_000.0,
            idle: Duration::from_secs(10),
        }
    }
}

/// The latencies of the client load, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientLatency {
    /// The p99 produce latency, from each request's scheduled time.
    pub produced_p99_us: u64,
    /// The p99 end-to-end latency.
    pub delivered_p99_us: u64,
    /// The maximum end-to-end latency.
    pub slowest_us: u64,
}

impl ClientLatency {
    fn of(stats: &Stats) -> ClientLatency {
        ClientLatency {
            produced_p99_us: stats.writes.latency.at(99.0),
            delivered_p99_us: stats.delivered.latency.at(99.0),
            slowest_us: stats.delivered.latency.at(100.0),
        }
    }
}

/// The results of one run.
#[derive(Clone, Copy, Debug)]
pub struct Figures {
    /// The bytes in sealed segments of the log that was compacted without client load, before compaction.
    pub before: u64,
    /// The same after compaction.
    pub after: u64,
    /// From the change of policy until that log was clean, in seconds.
    pub seconds: f64,
    /// CPU time of the broker in that time, in seconds.
    pub cpu_s: f64,
    /// The duration of the compaction under client load, in seconds.
    pub seconds_beside: f64,
    /// The client latencies without compaction.
    pub idle: ClientLatency,
    /// The client latencies during compaction.
    pub busy: ClientLatency,
}

impl Figures {
    /// Megabytes of dirty log compacted per CPU-second.
    pub fn mb_per_cpu_s(&self) -> f64 {
        self.before as f64 / 1e6 / self.cpu_s.max(0.001)
    }

    /// The factor by which compaction raises the clients' p99 latency: the worse of produce and end-to-end.
    pub fn slowdown(&self) -> f64 {
        let ratio = |busy: u64, idle: u64| busy as f64 / idle.max(1) as f64;
        let produced = ratio(self.busy.produced_p99_us, self.idle.produced_p99_us);
        produced.max(ratio(self.busy.delivered_p99_us, self.idle.delivered_p99_us))
    }
}

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The broker could not be started.
    #[error(transparent)]
    Broker(#[from] BrokerError),
    /// A connection failed.
    #[error("filling the topic: {0}")]
    Fill(#[from] io::Error),
    /// The broker rejected a request.
    #[error("{what}: {error}")]
    Refused {
        /// The purpose of the request.
        what: &'static str,
        /// The error in the response.
        error: ResponseError,
    },
    /// A request could not be encoded.
    #[error("encoding a request: {0}")]
    Encode(#[from] EncodeError),
    /// The client load failed.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The partition's directory was not found.
    #[error("no directory {name} under {root}")]
    NoDirectory {
        /// The directory's name.
        name: String,
        /// The directory that was searched.
        root: PathBuf,
    },
    /// Compaction did not finish in time.
    #[error("{topic} is not clean after {seconds} s; {bytes} bytes are in its sealed segments")]
    Dirty {
        /// The topic.
        topic: &'static str,
        /// The timeout.
        seconds: u64,
        /// The bytes in its sealed segments.
        bytes: u64,
    },
}

/// Starts a broker on `cpus`, with its data under `parent`, and measures it.
pub fn run(contender: Contender, tools: &Tools, cpus: &CpuList, parent: &Path, plan: &Plan) -> Result<Figures, Error> {
    let property = |key: &str, value: &str| (key.to_owned(), value.to_owned());
    // A short backoff makes the cleaner start promptly. Its other settings are the defaults: one thread, no throttle.
    let properties = [property("log.cleaner.backoff.ms", "100")];
    let heap = tools.kafka.heap_mib;
    let setup = Setup { contender, tools, cpus, parent, properties: &properties, group: None, kafka_heap_mib: heap };
    let broker = Broker::start(&setup)?;
    let configs = [
        property("cleanup.policy", "delete"),
        property("segment.bytes", &plan.segment_bytes.to_string()),
        property("min.cleanable.dirty.ratio", "0.01"),
    ];
    CLIENT_TOPICS.iter().try_for_each(|topic| create_topic(&broker, topic, &[]))?;
    for topic in DIRTY_TOPICS {
        create_topic(&broker, topic, &configs)?;
        fill::fill(broker.address, topic, plan)?;
    }
    let [beside, alone] = DIRTY_TOPICS;
    load::run(&load_of(&broker, CLIENT_TOPICS[0], plan), || ())?;
    let idle = ClientLatency::of(&load::run(&load_of(&broker, CLIENT_TOPICS[1], plan), || ())?);
    let (busy, seconds_beside) = compact_beside(&broker, beside, plan)?;
    let log = PartitionDir::find(broker.dir(), alone)?;
    let (before, cpu_s) = (log.sealed_bytes(), broker.usage().cpu_s);
    let seconds = compact(&broker, alone)?;
    let cpu_s = broker.usage().cpu_s - cpu_s;
    Ok(Figures { before, after: log.sealed_bytes(), seconds, cpu_s, seconds_beside, idle, busy })
}

fn create_topic(broker: &Broker, topic: &str, configs: &[(String, String)]) -> Result<(), Error> {
    let response = load::send_request(broker.address, &frames::create_topic(topic, 1, 1, configs)?)?;
    frames::created(&response).map_err(|error| Error::Refused { what: "creating a topic", error })?;
    Ok(wait_for_leaders(broker, topic, 1).map_err(io::Error::other)?)
}

/// Enables compaction and waits for it to finish. Returns its duration in seconds.
fn compact(broker: &Broker, topic: &'static str) -> Result<f64, Error> {
    let log = PartitionDir::find(broker.dir(), topic)?;
    let begin = Instant::now();
    let change = frames::set_topic_config(topic, "cleanup.policy", "compact")?;
    frames::altered(&load::send_request(broker.address, &change)?)
        .map_err(|error| Error::Refused { what: "changing the policy", error })?;
    while !log.is_clean() {
        if begin.elapsed() > TIMEOUT {
            return Err(Error::Dirty { topic, seconds: TIMEOUT.as_secs(), bytes: log.sealed_bytes() });
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(begin.elapsed().as_secs_f64())
}

/// Runs [`compact`] under client load, and also returns the clients' latencies during it.
fn compact_beside(broker: &Broker, topic: &'static str, plan: &Plan) -> Result<(ClientLatency, f64), Error> {
    let (begun, clean) = (AtomicBool::new(false), AtomicBool::new(false));
    let plan = Plan { idle: TIMEOUT, ..plan.clone() };
    std::thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            while !begun.load(Ordering::Acquire) && !clean.load(Ordering::Acquire) {
                std::thread::sleep(POLL_INTERVAL);
            }
            let seconds = compact(broker, topic);
            clean.store(true, Ordering::Release);
            seconds
        });
        let load = load_of(broker, CLIENT_TOPICS[2], &plan);
        let stats = load::run_until(&load, || begun.store(true, Ordering::Release), || clean.load(Ordering::Acquire));
        clean.store(true, Ordering::Release);
        let seconds = watcher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((ClientLatency::of(&stats?), seconds?))
    })
}

fn load_of(broker: &Broker, topic: &str, plan: &Plan) -> Load {
    let pace = Pace::Open { per_s: plan.rate };
    let writers = Writers { pace, batch_bytes: 1_000, record_bytes: 1_000, ..Writers::new(topic, 1, 4) };
    let readers =
        Readers { topic: topic.to_owned(), partitions: 1, connections: 1, max_bytes: 1 << 20, mode: ReadMode::Follow };
    let window = Window { warm_up: Duration::from_millis(500), duration: plan.idle, ..Window::default() };
    Load { address: broker.address, writers: Some(writers), readers: Some(readers), window }
}
