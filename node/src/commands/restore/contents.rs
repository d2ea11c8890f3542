//! Finds the logs of a backup in its manifests and its journal, and reads them.

use super::source::Source;
use super::{RestoreArgs, workers};
use broker::PartitionKey;
use broker::internal::{BackupCut, CutFinder, EVER_TIERED};
use broker::metadata::INTERNAL_TOPICS;
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use cli::progress::{Progress, Signs};
use client::TopicPartition;
use protocol::Uuid;
use protocol::batch::iter_batches;
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use tiering::backup::{Backup, Topic};
use tiering::journal::{Piece, Plan};
use tiering::request::{Failure as BucketFailure, Operation, RemotePartition, RemoteTopic, Request, Response};
use tiering::summary::Summary;

/// One read takes so many pieces of the journal at once, and stops adding them at this size.
const READ_PIECES_MAX: usize = 32;
const READ_BYTES: u64 = 2 << 20;

/// The logs of one backup.
pub(super) struct Contents {
    cluster_id: String,
    logs: BTreeMap<PartitionKey, StoredLog>,
    /// What the backup should have, but lacks.
    pub(super) losses: Vec<String>,
}

/// Where one partition's records are.
pub(super) struct StoredLog {
    pub(super) key: PartitionKey,
    pub(super) partition: TopicPartition,
    /// From the log start offset to the end of the backup.
    pub(super) offsets: Range<i64>,
    remote: RemotePartition,
    is_tiered: bool,
    manifest_sequence: u64,
    extents: Range<i64>,
    pieces: Vec<Piece>,
}

impl Contents {
    /// The latest restore point, and the logs of all its topics but the excluded ones.
    pub(super) fn of_cluster(
        source: &Source,
        bucket: &BlockingService,
        cluster_id: &str,
        args: &RestoreArgs,
        signs: Signs,
    ) -> Result<(Backup, Contents), Failure> {
        let mut backup = source.read(bucket, cluster_id)?;
        for name in &args.exclude {
            find_topic(&backup, name)?;
        }
        backup.snapshot.topics.retain(|topic| !args.exclude.contains(&topic.name));
        let mut contents = Contents::load(source, bucket, cluster_id, &backup.snapshot.topics, signs)?;
        contents.check_complete(&backup, args)?;
        Ok((backup, contents))
    }

    /// The same for one topic, which may have been deleted.
    pub(super) fn of_topic(
        source: &Source,
        bucket: &BlockingService,
        (cluster_id, name): (&str, &str),
        args: &RestoreArgs,
        signs: Signs,
    ) -> Result<(Backup, Topic, Contents), Failure> {
        if INTERNAL_TOPICS.contains(&name) {
            return Err(Failure::usage(format!("{name} is an internal topic, which only a whole restore uses")));
        }
        let backup = source.read(bucket, cluster_id)?;
        let deleted = backup.snapshot.deleted_topics.iter().filter(|it| it.topic.name == name);
        let topic = match (deleted.max_by_key(|it| it.deleted_at_ms), find_topic(&backup, name)) {
            (Some(deleted), existing) if args.deleted || existing.is_err() => deleted.topic.clone(),
            (None, Ok(_)) if args.deleted => {
                return Err(Failure::not_found(format!("the backup has no deleted topic {name}"))
                    .hint("a deletion reaches the backup within a minute or two"));
            }
            (_, existing) => existing?.clone(),
        };
        let mut contents = Contents::load(source, bucket, cluster_id, std::slice::from_ref(&topic), signs)?;
        contents.check_complete(&backup, args)?;
        Ok((backup, topic, contents))
    }

    pub(super) fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The topics that a restore creates. The coordinators of the new cluster start afresh.
    pub(super) fn user_topics(backup: &Backup) -> impl Iterator<Item = &Topic> {
        backup.snapshot.topics.iter().filter(|topic| !INTERNAL_TOPICS.contains(&topic.name.as_str()))
    }

    /// Their logs.
    pub(super) fn of_users(&self) -> impl Iterator<Item = &StoredLog> {
        self.logs.values().filter(|log| !INTERNAL_TOPICS.contains(&log.partition.topic.as_str()))
    }

