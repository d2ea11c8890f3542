//! Plans the [steps](crate::controller::bucket_steps) of the cluster's history, and those of a purge.

use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::controller::bucket_steps::BucketStep;
use crate::metadata::backup::{self, PURGING_SINCE_MS};
use crate::metadata::features::{HISTORY_SINCE, RINGLOG_VERSION};
use crate::metadata::history::{DIRECTORY, FOREIGN, NEXT, REBUILT, SUCCESSOR, UPGRADED, WRITTEN};
use crate::metadata::{MetadataImage, record, remote_deletion};
use protocol::ErrorCode;
use tiering::history::Token;
use tiering::keys;

impl Plan {
    /// Plans one step. The caller has authorized it, and drawn `random`.
    pub(crate) fn bucket_step(&mut self, step: &BucketStep, random: u64, now_ms: i64) -> Result<(), Rejection> {
        if !self.image.has_histories() {
            return Err(policy_violation(format!(
                "{RINGLOG_VERSION} is too low; run `ringlog kafka-features --bootstrap-server HOST:PORT upgrade --feature \
                 {RINGLOG_VERSION}={HISTORY_SINCE}`, which prevents a rollback to release 0.4"
            )));
        }

        let next = self.image.next_token();
        match step {
            BucketStep::Begin if next.is_none() => self.draw_token(random),
            BucketStep::Renewed(token) if next == Some(*token) => {
                self.set_backup(WRITTEN, Some(&token.to_string()));
                self.set_backup(FOREIGN, None);
                self.draw_token(random);
            }
            BucketStep::Foreign(token) if next == Some(*token) && self.image.backup_value(FOREIGN).is_none() => {
                self.set_backup(FOREIGN, Some("true"));
                self.warn(self.image.history_problem().unwrap_or_default());
            }
            // That broker's metadata was behind, or the step is repeated.
            BucketStep::Begin | BucketStep::Renewed(_) | BucketStep::Foreign(_) => {}
            BucketStep::Leave(directory) => return self.leave_history(directory),
            BucketStep::Continue(directory) => return self.continue_history(directory),
            BucketStep::BeginPurge => return self.begin_purge(now_ms),
            BucketStep::EndPurge => self.set_backup(PURGING_SINCE_MS, None),
        }
        Ok(())
    }

    /// Why `ringlog.version` cannot be lowered to `level`. Release 0.4 would write to the other history's directory.
    pub(super) fn history_prevents_level(&self, level: i16) -> Option<String> {
        let is_apart = [DIRECTORY, SUCCESSOR, FOREIGN].into_iter().any(|key| self.image.backup_value(key).is_some());
        let is_used = self.tiering_prevents_level(0).is_some();
        (level < HISTORY_SINCE && is_apart && is_used).then(|| {
            "Another history has this cluster's id in the bucket. Turn the backup and tiered storage off first."
                .to_owned()
        })
    }

    /// Handles a change of `ringlog.version`. The tokens stay, so that the history continues if the level is raised
    /// again.
    pub(super) fn update_history_for_level(&mut self) {
        if self.image.lacks_history() {
            self.set_backup(UPGRADED, Some("true"));
        } else if !self.image.has_histories() {
            [FOREIGN, SUCCESSOR, PURGING_SINCE_MS].into_iter().for_each(|key| self.set_backup(key, None));
        }
    }

    /// Keeps rebuilt metadata in its own directory of the bucket. Its offsets start from zero again, so it gets no
    /// tokens.
    pub(super) fn inherit_history(&mut self, known: &MetadataImage) {
        if known.has_histories() && known.next_token().is_some() {
            for key in [backup::HAS_OBJECTS, DIRECTORY, FOREIGN, SUCCESSOR] {
                self.set_backup(key, known.backup_value(key));
            }
            self.set_backup(REBUILT, Some("true"));
        }
    }

    fn draw_token(&mut self, random: u64) {
        self.set_backup(NEXT, Some(&Token { offset: self.next_offset(), random }.to_string()));
    }

    fn leave_history(&mut self, directory: &str) -> Result<(), Rejection> {
        let own_id = self.image.cluster_id();
        let is_new = Some(directory) != own_id && Some(directory) != self.image.bucket_directory();
        if !is_new || Some(keys::cluster_id_of(directory)) != own_id {
            return Err(policy_violation("that is no new directory of this cluster"));
        }
        if self.image.is_restoring() {
            return Err(policy_violation("the restore from a backup has not ended"));
        }
        self.set_backup(SUCCESSOR, Some(directory));
        Ok(())
    }

    /// The old directory stays as it is, with its backup and the objects of deleted topics.
    fn continue_history(&mut self, directory: &str) -> Result<(), Rejection> {
        let before = self.image.clone();
        if before.backup_value(DIRECTORY) == Some(directory) {
            return Ok(());
        }
        if before.backup_value(SUCCESSOR) != Some(directory) {
            return Err(policy_violation("another command has begun a new history meanwhile"));
        }

        for resource in [remote_deletion::RESOURCE, backup::RESOURCE] {
            let keys = before.configs(ResourceType::Broker, resource).into_iter().flat_map(|values| values.keys());
            // If the records are split into batches, the cluster must not return to the old directory in between.
            for key in keys.filter(|key| ![backup::HAS_OBJECTS, DIRECTORY, SUCCESSOR].contains(&key.as_str())) {
                self.push(record::config(ResourceType::Broker, resource, key, None));
            }
        }
        self.set_backup(DIRECTORY, Some(directory));
        self.set_backup(SUCCESSOR, None);
        self.warn(format!("the cluster continues as a new history, in {directory}/ of its bucket"));
        Ok(())
    }

    fn begin_purge(&mut self, now_ms: i64) -> Result<(), Rejection> {
        if let Some(problem) = self.image.history_problem() {
            return Err(policy_violation(problem));
        }
        if self.image.running_backup().is_none() {
            return Err(policy_violation("the cluster's backup is not running"));
        }
        // Each new value makes the brokers start a purge, so it must differ from the last.
        let earlier = self.image.backup_number::<i64>(PURGING_SINCE_MS);
        self.set_backup(PURGING_SINCE_MS, Some(&earlier.map_or(now_ms, |it| now_ms.max(it + 1)).to_string()));
        self.warn(
            "a purge deletes the backup's earlier restore points, and all records that have left the logs".to_owned(),
        );
        Ok(())
    }
}

fn policy_violation(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::PolicyViolation, message)
}
