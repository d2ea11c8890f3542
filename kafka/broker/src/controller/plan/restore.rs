//! Plans the [steps](RestoreStep) of a restore from a backup. `kafka/tiering/BACKUP.md` describes the whole procedure.

use super::configs::{self, ConfigChange};
use super::{Plan, Rejection};
use crate::config::resource::ResourceType;
use crate::config::{Values, remote, topic};
use crate::controller::limits::CLIENT_RECORD_BYTES_MAX;
use crate::controller::restore_steps::{RestorePurpose, RestoreStep, RestoredTopic};
use crate::metadata::image::Clients;
use crate::metadata::record::{self, Record};
use crate::metadata::region::{GENERATION_MAX, RegionRole};
use crate::metadata::restore::{Restore, Stage};
use crate::metadata::{INTERNAL_TOPICS, TRANSACTIONS_TOPIC, recovery};
use protocol::ErrorCode;
use protocol::metadata_record::MetadataRecord;
use security::printable;
use tiering::keys;

impl Plan {
    /// Plans one step. The caller has authorized it.
    pub(crate) fn restore(&mut self, step: &RestoreStep, purpose: RestorePurpose) -> Result<(), Rejection> {
        let before = self.image.clone();
        match (step, before.restore()) {
            (RestoreStep::Begin { source, generation, .. }, None) => self.begin_restore(source, *generation, purpose),
            (RestoreStep::Begin { source, fingerprint, .. }, Some(restore)) => {
                check_resumable(restore, source, *fingerprint)?;
                self.check_bucket_for(purpose)
            }
            _ if self.repeats_finish(step) => Ok(()),
            (_, None | Some(Restore { stage: Stage::Done, .. })) => Err(policy_violation("no restore is under way")),
            (RestoreStep::Topic(topic), Some(_)) => self.restore_topic(topic),
            (RestoreStep::Client(record), Some(_)) => self.restore_client(record),
            (RestoreStep::Cut(fingerprint), Some(restore)) => {
                check_resumable(restore, restore.source, *fingerprint)?;
                self.push(Restore { stage: Stage::Cutting(*fingerprint), ..restore }.record());
                Ok(())
            }
            (RestoreStep::Finish, Some(restore)) => {
                // The topics may have relied on defaults in the old brokers' files, which no backup has.
                self.push(record::config(ResourceType::Broker, "", recovery::KEY, Some(recovery::RESTORED)));
                self.push(Restore { stage: Stage::Done, ..restore }.record());
                Ok(())
            }
        }
    }

    /// Whether the step repeats the last request of a finished restore, whose response was lost. That changes nothing, and so
    /// needs no permission: the restored ACLs may have taken the sender's away.
    pub(crate) fn repeats_finish(&self, step: &RestoreStep) -> bool {
        matches!(step, RestoreStep::Client(_) | RestoreStep::Finish)
            && self.image.restore().is_some_and(|restore| restore.stage == Stage::Done)
    }

    /// `cluster recover --finish` deletes a key that only the last step of a restore sets. Before that step the
    /// deletion would change nothing, but appear to succeed.
    pub(super) fn check_recovery_can_finish(&self, how: &ConfigChange) -> Result<(), Rejection> {
        let is_finish = matches!(how, ConfigChange::Steps(steps) if steps.iter().any(|step| step.key == recovery::KEY));
        if is_finish && self.image.is_restoring() && self.image.region_value(recovery::KEY).is_none() {
            return Err(policy_violation("the restore from a backup has not ended, and clients still wait for it"));
        }
        Ok(())
    }

    fn begin_restore(&mut self, source: &str, old_generation: i32, purpose: RestorePurpose) -> Result<(), Rejection> {
        // Any consumer creates the offsets topic. A transaction log may hold producer ids that the old cluster has used too.
        if let Some(topic) = self.image.topics().find(|it| !it.internal || &*it.name == TRANSACTIONS_TOPIC) {
            return Err(Rejection::new(
                ErrorCode::TopicAlreadyExists,
                format!("the cluster is not empty: it has the topic {}", topic.name),
            ));
        }
        if self.image.region_role() != RegionRole::First {
            return Err(policy_violation("the cluster is one of two regions; restore into a new one"));
        }
        // In a point-in-time restore, `source` has the time after the directory.
        let directory = source.rsplit_once(" at ").map_or(source, |(directory, _)| directory);
        if self.image.cluster_id() == Some(keys::cluster_id_of(directory)) {
            return Err(policy_violation("the cluster has the id of the old one; format it with a new cluster id"));
        }
        if self.image.bucket_directory() != self.image.cluster_id() {
            return Err(policy_violation("the cluster has an earlier history in the bucket; restore into a new one"));
        }
        if !(0..GENERATION_MAX).contains(&old_generation) {
            return Err(policy_violation(format!("no region generation follows {old_generation}")));
        }
        self.check_bucket_for(purpose)?;

        self.rise_above(old_generation);
        self.push(Restore { source, generation: self.image.generation(), stage: Stage::Copying }.record());
        self.warn(format!("restoring the backup of cluster {}; clients wait until that ends", printable(source)));
        Ok(())
    }

    /// A resumed restore is checked too, because it may have begun as a drill.
    fn check_bucket_for(&self, purpose: RestorePurpose) -> Result<(), Rejection> {
        if purpose != RestorePurpose::Takeover {
            return Ok(());
        }
        self.check_cluster_can_tier().map_err(|why| {
            policy_violation(format!(
                "unless this is a --drill, every broker needs the backup's bucket in {}, as for tiered storage: {why}",
                remote::URL
            ))
        })
    }

