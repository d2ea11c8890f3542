//! A replica whose [candidacy is suspended](crate::Recovery::with_candidacy_suspended) after a forced recovery,
//! so that its host can install a newer log.

use super::storage::Completion;
use super::{Quorum, State};
use crate::clock::Now;
use crate::disk::DiskOp;
use crate::log::{LogError, OffsetAndEpoch};
use crate::snapshot::SnapshotReader;

impl Quorum {
    /// Replaces the log with a snapshot of a later epoch and offset, as if a leader had sent it. Bypasses consensus.
    ///
    /// Returns false, and changes nothing, unless the replica is Unattached, has its candidacy suspended, and has
    /// flushed its log.
    pub fn replace_log(&mut self, now: Now, id: OffsetAndEpoch, bytes: Vec<u8>) -> Result<bool, LogError> {
        let snapshot = SnapshotReader::new(id).read(&bytes)?.finish()?;
        let is_later = id.epoch > self.election_state.epoch && id.offset > self.log.end().offset;
        if !(self.is_candidacy_suspended && self.state() == State::Unattached && self.is_flushed() && is_later) {
            return Ok(false);
        }

        self.handle_event(now, |quorum| {
            quorum.enter_epoch(id.epoch);
            quorum.disk.push(DiskOp::WriteSnapshot { position: 0, bytes }, Completion::Nothing);
            quorum.install_snapshot(snapshot);
        });
        Ok(true)
    }

    /// Allows the replica to become a candidate again.
    pub fn resume_candidacy(&mut self, now: Now) {
        self.handle_event(now, |quorum| quorum.is_candidacy_suspended = false);
    }
}
