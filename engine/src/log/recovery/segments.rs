//! Opening the segments of one log: which are believed, which are walked, and carrying out what the table decides.

use super::table::{Action, Observed, decide, reason_of};
use super::{Listing, RecoverError, Repair};
use crate::log::config::LogName;
use crate::log::damage::Damage;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::format::check::{SegmentCheck, Unthrottled, check_segment};
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, ScanResult, Stop, read_partial_block, scan_segment};
use crate::log::limits::INDEX_BYTES_MAX;
use crate::log::maintenance::legacy_messages;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use records::batch::{BatchView, ProducerBatch};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// One segment that stays.
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) index: SegmentIndex,
    pub(super) has_index_file: bool,
    /// Where the walk began; batches before it were not seen.
    walked_from: u64,
    /// The last segment's file, as it was found: see [`Writer::has_unverified_tail`](crate::log::write::writer::SegmentWriter).
    pub(super) has_unverified_tail: bool,
}

impl Found {
    /// Stands for a segment that is not there and should have had these offsets.
    pub(super) fn missing(name: &LogName, offsets: &Range<i64>) -> (Found, (PathBuf, Damage)) {
        let &Range { start, end } = offsets;
        let path = names::segment(&name.dir, start);
        let index = SegmentIndex { end_offset: end, ..SegmentIndex::new(start) };
        let reason = format!("the records up to offset {} were acknowledged, and their segments are missing", end - 1);
        let damage = Damage { position: 0, bytes: 0, base_offset: start, end_offset: end, reason };
        (
            Found { path: path.clone(), index, has_index_file: false, walked_from: 0, has_unverified_tail: false },
            (path, damage),
        )
    }
}

/// All segments, and what was done to them.
#[derive(Default)]
pub(super) struct Opened {
    pub(super) found: Vec<Found>,
    /// The begun block of the last segment.
    pub(super) partial_block: Vec<u8>,
    pub(super) report: Vec<Repair>,
    pub(super) damage: Vec<(PathBuf, Damage)>,
    pub(super) read_only: bool,
    /// Data was removed from the end of the log.
    pub(super) has_dropped_tail: bool,
    /// Some messages of an old format could not be converted.
    pub(super) has_old_messages: bool,
    /// For no worse reason than a format that is not written any more.
    pub(super) is_of_old_format: bool,
    /// Batches of idempotent producers that the walks passed.
    batches: Vec<ProducerBatch>,
}

pub(super) async fn open_all(
    io: &Io,
    name: &LogName,
    listing: &Listing,
    hints: &RecoverHints,
    opened: &mut Opened,
) -> Result<(), RecoverError> {
    let wants_check = listing.wants_check(hints);
    let obsolete = remove_obsolete(io, name, listing, hints).await?;
    let mut rest = listing.segments.iter().enumerate().skip(obsolete);
    while let Some((at, &(base, len))) = rest.next() {
        let next = listing.segments.get(at + 1).map(|&(base, _)| base);
        let path = names::segment(&name.dir, base);
        let failed = |error| RecoverError::Io { file: path.clone(), error };
        let has_index = listing.indexes.contains(&base);
        let mut walk = Walk { io, name, listing, hints, base, len, next, has_index };
        let action = walk.run(opened, wants_check).await.map_err(failed)?;
        if action == Action::CutAndDropLater {
            for (_, &(later, _)) in rest.by_ref() {
                let doomed = names::segment(&name.dir, later);
                file_ops::unlink(io, &names::index(&name.dir, later)).await.map_err(failed)?;
                file_ops::unlink(io, &doomed).await.map_err(failed)?;
            }
            file_ops::sync_dir(io, &name.dir).await.map_err(failed)?;
        }
    }
    match opened.found.last().map(|last| last.index.end_offset) {
        None => opened.note_missing(name, hints),
        Some(end) => opened.leave_behind(io, name, hints, end).await?,
    }
    Ok(())
}

/// Removes our own segments below the start: a removal was under way. Returns how many.
async fn remove_obsolete(
    io: &Io,
    name: &LogName,
    listing: &Listing,
    hints: &RecoverHints,
) -> Result<usize, RecoverError> {
    let Some(start) = hints.start.filter(|_| listing.is_native) else { return Ok(0) };
    let later = listing.segments.iter().skip(1);
    let obsolete = later.take_while(|&&(next, _)| next <= start).count();
    for &(base, _) in &listing.segments[..obsolete] {
        for path in [names::index(&name.dir, base), names::segment(&name.dir, base)] {
            file_ops::unlink(io, &path).await.map_err(|error| RecoverError::Io { file: path.clone(), error })?;
        }
    }
    Ok(obsolete)
}

