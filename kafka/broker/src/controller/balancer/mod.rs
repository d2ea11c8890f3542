//! Runs the balancer job that is stored in the metadata, and starts one itself if `balancer.enable` is set. The
//! `balancer` crate does the planning.
//!
//! ```text
//! Waiting ─► Measuring ─► Planning ─┬─► Moving ─► Waiting
//!                                   └─► Finishing, once a plan is empty and nothing moves
//! ```
//!
//! Only the goal is durable. A new controller plans again from where the replicas are, as this one does whenever a broker changes state.

mod mover;
mod stall;
mod survey;

use super::Controller;
use super::limits::{BALANCER_RETRY_MS, BALANCER_SLICE_MS, BALANCER_TICK_MS, UNREGISTER_AFTER_MS};
use super::plan::{Plan, is_moving};
use crate::config::balancer::BalancerSettings;
use crate::io::Timer;
use crate::metadata::MetadataImage;
use balancer::job::{Job, Task};
use balancer::slices::Sliced;
use balancer::status::Status;
use balancer::{Goal, State};
use mover::Mover;
use protocol::messages::DescribeLogDirsResponse;
use std::collections::{BTreeMap, HashMap};
use survey::{Planned, Survey};

/// Takes a step towards removing a node from the voters: see [`raft::Quorum::retire_voter`].
pub(crate) type RetireVoter<'a> = &'a mut dyn FnMut(i32) -> Result<bool, raft::VoterChangeError>;

/// A DescribeLogDirs request to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Measurement {
    pub(crate) broker: i32,
    /// When its survey began.
    survey_ms: u64,
}

/// Calling order: [`Controller::balance`] in every turn, then [`Balancer::poll_measurement`] until it is `None`. Each measurement ends
/// in [`Controller::handle_measurement`].
#[derive(Debug, Default)]
pub(crate) struct Balancer {
    /// The metadata version at which the balancer had no work. It does not run until the version changes.
    dormant_at: Option<i64>,
    tick_ms: u64,
    /// The metadata version that includes the balancer's last change. The next change waits until that is committed.
    staged_version: i64,
    down_since_ms: HashMap<i32, u64>,
    inputs: Inputs,
    stage: Stage,
    mover: Mover,
    obstacle: Option<String>,
    stall: stall::Stall,
}

/// A plan is invalid once any of these changes.
#[derive(Debug, Default, PartialEq, Eq)]
struct Inputs {
    job: Option<Job>,
    settings: BalancerSettings,
    brokers: BTreeMap<i32, State>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Due,
    Waiting {
        until_ms: u64,
    },
    Measuring(Survey),
    Planning(Sliced<'static, Planned>),
    Moving {
        until_ms: u64,
    },
    Finishing,
}

impl Controller {
    /// Does a bounded amount of the balancer's work; false if none was due.
    pub(crate) fn balance(&mut self, timer: &mut Timer, retire_voter: RetireVoter<'_>) -> bool {
        if self.balancer.dormant_at == Some(self.newest.end_offset())
            || self.committed.end_offset() < self.balancer.staged_version
            || !timer.is_due(self.balancer.tick_ms)
        {
            return false;
        }

        let (inputs, image) = (self.balancer_inputs(&self.newest, timer.now_ms), &self.newest);
        let is_member = |id: &i32| image.broker(*id).is_some() || is_voter(image, *id);
        let has_lists = image.brokers_in_maintenance().iter().chain(&image.decommissioned_brokers()).any(is_member);
        if inputs.job.is_none() && !inputs.settings.is_enabled && !has_lists {
            let mover = std::mem::take(&mut self.balancer.mover);
            self.balancer = Balancer { dormant_at: Some(image.end_offset()), mover, ..Balancer::default() };
            return false;
        }

        let mut plan = self.plan();
        if !matches!(self.balancer.stage, Stage::Planning(_)) {
            self.watch_brokers(&mut plan, retire_voter, timer.now_ms);
        }
        self.balancer.follow(inputs);
        self.balancer.advance(&mut plan, retire_voter, timer.now_ms);
        self.balancer.note_obstacle(timer.now_ms);
        if self.stage(plan).is_some() {
            self.balancer.staged_version = self.newest.end_offset();
        }

        let is_planning = matches!(self.balancer.stage, Stage::Planning(_));
        self.balancer.tick_ms = timer.after(if is_planning { BALANCER_SLICE_MS } else { BALANCER_TICK_MS });
        true
    }

    /// Handles a broker's DescribeLogDirs response. `None` means that the request failed.
    pub(crate) fn handle_measurement(
        &mut self,
        measurement: Measurement,
        response: Option<&DescribeLogDirsResponse<'_>>,
    ) {
        if let Stage::Measuring(survey) = &mut self.balancer.stage {
            survey.record(&self.newest, measurement, response);
        }
        if let Some(response) = response.filter(|response| response.error_code == 0) {
            self.balancer.stall.note_sizes(&self.newest, measurement, response);
        }
    }

