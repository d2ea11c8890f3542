//! Keeps a hand-back from losing records that exist only in Ringlog's bucket, which Kafka cannot read.

use super::HandBackError;
use broker::metadata::MetadataImage;
use engine::internal::read_remote_state;
use engine::shard::Io;
use node_storage::metadata_log;
use std::path::Path;

/// Refuses a partition whose log starts below its first segment file. It needs no recovery, so a dry run can use it.
pub(super) async fn check_files(io: &Io, dir: &Path) -> Result<(), HandBackError> {
    let Some(log_start) = log_start(io, dir).await? else { return Ok(()) };
    let entries = metadata_log::list(io, dir).await.map_err(HandBackError::unusable)?;
    let first_base = entries.iter().filter_map(|entry| entry.name.strip_suffix(".log")?.parse::<i64>().ok()).min();
    first_base.map_or(Ok(()), |local_start| check(dir, log_start, local_start))
}

/// The same for a recovered log, which may start above segment files whose deletion was interrupted.
pub(super) async fn check_log(io: &Io, dir: &Path, local_start: i64) -> Result<(), HandBackError> {
    log_start(io, dir).await?.map_or(Ok(()), |log_start| check(dir, log_start, local_start))
}

/// The log start offset including the remote tier, if the partition has one.
async fn log_start(io: &Io, dir: &Path) -> Result<Option<i64>, HandBackError> {
    let state = read_remote_state(io, dir).await.map_err(HandBackError::unusable)?;
    Ok(state.map(|state| broker::internal::remote_log_start(&state)))
}

fn check(dir: &Path, log_start: i64, local_start: i64) -> Result<(), HandBackError> {
    if log_start >= local_start {
        return Ok(());
    }
    Err(HandBackError::InTheWay(format!(
        "{}: the offsets {log_start} to {} exist only in the bucket, which Kafka cannot read. Start Ringlog, and copy \
         the records that you need with a consumer or MirrorMaker. Then disable tiered storage for each such topic, which DELETES \
         them, and hand back again:\nringlog configs set topic TOPIC remote.storage.enable=false \
         remote.log.delete.on.disable=true",
        dir.display(),
        local_start - 1
    )))
}

/// What the operator must know if the cluster has used its bucket.
pub(super) fn notice(image: &MetadataImage) -> Option<String> {
    broker::internal::may_have_remote_objects(image).then(|| {
        format!(
            "Kafka gets all topics without tiered storage. What the bucket has under {}/ is not needed any more.",
            image.cluster_id().unwrap_or_default()
        )
    })
}
