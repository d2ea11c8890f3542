//! The state of the cluster's backup. Only the active controller changes it, and every node can report it.
//!
//! Like [pending deletions](super::remote_deletion), it is stored as the configs of a broker that cannot exist. Times are in
//! milliseconds since the Unix epoch.

use super::features::{HISTORY_SINCE, RINGLOG_VERSION, TIERED_STORAGE_SINCE};
use super::record::{self, Record};
use super::remote_deletion::RemoteDeletion;
use super::shadow::ROUND;
use super::{MetadataImage, TopicImage};
use crate::config::backup::{BackupSettings, PASSWORD, password, stream_interval_ms};
use crate::config::remote::{self, URL};
use crate::config::resource::ResourceType;
use protocol::Uuid;
use protocol::tiers::{BACKUP_RESOURCE, BackupStatus, POINT_REQUEST_KEY, PointRequests};
use std::str::FromStr;
use tiering::backup::{Config, DeletedTopic, Topic};

/// The broker whose configs they are.
pub(crate) const RESOURCE: &str = BACKUP_RESOURCE;

/// The [backup id](tiering::backup::Writer::backup_id). It is committed before the bucket is first written, and changes only with
/// the [history](super::history).
pub(crate) const ID: &str = "id";
/// [`RUNNING`] or [`CLAIMED`]; absent otherwise.
pub(crate) const PHASE: &str = "phase";
/// Present once a backup has run. From then on, any topic may have objects in the bucket.
pub(crate) const HAS_OBJECTS: &str = "has.objects";
/// When the backup was enabled; absent while it is not.
pub(crate) const SINCE_MS: &str = "since.ms";
/// When the restore point in the bucket was taken.
pub(crate) const TAKEN_MS: &str = "taken.ms";
/// The start of the window. No restore point needs what has left the logs up to this time, so its objects may be deleted.
pub(crate) const PURGED_MS: &str = "purged.ms";
/// The time by which the window moves. It follows the restore points' times, but at most twice as fast as time passes.
pub(crate) const WINDOW_CLOCK_MS: &str = "window.clock.ms";
/// Present during a purge, which suspends the window.
pub(crate) const PURGING_SINCE_MS: &str = "purging.since.ms";
/// What stops or delays the backup, or what its restore point lacks.
pub(crate) const PROBLEM: &str = "problem";
/// The number of the last request for a restore point.
pub(crate) const REQUESTED: &str = POINT_REQUEST_KEY;
/// The value of [`REQUESTED`] when the restore point in the bucket was begun.
pub(crate) const SERVED: &str = "served";
/// What the requests above [`SERVED`] are waiting for.
pub(crate) const REQUEST_DELAY: &str = "request.delay";

/// The backup is enabled, and the head in the bucket is this cluster's.
pub(crate) const RUNNING: &str = "running";
/// This cluster's objects now belong to the cluster that was restored from them.
pub(crate) const CLAIMED: &str = "claimed";

/// A deleted topic does not keep longer overrides. Only the lists of throttled replicas can be that long.
const OVERRIDE_BYTES_MAX: usize = 200;

impl MetadataImage {
    pub(crate) fn backup_value(&self, key: &str) -> Option<&str> {
        self.configs(ResourceType::Broker, RESOURCE)?.get(key).map(String::as_str)
    }

    pub(crate) fn backup_number<T: FromStr>(&self, key: &str) -> Option<T> {
        self.backup_value(key)?.parse().ok()
    }

    /// The backup id, while brokers are to back their partitions up.
    pub(crate) fn running_backup(&self) -> Option<u64> {
        self.backup_value(ID).filter(|_| self.backup_value(PHASE) == Some(RUNNING))?.parse().ok()
    }

    /// See [`stream_interval_ms`]; `None` unless the backup runs. Every broker is assumed to have `shard_count` shards.
    pub(crate) fn stream_interval_ms(&self, shard_count: u16) -> Option<u64> {
        self.running_backup()?;
        Some(stream_interval_ms(self.layers(), self.brokers().len() * usize::from(shard_count), self.partition_count()))
    }

