//! The runtime of one shard (a thread on one core): an I/O driver, and a small deterministic executor for async tasks.
//!
//! State machines submit ops with their own [`Owner`](crate::io::Owner), and get the completions from [`Io::turn`].
//! Tasks, which do long sequential work, await [`Io::call`]. A task owns no shard state: it returns one value to the
//! state machine that spawned it. The event loop itself is in the node and in tests.

mod executor;
mod io;
mod join;
mod op_future;
mod semaphore;

#[doc(hidden)]
pub use crate::compat::in_shard::*;
pub use io::Io;
pub use join::join_bounded;
pub use op_future::{OpFuture, YieldNow};
pub use semaphore::{Permit, Semaphore};

#[cfg(test)]
mod tests;
