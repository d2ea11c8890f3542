//! Rebuilds a damaged metadata log from the intact batches of several damaged copies, for when no voter is left to fetch it from.
//!
//! An offset and an epoch identify a batch, and all batches before it. So the log is assembled backwards from the end that this node has
//! acknowledged. A copy supplies a batch if it shares a later one, or if the batch has the epoch of its successor.
//!
//! The result is written like a [refetch](super::refetch), so an interrupted merge can be repeated.

use super::acknowledged::ACKNOWLEDGED;
use super::inspect::{Inspected, check_snapshot};
use super::{QuorumLog, id_of};
use crate::metadata_log::{self, FILE_BYTES_MAX, FOLDER};
use broker::metadata::snapshot::SnapshotId;
use engine::log;
use engine::shard::Io;
use protocol::batch::BatchView;
use raft::{DiskOp, OffsetAndEpoch};
use std::io;
use std::path::{Path, PathBuf};

/// A complete log that has not been written yet.
pub struct Merged {
    inspected: Inspected,
    snapshot: Option<(OffsetAndEpoch, Vec<u8>)>,
    /// From the snapshot to `end`.
    batches: Vec<u8>,
    end: OffsetAndEpoch,
}

/// A batch whose checksum matches.
#[derive(PartialEq, Eq)]
struct Batch {
    base: i64,
    end: OffsetAndEpoch,
    bytes: Vec<u8>,
}

/// The intact batches of one directory, oldest first.
#[derive(Default)]
struct Source {
    batches: Vec<Batch>,
    /// It has a batch of the merged log, so its earlier ones belong there too.
    is_shared: bool,
}

impl Merged {
    /// Merges the metadata logs in the log directory `data` and in `others`, also those that were set aside. Changes nothing.
    /// `None` if the log in `data` is complete as it is.
    pub async fn read(io: &Io, data: &Path, others: &[PathBuf]) -> io::Result<Option<Merged>> {
        let mut inspected = Inspected::read(io, data).await?;
        inspected.damage = inspected.incompleteness();
        if inspected.damage.is_none() {
            return Ok(None);
        }
        let Some(acknowledged) = inspected.acknowledged else {
            return Err(io::Error::other(format!("without {ACKNOWLEDGED}, it is unknown where this log has to end")));
        };

        let (mut sources, mut snapshot) = (Vec::new(), None);
        for parent in std::iter::once(data).chain(others.iter().map(PathBuf::as_path)) {
            let entries = metadata_log::list(io, parent).await.map_err(io::Error::other)?;
            for entry in entries.iter().filter(|entry| entry.is_dir && entry.name.starts_with(FOLDER)) {
                sources.push(read_source(io, &parent.join(&entry.name), &mut snapshot).await?);
            }
        }

        // A snapshot holds only committed records, so that of any node will do.
        let start = snapshot.as_ref().map_or(OffsetAndEpoch::default(), |(id, _)| *id);
        // Past a snapshot of a later epoch, this node's batches are a diverged tail.
        let end = acknowledged.end.max(start);
        let batches = assemble(&mut sources, start.offset, end)?;
        Ok(Some(Merged { inspected, snapshot, batches, end }))
    }

    /// Where the merged log ends.
    pub fn end(&self) -> OffsetAndEpoch {
        self.end
    }

    /// Sets the damaged log aside, and durably puts the merged one in its place.
    pub async fn write(self, io: &Io) -> io::Result<()> {
        let (mut log, _) = QuorumLog::resume(io, self.inspected.emptied(io).await?.0, None).await?;
        if let Some((id, bytes)) = self.snapshot {
            log.store_snapshot(id, bytes).await?;
            log.run(DiskOp::Reset(id.offset)).await?;
        }
        if !self.batches.is_empty() {
            log.run(DiskOp::Append(self.batches)).await?;
        }
        log.run(DiskOp::Flush).await.map(drop)
    }
}

/// Also replaces `newest` by any newer intact snapshot. A file that cannot be read is skipped, since other copies may make up for it.
async fn read_source(io: &Io, dir: &Path, newest: &mut Option<(OffsetAndEpoch, Vec<u8>)>) -> io::Result<Source> {
    let entries = metadata_log::list(io, dir).await.map_err(io::Error::other)?;
    let read = async |path: &Path| match log::read_whole(io, path, 2 * FILE_BYTES_MAX).await {
        Err(error) if error.raw_os_error() == Some(libc::EIO) => Ok(Vec::new()),
        read => read.map_err(|error| io::Error::other(format!("{}: {error}", path.display()))),
    };

    for name in entries.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)) {
        let id = id_of(&name);
        if newest.as_ref().is_none_or(|(known, _)| *known < id) {
            let bytes = read(&dir.join(name.file_name())).await?;
            if check_snapshot(id, &bytes).is_ok() {
                *newest = Some((id, bytes));
            }
        }
    }

    let mut source = Source::default();
    for (base, path) in metadata_log::segments(dir, &entries) {
        source.batches.extend(intact_batches(base, &read(&path).await?));
    }
    Ok(source)
}

