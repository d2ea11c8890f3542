//! The flag that coalesces wake-ups, so that only the first of many writes to the driver's eventfd.
//!
//! ```text
//!  waker                          driver
//!  send the message               read the eventfd
//!  flag = true; was it false?     flag = false
//!  then write to the eventfd      check the mailboxes
//! ```
//! A waker that finds the flag set does not write, but its message was then sent before the flag was cleared. Both
//! sides swap the flag atomically, so the driver sees everything that was sent before it cleared the flag. The eventfd
//! itself belongs to the driver.

use crate::sync::{AtomicBool, Ordering};

/// Whether a wake-up has been requested since the driver last cleared the flag.
#[derive(Debug)]
pub struct Signal(AtomicBool);

impl Signal {
    /// Creates a cleared flag.
    #[expect(clippy::new_without_default, reason = "it is one of a pair of roles, not a plain value")]
    pub fn new() -> Signal {
        Signal(AtomicBool::new(false))
    }

    /// For a waker, after it has sent its message: sets the flag, and returns whether it must write to the eventfd.
    pub fn raise(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }

    /// For the driver: clears the flag. Call it after reading the eventfd and before checking for work.
    pub fn lower(&self) {
        self.0.swap(false, Ordering::AcqRel);
    }
}