    /// The status, as of the committed metadata.
    pub(crate) fn balancer_status(&self, now_ms: u64) -> Status {
        let Inputs { job, settings, brokers } = self.balancer_inputs(&self.committed, now_ms);
        let current = Some(&self.balancer).filter(|balancer| balancer.inputs.job == job);
        let stall = current.filter(|_| job.is_some()).and_then(|it| it.stall.cause(&self.committed, now_ms));
        let obstacle = current.and_then(|it| it.obstacle.clone().or_else(|| job.as_ref().and(it.mover.stall.clone())));
        Status {
            is_enabled: settings.is_enabled,
            last_job: self.committed.last_job(),
            queued: current.filter(|_| job.is_some()).and_then(|it| it.mover.queued()),
            obstacle: obstacle.or(stall),
            brokers: Vec::from_iter(brokers),
            maintenance: self.committed.brokers_in_maintenance(),
            decommissioned: self.committed.decommissioned_brokers(),
            watermarks: settings.watermarks,
            job,
        }
    }

    fn balancer_inputs(&self, image: &MetadataImage, now_ms: u64) -> Inputs {
        let settings = BalancerSettings::new(image.layers());
        let (leaving, maintenance, unhealthy) =
            (image.leaving_brokers(), image.brokers_in_maintenance(), self.sessions.unhealthy());

        let mut brokers = BTreeMap::new();
        for id in image.brokers() {
            let is_overdue = settings.is_enabled && self.balancer.down_ms(id, now_ms) >= settings.dead_broker_ms;
            let state = match () {
                () if leaving.contains(&id) => State::Leaving,
                () if maintenance.contains(&id) => State::Paused,
                () if !image.is_unfenced(id) && is_overdue => State::Dead,
                () if !image.is_active(id) => State::Paused,
                () if unhealthy.contains(&id) || image.is_fully_cordoned(id) => State::Closed,
                () => State::Active,
            };
            brokers.insert(id, state);
        }
        Inputs { job: image.job(), settings, brokers }
    }

    /// Notes which brokers are down, drains those in maintenance, and unregisters decommissioned ones that have stopped.
    fn watch_brokers(&mut self, plan: &mut Plan, retire_voter: RetireVoter<'_>, now_ms: u64) {
        let image = &self.newest;
        let down = Vec::from_iter(image.brokers().into_iter().filter(|id| !image.is_unfenced(*id)));
        self.balancer.down_since_ms.retain(|id, _| down.contains(id));
        down.iter().for_each(|id| _ = self.balancer.down_since_ms.entry(*id).or_insert(now_ms));

        plan.drain_leaders();
        for id in image.decommissioned_brokers() {
            // A controller that restarts can add itself to the voters again.
            if is_voter(image, id) && !matches!(retire_voter(id), Ok(true)) {
                continue;
            }

            let has_stopped =
                self.sessions.of(id).is_none() && self.balancer.down_ms(id, now_ms) >= UNREGISTER_AFTER_MS;
            if has_stopped
                && plan.image().broker(id).is_some()
                && image.partitions().all(|it| !it.replicas.contains(&id))
            {
                tracing::info!("unregistering broker {id}, which is decommissioned and has stopped");
                plan.unregister_broker(id);
            }
        }
    }
}

impl Balancer {
    /// The next request to send.
    pub(crate) fn poll_measurement(&mut self) -> Option<Measurement> {
        if let Stage::Measuring(survey) = &mut self.stage { survey.poll() } else { None }
    }

    fn down_ms(&self, broker: i32, now_ms: u64) -> u64 {
        self.down_since_ms.get(&broker).map_or(0, |since_ms| now_ms.saturating_sub(*since_ms))
    }

    fn follow(&mut self, inputs: Inputs) {
        if inputs.job != self.inputs.job {
            inputs.job.iter().for_each(|job| tracing::info!("balancer: running the job `{job}`"));
            self.mover.clear_queue();
        }
        if inputs != self.inputs {
            (self.inputs, self.stage, self.obstacle) = (inputs, Stage::Due, None);
        }
    }

