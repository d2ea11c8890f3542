//! The hand-back of a node of a multi-node cluster. Its metadata log is in Kafka's format and the controllers own the
//! metadata, so no checkpoint is written. Its logs may end with uncommitted records: Kafka gets the high watermarks,
//! and truncates as any follower does.
//!
//! The log directories belong to Ringlog until the last [step](super::steps), and each step is idempotent.

use super::steps::{self, Job, PreparedLog, Report};
use super::{HandBackError, print_line, print_unenforced_rules};
use broker::PartitionKey;
use broker::metadata::MetadataImage;
use broker::metadata::features::RINGLOG_VERSION;
use engine::io::Op;
use engine::log::{self, FoundLog};
use engine::shard::Io;
use node_storage::metadata_log::{self, FOLDER};
use node_storage::quorum_log::{Inspected, QuorumLog};
use node_storage::{checkpoints, member};
use protocol::Uuid;
use std::path::Path;
use std::sync::Arc;

/// Kafka's files in the metadata log directory that Ringlog's appends and truncations do not update. Kafka rebuilds
/// them at every start.
const STALE_SUFFIXES: [&str; 5] = [".index", ".timeindex", ".snapshot", ".part", "leader-epoch-checkpoint"];

/// Hands back the node's log directories. Returns `None` after a dry run.
///
/// Without a `server.properties` it is unknown whether every acknowledged record was flushed, so Kafka gets broker
/// epoch -1.
pub(super) async fn hand_back(
    io: &Io,
    job: &Job,
    has_file: bool,
    dry_run: bool,
    shown: &str,
) -> Result<Option<Report>, HandBackError> {
    let home = &job.folders[0].path;
    if !member::is_member(home) || *home != job.metadata.path {
        return Err(steps::misplaced_metadata(job));
    }
    steps::check_log_dirs(io, job).await?;
    check_features(io, home).await?;
    if dry_run {
        print_line(&format!("{shown} would go back to Kafka, as node {} of its cluster.", job.settings.node_id));
        return Ok(None);
    }
    let dirs = steps::scan(io, job).await?;
    let is_partition = |log: &FoundLog| log.topic != metadata_log::TOPIC;
    let found: Vec<FoundLog> = dirs.iter().flat_map(|dir| dir.logs.clone()).filter(is_partition).collect();
    let partition_dirs: Vec<_> = found.iter().map(|log| log.name.dir.clone()).collect();
    print_line(&format!(
        "{shown} goes back to Kafka, as node {} of its cluster: {} replicas.",
        job.settings.node_id,
        found.len()
    ));
    let image = close_metadata(io, job)
        .await
        .map_err(|why| HandBackError::InTheWay(format!("{}: {why}", home.join(FOLDER).display())))?;
    print_unenforced_rules(image.as_ref());
    steps::refuse_missing(image.as_ref(), &dirs, |replicas| replicas == [job.settings.node_id])?;
    if let Some(copy) = image.iter().flat_map(MetadataImage::topics).find(|topic| topic.settings.is_mirrored) {
        return Err(HandBackError::InTheWay(format!(
            "{} is a mirror topic, which Kafka would let producers write to. Start Ringlog, and run `ringlog mirror cutover` first",
            copy.name
        )));
    }
    let logs = steps::prepare_all(io, job, found.into_iter().filter(|log| log.uid.is_some()).collect()).await?;
    if let Some(image) = image.as_ref().filter(|_| has_file) {
        metadata_log::share::complete_for_kafka(io, home, image).await.map_err(HandBackError::unusable)?;
    }
    // Each checkpointed high watermark is clamped between the log start offset and the log end offset.
    let high_watermarks = checkpoints::high_watermarks(io, home).await.map_err(HandBackError::unusable)?;
    let committed = |log: &PreparedLog| {
        let offset = high_watermarks.get(&PartitionKey { topic: Uuid(log.found.uid?), index: log.found.partition });
        Some(offset.unwrap_or(0).min(log.end?).max(log.start))
    };
    for log_dir in &job.folders {
        steps::write_offsets(io, &log_dir.path, &logs, &committed).await.map_err(HandBackError::unusable)?;
    }
    let ids: Vec<Uuid> = job.folders.iter().map(|log_dir| log_dir.id).collect();
    let predecessors = member::predecessors(io, home).await.map_err(HandBackError::unusable)?;
    let epoch = image.and_then(|image| predecessors.last_epoch_if_no_data_lost(&image, &ids));
    steps::release_dirs(io, job, &partition_dirs, Some(epoch.filter(|_| has_file).unwrap_or(-1))).await?;
    Ok(Some(Report::default()))
}

/// Kafka cannot join a cluster that has finalized `ringlog.version`. An unreadable log is left to [`close_metadata`].
async fn check_features(io: &Io, home: &Path) -> Result<(), HandBackError> {
    let image = Inspected::read(io, home).await.ok().and_then(|log| log.image(MetadataImage::default()));
    if image.is_some_and(|image| image.features().contains_key(RINGLOG_VERSION)) {
        return Err(HandBackError::InTheWay(format!(
            "the cluster has finalized {RINGLOG_VERSION}, so Kafka cannot join it. Start this node, disable the feature, and hand \
             back again:\nringlog kafka-features --bootstrap-server HOST:PORT disable --feature {RINGLOG_VERSION}"
        )));
    }
    Ok(())
}

/// Truncates the metadata log to its last complete batch. Returns its image, or `None` if it has records that only
/// Kafka can read.
async fn close_metadata(io: &Io, job: &Job) -> Result<Option<MetadataImage>, Box<dyn std::error::Error>> {
    let (log, _) = QuorumLog::open(io, &job.metadata.path).await?;
    remove_stale_files(io, &log.dir).await?;
    Ok(Inspected::read(io, &job.metadata.path).await?.image(MetadataImage::new(Arc::clone(&job.settings))))
}

/// Removes the [`STALE_SUFFIXES`] files of the metadata log in `dir`.
pub(super) async fn remove_stale_files(io: &Io, dir: &Path) -> Result<(), Box<dyn std::error::Error>> {
    for entry in metadata_log::list(io, dir).await? {
        if STALE_SUFFIXES.iter().any(|end| entry.name.ends_with(end)) {
            log::unlink(io, &dir.join(entry.name)).await?;
        }
    }
    io.call(Op::SyncDir { path: dir.to_owned() }).await.result?;
    Ok(())
}
