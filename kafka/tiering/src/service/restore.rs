//! How a restore takes over the records of a backup: it reads its logs, and inherits their extents.

use super::journal::batches_of;
use super::load::{ReadError, corrupt};
use super::{Inner, Service};
use crate::journal::{Downloaded, Index, Piece};
use crate::keys;
use crate::manifest::{Kept, Manifest};
use crate::request::{Failure, RemotePartition};
use crate::restore::{BackupLog, BackupRead};
use futures_util::future::join_all;
use records::batch::iter_batches;
use std::collections::BTreeSet;
use std::ops::Range;

/// Stored batches that may begin below the requested offset, or why they cannot be read. Either has the offset after it.
type Download = (Result<Vec<u8>, String>, i64);

impl Service {
    /// Reads a partition's manifest, and combines it with an earlier `index`. A purged topic is [`Failure::Fenced`].
    pub async fn find_backup_log(&self, index: &Index, partition: RemotePartition) -> Result<BackupLog, Failure> {
        let manifest = self.0.fetch_manifest(&partition).await?.live()?.summary();
        Ok(BackupLog { plan: index.plan(&partition, &manifest), partition, manifest })
    }

    /// The keys of the manifests below `directory`. A partition that has none is a [`BackupLog::without_manifest`].
    pub async fn list_manifests(&self, directory: &str) -> Result<BTreeSet<String>, Failure> {
        let mut manifests = BTreeSet::new();
        manifests.extend(
            self.0.calls.list(directory).await?.into_iter().map(|it| it.key).filter(|it| keys::is_manifest(it)),
        );
        Ok(manifests)
    }

    /// The next batches that end above `offset`. Each piece of the journal takes a request.
    pub async fn read_backup_log(&self, log: &BackupLog, offset: i64) -> Result<BackupRead, Failure> {
        self.read_backup_range(log, offset..log.plan.offsets.end, &Downloaded::default()).await
    }

    /// As [`Service::read_backup_log`], without a request for what `journal` has. It begins no piece or block beyond
    /// `offsets`, and returns [`BackupRead::End`] instead.
    pub async fn read_backup_range(
        &self,
        log: &BackupLog,
        offsets: Range<i64>,
        journal: &Downloaded,
    ) -> Result<BackupRead, Failure> {
        self.read_range(log, None, offsets, journal).await
    }

    /// Extents are taken from `past`, or else from the partition's current manifest.
    pub(super) async fn read_range(
        &self,
        log: &BackupLog,
        past: Option<&Manifest>,
        offsets: Range<i64>,
        journal: &Downloaded,
    ) -> Result<BackupRead, Failure> {
        let (mut from, log_end) = (offsets.start.max(log.plan.offsets.start), log.plan.offsets.end);
        while from < log_end.min(offsets.end) {
            let (stored, next) = self.download(log, past, from..offsets.end, journal).await?;
            let next = next.clamp(from + 1, log_end);
            match stored.and_then(|stored| verified_batches(&stored, from, log_end)) {
                Ok(batches) if batches.is_empty() => from = next,
                Ok(batches) => return Ok(BackupRead::Batches(batches)),
                Err(problem) => return Ok(BackupRead::Lost { offsets: from..next, problem }),
            }
        }
        Ok(BackupRead::End)
    }

    /// Copies a partition's manifest into the directory of the cluster `heir_id`, where no leader may have written one yet.
    /// The copy has only the extents that end at or below `end_max`, and is not written if there are none.
    ///
    /// The entries keep their keys. The heir reads those objects but never deletes them, because they are outside its
    /// directory. So the old backup stays whole, and can be restored again.
    pub async fn inherit_manifest(
        &self,
        partition: &RemotePartition,
        heir_id: &str,
        end_max: i64,
    ) -> Result<(), Failure> {
        let mut manifest = self.0.fetch_manifest(partition).await?.live()?.clone();
        if manifest.entries.is_empty() {
            return Ok(());
        }

        // Only the end of an extent has the producer state with which the heir continues.
        if end_max < manifest.offsets.end {
            let end = self.0.extent_from(&manifest, end_max).await?.offsets.start;
            if end <= manifest.offsets.start {
                return Ok(());
            }
            let extents = self.0.extents_around(&manifest, end).await?;
            manifest.set_aside_from(end, &extents, Kept::default());
        }

        self.0.put_inherited(partition, heir_id, manifest).await
    }

