//! Reads the topic id of a partition directory. It is stored twice: in Kafka's `partition.metadata`, and in Ringlog's
//! [`TopicSeal`]. Either is enough. If they disagree, the seal takes precedence, because only it has a checksum.

use super::checksum_files::TopicSeal;
use super::text_files;
use crate::log::disk::{file_ops, names};
use crate::log::limits::STATE_BYTES_MAX;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Reads the topic id from the seal, or else from `partition.metadata`. It fails only on a resource shortage or if
/// neither can be read, and changes nothing. For a native log (one that Ringlog created) it also returns the seal, so
/// that recovery need not read it again.
pub(crate) async fn read_topic_id(
    io: &Io,
    dir: &Path,
    partition: i32,
) -> io::Result<(Option<[u8; 16]>, Option<TopicSeal>)> {
    for name in [names::ORIGIN, names::ADOPTED] {
        let file_bytes = match read(io, &dir.join(name)).await {
            Err(error) if Shortage::of(&error).is_some() => return Err(error),
            read => read.ok().flatten(),
        };
        if let Some(Ok(Some(seal))) = file_bytes.map(|file| TopicSeal::from_file(&file))
            && seal.partition == partition
        {
            return Ok((Some(seal.uid), (name == names::ORIGIN).then_some(seal)));
        }
    }
    Ok((read(io, &dir.join(names::PARTITION_METADATA)).await?.as_deref().and_then(id_of), None))
}

/// The topic id in the bytes of a `partition.metadata`.
pub(crate) fn id_of(text: &[u8]) -> Option<[u8; 16]> {
    text_files::topic_id(std::str::from_utf8(text).ok()?)
}

/// Reads a small file. `None` if it is missing.
pub(crate) async fn read(io: &Io, path: &Path) -> io::Result<Option<Vec<u8>>> {
    file_ops::if_exists(file_ops::read_whole(io, path, STATE_BYTES_MAX).await)
}
