//! One direction of a long line: what becomes of each packet. No I/O, and the same for a seed.

use std::time::Duration;

/// What a line is like.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// There and back.
    pub round_trip: Duration,
    /// Of IP packets, in each direction.
    pub bytes_per_s: f64,
    /// Share of the packets that are lost on the way.
    pub loss: f64,
    /// So many in a row on average; 1 loses each by itself.
    pub burst: f64,
    /// Nothing gets through.
    pub is_cut: bool,
}

/// A queue of one round trip's bytes, a rate, then losses and a delay.
#[derive(Debug)]
pub(super) struct Way {
    random: u64,
    is_in_burst: bool,
    /// When all that was queued has left.
    free_at: Duration,
}

impl Way {
    pub(super) fn new(seed: u64) -> Way {
        Way { random: seed, is_in_burst: false, free_at: Duration::ZERO }
    }

    /// When a packet of so many bytes arrives that is sent `now`, if it does.
    pub(super) fn send(&mut self, shape: &Shape, now: Duration, bytes: usize) -> Option<Duration> {
        if shape.is_cut || self.free_at > now + shape.round_trip {
            return None;
        }
        // A packet that is lost has had its time on the line.
        self.free_at = self.free_at.max(now) + Duration::from_secs_f64(bytes as f64 / shape.bytes_per_s);
        // Gilbert's two states: all is lost in the one, nothing in the other.
        let odds = match self.is_in_burst {
            _ if shape.burst <= 1.0 => shape.loss,
            true => 1.0 - 1.0 / shape.burst,
            false => shape.loss / (1.0 - shape.loss) / shape.burst,
        };
        self.is_in_burst = self.draw(odds);
        (!self.is_in_burst).then_some(self.free_at + shape.round_trip / 2)
    }

    /// True with this probability.
    pub(super) fn draw(&mut self, odds: f64) -> bool {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.random >> 32) as f64) < odds * 2_f64.powi(32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINE: Shape =
        Shape { round_trip: Duration::from_millis(100), bytes_per_s: 1e6, loss: 0.0, burst: 1.0, is_cut: false };

    #[test]
    fn a_burst_is_paced_and_what_the_queue_cannot_hold_is_dropped() {
        let mut way = Way::new(1);
        let arrivals: Vec<_> =
            (0..200).filter_map(|_| way.send(&LINE, Duration::ZERO, 1_000)).map(|at| at.as_millis()).collect();
        assert!(arrivals.into_iter().eq(51..=151));
        assert_eq!(way.send(&Shape { is_cut: true, ..LINE }, Duration::from_secs(1), 1_000), None);
    }

    #[test]
    fn losses_have_their_share_and_their_length() {
        for burst in [1.0, 4.0] {
            let (mut way, shape) = (Way::new(1), Shape { loss: 0.02, burst, ..LINE });
            let lost: Vec<bool> =
                (0..200_000).map(|n| way.send(&shape, Duration::from_secs(n), 1_000).is_none()).collect();
            let count = lost.iter().filter(|is_lost| **is_lost).count() as f64;
            let runs = lost.windows(2).filter(|pair| pair == &[false, true]).count() as f64;
            assert!(
                (3_600.0..4_400.0).contains(&count) && (count / runs / burst - 1.0).abs() < 0.1,
                "{count} in {runs} runs"
            );
        }
    }
}
