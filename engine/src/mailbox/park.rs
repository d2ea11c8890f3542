//! The parking flag. A writer wakes a parked reader, and skips the cost of a wake-up if the reader is running.
//!
//! ```text
//!  writer                         reader
//!  push                           parked = true
//!  fence                          fence
//!  parked? take it, wake          anything there? parked = false : sleep
//! ```
//! Both sides write, fence and read (Dekker): at least one of them sees the other's write, so either the writer wakes or
//! the reader does not sleep. Without either fence, or without the recheck, wake-ups get lost; `loom-tests` shows it.
//!
//! Flags are cleared with compare-and-exchange. With a swap, loom reports a lost wake-up that C11's read-modify-write
//! atomicity rules out.

use crate::sync::{AtomicBool, Ordering, fence};
use crossbeam_utils::CachePadded;

/// Whether one reader is parked, or about to be.
#[derive(Debug)]
pub struct ParkState(CachePadded<AtomicBool>);

impl ParkState {
    /// The state of a reader that is awake.
    #[expect(clippy::new_without_default, reason = "it is one of a pair of roles, not a plain value")]
    pub fn new() -> ParkState {
        ParkState(CachePadded::new(AtomicBool::new(false)))
    }

    /// For the reader: announces that it will park. It must then check for work again, and sleep only if there is none.
    pub fn announce(&self) {
        self.0.store(true, Ordering::Relaxed);
        fence(Ordering::SeqCst);
    }

    /// For the reader: it is awake again, or did not sleep after all.
    pub fn retract(&self) {
        self.0.store(false, Ordering::Relaxed);
    }

    /// For a writer, after a push: whether it must wake the reader. Only one of several writers gets true.
    pub fn must_wake(&self) -> bool {
        fence(Ordering::SeqCst);
        take(&self.0)
    }
}

/// Clears a flag, and returns whether it was set. An unconditional swap would be equally correct in the memory model,
/// but loom cannot order its redundant store of `false`.
pub(super) fn take(flag: &AtomicBool) -> bool {
    flag.load(Ordering::Relaxed) && flag.compare_exchange(true, false, Ordering::AcqRel, Ordering::Relaxed).is_ok()
}
