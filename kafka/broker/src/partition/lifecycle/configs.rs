//! Applies the metadata image to open partitions and to storage. `serve::apply_metadata` decides which partitions are opened.

use crate::config::topic::MAX_DECOMPRESSED_MESSAGE_BYTES;
use crate::config::{CleanerSettings, cordon};
use crate::log_dirs::DirId;
use crate::metadata::health::DirHealth;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::produce::compressed::CompressedRules;
use crate::partition::produce::validate::AppendRules;
use crate::partition::{PartitionKey, Partitions};
use crate::store::{LogConfig, Storage};

impl<S: Storage> Partitions<S> {
    /// Whether this broker is to have a replica of the partition.
    pub(crate) fn is_assigned(&self, topic: &TopicImage, index: i32) -> bool {
        topic.partition(index).is_some_and(|state| state.replicas.contains(&self.settings.node_id))
    }

    /// Gives an open partition the settings of its topic.
    pub(crate) fn apply_topic_config(&mut self, image: &MetadataImage, key: PartitionKey, topic: &TopicImage) {
        self.configure(&key, &log_config(image, topic), AppendRules::of(&topic.settings));
    }

    /// Removes a partition that was deleted or reassigned.
    pub(crate) fn apply_removal(&mut self, image: &MetadataImage, key: PartitionKey) {
        match image.partition(key) {
            Some(state) => self.remove_reassigned(key, state.leader_epoch),
            None => self.remove(&key),
        };
    }

    /// The broker configuration of `image` differs from that of `old`.
    pub(crate) fn apply_broker_configs(&mut self, old: &MetadataImage, image: &MetadataImage) {
        self.configure_log_dirs(image);
        self.take_region(image);
        let limit = MAX_DECOMPRESSED_MESSAGE_BYTES.name;
        if image.layers().dynamic(limit) != old.layers().dynamic(limit) {
            for key in Vec::from_iter(self.keys().copied()) {
                if let (Some(partition), Some(topic)) = (self.by_key.get_mut(&key), image.topic_by_id(key.topic)) {
                    partition.compressed = CompressedRules::of(image, topic);
                }
            }
        }
        self.store.set_cleaner_settings(&CleanerSettings::resolve(image.layers()));
    }

    /// Passes the dynamic settings and the health of log directories on to storage, which places and moves the logs.
    pub(crate) fn configure_log_dirs(&mut self, image: &MetadataImage) {
        let rate = image.layers().dynamic("replica.alter.log.dirs.io.max.bytes.per.second");
        self.store.set_move_rate(rate.and_then(|rate| rate.parse().ok()));

        let (dirs, health) = ((0..).map(DirId).take(self.settings.log_dirs.len()), image.health());
        let mut cordoned: Vec<DirId> =
            dirs.clone().filter(|dir| self.is_cordoned(image, *dir) || health.of(*dir) != DirHealth::Healthy).collect();
        let open = dirs.clone().filter(|dir| self.settings.is_for_partitions(dir.0.into()) && !cordoned.contains(dir));
        let open = Vec::from_iter(open);
        cordoned.extend(health.crowded(&open));
        for dir in dirs.filter(|dir| health.of(*dir) == DirHealth::Failed) {
            self.store.mark_dir_offline(dir);
        }
        self.store.set_cordoned_dirs(&cordoned);
    }

    /// Whether new partitions keep away from a directory (`cordoned.log.dirs`, a list of paths or `*`).
    pub(crate) fn is_cordoned(&self, image: &MetadataImage, dir: DirId) -> bool {
        self.settings.log_dirs.get(usize::from(dir.0)).is_some_and(|dir| cordon::is_cordoned(image.layers(), &dir.path))
    }
}

/// What restricts the retention of all topics on this node.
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

pub(crate) fn log_config(image: &MetadataImage, topic: &TopicImage) -> LogConfig {
    let (settings, retention) = (topic.settings.log_config(), Retention::of(image));
    let applies = topic.internal || !retention.is_read_only;
    LogConfig {
        retention_ms: if applies && retention.by_time { settings.retention_ms } else { -1 },
        retention_bytes: if applies && retention.by_size { settings.retention_bytes } else { -1 },
        ..settings
    }
}
