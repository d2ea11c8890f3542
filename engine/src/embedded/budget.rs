//! Backpressure on the bytes that a shard has accepted and not yet acknowledged.
//!
//! Unlike a fair semaphore, it reserves nothing for waiters: a future that its owner keeps but stops polling would block the whole shard.
//! Instead, a full budget admits nothing until it has drained to half, and then wakes all waiters in order.

use super::reply::{self, Reply};
use super::threads::lock;
use super::{Error, Result};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

pub(super) struct Budget {
    limit_bytes: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    used_bytes: usize,
    is_closed: bool,
    /// Empty unless more than half of the limit is used, so there is always a permit whose return wakes them.
    waiters: VecDeque<((), Reply<()>)>,
}

/// Bytes of a budget, returned when dropped.
pub(super) struct Permit {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    pub(super) fn new(limit_bytes: usize) -> Arc<Budget> {
        Arc::new(Budget { limit_bytes, state: Mutex::default() })
    }

    /// Refuses further permits. Waiters find out when the shard has drained.
    pub(super) fn close(&self) {
        lock(&self.state).is_closed = true;
    }

    /// The last permit may exceed the limit, so small requests cannot starve a large one.
    pub(super) async fn acquire(self: &Arc<Self>, bytes: usize) -> Result<Permit> {
        loop {
            let drained = {
                let mut state = lock(&self.state);
                if state.is_closed {
                    return Err(Error::Closed);
                }
                if state.waiters.is_empty() && state.used_bytes < self.limit_bytes {
                    state.used_bytes += bytes;
                    return Ok(Permit { budget: Arc::clone(self), bytes });
                }
                let (reply, drained) = reply::channel();
                reply::enqueue(&mut state.waiters, (), reply);
                drained
            };
            drained.await?;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = lock(&self.budget.state);
        state.used_bytes -= self.bytes;
        if state.used_bytes > self.budget.limit_bytes / 2 {
            return;
        }

        let waiters = std::mem::take(&mut state.waiters);
        drop(state);
        for ((), reply) in waiters {
            reply.send(Ok(()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Wait;
    use std::time::Duration;

    fn poll(acquiring: impl Future<Output = Result<Permit>>) -> Option<Permit> {
        acquiring.wait_timeout(Duration::ZERO).map(Result::unwrap)
    }

    #[test]
    fn a_full_budget_admits_any_size_once_it_has_drained_to_half() {
        let budget = Budget::new(10);
        let [first, second, _third] = [4; 3].map(|bytes| poll(budget.acquire(bytes)).unwrap());
        let mut large = Box::pin(budget.acquire(99));
        assert!(poll(&mut large).is_none());

        drop(first);
        assert!(poll(budget.acquire(1)).is_none());
        drop(second);
        assert!(poll(large).is_some());
    }

    #[test]
    fn a_waiter_that_is_no_longer_polled_blocks_no_other() {
        let budget = Budget::new(10);
        let first = poll(budget.acquire(10)).unwrap();
        let (mut neglected, mut next) = (Box::pin(budget.acquire(10)), Box::pin(budget.acquire(10)));
        assert!(poll(&mut neglected).is_none() && poll(&mut next).is_none());

        drop(first);
        assert!(poll(next).is_some());
    }
}
