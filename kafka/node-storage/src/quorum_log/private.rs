//! Opens a *private* metadata log: that of a node without a controller listener, which no other node has a copy of.
//!
//! | A private log | Because |
//! |---|---|
//! | stores no election state | No other node has seen a vote or an unflushed record, so the log's last epoch is enough |
//! | keeps all its segments | It cannot be fetched again |

use super::segment::Segment;
use super::{FLUSHED, Inspected, QuorumLog, Reserve, id_of};
use crate::metadata_log::{self, FILE_BYTES_MAX, MetadataLog, MetadataLogError, at, snapshots};
use broker::cluster::FoundMetadata;
use broker::controller::limits::SNAPSHOT_EVERY_BYTES;
use broker::metadata::MetadataImage;
use engine::log::{self, Advice, Finding};
use engine::shard::Io;
use protocol::batch::{BatchView, iter_batches};
use raft::OffsetAndEpoch;
use std::path::PathBuf;

impl QuorumLog {
    /// Opens a private log. Fails, and changes nothing, if it lacks records that were flushed.
    pub async fn open_private(io: &Io, ours: &MetadataLog) -> Result<(QuorumLog, FoundMetadata), MetadataLogError> {
        let (inspected, useless) = inspect(io, ours).await?;
        for path in useless {
            log::unlink(io, &path).await.map_err(at(&path))?;
        }

        let dir = ours.dir();
        let reserve = Reserve::open(io, &ours.home, Some(SNAPSHOT_EVERY_BYTES)).await.map_err(at(&dir))?;
        reserve.refill().await;
        let (log, found) = QuorumLog::resume(io, inspected, Some(reserve)).await.map_err(at(&dir))?;
        if log.segments.last().is_some_and(|last| last.size_bytes == 0) {
            log.sync_dir().await.map_err(at(&dir))?;
        }
        Ok((log, found))
    }
}

/// Takes over a log that release 19c43844 wrote through the engine, whose checkpoint says that it is durable below `flushed`.
///
/// The segments and snapshots already have the right format. Both steps can be repeated after a crash.
pub(crate) async fn convert(io: &Io, ours: &MetadataLog, flushed: Option<i64>) -> Result<(), MetadataLogError> {
    if let Some(flushed) = flushed
        && marks(io, ours).await?.flushed < flushed
    {
        let path = ours.home.join(FLUSHED);
        log::replace(io, &path, log::seal_copy(&flushed.to_be_bytes())).await.map_err(at(&path))?;
    }

    // The engine's indexes would not follow further appends.
    match log::remove_our_files(io, &ours.dir()).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(at(&ours.dir())),
    }
}

/// Checks what a start checks, and also the batches that a snapshot covers.
pub(crate) async fn verify(io: &Io, ours: &MetadataLog) -> Result<Vec<Finding>, MetadataLogError> {
    let dir = ours.dir();
    let files = metadata_log::segments(&dir, &metadata_log::list(io, &dir).await?);
    let flushed = marks(io, ours).await?.flushed;
    let mut findings = Vec::new();
    for (index, (base, file)) in files.iter().enumerate() {
        let mut segment = Segment::new(*base);
        let bytes = log::read_whole(io, file, 2 * FILE_BYTES_MAX).await.map_err(at(file))?;
        let valid = &bytes[..segment.note(&bytes)];

        let end = files.get(index + 1).map_or(flushed, |(next, _)| *next);
        if segment.end() < end || !has_valid_epochs(valid) {
            findings.push(Finding {
                file: file.clone(),
                position: segment.size_bytes,
                offsets: Some(segment.end()..end).filter(|lost| !lost.is_empty()),
                what: "a batch of the metadata log is corrupt or missing".to_owned(),
                advice: Advice::RestoreFile,
            });
        }
    }

    if findings.is_empty() && flushed > 0 {
        inspect(io, ours).await?;
    }
    Ok(findings)
}

