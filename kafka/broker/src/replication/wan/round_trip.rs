//! The round-trip time to a leader, from probes on their own connection. A fetch's latency would include its wait for
//! records, and the queuing delay that the window itself causes.

use crate::limits::{HORIZON_MS_MAX, HORIZON_MS_MIN, HORIZON_ROUND_TRIPS};
use std::collections::VecDeque;

const PROBE_INTERVAL_MS: u64 = 1_000;
/// The estimate is the minimum of this many samples, so it follows a longer route after a minute of traffic.
const SAMPLES_MAX: usize = 60;
/// The estimate before the first sample.
const INITIAL_MS: u64 = 100;

#[derive(Debug, Default)]
pub(crate) struct RoundTrip {
    samples_ms: VecDeque<u64>,
    /// When the probe in flight was sent.
    sent_ms: Option<u64>,
    due_ms: u64,
    /// The first probe on a connection includes the handshake, so it is not a sample.
    is_connected: bool,
}

impl RoundTrip {
    /// The horizon, a few round trips. A queue's window is its delivery rate multiplied by this time.
    pub(super) fn horizon_ms(&self) -> u64 {
        let round_trip_ms = self.samples_ms.iter().min().unwrap_or(&INITIAL_MS);
        (HORIZON_ROUND_TRIPS * round_trip_ms).clamp(HORIZON_MS_MIN, HORIZON_MS_MAX)
    }

    /// Whether to send a probe now. If so, one of the two handlers must follow.
    pub(crate) fn poll_probe(&mut self, now_ms: u64) -> bool {
        let is_due = self.sent_ms.is_none() && now_ms >= self.due_ms;
        if is_due {
            (self.sent_ms, self.due_ms) = (Some(now_ms), now_ms + PROBE_INTERVAL_MS);
        }
        is_due
    }

    pub(crate) fn handle_response(&mut self, now_ms: u64) {
        let Some(sent_ms) = self.sent_ms.take() else { return };
        if std::mem::replace(&mut self.is_connected, true) {
            self.samples_ms.truncate(SAMPLES_MAX - 1);
            self.samples_ms.push_front(now_ms - sent_ms);
        } else {
            self.due_ms = now_ms;
        }
    }

    pub(crate) fn handle_failure(&mut self) {
        (self.sent_ms, self.is_connected) = (None, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_ignores_handshakes_and_spikes_and_follows_a_longer_route() {
        let (mut it, mut now_ms) = (RoundTrip::default(), 0);
        let mut probe = |ms| {
            now_ms += PROBE_INTERVAL_MS;
            assert!(it.poll_probe(now_ms) && !it.poll_probe(now_ms));
            it.handle_response(now_ms + ms);
            it.horizon_ms() / HORIZON_ROUND_TRIPS
        };
        assert_eq!([900, 50, 700].map(&mut probe), [INITIAL_MS, 50, 50]);
        assert_eq!([300; SAMPLES_MAX].map(probe).last(), Some(&300));
    }
}
