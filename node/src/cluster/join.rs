//! How empty log directories get their cluster id at startup: the node queries the configured controllers, or waits
//! until the operator formats it. It never generates an id itself, because nodes that cannot reach each other would
//! each generate their own.

pub(crate) mod quorum_probe;
pub(crate) mod waiting;

use crate::config::Config;
pub use crate::format_state::stored;
use crate::identity::{self, IdentityError};
use crate::start_args::StartArgs;
use broker::metadata::features::{self, KRAFT_VERSION};
use broker::settings::ClusterSettings;
pub use node_storage::member::{MEMBER, Past};
use protocol::ErrorCode;
use protocol::client::{Answer, Api, InFlight, Incoming};
use protocol::messages::{ApiVersionsRequest, DescribeClusterRequest};
use security::client::{Protection, Stream};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::Once;
use std::time::Duration;
use std::{fmt, thread};

/// The cluster id that Kafka's container image formats with if `CLUSTER_ID` is not set.
const IMAGES_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Fails if a configured controller is already running. The first node of a cluster makes itself the only voter, so it
/// would become a second leader, perhaps with the same cluster id.
pub(crate) fn check_no_quorum(config: &Config) -> Result<(), String> {
    let Some(cluster) = &config.cluster else { return Ok(()) };

    // Voters that formatted themselves from the same variables elect no leader without this node, so they may start first.
    let waits_for_this_node =
        |it: &Controller| it.is_new && config.cluster_id.as_ref() == Some(&it.cluster_id) && !cluster.voters.is_empty();
    match running_controllers(cluster, &config.security.to_controllers).find(|it| !waits_for_this_node(it)) {
        None => Ok(()),
        Some(Controller { cluster_id, .. }) => Err(format!(
            "a configured controller already runs, in cluster {cluster_id}. To join it, use an empty log directory. If it is a new \
             node that is to join this one, start this one first"
        )),
    }
}

/// A node that lost its disk may have created a cluster of its own. With `--join`, it must not keep serving that one.
pub(crate) fn check_same_cluster(config: &Config, args: &StartArgs) -> Result<(), String> {
    let (Some(cluster), Some(_), Ok(Some(own))) = (&config.cluster, args.join_address(), stored(&config.data_dirs))
    else {
        return Ok(());
    };
    // A member of a multi-node cluster must start even if a node at one of the `--join` addresses has made that
    // mistake.
    let image = crate::stopped::metadata_of_member(&config.data_dirs[0]);
    if image.is_none_or(|image| image.brokers() != [own.node_id]) {
        return Ok(());
    }

    match ask_controllers(cluster, &config.security.to_controllers) {
        Some((id, _)) if id != own.cluster_id => Err(format!(
            "--join names cluster {id}, but {} belongs to cluster {}. To join, use an empty log directory",
            config.data_dirs[0].display(),
            own.cluster_id
        )),
        _ => Ok(()),
    }
}

/// Blocks until the log directories have a cluster id, or `config` has one for them. No directory is locked meanwhile.
pub fn wait_for_cluster(config: &mut Config, file: Option<&Path>) -> Result<Past, IdentityError> {
    let Some(cluster) = &mut config.cluster else { return Ok(Past::Alone) };

    // If only the first directory is empty, the others have the cluster id, but this node's Raft votes are lost.
    let has_lost_metadata = Past::of(&config.data_dirs) == Past::Unused
        && stored(&config.data_dirs[..1])?.is_none()
        && config.data_dirs[1..].iter().any(|dir| matches!(identity::stored(dir), Ok(Some(_))));
    // Kafka's container images format the log directories automatically. With a properties file, Ringlog does so only
    // if `CLUSTER_ID` is set.
    let formats_automatically = if file.is_some() { config.cluster_id.is_some() } else { config.is_in_kafkas_place };
    cluster.founds_unanimously = formats_automatically && !cluster.voters.is_empty() && !has_lost_metadata;
    let mut has_warned = false;
    while has_lost_metadata || stored(&config.data_dirs)?.is_none() {
        if let Some((id, past)) = ask_controllers(cluster, &config.security.to_controllers) {
            cluster.voters_are_in_log = past == Past::Joined;
            cluster.auto_join |=
                past == Past::Joined && !config.statics.contains_key("controller.quorum.auto.join.enable");
            config.cluster_id.get_or_insert(id);
            return Ok(past);
        }
        if cluster.founds_unanimously {
            tracing::info!(
                "{} is empty: a new cluster begins once all voters run, if all are empty",
                config.data_dirs[0].display()
            );
            config.cluster_id.get_or_insert_with(|| IMAGES_CLUSTER_ID.to_owned());
            break;
        }
        if has_lost_metadata && !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                "{} has no metadata log, and no controller responds: this node waits to copy theirs. Is its disk mounted?",
                config.data_dirs[0].display()
            );
        } else if !std::mem::replace(&mut has_warned, true) {
            let own = file.filter(|_| cluster.controller.is_some());
            tracing::warn!(
                "{} belongs to no cluster yet, and no controller responds: this node waits, and joins when one does ({}). \
                 If most controllers have lost their disks, see `ringlog cluster recover --help`, and do not format. \
                 To create a new cluster, which has no topics, run this for ONE of its controllers: ringlog format \
                 {}{}",
                config.data_dirs[0].display(),
                waiting::causes(cluster, &config.security.to_controllers),
                if cluster.voters.is_empty() { "--standalone " } else { "" },
                own.unwrap_or(Path::new("FILE")).display()
            );
        }
        thread::sleep(RETRY_BACKOFF);
    }
    Ok(Past::Member)
}

