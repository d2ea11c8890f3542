//! Opening a log from its files: observe, decide by the table, repair, and hand back what the owner needs to go on.

mod data_dir;
#[cfg(feature = "embedded")]
mod embedded;
pub(crate) mod journal;
mod leftovers;
mod moves;
mod segments;
mod swaps;
mod table;
mod topic_id;

pub use data_dir::{
    CheckpointedLog, DataDir, DataDirError, FoundLog, scan_data_dir, scan_data_dir_keeping, scan_data_dir_within,
};
pub use moves::settle_moves;
pub use table::Action;
pub(crate) use table::{Observed, decide, reason_of};

use crate::log::config::{LogConfig, LogName};
use crate::log::damage::Damage;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::envelope::{self, Kind};
use crate::log::format::epochs::Epochs;
use crate::log::format::index::SegmentIndex;
use crate::log::kafka::checksum_files::TopicSeal;
use crate::log::kafka::text_files;
use crate::log::limits::STATE_BYTES_MAX;
use crate::log::state::{Health, Log, Segment, SegmentIndexState};
use crate::log::write::writer::{BatchEnd, SegmentWriter};
use crate::shard::Io;
use crate::time::Wall;
use records::batch::ProducerBatch;
use records::btree::CollectBTree;
use segments::Found;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::rc::Rc;
use swaps::Settled;

/// One thing that recovery did or found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The file.
    pub file: PathBuf,
    /// What was done about it.
    pub action: Action,
    /// What was seen, with positions in bytes.
    pub reason: String,
}

impl Repair {
    fn rebuild(file: PathBuf, reason: impl Into<String>) -> Repair {
        Repair { file, action: Action::Rebuild, reason: reason.into() }
    }
}

/// A log that was opened, ready for [`LogSet::adopt`](super::LogSet::adopt).
pub struct RecoveredLog {
    /// Where it lies.
    pub name: LogName,
    /// Topic id, zeros where the folder does not say.
    pub uid: [u8; 16],
    /// Partition.
    pub partition: i32,
    /// First readable offset.
    pub start: i64,
    /// Next offset.
    pub end: i64,
    /// The newest usable snapshot: everything below the offset, and the owner's bytes. Not below the first segment.
    pub snapshot: Option<(i64, Vec<u8>)>,
    /// Every batch with a producer id behind the snapshot, in order.
    pub batches_after_snapshot: Vec<ProducerBatch>,
    /// Which leader epoch began where.
    pub epochs: Epochs,
    /// What was repaired or has to be reported.
    pub report: Vec<Repair>,
    /// Batches below what was durable that are not what was written. The log takes no appends then.
    pub damage: Vec<(PathBuf, Damage)>,
    /// True when appends would be wrong: damage, or a segment that must not be touched.
    pub read_only: bool,
    /// Another broker wrote its end in a format that is not written any more, and nothing else keeps it from taking appends.
    pub is_of_old_format: bool,
    missing_start: Option<i64>,
    #[cfg_attr(not(feature = "embedded"), expect(dead_code))]
    has_dropped_tail: bool,
    /// The log starts at least here, if no checkpoint promises any of its records.
    pub(crate) unverified_start: Option<i64>,
    /// Kept for a damaged log.
    hints: Option<Box<RecoverHints>>,
    found: Vec<Found>,
    partial_block: Vec<u8>,
    snapshots: Vec<i64>,
    is_native: bool,
    unreadable: bool,
    is_linked: bool,
    mark: CleanerCheckpoint,
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The device or file system answered with an error.
    #[error("{file}: {error}")]
    Io {
        /// The file or folder.
        file: PathBuf,
        /// The system's error.
        error: io::Error,
    },
    /// The folder's name is not that of a partition.
    #[error("{0}: not named <topic>-<partition>")]
    Name(PathBuf),
}

/// [Recovers](recover) `logs`, `at_once` at a time, or one by one where that takes too many descriptors.
pub async fn recover_each(io: &Io, at_once: usize, logs: &[FoundLog]) -> Vec<Result<RecoveredLog, RecoverError>> {
    fn cause(error: &RecoverError) -> Option<&io::Error> {
        if let RecoverError::Io { error, .. } = error { Some(error) } else { None }
    }
    let logs = Vec::from_iter(logs.iter().map(|log| (log, Cell::default())));
    let attempt =
        async |(log, repairs): &(&FoundLog, _)| attempt_recovery(io, log.name.clone(), log.hints, repairs).await;
    file_ops::for_each_file(io, at_once, &logs, attempt, cause).await
}

