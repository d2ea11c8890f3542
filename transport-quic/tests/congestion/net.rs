//! Flows, each a client and a server, over one shared path under a virtual clock. Nothing sleeps and no socket is
//! opened.

use crate::client::Client;
use crate::link::{Counters, Link, Shape};
use crate::server::Server;
use engine::time::Mono;
use std::time::{Duration, Instant};
use transport::server::ServerTransport;
use transport_quic::congestion::Congestion;
use transport_quic::tls::Identity;

pub(crate) const CLIENT: ([u8; 4], u16) = ([10, 0, 0, 1], 40_000);
pub(crate) const SERVER: ([u8; 4], u16) = ([10, 0, 0, 9], 9092);
pub(crate) const FRAME_BYTES_MAX: usize = 256 << 10;

/// A client's workload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) request_bytes: usize,
    pub(crate) response_bytes: usize,
    /// Requests in flight on each busy channel.
    pub(crate) depth: usize,
    pub(crate) channels: usize,
    pub(crate) idle_channels: usize,
}

/// Saturates the path towards the server.
pub(crate) const PRODUCE: Load =
    Load { request_bytes: FRAME_BYTES_MAX, response_bytes: 8, depth: 48, channels: 1, idle_channels: 0 };
/// Saturates the path towards the client.
pub(crate) const FETCH: Load = Load { request_bytes: 8, response_bytes: FRAME_BYTES_MAX, ..PRODUCE };

pub(crate) struct Net {
    /// May change between runs.
    pub(crate) shape: Shape,
    start: Instant,
    now: Mono,
    up: Link,
    down: Link,
    flows: Vec<(Client, Server)>,
    first: usize,
    seed: u8,
}

/// The measurements of a run.
#[derive(Debug)]
pub(crate) struct Measured {
    /// What both ends of each flow have read, in megabits per second.
    pub(crate) goodput: Vec<f64>,
    /// The mean wait in the queue of the busier direction.
    pub(crate) queue_ms: f64,
    /// The fraction of packets that this queue dropped.
    pub(crate) dropped: f64,
}

impl Net {
    /// A path with one flow.
    pub(crate) fn new(shape: Shape, congestion: Congestion, load: Load, seed: u8) -> Net {
        let (up, down) = (Link::new(seed.into()), Link::new(!u64::from(seed)));
        let mut net = Net { shape, start: Instant::now(), now: Mono(0), up, down, flows: Vec::new(), first: 0, seed };
        net.add(congestion, load);
        net
    }

    /// Adds a flow that begins now.
    pub(crate) fn add(&mut self, congestion: Congestion, load: Load) {
        // Ed25519 signatures have a fixed length, so handshake packets have the same size in every run.
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let mut params = rcgen::CertificateParams::new(["localhost".into()]).unwrap();
        params.serial_number = Some(1.into());
        let certificate = params.self_signed(&key).unwrap();
        let identity = Identity::from_pem(certificate.pem().as_bytes(), key.serialize_pem().as_bytes()).unwrap();
        let client = Client::new(self.instant(), &certificate.pem(), congestion, load, self.seed);
        self.flows.push((client, Server::new(identity, congestion, self.seed)));
    }

    /// Sets the number of requests that each client keeps in flight.
    pub(crate) fn set_depth(&mut self, depth: usize) {
        for (client, _) in &mut self.flows {
            client.load.depth = depth;
            client.read_and_send();
        }
    }

    /// Advances the virtual clock by `ms`, and returns the measurements of that interval.
    pub(crate) fn run_ms(&mut self, ms: u64) -> Measured {
        (self.up.counters, self.down.counters) = (Counters::default(), Counters::default());
        let (before, end): (Vec<u64>, _) = (self.read_bytes().collect(), self.now.plus_millis(ms));
        while self.now < end {
            self.turn();
        }
        let mbit = |(after, before): (u64, u64)| (after - before) as f64 * 8e-3 / ms as f64;
        let counters = std::cmp::max_by_key(&self.up.counters, &self.down.counters, |counters| counters.queued);
        Measured {
            goodput: self.read_bytes().zip(before).map(mbit).collect(),
            queue_ms: counters.waited_ns as f64 / 1e6 / counters.queued as f64,
            dropped: counters.dropped as f64 / (counters.queued + counters.dropped) as f64,
        }
    }

    fn read_bytes(&self) -> impl Iterator<Item = u64> {
        self.flows.iter().map(|(client, server)| client.read_bytes + server.transport.counters().received_bytes)
    }

    fn instant(&self) -> Instant {
        self.start + Duration::from_nanos(self.now.0)
    }

    fn turn(&mut self) {
        let (now, instant) = (self.now, self.instant());
        while let Some((flow, datagram)) = self.up.receive(now) {
            self.flows[flow].1.arrived.push(datagram);
        }
        while let Some((flow, datagram)) = self.down.receive(now) {
            self.flows[flow].0.quic.receive(&datagram, instant);
        }
        // Flows take turns at being first: the last one finds the queue fuller.
        self.first = (self.first + 1) % self.flows.len();
        for flow in (self.first..self.flows.len()).chain(0..self.first) {
            let (client, server) = &mut self.flows[flow];
            client.turn(instant, &mut |datagram| self.up.send(now, &self.shape, flow, datagram));
            server.turn(now, &mut |datagram| self.down.send(now, &self.shape, flow, datagram));
        }
        self.now = now + self.shape.turn;
    }
}
