//! Keeps the caller's shell away from the brokers that tests start. A Kafka user's variables may name real log directories or clusters.

use std::process::Command;

/// Whether `ringlog` takes a setting from this variable.
pub fn configures_broker(name: &str) -> bool {
    ["KAFKA_", "RINGLOG_"].iter().any(|prefix| name.starts_with(prefix))
        || ["CLUSTER_ID", "LOG_DIR", "NOTIFY_SOCKET", "RUST_LOG"].contains(&name)
}

/// Removes those variables from what `command` inherits. Call it before setting any of them.
pub fn isolate(command: &mut Command) -> &mut Command {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| configures_broker(name)).fold(command, Command::env_remove)
}