async fn marks(io: &Io, ours: &MetadataLog) -> Result<Inspected, MetadataLogError> {
    let mut inspected = Inspected { data: ours.home.clone(), is_private: true, ..Inspected::default() };
    inspected.read_marks(io).await.map_err(at(&ours.home.join(FLUSHED)))?;
    Ok(inspected)
}

/// Reads the newest intact snapshot and the log after it. Also returns the snapshots that are to be removed.
async fn inspect(io: &Io, ours: &MetadataLog) -> Result<(Inspected, Vec<PathBuf>), MetadataLogError> {
    let (dir, mut log) = (ours.dir(), marks(io, ours).await?);
    let newest = snapshots::newest(io, ours, i64::MAX).await?;
    let mut ids = snapshots::ids(io, ours).await?;
    ids.retain(|id| !newest.useless.contains(&dir.join(id.file_name())));
    log.found.snapshot =
        newest.usable.and_then(|(end, bytes)| Some((id_of(ids.iter().rfind(|id| id.end_offset == end)?), bytes)));
    let start = log.found.snapshot.as_ref().map_or_else(OffsetAndEpoch::default, |(id, _)| *id);

    // Kafka's snapshots are not listed, so that they are never removed: a hand-back reads them.
    log.snapshots.extend(ids.into_iter().filter(|id| id.end_offset > ours.from && id.end_offset <= start.offset));
    (log.found.log_start, log.flushed) = (start.offset, log.flushed.max(start.offset));

    let files = metadata_log::segments(&dir, &metadata_log::list(io, &dir).await?);
    let first = files.partition_point(|(base, _)| *base <= start.offset).checked_sub(1);
    for (base, path) in &files[first.ok_or_else(|| ours.missing(ours.from))?..] {
        let bytes = log::read_whole(io, path, 2 * FILE_BYTES_MAX).await.map_err(at(path))?;
        let mut segment = Segment::new(*base);
        if *base < start.offset {
            // If the segment is damaged and has nothing newer than the snapshot, the log continues in a new one.
            let Some(position) = position_of(&bytes, start.offset) else {
                tracing::error!("{} is corrupt; the snapshot at offset {} replaces it", path.display(), start.offset);
                log.segments.push(Segment::new(start.offset));
                continue;
            };
            segment.size_bytes = position as u64;
            segment.batches.push((start, segment.size_bytes));
        } else if *base != log.end_of_segments() {
            return Err(ours.missing(log.end_of_segments()));
        }

        let rest = &bytes[segment.size_bytes as usize..];
        log.found.log.extend(&rest[..segment.note(rest)]);
        log.segments.push(segment);
    }

    if log.end_of_segments() < log.flushed.max(ours.from + 1) {
        return Err(ours.missing(log.end_of_segments()));
    }
    if log.flushed <= ours.from {
        // Nothing else shows that the first segment is complete.
        ours.read(io, MetadataImage::default()).await?;
    }
    Ok((log, newest.useless))
}

/// The position of `offset` in a segment. The batches before it may be corrupt, because a snapshot covers them.
pub(crate) fn position_of(segment: &[u8], offset: i64) -> Option<usize> {
    let mut batches = iter_batches(segment);
    let mut intact = batches.by_ref().map_while(|batch| batch.ok().filter(|it| it.check_crc().is_ok()));
    let walked = intact.any(|batch| batch.next_offset() == offset).then(|| batches.position());

    let starts_there = |at: &usize| {
        segment[*at..].starts_with(&offset.to_be_bytes())
            && BatchView::parse(&segment[*at..]).is_ok_and(|(batch, _)| batch.check_crc().is_ok())
    };
    walked
        .filter(|at| *at == segment.len() || starts_there(at))
        .or_else(|| (0..segment.len()).find(starts_there))
        .or(walked)
}

/// No checksum covers a batch's epoch, but only an election changes it.
pub(super) fn has_valid_epochs(segment: &[u8]) -> bool {
    let batches = || iter_batches(segment).map_while(Result::ok);
    batches().zip(batches().skip(1)).all(|(before, batch)| {
        batch.leader_epoch() == before.leader_epoch()
            || (batch.is_control() && batch.leader_epoch() > before.leader_epoch())
    })
}
