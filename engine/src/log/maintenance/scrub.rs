//! Reading one segment again, slowly, to find what went bad while nobody asked for it. Which segment, and what follows
//! from what is found, is the set's business (`set/scrub.rs`).

use crate::log::config::LogId;
use crate::log::damage::Damage;
use crate::log::device::Pacer;
use crate::log::disk::file_ops::{read_whole, retry_on_shortage};
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::scheduler::{Background, DiskScheduler};
use crate::log::format::check::{ExpectedSegment, Pace, SegmentCheck, check_segment};
use crate::log::format::envelope::{self, Kind};
use crate::log::format::index::{ScanStart, SegmentIndex};
use crate::log::limits::{INDEX_BYTES_MAX, SHORTAGE_RETRY_MS, STATE_BYTES_MAX};
use crate::log::read::reader::PlannedSegment;
use crate::log::shortage::Shortage;
use crate::shard::{Class, Io, Permit};
use std::cell::Cell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

/// What a file costs besides its bytes, as bytes: many small segments are no burst either.
const FILE_COST_BYTES: usize = 64 << 10;

/// One segment to read again.
pub(crate) struct Job {
    pub(crate) id: LogId,
    pub(crate) segment: PlannedSegment,
    /// Its index file where it has one.
    pub(crate) index: Option<PathBuf>,
    /// Snapshots of its log, looked at along the way.
    pub(crate) snapshots: Vec<PathBuf>,
}

/// What was found in which file.
pub(crate) struct Outcome {
    pub(crate) id: LogId,
    pub(crate) segment: PlannedSegment,
    /// Bytes read.
    pub(crate) bytes: u64,
    /// The read ended early, so finding no damage says nothing.
    pub(crate) is_partial: bool,
    /// Records that are not what was written.
    pub(crate) damage: Vec<Damage>,
    /// Files that follow from others and cannot be believed, and what is wrong with them.
    pub(crate) others: Vec<(PathBuf, String)>,
}

/// Never faster than so many bytes a second, never ahead of other background work, and never beside a clean stop.
#[derive(Clone)]
pub(crate) struct Slowly {
    pub(crate) class: Class,
    pub(crate) bytes_per_s: u64,
    /// Shared by all jobs that the rate applies to.
    pub(crate) pacer: Arc<Pacer>,
    pub(crate) closing: Rc<Cell<bool>>,
}

/// [`Slowly`] for one segment, as long as that is in service.
struct Turns {
    pace: Slowly,
    scheduler: DiskScheduler,
    alive: Rc<Cell<bool>>,
    bytes: u64,
    permit: Option<Permit>,
}

impl Pace for Turns {
    async fn turn(&mut self, io: &Io, bytes_min: usize, bytes: usize) -> Option<usize> {
        drop(self.permit.take());
        let (Slowly { pacer, bytes_per_s, .. }, wanted) = (&self.pace, bytes.max(bytes_min));
        let turn = pacer.charge(io.now(), wanted as u64, *bytes_per_s).start;
        if turn > io.now() {
            io.sleep_until(turn).await;
        }
        let bytes = self.scheduler.admit(io, Background::Maintenance, bytes).await.max(bytes_min);
        pacer.refund((wanted - bytes) as u64, *bytes_per_s);
        self.permit = Some(self.pace.class.acquire().await);
        self.bytes += bytes as u64;
        (self.alive.get() && !self.pace.closing.get()).then_some(bytes)
    }
}

impl Job {
    /// Reads everything and says what is wrong with it; what could not be read is wrong, too.
    pub(crate) async fn run(self, io: &Io, pace: Slowly, scheduler: DiskScheduler) -> Outcome {
        let Job { id, segment, index, snapshots } = self;
        let mut turns = Turns { pace, scheduler, alive: Rc::clone(&segment.alive), bytes: 0, permit: None };
        let mut others = Vec::new();
        for path in snapshots {
            let _ = turns.turn(io, 0, FILE_COST_BYTES).await;
            if let Err(reason) = check_snapshot(io, &path).await {
                others.push((path, reason));
            }
        }
        let check = match &index {
            None => unindexed(&segment, segment.start.clone()),
            Some(path) => {
                let _ = turns.turn(io, 0, FILE_COST_BYTES).await;
                match load(io, path, &segment).await {
                    Ok(index) => SegmentCheck::whole(&index),
                    Err(reason) => {
                        others.push((path.clone(), reason));
                        unindexed(&segment, None)
                    }
                }
            }
        };
        let checked = read(io, &segment, check, &mut turns).await;
        let is_partial = checked.as_ref().map_or_else(|error| Shortage::of(error).is_some(), Option::is_none);
        let damage = match checked {
            Ok(damage) => damage.unwrap_or_default(),
            // It says nothing of the file, which the next pass reads.
            Err(error) if Shortage::of(&error).is_some() => Vec::new(),
            Err(error) => {
                others.push((segment.path.clone(), error.to_string()));
                Vec::new()
            }
        };
        Outcome { id, bytes: turns.bytes, segment, is_partial, damage, others }
    }
}

async fn read(
    io: &Io,
    segment: &PlannedSegment,
    check: SegmentCheck,
    turns: &mut Turns,
) -> io::Result<Option<Vec<Damage>>> {
    let file =
        retry_on_shortage(io, SHORTAGE_RETRY_MS, async || OpenFile::open(io, &segment.path, read_mode(io)).await)
            .await?;
    check_segment(io, &file, check, turns).await
}

/// That the system is short of something does not make a file wrong.
async fn read_patiently(io: &Io, path: &Path, max: u64) -> io::Result<Vec<u8>> {
    retry_on_shortage(io, SHORTAGE_RETRY_MS, async || read_whole(io, path, max).await).await
}

/// A check without the sealed index, from `start` or else from the first batch.
fn unindexed(segment: &PlannedSegment, start: Option<ScanStart>) -> SegmentCheck {
    let start = start.unwrap_or_else(|| ScanStart::loose(segment.base));
    SegmentCheck::new(ExpectedSegment::part(segment.limit, segment.end), segment.base, start)
}

async fn load(io: &Io, path: &Path, segment: &PlannedSegment) -> Result<SegmentIndex, String> {
    let file = read_patiently(io, path, INDEX_BYTES_MAX).await.map_err(|error| error.to_string())?;
    let index = SegmentIndex::from_file(&file).map_err(|error| error.to_string())?;
    let is_of = index.base_offset == segment.base && index.bytes == segment.limit && index.end_offset == segment.end;
    is_of.then_some(index).ok_or_else(|| "it does not match its segment".to_owned())
}

/// One that is gone was replaced by a newer one meanwhile.
async fn check_snapshot(io: &Io, path: &Path) -> Result<(), String> {
    match read_patiently(io, path, STATE_BYTES_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error.to_string()),
        Ok(file) => envelope::decode(Kind::Snapshot, &file).map(drop).map_err(|error| error.to_string()),
    }
}
