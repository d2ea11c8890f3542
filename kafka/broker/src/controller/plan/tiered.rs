//! The controller's rules for tiered storage: which topics may enable it, which settings fit together, and what the
//! deletion of a tiered topic leaves to do.
//!
//! The rules for a topic, and their messages, are those of Kafka's `LogConfig`. Unlike in Kafka, the brokers'
//! registrations decide whether the cluster has tiered storage, so a controller needs no setting for it.

use super::{ConfigResource, Plan, Rejection};
use crate::config::alter::{Operation, Step};
use crate::config::remote::{self, EVER_TIERED, SAME_AS_TOTAL, URL};
use crate::config::resource::ResourceType;
use crate::config::{InvalidValue, Layers, Source, TopicSettings, Values, backup, topic};
use crate::metadata::backup::{WINDOW_CLOCK_MS, deleted_topic_key};
use crate::metadata::features::{RINGLOG_VERSION, TIERED_STORAGE_SINCE};
use crate::metadata::record::{self, config_changes};
use crate::metadata::remote_deletion::{self, RemoteDeletion};
use crate::metadata::{INTERNAL_TOPICS, TopicImage};
use protocol::{ErrorCode, Uuid};

impl Plan {
    /// Checks that a topic may start to use tiered storage with these overrides.
    pub(super) fn check_enabling_tiering(&self, name: &str, overrides: &Values) -> Result<(), Rejection> {
        self.check_cluster_can_tier()?;
        if INTERNAL_TOPICS.contains(&name) {
            return Err(invalid_config(format!("{name} is an internal topic, which cannot use tiered storage.")));
        }
        check_tiered_topic(self.image.layers(), overrides)
    }

    /// Checks new overrides of a topic that is tiered.
    pub(super) fn check_tiered_change(&self, before: &Values, after: &Values) -> Result<(), Rejection> {
        if !remote::is_requested(after) {
            if TopicSettings::resolve(self.image.layers(), after, false).remote_log_delete_on_disable {
                return Ok(());
            }
            return Err(invalid_config(
                "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote \
                 data and turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If \
                 you want to disable remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`.",
            ));
        }

        // A broker's default may have changed since. That must not block changes of unrelated keys.
        let prefixes = ["cleanup.policy", "local.retention.", "remote.", "retention."];
        if config_changes(before, after).any(|(key, _)| prefixes.iter().any(|prefix| key.starts_with(prefix))) {
            check_tiered_topic(self.image.layers(), after)?;
        }
        Ok(())
    }

    /// Lets `remote.storage.enable=true` take effect, after [`Plan::check_enabling_tiering`] has passed. `remote_id`
    /// names the topic in the bucket, unless it has been tiered before.
    pub(super) fn mark_as_tiered(&mut self, name: &str, remote_id: Uuid) {
        if self.image.topic(name).is_some_and(|topic| !topic.overrides.contains_key(EVER_TIERED)) {
            self.push(record::config(ResourceType::Topic, name, EVER_TIERED, Some(&remote_id.to_string())));
        }
    }

    /// Tiers a follower region's copy of a tiered topic, as soon as this region can. Until then its disks hold the
    /// whole log. `before` are the overrides that the copy had.
    pub(super) fn follow_primary_tiering(&mut self, topic_id: Uuid, before: &Values) {
        let Some(topic) = self.image.topic_by_id(topic_id).cloned() else { return };
        if !remote::is_requested(&topic.overrides) || remote::is_tiered(&topic.overrides) {
            return;
        }

        match self.check_enabling_tiering(&topic.name, &topic.overrides) {
            // A deleted copy is re-created with the same topic id, but its manifests stay marked as deleted.
            Ok(()) => {
                let remote_id = u128::from_be_bytes(topic_id.0) ^ u128::from(self.next_offset().unsigned_abs());
                self.mark_as_tiered(&topic.name, Uuid(remote_id.to_be_bytes()));
            }
            Err(_) if remote::is_requested(before) => {}
            Err(why) => self.warn(format!(
                "topic {} is tiered in the primary region, but this region keeps its whole log on disk: {why}",
                topic.name
            )),
        }
    }

