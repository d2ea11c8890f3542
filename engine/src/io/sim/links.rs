//! The ways between the machines of a world: how long packets take, how many are lost, and whether any get through.

use super::rng::Rng;
use crate::time::Mono;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// A million, which odds are counted in.
const MILLION: u64 = 1_000_000;

/// The way from one machine to another; the way back is another link.
#[derive(Clone, Debug)]
pub struct SimLink {
    /// How long a packet takes, in nanoseconds. Each draws its own time: datagrams overtake each other, and connections wait for
    /// what is missing.
    pub latency_ns: Range<u64>,
    /// How many packets are lost, per million. A connection sends them again, a datagram is gone.
    pub lost_ppm: u64,
    /// How many datagrams arrive twice, per million.
    pub doubled_ppm: u64,
    /// How many of a connection's segments arrive with other bytes, per million: what a peer with a bug sends.
    pub garbled_ppm: u64,
    /// Nothing gets through: with the way back cut too, this is a partition.
    pub is_cut: bool,
    /// As behind a firewall: connections and datagram flows that are opened this way carry nothing, and those opened the other way work.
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

    /// Draws nothing where none is lost.
    pub(super) fn loses(&self, rng: &mut Rng) -> bool {
        self.lost_ppm > 0 && rng.below(MILLION) < self.lost_ppm
    }

    /// Mostly a byte is a little off, or what could be a number becomes an extreme one: then the frame can still be read.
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

    pub(super) fn doubles(&self, rng: &mut Rng) -> bool {
        self.doubled_ppm > 0 && rng.below(MILLION) < self.doubled_ppm
    }
}

/// Links by where they begin and end; one that nobody has changed is as usual.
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
