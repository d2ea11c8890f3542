//! The file that records a node's vote and acknowledged log end. It is outside `__cluster_metadata-0`, so it survives
//! damage there.
//!
//! `kafka/broker/METADATA.md` has the layout. It fits in one sector and is overwritten in place, so an update is atomic and needs no space.

use super::QuorumLog;
use engine::log;
use protocol::{Reader, Uuid};
use raft::{OffsetAndEpoch, QuorumState, ReplicaKey};

/// In the log directory.
pub(crate) const ACKNOWLEDGED: &str = ".ringlog/metadata-acknowledged";

/// Durable before the votes and acknowledgements that it describes are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Acknowledged {
    /// The end of the flushed log. It rises after a flush and falls before a truncation, so a crash never leaves it ahead of the log.
    pub(super) end: OffsetAndEpoch,
    /// A checksummed copy of `quorum-state`.
    pub(super) state: QuorumState,
    pub(super) membership: Membership,
    /// The log was set aside, and its replacement has not reached `end` yet. Until then `end` and `membership` do not change.
    pub(super) is_refetching: bool,
    /// How far the node knew the log to be committed. Release 0.3 neither writes nor reads it.
    pub(super) committed: OffsetAndEpoch,
}

/// What a node must know about the voters even when it has lost the log that lists them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The level of `kraft.version`.
    pub kraft_version: i16,
    /// No other node votes.
    pub is_only_voter: bool,
}

impl QuorumLog {
    /// The last value of [`QuorumLog::note_committed`], from this process or an earlier one.
    pub fn committed(&self) -> OffsetAndEpoch {
        self.acknowledged.committed
    }

    /// Sets the committed end, which is stored with the next flush or quorum state change.
    pub fn note_committed(&mut self, end: OffsetAndEpoch) {
        self.acknowledged.committed = end;
    }
}

impl Acknowledged {
    pub(super) fn encode(&self) -> Vec<u8> {
        let voted = self.state.voted.unwrap_or(ReplicaKey { id: -1, directory_id: Uuid::ZERO });
        let fields: [&[u8]; 10] = [
            &self.end.offset.to_be_bytes(),
            &self.end.epoch.to_be_bytes(),
            &self.state.epoch.to_be_bytes(),
            &self.state.leader_id.unwrap_or(-1).to_be_bytes(),
            &voted.id.to_be_bytes(),
            &voted.directory_id.0,
            &self.membership.kraft_version.to_be_bytes(),
            &[self.membership.is_only_voter.into(), self.is_refetching.into()],
            &self.committed.offset.to_be_bytes(),
            &self.committed.epoch.to_be_bytes(),
        ];
        log::seal_copy(&fields.concat())
    }

    /// `None` for an empty or corrupt file.
    pub(super) fn decode(file: &[u8]) -> Option<Acknowledged> {
        let mut r = Reader::new(log::open_copy(file).ok()?);
        let end = OffsetAndEpoch { offset: r.i64().ok()?, epoch: r.i32().ok()? };
        let (epoch, leader_id) = (r.i32().ok()?, r.i32().ok()?);
        let voted = ReplicaKey { id: r.i32().ok()?, directory_id: r.uuid().ok()? };
        Some(Acknowledged {
            end,
            state: QuorumState {
                epoch,
                leader_id: (leader_id >= 0).then_some(leader_id),
                voted: (voted.id >= 0).then_some(voted),
            },
            membership: Membership { kraft_version: r.i16().ok()?, is_only_voter: r.bool().ok()? },
            is_refetching: r.bool().ok()?,
            committed: OffsetAndEpoch { offset: r.i64().unwrap_or(0), epoch: r.i32().unwrap_or(0) },
        })
    }

    /// Whether `stored` is at least as recent as this copy. They are written in parallel, so after a crash either can
    /// be ahead.
    pub(super) fn is_kept_by(&self, stored: &QuorumState) -> bool {
        let QuorumState { epoch, leader_id, voted } = self.state;
        stored.epoch > epoch
            || (stored.epoch == epoch
                && (leader_id.is_none() || leader_id == stored.leader_id)
                && (voted.is_none() || voted == stored.voted))
    }
}
