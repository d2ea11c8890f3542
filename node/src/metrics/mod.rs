//! This node's metrics and health, for the `console` crate. Each shard keeps its own counters, without atomics. A
//! scrape sends every shard a [`Probe`] and sums the responses.
//!
//! `families` formats the sums for Prometheus, and `summary` for the web console. `client_routes` decides how the
//! console connects to the brokers.
//!
//! Among the metrics with Kafka's JMX names, unlike in Kafka, the leader also counts the ISR shrinks that the
//! controller makes, and the request count has no `version` label. The quantiles of `TotalTimeMs` are interpolated from
//! histogram buckets over about the last minute, and exclude the time to send the response.

mod client_memory;
mod client_routes;
mod families;
mod latent_problems;
mod probe;
mod regions;
mod remote_storage;
mod requests;
mod retention;
mod shares;
mod summary;
mod write_path;
mod zones;

pub use probe::{Probe, ProbeSender, ShardReading};
pub(crate) use probe::{Supplement, SupplementSlot};

#[doc(hidden)]
pub use crate::compat::in_metrics::*;

use crate::config::Config;
use crate::config::console::{Port, REGISTRY_NAME, registry_port};
use crate::credential_reload::CredentialReloader;
use crate::lifecycle::Lifecycle;
use crate::schema_registry::{Logins, SchemaRegistry};
use crate::{authenticator, listen, logging, output, sys};
use broker::BrokerSettings;
use broker::api::telemetry::Pushed;
use console::exposition::Exposition;
use console::{Authenticator, ClientRoutes, Console, Health, Listener, Node, Subject, Summary};
use probe::{Probes, Readings};
use security::Secret;
use security::acl::Groups;
use std::io::{self, IsTerminal};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};
use tiering::counters::Counters;

/// Where the console puts its token, in the first log directory.
pub(crate) const TOKEN_FILE: &str = ".ringlog/console-token";
/// The console's threads yield to the shards on their cores, but still get a tenth of the CPU.
const NICENESS: i32 = 10;
/// The most client telemetry pushes that wait to be decoded. Further ones are dropped.
const PUSHES_MAX: usize = 16;

/// This node, as the console queries it.
pub struct NodeMonitor {
    started: SystemTime,
    renewal: Option<Arc<CredentialReloader>>,
    access_token: Option<Secret<String>>,
    authenticator: Option<authenticator::Listeners>,
    registry: Arc<SchemaRegistry>,
    latency_window: Mutex<requests::Window>,
    /// Whether this node has been in the ISR of all its partitions since it started. It is never reset, or one lagging
    /// partition could take every broker out of a load balancer.
    has_caught_up: AtomicBool,
    /// Set if the node has a bucket.
    bucket_counters: OnceLock<Arc<Counters>>,
    /// The supplement of shard 0. Until that shard serves, it updates the slot without being asked.
    first_supplement: OnceLock<SupplementSlot>,
    /// Set once all shards serve.
    running: OnceLock<Running>,
}

struct Running {
    probes: Arc<Probes>,
    lifecycle: Arc<Lifecycle>,
    routes: Option<ClientRoutes>,
    /// One shard's memory budgets: for connections, the tail cache and disk reads.
    budgets: [usize; 3],
    connections_max: usize,
}

