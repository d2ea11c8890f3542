//! One simulated node without faults, for tests that script their own requests.

#![allow(clippy::unwrap_used, reason = "a broken set-up should fail its test")]

use crate::counting::allocations;
use broker::BrokerSettings;
use broker::config::Values;
use broker::settings::ListenerSettings;
use engine::io::sim::{Rng, SimPeer, SimWorld};
use engine::log::LogLimits;
use engine::time::Mono;
use protocol::Uuid;
use protocol::client::{Answer, Api, InFlight};
use protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use sim::cluster::process::{DATA, Phase, Process, Setup};
use std::path::Path;

pub(crate) fn setup(shards: usize) -> Setup {
    let listener =
        ListenerSettings { name: "PLAINTEXT".to_owned(), bind: ([127, 0, 0, 1], 9092).into(), advertised: None };
    let statics = Values::from([("log.retention.ms".to_owned(), "-1".to_owned())]);
    let mut broker = BrokerSettings::new(1, vec![listener], statics);
    broker.cluster_id = Some("a simulated cluster 00".to_owned());
    let log_limits = LogLimits { segment_bytes_max: 256 << 10, ..LogLimits::default() };
    Setup { shards, folders: 1, log_limits, network_bytes: 4 << 20, quic: None, broker }
}

pub(crate) struct Node {
    pub(crate) world: SimWorld,
    process: Process,
    /// Heap allocations in the turns of its shards.
    pub(crate) allocations: u64,
}

impl Node {
    pub(crate) fn new(setup: &Setup) -> Node {
        let world = SimWorld::new(1);
        world.take_the_clock();
        world.write_file(Path::new(DATA[0]).join(".keep"), b"").unwrap();
        Node::start(world, setup)
    }

    pub(crate) fn restart(mut self, setup: &Setup) -> Node {
        self.process.request_stop();
        self.run_until(|process| process.phase() == Phase::Ended);
        drop(self.process);
        Node::start(self.world, setup)
    }

    fn start(world: SimWorld, setup: &Setup) -> Node {
        let process = Process::start(&world, setup, Rng::new(world.now().0));
        let mut node = Node { world, process, allocations: 0 };
        node.run_until(|process| process.phase() == Phase::Serving);
        node
    }

    /// Creates the topic `t`, and returns its id.
    pub(crate) fn create_topic(&mut self, peer: &SimPeer, num_partitions: i32) -> Uuid {
        let topic = CreatableTopic { name: "t".into(), num_partitions, replication_factor: 1, ..Default::default() };
        let sent =
            send(peer, 7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false });
        let response = self.receive::<CreateTopicsRequest<'static>>(peer, &sent);
        let created = &response.read().topics[0];
        assert_eq!(created.error_code, 0);
        created.topic_id
    }

    pub(crate) fn connect(&self) -> SimPeer {
        self.world.connect(self.process.listeners[0]).unwrap()
    }

    pub(crate) fn receive<Q: Api>(&mut self, peer: &SimPeer, in_flight: &InFlight) -> Answer<Q> {
        Answer::new(in_flight, self.receive_frames(peer, 1).remove(0)).unwrap()
    }

    /// Waits for exactly `count` responses, and returns them without their length prefixes.
    pub(crate) fn receive_frames(&mut self, peer: &SimPeer, count: usize) -> Vec<Vec<u8>> {
        let (mut bytes, mut frames) = (Vec::new(), Vec::new());
        self.run_until(|_| {
            bytes.extend(peer.read(1 << 20));
            while let Some((size, rest)) = bytes.split_first_chunk()
                && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*size) as usize)
            {
                frames.push(frame.to_vec());
                bytes = rest.to_vec();
            }
            frames.len() == count && bytes.is_empty()
        });
        frames
    }

    fn run_until(&mut self, mut is_done: impl FnMut(&Process) -> bool) {
        let end = self.world.now().plus_millis(60_000);
        while !is_done(&self.process) {
            let now = self.world.now();
            assert!(now < end, "stuck in {:?}: {:?}", self.process.phase(), self.process.failure());
            let before = allocations();
            let has_run = self.process.step(&self.world);
            self.allocations += allocations() - before;
            if !has_run {
                self.world.advance_to(self.world.next_time().unwrap_or(end).clamp(Mono(now.0 + 1), now.plus_millis(1)));
            }
        }
    }
}

pub(crate) fn send<Q: Api>(peer: &SimPeer, version: i16, request: &Q) -> InFlight {
    let in_flight = InFlight { key: Q::KEY, version, correlation_id: 0 };
    peer.write(&in_flight.frame("test", |writer| request.encode(writer, version)).unwrap());
    in_flight
}
