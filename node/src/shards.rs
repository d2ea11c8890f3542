//! The shards' threads: started, brought up together, stopped together. What a shard does once it runs is
//! [`shard`](crate::shard); what it finds on disk before is [`recover`](crate::recover).
//!
//! ```text
//!  main:    spawn ── all wakers ──► Begin ── folders of shard 0 ──► Adopt ── print ──► Serve ────── wait
//!  shard:   driver ─► Up          ► scan (shard 0) ─► Scanned     ► recover ─► Adopted  ► Serving ─► Finished
//! ```

#[doc(hidden)]
pub use crate::compat::in_shards::*;

use crate::disk_reads::DiskReadQueue;
use crate::driver::{self, Kind, OpenError, Rings};
use crate::endpoints::{BoundListener, ControllerSockets};
use crate::lifecycle::{DRAIN_TIMEOUT_MS, Lifecycle, STALL_TIMEOUT_MS};
use crate::mailboxes::{self, Mailboxes};
use crate::metrics::{Probe, SupplementSlot};
use crate::output;
use crate::reconfig::{MainThreadTask, Reconfigurer};
use crate::recover::{self, RecoverError, ScanResult};
use crate::shard::Shard;
use crate::sys::{self, Signal, Signals};
use crate::systemd::{self, State};
use crate::transports::{self, Bindings, Prepared};
use broker::{BrokerSettings, ShardId};
use engine::io::{Caps, Waker};
use engine::log::{LogLimits, ShutdownError};
use engine::shard::Io;
use node_storage::quorum_log::Inspected;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};
use transport::{Limits, ListenContext, Role};

/// What the shards are to be.
#[derive(Clone, Debug)]
pub struct ShardSettings {
    /// How many.
    pub shards: usize,
    /// One core for each, where there are enough.
    pub cores: Option<Vec<usize>>,
    /// Their driver.
    pub driver: Kind,
    /// What it works over, where that was made for all of them at once.
    pub rings: Rings,
    /// Data folders that can be used, absolute and locked; the first holds the metadata.
    pub data_dirs: Vec<PathBuf>,
    /// All folders of `log.dirs`, in order, as [`BrokerSettings::log_dirs`] has them: where the usable ones really are.
    pub log_dirs: Vec<PathBuf>,
    /// Files whose locks last as long as any driver works, see [`DataDir::running`](crate::data_dir::DataDir::running).
    pub running: Vec<Arc<File>>,
    /// Bounds of the logs of each.
    pub log_limits: LogLimits,
    /// What reads from disk may hold on each, in bytes.
    pub cold_bytes: usize,
    /// Bounds of each transport.
    pub limits: Limits,
    /// What follows configuration at run time: connections of all, among others.
    pub live: Reconfigurer,
    /// Connections go to the shard with fewest, and may move; else each stays where its client put it.
    pub share_connections: bool,
    /// TLS of listeners and links.
    pub security: crate::config::listener_security::Security,
    /// Takes the metrics that clients push.
    pub pushes: Option<std::sync::mpsc::SyncSender<Box<broker::api::telemetry::Pushed>>>,
    /// The broker's settings.
    pub broker: Arc<BrokerSettings>,
}