    /// Checks new dynamic settings of one broker or of all, which tiered topics may inherit.
    pub(super) fn check_tiering_defaults(
        &self,
        target: &ConfigResource,
        before: &Values,
        after: &Values,
    ) -> Result<(), Rejection> {
        if !self.image.brokers().into_iter().any(|id| self.image.has_bucket(id)) {
            return Ok(());
        }
        let none = Values::new();
        let layers = match target {
            ConfigResource::AllBrokers => Layers { broker: &none, cluster: after, ..self.image.layers() },
            _ => Layers { broker: after, ..self.image.layers() },
        };
        let defaults = TopicSettings::resolve(layers, &none, false);
        let has_changed = |key: &str| before.get(key) != after.get(key);
        let invalid_request = |message| Rejection::new(ErrorCode::InvalidRequest, message);

        if has_changed("log.cleanup.policy") && defaults.cleanup_policy.compact {
            let mut tiered = self.image.topics().filter(|topic| remote::is_tiered(&topic.overrides));
            if let Some(topic) = tiered.find(|topic| !topic.overrides.contains_key("cleanup.policy")) {
                let name = &topic.name;
                return Err(invalid_request(format!(
                    "The tiered topic {name} would be compacted. Set its cleanup.policy to delete first."
                )));
            }
        }

        for limits in Limits::of(layers, &none, &defaults) {
            let unit = limits.unit;
            // A controller without the broker role does not know the brokers' static retention.
            let source = topic::find(&format!("retention.{unit}")).map(|key| layers.topic_value(key, &none).1);
            let is_known = self.image.settings().cluster().is_broker || source.is_some_and(|it| it < Source::Static);
            let keys = [format!("log.retention.{unit}"), format!("log.local.retention.{unit}")];
            if is_known && keys.iter().any(|key| has_changed(key)) {
                limits.check_local_retention("log.").map_err(|invalid| invalid_request(invalid.message))?;
            }
        }
        Ok(())
    }

    /// Why `ringlog.version` cannot be lowered to `level`, if a topic is tiered. An older release, or Kafka, would
    /// mistake each local log for the whole log.
    pub(super) fn tiering_prevents_level(&self, level: i16) -> Option<String> {
        if level < TIERED_STORAGE_SINCE && self.image.running_backup().is_some() {
            return Some(format!("The backup is running. Set {}=false first.", backup::ENABLE));
        }
        let mut topics = self.image.topics().take_while(|_| level < TIERED_STORAGE_SINCE);
        topics.find(|topic| remote::is_tiered(&topic.overrides)).map(|topic| {
            format!(
                "The topic {} uses tiered storage. Copy what you need of each tiered topic with `ringlog mirror`, and \
                 delete it or disable its tiered storage.",
                topic.name
            )
        })
    }

    /// Removes the marks of topics that are no longer tiered, because Kafka may enable its own tiered storage for them.
    pub(super) fn forget_tiered_topics(&mut self) {
        let before = self.image.clone();
        for topic in before.topics().filter(|topic| topic.overrides.contains_key(EVER_TIERED)) {
            self.push(record::config(ResourceType::Topic, &topic.name, EVER_TIERED, None));
        }
    }

    /// Records that the objects of a topic are to be deleted, if it may have any. It must precede the topic's removal:
    /// a large change is split into several batches, and a crash between them must not lose this record.
    pub(super) fn record_remote_deletion(&mut self, topic: &TopicImage, now_ms: i64) {
        if self.record_backed_up_topic(topic) || topic.overrides.contains_key(EVER_TIERED) {
            // A clock that is behind must not put the deletion before the backup's window.
            let clock_ms =
                self.image.backup_number::<i64>(WINDOW_CLOCK_MS).filter(|_| self.image.running_backup().is_some());
            let deleted_at_ms = clock_ms.map_or(now_ms, |clock_ms| now_ms.max(clock_ms.saturating_add(1)));
            self.push(RemoteDeletion::of(topic, deleted_at_ms).record());
        }
    }

    /// Removes the pending deletions that a broker has completed. No other change of them can be requested.
    pub(crate) fn complete_remote_deletions(&mut self, steps: &[Step]) -> Result<(), Rejection> {
        if steps.iter().any(|step| step.operation != Operation::Delete) {
            return Err(Rejection::new(ErrorCode::InvalidRequest, "Only the controller adds a pending deletion."));
        }
        for step in steps {
            let pending = self.image.configs(ResourceType::Broker, remote_deletion::RESOURCE);
            if pending.is_some_and(|pending| pending.contains_key(&step.key)) {
                self.push(record::config(ResourceType::Broker, remote_deletion::RESOURCE, &step.key, None));
                self.set_backup(&deleted_topic_key(&step.key), None);
            }
        }
        Ok(())
    }

