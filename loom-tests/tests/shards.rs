//! Runs whole shards under random schedules: the engine's executor, work classes and mailboxes, on a driver with a
//! helper thread and a wake signal, started and stopped by the node's lifecycle stages. No message may be lost,
//! duplicated or reordered, no task may be lost, and the shards must not all sleep while there is work, which shuttle
//! reports as a deadlock.
//!
//! `SHUTTLE_RUNS` says how many schedules each test tries.
#![cfg(shuttle)]
#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[path = "../../node/src/lifecycle.rs"]
#[allow(dead_code, unreachable_pub, reason = "the node uses all of it, and shows it to others")]
mod lifecycle;

#[path = "shards/driver.rs"]
mod driver;

use driver::{HelperDriver, ReapOrder};
use engine::io::{Driver, Op, ShardId, Waker};
use engine::mailbox::{Endpoint, mesh_with_slots};
use engine::shard::{Io, Semaphore};
use engine::time::Mono;
use lifecycle::Lifecycle;
use loom_tests::DriverWaker;
use shuttle::rand::{Rng, thread_rng};
use shuttle::thread;
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

/// The number of requests that a shard sends to each other shard, unless it is stopped first.
const REQUESTS: u64 = 4;

/// A message between two shards, numbered by its sender.
struct Message {
    number: u64,
    body: Body,
}

#[derive(Clone, Copy)]
enum Body {
    Request(u64),
    Response(u64),
}

/// The step that a negative control omits from the loop.
#[derive(Clone, Copy, PartialEq)]
enum Missing {
    Nothing,
    /// Sleeps without checking the mailbox again.
    Recheck,
    /// Does not wake the receiver of a message.
    Wake,
    /// Checks the helper's completions before it clears the wake signal.
    DriversOrder,
    /// Checks the lifecycle stage before the turn clears the wake signal, but not after.
    StageCheckAfterTurn,
}

/// One shard and its state for each other shard, by shard index.
struct Shard {
    me: usize,
    io: Io,
    mail: Endpoint<Message>,
    lifecycle: Arc<Lifecycle>,
    work: Semaphore,
    /// The responses that tasks have produced.
    responses: Rc<RefCell<VecDeque<(usize, u64)>>>,
    sent: Vec<u64>,
    received: Vec<u64>,
    requested: Vec<u64>,
    outstanding: Vec<BTreeSet<u64>>,
    drained: bool,
    missing: Missing,
}

impl Shard {
    fn new(
        shards: usize,
        mail: Endpoint<Message>,
        lifecycle: Arc<Lifecycle>,
        driver: HelperDriver,
        missing: Missing,
    ) -> Shard {
        let io = Io::new(Box::new(driver));
        let zeros = || vec![0; shards];
        Shard {
            me: usize::from(mail.me().0),
            work: Semaphore::new(&io, 2),
            io,
            mail,
            lifecycle,
            responses: Rc::default(),
            sent: zeros(),
            received: zeros(),
            requested: zeros(),
            outstanding: vec![BTreeSet::new(); shards],
            drained: false,
            missing,
        }
    }

    fn send(&mut self, to: usize, body: Body) {
        let number = self.sent[to];
        self.sent[to] += 1;
        assert!(self.mail.send(ShardId(to as u16), Message { number, body }).is_ok(), "a shard ended too early");
    }

    fn receive(&mut self) {
        while let Some((from, Message { number, body })) = self.mail.recv() {
            let from = usize::from(from.0);
            assert_eq!(number, self.received[from], "shard {} receives from {from} once and in order", self.me);
            self.received[from] += 1;
            match body {
                Body::Request(n) => self.work_on(from, n),
                Body::Response(n) => assert!(self.outstanding[from].remove(&n), "a duplicate or unsolicited response"),
            }
        }
    }

    /// Simulates a request's disk work: two operations, with a yield between them.
    fn work_on(&self, from: usize, n: u64) {
        let (io, work, responses) = (self.io.clone(), self.work.clone(), Rc::clone(&self.responses));
        self.io.spawn(async move {
            let _permit = work.acquire().await;
            let (one, other) = (io.call(Op::Timer { at: Mono(n) }), io.call(Op::Timer { at: Mono(n) }));
            other.await;
            io.yield_now().await;
            one.await;
            responses.borrow_mut().push_back((from, n));
        });
    }

    fn send_requests(&mut self) {
        for to in 0..self.requested.len() {
            let may = to != self.me && self.requested[to] < REQUESTS && !self.lifecycle.is_stop_requested();
            if may && self.mail.pending_total() < 2 && thread_rng().gen_bool(0.7) {
                let n = self.requested[to];
                self.requested[to] += 1;
                self.outstanding[to].insert(n);
                self.send(to, Body::Request(n));
            }
        }
    }

