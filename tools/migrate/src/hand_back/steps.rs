//! The steps of a hand-back. All I/O goes through a driver, so that a test can cut the power after each operation.
//!
//! | step | state after a crash that follows it |
//! |---|---|
//! | The logs are opened, as at a start | Ringlog owns the log directories |
//! | Kafka's indexes, snapshots and offset checkpoints are written | The same: Ringlog ignores these files |
//! | A checkpoint is written to `__cluster_metadata-0` | The same: Ringlog skips it, and a retry writes another |
//! | Ringlog's files are removed from partition directories | The same, but the logs count as created by Kafka |
//! | `.kafka_cleanshutdown` is written | The same |
//! | `.ringlog` is removed, last where the metadata log is | Kafka owns the directories once all are gone |
//! | Ringlog's metadata log is removed, if Kafka's is elsewhere | Until then Kafka refuses to start, naming it |
//!
//! So after a crash at any point the operator can run the command again, or start Ringlog.

#[doc(hidden)]
pub use crate::compat::in_steps::*;

use super::HandBackError;
use broker::controller::plan::listed;
use broker::hand_back::{HandBack, LogPlacement, bootstrap};
use broker::metadata::MetadataImage;
use broker::metadata::quorum::QuorumState;
use broker::metadata::replay::Replay;
use broker::partition::kafka_snapshot;
use broker::partition::lifecycle::recover_producers;
use broker::{BrokerSettings, LogId};
use engine::internal::REPLAY_WINDOW_BYTES;
use engine::io::Op;
use engine::log::{self, DataDir, FoundLog, RecoverHints, RecoveredLog};
use engine::shard::{Io, join_bounded};
use node_storage::data_dir::{KAFKA_WAS_HERE, NOT_BY_FIRST};
use node_storage::metadata_log::{self, FOLDER, MetadataLog, released};
use node_storage::quorum_log::QuorumLog;
use node_storage::{journal, kafka_folder};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// This file exists while a start has found topics that are not yet in the metadata.
const TAKEOVER_MARKER: &str = ".ringlog/take-over";
/// The number of logs that are processed concurrently.
const CONCURRENCY: usize = 32;
/// Suffixes of directories that Kafka tolerates in a log directory although they are not partitions.
const KAFKA_TOLERATED_SUFFIXES: [&str; 4] = ["-delete", "-future", "-stray", "remote-log-index-cache"];

/// One log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// Its path.
    pub path: PathBuf,
    /// Its `directory.id`.
    pub id: Uuid,
}

/// The inputs of a hand-back.
#[derive(Clone, Debug)]
pub struct Job {
    /// All log directories. The first has Ringlog's metadata log.
    pub folders: Vec<LogDir>,
    /// Where Kafka has, or will have, its metadata log.
    pub metadata: LogDir,
    /// The voters to use if Kafka has no metadata log yet; `None` without a `server.properties`.
    pub voters: Option<QuorumState>,
    /// The broker's own settings.
    pub settings: Arc<BrokerSettings>,
}

/// The contents of Ringlog's and Kafka's metadata logs.
#[derive(Clone, Debug)]
pub struct MetadataLogs {
    /// Ringlog's metadata; `None` if this broker never served the log directories.
    pub image: Option<MetadataImage>,
    /// Kafka's metadata as of the takeover.
    pub kafka: Option<Replay>,
    /// Ringlog's metadata log, if it is in Kafka's metadata log directory.
    pub in_place: Option<MetadataLog>,
    /// Ringlog's metadata log, if it is in another log directory, where Kafka does not tolerate one.
    pub in_the_way: Option<MetadataLog>,
}

/// The result of a hand-back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Topic settings that were dropped because Kafka does not know them.
    pub left_out: BTreeSet<String>,
    /// Partition directories that belong to no topic.
    pub strays: Vec<String>,
}

/// A log whose files for Kafka have been written.
#[derive(Clone, Debug)]
pub(super) struct PreparedLog {
    pub(super) found: FoundLog,
    pub(super) start: i64,
    /// The log end offset; `None` for a read-only log, to which Ringlog never appended.
    pub(super) end: Option<i64>,
    first_dirty: i64,
    leader_epoch: i32,
}

