//! Estimates the path's bandwidth-delay product (BDP), and the window that keeps the path full. Loss is handled by
//! `ceiling`.

use crate::congestion::delivery::Sample;
use crate::limits::{INITIAL_WINDOW_PACKETS, WINDOW_PACKETS_MIN};
use std::time::{Duration, Instant};

/// The window as a multiple of the BDP. The surplus waits in the bottleneck queue, and claims any bandwidth that
/// becomes free.
const GAIN: f64 = 1.1;
/// As [`GAIN`], during start-up.
const START_GAIN: f64 = 2.0;
/// The window also gets this multiple of the square root of the BDP in packets. That favours the slower of two flows,
/// so they converge.
const SHARE_GAIN: f64 = 4.0;
/// Start-up ends after this many rounds in which the rate has not grown by [`START_GROWTH`].
const START_ROUNDS: u32 = 3;
const START_GROWTH: f64 = 1.25;

/// Added to every round trip, because both hosts work in batches and wait for their schedulers.
const HOST_TIME: Duration = Duration::from_millis(4);
/// The longest gap between acknowledgements that the window covers.
const AGGREGATION_TIME_MAX: Duration = Duration::from_millis(25);

/// The length of the max filter, in periods. A period is a round trip but at least [`PERIOD_MIN`], so that one host
/// stall does not empty the filter.
const PERIODS: usize = 8;
const PERIOD_MIN: Duration = Duration::from_millis(10);
/// How long the minimum RTT stays valid without being seen again.
const RTT_MIN_LIFETIME: Duration = Duration::from_secs(5);
/// As [`RTT_MIN_LIFETIME`], after an RTT probe has confirmed the minimum. A probe costs one BDP of throughput.
const CONFIRMED_RTT_MIN_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct Model {
    /// The peaks of the recent periods, newest first.
    peaks: [Peak; PERIODS],
    period_since: Instant,
    /// ACK aggregation: the bytes acknowledged ahead of the delivery rate, as of `acked_at`.
    aggregated_bytes: f64,
    acked_at: Instant,
    rtt_min: Duration,
    rtt_min_at: Instant,
    rtt_min_lifetime: Duration,
    phase: Phase,
    window: u64,
}

/// The maxima of one period.
#[derive(Clone, Copy, Debug, Default)]
struct Peak {
    /// Bytes per second.
    rate: f64,
    aggregated_bytes: f64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    /// Grows the window until the rate has stayed near `rate` for [`START_ROUNDS`] `rounds`.
    StartUp { rate: f64, rounds: u32 },
    /// Keeps the path full.
    Steady,
    /// Empties the bottleneck queue, until at most `window` is in flight.
    Drain { window: u64 },
    /// Waits for a packet sent after `since`, whose round trip includes no queueing (BBR's ProbeRTT).
    ProbeRtt { window: u64, since: Instant },
}

impl Model {
    pub(super) fn new(now: Instant, mtu: u64) -> Model {
        Model {
            peaks: [Peak::default(); PERIODS],
            period_since: now,
            aggregated_bytes: 0.0,
            acked_at: now,
            rtt_min: Duration::MAX,
            rtt_min_at: now,
            rtt_min_lifetime: RTT_MIN_LIFETIME,
            phase: Phase::StartUp { rate: 0.0, rounds: 0 },
            window: INITIAL_WINDOW_PACKETS * mtu,
        }
    }

    /// Bytes that may be in flight.
    pub(super) fn window(&self, mtu: u64) -> u64 {
        let window = match self.phase {
            Phase::StartUp { .. } | Phase::Steady => self.window,
            Phase::Drain { window } | Phase::ProbeRtt { window, .. } => window,
        };
        window.max(WINDOW_PACKETS_MIN * mtu)
    }

    /// Whether the window is temporarily reduced to measure the minimum RTT.
    pub(super) fn is_draining(&self) -> bool {
        matches!(self.phase, Phase::Drain { .. } | Phase::ProbeRtt { .. })
    }

