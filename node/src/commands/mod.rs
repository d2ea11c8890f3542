//! Commands that are no broker, and need more than a client has, one a module.

pub mod cluster;
pub mod gateway;
pub mod migrate;
pub mod principal;
pub mod rebuild_metadata;
pub mod rescue;

use cli::failure::Failure;

/// An error as the failure of a command.
pub(crate) fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::failed(error.to_string())
}
