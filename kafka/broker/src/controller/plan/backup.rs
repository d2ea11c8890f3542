//! Changes to the [state of the backup](crate::metadata::backup), and the check that lets an operator enable it.

use super::{Plan, Rejection};
use crate::config::Values;
use crate::config::alter::{Operation, Step};
use crate::config::backup::ENABLE;
use crate::config::resource::ResourceType;
use crate::config::value::boolean;
use crate::metadata::backup::{self, PROBLEM, REQUEST_DELAY, REQUESTED, SERVED};
use crate::metadata::{TopicImage, record};
use protocol::ErrorCode;

/// A problem may quote a response of the bucket.
const PROBLEM_CHARS_MAX: usize = 1_000;

impl Plan {
    /// Sets one key, or removes it.
    pub(crate) fn set_backup(&mut self, key: &str, value: Option<&str>) {
        if self.image.backup_value(key) != value {
            self.push(record::config(ResourceType::Broker, backup::RESOURCE, key, value));
        }
    }

    /// Stores the backup's current problem in the metadata, so that every node can report it, and logs it.
    pub(crate) fn set_backup_problem(&mut self, problem: Option<&str>) {
        let problem: Option<String> = problem.map(|text| text.chars().take(PROBLEM_CHARS_MAX).collect());
        if let Some(text) = problem.as_deref().filter(|text| self.image.backup_value(PROBLEM) != Some(*text)) {
            self.warn(format!("backup: {text}"));
        }
        self.set_backup(PROBLEM, problem.as_deref());
    }

    /// Records a request for a restore point. The requester chooses the number, so that it knows which one to wait for.
    pub(crate) fn request_restore_point(&mut self, steps: &[Step]) -> Result<(), Rejection> {
        let number = match steps {
            [step] if step.key == REQUESTED && step.operation == Operation::Set => step.value.parse::<u64>().ok(),
            _ => None,
        };
        let Some(number) = number else {
            return Err(Rejection::new(ErrorCode::InvalidRequest, "Only the controller changes the backup's state."));
        };

        if !self.image.is_backup_enabled() {
            let message = format!("The backup is off. Enable it with {ENABLE}=true.");
            return Err(Rejection::new(ErrorCode::InvalidConfig, message));
        }
        if let Some(problem) = self.image.backup_value(PROBLEM).filter(|_| self.image.running_backup().is_none()) {
            return Err(Rejection::new(ErrorCode::InvalidConfig, format!("The backup is not running: {problem}.")));
        }
        let next = self.image.backup_number(REQUESTED).unwrap_or(0_u64) + 1;
        if number != next {
            return Err(Rejection::new(ErrorCode::InvalidUpdateVersion, format!("The next request is number {next}.")));
        }
        self.set_backup(REQUESTED, Some(&number.to_string()));
        Ok(())
    }

    /// Records that a restore point has been written that was begun after the request with this number.
    pub(crate) fn serve_point_requests(&mut self, number: u64) {
        if number > self.image.backup_number(SERVED).unwrap_or(0) {
            self.set_backup(SERVED, Some(&number.to_string()));
            self.set_backup(REQUEST_DELAY, None);
        }
    }

    /// Records what a requested restore point is waiting for, if a request is pending.
    pub(crate) fn delay_point_requests(&mut self, delay: &str) {
        if self.image.pending_point_request().is_some() {
            self.set_backup(REQUEST_DELAY, Some(&String::from_iter(delay.chars().take(PROBLEM_CHARS_MAX))));
        }
    }

    /// Checks the cluster-wide settings that a request changes.
    pub(super) fn check_backup(&self, changed: &Values) -> Result<(), Rejection> {
        let enables = changed.get(ENABLE).is_some_and(|value| boolean(value.trim()) == Some(true));
        match enables.then(|| self.image.backup_obstacle()).flatten() {
            Some(why) => Err(Rejection::new(ErrorCode::InvalidConfig, format!("Cannot enable the backup: {why}."))),
            None => Ok(()),
        }
    }

    /// Keeps the settings of a topic that is being deleted. Returns false if no backup has had objects of it.
    pub(super) fn record_backed_up_topic(&mut self, topic: &TopicImage) -> bool {
        let has_objects =
            self.image.has_backup_objects() && self.image.brokers().into_iter().any(|id| self.image.has_bucket(id));
        if has_objects {
            self.push(backup::deleted_topic_record(topic));
        }
        has_objects
    }
}
