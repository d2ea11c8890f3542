//! What a start finds on disk. Cutting a torn tail off the log comes before, and is the host's job.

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
    /// Records between the snapshot and the log are gone.
    #[error("the metadata log starts at offset {log_start_offset}, but snapshots reach only to {snapshot_end_offset}")]
    MissingSnapshot {
        /// Where the log starts.
        log_start_offset: i64,
        /// Where the newest snapshot ends; 0 without one.
        snapshot_end_offset: i64,
    },
    /// The log is damaged.
    #[error("the metadata log: {0}")]
    Log(#[from] LogError),
}

/// The files of a replica on their way to [`Quorum::new`](crate::Quorum::new).
#[derive(Debug)]
pub struct Recovery {
    pub(crate) state: QuorumState,
    pub(crate) log: Log,
    /// Whether the log passes through the snapshot's end. If it never does, the node stopped between storing a
    /// leader's snapshot and emptying its own log, and the log is void.
    pub(crate) meets_snapshot: bool,
    pub(crate) lost_end: Option<OffsetAndEpoch>,
    pub(crate) is_held: bool,
}

impl Recovery {
    /// From `quorum-state`, the newest snapshot, and the offset at which the log's first segment starts.
    pub fn new(state: QuorumState, snapshot: Snapshot, log_start_offset: i64) -> Result<Self, StartError> {
        let snapshot_end_offset = snapshot.id.offset;
        if log_start_offset > snapshot_end_offset {
            return Err(StartError::MissingSnapshot { log_start_offset, snapshot_end_offset });
        }
        let log = Log::new(snapshot, VoterSet::default());
        Ok(Recovery {
            state,
            log,
            meets_snapshot: log_start_offset == snapshot_end_offset,
            lost_end: None,
            is_held: false,
        })
    }

    /// Declares that the replica once had a log up to `end`, and may have acknowledged it.
    ///
    /// Until its log is that up to date again, it does not stand for election, and votes only for candidates that the lost log would
    /// have voted for. The host repeats this at every start until it has flushed such a log. The `QuorumState` must not be lost.
    #[must_use]
    pub fn lost_until(self, end: OffsetAndEpoch) -> Self {
        Recovery {
            lost_end: Some(end).filter(|_| !marks::planted!("quorum: forget what a damaged log had acknowledged")),
            ..self
        }
    }

    /// Keeps the replica from standing for election until [`Quorum::release`](crate::Quorum::release).
    #[must_use]
    pub fn held(self) -> Self {
        Recovery { is_held: true, ..self }
    }

    /// The voters that the snapshot and the replayed batches name.
    pub fn voters(&self) -> &VoterSet {
        self.log.voters()
    }

    /// Takes the next whole batches; to be called for all of the log, from its start.
    pub fn replay(&mut self, batches: &[u8]) -> Result<(), StartError> {
        for batch in iter_batches(batches) {
            let batch = batch.map_err(LogError::from)?;
            if self.meets_snapshot {
                self.log.append(&batch)?;
            } else {
                batch.check_crc().map_err(LogError::from)?;
                let end = OffsetAndEpoch { epoch: batch.leader_epoch(), offset: batch.next_offset() };
                self.meets_snapshot = end == self.log.start();
            }
        }
        Ok(())
    }
}
