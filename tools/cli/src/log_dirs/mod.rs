//! The disk usage of log directories: `ringlog log-dirs`, and in [`kafka`] `kafka-log-dirs`.

pub mod kafka;
mod own;

pub use own::{LogDirsArgs, run};
