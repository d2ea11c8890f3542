//! Whether a node accepts peers, and what its configuration says of them.
//!
//! | Log directory | `--join` or `--controller` | Else, the file names other controllers | Else |
//! |---|---|---|---|
//! | Unused | Yes | Yes | No |
//! | Has a private metadata log | Yes, and the log is shared | No, with a warning | No |
//! | Has a shared one | Yes | Yes | Yes, and the file must name the quorum |
//!
//! A log directory with an [optional](crate::cluster::standalone) controller listener counts as private here.
//! In a container, [variables](is_told_to_grow) can take the place of `--join`.

use super::listeners::{self, Listener};
use super::{ConfigError, Notice, Origin, RawConfig, log_dirs, node_id};
use crate::start_args::StartArgs;
use crate::{format_state, identity, listen, stopped, sys};
use broker::config::value::words_of;
use broker::settings::{ClusterSettings, ControllerListener};
use node_storage::member::Past;
use raft::Address;
use security::Protocol;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const ROLES: &str = "process.roles";
const NAMES: &str = "controller.listener.names";
const INTER_BROKER: &str = "inter.broker.listener.name";
const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";
const ZOOKEEPER: &str = "zookeeper.connect";

/// The settings of a cluster's node, without what `meta.properties` says; `None` for one that accepts no peers.
pub(super) fn plan(
    raw: &RawConfig,
    past: Past,
    notices: &mut Vec<Notice>,
) -> Result<Option<ClusterSettings>, ConfigError> {
    match (past, key_naming_peers(raw)) {
        (Past::Newer, _) => {
            return Err(raw.unusable(
                "log.dirs",
                "the first directory was written by a newer version of Ringlog; start that one. If none has run here, \
                 .ringlog/member is corrupt: change its first line to version=1",
            ));
        }
        (Past::Member | Past::Joined, _) | (Past::Unused, Some(_)) => return settings(raw, past).map(Some),
        (Past::Alone, Some(key)) => {
            let text = "it names other controllers, but the log directory belongs to a single-node cluster, and this \
                        node remains one. To let new nodes join it, start it with --join. To join an existing cluster, start \
                        it with an empty directory in log.dirs";
            notices.push(raw.warning(key, text));
        }
        (Past::Alone | Past::Unused, None) => {}
    }
    warn_single_node(raw, notices);
    Ok(None)
}

/// Translates `--node-id`, `--controller` and `--join HOST:PORT` into Kafka's settings.
pub(super) fn add_flags(raw: &mut RawConfig, args: &StartArgs, dirs: &[PathBuf]) -> Result<(), ConfigError> {
    if let Some(id) = args.node_id {
        raw.settings.remove("broker.id");
        raw.set("node.id", id.to_string(), Origin::Flag);
    }

    let (own, other) = (args.controller.as_deref(), args.join_address());
    let Some(bootstrap) = other.or(own) else { return Ok(()) };
    let is_reachable =
        |word: &str| address(word).is_some_and(|at| !at.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()));
    if let Some(word) = own.into_iter().chain(other.into_iter().flat_map(words_of)).find(|word| !is_reachable(word)) {
        return Err(ConfigError::PeerAddress(word.to_owned()));
    }
    if other.is_some() || !(raw.is_set(VOTERS) || raw.is_set(BOOTSTRAP)) {
        raw.settings.remove(VOTERS);
        raw.set(BOOTSTRAP, bootstrap, Origin::Flag);
    }

    // A new node has no default id, since the first node probably uses that one.
    let stored = format_state::stored(dirs).ok().flatten().map(|identity| identity.node_id);
    if let (None, Some(id)) = (node_id(raw)?, stored.or(other.is_none().then_some(identity::NODE_ID_DEFAULT))) {
        raw.set("node.id", id.to_string(), Origin::Flag);
    }

    if !raw.is_set(NAMES) {
        raw.set(NAMES, "CONTROLLER", Origin::Flag);
    }
    if let Some(own) = own {
        if listeners::of_controller(raw)?.is_some() {
            return Err(
                raw.unusable("listeners", "it has a controller listener already: use --join instead of --controller")
            );
        }
        let name = raw.list(NAMES).first().copied().unwrap_or_default();
        let all = format!("{},{name}://{own}", listeners::text(raw)?);
        raw.set("listeners", all, Origin::Flag);
        check_protection(raw)?;
    } else if !raw.is_set(ROLES) && listeners::of_controller(raw)?.is_none() {
        // A voter without its listener still fetches and looks healthy, but no candidate can reach it.
        if dirs.iter().any(|dir| is_voter(dir)) {
            let why = "it belongs to a voter, which needs --controller at every start. If the voter has been removed from \
                       the quorum, start with --override process.roles=broker";
            return Err(raw.unusable("log.dirs", why));
        }
        raw.set(ROLES, "broker", Origin::Flag);
    }
    Ok(())
}

