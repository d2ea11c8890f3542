//! Rebuilds the log index from disk at startup. The host must truncate a torn tail first.

use protocol::batch::iter_batches;

use crate::log::{Log, LogError, OffsetAndEpoch};
use crate::quorum_state::QuorumState;
use crate::snapshot::Snapshot;
use crate::voters::VoterSet;

/// Why a replica cannot start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The configuration is invalid.
    #[error("the quorum needs {expected}")]
    Config {
        /// What is missing.
        expected: &'static str,
    },
    /// Records between the snapshot and the log start are missing.
    #[error("the metadata log starts at offset {log_start_offset}, but snapshots reach only to {snapshot_end_offset}")]
    MissingSnapshot {
        /// Where the log starts.
        log_start_offset: i64,
        /// Where the newest snapshot ends; 0 without one.
        snapshot_end_offset: i64,
    },
    /// The log is corrupt.
    #[error("the metadata log: {0}")]
    Log(#[from] LogError),
}

/// Collects a replica's state on disk for [`Quorum::new`](crate::Quorum::new).
#[derive(Debug)]
pub struct Recovery {
    pub(crate) state: QuorumState,
    pub(crate) log: Log,
    /// Whether the log passes through the snapshot's end. If it never does, the node stopped between storing a leader's
    /// snapshot and resetting its own log, and the log is obsolete.
    pub(crate) log_matches_snapshot: bool,
    pub(crate) log_end_before_loss: Option<OffsetAndEpoch>,
    pub(crate) is_candidacy_suspended: bool,
}

impl Recovery {
    /// Starts from `quorum-state`, the newest snapshot, and the base offset of the log's first segment.
    pub fn new(state: QuorumState, snapshot: Snapshot, log_start_offset: i64) -> Result<Self, StartError> {
        let snapshot_end_offset = snapshot.id.offset;
        if log_start_offset > snapshot_end_offset {
            return Err(StartError::MissingSnapshot { log_start_offset, snapshot_end_offset });
        }
        let log = Log::new(snapshot, VoterSet::default());
        Ok(Recovery {
            state,
            log,
            log_matches_snapshot: log_start_offset == snapshot_end_offset,
            log_end_before_loss: None,
            is_candidacy_suspended: false,
        })
    }

    /// Declares that the replica once had a log up to `end`, and may have acknowledged it.
    ///
    /// Until its log is that up to date again, it does not become a candidate, and votes as if it still had the lost
    /// log. The host repeats this call at every start until it has flushed such a log. The `QuorumState` must be
    /// intact.
    #[must_use]
    pub fn with_log_end_before_loss(self, end: OffsetAndEpoch) -> Self {
        Recovery {
            log_end_before_loss: (!marks::injected_bug!("quorum: forget what a damaged log had acknowledged"))
                .then_some(end),
            ..self
        }
    }

    /// Keeps the replica from becoming a candidate until
    /// [`Quorum::resume_candidacy`](crate::Quorum::resume_candidacy).
    #[must_use]
    pub fn with_candidacy_suspended(self) -> Self {
        Recovery { is_candidacy_suspended: true, ..self }
    }

    /// The voter set according to the snapshot and the replayed batches.
    pub fn voters(&self) -> &VoterSet {
        self.log.voters()
    }

    /// Replays the next complete batches. The host passes in the whole log, from its start.
    pub fn replay(&mut self, batches: &[u8]) -> Result<(), StartError> {
        for batch in iter_batches(batches) {
            let batch = batch.map_err(LogError::from)?;
            if self.log_matches_snapshot {
                self.log.append(&batch)?;
            } else {
                batch.check_crc().map_err(LogError::from)?;
                let end = OffsetAndEpoch { epoch: batch.leader_epoch(), offset: batch.next_offset() };
                self.log_matches_snapshot = end == self.log.start();
            }
        }
        Ok(())
    }
}
