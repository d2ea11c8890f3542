//! The checks that several requests share, and what a response must never contain.
//!
//! A Kafka controller treats some responses as a bug of its own, and terminates its own process. Where a peer can
//! provoke such a response, this crate sends a harmless response instead. Where only a bug in this crate could cause
//! such a response, an assertion prevents it.
//!
//! | Kafka terminates on | Prevention |
//! |---|---|
//! | INVALID_REQUEST | Returned only for a malformed request, never because of this node's state |
//! | CLUSTER_AUTHORIZATION_FAILED | Never returned |
//! | Being named as the leader when it is not | `leader_for` |
//! | A second leader in an epoch | Asserted in `role`; `epoch` names no leader to a peer that claims the epoch |
//! | A diverging offset below its high watermark | `check_diverging` |
//! | A high watermark below its own | `high_watermark_for` |
//! | A chunk of another snapshot or position | `serve_snapshot` echoes those of the request, and asserts the size |

use std::cmp::Ordering;

use protocol::ErrorCode;

use super::responses::CurrentLeader;
use super::role::Role;
use super::serve_fetch::Fetch;
use super::{Origin, Quorum, State};
use crate::alarm::AlarmKind;
use crate::log::OffsetAndEpoch;
use crate::voters::ReplicaKey;

impl Quorum {
    /// Validates the sender of Vote, BeginQuorumEpoch or EndQuorumEpoch, and fences a stale epoch.
    pub(super) fn check_sender_id_and_epoch(&self, id: i32, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.election_state.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        match id {
            ..0 => Err(ErrorCode::InvalidRequest),
            // The sender has this node's id. If this node stored a vote for that id, it would read the vote after a
            // restart as its own candidacy.
            _ if id == self.config.local.id => Err(ErrorCode::InvalidVoterKey),
            _ => Ok(()),
        }
    }

    /// Checks that a request is addressed to this node id and directory id. Version 0 does not name a receiver.
    pub(super) fn check_receiver(&self, key: ReplicaKey) -> Result<(), ErrorCode> {
        if key.id < 0 || key.matches(self.config.local) { Ok(()) } else { Err(ErrorCode::InvalidVoterKey) }
    }

    /// Validates a request that only the leader serves. A leader resigns when it shuts down, so BROKER_NOT_AVAILABLE is
    /// never returned.
    pub(super) fn check_is_leader(&self, epoch: i32) -> Result<(), ErrorCode> {
        match epoch.cmp(&self.election_state.epoch) {
            Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            Ordering::Equal if self.state() == State::Leader => Ok(()),
            Ordering::Equal => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// The leader to report in a response to `requester_id`. The leader is omitted if it is the requester itself: a
    /// real leader already knows, and a Kafka controller that is wrongly named as the leader terminates.
    pub(super) fn leader_for(&self, origin: &Origin, requester_id: i32) -> CurrentLeader {
        let id = self.election_state.leader_id.filter(|id| *id != requester_id);
        let address = id.and(self.leader_endpoints.address(&origin.listener)).cloned();
        CurrentLeader { epoch: self.election_state.epoch, id: id.unwrap_or(-1), address }
    }

    /// The high watermark for a fetch response, or -1 if it is not known yet or is below the replica's own.
    pub(super) fn high_watermark_for(&self, fetch: &Fetch) -> i64 {
        let Role::Leader(leader) = &self.role else { return -1 };
        leader.high_watermark.filter(|ours| Some(*ours) >= fetch.high_watermark).unwrap_or(-1)
    }
}

/// Fails if the diverging offset would make the replica truncate records that it knows to be committed.
pub(super) fn check_diverging(fetch: &Fetch, diverging: OffsetAndEpoch) -> Result<(), AlarmKind> {
    match fetch.high_watermark {
        Some(high_watermark) if diverging.offset < high_watermark => {
            Err(AlarmKind::CommittedDiverges { replica_id: fetch.replica.id, high_watermark })
        }
        _ => Ok(()),
    }
}
