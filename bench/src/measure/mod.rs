//! Runs one scenario on one empty broker: warms it up, measures it, and removes its data.
//!
//! This file has the shared parts, and each kind of workload has its own module.

mod append;
mod baseline;
mod cluster;
mod cold;
mod commits;
mod drive;
mod groups;
mod idle;
mod java;
mod kafka_tools;
mod produce;
mod replay;
mod restart;
mod steady;
mod sweep;
mod transactions;
mod warm_jvm;

pub(crate) use baseline::Baseline;
pub use drive::BEGIN;
pub(crate) use warm_jvm::WarmJvm;

use crate::disk;
use crate::frames::{self, ResponseError};
use crate::load::{self, nats};
use crate::peers::tls::Certificates;
use crate::peers::{Broker, BrokerError, Contender, ControlGroup, Peer, Setup, Tools};
use crate::placement::Placement;
use crate::scenario::{Scenario, Sweep, Timing, Work};
use crate::streams;
use protocol::client::Incoming;
use serde_json::Value;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The pause for a broker to finish its startup work.
const SETTLE: Duration = Duration::from_secs(3);

/// The programs, host resources and durations of a measurement.
#[derive(Clone, Debug)]
pub struct Context {
    /// The programs.
    pub tools: Tools,
    /// A directory on the disk to measure.
    pub dir: std::path::PathBuf,
    /// The CPUs of the broker and of the load.
    pub cpus: Placement,
    /// The durations and sizes of the runs.
    pub timing: Timing,
    /// A shell command that saturates the CPUs in `cluster-busy`.
    pub busy_with: Option<String>,
}

