//! Schedules the periodic verification of all segments, and reports what it finds.
//!
//! A pass reads one segment at a time, log by log, and starts every `log.scrub.interval.ms`. The first pass starts at a
//! random log, so that a broker that restarts often still covers every log eventually.

use super::segment::{ScrubRate, ScrubReport, SegmentScrub};
use crate::log::config::{LogId, LogLimits};
use crate::log::damage::Damage;
use crate::log::device::Pacer;
use crate::log::event::StorageEvent;
use crate::log::limits::SCRUB_FIRST_MS;
use crate::log::maintenance::Context;
use crate::log::state::Logs;
use crate::time::Mono;
use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// Calling order: [`Scrubber::poll`] in every `LogSet::poll`.
pub(crate) struct Scrubber {
    /// When the next segment is due; `None` while one is being read, or if scrubbing is disabled.
    next_at: Option<Mono>,
    /// The running task leaves its report here.
    report: Rc<RefCell<Option<ScrubReport>>>,
    /// `None` until the first pass starts.
    cursor: Option<Cursor>,
    pass: PassStats,
    interval_ms: u64,
    rate: ScrubRate,
}

/// The next segment is the first at or after this log and base offset.
#[derive(Clone, Copy, Default)]
struct Cursor {
    log: usize,
    base: i64,
}

#[derive(Default)]
struct PassStats {
    started_at: Mono,
    segments: u64,
    bytes: u64,
    findings: u64,
}

impl Scrubber {
    /// `pacer` is shared by the scrubbers of all shards.
    pub(crate) fn new(now: Mono, limits: &LogLimits, pacer: Arc<Pacer>) -> Scrubber {
        let is_enabled = limits.scrub_interval_ms > 0 && limits.scrub_bytes_per_s > 0;
        Scrubber {
            next_at: is_enabled.then_some(now.plus_millis(limits.scrub_interval_ms.min(SCRUB_FIRST_MS))),
            report: Rc::default(),
            cursor: None,
            pass: PassStats::default(),
            interval_ms: limits.scrub_interval_ms,
            rate: ScrubRate { bytes_per_s: limits.scrub_bytes_per_s, pacer },
        }
    }

    pub(crate) fn deadline(&self, now: Mono) -> Option<Mono> {
        if self.report.borrow().is_some() { Some(now) } else { self.next_at }
    }

    /// Handles the last segment's report, and starts on the next segment once that is due.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, logs: &Logs) {
        let report = self.report.borrow_mut().take();
        if let Some(report) = report {
            self.handle_report(cx, logs, report);
            self.next_at = Some(cx.now);
        }
        if cx.is_closing() || self.next_at.is_none_or(|at| at > cx.now) {
            return;
        }

        let cursor = *self.cursor.get_or_insert_with(|| match logs.id_count() as u64 {
            0 => Cursor::default(),
            count => Cursor { log: (cx.io.random() % count) as usize, base: 0 },
        });
        if cursor.base == 0 && self.pass.segments == 0 {
            self.pass.started_at = cx.now;
        }

        let next = (cursor.log..logs.id_count()).find_map(|at| {
            let from = if at == cursor.log { cursor.base } else { 0 };
            Some((at, SegmentScrub::plan(cx, logs.get(LogId(at as u32))?, from)?))
        });
        let Some((log, scrub)) = next else { return self.end_pass(cx.now) };
        (self.cursor, self.next_at) = (Some(Cursor { log, base: scrub.base() + 1 }), None);

        let (io, rate, slot) = (cx.io.clone(), self.rate.clone(), Rc::clone(&self.report));
        cx.io.spawn(async move {
            let report = scrub.run(&io, rate).await;
            *slot.borrow_mut() = Some(report);
        });
    }

    fn end_pass(&mut self, now: Mono) {
        let PassStats { started_at, segments, bytes, findings } = std::mem::take(&mut self.pass);
        if segments > 0 {
            tracing::info!(segments, bytes, findings, "scrub finished");
        }
        self.cursor = Some(Cursor::default());
        // A pass that is due again at once could become a busy loop.
        self.next_at = Some(started_at.plus_millis(self.interval_ms).max(now.plus_millis(1)));
    }

    /// Marks the damage in a report for reads and repairs, and raises an event for each new finding.
    pub(crate) fn handle_report(&mut self, cx: &mut Context<'_>, logs: &Logs, report: ScrubReport) {
        let ScrubReport { id, segment, bytes, damage, bad_files, .. } = report;
        self.pass.segments += 1;
        self.pass.bytes += bytes;

        // A deleted segment's file may have been recycled, and a log that is switching directories may not be found.
        let log = logs.get(id);
        if !segment.is_live.get() || log.is_some_and(|log| log.status.is_switching()) || cx.is_closing() {
            return;
        }

        let base = segment.base;
        for (file, reason) in bad_files {
            if file == segment.path {
                cx.suspects.add(id, base);
            }
            let no_records = Damage { position: 0, bytes: 0, base_offset: base, end_offset: base, reason };
            self.raise_event(cx, id, file, no_records);
        }

        // A repair's survey knows the bounds of the damage more exactly.
        let has_exact_damage_bounds =
            log.and_then(|log| log.segment(base)).is_some_and(|segment| segment.has_exact_damage_bounds);
        for found in damage {
            let is_known = segment.damage.borrow().contains(&found);
            cx.suspects.add(id, base);
            if !is_known && !has_exact_damage_bounds {
                segment.damage.borrow_mut().push(found.clone());
                self.raise_event(cx, id, segment.path.clone(), found);
            }
        }
    }

    fn raise_event(&mut self, cx: &mut Context<'_>, id: LogId, file: PathBuf, damage: Damage) {
        self.pass.findings += 1;
        cx.events.push_back(StorageEvent::CorruptionFound { id, file, damage });
    }
}
