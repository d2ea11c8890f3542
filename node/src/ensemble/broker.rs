//! Decides what a broker with `zookeeper.connect` becomes.
//!
//! | Log directories | A controller responds | None does |
//! |---|---|---|
//! | Empty | Joins | After a bounded wait, exits if its file implies peers, and is otherwise standalone |
//! | With a [`Membership`] | Rejoins | Waits indefinitely |
//! | With any other data | Standalone | Standalone |

use super::announcement::{Announcement, Probe};
use super::defaults::{self, ShareError};
use super::discovery::Discovery;
use super::{GENERATED_IDS, QUIET_WAIT, RETRY_PAUSE};
use crate::cluster::join;
use crate::config::membership::{LISTENER, Membership, Voters, format_voters};
use crate::config::zookeeper::{CONNECT, KRAFT_KEYS, TIMEOUT};
use crate::config::{self, Config, ConfigError};
use crate::data_dir;
use crate::start_args::StartArgs;
use crate::zookeeper::Plan;
use broker::config::Values;
use cli::client::admin::acls;
use cli::client::{Address, Client, Error, Settings, Transport};
use cli::zookeeper::ConnectString;
use protocol::ErrorCode;
use security::acl::{Filter, Resource};
use security::client::Protection;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

/// Begins the log lines that report the decision. `-daemon` repeats them on the terminal.
pub(crate) const LOG_PREFIX: &str = "zookeeper.connect=";

/// Every new broker waits this long, for a script that has just started the controller with `&`.
const GRACE: Duration = Duration::from_secs(2);
/// Kafka's default for `zookeeper.session.timeout.ms`, which is the default of the connection timeout.
const CONNECTION_TIMEOUT_MS: u64 = 18_000;

const AUTHORIZER: &str = "authorizer.class.name";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
/// Settings that an open controller listener would bypass.
const PROTECTIONS: [&str; 4] =
    [AUTHORIZER, "delegation.token.secret.key", "zookeeper.set.acl", "zookeeper.ssl.client.enable"];

/// Why a ZooKeeper-mode broker cannot start.
#[derive(Debug)]
pub(crate) enum ConfigureError {
    /// The cluster at `zookeeper.connect` cannot be joined.
    Refused(String),
    /// The configuration is invalid with the settings of that cluster.
    Config(ConfigError),
}

/// Completes a node's configuration. A ZooKeeper-mode broker first looks for its controllers, which can block.
pub(crate) fn configure(args: &StartArgs, loaded: Config) -> Result<Config, ConfigureError> {
    let mut config = with_membership(args, loaded)?;
    yield_client_port(&mut config);
    Ok(config)
}

fn with_membership(args: &StartArgs, config: Config) -> Result<Config, ConfigureError> {
    let Some(connect) = config.statics.get(CONNECT).filter(|text| !text.is_empty()).cloned() else { return Ok(config) };
    let broker = Broker { args, config: &config, connect: &connect };
    let refused = |why| ConfigureError::Refused(format!("{LOG_PREFIX}{connect}: {why}"));

    let is_in_force =
        |it: &Membership| it.settings().iter().all(|(key, value)| config.statics.get(*key) == Some(value));
    let membership = match Membership::read(&config.data_dirs).map_err(refused)? {
        Some(membership) if is_in_force(&membership) => Some(membership),
        _ if KRAFT_KEYS.iter().any(|key| config.statics.get(*key).is_some_and(|it| !it.is_empty())) => None,
        _ => broker.discover().map_err(refused)?,
    };
    let Some(membership) = membership else { return Ok(config) };

    // As in ZooKeeper mode, a container's `CLUSTER_ID` does not count.
    let cluster_id = Some(broker.join(membership).map_err(refused)?);
    Ok(Config { cluster_id, ..Config::load(args).map_err(ConfigureError::Config)? })
}

struct Broker<'a> {
    args: &'a StartArgs,
    config: &'a Config,
    connect: &'a str,
}

