//! The event loop. Nodes and scripts take turns, and virtual time advances when all of them are waiting.

use crate::actor::{Actor, Task};
use crate::checks::{Checked, Violation, ensure, key_of};
use crate::cluster::process::NEVER;
use crate::faults::single_node;
use crate::node::{Ended, Node, Step};
use crate::plan::{Feature, Links, Plan, pick};
use crate::scene::Scene;
use crate::{regions, story};
use broker::PartitionKey;
use engine::time::Mono;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tracing_subscriber::fmt::format::Writer;

/// The interval between two inspections of all replicas, in milliseconds.
const INSPECT_MS: u64 = 50;
/// A node that takes more turns in one virtual second is spinning.
pub(crate) const TURNS_MAX: u64 = 20_000;

/// Further turns for each record that a replica has appended in that second. A follower that catches up costs itself
/// and its leader a fetch and an acknowledgement for every few records, as fast as its disk allows.
const TURNS_PER_RECORD: u64 = 20;

/// [`TURNS_MAX`] for a single node, whose clients send far more, and for large batches over QUIC, where a datagram may
/// take a turn.
const BUSY_TURNS_MAX: u64 = 1_000_000;

/// The statistics of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Virtual time that passed.
    pub time: Duration,
    /// Kills, those during a start included.
    pub kills: u64,
    /// Power cuts, those during a start included.
    pub power_cuts: u64,
    /// Kills and power cuts before the node served again.
    pub crashes_at_start: u64,
    /// Clean restarts.
    pub restarts: u64,
    /// Client requests that got a response.
    pub answers: u64,
    /// Batches acknowledged.
    pub acknowledged: u64,
    /// Batches read and checked.
    pub read: u64,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// The hash of all events.
    pub trace: u64,
}

/// A violation, and when it was detected.
#[derive(Debug, thiserror::Error)]
#[error("seed {seed} at {at:.3?}: {violation}")]
pub struct Finding {
    /// The run's seed.
    pub seed: u64,
    /// Virtual time.
    pub at: Duration,
    /// The invariant that was violated.
    pub violation: Violation,
}

thread_local! {
    /// The current time, and the id of the node that is running, or 0 for a script.
    static ACTING: Cell<(Mono, i32)> = const { Cell::new((Mono(0), 0)) };
}

/// Prints the nodes' logs and the injected faults from now on, with virtual timestamps.
pub fn print_events() {
    let stamp: fn(&mut Writer<'_>) -> fmt::Result = |w| {
        let (now, id) = ACTING.get();
        write!(w, "{:8.4} [{id}]", Duration::from_nanos(now.0).as_secs_f64())
    };
    tracing_subscriber::fmt().with_timer(stamp).with_target(false).with_ansi(false).init();
}

/// Runs a plan to its end. `report` gets a line whenever a process ends.
pub fn simulate(plan: &Plan, report: &mut dyn FnMut(&str)) -> Result<Summary, Box<Finding>> {
    let features = plan.features.iter().copied().filter(|it| it.applies_to(plan.nodes)).collect();
    let plan = &Plan { features, ..plan.clone() };
    let scene = Rc::new(Scene::new(plan));
    if plan.far_nodes > 0 {
        Actor::spawn(&scene, "the story", regions::run);
    } else {
        Actor::spawn(&scene, "the story", story::run);
    }
    let outcome = play(&scene, report);
    let time = Duration::from_nanos(scene.world.now().0);
    if let Err(error) = outcome {
        let tiered = Vec::from_iter(scene.oracle.borrow().tiers.keys().copied());
        tiered.into_iter().for_each(|key| tracing::info!("{}", scene.describe_tier(key)));
        let violation = error.downcast().map_or_else(|other| Violation::Invariant(other.to_string()), |it| *it);
        return Err(Box::new(Finding { seed: plan.seed, at: time, violation }));
    }

    let mut summary = Summary { time, trace: scene.world.trace() ^ scene.bucket.trace(), ..scene.summary.take() };
    for (chance, count) in scene.nodes.borrow().iter().flat_map(|node| node.machine.struck()) {
        *summary.faults.entry(format!("{chance:?}")).or_default() += count;
    }
    scene.gateways.count(&mut summary.faults);
    scene.bucket.count(&mut summary.faults);
    Ok(summary)
}

/// With coarse steps a turn has several completions, as on a busy machine, and a run takes fewer turns.
pub(crate) fn step_ns(plan: &Plan) -> u64 {
    let steps_ms: &[u64] = if plan.is_single() { &[0, 0, 1] } else { &[0, 1, 2, 3, 4, 5] };
    (pick(&mut plan.rng("steps"), steps_ms) * 1_000_000).max(1)
}

pub(crate) fn play(scene: &Scene, report: &mut dyn FnMut(&str)) -> Checked {
    let end = if scene.plan.is_garbled { Mono(0).plus_millis(scene.plan.seconds * 1_000) } else { NEVER };
    Loop::new(scene).run_until(scene, end, report)
}

/// The state of one scene's loop. A script can advance a second scene with its own.
pub(crate) struct Loop {
    tasks: Vec<Task>,
    inspect_at: Mono,
    /// The end of the current second, and the progress of each node before it.
    second: (Mono, Vec<Progress>),
}

/// What a node has done so far.
#[derive(Clone, Default)]
struct Progress {
    turns: u64,
    log_ends: BTreeMap<PartitionKey, i64>,
}

impl Progress {
    fn of(node: &Node) -> Progress {
        let keys = node.image().into_iter().flat_map(|image| image.partitions().map(key_of));
        let log_ends = keys.filter_map(|key| Some((key, node.replica(key)?.offsets.end))).collect();
        Progress { turns: node.turns, log_ends }
    }

