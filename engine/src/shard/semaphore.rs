//! An async semaphore. It limits how many background tasks do I/O at a time, so that they do not starve client
//! requests.

use super::executor::TaskId;
use super::io::Io;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

/// A counting semaphore for the tasks of one shard. Waiters are served in order. Clones share the permits.
#[derive(Clone)]
pub struct Semaphore {
    io: Io,
    state: Rc<RefCell<State>>,
}

struct State {
    free: usize,
    waiting: VecDeque<TaskId>,
}

/// One permit of the semaphore, which is released on drop.
pub struct Permit(Semaphore);

struct Acquire {
    semaphore: Semaphore,
    queued: Option<TaskId>,
}

impl Semaphore {
    /// Creates a semaphore with `permits` permits.
    pub fn new(io: &Io, permits: usize) -> Semaphore {
        assert!(permits > 0, "a semaphore without permits would never work");
        Semaphore { io: io.clone(), state: Rc::new(RefCell::new(State { free: permits, waiting: VecDeque::new() })) }
    }

    /// Waits for a permit.
    pub async fn acquire(&self) -> Permit {
        Acquire { semaphore: self.clone(), queued: None }.await
    }

    fn release(&self) {
        self.state.borrow_mut().free += 1;
        self.wake_first();
    }

    /// Wakes the first waiter. It stays at the front until it runs, so that no other task can overtake it.
    fn wake_first(&self) {
        let state = self.state.borrow();
        if let Some(&first) = state.waiting.front().filter(|_| state.free > 0) {
            self.io.executor().wake(first);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.release();
    }
}

impl Future for Acquire {
    type Output = Permit;

    fn poll(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Permit> {
        let task = self.semaphore.io.executor().current();
        let mut state = self.semaphore.state.borrow_mut();
        if self.queued.is_none() {
            state.waiting.push_back(task);
        }
        let is_first = state.waiting.front() == Some(&task);
        if state.free == 0 || !is_first {
            drop(state);
            self.queued = Some(task);
            return Poll::Pending;
        }
        state.free -= 1;
        state.waiting.pop_front();
        drop(state);
        self.queued = None;
        self.semaphore.wake_first();
        Poll::Ready(Permit(self.semaphore.clone()))
    }
}

impl Drop for Acquire {
    fn drop(&mut self) {
        let Some(task) = self.queued else { return };
        self.semaphore.state.borrow_mut().waiting.retain(|&waiting| waiting != task);
        self.semaphore.wake_first();
    }
}
