//! The settings of continuous backup. The active controller's values decide whether it runs; brokers follow the
//! [state](crate::metadata::backup) that it stores.

use super::broker;
use super::layers::{Layers, Source, Values};
use super::value::boolean;

pub(crate) const ENABLE: &str = "remote.log.backup.enable";
pub(crate) const PASSWORD: &str = "remote.log.backup.password";
const INTERVAL_MS: &str = "remote.log.backup.interval.ms";
const DELETED_RETENTION_MS: &str = "remote.log.backup.deleted.retention.ms";

/// Time for an election, or for a slow upload.
const STALE_MARGIN_MS: u64 = 10_000;

/// The PUTs per day that the stream and the extents share. Listings and restore points take the rest of 250,000.
const PUTS_PER_DAY: u64 = 229_120;
/// With the default interval: four extents with their manifests, and two writes to trim each.
const PARTITION_PUTS_PER_DAY: u64 = 16;
const STREAM_INTERVAL_MS_MIN: u64 = 5_000;
/// A new leader lists all stream objects of the window, and those of the six hours that an extent takes.
const STREAM_OBJECTS_MAX: u64 = 150_000;
const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BackupSettings {
    pub(crate) is_enabled: bool,
    pub(crate) interval_ms: u64,
    /// The window: how long deleted records and topics stay restorable.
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

/// The interval between a shard's stream objects. Unless the operator has set one, the stream gets the PUTs that the
/// partitions leave of a fixed budget, so a small cluster loses less. The counts are those of the whole cluster.
pub(crate) fn stream_interval_ms(layers: Layers<'_>, shard_count: usize, partition_count: usize) -> u64 {
    let BackupSettings { interval_ms, deleted_retention_ms, .. } = BackupSettings::resolve(layers);
    if layers.broker_value(INTERVAL_MS).is_some_and(|(_, source)| source != Source::Default) {
        return interval_ms;
    }

    let stream_puts = PUTS_PER_DAY.saturating_sub(PARTITION_PUTS_PER_DAY * partition_count as u64).max(1);
    let stream_count = shard_count.min(partition_count) as u64;
    let listable_ms = stream_count.saturating_mul(deleted_retention_ms.saturating_add(DAY_MS / 4)) / STREAM_OBJECTS_MAX;
    (stream_count * DAY_MS).div_ceil(stream_puts).max(listable_ms).max(STREAM_INTERVAL_MS_MIN).min(interval_ms)
}

/// The password in a node's static settings.
pub(crate) fn password(statics: &Values) -> Option<&str> {
    statics.get(PASSWORD).map(|password| password.trim()).filter(|password| !password.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_cluster_writes_its_streams_more_often_unless_the_interval_is_set() {
        let (none, set) = (&Values::new(), &Values::from([(INTERVAL_MS.to_owned(), "30000".to_owned())]));
        for (statics, shard_count, partition_count, expected) in [
            (none, 6, 200, 5_000),
            (none, 24, 200, 17_280),
            (none, 96, 3, 5_000),
            (none, 24, 10_000, 30_000),
            (none, 24, 100_000, 30_000),
            (set, 6, 200, 30_000),
        ] {
            let layers = Layers { broker: none, cluster: none, statics };
            assert_eq!(stream_interval_ms(layers, shard_count, partition_count), expected, "{partition_count}");
        }
    }
}
