//! Decides at startup which shard of a cluster node recovers each partition.

use super::files;
use super::quorum_log::Inspected;
use crate::shards::ShardSettings;
use broker::PartitionKey;
use broker::metadata::replay::Replay;
use broker::metadata::{MetadataImage, ShardMap};
use engine::shard::Io;

/// The owners that the node's own copy of the metadata implies. Any choice is correct, so failures here only cost balance, and are
/// reported when the metadata log is opened.
pub(crate) async fn choose(io: &Io, settings: &ShardSettings, on_disk: impl Iterator<Item = PartitionKey>) -> ShardMap {
    let shards = u16::try_from(settings.shards).unwrap_or(u16::MAX);
    if shards == 1 {
        return ShardMap::default();
    }
    let map = ShardMap::for_recovery(local_image(io, settings).await.as_ref(), on_disk, shards);
    if let Err(error) = files::hand_over_high_watermarks(io, &settings.data_dirs[0], &map, shards).await {
        tracing::warn!(
            "cannot move checkpoint entries between shards: {error}. A crash before the next checkpoint may lose high watermarks \
             and the marks of incomplete logs"
        );
    }
    map
}

/// It includes uncommitted records.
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
