//! Fetches that ask for more from disk than a shard has memory for, in virtual time. If this breaks, a fetch waits for memory
//! that it holds itself, and a lagging consumer gets one response per timeout.

#![allow(clippy::unwrap_used, reason = "a broken set-up should fail its test")]

use broker::BrokerSettings;
use broker::config::Values;
use broker::settings::ListenerSettings;
use engine::io::sim::{Rng, SimPeer, SimWorld};
use engine::log::LogLimits;
use engine::time::Mono;
use node::cold::WAIT_MS;
use protocol::Records;
use protocol::batch::BatchBuilder;
use protocol::client::{Answer, Api, InFlight};
use protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use sim::cluster::process::{DATA, Phase, Process, Setup};
use std::path::Path;

/// Each has one batch. On two shards that is still more than the 1 MiB that a shard has for reads here.
const PARTITIONS: i32 = 32;
const BATCH_BYTES: usize = 100_000;

#[test]
fn a_fetch_does_not_wait_for_its_own_memory() {
    check(1, 11);
}

/// Before version 3, the first batch of every partition is exempt from the size limits.
#[test]
fn a_legacy_fetch_does_not_wait_for_its_own_memory() {
    check(1, 2);
}

#[test]
fn fetches_on_two_shards_do_not_wait_for_each_other() {
    check(2, 11);
}

/// One consumer per shard reads all partitions. Every fetch makes progress, and none runs into the timeout.
fn check(shards: usize, version: i16) {
    let mut node = Node::with_cold_topic(shards);
    let mut consumers: Vec<_> = (0..shards).map(|_| (node.connect(), Vec::from_iter(0..PARTITIONS))).collect();

    while !consumers.is_empty() {
        let timeout = node.world.now().plus_millis(WAIT_MS);
        let sent: Vec<_> = consumers.iter().map(|(peer, unread)| send(peer, version, &fetch(unread))).collect();
        for ((peer, unread), in_flight) in consumers.iter_mut().zip(sent) {
            let response = node.receive::<FetchRequest<'static>>(peer, &in_flight);
            let count = unread.len();
            for partition in &response.read().responses[0].partitions {
                assert_eq!(partition.error_code, 0);
                if partition.records.bytes().is_some_and(|records| records.len() > BATCH_BYTES) {
                    unread.retain(|index| *index != partition.partition_index);
                }
            }
            assert!((1..PARTITIONS as usize).contains(&(count - unread.len())), "the budget allows some, not all");
        }

        assert!(node.world.now() < timeout, "a fetch waited for memory until its timeout");
        consumers.retain(|(_, unread)| !unread.is_empty());
    }
}

struct Node {
    world: SimWorld,
    process: Process,
}

impl Node {
    fn with_cold_topic(shards: usize) -> Node {
        let listener =
            ListenerSettings { name: "PLAINTEXT".to_owned(), bind: ([127, 0, 0, 1], 9092).into(), advertised: None };
        let statics = Values::from([("log.retention.ms".to_owned(), "-1".to_owned())]);
        let mut broker = BrokerSettings::new(1, vec![listener], statics);
        broker.cluster_id = Some("a simulated cluster 00".to_owned());
        let log_limits = LogLimits { segment_bytes_max: 256 << 10, ..LogLimits::default() };
        let setup = Setup { shards, folders: 1, log_limits, network_bytes: 4 << 20, quic: None, broker };

        let world = SimWorld::new(1);
        world.take_the_clock();
        world.write_file(Path::new(DATA[0]).join(".keep"), b"").unwrap();
        let mut node = Node::start(world, &setup);
        node.fill();

        // After a restart, no batch is in memory.
        node.process.request_stop();
        node.run_until(|process| process.phase() == Phase::Ended);
        drop(node.process);
        Node::start(node.world, &setup)
    }

    fn start(world: SimWorld, setup: &Setup) -> Node {
        let process = Process::start(&world, setup, Rng::new(world.now().0));
        let mut node = Node { world, process };
        node.run_until(|process| process.phase() == Phase::Serving);
        node
    }

    fn fill(&mut self) {
        let peer = self.connect();
        let topic = CreatableTopic {
            name: "t".into(),
            num_partitions: PARTITIONS,
            replication_factor: 1,
            ..Default::default()
        };
        let sent =
            send(&peer, 5, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false });
        assert_eq!(self.receive::<CreateTopicsRequest<'static>>(&peer, &sent).read().topics[0].error_code, 0);

        let mut builder = BatchBuilder::new();
        builder.append(0, None, Some(&vec![b'v'; BATCH_BYTES]), &[]);
        let batch = builder.build();
        for index in 0..PARTITIONS {
            let partition = PartitionProduceData { index, records: Records::Bytes(&batch), ..Default::default() };
            let topic = TopicProduceData { name: "t".into(), partition_data: vec![partition], ..Default::default() };
            let request =
                ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 10_000, topic_data: vec![topic] };
            let response = self.receive::<ProduceRequest<'static>>(&peer, &send(&peer, 7, &request));
            assert_eq!(response.read().responses[0].partition_responses[0].error_code, 0);
        }
    }

    fn connect(&self) -> SimPeer {
        self.world.connect(self.process.listeners[0]).unwrap()
    }

    fn receive<Q: Api>(&mut self, peer: &SimPeer, in_flight: &InFlight) -> Answer<Q> {
        let mut bytes = Vec::new();
        self.run_until(|_| {
            bytes.extend(peer.read(1 << 20));
            bytes.split_first_chunk().is_some_and(|(size, frame)| frame.len() == u32::from_be_bytes(*size) as usize)
        });
        Answer::new(in_flight, bytes.split_off(4)).unwrap()
    }

    fn run_until(&mut self, mut is_done: impl FnMut(&Process) -> bool) {
        let end = self.world.now().plus_millis(60_000);
        while !is_done(&self.process) {
            let now = self.world.now();
            assert!(now < end, "stuck in {:?}: {:?}", self.process.phase(), self.process.failure());
            if !self.process.step(&self.world) {
                self.world.advance_to(self.world.next_time().unwrap_or(end).clamp(Mono(now.0 + 1), now.plus_millis(1)));
            }
        }
    }
}

fn send<Q: Api>(peer: &SimPeer, version: i16, request: &Q) -> InFlight {
    let in_flight = InFlight { key: Q::KEY, version, correlation_id: 0 };
    peer.write(&in_flight.frame("test", |writer| request.encode(writer, version)).unwrap());
    in_flight
}

/// With the Java consumer's default limits.
fn fetch(partitions: &[i32]) -> FetchRequest<'static> {
    let wanted = |&partition: &i32| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic =
        FetchTopic { topic: "t".into(), partitions: partitions.iter().map(wanted).collect(), ..Default::default() };
    FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 50 << 20, topics: vec![topic], ..Default::default() }
}