    /// See [`PURGED_MS`]; `None` unless earlier restore points are kept. Only a new restore point advances it, so nothing
    /// expires while the backup is stalled.
    pub(crate) fn window_start_ms(&self) -> Option<i64> {
        self.running_backup()
            .filter(|_| self.has_histories())
            .map(|_| self.backup_number(PURGED_MS).unwrap_or(0).max(0))
    }

    /// The number of the last request for a restore point, while a running backup has yet to serve it.
    pub(crate) fn pending_point_request(&self) -> Option<u64> {
        self.running_backup()?;
        self.backup_number(REQUESTED).filter(|number| Some(*number) > self.backup_number(SERVED))
    }

    /// Why that request is not served yet.
    pub(crate) fn point_request_delay(&self) -> &str {
        self.backup_value(REQUEST_DELAY).or(self.backup_value(PROBLEM)).unwrap_or("the bucket or a node is slow")
    }

    /// `None` until a restore point has been requested.
    pub(crate) fn point_requests(&self) -> Option<PointRequests> {
        let mut requests = PointRequests::default();
        requests.requested = self.backup_number(REQUESTED)?;
        requests.served = self.backup_number(SERVED).unwrap_or(0);
        requests.taken_ms = self.backup_number(TAKEN_MS).unwrap_or(0);
        requests.delay = self.backup_value(REQUEST_DELAY).map(str::to_owned);
        Some(requests)
    }

    pub(crate) fn is_backup_claimed(&self) -> bool {
        self.backup_value(PHASE) == Some(CLAIMED)
    }

    /// Whether a backup runs or has run. Rounds then do not imply a follower region.
    pub(crate) fn has_backup_objects(&self) -> bool {
        self.backup_value(HAS_OBJECTS).is_some()
    }

    /// The age of the restore point or, without one, of the backup.
    pub(crate) fn backup_age_ms(&self, now_ms: i64) -> Option<u64> {
        let since_ms: i64 = self.backup_number(TAKEN_MS).or_else(|| self.backup_number(SINCE_MS))?;
        Some(u64::try_from(now_ms.saturating_sub(since_ms)).unwrap_or(0))
    }

    /// `None` unless the backup is enabled, a restore has claimed it, or the voters disagree on whether to enable it.
    pub(crate) fn backup_status(&self, now_ms: i64) -> Option<BackupStatus> {
        let conflict = self.backup_settings_conflict();
        let age_ms = self.backup_age_ms(now_ms).or(conflict.as_ref().map(|_| 0))?;
        let mut status = BackupStatus::default();
        status.has_restore_point = self.backup_value(TAKEN_MS).is_some();
        status.age_ms = age_ms;
        status.is_stale = BackupSettings::resolve(self.layers()).is_stale(age_ms);
        let problem = self.backup_value(PROBLEM).filter(|problem| !self.is_password_corrected(problem));
        status.problem = match (problem, conflict) {
            (Some(problem), Some(conflict)) if problem != conflict => Some(format!("{problem}; {conflict}")),
            (problem, conflict) => problem.map(str::to_owned).or(conflict),
        };
        Some(status)
    }

    /// Why no restore point is to be expected soon.
    pub(crate) fn lasting_backup_problem(&self, now_ms: i64) -> Option<String> {
        self.history_problem().or_else(|| self.backup_status(now_ms).filter(|status| status.is_stale)?.problem)
    }

