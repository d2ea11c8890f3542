//! Starts the shards' threads, takes them through startup in lockstep, and waits for them to stop. This is the main
//! thread's side. [`recover`](crate::recover) opens a shard's logs, and [`shard`](crate::shard) is its event loop.
//!
//! ```text
//!  main:   spawn          Start              Recover             Serve            wait
//!            ▼           ▲  ▼               ▲  ▼               ▲  ▼                ▲
//!  shard:  DriverReady ──┘  Scanned (0) ────┘  Recovered ──────┘  Serving ──► Finished
//! ```

mod shard_thread;
mod shutdown;

#[doc(hidden)]
pub use crate::compat::in_shards::*;

pub use crate::shard::startup::MetadataCounts;
pub use crate::shard_settings::ShardSettings;

use crate::driver::OpenError;
use crate::endpoints::{BoundListener, ControllerSockets};
use crate::lifecycle::{Lifecycle, STALL_TIMEOUT_MS};
use crate::metrics::SupplementSlot;
use crate::reconfig::{MainThreadTask, Reconfigurer};
use crate::recover::{RecoverError, ScanResult};
use crate::remote_storage::RemoteStorage;
use crate::sys::Signals;
use crate::transports::{self, Bindings, Prepared};
use crate::{mailboxes, output};
use engine::internal::CacheBudget;
use engine::io::{Caps, Waker};
use engine::log::ShutdownError;
use node_storage::quorum_log::Inspected;
use shard_thread::ShardThread;
use shutdown::{ShutdownWatch, watch_signals};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Instant;

