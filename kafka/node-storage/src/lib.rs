//! A node's log directories: locks, identity, the metadata log and checkpoints. The server and the offline tools share it.
//! Partition logs are the engine's.
//!
//! Log filters match by prefix, so the `node` logger covers this crate.

pub mod checkpoints;
pub mod corruption;
pub mod data_dir;
pub mod dir_generations;
mod error;
pub mod identity;
mod inode_reserve;
pub mod journal;
pub mod kafka_folder;
pub mod log_dirs;
pub mod lost_quorum;
pub mod member;
pub mod metadata_log;
pub mod quorum_log;
pub mod stopped;
pub mod sys;
pub mod tiered;
pub mod unfinished;
mod versions;

pub use error::RecoverError;