    /// Why this node, as the active controller, cannot back the cluster up.
    pub(crate) fn backup_obstacle(&self) -> Option<String> {
        let (statics, me) = (&self.settings().statics, self.settings().node_id);
        let lacking = Vec::from_iter(self.brokers().into_iter().filter(|id| !self.has_bucket(*id)));
        if !remote::has_bucket(statics) {
            Some(format!("controller {me} has no {URL}; restart every node with it"))
        } else if password(statics).is_none() {
            Some(format!("controller {me} has no {PASSWORD}; restart every controller with it"))
        } else if !lacking.is_empty() {
            Some(format!("the brokers {lacking:?} have no {URL}; restart them with it"))
        } else if self.features().get(RINGLOG_VERSION).is_none_or(|level| *level < TIERED_STORAGE_SINCE) {
            Some(format!(
                "{RINGLOG_VERSION} is too low; run `ringlog kafka-features --bootstrap-server HOST:PORT upgrade --feature \
                 {RINGLOG_VERSION}={HISTORY_SINCE}`, which prevents a rollback to earlier releases or to Kafka. Level \
                 {TIERED_STORAGE_SINCE} allows a rollback to release 0.4, but keeps no earlier restore points"
            ))
        } else {
            None
        }
    }

    /// Whether a deleted topic's objects must stay, because a restore point lists the topic, or a restored cluster uses them.
    pub(crate) fn backup_retains(&self, deletion: &RemoteDeletion<'_>) -> bool {
        let is_listed = || self.backup_number::<i64>(PURGED_MS).is_none_or(|ms| deletion.deleted_at_ms > ms);
        self.is_backup_claimed() || (self.running_backup().is_some() && is_listed())
    }

    /// What [`deleted_topic_record`] has stored; `None` for a topic that was deleted before the backup began.
    pub(crate) fn deleted_topic(&self, deletion: &RemoteDeletion<'_>) -> Option<DeletedTopic> {
        let mut lines = self.backup_value(&deleted_topic_key(deletion.remote_id))?.split('\n');
        let topic = Topic {
            name: deletion.name.to_owned(),
            id: lines.next()?.parse::<Uuid>().ok()?.0,
            remote_id: deletion.remote_id.0,
            partition_count: deletion.partition_count,
            replication_factor: lines.next()?.parse().ok()?,
            is_compacted: lines.next()?.parse().ok()?,
            configs: lines.filter_map(|line| line.split_once('=')).map(|(key, value)| config(key, value)).collect(),
        };
        Some(DeletedTopic { topic, deleted_at_ms: deletion.deleted_at_ms })
    }
}

/// A topic as a snapshot has it. The round is left out, because the backup itself keeps changing it.
pub(crate) fn stored_topic(topic: &TopicImage) -> Topic {
    Topic {
        name: topic.name.to_string(),
        id: topic.id.0,
        remote_id: topic.remote_id().0,
        partition_count: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: u16::try_from(topic.replication_factor()).unwrap_or(u16::MAX),
        is_compacted: topic.settings.cleanup_policy.compact,
        configs: topic
            .overrides
            .iter()
            .filter(|(key, _)| *key != ROUND)
            .map(|(key, value)| config(key, value))
            .collect(),
    }
}

/// Stores what a restore needs of a deleted topic besides its pending deletion, one item per line.
pub(crate) fn deleted_topic_record(topic: &TopicImage) -> Record {
    let Topic { replication_factor, is_compacted, configs, .. } = stored_topic(topic);
    let mut lines = vec![topic.id.to_string(), replication_factor.to_string(), is_compacted.to_string()];
    let kept = configs.iter().filter(|it| it.value.len() <= OVERRIDE_BYTES_MAX);
    lines.extend(kept.map(|it| format!("{}={}", it.key, it.value.replace('\n', " "))));
    record::config(ResourceType::Broker, RESOURCE, &deleted_topic_key(topic.remote_id()), Some(&lines.join("\n")))
}

/// The key of a [`deleted_topic_record`], which is removed with the pending deletion.
pub(crate) fn deleted_topic_key(remote_id: impl std::fmt::Display) -> String {
    format!("deleted.{remote_id}")
}

fn config(key: &str, value: &str) -> Config {
    Config { key: key.to_owned(), value: value.to_owned() }
}
