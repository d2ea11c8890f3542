//! The settings of tiered storage (KIP-405), resolved for one topic and for one broker.
//!
//! The controller validates them in `controller/plan/tiered.rs`. The node reads the keys that describe the bucket.

use super::backup::BackupSettings;
use super::layers::{Layers, Values};
use super::topic_settings::TopicSettings;
use super::value::boolean;
use super::{broker, topic};

/// The broker key that names the bucket, and so enables tiered storage on a node.
pub(crate) const URL: &str = "remote.log.storage.url";
/// Kafka's switch, which [`URL`] implies.
pub(crate) const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";
/// The topic key that enables tiered storage.
pub(crate) const ENABLE: &str = "remote.storage.enable";
/// A private topic setting. The controller adds it when it first accepts [`ENABLE`], which has no effect without it.
/// So a value that Kafka stored, or that a region without a bucket copied, holds no segment back. It stays after tiered
/// storage is disabled, because the bucket may still have objects of the topic. Its value is the topic's id there.
pub(crate) const EVER_TIERED: &str = protocol::internal::state::TIERED;

/// A local retention that equals the total retention.
pub(crate) const SAME_AS_TOTAL: i64 = -2;

/// One topic's settings. A negative retention is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemoteTopicConfig {
    /// The topic is tiered, even if this node has no bucket.
    pub(crate) is_enabled: bool,
    /// The cluster's backup is running. It covers every topic, tiered or not.
    pub(crate) is_backed_up: bool,
    /// `remote.log.copy.disable`.
    pub(crate) is_copy_disabled: bool,
    /// It applies whatever `cleanup.policy` is. Unless segments are uploaded, it is the total retention.
    pub(crate) local_retention_ms: i64,
    /// As `local_retention_ms`.
    pub(crate) local_retention_bytes: i64,
    /// For both tiers together. It is -1 unless `cleanup.policy` has `delete`.
    pub(crate) retention_ms: i64,
    /// As `retention_ms`.
    pub(crate) retention_bytes: i64,
    /// A sealed segment is uploaded once either lag is reached. A negative lag is never reached; at most one is.
    pub(crate) copy_lag_ms: i64,
    /// See `copy_lag_ms`.
    pub(crate) copy_lag_bytes: i64,
    /// `file.delete.delay.ms`.
    pub(crate) file_delete_delay_ms: u64,
}

impl RemoteTopicConfig {
    /// Whether the bucket has only a copy of the log, on which no replica depends.
    pub(crate) fn is_backup_only(&self) -> bool {
        self.is_backed_up && !self.is_enabled
    }

    /// `settings` must be those that `layers` and `overrides` resolve to.
    pub(crate) fn resolve(layers: Layers<'_>, overrides: &Values, settings: &TopicSettings) -> Self {
        let is_enabled = is_tiered(overrides);
        let is_uploading = is_enabled && !settings.remote_log_copy_disable;

        let total = |retention: i64| if settings.cleanup_policy.delete { retention.max(-1) } else { -1 };
        // A broker's static default is not validated against each topic, so it may exceed the total.
        let local = |local: i64, retention: i64| match local {
            _ if !is_uploading => total(retention),
            SAME_AS_TOTAL => retention.max(-1),
            _ if total(retention) >= 0 && !(0..=retention).contains(&local) => retention,
            _ => local,
        };
        let local_retention_ms = local(settings.local_retention_ms, settings.retention_ms);
        let local_retention_bytes = local(settings.local_retention_bytes, settings.retention_bytes);

        // A longer lag would keep a segment on disk after its local retention.
        let lag = |key, local: i64| match copy_lag(layers, overrides, key) {
            ..0 => local,
            lag if local >= 0 => lag.min(local),
            lag => lag,
        };
        let (copy_lag_ms, copy_lag_bytes) = match (
            lag("remote.copy.lag.ms", local_retention_ms),
            lag("remote.copy.lag.bytes", local_retention_bytes),
        ) {
            (..0, ..0) => (0, 0),
            lags => lags,
        };

        Self {
            is_enabled,
            is_backed_up: false,
            is_copy_disabled: settings.remote_log_copy_disable,
            local_retention_ms,
            local_retention_bytes,
            retention_ms: total(settings.retention_ms),
            retention_bytes: total(settings.retention_bytes),
            copy_lag_ms,
            copy_lag_bytes,
            file_delete_delay_ms: settings.file_delete_delay_ms.unsigned_abs(),
        }
    }
}