/// Refuses a first start in a cluster that has feature levels which this version lacks, before the log directories are
/// changed.
///
/// The controllers' levels take precedence, since the local metadata log may predate a downgrade. A node whose file
/// names no other controller has only that log. If neither is available, the levels are checked once the node has
/// joined.
pub(crate) fn check_levels(config: &Config) -> Result<(), String> {
    let Some(cluster) = config.cluster.as_ref().filter(|_| Past::of(&config.data_dirs) == Past::Unused) else {
        return Ok(());
    };

    let responses = addresses(cluster)
        .filter_map(|(host, address)| api_versions(&mut connect(address, host, &config.security.to_controllers)?));
    if let Some(newest) = responses.max_by_key(|versions| versions.read().finalized_features_epoch) {
        let finalized = newest.read().finalized_features;
        return features::check(
            finalized.iter().map(|it| (&*it.name, it.max_version_level)).filter(|(_, level)| *level > 0),
        );
    }

    let is_only_voter = cluster.controller.is_some() && cluster.voters.len().max(cluster.bootstrap_servers.len()) == 1;
    let image = is_only_voter.then(|| crate::stopped::metadata_of_member(&config.data_dirs[0])).flatten();
    image.map_or(Ok(()), |image| features::check(image.levels()))
}

/// The cluster id that a controller reports, and the membership to record for a node that joins now.
pub fn ask_controllers(cluster: &ClusterSettings, protection: &Protection) -> Option<(String, Past)> {
    let controller = running_controllers(cluster, protection).max_by_key(|it| it.past == Past::Joined)?;
    Some((controller.cluster_id, controller.past))
}

/// As [`ask_controllers`], for a command. Each controller that does not respond costs a timeout.
pub(crate) fn probe_controllers_with_progress(
    cluster: &ClusterSettings,
    protection: &Protection,
    io: &cli::io::Io<'_>,
) -> Option<(String, Past)> {
    let _progress = cli::progress::Progress::begin(cli::options::signs(io), "checking whether a controller is running");
    ask_controllers(cluster, protection)
}

/// Whether a controller has committed metadata. One that was only formatted and started has none.
pub(super) fn has_metadata(cluster: &ClusterSettings, protection: &Protection) -> bool {
    let mut responses =
        addresses(cluster).filter_map(|(host, address)| api_versions(&mut connect(address, host, protection)?));
    responses.any(|versions| versions.read().finalized_features_epoch > 0)
}

/// What a running controller reports.
struct Controller {
    cluster_id: String,
    /// The membership to record for a node that joins now.
    past: Past,
    /// It shows no sign of a metadata log.
    is_new: bool,
}

/// The configured controllers that respond; blocks.
fn running_controllers(cluster: &ClusterSettings, protection: &Protection) -> impl Iterator<Item = Controller> {
    addresses(cluster).filter_map(move |(host, address)| describe_cluster(address, host, protection))
}

/// Every address of the controllers that the file names, with its host; blocks.
fn addresses(cluster: &ClusterSettings) -> impl Iterator<Item = (&str, SocketAddr)> {
    cluster.voters.values().chain(&cluster.bootstrap_servers).flat_map(|at| {
        let resolved = (at.host.as_str(), at.port).to_socket_addrs().into_iter().flatten();
        resolved.map(move |address| (at.host.as_str(), address))
    })
}

fn warn_once(address: SocketAddr, why: &dyn fmt::Display) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| tracing::warn!("cannot query the controller at {address}: {why}"));
}

fn connect(address: SocketAddr, host: &str, protection: &Protection) -> Option<Stream> {
    let socket = crate::transports::connect_blocking(address, REQUEST_TIMEOUT).ok()?;
    protection.open(socket, host).inspect_err(|error| warn_once(address, error)).ok()
}

fn api_versions(stream: &mut Stream) -> Option<Answer<ApiVersionsRequest<'static>>> {
    let hello = ApiVersionsRequest {
        client_software_name: "ringlog".into(),
        client_software_version: protocol::build::VERSION.into(),
    };
    call(stream, &hello, 3)
}

fn describe_cluster(address: SocketAddr, host: &str, protection: &Protection) -> Option<Controller> {
    let mut stream = connect(address, host, protection)?;
    let versions = api_versions(&mut stream)?;
    let names_voters =
        versions.read().finalized_features.iter().any(|it| it.name == KRAFT_VERSION && it.max_version_level > 0);
    let described = call(&mut stream, &DescribeClusterRequest { endpoint_type: 2, ..Default::default() }, 1)?;
    if described.read().error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        warn_once(address, &"this node is not among its super.users");
    }
    let cluster_id = described.read().cluster_id.to_string();
    super::format::check_id(&cluster_id).ok()?;

    // After a restart, nothing counts as committed until there is a leader. Only `kraft.version` is known earlier.
    let is_new = !names_voters && versions.read().finalized_features_epoch <= 0;
    Some(Controller { cluster_id, past: if names_voters { Past::Joined } else { Past::Member }, is_new })
}

fn call<Q: Api>(stream: &mut Stream, request: &Q, version: i16) -> Option<Answer<Q>> {
    let sent = InFlight { key: Q::KEY, version, correlation_id: 0 };
    stream.send(sent.frame("ringlog", |w| request.encode(w, version)).ok()?).ok()?;
    Answer::new(&sent, Incoming::new(1 << 20).read(stream).ok()?).ok()
}
