//! Starts a node from its command line, serves until a signal, and shuts down.
//!
//! `plan` decides, without I/O, how the node enters its cluster. [`start_with`] carries the plan out, and each step is
//! checked before the next one changes anything: settings, cluster, log directories, ports, I/O driver, identity, and
//! then the shards.

mod cluster;
mod mounts;
mod plan;
mod settings;
mod storage;

#[doc(hidden)]
pub use crate::compat::in_boot::*;

pub(crate) use mounts::AUTO_FORMAT;

use crate::banner::Banner;
use crate::budget::{ShardBudget, TaskLimit, without_registry};
use crate::cache_memory::{self, CachePolicy};
use crate::cluster::standalone;
use crate::config::listeners::Listener;
use crate::config::{Config, ConfigError, Environment, notice};
use crate::credential_reload::CredentialReloader;
use crate::driver::{self, Choice, OpenError};
use crate::endpoints::{self, BoundListener, ControllerSockets, EndpointError};
use crate::identity::IdentityError;
use crate::log_dirs::LogDirsError;
use crate::machine::{self, Machine};
use crate::remote_storage::{ConfiguredBucket, RemoteStorage};
use crate::shards::{MetadataCounts, Shards, ShardsError};
use crate::start_args::StartArgs;
use crate::sys::{self, Signals};
use crate::systemd::{self, State};
use crate::transports::{self, PrepareError, Prepared};
use crate::zookeeper::{ZooKeeper, ZooKeeperError};
use crate::{data_dir, ensemble, format_state, initial_topics, journal_dirs, metrics, output};
use broker::config::{Layers, TopicSettings, Values};
use broker::store::Durability;
use node_storage::quorum_log::Inspected;
use plan::{Facts, MetadataLog, StartupPlan};
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::LockedDirs;
use transport::Plugin;