/// One broker's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemoteSettings {
    /// [`URL`] is set.
    pub(crate) has_bucket: bool,
    /// `remote.log.manager.task.interval.ms`.
    pub(crate) task_interval_ms: u64,
    /// `remote.list.offsets.request.timeout.ms`.
    pub(crate) list_offsets_timeout_ms: u64,
    /// `remote.fetch.max.wait.ms`.
    pub(crate) fetch_wait_ms: u64,
    /// For all shards together; `u64::MAX` is unlimited.
    pub(crate) copy_bytes_per_s: u64,
    /// As `copy_bytes_per_s`.
    pub(crate) fetch_bytes_per_s: u64,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub(crate) follower_starts_at_tiered_end: bool,
    /// Present while the cluster's backup is running. It tells the cluster from another one with the same cluster id.
    pub(crate) backup_id: Option<u64>,
    /// `remote.log.backup.interval.ms`.
    pub(crate) backup_interval_ms: u64,
    /// `remote.log.backup.deleted.retention.ms`.
    pub(crate) window_ms: u64,
    /// Present during a purge of the backup. It differs for each.
    pub(crate) purging_since_ms: Option<i64>,
    /// `remote.log.audit.interval.ms`.
    pub(crate) audit_interval_ms: u64,
}

impl RemoteSettings {
    pub(crate) fn resolve(layers: Layers<'_>) -> Self {
        // Kafka's controller, or an earlier release, may have stored any value.
        let number = |key: &'static str| -> u64 {
            layers.broker_parsed(key).filter(|value| *value > 0).unwrap_or_else(|| broker::default(key))
        };
        let rate = |key| Some(number(key)).filter(|rate| *rate < i64::MAX.unsigned_abs()).unwrap_or(u64::MAX);
        let backup = BackupSettings::resolve(layers);
        let tail_only = layers.broker_value("follower.fetch.last.tiered.offset.enable");
        Self {
            has_bucket: has_bucket(layers.statics),
            task_interval_ms: number("remote.log.manager.task.interval.ms"),
            list_offsets_timeout_ms: number("remote.list.offsets.request.timeout.ms"),
            fetch_wait_ms: number("remote.fetch.max.wait.ms"),
            copy_bytes_per_s: rate("remote.log.manager.copy.max.bytes.per.second"),
            fetch_bytes_per_s: rate("remote.log.manager.fetch.max.bytes.per.second"),
            follower_starts_at_tiered_end: tail_only.is_some_and(|(value, _)| is_true(&value)),
            audit_interval_ms: number("remote.log.audit.interval.ms"),
            backup_id: None,
            backup_interval_ms: backup.interval_ms,
            window_ms: backup.deleted_retention_ms,
            purging_since_ms: None,
        }
    }
}

impl Default for RemoteSettings {
    fn default() -> Self {
        let none = &Values::new();
        Self::resolve(Layers { broker: none, cluster: none, statics: none })
    }
}

/// Whether a node with these static settings has a bucket.
pub(crate) fn has_bucket(statics: &Values) -> bool {
    statics.get(URL).is_some_and(|url| !url.trim().is_empty())
}

/// Whether a topic's overrides have `remote.storage.enable=true`, with or without effect.
pub(crate) fn is_requested(overrides: &Values) -> bool {
    overrides.get(ENABLE).is_some_and(|value| is_true(value))
}

/// Whether a topic with these overrides uses Ringlog's tiered storage.
pub(crate) fn is_tiered(overrides: &Values) -> bool {
    is_requested(overrides) && overrides.contains_key(EVER_TIERED)
}

