//! Recovery: opens the logs of a log directory at startup, and repairs what a crash has left.
//!
//! 1. `data_dir` scans the log directory, merges its checkpoints and replays its `journal`. `moves` then resolves logs
//!    that exist in two log directories.
//! 2. [`recover`] opens one log. `listing` reads its directory, after `swaps` has finished or undone any compaction.
//! 3. `strays` sets aside the segments that do not belong to the log, as `chain` decides.
//! 4. `segments` scans the segments that were not sealed, and `table` decides what to do about each one's end.
//! 5. The result is a [`RecoveredLog`], with the snapshot and batches from which its owner rebuilds producer state.

mod chain;
mod data_dir;
#[cfg(feature = "embedded")]
mod embedded;
pub(crate) mod journal;
mod leftovers;
mod listing;
mod moves;
mod segments;
mod strays;
mod swaps;
mod table;
mod topic_id;

pub(crate) use chain::{Conflict, LogFacts, obsolete_count};
pub use data_dir::{
    CheckpointedLog, DataDir, DataDirError, FoundLog, ScannedDir, scan_data_dir, scan_data_dir_keeping,
    scan_data_dir_within,
};
pub use moves::settle_moves;
pub(crate) use strays::{OVERLAP_REMEDY, STRAY_STATE, Survey};
pub(crate) use swaps::corruption_of_swap;
pub use table::Action;
pub(crate) use table::{Observed, decide, reason_of};

use crate::log::config::{LogConfig, LogId, LogName};
use crate::log::damage::Damage;
use crate::log::dirs::active_marker::ActiveMarker;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::{file_ops, names};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::envelope::{self, Kind};
use crate::log::format::epochs::Epochs;
use crate::log::format::index::SegmentIndex;
use crate::log::limits::STATE_BYTES_MAX;
use crate::log::state::{Integrity, Log, LogStatus, Offsets, RemoteState, Segment, SegmentIndexState, Snapshots};
use crate::log::write::writer::{BatchEnd, SegmentWriter};
use crate::shard::Io;
use crate::time::Wall;
use listing::Listing;
use records::batch::ProducerBatch;
use segments::RecoveredSegment;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// An entry of the recovery report: something that recovery fixed or found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The file.
    pub file: PathBuf,
    /// What was done about it.
    pub action: Action,
    /// What was wrong, with byte positions.
    pub reason: String,
}

impl Repair {
    fn rebuild(file: PathBuf, reason: impl Into<String>) -> Repair {
        Repair { file, action: Action::Rebuild, reason: reason.into() }
    }
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let summary = match self.action {
            Action::Keep => "log recovery tidied up a partition directory",
            Action::Cut => "log recovery discarded an incomplete write",
            Action::CutAndDropLater => "log recovery removed segments that do not continue the log",
            Action::ReadOnly => "log recovery found data that it cannot serve",
            Action::Rebuild => "log recovery did without an invalid auxiliary file",
        };
        write!(f, "{summary}: {}: {}", self.file.display(), self.reason)
    }
}