    /// The topic directories that have a partition's extents and pages. After restores they belong to several clusters.
    pub async fn extent_directories(&self, partition: &RemotePartition) -> Result<BTreeSet<String>, Failure> {
        self.extent_directories_of(self.0.fetch_manifest(partition).await?.live()?).await
    }

    /// As [`Service::extent_directories`], for any manifest.
    pub async fn extent_directories_of(&self, manifest: &Manifest) -> Result<BTreeSet<String>, Failure> {
        let mut directories = BTreeSet::new();
        for entry in &manifest.entries {
            let extents = unless_lost(self.0.extents(entry).await)?.unwrap_or_default();
            let objects = extents.iter().map(|extent| extent.key.as_str()).chain([entry.key()]);
            directories.extend(objects.filter_map(keys::topic_directory_of).map(str::to_owned));
        }
        Ok(directories)
    }

    /// The base offsets of the extents that a listing lacks, and of the pages that cannot be read. A running cluster may have
    /// trimmed them meanwhile, so only [`Service::read_backup_log`] proves a loss.
    pub async fn unlisted_extents(&self, partition: &RemotePartition) -> Result<Vec<i64>, Failure> {
        self.unlisted_extents_of(self.0.fetch_manifest(partition).await?.live()?).await
    }

    /// As [`Service::unlisted_extents`], for any manifest.
    pub async fn unlisted_extents_of(&self, manifest: &Manifest) -> Result<Vec<i64>, Failure> {
        let (mut directories, mut listed, mut offsets) = (BTreeSet::new(), BTreeSet::<String>::new(), Vec::new());
        for entry in &manifest.entries {
            let Some(extents) = unless_lost(self.0.extents(entry).await)? else {
                offsets.push(entry.offsets().start);
                continue;
            };
            for extent in &extents {
                let directory = extent.key.trim_end_matches(|it: char| it != '/');
                if directories.insert(directory.to_owned()) {
                    listed.extend(self.0.calls.list(directory).await?.into_iter().map(|object| object.key));
                }
                if !listed.contains(&extent.key) {
                    offsets.push(extent.offsets.start);
                }
            }
        }
        Ok(offsets)
    }

    /// A block of an extent, or some pieces of the journal.
    async fn download(
        &self,
        log: &BackupLog,
        past: Option<&Manifest>,
        offsets: Range<i64>,
        journal: &Downloaded,
    ) -> Result<Download, Failure> {
        let offset = offsets.start;
        if offset >= log.plan.extents.end {
            let pieces = log.next_pieces(offsets);
            if pieces.is_empty() {
                return Ok((Ok(Vec::new()), log.plan.offsets.end));
            }
            // A running cluster deletes a journal object once its records are in extents.
            if let Some(download) = self.download_pieces(pieces, journal).await? {
                return Ok(download);
            }
        }

        let block = match past {
            None => self.0.read(&log.partition, offset, log.manifest.sequence).await,
            Some(manifest) => {
                // The plan lists a gap as missing.
                let next = manifest.entries_from(offset).first().map_or(manifest.offsets.end, |it| it.offsets().start);
                if offset < next {
                    return Ok((Ok(Vec::new()), next));
                }
                self.0.read_from(&log.partition, manifest, offset, None).await.map_err(Failure::from)
            }
        };
        match block {
            Ok(block) => Ok((Ok(block.batches), block.offsets.end)),
            Err(Failure::NotCovered(offsets)) if offset < offsets.start => Ok((Ok(Vec::new()), offsets.start)),
            Err(Failure::NotCovered(_)) => {
                let directory = keys::partition_directory(&log.partition);
                Err(Failure::Corrupt(format!("the object with offset {offset} of {directory} is gone")))
            }
            Err(Failure::Corrupt(problem)) => Ok((Err(problem), self.lost_end(&log.partition, past, offset).await?)),
            Err(failure) => Err(failure),
        }
    }

