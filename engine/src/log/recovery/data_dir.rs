//! The first step of recovery: scans a log directory for partition directories, merges its checkpoints, and replays its
//! journals.

use super::Repair;
use super::journal::orphans::{self, LogKey};
use super::journal::{load, recreate, remove, replay};
use super::strays::set_aside_at_clean_end;
use crate::io::{DirEntry, Op};
use crate::log::config::LogName;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::dirs::strays::StrayLabel;
use crate::log::disk::{file_ops, names};
use crate::log::format::checkpoint::{CheckpointEntry, CheckpointFile};
use crate::log::format::journal::block_index::BlockIndex;
use crate::log::format::versions::check_version;
use crate::log::kafka::checksum_files::TopicSeal;
use crate::log::kafka::{text_files, topic_file};
use crate::log::limits::{REPLAY_WINDOW_BYTES, STATE_BYTES_MAX};
use crate::log::write::journal::spare;
use crate::shard::Io;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// How many partition directories have their topic id read concurrently.
const READ_CONCURRENCY: usize = 32;

/// The result of scanning a log directory.
#[derive(Debug, Default)]
pub struct DataDir {
    /// The log directory.
    pub path: PathBuf,
    /// The directory's startup counter, which includes this startup, for [`ShardDir`](crate::log::ShardDir).
    pub incarnation: u64,
    /// Its logs, ordered by directory name.
    pub logs: Vec<FoundLog>,
    /// The topic id and partition of each log that was being moved here. The partial copies are removed.
    pub futures: Vec<([u8; 16], i32)>,
    /// The logs that a checkpoint has records of, but that have no directory here. They were deleted, moved to another
    /// log directory, or lost.
    pub unclaimed: Vec<CheckpointedLog>,
    /// The log directory's own files that were invalid and have been rebuilt.
    pub report: Vec<Repair>,
}

/// A [`DataDir`] with what only the node needs.
#[derive(Debug)]
pub struct ScannedDir {
    /// The contents.
    pub dir: DataDir,
    /// The last run wrote a clean checkpoint here. Unlike a log's hints, this is also known for a directory without logs.
    pub has_clean_checkpoint: bool,
}

/// The checkpoint entry of a log that has no partition directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointedLog {
    /// The log directory that has the checkpoint.
    pub data: PathBuf,
    /// Topic id.
    pub uid: [u8; 16],
    /// Partition.
    pub partition: i32,
    /// From the log start offset to the recovery point. If that is empty, no records are missing, and the log continues
    /// at this offset.
    pub offsets: Range<i64>,
}

impl CheckpointedLog {
    /// `None` for a log that never had a record.
    pub(crate) fn of(data: &Path, entry: &CheckpointEntry) -> Option<CheckpointedLog> {
        let &CheckpointEntry { uid, partition, start, durable, .. } = entry;
        (durable > 0).then(|| CheckpointedLog { data: data.to_owned(), uid, partition, offsets: start..durable })
    }
}

/// A partition directory that is yet to be recovered.
#[derive(Clone, Debug)]
pub struct FoundLog {
    /// Its path.
    pub name: LogName,
    /// The topic, from the directory's name.
    pub topic: String,
    /// The partition, from the directory's name.
    pub partition: i32,
    /// The topic id from the seal or from `partition.metadata`, if either has one.
    pub uid: Option<[u8; 16]>,
    /// The error, if its identity files could not be read.
    pub unreadable: Option<String>,
    /// For [`recover`](super::recover).
    pub hints: RecoverHints,
}

/// Why a log directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// An I/O error.
    #[error("{path}: {error}")]
    Io {
        /// The log directory, or a file in it.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// A partition exists in two log directories, and neither is the copy of a move.
    #[error(
        "{first} and {second} are the same partition of the same topic; the valid copy cannot be determined. Move the wrong one out of its log directory"
    )]
    Twice {
        /// One of the partition directories.
        first: PathBuf,
        /// The other.
        second: PathBuf,
    },
    /// A journal block that was durable is corrupt.
    #[error(
        "{path}: block {sequence} of the journal, at byte {position}, is corrupt; acknowledged records may exist \
         nowhere else. Restore the file, or give it up. A broker has `ringlog accept-loss` for that: see \"Lost journal \
         device\" in docs/recovery.md. An embedded engine opens once the file is moved away, and may then reuse offsets"
    )]
    Journal {
        /// The journal.
        path: PathBuf,
        /// Where the block was expected, in bytes.
        position: u64,
        /// The block's sequence number.
        sequence: u64,
    },
    /// A journal has records that may belong to a partition directory whose topic id is unknown.
    #[error(
        "{dir}: its topic id cannot be read, and {journal} may hold its newest acknowledged records. Make the \
         directory and its partition.metadata readable and start again, or move the directory out of the log \
         directory to start without it"
    )]
    Unplaced {
        /// The partition directory, or a dangling link.
        dir: PathBuf,
        /// The journal.
        journal: PathBuf,
    },
}

