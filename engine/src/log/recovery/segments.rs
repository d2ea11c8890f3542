//! Recovers the segments of one log. It trusts those with a matching index, scans the others, and carries out the
//! decisions of `table`.

use super::chain::obsolete_count;
use super::listing::Listing;
use super::strays::Survey;
use super::table::{Action, Observed, decide, reason_of};
use super::{RecoverError, Repair};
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
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// A segment that remains part of the log.
pub(super) struct RecoveredSegment {
    pub(super) path: PathBuf,
    pub(super) index: SegmentIndex,
    pub(super) has_index_file: bool,
    /// The position at which the scan began. Earlier batches were not read.
    scanned_from: u64,
    /// Whether the file was left untruncated, so that leftover bytes may follow its end. See
    /// [`SegmentWriter::has_unverified_tail`](crate::log::write::writer::SegmentWriter::has_unverified_tail).
    pub(super) has_unverified_tail: bool,
}

impl RecoveredSegment {
    /// A placeholder for a missing segment with these offsets, and the damage to report for it.
    pub(super) fn missing(name: &LogName, offsets: &Range<i64>) -> (RecoveredSegment, (PathBuf, Damage)) {
        let &Range { start, end } = offsets;
        let path = names::segment(&name.dir, start);
        let index = SegmentIndex { end_offset: end, ..SegmentIndex::new(start) };
        let reason = format!("the records up to offset {} were acknowledged, and their segments are missing", end - 1);
        let damage = Damage { position: 0, bytes: 0, base_offset: start, end_offset: end, reason };
        (
            RecoveredSegment {
                path: path.clone(),
                index,
                has_index_file: false,
                scanned_from: 0,
                has_unverified_tail: false,
            },
            (path, damage),
        )
    }
}

/// The segments of a log, and what recovery did to them.
#[derive(Default)]
pub(super) struct RecoveredSegments {
    pub(super) found: Vec<RecoveredSegment>,
    /// The partial last block of the last segment.
    pub(super) partial_block: Vec<u8>,
    pub(super) report: Vec<Repair>,
    pub(super) damage: Vec<(PathBuf, Damage)>,
    pub(super) read_only: bool,
    /// Data was removed from the end of the log.
    pub(super) has_dropped_tail: bool,
    /// Some messages of format 0 or 1 could not be converted.
    pub(super) has_old_messages: bool,
    /// The log is read-only solely because of such messages.
    pub(super) is_of_old_format: bool,
    /// The batches with a producer id that the scans have seen.
    batches: Vec<ProducerBatch>,
    /// The indexes that the search for strays has read, by base offset.
    indexes: BTreeMap<i64, SegmentIndex>,
}

/// Recovers all segments of `listing` into `opened`, oldest first. Strays are removed from `listing`.
pub(super) async fn open_all(
    io: &Io,
    name: &LogName,
    listing: &mut Listing,
    hints: &RecoverHints,
    opened: &mut RecoveredSegments,
) -> Result<(), RecoverError> {
    let removed = Box::pin(remove_strays(io, &name.dir, listing, hints, opened)).await;
    removed.map_err(|error| RecoverError::Io { file: name.dir.clone(), error })?;

    let listing = &*listing;
    let needs_full_scan = listing.needs_full_scan(hints);
    let obsolete = remove_obsolete(io, name, listing, hints).await?;
    let mut rest = listing.segments.iter().enumerate().skip(obsolete);
    while let Some((at, &(base, len))) = rest.next() {
        let next = listing.segments.get(at + 1).map(|&(base, _)| base);
        let path = names::segment(&name.dir, base);
        let failed = |error| RecoverError::Io { file: path.clone(), error };
        let has_index = listing.indexes.contains(&base);
        let mut recovery = SegmentRecovery { io, name, listing, hints, base, len, next, has_index };
        let action = recovery.run(opened, needs_full_scan).await.map_err(failed)?;
        if action == Action::CutAndDropLater {
            for (_, &(later, _)) in rest.by_ref() {
                let later_path = names::segment(&name.dir, later);
                file_ops::unlink(io, &names::index(&name.dir, later)).await.map_err(failed)?;
                file_ops::unlink(io, &later_path).await.map_err(failed)?;
            }
            file_ops::sync_dir(io, &name.dir).await.map_err(failed)?;
        }
    }
    match opened.found.last().map(|last| last.index.end_offset) {
        None => opened.report_missing(name, hints),
        Some(end) => opened.remove_if_below_start(io, name, hints, end).await?,
    }
    Ok(())
}