/// Why the shards do not run, or did not end well.
#[derive(Debug, thiserror::Error)]
pub enum ShardsError {
    /// A thread or a descriptor could not be had.
    #[error("cannot {what}: {error}")]
    System {
        /// What was tried.
        what: &'static str,
        /// The system's answer.
        error: io::Error,
    },
    /// A shard has no driver.
    #[error(transparent)]
    Driver(#[from] OpenError),
    /// The data could not be opened.
    #[error(transparent)]
    Recover(#[from] RecoverError),
    /// The metadata log is unusable.
    #[error("the metadata cannot be used, nothing was changed: {0}")]
    Metadata(String),
    /// The node cannot be one of its cluster.
    #[error("this node cannot continue in its cluster: {0}")]
    Cluster(String),
    /// The logs did not close cleanly.
    #[error("not stopped cleanly, the next start verifies the logs: {0}")]
    Close(#[from] ShutdownError),
    /// Nothing got flushed any more.
    #[error("not stopped cleanly, the next start verifies the logs: disk I/O made no progress for {} s", STALL_TIMEOUT_MS / 1000)]
    StuckStop,
    /// A shard's thread is gone without a word.
    #[error("a shard ended unexpectedly")]
    Gone,
    /// A signal came before the start was complete.
    #[error("stopped by a signal while starting")]
    StoppedEarly,
}

/// From the shards and the signal thread to the main thread.
enum Report {
    Up {
        shard: usize,
        waker: Arc<dyn Waker>,
        caps: Caps,
    },
    Scanned(Box<ScanResult>),
    /// With the highest producer id in the logs of that shard.
    Adopted(Option<i64>),
    Serving(MetadataCounts),
    Finished,
    Failed(ShardsError),
    StopSignal(Arc<Lifecycle>),
    /// Something to be done here, because it is nobody else's.
    MainThreadTask(MainThreadTask),
}

/// From the main thread to one shard.
enum Command {
    Begin {
        wakers: Vec<Arc<dyn Waker>>,
        lifecycle: Arc<Lifecycle>,
        scan: bool,
        metadata: Option<Arc<Inspected>>,
    },
    Adopt(Box<ScanResult>),
    /// With the highest producer id in the logs of all shards.
    Serve(Option<i64>),
}

/// The running shards.
pub struct Shards {
    commands: Vec<Sender<Command>>,
    reports: Receiver<Report>,
    /// Set by the signal.
    shutdown: Option<ShutdownWatch>,
    /// The highest producer id in any log.
    producer_id: Option<i64>,
    live: Reconfigurer,
    pub(crate) supplements: Vec<SupplementSlot>,
    /// How each is asked for its counts, and how far all are; once they are up.
    pub observed: Option<(Vec<crate::metrics::ProbeSender>, Arc<Lifecycle>)>,
    /// What the driver said of itself.
    pub caps: Caps,
}

/// How much is served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataCounts {
    /// Topics.
    pub topics: usize,
    /// Partitions of all of them.
    pub partitions: usize,
}

/// Shards that have their threads and drivers, and have not touched a log directory yet.
pub(crate) struct Spawned {
    shards: Shards,
    wakers: Vec<Arc<dyn Waker>>,
    lifecycle: Arc<Lifecycle>,
}

impl Spawned {
    /// Recovers and opens all logs. For `metadata`, see [`recover::scan_with`].
    pub(crate) fn open_logs(self, mut metadata: Option<Arc<Inspected>>) -> Result<Shards, ShardsError> {
        let Spawned { mut shards, wakers, lifecycle } = self;
        for (shard, inbox) in shards.commands.iter().enumerate() {
            let (wakers, lifecycle) = (wakers.clone(), Arc::clone(&lifecycle));
            shards.send(inbox, Command::Begin { wakers, lifecycle, scan: shard == 0, metadata: metadata.take() })?;
        }
        // The threads that will print the banner start while this one has nothing to do.
        let _ = (output::out(), output::err());
        let Report::Scanned(found) = shards.next()? else { return Err(ShardsError::Gone) };
        for (inbox, share) in shards.commands.iter().zip(found.split_by_shard(wakers.len())) {
            shards.send(inbox, Command::Adopt(Box::new(share)))?;
        }
        for _ in 0..wakers.len() {
            if let Report::Adopted(highest) = shards.next()? {
                shards.producer_id = shards.producer_id.max(highest);
            }
        }
        Ok(shards)
    }
}

impl Shards {
    /// Starts the threads and opens all logs.
    pub fn assemble(
        settings: &ShardSettings,
        sockets: &[BoundListener],
        controller: Option<ControllerSockets>,
        prepared: &Prepared,
        signals: Signals,
    ) -> Result<Shards, ShardsError> {
        let bindings =
            transports::bindings(settings, sockets, controller, Vec::new(), prepared, &[]).map_err(system("listen"))?;
        Shards::spawn(settings, bindings, signals)?.open_logs(None)
    }

    /// Starts the threads, and waits until each has its I/O driver.
    pub(crate) fn spawn(
        settings: &ShardSettings,
        bindings: Vec<Bindings>,
        signals: Signals,
    ) -> Result<Spawned, ShardsError> {
        let mut threads = Vec::new();
        let spawned = Shards::spawn_into(&mut threads, settings, bindings, signals);

        // The threads' inboxes are closed now, so they exit. The failure may be a lack of file descriptors, and the caller needs
        // some of theirs to remove a new log directory again.
        if spawned.is_err() {
            threads.into_iter().for_each(|thread| drop(thread.join()));
        }
        spawned
    }

    fn spawn_into(
        threads: &mut Vec<thread::JoinHandle<()>>,
        settings: &ShardSettings,
        bindings: Vec<Bindings>,
        signals: Signals,
    ) -> Result<Spawned, ShardsError> {
        let (to_main, reports) = channel();
        let mut shards = Shards {
            commands: Vec::new(),
            reports,
            shutdown: None,
            producer_id: None,
            live: settings.live.clone(),
            supplements: Vec::new(),
            observed: None,
            caps: Caps::default(),
        };
        let mut probes = Vec::new();
        for (shard, (mailboxes, bindings)) in mailboxes::mesh(settings.shards).into_iter().zip(bindings).enumerate() {
            let (to_shard, inbox) = channel();
            let (probe, probed) = channel();
            probes.push(probe);
            let supplement = SupplementSlot::default();
            shards.supplements.push(Arc::clone(&supplement));
            let shard_thread = ShardThread {
                probed,
                supplement,
                shard,
                settings: settings.clone(),
                mailboxes,
                bindings,
                inbox,
                to_main: to_main.clone(),
            };
            let thread = thread::Builder::new().name(format!("shard-{shard}")).spawn(move || shard_thread.run());
            threads.push(thread.map_err(system("start a thread"))?);
            shards.commands.push(to_shard);
        }

        let mut wakers: Vec<Option<Arc<dyn Waker>>> = vec![None; settings.shards];
        for _ in 0..settings.shards {
            if let Report::Up { shard, waker, caps } = shards.next()? {
                wakers[shard] = Some(waker);
                shards.caps = caps;
            }
        }
        let wakers: Vec<_> = wakers.into_iter().flatten().collect();
        let lifecycle = Arc::new(Lifecycle::new(wakers.clone()));
        shards.observed = Some((probes.into_iter().zip(wakers.clone()).collect(), Arc::clone(&lifecycle)));
        watch_signals(signals, Arc::clone(&lifecycle), to_main)?;
        Ok(Spawned { shards, wakers, lifecycle })
    }

    /// Lets clients in, and returns once every shard serves.
    pub fn serve(&mut self) -> Result<MetadataCounts, ShardsError> {
        for inbox in &self.commands {
            self.send(inbox, Command::Serve(self.producer_id))?;
        }
        let mut contents = MetadataCounts::default();
        for _ in 0..self.commands.len() {
            if let Report::Serving(seen) = self.next()? {
                contents = seen;
            }
        }
        Ok(contents)
    }

    /// Waits for a signal, if none came yet, and for the shards to end.
    pub fn wait(mut self) -> Result<(), ShardsError> {
        let mut running = self.commands.len();
        while running > 0 {
            match self.receive()? {
                Report::Finished => running -= 1,
                Report::Failed(error) => return Err(error),
                Report::Up { .. }
                | Report::Scanned(_)
                | Report::Adopted(_)
                | Report::Serving(_)
                | Report::StopSignal(_)
                | Report::MainThreadTask(_) => {}
            }
        }
        tracing::info!("stopped cleanly");
        Ok(())
    }

    /// The next report of a start.
    fn next(&mut self) -> Result<Report, ShardsError> {
        match self.receive()? {
            Report::Failed(error) => Err(error),
            Report::StopSignal(_) => Err(ShardsError::StoppedEarly),
            report => Ok(report),
        }
    }

    /// The next report, for as long as there is somebody to wait for. What is to be done outside the shards is done meanwhile.
    fn receive(&mut self) -> Result<Report, ShardsError> {
        loop {
            match self.receive_one()? {
                Report::MainThreadTask(change) => self.live.apply(&change),
                report => return Ok(report),
            }
        }
    }

    fn receive_one(&mut self) -> Result<Report, ShardsError> {
        let report = loop {
            let Some(shutdown) = &mut self.shutdown else { break self.reports.recv().map_err(|_| ShardsError::Gone)? };
            match self.reports.recv_timeout(ShutdownWatch::POLL_INTERVAL) {
                Ok(report) => break report,
                Err(RecvTimeoutError::Timeout) => shutdown.check(Instant::now())?,
                Err(RecvTimeoutError::Disconnected) => return Err(ShardsError::Gone),
            }
        };
        if let Report::StopSignal(lifecycle) = &report {
            self.shutdown = Some(ShutdownWatch::new(Arc::clone(lifecycle), Instant::now()));
        }
        Ok(report)
    }

    fn send(&self, inbox: &Sender<Command>, command: Command) -> Result<(), ShardsError> {
        // A shard that is gone has said why.
        inbox.send(command).map_err(|_| match self.reports.try_recv() {
            Ok(Report::Failed(error)) => error,
            _ => ShardsError::Gone,
        })
    }
}

fn system(what: &'static str) -> impl FnOnce(io::Error) -> ShardsError {
    move |error| ShardsError::System { what, error }
}

/// A stop as the main thread watches it: it goes on for as long as the shards get something done.
struct ShutdownWatch {
    lifecycle: Arc<Lifecycle>,
    /// Steps that were done when it was last looked.
    steps: usize,
    /// A shard whose thread does not come back is given up then; the others give up by themselves.
    stuck_at: Instant,
    /// When the operator is told next what the stop waits for.
    log_at: Instant,
}

impl ShutdownWatch {
    /// Time between two looks.
    const POLL_INTERVAL: Duration = Duration::from_millis(250);
    /// An ordinary stop ends before it has to explain itself.
    const FIRST_LOG_AFTER: Duration = Duration::from_secs(2);
    const LOG_INTERVAL: Duration = Duration::from_secs(10);
    /// What a shard takes from the signal to its first flush, and from giving up to saying so.
    const MARGIN: Duration = Duration::from_millis(2 * DRAIN_TIMEOUT_MS);

    fn new(lifecycle: Arc<Lifecycle>, now: Instant) -> ShutdownWatch {
        ShutdownWatch { lifecycle, steps: 0, stuck_at: now + Self::stuck_after(), log_at: now + Self::FIRST_LOG_AFTER }
    }

    fn stuck_after() -> Duration {
        Duration::from_millis(STALL_TIMEOUT_MS) + Self::MARGIN
    }

    fn check(&mut self, now: Instant) -> Result<(), ShardsError> {
        let (steps, unclosed) = self.lifecycle.close_progress();
        if steps != self.steps {
            (self.steps, self.stuck_at) = (steps, now + Self::stuck_after());
        }
        if now >= self.stuck_at {
            return Err(ShardsError::StuckStop);
        }
        if now >= self.log_at {
            self.log_at = now + Self::LOG_INTERVAL;
            let work = match unclosed {
                0 => "waiting for pending requests and disk I/O".to_owned(),
                _ => format!("{unclosed} logs remain to be flushed and closed"),
            };
            tracing::info!("still stopping: {work}; a second signal exits immediately");
        }
        Ok(())
    }
}

/// A signal that comes again so soon is the same one: wrappers signal a process and its group within microseconds.
const DUPLICATE_SIGNAL_WINDOW: Duration = Duration::from_secs(1);

/// The first signal stops the shards, a second one ends the process at once.
fn watch_signals(signals: Signals, lifecycle: Arc<Lifecycle>, to_main: Sender<Report>) -> Result<(), ShardsError> {
    let stop = move |lifecycle: &Lifecycle| loop {
        match signals.wait() {
            Signal::Stop(name) => return name,
            Signal::Counts => lifecycle.request_counters(),
        }
    };
    let watch = move || {
        let name = stop(&lifecycle);
        let begin = Instant::now();
        tracing::info!("{name}: finishing requests, flushing, then exiting");
        systemd::notify(State::Stopping);
        let _ = to_main.send(Report::StopSignal(Arc::clone(&lifecycle)));
        lifecycle.request_stop();
        let name = loop {
            let name = stop(&lifecycle);
            // A terminal that is closed while the stop goes on does not ask for anything else.
            if begin.elapsed() >= DUPLICATE_SIGNAL_WINDOW && name != sys::HANGUP {
                break name;
            }
        };
        tracing::warn!("{name} again: exiting immediately; the next start verifies the logs");
        output::flush();
        std::process::exit(1);
    };
    thread::Builder::new().name("signals".to_owned()).spawn(watch).map_err(system("start a thread"))?;
    Ok(())
}

/// A shard releases its startup buffers this much later, so that its core is free for the rest of the startup.
const RELEASE_AFTER_MS: u64 = 50;

/// One shard's thread.
struct ShardThread {
    shard: usize,
    settings: ShardSettings,
    mailboxes: Mailboxes,
    bindings: Bindings,
    inbox: Receiver<Command>,
    probed: Receiver<Probe>,
    supplement: SupplementSlot,
    to_main: Sender<Report>,
}

impl ShardThread {
    fn run(self) {
        let to_main = self.to_main.clone();
        let end = match self.start_and_serve() {
            Ok(()) => Report::Finished,
            Err(error) => Report::Failed(error),
        };
        let _ = to_main.send(end);
    }

    fn start_and_serve(self) -> Result<(), ShardsError> {
        let ShardThread { shard, settings, mailboxes, mut bindings, inbox, probed, supplement, to_main } = self;
        if let Some(cores) = &settings.cores
            && let Err(error) = sys::pin_to(cores[shard])
        {
            tracing::info!("shard {shard} is not pinned to core {}: {error}", cores[shard]);
        }
        let mut driver = driver::open(settings.driver, &settings.rings)?;
        driver.hold(&settings.running).map_err(system("register the log directories' locks"))?;
        let report = |report| to_main.send(report).map_err(|_| ShardsError::Gone);
        report(Report::Up { shard, waker: driver.waker(), caps: driver.caps().clone() })?;
        let Ok(Command::Begin { wakers, lifecycle, scan, metadata }) = inbox.recv() else {
            return Err(ShardsError::Gone);
        };
        driver.set_peers(wakers);
        let io = Io::new(driver);
        if scan {
            let (task_io, task_settings) = (io.clone(), settings.clone());
            let scan = async move { recover::scan_with(&task_io, &task_settings, metadata).await };
            report(Report::Scanned(io.block_on(scan, |_| {})?.into()))?;
        }
        let Ok(Command::Adopt(found)) = inbox.recv() else { return Err(ShardsError::Gone) };
        let me = ShardId(u16::try_from(shard).unwrap_or_else(|_| unreachable!("the command line allows 1024")));
        let (take_over, kafka) = (found.take_over(), found.kafka.clone());
        let (task_io, task_settings) = (io.clone(), settings.clone());
        let broker = io.block_on(async move { recover::open(&task_io, me, &task_settings, *found).await }, |_| {})?;
        report(Report::Adopted(broker.highest_producer_id()))?;
        let Ok(Command::Serve(producer_id)) = inbox.recv() else { return Err(ShardsError::Gone) };
        let (limits, admission) = (settings.limits.clone(), Arc::clone(&settings.live.admission));
        let context = ListenContext { io: io.clone(), role: Role::Broker, limits, admission };
        let disk_reads = DiskReadQueue::new(settings.cold_bytes);
        let mut shard = Shard::with_transports(
            io.clone(),
            transports::initial(&context),
            broker,
            mailboxes,
            Arc::clone(&lifecycle),
            disk_reads,
        );
        let outside = to_main.clone();
        // Main is gone only when the process is.
        shard.set_main_thread_sender(move |change| drop(outside.send(Report::MainThreadTask(change))));
        shard.supplement = supplement;
        shard.transport_budget_bytes = settings.limits.budget_bytes;
        shard.set_probes(probed, settings.pushes.clone());
        if settings.share_connections {
            shard.enable_connection_migration();
        }
        connect_to_cluster(&mut shard, &io, &settings, &mut bindings).map_err(system("listen for other nodes"))?;
        let has_quorum = settings.broker.cluster().has_quorum_address();
        let failed = if has_quorum { ShardsError::Cluster } else { ShardsError::Metadata };
        let check = |shard: &Shard| shard.failure().map_or(Ok(()), |reason| Err(failed(reason.to_owned())));
        let loaded =
            shard.run_until(|shard| shard.is_loaded() && (!scan || shard.has_joined() || shard.failure().is_some()));
        check(&shard)?;
        if loaded && scan {
            let taken = shard.take_over(&take_over, producer_id);
            let is_settled = shard.run_until(|shard| shard.has_topics(&taken) || shard.startup_failure().is_some());
            if let Some(reason) = shard.startup_failure().filter(|_| !shard.has_topics(&taken)) {
                return Err(ShardsError::Metadata(reason.to_owned()));
            }
            if is_settled {
                let (task_io, dir) = (io.clone(), settings.data_dirs[0].clone());
                io.spawn(async move { recover::finish_take_over(&task_io, &dir, &kafka).await });
                // The first client is shown the certificate that was set at run time.
                if let Some(renewal) = &settings.live.renewal {
                    renewal.apply_config(shard.broker().image().layers());
                    renewal
                        .check_trust()
                        .map_err(io::Error::other)
                        .map_err(system("apply the dynamic TLS settings"))?;
                }
                crate::security_checks::run(shard.broker().image(), &settings.data_dirs);
                lifecycle.open();
            }
        }
        if shard.run_until(|_| lifecycle.is_open()) {
            shard.open_listeners(&mut bindings, &context).map_err(system("listen"))?;
            // Again, for the transports that were just added.
            if settings.share_connections {
                shard.enable_connection_migration();
            }
            report(Report::Serving(shard.metadata_counts()))?;
            let task_io = io.clone();
            io.spawn(async move {
                task_io.sleep_until(task_io.now().plus_millis(RELEASE_AFTER_MS)).await;
                sys::release_free_memory();
            });
        }
        shard.run_until(|shard| shard.failure().is_some());
        check(&shard)?;
        Ok(shard.run()?)
    }
}

/// Gives a shard its ways to and from other nodes.
fn connect_to_cluster(shard: &mut Shard, io: &Io, settings: &ShardSettings, bindings: &mut Bindings) -> io::Result<()> {
    if shard.index() == 0 && settings.broker.cluster().controller.is_some() {
        shard.open_controller(bindings)?;
    }
    shard.reserve_for_brokers(settings)?;
    if let Some(dialer) = transports::dialer(bindings, io)? {
        shard.set_dialer(dialer);
    }
    shard.set_link_tls([&settings.security.to_brokers, &settings.security.to_controllers].map(|it| it.tls.clone()));
    Ok(())
}