impl Context {
    /// A broker on the broker's CPUs and the measured disk, with default settings and no control group.
    pub(crate) fn setup(&self, contender: Contender) -> Setup<'_> {
        let (tools, kafka_heap_mib) = (&self.tools, self.tools.kafka.heap_mib);
        Setup {
            contender,
            tools,
            cpus: &self.cpus.broker,
            parent: &self.dir,
            properties: &[],
            group: None,
            kafka_heap_mib,
        }
    }
}

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum MeasureError {
    /// A broker could not be started.
    #[error(transparent)]
    Broker(#[from] BrokerError),
    /// A disk of the power loss scenario failed.
    #[error(transparent)]
    Disk(#[from] rigs::disk::DiskError),
    /// A setup step failed with an I/O error.
    #[error("{what}: {error}")]
    Io {
        /// The step.
        what: String,
        /// The cause.
        error: std::io::Error,
    },
    /// The broker rejected a setup request.
    #[error("{what}: {error}")]
    Refused {
        /// The purpose of the request.
        what: String,
        /// The cause.
        error: ResponseError,
    },
    /// A request could not be encoded.
    #[error("encoding a request: {0}")]
    Encode(#[from] protocol::EncodeError),
    /// The load generator or another client program failed.
    #[error("{program}: {reason}")]
    Load {
        /// Which program.
        program: String,
        /// Its error message.
        reason: String,
    },
    /// A wait timed out, such as for leaders or for a restart.
    #[error("{what} did not happen within {seconds} s")]
    Timeout {
        /// What was waited for.
        what: String,
        /// The timeout.
        seconds: u64,
    },
    /// A node of a cluster exited unexpectedly.
    #[error("node {0} exited unexpectedly")]
    NodeExited(usize),
    /// This contender does not support the workload.
    #[error("{0} does not support this workload")]
    Unsupported(&'static str),
}

/// The figures of one run.
pub fn run(context: &Context, scenario: &Scenario, contender: Contender) -> Result<Value, MeasureError> {
    // Only these use fio's results themselves.
    let needs_baseline = matches!(scenario.work, Work::Steady(_) | Work::EndToEndLatency);
    let baseline = if needs_baseline { Baseline::measure(context, scenario) } else { Baseline::default() };
    run_against(context, scenario, contender, baseline, None)
}

/// [`run`] with a baseline and a JVM that several runs share.
pub(crate) fn run_against(
    context: &Context,
    scenario: &Scenario,
    contender: Contender,
    baseline: Baseline,
    warm_jvm: Option<&WarmJvm>,
) -> Result<Value, MeasureError> {
    if scenario.needs_java_clients() {
        check_exists(&context.tools.kafka_libs, "`cargo xtask install` fetches Kafka 4.3.1")
            .map_err(|reason| MeasureError::Load { program: "Kafka's Java clients".into(), reason })?;
    }

    // Let the previous run's write-back finish, so that it does not slow down this one.
    disk::wait_until_idle(&context.dir);
    let tls = matches!(scenario.work, Work::Sweep(Sweep { tls: true, .. })).then(Certificates::issue).transpose();
    let tls =
        tls.map_err(|error| MeasureError::Load { program: "issuing certificates".into(), reason: error.to_string() })?;
    let job = Job { context, contender, baseline, warm_jvm, tls, warm_up_was_cut: AtomicBool::new(false) };

    let mut figures = match &scenario.work {
        Work::Produce(work) => produce::produce(&job, work),
        Work::Json(work) => produce::json(&job, *work),
        Work::Fetch { max_bytes, consumers } => produce::fetch(&job, *max_bytes, *consumers),
        Work::Commits { connections, depth } => commits::run(&job, *connections, *depth),
        Work::Settle { members, partitions, protocol } => groups::settle(&job, *members, *partitions, *protocol),
        Work::Groups(count) => groups::live(&job, *count),
        Work::SlowDisk { load, writes_per_s } => produce::slow_disk(&job, load, *writes_per_s),
        Work::Streams => {
            let plan = streams::Plan {
                warm_up: Duration::from_secs(context.timing.warm_s),
                duration: Duration::from_secs(context.timing.seconds),
                io: &context.tools.io,
                receiver_cpu: context.cpus.broker.first(),
                sender_cpu: context.cpus.load.first(),
            };
            streams::run(&plan)
                .map_err(|error| MeasureError::Load { program: "streams".into(), reason: error.to_string() })
        }
        Work::Cluster(work) => cluster::run(&job, work),
        Work::Transactions(work) => transactions::run(&job, *work),
        Work::Cold => cold::run(&job),
        Work::Java => java::run(&job),
        Work::RestartLogs => restart::logs(&job),
        Work::RestartPartitions(partitions) => restart::partitions(&job, *partitions),
        Work::CreatePartitions(partitions) => idle::partitions(&job, *partitions),
        Work::Idle => idle::resident(&job),
        Work::Connections(count) => idle::connections(&job, *count),
        Work::Append { block, depth } => append::run(&job, *block, *depth),
        Work::Steady(segments) => steady::run(&job, *segments),
        Work::Replay { consumers } => replay::fresh(&job, *consumers),
        Work::ColdRead => replay::from_disk(&job),
        Work::ProducerPerformance => kafka_tools::producer_performance(&job),
        Work::EndToEndLatency => kafka_tools::end_to_end_latency(&job),
        Work::Sweep(sweep) => sweep::run(&job, *sweep),
    }?;

    if job.warm_up_was_cut.into_inner() {
        figures["warm_up_limit_s"] = context.timing.warm_jvm_max_s.into();
    }
    Ok(figures)
}

/// One run.
struct Job<'a> {
    context: &'a Context,
    contender: Contender,
    baseline: Baseline,
    warm_jvm: Option<&'a WarmJvm>,
    tls: Option<Certificates>,
    warm_up_was_cut: AtomicBool,
}

impl Job<'_> {
    fn timing(&self) -> &Timing {
        &self.context.timing
    }

    fn is_jvm(&self) -> bool {
        self.contender.peer == Peer::Kafka
    }

    /// Whether a JVM's warm-up has reached its time limit. The run's results then say so.
    fn warm_up_ran_out(&self, lasted: Duration) -> bool {
        let ran_out = lasted.as_secs() >= self.timing().warm_jvm_max_s;
        self.warm_up_was_cut.fetch_or(ran_out, Ordering::Relaxed);
        ran_out
    }

    fn tls_properties(&self) -> Vec<(String, String)> {
        self.tls.as_ref().map(Certificates::broker_properties).unwrap_or_default()
    }

    fn protection(&self) -> security::client::Protection {
        self.tls.as_ref().map(|tls| tls.client.clone()).unwrap_or_default()
    }

    fn start(&self) -> Result<Broker, MeasureError> {
        self.start_with(None, self.context.tools.kafka.heap_mib, &[])
    }

    fn start_with(
        &self,
        group: Option<&ControlGroup>,
        kafka_heap_mib: u64,
        extra: &[(&str, &str)],
    ) -> Result<Broker, MeasureError> {
        let mut properties = vec![
            ("log.retention.check.interval.ms".to_owned(), "1000".to_owned()),
            ("log.initial.task.delay.ms".to_owned(), "1000".to_owned()),
        ];
        properties.extend(extra.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        properties.extend(self.tls_properties());
        let setup = Setup { properties: &properties, group, kafka_heap_mib, ..self.context.setup(self.contender) };
        let mut broker = Broker::start(&setup)?;
        broker.protection = self.protection();
        if self.contender.peer == Peer::Gateway {
            broker.start_gateway(&self.context.tools, &self.context.cpus.load)?;
        }
        Ok(broker)
    }

    /// Creates a topic with the contender's durability, and waits for its leaders. `retain` is the retention limit of a
    /// partition in bytes, which is divided into four segments.
    fn topic(&self, broker: &Broker, name: &str, partitions: i32, retain: Option<u64>) -> Result<(), MeasureError> {
        if self.contender.peer == Peer::Nats {
            let bytes_max = retain.and_then(|b| i64::try_from(b).ok()).unwrap_or(-1);
            let made = nats::create_streams(broker.address, partitions, bytes_max);
            return made.map_err(|error| MeasureError::Io { what: "creating streams".into(), error });
        }
        let retention = retain.map(|bytes| {
            vec![("segment.bytes", bytes / 4), ("retention.bytes", bytes), ("file.delete.delay.ms", 1_000)]
        });
        self.topic_with(broker, name, partitions, &retention.unwrap_or_default())
    }

    /// [`Job::topic`] with any topic settings.
    fn topic_with(
        &self,
        broker: &Broker,
        name: &str,
        partitions: i32,
        settings: &[(&str, impl ToString)],
    ) -> Result<(), MeasureError> {
        let mut configs: Vec<(String, String)> =
            self.contender.topic_settings().map(|(k, v)| (k.to_owned(), v.to_owned())).into_iter().collect();
        configs.extend(settings.iter().map(|(key, value)| ((*key).to_owned(), value.to_string())));
        let what = || format!("creating topic '{name}' with {partitions} partitions");
        let response = broker
            .request(&frames::create_topic(name, partitions, 1, &configs)?)
            .map_err(|error| MeasureError::Io { what: what(), error })?;
        match frames::created(&response) {
            // With many partitions Kafka returns REQUEST_TIMED_OUT, but still creates the topic.
            Ok(()) | Err(ResponseError::Code(7)) => wait_for_leaders(broker, name, partitions),
            Err(error) => Err(MeasureError::Refused { what: what(), error }),
        }
    }
}

/// Waits until every partition has a leader that serves fetches. Kafka reports a leader shortly before it does.
pub(crate) fn wait_for_leaders(broker: &Broker, topic: &str, partitions: i32) -> Result<(), MeasureError> {
    let request = frames::metadata(topic)?;
    let mut served = 0;
    wait_until(&format!("a leader for each of {partitions} partitions"), 300, Duration::from_millis(20), || {
        let leaders = broker.request(&request).ok().and_then(|response| frames::leaders(&response).ok());
        if leaders != usize::try_from(partitions).ok() {
            return Ok(None);
        }
        served = serving(broker, topic, served, partitions)?;
        Ok((served == partitions).then_some(()))
    })
}

/// Calls `probe` every `interval` until it returns a value or fails, for at most `seconds`.
fn wait_until<T>(
    what: &str,
    seconds: u64,
    interval: Duration,
    mut probe: impl FnMut() -> Result<Option<T>, MeasureError>,
) -> Result<T, MeasureError> {
    let begin = Instant::now();
    while begin.elapsed().as_secs() < seconds {
        if let Some(found) = probe()? {
            return Ok(found);
        }
        std::thread::sleep(interval);
    }
    Err(MeasureError::Timeout { what: what.into(), seconds })
}

/// The first partition, starting at `from`, for which a fetch of offset 0 fails.
fn serving(broker: &Broker, topic: &str, from: i32, partitions: i32) -> Result<i32, MeasureError> {
    let Ok(mut socket) = load::connect(broker.address, &broker.protection) else { return Ok(from) };
    for partition in from..partitions {
        let mut fetch = frames::FetchTemplate::new(topic, partition, 1, 0)?;
        let serves = |response: Vec<u8>| matches!(frames::fetch_head(&response, response.len()), Ok(Some(_)));
        if !socket.send(fetch.at(0).to_vec()).and_then(|()| Incoming::default().read(&mut socket)).is_ok_and(serves) {
            return Ok(partition);
        }
    }
    Ok(partitions)
}

/// Checks that `path` exists. The error includes `remedy`.
pub fn check_exists(path: &Path, remedy: &str) -> Result<(), String> {
    if path.exists() { Ok(()) } else { Err(format!("{} does not exist: {remedy}", path.display())) }
}
