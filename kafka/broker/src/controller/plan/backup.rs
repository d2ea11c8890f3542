//! Changes to the [state of the backup](crate::metadata::backup), and the check that lets an operator enable it.

use super::{Plan, Rejection};
use crate::config::Values;
use crate::config::backup::ENABLE;
use crate::config::resource::ResourceType;
use crate::config::value::boolean;
use crate::metadata::backup::{self, PROBLEM};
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

    /// Says what is wrong where every node can report it, and in the log.
    pub(crate) fn set_backup_problem(&mut self, problem: Option<&str>) {
        let problem: Option<String> = problem.map(|text| text.chars().take(PROBLEM_CHARS_MAX).collect());
        if let Some(text) = problem.as_deref().filter(|text| self.image.backup_value(PROBLEM) != Some(*text)) {
            self.warn(format!("backup: {text}"));
        }
        self.set_backup(PROBLEM, problem.as_deref());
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
