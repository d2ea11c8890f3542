//! Commands that are no broker, and need more than a client has, one a module.

pub mod cluster;
pub mod gateway;
pub mod migrate;
pub mod principal;