    /// Covers all that the cut depends on.
    pub(super) fn fingerprint(&self, backup: &Backup) -> u64 {
        let mut hasher = DefaultHasher::new();
        backup.taken_ms.hash(&mut hasher);
        self.logs.iter().for_each(|(key, log)| (key, &log.offsets).hash(&mut hasher));
        hasher.finish()
    }

    /// Reads the coordinators' topics, and the other logs from the baseline on.
    pub(super) fn find_cut(&self, source: &Source, backup: &Backup, signs: Signs) -> Result<BackupCut, Failure> {
        let offsets = self.logs.iter().map(|(key, log)| (*key, log.offsets.clone())).collect_map();
        let finder = CutFinder::new(backup, &offsets).map_err(Failure::failed)?;
        let (unread, finder) = (finder.unread(), Mutex::new(finder));

        let connect = || source.connect();
        workers::run(
            signs,
            "looking for incomplete transactions",
            &unread,
            connect,
            |bucket, (key, offsets), phase| {
                let log = &self.logs[key];
                log.scan(source, bucket, offsets.start, &mut |batches| {
                    phase.add_bytes(batches.len());
                    let read = finder.lock().unwrap_or_else(PoisonError::into_inner).read(*key, batches);
                    read.map_err(|why| {
                        Failure::failed(format!("no consistent cut was found: {}: {why}", log.partition))
                    })
                })
            },
        )?;

        let mut cut = finder.into_inner().unwrap_or_else(PoisonError::into_inner).finish();
        for log in self.of_users() {
            if cut.first_revoked.get(&log.key).is_some_and(|first| !log.can_revoke(*first)) {
                cut.caveats.push(format!("{} has incomplete transactions in its tiered history", log.partition));
            }
        }
        if !self.losses.is_empty() {
            cut.caveats.push("transactions with records or markers among the lost offsets may be torn".to_owned());
        }
        Ok(cut)
    }

    /// The manifests are read after the journal, so that a running cluster cannot move records out of sight.
    fn load(
        source: &Source,
        bucket: &BlockingService,
        cluster_id: &str,
        topics: &[Topic],
        signs: Signs,
    ) -> Result<Contents, Failure> {
        let progress = Progress::begin(signs, "reading the backup's journal");
        let index = bucket.run(async |it| it.read_journal_index(cluster_id).await);
        let index = index.map_err(|error| source.explain(&error))?;
        drop(progress);

        let partitions = topics.iter().flat_map(|topic| (0..topic.partition_count).map(move |index| (topic, index)));
        let contents =
            Contents { cluster_id: cluster_id.to_owned(), logs: BTreeMap::new(), losses: index.damaged().to_vec() };
        let (partitions, contents, connect) = (Vec::from_iter(partitions), Mutex::new(contents), || source.connect());
        workers::run(signs, "reading manifests", &partitions, connect, |bucket, &(topic, partition_index), _| {
            let name = topic.name.as_str().into();
            let remote_topic = RemoteTopic { cluster_id: cluster_id.into(), name, id: topic.remote_id };
            let remote = RemotePartition { topic: remote_topic, index: partition_index };
            let manifest = describe(source, bucket, &remote)?;
            let Plan { offsets, extents, pieces, missing } = index.plan(&remote, &manifest);
            let log = StoredLog {
                key: PartitionKey { topic: Uuid(topic.id), index: partition_index },
                partition: TopicPartition::new(&topic.name, partition_index),
                offsets,
                remote,
                is_tiered: is_tiered(topic),
                manifest_sequence: manifest.sequence,
                extents,
                pieces,
            };

            let mut contents = contents.lock().unwrap_or_else(PoisonError::into_inner);
            contents.losses.extend(missing.iter().map(|offsets| lacks(&log.partition, offsets)));
            contents.logs.insert(log.key, log);
            Ok(())
        })?;

        let mut contents = contents.into_inner().unwrap_or_else(PoisonError::into_inner);
        contents.losses.sort();
        Ok(contents)
    }

