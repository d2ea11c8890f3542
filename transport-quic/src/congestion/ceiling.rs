//! An upper bound on the congestion window. It drops on loss above the random rate, on an ECN mark, and on persistent
//! congestion.

use crate::congestion::delivery::Sample;
use crate::congestion::loss::Loss;
use std::time::{Duration, Instant};

/// The fraction of a round's packets that a path may lose without counting as congested.
const LOSS_TOLERATED: f64 = 0.04;
/// On a path with more random loss, this multiple of the estimate is tolerated.
const RANDOM_LOSS_MARGIN: f64 = 1.25;
/// After this long, the sender backs off again to verify that estimate. Otherwise the loss that it causes itself could
/// keep the estimate high.
const RANDOM_LOSS_LIFE: Duration = Duration::from_secs(10);
/// Further tolerance in standard deviations, because a round with few packets is a noisy sample.
const LOSS_DEVIATIONS: f64 = 2.0;
/// Further tolerance in packets. It favours a flow with a small window, which would otherwise back off from the loss that
/// larger flows cause in a shallow queue, and starve.
const LOSS_PACKETS: f64 = 2.0;
/// The ceiling after loss, as a fraction of the bytes delivered per round trip.
const LOSS_FACTOR: f64 = 0.9;
/// As [`LOSS_FACTOR`], after an ECN mark, which always signals congestion. CUBIC uses the same factor.
const ECN_FACTOR: f64 = 0.7;
/// The factor by which the ceiling's increase grows each round.
const RISE_GROWTH: f64 = 1.5;
/// The lowest ceiling, in packets.
const PACKETS_MIN: u64 = 4;

#[derive(Clone, Debug)]
pub(super) struct Ceiling {
    bytes: u64,
    /// The next round's increase.
    rise_packets: f64,
    /// The time of the last decrease. Loss of packets sent before it causes no further decrease.
    decreased_at: Instant,
    /// Bytes lost in this round.
    lost_bytes: u64,
    /// Bytes delivered in the last round trip.
    delivered_bytes: u64,
    /// What the path delivered per round trip before the last reduction. A lower ceiling does not overload it.
    proven_bytes: u64,
    loss: Loss,
}

impl Ceiling {
    /// Creates a ceiling that is unlimited.
    pub(super) fn new(now: Instant) -> Ceiling {
        Ceiling {
            bytes: u64::MAX,
            rise_packets: 1.0,
            decreased_at: now,
            lost_bytes: 0,
            delivered_bytes: 0,
            proven_bytes: 0,
            loss: Loss::NONE,
        }
    }

    pub(super) fn bytes(&self, mtu: u64) -> u64 {
        self.bytes.max(PACKETS_MIN * mtu)
    }

    /// The path's random loss rate, or 0 if it is low enough to need no special treatment.
    pub(super) fn random_loss(&self) -> f64 {
        let random = self.loss.random();
        if random * RANDOM_LOSS_MARGIN > LOSS_TOLERATED { random } else { 0.0 }
    }

    /// Updates the ceiling from a rate sample. `wanted` is the model's window. The ceiling rises only while it is below
    /// that window, because only then does the traffic test it.
    pub(super) fn on_sample(&mut self, sample: &Sample, wanted: u64, mtu: u64) {
        self.delivered_bytes = sample.delivered_bytes;
        self.count(sample.sent, sample.acked_bytes as f64 / mtu as f64, 0.0);

        if !sample.ends_round {
            return;
        }

        self.lost_bytes = 0;
        if sample.sent > self.decreased_at && self.bytes < wanted {
            self.bytes = self.bytes(mtu) + (self.rise_packets * mtu as f64) as u64;
            self.rise_packets *= RISE_GROWTH;
        }
    }

    /// Records the loss of `bytes`, whose newest packet was sent at `sent`.
    pub(super) fn on_lost(&mut self, now: Instant, sent: Instant, bytes: u64, window: u64, mtu: u64) {
        self.count(sent, 0.0, bytes as f64 / mtu as f64);
        if sent <= self.decreased_at {
            return;
        }

        self.lost_bytes += bytes;
        let random = if now < self.decreased_at + RANDOM_LOSS_LIFE { self.random_loss() } else { 0.0 };
        let packets = LOSS_TOLERATED.max(random * RANDOM_LOSS_MARGIN) * (window.max(self.delivered_bytes) / mtu) as f64;
        if self.lost_bytes as f64 > (packets + LOSS_DEVIATIONS * packets.sqrt() + LOSS_PACKETS) * mtu as f64 {
            self.decrease(now, window, LOSS_FACTOR);
        }
    }

    /// A router has marked a packet (ECN).
    pub(super) fn on_marked(&mut self, now: Instant, sent: Instant, window: u64) {
        if sent > self.decreased_at {
            self.decrease(now, window, ECN_FACTOR);
        }
    }

    /// Nothing arrived for several round trips (persistent congestion, RFC 9002 7.6).
    pub(super) fn on_persistent_congestion(&mut self, now: Instant) {
        *self = Ceiling { bytes: 0, rise_packets: PACKETS_MIN as f64, ..Ceiling::new(now) };
    }

    fn count(&mut self, sent: Instant, acked_packets: f64, lost_packets: f64) {
        self.loss.overall.add(acked_packets, lost_packets);
        if sent > self.decreased_at && self.bytes <= self.proven_bytes {
            self.loss.backed_off.add(acked_packets, lost_packets);
        }
    }

    fn decrease(&mut self, now: Instant, window: u64, factor: f64) {
        self.proven_bytes = self.delivered_bytes.clamp(window / 2, window);
        self.bytes = (self.proven_bytes as f64 * factor) as u64;
        (self.rise_packets, self.decreased_at, self.lost_bytes) = (1.0, now, 0);
    }
}
