//! The broker through Kafka's APIs, on in-memory storage. One test binary, because each binary compiles
//! `Broker<Memory>` again.

mod admin;
mod api_versions;
mod calls;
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
mod memory_limits;
mod metadata_snapshots;
mod offsets;
mod produce;
mod producer_order;
mod questions;
mod released_store;
mod schemas;
mod security;
mod setting_effects;
mod settings_page;
mod share_groups;
mod shares;
mod soak;
mod storage_faults;
mod streams_groups;
mod subscriptions;
mod transactions;
