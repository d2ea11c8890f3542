//! Configuration as data: the keys, their valid values, and how a topic's effective settings are resolved.
//!
//! The `node` crate reads static values from files and flags. Dynamic values are in the [metadata
//! image](crate::metadata).

pub mod alter;
pub(crate) mod backup;
pub mod balancer;
pub mod broker;
pub mod cleaner;
pub mod client_metrics;
pub(crate) mod cordon;
pub mod durability;
pub mod group;
pub mod layers;
pub mod legacy_clients;
pub(crate) mod region;
pub(crate) mod relay;
pub(crate) mod remote;
pub mod resource;
pub(crate) mod schemas;
pub(crate) mod snapshot_cipher;
pub mod topic;
pub(crate) mod topic_policy;
pub mod topic_settings;
pub mod value;

pub use cleaner::CleanerSettings;
pub use durability::DurabilityClass;
pub use layers::{Layers, Source, Values};
pub use legacy_clients::LegacyClients;
pub use topic_settings::TopicSettings;
pub use value::{InvalidValue, Kind, Rule};

#[doc(hidden)]
pub use crate::compat::in_config::*;
