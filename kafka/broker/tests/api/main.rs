//! The broker through Kafka's APIs, on in-memory storage. One test binary, because each binary compiles `Broker<Memory>` again.

mod admin;
mod api_versions;
mod configs;
mod deletions;
mod fetch;
mod fetch_absent;
mod fetch_sessions;
mod groups;
mod idempotence;
mod idle_replicas;
mod idle_sessions;
mod inherited;
mod kafka_metadata;
mod kafka_semantics;
mod legacy;
mod log_dirs;
mod metadata_snapshots;
mod offsets;
mod produce;
mod questions;
mod security;
mod setting_effects;
mod settings_page;
mod soak;
mod storage_faults;
mod transactions;
