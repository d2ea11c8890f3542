//! One replica's repair: which peer is asked next, what a failed pass means, and when to try again. Storage does the rebuilding.
//!
//! Calling order: [`Repair::begin`] when it is due; for each range that storage wants, [`Repair::request_range`], then [`Repair::next_peer`]
//! and [`Repair::record_failure`] until one has [supplied](Repair::record_success) it or none is left; [`Repair::end`] when storage ends the pass.

use crate::limits::{REPAIR_RETRY_MS, REPAIR_RETRY_MS_MAX};
use crate::store::RepairError;
use std::ops::Range;

/// The replica id of a Fetch for a repair. Any replica serves it, in any role and above its high watermark too.
pub(crate) const REPAIRING_REPLICA: i32 = -7_001;

/// Passes that must fail before a repair counts as stalled or failed. A peer may first have to survey its own damage, and the first
/// peer's batches may be of no use.
const PASSES_MIN: u32 = 3;

/// How a repair is going. It is retried in every state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Status {
    #[default]
    Active,
    /// The peers that may have the records are down or cannot read them.
    Stalled,
    /// This broker is short of something, such as disk space.
    Blocked,
    /// This replica cannot repair itself, although a peer may have the records.
    Failed,
    /// No peer has them.
    Lost,
}

/// Why a peer did not supply a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerFailure {
    /// It is down or busy, or has damage of its own there.
    Unavailable,
    /// Its log starts later, at this offset.
    StartsAt(i64),
    /// Its log ends earlier.
    EndsBefore,
    /// Its log ends within the range, and its batches cannot be verified.
    Partial,
    /// Its batches are others, or it does not serve repairs.
    Unusable,
}

/// A range that storage waits for.
#[derive(Clone, Debug)]
pub(crate) struct MissingRange {
    pub(crate) offsets: Range<i64>,
    /// The leader epoch of the batch after it, or -1.
    pub(crate) next_epoch: i32,
}

#[derive(Debug, Default)]
pub(crate) struct Repair {
    pub(crate) status: Status,
    /// When the next pass begins; `None` during a pass.
    pub(crate) due_ms: Option<u64>,
    /// Changes when a peer registers, is fenced or changes its role.
    pub(crate) peers_version: (i32, i64),
    wanted: Option<MissingRange>,
    /// The fetch that is in flight.
    fetch: Option<u64>,
    /// By peer, for the range that is wanted.
    refusals: Vec<(i32, PeerFailure)>,
    /// The same for the first range of this pass that no peer supplied.
    unsupplied: Option<Vec<(i32, PeerFailure)>>,
    failures: u32,
}

impl Repair {
    pub(crate) fn new() -> Repair {
        Repair { due_ms: Some(0), ..Repair::default() }
    }

    pub(crate) fn begin(&mut self) {
        assert!(self.due_ms.is_some(), "a replica has one repair pass at a time");
        (self.due_ms, self.unsupplied) = (None, None);
    }

    pub(crate) fn request_range(&mut self, wanted: MissingRange) {
        (self.wanted, self.fetch) = (Some(wanted), None);
        self.refusals.clear();
    }

    /// The range to fetch now, unless a fetch is in flight.
    pub(crate) fn range_to_fetch(&self) -> Option<MissingRange> {
        self.wanted.clone().filter(|_| self.fetch.is_none())
    }

    /// Picks the peer for the fetch `id` among `peers`, which are in order of preference. After `None` the range is given up.
    pub(crate) fn next_peer(&mut self, peers: &[i32], id: u64) -> Option<i32> {
        // Each pass begins with another peer.
        let mut in_turn = peers.iter().cycle().skip(self.failures as usize % peers.len().max(1)).take(peers.len());
        let peer = in_turn.find(|peer| self.refusals.iter().all(|(refuser, _)| refuser != *peer)).copied();
        self.fetch = peer.map(|_| id);
        if peer.is_none() {
            self.wanted = None;
            self.unsupplied.get_or_insert_with(|| self.refusals.clone());
        }
        peer
    }

    /// The range, if the fetch `id` is the one in flight.
    pub(crate) fn range_of_fetch(&self, id: u64) -> Option<MissingRange> {
        self.wanted.clone().filter(|_| self.fetch == Some(id))
    }

