//! Gives up the corrupt batches of a log that is not open and has no other replica, as a
//! [salvage](crate::log::LogSet::salvage) does.

use super::verify::CheckpointState;
use super::{accept_loss, members};
use crate::log::config::LogConfig;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::dirs::strays::{self, StrayLabel};
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::format::cleaner_checkpoint::{self, CleanerCheckpoint};
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, Stop, scan_segment};
use crate::log::maintenance::compact::throttle::Throttle;
use crate::log::maintenance::repair::RepairPolicy;
use crate::log::maintenance::repair::exchange::Exchange;
use crate::log::maintenance::repair::lost_markers::KnownTransactions;
use crate::log::maintenance::repair::rebuild::{Rebuilt, SegmentRepair, Target};
use crate::log::maintenance::repair::salvage::Salvage;
use crate::log::maintenance::repair::survey::Expected;
use crate::shard::{Io, Semaphore};
use std::cell::Cell;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

/// Rewrites the damaged segments of the log `uid` in `dir`, and returns the offsets that were given up. The originals
/// are kept in `-stray` directories with `label`. Nothing else may use the log directory. A log with records in the
/// journal is left as it is.
pub async fn accept_corruption(
    io: &Io,
    dir: &Path,
    (uid, partition): ([u8; 16], i32),
    known: KnownTransactions,
    label: StrayLabel,
) -> io::Result<Vec<Range<i64>>> {
    let checkpoints = CheckpointState::load(io, names::parent(dir)).await?;
    if checkpoints.is_in_journal(uid, partition) {
        return Ok(Vec::new());
    }
    let (hints, known) = (checkpoints.of(uid, partition), Rc::new(known));
    let entries = file_ops::if_exists(file_ops::list(io, dir).await)?.unwrap_or_default();
    let (bases, snapshots) =
        (members::survey(io, dir, &hints).await?.members, names::offsets(&entries, FileKind::Snapshot));

    let (mut given_up, mut epoch_before) = (Vec::new(), None);
    for at in 0..bases.len() {
        if let Some(index) = index_if_intact(io, dir, &offsets_of(&bases, at, &hints)).await? {
            epoch_before = index.epochs.last().map(|&(epoch, _)| epoch).or(epoch_before);
            continue;
        }

        let salvage = Salvage {
            dir: dir.to_owned(),
            stray: strays::new_path(io, dir, Some(label)),
            bases: bases.clone(),
            at,
            snapshots: snapshots.clone(),
            known: Rc::clone(&known),
            accepted: None,
        };
        let job = SegmentRepair { salvage: Some(salvage), ..repair_job(io, dir, (&bases, at), &hints, epoch_before) };
        let rebuilt = Box::pin(job.run(io.clone(), unthrottled(io), drop)).await.map_err(io::Error::other)?;
        if let Some(mut rebuilt) = rebuilt {
            install(io, &mut rebuilt).await?;
            let last = rebuilt.indexes.last().and_then(|index| index.epochs.last());
            epoch_before = last.map(|&(epoch, _)| epoch).or(epoch_before);
            given_up.append(&mut rebuilt.given_up);
        }
    }
    Ok(given_up)
}