    /// Only the checkpoint shows that a partition's newest objects are gone, so this adds those losses first.
    fn check_complete(&mut self, backup: &Backup, args: &RestoreArgs) -> Outcome {
        for expected in backup.checkpoint.partitions.iter().filter(|it| !it.is_waived) {
            let log = self.logs.get(&PartitionKey { topic: Uuid(expected.topic_id), index: expected.index });
            if let Some(log) = log.filter(|log| log.offsets.end < expected.high_watermark) {
                self.losses.push(lacks(&log.partition, &(log.offsets.end..expected.high_watermark)));
            }
        }

        let Some(first) = self.losses.first().filter(|_| !args.accept_loss) else { return Ok(()) };
        let more = if self.losses.len() > 1 { format!(", and {} more", self.losses.len() - 1) } else { String::new() };
        Err(Failure::failed(format!("the backup is damaged: {first}{more}"))
            .hint("recover its objects from the bucket's versions, and check that no lifecycle rule deletes any")
            .hint("--accept-loss restores the rest; with --dry-run it lists what is lost"))
    }
}

impl StoredLog {
    pub(super) fn remote(&self) -> &RemotePartition {
        &self.remote
    }

    /// Whether its topic has `remote.storage.enable`.
    pub(super) fn is_tiered(&self) -> bool {
        self.is_tiered
    }

    /// Whether a restored cluster reads its extents where they are.
    pub(super) fn is_inherited(&self) -> bool {
        self.is_tiered && !self.extents.is_empty()
    }

    /// The first offset that the restore of a cluster copies.
    pub(super) fn copy_start(&self) -> i64 {
        if self.is_inherited() { self.extents.end } else { self.offsets.start }
    }

    /// Its topic's directory in the bucket.
    pub(super) fn directory(&self) -> String {
        tiering::keys::topic_directory(&self.remote.topic)
    }

    /// The tiered end of the same partition in another cluster.
    pub(super) fn tiered_end_in(&self, source: &Source, bucket: &BlockingService, id: &str) -> Result<i64, Failure> {
        let mut remote = self.remote.clone();
        remote.topic.cluster_id = id.into();
        Ok(describe(source, bucket, &remote)?.offsets.end)
    }

    /// An inherited extent has its own list of aborted transactions, which no later marker changes.
    fn can_revoke(&self, offset: i64) -> bool {
        !self.is_inherited() || offset >= self.extents.end
    }

    /// The next verified batches that end above `offset`. They are empty only at the end of the backup.
    pub(super) fn read(&self, source: &Source, bucket: &BlockingService, offset: i64) -> Result<Vec<u8>, Failure> {
        let mut from = offset.max(self.offsets.start);
        while from < self.offsets.end {
            let (stored, next) = self.download(bucket, from).map_err(|error| source.explain(&error))?;
            let (mut batches, mut end) = (Vec::with_capacity(stored.len()), from);
            for batch in iter_batches(&stored) {
                let damaged =
                    |error| Failure::failed(format!("{} is damaged at offset {end}: {error}", self.partition));
                let batch = batch.and_then(|batch| batch.check_crc().map(|()| batch)).map_err(damaged)?;
                if batch.next_offset() > end && batch.base_offset() < self.offsets.end {
                    batches.extend_from_slice(batch.bytes());
                    end = batch.next_offset();
                }
            }
            if !batches.is_empty() {
                return Ok(batches);
            }
            from = next.max(from + 1);
        }
        Ok(Vec::new())
    }

    /// Passes all batches from `offset` on to `take`.
    pub(super) fn scan(
        &self,
        source: &Source,
        bucket: &BlockingService,
        mut offset: i64,
        take: &mut dyn FnMut(&[u8]) -> Outcome,
    ) -> Outcome {
        loop {
            let batches = self.read(source, bucket, offset)?;
            let Some(last) = iter_batches(&batches).flatten().last() else { return Ok(()) };
            offset = last.next_offset();
            take(&batches)?;
        }
    }

