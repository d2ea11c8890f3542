//! Restores a log's `partition.metadata` from its checksummed copy, or the other way round.

use super::Repair;
use crate::log::disk::{file_ops, names};
use crate::log::kafka::checksum_files::TopicSeal;
use crate::log::kafka::{text_files, topic_file};
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Returns the topic id, after rewriting whichever of the two files is corrupt or missing. `known` is the seal, if the
/// caller has already read it.
pub(super) async fn reconcile(
    io: &Io,
    dir: &Path,
    partition: i32,
    is_written_by_ringlog: bool,
    known: Option<TopicSeal>,
    report: &mut Vec<Repair>,
) -> io::Result<Option<[u8; 16]>> {
    let sealed_path = dir.join(if is_written_by_ringlog { names::ORIGIN } else { names::ADOPTED });
    let metadata_path = dir.join(names::PARTITION_METADATA);
    let metadata = topic_file::read(io, &metadata_path).await?;
    let metadata_id = metadata.as_deref().and_then(topic_file::id_of);
    let seal_file = match known {
        Some(seal) => Some(Ok(Some(seal))),
        None => topic_file::read(io, &sealed_path).await?.as_deref().map(TopicSeal::from_file),
    };

    let sealed = match seal_file {
        None | Some(Ok(None)) => None,
        Some(Ok(Some(seal))) if seal.partition == partition => Some(seal),
        Some(Ok(Some(seal))) => {
            let reason = format!("it belongs to partition {}: restored from partition.metadata", seal.partition);
            report.push(Repair::rebuild(sealed_path.clone(), reason));
            None
        }
        Some(Err(error)) => {
            let reason = format!("{error}: restored from partition.metadata");
            report.push(Repair::rebuild(sealed_path.clone(), reason));
            None
        }
    };

    match (sealed, metadata_id) {
        (Some(seal), _) if metadata.as_deref().is_some_and(|text| seal.matches(text)) => Ok(Some(seal.uid)),
        (Some(seal), _) => {
            // A crash while the log was created leaves it missing.
            let state = if metadata.is_some() { "corrupt" } else { "missing" };
            let reason = format!("{state}: replaced by the topic id in {}", sealed_path.display());
            report.push(Repair::rebuild(metadata_path.clone(), reason));
            let text = text_files::partition_metadata(&seal.uid).into_bytes();
            write_or_warn(io, &sealed_path, TopicSeal::of(seal.uid, partition).to_file()).await;
            write_or_warn(io, &metadata_path, text).await;
            Ok(Some(seal.uid))
        }
        (None, Some(uid)) => {
            let seal = TopicSeal::with_text(uid, partition, metadata.as_deref().unwrap_or_default());
            write_or_warn(io, &sealed_path, seal.to_file()).await;
            Ok(Some(uid))
        }
        (None, None) => Ok(None),
    }
}

/// Writes one of the two files. A failure is not fatal, because the other is enough, and the next startup tries again.
async fn write_or_warn(io: &Io, path: &Path, bytes: Vec<u8>) {
    if let Err(error) = file_ops::replace(io, path, bytes).await {
        tracing::warn!(file = %path.display(), %error, "only one copy of the log's topic id was written");
    }
}