/// Opens the log directories as a start does: replays the journals and resolves interrupted moves. The result has all
/// logs except the metadata log.
pub async fn open(io: &Io, job: &Job) -> Result<Vec<DataDir>, HandBackError> {
    let data = &job.folders[0].path;
    let mut dirs = scan(io, job).await?;
    // Opening the metadata log truncates what a crash left after its last batch.
    if let Some(ours) = MetadataLog::find(io, data).await.map_err(HandBackError::unusable)? {
        ours.prepare(io, &dirs[0]).await.map_err(HandBackError::unusable)?;
        let damaged = |error| {
            HandBackError::InTheWay(format!("{}: {error}. `ringlog verify` says what is damaged", ours.dir().display()))
        };
        QuorumLog::open(io, data).await.map_err(damaged)?;
        super::member::remove_stale_files(io, &ours.dir()).await.map_err(HandBackError::unusable)?;
    } else {
        released::open(io, data, MetadataImage::default()).await.map_err(HandBackError::unusable)?;
    }
    for dir in &mut dirs {
        dir.logs.retain(|log| log.name.dir.file_name().is_none_or(|name| name != FOLDER));
    }
    Ok(dirs)
}

/// Lists the logs, after replaying the journals and resolving interrupted moves between log directories.
pub(super) async fn scan(io: &Io, job: &Job) -> Result<Vec<DataDir>, HandBackError> {
    let mut dirs = Vec::new();
    let owner = journal::Owner { home: &job.folders[0].path, node_id: None };
    for log_dir in &job.folders {
        dirs.push(journal::scan(io, &log_dir.path, owner, REPLAY_WINDOW_BYTES).await.map_err(HandBackError::unusable)?);
    }
    log::settle_moves(io, &mut dirs).await.map_err(HandBackError::unusable)?;
    Ok(dirs)
}

/// Reads both metadata logs and changes nothing.
pub async fn read_metadata(io: &Io, job: &Job) -> Result<MetadataLogs, HandBackError> {
    let home = &job.folders[0].path;
    let image = metadata_log::read_at_rest(io, home, MetadataImage::new(Arc::clone(&job.settings))).await;
    let image = image.map_err(|error| HandBackError::InTheWay(error.to_string()))?;
    let mut in_place =
        MetadataLog::find(io, home).await.map_err(HandBackError::unusable)?.filter(|ours| ours.home == *home);
    let metadata_log_dir = job.metadata.path.join(FOLDER);
    let in_the_way = in_place.take_if(|ours| ours.dir() != metadata_log_dir);
    if in_the_way.as_ref().is_some_and(|ours| ours.from > 0) {
        return Err(misplaced_metadata(job));
    }
    let kafka = match kafka_folder::read_log(io, &metadata_log_dir, in_place.as_ref()).await {
        // Ringlog's log continues Kafka's, so it has everything except the settings that never applied here.
        Ok(None) | Err(_) if in_place.as_ref().is_some_and(|ours| ours.from > 0) => Some(Replay::new(image.clone())),
        Ok(kafka) => kafka,
        Err(error) => {
            return Err(HandBackError::InTheWay(format!(
                "{}: {error}. Kafka's own metadata cannot be read, and everything in it other than topics would be \
                 lost. Move the directory away to go back without it",
                metadata_log_dir.display()
            )));
        }
    };
    // A log that was only formatted has no metadata.
    let kafka = kafka.filter(|log| log.next_offset() > 0);
    Ok(MetadataLogs { image: Some(image).filter(|image| image.end_offset() > 0), kafka, in_place, in_the_way })
}

pub(super) fn misplaced_metadata(job: &Job) -> HandBackError {
    HandBackError::InTheWay(format!(
        "the metadata log is in {0}, and Kafka would look for it in {1}. Set this in the file, and hand back again:\nmetadata.log.dir={0}",
        job.folders[0].path.display(),
        job.metadata.path.display()
    ))
}

