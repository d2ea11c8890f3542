//! Every deletion of a partition's objects: garbage, orphans, and deleted topics.
//!
//! The *sweep* deletes only what no write can still commit: unlisted objects of earlier epochs, and uploads that this
//! service gave up. It runs after a successful write, which makes the condition of every earlier write fail.
//!
//! A deleted topic leaves one manifest of 83 bytes per partition for good. An upload that lands after the deletion may
//! stay too, and can be deleted by hand.

use super::Inner;
use super::load::{ReadError, Stored};
use super::queue::QueueTicket;
use crate::keys;
use crate::manifest::{Entry, Garbage, Manifest};
use crate::request::{Failure, RemotePartition, RemoteTopic};
use futures_util::future::try_join_all;
use std::collections::BTreeSet;
use std::rc::Rc;

/// How many partitions of a topic are deleted at once.
const CONCURRENT_PARTITIONS: usize = 16;

impl Inner {
    pub(super) async fn delete_topic(&self, topic: &RemoteTopic, partition_count: i32) -> Result<(), Failure> {
        for first in (0..partition_count).step_by(CONCURRENT_PARTITIONS) {
            let indexes = (first..partition_count).take(CONCURRENT_PARTITIONS);
            try_join_all(indexes.map(|index| self.delete_partition(RemotePartition { topic: topic.clone(), index })))
                .await?;
        }
        Ok(())
    }

    /// Deletes extents whose grace period has ended, and then their pages.
    pub(super) async fn delete_garbage(
        self: &Rc<Self>,
        partition: &RemotePartition,
        garbage: &[Garbage],
    ) -> Result<(), Failure> {
        let (mut extent_keys, mut page_keys) = (Vec::new(), Vec::new());
        for Garbage { entry, .. } in garbage {
            match self.extents(entry).await {
                Ok(extents) => {
                    let owned = extents.into_iter().filter(|extent| !extent.is_cut && extent.store.is_empty());
                    extent_keys.extend(owned.map(|extent| extent.key));
                }
                // An interrupted trim has deleted the page, and so its extents. Those of a damaged page become orphans.
                Err(ReadError::Missing(_) | ReadError::Failed(Failure::Corrupt(_))) => {}
                Err(ReadError::Failed(failure)) => return Err(failure),
            }
            if let Entry::Page(page) = entry {
                page_keys.push(page.key.clone());
            }
        }

        self.delete(partition, extent_keys).await?;
        self.delete(partition, page_keys).await
    }

    /// Requests a sweep after the partition's next write. `abandoned` are uploads that this service will not commit,
    /// although a write with an unknown outcome may have done so.
    pub(super) fn schedule_sweep(&self, partition: &RemotePartition, abandoned: impl IntoIterator<Item = String>) {
        let mut keys = self.sweeps_due.remove(partition).unwrap_or_default();
        keys.extend(abandoned);
        let size_bytes = keys.iter().map(|key| size_of::<String>() + key.len()).sum();
        if size_bytes <= super::ORPHAN_KEYS_BYTES {
            self.sweeps_due.insert(partition.clone(), keys, size_bytes);
        }
    }

    /// Deletes orphans, if there may be any. This service has just written `manifest`, so no earlier write can still
    /// take effect. A failure does not fail that write.
    pub(super) async fn sweep_if_due(self: &Rc<Self>, partition: &RemotePartition, manifest: &Manifest) {
        let Some(abandoned) = self.sweeps_due.remove(partition) else { return };
        match self.sweep(partition, manifest, &abandoned).await {
            Ok(()) => {}
            Err(Failure::Unavailable(_)) => self.schedule_sweep(partition, abandoned),
            Err(failure) => {
                let directory = keys::partition_directory(partition);
                tracing::warn!("Unused objects below {directory} in the bucket were not deleted: {failure}");
            }
        }
    }

