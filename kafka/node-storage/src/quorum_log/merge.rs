//! Rebuilds a damaged metadata log from the intact batches of several damaged copies, for when no voter is left to fetch it from.
//!
//! An offset and an epoch identify a batch, and all batches before it. So the log is assembled backwards from the end that this node has
//! acknowledged. A copy supplies a batch if it shares a later one, or if the batch has the epoch of its successor.
//!
//! A checksum does not cover the epoch. But every epoch begins with a control batch, so the epoch is carried backwards until one of
//! those. There the preceding batches of all copies vote on the next.
//!
//! The result is written like a [refetch](super::refetch), so an interrupted merge can be repeated.

use super::acknowledged::ACKNOWLEDGED;
use super::inspect::Inspected;
use super::read::check_snapshot;
use super::{QuorumLog, id_of};
use crate::metadata_log::{self, FILE_BYTES_MAX, FOLDER};
use broker::metadata::snapshot::SnapshotId;
use engine::log;
use engine::shard::Io;
use protocol::batch::{BatchView, ControlRecord, Limits};
use raft::{DiskOp, OffsetAndEpoch};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Where a batch has its leader epoch.
const EPOCH_BYTES: Range<usize> = 12..16;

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
    kind: Kind,
    bytes: Vec<u8>,
}

/// The kind of a batch, which determines whether it can begin an epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Never begins an epoch.
    Data,
    /// Always begins an epoch.
    LeaderChange,
    /// Begins an epoch if `cluster recover` wrote it.
    OtherControl,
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
        let batches = assemble(&mut sources, start, end)?;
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

impl Kind {
    fn of(batch: &BatchView<'_>) -> Kind {
        if !batch.is_control() {
            return Kind::Data;
        }
        let first = batch
            .records(&Limits::default())
            .ok()
            .and_then(|records| ControlRecord::decode_key(records.iter().next()?.ok()?.key?).ok());
        if matches!(first, Some(ControlRecord::LeaderChange)) { Kind::LeaderChange } else { Kind::OtherControl }
    }

