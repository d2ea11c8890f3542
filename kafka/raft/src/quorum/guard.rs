//! The checks that requests share, and what an answer must never say.
//!
//! Kafka takes some answers for a bug of its own, and ends its whole process. Where a peer can bring such an answer
//! about, it is replaced by a harmless one; where only we can, there is an assertion.
//!
//! | Kafka ends on | here |
//! |---|---|
//! | INVALID_REQUEST | given for what is wrong within the request, never for this node's state |
//! | CLUSTER_AUTHORIZATION_FAILED | never given |
//! | itself as the leader, when it is not | `leader_for` |
//! | a second leader in an epoch | asserted in `role`; `epoch` names none to a peer that claims another |
//! | a diverging offset below its high watermark | `check_diverging` |
//! | a high watermark below the one that it has | `high_watermark_for` |
//! | a piece of another snapshot or position | `serve_snapshot` answers with those of the request, and asserts the size |

use std::cmp::Ordering;

use protocol::ErrorCode;

use super::answers::CurrentLeader;
use super::role::Role;
use super::serve_fetch::Fetch;
use super::{Origin, Quorum, State};
use crate::effect::Alarm;
use crate::log::OffsetAndEpoch;
use crate::voters::ReplicaKey;

impl Quorum {
    /// For Vote, BeginQuorumEpoch and EndQuorumEpoch.
    pub(super) fn check_sender(&self, id: i32, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.state.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        match id {
            ..0 => Err(ErrorCode::InvalidRequest),
            // Two nodes have one id. After a restart, a vote for the other would be taken for this node's candidacy.
            _ if id == self.config.local.id => Err(ErrorCode::InvalidVoterKey),
            _ => Ok(()),
        }
    }

    /// Whether a request is meant for this node with this disk. Version 0 names no receiver.
    pub(super) fn check_receiver(&self, key: ReplicaKey) -> Result<(), ErrorCode> {
        if key.id < 0 || key.names(self.config.local) { Ok(()) } else { Err(ErrorCode::InvalidVoterKey) }
    }

    /// For what only the leader answers. A leader that shuts down has resigned, so BROKER_NOT_AVAILABLE is never given.
    pub(super) fn check_leads(&self, epoch: i32) -> Result<(), ErrorCode> {
        match epoch.cmp(&self.state.epoch) {
            Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            Ordering::Equal if self.state() == State::Leader => Ok(()),
            Ordering::Equal => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// The leader as an answer to node `asker_id` names it. A node is never told that it leads: if it does, it knows.
    pub(super) fn leader_for(&self, origin: &Origin, asker_id: i32) -> CurrentLeader {
        let id = self.state.leader_id.filter(|id| *id != asker_id);
        let address = id.and(self.leader_endpoints.address(&origin.listener)).cloned();
        CurrentLeader { epoch: self.state.epoch, id: id.unwrap_or(-1), address }
    }

    /// This leader's high watermark, or -1 for "not known yet".
    pub(super) fn high_watermark_for(&self, fetch: &Fetch) -> i64 {
        let Role::Leader(leader) = &self.role else { return -1 };
        leader.high_watermark.filter(|ours| Some(*ours) >= fetch.high_watermark).unwrap_or(-1)
    }
}

pub(super) fn check_diverging(fetch: &Fetch, diverging: OffsetAndEpoch) -> Result<(), Alarm> {
    match fetch.high_watermark {
        Some(high_watermark) if diverging.offset < high_watermark => {
            Err(Alarm::CommittedDiverges { replica_id: fetch.replica.id, high_watermark })
        }
        _ => Ok(()),
    }
}