fn is_voter(dir: &Path) -> bool {
    let own = identity::directory_id(dir).ok().flatten().and_then(|id| id.parse().ok());
    stopped::metadata_of_member(dir).is_some_and(|image| image.quorum().voters().iter().any(|(_, id)| Some(*id) == own))
}

/// The controller listener gives full access, so a secured node does not get a plaintext one by default.
fn check_protection(raw: &RawConfig) -> Result<(), ConfigError> {
    const MAP: &str = "listener.security.protocol.map";
    let is_mapped = |name: &str| {
        raw.list(MAP).iter().filter_map(|pair| pair.split_once(':')).any(|(it, _)| it.trim().eq_ignore_ascii_case(name))
    };
    let Some(name) = raw.list(NAMES).into_iter().find(|name| !is_mapped(name)) else { return Ok(()) };
    if listeners::are_plaintext(raw) && raw.list("authorizer.class.name").iter().all(|it| it.is_empty()) {
        return Ok(());
    }
    Err(raw.unusable(
        "listeners",
        format!("this node is secured, and {name} would be open to anyone: give it a protocol in {MAP}"),
    ))
}

/// Whether `CLUSTER_ID` names this single node's own cluster, and the node has the lowest id of several voters.
///
/// Such settings describe the cluster that the node is to become. They take the place of `--join`, because the pods of a
/// StatefulSet share one command line. Only one voter qualifies, so that no two nodes bring their metadata.
///
/// Settings with which that cluster cannot start leave the node single, as in earlier releases. `--join` reports why.
pub(super) fn is_told_to_grow(raw: &RawConfig, args: &StartArgs, cluster_id: Option<&str>, dirs: &[PathBuf]) -> bool {
    let ids: Vec<i32> = raw.list(VOTERS).into_iter().filter_map(voter).map(|(id, _)| id).collect();
    let is_own =
        |own: identity::Identity| cluster_id == Some(own.cluster_id.as_str()) && ids.iter().min() == Some(&own.node_id);
    ids.len() > 1
        && format_state::stored(dirs).ok().flatten().is_some_and(is_own)
        && check_can_accept_peers(raw, args).is_ok()
        && settings(raw, Past::Joined).is_ok()
}

/// A node with a private metadata log can only become the first node of a cluster.
pub(super) fn check_can_accept_peers(raw: &RawConfig, args: &StartArgs) -> Result<(), ConfigError> {
    if args.join_address().is_none() && raw.list(ROLES).len() != 1 {
        return check_protection(raw).and_then(|()| check_own_access(raw));
    }
    let why = "it has the metadata of a single-node cluster, so this node stays broker and controller of that cluster, and others \
               can join it after a start without an address in --join. To join another cluster, use an empty directory";
    Err(raw.unusable("log.dirs", why))
}

/// Fails if the controller would not authorize this node's own broker. It is checked early, because converting a
/// private metadata log to a shared one cannot be undone.
fn check_own_access(raw: &RawConfig) -> Result<(), ConfigError> {
    let Some(name) = raw.list(NAMES).first().map(|name| name.to_ascii_uppercase()) else { return Ok(()) };
    let value = |key| raw.value(key).unwrap_or_default().trim();
    let is_allowed = value("authorizer.class.name").is_empty()
        || value("allow.everyone.if.no.acl.found").eq_ignore_ascii_case("true")
        || value("super.users").split(';').any(|user| user.trim() == "User:ANONYMOUS");
    if is_allowed || listeners::protocol(raw, &name)? != Protocol::Plaintext {
        return Ok(());
    }

    let why = format!(
        "{name} is plaintext, so nodes would reach the controller as User:ANONYMOUS and be refused. Give it SASL or mTLS in \
         listener.security.protocol.map, and add the nodes' principal to super.users"
    );
    Err(raw.unusable("authorizer.class.name", why))
}

