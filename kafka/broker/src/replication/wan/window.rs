//! Sizes a bulk queue by the bandwidth-delay product: its window is the delivery rate multiplied by the *horizon*,
//! which is a few round trips.
//!
//! While the window is the bottleneck, all of it arrives in every round trip, so it grows exponentially. Once the link
//! is the bottleneck, the window settles at the queue's bandwidth times the horizon. Queues that share a link need no
//! coordination: their windows add up like their rates. The window counts responses as well as bytes, because a
//! response has at least one batch of any size.

use super::FetchLimits;
use crate::limits::{
    BULK_FETCH_BYTES_MAX, BULK_FETCH_BYTES_MIN, BULK_FETCHES_IN_FLIGHT_MAX, BULK_WINDOW_BYTES_INITIAL,
};
use std::collections::VecDeque;

/// The number of fetches into which a saturated window is divided. It is small because the primary serves them one at a
/// time: if it completed fewer per horizon, the window and the rate would keep shrinking.
const FETCHES: usize = 4;
/// If one response takes this many horizons, pipelining gains nothing, and the second fetch might time out.
const SLOW_HORIZONS: u64 = 8;

#[derive(Debug)]
pub(super) struct Window {
    /// The time and size of the responses with records from which the rate is measured.
    recent: VecDeque<(u64, usize)>,
    recent_bytes: usize,
    backlogged_since_ms: Option<u64>,
    /// The backlog has lasted for a horizon, so the link or the primary sets the rate.
    is_saturated: bool,
    in_flight: usize,
    bytes: usize,
}

impl Default for Window {
    fn default() -> Window {
        let bytes = BULK_WINDOW_BYTES_INITIAL as usize;
        Window {
            recent: VecDeque::new(),
            recent_bytes: 0,
            backlogged_since_ms: None,
            is_saturated: false,
            in_flight: 1,
            bytes,
        }
    }
}

impl Window {
    pub(super) fn limits(&self) -> FetchLimits {
        // Light traffic needs many fetches, and a backlog large ones. Together they request a third more than the window, because
        // responses end at batch boundaries.
        let mut in_flight = self.in_flight.min(BULK_FETCHES_IN_FLIGHT_MAX);
        let shares = if self.is_saturated { FETCHES } else { FETCHES.max(in_flight * 3 / 4) };
        let [bytes, full_fetch_bytes] =
            [shares, 2].map(|n| (self.bytes / n).clamp(BULK_FETCH_BYTES_MIN, BULK_FETCH_BYTES_MAX));
        if self.is_saturated {
            // A partition's own limit or short segments can keep responses far smaller than their fetches. The mean would
            // mistake a growing window for that, since older fetches requested less.
            let largest_bytes = self.recent.iter().map(|&(_, bytes)| bytes).max().unwrap_or(bytes);
            let expected_bytes = bytes.min(3 * largest_bytes);
            in_flight = in_flight.min((self.bytes * 4 / 3).div_ceil(expected_bytes).max(2));
        }
        FetchLimits { in_flight, bytes, full_fetch_bytes }
    }

    pub(super) fn is_backlogged(&self) -> bool {
        self.backlogged_since_ms.is_some()
    }