/// Fails if Kafka would not start or would lose data. It changes nothing.
pub async fn check(io: &Io, job: &Job, known: &MetadataLogs) -> Result<(), HandBackError> {
    let pending = job.folders[0].path.join(TAKEOVER_MARKER);
    if log::read_whole(io, &pending, u64::MAX).await.is_ok() {
        return Err(HandBackError::InTheWay(format!(
            "a start of Ringlog has not taken over all topics yet ({}). Start it once more and stop it, then hand back",
            pending.display()
        )));
    }
    check_log_dirs(io, job).await?;
    check_metadata(job, known)
}

/// Refuses directories that Kafka does not accept beside partitions, and partitions whose oldest records it cannot
/// read.
pub(super) async fn check_log_dirs(io: &Io, job: &Job) -> Result<(), HandBackError> {
    for log_dir in &job.folders {
        let done = io.call(Op::List { path: log_dir.path.clone(), entries: Vec::new() }).await;
        let Op::List { entries, .. } = done.op else { unreachable!("a completion returns its op") };
        for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != ".ringlog") {
            if !log::is_partition_dir(&entry.name)
                && !KAFKA_TOLERATED_SUFFIXES.iter().any(|end| entry.name.ends_with(end))
            {
                let path = log_dir.path.join(&entry.name);
                return Err(HandBackError::InTheWay(format!(
                    "Kafka does not start while there is a directory in log.dirs that is not a partition. Move {} away, and hand back again",
                    path.display()
                )));
            }
            if !KAFKA_TOLERATED_SUFFIXES.iter().any(|end| entry.name.ends_with(end)) {
                super::tiered::check_files(io, &log_dir.path.join(&entry.name)).await?;
            }
        }
    }
    Ok(())
}

fn check_metadata(job: &Job, known: &MetadataLogs) -> Result<(), HandBackError> {
    // Ringlog never served these directories, so only its files are removed and Kafka finds its metadata unchanged.
    let Some(image) = &known.image else { return Ok(()) };
    let Some(kafka) = &known.kafka else {
        return match job.voters {
            Some(_) => Ok(()),
            None => Err(HandBackError::InTheWay(
                "Kafka has no metadata log yet, and its controller address must come from its server.properties. \
                 Name that instead of the directory: ringlog hand-back server.properties"
                    .to_owned(),
            )),
        };
    };
    // Ringlog continued Kafka's log in place, which it does only if this node was the only one in it.
    if known.in_place.is_some() {
        return Ok(());
    }
    let voters = kafka.image().quorum().voters();
    let node = job.settings.node_id;
    let is_other = |id: &i32| *id != node;
    // A `server.properties` defines the voters from now on. Without one, those in Kafka's log remain.
    let is_sole_voter = job.voters.is_some()
        || !(kafka.image().members().controllers.keys().any(is_other)
            || kafka.image().quorum().last_election_voters().iter().any(is_other));
    if !is_sole_voter || voters.iter().any(|voter| *voter != (node, job.metadata.id)) {
        return Err(HandBackError::InTheWay(format!(
            "Kafka's metadata log in {} has other voters than this node, so it does not decide alone which topics \
             there are: topics created here since would be treated as stray. Move that directory away, and hand back with a \
             file that names this node alone",
            job.metadata.path.display()
        )));
    }
    let foreign_partitions = foreign_partitions(image, kafka, node);
    if !foreign_partitions.is_empty() {
        return Err(HandBackError::InTheWay(format!(
            "Kafka's metadata in {} has partitions that exist on other brokers only, and Kafka would lose them: {}. \
             To go back without them, move that directory away, and hand back with a file that names this node \
             alone; or copy what was created here into the cluster, with MirrorMaker for example",
            job.metadata.path.join(FOLDER).display(),
            listed(&foreign_partitions)
        )));
    }
    if !kafka.supports_all_records() {
        return Err(HandBackError::InTheWay(format!(
            "Kafka's metadata in {} was written by a newer Kafka than this Ringlog knows: parts of it would \
             be lost. A newer Ringlog can hand the directory back",
            job.metadata.path.display()
        )));
    }
    Ok(())
}