    /// Deletes the upload of a fenced leader, which may have arrived after the sweep or the topic's deletion.
    pub(super) async fn delete_fenced_upload(self: &Rc<Self>, ticket: &QueueTicket, key: String) {
        let cached = self.manifests.get(ticket.partition());
        let Some(stored) = cached.filter(|stored| stored.manifest.fences(ticket.leader_epoch())) else { return };

        // The later leader may have built on a write whose outcome this one never learned.
        if self.listed_keys(&stored.manifest).await.is_ok_and(|listed| !listed.contains(&key))
            && let Err(failure) = self.delete(ticket.partition(), vec![key]).await
        {
            tracing::debug!("The upload of a fenced leader was not deleted: {failure}");
        }
    }

    async fn delete_partition(&self, partition: RemotePartition) -> Result<(), Failure> {
        // A restored cluster reads the extents of a claimed manifest. A damaged manifest must not stop the purge.
        match self.fetch_manifest(&partition).await {
            Ok(stored) if stored.manifest.is_claimed() => return Ok(()),
            Ok(_) | Err(Failure::Corrupt(_)) => {}
            Err(failure) => return Err(failure),
        }

        // The marker stays for good. Without it a stale leader could create a manifest, or on some stores replace the
        // missing one. It needs no condition, because it supersedes whatever is there.
        let (key, marker) = (keys::manifest(&partition), Manifest::deleted(&partition));
        self.calls.put(&key, marker.encode().into()).await?;
        self.cache_manifest(&partition, &Rc::new(Stored { manifest: marker, version: None }));
        self.sweeps_due.remove(&partition);

        let listed = self.calls.list(&keys::partition_directory(&partition)).await?;
        self.delete(&partition, listed.into_iter().map(|object| object.key).collect()).await
    }

    async fn sweep(
        self: &Rc<Self>,
        partition: &RemotePartition,
        manifest: &Manifest,
        abandoned: &[String],
    ) -> Result<(), Failure> {
        let stored = self.calls.list(&keys::partition_directory(partition)).await?;
        let mut listed = self.listed_keys(manifest).await?;
        if marks::injected_bug!("tiering: sweep listed objects") {
            listed.clear();
        }

        // Other objects of this or a later epoch may be on their way into the manifest.
        let abandoned: BTreeSet<&String> = abandoned.iter().collect();
        let can_never_commit = |key: &String| {
            let is_over =
                |epoch| epoch < manifest.leader_epoch || marks::injected_bug!("tiering: sweep uploads in flight");
            keys::writer_epoch(key).is_some_and(is_over) || abandoned.contains(key)
        };
        let unlisted = stored.into_iter().map(|object| object.key).filter(|key| !listed.contains(key));
        let orphans: Vec<String> = unlisted.filter(can_never_commit).collect();

        if !orphans.is_empty() {
            marks::reached!("tiering: orphans were swept");
        }
        self.delete(partition, orphans).await
    }

    /// The keys of all extents and pages that the manifest refers to, including garbage and what is set aside.
    async fn listed_keys(self: &Rc<Self>, manifest: &Manifest) -> Result<BTreeSet<String>, ReadError> {
        let mut listed = BTreeSet::new();
        for entry in manifest.entries.iter().chain(&manifest.set_aside) {
            listed.insert(entry.key().to_owned());
            listed.extend(self.extents(entry).await?.into_iter().map(|extent| extent.key));
        }
        for Garbage { entry, .. } in &manifest.garbage {
            listed.insert(entry.key().to_owned());
            match self.extents(entry).await {
                Ok(extents) => listed.extend(extents.into_iter().map(|extent| extent.key)),
                Err(ReadError::Missing(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(listed)
    }

    /// Deletes those of `keys` that belong to the partition alone, whatever a manifest claims. The manifest is never
    /// deleted.
    async fn delete(&self, partition: &RemotePartition, mut keys: Vec<String>) -> Result<(), Failure> {
        let (directory, manifest) = (keys::partition_directory(partition), keys::manifest(partition));
        keys.retain(|key| key.strip_prefix(&directory).is_some_and(|name| !name.contains('/')) && *key != manifest);

        // Listings come in any order.
        keys.sort_unstable();
        Ok(self.calls.delete(&keys).await?)
    }
}