    pub(crate) fn record_failure(&mut self, peer: i32, refusal: PeerFailure) {
        self.refusals.push((peer, refusal));
        self.fetch = None;
    }

    pub(crate) fn record_success(&mut self) {
        (self.wanted, self.fetch) = (None, None);
    }

    /// `decisive` is a peer whose lack of the records is reason enough to give up.
    pub(crate) fn end(&mut self, result: &Result<(), RepairError>, decisive: Option<i32>, now_ms: u64) {
        let Err(error) = result else {
            *self = Repair {
                due_ms: Some(now_ms + REPAIR_RETRY_MS),
                peers_version: self.peers_version,
                ..Repair::default()
            };
            return;
        };
        (self.wanted, self.fetch) = (None, None);
        self.due_ms = Some(now_ms + (REPAIR_RETRY_MS << self.failures.min(20)).min(REPAIR_RETRY_MS_MAX));
        self.failures += 1;

        let refusals = self.unsupplied.as_deref().unwrap_or_default();
        let lacks = |(_, refusal): &(i32, PeerFailure)| *refusal != PeerFailure::Unavailable;
        let is_hopeless = refusals.iter().all(lacks) || refusals.iter().any(|it| Some(it.0) == decisive && lacks(it));
        self.status = match error {
            _ if self.failures < PASSES_MIN => self.status,
            RepairError::Failed(_) => Status::Failed,
            RepairError::NoCopy(_) if refusals.iter().all(|it| lacks(it) && it.1 != PeerFailure::Unusable) => {
                Status::Lost
            }
            RepairError::NoCopy(_) if is_hopeless => Status::Failed,
            RepairError::NoCopy(_) => Status::Stalled,
            RepairError::Interrupted(_) => Status::Blocked,
        };
    }

    /// Shortens the backoff.
    pub(crate) fn retry_by(&mut self, latest_ms: u64) {
        self.due_ms = self.due_ms.map(|ms| ms.min(latest_ms));
    }

    /// Forgets the backoff, because another peer may be able to help now.
    pub(crate) fn retry_now(&mut self) {
        self.failures = self.failures.min(PASSES_MIN);
        self.due_ms = self.due_ms.map(|_| 0);
    }

    /// If every peer has said that it does not have the unsupplied offset: the lowest later offset that one of them has.
    pub(crate) fn oldest_peer_offset(&self) -> Option<i64> {
        self.unsupplied.as_ref()?.iter().try_fold(i64::MAX, |oldest, (_, refusal)| match refusal {
            PeerFailure::StartsAt(start) => Some(oldest.min(*start)),
            PeerFailure::EndsBefore => Some(oldest),
            PeerFailure::Unavailable | PeerFailure::Partial | PeerFailure::Unusable => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::PeerFailure::*;
    use super::*;

    /// After passes in which peers 0 and 1 refuse like this.
    fn refused(refusals: [PeerFailure; 2], decisive: Option<i32>) -> Repair {
        let mut repair = Repair::new();
        for _ in 0..PASSES_MIN {
            assert_eq!(repair.status, Status::Active);
            repair.begin();
            repair.request_range(MissingRange { offsets: 5..9, next_epoch: 0 });
            while let Some(peer) = repair.next_peer(&[0, 1], 7) {
                repair.record_failure(peer, refusals[peer as usize]);
            }
            repair.end(&Err(RepairError::NoCopy(5)), decisive, 0);
        }
        repair
    }

    #[test]
    fn records_are_not_given_up_while_a_peer_may_have_them() {
        let waiting = refused([StartsAt(8), Unavailable], None);
        assert_eq!((waiting.status, waiting.oldest_peer_offset()), (Status::Stalled, None));
        assert_eq!(refused([StartsAt(8), Unavailable], Some(1)).status, Status::Stalled);
        assert_eq!(refused([StartsAt(8), Unavailable], Some(0)).status, Status::Failed);

        let lost = refused([StartsAt(8), EndsBefore], None);
        assert_eq!((lost.status, lost.oldest_peer_offset()), (Status::Lost, Some(8)));
        assert_eq!(refused([StartsAt(8), Unusable], None).oldest_peer_offset(), None);
    }
}
