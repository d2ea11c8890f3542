//! From a command line to serving shards, and back. Each step checks before the next one touches anything: settings, data
//! folders, ports, identity, driver, then threads.

#[doc(hidden)]
pub use crate::compat::in_boot::*;

use crate::args::StartArgs;
use crate::banner::Banner;
use crate::budget::{CleanerShare, ConnectionBudget, ShardBudget, TaskLimit};
use crate::cluster::{join, standalone};
use crate::config::listeners::Listener;
use crate::config::{Config, ConfigError, Environment, notice};
use crate::credential_reload::CredentialReloader;
use crate::data_dir::{self, NOT_BY_FIRST};
use crate::driver::{self, Choice, OpenError};
use crate::endpoints::{self, BoundListener, EndpointError};
use crate::identity::{self, Identity, IdentityError};
use crate::initial_users;
use crate::log_dirs::{LogDirsError, Places};
use crate::logging;
use crate::machine::Machine;
use crate::metadata_log;
use crate::output;
use crate::reconfig::Reconfigurer;
use crate::request_kinds;
use crate::shards::{ShardSettings, Shards, ShardsError};
use crate::sys::{self, Signals};
use crate::systemd::{self, State};
use crate::transports::{self, PrepareError, Prepared};
use crate::zookeeper::{ZooKeeper, ZooKeeperError};
use broker::BrokerSettings;
use broker::config::broker::HOST_DEFAULT_PREFIX;
use broker::config::resource::ResourceType;
use broker::config::{Layers, TopicSettings, Values};
use broker::metadata::features::BOOTSTRAP_PREFIX;
use broker::settings::ListenerSettings;
use broker::store::Durability;
use engine::log::LogLimits;
use node_storage::member::{check_never_shared, is_member};
use protocol::Uuid;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use transport::{Admission, Limits, Plugin};

