//! The settings of continuous backup. The active controller's values decide whether it runs; brokers follow the
//! [state](crate::metadata::backup) that it stores.

use super::broker;
use super::layers::{Layers, Values};
use super::value::boolean;

pub(crate) const ENABLE: &str = "remote.log.backup.enable";
pub(crate) const PASSWORD: &str = "remote.log.backup.password";
const INTERVAL_MS: &str = "remote.log.backup.interval.ms";
const DELETED_RETENTION_MS: &str = "remote.log.backup.deleted.retention.ms";

/// Time for an election, or for a slow upload.
const STALE_MARGIN_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BackupSettings {
    pub(crate) is_enabled: bool,
    pub(crate) interval_ms: u64,
    /// How long a deleted topic stays in the bucket.
    pub(crate) deleted_retention_ms: u64,
}

impl BackupSettings {
    pub(crate) fn resolve(layers: Layers<'_>) -> Self {
        let number = |key: &'static str| -> u64 { layers.broker_parsed(key).unwrap_or_else(|| broker::default(key)) };
        Self {
            is_enabled: layers.broker_value(ENABLE).is_some_and(|(value, _)| boolean(value.trim()) == Some(true)),
            interval_ms: number(INTERVAL_MS).max(1),
            deleted_retention_ms: number(DELETED_RETENTION_MS),
        }
    }

    /// A restore point waits up to an interval for its records, and is replaced up to an interval later.
    pub(crate) fn is_stale(&self, age_ms: u64) -> bool {
        age_ms > self.interval_ms.saturating_mul(4).saturating_add(STALE_MARGIN_MS)
    }
}

/// The password in a node's static settings.
pub(crate) fn password(statics: &Values) -> Option<&str> {
    statics.get(PASSWORD).map(|password| password.trim()).filter(|password| !password.is_empty())
}
