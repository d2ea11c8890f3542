//! The claim of a manifest, which keeps the old cluster from deleting extents that a restored one reads, and its release.
//!
//! Only an operator releases it. A broker cannot tell whether the restored cluster still runs, even if the claim in the
//! backup's head is gone: the old backup may have been deleted after the restore.

use super::calls::ATTEMPTS;
use super::load::Stored;
use super::{Inner, Service};
use crate::bucket::{BucketError, Condition};
use crate::keys;
use crate::manifest::{CLAIMED_EPOCH, Manifest};
use crate::request::{Failure, RemotePartition};

impl Service {
    /// Fences every leader of the partition's cluster, so that none trims or purges the extents that another cluster is about
    /// to inherit. That needs no controller. It can be repeated, and returns the sequence of the manifest that it has found.
    ///
    /// Claim the head first.
    pub async fn claim_manifest(&self, partition: &RemotePartition) -> Result<u64, Failure> {
        let mut failure = Failure::Conflict;
        for _ in 0..ATTEMPTS {
            let stored = self.0.fetch_manifest(partition).await?;
            let sequence = stored.live()?.sequence;
            match self.0.replace_epoch(partition, &stored, CLAIMED_EPOCH).await {
                Ok(()) => return Ok(sequence),
                Err(latest) => failure = latest,
            }
        }
        Err(failure)
    }

    /// Whether the partition has a manifest that is claimed.
    pub async fn is_manifest_claimed(&self, partition: &RemotePartition) -> Result<bool, Failure> {
        Ok(self.0.fetch_manifest(partition).await?.manifest.is_claimed())
    }

    /// Lets the partition's leaders write its manifest again. It can be repeated.
    pub async fn release_manifest(&self, partition: &RemotePartition) -> Result<(), Failure> {
        let mut failure = Failure::Conflict;
        for _ in 0..ATTEMPTS {
            let stored = self.0.fetch_manifest(partition).await?;
            match self.0.release(partition, &stored).await {
                Ok(()) => return Ok(()),
                Err(latest) => failure = latest,
            }
        }
        Err(failure)
    }
}

impl Inner {
    /// The failure for a leader that was just fenced. A later leader stops it for good, but a claim only until it is
    /// released, so those failures are ones that the leader retries.
    pub(super) async fn explain_fence(&self, partition: &RemotePartition) -> Failure {
        if !self.manifests.get(partition).is_some_and(|cached| cached.manifest.is_claimed()) {
            return Failure::Fenced;
        }
        match self.fetch_manifest(partition).await {
            Ok(stored) if stored.manifest.is_claimed() => Failure::Refused(format!(
                "a restore has claimed the history of {}-{} for another cluster. If that cluster is gone for good, run \
                 `ringlog restore server.properties --release-claim --from {}`",
                partition.topic.name, partition.index, partition.topic.cluster_id
            )),
            Ok(_) => Failure::Conflict,
            Err(failure) => failure,
        }
    }

    /// The claim has overwritten the last writer's epoch, so the latest one that the manifest still shows takes its place.
    async fn release(&self, partition: &RemotePartition, stored: &Stored) -> Result<(), Failure> {
        let manifest = &stored.manifest;
        if !manifest.is_claimed() {
            return Ok(());
        }
        let writers = manifest.entries.iter().filter_map(|entry| keys::writer_epoch(entry.key()));
        let leader_epoch = writers.chain(manifest.epochs.iter().map(|it| it.epoch)).fold(0, i32::max);
        self.replace_epoch(partition, stored, leader_epoch).await
    }

    /// One attempt to replace the manifest, if there is one.
    async fn replace_epoch(&self, partition: &RemotePartition, old: &Stored, leader_epoch: i32) -> Result<(), Failure> {
        let Some(version) = old.version.clone() else { return Ok(()) };
        let (sequence, write_id) = (old.manifest.sequence.saturating_add(1), self.calls.random());
        let bytes = Manifest { sequence, write_id, leader_epoch, ..old.manifest.clone() }.encode();
        match self.calls.put_once(&keys::manifest(partition), bytes.into(), Condition::Unchanged(version)).await {
            Err(BucketError::ConditionFailed) => Err(Failure::Conflict),
            result => result.map(drop).map_err(Failure::from),
        }
    }
}
