//! Tracks how much of a partition is in the backup stream, and where a new leader continues from the previous one.

use std::ops::Range;
use tiering::journal::{Progress, StreamId, Writer};
use tiering::request::RemotePartition;

/// A snapshot of the offsets of a partition that this shard leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogState {
    pub(crate) leader_epoch: i32,
    /// The log end offset at the election.
    pub(crate) epoch_start: i64,
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
    pub(crate) log_end: i64,
    /// `None` until the leader has compared the manifest with its log.
    pub(crate) tiered_end: Option<i64>,
    /// An extent upload is due or in progress, or the leader has not read the manifest yet.
    pub(crate) is_uploading: bool,
}

/// The stream progress of one partition in one leader epoch.
///
/// After [`Track::place`], each object takes [`Track::begin_object`], any number of [`Track::extend`],
/// [`Track::finish_object`], and then [`Track::handle_written`] or [`Track::handle_failure`].
#[derive(Debug)]
pub(super) struct Track {
    partition: RemotePartition,
    log: LogState,
    placement: Option<Placement>,
    /// Since when a committed record has been waiting for the bucket, in monotonic milliseconds.
    behind_since_ms: Option<u64>,
    /// An earlier high watermark and its time. That becomes `behind_since_ms` once the stream reaches it.
    milestone: Option<(i64, u64)>,
    /// The leader epoch is over, so `log` is final.
    is_deposed: bool,
}

#[derive(Debug)]
struct Placement {
    /// What is in the bucket.
    stored: Progress,
    /// Whether the footer of a written object lists `stored`.
    is_listed: bool,
    /// `stored` plus the sections of the object that is being built or written.
    draft: Progress,
    /// The end offset that `draft` must reach before a footer lists it. Its entry replaces the previous leader's, so an
    /// earlier one would drop records from the backup.
    listed_end_min: i64,
    /// The high watermark at the start of the interval.
    target: i64,
}

impl Track {
    pub(super) fn new(partition: RemotePartition, log: LogState) -> Track {
        Track { partition, log, placement: None, behind_since_ms: None, milestone: None, is_deposed: false }
    }

    pub(super) fn partition(&self) -> &RemotePartition {
        &self.partition
    }

    pub(super) fn leader_epoch(&self) -> i32 {
        self.log.leader_epoch
    }

    pub(super) fn behind_since_ms(&self) -> Option<u64> {
        self.behind_since_ms
    }

    /// What the last footer says of the partition.
    pub(super) fn listed(&self) -> Option<&Progress> {
        self.placement.as_ref().filter(|placement| placement.is_listed).map(|placement| &placement.stored)
    }

    /// The offset below which a restore would find every record, if that is known.
    pub(super) fn backed_up_end(&self) -> Option<i64> {
        self.listed().map(|listed| listed.end().max(self.log.tiered_end.unwrap_or(0)))
    }

    pub(super) fn observe(&mut self, log: LogState, now_ms: u64) {
        assert_eq!(log.leader_epoch, self.log.leader_epoch, "each leader epoch has its own track");
        self.log = LogState { tiered_end: log.tiered_end.or(self.log.tiered_end), ..log };

        // Extents were set aside or removed, so the runs no longer continue the manifest.
        let covered_end = self.log.log_start.max(self.log.tiered_end.unwrap_or(0));
        self.placement.take_if(|placement| placement.draft.tiered_end > covered_end);
        self.update_lag(now_ms);
    }

    /// Whether this is the partition's first leader, and it began with an empty log.
    pub(super) fn is_new(&self) -> bool {
        self.log.leader_epoch == 0 && self.log.epoch_start == 0
    }

    pub(super) fn is_placed(&self) -> bool {
        self.placement.is_some()
    }

    /// The leader epoch has ended with the high watermark `end`. No extent will follow.
    pub(super) fn depose(&mut self, end: i64) {
        if !std::mem::replace(&mut self.is_deposed, true) {
            let high_watermark = self.log.high_watermark.max(end);
            let log_end = self.log.log_end.max(end);
            self.log = LogState { high_watermark, log_end, is_uploading: false, ..self.log };
        }
    }

    pub(super) fn deposed_end(&self) -> Option<i64> {
        self.is_deposed.then_some(self.log.high_watermark)
    }

    /// Whether [`Track::place`] is due.
    pub(super) fn awaits_placement(&self) -> bool {
        self.placement.is_none() && self.log.tiered_end.is_some()
    }

    /// Whether the next interval may have something to write.
    pub(super) fn has_work(&self) -> bool {
        let Some(Placement { stored, is_listed, .. }) = &self.placement else { return self.awaits_placement() };
        !is_listed
            || self.log.high_watermark > stored.end()
            || self.log.log_start > stored.log_start
            || self.log.tiered_end > Some(stored.tiered_end)
    }