/// The running metrics and console listeners.
pub struct Monitoring {
    monitor: Arc<NodeMonitor>,
    /// The name and URL of each listener, for the banner.
    pub addresses: Vec<(&'static str, String)>,
    /// Receives the metrics that clients push (KIP-714).
    pub pushes: Option<SyncSender<Box<Pushed>>>,
}

/// Opens the listeners at once, so that health probes get responses during log recovery. A port that cannot be bound
/// does not fail the start.
pub fn start(config: &Config, renewal: Option<Arc<CredentialReloader>>) -> io::Result<Monitoring> {
    let access_token =
        config.statics.get(crate::config::console::TOKEN).map(|it| it.trim()).filter(|it| !it.is_empty());
    let registry_port = registry_port(config);
    let of_registry = authenticator::Listeners::of(config, registry_port.as_ref(), REGISTRY_NAME, renewal.clone());
    let monitor = Arc::new(NodeMonitor {
        started: SystemTime::now(),
        authenticator: authenticator::Listeners::of(config, config.console.admin.as_ref(), "ADMIN", renewal.clone()),
        registry: SchemaRegistry::new(config, Logins::new(config, of_registry)),
        renewal,
        access_token: access_token.map(|it| Secret(it.to_owned())),
        latency_window: Mutex::default(),
        has_caught_up: AtomicBool::new(false),
        bucket_counters: OnceLock::new(),
        first_supplement: OnceLock::new(),
        running: OnceLock::new(),
    });
    let is_broker = config.cluster.as_ref().is_none_or(|cluster| cluster.is_broker);
    let (metrics, admin) = (
        config.console.metrics.as_ref().map(|port| bind(port, config)),
        config.console.admin.as_ref().filter(|_| is_broker).map(|port| bind(port, config)),
    );
    let mut started = Monitoring { monitor: Arc::clone(&monitor), addresses: Vec::new(), pushes: None };
    let url = |it: &Listener| format!("http{}://{}", if it.tls.is_some() { "s" } else { "" }, it.address);
    if let Some(registry) = registry_port.map(|port| bind(&port, config)) {
        started.addresses.extend(registry.socket.is_some().then(|| ("registry", url(&registry))));
        monitor.registry.serve(registry)?;
    }
    if metrics.is_none() && admin.is_none() && config.console.settings.webhook.is_none() {
        return Ok(started);
    }
    let console = Console::new(monitor, config.console.settings.clone());
    if let Some(admin) = admin.as_ref().filter(|it| it.socket.is_some()) {
        // The token is printed only to a terminal, because others may read a file or the journal.
        let token = if io::stdout().is_terminal() && access_token.is_none() {
            format!("#token={}", console.token())
        } else {
            String::new()
        };
        started.addresses.push(("console", format!("{}/{token}", url(admin))));
    }
    if let Some(metrics) = &metrics {
        started.addresses.extend(metrics.socket.is_some().then(|| ("metrics", format!("{}/metrics", url(metrics)))));
        let ((pushes, pushed), console) = (sync_channel::<Box<Pushed>>(PUSHES_MAX), Arc::clone(&console));
        started.pushes = Some(pushes);
        sys::spawn_without_signals("telemetry", move || {
            sys::lower_priority(NICENESS);
            for it in pushed {
                let interval = Duration::from_millis(it.interval_ms.unsigned_abs().into());
                console.take_telemetry(it.instance.to_string(), it.client_id, interval, &it.metrics);
            }
        })?;
    }
    sys::spawn_without_signals("console", move || {
        sys::lower_priority(NICENESS);
        if let Err(error) = console.serve(metrics, admin) {
            tracing::error!("metrics and the console are unavailable until a restart: {error}");
        }
    })?;
    Ok(started)
}

/// Binds a listener without retries, which would delay the start of every further node on a machine.
fn bind(port: &Port, config: &Config) -> Listener {
    let additional = broker::settings::ControllerListener::additional(&config.statics).map(|(_, it)| it.bind);
    let controller = config.controller().map(|it| it.bind).into_iter().chain(additional);
    let mut own =
        config.listeners.iter().map(|it| it.bind).chain(controller).chain(config.zookeeper.as_ref().map(|it| it.bind));
    let any = || listen::bind_once(SocketAddr::new(port.bind.ip(), 0));
    let bound = match port.is_default {
        true if own.any(|it| it.port() == port.bind.port()) => any(),
        true => listen::bind_once(port.bind).or_else(|_| any()),
        false => listen::bind_once(port.bind),
    };
    let socket = bound.inspect_err(|error| {
        tracing::warn!(
            "{}: cannot listen on {}: {error}. The broker serves without it, and keeps trying",
            port.key,
            port.bind
        );
    });
    let address = socket.as_ref().ok().and_then(|it| it.local_addr().ok()).unwrap_or(port.bind);
    Listener { address, socket: socket.ok(), tls: port.tls.clone() }
}

impl Monitoring {
    /// The client settings with which the node connects to its cluster under its own principal. Returns `None` before
    /// [`Monitoring::attach`], and on a dedicated controller.
    pub(crate) fn own_client(&self) -> Option<client::Settings> {
        self.monitor.ways().map(|routes| routes.watcher)
    }