/// The partitions that have no replica on this node in Kafka's metadata. It omits topics that were deleted under
/// Ringlog, since their loss is intended.
fn foreign_partitions(image: &MetadataImage, kafka: &Replay, node: i32) -> Vec<String> {
    let mut names = Vec::new();
    for topic in kafka.image().topics() {
        let others: Vec<_> = topic.partitions.iter().filter(|p| !p.replicas.contains(&node)).collect();
        let was_here = others.len() < topic.partitions.len();
        if !(was_here && image.topic_by_id(topic.id).is_none()) {
            names.extend(others.iter().map(|other| format!("{}-{}", topic.name, other.partition_id)));
        }
    }
    names
}

/// Converts the log directories for Kafka. `dirs` is the result of [`open`].
pub async fn convert(io: &Io, job: &Job, known: &MetadataLogs, dirs: Vec<DataDir>) -> Result<Report, HandBackError> {
    let mut done = Report::default();
    let mut broker_epoch = -1;
    refuse_missing(known.image.as_ref(), &dirs, |_| true)?;
    let found: Vec<FoundLog> = dirs.into_iter().flat_map(|dir| dir.logs).collect();
    let mut partition_dirs: Vec<PathBuf> = found.iter().map(|log| log.name.dir.clone()).collect();
    if let Some(image) = &known.image {
        let is_served = |log: &FoundLog| {
            let topic = log.uid.and_then(|uid| image.topic_by_id(Uuid(uid)));
            topic.is_some_and(|topic| topic.partition(log.partition).is_some())
        };
        let (served, strays): (Vec<_>, Vec<_>) = found.into_iter().partition(is_served);
        done.strays = strays.iter().map(|log| log.name.dir.display().to_string()).collect();
        let logs = prepare_all(io, job, served).await?;
        for log_dir in &job.folders {
            write_offsets(io, &log_dir.path, &logs, &|log| log.end).await.map_err(HandBackError::unusable)?;
        }
        let checkpoint = write_metadata(io, job, known, image, &logs).await.map_err(HandBackError::unusable)?;
        (done.left_out, broker_epoch) = checkpoint;
        partition_dirs.push(job.metadata.path.join(FOLDER));
    }
    release_dirs(io, job, &partition_dirs, known.image.as_ref().map(|_| broker_epoch)).await?;
    if let Some(ours) = &known.in_the_way {
        log::remove_at_once(io, &ours.home, FOLDER).await.map_err(HandBackError::unusable)?;
    }
    Ok(done)
}

/// Removes Ringlog's files from `partition_dirs` and from the log directories. With a `broker_epoch`, Kafka sees a
/// clean shutdown in that epoch.
pub(super) async fn release_dirs(
    io: &Io,
    job: &Job,
    partition_dirs: &[PathBuf],
    broker_epoch: Option<i64>,
) -> Result<(), HandBackError> {
    let removed = join_bounded(CONCURRENCY, partition_dirs.iter().map(|dir| log::remove_our_files(io, dir))).await;
    removed.into_iter().collect::<Result<Vec<_>, _>>().map_err(HandBackError::unusable)?;
    // The directory with the metadata log goes last, so that a retry after a crash still finds the others.
    for log_dir in job.folders.iter().rev() {
        if let Some(broker_epoch) = broker_epoch {
            let text = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
            log::replace(io, &log_dir.path.join(KAFKA_WAS_HERE), text.into_bytes())
                .await
                .map_err(HandBackError::unusable)?;
        }
        log::remove_private_dir(io, &log_dir.path).await.map_err(HandBackError::unusable)?;
    }
    Ok(())
}

/// Refuses a partition that had records and whose directory is missing: Kafka would silently recreate it empty.
/// `is_only_copy` is called with the partition's replicas.
pub(super) fn refuse_missing(
    image: Option<&MetadataImage>,
    dirs: &[DataDir],
    is_only_copy: impl Fn(&[i32]) -> bool,
) -> Result<(), HandBackError> {
    let Some(image) = image else { return Ok(()) };
    let is_found = |uid, partition| {
        dirs.iter().flat_map(|dir| &dir.logs).any(|log| (log.uid, log.partition) == (Some(uid), partition))
    };
    for lost in dirs.iter().flat_map(|dir| &dir.unclaimed).filter(|lost| !lost.offsets.is_empty()) {
        let topic = image
            .topic_by_id(Uuid(lost.uid))
            .filter(|topic| topic.partition(lost.partition).is_some_and(|it| is_only_copy(&it.replicas)));
        if let Some(topic) = topic.filter(|_| !is_found(lost.uid, lost.partition)) {
            return Err(HandBackError::InTheWay(format!(
                "the directory of {}-{} is missing in {}, and it had records. Start Ringlog: it reports how to recover",
                topic.name,
                lost.partition,
                lost.data.display()
            )));
        }
    }
    Ok(())
}