    /// Updates the window for a response with `bytes` of records, after which `behind_count` partitions are still backlogged.
    pub(super) fn handle_response(
        &mut self,
        bytes: usize,
        behind_count: usize,
        horizon_ms: u64,
        sent_ms: u64,
        now_ms: u64,
    ) {
        let since_ms = self.backlogged_since_ms.take().unwrap_or(now_ms);
        if bytes == 0 {
            self.is_saturated = false;
            return;
        }
        self.backlogged_since_ms = (behind_count > 0).then_some(since_ms);

        // Queues that share a link may be served in turns. A rate from less than a fetch's latency would see only this queue's turn.
        let interval_ms = horizon_ms.max(now_ms - sent_ms.max(since_ms));
        self.recent.push_back((now_ms, bytes));
        self.recent_bytes += bytes;
        while let Some(&(_, old)) = self.recent.front().filter(|(ms, _)| ms + interval_ms <= now_ms) {
            self.recent.pop_front();
            self.recent_bytes -= old;
        }
        let per_horizon = |amount: usize| (amount as u64 * horizon_ms).div_ceil(interval_ms) as usize;
        let is_slow = interval_ms > SLOW_HORIZONS * horizon_ms * self.recent.len() as u64;
        let measured = (per_horizon(self.recent.len()) + usize::from(!is_slow), per_horizon(self.recent_bytes));

        // Without a backlog the producers set the rate, which says nothing about the link. The window is kept for their next burst.
        self.is_saturated = behind_count > 0 && now_ms >= since_ms + horizon_ms;
        (self.in_flight, self.bytes) = if now_ms >= since_ms + horizon_ms {
            measured
        } else {
            (self.in_flight.max(measured.0), self.bytes.max(measured.1))
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::HORIZON_ROUND_TRIPS;

    /// Backlogged queues behind one FIFO bottleneck, in virtual microseconds.
    #[derive(Default)]
    struct Model {
        round_trip_us: u64,
        batch_bytes: usize,
        /// The least time that the primary takes for a fetch.
        service_us: u64,
        response_bytes_max: Option<usize>,
        /// Each with its fetches in flight.
        queues: Vec<(Window, usize)>,
        /// Arrival time, queue, size and request time.
        responses: VecDeque<(u64, usize, usize, u64)>,
        now_us: u64,
    }

    impl Model {
        /// Returns the link's utilization and the most bytes in flight.
        fn run(&mut self, mbit: u64, seconds: u64) -> (f64, usize) {
            let (start_us, mut delivered, mut peak) = (self.now_us, 0, 0);
            let mut in_flight_bytes: usize = self.responses.iter().map(|it| it.2).sum();
            while self.now_us < start_us + seconds * 1_000_000 {
                for (index, (window, in_flight)) in self.queues.iter_mut().enumerate() {
                    let limits = window.limits();
                    let bytes = (limits.bytes / self.batch_bytes).max(1) * self.batch_bytes;
                    let bytes = bytes.min(self.response_bytes_max.unwrap_or(bytes));
                    while *in_flight < limits.in_flight {
                        let first_us = self.responses.back().map_or(0, |it| it.0).max(self.now_us + self.round_trip_us);
                        self.responses.push_back((
                            first_us + (bytes as u64 * 8 / mbit).max(self.service_us),
                            index,
                            bytes,
                            self.now_us,
                        ));
                        (*in_flight, in_flight_bytes) = (*in_flight + 1, in_flight_bytes + bytes);
                    }
                }
                peak = peak.max(in_flight_bytes);

                let (at_us, index, bytes, sent_us) = self.responses.pop_front().unwrap();
                let (window, in_flight) = &mut self.queues[index];
                window.handle_response(
                    bytes,
                    1,
                    HORIZON_ROUND_TRIPS * self.round_trip_us / 1_000,
                    sent_us / 1_000,
                    at_us / 1_000,
                );
                (self.now_us, *in_flight, in_flight_bytes, delivered) =
                    (at_us, *in_flight - 1, in_flight_bytes - bytes, delivered + bytes);
            }
            (delivered as f64 * 8.0 / (mbit * (self.now_us - start_us)) as f64, peak)
        }
    }

    #[test]
    fn windows_fill_the_link_and_follow_its_bandwidth_delay_product() {
        for (count, round_trip_ms) in [(1, 30), (1, 100), (1, 300), (4, 100), (24, 100)] {
            for batch_bytes in [200, 10_000, 1_000_000] {
                let queues = (0..count).map(|_| Default::default()).collect();
                let mut model = Model { round_trip_us: round_trip_ms * 1_000, batch_bytes, queues, ..Model::default() };
                for (mbit, settling_seconds) in [(1_000, 5), (10, 200), (100, 45)] {
                    model.run(mbit, settling_seconds);
                    let (utilization, peak) = model.run(mbit, 5);

                    let case = format!("{count} queues, {round_trip_ms} ms, {mbit} Mbit/s, batches of {batch_bytes}");
                    let product = (mbit * round_trip_ms * 125) as usize;
                    assert!(utilization > 0.97, "{case}: utilization {utilization}");
                    let floor = 3 * count * batch_bytes.max(BULK_FETCH_BYTES_MIN);
                    assert!(peak <= 7 * product + floor, "{case}: {peak} bytes in flight");
                }
            }
        }
    }

    #[test]
    fn fetches_grow_until_a_primary_with_slow_reads_fills_the_link() {
        let queues = vec![Default::default()];
        let mut model =
            Model { round_trip_us: 100_000, batch_bytes: 10_000, service_us: 30_000, queues, ..Model::default() };
        model.run(100, 5);
        assert!(model.run(100, 5).0 > 0.97);
    }

    #[test]
    fn short_responses_fill_the_link_by_their_number() {
        let (queues, response_bytes_max) = (vec![Default::default()], Some(60_000));
        let mut model =
            Model { round_trip_us: 100_000, batch_bytes: 10_000, response_bytes_max, queues, ..Model::default() };
        model.run(100, 5);
        assert!(model.run(100, 5).0 > 0.97);
    }

    #[test]
    fn light_traffic_does_not_shrink_the_window() {
        let mut window = Window::default();
        (0..1_000).for_each(|ms| window.handle_response(100_000, usize::from(ms < 999), 400, ms, ms));
        let before = window.limits();
        (2..60).for_each(|second| window.handle_response(100, 0, 400, 0, second * 1_000));
        assert_eq!(window.limits(), before);
    }
}
