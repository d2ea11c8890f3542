//! Finds the logs of a backup in its manifests and its journal, and reads them.

use super::source::Source;
use super::target::gap_marker;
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
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use tiering::backup::{Backup, Topic};
use tiering::request::{Failure as BucketFailure, Operation, RemotePartition, RemoteTopic, Request, Response};
use tiering::restore::{BackupLog, BackupRead};
use tiering::summary::Summary;

/// The logs of one backup.
pub(super) struct Contents {
    cluster_id: String,
    logs: BTreeMap<PartitionKey, StoredLog>,
    /// What the backup should have, but its journal and manifests lack.
    pub(super) losses: Vec<String>,
}

/// Where one partition's records are.
pub(super) struct StoredLog {
    pub(super) key: PartitionKey,
    pub(super) partition: TopicPartition,
    /// From the log start offset to the end of the backup.
    pub(super) offsets: Range<i64>,
    source: BackupLog,
    is_tiered: bool,
    /// The losses that reads have skipped. `None` unless losses are accepted.
    skipped: Option<Mutex<BTreeSet<String>>>,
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
        let mut contents = Contents::load(source, bucket, cluster_id, &backup.snapshot.topics, args, signs)?;
        contents.check_complete(&backup, args)?;
        contents.check_inherited(source, signs)?;
        Ok((backup, contents))
    }

    /// The latest restore point and the logs of one topic, which may have been deleted.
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
        let mut contents = Contents::load(source, bucket, cluster_id, std::slice::from_ref(&topic), args, signs)?;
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

    /// The logs of all topics but the internal ones.
    pub(super) fn user_logs(&self) -> impl Iterator<Item = &StoredLog> {
        self.logs.values().filter(|log| !INTERNAL_TOPICS.contains(&log.partition.topic.as_str()))
    }

    /// The losses that only reading has revealed, so far.
    pub(super) fn skipped(&self) -> Vec<String> {
        let accepted = self.logs.values().filter_map(|log| log.skipped.as_ref());
        accepted.flat_map(|it| it.lock().unwrap_or_else(PoisonError::into_inner).clone()).collect()
    }

    /// A hash of all inputs of the consistent cut, by which a resumed restore detects a changed backup.
    pub(super) fn fingerprint(&self, backup: &Backup) -> u64 {
        let mut hasher = DefaultHasher::new();
        backup.taken_ms.hash(&mut hasher);
        self.logs.iter().for_each(|(key, log)| (key, &log.offsets).hash(&mut hasher));
        hasher.finish()
    }

    /// Finds a consistent cut across all partitions. It reads the internal topics, and the other logs from the backup's
    /// baseline offsets on.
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

        Ok(finder.into_inner().unwrap_or_else(PoisonError::into_inner).finish())
    }

    /// The manifests are read after the journal, so that no record is missed if a running cluster moves it from the
    /// journal to an extent meanwhile.
    fn load(
        source: &Source,
        bucket: &BlockingService,
        cluster_id: &str,
        topics: &[Topic],
        args: &RestoreArgs,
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
            let found = bucket.run(async |it| it.find_backup_log(&index, remote).await);
            let found = found.map_err(|error| explain_manifest(source, &topic.name, &error))?;
            let log = StoredLog {
                key: PartitionKey { topic: Uuid(topic.id), index: partition_index },
                partition: TopicPartition::new(&topic.name, partition_index),
                offsets: found.plan.offsets.clone(),
                source: found,
                is_tiered: is_tiered(topic),
                skipped: args.accept_loss.then(Mutex::default),
            };

            let mut contents = contents.lock().unwrap_or_else(PoisonError::into_inner);
            contents.losses.extend(log.source.plan.missing.iter().map(|offsets| lacks(&log.partition, offsets)));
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
        Err(damaged(&format!("{first}{more}")))
    }

    /// A restore does not read the extents that it inherits, so this lists them, and reads only at the offsets of those
    /// that are missing from the listing.
    fn check_inherited(&self, source: &Source, signs: Signs) -> Outcome {
        let (logs, connect) = (Vec::from_iter(self.user_logs().filter(|log| log.is_inherited())), || source.connect());
        workers::run(signs, "listing tiered partitions", &logs, connect, |bucket, log, _| {
            let unlisted = bucket.run(async |it| it.unlisted_extents(log.remote()).await);
            for offset in unlisted.map_err(|error| source.explain(&error))? {
                log.read(source, bucket, offset)?;
            }
            Ok(())
        })?;
        Ok(())
    }
}