/// Why the broker did not start, or did not end well.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data folders.
    #[error(transparent)]
    LogDirs(#[from] LogDirsError),
    /// An address.
    #[error(transparent)]
    Endpoints(#[from] EndpointError),
    /// The broker's identity.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A transport's certificate.
    #[error(transparent)]
    Quic(#[from] PrepareError),
    /// `zookeeper.listener`.
    #[error(transparent)]
    ZooKeeper(#[from] ZooKeeperError),
    /// `zookeeper.connect`.
    #[error("{0}")]
    Ensemble(String),
    /// The driver that was asked for.
    #[error("{0}. Choose another with --io, or let --io auto find one")]
    Driver(#[from] OpenError),
    /// The shards.
    #[error(transparent)]
    Shards(#[from] ShardsError),
    /// A system call of boot itself.
    #[error("cannot {what}: {error}")]
    System {
        /// What was tried.
        what: &'static str,
        /// The system's answer.
        error: io::Error,
    },
}

fn system(what: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::System { what, error }
}

/// Our private directories in log directories that were Kafka's until this start. A refused start removes them, while it still holds
/// the locks, so that Kafka can start there again.
struct Adoptions(Vec<PathBuf>);

impl Drop for Adoptions {
    fn drop(&mut self) {
        for dir in &self.0 {
            // The reason of the refusal matters more than a failure here.
            let _ = std::fs::remove_dir_all(dir);
        }
    }
}

/// Starts a broker, serves until a signal, and ends it cleanly.
pub fn start(args: &StartArgs) -> Result<(), StartError> {
    start_with(args, &[])
}

/// As [`start`], with more transports beside the built-in ones. If one has a dialer, it carries the links.
pub fn start_with(args: &StartArgs, plugins: &[&dyn Plugin]) -> Result<(), StartError> {
    // Each step that reads the metadata log passes it on, so that it is decoded once.
    let mut unlocked_log = None;
    let loaded = Config::load_keeping(args, &mut unlocked_log)?;
    node_storage::tiered::check(&loaded.data_dirs, loaded.statics.get("metadata.log.dir").map(Path::new))
        .map_err(io::Error::other)
        .map_err(system("take over Kafka's log directories, so nothing was changed"))?;
    let mut config = crate::ensemble::configure(args, loaded)?;
    let is_controller_optional = !config.shares_metadata_log() && standalone::is_marked(&config.data_dirs);
    if is_controller_optional {
        config = standalone::open(config, args, unlocked_log.as_ref());
    }
    notice::log_all(&config.notices);
    let renewal = CredentialReloader::start(&config.security, &config.statics).map_err(system("start a thread"))?;
    let observed = crate::metrics::start(&config, renewal.clone()).map_err(system("start a thread"))?;
    let past = if is_controller_optional && join::Past::of(&config.data_dirs) != join::Past::Joined {
        // Its file names only its own port, and the node does without that if another has it.
        join::Past::Alone
    } else if join::is_first_node(&config, args) {
        let listener = config.controller().filter(|_| args.controller.is_some());
        join::check_no_quorum(&config)
            .and_then(|()| listener.map_or(Ok(()), |own| join::quorum_probe::check_none(own.bind)))
            .map_err(|why| ShardsError::Cluster(format!("nothing was changed; {why}")))?;
        join::Past::Alone
    } else {
        if args.join_address().is_some() {
            join::waiting::for_controller(&config);
        }
        let past = join::wait_for_cluster(&mut config, args.properties.as_deref())?;
        join::check_levels(&config)
            .and_then(|()| join::check_same_cluster(&config, args))
            .map_err(|why| ShardsError::Cluster(format!("nothing was changed; {why}")))?;
        past
    };
    if let Some(renewal) = &renewal {
        check_stored_trust(renewal, &config)
            .map_err(io::Error::other)
            .map_err(system("apply the dynamic TLS settings"))?;
    }
    // Blocked before any thread starts, so that only the one that waits for them gets them.
    let signals = Signals::block().map_err(system("block signals"))?;
    let machine = Machine::probe();
    let shards_max = ShardBudget::shards_max(machine.memory_bytes);
    let tasks = TaskLimit(crate::machine::tasks_max());
    let shards = args.shards.map_or(machine.parallelism().min(shards_max).min(tasks.shards_max()), usize::from);
    if shards > shards_max {
        let mib = machine.memory_bytes >> 20;
        tracing::warn!(
            "--shards {shards}: {mib} MiB of memory are enough for {shards_max}; under load the process may be OOM-killed"
        );
    }
    let journal_dirs =
        crate::journal_dirs::check(&config.statics, &config.data_dirs).map_err(system("use log.journal.dirs"))?;
    let cores = if config.core_endpoints { Some(endpoints::check(&config.listeners, shards)?) } else { None };
    let bind = || -> Result<_, StartError> {
        let sockets = endpoints::bind_all(&config, shards, cores)?;
        Ok((sockets, config.zookeeper.as_ref().map(ZooKeeper::start).transpose()?))
    };
    // A broker that served these folders may still hold its ports; where there are none yet, a port that is taken leaves none.
    let early = if config.data_dirs.iter().any(|dir| dir.exists()) { None } else { Some(bind()?) };
    let places = Places::open(&config.data_dirs)?;
    let dirs = places.usable();
    let mut adoptions = Adoptions(dirs.iter().filter_map(|dir| dir.adoption()).collect());
    // Recovery shares a private log, and marks the log directory when that cannot fail any more.
    let is_shared = past != join::Past::Alone;
    let home = &dirs[0].path;
    if home.join(metadata_log::rebuild::REBUILT).exists() {
        return Err(ShardsError::Metadata("`ringlog rebuild-metadata` was interrupted. Run it again".to_owned()).into());
    }
    if !is_shared {
        check_never_shared(home).map_err(ShardsError::Metadata)?;
    }
    // Shard 0 would refuse too, but only after recovery has changed the log directories.
    let needs_check = if is_controller_optional { is_member(home) } else { is_shared && config.controller().is_some() };
    let check = || -> io::Result<_> {
        let log = crate::stopped::reinspect(home, unlocked_log)?;
        match config.cluster.as_ref().filter(|_| !is_controller_optional) {
            Some(cluster) => log.check_startable(cluster)?,
            None => standalone::check(&log, home, config.node_id)?,
        }
        Ok(Arc::new(log))
    };
    let checked_log = needs_check.then(check).transpose().map_err(|error| {
        // A dry run of `rebuild-metadata` sees only partitions that have a directory.
        for error in dirs.iter().filter_map(|dir| crate::stopped::replay_journals(&dir.path).err()) {
            tracing::error!("a journal was not replayed, so keep its file: {error}");
        }
        LogDirsError::Io { path: home.join(metadata_log::FOLDER), error }
    })?;
    let (sockets, zookeeper) = early.map_or_else(bind, Ok)?;
    let controller = config.controller().map(|own| own.bind);
    let controller_socket = match controller.map(|address| endpoints::ControllerSockets::bind(address, &config)) {
        Some(Err(error)) if is_controller_optional => {
            tracing::warn!("the controller listener stays closed, so no other node can join: {error}");
            None
        }
        bound => bound.transpose()?,
    };
    let controller = controller.filter(|_| controller_socket.is_some());
    let additional_sockets = endpoints::ControllerSockets::bind_additional(&config)?;
    let paths: Vec<PathBuf> = dirs.iter().map(|dir| dir.path.clone()).collect();
    let mut disk_threads = tasks.disk_threads(shards, paths.clone());
    // A journal has few operations in flight, so its pool takes no share of the threads.
    disk_threads.dirs.extend(journal_dirs);
    disk_threads.install();
    let choice = driver::choose(args.io, &paths, shards)?;
    let is_new_cluster = past == join::Past::Alone && dirs.iter().all(|dir| dir.is_new);
    if is_new_cluster && (config.is_set_up || config.shares_metadata_log()) {
        let shown = paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
        tracing::info!("{shown} is empty: creating a new cluster. If there should be data, is the disk mounted?");
    }
    let identity = identity::establish_as(&paths, config.node_id, config.cluster_id.as_deref())?;
    if let Some(id) = config.cluster_id.as_ref().filter(|id| **id != identity.cluster_id) {
        tracing::warn!(
            "CLUSTER_ID: the data belongs to cluster {}, not {id}; using the stored id",
            identity.cluster_id
        );
    }
    if past == join::Past::Alone && config.shares_metadata_log() {
        std::fs::create_dir_all(paths[0].join(metadata_log::released::HOME)).map_err(system("write to .ringlog"))?;
    } else if is_shared {
        if !is_member(&paths[0]) {
            crate::cluster::files::inherit(&paths).map_err(system("keep Kafka's high watermarks"))?;
        }
        past.mark(&paths[0]).map_err(system("write .ringlog/member"))?;
    }
    if let Some(cluster) = &mut config.cluster {
        cluster.directory_ids = directory_ids(&places, &identity)?;
        cluster.metadata_directory = places.paths().iter().position(|path| *path == paths[0]).unwrap_or(0);
    } else if is_controller_optional {
        // Writes a missing id, which `cluster recover` needs to reopen the listener.
        directory_ids(&places, &identity)?;
    }
    if config.core_endpoints {
        endpoints::check_id(identity.node_id)?;
    }
    // A node that came empty to its cluster has a copy of the metadata log, which only looks like one of Kafka.
    if config.is_retention_unknown && args.join_address().is_none() && paths.iter().any(|path| is_from_kafka(path)) {
        tracing::warn!(
            "this log directory comes from Kafka, and its server.properties was not given: retention \
             (log.retention.*) is unknown, so no record expires. Start with that file, or with --override \
             log.retention.hours=168 for a week"
        );
        config.statics.insert("log.retention.ms".to_owned(), "-1".to_owned());
    }
    if let Some(warning) = &choice.warning {
        tracing::warn!("{warning}");
    }
    let mut settings = settings(shards, &config, &machine, &identity, &choice, &places, &sockets)?;
    let environment = Environment::of_start(args);
    Arc::make_mut(&mut settings.broker).security.first_users.extend(environment.initial_users(&config));
    // Each transport has its part, so that a flood over one leaves the clients of the others alone.
    settings.limits.budget_bytes /= transports::count(&config) + plugins.len();
    settings.running = dirs.iter().map(|dir| Arc::clone(&dir.running)).collect();
    settings.live.zookeeper.clone_from(&zookeeper);
    settings.live.renewal = renewal;
    settings.pushes.clone_from(&observed.pushes);
    let durability = durability_line(&config);
    let prepared = Prepared::prepare(&config, &sockets, &paths, &identity, shards, args.congestion.into())?;
    settings.live.renewal.iter().for_each(|renewal| renewal.attach_quic(&prepared.renewables));
    endpoints::log_udp_limits(&sockets);
    let bindings = transports::bindings(&settings, &sockets, controller_socket, additional_sockets, &prepared, plugins)
        .map_err(system("listen"))?;
    let spawned = Shards::spawn(&settings, bindings, signals)?;

    // Up to here a failed start removes a new log directory again, so the others must not list it any earlier.
    places.keep();
    places.remember()?;
    adoptions.0.clear();
    let mut shards = spawned.open_logs(checked_log)?;
    let of = |bound: &BoundListener| bound.addresses().map(|at| (bound.name.clone(), at)).collect::<Vec<_>>();
    let addresses: Vec<(String, SocketAddr)> = sockets.iter().flat_map(of).collect();
    let notes = shards.caps.notes.clone();
    let banner = Banner {
        listeners: &addresses,
        controller,
        zookeeper: zookeeper.as_ref().map(|started| started.address.as_str()),
        for_operators: &observed.addresses,
        transports: config.transports,
        quic: &prepared,
        data_dirs: &settings.data_dirs,
        cluster_id: &identity.cluster_id,
        node_id: identity.node_id,
        driver: &choice,
        driver_notes: &notes,
        shards: settings.shards,
        cores: settings.cores.as_deref(),
        quota: machine.quota,
        memory_bytes: machine.memory_bytes,
        durability: &durability,
    };
    print(&banner.text());
    match shards.serve() {
        Ok(contents) => {
            if config.shares_metadata_log() && !is_controller_optional {
                standalone::unmark(&paths[0]);
            }
            if let Some((probes, lifecycle)) = shards.observed.take() {
                observed.attach_with(&config, &settings, probes, shards.supplements.clone(), lifecycle);
            }
            crate::initial_topics::create(&environment.initial_topics, observed.own_client())
                .map_err(system("start a thread"))?;
            if config.is_in_kafkas_place {
                print(&format!("{}\n", banner.kafka_ready_line()));
            }
            banner.advertising(&advertised(&config, &sockets)).into_iter().for_each(|line| print(&format!("{line}\n")));
            print(&format!("{}\n", banner.ready(contents)));
            systemd::notify(State::Ready);
            sys::release_free_memory();
            data_dir::keep_reserves(settings.data_dirs.clone()).map_err(system("start a thread"))?;
        }
        Err(ShardsError::StoppedEarly) => {}
        Err(error) => return Err(error.into()),
    }
    shards.wait()?;
    drop(places);
    Ok(())
}

/// What clients are told of each listener. One that advertises nothing is named by where it listens.
fn advertised(config: &Config, sockets: &[BoundListener]) -> Vec<String> {
    let of = |(listener, bound): (&Listener, &BoundListener)| match listener.advertised {
        Some(_) => vec![listener.reached_at(bound.address())],
        None => bound.addresses().map(|address| address.to_string()).collect(),
    };
    config.listeners.iter().zip(sockets).flat_map(of).collect()
}

/// The `directory.id` of each folder of `log.dirs`; zero for one that cannot be used.
fn directory_ids(places: &Places, identity: &Identity) -> Result<Vec<Uuid>, IdentityError> {
    let of = |(path, dir): (PathBuf, broker::log_dirs::LogDir)| {
        if dir.is_offline {
            return Ok(Uuid::ZERO);
        }
        let value = identity::directory_id(&path)?.map_or_else(|| identity::complete(&path, identity), Ok)?;
        value.parse().map_err(|_| IdentityError::Value {
            path,
            key: "directory.id",
            value,
            expected: "22 characters of base64",
        })
    };
    places.paths().into_iter().zip(places.log_dirs()).map(of).collect()
}

/// Refuses a start for the dynamic TLS settings in the local metadata log, before anything is written.
///
/// A node that has been in its cluster before checks only once it has caught up: they may have been corrected while it was down.
fn check_stored_trust(renewal: &CredentialReloader, config: &Config) -> Result<(), String> {
    let home = &config.data_dirs[0];
    let image = match join::Past::of(&config.data_dirs) {
        join::Past::Unused => crate::stopped::metadata_of_member(home),
        _ if !config.shares_metadata_log() => crate::stopped::metadata(home),
        _ => None,
    };
    let (Some(image), Ok(Some(identity))) = (image, identity::stored(home)) else { return Ok(()) };

    let none = Values::new();
    let of = |name: &str| image.configs(ResourceType::Broker, name).unwrap_or(&none);
    renewal.apply_config(Layers {
        broker: of(&identity.node_id.to_string()),
        cluster: of(""),
        statics: &config.statics,
    });
    renewal.check_trust()
}

/// Whether Kafka's topics there were taken over with Kafka's settings: the first release gave them limits of their own.
fn is_from_kafka(data: &Path) -> bool {
    metadata_log::has_kafkas(data) && data.join(NOT_BY_FIRST).exists()
}

fn settings(
    shards: usize,
    config: &Config,
    machine: &Machine,
    identity: &Identity,
    choice: &Choice,
    places: &Places,
    sockets: &[BoundListener],
) -> Result<ShardSettings, StartError> {
    let budget = ShardBudget::share(machine.memory_bytes, shards);
    let cleaner = CleanerShare::whole(shards, budget.tail_bytes);
    // Port 0 was a wish; what clients are told is what the system chose.
    let listeners = config.listeners.iter().zip(sockets).map(|(plan, bound)| ListenerSettings {
        name: plan.name.clone(),
        bind: bound.address(),
        advertised: plan.advertised.clone(),
    });
    let mut statics = config.statics.clone();
    statics.extend(crate::budget::client_memory_defaults(machine.memory_bytes, shards));
    // Kafka's default is shown where nothing else is known, and our data is elsewhere.
    let shown: Vec<String> = places.log_dirs().into_iter().map(|dir| dir.path).collect();
    statics.insert("log.dir".to_owned(), shown.join(","));
    let mut broker = BrokerSettings::new(identity.node_id, listeners.collect(), statics);
    if config.core_endpoints {
        broker.core_ports = sockets.iter().map(BoundListener::ports).collect();
    }
    broker.legacy_bytes_max = budget.legacy_bytes;
    broker.log_dirs = places.log_dirs();
    broker.cluster.clone_from(&config.cluster);
    if config.shares_metadata_log()
        && let Some(bootstrap) = crate::kafka_bootstrap::read(&config.data_dirs)
    {
        for (feature, level) in bootstrap.features() {
            broker.statics.insert(format!("{BOOTSTRAP_PREFIX}{feature}"), level.to_string());
        }
    }
    config.security.fill(&mut broker.security);
    broker.security.region_login = crate::config::listener_security::Security::region_login(&broker.statics)
        .map_err(|error| std::io::Error::other(error.why))
        .map_err(system("read region.sasl.jaas.config"))?;
    broker.security.first_users =
        initial_users::read(&config.data_dirs).map_err(system("read the users of --add-scram"))?;
    broker.security.kafkas_first_users = initial_users::of_kafka(&config.data_dirs, !config.shares_metadata_log());
    broker.security.secret = security::Secret(security::random::<32>().into());
    broker.loggers = logging::loggers();
    broker.cluster_id = Some(identity.cluster_id.clone());
    broker.incarnation = u64::from_ne_bytes(security::random());
    let (live, none) = (live(config)?, Values::new());
    broker.statics.extend(host_defaults(config, &live, shown.join(",")));
    for bound in sockets {
        live.admission.add_listener(bound.name.clone(), bound.addresses().collect());
    }
    live.limit_listeners(&broker, Layers { broker: &none, cluster: &none, statics: &config.statics });
    Ok(ShardSettings {
        shards,
        // A process that takes only some of its cores would take the same as every other container on the machine.
        cores: (machine.quota.is_none() && shards == machine.cores.len()).then(|| machine.cores.clone()),
        driver: choice.kind,
        rings: choice.rings.clone(),
        data_dirs: places.usable().iter().map(|dir| dir.path.clone()).collect(),
        log_dirs: places.paths(),
        running: Vec::new(),
        log_limits: LogLimits {
            scrub_interval_ms: config.scrub_interval_ms,
            scrub_bytes_per_s: config.scrub_bytes_per_s,
            relocate_bytes_per_s: config.relocate_bytes_per_s,
            clean_backoff_ms: Some(config.clean_backoff_ms),
            clean_keys_bytes: cleaner.keys_bytes(config.clean_keys_bytes),
            clean_bytes_per_s: cleaner.bytes_per_s(config.clean_bytes_per_s),
            read_files_max: crate::budget::read_files_max(live.descriptors, shards),
            ..budget.log_limits(config.retention_check_ms)
        },
        cold_bytes: budget.cold_bytes,
        limits: Limits {
            frame_bytes_max: config.request_bytes_max,
            idle_ms: config.idle_ms,
            budget_bytes: budget.network_bytes,
            is_large_ask: request_kinds::is_serialized,
            may_overtake: request_kinds::may_overtake,
            is_brief: request_kinds::is_produce,
            ..Limits::default()
        },
        live,
        share_connections: !config.core_endpoints,
        security: config.security.clone(),
        pushes: None,
        broker: Arc::new(broker),
    })
}

/// The defaults that depend on this host, for DescribeConfigs.
fn host_defaults(config: &Config, live: &Reconfigurer, log_dirs: String) -> impl Iterator<Item = (String, String)> {
    let connections = ConnectionBudget::share(live.descriptors, usize::MAX, None).max.min(i32::MAX as usize);
    let mut defaults = vec![("log.dirs", log_dirs), ("max.connections", connections.to_string())];

    let backlog = std::fs::read_to_string("/proc/sys/net/core/somaxconn").ok();
    defaults.extend(backlog.map(|text| ("socket.listen.backlog.size", text.trim().to_owned())));
    let ports = config.console.metrics.iter().chain(&config.console.admin);
    defaults.extend(ports.filter(|port| port.is_default).map(|port| (port.key, port.bind.to_string())));
    defaults.into_iter().map(|(key, value)| (format!("{HOST_DEFAULT_PREFIX}{key}"), value))
}

/// How many connections there may be.
fn live(config: &Config) -> Result<Reconfigurer, StartError> {
    let descriptors = sys::raise_descriptors().map_err(system("read the file descriptor limit"))?;
    let share = ConnectionBudget::share(descriptors, config.connections_max, config.connections_per_ip_max);
    tracing::debug!(descriptors, connections = share.max, per_address = share.per_ip_max, "connections are limited");
    let admission = Admission::new(share.max, share.per_ip_max, config.connections_per_ip_overrides.clone());
    Ok(Reconfigurer {
        admission: Arc::new(admission),
        descriptors,
        zookeeper: None,
        renewal: None,
        data_dirs: config.data_dirs.clone(),
    })
}

/// The durability of topics without overrides, for the banner. The metadata is not loaded yet: [`Reconfigurer`] warns if it changes this.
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

/// Start lines are for people. They stand behind what was logged before them, and before what is logged after.
fn print(text: &str) {
    output::err().flush();
    output::out().print(text.as_bytes());
    output::out().flush();
}