    /// The pieces up to the first that cannot be read. `None` if the object of the very first is gone.
    async fn download_pieces(&self, pieces: &[Piece], journal: &Downloaded) -> Result<Option<Download>, Failure> {
        let reads = pieces.iter().map(|piece| async move {
            match journal.section(piece) {
                Some(section) => batches_of(piece, section).map(Some),
                None => self.read_journal_piece(piece).await,
            }
        });
        let results = join_all(reads).await;
        let (mut batches, mut end) = (Vec::new(), None);
        for (piece, result) in pieces.iter().zip(results) {
            match result {
                Ok(Some(read)) => batches.extend(read),
                Err(Failure::Corrupt(problem)) if end.is_none() => return Ok(Some((Err(problem), piece.offsets.end))),
                Ok(None) | Err(Failure::Corrupt(_)) => break,
                Err(failure) => return Err(failure),
            }
            end = Some(piece.offsets.end);
        }
        Ok(end.map(|end| (Ok(batches), end)))
    }

    /// Where the page, extent or block ends that makes `offset` unreadable.
    async fn lost_end(
        &self,
        partition: &RemotePartition,
        past: Option<&Manifest>,
        offset: i64,
    ) -> Result<i64, Failure> {
        let stored = self.0.fetch_manifest(partition).await?;
        let manifest = past.map_or_else(|| stored.live(), Ok)?;
        let Some(entry) = manifest.entries_from(offset).first() else {
            return Err(Failure::NotCovered(manifest.offsets.clone()));
        };
        let Some(extent) = unless_lost(self.0.extent_from(manifest, offset).await)? else {
            return Ok(entry.offsets().end);
        };

        let (section, end) = (unless_lost(self.0.section(partition, &extent).await)?, extent.offsets.end);
        let block_end = section.and_then(|it| it.blocks_in(offset..end).first().map(|block| block.offsets.end));
        Ok(block_end.map_or(end, |block_end| block_end.min(end)))
    }
}

impl Inner {
    /// Writes the first manifest of `partition` in another directory, where no leader has written yet.
    pub(super) async fn put_inherited(
        &self,
        partition: &RemotePartition,
        directory: &str,
        manifest: Manifest,
    ) -> Result<(), Failure> {
        let mut heir = partition.clone();
        heir.topic.cluster_id = directory.into();
        let leader_epoch = manifest.epochs.last().map_or(0, |last| last.epoch.max(0));
        let mut manifest = Manifest { leader_epoch, garbage: Vec::new(), set_aside: Vec::new(), ..manifest };
        self.spill(&heir, &mut manifest, &mut Vec::new()).await?;

        let key = keys::manifest(&heir);
        manifest.check().map_err(|error| corrupt(&key, error))?;
        Ok(self.calls.put(&key, manifest.encode().into()).await?)
    }
}

/// The batches that end above `from` and begin below `log_end`, each once.
fn verified_batches(stored: &[u8], from: i64, log_end: i64) -> Result<Vec<u8>, String> {
    let (mut batches, mut end) = (Vec::with_capacity(stored.len()), from);
    for batch in iter_batches(stored) {
        let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch));
        let batch = batch.map_err(|error| format!("the batch at offset {end} is damaged: {error}"))?;
        if batch.next_offset() > end && batch.base_offset() < log_end {
            batches.extend_from_slice(batch.bytes());
            end = batch.next_offset();
        }
    }
    Ok(batches)
}

/// `None` if the object is missing or damaged.
pub(super) fn unless_lost<T>(result: Result<T, ReadError>) -> Result<Option<T>, Failure> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(ReadError::Missing(_) | ReadError::Failed(Failure::Corrupt(_))) => Ok(None),
        Err(ReadError::Failed(failure)) => Err(failure),
    }
}
