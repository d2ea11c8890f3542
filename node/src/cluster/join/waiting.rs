//! What a new node reports to the operator while no controller responds: each address, and why it failed.

use super::{REQUEST_TIMEOUT, RETRY_BACKOFF, api_versions, ask_controllers, call, stored};
use crate::config::Config;
use broker::settings::ClusterSettings;
use protocol::ErrorCode;
use protocol::messages::DescribeClusterRequest;
use raft::Address;
use security::client::Protection;
use std::collections::BTreeSet;
use std::net::{SocketAddr, ToSocketAddrs};
use std::thread;

/// Blocks a new node until a controller that `--join` names responds. That cluster exists, so formatting is no remedy.
pub(crate) fn for_controller(config: &Config) {
    let Some(cluster) = &config.cluster else { return };
    let protection = &config.security.to_controllers;

    let mut logged = BTreeSet::new();
    while matches!(stored(&config.data_dirs), Ok(None)) && ask_controllers(cluster, protection).is_none() {
        let causes = causes(cluster, protection);
        if logged.insert(causes.clone()) {
            tracing::warn!(
                "{} belongs to no cluster yet, and no controller responds: this node waits, and joins when one does ({causes}). \
                 --join needs the address of a controller listener; a single node opens one when it is restarted with --controller",
                config.data_dirs[0].display()
            );
        }
        thread::sleep(RETRY_BACKOFF);
    }
}

/// Queries each configured controller again, and says why it gives no cluster id; blocks.
pub(super) fn causes(cluster: &ClusterSettings, protection: &Protection) -> String {
    let describe = |at: &Address| {
        // A host may have several addresses. The cause from one that accepts the connection is more useful than a
        // connection error.
        let cause = match (at.host.as_str(), at.port).to_socket_addrs() {
            Ok(resolved) => {
                let outcomes = resolved.map(|address| query(address, &at.host, protection));
                outcomes.reduce(Result::or).map_or_else(String::new, |outcome| outcome.unwrap_or_else(|error| error))
            }
            Err(error) => format!("the host cannot be resolved: {error}"),
        };
        format!("{at}: {cause}")
    };
    cluster.voters.values().chain(&cluster.bootstrap_servers).map(describe).collect::<Vec<_>>().join("; ")
}

/// Why the listener at `address` gives no cluster id, or else why there is no connection to it.
fn query(address: SocketAddr, host: &str, protection: &Protection) -> Result<String, String> {
    let socket = crate::transports::connect_blocking(address, REQUEST_TIMEOUT).map_err(|error| error.to_string())?;
    let mut stream = match protection.open(socket, host) {
        Ok(stream) => stream,
        Err(error) => return Ok(format!("the TLS or SASL handshake failed: {error}")),
    };
    if api_versions(&mut stream).is_none() {
        return Ok(
            "no response to ApiVersions, so it is still starting, requires TLS, or is not a Kafka listener".to_owned()
        );
    }

    let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
    let code = call(&mut stream, &request, 1).map(|response| response.read().error_code);
    let cause = match code.map(ErrorCode::try_from) {
        None => "no response to DescribeCluster; if it requires SASL, give this node the cluster's security settings",
        Some(Ok(ErrorCode::MismatchedEndpointType)) => "this is a broker listener, not a controller listener",
        Some(Ok(ErrorCode::ClusterAuthorizationFailed)) => "this node's principal is not among its super.users",
        Some(_) => "it has not reported a cluster id yet",
    };
    Ok(cause.to_owned())
}
