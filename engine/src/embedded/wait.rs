//! The blocking side of the API: parks the calling thread on a future.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// Lets blocking code write `.wait()` where async code writes `.await`. It needs no runtime.
pub trait Wait: Future + Sized {
    /// Blocks this thread until the operation completes.
    fn wait(self) -> Self::Output {
        poll_until(self, None).unwrap_or_else(|| unreachable!("there is no deadline"))
    }

    /// As [`wait`](Wait::wait), but drops the future and returns `None` after `timeout`. Call it on `&mut ack` to keep an
    /// [`Ack`](crate::Ack).
    #[must_use = "the operation may have failed or timed out"]
    fn wait_timeout(self, timeout: Duration) -> Option<Self::Output> {
        poll_until(self, Instant::now().checked_add(timeout))
    }
}

impl<F: Future> Wait for F {}

fn poll_until<F: Future>(future: F, deadline: Option<Instant>) -> Option<F::Output> {
    // Most calls are ready at once, and need no waker allocated.
    let mut future = pin!(future);
    if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        return Some(output);
    }

    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        match deadline {
            Some(deadline) => thread::park_timeout(deadline.checked_duration_since(Instant::now())?),
            None => thread::park(),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
