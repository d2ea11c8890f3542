//! Commands that serve clients and are no broker, one a module.

pub mod cluster;
pub mod gateway;