/// Why the broker did not start, or did not shut down cleanly.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The log directories cannot be used.
    #[error(transparent)]
    LogDirs(#[from] LogDirsError),
    /// A listener cannot be bound.
    #[error(transparent)]
    Endpoints(#[from] EndpointError),
    /// `meta.properties` cannot be used or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The certificate for QUIC cannot be loaded or created.
    #[error(transparent)]
    Quic(#[from] PrepareError),
    /// `zookeeper.listener` cannot be opened.
    #[error(transparent)]
    ZooKeeper(#[from] ZooKeeperError),
    /// The cluster at `zookeeper.connect` cannot be joined.
    #[error("{0}")]
    Ensemble(String),
    /// The requested I/O driver is not available.
    #[error("{0}. Choose another with --io, or let --io auto find one")]
    Driver(#[from] OpenError),
    /// The shards failed to start or to stop.
    #[error(transparent)]
    Shards(#[from] ShardsError),
    /// Another startup step failed.
    #[error("cannot {what}: {error}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// Its error.
        error: io::Error,
    },
}

fn system(what: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::System { what, error }
}

/// Starts a broker, serves until a signal, and shuts it down cleanly.
pub fn start(args: &StartArgs) -> Result<(), StartError> {
    start_with(args, &[])
}

/// As [`start`], with transport plugins beside the built-in transports. If a plugin has a dialer, it carries the
/// connections to other nodes.
pub fn start_with(args: &StartArgs, plugins: &[&dyn Plugin]) -> Result<(), StartError> {
    // A step that reads the metadata log passes the result to the next one, so that the log is decoded only once.
    let mut unlocked_log = None;
    let loaded = Config::load_keeping(args, &mut unlocked_log)?;
    let bucket = ConfiguredBucket::open(&loaded).map_err(io::Error::other).map_err(system("use the bucket"))?;
    let (mut config, is_controller_optional) = complete_config(args, loaded, unlocked_log.as_ref())?;
    notice::log_all(&config.notices);
    crate::kerberos::check(&config).map_err(system("use Kerberos"))?;
    let reloader = CredentialReloader::start(&config.security, &config.statics).map_err(system("start a thread"))?;
    let monitoring = metrics::start(&config, reloader.clone()).map_err(system("start a thread"))?;

    // Joining a cluster may block for as long as no controller responds.
    let plan = StartupPlan::new(Facts::gather(args, &config, is_controller_optional));
    if plan.metadata_log != MetadataLog::Shared {
        mounts::check_new_cluster(&config).map_err(io::Error::other).map_err(system("create a cluster"))?;
    }
    let membership = cluster::enter(plan.entry, &mut config, args)?;
    if let Some(reloader) = &reloader {
        cluster::check_stored_trust(reloader, &config)
            .map_err(io::Error::other)
            .map_err(system("apply the dynamic TLS settings"))?;
    }

    // The shards inherit the signal mask, so that only the signal thread receives signals.
    let signals = Signals::block().map_err(system("block signals"))?;
    let (machine, tasks) = (Machine::probe(), TaskLimit(machine::tasks_max()));
    let tasks = if bucket.is_some() { tasks.without_tiering() } else { tasks };
    let for_shards =
        Machine { memory_bytes: without_registry(&config.statics, machine.memory_bytes), ..machine.clone() };
    let shard_count = plan::shard_count(args.shards, &for_shards, tasks);
    warn_if_too_many_shards(shard_count, &for_shards);
    let journal_dirs =
        journal_dirs::check(&config.statics, &config.data_dirs).map_err(system("use log.journal.dirs"))?;

    // The previous process on these log directories may still hold its ports, so the locks are taken first. If no
    // directory exists yet, the ports come first, so that a port conflict leaves no directory behind.
    let cores = config.core_endpoints.then(|| endpoints::check(&config.listeners, shard_count)).transpose()?;
    let bind = || -> Result<_, StartError> {
        let sockets = endpoints::bind_all(&config, shard_count, cores)?;
        Ok((sockets, config.zookeeper.as_ref().map(ZooKeeper::start).transpose()?))
    };
    let bound_early = if config.data_dirs.iter().any(|dir| dir.exists()) { None } else { Some(bind()?) };
    let mut dirs = LockedDirs::open(&config.data_dirs)?;
    dirs.check_generations()?;
    let checked_log = dirs.check_metadata_log(&plan, &config, unlocked_log)?;
    let (sockets, zookeeper) = bound_early.map_or_else(bind, Ok)?;
    let (controller_address, controller_sockets) = bind_controller(&plan, &config)?.unzip();
    let additional_sockets = ControllerSockets::bind_additional(&config)?;

    let paths = dirs.usable_paths();
    let choice = choose_driver(args, tasks, shard_count, &paths, journal_dirs)?;

    let identity = dirs.establish_identity(&plan, membership, &mut config)?;
    if config.core_endpoints {
        endpoints::check_id(identity.node_id)?;
    }
    storage::disable_unknown_retention(&mut config, args, &paths);
    if let Some(warning) = &choice.warning {
        tracing::warn!("{warning}");
    }

    let (budget, remote) =
        start_tiering(bucket, &paths[0], shard_count, &for_shards).map_err(system("start a thread"))?;
    let sizing = settings::Sizing { shards: shard_count, budget };
    let mut settings = settings::for_shards(sizing, &config, &for_shards, &identity, &choice, &dirs, &sockets)?;
    let environment = Environment::of_start(args);
    let security = &mut Arc::make_mut(&mut settings.broker).security;
    security.first_users.extend(environment.initial_users(&config));
    security.has_rejected_store = reloader.as_ref().map(|it| it.has_rejected_store()).unwrap_or_default();
    settings.live.zookeeper.clone_from(&zookeeper);
    settings.live.renewal = reloader;
    settings.pushes.clone_from(&monitoring.pushes);

    // Each transport has its own memory budget, so that a flood over one does not affect the clients of the others.
    settings.limits.budget_bytes /= transports::count(&config) + plugins.len();
    let prepared = Prepared::prepare(&config, &sockets, &paths, &identity, shard_count, args.congestion.into())?;
    settings.live.renewal.iter().for_each(|reloader| reloader.attach_quic(&prepared.renewables));
    endpoints::log_udp_limits(&sockets);
    let bindings =
        transports::bindings(&settings, &sockets, controller_sockets, additional_sockets, &prepared, plugins)
            .map_err(system("listen"))?;

    // Starting the threads is the last step whose failure leaves the log directories unchanged.
    let spawned = Shards::spawn(&settings, bindings, signals, remote.as_ref())?;
    dirs.commit()?;
    let watch = mounts::watch(&paths).map_err(system("start a thread"))?;
    let mut shards = spawned.open_logs(checked_log)?;

    let (addresses, driver_notes) = (bound_addresses(&sockets), shards.caps.notes.clone());
    let durability = durability_line(&config);
    let banner = Banner {
        listeners: &addresses,
        controller: controller_address,
        zookeeper: zookeeper.as_ref().map(|started| started.address.as_str()),
        for_operators: &monitoring.addresses,
        transports: config.transports,
        quic: &prepared,
        data_dirs: &settings.data_dirs,
        cluster_id: &identity.cluster_id,
        node_id: identity.node_id,
        driver: &choice,
        driver_notes: &driver_notes,
        shards: settings.shards,
        cores: settings.cores.as_deref(),
        quota: machine.quota,
        memory_bytes: machine.memory_bytes,
        durability: &durability,
    };
    print(&banner.text_with_bucket(remote.as_ref().map(RemoteStorage::location)));
    if let Some(remote) = &remote {
        monitoring.attach_bucket(remote.counters());
    }
    monitoring.attach_starting(shards.supplements[0].clone());

    match shards.serve() {
        Ok(counts) => {
            if plan.removes_standalone_marker {
                standalone::unmark(&paths[0]);
            }
            if let Some((probes, lifecycle)) = shards.observed.take() {
                monitoring.attach_with(&config, &settings, probes, shards.supplements.clone(), lifecycle);
            }
            initial_topics::create(&environment.initial_topics, monitoring.own_client())
                .map_err(system("start a thread"))?;

            announce_ready(&banner, &config, &sockets, counts);
            sys::release_free_memory();
            let policy = CachePolicy::new(&config.statics, machine.memory_bytes, budget.total_bytes(shard_count));
            cache_memory::lend(Arc::clone(&shards.cache_budget), policy).map_err(system("start a thread"))?;
            data_dir::keep_reserves(settings.data_dirs.clone()).map_err(system("start a thread"))?;
        }
        Err(ShardsError::StoppedEarly) => {}
        Err(error) => return Err(error.into()),
    }

    // The log directories stay locked until every shard has closed its logs.
    shards.wait()?;
    watch.finish();
    drop(dirs);
    Ok(())
}

/// Returns the configuration, and whether the node's controller listener is [optional](standalone).
fn complete_config(args: &StartArgs, loaded: Config, log: Option<&Inspected>) -> Result<(Config, bool), StartError> {
    node_storage::tiered::check(&loaded.data_dirs, loaded.statics.get("metadata.log.dir").map(Path::new))
        .map_err(io::Error::other)
        .map_err(system("take over Kafka's log directories, so nothing was changed"))?;

    let config = ensemble::configure(args, loaded).map_err(|error| match error {
        ensemble::ConfigureError::Refused(why) => StartError::Ensemble(why),
        ensemble::ConfigureError::Config(error) => StartError::Config(error),
    })?;
    if !config.shares_metadata_log() && format_state::is_standalone(&config.data_dirs) {
        return Ok((standalone::open(config, args, log), true));
    }
    Ok((config, false))
}

fn warn_if_too_many_shards(shards: usize, machine: &Machine) {
    let shards_max = ShardBudget::shards_max(machine.memory_bytes);
    if shards > shards_max {
        let mib = machine.memory_bytes >> 20;
        tracing::warn!(
            "--shards {shards}: {mib} MiB of memory are enough for {shards_max}; under load the process may be OOM-killed"
        );
    }
}

/// Starts the tiering service if there is a bucket. Returns each shard's remaining memory budget, and the service.
fn start_tiering(
    bucket: Option<ConfiguredBucket>,
    log_dir: &Path,
    shards: usize,
    machine: &Machine,
) -> io::Result<(ShardBudget, Option<RemoteStorage>)> {
    let budget = ShardBudget::share(machine.memory_bytes, shards);
    let Some(bucket) = bucket else { return Ok((budget, None)) };
    let (local, remote) = budget.split_for_tiering();
    Ok((local, Some(bucket.start(log_dir, shards, remote)?)))
}

/// Binds the first controller listener. Returns `None` if the node has none, or if an optional one cannot be bound.
fn bind_controller(
    plan: &StartupPlan,
    config: &Config,
) -> Result<Option<(SocketAddr, ControllerSockets)>, EndpointError> {
    let Some(address) = config.controller().map(|listener| listener.bind) else { return Ok(None) };
    match ControllerSockets::bind(address, config) {
        Ok(sockets) => Ok(Some((address, sockets))),
        Err(error) if plan.is_controller_optional => {
            tracing::warn!("the controller listener stays closed, so no other node can join: {error}");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Sizes the disk thread pools, and chooses the I/O driver.
fn choose_driver(
    args: &StartArgs,
    tasks: TaskLimit,
    shard_count: usize,
    log_dirs: &[PathBuf],
    journal_dirs: BTreeSet<PathBuf>,
) -> Result<Choice, OpenError> {
    let mut disk_threads = tasks.disk_threads(shard_count, log_dirs.to_vec());
    // A journal has few operations in flight, so its pool takes no share of the threads.
    disk_threads.dirs.extend(journal_dirs);
    disk_threads.install();

    driver::choose(args.io, log_dirs, shard_count)
}

/// Prints the banner's last lines, and notifies systemd.
fn announce_ready(banner: &Banner<'_>, config: &Config, sockets: &[BoundListener], counts: MetadataCounts) {
    if config.is_in_kafkas_place {
        print(&format!("{}\n", banner.kafka_ready_line()));
    }
    if let Some(line) = banner.advertising(&advertised(config, sockets)) {
        print(&format!("{line}\n"));
    }
    print(&format!("{}\n", banner.ready(counts)));
    systemd::notify(State::Ready);
}

/// Every bound address, with the name of its listener.
fn bound_addresses(sockets: &[BoundListener]) -> Vec<(String, SocketAddr)> {
    sockets.iter().flat_map(|bound| bound.addresses().map(|address| (bound.name.clone(), address))).collect()
}

/// The advertised address of each listener, or its bound addresses if it advertises none.
fn advertised(config: &Config, sockets: &[BoundListener]) -> Vec<String> {
    let of = |(listener, bound): (&Listener, &BoundListener)| match listener.advertised {
        Some(_) => vec![listener.reached_at(bound.address())],
        None => bound.addresses().map(|address| address.to_string()).collect(),
    };
    config.listeners.iter().zip(sockets).flat_map(of).collect()
}

/// Describes the default durability, for the banner. The metadata is not loaded yet, so [`Reconfigurer`] warns later if
/// a dynamic config changes it.
fn durability_line(config: &Config) -> String {
    let none = Values::new();
    let durability =
        TopicSettings::default_durability(Layers { broker: &none, cluster: &none, statics: &config.statics });
    match durability {
        Durability::Fsync => "fsync: acknowledged once the disk has it; survives a power cut".to_owned(),
        Durability::Interval { ms } => {
            format!(
                "interval: acknowledged when written, flushed within {ms} ms; a power cut may take the last records"
            )
        }
        Durability::None => {
            "none: acknowledged when written; survives kill -9, a power cut may take records".to_owned()
        }
    }
}

/// Prints part of the banner. The flushes keep it in order with the log lines on standard error.
fn print(text: &str) {
    output::err().flush();
    output::out().print(text.as_bytes());
    output::out().flush();
}