    /// Updates the model. The steady-state window is multiplied by `window_scale`.
    pub(super) fn on_sample(&mut self, now: Instant, sample: &Sample, window_scale: f64, mtu: u64) {
        self.rtt_min = self.rtt_min.min(sample.rtt);
        if sample.rtt <= self.rtt_min + self.rtt_min / 16 {
            self.rtt_min_at = now;
        }
        let peak = self.update_peaks(now, sample);
        self.advance(now, sample, peak.rate, mtu);

        let bdp = peak.rate * (self.rtt_min + HOST_TIME).as_secs_f64();
        // Count the aggregation twice, because each of the two hosts may hold a batch. The few packets of an ordinary
        // ACK do not count as a batch.
        let aggregation = peak.aggregated_bytes + (peak.aggregated_bytes - (WINDOW_PACKETS_MIN * mtu) as f64).max(0.0);
        // The standing queue already covers gaps between ACKs. Every further byte adds latency for low-traffic streams.
        let surplus = aggregation.min(peak.rate * AGGREGATION_TIME_MAX.as_secs_f64()).max(bdp * (GAIN - 1.0));
        let steady = bdp + surplus + SHARE_GAIN * (bdp * mtu as f64).sqrt();
        let target = match self.phase {
            Phase::StartUp { .. } => self.window.max(steady.max(bdp * START_GAIN) as u64),
            Phase::Steady => (steady * window_scale) as u64,
            Phase::Drain { .. } | Phase::ProbeRtt { .. } => self.window,
        };
        // Whatever a sample says, the window at most doubles in a round.
        self.window = target.min(self.window + sample.acked_bytes);
    }

    /// Updates the max filter, and returns the maxima over all periods.
    fn update_peaks(&mut self, now: Instant, sample: &Sample) -> Peak {
        // An application-limited period says nothing about the path, so it does not expire older peaks.
        if sample.ends_round && !sample.is_app_limited && now >= self.period_since + PERIOD_MIN {
            self.peaks.rotate_right(1);
            (self.peaks[0], self.period_since) = (Peak::default(), now);
        }

        self.peaks[0].rate = self.peaks[0].rate.max(sample.rate());
        let rate = self.peaks.iter().map(|peak| peak.rate).fold(0.0, f64::max);

        let expected_bytes = rate * now.saturating_duration_since(self.acked_at).as_secs_f64();
        self.aggregated_bytes = (self.aggregated_bytes - expected_bytes).max(0.0) + sample.acked_bytes as f64;
        self.acked_at = now;
        self.peaks[0].aggregated_bytes = self.peaks[0].aggregated_bytes.max(self.aggregated_bytes);
        if sample.ends_round {
            // Excess ACKs that persist for a whole round indicate a higher rate, not aggregation.
            self.aggregated_bytes = sample.acked_bytes as f64;
        }

        Peak { rate, aggregated_bytes: self.peaks.iter().map(|peak| peak.aggregated_bytes).fold(0.0, f64::max) }
    }

    fn advance(&mut self, now: Instant, sample: &Sample, peak_rate: f64, mtu: u64) {
        self.phase = match self.phase {
            Phase::StartUp { .. } | Phase::Steady if sample.is_app_limited || !sample.ends_round => return,
            Phase::StartUp { rate, .. } if peak_rate > rate * START_GROWTH => {
                Phase::StartUp { rate: peak_rate, rounds: 0 }
            }
            Phase::StartUp { rate, rounds } if rounds + 1 < START_ROUNDS => Phase::StartUp { rate, rounds: rounds + 1 },
            Phase::StartUp { .. } => Phase::Steady,
            Phase::Steady if now >= self.rtt_min_at + self.rtt_min_lifetime => {
                // Use the current rate: half of an outdated peak may still fill the queue.
                Phase::Drain { window: (sample.rate() * self.rtt_min.as_secs_f64() / 2.0) as u64 }
            }
            Phase::Drain { window } if sample.in_flight_bytes <= self.window(mtu) => {
                Phase::ProbeRtt { window, since: now }
            }
            Phase::ProbeRtt { since, .. } if sample.sent >= since => {
                self.rtt_min_lifetime =
                    if self.rtt_min_at == now { CONFIRMED_RTT_MIN_LIFETIME } else { RTT_MIN_LIFETIME };
                (self.rtt_min, self.rtt_min_at) = (sample.rtt, now);
                Phase::Steady
            }
            Phase::Steady | Phase::Drain { .. } | Phase::ProbeRtt { .. } => return,
        };
    }
}
