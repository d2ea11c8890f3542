//! How Ringlog is started: a shard on each CPU that it is given.

use super::Peer;
use super::process::Setup;
use std::net::SocketAddr;
use std::path::Path;

/// Program and arguments.
pub(super) fn command(setup: &Setup<'_>, folder: &Path, address: SocketAddr) -> Vec<String> {
    let mut words = vec![setup.tools.ringlog.display().to_string()];
    words.extend(["start", "--io", &setup.tools.io, "--shards", &setup.cpus.count().to_string()].map(str::to_owned));
    // `--listen` would also override the listener's security protocol.
    words.extend(["--override".to_owned(), format!("listeners=PLAINTEXT://{address}")]);
    words.extend(["--data-dir".to_owned(), folder.join("data").display().to_string()]);
    if setup.contender.peer == Peer::Gateway {
        words.extend(["--transport", "tcp,quic"].map(str::to_owned));
    }
    // The simulated members identify as Java clients, so held heartbeats notify them of a rebalance at once.
    words.extend(["--override", "group.heartbeat.hold.ms=5000"].map(str::to_owned));
    for (key, value) in setup.properties {
        words.extend(["--override".to_owned(), format!("{key}={value}")]);
    }
    words
}
