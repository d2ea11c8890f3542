//! How Ringlog is started: a shard on each CPU that it is given.

use super::Peer;
use super::process::Setup;
use std::net::SocketAddr;
use std::path::Path;

/// Program and arguments.
pub(super) fn command(setup: &Setup<'_>, dir: &Path, address: SocketAddr) -> Vec<String> {
    let mut args = vec![setup.tools.ringlog.display().to_string()];
    args.extend(["start", "--io", &setup.tools.io, "--shards", &setup.cpus.count().to_string()].map(str::to_owned));
    // `--listen` would also override the listener's security protocol.
    args.extend(["--override".to_owned(), format!("listeners=PLAINTEXT://{address}")]);
    args.extend(["--data-dir".to_owned(), dir.join("data").display().to_string()]);
    if setup.contender.peer == Peer::Gateway {
        args.extend(["--transport", "tcp,quic"].map(str::to_owned));
    }
    // The simulated members identify as Java clients, so held heartbeats notify them of a rebalance at once.
    args.extend(["--override", "group.heartbeat.hold.ms=5000"].map(str::to_owned));
    for (key, value) in setup.properties {
        args.extend(["--override".to_owned(), format!("{key}={value}")]);
    }
    args
}
