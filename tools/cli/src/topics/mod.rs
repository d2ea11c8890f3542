//! `ringlog topics`, and in [`kafka`] `kafka-topics`. The operations are in [`client::admin::topics`].

pub mod kafka;
mod own;
mod tiers;

pub use own::{TopicsArgs, run};
