//! Runs a long computation in slices of bounded work, without a thread or a clock.
//!
//! The computation is an `async` function only so that the compiler keeps its state between slices. It awaits nothing but its [`Budget`].

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// The work of one slice, about a millisecond. A unit is one look at a partition.
const SLICE_UNITS: usize = 50_000;

/// Counts work, and ends a slice when it is full.
#[derive(Debug, Default)]
pub struct Budget {
    spent: usize,
}

impl Budget {
    /// Records work that was done.
    pub async fn spend(&mut self, units: usize) {
        self.spent += units;
        if self.spent >= SLICE_UNITS {
            poll_fn(|_| if std::mem::take(&mut self.spent) > 0 { Poll::Pending } else { Poll::Ready(()) }).await;
        }
    }
}

/// A computation in progress.
pub struct Sliced<'a, T>(Pin<Box<dyn Future<Output = T> + Send + Sync + 'a>>);

impl<'a, T> Sliced<'a, T> {
    /// Does no work yet.
    pub fn new(computation: impl Future<Output = T> + Send + Sync + 'a) -> Self {
        Sliced(Box::pin(computation))
    }

    /// Runs one slice. Must not be called again once it has returned the result.
    pub fn step(&mut self) -> Option<T> {
        match self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }

    /// Runs all remaining slices.
    pub fn finish(mut self) -> T {
        loop {
            if let Some(result) = self.step() {
                return result;
            }
        }
    }
}

impl<T> fmt::Debug for Sliced<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sliced")
    }
}
