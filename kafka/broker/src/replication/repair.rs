//! The repair of one damaged replica from its peers: which peer to fetch from next, what a failed pass means, and when to retry. The
//! storage engine rebuilds the segments, and `fetcher::repair` sends the fetches.

use crate::limits::{REPAIR_RETRY_MS, REPAIR_RETRY_MS_MAX};
use crate::store::RepairError;
use std::ops::Range;

/// The replica id of a Fetch for a repair. Any replica serves it, whatever its role, and also above its high watermark.
pub(crate) const REPAIRING_REPLICA: i32 = -7_001;

/// The bucket among a repair's peers. No broker has this id.
pub(crate) const BUCKET: i32 = i32::MIN;

/// The passes that must fail before a repair counts as stalled or failed. A peer may first have to scan for its own damage, and the
/// first peer's batches may be unusable.
const PASSES_MIN: u32 = 3;

/// The progress of a repair. It is retried in every state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Status {
    #[default]
    Active,
    /// The peers that may have the records are down or cannot read them.
    Stalled,
    /// This broker lacks a resource, such as disk space.
    Blocked,
    /// This replica cannot be repaired in place, although a peer may have the records.
    Failed,
    /// No peer has the records.
    Lost,
}

/// Why a peer did not supply a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerFailure {
    /// The peer is down or busy, or the range is damaged there too.
    Unavailable,
    /// The peer's log starts at this offset, after the start of the range.
    StartsAt(i64),
    /// The peer's log ends before the range.
    EndsBefore,
    /// The peer's log ends within the range, so its batches cannot be verified.
    Partial,
    /// The peer has different batches at these offsets, or does not serve repairs.
    Unusable,
}

/// A range of offsets that the storage engine needs from a peer.
#[derive(Clone, Debug)]
pub(crate) struct MissingRange {
    pub(crate) offsets: Range<i64>,
    /// The leader epoch of the batch after the range, or -1.
    pub(crate) next_epoch: i32,
}

/// Calling order: [`Repair::begin`] when a pass is due. For each range that the engine needs, [`Repair::request_range`], then
/// [`Repair::next_peer`] and [`Repair::record_failure`] until [`Repair::record_success`] or no peer is left. [`Repair::end`] when the
/// engine ends the pass.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    status: Status,
    /// When the next pass begins; `None` during a pass.
    due_ms: Option<u64>,
    /// Changes when a peer registers, is fenced or changes its role.
    peers_version: (i32, i64),
    missing: Option<MissingRange>,
    /// The id of the fetch in flight.
    fetch_id: Option<u64>,
    /// The peers that have failed to supply `missing`.
    peer_failures: Vec<(i32, PeerFailure)>,
    /// The `peer_failures` of the first range in this pass that no peer supplied.
    unsupplied: Option<Vec<(i32, PeerFailure)>>,
    failed_passes: u32,
}

impl Repair {
    pub(crate) fn new() -> Repair {
        Repair { due_ms: Some(0), ..Repair::default() }
    }

    pub(crate) fn status(&self) -> Status {
        self.status
    }

    /// When the next pass begins, in monotonic milliseconds; `None` during a pass.
    pub(crate) fn due_ms(&self) -> Option<u64> {
        self.due_ms
    }

    /// Whether the next pass searches the bucket again. A search is expensive, so the number of passes that share one doubles,
    /// until [`Repair::retry_now`].
    pub(crate) fn is_search_due(&self) -> bool {
        self.failed_passes <= PASSES_MIN || self.failed_passes.is_power_of_two()
    }

    pub(crate) fn begin(&mut self) {
        assert!(self.due_ms.is_some(), "a replica has one repair pass at a time");
        (self.due_ms, self.unsupplied) = (None, None);
    }

    pub(crate) fn request_range(&mut self, range: MissingRange) {
        (self.missing, self.fetch_id) = (Some(range), None);
        self.peer_failures.clear();
    }

