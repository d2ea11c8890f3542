//! The commands that do not start a broker, but need more than a client connection. Each has a module.

pub(crate) mod added;
pub mod cluster;
pub mod gateway;
pub mod migrate;
pub mod principal;
mod rebuild_metadata;
mod restore;
