//! Brokers that replicate from each other in virtual time, for counting work at sizes that the simulator cannot reach. There is no
//! controller and no fault: the test publishes the metadata, and every append is durable at once.

use super::chunk::MemoryChunk;
use super::store::Memory;
use super::world::{Outcome, joined};
use crate::cluster::{ClusterEffect, ClusterInput, LinkId};
use crate::config::resource::ResourceType;
use crate::metadata::record::{self, Record};
use crate::metadata::{MetadataImage, features};
use crate::serve::host::{Effect, Input};
use crate::serve::shard_message::ShardMessage;
use crate::settings::ClusterSettings;
use crate::store::StorageEvent;
use crate::{Broker, BrokerSettings, Chunk, Client, ConnId, Now, ShardId};
use protocol::internal::acknowledgement::is_acknowledgement;
use protocol::messages::RegisterBrokerRecord;
use protocol::messages::metadata_records::{BrokerEndpoint, BrokerFeature};
use protocol::writer::FRAME_LENGTH_BYTES;
use protocol::{ApiKey, Uuid};
use raft::Address;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

const DIRECTORY: Uuid = Uuid([9; 16]);

/// A cluster whose node ids start at 0. A node's port is its id.
#[derive(Debug)]
pub struct Replicas {
    /// All shards of node 0, then those of node 1, and so on.
    pub brokers: Vec<Broker<Memory>>,
    /// The messages between shards so far.
    pub message_count: u64,
    /// The packets between nodes so far: one for each response, and one for the requests that a link sends together.
    pub packet_count: u64,
    /// The bytes of the requests between nodes so far.
    pub request_bytes: u64,
    /// The one-way acknowledgements so far.
    pub one_way_ack_count: u64,
    /// The test's connections that a broker has closed.
    pub closed: Vec<ConnId>,
    shards: usize,
    now: Now,
    /// By [`ConnId`].
    conns: Vec<Conn>,
    links: BTreeMap<(usize, LinkId), ConnId>,
    inputs: VecDeque<(usize, Delivery)>,
}

#[derive(Debug)]
enum Delivery {
    Input(Input<MemoryChunk>),
    Message(ShardId, ShardMessage<MemoryChunk>),
    Store(StorageEvent),
}

/// Like a transport, it hands out one fetch at a time, and delivers responses in order.
#[derive(Debug, Default)]
struct Conn {
    broker: usize,
    /// The other end, unless that is the test.
    link: Option<(usize, LinkId)>,
    next_request: u64,
    next_response: u64,
    /// The first is at the broker.
    fetches: VecDeque<(u64, MemoryChunk)>,
    /// Empty for a request that gets no response.
    responses: BTreeMap<u64, Vec<u8>>,
    /// The broker has dropped it, which the other end learns when it next sends.
    is_reset: bool,
}

impl Replicas {
    /// Registered brokers without topics.
    pub fn new(nodes: i32, shards: u16) -> Replicas {
        Replicas::with(nodes, shards, BrokerSettings::default)
    }

