//! Models the kernel's part in putting a thread to sleep and waking it.

use engine::io::Waker;
use engine::mailbox::Signal;
#[cfg(loom)]
use loom::sync::{Condvar, Mutex};
#[cfg(shuttle)]
use shuttle::sync::{Condvar, Mutex};
use std::sync::PoisonError;

/// Models an eventfd: a notification sent before a wait makes that wait return immediately.
pub struct EventFd {
    woken: Mutex<bool>,
    condvar: Condvar,
}

impl EventFd {
    /// Starts with no pending notification.
    #[expect(clippy::new_without_default, reason = "it is one of a pair of roles, not a plain value")]
    pub fn new() -> EventFd {
        EventFd { woken: Mutex::new(false), condvar: Condvar::new() }
    }

    /// Ends the current wait, or the next one.
    pub fn notify(&self) {
        *self.woken.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.condvar.notify_one();
    }

    /// Sleeps until it is notified.
    pub fn wait(&self) {
        let mut woken = self.woken.lock().unwrap_or_else(PoisonError::into_inner);
        while !*woken {
            woken = self.condvar.wait(woken).unwrap_or_else(PoisonError::into_inner);
        }
        *woken = false;
    }

    /// Clears any pending notification.
    pub fn clear(&self) {
        *self.woken.lock().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

/// The waker that a driver gives to other shards: the engine's wake flag in front of a modelled eventfd.
pub struct DriverWaker {
    signal: Signal,
    eventfd: EventFd,
}

impl DriverWaker {
    /// Starts with no pending notification.
    #[expect(clippy::new_without_default, reason = "it is one of a pair of roles, not a plain value")]
    pub fn new() -> DriverWaker {
        DriverWaker { signal: Signal::new(), eventfd: EventFd::new() }
    }

    /// Models a driver's blocking wait: sleeps, drains the eventfd, then clears the flag.
    pub fn sleep(&self) {
        self.eventfd.wait();
        self.signal.lower();
    }

    /// Models a driver's non-blocking poll.
    pub fn drain(&self) {
        self.eventfd.clear();
        self.signal.lower();
    }
}

impl Waker for DriverWaker {
    fn wake(&self) {
        if self.signal.raise() {
            self.eventfd.notify();
        }
    }
}