/// The offsets that [`accept_corruption`] and then [`accept_loss`](crate::log::accept_loss) would give up. Changes
/// nothing.
pub async fn preview_corruption_and_loss(
    io: &Io,
    dir: &Path,
    uid: [u8; 16],
    partition: i32,
) -> io::Result<Vec<Range<i64>>> {
    let hints = accept_loss::load_hints(io, dir, uid, partition).await?;
    let bases = members::survey(io, dir, &hints).await?.members;

    let (mut lost, mut salvaged, mut epoch_before) = (Vec::new(), Vec::new(), None);
    for (at, &base) in bases.iter().enumerate() {
        if let Some(index) = index_if_intact(io, dir, &offsets_of(&bases, at, &hints)).await? {
            epoch_before = index.epochs.last().map(|&(epoch, _)| epoch).or(epoch_before);
            continue;
        }

        let mut job = repair_job(io, dir, (&bases, at), &hints, epoch_before);
        let (_, survey) = Box::pin(job.survey(io, unthrottled(io))).await.map_err(io::Error::other)?;
        let damaged_ranges = survey.damage();
        if !damaged_ranges.is_empty() {
            salvaged.push(base);
        }
        let undeleted = damaged_ranges
            .iter()
            .map(|damaged_range| damaged_range.base_offset.max(job.log_start)..damaged_range.end_offset);
        lost.extend(undeleted.filter(|offsets| !offsets.is_empty()));
        epoch_before = survey.index.epochs.last().map(|&(epoch, _)| epoch).or(epoch_before);
    }

    lost.extend(accept_loss::missing(io, dir, &hints, &salvaged).await?.0);
    Ok(lost)
}

/// The offsets that the segment `bases[at]` had when it was durable.
fn offsets_of(bases: &[i64], at: usize, hints: &RecoverHints) -> Range<i64> {
    bases[at]..bases.get(at + 1).copied().or(hints.recovery_point).unwrap_or(bases[at])
}

/// The repair of the segment `bases[at]`, without other replicas.
fn repair_job(
    io: &Io,
    dir: &Path,
    (bases, at): (&[i64], usize),
    hints: &RecoverHints,
    epoch_before: Option<i32>,
) -> SegmentRepair {
    let (offsets, is_open_ended) = (offsets_of(bases, at, hints), at + 1 == bases.len());
    SegmentRepair {
        target: Target::Recovered,
        dir: dir.to_owned(),
        new_identity: None,
        expected: Expected { offsets, is_open_ended, may_have_gaps: true, epoch_before, ..Expected::default() },
        log_start: hints.start.unwrap_or(0),
        is_compacted: false,
        config: LogConfig::default(),
        policy: RepairPolicy::AnyCompaction,
        salvage: None,
        serial: at as u64,
        exchange: Rc::new(Exchange::without_peers(io)),
    }
}

/// The index of a segment, unless it is corrupt. `offsets` are those that it had when it was durable. Missing files and
/// torn writes do not count as corruption.
async fn index_if_intact(io: &Io, dir: &Path, offsets: &Range<i64>) -> io::Result<Option<SegmentIndex>> {
    let file = OpenFile::open(io, &names::segment(dir, offsets.start), read_mode(io)).await?;
    let limits = ScanLimits { recovery_point: offsets.end, may_jump_recovery_point: true, ..ScanLimits::default() };
    let scanned = scan_segment(io, &file, SegmentIndex::new(offsets.start), &limits, |_, _| {}).await?;
    let is_complete =
        scanned.index.end_offset >= offsets.end || matches!(scanned.stop, Stop::EndOfFile | Stop::OldFormat { .. });
    Ok((is_complete && scanned.damage.is_empty()).then_some(scanned.index))
}

/// Replaces the damaged segment. The cleaner checkpoint is written first, because recovery must expect gaps before it
/// can find the new files.
async fn install(io: &Io, rebuilt: &mut Rebuilt) -> io::Result<()> {
    let known = cleaner_checkpoint::load(io, &rebuilt.dir)
        .await?
        .and_then(Result::ok)
        .map_or_else(CleanerCheckpoint::default, |found| found.checkpoint);
    let checkpoint = rebuilt.indexes.iter().fold(known, |checkpoint, index| CleanerCheckpoint {
        gaps_below: checkpoint.gaps_below.max(index.end_offset),
        first_dirty: checkpoint.first_dirty.min(index.base_offset),
    });
    checkpoint.write(io, &rebuilt.dir).await?;
    rebuilt.install().await
}

fn unthrottled(io: &Io) -> Throttle {
    let bytes_per_s = Rc::new(Cell::new(u64::MAX));
    Throttle::new(io, Semaphore::new(io, 4), DiskScheduler::default(), bytes_per_s, Rc::default(), Rc::default())
}