/// Opens the log in `name`. Repairs what a crash leaves; reports what only rot explains and touches nothing of it.
pub async fn recover(io: &Io, name: LogName, hints: RecoverHints) -> Result<RecoveredLog, RecoverError> {
    attempt_recovery(io, name, hints, &Cell::default()).await
}

/// `repairs` carries those of the segments from one attempt to the next, which would not see that the log was truncated.
async fn attempt_recovery(
    io: &Io,
    name: LogName,
    hints: RecoverHints,
    repairs: &Cell<Vec<Repair>>,
) -> Result<RecoveredLog, RecoverError> {
    let folder = name.dir.file_name().map(|folder| folder.to_string_lossy().into_owned()).unwrap_or_default();
    let Some((_, partition)) = names::parse_partition_dir(&folder) else { return Err(RecoverError::Name(name.dir)) };
    let failed = |error| RecoverError::Io { file: name.dir.clone(), error };
    let mut listing = Listing::read(io, &name, partition, hints.origin).await.map_err(failed)?;
    // Those of an older release know nothing of another broker's transactions, and none knows what it has compacted since.
    let outdated = if listing.wants_check(&hints) { std::mem::take(&mut listing.snapshots) } else { Vec::new() };

    let mut opened = segments::Opened::default();
    let result = segments::open_all(io, &name, &listing, &hints, &mut opened).await;
    let earlier = Vec::from_iter(repairs.take().into_iter().filter(|repair| !opened.report.contains(repair)));
    opened.report.splice(..0, earlier);
    repairs.set(opened.report.clone());
    result?;

    let end = opened.found.last().map_or(hints.start.unwrap_or(0), |last| last.index.end_offset);
    let first = opened.found.first().map_or(end, |first| first.index.base_offset);
    let start = hints.start.unwrap_or(first).clamp(first, end);
    let is_promised = hints.recovery_point.is_some() && !hints.covers_no_batch();
    let missing_start = hints.start.filter(|promised| is_promised && *promised < start);
    let unverified_start = (!is_promised).then(|| hints.start.unwrap_or(0));
    let mut epochs = Epochs::default();
    opened.found.iter().for_each(|found| found.index.add_epochs(&mut epochs));
    if epochs.entries().is_empty() {
        epochs = listing.kafka_epochs.clone();
        epochs.truncate_suffix(end.max(1));
    }
    epochs.truncate_prefix(start);
    opened.report.extend(listing.report.iter().cloned());
    let newest = newest_snapshot(io, &name, &listing.snapshots, first..=end, &mut opened.report);
    let (snapshot, snapshots) = newest.await.map_err(failed)?;
    let upto = snapshot.as_ref().map_or(start, |(upto, _)| *upto);
    let batches_after_snapshot = opened.batches_from(io, upto, &hints, &listing).await?;
    let read_only = opened.read_only || listing.refused || !opened.damage.is_empty();
    let last = opened.found.last().map_or(end, |last| last.index.base_offset);
    let mark = match read_only {
        true => listing.mark,
        false => leftovers::settle(io, &name.dir, &hints, listing.mark, last..end).await.map_err(failed)?,
    };
    if listing.wants_check(&hints) && listing.uid.is_some() && !read_only {
        note_checked(io, &name.dir, &outdated, !opened.has_old_messages).await.map_err(failed)?;
    }
    for repair in &opened.report {
        tracing::warn!(file = %repair.file.display(), action = ?repair.action, reason = repair.reason, "recovery");
    }
    // Kafka's number is about the log as Kafka left it. Later it could rise with the log's end, as if a pass had been there.
    let first_dirty = hints.first_dirty.filter(|_| listing.wants_check(&hints)).unwrap_or(0);
    Ok(RecoveredLog {
        uid: listing.uid.unwrap_or_default(),
        partition,
        start,
        end,
        snapshot,
        batches_after_snapshot,
        epochs,
        read_only,
        is_of_old_format: opened.is_of_old_format && !listing.refused && opened.damage.is_empty(),
        report: opened.report,
        hints: (!opened.damage.is_empty() && !listing.refused).then(|| Box::new(hints)),
        damage: opened.damage,
        missing_start,
        has_dropped_tail: opened.has_dropped_tail,
        unverified_start,
        found: opened.found,
        partial_block: opened.partial_block,
        snapshots,
        is_native: listing.is_native && listing.uid.is_some(),
        unreadable: false,
        is_linked: hints.is_linked,
        mark: mark.unwrap_or(CleanerCheckpoint { gaps_below: 0, first_dirty }),
        name,
    })
}