impl Broker<'_> {
    /// The membership of a broker that has none yet; `None` if it is to be standalone.
    fn discover(&self) -> Result<Option<Membership>, String> {
        let Broker { config, connect, .. } = self;
        let standalone = |why: &str| {
            let line = format!("{LOG_PREFIX}{connect}: this broker runs as a single-node cluster, because {why}");
            if self.expects_peers() || self.protection_in_use().is_some() {
                tracing::warn!("{line}")
            } else {
                tracing::info!("{line}")
            }
            Ok(None)
        };
        if let Some(dir) = config.data_dirs.iter().find(|dir| data_dir::is_data_folder(dir)) {
            return standalone(&format!("{} already has data. Only an empty log directory joins", dir.display()));
        }
        let target = match self.target() {
            Ok(target) => target,
            Err(why) if self.expects_peers() => return Err(why),
            Err(why) => return standalone(&format!("the value is invalid: {why}")),
        };

        let mut discovery = Discovery::start(&target.servers).map_err(|error| error.to_string())?;
        let mut voters = discovery.find(GRACE);
        let rest = self.connection_timeout().saturating_sub(GRACE);
        if voters.is_none() && self.expects_peers() && !discovery.is_all_foreign() && !rest.is_zero() {
            tracing::warn!(
                "{LOG_PREFIX}{connect}: no controller responds, so this node waits {} s for zookeeper-server-start. \
                 After that it exits. For a single-node cluster, remove {CONNECT}",
                rest.as_secs()
            );
            voters = discovery.find(rest);
        }
        let Some(voters) = voters else {
            let found = if discovery.is_all_foreign() { "no Ringlog controller runs" } else { "nothing responds" };
            if self.expects_peers() {
                return Err(format!(
                    "{found} there, and this configuration implies other brokers, which would each start a cluster of \
                     their own. Run Ringlog's zookeeper-server-start first, or use KRaft settings (docs/cluster.md). For a \
                     single-node cluster, remove {CONNECT}"
                ));
            }
            return standalone(&format!(
                "{found} there. For one cluster of several brokers, run Ringlog's zookeeper-server-start first, then \
                 start them with empty log directories"
            ));
        };

        let node_id = config.node_id.unwrap_or_else(|| self.generated_id());
        let membership = Membership { node_id, voters, shared: Values::new() };
        match self.check(&membership) {
            Ok(protection) if target.servers.len() > 1 => {
                check_one_cluster(&target, &discovery, &protection).map(|()| Some(membership))
            }
            Ok(_) => Ok(Some(membership)),
            Err(why) if self.expects_peers() => Err(why),
            Err(why) => standalone(&why),
        }
    }

    /// Blocks until the controllers respond and have this broker's settings. Returns the cluster id.
    fn join(&self, mut membership: Membership) -> Result<String, String> {
        let Broker { config, connect, .. } = self;
        let store = |membership: &Membership| {
            let written = membership.write(&config.data_dirs);
            written.map_err(|error| format!("cannot write to {}: {error}", config.data_dirs[0].display()))
        };
        let target = self.target()?;
        let protection = self.check(&membership)?;
        store(&membership)?;
        if let Some(what) = self.protection_in_use().filter(|_| protection.tls.is_none() && protection.login.is_none())
        {
            tracing::warn!(
                "{LOG_PREFIX}{connect}: {LISTENER} is plaintext, so anyone who reaches a quorum port can bypass {what}"
            );
        }

        let own = join::stored(&config.data_dirs).map_err(|error| error.to_string())?;
        let shared = defaults::of(&config.statics, &target.chroot);
        let mut discovery = Discovery::start(&target.servers).map_err(|error| error.to_string())?;
        let (start, mut is_reported) = (Instant::now(), false);
        let cluster_id = loop {
            // The stored voters are the fallback if the servers in `zookeeper.connect` are down.
            let found = discovery.find(RETRY_PAUSE * 2);
            let is_found = found.is_some();
            membership.voters = found.unwrap_or(membership.voters);

            let why = match (active_controller(&membership.voters, &protection), &own) {
                (Err(why), _) => why,
                (Ok((_, id)), Some(own)) if id != own.cluster_id => {
                    return Err(format!(
                        "the controllers there run cluster {id}, but {} belongs to cluster {}. If their dataDir was \
                         erased, restore it. Without a backup, `ringlog cluster recover` rebuilds the metadata from a broker's \
                         copy: see docs/zookeeper.md. Emptying this broker's log directories deletes its records",
                        config.data_dirs[0].display(),
                        own.cluster_id
                    ));
                }
                (Ok((_, id)), Some(_)) if shared == membership.shared => break id,
                (Ok((mut controller, id)), _) => match defaults::share(&mut controller, &membership.shared, &shared) {
                    Ok(()) => break id,
                    Err(ShareError::Request(why)) => why,
                    Err(ShareError::Chroot(path)) => {
                        return Err(format!(
                            "the cluster there has the chroot path {path}. Use the same path to join it; a second \
                             cluster needs its own zookeeper-server-start"
                        ));
                    }
                },
            };

            if !is_reported && start.elapsed() > if is_found { QUIET_WAIT } else { GRACE } {
                tracing::warn!(
                    "{LOG_PREFIX}{connect}: this node waits for its controllers: {}",
                    why.replace('\n', " ")
                );
                is_reported = true;
            }
            thread::sleep(RETRY_PAUSE);
        };

        if self.is_on(AUTHORIZER) {
            check_authorizers(&membership.voters, &protection)?;
        }

        tracing::info!("{LOG_PREFIX}{connect}: joining the controllers {}", format_voters(&membership.voters));
        store(&Membership { shared, ..membership }).map(|()| cluster_id)
    }

    /// Checks that the settings are valid and safe for a member. Returns how it connects to the controllers.
    fn check(&self, membership: &Membership) -> Result<Protection, String> {
        if let Some(what) = self.protection_in_use().filter(|_| !self.maps_controllers()) {
            return Err(format!(
                "an open controller listener would bypass {what}. To join, give {LISTENER} a protocol in {PROTOCOL_MAP}, \
                 here and in ZooKeeper's files: see docs/migration.md"
            ));
        }

        let node_id = self.config.node_id.unwrap_or(membership.node_id);
        if membership.voters.iter().any(|(id, _)| *id == node_id) {
            return Err(format!("a controller has the id {node_id}; choose another broker.id"));
        }

        let mut args = self.args.clone();
        args.overrides.extend(membership.settings().map(|(key, value)| format!("{key}={value}")));
        args.overrides.push(format!("node.id={node_id}"));
        let member = Config::load(&args).map_err(|error| format!("it cannot join a cluster: {error}"))?;
        Ok(member.security.to_controllers)
    }

    /// The name of a security feature that this broker uses, if there is one.
    fn protection_in_use(&self) -> Option<&'static str> {
        let Config { listeners, security, .. } = self.config;
        let needs_login = listeners.iter().all(|it| security.listeners.get(&it.name).is_some_and(|it| it.has_login()));
        PROTECTIONS.into_iter().find(|key| self.is_on(key)).or(needs_login.then_some("client authentication"))
    }

    fn is_on(&self, key: &str) -> bool {
        self.config.statics.get(key).is_some_and(|it| !it.is_empty() && !it.eq_ignore_ascii_case("false"))
    }

    /// Whether the operator has chosen a protocol for the controllers' listener.
    fn maps_controllers(&self) -> bool {
        self.config.statics.get(PROTOCOL_MAP).is_some_and(|map| super::mapped_protocol(map).is_some())
    }

    fn target(&self) -> Result<ConnectString, String> {
        let target: ConnectString = self.connect.parse()?;
        target.chroot.parse::<zookeeper::Chroot>().map_err(|error| error.to_string())?;
        Ok(target)
    }

    /// Whether the file is evidently that of one broker among several.
    fn expects_peers(&self) -> bool {
        let keys =
            ["broker.id", "default.replication.factor", "offsets.topic.replication.factor", "min.insync.replicas"];
        self.connect.contains(',') || self.maps_controllers() || keys.into_iter().any(|key| self.number(key) > Some(1))
    }

    fn connection_timeout(&self) -> Duration {
        let configured = self.number(TIMEOUT).or(self.number("zookeeper.session.timeout.ms"));
        Duration::from_millis(configured.unwrap_or(CONNECTION_TIMEOUT_MS))
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.config.statics.get(key)?.parse().ok()
    }

    /// Kafka draws from a sequence in ZooKeeper. A hash needs no coordination, and is the same after a disk is
    /// replaced.
    fn generated_id(&self) -> i32 {
        let (host, port) = self.config.listeners.first().map(config::cluster::reachable).unwrap_or_default();
        let hash = protocol::crc::crc32c(format!("{host}:{port}:{}", self.config.data_dirs[0].display()).as_bytes());
        GENERATED_IDS.start + hash.cast_signed().rem_euclid(GENERATED_IDS.end - GENERATED_IDS.start)
    }
}

