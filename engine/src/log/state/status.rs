//! The states of a log, which decide whether it accepts appends and what its I/O is for.
//!
//! ```text
//!   Online or Suspended ── truncation requested ──▶ Truncating ──▶ Online
//!   Online ── move nearly complete ──▶ Switching ──▶ Online, or Truncating if that was requested meanwhile
//!   Online ── disk full, or no descriptor ──▶ Draining ──▶ Truncating ──▶ Suspended ── probe succeeds ──▶ Online
//!
//!   any state but Deleting ── I/O error ──▶ Unwritable
//!   Unwritable ── repaired and recovered again ──▶ Online
//!   any state ── deletion ──▶ Deleting
//! ```

use crate::log::event::AppendError;
use crate::log::shortage::Shortage;
use crate::time::Mono;

/// The state of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogStatus {
    /// The log accepts appends.
    Online,
    /// A write lacked a resource. Once the I/O in flight has completed, the unwritten batches are truncated.
    Draining(ResourceNeed),
    /// Appends are refused until a probe finds the resource available. The next probe starts at `probe_at`.
    Suspended { need: ResourceNeed, probe_at: Mono, is_probing: bool },
    /// The log has had an I/O error, or has failed recovery. Nothing is written; durable records are still read.
    Unwritable,
    /// The records from the offset `to` on are being removed. That starts once no I/O is in flight.
    Truncating { to: i64, cause: TruncationCause, is_started: bool },
    /// Appends pause while the log's copy in another log directory replaces it. That starts once everything is copied.
    Switching { is_started: bool },
    /// The log is deleted, and its directory is being disposed of.
    Deleting { disposal: Disposal, step: DeletionStep },
}

/// The resource that a log needs before it can write again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ResourceNeed {
    pub(crate) shortage: Shortage,
    /// The free disk space that the failed write needed.
    pub(crate) bytes: u64,
}

/// Why a log is truncated, which decides its next state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TruncationCause {
    /// The caller requested it, as a follower does when its log has diverged from the leader's.
    Requested,
    /// Batches that were never acknowledged could not be written.
    Shortage(ResourceNeed),
}

/// What happens to the directory of a deleted log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposal {
    /// It gets Kafka's `-delete` suffix, and is removed after `file.delete.delay.ms`.
    Remove,
    /// It gets Kafka's `-stray` suffix, and stays.
    KeepAsStray,
}

/// The steps of a deletion, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeletionStep {
    /// The log's I/O and tasks have yet to complete.
    AwaitingIo,
    Renaming,
    /// The rename has ended. The journal may still hold a record that would create the directory again.
    Renamed {
        is_ok: bool,
    },
    Removing,
}

impl LogStatus {
    pub(crate) fn is_online(&self) -> bool {
        matches!(self, LogStatus::Online)
    }

    /// Whether the log is neither unwritable nor in a transition, so that background work may use its files.
    pub(crate) fn is_stable(&self) -> bool {
        matches!(self, LogStatus::Online | LogStatus::Suspended { .. })
    }

    pub(crate) fn is_unwritable(&self) -> bool {
        matches!(self, LogStatus::Unwritable)
    }

    pub(crate) fn is_truncating(&self) -> bool {
        matches!(self, LogStatus::Truncating { .. })
    }

    pub(crate) fn is_switching(&self) -> bool {
        matches!(self, LogStatus::Switching { .. })
    }

    pub(crate) fn is_deleting(&self) -> bool {
        matches!(self, LogStatus::Deleting { .. })
    }

    /// Whether the log's files will not be written again.
    pub(crate) fn is_unwritable_or_deleting(&self) -> bool {
        self.is_unwritable() || self.is_deleting()
    }

    /// Returns the error for an append in this state, if there is one.
    pub(crate) fn check_appendable(&self) -> Result<(), AppendError> {
        match self {
            LogStatus::Online => Ok(()),
            LogStatus::Draining(need)
            | LogStatus::Suspended { need, .. }
            | LogStatus::Truncating { cause: TruncationCause::Shortage(need), .. } => {
                Err(AppendError::Exhausted(need.shortage))
            }
            LogStatus::Unwritable => Err(AppendError::Unwritable),
            LogStatus::Switching { .. } if marks::injected_bug!("engine: append while a log switches directories") => {
                Ok(())
            }
            LogStatus::Truncating { cause: TruncationCause::Requested, .. } | LogStatus::Switching { .. } => {
                Err(AppendError::Busy)
            }
            LogStatus::Deleting { .. } => Err(AppendError::Deleted),
        }
    }

    /// The state in which a requested truncation to the offset `to` waits for the log's I/O.
    pub(crate) fn truncation_requested(to: i64) -> LogStatus {
        LogStatus::Truncating { to, cause: TruncationCause::Requested, is_started: false }
    }
}
