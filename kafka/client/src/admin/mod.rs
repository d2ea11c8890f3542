//! Typed admin calls, one module for each kind of resource.

pub mod acls;
pub mod balancing;
pub mod cluster;
pub mod configs;
pub mod damage;
pub mod groups;
pub mod health;
pub mod json;
pub mod log_dirs;
mod private_call;
pub mod quorum;
pub mod quotas;
pub mod reassignments;
pub mod records;
pub mod region;
pub mod strays;
pub mod tiers;
pub mod topics;
pub mod traffic;
pub mod transactions;
pub mod users;
pub mod zones;