/// A topic's `remote.copy.lag.ms` or `remote.copy.lag.bytes`, as configured.
pub(crate) fn copy_lag(layers: Layers<'_>, overrides: &Values, key: &str) -> i64 {
    let value = topic::find(key).map(|key| layers.topic_value(key, overrides));
    value.and_then(|(value, _)| value.trim().parse().ok()).unwrap_or(0)
}

fn is_true(value: &str) -> bool {
    boolean(value.trim()) == Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::values;

    fn resolve(overrides: &[(&str, &str)], statics: &[(&str, &str)]) -> RemoteTopicConfig {
        let (none, statics, overrides) = (Values::new(), values(statics), values(overrides));
        let layers = Layers { broker: &none, cluster: &none, statics: &statics };
        RemoteTopicConfig::resolve(layers, &overrides, &TopicSettings::resolve(layers, &overrides, false))
    }

    fn tiered(overrides: &[(&str, &str)], statics: &[(&str, &str)]) -> RemoteTopicConfig {
        resolve(&[&[(ENABLE, "true"), (EVER_TIERED, "true"), ("retention.ms", "100")], overrides].concat(), statics)
    }

    #[test]
    fn a_value_that_the_controller_never_accepted_has_no_effect() {
        let config = resolve(&[(ENABLE, "true"), ("retention.ms", "100"), ("local.retention.ms", "1")], &[(URL, "x")]);
        assert_eq!((config.is_enabled, config.local_retention_ms), (false, 100));
        assert!(tiered(&[], &[]).is_enabled, "this node needs no bucket for that");
        assert!(!tiered(&[(ENABLE, "false")], &[]).is_enabled);
    }

    #[test]
    fn local_retention_never_exceeds_the_total() {
        let local = ("local.retention.ms", "10");
        for (overrides, statics, expected) in [
            (&[][..], &[][..], (100, 100)),
            (&[local], &[], (10, 100)),
            (&[], &[("log.local.retention.ms", "20")], (20, 100)),
            (&[], &[("log.local.retention.ms", "200")], (100, 100)),
            (&[], &[("log.local.retention.ms", "-1")], (100, 100)),
            (&[local, ("remote.log.copy.disable", "true")], &[], (100, 100)),
            (&[local, ("cleanup.policy", "")], &[], (10, -1)),
            (&[("cleanup.policy", "")], &[], (100, -1)),
        ] {
            let config = tiered(overrides, statics);
            assert_eq!((config.local_retention_ms, config.retention_ms), expected, "{overrides:?} {statics:?}");
        }
    }

    #[test]
    fn a_copy_lag_can_always_be_reached() {
        let lag = |value| ("remote.copy.lag.ms", value);
        for (overrides, expected) in [
            (&[][..], (0, -1)),
            (&[lag("30")], (30, -1)),
            (&[lag("300")], (100, -1)),
            (&[lag("-1"), ("local.retention.bytes", "7")], (100, 7)),
            (&[lag("-1"), ("retention.ms", "-1")], (0, 0)),
        ] {
            let config = tiered(overrides, &[]);
            assert_eq!((config.copy_lag_ms, config.copy_lag_bytes), expected, "{overrides:?}");
        }
    }

    #[test]
    fn a_broker_has_no_bucket_and_no_throttle_by_default() {
        let settings = RemoteSettings::default();
        assert_eq!(
            (settings.has_bucket, settings.copy_bytes_per_s, settings.task_interval_ms),
            (false, u64::MAX, 30_000)
        );

        let (none, statics) = (Values::new(), values(&[(URL, "file:///bucket")]));
        let cluster = values(&[("remote.log.manager.fetch.max.bytes.per.second", "5")]);
        let settings = RemoteSettings::resolve(Layers { broker: &none, cluster: &cluster, statics: &statics });
        assert_eq!((settings.has_bucket, settings.fetch_bytes_per_s), (true, 5));
    }
}