    /// Like [`Replicas::new`], with these settings apart from the node id and the cluster's.
    pub fn with(nodes: i32, shards: u16, settings: fn() -> BrokerSettings) -> Replicas {
        let mut brokers = Vec::new();
        for node_id in 0..nodes {
            let cluster =
                ClusterSettings { directory_ids: vec![DIRECTORY], ..ClusterSettings::new(&Default::default()) };
            let settings = Arc::new(BrokerSettings { node_id, cluster: Some(cluster), ..settings() });
            brokers.extend(
                (0..shards).map(|me| Broker::new(Memory::default(), ShardId(me), shards, Arc::clone(&settings))),
            );
        }
        for broker in &mut brokers {
            broker.store_mut().instant = true;
            broker.adopt_shard_map(Arc::default());
        }

        let (conns, links, inputs) = Default::default();
        let now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };
        let mut replicas = Replicas {
            brokers,
            message_count: 0,
            packet_count: 0,
            request_bytes: 0,
            one_way_ack_count: 0,
            closed: Vec::new(),
            shards: shards.into(),
            now,
            conns,
            links,
            inputs,
        };
        let levels = record::FEATURES.map(|(name, level)| record::feature(name, level));
        replicas.change(&Vec::from_iter(levels.into_iter().chain((0..nodes).map(registration))));
        replicas
    }

    /// Creates a topic with a replica on every node. The nodes lead in turn.
    pub fn topic(&mut self, name: &str, id: Uuid, partitions: i32) {
        let nodes = (self.brokers.len() / self.shards) as i32;
        let mut records = vec![record::topic(name, id)];
        for index in 0..partitions {
            let mut partition = record::partition(id, index, (index..index + nodes).map(|it| it % nodes).collect(), 0);
            if let Record::Partition(state) = &mut partition {
                state.directories = vec![DIRECTORY; state.replicas.len()];
            }
            records.push(partition);
        }
        self.change(&records);
    }

    /// Registers a node as release 0.4 does, which takes no one-way acknowledgements.
    pub fn register_without_one_way_acks(&mut self, broker_id: i32) {
        let mut record = registration(broker_id);
        if let Record::RegisterBroker(broker) = &mut record {
            broker.features.retain(|it| it.name != features::RINGLOG_ONE_WAY_ACKS);
        }
        self.change(&[record]);
    }

    /// Sets a topic's `min.insync.replicas`.
    pub fn set_min_isr(&mut self, topic: &str, min_isr: &str) {
        self.change(&[record::config(ResourceType::Topic, topic, "min.insync.replicas", Some(min_isr))]);
    }

    /// Applies metadata records everywhere.
    pub fn change(&mut self, records: &[Record]) {
        for index in (0..self.brokers.len()).step_by(self.shards) {
            self.brokers[index].handle_input(Input::Tick, self.now);
            let old: &MetadataImage = self.brokers[index].image();
            let new = old.with(records, old.end_offset() + records.len() as i64).expect("the records fit the image");
            self.brokers[index].publish_image(&Arc::new(
                new.with_controller_and_health(Some((0, Address::default())), Default::default()),
            ));
            self.drain(index);
        }
        self.advance(0);
    }

    /// Opens a connection to one of [`Replicas::brokers`].
    pub fn connect(&mut self, broker: usize) -> ConnId {
        let (conn, address) = (ConnId(self.conns.len() as u64), SocketAddr::from(([127, 0, 0, 1], 9092)));
        self.conns.push(Conn { broker, ..Conn::default() });
        self.inputs.push_back((broker, Delivery::Input(Input::Opened { conn, client: Client::new(address, address) })));
        conn
    }

    /// Queues a request for the next [`Replicas::advance`].
    pub fn send(&mut self, conn: ConnId, frame: Vec<u8>) {
        let state = &mut self.conns[conn.0 as usize];
        let (seq, frame) = (state.next_request, MemoryChunk::from_vec(frame));
        state.next_request += 1;
        self.one_way_ack_count += u64::from(is_acknowledgement(&frame));
        if frame.starts_with(&(ApiKey::Fetch as i16).to_be_bytes()) && !is_acknowledgement(&frame) {
            state.fetches.push_back((seq, frame.clone()));
            if state.fetches.len() > 1 {
                return;
            }
        }
        self.inputs.push_back((state.broker, Delivery::Input(Input::Frame { conn, seq, frame })));
    }

    /// Sends a request, whose response must arrive without any time passing.
    pub fn ask(&mut self, conn: ConnId, frame: Vec<u8>) -> Outcome {
        self.send(conn, frame);
        self.advance(0);
        Outcome::Reply(self.conns[conn.0 as usize].responses.pop_first().expect("the request waits for no timer").1)
    }

    /// Makes the appends of one of [`Replicas::brokers`] durable, if the test has turned [`Memory::instant`] off there.
    pub fn flush(&mut self, broker: usize) {
        self.brokers[broker].store_mut().flush();
        self.drain(broker);
        self.advance(0);
    }

    /// Resets the connections between nodes that have no fetch in flight, so that the next request on each fails.
    pub fn reset_unused_links(&mut self) {
        self.conns.iter_mut().for_each(|conn| conn.is_reset |= conn.link.is_some() && conn.fetches.is_empty());
    }

    /// Runs for so many milliseconds.
    pub fn advance(&mut self, ms: u64) {
        let end_ms = self.now.mono_ms + ms;
        loop {
            while let Some((index, input)) = self.inputs.pop_front() {
                match input {
                    Delivery::Input(input) => self.brokers[index].handle_input(input, self.now),
                    Delivery::Message(from, message) => self.brokers[index].handle_message(from, message, self.now),
                    Delivery::Store(event) => self.brokers[index].handle_storage_event(&event, self.now),
                }
                self.drain(index);
            }

            let deadlines = Vec::from_iter(self.brokers.iter().map(|it| it.next_deadline().unwrap_or(u64::MAX)));
            self.now.mono_ms = deadlines.iter().copied().fold(end_ms, u64::min).max(self.now.mono_ms);
            let due = (0..deadlines.len()).filter(|index| deadlines[*index] <= self.now.mono_ms);
            self.inputs.extend(due.map(|index| (index, Delivery::Input(Input::Tick))));
            if self.inputs.is_empty() {
                return;
            }
        }
    }

    fn drain(&mut self, index: usize) {
        let (shard, mut used_links) = (index % self.shards, BTreeSet::new());
        while let Some(effect) = self.brokers[index].poll_shard_effect() {
            match effect {
                Effect::Send { to, msg } => {
                    self.message_count += 1;
                    let input = Delivery::Message(ShardId(shard as u16), msg);
                    self.inputs.push_back((index - shard + usize::from(to.0), input));
                }
                Effect::Reply { conn, seq, parts } => self.respond(conn, seq, joined(parts)),
                Effect::Close { conn, .. } if self.conns[conn.0 as usize].link.is_none() => self.closed.push(conn),
                Effect::NoReply { conn, seq } => self.respond(conn, seq, Vec::new()),
                Effect::Cluster(ClusterEffect::Connect(link, to)) => {
                    assert!(!to.is_controller, "a healthy cluster has nothing to report to its controller");
                    // The session is then on another shard than its partitions.
                    let conn = self.connect(usize::from(to.address.port) * self.shards + (shard + 1) % self.shards);
                    self.conns[conn.0 as usize].link = Some((index, link));
                    self.links.insert((index, link), conn);
                }
                Effect::Cluster(ClusterEffect::Send(link, _))
                    if self.conns[self.links[&(index, link)].0 as usize].is_reset =>
                {
                    let closed = ClusterInput::Closed(link, std::io::ErrorKind::ConnectionReset.into());
                    self.inputs.push_back((index, Delivery::Input(Input::Cluster(closed))));
                }
                Effect::Cluster(ClusterEffect::Send(link, mut frame)) => {
                    self.packet_count += u64::from(used_links.insert(link));
                    self.request_bytes += frame.len() as u64;
                    self.send(self.links[&(index, link)], frame.split_off(FRAME_LENGTH_BYTES));
                }
                Effect::Cluster(ClusterEffect::Close(link)) => {
                    let conn = self.links[&(index, link)];
                    self.inputs
                        .push_back((self.conns[conn.0 as usize].broker, Delivery::Input(Input::Closed { conn })));
                }
                Effect::Cluster(ClusterEffect::StoreHighWatermarks(_))
                | Effect::MetadataPublished
                | Effect::Reconfigured => {}
                effect => unreachable!("{effect:?} is not modelled"),
            }
        }
        let events = self.brokers[index].store_mut().take_storage_events();
        self.inputs.extend(events.into_iter().map(|event| (index, Delivery::Store(event))));
    }

    fn respond(&mut self, conn: ConnId, seq: u64, frame: Vec<u8>) {
        let state = &mut self.conns[conn.0 as usize];
        if state.fetches.front().is_some_and(|(first, _)| *first == seq) {
            state.fetches.pop_front();
            let next = state.fetches.front().cloned();
            self.inputs
                .extend(next.map(|(seq, frame)| (state.broker, Delivery::Input(Input::Frame { conn, seq, frame }))));
        }

        state.responses.insert(seq, frame);
        let Some((peer, link)) = state.link else { return };
        while let Some(frame) = state.responses.remove(&state.next_response) {
            state.next_response += 1;
            if frame.is_empty() {
                continue;
            }
            self.packet_count += 1;
            self.inputs.push_back((
                peer,
                Delivery::Input(Input::Cluster(ClusterInput::Frame(link, MemoryChunk::from_vec(frame)))),
            ));
        }
    }
}

fn registration(broker_id: i32) -> Record {
    let endpoint =
        BrokerEndpoint { name: "PLAINTEXT".into(), host: "node".into(), port: broker_id as u16, ..Default::default() };
    let features = features::registered().map(|(name, ..)| BrokerFeature { name: name.into(), ..Default::default() });
    Record::RegisterBroker(RegisterBrokerRecord {
        broker_id,
        broker_epoch: 1,
        fenced: false,
        end_points: vec![endpoint],
        features: features.collect(),
        ..Default::default()
    })
}
