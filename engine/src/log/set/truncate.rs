//! Removing a suffix (follower truncation, a full disk) and raising the start (DeleteRecords).

use super::LogSet;
use super::failure::Trouble;
use super::outcome::{CutEnd, Result, Suffix};
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::dirs::{stray_segments, strays};
use crate::log::disk::checkpoint_writer::CheckpointJob;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::event::{AppendError, LogEvent};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, Stop, scan_segment};
use crate::log::limits::{BLOCK_BYTES, SHORTAGE_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Cut, Health, Log, Segment};
use crate::log::write::writer::{BatchEnd, SegmentWriter};
use crate::shard::Io;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

impl LogSet {
    /// Removes every batch that reaches to or past `to_offset`, durably; `Truncated` says when and where the log ends
    /// then: with the last batch that stays, also where `to_offset` lies in a gap. Appends are busy meanwhile.
    /// Not below the log's start; nothing happens at or past its end.
    pub fn truncate_suffix(&mut self, id: LogId, to_offset: i64) {
        let Some(log) = self.log_mut(id) else { return };
        if !matches!(log.health, Health::Good | Health::Short { .. } | Health::Switching { .. }) {
            return;
        }
        let to = to_offset.max(log.start);
        if to >= log.end {
            let end = log.end;
            log.epochs.truncate_suffix(end);
            self.events.push_back(LogEvent::Truncated { id, end });
            return;
        }
        if matches!(log.health, Health::Switching { .. }) {
            // Its files change their folder just now, which cannot wait: the cut follows.
            log.truncate_to = Some(to);
            return;
        }
        log.health = Health::Truncating { to, why: Cut::Asked, started: false };
        log.stop_compaction();
        self.mark_dirty(id);
    }

    /// Cuts the log for a leader that says that `epoch` ends at `told_end` with it (KIP-101, KIP-279): there, or where later epochs
    /// begin here, whichever is lower. Where the logs part below the start, this one is [emptied](LogSet::truncate_fully_and_start_at). `Truncated`
    /// follows, also when nothing had to go. Neither number is negative: a leader that says -1 has told nothing.
    ///
    /// A log that takes no appends now says why, and nothing happens.
    pub fn truncate_by_epoch(&mut self, id: LogId, epoch: i32, told_end: i64) -> std::result::Result<(), AppendError> {
        assert!(epoch >= 0 && told_end >= 0, "epoch {epoch} cannot end at {told_end}");
        let log = self.log(id).ok_or(AppendError::Deleted)?;
        log.accepts()?;
        let later = log.epochs.entries().iter().find(|&&(known, _)| known > epoch).map(|&(_, from)| from);
        let later = later.filter(|_| !marks::planted!("engine: cut where the leader's epoch ends, whatever ours does"));
        let to = told_end.min(later.unwrap_or(log.end));
        // Batches of a later epoch may lie below the start, too, and a restart would learn that epoch from them again.
        if to < log.start || later == Some(log.start) {
            return self.truncate_fully_and_start_at(id, to);
        }
        self.truncate_suffix(id, to);
        Ok(())
    }

    /// Makes the truncation or [reset](LogSet::truncate_fully_and_start_at) that was just requested keep the batches that it removes. Returns the new
    /// `-stray` directory that they go to, or `None` if nothing is being removed.
    pub fn keep_truncated(&mut self, id: LogId) -> Option<PathBuf> {
        let io = self.io.clone();
        let log = self
            .log_mut(id)
            .filter(|log| matches!(log.health, Health::Truncating { why: Cut::Asked, started: false, .. }))?;
        log.aside = Some(strays::new_path(&io, &log.name.dir, log.stray_label));
        log.aside.clone()
    }

    /// Nothing is in flight: forgets the suffix in memory and starts looking for the batch that the cut falls into.
    pub(super) fn start_cut(&mut self, id: LogId, log: &mut Log) {
        let Health::Truncating { to, started, .. } = &mut log.health else { return };
        *started = true;
        let to = *to;
        LogSet::restart_relocation(log);
        let Some(at) = log.segment_of(to) else { unreachable!("a cut is between the log's start and its end") };
        // Kafka's compaction leaves gaps between segments, too.
        let to = to.min(log.segments[at].end);
        log.promised_before_cut = Some(log.recovery_point());
        self.held -= log.tail.reset(Vec::new());
        self.unwritten -= log.writers.iter_mut().map(SegmentWriter::discard_unwritten).sum::<u64>();
        let mut obsolete = Vec::new();
        for segment in log.segments.drain(at + 1..) {
            segment.alive.set(false);
            obsolete.extend([segment.path, names::index(&log.name.dir, segment.base)]);
        }
        let Segment { base, path, alive, .. } = &log.segments[at];
        let (base, path) = (*base, path.clone());
        alive.set(false);
        obsolete.push(names::index(&log.name.dir, base));
        self.forget_cached(id);
        let unnamed = log.writers.iter().find(|writer| writer.base == base).is_some_and(|writer| !writer.is_created());
        // Those of older segments may have a flush and a seal before them.
        log.writers.retain(|writer| writer.base < base);
        log.unsealed.1.retain(|unsealed| *unsealed < base);
        let cut = Suffix {
            path,
            base,
            bytes: log.segments[at].bytes,
            unnamed,
            obsolete,
            lowers_recovery_point: to < log.durable,
        };
        log.lower_end(to);
        let (io, interval) = (self.io.clone(), log.config.index_interval_bytes);
        self.start_on(id, log, measuring(io, cut, to, interval, 0));
    }

