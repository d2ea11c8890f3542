//! A leader's writes to one manifest, from a `Resume` until the first failure.

use super::extent::{BuiltExtent, ExtentBuilder};
use super::machine::{Step, Work};
use super::scheduler::{Backoff, Permit};
use super::upload::{self, ExtentPlan, Upload};
use super::view::LogView;
use super::{RECHECK_MS, backup, retention};
use crate::io::Timer;
use crate::partition::producers::Producers;
use crate::store::{ReadFault, ReadRange};
use std::collections::BTreeMap;
use std::ops::Range;
use tiering::summary::Summary;

/// The extents of one partition that may be in flight. The service adds them to the manifest one after another, so more
/// would only hold permits that other partitions can use.
const APPENDS_MAX: usize = 4;

/// Distinguishes the results of a session from those of earlier ones. A shard never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) struct SessionId(pub(super) u64);

/// Uploads and cleanup run side by side. The service applies a partition's requests in the order of their submission.
///
/// ```text
///  manifest          in flight          being read
/// |-----------------|------------------|-----------|
///              tiered end        submitted end
/// ```
#[derive(Debug)]
pub(super) struct Session {
    id: SessionId,
    /// The newest manifest that the service has returned.
    summary: Summary,
    /// The tiered end, once the extents in flight are added.
    submitted_end: i64,
    /// The producer state at `submitted_end`.
    producers: Producers,
    append_count: usize,
    reading: Reading,
    /// For failures of the local log, which need no new session.
    read_backoff: Backoff,
    /// A `PlanRetention` or a `Trim` is in flight.
    is_cleaning: bool,
    /// The earliest times of the next `PlanRetention` and `Trim`, in monotonic milliseconds. One request then covers
    /// all that a busy partition has deleted meanwhile.
    next_plan_ms: u64,
    next_trim_ms: u64,
    /// Where the rewrite of a compacted log continues, if one is under way.
    rewrite_from: Option<i64>,
    /// It ends there, or else at the tiered end.
    rewrite_end: Option<i64>,
    /// The last purge for which this session has begun a rewrite, or has found none needed.
    purged_since_ms: Option<i64>,
    /// The starts and ends of lost extents that are to be uploaded again.
    reuploads: BTreeMap<i64, i64>,
    /// The end of the one that is being read.
    reupload_end: Option<i64>,
    /// The session has not written yet, so an earlier leader's append can still land.
    needs_fence: bool,
}

#[derive(Debug)]
enum Reading {
    Idle,
    Ready(ExtentBuilder),
    AwaitingRead(ExtentBuilder),
}

/// What the extent that is being read needs next.
#[derive(Debug)]
pub(super) enum Progress {
    /// Read this, and call [`Session::handle_read`].
    Read(ReadRange),
    /// Send this, and call [`Session::handle_appended`].
    Append(BuiltExtent),
    /// Like `Append`, for an extent below the tiered end.
    Rewrite(BuiltExtent),
}

impl Session {
    /// `producers` is the state at the tiered end.
    pub(super) fn new(id: SessionId, summary: Summary, producers: Producers) -> Self {
        Session {
            id,
            submitted_end: summary.offsets.end,
            summary,
            producers,
            append_count: 0,
            reading: Reading::Idle,
            read_backoff: Backoff::default(),
            is_cleaning: false,
            next_plan_ms: 0,
            next_trim_ms: 0,
            rewrite_from: None,
            rewrite_end: None,
            purged_since_ms: None,
            reuploads: BTreeMap::new(),
            reupload_end: None,
            needs_fence: false,
        }
    }

    pub(super) fn id(&self) -> SessionId {
        self.id
    }

    pub(super) fn summary(&self) -> &Summary {
        &self.summary
    }

    /// Whether the bucket has no records of the partition, not even deleted ones.
    pub(super) fn is_bucket_empty(&self) -> bool {
        self.summary.oldest.is_none() && self.summary.set_aside_bytes == 0 && self.summary.garbage_due_ms.is_none()
    }

    /// Whether an extent is being read or sent, other than for a long rewrite.
    pub(super) fn is_uploading(&self) -> bool {
        self.rewrite_from.is_none() && (self.append_count > 0 || !matches!(self.reading, Reading::Idle))
    }

    /// Makes the session write the manifest once records are deleted that an earlier leader may still be uploading.
    pub(super) fn require_fence(&mut self) {
        self.needs_fence = true;
    }

    /// Makes the session replace all extents with the local log.
    pub(super) fn require_rewrite(&mut self) {
        (self.rewrite_from, self.rewrite_end) = (self.rewrite_from.or(Some(0)), None);
    }