    fn advance(&mut self, plan: &mut Plan, retire_voter: RetireVoter<'_>, now_ms: u64) {
        let (job, settings) = (self.inputs.job.clone(), self.inputs.settings);
        match &job {
            None if !settings.is_enabled => return,
            Some(job) if job.task == Task::Cancel => {
                if self.mover.revert_job(plan) {
                    end(plan, job);
                }
                return;
            }
            // The balancer was switched off. The moves in progress keep their throttle.
            Some(job) if job.task == Task::Automatic && !settings.is_enabled => {
                self.mover.clear_queue();
                self.mover.watch(plan, &self.inputs.brokers, now_ms);
                if !plan.image().partitions().any(is_moving) {
                    end(plan, job);
                }
                return;
            }
            _ => {}
        }

        self.stage = match std::mem::take(&mut self.stage) {
            Stage::Due => Stage::Measuring(Survey::new(plan.image(), now_ms)),
            Stage::Waiting { until_ms } if until_ms <= now_ms => Stage::Due,
            Stage::Measuring(survey) if survey.is_complete() => {
                self.mover.watch(plan, &self.inputs.brokers, now_ms);
                let goal = job.as_ref().map_or_else(Goal::rebalance, Job::goal);
                Stage::Planning(survey.plan(plan.image().clone(), &self.inputs, &self.mover, goal))
            }
            Stage::Planning(mut planning) => match planning.step() {
                Some(planned) => self.adopt(plan, planned, now_ms),
                None => Stage::Planning(planning),
            },
            Stage::Moving { until_ms } => {
                self.mover.watch(plan, &self.inputs.brokers, now_ms);
                self.mover.start(plan, settings.moves_per_broker);
                match self.mover.is_idle() {
                    true if self.mover.stall.is_some() => self.retry(now_ms),
                    false if now_ms < until_ms => Stage::Moving { until_ms },
                    _ => Stage::Due,
                }
            }
            Stage::Finishing => job.map_or(Stage::Due, |job| self.finish(plan, &job, retire_voter)),
            stage @ (Stage::Waiting { .. } | Stage::Measuring(_)) => stage,
        };
    }

    fn adopt(&mut self, plan: &mut Plan, planned: Planned, now_ms: u64) -> Stage {
        let Planned { queue, running, refusal, shortfall } = planned;
        let until_ms = now_ms.saturating_add(self.inputs.settings.interval_ms);
        let is_automatic = self.inputs.job.as_ref().is_none_or(|job| job.task == Task::Automatic);
        if self.inputs.job.is_none() && !running.is_empty() {
            self.report(Some("an operator's reassignments are in progress".to_owned()));
            return self.retry(now_ms);
        }
        self.report(refusal.or(shortfall.filter(|_| is_automatic)).map(|obstacle| obstacle.to_string()));

        self.mover.adopt(queue, running);
        if self.mover.is_idle() {
            return match self.inputs.job {
                None => Stage::Waiting { until_ms },
                Some(_) if is_automatic || self.obstacle.is_none() => Stage::Finishing,
                Some(_) => self.retry(now_ms),
            };
        }

        if is_automatic {
            let job = Job {
                task: Task::Automatic,
                throttle: Some(self.inputs.settings.throttle),
                allows_shared_racks: false,
            };
            plan.begin_job(&job);
            if self.inputs.job.replace(job).is_none() {
                let (count, bytes) = self.mover.queued().unwrap_or_default();
                tracing::info!("balancer: reassigning {count} partitions, which copies {bytes} bytes");
            }
        }
        Stage::Moving { until_ms }
    }

    fn finish(&mut self, plan: &mut Plan, job: &Job, retire_voter: RetireVoter<'_>) -> Stage {
        // Partitions may have been created or reassigned since the plan's snapshot.
        let is_reached = match &job.task {
            Task::Decommission(nodes) => {
                plan.image().partitions().flat_map(|it| &it.replicas).all(|id| !nodes.contains(id))
            }
            Task::ReplicationFactor(topic, factor) => plan
                .image()
                .topic(topic)
                .is_none_or(|topic| topic.partitions.iter().all(|it| it.replicas.len() == *factor)),
            Task::Rebalance | Task::Automatic | Task::Cancel => true,
        };
        if !is_reached {
            return Stage::Due;
        }
        if job.task == Task::Rebalance && plan.rebalance_leaders() {
            return Stage::Finishing;
        }

        // This node leaves the quorum last, which saves elections. A node that cannot leave yet may be able to after
        // another has.
        let me = plan.image().settings().node_id;
        let (own, others): (Vec<i32>, Vec<i32>) = job.task.leaving().iter().partition(|id| **id == me);
        let mut obstacle = None;
        for id in others.into_iter().chain(own) {
            match retire_voter(id) {
                Ok(true) => {}
                Ok(false) => return Stage::Finishing,
                Err(refusal) => obstacle = Some(format!("node {id} cannot leave the controller quorum: {}", refusal.1)),
            }
        }
        if obstacle.is_some() {
            self.report(obstacle);
            return Stage::Finishing;
        }

        end(plan, job);
        Stage::Due
    }

    fn retry(&self, now_ms: u64) -> Stage {
        Stage::Waiting { until_ms: now_ms + self.inputs.settings.interval_ms.min(BALANCER_RETRY_MS) }
    }

    fn report(&mut self, obstacle: Option<String>) {
        if let Some(text) = obstacle.as_ref().filter(|_| self.obstacle.is_none()) {
            tracing::warn!("balancer: {text}");
        }
        self.obstacle = obstacle;
    }
}

fn end(plan: &mut Plan, job: &Job) {
    tracing::info!("balancer: the job `{}` is complete", job.task);
    plan.end_job(job);
}

fn is_voter(image: &MetadataImage, id: i32) -> bool {
    image.quorum().voters().iter().any(|(voter, _)| *voter == id)
}

#[cfg(test)]
mod tests;
