//! Gives a replica its remote tier when it opens or when tiering is enabled, and takes it away again.
//!
//! Without the private topic setting `ringlog.tiered`, `remote.storage.enable=true` has no effect, so a value that
//! Kafka stored holds no segment back. Setting it again enables tiering.

use super::Tiering;
use super::file::StateFile;
use super::restart::Restart;
use super::state::RemoteLog;
use crate::config::remote::{EVER_TIERED, RemoteTopicConfig, is_tiered};
use crate::io::Offset;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::store::Storage;
use std::collections::BTreeSet;
use std::sync::Arc;
use tiering::request::{RemotePartition, RemoteTopic};

impl<S: Storage> Tiering<'_, S> {
    /// Restores the log start offset of a replica that was just opened, if it has a remote tier.
    pub(super) fn open_remote_log(&mut self, image: &MetadataImage, key: PartitionKey, topic: &TopicImage) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let file = self.replicas.store.remote_state(partition.log).and_then(StateFile::decode);
        let is_needed = is_tiered(&topic.overrides)
            || image.running_backup().is_some()
            || (self.bucket.settings.has_bucket && may_have_leftovers(image, topic));
        if file.is_none() && !is_needed {
            return partition.snapshots.mark_complete();
        }

        // Without a file the log start offset is unknown. Its lower bound, 0, is safe: no follower deletes records and
        // no consumer skips any.
        let mut file = file.unwrap_or_default();
        file.resolve_restart(partition.offsets.local_start(), partition.offsets.log_end());
        file.verified_end = file.verified_end.min(partition.offsets.durable());
        let forgets = marks::injected_bug!("tiering: take the local start for the log start after a restart");
        let log_start = if forgets { partition.offsets.local_start() } else { file.log_start };

        let (id, is_metadata_stale) = (name_in_bucket(image, key, topic), image.end_offset() < file.enabled_at);
        let config = resolve_config(image, topic, file.enabled_at);
        self.bucket.register(key, &id, self.replicas.now_ms);
        partition.remote = Some(Box::new(RemoteLog::new(id, config, file)));
        if config.is_enabled {
            partition.offsets.set_tiered_start(log_start);
            partition.discount_uploaded_segments(self.replicas.store);
        }
        partition.save_remote_state(self.replicas.store);
        // This comes after the save, so that a restart need not rewrite every file.
        partition.record_tiered_at(image.end_offset());

        self.state.awaiting_metadata.extend(is_metadata_stale.then_some(key));
        self.check_manifest_if_needed(key);
        self.check_producers(key);
    }

    /// Applies a topic's settings to an open replica. Storage must get the log's configuration in the same turn.
    pub(super) fn apply_remote_config(&mut self, image: &MetadataImage, key: PartitionKey, topic: &TopicImage) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if partition.remote.is_none() && !is_tiered(&topic.overrides) && image.running_backup().is_none() {
            return;
        }
        let was_enabled = partition.tiered().is_some();
        let enabled_at = partition.tiered().map_or(0, |remote| remote.file.enabled_at);
        let (id, config) = (name_in_bucket(image, key, topic), resolve_config(image, topic, enabled_at));
        self.state.awaiting_metadata.extend((image.end_offset() < enabled_at).then_some(key));

        let remote = partition.remote.get_or_insert_with(|| {
            self.bucket.register(key, &id, self.replicas.now_ms);
            Box::new(RemoteLog::new(id.clone(), config, StateFile::default()))
        });
        // Stale metadata may have lacked the id, or a new history has begun. Requests under the old one still find their replica.
        let has_moved = remote.id != id;
        if has_moved {
            self.bucket.by_remote_id.remove(&remote.id);
            self.bucket.by_remote_id.insert(id.clone(), key);
            (remote.id, remote.confirmed_end) = (id, Offset(0));
            remote.check.upload_wait.forget_read();
            self.state.leaders.restart(key, self.replicas.now_ms);
        }
        let old = std::mem::replace(&mut remote.config, config);
        partition.record_tiered_at(image.end_offset());
        if has_moved && was_enabled && config.is_enabled {
            // That lowers the upload hold, until the new manifest has been read.
            partition.save_remote_state(self.replicas.store);
        }
        match (was_enabled, config.is_enabled) {
            (false, true) => partition.enable_tiering(self.replicas.store),
            (true, false) => partition.disable_tiering(self.replicas.store),
            // The end of a backup deletes nothing, unlike the end of tiering.
            (false, false) if old.is_backed_up && !config.is_backed_up => return self.close_remote_log(key),
            (false, false) | (true, true) if config.is_backed_up => return self.wake_leader(key),
            (false, false) | (true, true) => return,
        }

        if self.replicas.has_peers {
            partition.update_replication_hold(self.replicas.store);
        }
        partition.purgatory.expedite_follower_fetches();
        self.replicas.handle_log_start_checkpointed(key);
        self.replicas.wake_delayed_fetches(key);
    }

    /// Takes the broker's settings from a new image. Returns the replicas whose topic settings must be applied again.
    pub(in crate::partition) fn apply_settings(
        &mut self,
        old: Option<&MetadataImage>,
        image: &MetadataImage,
    ) -> BTreeSet<PartitionKey> {
        self.apply_point_request(image);
        let mut keys = std::mem::take(&mut self.state.awaiting_metadata);
        if old.is_none_or(|old| !image.has_same_broker_configs(old)) {
            let before = std::mem::replace(&mut self.bucket.settings, image.remote_settings());
            if old.is_some_and(|old| old.bucket_directory() != image.bucket_directory()) {
                self.backup.stop();
            }
            if self.bucket.settings.purging_since_ms > before.purging_since_ms {
                self.backup.require_object();
            }
            self.apply_copy_quota(image);
            keys.extend(self.bucket.replicas.keys());
            if self.bucket.settings.backup_id.is_some() {
                keys.extend(self.replicas.table.keys());
            } else {
                self.backup.stop();
            }
        }
        keys
    }

    /// Forgets the remote tier of a replica whose topic is no longer tiered, once the bucket has no more objects of it.
    pub(super) fn close_remote_log(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        if let Some(remote) = partition.remote.take_if(|remote| !remote.config.is_enabled) {
            // A write would create the directory of an empty log.
            if remote.is_saving() || self.replicas.store.remote_state(partition.log).is_some() {
                self.replicas.store.write_remote_state(partition.log, Vec::new());
            }
            self.forget(key, &remote.id);
        }
    }
}