/// Why the shards did not start, or did not stop cleanly.
#[derive(Debug, thiserror::Error)]
pub enum ShardsError {
    /// A thread or a file descriptor could not be created.
    #[error("cannot {what}: {error}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// Its error.
        error: io::Error,
    },
    /// A shard cannot open its I/O driver.
    #[error(transparent)]
    Driver(#[from] OpenError),
    /// Log recovery failed.
    #[error(transparent)]
    Recover(#[from] RecoverError),
    /// The metadata log is unusable.
    #[error("the metadata cannot be used, nothing was changed: {0}")]
    Metadata(String),
    /// The node cannot continue as a member of its cluster.
    #[error("this node cannot continue in its cluster: {0}")]
    Cluster(String),
    /// The logs did not close cleanly.
    #[error("not stopped cleanly, the next start verifies the logs: {0}")]
    Close(#[from] ShutdownError),
    /// The shutdown stalled: no log was flushed or closed for a minute.
    #[error("not stopped cleanly, the next start verifies the logs: disk I/O made no progress for {} s", STALL_TIMEOUT_MS / 1000)]
    StuckStop,
    /// A shard's thread exited without a report.
    #[error("a shard ended unexpectedly")]
    Gone,
    /// A signal came before the start was complete.
    #[error("stopped by a signal while starting")]
    StoppedEarly,
}

/// A message from a shard or the signal thread to the main thread.
enum Report {
    DriverReady {
        shard: usize,
        waker: Arc<dyn Waker>,
        caps: Caps,
    },
    /// Shard 0 has scanned the log directories.
    Scanned(Box<ScanResult>),
    /// The shard has opened its logs.
    Recovered {
        highest_producer_id: Option<i64>,
    },
    Serving(MetadataCounts),
    Finished,
    Failed(ShardsError),
    StopSignal(Arc<Lifecycle>),
    Task(MainThreadTask),
}

/// A message from the main thread to one shard. Each is sent once, in this order.
enum Command {
    /// All drivers are open. Shard 0 gets the metadata log, if that has been read, and scans the log directories.
    Start { wakers: Vec<Arc<dyn Waker>>, lifecycle: Arc<Lifecycle>, metadata: Option<Arc<Inspected>> },
    /// Open these logs.
    Recover(Box<ScanResult>),
    /// All shards have opened their logs, and this is the highest producer id in any of them.
    Serve { highest_producer_id: Option<i64> },
}

/// The running shards.
pub struct Shards {
    commands: Vec<Sender<Command>>,
    reports: Receiver<Report>,
    /// Present once a stop signal has arrived.
    shutdown: Option<ShutdownWatch>,
    /// The highest producer id in any log.
    highest_producer_id: Option<i64>,
    live: Reconfigurer,
    pub(crate) supplements: Vec<SupplementSlot>,
    /// What the read caches may borrow, once the logs are open.
    pub(crate) cache_budget: Arc<CacheBudget>,
    /// Each shard's channel for metrics requests, and the shared lifecycle state. Present once the drivers are open.
    pub observed: Option<(Vec<crate::metrics::ProbeSender>, Arc<Lifecycle>)>,
    /// The capabilities of the I/O driver.
    pub caps: Caps,
}

/// Shards that have their threads and drivers, and have not touched a log directory yet.
pub(crate) struct Spawned {
    shards: Shards,
    wakers: Vec<Arc<dyn Waker>>,
    lifecycle: Arc<Lifecycle>,
}

impl Spawned {
    /// Recovers and opens all logs. `metadata` is the shared metadata log, if it was read since the directories were
    /// locked.
    pub(crate) fn open_logs(self, mut metadata: Option<Arc<Inspected>>) -> Result<Shards, ShardsError> {
        let Spawned { mut shards, wakers, lifecycle } = self;
        for inbox in &shards.commands {
            let (wakers, lifecycle) = (wakers.clone(), Arc::clone(&lifecycle));
            shards.send(inbox, Command::Start { wakers, lifecycle, metadata: metadata.take() })?;
        }

        // Start the output threads for the banner while shard 0 scans.
        let _ = (output::out(), output::err());

        let Report::Scanned(scanned) = shards.next_startup_report()? else { return Err(ShardsError::Gone) };
        shards.cache_budget = scanned.cache_budget();
        for (inbox, logs) in shards.commands.iter().zip(scanned.split_by_shard(wakers.len())) {
            shards.send(inbox, Command::Recover(Box::new(logs)))?;
        }
        for _ in 0..wakers.len() {
            if let Report::Recovered { highest_producer_id: highest } = shards.next_startup_report()? {
                shards.highest_producer_id = shards.highest_producer_id.max(highest);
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
        Shards::spawn(settings, bindings, signals, None)?.open_logs(None)
    }

    /// Starts the threads, and waits until each has its I/O driver.
    pub(crate) fn spawn(
        settings: &ShardSettings,
        bindings: Vec<Bindings>,
        signals: Signals,
        remote: Option<&RemoteStorage>,
    ) -> Result<Spawned, ShardsError> {
        let mut threads = Vec::new();
        let spawned = Shards::spawn_into(&mut threads, settings, bindings, signals, remote);

        // The command channels are closed now, so the threads exit. The failure may be a lack of file descriptors, and
        // the caller needs those that the threads release in order to remove a newly created log directory.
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
        remote: Option<&RemoteStorage>,
    ) -> Result<Spawned, ShardsError> {
        let (to_main, reports) = channel();
        let mut shards = Shards {
            commands: Vec::new(),
            reports,
            shutdown: None,
            highest_producer_id: None,
            live: settings.live.clone(),
            supplements: Vec::new(),
            cache_budget: Arc::default(),
            observed: None,
            caps: Caps::default(),
        };

        let mut probes = Vec::new();
        for (shard, (mailboxes, bindings)) in mailboxes::mesh(settings.shards).into_iter().zip(bindings).enumerate() {
            let (to_shard, inbox) = channel();
            let (probe_sender, probe_receiver) = channel();
            probes.push(probe_sender);
            let supplement = SupplementSlot::default();
            shards.supplements.push(Arc::clone(&supplement));
            let shard_thread = ShardThread {
                index: shard,
                settings: settings.clone(),
                mailboxes,
                bindings,
                commands: inbox,
                probes: probe_receiver,
                supplement,
                remote: remote.cloned(),
                to_main: to_main.clone(),
            };

            let thread = thread::Builder::new().name(format!("shard-{shard}")).spawn(move || shard_thread.run());
            threads.push(thread.map_err(system("start a thread"))?);
            shards.commands.push(to_shard);
        }

        let mut wakers: Vec<Option<Arc<dyn Waker>>> = vec![None; settings.shards];
        for _ in 0..settings.shards {
            if let Report::DriverReady { shard, waker, caps } = shards.next_startup_report()? {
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

    /// Lets clients connect, and returns once every shard serves.
    pub fn serve(&mut self) -> Result<MetadataCounts, ShardsError> {
        for inbox in &self.commands {
            self.send(inbox, Command::Serve { highest_producer_id: self.highest_producer_id })?;
        }

        let mut counts = MetadataCounts::default();
        for _ in 0..self.commands.len() {
            if let Report::Serving(reported) = self.next_startup_report()? {
                counts = reported;
            }
        }
        Ok(counts)
    }

    /// Waits until a signal has stopped all shards, or one has failed.
    pub fn wait(mut self) -> Result<(), ShardsError> {
        let mut running = self.commands.len();
        while running > 0 {
            match self.receive()? {
                Report::Finished => running -= 1,
                Report::Failed(error) => return Err(error),
                Report::DriverReady { .. }
                | Report::Scanned(_)
                | Report::Recovered { .. }
                | Report::Serving(_)
                | Report::StopSignal(_)
                | Report::Task(_) => {}
            }
        }
        tracing::info!("stopped cleanly");
        Ok(())
    }

    /// Returns the next report during startup, where a failure or a stop signal is an error.
    fn next_startup_report(&mut self) -> Result<Report, ShardsError> {
        match self.receive()? {
            Report::Failed(error) => Err(error),
            Report::StopSignal(_) => Err(ShardsError::StoppedEarly),
            report => Ok(report),
        }
    }

    /// The next report. Tasks for the main thread that arrive first are run.
    fn receive(&mut self) -> Result<Report, ShardsError> {
        loop {
            match self.receive_one()? {
                Report::Task(task) => self.live.apply(&task),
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
        // A shard that has exited has reported why.
        inbox.send(command).map_err(|_| match self.reports.try_recv() {
            Ok(Report::Failed(error)) => error,
            _ => ShardsError::Gone,
        })
    }
}

fn system(what: &'static str) -> impl FnOnce(io::Error) -> ShardsError {
    move |error| ShardsError::System { what, error }
}