    fn restore_topic(&mut self, topic: &RestoredTopic) -> Result<(), Rejection> {
        let RestoredTopic { name, id, partition_count, .. } = topic;
        let existing = self.image.topic_by_id(*id).cloned();
        let existing_count = existing.as_ref().map_or(0, |it| it.partitions.len());
        if INTERNAL_TOPICS.contains(&name.as_str()) || existing.as_ref().is_some_and(|it| *it.name != **name) {
            return Err(policy_violation(format!("{} cannot have the topic id {id}", printable(name))));
        }
        if existing_count >= *partition_count {
            return Ok(());
        }

        let overrides = restored_overrides(&topic.overrides);
        configs::check_sizes(&overrides)?;
        self.check_size(partition_count - existing_count)?;
        let factor = topic.replication_factor.clamp(1, self.image.brokers().len().max(1));
        let assignments = self.placer.place(&self.image, factor, existing_count..*partition_count)?;
        self.check_leaders(&assignments)?;

        if existing.is_none() {
            self.check_new_name(name)?;
            if id.is_zero() || self.image.was_deleted(*id) {
                return Err(policy_violation(format!(
                    "{name} was deleted during the restore; begin again with a new cluster"
                )));
            }
            self.push(record::topic(name, *id));
        }
        // The configuration precedes the partitions, which would otherwise start with the wrong cleanup policy.
        let before = existing.map(|it| Values::clone(&it.overrides)).unwrap_or_default();
        self.push_configs(ResourceType::Topic, name, &before, &overrides);
        self.push_partitions(*id, existing_count, assignments);
        Ok(())
    }

    /// Restores an ACL, credential, quota or token. An existing one is kept, because the new cluster's nodes and
    /// administrator authenticate with it.
    fn restore_client(&mut self, bytes: &[u8]) -> Result<(), Rejection> {
        let record = MetadataRecord::decode(bytes).ok().filter(|_| bytes.len() <= CLIENT_RECORD_BYTES_MAX);
        let mut old = Clients::default();
        old.apply(&record.ok_or_else(|| policy_violation("a record of the backup is malformed"))?);

        let own = self.image.clients();
        let has_quota = |entity, key| own.quotas.get(entity).is_some_and(|values| values.contains_key(key));
        let is_known = old.acls.iter().any(|(id, acl)| own.acls.has_id(id) || own.acls.contains(acl))
            || old.credentials.keys().any(|key| own.credentials.contains_key(key))
            || old.tokens.keys().any(|id| own.tokens.contains_key(id))
            || old.quotas.iter().any(|(entity, values)| values.keys().any(|key| has_quota(entity, key)));
        let records: Vec<Record> = old.records().filter(|_| !is_known).collect();
        records.into_iter().for_each(|record| self.push(record));
        Ok(())
    }
}

fn check_resumable(restore: Restore<'_>, source: &str, fingerprint: u64) -> Result<(), Rejection> {
    let from = restore.source;
    match restore.stage {
        Stage::Done => {
            Err(policy_violation(format!("the cluster has already been restored, from the backup of cluster {from}")))
        }
        _ if from != source => {
            Err(policy_violation(format!("the cluster is being restored from the backup of cluster {from}")))
        }
        Stage::Cutting(pinned) if pinned != fingerprint => Err(policy_violation(
            "the backup has changed since the interrupted restore chose its cut. Stop all nodes of the old cluster, and \
             begin again with a new cluster",
        )),
        Stage::Copying | Stage::Cutting(_) => Ok(()),
    }
}

/// A tiered topic keeps its id in the bucket, which its inherited extents carry. Throttles name the old cluster's brokers.
fn restored_overrides(old: &Values) -> Values {
    let mut overrides = old.clone();
    overrides.retain(|key, value| match key.as_str() {
        remote::EVER_TIERED => remote::is_tiered(old),
        _ => !key.ends_with(".throttled.replicas") && topic::validate(key, value).is_ok(),
    });
    overrides
}

fn policy_violation(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::PolicyViolation, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataImage;
    use protocol::sickness::Sickness;

    #[test]
    fn the_last_request_can_be_repeated_after_the_finish() {
        let purpose = RestorePurpose::Takeover;
        let cutting = Restore { source: "old", generation: 1, stage: Stage::Cutting(1) };
        let mut plan = Plan::new(MetadataImage::default().with(&[cutting.record()], 1).unwrap());
        assert!(!plan.repeats_finish(&RestoreStep::Finish) && plan.restore(&RestoreStep::Finish, purpose).is_ok());
        assert_eq!(plan.image().unfinished_recovery(), Some(Sickness::RestoreUnfinished));

        for (step, expected) in
            [(RestoreStep::Client(vec![1]), true), (RestoreStep::Finish, true), (RestoreStep::Cut(1), false)]
        {
            assert_eq!(
                (plan.repeats_finish(&step), plan.restore(&step, purpose).is_ok()),
                (expected, expected),
                "{step:?}"
            );
        }
    }

    #[test]
    fn only_the_same_backup_continues_a_restore() {
        for (stage, source, fingerprint, expected) in [
            (Stage::Copying, "old", 1, true),
            (Stage::Copying, "other", 1, false),
            (Stage::Cutting(1), "old", 1, true),
            (Stage::Cutting(1), "old", 2, false),
            (Stage::Done, "old", 1, false),
        ] {
            let restore = Restore { source: "old", generation: 1, stage };
            assert_eq!(check_resumable(restore, source, fingerprint).is_ok(), expected, "{stage:?} {source}");
        }
    }
}
