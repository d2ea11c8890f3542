//! Tiered storage (KIP-405): the formats in a bucket, and the procedures that read and change them.
//!
//! The crate has no I/O, clock or threads of its own. Its host supplies a [`bucket::Bucket`] and a [`clock::Clock`],
//! so the simulator runs the same code as the node. `README.md` explains the design.

pub mod audit;
pub mod backup;
pub mod bucket;
pub mod clock;
pub mod counters;
pub mod format;
pub mod history;
pub mod journal;
pub mod keys;
pub mod manifest;
pub mod memory;
pub mod past;
pub mod relay;
pub mod replica;
pub mod request;
pub mod restore;
pub mod service;
pub mod summary;
pub mod task;

#[cfg(test)]
mod tests;