    /// Replaces the extents of a copy that may have deleted records: all if the log is compacted, and otherwise the first.
    pub(super) fn follow_purge(&mut self, since_ms: i64, view: &LogView, is_compacted: bool) {
        let awaits_trim = self.summary.oldest.is_some_and(|oldest| oldest.end <= view.log_start);
        let is_idle = self.append_count == 0 && matches!(self.reading, Reading::Idle);
        if self.purged_since_ms == Some(since_ms) || awaits_trim || !is_idle {
            return;
        }
        self.purged_since_ms = Some(since_ms);
        if let Some(oldest) =
            self.summary.oldest.filter(|_| view.config.is_backup_only() && (is_compacted || view.log_start > 0))
        {
            (self.rewrite_from, self.rewrite_end) = (Some(0), (!is_compacted).then_some(oldest.end));
        }
    }

    /// Makes the session replace one extent with the local log, which must not be compacted.
    pub(super) fn require_reupload(&mut self, offsets: Range<i64>) {
        self.reuploads.insert(offsets.start, offsets.end);
    }

    /// What can start now, apart from raising the log start offset.
    pub(super) fn next_work(&self, view: &LogView, timer: &mut Timer) -> Work {
        let may_upload = matches!(self.reading, Reading::Idle)
            && self.append_count < APPENDS_MAX
            && timer.is_due(self.read_backoff.until_ms());
        let mut upload = if may_upload { upload::choose(view, self.submitted_end, timer) } else { Upload::Nothing };
        if upload == Upload::AwaitLogStart {
            timer.after(RECHECK_MS);
        } else if upload == Upload::Nothing && may_upload && self.append_count == 0 {
            let mut plan = backup::next_rewrite(view, &self.summary, self.rewrite_from);
            // The rest of an extent that it ended in would keep the replaced records in its object.
            plan.iter_mut().for_each(|it| it.segment.end = it.segment.end.min(self.rewrite_end.unwrap_or(i64::MAX)));
            let plan = plan.filter(|plan| plan.read_start < plan.segment.end);
            let reupload =
                self.reuploads.iter().find_map(|(start, end)| backup::reupload(view, &self.summary, *start..*end));
            upload = reupload.or(plan).map_or(upload, Upload::Rewrite);
        }

        let step = if self.is_cleaning { None } else { self.next_cleanup(view, timer) };
        Work { log_start: None, step, upload }
    }

    fn next_cleanup(&self, view: &LogView, timer: &mut Timer) -> Option<Step> {
        let limits = retention::limits_if_due(view, &self.summary, timer);
        if let Some(limits) = limits.filter(|_| timer.is_due(self.next_plan_ms)) {
            return Some(Step::PlanRetention(limits));
        }
        self.next_trim(view, timer).filter(|_| timer.is_due(self.next_trim_ms))
    }

    /// The manifest is trimmed only to a log start offset that is durable on all in-sync replicas. Otherwise the next
    /// leader could have a lower one, and advertise deleted records.
    fn next_trim(&self, view: &LogView, timer: &mut Timer) -> Option<Step> {
        let is_early = marks::injected_bug!("tiering: trim before the log start offset is replicated");
        let replicated_start = if is_early { view.log_start } else { view.replicated_start };
        let has_extents = self.summary.oldest.is_some();
        if has_extents && replicated_start < view.log_start.min(self.submitted_end) {
            timer.after(RECHECK_MS);
        }
        let has_garbage = self.summary.garbage_due_ms.is_some_and(|due_ms| view.is_garbage_due(due_ms, timer));

        if view.config.is_enabled || view.config.is_backed_up {
            // A higher offset would move the tiered end away from the extent that is being read.
            let log_start = replicated_start.min(self.submitted_end);
            // The stream records a backup's log start offset, so a trim is worth a request only if it frees an extent.
            let has_deleted_records = self.summary.oldest.is_some_and(|oldest| {
                if view.config.is_enabled { log_start > self.summary.offsets.start } else { log_start >= oldest.end }
            });
            // No upload of those records would find or fence such an extent, so it would stay.
            let may_have_late_extent =
                self.needs_fence && view.config.is_enabled && replicated_start > self.submitted_end;
            (has_deleted_records || has_garbage || may_have_late_extent).then_some(Step::Trim(Some(log_start)))
        } else {
            let is_unused = replicated_start >= view.log_start.min(self.submitted_end);
            let is_due = if has_extents || self.summary.set_aside_bytes > 0 { is_unused } else { has_garbage };
            (is_due && view.permits_expiry).then_some(Step::Trim(None))
        }
    }

    /// `PlanRetention` was sent. The next one may follow at `next_ms`.
    pub(super) fn begin_plan(&mut self, next_ms: u64) {
        assert!(!self.is_cleaning, "one cleanup request is in flight at a time");
        (self.is_cleaning, self.next_plan_ms) = (true, next_ms);
    }

