//! Measures the delivery rate from acknowledgements. `model` turns the samples into a window.
//!
//! A sample is the bytes acknowledged during one packet's round trip, divided by that round trip. All of them were in
//! flight when the packet left, so ACK aggregation cannot make a sample larger than the window.
//!
//! quinn-proto keeps no controller state per packet. But the delivered count changes only with acknowledgements, so
//! each acknowledgement stores a record, and a packet's send time identifies the record that was current when it was
//! sent.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Beyond this many per round trip, acknowledgements share a record. That makes samples slightly low, never high.
const RECORDS_PER_ROUND: u32 = 256;
/// The most records that are kept, however the peer acknowledges packets.
const RECORDS_MAX: usize = 4 * RECORDS_PER_ROUND as usize;
/// A shorter round trip is an artifact of reading the clock once per turn.
const RTT_MIN: Duration = Duration::from_micros(10);

/// The rate sample of one ACK frame, based on its newest packet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// When that packet was sent.
    pub(super) sent: Instant,
    /// Its round trip, including the peer's ACK delay.
    pub(super) rtt: Duration,
    /// The bytes acknowledged during that round trip.
    pub(super) delivered_bytes: u64,
    /// The bytes acknowledged by this frame.
    pub(super) acked_bytes: u64,
    /// The bytes still in flight.
    pub(super) in_flight_bytes: u64,
    /// The application or flow control, not the path, may have set this rate.
    pub(super) is_app_limited: bool,
    /// A round trip has passed since the last sample that ended a round.
    pub(super) ends_round: bool,
}

impl Sample {
    /// The delivery rate, in bytes per second.
    pub(super) fn rate(&self) -> f64 {
        self.delivered_bytes as f64 / self.rtt.as_secs_f64()
    }
}

/// The delivery rate estimator. Call [`on_ack`](Self::on_ack) for each packet of an acknowledgement, then
/// [`end_acks`](Self::end_acks).
#[derive(Clone)]
pub(super) struct Delivery {
    /// Bytes acknowledged since the start.
    delivered: u64,
    /// Packets sent until this much is delivered may be limited by the application.
    app_limited_until: u64,
    round_since: Instant,
    records: VecDeque<Record>,
    /// The bytes of the current ACK frame, and the send time of its newest packet.
    acked_bytes: u64,
    newest: Option<Instant>,
}

/// The delivery state from `since` until the next record.
#[derive(Clone, Copy)]
struct Record {
    since: Instant,
    delivered: u64,
    is_app_limited: bool,
}

impl Delivery {
    pub(super) fn new(now: Instant) -> Delivery {
        let records = VecDeque::from([Record { since: now, delivered: 0, is_app_limited: true }]);
        Delivery { delivered: 0, app_limited_until: 0, round_since: now, records, acked_bytes: 0, newest: None }
    }

    pub(super) fn on_ack(&mut self, sent: Instant, bytes: u64) {
        self.delivered += bytes;
        self.acked_bytes += bytes;
        self.newest = self.newest.max(Some(sent));
    }

    /// The connection has nothing to send, although the congestion window is not full.
    pub(super) fn on_app_limited(&mut self, in_flight_bytes: u64) {
        self.app_limited_until = self.delivered + in_flight_bytes;
    }

    /// Finishes an ACK frame. `None` if it acknowledges only packets older than the last sample's.
    pub(super) fn end_acks(&mut self, now: Instant, in_flight_bytes: u64) -> Option<Sample> {
        let (sent, acked_bytes) = (self.newest.take()?, std::mem::take(&mut self.acked_bytes));
        let rtt = now.saturating_duration_since(sent).max(RTT_MIN);

        // Find the delivery state at the time that the newest packet was sent.
        while self.records.get(1).is_some_and(|next| next.since <= sent) {
            self.records.pop_front();
        }
        let then = self.records.front().copied().filter(|record| record.since <= sent);
        self.record(now, rtt);

        let Record { delivered, is_app_limited, .. } = then?;
        let ends_round = sent >= self.round_since;
        if ends_round {
            self.round_since = now;
        }
        let delivered_bytes = self.delivered - delivered;
        Some(Sample { sent, rtt, delivered_bytes, acked_bytes, in_flight_bytes, is_app_limited, ends_round })
    }

    fn record(&mut self, now: Instant, rtt: Duration) {
        let is_full = self.records.len() >= RECORDS_MAX;
        let shared = self.records.pop_back_if(|last| is_full || now < last.since + rtt / RECORDS_PER_ROUND);
        self.records.push_back(Record {
            since: shared.map_or(now, |last| last.since),
            delivered: self.delivered,
            is_app_limited: self.delivered <= self.app_limited_until,
        });
    }
}
