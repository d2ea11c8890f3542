//! The state machine of one tiered partition's leader.
//!
//! ```text
//!             there is work             result
//! Unresumed ---------------> Resuming --------> Resumed (a session)
//!     ^                         |                  |
//!     +------- a failure, after a backoff ---------+---- a later leader has written ----> Fenced
//! ```
//!
//! Until it has work, a leader decides by the replica's stored summary, and makes no request. That summary may be older
//! than the manifest, so any work that it indicates only starts a session, which reads the manifest and decides again.

use super::backup::Schedule;
use super::scheduler::Backoff;
use super::session::{Session, SessionId};
use super::upload::{self, Upload};
use super::view::LogView;
use super::{RECHECK_MS, retention};
use crate::io::Timer;
use tiering::request::Failure;
use tiering::summary::{RetentionLimits, Summary};

/// A request without records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Resume,
    PlanRetention(RetentionLimits),
    /// Trims the manifest to this log start offset. `None` removes all extents.
    Trim(Option<i64>),
}

/// What a leader can start now. The three parts are independent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Work {
    /// Raise the log start offset to this.
    pub(super) log_start: Option<i64>,
    pub(super) step: Option<Step>,
    pub(super) upload: Upload,
}

impl Work {
    pub(super) const NONE: Work = Work { log_start: None, step: None, upload: Upload::Nothing };
}

/// One leader epoch of one replica; see the module comment.
#[derive(Debug)]
pub(super) struct TieringLeader {
    state: State,
    backoff: Backoff,
    schedule: Schedule,
    /// The last request has found the manifest unusable, which no retry is likely to change.
    has_unusable_manifest: bool,
}

#[derive(Debug)]
enum State {
    /// The manifest may have extents that the stored summary lacks. So it must be read once the log start offset
    /// exceeds `resume_threshold`, or at once for `None`.
    Unresumed {
        resume_threshold: Option<i64>,
    },
    Resuming(SessionId),
    Resumed(Box<Session>),
    /// Since this time, in monotonic milliseconds.
    Fenced(u64),
}

impl TieringLeader {
    /// A leader that makes no request until it has work, or its log start offset exceeds `resume_threshold`. With
    /// `None` it reads the manifest at once.
    pub(super) fn new(resume_threshold: Option<i64>) -> Self {
        TieringLeader {
            state: State::Unresumed { resume_threshold },
            backoff: Backoff::default(),
            schedule: Schedule::default(),
            has_unusable_manifest: false,
        }
    }

    pub(super) fn session(&self) -> Option<&Session> {
        if let State::Resumed(session) = &self.state { Some(session) } else { None }
    }

    pub(super) fn session_mut(&mut self) -> Option<&mut Session> {
        if let State::Resumed(session) = &mut self.state { Some(session) } else { None }
    }

    pub(super) fn schedule_mut(&mut self) -> &mut Schedule {
        &mut self.schedule
    }

    /// In monotonic milliseconds.
    pub(super) fn fenced_since_ms(&self) -> Option<u64> {
        if let State::Fenced(since_ms) = self.state { Some(since_ms) } else { None }
    }

    pub(super) fn has_unusable_manifest(&self) -> bool {
        self.has_unusable_manifest
    }

    /// Makes the leader read the manifest even without work.
    pub(super) fn require_session(&mut self) {
        if let State::Unresumed { resume_threshold } = &mut self.state {
            *resume_threshold = None;
        }
    }

    /// Whether the results of this session still count.
    pub(super) fn is_in_session(&self, id: SessionId) -> bool {
        match &self.state {
            State::Resuming(current) => *current == id,
            State::Resumed(session) => session.id() == id,
            State::Unresumed { .. } | State::Fenced(_) => false,
        }
    }

    /// The manifest's log start offset, if it is above the leader's. It was durable on all in-sync replicas, but an eligible
    /// replica is not one of them. The resume has ruled out that the records below it were appended later.
    pub(super) fn missed_log_start(&self, view: &LogView, timer: &mut Timer) -> Option<i64> {
        let start = self.session()?.summary().offsets.start;
        if !view.config.is_enabled || start <= view.log_start {
            return None;
        }
        if start > view.high_watermark {
            timer.after(RECHECK_MS);
            return None;
        }
        Some(start)
    }

    /// `stored` is the replica's summary. `timer` gets the time at which the result may change by itself.
    pub(super) fn next_work(&self, view: &LogView, stored: &Summary, timer: &mut Timer) -> Work {
        let (summary, work) = match &self.state {
            State::Unresumed { resume_threshold } => {
                // The stream needs the tiered end at once. An empty log makes no request, so the backup of an earlier
                // log is kept.
                let is_needed = (view.config.is_backed_up && view.high_watermark > 0)
                    || (!view.config.is_backup_only()
                        && (resume_threshold.is_none_or(|start| view.log_start > start)
                            || has_work(view, stored, timer)));
                let is_due = is_needed && timer.is_due(self.backoff.until_ms());
                (stored, Work { step: is_due.then_some(Step::Resume), ..Work::NONE })
            }
            State::Resuming(_) => (stored, Work::NONE),
            State::Resumed(session) => (session.summary(), session.next_work(view, timer)),
            State::Fenced(_) => return Work::NONE,
        };

        // A new leader's high watermark may be below the tiered end.
        let log_start = retention::expired_end(view, summary, timer).map(|end| end.min(view.high_watermark));
        Work { log_start: log_start.filter(|offset| *offset > view.log_start), ..work }
    }

    /// `Resume` was sent.
    pub(super) fn begin_resume(&mut self, id: SessionId) {
        assert!(matches!(self.state, State::Unresumed { .. }), "a leader has one session at a time");
        self.state = State::Resuming(id);
    }

    pub(super) fn handle_resumed(&mut self, session: Session) {
        assert!(matches!(self.state, State::Resuming(id) if id == session.id()), "the caller checks the session");
        (self.state, self.has_unusable_manifest) = (State::Resumed(Box::new(session)), false);
    }

    /// An `Append` or a `Trim` has succeeded. A `Resume` does not end the backoff, since every retry begins with one.
    pub(super) fn handle_written(&mut self) {
        self.backoff = Backoff::default();
    }

    /// Ends the session, because a failed write may have taken effect. Returns true unless it is a repeated failure.
    pub(super) fn handle_failure(&mut self, failure: &Failure, now_ms: u64, pause_ms_max: u64) -> bool {
        self.state = if *failure == Failure::Fenced {
            State::Fenced(now_ms)
        } else {
            State::Unresumed { resume_threshold: None }
        };
        self.has_unusable_manifest = matches!(failure, Failure::Fenced | Failure::Corrupt(_));
        self.backoff.record_failure(now_ms, pause_ms_max)
    }
}

/// Whether a session would do anything if the manifest matched `summary`.
fn has_work(view: &LogView, summary: &Summary, timer: &mut Timer) -> bool {
    upload::choose(view, summary.offsets.end, timer) != Upload::Nothing
        || (summary.oldest.is_some() && view.log_start > summary.offsets.start)
        || summary.garbage_due_ms.is_some_and(|due_ms| view.is_garbage_due(due_ms, timer))
        || retention::limits_if_due(view, summary, timer).is_some()
}