/// A recovered log, ready for [`LogSet::add_recovered`](super::LogSet::add_recovered).
pub struct RecoveredLog {
    /// Its partition directory.
    pub name: LogName,
    /// The topic id, or zeros if the directory has none.
    pub uid: [u8; 16],
    /// Partition.
    pub partition: i32,
    /// The log start offset.
    pub start: i64,
    /// The log end offset.
    pub end: i64,
    /// The offset and contents of the newest valid snapshot. The offset is not below the first segment.
    pub snapshot: Option<(i64, Vec<u8>)>,
    /// Every batch with a producer id after the snapshot, in order.
    pub batches_after_snapshot: Vec<ProducerBatch>,
    /// The leader epoch cache.
    pub epochs: Epochs,
    /// What recovery has fixed or found.
    pub report: Vec<Repair>,
    /// The corrupt ranges below the recovery point. A log that has any takes no appends.
    pub damage: Vec<(PathBuf, Damage)>,
    /// The log takes no appends, because it is damaged or has a segment that must not be modified.
    pub read_only: bool,
    /// The log is read-only solely because it ends with messages of format 0 or 1, which another broker wrote.
    pub is_of_old_format: bool,
    missing_start: Option<i64>,
    #[cfg_attr(not(feature = "embedded"), expect(dead_code))]
    has_dropped_tail: bool,
    /// The lowest possible log start offset, if no checkpoint covers any of the log's records.
    pub(crate) unverified_start: Option<i64>,
    /// The hints that a damaged log was recovered with, for its next recovery after a repair.
    hints: Option<Box<RecoverHints>>,
    found: Vec<RecoveredSegment>,
    partial_block: Vec<u8>,
    snapshots: Vec<i64>,
    remote_state: Option<Vec<u8>>,
    is_written_by_ringlog: bool,
    unreadable: bool,
    is_linked: bool,
    cleaner_checkpoint: CleanerCheckpoint,
}

/// Why a log could not be recovered.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// An I/O error.
    #[error("{file}: {error}")]
    Io {
        /// The file or directory.
        file: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// The directory's name is not that of a partition.
    #[error("{0}: not named <topic>-<partition>")]
    Name(PathBuf),
}

/// [Recovers](recover) `logs`, `at_once` at a time. Those that run out of file descriptors are retried one by one.
pub async fn recover_each(io: &Io, at_once: usize, logs: &[FoundLog]) -> Vec<Result<RecoveredLog, RecoverError>> {
    fn cause(error: &RecoverError) -> Option<&io::Error> {
        if let RecoverError::Io { error, .. } = error { Some(error) } else { None }
    }
    let logs = Vec::from_iter(logs.iter().map(|log| (log, Cell::default())));
    let attempt =
        async |(log, repairs): &(&FoundLog, _)| attempt_recovery(io, log.name.clone(), log.hints, repairs).await;
    file_ops::for_each_file(io, at_once, &logs, attempt, cause).await
}

/// Recovers the log in `name`. It repairs what a crash can leave. Corruption is only reported, and the files that have
/// it are not modified.
pub async fn recover(io: &Io, name: LogName, hints: RecoverHints) -> Result<RecoveredLog, RecoverError> {
    attempt_recovery(io, name, hints, &Cell::default()).await
}