/// The key that implies other nodes, if there is one.
pub(super) fn key_naming_peers(raw: &RawConfig) -> Option<&'static str> {
    let key = [VOTERS, BOOTSTRAP].into_iter().find(|key| raw.is_set(key))?;
    let is_elsewhere = |at: &Address| listeners::of_controller(raw).ok().flatten().is_some_and(|own| !is_own(at, &own));
    let has_others = match raw.list(key)[..] {
        _ if raw.list(ROLES).len() == 1 => true,
        [only] if key == VOTERS => voter(only)
            .zip(node_id(raw).ok().flatten())
            .is_some_and(|((id, at), own)| id != own && (!raw.is_set(ROLES) || is_elsewhere(&at))),
        [only] => address(only).is_some_and(|at| is_elsewhere(&at)),
        _ => true,
    };
    has_others.then_some(key)
}

fn is_own(at: &Address, own: &Listener) -> bool {
    own.advertised == Some((at.host.clone(), at.port)) || own.bind.port() == 0 || is_bound_to(own.bind, at)
}

/// Whether connections to `at` reach a listener on `bind` without address translation.
pub(crate) fn is_bound_to(bind: SocketAddr, at: &Address) -> bool {
    // Only an address of this machine can be bound.
    let is_here = |ip| ip == bind.ip() || (bind.ip().is_unspecified() && UdpSocket::bind((ip, 0)).is_ok());
    bind.port() == at.port && listen::addresses_of(&at.host).unwrap_or_default().into_iter().any(is_here)
}

fn settings(raw: &RawConfig, past: Past) -> Result<ClusterSettings, ConfigError> {
    if !raw.is_set(VOTERS) && !raw.is_set(BOOTSTRAP) {
        return Err(ConfigError::Missing { key: VOTERS, example: "1@HOST1:9093,2@HOST2:9093,3@HOST3:9093" });
    }
    let id = node_id(raw)?.ok_or(ConfigError::Missing { key: "node.id", example: "1" })?;
    let name = raw.list(NAMES).first().map(|name| name.to_ascii_uppercase());
    let name = name.ok_or(ConfigError::Missing { key: NAMES, example: "CONTROLLER" })?;
    if !raw.transports.tcp {
        return Err(
            raw.unusable(NAMES, "the nodes of a cluster find each other over TCP: start with --transport tcp,quic")
        );
    }
    if super::core_endpoints(raw)? {
        return Err(raw.unusable("core.endpoints", "core endpoints need a single-node cluster; remove the setting"));
    }
    let voters: Option<BTreeMap<i32, Address>> = raw.list(VOTERS).into_iter().map(voter).collect();
    let voters = voters.filter(|all| all.len() == raw.list(VOTERS).len());
    let voters = voters.ok_or_else(|| raw.unexpected(VOTERS, "a list of ID@HOST:PORT, each id once"))?;
    let bootstrap: Option<Vec<Address>> = raw.list(BOOTSTRAP).into_iter().map(address).collect();
    let has_role = |role| !raw.is_set(ROLES) || raw.list(ROLES).contains(&role);
    if !voters.is_empty() && voters.contains_key(&id) != has_role("controller") {
        let roles = if has_role("controller") { "broker" } else { "broker,controller" };
        return Err(raw.unusable(
            VOTERS,
            format!("it has to name exactly the controllers, and this is node {id}: change it, or set {ROLES}={roles}"),
        ));
    }
    let controller = match listeners::of_controller(raw)? {
        _ if !has_role("controller") => None,
        Some(own) if own.bind.port() != 0 => {
            let (host, port) = reachable(&own);
            Some(ControllerListener {
                bind: own.bind,
                advertised: voters.get(&id).cloned().unwrap_or(Address { host, port }),
            })
        }
        _ => {
            return Err(raw.unusable(
                "listeners",
                format!("a controller needs a listener with a port of its own: add {name}://:9093"),
            ));
        }
    };
    let base = ClusterSettings::new(&raw.values());
    let is_meant_to_vote = past == Past::Joined || voters.contains_key(&id);
    Ok(ClusterSettings {
        is_broker: has_role("broker"),
        controller,
        controller_listener_name: name,
        voters_are_in_log: past == Past::Joined,
        bootstrap_servers: bootstrap.ok_or_else(|| raw.unexpected(BOOTSTRAP, "a list of HOST:PORT"))?,
        auto_join: base.auto_join || (is_meant_to_vote && !raw.is_set("controller.quorum.auto.join.enable")),
        voters,
        ..base
    })
}

