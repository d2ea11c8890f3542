//! The controller listener of a node that `kafka-storage format --standalone` has formatted.
//!
//! In Kafka, other nodes can join such a node. But the same command precedes most single-node setups, whose sample
//! files have a plaintext controller listener, and release 0.2 never opened it. So the listener is *optional*: each
//! start opens it only if that bypasses no security setting and changes nothing for clients. It becomes required with
//! the first peer, or with `--join`.

use crate::config::cluster::{is_bound_to, reachable};
use crate::config::{Config, listeners::Listener};
use crate::format_state::{STANDALONE_MARKER, image_of};
use crate::identity;
use crate::start_args::StartArgs;
use crate::stopped;
use broker::config::Values;
use broker::config::broker::dynamic::{PER_IP_OVERRIDES, per_ip_overrides};
use broker::config::resource::ResourceType;
use broker::metadata::MetadataImage;
use broker::settings::ClusterSettings;
use broker::settings::ControllerListener;
use node_storage::member::is_member;
use node_storage::quorum_log::Inspected;
use raft::Address;
use security::Protocol;
use std::path::Path;
use std::{fs, io};

const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// Makes the listener of a newly formatted node optional, if `config` describes a dynamic quorum.
pub(crate) fn mark(config: &Config) -> io::Result<()> {
    if !is_set(config, BOOTSTRAP) || is_set(config, "controller.quorum.voters") {
        return Ok(());
    }
    let path = config.data_dirs[0].join(STANDALONE_MARKER);
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    identity::replace(&path, &[])
}

/// Makes the listener required from the next start on.
pub(crate) fn unmark(dir: &Path) {
    // If the marker stays, the metadata still shows any peer.
    let _ = fs::remove_file(dir.join(STANDALONE_MARKER));
}

/// Checks again that the listener is optional, with the log directories locked, and that this node can elect itself.
pub(crate) fn check(log: &Inspected, home: &Path, configured_id: Option<i32>) -> io::Result<()> {
    log.check_startable(&ClusterSettings::new(&Values::new()))?;

    let replay = log.replay(MetadataImage::default()).map_err(io::Error::other)?;
    let voter = replay.image().quorum().voters().first().map(|(id, _)| *id);
    let voter = voter.filter(|id| log.incompleteness().is_none() && replay.image().has_only_node(*id));
    match (voter, identity::stored(home).ok().flatten().map(|own| own.node_id).or(configured_id)) {
        (None, _) => Err(io::Error::other("another node has joined this one. Start again, with --join")),
        (Some(voter), Some(own)) if own != voter => Err(io::Error::other(format!(
            "this is the metadata log of node {voter}, not {own}. The id of a voter cannot change: set node.id={voter} in \
             meta.properties and in the settings"
        ))),
        _ => Ok(()),
    }
}

/// Returns the configuration with the optional controller listener enabled. If that is not safe, it returns `closed`,
/// the configuration without the listener.
pub(crate) fn open(closed: Config, args: &StartArgs, log: Option<&Inspected>) -> Config {
    let known = |dir: &Path| Some((identity::stored(dir).ok()??.node_id, image_of(log)?));
    let node = closed.data_dirs.iter().find_map(|dir| known(dir).or_else(|| stopped::node_of(dir)));
    if node.as_ref().is_some_and(|(_, image)| closed.data_dirs.iter().any(|dir| has_new_directory_id(dir, image))) {
        tracing::info!(
            "the controller listener stays closed, so no other node can join: meta.properties lacks the directory.id of the only \
             voter. To open it, stop the node and run `ringlog cluster recover`"
        );
        return closed;
    }

    let blocks_addresses = node.is_some_and(|(id, image)| blocks_addresses_dynamically(id, &image));
    with_listener(&closed, args, blocks_addresses).unwrap_or_else(|why| {
        tracing::info!(
            "the controller listener stays closed, so no other node can join: {why}. To open it, start with --join; see docs/growing.md"
        );
        closed
    })
}

fn with_listener(closed: &Config, args: &StartArgs, blocks_addresses: bool) -> Result<Config, String> {
    if args.listen.is_some() || !is_set(closed, BOOTSTRAP) {
        return Err("this start's settings do not include it".to_owned());
    }
    let is_restricted = is_set(closed, "authorizer.class.name")
        || closed.security.listeners.values().any(|it| it.protocol != Protocol::Plaintext)
        || closed
            .connections_per_ip_max
            .iter()
            .chain(closed.connections_per_ip_overrides.values())
            .any(|max| *max == 0)
        || blocks_addresses;
    if is_restricted {
        return Err(
            "this node restricts its clients, and that listener gives full access unless it is secured too".to_owned()
        );
    }

    let open = Config::load(&StartArgs { is_member: true, ..args.clone() }).map_err(|error| error.to_string())?;
    let cluster = open.cluster.as_ref().ok_or("the settings name no quorum")?;
    let controller = cluster.controller.as_ref().ok_or("this node is not a controller")?;
    if let Some((name, _)) = ControllerListener::additional(&open.statics).next() {
        return Err(format!("the settings name a second one, {name}"));
    }
    let own = controller.bind;
    let is_own = |at: &Address| *at == controller.advertised || is_bound_to(own, at);
    if !cluster.voters.values().chain(&cluster.bootstrap_servers).all(is_own) {
        return Err("the settings name other controllers".to_owned());
    }

    let is_as_exposed = |it: &Listener| it.bind.ip() == own.ip() || it.bind.ip().is_unspecified();
    if !own.ip().is_loopback() && !closed.listeners.iter().any(is_as_exposed) {
        return Err(format!("{own} can be reached from networks that no client listener serves"));
    }
    if open.data_dirs != closed.data_dirs {
        return Err("the metadata log would move to metadata.log.dir".to_owned());
    }

    // A cluster's node advertises fixed addresses, and its console connects to them.
    for listener in &closed.listeners {
        let (host, port) = reachable(listener);
        let is_fixed =
            !listener.bind.ip().is_unspecified() || listener.advertised.as_ref().is_some_and(|at| at.0 == host);
        if !is_fixed || !is_bound_to(listener.bind, &Address { host, port }) {
            return Err(format!("advertised.listeners gives {} no address of this machine", listener.name));
        }
    }
    Ok(open)
}

/// Whether `dir` has a shared metadata log, but its `directory.id` is not in the voter set. The node can then elect
/// itself only while the listener is closed.
fn has_new_directory_id(dir: &Path, image: &MetadataImage) -> bool {
    let own = identity::directory_id(dir).ok().flatten().and_then(|id| id.parse().ok());
    is_member(dir) && image.quorum().voters().iter().all(|(_, directory)| Some(*directory) != own)
}

/// Whether a stored dynamic config gives some address a connection limit of 0.
fn blocks_addresses_dynamically(node_id: i32, image: &MetadataImage) -> bool {
    ["", &node_id.to_string()].into_iter().filter_map(|name| image.configs(ResourceType::Broker, name)).any(|values| {
        let overrides = values.get(PER_IP_OVERRIDES).and_then(|list| per_ip_overrides(list).ok()).unwrap_or_default();
        values.get("max.connections.per.ip").is_some_and(|max| max.trim().parse() == Ok(0_usize))
            || overrides.iter().any(|(_, max)| *max == 0)
    })
}

fn is_set(config: &Config, key: &str) -> bool {
    config.statics.get(key).is_some_and(|value| !value.trim().is_empty())
}
