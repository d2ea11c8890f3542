//! Models the kernel's part in putting a thread to sleep and waking it.

use engine::io::Waker;
use engine::mailbox::Signal;
#[cfg(loom)]
use loom::sync::{Condvar, Mutex};
#[cfg(shuttle)]
use shuttle::sync::{Condvar, Mutex};
use std::sync::PoisonError;

/// Models an eventfd: a notification sent before a wait makes that wait return immediately.
pub struct Bed {
    woken: Mutex<bool>,
    alarm: Condvar,
}

impl Bed {
    /// Starts with no pending notification.
    #[expect(clippy::new_without_default, reason = "it is one of a pair of roles, not a plain value")]
    pub fn new() -> Bed {
        Bed { woken: Mutex::new(false), alarm: Condvar::new() }
    }

    /// Ends the current wait, or the next one.
    pub fn notify(&self) {
        *self.woken.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.alarm.notify_one();
    }

    /// Sleeps until it is notified.
    pub fn wait(&self) {
        let mut woken = self.woken.lock().unwrap_or_else(PoisonError::into_inner);
        while !*woken {
            woken = self.alarm.wait(woken).unwrap_or_else(PoisonError::into_inner);
        }
        *woken = false;
    }

    /// Clears any pending notification.
    pub fn silence(&self) {
        *self.woken.lock().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

/// The waker that a driver gives to other shards: the engine's wake flag in front of a modelled eventfd.
pub struct Bell {
    signal: Signal,
    bed: Bed,
}

impl Bell {
    /// Starts with no pending notification.
    #[expect(clippy::new_without_default, reason = "it is one of a pair of roles, not a plain value")]
    pub fn new() -> Bell {
        Bell { signal: Signal::new(), bed: Bed::new() }
    }

    /// Models a driver's blocking wait: sleeps, drains the eventfd, then clears the flag.
    pub fn sleep(&self) {
        self.bed.wait();
        self.signal.lower();
    }

    /// Models a driver's non-blocking poll.
    pub fn drain(&self) {
        self.bed.silence();
        self.signal.lower();
    }
}

impl Waker for Bell {
    fn wake(&self) {
        if self.signal.raise() {
            self.bed.notify();
        }
    }
}