    /// Adds the metrics of tiered storage.
    pub(crate) fn attach_bucket(&self, counters: Arc<Counters>) {
        let _ = self.monitor.bucket_counters.set(counters);
    }

    /// Adds the metrics that explain why the shards do not serve yet.
    pub(crate) fn attach_starting(&self, first_supplement: SupplementSlot) {
        let _ = self.monitor.first_supplement.set(first_supplement);
    }

    /// Connects the metrics to the shards, once they serve.
    pub fn attach(
        &self,
        config: &Config,
        settings: &crate::shard_settings::ShardSettings,
        probes: Vec<probe::ProbeSender>,
        lifecycle: Arc<Lifecycle>,
    ) {
        self.attach_with(config, settings, probes, Vec::new(), lifecycle);
    }

    /// As [`Monitoring::attach`], with each shard's [`Supplement`].
    pub(crate) fn attach_with(
        &self,
        config: &Config,
        settings: &crate::shard_settings::ShardSettings,
        probes: Vec<probe::ProbeSender>,
        supplements: Vec<SupplementSlot>,
        lifecycle: Arc<Lifecycle>,
    ) {
        let (probes, broker): (_, &BrokerSettings) = (Arc::new(Probes(probes, supplements)), &settings.broker);
        let routes = client_routes::of(config, broker, &probes, settings.data_dirs[0].join(TOKEN_FILE));
        if let Some(routes) = &routes {
            self.monitor.registry.attach(routes.watcher.clone(), probes.schema_feeds());
        }
        let budgets = [settings.limits.budget_bytes, settings.log_limits.tail_cache_bytes, settings.cold_bytes];
        let connections_max = settings.live.admission.limits_of(std::net::Ipv4Addr::UNSPECIFIED.into()).0;
        let _ = self.monitor.running.set(Running { probes, lifecycle, routes, budgets, connections_max });
    }
}

impl NodeMonitor {
    fn read(&self, with_replicas: bool) -> Option<(&Running, Readings)> {
        let running = self.running.get()?;
        Some((running, running.probes.read(with_replicas)?))
    }

    /// Each listener with the days until its certificate expires.
    fn certificates(&self) -> Vec<(String, i64)> {
        self.renewal.as_ref().map(|it| it.days_left()).unwrap_or_default()
    }
}

impl Node for NodeMonitor {
    fn health(&self) -> Health {
        let Some(running) = self.running.get() else { return Health::Unready("starting") };
        if running.lifecycle.is_stop_requested() {
            return Health::Unready("stopping");
        }
        let Some(readings) = running.probes.read(false) else { return Health::Stuck };
        match readings.unhealthy_cause() {
            // No other broker can take its clients, and the operator needs it in order to delete topics.
            Some(_) if !readings.image().has_peers() && readings.serves_reads() => Health::Ready,
            // Kubernetes removes the DNS name of a pod that is not ready, which would keep it isolated.
            Some(cause) if cause == protocol::sickness::Sickness::CutOff.description() => Health::Ready,
            Some(cause) => Health::Unready(cause),
            None if readings.is_fenced() => Health::Unready("fenced: the controller does not hear from this broker"),
            None => Health::Ready,
        }
    }

    fn warning(&self) -> Option<&'static str> {
        self.read(false)?.1.unhealthy_cause()
    }