    /// Every registered broker counts, even a fenced one, because it may get a replica.
    pub(super) fn check_cluster_can_tier(&self) -> Result<(), Rejection> {
        let brokers = self.image.brokers();
        let lacking = Vec::from_iter(brokers.iter().copied().filter(|id| !self.image.has_bucket(*id)));
        let kafka = Vec::from_iter(lacking.iter().copied().filter(|id| !self.image.is_ringlog(*id)));
        let finalize = format!(
            "ringlog kafka-features --bootstrap-server HOST:PORT upgrade --feature {RINGLOG_VERSION}={TIERED_STORAGE_SINCE}"
        );

        let message = if lacking.len() == brokers.len() {
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage."
                .to_owned()
        } else if !kafka.is_empty() {
            format!(
                "Tiered storage needs Ringlog on every broker, but {kafka:?} run Kafka. Replace them, then run: {finalize}"
            )
        } else if !lacking.is_empty() {
            format!("Tiered Storage functionality is disabled in the brokers {lacking:?}. Restart them with {URL}.")
        } else if self.level(RINGLOG_VERSION) < TIERED_STORAGE_SINCE {
            format!(
                "Tiered storage needs {RINGLOG_VERSION} {TIERED_STORAGE_SINCE}, which prevents a rollback to release 0.3 \
                 or to Kafka. Run: {finalize}"
            )
        } else {
            return Ok(());
        };
        Err(invalid_config(message))
    }
}

/// Checks that the settings of a tiered topic fit together.
fn check_tiered_topic(layers: Layers<'_>, overrides: &Values) -> Result<(), Rejection> {
    let settings = TopicSettings::resolve(layers, overrides, false);
    if settings.cleanup_policy.compact {
        return Err(invalid_config(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.",
        ));
    }

    let limits = Limits::of(layers, overrides, &settings);
    limits.iter().try_for_each(|limits| limits.check_local_retention(""))?;
    limits.iter().try_for_each(Limits::check_copy_lag)?;
    match limits.iter().find(|limits| settings.remote_log_copy_disable && limits.effective_local() != limits.total) {
        None => Ok(()),
        Some(Limits { unit, .. }) => Err(invalid_config(format!(
            "When `remote.log.copy.disable` is set to true, the `local.retention.{unit}` and `retention.{unit}` must be \
             set to the identical value because there will be no more logs copied to the remote storage."
        ))),
    }
}

/// A topic's limits in one unit, as they are configured.
struct Limits {
    /// The suffix of their keys.
    unit: &'static str,
    total: i64,
    local: i64,
    copy_lag: i64,
}

impl Limits {
    /// In the order in which Kafka checks them.
    fn of(layers: Layers<'_>, overrides: &Values, settings: &TopicSettings) -> [Limits; 2] {
        let limits = |unit: &'static str, total, local| {
            let copy_lag = remote::copy_lag(layers, overrides, &format!("remote.copy.lag.{unit}"));
            Limits { unit, total, local, copy_lag }
        };
        [
            limits("bytes", settings.retention_bytes, settings.local_retention_bytes),
            limits("ms", settings.retention_ms, settings.local_retention_ms),
        ]
    }

    fn effective_local(&self) -> i64 {
        if self.local == SAME_AS_TOTAL { self.total } else { self.local }
    }

    /// `prefix` turns the topic keys in the message into broker keys.
    fn check_local_retention(&self, prefix: &str) -> Result<(), InvalidValue> {
        let Limits { unit, total, local, .. } = *self;
        let why = if total < 0 {
            return Ok(());
        } else if local == -1 {
            format!("Value must not be -1 as {prefix}retention.{unit} value is set as {total}.")
        } else if local > total {
            format!("Value must not be more than {prefix}retention.{unit} property value: {total}")
        } else {
            return Ok(());
        };
        Err(InvalidValue::new(&format!("{prefix}local.retention.{unit}"), &local.to_string(), why))
    }

    fn check_copy_lag(&self) -> Result<(), InvalidValue> {
        let (unit, local) = (self.unit, self.effective_local());
        if local < 0 || self.copy_lag <= local {
            return Ok(());
        }
        let why = format!("Value must not exceed local.retention.{unit} (effective value: {local})");
        Err(InvalidValue::new(&format!("remote.copy.lag.{unit}"), &self.copy_lag.to_string(), why))
    }
}

fn invalid_config(message: impl Into<String>) -> Rejection {
    Rejection::new(ErrorCode::InvalidConfig, message)
}
