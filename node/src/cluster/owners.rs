//! Decides at startup which shard of a cluster node recovers each partition.

use super::checkpoints;
use super::quorum_log::Inspected;
use crate::recover::RecoverError;
use crate::shards::ShardSettings;
use broker::PartitionKey;
use broker::metadata::replay::Replay;
use broker::metadata::{MetadataImage, ShardMap};
use engine::shard::Io;

/// The owners that the node's own copy of the metadata implies. Each has its partitions' checkpoint entries when this returns.
pub(crate) async fn choose(
    io: &Io,
    settings: &ShardSettings,
    on_disk: impl Iterator<Item = PartitionKey>,
) -> Result<ShardMap, RecoverError> {
    let shards = u16::try_from(settings.shards).unwrap_or(u16::MAX);
    let map = match shards {
        1 => ShardMap::default(),
        _ => ShardMap::for_recovery(local_image(io, settings).await.as_ref(), on_disk, shards),
    };
    checkpoints::hand_over(io, &settings.data_dirs[0], |key| map.owner(key.topic, key.index, shards)).await?;
    Ok(map)
}

/// It includes uncommitted records. Any choice of owners is correct, so a failure here only costs balance, and is reported when the
/// metadata log is opened.
async fn local_image(io: &Io, settings: &ShardSettings) -> Option<MetadataImage> {
    let log = Inspected::read(io, &settings.data_dirs[0]).await.ok().filter(|log| log.incompleteness().is_none())?;
    let mut replay = Replay::new(MetadataImage::new(settings.broker.clone()));
    if let Some((id, bytes)) = &log.found.snapshot {
        replay.restore(id.offset, bytes).ok()?;
    }
    if log.meets_snapshot() {
        replay.batches(&log.found.log).ok()?;
    }
    Some(replay.image().clone())
}