    /// The number of records that the node has appended since this sample, to the logs that it had then.
    fn appended_since(&self, node: &Node) -> u64 {
        let growth = |(key, end): (&PartitionKey, &i64)| u64::try_from(node.replica(*key)?.offsets.end - end).ok();
        self.log_ends.iter().filter_map(growth).sum()
    }
}

impl Loop {
    /// Takes the scripts that have been spawned.
    pub(crate) fn new(scene: &Scene) -> Loop {
        Loop {
            tasks: scene.spawned.take(),
            inspect_at: Mono(0),
            second: (Mono(0), vec![Progress::default(); scene.plan.nodes]),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Returns at `end`, or once all scripts have ended.
    pub(crate) fn run_until(&mut self, scene: &Scene, end: Mono, report: &mut dyn FnMut(&str)) -> Checked {
        let step_ns = step_ns(&scene.plan);
        while !self.has_ended() && scene.world.now() < end {
            let now = scene.world.now();
            observe_bucket(scene)?;
            let ran = self.step_nodes(scene, report)? | resume(scene, &mut self.tasks)?;

            if now >= self.inspect_at && !scene.plan.is_garbled {
                self.inspect_at = now.plus_millis(INSPECT_MS);
                scene.image().partitions().try_for_each(|it| scene.inspect(key_of(it)))?;
            }
            if !ran {
                let nodes = scene.nodes.borrow();
                let due = self.tasks.iter().map(|task| task.wait.get().0).chain(nodes.iter().map(|node| node.due(now)));
                let next = due.chain(scene.world.next_time()).fold(scene.gateways.due(), Mono::min);
                scene.world.advance_to(next.max(Mono(now.0 + step_ns)).min(end));
            }
        }
        Ok(())
    }

    /// Gives each node a turn. Returns true if any node had work.
    fn step_nodes(&mut self, scene: &Scene, report: &mut dyn FnMut(&str)) -> Checked<bool> {
        let is_busy =
            scene.plan.is_single() || (scene.plan.has(Feature::LargeBatches) && scene.plan.links != Links::Tcp);
        let turns_max = if is_busy { BUSY_TURNS_MAX } else { TURNS_MAX };
        let (now, mut ran, mut last_end) = (scene.world.now(), false, None);
        if now >= self.second.0 {
            self.second = (now.plus_millis(1_000), scene.nodes.borrow().iter().map(Progress::of).collect());
        }

        for node in scene.nodes.borrow_mut().iter_mut() {
            ACTING.set((now, node.host_id));
            node.has_met_disk_fault |= scene.plan.is_garbled;
            if node.is_ending() && scene.plan.far_nodes == 0 {
                scene.oracle.borrow_mut().observe_last_starts(node);
            }
            match node.step(now)? {
                Step::Idle => continue,
                Step::Ran => {}
                Step::Ended(ended) => {
                    report(&format!("{now:?} node {} ended: {ended:?}", node.id));
                    let summary = &mut *scene.summary.borrow_mut();
                    summary.crashes_at_start += u64::from(ended >= Ended::Killed && !node.has_served);
                    match ended {
                        Ended::Cleanly | Ended::Failed => summary.restarts += 1,
                        Ended::Killed => summary.kills += 1,
                        Ended::PowerCut => summary.power_cuts += 1,
                    }
                    last_end = Some(ended);
                }
            }
            ran = true;
            // The oracle models only a single cluster.
            if scene.plan.far_nodes == 0 {
                unless_garbled(scene, scene.oracle.borrow_mut().observe(node))?;
            }
        }

        let nodes = scene.nodes.borrow();
        let progress = || nodes.iter().zip(&self.second.1);
        for (node, before) in progress() {
            let Some(excess) = (node.turns - before.turns).checked_sub(turns_max) else { continue };
            let appended: u64 = progress().map(|(node, before)| before.appended_since(node)).sum();
            ensure!(excess < TURNS_PER_RECORD * appended, "spinning: node {}", node.id);
        }
        drop(nodes);

        ACTING.set((now, 0));
        if let Some(ended) = last_end.filter(|_| scene.plan.is_single()) {
            single_node::while_down(scene, ended)?;
        }
        Ok(ran)
    }
}

/// Executes the bucket calls that are due. The calls of a copied cluster are executed by the loop of its original.
fn observe_bucket(scene: &Scene) -> Checked {
    while !scene.is_copy
        && let Some(event) = scene.bucket.poll_event()
    {
        ACTING.set((scene.world.now(), 0));
        let checked = scene.oracle.borrow_mut().observe_bucket(&event, &scene.bucket.objects(), &scene.nodes.borrow());
        unless_garbled(scene, checked)?;
    }
    Ok(())
}

/// Polls the scripts whose wait is over. Returns true if there was one.
fn resume(scene: &Scene, tasks: &mut Vec<Task>) -> Checked<bool> {
    let (now, mut touched, mut ran) = (scene.world.now(), scene.world.take_touched(), false);
    scene.gateways.turn(&mut touched)?;
    for at in (0..tasks.len()).rev() {
        let (until, conn) = tasks[at].wait.get();
        if until > now && conn.is_none_or(|conn| !touched.contains(&conn)) {
            continue;
        }
        ran = true;
        let poll = tasks[at].script.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        tasks.append(&mut scene.spawned.borrow_mut());
        if let Poll::Ready(outcome) = poll {
            unless_garbled(scene, outcome)?;
            let name = tasks.remove(at).name;
            scene.running.borrow_mut().retain(|other| *other != name);
        }
    }
    Ok(ran)
}

/// No invariant holds if the traffic between nodes is corrupted.
fn unless_garbled(scene: &Scene, checked: Checked) -> Checked {
    if scene.plan.is_garbled { Ok(()) } else { checked }
}
