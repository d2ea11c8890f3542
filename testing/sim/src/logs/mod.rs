//! Model-based tests of one shard's logs: a [`LogSet`](engine::log::LogSet) in a simulated world, without a broker or
//! clients.
//!
//! A run has appends, reads, truncation at both ends, retention, deletion, clean restarts, kills and power cuts,
//! including during a recovery. A model remembers every batch. After each step and each start, the log is compared with
//! it:
//!
//! - every batch that was reported durable is at its offset, byte for byte;
//! - the log is a prefix of what was appended, without holes or truncated batches;
//! - a clean shutdown loses nothing, and snapshots and producers' batches are recovered unchanged.
//!
//! In a follower's run (`run/follower.rs`), batches have gaps, and logs are truncated by epoch or fully. In
//! `shortages`, the system runs out of a resource for a while, or a flush fails. `adopted` tests logs that Kafka has
//! written.
//!
//! These runs reach cases that no client can request, such as a truncation of the log's end. Reading order: `model` has
//! the invariants, `shard` the event loop and `step` the operations; `run` combines them.

mod adopted;
mod batches;
mod leader;
mod limits;
mod model;
mod run;
mod shard;
mod shortages;
mod step;
mod violation;

pub(crate) use adopted::crashes_around_compaction;
pub use adopted::run_adopted;
pub use limits::STEPS_DEFAULT;
pub(crate) use run::scripts;
pub use run::{Finding, Summary, run, run_drawn, run_following, run_moving, run_short};
pub use violation::Violation;