/// Recovers every log and writes Kafka's files for it. A corrupt log aborts the hand-back while Ringlog still owns the
/// directories.
pub(super) async fn prepare_all(io: &Io, job: &Job, found: Vec<FoundLog>) -> Result<Vec<PreparedLog>, HandBackError> {
    // Logs move between log directories, so a single unvalidated directory makes all logs suspect.
    let mut is_validated = true;
    for log_dir in &job.folders {
        is_validated &= has_only_validated_batches(io, &log_dir.path).await;
    }
    let prepared = join_bounded(CONCURRENCY, found.into_iter().map(|log| prepare(io, log, is_validated))).await;
    let mut logs = prepared.into_iter().collect::<Result<Vec<_>, _>>()?;
    client::sort::by(&mut logs, |a, b| (&a.found.topic, a.found.partition).cmp(&(&b.found.topic, b.found.partition)));
    Ok(logs)
}

async fn prepare(io: &Io, found: FoundLog, is_validated: bool) -> Result<PreparedLog, HandBackError> {
    let mut log = log::recover(io, found.name.clone(), found.hints).await.map_err(HandBackError::unusable)?;
    if !is_validated && !log.read_only && log.repack_for_kafka(io).await.map_err(HandBackError::unusable)? {
        let hints = RecoverHints { clean: false, header_proof: None, ..found.hints };
        log = log::recover(io, found.name.clone(), hints).await.map_err(HandBackError::unusable)?;
    }
    if log.read_only && !log.is_of_old_format {
        let damage = log
            .damage
            .first()
            .map(|(file, damage)| format!("{}: byte {}: {}", file.display(), damage.position, damage.reason));
        let other = || log.report.last().map(|repair| format!("{}: {}", repair.file.display(), repair.reason));
        return Err(HandBackError::InTheWay(format!(
            "{}. Kafka would not see this, and serve what is there or truncate the log. `ringlog verify` reports how \
             to recover; or delete the topic here first",
            damage.or_else(other).unwrap_or_else(|| found.name.dir.display().to_string())
        )));
    }
    super::tiered::check_log(io, &found.name.dir, log.start).await?;
    write_for_kafka(io, &mut log).await?;
    let leader_epoch = log.epochs.entries().last().map_or(-1, |(epoch, _)| *epoch);
    let end = (!log.read_only).then_some(log.end);
    Ok(PreparedLog { start: log.start, end, first_dirty: log.first_dirty(), leader_epoch, found })
}

/// Whether the log directory was created or taken over by a release that accepts only batches that Kafka's consumers
/// can read.
async fn has_only_validated_batches(io: &Io, data: &Path) -> bool {
    log::read_whole(io, &data.join(NOT_BY_FIRST), u64::MAX).await.is_ok()
}

/// Writes Kafka's files for a log. Open transactions stay open: Kafka's coordinator resumes where Ringlog's stopped.
async fn write_for_kafka(io: &Io, log: &mut RecoveredLog) -> Result<(), HandBackError> {
    let (topic_id, snapshot, batches) =
        (Uuid(log.uid), log.snapshot.take(), std::mem::take(&mut log.batches_after_snapshot));
    let recovered = broker::RecoveredLog {
        log: LogId(0),
        topic: String::new(),
        topic_id,
        partition: log.partition,
        snapshot,
        batches,
    };
    let producers = recover_producers(&recovered, log.first_dirty(), io.wall().0)
        .map_err(|error| HandBackError::InTheWay(format!("{}: {error}", log.name.dir.display())))?;
    log.write_for_kafka(io, kafka_snapshot::encode(&producers), &kafka_snapshot::aborted(&producers))
        .await
        .map_err(HandBackError::unusable)
}

