//! The first release's metadata log, in `.ringlog/cluster`. Once a newer log replaces it, it ends with a fence that
//! stops older releases. A new log directory gets only the fence, or they would start on it without topics.

use super::{APART, FILE_BYTES_MAX, FOLDER, MARK, MetadataLogError, PRIVATE, at, begin, list, segment_name, segments};
use broker::metadata::{MetadataImage, released};
use broker::partition::METADATA_LOG;
use engine::log::{self, LogName, RecoverHints};
use engine::shard::Io;
use std::path::Path;

/// A nested log directory inside the first one.
pub const HOME: &str = ".ringlog/cluster";
/// The log.
const DIR: &str = ".ringlog/cluster/metadata-0";

/// Replays the log. Returns `empty` if there is none. Changes nothing.
pub(super) async fn read(io: &Io, data: &Path, empty: MetadataImage) -> Result<MetadataImage, MetadataLogError> {
    let dir = data.join(DIR);
    let files = segments(&dir, &list(io, &dir).await?);
    if files.is_empty() {
        return Ok(empty);
    }
    refuse_outdated(io, data).await?;
    let snapshot = log::read_snapshot(io, &dir).await.map_err(at(&dir))?;
    let restored = snapshot.as_ref().and_then(|(end, bytes)| released::restore(empty.clone(), *end, bytes).ok());
    let replay = async |mut image: MetadataImage| {
        let first = files.partition_point(|(base, _)| *base <= image.end_offset()).saturating_sub(1);
        for (_, path) in &files[first..] {
            let segment = log::read_whole(io, path, FILE_BYTES_MAX).await.map_err(at(path))?;
            released::replay(&mut image, &segment).map_err(at(path))?;
        }
        Ok(image)
    };
    // Prefer the whole log, which also has the deleted topics. The snapshot covers for damage below its offset.
    match (replay(empty).await, restored) {
        (Ok(image), Some(restored)) if image.end_offset() < restored.end_offset() => replay(restored).await,
        (Err(_), Some(restored)) => replay(restored).await,
        (whole, _) => whole,
    }
}

/// Like [`read`], but runs log recovery first, and fails if any records are missing.
pub async fn open(io: &Io, data: &Path, empty: MetadataImage) -> Result<MetadataImage, MetadataLogError> {
    let (home, dir) = (data.join(HOME), data.join(DIR));
    if list(io, &home).await?.is_empty() {
        return Ok(empty);
    }
    let found = log::scan_data_dir(io, &home).await.map_err(at(&home))?;
    let mut end = found.unclaimed.iter().map(|lost| lost.offsets.end).max().unwrap_or(0);
    for log in found.logs.into_iter().filter(|log| log.name.dir == dir) {
        end = end.max(log::recover(io, log.name, log.hints).await.map_err(at(&dir))?.end);
    }
    let end = fence_offset(io, &dir).await?.unwrap_or(end);
    let image = read(io, data, empty).await?;
    if image.end_offset() != end {
        return Err(at(&dir)(format!(
            "the metadata log can be read up to offset {}, and ends at {end}. `ringlog verify` names what is damaged or missing",
            image.end_offset()
        )));
    }
    Ok(image)
}

/// Appends the fence at `end`, in a new segment so that no existing one is rewritten.
pub(super) async fn fence(io: &Io, data: &Path, end: i64) -> Result<(), MetadataLogError> {
    let dir = data.join(DIR);
    if segments(&dir, &list(io, &dir).await?).is_empty() {
        log::create_partition_dir(io, &dir, &METADATA_LOG.topic.0, METADATA_LOG.index).await.map_err(at(&dir))?;
    }
    let path = dir.join(segment_name(end));
    log::replace(io, &path, released::fence(end)).await.map_err(at(&path))?;
    if end > 0 {
        // Seals the segment before it.
        let hints = RecoverHints { recovery_point: Some(end), ..RecoverHints::default() };
        log::recover(io, LogName { dir: dir.clone() }, hints).await.map_err(at(&dir))?;
    }
    Ok(())
}

async fn fence_offset(io: &Io, dir: &Path) -> Result<Option<i64>, MetadataLogError> {
    let Some((base, path)) = segments(dir, &list(io, dir).await?).pop() else { return Ok(None) };
    let bytes = log::read_whole(io, &path, FILE_BYTES_MAX).await.map_err(at(&path))?;
    Ok(bytes.starts_with(&released::fence(base)).then_some(base))
}

/// For a log directory without a marker file. Fails if the log is fenced, unless the new log is still staged.
pub(super) async fn refuse_outdated(io: &Io, data: &Path) -> Result<(), MetadataLogError> {
    if fence_offset(io, &data.join(DIR)).await?.is_none() {
        return Ok(());
    }
    let mut used = data.to_owned();
    for home in [data.to_owned(), data.join(APART)] {
        let entries = list(io, &home.join(FOLDER)).await?;
        if entries.iter().any(|entry| entry.name == begin::STAGED) {
            return Ok(());
        }
        used = if entries.is_empty() { used } else { home };
    }
    Err(at(&used.join(PRIVATE).join(format!("{MARK}OFFSET")))(format!(
        "this empty file is missing, which says that {FOLDER} is Ringlog's. Recreate it, with 0 for OFFSET, or with the first \
         offset there that Kafka did not write"
    )))
}
