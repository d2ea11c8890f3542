//! Applies the topic and broker configuration in the metadata image to open partitions and to storage.

use crate::config::remote::is_tiered;
use crate::config::topic::MAX_DECOMPRESSED_MESSAGE_BYTES;
use crate::config::{CleanerSettings, cordon};
use crate::log_dirs::DirId;
use crate::metadata::health::DirHealth;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::produce::compressed::CompressedBatchRules;
use crate::partition::produce::validate::AppendRules;
use crate::partition::replicas::Change;
use crate::partition::{PartitionKey, Partitions};
use crate::store::{LogConfig, Storage};

impl<S: Storage> Partitions<S> {
    /// Whether the metadata assigns a replica of the partition to this broker.
    pub(crate) fn is_assigned(&self, topic: &TopicImage, index: i32) -> bool {
        topic.partition(index).is_some_and(|state| state.replicas.contains(&self.settings.node_id))
    }

    pub(crate) fn apply_topic_config(&mut self, image: &MetadataImage, key: PartitionKey, topic: &TopicImage) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        partition.rules = AppendRules::of(&topic.settings);
        if !marks::injected_bug!("broker: ignore log config changes") {
            self.store.set_config(partition.log, &log_config(image, topic));
        }
        self.report(key, Change::Reconfigured { image, topic });
    }

    /// Call it for each new metadata image, before its partition changes are applied. `old` is `None` for the first one.
    pub(crate) fn apply_remote_settings(&mut self, old: Option<&MetadataImage>, image: &MetadataImage) {
        for key in self.with_tiering(|tiering| tiering.apply_settings(old, image)) {
            if let Some(topic) = image.topic_by_id(key.topic) {
                self.apply_topic_config(image, key, topic);
            }
        }
    }

    /// Call it when the dynamic broker configuration of `image` differs from that of `old`.
    pub(crate) fn apply_broker_configs(&mut self, old: &MetadataImage, image: &MetadataImage) {
        self.configure_log_dirs(image);
        self.with_regions(|regions| regions.apply_role(image));

        let limit = MAX_DECOMPRESSED_MESSAGE_BYTES.name;
        if image.layers().dynamic(limit) != old.layers().dynamic(limit) {
            for key in Vec::from_iter(self.keys().copied()) {
                if let (Some(partition), Some(topic)) = (self.table.get_mut(&key), image.topic_by_id(key.topic)) {
                    partition.compressed = CompressedBatchRules::of(image, topic);
                }
            }
        }
        self.store.set_cleaner_settings(&CleanerSettings::resolve(image.layers()));
    }

    /// Passes the dynamic settings and the health of the log directories to storage, which chooses directories and moves logs.
    pub(crate) fn configure_log_dirs(&mut self, image: &MetadataImage) {
        let rate = image.layers().dynamic("replica.alter.log.dirs.io.max.bytes.per.second");
        self.store.set_move_rate(rate.and_then(|rate| rate.parse().ok()));

        // New logs avoid the directories that are cordoned, unhealthy, or much fuller than the others.
        let (dirs, health) = ((0..).map(DirId).take(self.settings.log_dirs.len()), image.health());
        let mut cordoned: Vec<DirId> =
            dirs.clone().filter(|dir| self.is_cordoned(image, *dir) || health.of(*dir) != DirHealth::Healthy).collect();
        let usable =
            dirs.clone().filter(|dir| self.settings.is_for_partitions(dir.0.into()) && !cordoned.contains(dir));
        let usable = Vec::from_iter(usable);
        cordoned.extend(health.dirs_low_on_space(&usable));

        for dir in dirs.filter(|dir| health.of(*dir) == DirHealth::Failed) {
            self.store.mark_dir_offline(dir);
        }
        self.store.set_cordoned_dirs(&cordoned);
    }

    /// Whether `cordoned.log.dirs` includes the directory.
    pub(crate) fn is_cordoned(&self, image: &MetadataImage, dir: DirId) -> bool {
        self.settings.log_dirs.get(usize::from(dir.0)).is_some_and(|dir| cordon::is_cordoned(image.layers(), &dir.path))
    }
}

/// Which kinds of retention the cluster's state allows, for all topics.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Retention {
    /// A read-only region applies none, since its settings may be stale. It follows the primary's log start offsets instead.
    is_read_only: bool,
    by_time: bool,
    by_size: bool,
}

impl Retention {
    pub(crate) fn of(image: &MetadataImage) -> Retention {
        Retention {
            is_read_only: image.region_role().is_read_only(),
            by_time: image.permits_expiry(),
            by_size: !image.is_recovering(),
        }
    }
}

/// The topic's log configuration, without the retention limits that [`Retention`] suspends.
pub(crate) fn log_config(image: &MetadataImage, topic: &TopicImage) -> LogConfig {
    let (config, retention) = (topic.settings.log_config(), Retention::of(image));
    // Local retention deletes no record from the log, so nothing suspends it.
    if is_tiered(&topic.overrides) {
        let remote = image.remote_config(topic);
        let (retention_ms, retention_bytes) = (remote.local_retention_ms, remote.local_retention_bytes);
        return LogConfig { retention_ms, retention_bytes, delete_policy: true, ..config };
    }

    let applies = topic.internal || !retention.is_read_only;
    LogConfig {
        retention_ms: if applies && retention.by_time { config.retention_ms } else { -1 },
        retention_bytes: if applies && retention.by_size { config.retention_bytes } else { -1 },
        ..config
    }
}