    /// The range to fetch now, unless a fetch is in flight.
    pub(crate) fn range_to_fetch(&self) -> Option<MissingRange> {
        self.missing.clone().filter(|_| self.fetch_id.is_none())
    }

    /// Picks the peer for fetch `id` among `peers`, which are in order of preference. `None` gives the range up.
    pub(crate) fn next_peer(&mut self, peers: &[i32], id: u64) -> Option<i32> {
        // Each pass begins with a different peer.
        let first = self.failed_passes as usize % peers.len().max(1);
        let mut rotated = peers.iter().cycle().skip(first).take(peers.len());
        let peer = rotated.find(|peer| self.peer_failures.iter().all(|(failed, _)| failed != *peer)).copied();

        self.fetch_id = peer.map(|_| id);
        if peer.is_none() {
            self.missing = None;
            self.unsupplied.get_or_insert_with(|| self.peer_failures.clone());
        }
        peer
    }

    /// The range that fetch `id` is for, if that fetch is the one in flight.
    pub(crate) fn range_of_fetch(&self, id: u64) -> Option<MissingRange> {
        self.missing.clone().filter(|_| self.fetch_id == Some(id))
    }

    pub(crate) fn record_failure(&mut self, peer: i32, failure: PeerFailure) {
        self.peer_failures.push((peer, failure));
        self.fetch_id = None;
    }

    pub(crate) fn record_success(&mut self) {
        (self.missing, self.fetch_id) = (None, None);
    }

    /// Ends a pass. If the peer `decisive` lacks the records, the repair fails without waiting for the peers that are unavailable.
    pub(crate) fn end(&mut self, result: &Result<(), RepairError>, decisive: Option<i32>, now_ms: u64) {
        let Err(error) = result else {
            let due_ms = Some(now_ms + REPAIR_RETRY_MS);
            *self = Repair { due_ms, peers_version: self.peers_version, ..Repair::default() };
            return;
        };

        (self.missing, self.fetch_id) = (None, None);
        self.due_ms = Some(now_ms + (REPAIR_RETRY_MS << self.failed_passes.min(20)).min(REPAIR_RETRY_MS_MAX));
        self.failed_passes += 1;

        let failures = self.unsupplied.as_deref().unwrap_or_default();
        let is_final = |(_, failure): &(i32, PeerFailure)| *failure != PeerFailure::Unavailable;
        let is_lost = failures.iter().all(|it| is_final(it) && it.1 != PeerFailure::Unusable);
        // An outage of the bucket does not delay a new copy from a broker that has the records.
        let is_awaited = |it: &(i32, PeerFailure)| {
            !is_final(it) && (it.0 != BUCKET || failures.iter().all(|other| other.1 != PeerFailure::Unusable))
        };
        let is_retry_futile =
            !failures.iter().any(is_awaited) || failures.iter().any(|it| Some(it.0) == decisive && is_final(it));
        self.status = match error {
            _ if self.failed_passes < PASSES_MIN => self.status,
            RepairError::Failed(_) => Status::Failed,
            RepairError::NoCopy(_) if is_lost => Status::Lost,
            RepairError::NoCopy(_) if is_retry_futile => Status::Failed,
            RepairError::NoCopy(_) => Status::Stalled,
            RepairError::Interrupted(_) => Status::Blocked,
        };
    }

    /// Ends the backoff if the peers have changed, because one of them may be able to help now. `version` is any value that changes
    /// when a peer registers, is fenced or changes its role.
    pub(crate) fn update_peers(&mut self, version: (i32, i64)) {
        if std::mem::replace(&mut self.peers_version, version) != version {
            self.retry_now();
        }
    }

    /// Shortens the backoff so that it ends by `latest_ms`.
    pub(crate) fn retry_by(&mut self, latest_ms: u64) {
        self.due_ms = self.due_ms.map(|ms| ms.min(latest_ms));
    }