    /// Where the log will end is known: less is promised, then the suffix is removed.
    pub(super) fn measured(&mut self, id: LogId, cut: Suffix, result: io::Result<CutEnd>) {
        let Suffix { path, base, mut obsolete, lowers_recovery_point, .. } = cut;
        let end = match result {
            Ok(end) => end,
            Err(error) if Shortage::of(&error).is_some() => {
                let cut = Suffix { path, base, obsolete, ..cut };
                return self.measure_again(id, cut);
            }
            Err(error) => return self.fence(id, &Trouble::at_segment("cut", base, error)),
        };
        let Some(log) = self.any_log_mut(id) else { return };
        if !matches!(log.health, Health::Truncating { started: true, .. }) {
            return;
        }
        let upto = end.index.end_offset;
        log.lower_end(upto);
        log.promised_before_cut = None;
        // A snapshot above the new end must not be taken for one of other records that reach that offset later.
        let gone = log.snapshots.extract_if(.., |known| *known > upto);
        obsolete.extend(gone.map(|known| names::snapshot(&log.name.dir, known)));
        log.snapshot.take_if(|(known, _)| *known > upto);
        let (data, folder_exists) = (log.name.data_dir().to_owned(), log.has_folder);
        // What is appended from here on has no gaps, and the journal may hold it.
        let mark = &mut log.compaction.mark;
        let mark = (mark.gaps_below > upto).then(|| {
            *mark = CleanerCheckpoint { gaps_below: upto, first_dirty: mark.first_dirty.min(upto) };
            (log.name.dir.clone(), *mark)
        });
        let aside = log.aside.clone().map(|stray| (stray, cut.bytes));
        let checkpoint = lowers_recovery_point.then(|| self.checkpoint_job(&data, None, false)).flatten();
        let job = CutJob { io: self.io.clone(), base, path, end, folder_exists, obsolete, checkpoint, mark, aside };
        self.start(id, cutting(Box::new(job)));
    }

    /// The file could not be looked at for want of something: once more, unless the log is on its way out.
    fn measure_again(&mut self, id: LogId, cut: Suffix) {
        let io = self.io.clone();
        let Some(log) = self.log_mut(id) else { return };
        let (to, interval) = (log.end, log.config.index_interval_bytes);
        self.start(id, measuring(io, cut, to, interval, SHORTAGE_RETRY_MS));
    }

    /// All of a cut can be done again. A log that was deleted meanwhile need not be cut.
    fn cut_again(&mut self, id: LogId, mut job: Box<CutJob>) {
        if self.log(id).is_none() {
            return;
        }
        // Others may have been written meanwhile, which an older one must not take back.
        job.checkpoint = job.checkpoint.and_then(|checkpoint| self.checkpoint_job(&checkpoint.data, None, false));
        self.start(id, cutting(job));
    }

    pub(super) fn cut_done(&mut self, id: LogId, job: Box<CutJob>, result: io::Result<()>) {
        match result {
            Ok(()) => self.apply_cut(id, job.base, job.end),
            Err(error) if Shortage::of(&error).is_some() => self.cut_again(id, job),
            Err(error) => self.fence(id, &Trouble::at_segment("cut", job.base, error)),
        }
    }

    pub(super) fn apply_cut(&mut self, id: LogId, base: i64, cut: CutEnd) {
        let Some(log) = self.any_log_mut(id) else { return };
        let Health::Truncating { why, .. } = log.health else { return };
        let Some(segment) = log.segments.back_mut() else { return };
        let SegmentIndex { bytes: position, end_offset: offset, header_crc, .. } = cut.index;
        let end = BatchEnd { position, offset, header_crc };
        assert!(
            segment.base == base && log.end == end.offset,
            "a cut ends with the segment it cut, where it was measured"
        );
        // The scan that measured the cut has verified what remains.
        let verified = Segment::new(&log.name.dir, Rc::new(cut.index), segment.created);
        let (read_history, unsettled) = (Rc::clone(&segment.read_history), segment.unsettled.take());
        *segment = Segment { read_history, unsettled, ..verified };
        log.writers.push_back(if cut.exists {
            SegmentWriter::new(base, end)
        } else {
            SegmentWriter::without_file(base)
        });
        log.tail.reset(cut.partial_block);
        log.epochs.truncate_suffix(end.offset);
        self.after_cut(id, why, end.offset);
        self.note_checkpoint(id);
    }

