//! Reports errors as failures, for the commands and scripts.

use cli::failure::Failure;

/// Converts an error into a command's failure.
pub(crate) fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::failed(error.to_string())
}
