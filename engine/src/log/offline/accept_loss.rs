//! Going on with a log although acknowledged records of it are missing, because its owner says so: their offsets are filled with batches
//! that hold no records, as compaction leaves them. Consumers pass over these, and no offset is given out again.

use super::verify::Promises;
use crate::io::OpenMode;
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::format::compaction_mark::{self, Mark};
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, Stop, scan_segment};
use crate::log::recovery::RecoverHints;
use crate::shard::Io;
use records::batch::layout::{HEADER_LEN, LENGTH_PREFIX_LEN};
use records::batch::{BatchHeader, seal};
use std::io;
use std::ops::Range;
use std::path::Path;

/// Fills what is missing of the log `uid` in the folder `dir`, which is made if it is missing as well, and returns the offsets that were
/// given up. Nothing else may use the data folder. Bytes that are there and are not what was written are not dealt with.
pub async fn accept_loss(io: &Io, dir: &Path, uid: [u8; 16], partition: i32) -> io::Result<Vec<Range<i64>>> {
    let (missing, epoch) = missing(io, dir, &load_hints(io, dir, uid, partition).await?, &[]).await?;
    let Some(end) = missing.last().map(|last| last.end) else { return Ok(missing) };
    file_ops::make_folder(io, dir, &uid, partition).await?;
    // First of all: from then on a start believes that other batches may lie there than the checkpoint vouches for.
    let known =
        compaction_mark::load(io, dir).await?.and_then(Result::ok).map_or_else(Mark::default, |found| found.mark);
    let first_dirty = missing.first().map_or(end, |first| first.start).min(known.first_dirty);
    Mark { gaps_below: known.gaps_below.max(end), first_dirty }.write(io, dir).await?;
    for offsets in &missing {
        write_filler(io, dir, offsets, epoch).await?;
    }
    Ok(missing)
}

/// The offsets that [`accept_loss`] would give up. Changes nothing.
pub async fn preview_loss(io: &Io, dir: &Path, uid: [u8; 16], partition: i32) -> io::Result<Vec<Range<i64>>> {
    Ok(missing(io, dir, &load_hints(io, dir, uid, partition).await?, &[]).await?.0)
}

/// What the checkpoints say of a log. Fails if the journal has records that its segments may lack.
pub(crate) async fn load_hints(io: &Io, dir: &Path, uid: [u8; 16], partition: i32) -> io::Result<RecoverHints> {
    let promises = Promises::load(io, names::parent(dir)).await?;
    if promises.is_in_journal(uid, partition) {
        let why = "its newest records are in the journal only: start the broker, stop it, and try again";
        return Err(io::Error::other(why));
    }
    Ok(promises.of(uid, partition))
}

/// The offsets that are in no segment, ascending, and the last leader epoch that is known. The segments with the base offsets
/// `salvaged` count as complete.
pub(crate) async fn missing(
    io: &Io,
    dir: &Path,
    hints: &RecoverHints,
    salvaged: &[i64],
) -> io::Result<(Vec<Range<i64>>, i32)> {
    let entries = file_ops::if_exists(file_ops::list(io, dir).await)?.unwrap_or_default();
    let ours = entries.iter().any(|entry| FileKind::of(&entry.name) == FileKind::Origin);
    let bases = names::offsets(&entries, FileKind::Segment);
    let (mut missing, mut epoch) = (Vec::new(), 0);
    for (at, &base) in bases.iter().enumerate().filter(|(_, base)| !salvaged.contains(base)) {
        let index = walk(io, dir, base, hints).await?;
        epoch = index.epochs.last().map_or(epoch, |&(newest, _)| newest);
        let end = index.end_offset;
        missing.extend(match bases.get(at + 1) {
            // Kafka's compaction leaves such gaps.
            Some(&next) => Some(end..next).filter(|gap| ours && !gap.is_empty()),
            None => hints.missing_from(end),
        });
    }
    if bases.is_empty() {
        missing.extend(hints.missing_from(0));
    }
    Ok((missing, epoch))
}

/// What a segment holds, to its last byte.
async fn walk(io: &Io, dir: &Path, base: i64, hints: &RecoverHints) -> io::Result<SegmentIndex> {
    let path = names::segment(dir, base);
    let file = OpenFile::open(io, &path, read_mode(io)).await?;
    let sealed = file_ops::read_index(io, &names::index(dir, base)).await;
    if let Some(index) = sealed.filter(|index| index.base_offset == base && index.bytes == file.len) {
        return Ok(index);
    }
    let limits = ScanLimits { recovery_point: hints.recovery_point.unwrap_or(i64::MIN), ..ScanLimits::default() };
    let scanned = scan_segment(io, &file, SegmentIndex::new(base), &limits, |_, _| {}).await?;
    if scanned.stop == Stop::EndOfFile && scanned.damage.is_empty() {
        return Ok(scanned.index);
    }
    let (file, at, stop) = (path.display(), scanned.index.bytes, scanned.stop);
    Err(io::Error::other(format!(
        "{file}: byte {at}: {stop}. The file is damaged or its tail was not recovered: `ringlog verify` says which"
    )))
}

/// Durably writes a segment that stands for these offsets.
///
/// It has the current time, because retention never gets past a segment without one. No record has that timestamp, so the next
/// segment is created too: the filler must not [hide the timestamps](is_filler) of later records.
pub(crate) async fn write_filler(io: &Io, dir: &Path, offsets: &Range<i64>, leader_epoch: i32) -> io::Result<()> {
    let now_ms = io.wall().0;
    let template = BatchHeader { leader_epoch, base_timestamp: now_ms, max_timestamp: now_ms, ..BatchHeader::EMPTY };
    file_ops::unlink(io, &names::index(dir, offsets.start)).await?;
    file_ops::replace(io, &names::segment(dir, offsets.start), batches_for(offsets, template)).await?;

    // One that exists stays as it is.
    drop(OpenFile::open(io, &names::segment(dir, offsets.end), OpenMode::Write).await?);
    file_ops::sync_dir(io, dir).await
}

/// Whether a segment of `bytes` is no larger than the batch headers that its offsets need, and so has no records.
pub(crate) fn is_filler(offsets: &Range<i64>, bytes: u64) -> bool {
    let batch_count = (offsets.end - offsets.start).unsigned_abs().div_ceil(i32::MAX as u64);
    bytes <= batch_count * HEADER_LEN as u64
}

/// Batches that stand for these offsets and hold nothing.
pub(crate) fn without_records(offsets: &Range<i64>, leader_epoch: i32) -> Vec<u8> {
    batches_for(offsets, BatchHeader { leader_epoch, ..BatchHeader::EMPTY })
}

fn batches_for(offsets: &Range<i64>, template: BatchHeader) -> Vec<u8> {
    let (mut bytes, mut base_offset) = (Vec::new(), offsets.start);
    while base_offset < offsets.end {
        let last_offset_delta = i32::try_from(offsets.end - base_offset - 1).unwrap_or(i32::MAX - 1);
        let batch_length = (HEADER_LEN - LENGTH_PREFIX_LEN) as i32;
        let header = BatchHeader { base_offset, batch_length, last_offset_delta, ..template };
        let mut batch = header.encode();
        seal(&mut batch);
        bytes.extend_from_slice(&batch);
        base_offset += i64::from(last_offset_delta) + 1;
    }
    bytes
}
