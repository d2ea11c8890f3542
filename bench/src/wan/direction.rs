//! One direction of a WAN link: delays or drops each packet. It does no I/O, and is deterministic for a seed.

use std::time::Duration;

/// The properties of a link.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// The round-trip time.
    pub round_trip: Duration,
    /// The bandwidth for IP packets, in each direction.
    pub bytes_per_s: f64,
    /// The packet loss rate.
    pub loss: f64,
    /// The mean number of consecutive packets in a loss. With 1, losses are independent.
    pub burst: f64,
    /// Whether the link is down.
    pub is_down: bool,
}

/// A drop-tail queue of one bandwidth-delay product, followed by a rate limit, random loss and a delay.
#[derive(Debug)]
pub(super) struct Direction {
    random: u64,
    is_in_burst: bool,
    /// When the last queued packet has been transmitted.
    free_at: Duration,
}

impl Direction {
    pub(super) fn new(seed: u64) -> Direction {
        Direction { random: seed, is_in_burst: false, free_at: Duration::ZERO }
    }

    /// The arrival time of a packet that is sent `now`, or `None` if it is dropped.
    pub(super) fn send(&mut self, shape: &Shape, now: Duration, bytes: usize) -> Option<Duration> {
        if shape.is_down || self.free_at > now + shape.round_trip {
            return None;
        }
        // A lost packet still consumes bandwidth.
        self.free_at = self.free_at.max(now) + Duration::from_secs_f64(bytes as f64 / shape.bytes_per_s);
        // The Gilbert model: one state loses every packet, and the other none.
        let probability = match self.is_in_burst {
            _ if shape.burst <= 1.0 => shape.loss,
            true => 1.0 - 1.0 / shape.burst,
            false => shape.loss / (1.0 - shape.loss) / shape.burst,
        };
        self.is_in_burst = self.draw(probability);
        (!self.is_in_burst).then_some(self.free_at + shape.round_trip / 2)
    }

    /// True with this probability.
    pub(super) fn draw(&mut self, probability: f64) -> bool {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.random >> 32) as f64) < probability * 2_f64.powi(32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINK: Shape =
        Shape { round_trip: Duration::from_millis(100), bytes_per_s: 1e6, loss: 0.0, burst: 1.0, is_down: false };

    #[test]
    fn a_burst_is_paced_and_what_the_queue_cannot_hold_is_dropped() {
        let mut direction = Direction::new(1);
        let arrivals: Vec<_> =
            (0..200).filter_map(|_| direction.send(&LINK, Duration::ZERO, 1_000)).map(|at| at.as_millis()).collect();
        assert!(arrivals.into_iter().eq(51..=151));
        assert_eq!(direction.send(&Shape { is_down: true, ..LINK }, Duration::from_secs(1), 1_000), None);
    }

    #[test]
    fn losses_have_the_configured_rate_and_burst_length() {
        for burst in [1.0, 4.0] {
            let (mut direction, shape) = (Direction::new(1), Shape { loss: 0.02, burst, ..LINK });
            let lost: Vec<bool> =
                (0..200_000).map(|n| direction.send(&shape, Duration::from_secs(n), 1_000).is_none()).collect();
            let count = lost.iter().filter(|is_lost| **is_lost).count() as f64;
            let runs = lost.windows(2).filter(|pair| pair == &[false, true]).count() as f64;
            assert!(
                (3_600.0..4_400.0).contains(&count) && (count / runs / burst - 1.0).abs() < 0.1,
                "{count} in {runs} runs"
            );
        }
    }
}
