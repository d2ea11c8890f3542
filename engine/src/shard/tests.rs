//! Tests of the executor on the simulated driver: task order, semaphores and detached ops.

use super::{Io, Semaphore};
use crate::io::Op;
use crate::io::sim::SimWorld;
use crate::time::Mono;
use std::cell::RefCell;
use std::rc::Rc;

type Trace = Rc<RefCell<Vec<String>>>;

fn shard(seed: u64) -> (Io, Trace) {
    (Io::new(Box::new(SimWorld::new(seed).driver())), Trace::default())
}

fn run(io: &Io) {
    while io.tasks_running() > 0 {
        io.turn(&mut Vec::new());
        io.park(None);
    }
}

#[test]
fn tasks_run_first_in_first_out_and_yield_for_a_turn() {
    let (io, trace) = shard(1);
    for name in ["a", "b"] {
        let (own, trace) = (io.clone(), Rc::clone(&trace));
        io.spawn(async move {
            trace.borrow_mut().push(format!("{name}1"));
            own.yield_now().await;
            trace.borrow_mut().push(format!("{name}2"));
        });
    }
    io.turn(&mut Vec::new());
    assert_eq!(*trace.borrow(), ["a1", "b1"]);
    io.turn(&mut Vec::new());
    assert_eq!(*trace.borrow(), ["a1", "b1", "a2", "b2"]);
    assert_eq!(io.tasks_running(), 0);
}

#[test]
fn ops_of_one_task_run_concurrently() {
    let (io, trace) = shard(2);
    let (own, task_trace) = (io.clone(), Rc::clone(&trace));
    io.spawn(async move {
        let start = own.now();
        let later = own.call(Op::Timer { at: start.plus_millis(20) });
        let sooner = own.call(Op::Timer { at: start.plus_millis(10) });
        later.await;
        sooner.await;
        task_trace.borrow_mut().push(format!("{} ms", own.now().since(start).as_millis()));
    });
    run(&io);
    assert_eq!(*trace.borrow(), ["20 ms"]);
}

#[test]
fn a_semaphore_limits_concurrency_and_is_fifo() {
    let (io, trace) = shard(3);
    let semaphore = Semaphore::new(&io, 2);
    for n in 0..5_u64 {
        let (own, semaphore, trace) = (io.clone(), semaphore.clone(), Rc::clone(&trace));
        io.spawn(async move {
            let _permit = semaphore.acquire().await;
            trace.borrow_mut().push(format!("{n} at {}", own.now().0 / 1_000_000));
            own.sleep_until(own.now().plus_millis(10)).await;
        });
    }
    run(&io);
    assert_eq!(*trace.borrow(), ["0 at 0", "1 at 0", "2 at 10", "3 at 10", "4 at 20"]);
}

#[test]
fn no_task_overtakes_a_semaphore_waiter() {
    let (io, trace) = shard(6);
    let semaphore = Semaphore::new(&io, 1);
    // The third task acquires in the same turn in which the first releases, before the second has run.
    for (name, sleeps_until_ms) in [("first", &[][..]), ("second", &[]), ("third", &[5, 10])] {
        let (own, semaphore, trace) = (io.clone(), semaphore.clone(), Rc::clone(&trace));
        io.spawn(async move {
            for ms in sleeps_until_ms {
                own.sleep_until(Mono(ms * 1_000_000)).await;
            }
            let _permit = semaphore.acquire().await;
            trace.borrow_mut().push(name.to_owned());
            own.sleep_until(Mono(10_000_000)).await;
        });
    }
    run(&io);
    assert_eq!(*trace.borrow(), ["first", "second", "third"]);
}

#[test]
fn a_detached_op_frees_its_slot_on_completion() {
    let (io, _) = shard(4);
    let own = io.clone();
    io.spawn(async move {
        for _ in 0..3 {
            drop(own.call(Op::Timer { at: Mono(5_000_000) }));
        }
        own.sleep_until(Mono(9_000_000)).await;
    });
    run(&io);
    assert_eq!(io.with_pending(|pending| pending.held()), 0);
}

#[test]
fn abandoned_tasks_release_what_they_hold() {
    let (io, _) = shard(5);
    let semaphore = Semaphore::new(&io, 1);
    for _ in 0..2 {
        let (own, semaphore) = (io.clone(), semaphore.clone());
        io.spawn(async move {
            let _permit = semaphore.acquire().await;
            own.sleep_until(Mono(u64::MAX)).await;
        });
    }
    io.turn(&mut Vec::new());
    io.abandon_tasks();
    assert_eq!(io.tasks_running(), 0);
    let (free, again) = (semaphore.clone(), io.clone());
    io.spawn(async move {
        let _permit = free.acquire().await;
        again.yield_now().await;
    });
    run(&io);
}
