//! A replica that is [held](crate::Recovery::held) after its voters were forced, so that its host can give it a newer log.

use super::storage::Then;
use super::{Quorum, State};
use crate::clock::Now;
use crate::disk::DiskOp;
use crate::log::{LogError, OffsetAndEpoch};
use crate::snapshot::SnapshotReader;

impl Quorum {
    /// Replaces the log by a snapshot with a later epoch and offset, as if a leader had sent it. This bypasses consensus.
    ///
    /// Returns false, and changes nothing, unless the replica is held, knows no leader, and has flushed its log.
    pub fn replace_log(&mut self, now: Now, id: OffsetAndEpoch, bytes: Vec<u8>) -> Result<bool, LogError> {
        let snapshot = SnapshotReader::new(id).read(&bytes)?.finish()?;
        let is_later = id.epoch > self.state.epoch && id.offset > self.log.end().offset;
        if !(self.is_held && self.state() == State::Unattached && self.is_flushed() && is_later) {
            return Ok(false);
        }

        self.event(now, |quorum| {
            quorum.enter_epoch(id.epoch);
            quorum.disk.push(DiskOp::WriteSnapshot { position: 0, bytes }, Then::Nothing);
            quorum.install(snapshot);
        });
        Ok(true)
    }

    /// Lets the replica stand for election again.
    pub fn release(&mut self, now: Now) {
        self.event(now, |quorum| quorum.is_held = false);
    }
}
