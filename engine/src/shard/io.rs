//! A shard's I/O handle: its driver, its task executor, and the ops (I/O operations) that its tasks are awaiting.

use super::executor::Executor;
use super::op_future::{OpFuture, PendingOps, YieldNow};
use crate::io::{Caps, Driver, Op, OpCompletion, Owner, Token};
use crate::time::{Mono, Wall};
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;

/// The handle through which a shard does all I/O. Clones refer to the same shard.
///
/// Each turn of the event loop calls [`Io::turn`], passes the completions to the state machines that own them, lets
/// those submit new ops, and calls [`Io::park`].
#[derive(Clone)]
pub struct Io(Rc<Inner>);

struct Inner {
    driver: RefCell<Box<dyn Driver>>,
    caps: Caps,
    pending: RefCell<PendingOps>,
    executor: Executor,
    reaped: RefCell<Vec<OpCompletion>>,
    abandoning: Cell<bool>,
    last_flush: Cell<Mono>,
}

impl Io {
    /// Creates the handle of a shard that uses `driver`.
    pub fn new(driver: Box<dyn Driver>) -> Io {
        let caps = driver.caps().clone();
        Io(Rc::new(Inner {
            driver: RefCell::new(driver),
            caps,
            pending: RefCell::default(),
            executor: Executor::default(),
            reaped: RefCell::default(),
            abandoning: Cell::new(false),
            last_flush: Cell::new(Mono(0)),
        }))
    }

    /// Submits an op for a state machine. [`Io::turn`] returns its completion.
    pub fn submit(&self, token: Token, op: Op) {
        assert!(token.owner() != Owner::Task, "tasks use Io::call, which owns the tokens of Owner::Task");
        self.0.driver.borrow_mut().submit(token, op);
    }

    /// Submits an op immediately, and returns a future for its completion, which a task awaits.
    pub fn call(&self, op: Op) -> OpFuture {
        let slot = self.begin(op, false);
        OpFuture::new(self.clone(), slot)
    }

    /// Submits an op whose result is discarded.
    ///
    /// During [`Io::abandon_tasks`] the op is dropped instead. It comes from a destructor that closes a file, which may
    /// still have ops in flight, and the driver closes all files when it is dropped.
    pub fn detach(&self, op: Op) {
        if !self.0.abandoning.get() {
            self.begin(op, true);
        }
    }

    /// Sleeps until at least `at`.
    pub async fn sleep_until(&self, at: Mono) {
        self.call(Op::Timer { at }).await;
    }

    /// Suspends the current task until the next turn.
    pub fn yield_now(&self) -> YieldNow {
        YieldNow::new(self.clone())
    }

    /// Starts a task; it is polled for the first time in this or the next turn.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.0.executor.spawn(task);
    }

    /// As [`Io::spawn`], and returns the slot that receives the task's value.
    pub fn spawn_for_result<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> Rc<RefCell<Option<T>>> {
        let result = Rc::new(RefCell::new(None));
        let slot = Rc::clone(&result);
        self.spawn(async move { drop(slot.replace(Some(task.await))) });
        result
    }

    /// Reaps completions, wakes the tasks that await them, and polls ready tasks until none is left. The completions of
    /// state machines are appended to `out`.
    pub fn turn(&self, out: &mut Vec<OpCompletion>) {
        self.0.executor.begin_turn();
        let mut reaped = self.0.reaped.take();
        self.0.driver.borrow_mut().reap(&mut reaped);
        if reaped.iter().any(|done| matches!(done.op, Op::SyncData { .. } | Op::WriteSynced { .. })) {
            self.0.last_flush.set(self.now());
        }
        for done in reaped.drain(..) {
            match done.token.owner() {
                Owner::Task => self.complete(done),
                _ => out.push(done),
            }
        }
        self.0.reaped.replace(reaped);
        self.0.executor.run_ready();
    }

    /// Waits until something completes, a waker fires or `until` passes; returns at once while tasks are ready.
    pub fn park(&self, until: Option<Mono>) {
        if !self.0.executor.has_work() {
            self.0.driver.borrow_mut().park(until);
        }
    }

    /// Runs the event loop until `task` ends, and returns its value. For startup and tests. The completions of state
    /// machines are passed to `other`.
    pub fn block_on<T: 'static>(
        &self,
        task: impl Future<Output = T> + 'static,
        mut other: impl FnMut(OpCompletion),
    ) -> T {
        let result = self.spawn_for_result(task);
        let mut completions = Vec::new();
        loop {
            self.turn(&mut completions);
            completions.drain(..).for_each(&mut other);
            if let Some(value) = result.take() {
                return value;
            }
            self.park(None);
        }
    }

    /// Monotonic time.
    pub fn now(&self) -> Mono {
        self.0.driver.borrow().now()
    }

    /// When a flush of a file last completed; 0 before the first.
    pub fn last_flush(&self) -> Mono {
        self.0.last_flush.get()
    }

    /// Wall-clock time.
    pub fn wall(&self) -> Wall {
        self.0.driver.borrow().wall()
    }

    /// A random number: seeded in the simulator, from the kernel otherwise.
    pub fn random(&self) -> u64 {
        self.0.driver.borrow_mut().random()
    }

    /// The driver's capabilities.
    pub fn caps(&self) -> &Caps {
        &self.0.caps
    }

    /// Gives access to the driver's other functions, such as adopting listeners and setting wakers. Calls must not be
    /// nested.
    pub fn with_driver<T>(&self, then: impl FnOnce(&mut dyn Driver) -> T) -> T {
        then(self.0.driver.borrow_mut().as_mut())
    }

    /// Tasks that have not ended.
    pub fn tasks_running(&self) -> usize {
        self.0.executor.running()
    }

    /// Drops every task. Tasks hold clones of this handle, so a shard with unfinished tasks is never freed unless this
    /// breaks the reference cycle.
    pub fn abandon_tasks(&self) {
        self.0.abandoning.set(true);
        self.0.executor.clear();
        self.0.abandoning.set(false);
    }

    fn begin(&self, op: Op, is_detached: bool) -> u32 {
        let slot = self.0.pending.borrow_mut().begin(is_detached);
        self.0.driver.borrow_mut().submit(Token::new(Owner::Task, u64::from(slot)), op);
        slot
    }

    fn complete(&self, done: OpCompletion) {
        let waiter = self.0.pending.borrow_mut().complete(done);
        if let Some(task) = waiter {
            self.0.executor.wake(task);
        }
    }

    pub(super) fn executor(&self) -> &Executor {
        &self.0.executor
    }

    pub(super) fn with_pending<T>(&self, then: impl FnOnce(&mut PendingOps) -> T) -> T {
        then(&mut self.0.pending.borrow_mut())
    }
}
