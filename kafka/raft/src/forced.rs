//! Forces a voter set onto a stopped replica, after a majority of the voters has been lost permanently.

use crate::control::{ControlBatch, Controls};
use crate::quorum_state::QuorumState;
use crate::voters::VoterSet;
use crate::{DiskOp, OffsetAndEpoch};
use protocol::batch::BatchView;

/// The epoch increment of a forced recovery. Other survivors may know later epochs than this replica, and they must
/// follow it rather than depose it.
pub(crate) const FORCED_RECOVERY_EPOCH_INCREMENT: i32 = 1_000;
/// The number of records that a forced recovery appends: a KRaftVersion record and a Voters record.
const FORCED_RECORDS: i64 = 2;

/// Returns the operations, in order, that make `voters` the voter set of a replica whose log ends at `log_end`, and the
/// new log end.
///
/// This bypasses consensus: records that only the other voters had are lost. After any prefix of the operations, the
/// replica has either its old voter set or the new one.
pub fn force_voters(
    state: &QuorumState,
    log_end: OffsetAndEpoch,
    voters: &VoterSet,
    wall_ms: i64,
) -> ([DiskOp; 3], OffsetAndEpoch) {
    let epoch = state.epoch.max(log_end.epoch).saturating_add(FORCED_RECOVERY_EPOCH_INCREMENT);
    let batch = ControlBatch::new(log_end.offset, epoch, wall_ms).kraft_version(1).voters(voters).build();
    let state = QuorumState { epoch, leader_id: None, voted: None };
    let end = OffsetAndEpoch { epoch, offset: log_end.offset + FORCED_RECORDS };
    ([DiskOp::SaveState(state.text(1, voters)), DiskOp::Append(batch), DiskOp::Flush], end)
}

/// Whether `first`, the first batch of its epoch, was written by [`force_voters`]. If an elected leader's first batch
/// has the same two records, it also has a third, LeaderChange.
pub fn is_forced(first: &BatchView<'_>) -> bool {
    i64::from(first.record_count()) == FORCED_RECORDS
        && Controls::read(first).is_ok_and(|it| it.kraft_version.is_some() && it.voters.is_some())
}

/// Whether `state` has been changed only by [`force_voters`], and not by an election, since the call that began
/// `epoch`. A repeated call of `force_voters` saves a higher epoch before it appends anything.
pub fn is_forced_state(state: &QuorumState, epoch: i32) -> bool {
    let is_repeated = state.leader_id.is_none()
        && state.voted.is_none()
        && state.epoch.abs_diff(epoch).is_multiple_of(FORCED_RECOVERY_EPOCH_INCREMENT.unsigned_abs());
    state.epoch == epoch || (state.epoch > epoch && is_repeated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_retry_is_distinguished_from_an_election() {
        for (epoch, leader_id, expected) in
            [(1006, None, true), (2006, None, true), (3006, None, true), (1007, None, false), (2006, Some(1), false)]
        {
            assert_eq!(is_forced_state(&QuorumState { epoch, leader_id, voted: None }, 1006), expected, "{epoch}");
        }
    }
}