/// All of a log was read: its `outdated` snapshots go. If it `is_converted`, no later start has to read it again.
async fn note_checked(io: &Io, dir: &std::path::Path, outdated: &[i64], is_converted: bool) -> io::Result<()> {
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

/// What a log's folder holds.
#[derive(Default)]
struct Listing {
    /// Base offset and bytes of each segment, ascending.
    segments: Vec<(i64, u64)>,
    /// Base offsets of the indexes.
    indexes: BTreeSet<i64>,
    snapshots: Vec<i64>,
    uid: Option<[u8; 16]>,
    kafka_epochs: Epochs,
    /// Ringlog wrote every byte of it.
    is_native: bool,
    mark: Option<CleanerCheckpoint>,
    /// It has `ringlog.gaps`.
    has_gaps_file: bool,
    /// It has `ringlog.checked`.
    is_checked: bool,
    /// A compacted file cannot be believed, so nothing may be appended.
    refused: bool,
    /// What was wrong with the files that say whose log it is.
    report: Vec<Repair>,
}

impl Listing {
    /// True when offsets may be missing in the segment at `base`.
    fn may_have_gaps(&self, base: i64) -> bool {
        !self.is_native || base < self.gaps_below()
    }

    /// True for a log of another broker that was never read whole; and for one that no checkpoint knows, for it may
    /// have been at another broker again.
    fn wants_check(&self, hints: &RecoverHints) -> bool {
        !self.is_native && (hints.recovery_point.is_none() || !self.is_checked)
    }

    /// Compaction may have left gaps below this offset.
    fn gaps_below(&self) -> i64 {
        self.mark.map_or(0, |mark| mark.gaps_below)
    }

    /// Lists the folder and removes what was abandoned in it.
    async fn read(io: &Io, name: &LogName, partition: i32, seal: Option<TopicSeal>) -> io::Result<Listing> {
        let mut listing = Listing::default();
        let mut entries = file_ops::list(io, &name.dir).await?;
        match swaps::settle(io, &name.dir, &entries, &mut listing.report).await? {
            Settled::Same => {}
            Settled::Changed => entries = file_ops::list(io, &name.dir).await?,
            Settled::Refused => listing.refused = true,
        }
        let is_marked = entries.iter().any(|entry| FileKind::of(&entry.name) == FileKind::Compacted);
        listing.mark = swaps::mark(io, &name.dir, is_marked, &mut listing.report).await?;
        let mut indexes = Vec::new();
        for entry in entries.iter().filter(|entry| !entry.is_dir) {
            let path = name.dir.join(&entry.name);
            match FileKind::of(&entry.name) {
                FileKind::Segment(base) => listing.segments.push((base, entry.len)),
                FileKind::Snapshot(upto) => listing.snapshots.push(upto),
                FileKind::Leftover | FileKind::Cleaned(_) => file_ops::unlink(io, &path).await?,
                FileKind::KafkaEpochs => {
                    let epochs = text(io, &path).await?.as_deref().and_then(text_files::leader_epochs);
                    listing.kafka_epochs = epochs.unwrap_or_default();
                }
                FileKind::Gaps => listing.has_gaps_file = true,
                FileKind::Origin => listing.is_native = true,
                FileKind::Index(base) => indexes.push((base, path)),
                FileKind::Checked => listing.is_checked = true,
                // There is no other folder of this log: the copy is the log.
                FileKind::Moved => {
                    file_ops::unlink(io, &path).await?;
                    file_ops::sync_dir(io, &name.dir).await?;
                }
                FileKind::Metadata | FileKind::Adopted | FileKind::Foreign => {}
                FileKind::Swap(_) | FileKind::Compacted => {}
            }
        }
        let seal = seal.filter(|_| listing.is_native);
        listing.uid =
            topic_id::reconcile(io, &name.dir, partition, listing.is_native, seal, &mut listing.report).await?;
        listing.segments.sort_unstable();
        listing.indexes = indexes.iter().map(|(base, _)| *base).collect_set();
        remove_orphans(io, &name.dir, &listing.segments, indexes).await?;
        listing.snapshots.sort_unstable();
        Ok(listing)
    }
}

/// Removes indexes without a segment: one would be believed of the next segment that begins at its offset.
async fn remove_orphans(
    io: &Io,
    dir: &std::path::Path,
    segments: &[(i64, u64)],
    indexes: Vec<(i64, PathBuf)>,
) -> io::Result<()> {
    let has_segment = |base: i64| segments.binary_search_by_key(&base, |&(of, _)| of).is_ok();
    let orphans: Vec<_> = indexes.into_iter().filter(|(base, _)| !has_segment(*base)).collect();
    for (_, path) in &orphans {
        file_ops::unlink(io, path).await?;
    }
    if orphans.is_empty() { Ok(()) } else { file_ops::sync_dir(io, dir).await }
}

/// A small text file; `None` where it is no text.
async fn text(io: &Io, path: &std::path::Path) -> io::Result<Option<String>> {
    let bytes = file_ops::read_whole(io, path, STATE_BYTES_MAX).await?;
    Ok(String::from_utf8(bytes).ok())
}

/// The newest valid snapshot that joins onto the segments, and the offsets of all that stay. Those above the end are
/// removed: other records will reach their offset. One below the first segment is of no use: retention may take segments
/// before the state at their end is kept, and a crash then leaves nothing of what happened in between; as if nothing had
/// happened in between, the owner would refuse what comes next.
async fn newest_snapshot(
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
        if upto > *segments.end() && !marks::planted!("engine: keep a snapshot above the end") {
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
    /// A log that [`recover`] could not read. It takes no appends and holds nothing to read; its files stay as they are, and
    /// checkpoints go on promising what they did, so that a start that can read them finds everything.
    pub fn unreadable(found: &FoundLog) -> RecoveredLog {
        let start = found.hints.start.unwrap_or(0);
        let uid = found.uid.unwrap_or_default();
        let end = found.hints.recovery_point.unwrap_or(start).max(start);
        RecoveredLog { start, end, ..RecoveredLog::hidden(found.name.clone(), uid, found.partition) }
    }

    /// A log whose folder is not there although a checkpoint promises `offsets`. Reading them says so, and nothing takes their place.
    pub fn missing(name: LogName, uid: [u8; 16], partition: i32, offsets: Range<i64>) -> RecoveredLog {
        let Range { start, end } = offsets;
        let (lost, damage) = Found::missing(&name, &offsets);
        let (found, damage) = (vec![lost], vec![damage]);
        RecoveredLog { start, end, found, damage, unreadable: false, ..RecoveredLog::hidden(name, uid, partition) }
    }

    /// A log that may lie in a data folder which cannot be looked at. As [`RecoveredLog::unreadable`], but nothing is known of it
    /// at all; `name` is where it would lie.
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
            is_native: false,
            unreadable: true,
            is_linked: false,
            mark: CleanerCheckpoint::default(),
        }
    }

    /// The start that the checkpoint gives, if the segments from there to [`RecoveredLog::start`] are missing.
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

    /// Base offset, exclusive end and bytes of each segment, oldest first.
    pub fn segments(&self) -> Vec<(i64, i64, u64)> {
        let found = self.found.iter();
        found.map(|found| (found.index.base_offset, found.index.end_offset, found.index.bytes)).collect()
    }

    /// File and index of each segment, oldest first.
    pub(crate) fn indexes(&self) -> impl DoubleEndedIterator<Item = (&PathBuf, &SegmentIndex)> {
        self.found.iter().map(|found| (&found.path, &found.index))
    }

    /// What was never compacted begins here.
    pub fn first_dirty(&self) -> i64 {
        self.mark.first_dirty.min(self.end)
    }

    pub(crate) fn into_log(self, config: LogConfig) -> Log {
        let mut log = Log::new(self.name, self.uid, self.partition, config, self.start);
        log.end = self.end;
        log.durable = self.end;
        log.epochs = self.epochs;
        log.has_folder = true;
        log.snapshots = self.snapshots;
        log.damaged = self.read_only;
        log.recovered_with = self.hints;
        log.unreadable = self.unreadable;
        log.is_adopted = !self.is_native;
        log.is_linked = self.is_linked;
        log.compaction.mark = CleanerCheckpoint { first_dirty: self.mark.first_dirty.min(self.end), ..self.mark };
        if self.read_only {
            log.health = Health::Fenced;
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
                is_native: self.is_native,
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