    /// Raises the first readable offset (DeleteRecords); never lowers it, never past what is durable or into a suffix
    /// that is being removed. Whole segments below are removed. It is durable once there is no [`LogSet::previous_start`].
    pub fn advance_start(&mut self, id: LogId, new_start: i64) {
        let Some(log) = self.log_mut(id) else { return };
        let to = new_start.min(log.start_max());
        if to > log.start {
            self.move_start(id, to);
            self.remove_below_start(id);
        }
    }

    pub(super) fn move_start(&mut self, id: LogId, start: i64) {
        self.note_rising_start(id);
        let Some(log) = self.any_log_mut(id) else { return };
        (log.start, log.missing_start) = (start, None);
        log.epochs.truncate_prefix(start);
        self.events.push_back(LogEvent::StartMoved { id, start });
    }
}

async fn cutting(job: Box<CutJob>) -> Result {
    let result = job.run().await;
    pause_if_short(&job.io, &result).await;
    Result::Cut { job, result }
}

/// The pause comes behind a try, not before the next: a checkpoint that waited would take back those composed after it.
pub(super) async fn pause_if_short(io: &Io, result: &io::Result<()>) {
    if result.as_ref().is_err_and(|error| Shortage::of(error).is_some()) {
        io.sleep_until(io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
    }
}

async fn measuring(io: Io, cut: Suffix, to: i64, interval_bytes: u32, pause_ms: u64) -> Result {
    if pause_ms > 0 {
        io.sleep_until(io.now().plus_millis(pause_ms)).await;
    }
    let result = measure(&io, &cut, to, interval_bytes).await;
    Result::Measured { cut, result }
}

/// Finds the batch that reaches `to`, and changes nothing: what is left before it.
async fn measure(io: &Io, cut: &Suffix, to: i64, interval_bytes: u32) -> io::Result<CutEnd> {
    let file = match OpenFile::open(io, &cut.path, read_mode(io)).await {
        Err(error) if cut.unnamed && error.kind() == io::ErrorKind::NotFound => {
            return Ok(CutEnd { index: SegmentIndex::new(cut.base), partial_block: Vec::new(), exists: false });
        }
        opened => opened?,
    };
    let limits = ScanLimits { interval_bytes, upto: to, ..ScanLimits::default() };
    let scanned = scan_segment(io, &file, SegmentIndex::new(cut.base), &limits, |_, _| {}).await?;
    assert!((scanned.partial_block.len() as u64) < BLOCK_BYTES, "a scan carries one begun block");
    let end = scanned.index.end_offset;
    if scanned.stop != Stop::Limit && end != to {
        // Truncating here would take batches that stay, on the word of one that is not what was written.
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("offset {end}: {}", scanned.stop)));
    }
    Ok(CutEnd { index: scanned.index, partial_block: scanned.partial_block, exists: true })
}

/// Removing a suffix on disk.
pub(super) struct CutJob {
    io: Io,
    base: i64,
    path: PathBuf,
    end: CutEnd,
    folder_exists: bool,
    obsolete: Vec<PathBuf>,
    /// A checkpoint that must be durable first, because it lowers what is promised.
    checkpoint: Option<CheckpointJob>,
    /// What is to be remembered of compaction from then on.
    mark: Option<(PathBuf, CleanerCheckpoint)>,
    /// Where the removed batches are kept, and the segment's size before the cut.
    aside: Option<(PathBuf, u64)>,
}

impl CutJob {
    async fn run(&self) -> io::Result<()> {
        if let Some(checkpoint) = &self.checkpoint {
            checkpoint.clone().run(&self.io).await?;
        }
        // Youngest first, so that a crash in between leaves no gap; and each index before its segment.
        for path in self.obsolete.iter().rev() {
            if let Some((stray, _)) = self.aside.as_ref().filter(|_| path.extension() == self.path.extension()) {
                stray_segments::preserve_segment(&self.io, path, stray).await?;
            }
            file_ops::unlink(&self.io, path).await?;
        }
        let dir = names::parent(&self.path);
        if self.folder_exists || self.end.exists {
            file_ops::sync_dir(&self.io, dir).await?;
        }
        if let Some((stray, bytes)) = self.aside.as_ref().filter(|(_, bytes)| *bytes > self.end.index.bytes) {
            let kept = names::segment(stray, self.end.index.end_offset);
            stray_segments::preserve_bytes(&self.io, &self.path, self.end.index.bytes..*bytes, &kept).await?;
        }
        // Only now: an index that came back would vouch for a file whose cut is half done.
        if self.end.exists {
            let file = OpenFile::open(&self.io, &self.path, OpenMode::Write).await?;
            file_ops::set_len(&self.io, &file, self.end.index.bytes).await?;
            file_ops::sync_data(&self.io, &file).await?;
        }
        // Last: as long as a crash may leave compacted batches, the mark has to allow for their gaps.
        if let Some((dir, mark)) = &self.mark {
            mark.write(&self.io, dir).await?;
        }
        Ok(())
    }
}
