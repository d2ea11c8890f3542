//! Starts a plan's reassignments, a few per broker at a time, and tracks them until they complete.
//!
//! If all ran at once, none would finish early, and the new records of all of them would count against the throttle.

use super::is_moving;
use crate::controller::elect::Election;
use crate::controller::limits::{MOVES_PER_TICK_MAX, RELEASE_MS};
use crate::controller::plan::{ManualMoves, Plan};
use crate::metadata::PartitionImage;
use balancer::{Move, State};
use protocol::Uuid;
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub(super) struct Mover {
    /// `None` until the job is planned.
    queue: Option<Queue>,
    running: Vec<Running>,
    /// The recently removed replicas, oldest first.
    released: VecDeque<Released>,
    /// Why a move makes no progress.
    pub(super) stall: Option<String>,
}

/// The moves that have not started.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// By the first broker that they keep busy.
    by_broker: BTreeMap<i32, VecDeque<(Move, Dirs)>>,
    bytes: u64,
}

/// Brokers that get a new replica, each with the id of the log directory that the plan has chosen.
type Dirs = Vec<(i32, Uuid)>;

/// A reassignment in progress.
#[derive(Debug)]
pub(super) struct Running {
    topic: Uuid,
    index: i32,
    busy: Vec<i32>,
    removing: Vec<i32>,
    size_bytes: u64,
}

#[derive(Debug)]
struct Released {
    at_ms: u64,
    broker: i32,
    size_bytes: u64,
}

impl Queue {
    pub(super) fn push(&mut self, step: Move, dirs: Dirs) {
        self.bytes = self.bytes.saturating_add(step.copy_bytes());
        let broker = step.added().next().or(step.to.first().copied()).unwrap_or_default();
        self.by_broker.entry(broker).or_default().push_back((step, dirs));
    }
}

impl Running {
    pub(super) fn new(state: &PartitionImage, size_bytes: u64) -> Running {
        let mut busy = state.adding_replicas.clone();
        // Without a new replica, the work is to verify one that stays.
        if busy.is_empty() && is_moving(state) {
            busy.extend(state.replicas.first());
        }
        Running {
            topic: state.topic_id,
            index: state.partition_id,
            busy,
            removing: state.removing_replicas.clone(),
            size_bytes,
        }
    }
}

impl Mover {
    /// The count and bytes of the moves that have not started.
    pub(super) fn queued(&self) -> Option<(usize, u64)> {
        self.queue.as_ref().map(|queue| (queue.by_broker.values().map(VecDeque::len).sum(), queue.bytes))
    }

