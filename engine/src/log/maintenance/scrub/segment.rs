//! Reads one segment from disk and verifies it, together with its index and its log's snapshots.

use crate::log::config::LogId;
use crate::log::damage::Damage;
use crate::log::device::Pacer;
use crate::log::disk::file_ops::{read_whole, retry_on_shortage};
use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::scheduler::{Background, DiskScheduler};
use crate::log::format::check::{ExpectedSegment, Pace, SegmentCheck, check_segment};
use crate::log::format::envelope::{self, Kind};
use crate::log::format::index::{ScanStart, SegmentIndex};
use crate::log::limits::{INDEX_BYTES_MAX, SHORTAGE_RETRY_MS, STATE_BYTES_MAX};
use crate::log::maintenance::Context;
use crate::log::read::reader::PlannedSegment;
use crate::log::shortage::Shortage;
use crate::log::state::{Log, Segment, SegmentIndexState};
use crate::shard::{Io, Permit, Semaphore};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

/// The bytes that each file is charged in addition to its size, so that many small segments cause no burst of I/O.
const FILE_COST_BYTES: usize = 64 << 10;

/// The verification of one segment.
pub(super) struct SegmentScrub {
    id: LogId,
    segment: PlannedSegment,
    index_file: Option<PathBuf>,
    snapshot_files: Vec<PathBuf>,
    semaphore: Semaphore,
    scheduler: DiskScheduler,
    is_closing: Rc<Cell<bool>>,
}

/// The findings of a [`SegmentScrub`].
pub(crate) struct ScrubReport {
    pub(super) id: LogId,
    pub(super) segment: PlannedSegment,
    /// The bytes that were read.
    pub(super) bytes: u64,
    /// The read ended early, so the absence of damage proves nothing.
    pub(super) is_partial: bool,
    /// The corrupt batches.
    pub(super) damage: Vec<Damage>,
    /// The files that are unreadable or invalid as a whole, each with the reason.
    pub(super) bad_files: Vec<(PathBuf, String)>,
}

/// A rate limit for all scrubs that share `pacer`.
#[derive(Clone)]
pub(super) struct ScrubRate {
    pub(super) bytes_per_s: u64,
    pub(super) pacer: Arc<Pacer>,
}

/// Paces the reads of one segment, and ends them when the segment is deleted or the shutdown begins.
struct ReadThrottle {
    rate: ScrubRate,
    semaphore: Semaphore,
    scheduler: DiskScheduler,
    is_live: Rc<Cell<bool>>,
    is_closing: Rc<Cell<bool>>,
    bytes: u64,
    permit: Option<Permit>,
}

impl Pace for ReadThrottle {
    async fn turn(&mut self, io: &Io, bytes_min: usize, bytes: usize) -> Option<usize> {
        drop(self.permit.take());
        let (ScrubRate { pacer, bytes_per_s }, wanted) = (&self.rate, bytes.max(bytes_min));
        let start = pacer.charge(io.now(), wanted as u64, *bytes_per_s).start;
        if start > io.now() {
            io.sleep_until(start).await;
        }

        // While producers are waiting for the disk, the scheduler grants less.
        let bytes = self.scheduler.admit(io, Background::Maintenance, bytes).await.max(bytes_min);
        pacer.refund((wanted - bytes) as u64, *bytes_per_s);
        self.permit = Some(self.semaphore.acquire().await);
        self.bytes += bytes as u64;
        (self.is_live.get() && !self.is_closing.get()).then_some(bytes)
    }
}

impl SegmentScrub {
    /// Plans the scrub of the log's first segment that has bytes on disk and a base offset of at least `from`. The
    /// scrub from offset 0 also covers the log's snapshots.
    pub(super) fn plan(cx: &Context<'_>, log: &Log, from: i64) -> Option<SegmentScrub> {
        if !log.dir.exists || log.status.is_truncating() || log.status.is_switching() || log.status.is_deleting() {
            return None;
        }

        let dir = &log.name.dir;
        let is_due = |segment: &&Segment| segment.base >= from && segment.renaming_file.is_none();
        let (segment, index_file) = log.segments.iter().filter(is_due).find_map(|segment| {
            let planned = log.plan_segment(segment, |index| index.start_before(segment.base))?;
            let index_file = matches!(segment.index, SegmentIndexState::File).then(|| names::index(dir, segment.base));
            // A segment without bytes has lost its file, which recovery has reported.
            (planned.written_bytes > 0).then_some((planned, index_file))
        })?;

        let snapshots = if from == 0 { log.snapshots.offsets() } else { &[] };
        Some(SegmentScrub {
            id: log.id,
            segment,
            index_file,
            snapshot_files: snapshots.iter().map(|&offset| names::snapshot(dir, offset)).collect(),
            semaphore: cx.runtime.semaphore(),
            scheduler: cx.runtime.queues_of(log).scheduler.clone(),
            is_closing: cx.runtime.closing_flag(),
        })
    }

