//! How Redis is started: on loopback, with an fsync of its append-only file before each reply.

use super::process::{Broker, BrokerError, confined, create_broker_dir, free_address};
use std::path::Path;
use std::process::Command;

/// None if it is not installed.
pub(crate) fn version() -> Option<String> {
    let output = Command::new("redis-server").arg("--version").output().ok()?;
    String::from_utf8_lossy(&output.stdout).split(' ').find_map(|word| Some(word.strip_prefix("v=")?.to_owned()))
}

pub(crate) fn start(parent: &Path, cpu: usize) -> Result<Broker, BrokerError> {
    let (dir, address) = (create_broker_dir(parent)?, free_address()?);
    let options = [
        ["--bind", "127.0.0.1"],
        ["--port", &address.port().to_string()],
        ["--dir", &dir.path().display().to_string()],
        ["--appendonly", "yes"],
        ["--appendfsync", "always"],
        // Snapshots and rewrites run in a child process, whose CPU time would not be counted.
        ["--save", ""],
        ["--auto-aof-rewrite-percentage", "0"],
    ];
    let args = ["redis-server"].into_iter().chain(options.into_iter().flatten()).map(str::to_owned).collect();

    let mut broker = Broker::launch(confined(args, cpu, None), "Redis", address, dir)?;
    broker.wait_for_port().map(|()| broker)
}
