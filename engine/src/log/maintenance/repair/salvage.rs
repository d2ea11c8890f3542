//! Gives up the batches that no replica supplies, so that a partition whose last replica is damaged can come back
//! online. Their offsets become gaps, as after compaction, apart from the [transaction markers](super::lost_markers)
//! that are written in their place.

use super::RepairError;
use super::exchange::Exchange;
use super::fetch::{Accepted, RepairFetch};
use super::lost_markers::{KnownTransactions, LostMarkers, OpenTransactions};
use super::window::Window;
use crate::io::Op;
use crate::log::dirs::stray_segments;
use crate::log::disk::{file_ops, names};
use crate::log::format::filler::empty_batches;
use crate::log::shortage::Shortage;
use crate::shard::Io;
use records::batch::layout::LEADER_EPOCH;
use records::batch::{BatchView, iter_batches};
use std::ops::{ControlFlow, Range};
use std::path::PathBuf;
use std::rc::Rc;

/// The size of an uncompressed batch with one transaction marker.
const MARKER_BYTES: u64 = 78;

/// The salvage of one segment.
pub(crate) struct Salvage {
    pub(crate) dir: PathBuf,
    /// The damaged file is copied to this directory.
    pub(crate) stray: PathBuf,
    /// The base offsets of the log's segments, and the index of the damaged one.
    pub(crate) bases: Vec<i64>,
    pub(crate) at: usize,
    /// The offsets of the log's producer snapshots.
    pub(crate) snapshots: Vec<i64>,
    pub(crate) known: Rc<KnownTransactions>,
    /// The only offsets that may be given up, if they are limited.
    pub(crate) accepted: Option<Rc<[Range<i64>]>>,
}

impl Salvage {
    pub(super) fn may_give_up(&self, lost: &Range<i64>) -> bool {
        self.accepted.as_ref().is_none_or(|ranges| ranges.iter().any(|it| it.start <= lost.start && lost.end <= it.end))
    }

