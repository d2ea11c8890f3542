//! A QUIC client, and the corruption applied to its datagrams before the host receives them.

use super::host::{ADDRESS, Host};
use engine::time::Mono;
use sim::quic::plain::Packet;
use sim::quic::{Client, Tuning};
use std::collections::VecDeque;
use std::net::SocketAddr;
use transport_quic::STEERING_BYTE;
use transport_quic::congestion::Congestion;

const TUNING: Tuning = Tuning { congestion: Congestion::Cubic, window_bytes: 32 << 10, silence_ms: 30_000 };

/// The number of sent datagrams that are kept for replay.
const KEPT_MAX: usize = 32;

/// How one datagram is corrupted. Except after truncation, its last packet keeps a valid authentication tag.
pub(super) enum Corruption {
    Inject(Vec<u8>),
    Payload(usize, Vec<u8>),
    Header(usize, Vec<u8>),
    Truncate(usize),
}

pub(super) struct Peer {
    pub(super) client: Client,
    pub(super) address: SocketAddr,
    pub(super) drops_incoming: bool,
    /// Pending corruptions in order, each with the number of datagrams to let through first.
    pub(super) corruptions: VecDeque<(u8, Corruption)>,
    /// The datagrams sent, newest first and uncorrupted.
    sent: VecDeque<Vec<u8>>,
    /// The seed of the current connection. It is unique, and so are the connection ids derived from it.
    seed: u64,
}

impl Peer {
    /// Each peer must start at a different port, from which its seed is derived.
    pub(super) fn new(address: SocketAddr, now: Mono) -> Peer {
        let seed = u64::from(address.port()) << 32;
        let client = Client::connect(ADDRESS, TUNING, seed, now);
        Peer { client, address, drops_incoming: false, corruptions: VecDeque::new(), sent: VecDeque::new(), seed }
    }

    pub(super) fn connect(&mut self, now: Mono) {
        self.seed += 1;
        self.client = Client::connect(ADDRESS, TUNING, self.seed, now);
    }

    pub(super) fn write(&mut self, stream: u32, bytes: &[u8]) {
        if self.client.open(stream) {
            self.client.write(stream, bytes);
        }
    }

    pub(super) fn earlier(&self, back: usize) -> &[u8] {
        &self.sent[back % self.sent.len()]
    }

    pub(super) fn receive(&mut self, to: SocketAddr, datagram: &[u8], now: Mono) {
        if to == self.address && !self.drops_incoming {
            self.client.receive(datagram, now);
        }
    }

    pub(super) fn send(&mut self, host: &mut Host, now: Mono) {
        if self.client.due().is_none_or(|at| now < at) {
            return;
        }
        for datagram in self.client.turn(now) {
            let corrupted = match self.corruptions.front_mut() {
                Some((to_skip @ 1.., _)) => {
                    *to_skip -= 1;
                    None
                }
                _ => self.corruptions.pop_front().map(|(_, corruption)| corruption.apply(&datagram)),
            };
            host.receive(self.address, corrupted.as_ref().unwrap_or(&datagram), now);
            self.sent.push_front(datagram);
            self.sent.truncate(KEPT_MAX);
        }
    }
}

impl Corruption {
    fn apply(self, datagram: &[u8]) -> Vec<u8> {
        let mut packets = Packet::all_of(datagram).expect("the client has sealed them");
        let last = packets.last_mut().expect("a datagram has a packet");
        let is_long = last.header[0] & STEERING_BYTE.flag != 0;
        match self {
            // A long header states the length, which must stay.
            Corruption::Inject(frames) if is_long => overwrite(&mut last.payload, 0, &frames),
            Corruption::Inject(frames) => last.payload = [&frames[..], &last.payload].concat(),
            Corruption::Payload(at, bytes) => overwrite(&mut last.payload, at, &bytes),
            Corruption::Header(at, bytes) => overwrite(&mut last.header, at, &bytes),
            Corruption::Truncate(len) => return datagram[..len.min(datagram.len())].to_vec(),
        }
        packets.iter().flat_map(Packet::sealed).collect()
    }
}

fn overwrite(part: &mut [u8], at: usize, bytes: &[u8]) {
    let at = at % part.len().max(1);
    part[at..].iter_mut().zip(bytes).for_each(|(old, new)| *old = *new);
}
