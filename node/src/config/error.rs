//! The configuration errors that prevent a start.

use super::Origin;
use std::io;
use std::path::PathBuf;

/// Why the configuration prevents a start.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot read {path}: {error}. {hint}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The read error.
        error: io::Error,
        /// What the operator can do.
        hint: String,
    },
    /// The file has settings, but none is a broker setting.
    #[error(
        "{path} is not a broker configuration: it sets {keys}, which no broker has. Name the broker's server.properties"
    )]
    NotABrokers {
        /// The file.
        path: PathBuf,
        /// Its first keys.
        keys: String,
    },
    /// The file is not in Java properties syntax.
    #[error("{path}:{line}: {what}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong.
        what: String,
    },
    /// The value of `--listen` is not an address.
    #[error("--listen {0} is not HOST:PORT, as in --listen 127.0.0.1:9092")]
    Listen(String),
    /// The value of `--controller` or `--join` is not an address that other nodes can reach.
    #[error("--controller and --join need a HOST:PORT that other nodes can reach, got {0:?}")]
    PeerAddress(String),
    /// A node of a cluster requires this key.
    #[error(
        "the settings or the log directory belong to a node of a cluster, but the configuration has no {key}: add a line like {key}={example} to server.properties, or pass the node's --node-id, --controller and --join"
    )]
    Missing {
        /// The key.
        key: &'static str,
        /// A value of the right form.
        example: &'static str,
    },
    /// The value of `--override` is not `KEY=VALUE`.
    #[error("--override {0:?} is not KEY=VALUE")]
    Override(String),
    /// A value is invalid for its key.
    #[error("{place}: {key}: expected {expected}, got `{value}`")]
    Value {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// The valid values.
        expected: String,
    },
    /// A value is valid by itself, but conflicts with other settings or with this machine.
    #[error("{place}: {key}={value}: {why}")]
    Unfit {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// The conflict.
        why: String,
    },
    /// Other settings require this key.
    #[error("{key} is not set: {why}")]
    Unset {
        /// The key.
        key: String,
        /// What it is needed for.
        why: String,
    },
    /// A setting is unsupported, and unsafe to ignore.
    #[error("{place}: {key}={value} is refused: {why}")]
    Refused {
        /// Where it was set.
        place: Origin,
        /// The key.
        key: String,
        /// The value.
        value: String,
        /// Why it cannot be ignored.
        why: String,
    },
}