/// One segment to look at.
struct Walk<'a> {
    io: &'a Io,
    name: &'a LogName,
    listing: &'a Listing,
    hints: &'a RecoverHints,
    base: i64,
    len: u64,
    /// Base offset of the segment behind it.
    next: Option<i64>,
    /// The folder lists an index of it.
    has_index: bool,
}

impl Walk<'_> {
    async fn run(&mut self, opened: &mut Opened, wants_check: bool) -> std::io::Result<Action> {
        let path = names::segment(&self.name.dir, self.base);
        let mut known = self.known_index(opened).await?;
        if wants_check
            && let Some(index) = &known
            && self.look_behind(&path, index, opened).await?
        {
            known = None;
        }
        if let Some(index) = known.clone().filter(|index| self.is_sealed(index)) {
            return self.believe(opened, path, index).await;
        }
        let believed = known.filter(|index| index.bytes <= self.len);
        if believed.is_none() && self.has_index {
            // It must not come back to life once the segment has grown past what it says.
            file_ops::unlink(self.io, &names::index(&self.name.dir, self.base)).await?;
            file_ops::sync_dir(self.io, &self.name.dir).await?;
        }
        let start = believed.unwrap_or_else(|| SegmentIndex::new(self.base));
        let mut walked_from = start.bytes;
        let before = (opened.batches.len(), opened.damage.len());
        let mut scanned = self.scan(&path, start, opened).await?;
        if matches!(scanned.stop, Stop::OldFormat { .. }) && !self.listing.is_native && self.convert(opened).await? {
            opened.batches.truncate(before.0);
            opened.damage.truncate(before.1);
            walked_from = 0;
            scanned = self.scan(&path, SegmentIndex::new(self.base), opened).await?;
        }
        let action = decide(Observed::of(&scanned, self.next, self.hints, self.listing.is_native));
        match action {
            Action::Cut => marks::reached!("engine: a torn tail was cut"),
            Action::CutAndDropLater => marks::reached!("engine: segments behind a hole were dropped"),
            Action::ReadOnly => marks::reached!("engine: rot made a log read-only"),
            Action::Keep | Action::Rebuild => {}
        }
        self.report(opened, &path, &scanned, action);
        opened.has_dropped_tail |= action == Action::CutAndDropLater
            || (action == Action::Cut && self.next.is_none() && scanned.has_data_after);
        let settled = self.is_settled(&scanned);
        let mut index = scanned.index;
        match action {
            // The log takes no appends; what lies behind is not served, and may be something all the same.
            Action::Keep if !scanned.damage.is_empty() => {}
            // A segment of another format is served by its length: reads then say what it is.
            Action::Keep | Action::ReadOnly if index.bytes < self.len => index.bytes = self.len,
            Action::ReadOnly | Action::Rebuild => {}
            Action::Keep | Action::Cut if settled => {}
            Action::Keep | Action::Cut | Action::CutAndDropLater => {
                file_ops::truncate(self.io, &path, index.bytes).await?
            }
        }
        if action == Action::ReadOnly {
            opened.is_of_old_format = !opened.read_only && matches!(scanned.stop, Stop::OldFormat { .. });
            opened.read_only = true;
            // What was promised stays addressable; reading it says what is wrong.
            let promised = self.hints.recovery_point.unwrap_or(index.end_offset);
            index.end_offset = index.end_offset.max(self.next.unwrap_or(promised));
        }
        if matches!(scanned.stop, Stop::OldFormat { .. }) && !self.listing.is_native {
            index.end_offset = index.end_offset.max(self.next.unwrap_or(index.end_offset));
        }
        let last = self.next.is_none() || action == Action::CutAndDropLater;
        let has_index_file = !last && opened.damage.is_empty() && action != Action::ReadOnly;
        if has_index_file {
            file_ops::replace(self.io, &names::index(&self.name.dir, self.base), index.to_file()?).await?;
        }
        opened.partial_block = scanned.partial_block;
        let has_unverified_tail = settled && scanned.stop == Stop::EndOfFile;
        opened.found.push(Found { path, index, has_index_file, walked_from, has_unverified_tail });
        Ok(action)
    }

    /// Looks into what an index covers. True when there were messages of an old format, for which older versions wrote an index all
    /// the same: the segment has another file now, and no index.
    async fn look_behind(&mut self, path: &Path, index: &SegmentIndex, opened: &mut Opened) -> std::io::Result<bool> {
        let file = OpenFile::open(self.io, path, read_mode(self.io)).await?;
        let limits = ScanLimits { recovery_point: i64::MAX, ..ScanLimits::default() };
        let scanned = scan_segment(self.io, &file, SegmentIndex::new(self.base), &limits, |_, _| {}).await?;
        let is_old = matches!(scanned.stop, Stop::OldFormat { .. }) && scanned.index.bytes < index.bytes;
        Ok(is_old && self.convert(opened).await?)
    }

    /// Writes the segment anew in format 2; false where that cannot be done.
    async fn convert(&mut self, opened: &mut Opened) -> std::io::Result<bool> {
        let (file, bytes_before) = (names::segment(&self.name.dir, self.base), self.len);
        let recovery_point = self.hints.recovery_point;
        let may_be_torn = self.next.is_none()
            && !self.hints.closed_by_kafka
            && recovery_point.is_none_or(|recovery_point| recovery_point <= self.base);
        let interval_bytes = self.hints.index_interval_bytes;
        let replaced =
            legacy_messages::replace(self.io, &self.name.dir, self.base, may_be_torn, false, interval_bytes).await;
        let named = |error: std::io::Error| {
            std::io::Error::new(error.kind(), format!("its messages of format 0 or 1 cannot be converted: {error}"))
        };
        match replaced.map_err(named)? {
            Ok(bytes) => {
                (self.len, self.has_index) = (bytes, false);
                tracing::info!(file = %file.display(), bytes_before, bytes, "messages of format 0 or 1 converted to format 2");
                Ok(true)
            }
            Err(legacy_messages::Unconverted { position, reason }) => {
                opened.has_old_messages = true;
                let reason = format!(
                    "byte {position}: {reason}; messages of format 0 or 1 stay as they are, and are not served"
                );
                opened.report.push(Repair { file, action: Action::ReadOnly, reason });
                Ok(false)
            }
        }
    }

    /// True for a log that was idle when it was left: it ends where the checkpoint says that it was durable, so nothing has to be
    /// flushed, and behind that there is nothing that could come back to life; or there may be within the last block only, which
    /// is seen to before it is written again. Of thousands of logs that saves a start a flush for each.
    fn is_settled(&self, scanned: &ScanResult) -> bool {
        let is_durable = self.hints.recovery_point == Some(scanned.index.end_offset);
        let is_clear = match scanned.stop {
            Stop::Zeros => scanned.is_zeroed_after,
            // A clean shutdown has flushed this length. Otherwise a truncation may have been killed before its flush.
            Stop::EndOfFile => self.has_index || self.hints.clean,
            _ => false,
        };
        self.next.is_none() && self.listing.is_native && is_durable && is_clear && scanned.damage.is_empty()
    }

    /// True when the index covers the file and the next segment begins where it ends. An index may be an old one: it was
    /// written by a clean stop, and what was appended later is lost while a later segment is there.
    fn is_sealed(&self, index: &SegmentIndex) -> bool {
        let is_joined = match self.next {
            None => self.hints.clean && self.hints.missing_from(index.end_offset).is_none(),
            Some(next) => index.end_offset == next || (!self.listing.is_native && index.end_offset < next),
        };
        index.bytes == self.len && is_joined
    }

    async fn believe(&self, opened: &mut Opened, path: PathBuf, index: SegmentIndex) -> std::io::Result<Action> {
        if self.next.is_none() {
            let file = OpenFile::open(self.io, &path, read_mode(self.io)).await?;
            opened.partial_block = read_partial_block(&file, index.bytes).await?;
            // The end is where new batches go; the rest is read by the scrub.
            let found = check_segment(self.io, &file, SegmentCheck::tail(&index), &mut Unthrottled).await?;
            opened.note_damage(&path, found.unwrap_or_default());
        }
        let walked_from = index.bytes;
        opened.found.push(Found { path, index, has_index_file: true, walked_from, has_unverified_tail: true });
        Ok(Action::Keep)
    }

    /// The segment's index file, if there is one that can be believed.
    async fn known_index(&self, opened: &mut Opened) -> std::io::Result<Option<SegmentIndex>> {
        if !self.has_index {
            return Ok(None);
        }
        let path = names::index(&self.name.dir, self.base);
        let reason = match file_ops::if_exists(file_ops::read_whole(self.io, &path, INDEX_BYTES_MAX).await) {
            Ok(None) => return Ok(None),
            Ok(Some(file)) => match SegmentIndex::from_file(&file) {
                Ok(index) if index.base_offset == self.base => {
                    return self.as_today(&path, &file, index).await.map(Some);
                }
                Ok(index) => format!("index of the segment at {}: rebuilt", index.base_offset),
                Err(error) => format!("index, {error}: rebuilt"),
            },
            Err(error) if Shortage::of(&error) == Some(Shortage::Files) => return Err(error),
            Err(error) => format!("index, {error}: rebuilt"),
        };
        opened.report.push(Repair::rebuild(path, reason));
        Ok(None)
    }

    /// An index of an older version says less of our own segments than is known: they have no gaps.
    async fn as_today(&self, path: &Path, file: &[u8], index: SegmentIndex) -> std::io::Result<SegmentIndex> {
        if !self.listing.is_native || SegmentIndex::is_current_version(file) {
            return Ok(index);
        }
        let index = SegmentIndex { plain: true, ..index };
        file_ops::replace(self.io, path, index.to_file()?).await?;
        Ok(index)
    }

    async fn scan(&self, path: &Path, start: SegmentIndex, opened: &mut Opened) -> std::io::Result<ScanResult> {
        let file = OpenFile::open(self.io, path, read_mode(self.io)).await?;
        let limits = ScanLimits {
            interval_bytes: self.hints.index_interval_bytes,
            recovery_point: self.hints.corruption_below(),
            // Our own segments have none unless compaction left them; in a recycled file one would be somebody's old bytes.
            gaps: self.listing.may_have_gaps(self.base),
            has_gaps_file: self.listing.has_gaps_file,
            expected_header_crc: self.hints.expected_header_crc(self.base, self.listing.gaps_below()),
            may_jump_recovery_point: self.base < self.listing.gaps_below() || self.hints.covers_no_batch(),
            ..ScanLimits::default()
        };
        let note = |batch: &BatchView<'_>, _| opened.batches.extend(ProducerBatch::of(batch));
        let scanned = scan_segment(self.io, &file, start, &limits, note).await?;
        opened.damage.extend(scanned.damage.iter().map(|damage| (path.to_owned(), damage.clone())));
        Ok(scanned)
    }

    /// Where the offsets end that a log misses which ends at `end` here.
    fn lost_to(&self, end: i64) -> i64 {
        let recovery_point = self.hints.recovery_point.unwrap_or(end);
        recovery_point.max(self.next.unwrap_or(recovery_point))
    }

    fn report(&self, opened: &mut Opened, path: &Path, scanned: &ScanResult, action: Action) {
        let position = scanned.index.bytes;
        // Why messages of an old format are there still was said where they were not converted.
        let is_said = matches!(scanned.stop, Stop::OldFormat { .. }) && !self.listing.is_native;
        if action != Action::Keep && !(action == Action::Cut && scanned.stop == Stop::Zeros) && !is_said {
            let end = scanned.index.end_offset;
            let stop = match action {
                Action::ReadOnly => reason_of(&scanned.stop, self.lost_to(end)),
                _ => scanned.stop.to_string(),
            };
            let reason = format!("byte {position}, offset {end}: {stop}");
            opened.report.push(Repair { file: path.to_owned(), action, reason });
        }
        for damage in &scanned.damage {
            let Damage { position, base_offset, reason, .. } = damage;
            let reason = format!("byte {position}, offset {base_offset}: {reason}");
            opened.report.push(Repair { file: path.to_owned(), action: Action::ReadOnly, reason });
        }
        let is_promised = self.hints.recovery_point.is_some_and(|point| scanned.index.end_offset < point);
        if action == Action::ReadOnly && is_promised {
            let base_offset = scanned.index.end_offset;
            let (bytes, end_offset) = (self.len - position, self.lost_to(base_offset));
            let reason = reason_of(&scanned.stop, end_offset);
            opened.damage.push((path.to_owned(), Damage { position, bytes, base_offset, end_offset, reason }));
        }
    }
}

