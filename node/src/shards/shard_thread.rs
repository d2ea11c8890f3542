//! One shard's thread. It goes through the startup steps as the main thread commands, and then runs the event loop.

use super::{Command, Report, ShardSettings, ShardsError, system};
use crate::disk_reads::DiskReadQueue;
use crate::kafka_folder::Kafka;
use crate::lifecycle::Lifecycle;
use crate::mailboxes::Mailboxes;
use crate::metrics::{Probe, SupplementSlot};
use crate::remote_storage::RemoteStorage;
use crate::shard::Shard;
use crate::transports::{self, Bindings};
use crate::{driver, recover, security_checks, sys};
use broker::ShardId;
use broker::controller::plan::TakeOver;
use broker::internal::Direct;
use engine::io::Driver;
use engine::shard::Io;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use transport::{ListenContext, Role};

/// A shard releases its startup buffers this long after it starts to serve, so that its core is free for the rest of
/// the startup.
const RELEASE_AFTER_MS: u64 = 50;

/// What a shard's thread starts with.
pub(super) struct ShardThread {
    pub(super) index: usize,
    pub(super) settings: ShardSettings,
    pub(super) mailboxes: Mailboxes,
    pub(super) bindings: Bindings,
    pub(super) commands: Receiver<Command>,
    pub(super) probes: Receiver<Probe>,
    pub(super) supplement: SupplementSlot,
    pub(super) remote: Option<RemoteStorage>,
    pub(super) to_main: Sender<Report>,
}

impl ShardThread {
    /// Runs the shard until it has stopped or failed, and reports which.
    pub(super) fn run(self) {
        let to_main = self.to_main.clone();
        let outcome = match self.start_and_serve() {
            Ok(()) => Report::Finished,
            Err(error) => Report::Failed(error),
        };
        let _ = to_main.send(outcome);
    }

