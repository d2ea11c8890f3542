//! Finds and reads the [`BucketReplica`] of a partition, for a broker.

use super::Service;
use super::journal::Loaded;
use crate::journal::{Downloaded, Index};
use crate::replica::{BucketReplica, ReplicaRead};
use crate::request::{Failure, RemotePartition};
use crate::restore::BackupRead;
use crate::summary::EpochStart;
use futures_util::future::{join_all, try_join_all};
use records::batch::iter_batches;
use std::collections::BTreeSet;
use std::sync::Arc;

const CONCURRENT_GETS: usize = 32;

impl Service {
    /// Returns a result for each of `partitions`, which belong to one cluster. It reads every footer of the journal, so
    /// partitions should share a call.
    pub(crate) async fn find_replicas(
        &self,
        partitions: &[RemotePartition],
    ) -> Result<Vec<Result<Arc<BucketReplica>, Failure>>, Failure> {
        let Some(first) = partitions.first() else { return Ok(Vec::new()) };
        let index = self.index_of(&first.topic.cluster_id, &BTreeSet::from_iter(partitions)).await?;

        let mut replicas = Vec::new();
        for partitions in partitions.chunks(CONCURRENT_GETS) {
            replicas.extend(join_all(partitions.iter().map(|partition| self.find_replica(&index, partition))).await);
        }
        Ok(replicas)
    }

    /// The next batches that end above `offset`. `next` is a batch of the reader's log, for [`ReplicaRead::has_epoch`].
    pub(crate) async fn read_replica(
        &self,
        replica: &BucketReplica,
        offset: i64,
        next: Option<EpochStart>,
    ) -> Result<ReplicaRead, Failure> {
        let read = self.read_until_gap(replica, offset).await?;
        let has_epoch = match next {
            None => false,
            Some(next) if replica.lists_epoch(next.epoch) || has_batch_of(&read, next.epoch) => true,
            // Footers do not list the epochs of their batches.
            Some(next) => has_batch_of(&self.read_until_gap(replica, next.start).await?, next.epoch),
        };
        Ok(ReplicaRead { read, has_epoch })
    }

    /// The index of a large cluster would not fit a broker's memory, so it keeps only the `wanted` partitions.
    async fn index_of(&self, cluster_id: &str, wanted: &BTreeSet<&RemotePartition>) -> Result<Index, Failure> {
        let objects = Vec::from_iter(self.0.list_journal(cluster_id).await?.into_values().flatten());
        let mut index = Index::default();
        for objects in objects.chunks(CONCURRENT_GETS) {
            let footers = try_join_all(objects.iter().map(|object| self.0.load_footer(object))).await?;
            for (object, loaded) in objects.iter().zip(footers) {
                if let Loaded::Footer(mut footer) = loaded {
                    footer.sections.retain(|section| wanted.contains(&section.partition));
                    footer.progress.retain(|progress| wanted.contains(&progress.partition));
                    index.add(&object.key, footer);
                }
            }
        }
        Ok(index)
    }

    async fn find_replica(&self, index: &Index, partition: &RemotePartition) -> Result<Arc<BucketReplica>, Failure> {
        let log = self.find_backup_log(index, partition.clone()).await?;
        // A wrong bucket must not look like one that lacks the records.
        if log.plan.offsets.end == 0 {
            self.0.require_probe(&partition.topic.cluster_id).await?;
        }

        let journaled = index.progress(partition).filter(|_| log.plan.offsets.end > log.plan.extents.end);
        let last_epoch = journaled.map(|it| it.last_epoch).max(log.manifest.epochs.last().map(|it| it.epoch));
        Ok(Arc::new(BucketReplica { log, last_epoch: last_epoch.unwrap_or(-1) }))
    }

    /// Skipped offsets would look like a gap of compaction, although they may have a transaction's marker.
    async fn read_until_gap(&self, replica: &BucketReplica, offset: i64) -> Result<BackupRead, Failure> {
        let gap = replica.log.plan.missing.iter().find(|gap| gap.end > offset);
        let end = gap.map_or(replica.offsets().end, |gap| gap.start);
        Ok(match (self.read_backup_range(&replica.log, offset..end, &Downloaded::default()).await?, gap) {
            (BackupRead::End, Some(gap)) => {
                let problem = format!("the journal lacks the offsets {} to {}", gap.start, gap.end - 1);
                BackupRead::Lost { offsets: gap.clone(), problem }
            }
            (read, _) => read,
        })
    }
}

fn has_batch_of(read: &BackupRead, epoch: i32) -> bool {
    matches!(read, BackupRead::Batches(batches) if iter_batches(batches).flatten().any(|it| it.leader_epoch() == epoch))
}