impl Opened {
    /// A log without any segment, of which a checkpoint knows records.
    fn note_missing(&mut self, name: &LogName, hints: &RecoverHints) {
        let missing =
            hints.missing_from(0).filter(|_| !marks::planted!("engine: take a missing segment for the log's end"));
        let Some(offsets) = missing else { return };
        let (lost, (file, damage)) = Found::missing(name, &offsets);
        let reason = format!("offset {}: {}", offsets.start, damage.reason);
        self.report.push(Repair { file: file.clone(), action: Action::ReadOnly, reason });
        self.damage.push((file, damage));
        self.found.push(lost);
    }

    /// Removes segments that end below the log's start. That is where a log stands of which the last ones were missing, after its
    /// owner has given up everything below its end: it goes on from there.
    async fn leave_behind(
        &mut self,
        io: &Io,
        name: &LogName,
        hints: &RecoverHints,
        end: i64,
    ) -> Result<(), RecoverError> {
        let is_behind = hints.recovery_point.and(hints.start).is_some_and(|start| end < start);
        if !is_behind || self.read_only {
            return Ok(());
        }
        for found in self.found.drain(..) {
            for path in [names::index(&name.dir, found.index.base_offset), found.path] {
                file_ops::unlink(io, &path).await.map_err(|error| RecoverError::Io { file: path.clone(), error })?;
            }
        }
        self.partial_block.clear();
        let failed = |error| RecoverError::Io { file: name.dir.clone(), error };
        file_ops::sync_dir(io, &name.dir).await.map_err(failed)
    }

