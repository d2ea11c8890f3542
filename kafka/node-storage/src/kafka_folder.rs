//! Reads the KRaft metadata that Kafka left in the log directories, which lists the topics and their configs. Kafka's
//! metadata files are not modified. The controller decides what to take over (`broker::controller::plan`).

use crate::RecoverError;
use crate::metadata_log::{
    BEFORE_RINGLOG, FILE_BYTES_MAX, FOLDER, MetadataLog, PIECE_BYTES, TOPIC, list, read_at_rest, segment_base, segments,
};
use broker::controller::plan::listed;
use broker::metadata::MetadataImage;
use broker::metadata::replay::Replay;
use broker::metadata::snapshot::SnapshotId;
use engine::io::Op;
use engine::log::{self, DataDir, FoundLog};
use engine::shard::Io;
use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// In the first log directory. Lists Kafka's metadata files that have already been reported to the operator.
const REPORTED: &str = ".ringlog/kafka-metadata";

/// Kafka's segments and snapshots by name, each with its path and size.
type Files = BTreeMap<String, (PathBuf, u64)>;

/// The part of Kafka's metadata that this startup needs.
#[derive(Clone, Debug, Default)]
pub struct Kafka {
    /// `None` if the metadata is missing, unreadable or not needed.
    pub image: Option<Arc<MetadataImage>>,
    /// Whether the metadata files are unchanged since an earlier start reported them.
    pub was_told: bool,
    /// The file names and sizes to store once the takeover is complete.
    files: String,
}

/// Finds Kafka's metadata in `dirs` or in `metadata_dir` (`metadata.log.dir`), and reads it if it has changed or if
/// there is a log that this broker has never served. Logs of topics that Kafka had deleted become stray directories.
/// Logs without a topic id, as before Kafka 2.8, are assigned one.
pub async fn look(
    io: &Io,
    dirs: &mut [DataDir],
    ours: Option<&MetadataLog>,
    metadata_dir: Option<&Path>,
) -> Result<Kafka, RecoverError> {
    let in_dirs = dirs.iter().flat_map(|dir| &dir.logs).filter(|log| log.topic == TOPIC);
    let in_dirs = in_dirs.map(|log| log.name.dir.clone());
    let candidates = metadata_dir.map(|dir| dir.join(FOLDER)).into_iter().chain(in_dirs);
    let mut kafka = Kafka::default();
    let mut found = None;
    for metadata_log_dir in candidates {
        let files = metadata_files(io, &metadata_log_dir, ours).await;
        if !files.is_empty() {
            kafka.files = files.iter().map(|(name, (_, size))| format!("{name} {size}\n")).collect();
            found = Some((metadata_log_dir, files));
            break;
        }
    }
    let last_reported = log::read_whole(io, &dirs[0].path.join(REPORTED), FILE_BYTES_MAX).await.unwrap_or_default();
    kafka.was_told = last_reported == kafka.files.as_bytes();
    let is_new = |log: &FoundLog| log.hints.recovery_point.is_none();
    let has_new = dirs.iter().flat_map(|dir| &dir.logs).any(|log| log.topic != TOPIC && is_new(log));
    // A topic that the image lacks counts as deleted only if the whole metadata log was replayed.
    let mut knows_all = false;
    if let Some((metadata_log_dir, files)) = found.filter(|_| has_new || !kafka.was_told || ours.is_none()) {
        match read(io, &files).await {
            Ok((image, is_whole)) => {
                knows_all = is_whole;
                kafka.image = Some(Arc::new(image));
            }
            Err(reason) => tracing::warn!(
                "Kafka's metadata in {} cannot be read, so settings of topics are not taken over: {reason}",
                metadata_log_dir.display()
            ),
        }
    }
    if has_new {
        give_ids(io, dirs, kafka.image.as_deref()).await?;
        if let Some(image) = kafka.image.as_deref().filter(|_| knows_all) {
            rename_strays(io, dirs, image).await?;
        }
    }
    Ok(kafka)
}

/// Fails if Kafka's metadata assigns partitions to a log directory that is not in `dirs`. They would start empty and
/// reuse offsets. The operator accepts that by creating an empty directory for each partition.
pub async fn refuse_missing(io: &Io, dirs: &[DataDir], kafka: &MetadataImage, node: i32) -> Result<(), RecoverError> {
    let mut ids: Vec<Uuid> = Vec::new();
    for dir in dirs {
        let bytes = log::read_whole(io, &dir.path.join("meta.properties"), FILE_BYTES_MAX).await;
        let text = String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default();
        let id = text.lines().find_map(|line| line.trim().strip_prefix("directory.id="));
        ids.extend(id.and_then(|id| id.parse::<Uuid>().ok()));
    }
    let here: HashSet<(&str, i32)> =
        dirs.iter().flat_map(|dir| &dir.logs).map(|log| (log.topic.as_str(), log.partition)).collect();
    let mut missing: BTreeMap<Uuid, Vec<String>> = BTreeMap::new();
    for topic in kafka.topics() {
        for partition in &topic.partitions {
            let (name, index) = (&*topic.name, partition.partition_id);
            let id = partition.replicas.iter().zip(&partition.directories).find(|(replica, _)| **replica == node);
            // Ids below 100 stand for "not assigned yet" and the like (`DirectoryId.reserved`).
            let id = id.map(|(_, id)| *id).filter(|id| u128::from_be_bytes(id.0) >= 100);
            let id = id.filter(|id| !ids.contains(id) && !here.contains(&(name, index)));
            if let Some(id) = id {
                missing.entry(id).or_default().push(format!("{name}-{index}"));
            }
        }
    }
    let Some((id, names)) = missing.pop_first() else { return Ok(()) };
    let example = dirs.first().map(|dir| dir.path.join(&names[0])).unwrap_or_default();
    Err(RecoverError::MissingDir { id, partitions: listed(&names), example })
}