impl DataDirError {
    pub(crate) fn cause(&self) -> Option<&io::Error> {
        if let DataDirError::Io { error, .. } = self { Some(error) } else { None }
    }
}

/// Scans a log directory: removes leftovers, replays its journals, and lists its logs. It also clears the clean
/// shutdown flag, so that a later crash is detected.
pub async fn scan_data_dir(io: &Io, path: &Path) -> Result<DataDir, DataDirError> {
    scan_data_dir_within(io, path, REPLAY_WINDOW_BYTES).await
}

/// As [`scan_data_dir`], holding `window_bytes` of a journal at a time. The replay needs up to three times that much
/// memory, and a larger window needs fewer flushes.
pub async fn scan_data_dir_within(io: &Io, path: &Path, window_bytes: usize) -> Result<DataDir, DataDirError> {
    scan_data_dir_keeping(io, path, window_bytes, async |_| Vec::new()).await.map(|scanned| scanned.dir)
}

/// As [`scan_data_dir_within`], which drops the records of a journal whose directory or segment is missing.
///
/// If there are such records, `choose` gets their logs. It returns those that should exist, each with its topic's name
/// and a label. Their records are kept in `-stray` directories.
pub async fn scan_data_dir_keeping(
    io: &Io,
    path: &Path,
    window_bytes: usize,
    choose: impl AsyncFnOnce(Vec<LogKey>) -> Vec<(LogKey, String, StrayLabel)>,
) -> Result<ScannedDir, DataDirError> {
    let failed = |error| DataDirError::Io { path: path.to_owned(), error };
    let mut entries = file_ops::list(io, path).await.map_err(failed)?;
    let journals = load_journals(io, path).await?;
    file_ops::make_dir(io, &names::private(path)).await.map_err(failed)?;
    file_ops::make_dir(io, &names::spares(path)).await.map_err(failed)?;

    // Merge the checkpoints. Storing them flushes the private directory, and can overlap with the flush of its parent.
    // It also clears the clean flag, so that waits for the step that needs it.
    let mut checkpoints = Checkpoints::load(io, path).await.map_err(failed)?;
    let was_closed = checkpoints.has_clean_entry();
    let parent_flush = io.call(Op::SyncDir { path: path.to_owned() });
    let stored = if was_closed { Ok(()) } else { checkpoints.store(io, path).await };
    parent_flush.await.result.and(stored).map_err(failed)?;

    let closed_by_kafka = entries.iter().any(|entry| entry.name == names::KAFKA_CLEAN);
    if closed_by_kafka {
        // Ringlog does not update Kafka's indexes, so Kafka must rebuild them if it returns.
        file_ops::unlink(io, &path.join(names::KAFKA_CLEAN)).await.map_err(failed)?;
        file_ops::sync_dir(io, path).await.map_err(failed)?;
    }
    for spare in file_ops::list(io, &names::spares(path)).await.map_err(failed)? {
        // Beside a journal, a kept file is left over from a rename that was not atomic, and may be that same file.
        if !(spare.name.contains(names::JOURNAL) && journals.is_empty()) {
            file_ops::unlink(io, &names::spares(path).join(spare.name)).await.map_err(failed)?;
        }
    }

    // Restore the directories and segments whose creation is only in the journal, so that the listing includes them.
    if !marks::injected_bug!("engine: forget the creations in the journal") && recreate(io, path, &journals).await? {
        entries = file_ops::list(io, path).await.map_err(failed)?;
    }

    // List the partition directories, and remove those of deleted partitions and unfinished moves.
    let starts = kafka_offsets(io, &path.join(names::KAFKA_STARTS)).await;
    let cleaned = kafka_offsets(io, &path.join(names::KAFKA_CLEANED)).await;
    let (incarnation, report) = (checkpoints.incarnation + 1, checkpoints.report.clone());
    let mut found = DataDir { path: path.to_owned(), incarnation, report, ..DataDir::default() };
    let mut unknown = HashMap::new();
    for entry in entries.into_iter().filter(|entry| entry.name != names::PRIVATE) {
        let dir = path.join(&entry.name);
        if !entry.is_dir || (entry.is_link && marks::injected_bug!("engine: skip symlinked directories")) {
            if names::is_partition_dir(&entry.name) {
                let what = if entry.is_link { "a link that does not point to a directory" } else { "not a directory" };
                tracing::warn!("{} has a partition's name and is {what}: it is ignored", dir.display());
            }
            unknown.extend(
                names::parse_partition_dir(&entry.name).filter(|_| entry.is_link).map(|(_, index)| (index, dir)),
            );
            continue;
        }
        if entry.name.ends_with(names::DELETE_SUFFIX) {
            file_ops::remove_dir_all(io, &dir).await.map_err(failed)?;
            continue;
        }
        if let Some((_, partition, uid)) = names::parse_future_dir(&entry.name) {
            file_ops::remove_dir_all(io, &dir).await.map_err(failed)?;
            found.futures.push((uid, partition));
            continue;
        }
        let Some((topic, partition)) = names::parse_partition_dir(&entry.name) else {
            tracing::info!("{} is not a partition: it is ignored", dir.display());
            continue;
        };
        let (topic, hints) = (topic.to_owned(), RecoverHints { is_linked: entry.is_link, ..RecoverHints::default() });
        found.logs.push(FoundLog { topic, partition, uid: None, unreadable: None, hints, name: LogName { dir } });
    }

    // Identify each log, and look up what the checkpoints say about it.
    let uids = read_identities(io, &found.logs).await;
    for (log, uid) in found.logs.iter_mut().zip(uids) {
        // An unreadable log must not be treated as missing, or a new one would take its place.
        let (uid, origin) = uid.unwrap_or_else(|error| {
            log.unreadable = Some(format!("{}: {error}", log.name.dir.join(names::PARTITION_METADATA).display()));
            (None, None)
        });
        log.uid = uid;
        let is_linked = log.hints.is_linked;
        log.hints = RecoverHints { origin, is_linked, ..checkpoints.hints(log.uid.unwrap_or_default(), log.partition) };
        log.hints.closed_by_kafka = closed_by_kafka;
        // Kafka's checkpoints identify logs by name, and are not updated. A native log has replaced the one that they
        // describe.
        if log.hints.origin.is_none()
            || marks::injected_bug!("engine: trust Kafka's offsets of a log with the same name")
        {
            let key = (log.topic.clone(), log.partition);
            log.hints.start = log.hints.start.or_else(|| starts.get(&key).copied());
            log.hints.first_dirty = cleaned.get(&key).copied();
        }
    }

    if was_closed {
        // A log for which this fails has the same error in its recovery, which takes only that log offline.
        let set_aside = async |log: &FoundLog| set_aside_at_clean_end(io, &log.name.dir, &log.hints).await;
        drop(file_ops::for_each_file(io, READ_CONCURRENCY, &found.logs, set_aside, |error| Some(error)).await);
        checkpoints.store(io, path).await.map_err(failed)?;
    }

    // Replay needs to know where each log is, and which unidentified directories could hold a journaled one.
    let logs: HashMap<_, _> =
        found.logs.iter().filter_map(|log| Some(((log.uid?, log.partition), log.name.dir.clone()))).collect();
    let may_be_journaled =
        |log: &&FoundLog| !journals.is_empty() && !log.name.dir.ends_with(super::moves::KAFKA_METADATA);
    for log in found.logs.iter().filter(|log| log.uid.is_none()).filter(may_be_journaled) {
        // A directory whose creation was interrupted has no segment.
        let is_segment = |entry: &DirEntry| matches!(names::FileKind::of(&entry.name), names::FileKind::Segment(_));
        if file_ops::list(io, &log.name.dir).await.map_or(true, |entries| entries.iter().any(is_segment)) {
            unknown.insert(log.partition, log.name.dir.clone());
        }
    }

    // Records whose segment is missing are kept in `-stray` directories before the journals are removed.
    let mut missing = replay(io, &journals, &logs, &unknown, window_bytes).await?;
    let affected = orphans::affected_logs(io, &mut missing, &logs).await?;
    if !affected.is_empty() {
        let wanted = choose(affected).await.into_iter().map(|((uid, partition), topic, label)| {
            let start = checkpoints.hints(uid, partition).start.unwrap_or(0);
            ((uid, partition), (path.join(format!("{topic}-{partition}")), start, label))
        });
        let wanted = BTreeMap::from_iter(wanted);
        let ends = Box::pin(orphans::set_aside(io, &journals, &missing, &wanted, window_bytes)).await?;
        checkpoints.raise(io, &ends, &mut found).await.map_err(failed)?;
    }

    let unclaimed = checkpoints.entries.iter().filter(|(_, _, it)| !logs.contains_key(&(it.uid, it.partition)));
    found.unclaimed = unclaimed.filter_map(|(_, _, entry)| CheckpointedLog::of(path, entry)).collect();
    remove(io, journals).await?;
    remove_unfinished_journals(io, path).await.map_err(failed)?;
    spare::prepare(io, path).await.map_err(failed)?;
    Ok(ScannedDir { dir: found, has_clean_checkpoint: checkpoints.clean_incarnation == Some(checkpoints.incarnation) })
}

