//! The web console, metrics and health checks, served over HTTP by threads beside the shards.
//!
//! ```text
//!  metrics.listener ─► public ─► /livez /readyz ────────► Node
//!                             ─► /metrics ─► families ──► Node · telemetry · watch ─┐
//!                             ─► /v3/… ────► burrow ────► watch ────────────────────┼─► Kafka's protocol
//!  admin.listener ───► admin ──► the page, /api/… ──────► as the user ──────────────┘
//! ```
//! Data about this process comes from the [`Node`]. Data about the cluster is requested as a Kafka client, so every
//! node has all of it, other clusters can be watched in the same way, and the brokers' ACLs decide what a user may see.
//! Handlers block, so `http` runs each on a thread.

pub mod exposition;

mod admin;
mod burrow;
mod compat;
mod families;
mod history;
mod http;
mod public;
mod telemetry;
mod watch;

#[doc(hidden)]
pub use compat::*;
pub use http::Listener;
#[doc(hidden)]
pub use telemetry::render_push;
pub use watch::LagRules;

use client::Settings as ClientSettings;
use client::time::now_ms;
use exposition::Exposition;
use history::History;
use http_server::Rejection;
use security::acl::Groups;
use security::sasl::Mechanism;
use security::sasl::jwt::Claims;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use telemetry::Telemetry;
use watch::Watch;

/// The process that the console shows. Every call may block.
pub trait Node: Send + Sync {
    /// Its liveness and readiness.
    fn health(&self) -> Health;
    /// A fault that the node has although it is ready.
    fn warning(&self) -> Option<&'static str> {
        None
    }
    /// Its current statistics; `None` while it starts, or if a shard does not respond.
    fn summary(&self) -> Option<Summary>;
    /// The same, with the subject of each of its problems.
    fn summary_with_subjects(&self) -> Option<(Summary, Vec<Subject>)> {
        let summary = self.summary()?;
        let subjects = vec![Subject::Log; summary.problems.len()];
        Some((summary, subjects))
    }
    /// How many brokers the cluster has, including those that are down.
    fn registered_brokers(&self) -> Option<usize> {
        None
    }
    /// Why its metadata may be out of date.
    fn staleness(&self) -> Option<&'static str> {
        None
    }
    /// Whether all its replicas have been in sync at some time since its start.
    fn has_caught_up(&self) -> bool {
        true
    }
    /// `admin.token`, which every request needs if the console has no authentication.
    fn access_token(&self) -> Option<&str> {
        None
    }
    /// How many records producers have appended since its start.
    fn produced(&self) -> u64;
    /// The schema registry as `user` may use it from `peer`; `None` if there is none. No user means `User:ANONYMOUS`.
    fn schema_registry(&self, _user: Option<&str>, _peer: IpAddr) -> Option<registry_client::Client> {
        None
    }
    /// The same, for a member of `groups`. The console calls this one.
    fn schema_registry_with_groups(
        &self,
        user: Option<&str>,
        _groups: &Groups,
        peer: IpAddr,
    ) -> Option<registry_client::Client> {
        self.schema_registry(user, peer)
    }
    /// Why the console cannot change schemas, whatever the user's permissions.
    fn schema_registry_read_only(&self) -> Option<String> {
        None
    }
    /// Writes its metric families: Ringlog's if `ours`, and those with the names of Kafka's JMX exporter if `jmx`.
    fn expose(&self, ours: bool, jmx: bool, out: &mut Exposition<'_>);
    /// How its cluster is reached; `None` while it starts, and on a node that is only a controller.
    fn ways(&self) -> Option<ClientRoutes>;
    /// The verifier for users without a password; `None` if they cannot log in.
    fn authenticator(&self) -> Option<&dyn Authenticator> {
        None
    }
    /// Whether an ACL that applies to this user is restricted to one host.
    fn has_rule_by_host(&self, user: &str) -> bool;
    /// The last lines of its log.
    fn log(&self) -> String;
    /// Sets the log level to `new`, if given, and returns the current level as `tracing` spells it.
    fn log_level(&self, new: Option<&str>) -> String;
}

/// Verifies the credentials that the console cannot pass on to the brokers.
pub trait Authenticator {
    /// Whether users can log in with a client certificate.
    fn accepts_certificates(&self) -> bool;
    /// Whether they can with an OAuth token.
    fn accepts_tokens(&self) -> bool;
    /// The user of these DER certificates from a TLS handshake, or why they are refused.
    fn verify_certificate(&self, chain: &[Vec<u8>]) -> Result<String, String>;
    /// The claims of a token, or why it is refused.
    fn verify_token(&self, token: &str) -> Result<Claims, String>;
    /// The same, for a verifier that may not have the provider's keys yet.
    fn identify_token(&self, token: &str) -> Result<Claims, Rejection> {
        self.verify_token(token).map_err(Rejection::Invalid)
    }
    /// The same, with the user's groups. The console calls this one.
    fn identify_token_with_groups(&self, token: &str) -> Result<(Claims, Groups), Rejection> {
        self.identify_token(token).map(|claims| (claims, Groups::default()))
    }
}

/// The result of the liveness and readiness probes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It serves clients.
    Ready,
    /// It is alive, but serves no clients, for this reason.
    Unready(&'static str),
    /// A shard does not respond.
    Stuck,
}