/// Fails if the servers belong to different clusters. Without `server.N` lines each server creates its own cluster, and
/// every broker would join whichever responds first.
fn check_one_cluster(target: &ConnectString, discovery: &Discovery, protection: &Protection) -> Result<(), String> {
    let cluster_of = |(index, voters): (usize, Voters)| {
        Some((&target.servers[index], active_controller(&voters, protection).ok()?.1))
    };
    let clusters: Vec<_> = discovery.find_all(GRACE).into_iter().filter_map(cluster_of).collect();
    match clusters.iter().find(|(_, id)| *id != clusters[0].1) {
        None => Ok(()),
        Some((other, _)) => Err(format!(
            "{} and {other} belong to different clusters. The servers of one ensemble need the same server.N lines \
             before their first start",
            clusters[0].0
        )),
    }
}

/// Brokers forward changes without authorizing them, so a controller without an authorizer would let any client make
/// them.
fn check_authorizers(voters: &Voters, protection: &Protection) -> Result<(), String> {
    for (_, address) in voters {
        // Any filter would do, and this one matches few ACLs.
        let filter = Filter { resource: Resource::Cluster, ..acls::ALL };
        let listed = connect(address, protection).and_then(|mut client| acls::list(&mut client, filter));
        if listed.is_err_and(|error| error.code() == Some(ErrorCode::SecurityDisabled)) {
            return Err(format!(
                "the controller at {address} has no authorizer, so any client could change topics and settings. Add \
                 ringlog.{AUTHORIZER} and ringlog.super.users to every ZooKeeper file"
            ));
        }
    }
    Ok(())
}

