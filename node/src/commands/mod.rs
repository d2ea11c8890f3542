//! The commands that do not start a broker, but need more than a client connection. Each has a module.

pub(crate) mod added;
pub mod cluster;
pub mod gateway;
pub mod migrate;
pub mod principal;
mod rebuild_metadata;
mod restore;

use cli::failure::Failure;

/// Converts an error into a command's failure.
pub(crate) fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::failed(error.to_string())
}