/// Records that Kafka's metadata has been taken over and reported.
pub async fn told(io: &Io, data_dir: &Path, kafka: &Kafka) {
    if !kafka.was_told {
        // If this write fails, the next start only repeats the report.
        let _ = log::replace(io, &data_dir.join(REPORTED), kafka.files.clone().into_bytes()).await;
    }
}

/// Lists Kafka's segments and snapshots. Empty files are skipped, since our first segment may reuse such a name.
async fn metadata_files(io: &Io, metadata_log_dir: &Path, ours: Option<&MetadataLog>) -> Files {
    let moved =
        ours.filter(|ours| ours.from > 0 && ours.dir() == metadata_log_dir).map(|ours| ours.home.join(BEFORE_RINGLOG));
    let mut files = Files::new();
    for dir in moved.as_deref().into_iter().chain([metadata_log_dir]) {
        for file in list(io, dir).await.unwrap_or_default() {
            if file.len > 0 && MetadataLog::is_kafkas(ours, metadata_log_dir, &file.name) {
                files.insert(file.name.clone(), (dir.join(file.name), file.len));
            }
        }
    }
    files
}

/// Replays Kafka's metadata log in `metadata_log_dir`, up to our first offset. Returns `None` if there is no such log.
pub async fn read_log(io: &Io, metadata_log_dir: &Path, ours: Option<&MetadataLog>) -> Result<Option<Replay>, String> {
    let files = metadata_files(io, metadata_log_dir, ours).await;
    if files.is_empty() { Ok(None) } else { replay(io, &files).await.map(|(kafka, _)| Some(kafka)) }
}

/// The image, and whether all of the log was read and understood.
async fn read(io: &Io, files: &Files) -> Result<(MetadataImage, bool), String> {
    let (kafka, left_bytes) = replay(io, files).await?;
    if kafka.next_offset() == 0 {
        return Err("it contains no complete batch".to_owned());
    }
    Ok((kafka.image().clone(), left_bytes == 0 && kafka.supports_all_records()))
}

/// Replays the files. Also returns the number of trailing bytes that are not a complete batch.
async fn replay(io: &Io, files: &Files) -> Result<(Replay, u64), String> {
    let (mut kafka, mut left_bytes) = (Replay::default(), 0);
    let checkpoints = files.iter().filter_map(|(name, (path, _))| Some((SnapshotId::of_file(name)?.end_offset, path)));
    let mut checkpoints: Vec<_> = checkpoints.filter(|(end, _)| *end > 0).collect();
    checkpoints.sort_unstable();
    while let Some((end, path)) = checkpoints.pop() {
        let bytes = log::read_whole(io, path, FILE_BYTES_MAX).await.map_err(|error| error.to_string());
        match bytes.and_then(|bytes| kafka.restore(end, &bytes).map_err(|error| error.to_string())) {
            Ok(()) => break,
            Err(reason) => tracing::warn!("{} is skipped: {reason}", path.display()),
        }
    }
    let segments = Vec::from_iter(files.iter().filter_map(|(name, (path, _))| Some((segment_base(name)?, path))));
    for (at, (_, path)) in segments.iter().enumerate() {
        // The snapshot covers this whole segment if the next one starts at or below its end offset.
        if segments.get(at + 1).is_some_and(|(next, _)| *next <= kafka.next_offset()) {
            continue;
        }
        let replayed = log::read_through(io, path, PIECE_BYTES, |piece| {
            kafka.batches(piece).map_err(|error| std::io::Error::new(std::io::ErrorKind::InvalidData, error))
        });
        let left = replayed.await.map_err(|error| format!("{}: {error}", path.display()))?;
        // Kafka truncates a torn write at the end of the last segment.
        if left > 0 && at + 1 < segments.len() {
            return Err(format!("{}: the last {left} bytes are not a complete batch", path.display()));
        }
        left_bytes = left;
    }
    Ok((kafka, left_bytes))
}

