//! One partition's log in a backup, as it is or as it was.

use super::contents::{damaged, explain_manifest, lacks};
use super::passes::Pass;
use super::source::Source;
use super::target::gap_marker;
use broker::PartitionKey;
use broker::internal::BackupCut;
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use client::TopicPartition;
use protocol::batch::iter_batches;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use tiering::journal::Piece;
use tiering::past::PastLog;
use tiering::request::{Failure as BucketFailure, Operation, RemotePartition, Request, Response};
use tiering::restore::{BackupLog, BackupRead};
use tiering::service::Service;
use tiering::summary::Summary;

/// Where one partition's records are.
pub(super) struct StoredLog {
    pub(super) key: PartitionKey,
    pub(super) partition: TopicPartition,
    /// From the log start offset to the end of the backup.
    pub(super) offsets: Range<i64>,
    pub(super) origin: Origin,
    pub(super) is_tiered: bool,
    /// The losses that reads have skipped. `None` unless losses are accepted.
    pub(super) skipped: Option<Mutex<BTreeSet<String>>>,
}

/// Which state of the log is meant.
pub(super) enum Origin {
    Latest(BackupLog),
    Past(PastLog),
}

impl Origin {
    pub(super) fn log(&self) -> &BackupLog {
        match self {
            Origin::Latest(log) => log,
            Origin::Past(past) => &past.log,
        }
    }

    /// See [`Service::inherit_manifest`].
    pub(super) async fn inherit(&self, service: &Service, heir_id: &str, end_max: i64) -> Result<(), BucketFailure> {
        match self {
            Origin::Latest(log) => service.inherit_manifest(&log.partition, heir_id, end_max).await,
            Origin::Past(past) => service.inherit_past_manifest(past, heir_id, end_max).await,
        }
    }

    /// See [`Service::extent_directories`].
    pub(super) async fn extent_directories(&self, service: &Service) -> Result<BTreeSet<String>, BucketFailure> {
        match self {
            Origin::Latest(log) => service.extent_directories(&log.partition).await,
            Origin::Past(past) => service.extent_directories_of(&past.manifest).await,
        }
    }

    /// See [`Service::unlisted_extents`].
    pub(super) async fn unlisted_extents(&self, service: &Service) -> Result<Vec<i64>, BucketFailure> {
        match self {
            Origin::Latest(log) => service.unlisted_extents(&log.partition).await,
            Origin::Past(past) => service.unlisted_extents_of(&past.manifest).await,
        }
    }
}

impl StoredLog {
    pub(super) fn remote(&self) -> &RemotePartition {
        &self.origin.log().partition
    }

    /// Whether its topic has `remote.storage.enable`.
    pub(super) fn is_tiered(&self) -> bool {
        self.is_tiered
    }

    /// Whether the restored cluster reads this log's extents in place, instead of getting a copy of their records.
    pub(super) fn is_inherited(&self) -> bool {
        self.is_tiered && !self.origin.log().plan.extents.is_empty()
    }

    /// No extent is inherited beyond this offset. An extent has its own list of aborted transactions, which no later
    /// marker changes, so the records that `cut` revokes are copied.
    pub(super) fn inherited_end_max(&self, cut: &BackupCut) -> i64 {
        let extents_end = if self.is_inherited() { self.origin.log().plan.extents.end } else { self.offsets.start };
        cut.first_revoked.get(&self.key).map_or(extents_end, |first| extents_end.min(*first))
    }

    /// The offset at which the journal takes over.
    pub(super) fn extents_end(&self) -> i64 {
        self.origin.log().plan.extents.end
    }

    /// Its pieces of the journal that end above `offset`.
    pub(super) fn pieces_from(&self, offset: i64) -> &[Piece] {
        self.origin.log().pieces_from(offset)
    }

    /// The sequence number that its manifest had when the backup was read.
    pub(super) fn manifest_sequence(&self) -> u64 {
        self.origin.log().manifest.sequence
    }

    /// The current manifest of this partition in the cluster `id`.
    pub(super) fn manifest_in(&self, source: &Source, bucket: &BlockingService, id: &str) -> Result<Summary, Failure> {
        let mut remote = self.remote().clone();
        remote.topic.cluster_id = id.into();
        match bucket.run(async |it| it.handle(Request::Partition(remote, Operation::Describe)).await) {
            Ok(Response::Summary(summary)) => Ok(summary),
            Ok(_) => unreachable!("Describe returns a summary"),
            Err(error) => Err(explain_manifest(source, &self.partition.topic, &error)),
        }
    }
}

impl Pass<'_> {
    /// The next verified batches that end above `offset`. They are empty only at the end of the pass.
    pub(super) fn read(&self, source: &Source, bucket: &BlockingService, mut offset: i64) -> Result<Vec<u8>, Failure> {
        let (log, end) = (self.log, self.offsets.end);
        loop {
            let read = bucket.run(async |it| match &log.origin {
                Origin::Latest(latest) => it.read_backup_range(latest, offset..end, self.journal).await,
                Origin::Past(past) => it.read_past_range(past, offset..end, self.journal).await,
            });
            let (offsets, problem) = match read.map_err(|error| source.explain(&error))? {
                BackupRead::Batches(batches) => return Ok(batches),
                BackupRead::End => return Ok(Vec::new()),
                BackupRead::Lost { offsets, problem } => (offsets, problem),
            };
            let loss = lacks(&log.partition, &offsets);
            let Some(skipped) = &log.skipped else { return Err(damaged(&format!("{loss}: {problem}"))) };
            skipped.lock().unwrap_or_else(PoisonError::into_inner).insert(loss);

            // The cut does not look below its baseline, so this marker aborts the transactions whose own markers are
            // lost.
            if let Some(leader_epoch) = log.origin.log().epoch_at(offsets.start) {
                return Ok(gap_marker(offsets.end, leader_epoch));
            }
            offset = offsets.end;
        }
    }

    /// Gives all its batches to `take`, and returns the offset after them.
    pub(super) fn scan(
        &self,
        source: &Source,
        bucket: &BlockingService,
        take: &mut dyn FnMut(&[u8]) -> Outcome,
    ) -> Result<i64, Failure> {
        let mut offset = self.offsets.start;
        loop {
            let batches = self.read(source, bucket, offset)?;
            let Some(last) = iter_batches(&batches).flatten().last() else { return Ok(offset) };
            offset = last.next_offset();
            take(&batches)?;
        }
    }
}
