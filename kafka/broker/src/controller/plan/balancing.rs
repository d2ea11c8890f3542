//! Changes of the [balancer](crate::controller::balancer)'s durable state, and maintenance mode.

use super::{Plan, Rejection};
use crate::config::Values;
use crate::config::resource::ResourceType;
use crate::controller::elect::Election;
use crate::controller::limits::REBALANCED_MAX;
use crate::metadata::{PartitionImage, record};
use balancer::job::{DECOMMISSIONED, JOB, Job, LAST_JOB, MAINTENANCE, Task, format_ids, parse_ids};
use protocol::ErrorCode;

impl Plan {
    /// Checks the cluster-wide values that a request changes. Of two commands that submit a job at once, this refuses the second.
    pub(super) fn check_balancer_state(&self, changed: &Values) -> Result<(), Rejection> {
        let invalid = |message: String| Rejection::new(ErrorCode::InvalidConfig, message);
        for key in [MAINTENANCE, DECOMMISSIONED] {
            if changed.get(key).is_some_and(|list| parse_ids(list).is_none()) {
                return Err(invalid(format!("{key}: expected a comma-separated list of broker ids")));
            }
        }

        let Some(text) = changed.get(JOB) else { return Ok(()) };
        let job: Job = text.parse().map_err(|expected| invalid(format!("{JOB}: {expected}")))?;
        if let Task::ReplicationFactor(name, factor) = &job.task {
            let partitions = self.image.topic(name).into_iter().flat_map(|topic| &topic.partitions);
            let highest = partitions.map(|it| it.replicas.len().saturating_sub(it.adding_replicas.len())).max();
            self.check_policy_for_factor(name, highest, *factor)?;
        }
        match self.image.job().filter(|running| !job.task.may_replace(&running.task)) {
            Some(running) => Err(invalid(format!("the job `{}` is running; wait for it, or cancel it", running.task))),
            None => Ok(()),
        }
    }

    /// Refuses new replicas on a broker that is decommissioned or being drained, since the operator will stop it.
    pub(super) fn check_not_leaving<'a>(&self, mut brokers: impl Iterator<Item = &'a i32>) -> Result<(), Rejection> {
        let leaving = self.image.leaving_brokers();
        let Some(id) = brokers.find(|id| leaving.contains(id)) else { return Ok(()) };
        let state = if self.image.decommissioned_brokers().contains(id) {
            format!("is decommissioned. Choose another broker, or run `ringlog cluster recommission {id}`")
        } else {
            "is being decommissioned. Choose another broker, or cancel that job".to_owned()
        };
        let message = format!("The manual partition assignment includes broker {id}, which {state}.");
        Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message))
    }

    pub(in crate::controller) fn begin_job(&mut self, job: &Job) {
        let before = self.image.job();
        self.set_balancer_state(JOB, &job.to_string());
        self.follow_submission(before.as_ref());
    }

    /// A job takes over the reassignments of the job that it replaces, and no others. A cancellation starts none of its
    /// own, so it needs no list.
    pub(super) fn follow_submission(&mut self, replaced: Option<&Job>) {
        if replaced.is_none() && self.image.job().is_some_and(|job| job.task != Task::Cancel) {
            self.reset_manual_moves();
        }
    }

    /// Ends the job, and with it its throttle.
    pub(in crate::controller) fn end_job(&mut self, job: &Job) {
        let mut leaving = self.image.leaving_brokers();
        leaving.sort_unstable();
        leaving.dedup();
        self.set_balancer_state(DECOMMISSIONED, &format_ids(&leaving));
        self.set_balancer_state(JOB, "");
        // A cancellation may still be in flight, or be retried.
        self.reset_manual_moves();
        if job.task != Task::Automatic {
            self.set_balancer_state(LAST_JOB, &job.to_string());
        }
    }

    /// Drops a job for a deleted topic. A job has only its topic's name, so it would continue with a new topic of that
    /// name.
    pub(super) fn drop_job_of(&mut self, deleted: &str) {
        if matches!(self.image.job(), Some(Job { task: Task::ReplicationFactor(topic, _), .. }) if topic == deleted) {
            self.set_balancer_state(JOB, "");
            self.set_balancer_state(LAST_JOB, "");
        }
    }

    pub(super) fn end_maintenance(&mut self, broker: i32) {
        let mut ids = self.image.brokers_in_maintenance();
        ids.retain(|id| *id != broker);
        self.set_balancer_state(MAINTENANCE, &format_ids(&ids));
    }

    /// Moves up to [`REBALANCED_MAX`] leaderships away from the brokers in maintenance.
    pub(crate) fn drain_leaders(&mut self) {
        if self.maintenance.is_empty() {
            return;
        }
        let image = self.image.clone();
        let due = image.partitions().filter(|it| self.substitute_leader(it, it.leader).is_some()).take(REBALANCED_MAX);
        for old in Vec::from_iter(due) {
            self.change_partition(old, old.clone(), Election::ONLINE);
        }
    }

    /// The in-sync replica that leads in place of a broker in maintenance: the `previous` leader if it can.
    pub(super) fn substitute_leader(&self, partition: &PartitionImage, previous: i32) -> Option<i32> {
        if !self.maintenance.contains(&partition.leader) {
            return None;
        }
        let can_lead = |id: &i32| {
            partition.isr.contains(id) && self.image.is_usable(partition, *id) && !self.placer.unhealthy.contains(id)
        };
        [previous].iter().chain(&partition.replicas).copied().find(can_lead)
    }

    /// An empty value deletes the key.
    pub(super) fn set_balancer_state(&mut self, key: &str, value: &str) {
        let value = Some(value).filter(|value| !value.is_empty());
        if self.image.layers().cluster.get(key).map(String::as_str) != value {
            self.push(record::config(ResourceType::Broker, "", key, value));
        }
    }
}
