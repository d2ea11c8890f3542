//! Decides at startup which shard of a cluster node recovers each partition.

use crate::shard_settings::ShardSettings;
use broker::PartitionKey;
use broker::metadata::{MetadataImage, ShardMap};
use engine::shard::Io;
use node_storage::{RecoverError, checkpoints};

/// Assigns partitions to shards, based on the node's local metadata, and moves each partition's high watermark
/// checkpoint entries to the file of its shard.
///
/// Any choice of owners is correct, so a missing or outdated `image` only costs balance.
pub(crate) async fn choose(
    io: &Io,
    settings: &ShardSettings,
    image: Option<&MetadataImage>,
    on_disk: impl Iterator<Item = PartitionKey>,
) -> Result<ShardMap, RecoverError> {
    let shards = u16::try_from(settings.shards).unwrap_or(u16::MAX);
    let map = match shards {
        1 => ShardMap::default(),
        _ => ShardMap::for_recovery(image, on_disk, shards),
    };
    checkpoints::hand_over(io, &settings.data_dirs[0], |key| map.owner(key.topic, key.index, shards)).await?;
    Ok(map)
}