/// Whether only another broker has written the log: it has no Ringlog recovery point or marker file.
fn is_foreign(log: &FoundLog) -> bool {
    let is_ours = log.hints.recovery_point.is_some() || log.hints.origin.is_some();
    log.topic != TOPIC && !is_ours
}

/// Assigns a topic id to each of Kafka's logs that lacks one. The id comes from Kafka's metadata or from another
/// partition of the topic, or else is generated. After an interruption, the next start reuses the assigned ids.
pub async fn give_ids(io: &Io, dirs: &mut [DataDir], kafka: Option<&MetadataImage>) -> Result<(), RecoverError> {
    let mut ids: HashMap<String, Uuid> = HashMap::new();
    for log in dirs.iter().flat_map(|dir| &dir.logs) {
        ids.extend(log.uid.map(|uid| (log.topic.clone(), Uuid(uid))));
    }
    let mut given: BTreeSet<String> = BTreeSet::new();
    let mut partitions = 0;
    for log in dirs.iter_mut().flat_map(|dir| &mut dir.logs) {
        if log.uid.is_some() || log.unreadable.is_some() || !is_foreign(log) {
            continue;
        }
        let entries = list(io, &log.name.dir).await.unwrap_or_default();
        if segments(&log.name.dir, &entries).is_empty() {
            tracing::info!("{} has a partition's name and no segment: it is ignored", log.name.dir.display());
            continue;
        }
        let id = kafka.and_then(|kafka| kafka.topic(&log.topic)).map(|topic| topic.id);
        let id = id
            .or_else(|| ids.get(&log.topic).copied())
            .unwrap_or_else(|| broker::metadata::random_uuid(&mut || random_id(io)));
        write_topic_id(io, &log.name.dir, id)
            .await
            .map_err(|error| RecoverError::Home { path: log.name.dir.clone(), error })?;
        log.uid = Some(id.0);
        ids.insert(log.topic.clone(), id);
        given.insert(log.topic.clone());
        partitions += 1;
    }
    if !given.is_empty() {
        tracing::debug!(
            "{partitions} partitions of {} topics had no partition.metadata, as those of a Kafka before 2.8: each topic got an id",
            given.len()
        );
    }
    Ok(())
}

/// Writes a log's `partition.metadata`.
pub(crate) async fn write_topic_id(io: &Io, dir: &Path, id: Uuid) -> std::io::Result<()> {
    log::replace(io, &dir.join("partition.metadata"), format!("version: 0\ntopic_id: {id}\n").into_bytes()).await
}

/// Returns 128 bits from the driver's random number generator.
pub fn random_id(io: &Io) -> u128 {
    let half = || u128::from(io.with_driver(|driver| driver.random()));
    half() << 64 | half()
}

/// Renames the partition directories of topics that are not in Kafka's metadata to `-stray`, as Kafka does at startup.
/// Deleted topics are not served and their names can be reused, but no data is removed.
async fn rename_strays(io: &Io, dirs: &mut [DataDir], kafka: &MetadataImage) -> Result<(), RecoverError> {
    let is_unknown =
        |log: &FoundLog, image: &MetadataImage| log.uid.is_some_and(|uid| image.topic_by_id(Uuid(uid)).is_none());
    if !dirs.iter().flat_map(|dir| &dir.logs).any(|log| is_foreign(log) && is_unknown(log, kafka)) {
        return Ok(());
    }
    // An interrupted hand-back may have removed our marker files from the logs of topics that Ringlog created.
    let own = read_at_rest(io, &dirs[0].path, MetadataImage::default()).await?;
    let mut names = Vec::new();
    for dir in dirs {
        let is_stray = |log: &FoundLog| is_foreign(log) && is_unknown(log, kafka) && is_unknown(log, &own);
        let (strays, kept): (Vec<_>, Vec<_>) = std::mem::take(&mut dir.logs).into_iter().partition(is_stray);
        dir.logs = kept;
        for log in &strays {
            // Like Kafka, use a unique suffix: a directory of this name may have been renamed before.
            let to = log::stray_dir(&log.name.dir, &random_id(io).to_be_bytes());
            let renamed = io.call(Op::Rename { from: log.name.dir.clone(), to: to.clone() }).await.result;
            renamed.map_err(|error| RecoverError::Home { path: log.name.dir.clone(), error })?;
            names.push(to.display().to_string());
        }
        if !strays.is_empty() {
            let path = dir.path.clone();
            let synced = io.call(Op::SyncDir { path: path.clone() }).await.result;
            synced.map_err(|error| RecoverError::Home { path, error })?;
        }
    }
    if !names.is_empty() {
        tracing::warn!(
            "{} directories belong to topics that Kafka had deleted or did not know: they are not served and were \
             renamed to end in -stray. Remove them to free their space: {}",
            names.len(),
            listed(&names)
        );
    }
    Ok(())
}

/// Returns the path that Kafka reads from a UTF-8 properties file, which it decodes as ISO 8859-1.
pub fn read_by_kafka(word: &str) -> PathBuf {
    PathBuf::from(word.bytes().map(char::from).collect::<String>())
}
