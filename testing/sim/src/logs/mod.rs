//! One shard's logs by themselves: a [`LogSet`](engine::log::LogSet) in a world, without a broker or clients above it.
//!
//! Appends, reads, cuts at both ends, retention, deletion, clean restarts, kills and power cuts, also in the middle of a
//! recovery. Beside it runs a model that remembers every batch; after each step, and after each start, the log is held
//! against it:
//!
//! - what was reported durable is there, byte for byte, at its offset;
//! - what is there is a prefix of what was appended, without holes, and nothing that was taken back;
//! - a clean stop loses nothing; snapshots and producers' batches come back as they were.
//!
//! In runs of a follower (`run/follower.rs`) batches come with gaps, and logs are cut by epoch and emptied.
//! Runs of `shortages` have disks that are short of something for a while, or fail a flush.
//! Logs that a Kafka left behind have a run of their own, `adopted`.
//!
//! It reaches what no client can ask for, such as a cut at the log's end. Reading order: `model` is what must be true,
//! `shard` the loop, `step` what may happen, `run` puts them together.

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