/// Makes one attempt at recovery. `repairs` carries the report over to a retry, which could not otherwise tell that an
/// earlier attempt has truncated the log.
async fn attempt_recovery(
    io: &Io,
    name: LogName,
    hints: RecoverHints,
    repairs: &Cell<Vec<Repair>>,
) -> Result<RecoveredLog, RecoverError> {
    let dir_name = name.dir.file_name().map(|dir_name| dir_name.to_string_lossy().into_owned()).unwrap_or_default();
    let Some((_, partition)) = names::parse_partition_dir(&dir_name) else { return Err(RecoverError::Name(name.dir)) };
    let failed = |error| RecoverError::Io { file: name.dir.clone(), error };
    let mut listing = Listing::read(io, &name, partition, hints.origin).await.map_err(failed)?;

    // The snapshots of an adopted log are outdated: those of an older release lack the other broker's transactions, and
    // none reflects what that broker has compacted since.
    let outdated = if listing.needs_full_scan(&hints) { std::mem::take(&mut listing.snapshots) } else { Vec::new() };

    let mut opened = segments::RecoveredSegments::default();
    let result = segments::open_all(io, &name, &mut listing, &hints, &mut opened).await;
    let earlier = Vec::from_iter(repairs.take().into_iter().filter(|repair| !opened.report.contains(repair)));
    opened.report.splice(..0, earlier);
    repairs.set(opened.report.clone());
    result?;

    // Derive the log's offsets from the segments that remain, and compare its start with the checkpoint.
    let end = opened.found.last().map_or(hints.start.unwrap_or(0), |last| last.index.end_offset);
    let first = opened.found.first().map_or(end, |first| first.index.base_offset);
    let start = hints.start.unwrap_or(first).clamp(first, end);
    let is_checkpointed = hints.recovery_point.is_some() && !hints.covers_no_batch();
    let missing_start = hints.start.filter(|checkpointed| is_checkpointed && *checkpointed < start);
    let unverified_start = (!is_checkpointed).then(|| hints.start.unwrap_or(0));

    // The epochs come from the batches. Kafka's epoch file is only used if they have none.
    let mut epochs = Epochs::default();
    opened.found.iter().for_each(|found| found.index.add_epochs(&mut epochs));
    if epochs.entries().is_empty() {
        epochs = listing.kafka_epochs.clone();
        epochs.truncate_suffix(end.max(1));
    }
    epochs.truncate_prefix(start);
    opened.report.extend(listing.report.iter().cloned());

    // The owner rebuilds producer state from the newest snapshot and the batches after it.
    let newest = load_newest_snapshot(io, &name, &listing.snapshots, first..=end, &mut opened.report);
    let (snapshot, snapshots) = newest.await.map_err(failed)?;
    let upto = snapshot.as_ref().map_or(start, |(upto, _)| *upto);
    let batches_after_snapshot = opened.producer_batches_from(io, upto, &hints, &listing).await?;

    // Only a writable log needs its directory brought into a consistent, durable state.
    let read_only = opened.read_only || listing.has_corrupt_swap || !opened.damage.is_empty();
    let last = opened.found.last().map_or(end, |last| last.index.base_offset);
    // The first start after an upgrade does not create a marker for each of thousands of logs that have never rolled.
    let is_marked = listing.marked_active.unwrap_or(0) == last || opened.found.is_empty();
    if let Some(topic_id) = listing.uid.filter(|_| !is_marked && !read_only) {
        ActiveMarker { topic_id, base: last }.place(io, &name.dir, listing.marked_active).await;
    }
    let cleaner_checkpoint = match read_only {
        true => listing.cleaner_checkpoint,
        false => {
            leftovers::finish(io, &name.dir, &hints, listing.cleaner_checkpoint, last..end).await.map_err(failed)?
        }
    };
    if listing.needs_full_scan(&hints) && listing.uid.is_some() && !read_only {
        mark_checked(io, &name.dir, &outdated, !opened.has_old_messages).await.map_err(failed)?;
    }

    for repair in &opened.report {
        tracing::warn!("{repair}");
    }
    // Kafka's first dirty offset describes the log as Kafka left it. If it were applied again later, it could rise with
    // the log end offset, and mark records as compacted that never were.
    let first_dirty = hints.first_dirty.filter(|_| listing.needs_full_scan(&hints)).unwrap_or(0);
    Ok(RecoveredLog {
        uid: listing.uid.unwrap_or_default(),
        partition,
        start,
        end,
        snapshot,
        batches_after_snapshot,
        epochs,
        read_only,
        is_of_old_format: opened.is_of_old_format && !listing.has_corrupt_swap && opened.damage.is_empty(),
        report: opened.report,
        hints: (!opened.damage.is_empty() && !listing.has_corrupt_swap).then(|| Box::new(hints)),
        damage: opened.damage,
        missing_start,
        has_dropped_tail: opened.has_dropped_tail,
        unverified_start,
        found: opened.found,
        partial_block: opened.partial_block,
        snapshots,
        remote_state: listing.remote_state.take(),
        is_written_by_ringlog: listing.is_written_by_ringlog && listing.uid.is_some(),
        unreadable: false,
        is_linked: hints.is_linked,
        cleaner_checkpoint: cleaner_checkpoint.unwrap_or(CleanerCheckpoint { gaps_below: 0, first_dirty }),
        name,
    })
}

