//! Finds the logs of a backup in its manifests and its journal, and reads them.

use super::passes::{self, Pass};
use super::source::{Source, exact_time};
use super::stored_log::{Origin, StoredLog};
use super::{RestoreArgs, drill, workers};
use broker::PartitionKey;
use broker::internal::{BackupCut, CutFinder, EVER_TIERED};
use broker::metadata::{INTERNAL_TOPICS, TRANSACTIONS_TOPIC};
use bucket::BlockingService;
use cli::failure::{Failure, Outcome};
use cli::progress::{Progress, ProgressMode};
use client::TopicPartition;
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use tiering::backup::{Backup, Topic};
use tiering::journal::{Downloaded, Index};
use tiering::keys;
use tiering::past::{PastBackup, PastIndex};
use tiering::request::{Failure as BucketFailure, RemotePartition, RemoteTopic};
use tiering::restore::BackupLog;

/// A listing may take the place of at least this many requests for manifests that do not exist.
const ABSENT_MANIFESTS_MIN: usize = 16;

const ABSENT_HINT: &str = "it did not exist at that time, or was new and empty";
const NEW_TOPIC_HINT: &str = "if it was created within the last minute, run `ringlog backup` and try again";

/// The logs of one backup.
pub(super) struct Contents {
    cluster_id: String,
    logs: BTreeMap<PartitionKey, StoredLog>,
    /// What the backup should have, but its journal and manifests lack.
    pub(super) losses: Vec<String>,
    /// The whole journal if it is small enough, and otherwise nothing.
    pub(super) journal: Downloaded,
    /// How much of the journal may be in memory.
    pub(super) journal_bytes_max: u64,
    /// The time whose state it is, unless that is the latest.
    pub(super) at_ms: Option<i64>,
    /// The ids of the topics whose settings are from after that time, because the restore point before it lacks them.
    pub(super) newer_topics: Vec<[u8; 16]>,
}

/// One topic of a backup.
pub(super) struct OneTopic {
    pub(super) backup: Backup,
    pub(super) topic: Topic,
    pub(super) contents: Contents,
    /// The cut of the whole cluster, for an earlier time. A deleted topic can have none, so the latest state goes without.
    pub(super) cut: Option<BackupCut>,
}

/// What the journal says of the logs.
enum Footers {
    Latest(Index),
    Past(PastIndex),
}

impl Contents {
    /// The restore point that `args` select, and the logs of all its topics but the excluded ones.
    pub(super) fn of_cluster(
        source: &Source,
        bucket: &BlockingService,
        cluster_id: &str,
        args: &RestoreArgs,
        progress_mode: ProgressMode,
    ) -> Result<(Backup, Contents), Failure> {
        let (mut backup, past) = source.read_at(bucket, cluster_id, args.at)?;
        for name in &args.exclude {
            find_topic(&backup, name)?;
        }
        let deleted = backup.snapshot.deleted_topics.iter().map(|it| &it.topic);
        let directory =
            (!backup.snapshot.topics.iter().chain(deleted).any(is_tiered)).then(|| format!("{cluster_id}/"));
        backup.snapshot.topics.retain(|topic| !args.exclude.contains(&topic.name));
        if args.drill {
            drill::remove_tiering(&mut backup.snapshot);
        }
        let mut contents = Contents::load(
            source,
            bucket,
            cluster_id,
            (&backup.snapshot.topics, directory),
            past.as_ref(),
            args,
            progress_mode,
        )?;
        for id in past.iter().flat_map(|past| &past.newer_topics).filter(|id| contents.is_empty(**id)).collect_set() {
            backup.snapshot.topics.retain(|topic| topic.id != *id);
            contents.logs.retain(|key, _| key.topic.0 != *id);
        }
        contents.check_complete(&backup, args)?;
        contents.check_inherited(source, progress_mode)?;
        Ok((backup, contents))
    }

    /// The logs of the one topic that `args` name, which may have been deleted.
    pub(super) fn of_topic(
        source: &Source,
        bucket: &BlockingService,
        cluster_id: &str,
        args: &RestoreArgs,
        progress_mode: ProgressMode,
    ) -> Result<OneTopic, Failure> {
        let name = args.topic.as_deref().unwrap_or_default();
        check_not_internal(name)?;
        let (mut backup, past) = source.read_at(bucket, cluster_id, args.at)?;
        if past.is_some() {
            backup.snapshot.deleted_topics.clear();
        }
        let topic = match args.topic_id {
            Some(id) => find_topic_by_id(&backup, id),
            None if args.deleted => find_deleted_topic(&backup, name),
            None => find_topic(&backup, name).or_else(|failure| last_deleted(&backup, name).ok_or(failure)),
        };
        let topic = topic.cloned().map_err(|failure| match past {
            Some(_) => failure.hint(ABSENT_HINT).hint(NEW_TOPIC_HINT),
            None => failure,
        })?;
        check_not_internal(&topic.name)?;
        let directory = (!is_tiered(&topic)).then(|| keys::topic_directory(&remote_topic(cluster_id, &topic)));
        let needs_cut = past.is_some() && backup.snapshot.topics.iter().any(|it| it.name == TRANSACTIONS_TOPIC);
        let topics = if needs_cut { &backup.snapshot.topics[..] } else { std::slice::from_ref(&topic) };
        let mut contents =
            Contents::load(source, bucket, cluster_id, (topics, directory), past.as_ref(), args, progress_mode)?;
        if past.is_some_and(|past| past.newer_topics.contains(&topic.id)) && contents.is_empty(topic.id) {
            return Err(Failure::not_found(format!("the backup has no topic {}", topic.name)).hint(ABSENT_HINT));
        }
        contents.check_complete(&backup, args)?;

        let cut = needs_cut.then(|| contents.find_cut(source, &backup, progress_mode)).transpose()?;
        contents.logs.retain(|key, _| key.topic.0 == topic.id);
        Ok(OneTopic { backup, topic, contents, cut })
    }

