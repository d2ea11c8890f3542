//! The configuration errors that prevent a start.

use super::Origin;
use std::io;
use std::path::PathBuf;

/// Why the configuration makes no start.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {error}. {hint}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's answer.
        error: io::Error,
        /// What the operator can do.
        hint: String,
    },
    /// It sets things, and none of them is a broker's.
    #[error(
        "{path} is not a broker configuration: it sets {keys}, which no broker has. Name the broker's server.properties"
    )]
    NotABrokers {
        /// The file.
        path: PathBuf,
        /// Its first keys.
        keys: String,
    },
    /// The file is not written in Java's syntax.
    #[error("{path}:{line}: {what}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong.
        what: String,
    },
    /// `--listen` with something else than an address.
    #[error("--listen {0} is not HOST:PORT, as in --listen 127.0.0.1:9092")]
    Listen(String),
    /// The value of `--controller` or `--join`.
    #[error("--controller and --join need a HOST:PORT that other nodes can reach, got {0:?}")]
    PeerAddress(String),
    /// A node of a cluster cannot do without this key.
    #[error(
        "the settings or the log directory belong to a node of a cluster, but the configuration has no {key}: add a line like {key}={example} to server.properties, or pass the node's --node-id, --controller and --join"
    )]
    Missing {
        /// The key.
        key: &'static str,
        /// A value of the right form.
        example: &'static str,
    },
    /// Not an assignment.
    #[error("--override {0:?} is not KEY=VALUE")]
    Override(String),
    /// A value that its key does not take.
    #[error("{place}: {key}: expected {expected}, got `{value}`")]
    Value {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// What it takes.
        expected: String,
    },
    /// A value that its key takes, and that does not go with the others or with this machine.
    #[error("{place}: {key}={value}: {why}")]
    Unfit {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// What is in its way.
        why: String,
    },
    /// A key that the others need.
    #[error("{key} is not set: {why}")]
    Unset {
        /// The key.
        key: String,
        /// What it is needed for.
        why: String,
    },
    /// A setting that must not be ignored and cannot be followed.
    #[error("{place}: {key}={value} is refused: {why}")]
    Refused {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// What would be lost.
        why: String,
    },
}