    /// The segment's base offset.
    pub(super) fn base(&self) -> i64 {
        self.segment.base
    }

    /// Reads and verifies the files. A read error is a finding, too.
    pub(super) async fn run(self, io: &Io, rate: ScrubRate) -> ScrubReport {
        let SegmentScrub { id, segment, index_file, snapshot_files, semaphore, scheduler, is_closing } = self;
        let is_live = Rc::clone(&segment.is_live);
        let mut throttle = ReadThrottle { rate, semaphore, scheduler, is_live, is_closing, bytes: 0, permit: None };

        let mut bad_files = Vec::new();
        for path in snapshot_files {
            let _ = throttle.turn(io, 0, FILE_COST_BYTES).await;
            if let Err(reason) = check_snapshot(io, &path).await {
                bad_files.push((path, reason));
            }
        }

        let check = match &index_file {
            None => check_without_index(&segment, segment.scan_start.clone()),
            Some(path) => {
                let _ = throttle.turn(io, 0, FILE_COST_BYTES).await;
                match load_index(io, path, &segment).await {
                    Ok(index) => SegmentCheck::whole(&index),
                    Err(reason) => {
                        bad_files.push((path.clone(), reason));
                        check_without_index(&segment, None)
                    }
                }
            }
        };

        let (damage, is_partial) = match read_segment(io, &segment, check, &mut throttle).await {
            Ok(Some(damage)) => (damage, false),
            Ok(None) => (Vec::new(), true),
            // A resource shortage does not mean that the file is bad. The next pass reads it again.
            Err(error) if Shortage::of(&error).is_some() => (Vec::new(), true),
            Err(error) => {
                bad_files.push((segment.path.clone(), error.to_string()));
                (Vec::new(), false)
            }
        };
        ScrubReport { id, bytes: throttle.bytes, segment, is_partial, damage, bad_files }
    }
}

/// `None` if the throttle has ended the read.
async fn read_segment(
    io: &Io,
    segment: &PlannedSegment,
    check: SegmentCheck,
    throttle: &mut ReadThrottle,
) -> io::Result<Option<Vec<Damage>>> {
    let open = async || OpenFile::open(io, &segment.path, read_mode(io)).await;
    let file = retry_on_shortage(io, SHORTAGE_RETRY_MS, open).await?;
    check_segment(io, &file, check, throttle).await
}

/// Reads a file, and retries after a resource shortage, which would otherwise be reported as a bad file.
async fn read_with_retry(io: &Io, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    retry_on_shortage(io, SHORTAGE_RETRY_MS, async || read_whole(io, path, bytes_max).await).await
}

/// A check from `start`, or else from the first batch.
fn check_without_index(segment: &PlannedSegment, start: Option<ScanStart>) -> SegmentCheck {
    let start = start.unwrap_or_else(|| ScanStart::from_base_offset(segment.base));
    SegmentCheck::new(ExpectedSegment::part(segment.written_bytes, segment.end), segment.base, start)
}

async fn load_index(io: &Io, path: &Path, segment: &PlannedSegment) -> Result<SegmentIndex, String> {
    let file = read_with_retry(io, path, INDEX_BYTES_MAX).await.map_err(|error| error.to_string())?;
    let index = SegmentIndex::from_file(&file).map_err(|error| error.to_string())?;
    let matches =
        (index.base_offset, index.end_offset, index.bytes) == (segment.base, segment.end, segment.written_bytes);
    matches.then_some(index).ok_or_else(|| "it does not match its segment".to_owned())
}

async fn check_snapshot(io: &Io, path: &Path) -> Result<(), String> {
    match read_with_retry(io, path, STATE_BYTES_MAX).await {
        // A newer snapshot has replaced it meanwhile.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error.to_string()),
        Ok(file) => envelope::decode(Kind::Snapshot, &file).map(drop).map_err(|error| error.to_string()),
    }
}
