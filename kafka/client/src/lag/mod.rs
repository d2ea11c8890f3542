//! Evaluates consumer lag: OK, WARN, STOP, STALL or REWIND for each partition, with the reason.
//!
//! The rules are those of LinkedIn's Burrow, on which many alerts are built. They use a sliding window of a partition's
//! last commits instead of a single lag value, so no threshold has to be chosen. Burrow must watch a cluster for ten
//! intervals first. Here one call reads the history: commits and their times from `__consumer_offsets`, and past log
//! end offsets from record timestamps.
//!
//! ```text
//! __consumer_offsets ─► history ─► window ─┐
//! ListOffsets at those times ──────────────┴► rules ─► verdict ─► group
//! ```
//! Only [`verdict`] and [`markers`] use a connection; the other modules take values.

mod group;
pub mod history;
pub mod markers;
pub mod rules;
pub mod verdict;
pub mod window;

#[doc(hidden)]
pub use crate::compat::in_lag::*;
pub use group::{GroupVerdict, evaluate_group};
pub use window::{Commit, Partition, Window};