    /// Whether such a batch of `epoch` can follow a batch of the epoch `before`.
    fn may_follow(self, before: i32, epoch: i32) -> bool {
        match self {
            Kind::Data => before == epoch,
            Kind::LeaderChange => before < epoch,
            Kind::OtherControl => before <= epoch,
        }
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

/// Skips corrupt bytes. The CRC does not cover the base offset, so a neighbour or the file name has to confirm it.
fn intact_batches(base: i64, mut bytes: &[u8]) -> Vec<Batch> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let batch = BatchView::parse(bytes).ok().map(|(batch, _)| batch).filter(|batch| batch.check_crc().is_ok());
        bytes = &bytes[batch.as_ref().map_or(1, BatchView::size_bytes)..];
        found.extend(batch.map(|batch| Batch {
            base: batch.base_offset(),
            end: OffsetAndEpoch { epoch: batch.leader_epoch(), offset: batch.next_offset() },
            kind: Kind::of(&batch),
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

/// The batches from `start` up to `end`.
fn assemble(sources: &mut [Source], start: OffsetAndEpoch, end: OffsetAndEpoch) -> io::Result<Vec<u8>> {
    let (mut chain, mut wanted, mut successor) = (Vec::new(), end, Kind::Data);
    while wanted.offset > start.offset {
        for source in &mut *sources {
            while source.batches.pop_if(|last| last.end.offset > wanted.offset).is_some() {}
        }

        // Prefer a copy that shares a later batch. Any other matches only by its epoch, which no checksum covers.
        let fits = |source: &Source, batch: &Batch| {
            let belongs = source.is_shared || (batch.end.epoch == wanted.epoch && successor != Kind::LeaderChange);
            belongs && batch.end.offset == wanted.offset && (start.offset..wanted.offset).contains(&batch.base)
        };
        let candidates = sources.iter().enumerate().filter_map(|(at, source)| {
            source.batches.last().filter(|batch| fits(source, batch)).map(|batch| (at, batch))
        });
        let offset = wanted.offset - 1;
        let Some((at, batch)) = candidates.max_by_key(|(at, _)| sources[*at].is_shared) else {
            return Err(io::Error::other(format!("no copy has offset {offset} of the metadata log intact")));
        };

        let is_possible = |epoch| epoch >= start.epoch && successor.may_follow(epoch, wanted.epoch);
        let epoch = if successor == Kind::Data { Some(wanted.epoch) } else { vote(sources, batch, is_possible) };
        let Some((epoch, mut batch)) = epoch.zip(sources[at].batches.pop()) else {
            return Err(io::Error::other(format!(
                "the leader epoch of offset {offset} of the metadata log is corrupt, and the copies do not determine it"
            )));
        };
        batch.end.epoch = epoch;
        batch.bytes[EPOCH_BYTES].copy_from_slice(&epoch.to_be_bytes());

        sources[at].is_shared = true;
        sources.iter_mut().for_each(|source| source.is_shared |= source.batches.last() == Some(&batch));
        (wanted, successor) = (OffsetAndEpoch { epoch, offset: batch.base }, batch.kind);
        chain.push(batch.bytes);
    }
    chain.reverse();
    Ok(chain.concat())
}

/// The epoch of `batch`, by its copies and their predecessors back to a control batch. `None` for a tie.
fn vote(sources: &[Source], batch: &Batch, is_possible: impl Fn(i32) -> bool) -> Option<i32> {
    let is_copy = |it: &Batch| it.base == batch.base && it.bytes[EPOCH_BYTES.end..] == batch.bytes[EPOCH_BYTES.end..];
    let mut tally: Vec<(i32, usize)> = Vec::new();
    for source in sources.iter().filter(|source| source.batches.last().is_some_and(is_copy)) {
        let mut batches = source.batches.iter().rev().peekable();
        while let Some(Batch { base, end: OffsetAndEpoch { epoch, .. }, kind, .. }) = batches.next() {
            // A control batch may cast its copy's only vote. It counts less if it contradicts the batch before it.
            let before = batches.peek().map(|it| it.end).filter(|end| end.offset == *base);
            let is_doubtful = *kind != Kind::Data && before.is_some_and(|it| !kind.may_follow(it.epoch, *epoch));
            let weight = if is_doubtful { 1 } else { 2 };
            match tally.iter_mut().find(|(known, _)| known == epoch) {
                Some((_, votes)) => *votes += weight,
                None if is_possible(*epoch) => tally.push((*epoch, weight)),
                None => {}
            }
            if before.is_none() || *kind != Kind::Data {
                break;
            }
        }
    }

    let (epoch, most) = tally.iter().max_by_key(|(_, votes)| *votes)?;
    tally.iter().all(|(other, votes)| other == epoch || votes < most).then_some(*epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchBuilder;

    /// A segment with one batch of each of these epochs. Each epoch begins with a LeaderChange.
    fn segment(epochs: &[i32]) -> Vec<u8> {
        let batch = |(offset, epoch): (i64, &i32)| {
            let is_first = !epochs[..offset as usize].contains(epoch);
            let mut builder = if is_first { BatchBuilder::new().control() } else { BatchBuilder::new() };
            builder.append(0, Some(&[0, 0, 0, 2]), Some(&[offset as u8, *epoch as u8]), &[]);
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
        assemble(&mut copies.iter().map(source).collect::<Vec<_>>(), OffsetAndEpoch::default(), end).ok()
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

    /// The `log` of so many batches, with a flipped bit in the epoch of one of them.
    fn with_bad_epoch(log: &[u8], count: usize, index: usize, bit: u8) -> Vec<u8> {
        flipped(log.to_vec(), log.len() / count * index + EPOCH_BYTES.end - 1, bit)
    }

    #[test]
    fn a_corrupt_epoch_is_outvoted() {
        let (log, end) = (segment(&[2, 2, 3, 4, 4, 4, 9, 9]), OffsetAndEpoch { epoch: 9, offset: 8 });
        for (index, bit) in (0..8).flat_map(|index| (0..8).map(move |bit| (index, bit))) {
            let damaged = with_bad_epoch(&log, 8, index, bit);
            for copies in [[damaged.clone(), log.clone()], [log.clone(), damaged]] {
                assert_eq!(merged(&copies, end).as_ref(), Some(&log), "bit {bit} of batch {index}");
            }
        }
        assert_eq!(merged(&[with_bad_epoch(&log, 8, 5, 0)], end), Some(log), "by its own predecessors");
    }

    #[test]
    fn an_epoch_is_not_guessed() {
        let (log, end) = (segment(&[1, 2, 5]), OffsetAndEpoch { epoch: 5, offset: 3 });
        let damaged = with_bad_epoch(&log, 3, 1, 0);
        assert_eq!(merged(&[damaged.clone(), log.clone()], end), None);
        assert_eq!(merged(&[damaged, log.clone(), log.clone()], end), Some(log));
    }
}
