//! Filler batches: empty batches that take the place of lost offsets so that no offset is assigned twice.

use crate::io::OpenMode;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::{file_ops, names};
use crate::shard::Io;
use records::batch::layout::{HEADER_LEN, LENGTH_PREFIX_LEN};
use records::batch::{BatchHeader, seal};
use std::io;
use std::ops::Range;
use std::path::Path;

/// Durably writes a segment of empty batches that covers `offsets`.
///
/// The batches have the current time, because time-based retention stops at a segment without a timestamp. No record
/// has that timestamp, so the next segment is created too: the filler must not [hide the timestamps](is_filler) of
/// later records.
pub(crate) async fn write_filler(io: &Io, dir: &Path, offsets: &Range<i64>, leader_epoch: i32) -> io::Result<()> {
    let now_ms = io.wall().0;
    let template = BatchHeader { leader_epoch, base_timestamp: now_ms, max_timestamp: now_ms, ..BatchHeader::EMPTY };
    file_ops::unlink(io, &names::index(dir, offsets.start)).await?;
    file_ops::replace(io, &names::segment(dir, offsets.start), batches_for(offsets, template)).await?;

    // If the next segment exists, it is unchanged.
    drop(OpenFile::open(io, &names::segment(dir, offsets.end), OpenMode::Write).await?);
    file_ops::sync_dir(io, dir).await
}

/// Whether a segment of `bytes` is no larger than the batch headers that its offsets need, and so has no records.
pub(crate) fn is_filler(offsets: &Range<i64>, bytes: u64) -> bool {
    let batch_count = (offsets.end - offsets.start).unsigned_abs().div_ceil(i32::MAX as u64);
    bytes <= batch_count * HEADER_LEN as u64
}

/// Batches without records that cover `offsets`.
pub(crate) fn empty_batches(offsets: &Range<i64>, leader_epoch: i32) -> Vec<u8> {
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