/// Searches on past damage. A checksum does not cover the base offset, so a neighbour or the file's name has to confirm it.
fn intact_batches(base: i64, mut bytes: &[u8]) -> Vec<Batch> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let batch = BatchView::parse(bytes).ok().map(|(batch, _)| batch).filter(|batch| batch.check_crc().is_ok());
        bytes = &bytes[batch.as_ref().map_or(1, BatchView::size_bytes)..];
        found.extend(batch.map(|batch| Batch {
            base: batch.base_offset(),
            end: OffsetAndEpoch { epoch: batch.leader_epoch(), offset: batch.next_offset() },
            bytes: batch.bytes().to_vec(),
        }));
    }

    let (mut batches, mut previous_end) = (found.into_iter().peekable(), base);
    let mut confirmed = Vec::new();
    while let Some(batch) = batches.next() {
        let follows = std::mem::replace(&mut previous_end, batch.end.offset) == batch.base;
        if follows || batches.peek().is_some_and(|next| next.base == batch.end.offset) {
            confirmed.push(batch);
        }
    }
    confirmed
}

/// The batches from offset `start` up to `end`.
fn assemble(sources: &mut [Source], start: i64, end: OffsetAndEpoch) -> io::Result<Vec<u8>> {
    let (mut chain, mut wanted) = (Vec::new(), end);
    while wanted.offset > start {
        for source in &mut *sources {
            while source.batches.pop_if(|last| last.end.offset > wanted.offset).is_some() {}
        }

        // The checksum does not cover the epoch either. One above its successor's cannot pass, and one that is too low yields to a copy.
        let fits = |source: &Source, batch: &Batch| {
            let has_epoch = batch.end.epoch == wanted.epoch || (source.is_shared && batch.end.epoch < wanted.epoch);
            has_epoch && batch.end.offset == wanted.offset && (start..wanted.offset).contains(&batch.base)
        };
        let candidates = sources.iter().enumerate().filter_map(|(at, source)| {
            source.batches.last().filter(|batch| fits(source, batch)).map(|batch| (batch.end.epoch, at))
        });
        let Some(batch) = candidates.max().and_then(|(_, at)| {
            sources[at].is_shared = true;
            sources[at].batches.pop()
        }) else {
            return Err(io::Error::other(format!(
                "no copy has offset {} of the metadata log intact",
                wanted.offset - 1
            )));
        };

        sources.iter_mut().for_each(|source| source.is_shared |= source.batches.last() == Some(&batch));
        wanted = OffsetAndEpoch { epoch: batch.end.epoch, offset: batch.base };
        chain.push(batch.bytes);
    }
    chain.reverse();
    Ok(chain.concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchBuilder;

    /// A segment with one batch of each of these epochs.
    fn segment(epochs: &[i32]) -> Vec<u8> {
        let batch = |(offset, epoch): (i64, &i32)| {
            let mut builder = BatchBuilder::new();
            builder.append(0, None, Some(&[offset as u8, *epoch as u8]), &[]);
            let mut bytes = builder.build();
            bytes[..8].copy_from_slice(&offset.to_be_bytes());
            bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
            bytes
        };
        (0..).zip(epochs).flat_map(batch).collect()
    }

    fn flipped(mut bytes: Vec<u8>, at: usize, bit: u8) -> Vec<u8> {
        bytes[at] ^= 1 << bit;
        bytes
    }

    fn merged(copies: &[Vec<u8>], end: OffsetAndEpoch) -> Option<Vec<u8>> {
        let source = |bytes: &Vec<u8>| Source { batches: intact_batches(0, bytes), is_shared: false };
        assemble(&mut copies.iter().map(source).collect::<Vec<_>>(), 0, end).ok()
    }

    #[test]
    fn any_flipped_bit_is_made_up_for_by_a_copy_that_is_damaged_elsewhere() {
        let (log, end) = (segment(&[1, 1, 2, 2, 3, 3, 3]), OffsetAndEpoch { epoch: 3, offset: 7 });
        let size = log.len() / 7;
        let other = flipped(log.clone(), 5 * size - 1, 0);
        for (at, bit) in (size..3 * size).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
            let copies = [flipped(log.clone(), at, bit), other.clone()];
            assert_eq!(merged(&copies, end).as_ref(), Some(&log), "bit {bit} of byte {at}");
        }
    }

    #[test]
    fn a_diverged_copy_fills_no_hole() {
        let (log, end) = (segment(&[1, 1, 2, 3, 3]), OffsetAndEpoch { epoch: 3, offset: 5 });
        let damaged = flipped(log.clone(), log.len() / 5 * 3 - 1, 0);
        assert_eq!(merged(&[damaged.clone(), segment(&[1, 1, 1, 1])], end), None);
        assert_eq!(merged(&[damaged, segment(&[1, 1, 1, 1]), segment(&[1, 1, 2, 3])], end), Some(log));
    }
}
