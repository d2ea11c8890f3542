//! Models the flag in front of every driver's eventfd: wake-ups are coalesced, and none is lost. The driver must drain
//! the eventfd, clear the flag, then check for work. The negative control swaps the first two steps.
#![cfg(loom)]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

use engine::io::Waker;
use engine::mailbox::Signal;
use loom::sync::Arc;
use loom::sync::atomic::{AtomicUsize, Ordering};
use loom::thread;
use loom_tests::{DriverWaker, EventFd, bounded};

const WRITERS: usize = 2;

/// Spawns threads that each send one message with relaxed ordering, so that only the wake-up makes it visible.
fn writers(mail: &Arc<AtomicUsize>, wakeup: &Arc<DriverWaker>) -> Vec<thread::JoinHandle<()>> {
    let send = |_| {
        let (mail, wakeup) = (Arc::clone(mail), Arc::clone(wakeup));
        thread::spawn(move || {
            mail.fetch_add(1, Ordering::Relaxed);
            wakeup.wake();
        })
    };
    (0..WRITERS).map(send).collect()
}

#[test]
fn a_sleeper_is_woken_for_every_message() {
    for drains_first in [false, true] {
        bounded(move || {
            let (mail, wakeup) = (Arc::new(AtomicUsize::new(0)), Arc::new(DriverWaker::new()));
            let writers = writers(&mail, &wakeup);
            if drains_first {
                wakeup.drain();
            }
            while mail.load(Ordering::Relaxed) < WRITERS {
                wakeup.sleep();
            }
            writers.into_iter().for_each(|writer| writer.join().unwrap());
        });
    }
}

#[test]
#[should_panic(expected = "deadlock")]
fn control_lowered_before_the_eventfd_is_drained() {
    bounded(|| {
        // std's Arc: the deadlock is a panic in here, and loom's own must not be dropped while that unwinds.
        let mail = std::sync::Arc::new(AtomicUsize::new(0));
        let wakeup = std::sync::Arc::new((Signal::new(), EventFd::new()));
        let send = |_| {
            let (mail, wakeup) = (mail.clone(), wakeup.clone());
            thread::spawn(move || {
                mail.fetch_add(1, Ordering::Relaxed);
                if wakeup.0.raise() {
                    wakeup.1.notify();
                }
            })
        };
        let writers: Vec<_> = (0..WRITERS).map(send).collect();
        wakeup.0.lower();
        wakeup.1.clear();
        while mail.load(Ordering::Relaxed) < WRITERS {
            wakeup.1.wait();
            wakeup.0.lower();
        }
        writers.into_iter().for_each(|writer| writer.join().unwrap());
    });
}