/// The topic id of a partition directory, if it has one, and the seal of a native log.
type Identity = io::Result<(Option<[u8; 16]>, Option<TopicSeal>)>;

/// Reads the identities of all logs. The reads are concurrent, because a disk serves many in the time of one.
async fn read_identities(io: &Io, logs: &[FoundLog]) -> Vec<Identity> {
    let read = async |log: &FoundLog| topic_file::read_topic_id(io, &log.name.dir, log.partition).await;
    file_ops::for_each_file(io, READ_CONCURRENCY, logs, read, |error| Some(error)).await
}

/// The directory's journal, or those that an earlier release wrote here, one per shard.
async fn load_journals(io: &Io, data: &Path) -> Result<Vec<(PathBuf, BlockIndex)>, DataDirError> {
    let private = names::private(data);
    let mut journals = Vec::new();
    let entries = match file_ops::list(io, &private).await {
        // The directory does not exist before the first startup.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| DataDirError::Io { path: private.clone(), error })?,
    };
    for entry in entries {
        if entry.name.ends_with(names::JOURNAL) {
            journals.push(load(io, private.join(entry.name)).await?);
        }
    }
    Ok(journals)
}

/// Removes journals that were never complete.
async fn remove_unfinished_journals(io: &Io, data: &Path) -> io::Result<()> {
    let private = names::private(data);
    for entry in file_ops::list(io, &private).await?.into_iter().filter(|entry| entry.name.contains(names::JOURNAL)) {
        file_ops::unlink(io, &private.join(entry.name)).await?;
    }
    Ok(())
}