/// Disables `zookeeper.listener` if a controller already has its port. In earlier releases `zookeeper-server-start` did
/// nothing, so existing scripts may use that port for both, and their broker must still start.
fn yield_client_port(config: &mut Config) {
    let is_taken = |plan: &mut Plan| {
        let address = Address::new(plan.bind.ip().to_string(), plan.bind.port());
        TcpListener::bind(plan.bind).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
            && matches!(Announcement::request(&address), Probe::Controller(_))
    };
    if !config.listeners.is_empty() && config.zookeeper.take_if(is_taken).is_some() {
        tracing::warn!(
            "zookeeper.listener has no effect: the controller of zookeeper-server-start has that port, and shows only \
             the brokers that have joined it"
        );
    }
}

fn connect(address: &Address, protection: &Protection) -> Result<Client, Error> {
    let (bootstrap, way) = (vec![address.clone()], Some(Transport { protection: protection.clone(), door: None }));
    Client::connect_to_controllers(Settings { bootstrap, way, request_timeout: QUIET_WAIT, ..Settings::default() })
}

/// A connection to the active controller at its advertised address, and the cluster id.
fn active_controller(voters: &Voters, protection: &Protection) -> Result<(Client, String), String> {
    // An isolated controller knows no leader, so each is tried.
    let mut why = "none is active. A majority of them must run, and all for the first start".to_owned();
    for (_, address) in voters {
        let nodes = match connect(address, protection).and_then(|mut client| client.nodes()) {
            Ok(nodes) => nodes,
            Err(error) => {
                why += &format!("; the quorum port {address} cannot be used from here ({error})");
                continue;
            }
        };
        match nodes.all.iter().find(|it| it.id == nodes.controller).map(|active| connect(&active.address, protection)) {
            Some(Ok(client)) => return Ok((client, nodes.cluster_id)),
            Some(Err(error)) => why = format!("{error}. A server.N line in its file sets that address"),
            None => {}
        }
    }
    Err(why)
}