    fn start_and_serve(self) -> Result<(), ShardsError> {
        let ShardThread { index, settings, mailboxes, mut bindings, commands, probes, supplement, remote, to_main } =
            self;
        let report = |report| to_main.send(report).map_err(|_| ShardsError::Gone);
        let is_first = index == 0;

        // A shard can wake the others only once all have their drivers.
        let mut driver = open_driver(index, &settings)?;
        report(Report::DriverReady { shard: index, waker: driver.waker(), caps: driver.caps().clone() })?;
        let Ok(Command::Start { wakers, lifecycle, metadata }) = commands.recv() else { return Err(ShardsError::Gone) };
        driver.set_peers(wakers);
        let io = Io::new(driver);

        // Shard 0 scans the log directories, and every shard then recovers its own logs.
        if is_first {
            let (task_io, task_settings) = (io.clone(), settings.clone());
            let scan = async move { recover::scan_with(&task_io, &task_settings, metadata).await };
            report(Report::Scanned(io.block_on(scan, |_| {})?.into()))?;
        }
        let Ok(Command::Recover(logs)) = commands.recv() else { return Err(ShardsError::Gone) };
        let id = ShardId(u16::try_from(index).unwrap_or_else(|_| unreachable!("the command line allows 1024")));
        let (take_over, kafka) = (logs.take_over(), logs.kafka.clone());
        let (task_io, task_settings) = (io.clone(), settings.clone());
        let broker = io.block_on(
            async move { Box::pin(recover::open_broker::<Direct>(&task_io, id, &task_settings, *logs)).await },
            |_| {},
        )?;
        report(Report::Recovered { highest_producer_id: broker.highest_producer_id() })?;

        let Ok(Command::Serve { highest_producer_id }) = commands.recv() else { return Err(ShardsError::Gone) };
        let (limits, admission) = (settings.limits.clone(), Arc::clone(&settings.live.admission));
        let context = ListenContext { io: io.clone(), role: Role::Broker, limits, admission };
        let (transports, disk_reads) = (transports::initial(&context), DiskReadQueue::new(settings.cold_bytes));
        let mut shard =
            Shard::with_transports(io.clone(), transports, broker, mailboxes, Arc::clone(&lifecycle), disk_reads);

        // A send fails only if the process is exiting.
        let tasks = to_main.clone();
        shard.set_main_thread_sender(move |task| drop(tasks.send(Report::Task(task))));
        shard.supplement = supplement;
        shard.transport_budget_bytes = settings.limits.budget_bytes;
        shard.set_probes(probes, settings.pushes.clone());
        if let Some(remote) = &remote {
            remote.attach(&mut shard, io.with_driver(|driver| driver.waker()));
            if is_first {
                shard.probe_bucket(remote.location());
            }
        }
        if settings.share_connections {
            shard.enable_connection_migration();
        }
        connect_to_cluster(&mut shard, &io, &settings, &mut bindings).map_err(system("listen for other nodes"))?;

        // Shard 0 decides when clients may connect: once the node has joined its cluster and imported Kafka's topics.
        let is_loaded = shard
            .run_until(|shard| shard.is_loaded() && (!is_first || shard.has_joined() || shard.failure().is_some()));
        check(&shard, &settings)?;
        if is_loaded && is_first && import_topics(&mut shard, &take_over, highest_producer_id)? {
            admit_clients(&shard, &io, &settings, &lifecycle, kafka)?;
        }

        if shard.run_until(|_| lifecycle.is_open()) {
            shard.open_listeners(&mut bindings, &context).map_err(system("listen"))?;
            // Enable migration again, for the transports that `open_listeners` has just added.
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
        check(&shard, &settings)?;
        Ok(shard.run()?)
    }
}

/// Pins the thread to its core, and opens its I/O driver.
fn open_driver(shard: usize, settings: &ShardSettings) -> Result<Box<dyn Driver>, ShardsError> {
    if let Some(cores) = &settings.cores
        && let Err(error) = sys::pin_to(cores[shard])
    {
        tracing::info!("shard {shard} is not pinned to core {}: {error}", cores[shard]);
    }

    let mut driver = driver::open(settings.driver, &settings.rings)?;
    driver.hold(&settings.running).map_err(system("register the log directories' locks"))?;
    Ok(driver)
}

/// Opens the controller listener on shard 0, and sets up the connections to other nodes.
fn connect_to_cluster(
    shard: &mut Shard<Direct>,
    io: &Io,
    settings: &ShardSettings,
    bindings: &mut Bindings,
) -> io::Result<()> {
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

/// Fails if the shard cannot serve.
fn check(shard: &Shard<Direct>, settings: &ShardSettings) -> Result<(), ShardsError> {
    match shard.failure().map(str::to_owned) {
        None => Ok(()),
        Some(reason) if settings.broker.cluster().has_quorum_address() => Err(ShardsError::Cluster(reason)),
        Some(reason) => Err(ShardsError::Metadata(reason)),
    }
}

/// Imports the topics that were found on disk, such as Kafka's, into the metadata. Returns false if the shard stops
/// first.
fn import_topics(
    shard: &mut Shard<Direct>,
    topics: &TakeOver,
    highest_producer_id: Option<i64>,
) -> Result<bool, ShardsError> {
    let ids = shard.take_over(topics, highest_producer_id);
    let is_done = shard.run_until(|shard| shard.has_topics(&ids) || shard.startup_failure().is_some());
    match shard.startup_failure().filter(|_| !shard.has_topics(&ids)) {
        Some(reason) => Err(ShardsError::Metadata(reason.to_owned())),
        None => Ok(is_done),
    }
}

/// Runs the startup steps that need the complete metadata, and then lets every shard open its listeners.
fn admit_clients(
    shard: &Shard<Direct>,
    io: &Io,
    settings: &ShardSettings,
    lifecycle: &Lifecycle,
    kafka: Kafka,
) -> Result<(), ShardsError> {
    let (task_io, dir) = (io.clone(), settings.data_dirs[0].clone());
    io.spawn(async move { recover::finish_take_over(&task_io, &dir, &kafka).await });

    // Even the first client must get the dynamically configured certificate.
    if let Some(reloader) = &settings.live.renewal {
        reloader.apply_config(shard.broker().image().layers());
        reloader.check_trust().map_err(io::Error::other).map_err(system("apply the dynamic TLS settings"))?;
    }

    security_checks::run(shard.broker().image(), &settings.data_dirs);
    lifecycle.open();
    Ok(())
}