    /// Ends the backoff, and caps the next one at its length after [`PASSES_MIN`] failed passes.
    pub(crate) fn retry_now(&mut self) {
        self.failed_passes = self.failed_passes.min(PASSES_MIN);
        self.due_ms = self.due_ms.map(|_| 0);
    }

    /// Counts the bucket as a peer without the range that none supplied, if its batches have been unusable in enough passes.
    pub(crate) fn disregard_unusable_bucket(&mut self) {
        for failure in self.unsupplied.iter_mut().flatten() {
            if *failure == (BUCKET, PeerFailure::Partial) && self.failed_passes >= PASSES_MIN {
                failure.1 = PeerFailure::EndsBefore;
            }
        }
    }

    /// The lowest log start offset of the peers whose logs begin after the start of the range that none supplied.
    /// `None` unless every peer has confirmed that it lacks that start.
    pub(crate) fn oldest_peer_offset(&self) -> Option<i64> {
        self.unsupplied.as_ref()?.iter().try_fold(i64::MAX, |oldest, (_, failure)| match failure {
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

    /// A repair after the passes in which peers 0 and 1 fail like this.
    fn after(failures: [PeerFailure; 2], decisive: Option<i32>) -> Repair {
        let mut repair = Repair::new();
        for _ in 0..PASSES_MIN {
            assert_eq!(repair.status, Status::Active);
            repair.begin();
            repair.request_range(MissingRange { offsets: 5..9, next_epoch: 0 });
            while let Some(peer) = repair.next_peer(&[0, 1], 7) {
                repair.record_failure(peer, failures[peer as usize]);
            }
            repair.end(&Err(RepairError::NoCopy(5)), decisive, 0);
        }
        repair
    }

    #[test]
    fn records_are_not_given_up_while_a_peer_may_have_them() {
        let waiting = after([StartsAt(8), Unavailable], None);
        assert_eq!((waiting.status, waiting.oldest_peer_offset()), (Status::Stalled, None));
        assert_eq!(after([StartsAt(8), Unavailable], Some(1)).status, Status::Stalled);
        assert_eq!(after([StartsAt(8), Unavailable], Some(0)).status, Status::Failed);

        let lost = after([StartsAt(8), EndsBefore], None);
        assert_eq!((lost.status, lost.oldest_peer_offset()), (Status::Lost, Some(8)));
        assert_eq!(after([StartsAt(8), Unusable], None).oldest_peer_offset(), None);
    }

    /// Fails a pass in which peer 0 starts at offset 8.
    fn fail_pass(repair: &mut Repair, bucket: PeerFailure) {
        repair.begin();
        repair.request_range(MissingRange { offsets: 5..9, next_epoch: 0 });
        while let Some(peer) = repair.next_peer(&[0, BUCKET], 7) {
            repair.record_failure(peer, if peer == BUCKET { bucket } else { StartsAt(8) });
        }
        repair.end(&Err(RepairError::NoCopy(5)), None, 0);
    }

    #[test]
    fn a_repair_that_keeps_failing_searches_the_bucket_ever_less_often() {
        let (mut repair, mut searches) = (Repair::new(), Vec::new());
        for pass in 0..100 {
            searches.extend(repair.is_search_due().then_some(pass));
            fail_pass(&mut repair, Partial);
        }
        assert_eq!(searches, [0, 1, 2, 3, 4, 8, 16, 32, 64]);

        repair.retry_now();
        assert!(repair.is_search_due());
    }

    #[test]
    fn an_unusable_bucket_can_be_disregarded_but_not_an_unavailable_one() {
        for (failure, expected) in [(Partial, [None, None, Some(8)]), (Unavailable, [None; 3])] {
            let mut repair = Repair::new();
            let offsets = [(); 3].map(|()| {
                fail_pass(&mut repair, failure);
                repair.disregard_unusable_bucket();
                repair.oldest_peer_offset()
            });
            assert_eq!(offsets, expected);
        }
    }
}