/// The offsets in one of Kafka's checkpoint files, by topic and partition. Empty if it is missing or invalid.
async fn kafka_offsets(io: &Io, path: &Path) -> HashMap<(String, i32), i64> {
    let text = file_ops::read_whole(io, path, STATE_BYTES_MAX).await;
    let offsets = text.ok().and_then(|text| text_files::offsets(&String::from_utf8(text).ok()?));
    offsets.into_iter().flatten().map(|(topic, partition, offset)| ((topic, partition), offset)).collect()
}

/// The merged checkpoints of all shards that have written to a log directory. For each log, the latest incarnation
/// wins.
#[derive(Default)]
struct Checkpoints {
    incarnation: u64,
    /// The latest incarnation of a file with the clean flag.
    clean_incarnation: Option<u64>,
    /// Each entry with the incarnation and clean flag of its file. After the merge there is one per log, ordered by
    /// [`sort_key`].
    entries: Vec<(u64, bool, CheckpointEntry)>,
    /// The files that were read.
    files: Vec<PathBuf>,
    report: Vec<Repair>,
}

/// A key that sorts like the bytes of the topic id, but with one integer comparison.
fn sort_key(uid: [u8; 16], partition: i32) -> (u128, i32) {
    (u128::from_be_bytes(uid), partition)
}