    /// A block of an extent, or some pieces of the journal, with the offset after them.
    fn download(&self, bucket: &BlockingService, offset: i64) -> Result<(Vec<u8>, i64), BucketFailure> {
        if offset >= self.extents.end {
            let pieces = next_pieces(&self.pieces, offset);
            let Some(last) = pieces.last() else { return Ok((Vec::new(), self.offsets.end)) };
            // A running cluster deletes a journal object once its records are in extents.
            if let Some(batches) = bucket.run(async |it| it.read_journal_pieces(pieces).await)? {
                return Ok((batches, last.offsets.end));
            }
        }

        let read = Operation::Read { offset, min_sequence: self.manifest_sequence };
        match bucket.run(async |it| it.handle(Request::Partition(self.remote.clone(), read)).await) {
            Ok(Response::Block(block)) => Ok((block.batches, block.offsets.end)),
            Err(BucketFailure::NotCovered(offsets)) if offset < offsets.start => Ok((Vec::new(), offsets.start)),
            Ok(_) | Err(BucketFailure::NotCovered(_)) => {
                Err(BucketFailure::Corrupt(format!("the object with offset {offset} of {} is gone", self.partition)))
            }
            Err(error) => Err(error),
        }
    }
}

/// The pieces for one read at `offset`.
fn next_pieces(pieces: &[Piece], offset: i64) -> &[Piece] {
    let rest = &pieces[pieces.partition_point(|piece| piece.offsets.end <= offset)..];
    let (mut count, mut size_bytes) = (0, 0);
    while count < rest.len().min(READ_PIECES_MAX) && size_bytes < READ_BYTES {
        size_bytes = rest[count].span.size_bytes.saturating_add(size_bytes);
        count += 1;
    }
    &rest[..count]
}

fn describe(source: &Source, bucket: &BlockingService, remote: &RemotePartition) -> Result<Summary, Failure> {
    match bucket.run(async |it| it.handle(Request::Partition(remote.clone(), Operation::Describe)).await) {
        Ok(Response::Summary(summary)) => Ok(summary),
        Ok(_) => unreachable!("Describe returns a summary"),
        Err(BucketFailure::Fenced) => {
            Err(Failure::not_found(format!("topic {} was deleted, and purged from the bucket", remote.topic.name))
                .hint("remote.log.backup.deleted.retention.ms delays that; --exclude restores the other topics"))
        }
        Err(error) => Err(source.explain(&error)),
    }
}

fn find_topic<'a>(backup: &'a Backup, name: &str) -> Result<&'a Topic, Failure> {
    let topics = &backup.snapshot.topics;
    topics.iter().find(|topic| topic.name == name).ok_or_else(|| {
        let deleted = backup.snapshot.deleted_topics.iter().map(|it| &it.topic);
        Failure::not_found(format!("the backup has no topic {name}"))
            .did_you_mean(name, topics.iter().chain(deleted).map(|topic| topic.name.as_str()))
    })
}

/// As in the broker, `remote.storage.enable` has no effect without the controller's mark.
fn is_tiered(topic: &Topic) -> bool {
    let value = |key: &str| topic.configs.iter().find(|it| it.key == key).map(|it| it.value.trim());
    value(EVER_TIERED).is_some() && value("remote.storage.enable").is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

fn lacks(partition: &TopicPartition, offsets: &Range<i64>) -> String {
    format!("{partition} lacks the offsets {} to {}", offsets.start, offsets.end - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_records_in_inherited_extents_cannot_be_revoked() {
        for (is_tiered, extents, offset, expected) in
            [(true, 0..10, 9, false), (true, 0..10, 10, true), (true, 5..5, 4, true), (false, 0..10, 9, true)]
        {
            let topic = RemoteTopic { cluster_id: "old".into(), name: "t".into(), id: [1; 16] };
            let log = StoredLog {
                key: PartitionKey { topic: Uuid(topic.id), index: 0 },
                partition: TopicPartition::new("t", 0),
                offsets: extents.start..20,
                remote: RemotePartition { topic, index: 0 },
                is_tiered,
                manifest_sequence: 1,
                extents,
                pieces: Vec::new(),
            };
            assert_eq!(log.can_revoke(offset), expected, "{is_tiered} {:?} {offset}", log.extents);
        }
    }
}