/// Writes Kafka's four offset checkpoint files in the log directory `data`. `committed` gives a log's high watermark.
pub(super) async fn write_offsets(
    io: &Io,
    data: &Path,
    logs: &[PreparedLog],
    committed: &dyn Fn(&PreparedLog) -> Option<i64>,
) -> std::io::Result<()> {
    let here: Vec<&PreparedLog> = logs.iter().filter(|log| log.found.name.data_dir() == data).collect();
    let write = |name: &str, offset: &dyn Fn(&PreparedLog) -> Option<i64>| {
        let lines = here.iter().filter_map(|log| Some((log.found.topic.as_str(), log.found.partition, offset(log)?)));
        let lines: Vec<_> = lines.collect();
        (data.join(name), log::offsets_text(lines.into_iter()).into_bytes())
    };
    for (path, bytes) in [
        write("recovery-point-offset-checkpoint", &|log| log.end),
        write("replication-offset-checkpoint", committed),
        write("log-start-offset-checkpoint", &|log| Some(log.start).filter(|start| *start > 0)),
        write("cleaner-offset-checkpoint", &|log| Some(log.first_dirty).filter(|offset| *offset > 0)),
    ] {
        log::replace(io, &path, bytes).await?;
    }
    Ok(())
}

/// Writes the metadata checkpoint from which Kafka learns the topics. Returns the dropped settings and the broker epoch
/// in the checkpoint.
async fn write_metadata(
    io: &Io,
    job: &Job,
    known: &MetadataLogs,
    image: &MetadataImage,
    logs: &[PreparedLog],
) -> std::io::Result<(BTreeSet<String>, i64)> {
    let id_of = |dir: &Path| job.folders.iter().find(|log_dir| log_dir.path == dir).map(|log_dir| log_dir.id);
    let placements = logs.iter().filter_map(|log| {
        let directory = id_of(log.found.name.data_dir())?;
        Some(((Uuid(log.found.uid?), log.found.partition), LogPlacement { directory, leader_epoch: log.leader_epoch }))
    });
    let placements: BTreeMap<(Uuid, i32), LogPlacement> = placements.collect_map();
    let kafka = known.kafka.clone().unwrap_or_default();
    let directories: Vec<Uuid> = job.folders.iter().map(|log_dir| log_dir.id).collect();
    let (mut quorum, mut end) = match &known.kafka {
        Some(kafka) => (kafka.image().quorum().clone(), kafka.next_offset()),
        None => (job.voters.clone().unwrap_or_default(), image.end_offset()),
    };
    if known.in_place.is_some() {
        (quorum.epoch, end) = (image.quorum().epoch, image.end_offset());
    }

    // A log that continues Kafka's began with Kafka's levels, so every difference is an operator's change.
    let mut before = kafka.image().clone();
    if known.in_place.is_some() && before.metadata_version() > 0 {
        for name in kafka.image().features().keys().chain(image.features().keys()) {
            let level = image.features().get(name).copied().unwrap_or(0);
            before.apply(&broker::metadata::record::feature(name, level)).map_err(std::io::Error::other)?;
        }
    }

    let hand_back = HandBack {
        image,
        before: &before,
        quorum: &quorum,
        directories: &directories,
        logs: &placements,
        end,
        now_ms: io.wall().0,
    };
    let checkpoint = hand_back.checkpoint();
    let metadata_log_dir = job.metadata.path.join(FOLDER);
    io.call(Op::MakeDir { path: metadata_log_dir.clone() }).await.result?;
    io.call(Op::SyncDir { path: job.metadata.path.clone() }).await.result?;
    let homes = job.folders.iter().chain([&job.metadata]).map(|log_dir| log_dir.path.join("bootstrap.checkpoint"));
    for path in homes.collect_set() {
        if log::read_whole(io, &path, u64::MAX).await.is_err() {
            log::replace(io, &path, bootstrap(io.wall().0)).await?;
        }
    }
    log::replace(io, &metadata_log_dir.join(checkpoint.name), checkpoint.bytes).await?;
    Ok((checkpoint.left_out, checkpoint.broker_epoch))
}
