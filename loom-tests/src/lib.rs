//! Models of the state that threads share without locks. README.md lists what is and is not covered.
//!
//! * `tests/models.rs`, `memory.rs`, `image.rs`, `lifecycle.rs`, `signal.rs`, `glommio.rs`, built with `RUSTFLAGS="--cfg loom"`: loom runs
//!   every interleaving that matters at tiny capacity.
//! * `tests/shards.rs`, built with `RUSTFLAGS="--cfg shuttle"`: whole shards under random schedules.
//! * `tests/stress.rs` and `scripts.rs`, built without either: the same code on real threads, for what a model does not
//!   see, and every short script of one thread.
//!
//! This library holds only their shared helpers.

// A dependency only to select its version; see the workspace's Cargo.toml.
#[cfg(loom)]
use generator as _;

#[cfg(any(loom, shuttle))]
mod wakeup;
#[cfg(any(loom, shuttle))]
pub use wakeup::{DriverWaker, EventFd};

/// For models with too many interleavings: those with at most three preemptions, where most bugs show.
#[cfg(loom)]
pub fn bounded(model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(model);
}