/// Removes the `outdated` snapshots after a full scan. If the log `is_converted`, also records that no later startup
/// has to scan it again.
async fn mark_checked(io: &Io, dir: &Path, outdated: &[i64], is_converted: bool) -> io::Result<()> {
    for upto in outdated {
        file_ops::unlink(io, &names::snapshot(dir, *upto)).await?;
    }
    if !outdated.is_empty() {
        file_ops::sync_dir(io, dir).await?;
    }
    if is_converted && let Err(error) = file_ops::replace(io, &dir.join(names::CHECKED), Vec::new()).await {
        tracing::warn!(log = %dir.display(), %error, "the next start reads all of this log again");
    }
    Ok(())
}

/// Returns the newest valid snapshot within the offsets of `segments`, and the offsets of all snapshots that remain.
///
/// Snapshots above the log end offset are removed, because other records will take their offsets. One below the first
/// segment is skipped: retention may delete segments before a newer snapshot is written, and with state that misses
/// their batches, the owner would reject the producers' next sequence numbers.
async fn load_newest_snapshot(
    io: &Io,
    name: &LogName,
    offsets: &[i64],
    segments: RangeInclusive<i64>,
    report: &mut Vec<Repair>,
) -> io::Result<(Option<(i64, Vec<u8>)>, Vec<i64>)> {
    let mut newest = None;
    let mut kept = Vec::new();
    for &upto in offsets.iter().rev() {
        let path = names::snapshot(&name.dir, upto);
        if upto > *segments.end() && !marks::injected_bug!("engine: keep a snapshot above the end") {
            file_ops::unlink(io, &path).await?;
            continue;
        }
        kept.insert(0, upto);
        if newest.is_some() || upto < *segments.start() {
            continue;
        }
        let file = file_ops::read_whole(io, &path, STATE_BYTES_MAX).await?;
        match envelope::decode(Kind::Snapshot, &file).map(|payload| payload.split_first_chunk::<8>()) {
            Ok(Some((offset, state))) if i64::from_le_bytes(*offset) == upto => newest = Some((upto, state.to_vec())),
            Ok(_) => report.push(Repair::rebuild(path, "snapshot has the wrong offset: an older one is used")),
            Err(error) => report.push(Repair::rebuild(path, format!("snapshot, {error}: an older one is used"))),
        }
    }
    Ok((newest, kept))
}

impl RecoveredLog {
    /// A placeholder for a log that [`recover`] could not read. It serves neither appends nor reads. Its files and
    /// checkpoint entry are preserved, so that a later startup that can read them finds everything.
    pub fn unreadable(found: &FoundLog) -> RecoveredLog {
        let start = found.hints.start.unwrap_or(0);
        let uid = found.uid.unwrap_or_default();
        let end = found.hints.recovery_point.unwrap_or(start).max(start);
        RecoveredLog { start, end, ..RecoveredLog::hidden(found.name.clone(), uid, found.partition) }
    }

    /// A placeholder for a log whose directory is missing, although a checkpoint has `offsets` for it. Reads of them
    /// fail, and the offsets are not reused.
    pub fn missing(name: LogName, uid: [u8; 16], partition: i32, offsets: Range<i64>) -> RecoveredLog {
        let Range { start, end } = offsets;
        let (lost, damage) = RecoveredSegment::missing(&name, &offsets);
        let (found, damage) = (vec![lost], vec![damage]);
        RecoveredLog { start, end, found, damage, unreadable: false, ..RecoveredLog::hidden(name, uid, partition) }
    }

    /// A placeholder for a log that may be in an offline log directory. As [`RecoveredLog::unreadable`], but nothing at
    /// all is known about it. `name` is where it would be.
    pub fn hidden(name: LogName, uid: [u8; 16], partition: i32) -> RecoveredLog {
        RecoveredLog {
            name,
            uid,
            partition,
            start: 0,
            end: 0,
            snapshot: None,
            batches_after_snapshot: Vec::new(),
            epochs: Epochs::default(),
            report: Vec::new(),
            damage: Vec::new(),
            read_only: true,
            is_of_old_format: false,
            missing_start: None,
            has_dropped_tail: false,
            unverified_start: None,
            hints: None,
            found: Vec::new(),
            partial_block: Vec::new(),
            snapshots: Vec::new(),
            remote_state: None,
            is_written_by_ringlog: false,
            unreadable: true,
            is_linked: false,
            cleaner_checkpoint: CleanerCheckpoint::default(),
        }
    }