impl StoredLog {
    pub(super) fn remote(&self) -> &RemotePartition {
        &self.source.partition
    }

    /// Whether its topic has `remote.storage.enable`.
    pub(super) fn is_tiered(&self) -> bool {
        self.is_tiered
    }

    /// Whether the restored cluster reads this log's extents in place, instead of getting a copy of their records.
    pub(super) fn is_inherited(&self) -> bool {
        self.is_tiered && !self.source.plan.extents.is_empty()
    }

    /// No extent is inherited beyond this offset. An extent has its own list of aborted transactions, which no later
    /// marker changes, so the records that `cut` revokes are copied.
    pub(super) fn inherited_end_max(&self, cut: &BackupCut) -> i64 {
        let extents_end = if self.is_inherited() { self.source.plan.extents.end } else { self.offsets.start };
        cut.first_revoked.get(&self.key).map_or(extents_end, |first| extents_end.min(*first))
    }

    /// The sequence number that its manifest had when the backup was read.
    pub(super) fn manifest_sequence(&self) -> u64 {
        self.source.manifest.sequence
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

    /// The next verified batches that end above `offset`. They are empty only at the end of the backup.
    pub(super) fn read(&self, source: &Source, bucket: &BlockingService, mut offset: i64) -> Result<Vec<u8>, Failure> {
        loop {
            let read = bucket.run(async |it| it.read_backup_log(&self.source, offset).await);
            let (offsets, problem) = match read.map_err(|error| source.explain(&error))? {
                BackupRead::Batches(batches) => return Ok(batches),
                BackupRead::End => return Ok(Vec::new()),
                BackupRead::Lost { offsets, problem } => (offsets, problem),
            };
            let loss = lacks(&self.partition, &offsets);
            let Some(skipped) = &self.skipped else { return Err(damaged(&format!("{loss}: {problem}"))) };
            skipped.lock().unwrap_or_else(PoisonError::into_inner).insert(loss);

            // The cut does not look below its baseline, so this marker aborts the transactions whose own markers are
            // lost.
            if let Some(leader_epoch) = self.source.epoch_at(offsets.start) {
                return Ok(gap_marker(offsets.end, leader_epoch));
            }
            offset = offsets.end;
        }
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
}

fn explain_manifest(source: &Source, topic: &str, error: &BucketFailure) -> Failure {
    if *error != BucketFailure::Fenced {
        return source.explain(error);
    }
    Failure::not_found(format!("topic {topic} was deleted, and purged from the bucket"))
        .hint("remote.log.backup.deleted.retention.ms delays that; --exclude restores the other topics")
}

fn damaged(loss: &str) -> Failure {
    Failure::failed(format!("the backup is damaged: {loss}"))
        .hint("recover its objects from the bucket's versions, and check that no lifecycle rule deletes any")
        .hint("--accept-loss restores the rest; with --dry-run it lists what is lost")
}

fn find_topic<'a>(backup: &'a Backup, name: &str) -> Result<&'a Topic, Failure> {
    let topics = &backup.snapshot.topics;
    topics.iter().find(|topic| topic.name == name).ok_or_else(|| {
        let deleted = backup.snapshot.deleted_topics.iter().map(|it| &it.topic);
        Failure::not_found(format!("the backup has no topic {name}"))
            .did_you_mean(name, topics.iter().chain(deleted).map(|topic| topic.name.as_str()))
    })
}

/// As in the broker, `remote.storage.enable` has no effect unless the controller has also set `ringlog.tiered`.
fn is_tiered(topic: &Topic) -> bool {
    let value = |key: &str| topic.configs.iter().find(|it| it.key == key).map(|it| it.value.trim());
    value(EVER_TIERED).is_some() && value("remote.storage.enable").is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

fn lacks(partition: &TopicPartition, offsets: &Range<i64>) -> String {
    format!("{partition} lacks the offsets {} to {}", offsets.start, offsets.end - 1)
}