/// Sets aside the files that do not belong to the log. This comes before any other change, because a stray makes the
/// log's own segments look obsolete or torn.
async fn remove_strays(
    io: &Io,
    dir: &Path,
    listing: &mut Listing,
    hints: &RecoverHints,
    opened: &mut RecoveredSegments,
) -> std::io::Result<()> {
    let entries = std::mem::take(&mut listing.entries);
    let survey = Survey::of(io, dir, &entries, &listing.facts(hints)).await?;
    survey.check_decided(dir)?;
    survey.set_aside(io, dir, &mut opened.report).await?;

    listing.segments.retain(|(base, _)| survey.members.binary_search(base).is_ok());
    listing.indexes.retain(|base| !survey.stale_indexes.contains_key(base));
    listing.snapshots.retain(|&upto| !survey.is_stray_snapshot(upto));
    listing.remote_state.take_if(|_| survey.has_stray_remote_state);
    if let Some(checkpoint) = listing.cleaner_checkpoint.as_mut().filter(|_| survey.is_mixed()) {
        checkpoint.first_dirty = 0;
    }
    listing.marked_active = survey.marked_active();
    opened.has_dropped_tail |= survey.strays.iter().any(|(_, reason)| reason.may_be_tail());
    opened.indexes = survey.indexes;
    Ok(())
}

/// Finishes an interrupted deletion: removes a native log's segments below the log start offset. Returns how many.
async fn remove_obsolete(
    io: &Io,
    name: &LogName,
    listing: &Listing,
    hints: &RecoverHints,
) -> Result<usize, RecoverError> {
    let obsolete = obsolete_count(listing.segments.iter().map(|&(base, _)| base), &listing.facts(hints));
    for &(base, _) in &listing.segments[..obsolete] {
        for path in [names::index(&name.dir, base), names::segment(&name.dir, base)] {
            file_ops::unlink(io, &path).await.map_err(|error| RecoverError::Io { file: path.clone(), error })?;
        }
    }
    Ok(obsolete)
}

/// The recovery of one segment.
struct SegmentRecovery<'a> {
    io: &'a Io,
    name: &'a LogName,
    listing: &'a Listing,
    hints: &'a RecoverHints,
    base: i64,
    len: u64,
    /// The base offset of the next segment.
    next: Option<i64>,
    /// The directory has an index file for it.
    has_index: bool,
}

