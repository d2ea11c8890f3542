//! A model of one direction of a path. It is deterministic: the same seed and calls lose the same packets.
//!
//! ```text
//!   send -> | queue: at most `queue_bytes` | -> transmitter: `mbit` -> `loss` -> half of `rtt` -> receive
//! ```
//! A lost packet has already used the transmitter, as on a radio link, so loss costs capacity.

use bytes::BytesMut;
use engine::time::Mono;
use std::collections::VecDeque;
use std::time::Duration;

/// IPv4 and UDP headers, which the link carries too.
const HEADER_BYTES: usize = 28;
/// The extra delay of a reordered packet.
const REORDERED_NS: u64 = 8_000_000;

/// The properties of a path, in both directions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) rtt: Duration,
    /// Megabits per second.
    pub(crate) mbit: f64,
    /// The size of the drop-tail queue.
    pub(crate) queue_bytes: usize,
    /// The probability that a packet is lost.
    pub(crate) loss: f64,
    /// The probability that a packet arrives [`REORDERED_NS`] late.
    pub(crate) reordered: f64,
    /// Larger IP packets are dropped silently.
    pub(crate) mtu: usize,
    /// The interval at which hosts handle packets and timers.
    pub(crate) turn: Duration,
}

/// Packet counters.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) queued: u64,
    /// Dropped by the full queue.
    pub(crate) dropped: u64,
    /// The sum of all waits in the queue.
    pub(crate) waited_ns: u64,
}

/// Carries datagrams, each with the number of its flow.
pub(crate) struct Link {
    pub(crate) counters: Counters,
    random: u64,
    /// When all that is queued will have been transmitted.
    free_at_ns: u64,
    in_flight: VecDeque<(u64, usize, BytesMut)>,
}

impl Link {
    pub(crate) fn new(seed: u64) -> Link {
        Link { counters: Counters::default(), random: seed, free_at_ns: 0, in_flight: VecDeque::new() }
    }

    pub(crate) fn send(&mut self, now: Mono, shape: &Shape, flow: usize, datagram: &[u8]) {
        if datagram.len() + HEADER_BYTES > shape.mtu {
            return;
        }
        let ns_of = |bytes: usize| (bytes as f64 * 8e3 / shape.mbit) as u64;
        let wait_ns = self.free_at_ns.saturating_sub(now.0);
        if wait_ns > ns_of(shape.queue_bytes) {
            self.counters.dropped += 1;
            return;
        }
        self.counters.queued += 1;
        self.counters.waited_ns += wait_ns;
        self.free_at_ns = now.0 + wait_ns + ns_of(datagram.len() + HEADER_BYTES);
        if self.draw() >= shape.loss {
            let late_ns = if shape.reordered > 0.0 && self.draw() < shape.reordered { REORDERED_NS } else { 0 };
            let at_ns = self.free_at_ns + shape.rtt.as_nanos() as u64 / 2 + late_ns;
            let before = self.in_flight.iter().rposition(|(other_ns, ..)| *other_ns <= at_ns);
            self.in_flight.insert(before.map_or(0, |index| index + 1), (at_ns, flow, datagram.into()));
        }
    }

    /// The next datagram that has arrived by now.
    pub(crate) fn receive(&mut self, now: Mono) -> Option<(usize, BytesMut)> {
        self.in_flight.pop_front_if(|(at_ns, ..)| *at_ns <= now.0).map(|(_, flow, datagram)| (flow, datagram))
    }

    /// Returns a random number in `0..1`, from SplitMix64.
    fn draw(&mut self) -> f64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let z = (self.random ^ (self.random >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        ((z ^ (z >> 31)) >> 11) as f64 / (1u64 << 53) as f64
    }
}

#[test]
fn packets_are_lost_at_the_configured_rate() {
    let (mut link, shape) = (Link::new(7), Shape { loss: 0.02, ..crate::table::LONG });
    (0..40_000).for_each(|_| link.send(Mono(0), &shape, 0, &[]));
    assert!((720..880).contains(&(40_000 - link.in_flight.len())));
}