    pub(super) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.queued().is_none_or(|(count, _)| count == 0)
    }

    /// The size of the removed replicas that a broker may not have deleted yet.
    pub(super) fn released_bytes(&self, broker: i32) -> u64 {
        self.released.iter().filter(|it| it.broker == broker).map(|it| it.size_bytes).fold(0, u64::saturating_add)
    }

    pub(super) fn adopt(&mut self, queue: Queue, running: Vec<Running>) {
        (self.queue, self.running) = (Some(queue), running);
    }

    pub(super) fn clear_queue(&mut self) {
        (self.queue, self.stall) = (None, None);
    }

    /// Elects the preferred leaders of the moves that have ended, and reverts those whose destination is gone for good.
    pub(super) fn watch(&mut self, plan: &mut Plan, brokers: &BTreeMap<i32, State>, now_ms: u64) {
        while self.released.pop_front_if(|it| it.at_ms + RELEASE_MS <= now_ms).is_some() {}
        self.stall = None;

        let state_of = |id: &i32| brokers.get(id).copied().unwrap_or(State::Dead);
        self.running.retain(|running| {
            let Ok(state) = plan.partition(running.topic, running.index) else { return false };
            let Some(topic) = plan.image().topic_by_id(running.topic).map(|it| it.name.clone()) else { return false };
            if !is_moving(&state) {
                let size_bytes = running.size_bytes;
                let removed = running.removing.iter().filter(|id| size_bytes > 0 && !state.replicas.contains(id));
                self.released.extend(removed.map(|&broker| Released { at_ms: now_ms, broker, size_bytes }));
                if state.replicas.first().map(state_of) == Some(State::Active) {
                    // If that replica is out of sync, the periodic leader rebalance elects it later.
                    _ = plan.elect_leader(&topic, running.index, Election::Preferred);
                }
                return false;
            }

            let mut staying = state.replicas.iter().filter(|id| !state.removing_replicas.contains(id));
            if let Some(id) = staying.find(|id| !state.isr.contains(id) && !plan.image().is_usable(&state, **id)) {
                self.stall = Some(format!("the replica of {topic}-{} on broker {id} is offline", running.index));
            } else if state.leader < 0 {
                self.stall = Some(format!("{topic}-{} is offline", running.index));
            }
            !(state.adding_replicas.iter().any(|id| state_of(id) >= State::Leaving) && revert(plan, &state))
        });
    }

    /// Starts the moves whose brokers have fewer than `per_broker` in progress.
    pub(super) fn start(&mut self, plan: &mut Plan, per_broker: usize) {
        let Some(queue) = &mut self.queue else { return };
        let mut loads: BTreeMap<i32, usize> = BTreeMap::new();
        self.running.iter().flat_map(|it| &it.busy).for_each(|id| *loads.entry(*id).or_default() += 1);

        let mut budget = MOVES_PER_TICK_MAX;
        for (broker, moves) in &mut queue.by_broker {
            while budget > 0
                && let Some((step, dirs)) = moves
                    .pop_front_if(|(it, _)| it.added().chain([*broker]).all(|id| loads.get(&id) < Some(&per_broker)))
            {
                budget -= 1;
                queue.bytes = queue.bytes.saturating_sub(step.copy_bytes());

                // A partition that has changed since the snapshot is left to the next plan.
                let Ok(old) = plan.partition_by_name(&step.topic, step.index) else { continue };
                if old.replicas != step.from || is_moving(&old) || old.leader < 0 {
                    continue;
                }
                plan.remove_manual_move(&old);
                match plan.reassign(&old, &step.to).and_then(|()| Ok(plan.partition(old.topic_id, step.index)?)) {
                    Ok(new) => {
                        assign_dirs(plan, &new, dirs);
                        let running = Running::new(&new, step.size_bytes);
                        running.busy.iter().for_each(|id| *loads.entry(*id).or_default() += 1);
                        self.running.push(running);
                    }
                    Err(why) => self.stall = Some(format!("{}-{} cannot be reassigned: {why}", step.topic, step.index)),
                }
            }
        }
    }

    /// Reverts some of the job's reassignments; true once none is left.
    pub(super) fn revert_job(&mut self, plan: &mut Plan) -> bool {
        self.adopt(Queue::default(), Vec::new());
        let image = plan.image().clone();
        let manual = ManualMoves::of(&image);
        let is_own = |it: &PartitionImage| is_moving(it) && !manual.contains(&image, it);
        let reverted = image.partitions().filter(|it| is_own(it) && revert(plan, it)).take(MOVES_PER_TICK_MAX).count();

        let is_done = !plan.image().partitions().any(is_own);
        self.stall = (reverted == 0 && !is_done)
            .then(|| "reverting the remaining reassignments would go below min.insync.replicas".to_owned());
        is_done
    }
}

/// The brokers create the new replicas in these directories. One that has failed since the survey is left to its broker to replace.
fn assign_dirs(plan: &mut Plan, state: &PartitionImage, dirs: Dirs) {
    for (broker, dir) in dirs {
        if plan.image().broker(broker).is_some_and(|it| it.log_dirs.contains(&dir)) {
            _ = plan.assign_directory(broker, state.topic_id, state.partition_id, dir);
        }
    }
}

/// Cancels a reassignment, unless the partition needs its new replicas for min ISR.
fn revert(plan: &mut Plan, state: &PartitionImage) -> bool {
    let min_isr = plan.image().topic_by_id(state.topic_id).map_or(1, |topic| topic.min_isr(state));
    let original = |ids: &[i32]| ids.iter().filter(|id| !state.adding_replicas.contains(id)).count();
    original(&state.isr) >= min_isr.min(original(&state.replicas)).min(state.isr.len())
        && plan.cancel_reassignment(state).is_ok()
}