    /// The transactions that are open where the damaged segment begins. Finding them means reading the log up to there:
    /// the caller knows nothing of a committed transaction whose producer has expired.
    pub(super) async fn open_before(&self, window: &mut Window) -> Result<OpenTransactions, RepairError> {
        let mut open = OpenTransactions::default();
        let mut note = |batch: &BatchView<'_>| {
            open.note(batch);
            ControlFlow::Continue(())
        };
        self.visit(window, 0..self.at, 0, &mut note).await?;
        Ok(open)
    }

    /// The filler batches that replace the offsets `lost` of a damaged range. `supplied` has the fetched batches that
    /// follow them.
    pub(super) async fn filler(
        &self,
        window: &mut Window,
        open: &OpenTransactions,
        (request, lost): (&RepairFetch, &Range<i64>),
        supplied: &[u8],
    ) -> Result<Vec<u8>, RepairError> {
        let (damaged_range, size) =
            (&request.damaged_range, request.damaged_range.positions.end - request.damaged_range.positions.start);
        let is_one_data_batch = size != MARKER_BYTES
            && window.claimed_size(damaged_range.positions.start, lost).await? == Some(size as usize);
        let none = OpenTransactions::default();
        let mut markers = LostMarkers::new(lost.clone(), if is_one_data_batch { &none } else { open }, &self.known);

        let mut supplied = iter_batches(supplied).map_while(Result::ok).peekable();
        // The next batch's leader epoch may have begun anywhere in the damaged range. If it seemed to begin later than
        // it did, a follower would keep a diverged tail.
        let epoch_after = supplied.peek().map(BatchView::leader_epoch).or(damaged_range.epoch_after);
        let epoch = epoch_after.max(damaged_range.epoch_before).unwrap_or(0).max(0);
        _ = supplied.try_for_each(|batch| markers.note_later(&batch));
        if !markers.is_decided() {
            let later = self.at..self.bases.len();
            self.visit(window, later, damaged_range.positions.end, &mut |batch| markers.note_later(batch)).await?;
        }

        let mut batches = markers.into_batches(&self.dir);
        batches.entry(lost.start).or_insert_with(|| empty_batches(&(lost.start..lost.start + 1), epoch));
        for (offset, batch) in &mut batches {
            batch[..8].copy_from_slice(&offset.to_be_bytes());
            batch[LEADER_EPOCH..][..4].copy_from_slice(&epoch.to_be_bytes());
        }
        Ok(batches.into_values().flatten().collect())
    }

    /// Copies the damaged file to the `-stray` directory, and logs the loss.
    pub(super) async fn finish(&self, io: &Io, given_up: &[Range<i64>]) -> Result<(), RepairError> {
        let [path, copy] = [&self.dir, &self.stray].map(|dir| names::segment(dir, self.bases[self.at]));
        // A bad sector makes the copy fail, and must not keep the partition offline.
        let kept = match stray_segments::keep_bytes(io, &path, 0..u64::MAX, &copy).await {
            Ok(()) => format!("is in {}", self.stray.display()),
            Err(error) if Shortage::of(&error).is_none() => format!("could not be set aside: {error}"),
            Err(error) => {
                io.detach(Op::RemoveDir { path: self.stray.clone() });
                return Err(RepairError::of_io(&copy, &error));
            }
        };

        // A producer snapshot within a lost range may contradict the new markers, from which the other replicas derive
        // their producer state.
        for upto in
            self.snapshots.iter().filter(|upto| given_up.iter().any(|lost| (lost.start + 1..lost.end).contains(upto)))
        {
            let snapshot = names::snapshot(&self.dir, *upto);
            file_ops::unlink(io, &snapshot).await.map_err(|error| RepairError::of_io(&snapshot, &error))?;
        }
        for Range { start, end } in given_up {
            tracing::error!(
                "{}: the records {start} to {} are unreadable, and are given up. The damaged segment {kept}",
                path.display(),
                end - 1
            );
        }
        Ok(())
    }

    /// Calls `each` for the intact batches of these segments, from `position` in the first. The window ends up on the
    /// damaged segment again.
    async fn visit(
        &self,
        window: &mut Window,
        segments: Range<usize>,
        mut position: u64,
        each: &mut dyn FnMut(&BatchView<'_>) -> ControlFlow<()>,
    ) -> Result<(), RepairError> {
        'segments: for &base in &self.bases[segments] {
            window.switch(names::segment(&self.dir, base)).await?;
            let bases = base..i64::MAX;
            while position < window.file_len() {
                position = match window.batch(position, &bases).await? {
                    Some(batch) if each(&batch).is_break() => break 'segments,
                    Some(batch) => position + batch.size_bytes() as u64,
                    None => window.skip(position, &bases).await?,
                };
            }
            position = 0;
        }
        window.switch(names::segment(&self.dir, self.bases[self.at])).await
    }
}

/// The first batches of the damaged range that any replica has, and the offsets before them. A replica does not say
/// where its own damage ends, so that is searched for: in doubling steps, then by bisection.
pub(super) async fn fetch_next(
    exchange: &Exchange,
    request: &RepairFetch,
) -> Result<(Range<i64>, Accepted), RepairError> {
    let end = request.damaged_range.offsets.end;
    let (mut unknown, mut step, mut best) = (request.from..end, 0, Accepted { end, ..Accepted::default() });
    while !unknown.is_empty() {
        let from = unknown.start + step.min((unknown.end - unknown.start) / 2);
        match exchange.fetch(&RepairFetch { from, ..request.clone() }).await {
            Ok(accepted) if !accepted.is_provisional => {
                let first = iter_batches(&accepted.batches).map_while(Result::ok).next();
                unknown.end = first.map_or(from, |batch| batch.base_offset().min(from));
                best = accepted;
            }
            // Only the checksum of the whole original could confirm provisional batches.
            Ok(_) | Err(RepairError::NoCopy(_)) => (unknown.start, step) = (from + 1, step.saturating_mul(2).max(1)),
            Err(error) => return Err(error),
        }
    }
    Ok((request.from..unknown.end, best))
}