    /// `Trim` was sent. The next one may follow at `next_ms`.
    pub(super) fn begin_trim(&mut self, next_ms: u64) {
        assert!(!self.is_cleaning, "one cleanup request is in flight at a time");
        (self.is_cleaning, self.next_trim_ms, self.needs_fence) = (true, next_ms, false);
    }

    pub(super) fn handle_planned(&mut self) {
        self.is_cleaning = false;
    }

    /// Whether a manifest has records that were neither there at the resume, nor uploaded since.
    pub(super) fn is_behind(&self, summary: &Summary) -> bool {
        summary.offsets.end > self.submitted_end
    }

    pub(super) fn handle_trimmed(&mut self, summary: Summary) {
        self.is_cleaning = false;
        self.summary = summary;
    }

    /// Starts to read the extent that [`Session::next_work`] has chosen.
    pub(super) fn begin_extent(&mut self, plan: ExtentPlan, size_bytes_max: usize, wall_ms: i64, permit: Permit) {
        assert!(matches!(self.reading, Reading::Idle), "one extent is read at a time");
        // Those before the planned one are no longer in the log.
        self.reupload_end = None;
        while let Some(first) =
            self.reuploads.first_entry().filter(|it| *it.key() <= plan.start && plan.start < self.submitted_end)
        {
            self.reupload_end = Some(first.remove()).filter(|end| *end > plan.start);
        }

        // Skipped records may have ended transactions and advanced sequences, so after a gap the producer state is
        // reset.
        let producers = if plan.read_start == self.submitted_end {
            self.producers.clone()
        } else if plan.start < self.submitted_end {
            // A rewrite. No follower starts from the extents of a compacted log, and the state before a lost one is unknown.
            Producers::default()
        } else {
            marks::reached!("tiering: an upload skipped deleted or lost records");
            Producers::default()
        };
        self.reading = Reading::Ready(ExtentBuilder::new(plan, size_bytes_max, producers, wall_ms, permit));
    }

    /// Drops the replacement of a lost extent if the local log no longer has its start, because the replica has then forgotten
    /// those aborted transactions. Call it before [`Session::poll_extent`].
    pub(super) fn follow_local_start(&mut self, local_start: i64) {
        let is_overtaken = matches!(&self.reading, Reading::Ready(builder) if builder.read_start() < local_start);
        if is_overtaken && self.reupload_end.take().is_some() {
            self.reading = Reading::Idle;
        }
    }

    /// Advances the extent that is being read. `live` is the producer state at the log end.
    pub(super) fn poll_extent(&mut self, live: &Producers) -> Option<Progress> {
        let mut builder = match std::mem::replace(&mut self.reading, Reading::Idle) {
            Reading::Ready(builder) => builder,
            other => {
                self.reading = other;
                return None;
            }
        };
        if let Some(range) = builder.next_read() {
            self.reading = Reading::AwaitingRead(builder);
            return Some(Progress::Read(range));
        }

        // The next leader continues from the state in the last extent, also if that is a replacement.
        builder.adopt_state_at(self.submitted_end, &self.producers);
        let (built, producers) = builder.finish(live);
        self.append_count += 1;
        self.read_backoff = Backoff::default();
        if built.extent.offsets.start < self.submitted_end {
            if let Some(end) = self.reupload_end.take() {
                self.reuploads.extend(Some((built.extent.offsets.end, end)).filter(|(next, end)| next < end));
                return Some(Progress::Rewrite(built));
            }
            let rewrite_end = self.rewrite_end.unwrap_or(i64::MAX).min(self.submitted_end);
            self.rewrite_from = Some(built.extent.offsets.end).filter(|end| *end < rewrite_end);
            self.rewrite_end.take_if(|_| self.rewrite_from.is_none());
            return Some(Progress::Rewrite(built));
        }
        (self.submitted_end, self.producers) = (built.extent.offsets.end, producers);
        Some(Progress::Append(built))
    }

    /// After an error the extent is dropped, and is planned again.
    pub(super) fn handle_read(&mut self, bytes: Result<&[u8], ReadFault>) -> Result<(), ReadFault> {
        let Reading::AwaitingRead(mut builder) = std::mem::replace(&mut self.reading, Reading::Idle) else {
            unreachable!("each read completes once, and a session has one at a time")
        };
        builder.push(bytes?)?;
        self.reading = Reading::Ready(builder);
        Ok(())
    }

    /// Pauses uploads, because the local log cannot supply them. Returns true unless it is a repeated failure.
    pub(super) fn pause_reads(&mut self, now_ms: u64, pause_ms_max: u64) -> bool {
        self.read_backoff.record_failure(now_ms, pause_ms_max)
    }

    pub(super) fn handle_appended(&mut self, summary: Summary) {
        self.append_count -= 1;
        (self.summary, self.needs_fence) = (summary, false);
    }
}
