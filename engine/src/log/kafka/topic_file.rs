//! Whose log a folder holds: `partition.metadata` in Kafka's format, and our sealed word about it. Either alone is enough;
//! of two that disagree the sealed one is right, because only it has a checksum.

use super::checksum_files::TopicSeal;
use super::text_files;
use crate::log::disk::{file_ops, names};
use crate::log::limits::STATE_BYTES_MAX;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use std::io;
use std::path::Path;

/// The topic id as the sealed word or, without one, `partition.metadata` has it; fails only when neither can be read. The word
/// itself comes along where it is that of a log of ours, so that nobody has to read it again. Changes nothing.
pub(crate) async fn read_topic_id(
    io: &Io,
    dir: &Path,
    partition: i32,
) -> io::Result<(Option<[u8; 16]>, Option<TopicSeal>)> {
    for name in [names::ORIGIN, names::ADOPTED] {
        let sealed = match read(io, &dir.join(name)).await {
            Err(error) if Shortage::of(&error).is_some() => return Err(error),
            read => read.ok().flatten(),
        };
        if let Some(Ok(Some(seal))) = sealed.map(|file| TopicSeal::from_file(&file))
            && seal.partition == partition
        {
            return Ok((Some(seal.uid), Some(seal).filter(|_| name == names::ORIGIN)));
        }
    }
    Ok((read(io, &dir.join(names::PARTITION_METADATA)).await?.as_deref().and_then(id_of), None))
}

pub(crate) fn id_of(text: &[u8]) -> Option<[u8; 16]> {
    text_files::topic_id(std::str::from_utf8(text).ok()?)
}

/// A small file; `None` where there is none.
pub(crate) async fn read(io: &Io, path: &Path) -> io::Result<Option<Vec<u8>>> {
    file_ops::if_exists(file_ops::read_whole(io, path, STATE_BYTES_MAX).await)
}