    /// Decides where the stream begins. `predecessor` is the newest progress in any stream, with the end offset of its last
    /// leader epoch in this log, if this log has that epoch.
    pub(super) fn place(&mut self, stream: StreamId, predecessor: Option<(&Progress, i64)>) {
        let own = Progress {
            partition: self.partition.clone(),
            writer: Writer { leader_epoch: self.log.leader_epoch, stream },
            log_start: self.log.log_start,
            tiered_end: self.log.tiered_end.unwrap_or(0),
            runs: Vec::new(),
            last_epoch: -1,
            log_end: 0,
        };
        let inherited = predecessor.and_then(|(predecessor, epoch_end)| {
            // A restart without a new epoch may have replaced records that were not durable.
            let is_own = predecessor.writer == own.writer;
            inherit(&own, predecessor, if is_own { epoch_end } else { epoch_end.min(self.log.epoch_start) })
        });

        let listed_end_min = if inherited.is_some() { 0 } else { self.log.epoch_start.min(self.log.high_watermark) };
        let stored = inherited.unwrap_or(own);
        self.placement = Some(Placement { draft: stored.clone(), stored, is_listed: false, listed_end_min, target: 0 });
    }

    /// Everything that is committed now is to be written in this interval.
    pub(super) fn begin_interval(&mut self, now_ms: u64) {
        if let Some(placement) = &mut self.placement {
            placement.target = self.log.high_watermark;
        }
        if self.behind_since_ms.is_some() {
            self.milestone.get_or_insert((self.log.high_watermark, now_ms));
        }
    }

    /// Skips what was deleted or has reached an extent meanwhile.
    pub(super) fn begin_object(&mut self) {
        if let Some(placement) = &mut self.placement {
            placement.draft.cover(self.log.log_start, self.log.tiered_end.unwrap_or(0));
        }
    }

    /// The offsets to read next. Those that are on their way into an extent anyway are left to it, so the history of a long
    /// log is uploaded once, and so is most of a busy partition.
    pub(super) fn backlog(&self) -> Option<Range<i64>> {
        let placement =
            self.placement.as_ref().filter(|placement| !(placement.draft.runs.is_empty() && self.log.is_uploading))?;
        Some(placement.draft.end()..placement.target).filter(|offsets| !offsets.is_empty())
    }

    /// The object has a section from the start of [`Track::backlog`] to `end`. It may have no batch.
    pub(super) fn extend(&mut self, end: i64, last_epoch: Option<i32>) {
        if let Some(Placement { draft, .. }) = &mut self.placement {
            draft.extend(end, last_epoch.unwrap_or(draft.last_epoch));
        }
    }

    /// Whether the footer would differ from the last one.
    pub(super) fn has_changes(&self) -> bool {
        self.placement.as_ref().is_some_and(|it| it.may_be_listed() && (!it.is_listed || it.draft != it.stored))
    }

    /// The footer's entry.
    pub(super) fn finish_object(&self) -> Option<Progress> {
        let placement = self.placement.as_ref().filter(|placement| placement.may_be_listed())?;
        Some(Progress { log_end: self.log.log_end, ..placement.draft.clone() })
    }

    pub(super) fn handle_written(&mut self, now_ms: u64) {
        if let Some(placement) = &mut self.placement {
            placement.is_listed = placement.may_be_listed();
            placement.stored.clone_from(&placement.draft);
        }
        self.update_lag(now_ms);
    }

    /// A failed write may still take effect. Its sections then duplicate those of the next object.
    pub(super) fn handle_failure(&mut self) {
        if let Some(placement) = &mut self.placement {
            if marks::injected_bug!("tiering: take a failed journal write for a write") {
                placement.stored.clone_from(&placement.draft);
            }
            placement.draft.clone_from(&placement.stored);
        }
    }

    /// What later footers should say of a partition that has moved away, for its next leader.
    pub(super) fn retire(self) -> Option<Progress> {
        self.listed().map(|listed| Progress { log_end: self.log.log_end, ..listed.clone() })
    }

    fn update_lag(&mut self, now_ms: u64) {
        let end = self.backed_up_end().unwrap_or(0);
        if let Some((_, reached_ms)) = self.milestone.take_if(|(offset, _)| *offset <= end) {
            self.behind_since_ms = Some(reached_ms);
        }
        self.behind_since_ms = (end < self.log.high_watermark).then(|| self.behind_since_ms.unwrap_or(now_ms));
    }
}

impl Placement {
    fn may_be_listed(&self) -> bool {
        self.draft.end() >= self.listed_end_min
    }
}

/// Returns `own` with the previous leader's runs below `shared_end`, the offset up to which both logs match. `None` if
/// no run can be used.
fn inherit(own: &Progress, predecessor: &Progress, shared_end: i64) -> Option<Progress> {
    // The runs begin at extents that this leader's manifest lacks.
    if predecessor.tiered_end > own.covered_end().max(predecessor.log_start) {
        return None;
    }

    let mut runs = predecessor.runs.clone();
    runs.retain(|run| run.offsets.start < shared_end);
    let last = runs.last_mut()?;
    last.offsets.end = last.offsets.end.min(shared_end);

    // Each replica applies retention by itself, and the stream may already have dropped what the predecessor deleted.
    let mut inherited = Progress { runs, last_epoch: predecessor.last_epoch, ..own.clone() };
    inherited.cover(predecessor.log_start, 0);
    Some(inherited)
}