/// A controller's listeners after the first, by name. Links over QUIC have only one.
pub(super) fn additional_listeners(
    raw: &RawConfig,
    cluster: Option<&ClusterSettings>,
) -> Result<BTreeMap<String, ControllerListener>, ConfigError> {
    let mut additional = BTreeMap::new();
    let Some(cluster) = cluster.filter(|it| !it.has_quic_links) else { return Ok(additional) };
    let (Some(first), first_name) = (&cluster.controller, &cluster.controller_listener_name) else {
        return Ok(additional);
    };

    for name in listeners::controller_names(raw).into_iter().filter(|name| name != first_name) {
        let Some(listener) = listeners::named(raw, &name)? else { continue };
        if listener.bind.port() == 0 {
            return Err(raw.unusable("listeners", format!("the controller listener {name} needs a fixed port")));
        }

        // The default is the first listener's advertised host: other nodes can reach that, but perhaps not the
        // machine's hostname.
        let (host, port) = reachable(&listener);
        let has_host = listener.advertised.is_some_and(|at| !at.0.is_empty()) || !listener.bind.ip().is_unspecified();
        let advertised = Address { host: if has_host { host } else { first.advertised.host.clone() }, port };
        if advertised == first.advertised {
            let why = format!(
                "{first_name} and {name} would both be advertised as {advertised}. Nodes connect to the first of these \
                 names, so {VOTERS} must list the addresses of {first_name}"
            );
            return Err(raw.unusable(NAMES, why));
        }
        additional.insert(name, ControllerListener { bind: listener.bind, advertised });
    }
    Ok(additional)
}

/// How the log directories have been used. `metadata.log.dir` counts only if it belonged to a member of a cluster.
pub(super) fn past(raw: &RawConfig, log_dirs: &[PathBuf]) -> Past {
    match (Past::of(log_dirs), Past::of(log_dirs::metadata_dir(raw).as_slice())) {
        (Past::Unused, apart) if apart != Past::Alone => apart,
        (past, _) => past,
    }
}

/// Moves `metadata.log.dir` to the front of `dirs`, which is where a member creates its metadata log.
pub(super) fn order_metadata_dir(
    raw: &RawConfig,
    cluster: &mut ClusterSettings,
    dirs: &mut Vec<PathBuf>,
    notices: &mut Vec<Notice>,
) {
    let Some(wanted) = log_dirs::metadata_dir(raw) else { return };
    let real = |dir: &Path| dir.canonicalize().or_else(|_| std::path::absolute(dir)).ok();
    let listed = dirs.iter().position(|dir| real(dir) == real(&wanted));
    match (dirs.iter().position(|dir| Past::of(std::slice::from_ref(dir)) != Past::Unused), listed) {
        (Some(home), _) if Some(home) != listed => {
            let text = format!("the metadata log stays in {}, where it was created", dirs[home].display());
            notices.push(raw.warning("metadata.log.dir", text));
        }
        (_, Some(at)) => dirs[..=at].rotate_right(1),
        _ if !cluster.is_broker => *dirs = vec![wanted],
        _ => {
            dirs.insert(0, wanted);
            cluster.is_metadata_apart = true;
        }
    }
}

/// The listeners for clients and other brokers; none on a node that is only a controller.
pub(super) fn listeners(raw: &RawConfig, cluster: &mut ClusterSettings) -> Result<Vec<Listener>, ConfigError> {
    if let Some(name) = raw.list(INTER_BROKER).first().or(raw.list(INTER_BROKER_PROTOCOL).first()) {
        cluster.inter_broker_listener_name = name.to_ascii_uppercase();
    }
    if !cluster.is_broker {
        return Ok(Vec::new());
    }
    let mut all = listeners::plan(raw)?;
    all.iter_mut().for_each(|listener| listener.advertised = Some(reachable(listener)));
    if all.iter().all(|listener| listener.name != cluster.inter_broker_listener_name) {
        let why = format!(
            "brokers reach each other at {}, which is not among them: set {INTER_BROKER}={}",
            cluster.inter_broker_listener_name, all[0].name
        );
        return Err(raw.unusable("listeners", why));
    }
    check_inter_broker_protocol(raw, cluster)?;
    Ok(all)
}