/// What a problem is about. The console links to it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// The quorum and its nodes.
    Cluster,
    /// The unhealthy partitions.
    Partitions,
    /// A broker and its log directories.
    Broker(i32),
    /// The consumer groups that lag.
    LaggingGroups,
    /// Cross-region replication.
    Regions,
    /// This node's settings whose names contain the text.
    Settings(&'static str),
    /// This node's log.
    Log,
}

/// The client settings with which the console reaches a node's cluster.
#[derive(Clone, Debug)]
pub struct ClientRoutes {
    /// This node's id.
    pub node_id: i32,
    /// The settings for connecting as the node itself.
    pub watcher: ClientSettings,
    /// The settings for connecting as a user, or why that is impossible.
    pub guests: Result<UserRoute, String>,
    /// The file to which the token for changes is written.
    pub token_file: PathBuf,
}

/// How the console's users connect to the cluster.
#[derive(Clone, Debug)]
pub struct UserRoute {
    /// The client settings, without credentials.
    pub settings: ClientSettings,
    /// The SASL mechanisms for their passwords; empty if they connect as `User:ANONYMOUS`.
    pub mechanisms: Vec<Mechanism>,
}

/// A node's key statistics. Counters are totals since its start.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Summary {
    pub produced_bytes: u64,
    pub fetched_bytes: u64,
    pub produced_records: u64,
    /// Each bucket's upper bound in microseconds, and its count of Produce requests.
    pub produce_latency: Vec<(u64, u64)>,
    pub topics: usize,
    pub partitions: usize,
    pub brokers: usize,
    pub shards: Vec<ShardSummary>,
    pub folders: Vec<LogDirSummary>,
    /// Each problem's text, and whether it affects data or clients right now.
    pub problems: Vec<(bool, String)>,
}

/// One shard of a [`Summary`].
#[derive(Clone, Copy, Debug, Default)]
#[expect(missing_docs, reason = "the names say it")]
pub struct ShardSummary {
    pub cpu_seconds: f64,
    pub connections: usize,
    pub requests: u64,
    pub memory_bytes: usize,
}

/// One log directory.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the names say it")]
pub struct LogDirSummary {
    pub path: String,
    pub is_online: bool,
    pub total_bytes: u64,
    pub free_bytes: u64,
}

/// The console's configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The name of this cluster in Burrow's routes.
    pub cluster_name: String,
    /// Further clusters, by name.
    pub others: Vec<(String, ClientSettings)>,
    /// The parameters of the consumer lag evaluation.
    pub judging: LagRules,
    /// The URL to which changes of a group's status are posted.
    pub webhook: Option<security::Secret<String>>,
}

/// Shared by all handlers.
pub struct Console {
    node: Arc<dyn Node>,
    settings: Settings,
    /// One for each cluster. The node's own comes first.
    watches: Vec<Arc<Watch>>,
    telemetry: Telemetry,
    history: Mutex<History>,
    traffic: Mutex<admin::TrafficHistory>,
    sessions: admin::Sessions,
}

impl Console {
    /// Creates the console without starting any thread.
    pub fn new(node: Arc<dyn Node>, settings: Settings) -> Arc<Console> {
        let others = settings.others.iter().map(|(name, client)| (name, Some(client.clone())));
        let clusters = std::iter::once((&settings.cluster_name, None)).chain(others);
        let watches = clusters.map(|(name, client)| Watch::new(name, client, &node, &settings)).collect();
        let (telemetry, history, sessions) =
            (Telemetry::default(), Mutex::default(), admin::Sessions::new(node.access_token()));
        Arc::new(Console { node, settings, watches, telemetry, history, traffic: Mutex::default(), sessions })
    }

    /// Serves until the process exits. Every further thread is started from the calling one, and inherits its priority.
    pub fn serve(self: Arc<Self>, metrics: Option<Listener>, admin: Option<Listener>) -> std::io::Result<()> {
        if self.settings.webhook.is_some() {
            self.watches.iter().for_each(Watch::begin);
        }
        let has_admin = admin.is_some();
        let listeners = metrics.map(|it| (it, http::Handler { file: |_| None, respond: public::respond })).into_iter();
        let admin = admin.map(|it| (it, http::Handler { file: admin::file, respond: admin::respond }));
        let sample = move |console: &Console| {
            if let Some(summary) = has_admin.then(|| console.node.summary()).flatten() {
                lock(&console.history).add(now_ms(), &summary);
            }
            if let Err(why) = admin::sample_traffic(console) {
                tracing::debug!("the throughput history lacks a sample: {why}");
            }
        };
        http::serve(self, listeners.chain(admin).collect(), history::STEP, sample)
    }

    /// The token that authorizes changes if the console has no authentication.
    pub fn token(&self) -> &str {
        &self.sessions.token
    }

    /// Stores the metrics that a client has pushed (KIP-714). It does no I/O.
    pub fn take_telemetry(&self, instance: String, client_id: String, interval: Duration, otlp: &[u8]) {
        self.telemetry.take(instance, client_id, interval, otlp);
    }
}

impl std::fmt::Debug for Console {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Console")
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