impl<C> Partition<C> {
    fn record_tiered_at(&mut self, metadata_offset: i64) {
        if let Some(remote) = self.tiered_mut() {
            remote.file.enabled_at = remote.file.enabled_at.max(metadata_offset);
        }
    }

    /// Storage reports the oldest segments as missing if they were deleted after its last checkpoint. Those that the state file
    /// accounts for are no loss.
    fn discount_uploaded_segments(&self, store: &mut impl Storage) {
        let Some(missing_start) = store.missing_start(self.log) else { return };
        let start = self.remote_end().max(Offset(missing_start));
        store.set_missing_start(self.log, (start < self.offsets.local_start()).then_some(start.0));
    }

    /// So far the whole log is local, so its start is known.
    fn enable_tiering(&mut self, store: &mut impl Storage) {
        // Storage's event for its last deletion may still be queued.
        if !self.status.is_truncating() {
            self.offsets.advance_log_start(Offset(store.offsets(self.log).start));
        }
        self.offsets.set_tiered_start(self.offsets.log_start_before_loss());
        if let Some(remote) = self.tiered_mut() {
            remote.file.is_log_start_known = true;
        }
        self.save_remote_state(store);
    }

    /// Raises the log start offset to the local one, which drops the records that are only in the bucket.
    fn disable_tiering(&mut self, store: &mut impl Storage) {
        marks::reached!("tiering: a replica dropped its remote tier");
        self.offsets.drop_remote_tier();
        if !self.status.is_truncating() {
            store.advance_log_start(self.log, self.offsets.log_start().0);
        }
        if let Some(remote) = &mut self.remote {
            (remote.confirmed_end, remote.file.verified_end, remote.lost) = (Offset(0), Offset(0), None);
            (remote.restart, remote.file.restart, remote.file.enabled_at) = (Restart::Idle, None, 0);
            remote.check.upload_wait.forget_read();
        }
        self.save_remote_state(store);
    }
}

/// Whether the bucket may have extents that disabling has yet to delete. The replicas that knew of them may all have been replaced.
/// Once a backup has run, the extents may be the backup's, which stay when it ends.
fn may_have_leftovers(image: &MetadataImage, topic: &TopicImage) -> bool {
    topic.overrides.contains_key(EVER_TIERED) && !image.has_backup_objects()
}

/// The settings to apply to a replica. `enabled_at` is a metadata offset at which it was tiered, or 0 if it was not.
fn resolve_config(image: &MetadataImage, topic: &TopicImage, enabled_at: i64) -> RemoteTopicConfig {
    let config = image.remote_config(topic);
    if config.is_enabled
        || is_really_disabled(enabled_at, image.end_offset(), topic.overrides.contains_key(EVER_TIERED))
    {
        return config;
    }
    // The remote tier stays as it is: readable, but neither extended nor trimmed.
    RemoteTopicConfig { is_enabled: true, is_copy_disabled: true, retention_ms: -1, retention_bytes: -1, ..config }
}

/// Disabling deletes the remote tier, so the mere absence of the setting is not enough. After a restart a broker may replay
/// metadata from before the topic was tiered, and rebuilt metadata has no topic settings at all.
fn is_really_disabled(enabled_at: i64, metadata_offset: i64, was_ever_tiered: bool) -> bool {
    enabled_at == 0 || (was_ever_tiered && metadata_offset >= enabled_at)
}

fn name_in_bucket(image: &MetadataImage, key: PartitionKey, topic: &TopicImage) -> RemotePartition {
    let cluster_id = image.bucket_directory().unwrap_or_default().into();
    RemotePartition {
        topic: RemoteTopic { cluster_id, name: Arc::clone(&topic.name), id: topic.remote_id().0 },
        index: key.index,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_or_rebuilt_metadata_does_not_disable_tiering() {
        for (enabled_at, metadata_offset, was_ever_tiered, expected) in [
            (50, 60, true, true),
            (50, 40, true, false),
            (50, 40, false, false),
            (50, 60, false, false),
            (0, 40, false, true),
        ] {
            assert_eq!(is_really_disabled(enabled_at, metadata_offset, was_ever_tiered), expected, "{metadata_offset}");
        }
    }
}