/// Refuses an inter-broker listener that lacks the requested TLS or SASL. Kafka refuses any file that sets both keys.
fn check_inter_broker_protocol(raw: &RawConfig, cluster: &ClusterSettings) -> Result<(), ConfigError> {
    let Some(requested) = raw.value(INTER_BROKER_PROTOCOL).and_then(Protocol::named) else { return Ok(()) };
    let name = &cluster.inter_broker_listener_name;
    let actual = listeners::protocol(raw, name)?;
    let lacks_tls = requested.has_tls() && !actual.has_tls() && !cluster.has_quic_links;
    if lacks_tls || (requested.has_sasl() && !actual.has_sasl()) {
        let why = format!(
            "brokers would replicate over the listener {name}, whose protocol is {}; change {INTER_BROKER} or \
             listener.security.protocol.map, or remove this setting",
            actual.name()
        );
        return Err(raw.refused(INTER_BROKER_PROTOCOL, why));
    }
    Ok(())
}

/// A listener's advertised host and port. As in Kafka, the host defaults to the machine's name.
pub(crate) fn reachable(listener: &Listener) -> (String, u16) {
    let (host, port) = listener.advertised.clone().unwrap_or_default();
    let host = match listener.bind.ip() {
        _ if !host.is_empty() => host,
        ip if ip.is_unspecified() => sys::hostname().unwrap_or_else(|| "localhost".to_owned()),
        ip => ip.to_string(),
    };
    (host, if port == 0 { listener.bind.port() } else { port })
}

/// `ID@HOST:PORT`.
pub(crate) fn voter(word: &str) -> Option<(i32, Address)> {
    let (id, at) = word.split_once('@')?;
    Some((id.parse().ok().filter(|id| *id >= 0)?, address(at)?))
}

/// Parses `HOST:PORT`. As in Kafka, a listener name may precede it.
fn address(word: &str) -> Option<Address> {
    let (host, port) = word.split_once("://").map_or(word, |(_, rest)| rest).rsplit_once(':')?;
    let (host, port) = (host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?);
    (!host.is_empty() && !host.contains('@') && port != 0).then_some(Address { host, port })
}

/// Warns of settings that assume several nodes.
fn warn_single_node(raw: &RawConfig, notices: &mut Vec<Notice>) {
    let number = |key: &str| raw.optional::<i32>(key).unwrap_or(1);
    let zookeepers = raw.list(ZOOKEEPER);
    let has_siblings = ["broker.id", "default.replication.factor", "offsets.topic.replication.factor"]
        .into_iter()
        .any(|key| number(key) > 1);
    if zookeepers.len() > 1 || (zookeepers.len() == 1 && has_siblings) {
        let text = format!(
            "there is no ZooKeeper here, so this node is a single-node cluster. To form a multi-node cluster, empty \
             their log directories and write these lines in its place, with the broker.id and host of each of three \
             brokers:\n{VOTERS}=1@HOST1:9093,2@HOST2:9093,3@HOST3:9093\n{NAMES}=CONTROLLER\nlisteners={},CONTROLLER://:9093",
            raw.value("listeners")
                .map_or_else(|| format!("PLAINTEXT://:{}", raw.value("port").unwrap_or("9092")), str::to_owned)
        );
        notices.push(raw.warning(ZOOKEEPER, text));
    } else if raw.list(ROLES) == ["broker"] && !raw.is_set(VOTERS) && !raw.is_set(BOOTSTRAP) {
        let text = format!("no controller is named in {BOOTSTRAP}, so this node is a single-node cluster");
        notices.push(raw.warning(ROLES, text));
    }
    if number("default.replication.factor") > 1 {
        let text =
            "there is one broker, so topics that use the default replication factor cannot be created; set it to 1";
        notices.push(raw.warning("default.replication.factor", text));
    }
    if number("min.insync.replicas") > 1 {
        let text = "there is one broker, and acknowledged records are not replicated";
        notices.push(raw.warning("min.insync.replicas", text));
    }
}