impl SegmentRecovery<'_> {
    async fn run(&mut self, opened: &mut RecoveredSegments, needs_full_scan: bool) -> std::io::Result<Action> {
        let path = names::segment(&self.name.dir, self.base);
        let mut index_file = self.load_index(opened).await?;
        if needs_full_scan
            && let Some(index) = &index_file
            && self.convert_if_legacy(&path, index, opened).await?
        {
            index_file = None;
        }
        if let Some(index) = index_file.clone().filter(|index| self.is_sealed(index)) {
            return self.accept_sealed(opened, path, index).await;
        }

        // The segment is not sealed. An index may still cover a prefix, which then needs no scan.
        let trusted = index_file.filter(|index| index.bytes <= self.len);
        if trusted.is_none() && self.has_index {
            // An index that is too long must not become valid again when the segment grows.
            file_ops::unlink(self.io, &names::index(&self.name.dir, self.base)).await?;
            file_ops::sync_dir(self.io, &self.name.dir).await?;
        }

        let start = trusted.unwrap_or_else(|| SegmentIndex::new(self.base));
        let mut scanned_from = start.bytes;
        let before = (opened.batches.len(), opened.damage.len());
        let mut scanned = self.scan(&path, start, opened).await?;
        if matches!(scanned.stop, Stop::OldFormat { .. })
            && !self.listing.is_written_by_ringlog
            && self.convert(opened).await?
        {
            opened.batches.truncate(before.0);
            opened.damage.truncate(before.1);
            scanned_from = 0;
            scanned = self.scan(&path, SegmentIndex::new(self.base), opened).await?;
        }

        // Decide what to do about the end of the valid part, and report it.
        let action = decide(Observed::of(&scanned, self.next, self.hints, self.listing.is_written_by_ringlog));
        match action {
            Action::Cut => marks::reached!("engine: a torn tail was truncated"),
            Action::CutAndDropLater => marks::reached!("engine: segments after a gap were dropped"),
            Action::ReadOnly => marks::reached!("engine: corruption made a log read-only"),
            Action::Keep | Action::Rebuild => {}
        }
        self.report(opened, &path, &scanned, action);
        opened.has_dropped_tail |= action == Action::CutAndDropLater
            || (action == Action::Cut && self.next.is_none() && scanned.has_data_after);

        // Carry out the decision.
        let needs_no_truncation = self.needs_no_truncation(&scanned);
        let mut index = scanned.index;
        match action {
            // The log is read-only. The bytes after the valid part are not served, but are kept because they may be
            // records.
            Action::Keep if !scanned.damage.is_empty() => {}
            // A segment with legacy messages keeps its full length, so that reads can report them.
            Action::Keep | Action::ReadOnly if index.bytes < self.len => index.bytes = self.len,
            Action::ReadOnly | Action::Rebuild => {}
            Action::Keep | Action::Cut if needs_no_truncation => {}
            Action::Keep | Action::Cut | Action::CutAndDropLater => {
                file_ops::truncate(self.io, &path, index.bytes).await?
            }
        }
        if action == Action::ReadOnly {
            opened.is_of_old_format = !opened.read_only && matches!(scanned.stop, Stop::OldFormat { .. });
            opened.read_only = true;
            // The offsets that were durable stay part of the log, and reading them reports the damage.
            let recovery_point = self.hints.recovery_point.unwrap_or(index.end_offset);
            index.end_offset = index.end_offset.max(self.next.unwrap_or(recovery_point));
        }
        if matches!(scanned.stop, Stop::OldFormat { .. }) && !self.listing.is_written_by_ringlog {
            index.end_offset = index.end_offset.max(self.next.unwrap_or(index.end_offset));
        }

        // Seal the segment, unless it becomes the active one or the log is damaged.
        let last = self.next.is_none() || action == Action::CutAndDropLater;
        let has_index_file = !last && opened.damage.is_empty() && action != Action::ReadOnly;
        if has_index_file {
            file_ops::replace(self.io, &names::index(&self.name.dir, self.base), index.to_file()?).await?;
        }
        opened.partial_block = scanned.partial_block;
        let has_unverified_tail = needs_no_truncation && scanned.stop == Stop::EndOfFile;
        opened.found.push(RecoveredSegment { path, index, has_index_file, scanned_from, has_unverified_tail });
        Ok(action)
    }

    /// Scans the part that an index covers for legacy messages, because older versions indexed those too. Returns true
    /// if it has converted any, which replaces the file and removes its index.
    async fn convert_if_legacy(
        &mut self,
        path: &Path,
        index: &SegmentIndex,
        opened: &mut RecoveredSegments,
    ) -> std::io::Result<bool> {
        let file = OpenFile::open(self.io, path, read_mode(self.io)).await?;
        let limits = ScanLimits { recovery_point: i64::MAX, ..ScanLimits::default() };
        let scanned = scan_segment(self.io, &file, SegmentIndex::new(self.base), &limits, |_, _| {}).await?;
        let is_old = matches!(scanned.stop, Stop::OldFormat { .. }) && scanned.index.bytes < index.bytes;
        Ok(is_old && self.convert(opened).await?)
    }

    /// Rewrites the segment in message format 2. Returns false if that is impossible.
    async fn convert(&mut self, opened: &mut RecoveredSegments) -> std::io::Result<bool> {
        let (file, bytes_before) = (names::segment(&self.name.dir, self.base), self.len);
        let recovery_point = self.hints.recovery_point;
        let may_be_torn = self.next.is_none()
            && !self.hints.closed_by_kafka
            && recovery_point.is_none_or(|recovery_point| recovery_point <= self.base);
        let interval_bytes = self.hints.index_interval_bytes;
        let replaced =
            legacy_messages::replace(self.io, &self.name.dir, self.base, may_be_torn, false, interval_bytes).await;
        let with_context = |error: std::io::Error| {
            std::io::Error::new(error.kind(), format!("its messages of format 0 or 1 cannot be converted: {error}"))
        };
        match replaced.map_err(with_context)? {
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

    /// Whether the log was idle when the broker stopped, so that its last segment needs neither truncation nor a flush.
    /// That saves a flush per log at startup.
    ///
    /// It ends at its recovery point, and no stale data follows that could later pass for a batch, except within the
    /// last block, which is truncated before the next write.
    fn needs_no_truncation(&self, scanned: &ScanResult) -> bool {
        let is_durable = self.hints.recovery_point == Some(scanned.index.end_offset);
        let is_zeroed = match scanned.stop {
            Stop::Zeros => scanned.is_zeroed_after,
            // A clean shutdown has flushed this length. Otherwise a truncation may have been killed before its flush.
            Stop::EndOfFile => self.has_index || self.hints.clean,
            _ => false,
        };
        self.next.is_none()
            && self.listing.is_written_by_ringlog
            && is_durable
            && is_zeroed
            && scanned.damage.is_empty()
    }

    /// Whether the index covers the whole file, and the next segment begins at its end offset. The index may date from
    /// a clean shutdown, with later appends lost although a later segment exists.
    fn is_sealed(&self, index: &SegmentIndex) -> bool {
        let is_contiguous = match self.next {
            None => self.hints.clean && self.hints.missing_from(index.end_offset).is_none(),
            Some(next) => index.end_offset == next || (!self.listing.is_written_by_ringlog && index.end_offset < next),
        };
        index.bytes == self.len && is_contiguous
    }

    /// Adds a segment whose index is trusted, without scanning it.
    async fn accept_sealed(
        &self,
        opened: &mut RecoveredSegments,
        path: PathBuf,
        index: SegmentIndex,
    ) -> std::io::Result<Action> {
        if self.next.is_none() {
            let file = OpenFile::open(self.io, &path, read_mode(self.io)).await?;
            opened.partial_block = read_partial_block(&file, index.bytes).await?;
            // New batches go after the end, so that is verified now. The scrubber verifies the rest.
            let found = check_segment(self.io, &file, SegmentCheck::tail(&index), &mut Unthrottled).await?;
            opened.report_damage(&path, found.unwrap_or_default());
        }
        let scanned_from = index.bytes;
        opened.found.push(RecoveredSegment {
            path,
            index,
            has_index_file: true,
            scanned_from,
            has_unverified_tail: true,
        });
        Ok(Action::Keep)
    }

    /// Reads the segment's index file. An invalid one is reported, and `None` is returned.
    async fn load_index(&self, opened: &mut RecoveredSegments) -> std::io::Result<Option<SegmentIndex>> {
        if !self.has_index {
            return Ok(None);
        }
        if let Some(index) = opened.indexes.remove(&self.base) {
            return Ok(Some(index));
        }
        let path = names::index(&self.name.dir, self.base);
        let reason = match file_ops::if_exists(file_ops::read_whole(self.io, &path, INDEX_BYTES_MAX).await) {
            Ok(None) => return Ok(None),
            Ok(Some(file)) => match SegmentIndex::from_file(&file) {
                Ok(index) if index.base_offset == self.base => {
                    return self.upgrade_index(&path, &file, index).await.map(Some);
                }
                Ok(index) => format!("index of the segment at {}: rebuilt", index.base_offset),
                Err(error) => format!("index, {error}: rebuilt"),
            },
            Err(error) if Shortage::of(&error) == Some(Shortage::FileDescriptors) => return Err(error),
            Err(error) => format!("index, {error}: rebuilt"),
        };
        opened.report.push(Repair::rebuild(path, reason));
        Ok(None)
    }

    /// Upgrades an index of an older version, which does not record that a native segment has no gaps.
    async fn upgrade_index(&self, path: &Path, file: &[u8], index: SegmentIndex) -> std::io::Result<SegmentIndex> {
        if !self.listing.is_written_by_ringlog || SegmentIndex::is_current_version(file) {
            return Ok(index);
        }
        let index = SegmentIndex { plain: true, ..index };
        file_ops::replace(self.io, path, index.to_file()?).await?;
        Ok(index)
    }

    async fn scan(
        &self,
        path: &Path,
        start: SegmentIndex,
        opened: &mut RecoveredSegments,
    ) -> std::io::Result<ScanResult> {
        let file = OpenFile::open(self.io, path, read_mode(self.io)).await?;
        let limits = ScanLimits {
            interval_bytes: self.hints.index_interval_bytes,
            recovery_point: self.hints.corruption_below(),
            // A native segment has gaps only after compaction. Elsewhere, a higher base offset would be a stale batch
            // in a recycled file.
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

    /// The end of the lost offsets, for a segment whose valid part ends at `end`.
    fn lost_end_offset(&self, end: i64) -> i64 {
        let recovery_point = self.hints.recovery_point.unwrap_or(end);
        recovery_point.max(self.next.unwrap_or(recovery_point))
    }

    fn report(&self, opened: &mut RecoveredSegments, path: &Path, scanned: &ScanResult, action: Action) {
        let position = scanned.index.bytes;
        // Legacy messages were already reported when their conversion failed.
        let is_reported = matches!(scanned.stop, Stop::OldFormat { .. }) && !self.listing.is_written_by_ringlog;
        if action != Action::Keep && !(action == Action::Cut && scanned.stop == Stop::Zeros) && !is_reported {
            let end = scanned.index.end_offset;
            let stop = match action {
                Action::ReadOnly => reason_of(scanned, self.next, self.lost_end_offset(end)),
                Action::CutAndDropLater if scanned.stop == Stop::EndOfFile => "no segment begins there".to_owned(),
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
        let is_below_recovery_point = self.hints.recovery_point.is_some_and(|point| scanned.index.end_offset < point);
        if action == Action::ReadOnly && is_below_recovery_point {
            let base_offset = scanned.index.end_offset;
            let (bytes, end_offset) = (self.len - position, self.lost_end_offset(base_offset));
            let reason = reason_of(scanned, self.next, end_offset);
            opened.damage.push((path.to_owned(), Damage { position, bytes, base_offset, end_offset, reason }));
        }
    }
}

impl RecoveredSegments {
    /// Reports a log that has no segment, although its checkpoint has records.
    fn report_missing(&mut self, name: &LogName, hints: &RecoverHints) {
        let missing =
            hints.missing_from(0).filter(|_| !marks::injected_bug!("engine: treat a missing segment as the log end"));
        let Some(offsets) = missing else { return };
        let (lost, (file, damage)) = RecoveredSegment::missing(name, &offsets);
        let reason = format!("offset {}: {}", offsets.start, damage.reason);
        self.report.push(Repair { file: file.clone(), action: Action::ReadOnly, reason });
        self.damage.push((file, damage));
        self.found.push(lost);
    }

    /// Removes all segments if they end below the log start offset, where the log then continues. That happens if its
    /// last segments were missing, and its owner has since moved the start past them.
    async fn remove_if_below_start(
        &mut self,
        io: &Io,
        name: &LogName,
        hints: &RecoverHints,
        end: i64,
    ) -> Result<(), RecoverError> {
        let is_below_start = hints.recovery_point.and(hints.start).is_some_and(|start| end < start);
        if !is_below_start || self.read_only {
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

    /// Reports corruption in a segment whose index was trusted, unless it is already known.
    fn report_damage(&mut self, path: &Path, found: Vec<Damage>) {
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

    /// The batches with a producer id that end at or after `upto`, in order. It scans the parts of segments that
    /// recovery had trusted by their index.
    pub(super) async fn producer_batches_from(
        &mut self,
        io: &Io,
        upto: i64,
        hints: &RecoverHints,
        listing: &Listing,
    ) -> Result<Vec<ProducerBatch>, RecoverError> {
        let mut batches = std::mem::take(&mut self.batches);
        let mut damage = Vec::new();
        for found in self.found.iter().filter(|found| found.scanned_from > 0 && found.index.end_offset > upto) {
            let base = found.index.base_offset;
            let failed = |error| RecoverError::Io { file: found.path.clone(), error };
            let file = OpenFile::open(io, &found.path, read_mode(io)).await.map_err(failed)?;
            // The index covers all of this, so an invalid batch is corruption, and the batches after it still count.
            let interval_bytes = hints.index_interval_bytes;
            let (gaps, has_gaps_file) = (listing.may_have_gaps(base), listing.has_gaps_file);
            let limits =
                ScanLimits { interval_bytes, recovery_point: i64::MAX, gaps, has_gaps_file, ..ScanLimits::default() };
            let mut seen = Vec::new();
            let scan = scan_segment(io, &file, SegmentIndex::new(base), &limits, |batch, position| {
                if position < found.scanned_from {
                    seen.extend(ProducerBatch::of(batch));
                }
            });
            let scanned = scan.await.map_err(failed)?;
            batches.extend(seen);
            if !scanned.damage.is_empty() || scanned.index.bytes < found.scanned_from {
                // A scan stops at a corrupt header, but with the index a check can find the valid batches after it.
                let check = SegmentCheck::whole(&found.index);
                let bad = check_segment(io, &file, check, &mut Unthrottled).await.map_err(failed)?;
                damage.push((found.path.clone(), bad.unwrap_or_default()));
            }
        }
        damage.into_iter().for_each(|(path, damage)| self.report_damage(&path, damage));
        batches.retain(|batch| batch.header.last_offset() >= upto);
        batches.sort_by_key(|batch| batch.header.base_offset);
        Ok(batches)
    }
}
