//! The network links between simulated machines: latency, loss, partitions and bandwidth.

use super::rng::Rng;
use crate::time::Mono;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// Probabilities are in parts per million.
const MILLION: u64 = 1_000_000;

/// One direction of the link between two machines.
#[derive(Clone, Debug)]
pub struct SimLink {
    /// A packet's latency, in nanoseconds. It is drawn at random for each packet, so datagrams are reordered, and TCP
    /// waits for earlier segments.
    pub latency_ns: Range<u64>,
    /// The packet loss rate, per million. TCP retransmits; a datagram is lost.
    pub lost_ppm: u64,
    /// How many datagrams arrive twice, per million.
    pub doubled_ppm: u64,
    /// How many TCP segments are corrupted, per million, as if by a buggy peer.
    pub garbled_ppm: u64,
    /// The link drops everything. With the reverse link down too, this is a network partition.
    pub is_cut: bool,
    /// A stateful firewall: connections and datagram flows that are initiated in this direction carry nothing.
    pub blocks_calls: bool,
}

impl Default for SimLink {
    fn default() -> SimLink {
        SimLink {
            latency_ns: 50_000..250_000,
            lost_ppm: 0,
            doubled_ppm: 0,
            garbled_ppm: 0,
            is_cut: false,
            blocks_calls: false,
        }
    }
}

impl SimLink {
    /// From a machine to itself.
    fn loopback() -> SimLink {
        SimLink { latency_ns: 1_000..50_000, ..SimLink::default() }
    }

    /// Draws whether a packet is lost. A lossless link uses no random number.
    pub(super) fn loses(&self, rng: &mut Rng) -> bool {
        self.lost_ppm > 0 && rng.below(MILLION) < self.lost_ppm
    }

    /// Changes one byte slightly, or overwrites four or eight bytes with an extreme integer value, so that the frame
    /// usually still parses.
    pub(super) fn garble(&self, bytes: &mut [u8], rng: &mut Rng) {
        if self.garbled_ppm == 0 || rng.below(MILLION) >= self.garbled_ppm {
            return;
        }
        let at = rng.below(bytes.len() as u64) as usize;
        let (first, rest) = [(0x7f, 0xff), (0x80, 0), (0xff, 0xff), (0, 0)][rng.below(4) as usize];
        match rng.below(5) {
            0 => bytes[at] = bytes[at].wrapping_add([1, 2, 0xfe, 0xff][rng.below(4) as usize]),
            1 => bytes[at] ^= 1 << rng.below(8),
            _ => {
                bytes[at..].iter_mut().take(if rng.coin() { 4 } else { 8 }).for_each(|byte| *byte = rest);
                bytes[at] = first;
            }
        }
    }

    pub(super) fn duplicates(&self, rng: &mut Rng) -> bool {
        self.doubled_ppm > 0 && rng.below(MILLION) < self.doubled_ppm
    }
}

/// Links by source and destination machine. A missing entry has the defaults.
#[derive(Default)]
pub(super) struct Links {
    by_ends: BTreeMap<(usize, usize), SimLink>,
    pub(super) bottlenecks: Vec<Bottleneck>,
}

/// A FIFO queue that everything from one set of machines to another passes through.
pub(super) struct Bottleneck {
    pub(super) from: Vec<usize>,
    pub(super) to: Vec<usize>,
    pub(super) bytes_per_s: u64,
    pub(super) buffer: Duration,
    pub(super) busy_until: Mono,
}

impl Bottleneck {
    pub(super) fn is_full(&self, now: Mono) -> bool {
        self.busy_until > now + self.buffer
    }

    /// Returns the time until these bytes have passed.
    pub(super) fn enqueue(&mut self, bytes: usize, now: Mono) -> Duration {
        self.busy_until =
            self.busy_until.max(now) + Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.bytes_per_s);
        self.busy_until.since(now)
    }
}

impl Links {
    pub(super) fn link(&mut self, from: usize, to: usize) -> &mut SimLink {
        let usual = || if from == to { SimLink::loopback() } else { SimLink::default() };
        self.by_ends.entry((from, to)).or_insert_with(usual)
    }

    pub(super) fn bottleneck(&mut self, from: usize, to: usize) -> Option<&mut Bottleneck> {
        self.bottlenecks.iter_mut().rfind(|it| it.from.contains(&from) && it.to.contains(&to))
    }
}
