//! The loop: nodes and scripts take turns, and time passes when all of them wait.

use super::actor::{Actor, Task};
use super::plan::{Plan, pick};
use super::scene::Scene;
use super::truth::{Checked, ensure, key_of};
use super::{regions, story};
use crate::campaign::{Done, Found};
use engine::time::Mono;
use std::cell::Cell;
use std::fmt;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tracing_subscriber::fmt::format::Writer;

/// Milliseconds between two looks at all replicas.
const INSPECT_MS: u64 = 50;
/// Turns of a node within a virtual second before it counts as spinning.
const TURNS_MAX: u64 = 20_000;

thread_local! {
    /// The time and the node that acts, 0 for a script.
    static ACTING: Cell<(Mono, i32)> = const { Cell::new((Mono(0), 0)) };
}

/// From now on the process prints what nodes log and what is done to them, with virtual times.
pub fn print_events() {
    let stamp: fn(&mut Writer<'_>) -> fmt::Result = |w| {
        let (now, id) = ACTING.get();
        write!(w, "{:8.4} [{id}]", Duration::from_nanos(now.0).as_secs_f64())
    };
    tracing_subscriber::fmt().with_timer(stamp).with_target(false).with_ansi(false).init();
}

/// Runs a plan to its end.
pub fn run(plan: &Plan) -> Result<Done, Found> {
    let scene = Rc::new(Scene::new(plan));
    if plan.far_nodes > 0 {
        Actor::spawn(&scene, "the story", regions::tell);
    } else {
        Actor::spawn(&scene, "the story", story::tell);
    }
    let outcome = play(&scene);
    let time = Duration::from_nanos(scene.world.now().0);
    if let Err(violation) = outcome {
        let kind = violation.to_string().split(':').next().unwrap_or_default().to_owned();
        return Err(Found { kind, at: time, text: format!("seed {} at {time:.3?}: {violation}", plan.seed) });
    }
    let crashes = scene.nodes.borrow().iter().map(|node| node.crashes).sum();
    Ok(Done {
        time,
        crashes,
        ops: scene.answers.get(),
        faults: scene.faults.take(),
        trace: scene.world.trace(),
        ..Done::default()
    })
}

/// With coarse steps a turn has several completions, as on a busy machine, and a run takes fewer turns.
pub(super) fn step_ns(plan: &Plan) -> u64 {
    pick(&mut plan.rng("steps"), &[1, 1_000_000, 2_000_000, 3_000_000, 4_000_000, 5_000_000])
}

pub(super) fn play(scene: &Scene) -> Checked {
    let (mut tasks, mut inspect_at, mut second) = (scene.spawned.take(), Mono(0), (Mono(0), vec![0; scene.plan.nodes]));
    let step_ns = step_ns(&scene.plan);
    let end = scene.plan.is_garbled.then(|| Mono(0).plus_millis(scene.plan.seconds * 1_000));
    while !tasks.is_empty() && end.is_none_or(|end| scene.world.now() < end) {
        let (now, mut ran) = (scene.world.now(), false);
        if now >= second.0 {
            second = (now.plus_millis(1_000), scene.nodes.borrow().iter().map(|node| node.turns).collect());
        }
        for (node, before) in scene.nodes.borrow_mut().iter_mut().zip(&second.1) {
            ACTING.set((now, node.id));
            node.is_troubled |= scene.plan.is_garbled;
            if node.step(now)? {
                ran = true;
                // The truth is that of one cluster.
                if scene.plan.far_nodes == 0 {
                    promised(scene, scene.truth.borrow_mut().observe(node))?;
                }
                ensure!(node.turns - before < TURNS_MAX, "spinning: node {}", node.id);
            }
        }
        ACTING.set((now, 0));
        ran |= resume(scene, &mut tasks)?;
        if now >= inspect_at && !scene.plan.is_garbled {
            inspect_at = now.plus_millis(INSPECT_MS);
            scene.image().topics().flat_map(|topic| &topic.partitions).try_for_each(|it| scene.inspect(key_of(it)))?;
        }
        if !ran {
            let nodes = scene.nodes.borrow();
            let due = tasks.iter().map(|task| task.wait.get().0).chain(nodes.iter().map(|node| node.due(now)));
            scene.world.advance_to(due.chain(scene.world.next_time()).min().unwrap_or(now).max(Mono(now.0 + step_ns)));
        }
    }
    Ok(())
}

/// Goes on with the scripts whose wait is over; true if there was one.
fn resume(scene: &Scene, tasks: &mut Vec<Task>) -> Checked<bool> {
    let (now, touched, mut ran) = (scene.world.now(), scene.world.take_touched(), false);
    for at in (0..tasks.len()).rev() {
        let (until, conn) = tasks[at].wait.get();
        if until > now && conn.is_none_or(|conn| !touched.contains(&conn)) {
            continue;
        }
        ran = true;
        let poll = tasks[at].script.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        tasks.append(&mut scene.spawned.borrow_mut());
        if let Poll::Ready(outcome) = poll {
            promised(scene, outcome)?;
            let name = tasks.remove(at).name;
            scene.running.borrow_mut().retain(|other| *other != name);
        }
    }
    Ok(ran)
}

/// A broken promise counts only among nodes that hear each other right.
fn promised(scene: &Scene, checked: Checked) -> Checked {
    if scene.plan.is_garbled { Ok(()) } else { checked }
}