    /// The checkpointed log start offset, if the segments from there to [`RecoveredLog::start`] are missing.
    pub fn missing_start(&self) -> Option<i64> {
        self.missing_start
    }

    /// Whether recovery removed anything but zeros from the end of the log.
    pub fn was_truncated(&self) -> bool {
        let is_segment = |repair: &&Repair| repair.file.extension().is_some_and(|extension| extension == "log");
        self.report
            .iter()
            .filter(is_segment)
            .any(|repair| matches!(repair.action, Action::Cut | Action::CutAndDropLater))
    }

    /// The base offset, end offset and size of each segment, oldest first.
    pub fn segments(&self) -> Vec<(i64, i64, u64)> {
        let found = self.found.iter();
        found.map(|found| (found.index.base_offset, found.index.end_offset, found.index.bytes)).collect()
    }

    /// File and index of each segment, oldest first.
    pub(crate) fn indexes(&self) -> impl DoubleEndedIterator<Item = (&PathBuf, &SegmentIndex)> {
        self.found.iter().map(|found| (&found.path, &found.index))
    }

    /// The first offset that has never been compacted.
    pub fn first_dirty(&self) -> i64 {
        self.cleaner_checkpoint.first_dirty.min(self.end)
    }

    pub(crate) fn into_log(self, id: LogId, config: LogConfig) -> Log {
        let mut log = Log::new(id, self.name, self.uid, self.partition, config, self.start);
        log.offsets = Offsets::new(self.start, self.end);
        log.epochs = self.epochs;
        (log.dir.exists, log.dir.is_adopted, log.dir.is_symlink) = (true, !self.is_written_by_ringlog, self.is_linked);
        log.snapshots = Snapshots::recovered(self.snapshots);
        log.remote_state = self.remote_state.map(|bytes| Box::new(RemoteState::recovered(bytes)));
        log.cleaner_checkpoint = CleanerCheckpoint {
            first_dirty: self.cleaner_checkpoint.first_dirty.min(self.end),
            ..self.cleaner_checkpoint
        };
        if self.read_only {
            log.status = LogStatus::Unwritable;
            log.integrity = match self.hints {
                Some(hints) => Integrity::Repairable(hints),
                None if self.unreadable => Integrity::Unreadable,
                None => Integrity::ReadOnly,
            };
        }

        let last = self.found.len().saturating_sub(1);
        log.segments.reserve_exact(self.found.len());
        log.writers.reserve_exact(self.found.len().min(1));
        for (at, found) in self.found.into_iter().enumerate() {
            let (header_crc, has_unverified_tail) = (found.index.header_crc, found.has_unverified_tail);
            let damage = self.damage.iter().filter(|(file, _)| *file == found.path).map(|(_, damage)| damage.clone());
            let damage: Vec<_> = damage.collect();
            let (base, end, bytes) = (found.index.base_offset, found.index.end_offset, found.index.bytes);
            let created = Wall(found.index.max_timestamp);
            let mut segment = Segment {
                path: found.path,
                is_sealed: at != last,
                is_recyclable: self.is_written_by_ringlog,
                damage: Rc::new(RefCell::new(damage)),
                ..Segment::new(&log.name.dir, Rc::new(found.index), created)
            };
            if segment.is_sealed && found.has_index_file {
                segment.index = SegmentIndexState::File;
            }
            log.segments.push_back(segment);
            if at == last {
                let mut writer = SegmentWriter::new(base, BatchEnd { position: bytes, offset: end, header_crc });
                writer.has_unverified_tail = has_unverified_tail;
                log.writers.push_back(writer);
            }
        }
        log.tail = crate::log::write::tail_cache::TailCache::with_partial_block(self.partial_block);
        log
    }
}
