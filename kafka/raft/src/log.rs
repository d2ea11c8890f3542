//! The in-memory index of the log: batch boundaries and epochs, the voter set at each offset, and the snapshots.
//!
//! It describes the log as it will be once the queued disk operations have completed. The host stores the bytes.

use protocol::DecodeError;
use protocol::batch::{BatchError, BatchView, ControlError};

use crate::control::Controls;
use crate::limits::BATCH_BYTES_MAX;
use crate::snapshot::Snapshot;
use crate::voters::{VoterSet, VotersError};

/// The end of a log, batch or snapshot, and also a snapshot's id. Of two logs, the one with the greater end is more up
/// to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetAndEpoch {
    /// The epoch of the last record; 0 if there is none.
    pub epoch: i32,
    /// The offset after the last record.
    pub offset: i64,
}

/// Why bytes cannot be part of the log or of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// The bytes are not a batch, or its checksum is wrong.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// A batch is too large.
    #[error("a batch of {0} bytes, expected at most {BATCH_BYTES_MAX}")]
    TooLarge(usize),
    /// A batch leaves a gap, overlaps, or has an older epoch.
    #[error("a batch at offset {base_offset} of epoch {epoch}, expected offset {} and epoch {} or later", end.offset, end.epoch)]
    OutOfOrder {
        /// Where the batch begins.
        base_offset: i64,
        /// Its epoch.
        epoch: i32,
        /// Where the log ends.
        end: OffsetAndEpoch,
    },
    /// A batch has a later epoch than the leader that sent it.
    #[error("a batch of epoch {0}, which is later than the requested epoch")]
    LaterEpoch(i32),
    /// Kafka never compresses control records, and decompressing them could take far more memory than their size.
    #[error("a compressed control batch")]
    CompressedControl,
    /// A control record's key cannot be read.
    #[error(transparent)]
    ControlKey(#[from] ControlError),
    /// A control record's value cannot be read.
    #[error("a control record: {0}")]
    ControlValue(#[from] DecodeError),
    /// A Voters record is invalid.
    #[error(transparent)]
    Voters(#[from] VotersError),
    /// The quorum has a `kraft.version` that this build does not support.
    #[error("kraft.version {0}, expected 0 or 1")]
    KraftVersion(i16),
    /// A snapshot is incomplete or malformed.
    #[error("a snapshot {0}")]
    Snapshot(&'static str),
}

/// The `kraft.version` and voter set that are in effect from the end of a batch, committed or not.
#[derive(Clone, Debug, Default)]
pub(crate) struct Membership {
    pub(crate) since_offset: i64,
    pub(crate) kraft_version: i16,
    /// `None` if the static voters apply.
    pub(crate) voters: Option<VoterSet>,
}

impl Membership {
    pub(crate) fn after(&self, controls: Controls, since_offset: i64) -> Option<Membership> {
        (controls.kraft_version.is_some() || controls.voters.is_some()).then(|| Membership {
            since_offset,
            kraft_version: controls.kraft_version.unwrap_or(self.kraft_version),
            voters: controls.voters.or_else(|| self.voters.clone()),
        })
    }
}

/// How a follower's log relates to this one.
#[derive(Debug)]
pub(crate) enum Comparison {
    /// The follower's log is a prefix of this one.
    Prefix,
    /// The logs have diverged. The last epoch that they may share ends here in this log.
    Diverging(OffsetAndEpoch),
    /// The records that the follower needs, or the point of divergence, are only in this snapshot.
    Snapshot(OffsetAndEpoch),
}

#[derive(Debug)]
pub(crate) struct Log {
    /// The log start, then the end of each batch. It is never empty. Offsets increase, and epochs never decrease.
    ends: Vec<OffsetAndEpoch>,
    /// Oldest first. It is never empty: the first is in effect at the log start.
    memberships: Vec<Membership>,
    /// Ids and sizes, oldest first. There is one at the log start unless that is 0. The bootstrap snapshot is omitted.
    snapshots: Vec<(OffsetAndEpoch, u64)>,
    pub(crate) static_voters: VoterSet,
}

impl Log {
    /// An empty log that starts at the end of `snapshot`.
    pub(crate) fn new(snapshot: Snapshot, static_voters: VoterSet) -> Self {
        let snapshots = if snapshot.id.offset > 0 { vec![(snapshot.id, snapshot.size_bytes)] } else { Vec::new() };
        Log { ends: vec![snapshot.id], memberships: vec![snapshot.membership], snapshots, static_voters }
    }

    pub(crate) fn start(&self) -> OffsetAndEpoch {
        self.ends[0]
    }

    pub(crate) fn end(&self) -> OffsetAndEpoch {
        self.ends[self.ends.len() - 1]
    }

    /// The last batch boundary at or below `offset`, or `None` below the log start.
    pub(crate) fn batch_boundary_at_or_below(&self, offset: i64) -> Option<OffsetAndEpoch> {
        self.ends[..self.ends.partition_point(|end| end.offset <= offset)].last().copied()
    }

    /// The end of the largest epoch up to `epoch`, or `None` if that is below the log start.
    pub(crate) fn end_of_epoch(&self, epoch: i32) -> Option<OffsetAndEpoch> {
        self.ends[..self.ends.partition_point(|end| end.epoch <= epoch)].last().copied()
    }

    /// Compares a follower's log, which ends at `theirs`, with this one.
    pub(crate) fn compare(&self, theirs: OffsetAndEpoch) -> Comparison {
        let start = self.start();
        let before_start = theirs != start && (theirs.offset <= start.offset || theirs.epoch < start.epoch);
        match self.snapshots.last() {
            Some((newest, _)) if theirs.offset == 0 || before_start => Comparison::Snapshot(*newest),
            // Raft's log matching: two logs that have the same epoch at an offset are identical up to that offset.
            _ if self.batch_boundary_at_or_below(theirs.offset) == Some(theirs) => Comparison::Prefix,
            _ => Comparison::Diverging(self.end_of_epoch(theirs.epoch).unwrap_or(start)),
        }
    }

    pub(crate) fn membership(&self) -> &Membership {
        &self.memberships[self.memberships.len() - 1]
    }

    /// The memberships that took effect at or below `offset`, oldest first.
    pub(crate) fn memberships_until(&self, offset: i64) -> &[Membership] {
        &self.memberships[..self.memberships.partition_point(|membership| membership.since_offset <= offset)]
    }

    pub(crate) fn voters(&self) -> &VoterSet {
        self.membership().voters.as_ref().unwrap_or(&self.static_voters)
    }

    pub(crate) fn previous_voters(&self) -> Option<&VoterSet> {
        self.memberships.iter().nth_back(1)?.voters.as_ref()
    }

    pub(crate) fn snapshot_size_bytes(&self, id: OffsetAndEpoch) -> Option<u64> {
        self.snapshots.iter().find(|(known, _)| *known == id).map(|(_, size_bytes)| *size_bytes)
    }

    /// Validates a batch and adds it to the index. An error leaves the log unchanged.
    pub(crate) fn append(&mut self, batch: &BatchView<'_>) -> Result<(), LogError> {
        let (base_offset, epoch, end) = (batch.base_offset(), batch.leader_epoch(), self.end());
        if batch.size_bytes() > BATCH_BYTES_MAX {
            return Err(LogError::TooLarge(batch.size_bytes()));
        }
        if base_offset != end.offset || epoch < end.epoch {
            return Err(LogError::OutOfOrder { base_offset, epoch, end });
        }
        batch.check_crc()?;
        self.memberships.extend(self.membership().after(Controls::read(batch)?, batch.next_offset()));
        self.ends.push(OffsetAndEpoch { epoch, offset: batch.next_offset() });
        Ok(())
    }

    pub(crate) fn truncate(&mut self, end_offset: i64) {
        assert!(end_offset >= self.start().offset, "a truncation to {end_offset}, below the log start");
        self.ends.truncate(self.ends.partition_point(|end| end.offset <= end_offset));
        self.memberships.truncate(self.memberships_until(end_offset).len());
    }

    /// Registers a snapshot of this log if it is the newest, or updates the size of a registered one.
    pub(crate) fn add_snapshot(&mut self, id: OffsetAndEpoch, size_bytes: u64) {
        if id.offset > self.snapshots.last().map_or(0, |(newest, _)| newest.offset) {
            assert_eq!(self.batch_boundary_at_or_below(id.offset), Some(id), "a snapshot ends where a batch ends");
            self.snapshots.push((id, size_bytes));
        } else if let Some(known) = self.snapshots.iter_mut().find(|(known, _)| *known == id) {
            known.1 = size_bytes;
        }
    }

    /// Advances the log start to a registered snapshot.
    pub(crate) fn delete_before(&mut self, id: OffsetAndEpoch) {
        self.ends.retain(|end| end.offset >= id.offset);
        self.memberships.drain(..self.memberships_until(id.offset).len() - 1);
        self.snapshots.retain(|(known, _)| known.offset >= id.offset);
    }
}