    fn summary(&self) -> Option<Summary> {
        self.summary_with_subjects().map(|(summary, _)| summary)
    }

    fn summary_with_subjects(&self) -> Option<(Summary, Vec<Subject>)> {
        self.read(true).map(|(running, readings)| summary::of(&readings, running, &self.certificates()))
    }

    fn registered_brokers(&self) -> Option<usize> {
        Some(self.read(false)?.1.image().brokers().len())
    }

    fn staleness(&self) -> Option<&'static str> {
        let Some((_, readings)) = self.read(false) else { return Some("A shard of this node is not responding.") };
        let is_cut_off = !readings.controller().0 || readings.image().health().has_lost_controller;
        is_cut_off.then_some("This node has no contact with an active controller.")
    }

    fn has_caught_up(&self) -> bool {
        if self.has_caught_up.load(Ordering::Relaxed) {
            return true;
        }
        let Some((_, readings)) = self.read(false).filter(|(_, readings)| readings.is_in_sync()) else { return false };

        // The node may turn out to be behind once an offline partition has a leader.
        self.has_caught_up.fetch_or(!readings.has_offline_partition(), Ordering::Relaxed);
        true
    }

    fn access_token(&self) -> Option<&str> {
        self.access_token.as_ref().map(|token| token.0.as_str())
    }

    fn produced(&self) -> u64 {
        self.read(false).map_or(0, |(_, readings)| readings.sum(|it| it.counters.appended.records))
    }

    fn expose(&self, native: bool, jmx: bool, out: &mut Exposition<'_>) {
        let read = self.read(true);
        families::of_process(self, read.is_some(), out);
        let Some((running, readings)) = read else {
            if native && let Some(supplement) = self.first_supplement.get() {
                latent_problems::conflict_family(supplement.lock().is_ok_and(|it| it.has_metadata_conflict), out);
            }
            return;
        };
        if native {
            families::native(&readings, running, &self.certificates(), out);
            latent_problems::families(&readings, out);
            regions::families(&readings, out);
            retention::families(&readings, out);
            shares::families(&readings, out);
            zones::families(&readings, out);
            client_memory::families(&readings, out);
            self.registry.expose(out);
            remote_storage::families(self.bucket_counters.get().map(|counters| &**counters), &readings, out);
        }
        if jmx {
            families::of_jmx(&readings, out);
            requests::families(&readings, &self.latency_window, out);
        }
    }

    fn ways(&self) -> Option<ClientRoutes> {
        self.running.get().filter(|it| !it.lifecycle.is_stop_requested())?.routes.clone()
    }

    fn authenticator(&self) -> Option<&dyn Authenticator> {
        Some(self.authenticator.as_ref()?)
    }

    fn has_rule_by_host(&self, user: &str) -> bool {
        let is_meant = |principal: &str| principal.strip_prefix("User:").is_some_and(|it| it == user || it == "*");
        self.read(false).is_none_or(|(_, readings)| {
            readings.image().clients().acls.iter().any(|(_, acl)| acl.host != "*" && is_meant(&acl.principal))
        })
    }

    fn schema_registry(&self, user: Option<&str>, peer: IpAddr) -> Option<registry_client::Client> {
        self.schema_registry_with_groups(user, Groups::NONE, peer)
    }

    fn schema_registry_with_groups(
        &self,
        user: Option<&str>,
        groups: &Groups,
        peer: IpAddr,
    ) -> Option<registry_client::Client> {
        self.registry.client(user, groups, peer)
    }

    fn schema_registry_read_only(&self) -> Option<String> {
        self.registry.console_read_only()
    }

    fn log(&self) -> String {
        output::err().recent()
    }

    fn log_level(&self, new: Option<&str>) -> String {
        if let Some(loggers) =
            new.and_then(|level| logging::current().with(broker::loggers::ROOT, &level.to_ascii_uppercase()).ok())
        {
            logging::set(&loggers);
        }
        logging::current().root().name().to_ascii_lowercase()
    }
}