impl Checkpoints {
    /// Reads and merges all checkpoints.
    async fn load(io: &Io, data: &Path) -> io::Result<Checkpoints> {
        let dir = names::private(data);
        let mut checkpoints = Checkpoints::default();
        for entry in file_ops::list(io, &dir).await?.into_iter().filter(|entry| entry.name.ends_with(names::CHECKPOINT))
        {
            let path = dir.join(&entry.name);
            let file = file_ops::read_whole(io, &path, STATE_BYTES_MAX).await?;
            check_version(&path, &file)?;
            match CheckpointFile::from_file(&file) {
                Ok((file, damage)) => {
                    if let Some((at, reason)) = damage {
                        tracing::warn!(file = %path.display(), at, reason, "checkpoint read from its other copy");
                        let reason = format!("checkpoint, byte {at}, {reason}: using its other copy");
                        checkpoints.report.push(Repair::rebuild(path.clone(), reason));
                    }
                    checkpoints.add(file);
                }
                Err(error) => {
                    tracing::warn!(file = %path.display(), %error, "checkpoint unusable: log recovery takes longer");
                    checkpoints.report.push(Repair::rebuild(
                        path.clone(),
                        format!("checkpoint, {error}: recovery verifies more of the logs"),
                    ));
                }
            }
            checkpoints.files.push(path);
        }

        checkpoints.merge();
        Ok(checkpoints)
    }

    fn has_clean_entry(&self) -> bool {
        self.entries.iter().any(|&(incarnation, clean, _)| clean && incarnation == self.incarnation)
    }

    /// Replaces the files that were read with one merged file that has no clean flag.
    async fn store(&self, io: &Io, data: &Path) -> io::Result<()> {
        self.write(io, data).await?;
        let path = names::merged_checkpoint(data);
        for old in self.files.iter().filter(|old| **old != path) {
            file_ops::unlink(io, old).await?;
        }
        file_ops::sync_dir(io, &names::private(data)).await
    }

    async fn write(&self, io: &Io, data: &Path) -> io::Result<()> {
        let entries = self.entries.iter().map(|&(_, _, entry)| CheckpointEntry { active_bytes: 0, ..entry }).collect();
        // It keeps the previous incarnation, so that the checkpoints of this startup's shards supersede it.
        let file = CheckpointFile { incarnation: self.incarnation, clean: false, entries };
        file_ops::replace(io, &names::merged_checkpoint(data), file.to_file()).await
    }

    /// Durably raises the recovery points of logs to these `ends`. Otherwise a log whose files are restored would reuse
    /// the offsets of the records that were set aside.
    async fn raise(&mut self, io: &Io, ends: &[(LogKey, i64)], found: &mut DataDir) -> io::Result<()> {
        let mut raised = BTreeMap::new();
        for &((uid, partition), durable) in ends {
            let known = self.hints(uid, partition);
            if known.recovery_point < Some(durable) {
                let start = known.start.unwrap_or(0);
                let entry = CheckpointEntry { uid, partition, start, durable, active_bytes: 0, header_proof: None };
                raised.insert((uid, partition), entry);
            }
        }
        if raised.is_empty() {
            return Ok(());
        }

        for log in &mut found.logs {
            if let Some(entry) = log.uid.and_then(|uid| raised.get(&(uid, log.partition))) {
                let recovery_point = Some(entry.durable);
                log.hints = RecoverHints { clean: false, recovery_point, header_proof: None, ..log.hints };
            }
        }
        self.add(CheckpointFile {
            incarnation: self.incarnation,
            clean: false,
            entries: raised.into_values().collect(),
        });
        self.merge();
        self.write(io, &found.path).await
    }

    fn add(&mut self, file: CheckpointFile) {
        self.incarnation = self.incarnation.max(file.incarnation);
        self.clean_incarnation = self.clean_incarnation.max(file.clean.then_some(file.incarnation));
        self.entries.extend(file.entries.into_iter().map(|entry| (file.incarnation, file.clean, entry)));
    }

    /// Keeps each log's entry with the highest incarnation, and of those the one that was added last.
    fn merge(&mut self) {
        self.entries.reverse();
        self.entries.sort_by_key(|(incarnation, _, it)| (sort_key(it.uid, it.partition), Reverse(*incarnation)));
        self.entries.dedup_by_key(|(_, _, it)| sort_key(it.uid, it.partition));
    }

    fn hints(&self, uid: [u8; 16], partition: i32) -> RecoverHints {
        let at =
            self.entries.binary_search_by_key(&sort_key(uid, partition), |(_, _, it)| sort_key(it.uid, it.partition));
        let known = at.ok().map(|at| &self.entries[at]).filter(|_| uid != [0; 16]);
        known.map_or_else(RecoverHints::default, |&(incarnation, clean, entry)| RecoverHints {
            clean: clean && incarnation == self.incarnation,
            recovery_point: Some(entry.durable),
            start: Some(entry.start),
            header_proof: entry.header_proof,
            ..RecoverHints::default()
        })
    }
}
