//! A one-shot channel for the result of a request. A request that is dropped anywhere resolves to [`Error::Closed`], so no caller hangs.

use super::threads::lock;
use super::{Error, Result};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

pub(super) fn channel<T>() -> (Reply<T>, Pending<T>) {
    let slot = Arc::new(Mutex::new(Slot { result: None, is_done: false, waker: None }));
    (Reply(Arc::clone(&slot)), Pending(slot))
}

/// The sending half.
pub(super) struct Reply<T>(Arc<Mutex<Slot<T>>>);

/// The receiving half.
pub(super) struct Pending<T>(Arc<Mutex<Slot<T>>>);

struct Slot<T> {
    result: Option<Result<T>>,
    /// The sending half is gone.
    is_done: bool,
    waker: Option<Waker>,
}

impl<T> Reply<T> {
    pub(super) fn send(self, result: Result<T>) {
        lock(&self.0).result = Some(result);
    }

    pub(super) fn is_awaited(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

impl<T> Drop for Reply<T> {
    fn drop(&mut self) {
        let mut slot = lock(&self.0);
        slot.is_done = true;
        let waker = slot.waker.take();

        // A waker runs the executor's code, which may poll at once.
        drop(slot);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let mut slot = lock(&self.0);
        if slot.is_done {
            return Poll::Ready(slot.result.take().unwrap_or(Err(Error::Closed)));
        }
        slot.waker = Some(context.waker().clone());
        Poll::Pending
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        // A cancelled request must not keep its task alive, or wake it.
        let _waker = lock(&self.0).waker.take();
    }
}

/// Adds a request to a queue, which sheds cancelled ones before it grows.
pub(super) fn enqueue<R, T>(queue: &mut VecDeque<(R, Reply<T>)>, request: R, reply: Reply<T>) {
    if queue.len() == queue.capacity() {
        queue.retain(|(_, reply)| reply.is_awaited());
        // Amortizes the next pass.
        queue.reserve(queue.len());
    }
    queue.push_back((request, reply));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cancelled_requests_do_not_accumulate() {
        let mut queue = VecDeque::new();
        let (reply, _awaited) = channel::<()>();
        enqueue(&mut queue, 0, reply);
        for request in 1..1000 {
            enqueue(&mut queue, request, channel().0);
        }
        assert!(queue.len() < 10 && queue[0].0 == 0);
    }
}
