//! Detects whether a broker that reaches the controller is partitioned from the other brokers, in either direction.
//!
//! The unfenced brokers form a ring by id, and each broker probes its two neighbours in the ring with ApiVersions
//! requests. A response says whether the neighbour's own probes of this broker fail. One broken connection does not
//! show which end is at fault, so a broker counts as isolated only if the connections with both neighbours are broken.

use crate::io::Timer;

/// The client software name that marks an ApiVersions request as a probe. The request's software version is the
/// sender's node id. The response's `Ringlog` field is 1 if the receiver's own probes of the sender fail.
pub(crate) const CLIENT_SOFTWARE_NAME: &str = "ringlog-probe";

/// Milliseconds from the end of a probe to the next.
const INTERVAL_MS: u64 = 1_000;
/// The consecutive failed probes after which a neighbour can count as unreachable. A single failure may only mean that
/// this process was paused.
const FAILURES_MIN: u32 = 2;

/// A broker's id and epoch.
pub(crate) type Peer = (i32, i64);

/// Calling order: [`Neighbours::follow`] when the brokers may have changed, [`Neighbours::poll`] until it returns `None`, and
/// [`Neighbours::probed`] once for each peer that it returned.
#[derive(Debug, Default)]
pub(crate) struct Neighbours(Vec<Neighbour>);

#[derive(Debug, Default)]
struct Neighbour {
    peer: Peer,
    /// `u64::MAX` while a probe is in flight.
    due_ms: u64,
    reached_ms: u64,
    failures: u32,
    is_unreachable: bool,
    cannot_reach_this_broker: bool,
}

impl Neighbours {
    /// Chooses this broker's two neighbours from `ring`, which is sorted by id. Returns whether a former neighbour was
    /// dropped.
    pub(crate) fn follow(&mut self, me: i32, ring: &[Peer], now_ms: u64) -> bool {
        let at = ring.iter().position(|(id, _)| *id == me).filter(|_| ring.len() >= 3);
        let peers =
            at.map_or_else(Vec::new, |at| [1, ring.len() - 1].map(|step| ring[(at + step) % ring.len()]).into());
        let dropped = self.0.extract_if(.., |it| !peers.contains(&it.peer)).count();
        for peer in peers {
            if self.0.iter().all(|it| it.peer != peer) {
                self.0.push(Neighbour {
                    peer,
                    due_ms: now_ms + INTERVAL_MS,
                    reached_ms: now_ms,
                    ..Neighbour::default()
                });
            }
        }
        dropped > 0
    }

    /// The next neighbour to probe now.
    pub(crate) fn poll(&mut self, timer: &mut Timer) -> Option<Peer> {
        let neighbour = self.0.iter_mut().find(|it| timer.is_due(it.due_ms))?;
        neighbour.due_ms = u64::MAX;
        Some(neighbour.peer)
    }

    /// Records the result of a probe. `response` is `None` if the probe failed, and otherwise says whether the peer
    /// fails to reach this broker. A peer that has not responded for `timeout_ms` is unreachable.
    pub(crate) fn probed(&mut self, peer: Peer, response: Option<bool>, timeout_ms: u64, now_ms: u64) {
        let Some(it) = self.0.iter_mut().find(|it| it.peer == peer) else { return };
        it.due_ms = now_ms + INTERVAL_MS;
        match response {
            Some(cannot_reach_this_broker) => {
                (it.cannot_reach_this_broker, it.failures, it.reached_ms) = (cannot_reach_this_broker, 0, now_ms)
            }
            None => it.failures = it.failures.saturating_add(1),
        }
        it.is_unreachable = it.failures >= FAILURES_MIN && now_ms >= it.reached_ms.saturating_add(timeout_ms);
    }

    pub(crate) fn unreachable(&self) -> Vec<i32> {
        self.0.iter().filter(|it| it.is_unreachable).map(|it| it.peer.0).collect()
    }

    pub(crate) fn has_unreachable_peers(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(|it| it.is_unreachable || it.cannot_reach_this_broker)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether broker 1 is isolated after `seconds` in which each peer gives this `response`.
    fn has_unreachable_peers(brokers: i32, seconds: u64, response: fn(i32) -> Option<bool>) -> bool {
        let mut neighbours = Neighbours::default();
        neighbours.follow(1, &Vec::from_iter((1..=brokers).map(|id| (id, 0))), 0);
        for now_ms in (0..=seconds).map(|second| second * 1_000) {
            while let Some(peer) = neighbours.poll(&mut Timer { now_ms, wake_ms: 0 }) {
                neighbours.probed(peer, response(peer.0), 5_000, now_ms);
            }
        }
        neighbours.has_unreachable_peers()
    }

    #[test]
    fn a_broker_is_isolated_when_both_neighbours_stay_unreachable() {
        assert!(has_unreachable_peers(3, 5, |_| None));
        assert!(has_unreachable_peers(5, 1, |id| Some([2, 5].contains(&id))));
        assert!(!has_unreachable_peers(3, 4, |_| None));
        assert!(!has_unreachable_peers(3, 9, |id| (id == 2).then_some(false)));
        assert!(!has_unreachable_peers(2, 9, |_| None));
    }
}