    /// Names the backup and the time. An interrupted restore continues only with the same.
    pub(super) fn name(&self) -> String {
        let at = self.at_ms.map(|at_ms| format!(" at {}", exact_time(at_ms))).unwrap_or_default();
        format!("{}{at}", self.cluster_id)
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

    /// Whether a topic has never had a record.
    fn is_empty(&self, topic_id: [u8; 16]) -> bool {
        self.logs.iter().all(|(key, log)| key.topic.0 != topic_id || log.offsets.end == 0)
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
    pub(super) fn find_cut(
        &self,
        source: &Source,
        backup: &Backup,
        progress_mode: ProgressMode,
    ) -> Result<BackupCut, Failure> {
        let offsets = self.logs.iter().map(|(key, log)| (*key, log.offsets.clone())).collect_map();
        let finder = CutFinder::new(backup, &offsets).map_err(Failure::failed)?;
        let (unread, finder) = (finder.unread(), Mutex::new(finder));

        let logs = Vec::from_iter(unread.iter().map(|(key, offsets)| (&self.logs[key], offsets.start)));
        let (what, connect) = ("looking for incomplete transactions", || source.connect());
        passes::run((source, self), (progress_mode, what), &logs, connect, |bucket, pass, phase| {
            let log = pass.log;
            pass.scan(source, bucket, &mut |batches| {
                phase.add_bytes(batches.len());
                let read = finder.lock().unwrap_or_else(PoisonError::into_inner).read(log.key, batches);
                read.map_err(|why| Failure::failed(format!("no consistent cut was found: {}: {why}", log.partition)))
            })
        })?;

        Ok(finder.into_inner().unwrap_or_else(PoisonError::into_inner).finish())
    }

    /// The manifests are read after the journal, so that no record is missed if a running cluster moves it from the
    /// journal to an extent meanwhile. `directory` has all `topics`, and no tiered history that would be long to list.
    fn load(
        source: &Source,
        bucket: &BlockingService,
        cluster_id: &str,
        (topics, directory): (&[Topic], Option<String>),
        past: Option<&PastBackup>,
        args: &RestoreArgs,
        progress_mode: ProgressMode,
    ) -> Result<Contents, Failure> {
        let progress = Progress::begin(progress_mode, "reading the backup's journal");
        let journal = bucket.run(async |it| match past {
            None => {
                it.read_journal(cluster_id, args.journal_buffer).await.map(|(index, all)| (Footers::Latest(index), all))
            }
            Some(past) => {
                Ok((Footers::Past(it.read_past_journal(cluster_id, past, topics).await?), Downloaded::default()))
            }
        });
        let (footers, journal) = journal.map_err(|error| source.explain(&error))?;
        drop(progress);

        let partitions =
            topics.iter().flat_map(|topic| remote_partitions(cluster_id, topic).map(move |it| (topic, it)));
        let contents = Contents {
            cluster_id: cluster_id.to_owned(),
            logs: BTreeMap::new(),
            losses: match &footers {
                Footers::Latest(index) => index.damaged().to_vec(),
                Footers::Past(index) => index.damaged().to_vec(),
            },
            journal,
            journal_bytes_max: args.journal_buffer,
            at_ms: past.map(|past| past.at_ms),
            newer_topics: past.map(|past| past.newer_topics.clone()).unwrap_or_default(),
        };
        let (partitions, contents, connect) = (Vec::from_iter(partitions), Mutex::new(contents), || source.connect());
        let absent = match (&footers, directory) {
            (Footers::Latest(index), Some(directory)) => absent_manifests(bucket, &directory, index, &partitions),
            _ => BTreeSet::new(),
        };
        workers::run(progress_mode, "reading manifests", &partitions, connect, |bucket, (topic, remote), _| {
            let found = bucket.run(async |it| match &footers {
                Footers::Latest(index) if absent.contains(remote) => {
                    Ok(Origin::Latest(BackupLog::without_manifest(index, remote.clone())))
                }
                Footers::Latest(index) => it.find_backup_log(index, remote.clone()).await.map(Origin::Latest),
                Footers::Past(index) => it.find_past_log(index, remote.clone()).await.map(Origin::Past),
            });
            let found = found.map_err(|error| explain_manifest(source, &topic.name, &error))?;
            let log = StoredLog {
                key: PartitionKey { topic: Uuid(topic.id), index: remote.index },
                partition: TopicPartition::new(&topic.name, remote.index),
                offsets: found.log().plan.offsets.clone(),
                origin: found,
                is_tiered: is_tiered(topic),
                skipped: args.accept_loss.then(Mutex::default),
            };

            let mut contents = contents.lock().unwrap_or_else(PoisonError::into_inner);
            contents.losses.extend(log.origin.log().plan.missing.iter().map(|offsets| lacks(&log.partition, offsets)));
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
    fn check_inherited(&self, source: &Source, progress_mode: ProgressMode) -> Outcome {
        let (logs, connect) = (Vec::from_iter(self.user_logs().filter(|log| log.is_inherited())), || source.connect());
        workers::run(progress_mode, "listing tiered partitions", &logs, connect, |bucket, log, _| {
            let unlisted = bucket.run(async |it| log.origin.unlisted_extents(it).await);
            let pass = Pass { log, offsets: log.offsets.clone(), journal: &self.journal, is_first: true };
            for offset in unlisted.map_err(|error| source.explain(&error))? {
                pass.read(source, bucket, offset)?;
            }
            Ok(())
        })?;
        Ok(())
    }
}

/// The names of a topic's partitions in the directory of a cluster.
pub(super) fn remote_partitions(cluster_id: &str, topic: &Topic) -> impl Iterator<Item = RemotePartition> + use<> {
    let remote = remote_topic(cluster_id, topic);
    (0..topic.partition_count).map(move |index| RemotePartition { topic: remote.clone(), index })
}

fn remote_topic(cluster_id: &str, topic: &Topic) -> RemoteTopic {
    RemoteTopic { cluster_id: cluster_id.into(), name: topic.name.as_str().into(), id: topic.remote_id }
}

/// Partitions that have no manifest. A small one gets none for hours, so if the journal knows no extent of many, one
/// listing is cheaper than a request for each. If the listing fails, those requests report the problem.
fn absent_manifests<'a>(
    bucket: &BlockingService,
    directory: &str,
    index: &Index,
    partitions: &'a [(&Topic, RemotePartition)],
) -> BTreeSet<&'a RemotePartition> {
    let remotes = partitions.iter().map(|(_, remote)| remote);
    let mut absent = remotes.filter(|remote| index.progress(remote).is_none_or(|it| it.tiered_end == 0)).collect_set();
    if absent.len() < ABSENT_MANIFESTS_MIN.max(partitions.len() / 8) {
        return BTreeSet::new();
    }
    let listed = bucket.run(async |it| it.list_manifests(directory).await);
    absent.retain(|remote| listed.as_ref().is_ok_and(|listed| !listed.contains(&keys::manifest(remote))));
    absent
}

pub(super) fn explain_manifest(source: &Source, topic: &str, error: &BucketFailure) -> Failure {
    if *error != BucketFailure::Fenced {
        return source.explain(error);
    }
    Failure::not_found(format!("topic {topic} was deleted, and purged from the bucket"))
        .hint("remote.log.backup.deleted.retention.ms delays that; --exclude restores the other topics")
}

pub(super) fn damaged(loss: &str) -> Failure {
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

fn find_deleted_topic<'a>(backup: &'a Backup, name: &str) -> Result<&'a Topic, Failure> {
    if let Some(topic) = last_deleted(backup, name) {
        return Ok(topic);
    }
    find_topic(backup, name)?;
    Err(Failure::not_found(format!("the backup has no deleted topic {name}"))
        .hint("a deletion reaches the backup within a minute or two"))
}

fn last_deleted<'a>(backup: &'a Backup, name: &str) -> Option<&'a Topic> {
    let deleted = backup.snapshot.deleted_topics.iter().filter(|it| it.topic.name == name);
    deleted.max_by_key(|it| it.deleted_at_ms).map(|it| &it.topic)
}

fn find_topic_by_id(backup: &Backup, id: Uuid) -> Result<&Topic, Failure> {
    let deleted = backup.snapshot.deleted_topics.iter().map(|it| &it.topic);
    backup.snapshot.topics.iter().chain(deleted).find(|topic| topic.id == id.0).ok_or_else(|| {
        Failure::not_found(format!("the backup has no topic with the id {id}"))
            .hint("--list shows the deleted topics that it still has")
    })
}

fn check_not_internal(name: &str) -> Outcome {
    if INTERNAL_TOPICS.contains(&name) {
        return Err(Failure::usage(format!("{name} is an internal topic, which only a whole restore uses")));
    }
    Ok(())
}

/// As in the broker, `remote.storage.enable` has no effect unless the controller has also set `ringlog.tiered`.
pub(super) fn is_tiered(topic: &Topic) -> bool {
    let value = |key: &str| topic.configs.iter().find(|it| it.key == key).map(|it| it.value.trim());
    value(EVER_TIERED).is_some() && value("remote.storage.enable").is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

pub(super) fn lacks(partition: &TopicPartition, offsets: &Range<i64>) -> String {
    format!("{partition} lacks the offsets {} to {}", offsets.start, offsets.end - 1)
}
