//! Rewrites a damaged segment without the batches that no replica could supply. Their offsets become gaps, as after compaction.
//!
//! A crash leaves the damaged segment or the salvaged one. When this runs is in `set/salvage.rs`.

use super::accept::without_records;
use super::compact::mark::Mark;
use super::files::{OpenFile, read_mode};
use super::limits::{BLOCK_BYTES, READ_BYTES};
use super::scan::{Damage, read_at};
use super::shortage::Shortage;
use super::{aside, names, tasks};
use crate::io::{Op, OpenMode};
use crate::shard::Io;
use protocol::batch::layout::{HEADER_LEN, LEADER_EPOCH};
use std::io;
use std::ops::Range;
use std::path::Path;

/// A segment whose holes a repair has surveyed.
pub(super) struct Salvage {
    pub(super) offsets: Range<i64>,
    /// Where its last intact batch ends.
    pub(super) bytes: u64,
    /// Ascending, and not empty.
    pub(super) holes: Vec<Damage>,
    /// The leader epoch of the last intact batch.
    pub(super) last_epoch: i32,
}

impl Salvage {
    /// Replaces the segment in the log directory `dir`, and keeps a copy of the old file in `stray`.
    pub(super) async fn run(&self, io: &Io, dir: &Path, stray: &Path, mark: &mut Mark) -> io::Result<()> {
        let Range { start: base, end } = self.offsets;
        let path = names::segment(dir, base);
        let temporary = names::temporary(&path);
        if let Err(error) = self.write(io, &path, &temporary).await {
            // The first error counts, and the next startup removes what stays.
            let _ = tasks::unlink(io, &temporary).await;
            return Err(error);
        }

        // A bad sector makes the copy fail, and must not keep the partition offline.
        let kept = match aside::keep_bytes(io, &path, 0..u64::MAX, &names::segment(stray, base)).await {
            Ok(()) => format!("is in {}", stray.display()),
            Err(error) if Shortage::of(&error).is_none() => format!("could not be set aside: {error}"),
            Err(error) => return tasks::unlink(io, &temporary).await.and(Err(error)),
        };

        // Recovery must expect the gaps, and not check the new file against the checkpoint or an index of the old one.
        *mark = Mark { gaps_below: mark.gaps_below.max(end), first_dirty: mark.first_dirty.min(base) };
        mark.write(io, dir).await?;
        for index in names::kafka_indexes(dir, base).into_iter().chain([names::index(dir, base)]) {
            tasks::unlink(io, &index).await?;
        }
        tasks::sync_dir(io, dir).await?;
        tasks::rename(io, &temporary, &path).await?;
        tasks::sync_dir_surely(io, dir).await?;

        for Damage { base_offset, end_offset, .. } in self.holes.iter().filter(|it| it.base_offset < it.end_offset) {
            tracing::error!(
                "{}: the records {base_offset} to {} are unreadable, and are given up. If a transaction marker was among them, \
                 the producer's next marker ends that transaction. The damaged segment {kept}",
                path.display(),
                end_offset - 1
            );
        }
        Ok(())
    }

    async fn write(&self, io: &Io, path: &Path, temporary: &Path) -> io::Result<()> {
        tasks::unlink(io, temporary).await?;
        let output = OpenFile::open(io, temporary, OpenMode::Write).await?;
        let (mut position, mut at) = (0, 0);
        let mut first_lost = None;
        let holes = self.holes.iter().map(|it| (it.position..it.position + it.bytes, it.base_offset..it.end_offset));
        for (hole, offsets) in holes.chain(std::iter::once((self.bytes..self.bytes, 0..0))) {
            if position < hole.start {
                // The next batch's leader epoch may have begun anywhere in the hole before it. If that seems earlier than it was, a
                // follower only truncates more. If it seemed later, the follower would keep a diverged tail.
                if let Some(offset) = first_lost.take() {
                    at += write_empty(io, &output, at, offset, leader_epoch_at(io, path, position).await?).await?;
                }
                copy(io, path, position..hole.start, &output, at).await?;
                at += hole.start - position;
            }
            (position, first_lost) = (hole.end, first_lost.or((!offsets.is_empty()).then_some(offsets.start)));
        }

        // An empty batch keeps the segment's end, so that no offset is used twice. It has one offset, because a follower's log may end
        // anywhere in the hole.
        let end = self.offsets.end;
        if self.holes.last().is_some_and(|last| last.base_offset < end && last.end_offset >= end) {
            write_empty(io, &output, at, end - 1, self.last_epoch).await?;
        }
        tasks::sync_data(io, &output).await
    }
}

/// Writes a batch of one offset and no records, and returns its size.
async fn write_empty(io: &Io, output: &OpenFile, at: u64, offset: i64, leader_epoch: i32) -> io::Result<u64> {
    let bufs = vec![without_records(&(offset..offset + 1), leader_epoch).into()];
    io.call(Op::WriteV { file: output.id, at, bufs }).await.result.map(|_| HEADER_LEN as u64)
}

/// Of the intact batch at `position`.
async fn leader_epoch_at(io: &Io, path: &Path, position: u64) -> io::Result<i32> {
    let source = OpenFile::open(io, path, read_mode(io)).await?;
    let skipped = (position % BLOCK_BYTES) as usize;
    let len = (skipped + HEADER_LEN).next_multiple_of(BLOCK_BYTES as usize);
    let read = read_at(io, &source, position - skipped as u64, len).await?.freeze();
    let epoch = read.get(skipped + LEADER_EPOCH..).and_then(<[u8]>::first_chunk).ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(i32::from_be_bytes(*epoch))
}

/// Reads no block outside `bytes`, since it may be a bad one.
async fn copy(io: &Io, path: &Path, bytes: Range<u64>, output: &OpenFile, mut at: u64) -> io::Result<()> {
    let source = OpenFile::open(io, path, read_mode(io)).await?;
    for block in (bytes.start - bytes.start % BLOCK_BYTES..bytes.end).step_by(READ_BYTES) {
        let part = bytes.start.saturating_sub(block) as usize..READ_BYTES.min((bytes.end - block) as usize);
        let read = read_at(io, &source, block, part.end.next_multiple_of(BLOCK_BYTES as usize)).await?.freeze();
        if read.len() < part.end {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        io.call(Op::WriteV { file: output.id, at, bufs: vec![read.slice(part.clone())] }).await.result?;
        at += part.len() as u64;
    }
    Ok(())
}