    /// Bytes that are not what was written, in a segment whose index was believed. Known already or not.
    fn note_damage(&mut self, path: &Path, found: Vec<Damage>) {
        for damage in found {
            if self.damage.iter().any(|(file, known)| file == path && known.covers(damage.position)) {
                continue;
            }
            let Damage { position, base_offset, reason, .. } = &damage;
            let reason = format!("byte {position}, offset {base_offset}: {reason}");
            self.report.push(Repair { file: path.to_owned(), action: Action::ReadOnly, reason });
            self.damage.push((path.to_owned(), damage));
        }
    }

    /// Every producer's batch that reaches `upto` or more. Segments that were believed are
    /// walked now, from their index on.
    pub(super) async fn batches_from(
        &mut self,
        io: &Io,
        upto: i64,
        hints: &RecoverHints,
        listing: &Listing,
    ) -> Result<Vec<ProducerBatch>, RecoverError> {
        let mut batches = std::mem::take(&mut self.batches);
        let mut damage = Vec::new();
        for found in self.found.iter().filter(|found| found.walked_from > 0 && found.index.end_offset > upto) {
            let base = found.index.base_offset;
            let failed = |error| RecoverError::Io { file: found.path.clone(), error };
            let file = OpenFile::open(io, &found.path, read_mode(io)).await.map_err(failed)?;
            // All of it was believed, so a bad batch is rot: what is behind it still counts.
            let interval_bytes = hints.index_interval_bytes;
            let (gaps, has_gaps_file) = (listing.may_have_gaps(base), listing.has_gaps_file);
            let limits =
                ScanLimits { interval_bytes, recovery_point: i64::MAX, gaps, has_gaps_file, ..ScanLimits::default() };
            let mut seen = Vec::new();
            let scan = scan_segment(io, &file, SegmentIndex::new(base), &limits, |batch, position| {
                if position < found.walked_from {
                    seen.extend(ProducerBatch::of(batch));
                }
            });
            let scanned = scan.await.map_err(failed)?;
            batches.extend(seen);
            if !scanned.damage.is_empty() || scanned.index.bytes < found.walked_from {
                // The walk ends at a bad header; the index knows what is good behind it.
                let check = SegmentCheck::whole(&found.index);
                let bad = check_segment(io, &file, check, &mut Unthrottled).await.map_err(failed)?;
                damage.push((found.path.clone(), bad.unwrap_or_default()));
            }
        }
        damage.into_iter().for_each(|(path, damage)| self.note_damage(&path, damage));
        batches.retain(|batch| batch.header.last_offset() >= upto);
        batches.sort_by_key(|batch| batch.header.base_offset);
        Ok(batches)
    }
}