    /// Whether this shard has no more requests to send or responses to receive.
    fn has_finished(&self) -> bool {
        let stopped = self.lifecycle.is_stop_requested();
        let all_requested = (0..self.requested.len()).all(|to| to == self.me || self.requested[to] == REQUESTS);
        (stopped || all_requested) && self.outstanding.iter().all(BTreeSet::is_empty)
    }

    fn turn(&mut self) {
        self.io.turn(&mut Vec::new());
        self.receive();
        self.send_requests();
        while let Some((to, n)) = { self.responses.borrow_mut().pop_front() } {
            self.send(to, Body::Response(n));
        }
        let io = &self.io;
        let wakes = self.missing != Missing::Wake;
        self.mail.flush(|shard| {
            if wakes {
                io.detach(Op::Wake(shard))
            }
        });
        if !self.drained && self.has_finished() {
            self.drained = true;
            self.lifecycle.mark_drained();
        }
    }

    /// Whether every shard has received all its responses and this shard has nothing in flight. As in the node, other
    /// shards may need responses until then.
    fn has_ended(&self) -> bool {
        self.lifecycle.is_drained() && self.io.tasks_running() == 0 && self.mail.pending_total() == 0
    }

    /// True when the next turn has something to do already.
    fn is_busy(&self) -> bool {
        let sends_again = !self.drained && !self.has_finished() && self.outstanding.iter().all(BTreeSet::is_empty);
        sends_again || !self.responses.borrow().is_empty()
    }

    fn sleep(&mut self) {
        if self.missing == Missing::Recheck {
            self.io.park(None);
        } else if let Some(_asleep) = self.mail.park() {
            self.io.park(None);
        }
    }

    /// Runs the shard's loop until shutdown, and returns the number of requests sent.
    fn run(mut self) -> u64 {
        loop {
            let seen_early = self.has_ended();
            self.turn();
            let has_ended = if self.missing == Missing::StageCheckAfterTurn { seen_early } else { self.has_ended() };
            if has_ended {
                return self.requested.iter().sum();
            }
            if self.is_busy() { thread::yield_now() } else { self.sleep() }
        }
    }
}

/// Runs one schedule: `shards` shards exchange messages through one-slot rings, and stop at an arbitrary point.
fn talk(shards: usize, missing: Missing) {
    let wakeups: Vec<_> = (0..shards).map(|_| Arc::new(DriverWaker::new())).collect();
    let wakers: Vec<_> = wakeups.iter().map(|wakeup| Arc::clone(wakeup) as Arc<dyn Waker>).collect();
    let lifecycle = Arc::new(Lifecycle::new(wakers.clone()));
    let order = if missing == Missing::DriversOrder { ReapOrder::RepliesFirst } else { ReapOrder::SignalFirst };
    let threads: Vec<_> = mesh_with_slots(shards, 1)
        .into_iter()
        .zip(wakeups)
        .map(|(mail, wakeup)| {
            let (lifecycle, wakers) = (Arc::clone(&lifecycle), wakers.clone());
            thread::spawn(move || {
                let mut driver = HelperDriver::new(wakeup, order);
                driver.set_peers(wakers);
                Shard::new(shards, mail, lifecycle, driver, missing).run()
            })
        })
        .collect();
    for _ in 0..thread_rng().gen_range(0..40) {
        thread::yield_now();
    }
    lifecycle.request_stop();
    threads.into_iter().for_each(|shard| assert!(shard.join().unwrap() <= REQUESTS * (shards as u64 - 1)));
}

fn runs(usual: usize) -> usize {
    std::env::var("SHUTTLE_RUNS").map_or(usual, |runs| runs.parse().unwrap())
}

#[test]
fn two_shards_receive_everything_once_and_in_order() {
    shuttle::check_random(|| talk(2, Missing::Nothing), runs(4_000));
}

#[test]
fn three_shards_receive_everything_once_and_in_order() {
    shuttle::check_random(|| talk(3, Missing::Nothing), runs(2_000));
}

/// Uses few, targeted preemptions, to find bugs that need one thread to stall for a long time.
#[test]
fn three_shards_of_which_some_are_slow() {
    shuttle::check_pct(|| talk(3, Missing::Nothing), runs(2_000), 3);
}

#[test]
#[should_panic(expected = "deadlock")]
fn control_without_the_recheck() {
    shuttle::check_random(|| talk(2, Missing::Recheck), 10_000);
}

#[test]
#[should_panic(expected = "deadlock")]
fn control_without_a_wake() {
    shuttle::check_random(|| talk(2, Missing::Wake), 10_000);
}

#[test]
#[should_panic(expected = "deadlock")]
fn control_a_driver_that_clears_its_signal_too_late() {
    shuttle::check_random(|| talk(2, Missing::DriversOrder), 10_000);
}

#[test]
#[should_panic(expected = "deadlock")]
fn control_a_loop_that_checks_the_stages_too_early() {
    shuttle::check_random(|| talk(2, Missing::StageCheckAfterTurn), 10_000);
}
