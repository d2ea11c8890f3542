//! Drives all shards of one broker together. Effects become inputs in an order that the seed chooses. Messages between
//! two shards stay in order, as in a mailbox, and everything else may be reordered.

use super::chunk::MemoryChunk;
use super::store::{Memory, Spoiled};
use crate::cluster::health::Probed;
use crate::cluster::{ClusterEffect, ClusterInput, FoundMetadata};
use crate::config::resource::ResourceType;
use crate::controller::plan::single_node::registration;
use crate::io::{ConnId, Now, ReplyPart, ShardId};
use crate::log_dirs::Volume;
use crate::loggers::Loggers;
use crate::metadata::record::{self, Record};
use crate::metadata::{MetadataImage, shard_of};
use crate::partition::lifecycle::RecoveredLog;
use crate::random::Random;
use crate::serve::host::{Effect, Input};
use crate::serve::shard_message::ShardMessage;
use crate::settings::BrokerSettings;
use crate::store::{Chunk, LogId, LogStorage, ReadRange, StorageEvent};
use crate::{AppendCallback, Broker, Client, PartitionKey};
use protocol::Uuid;
use raft::DiskOp;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The response, without its length prefix.
    Reply(Vec<u8>),
    /// The request has no response.
    NoReply,
    /// The connection was closed, for this reason.
    Close(String),
}

/// An input that is in flight to a shard.
#[derive(Debug)]
enum Underway {
    Read { ticket: u64, log: LogId, range: ReadRange },
    Find { ticket: u64, log: LogId, timestamp: i64 },
    Measure { ticket: u64 },
    Cluster(ClusterInput<MemoryChunk>),
}

/// One broker of several shards, its storage and its clock.
#[derive(Debug)]
pub struct World {
    /// The shards.
    pub brokers: Vec<Broker<Memory>>,
    /// The current time.
    pub now: Now,
    /// Whether [`World::run`] flushes by itself.
    pub flushes: bool,
    /// How often broker configuration changed for others than the broker.
    pub reconfigured: usize,
    /// The most recently applied log levels.
    pub loggers: Loggers,
    /// The control commands that were sent to connections.
    pub controls: Vec<(ConnId, crate::Control)>,
    /// The durable part of the metadata log.
    pub metadata: FoundMetadata,
    /// Its appends since, and whether a flush waits for [`World::flush`].
    unflushed: (Vec<u8>, bool),
    settings: Arc<BrokerSettings>,
    image: Arc<MetadataImage>,
    mail: BTreeMap<(ShardId, ShardId), VecDeque<ShardMessage<MemoryChunk>>>,
    events: Vec<VecDeque<StorageEvent>>,
    disk: Vec<VecDeque<Underway>>,
    outcomes: BTreeMap<(ConnId, u64), Outcome>,
    conns: BTreeMap<ConnId, (usize, u64)>,
    random: Random,
}

/// What [`World::step`] may do next.
#[derive(Clone, Copy, Debug)]
enum Choice {
    Mail(ShardId, ShardId),
    Event(usize),
    Disk(usize),
    Tick(usize),
}

impl World {
    /// A broker of `shards` shards with default settings; `seed` orders what is not ordered.
    pub fn new(shards: u16, seed: u64) -> World {
        World::with(shards, seed, BrokerSettings::default())
    }

    /// As [`World::new`], with these settings.
    pub fn with(shards: u16, seed: u64, settings: BrokerSettings) -> World {
        let cluster_id = settings.cluster_id.clone().or_else(|| Some(Uuid([7; 16]).to_string()));
        let settings = Arc::new(BrokerSettings { cluster_id, ..settings });
        let empty = MetadataImage::new(Arc::clone(&settings));
        let image = Arc::new(empty.with(&[registration(&empty).into()], 0).expect("a broker can register"));

        let mut world = World {
            brokers: Vec::new(),
            now: Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 },
            flushes: true,
            reconfigured: 0,
            loggers: Loggers::default(),
            controls: Vec::new(),
            metadata: FoundMetadata::default(),
            unflushed: Default::default(),
            settings,
            image,
            mail: BTreeMap::new(),
            events: Vec::new(),
            disk: Vec::new(),
            outcomes: BTreeMap::new(),
            conns: BTreeMap::new(),
            random: Random::new(seed),
        };
        world.boot(shards);
        world
    }

    fn boot(&mut self, shards: u16) {
        let start = |shard| Broker::new(Memory::default(), ShardId(shard), shards, Arc::clone(&self.settings));
        self.brokers = (0..shards).map(start).collect();
        self.events = (0..shards).map(|_| VecDeque::new()).collect();
        self.disk = (0..shards).map(|_| VecDeque::new()).collect();
    }

    /// Creates a topic and waits until all shards have it.
    pub fn topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Uuid {
        let id = Uuid(u128::from(self.draw()).to_be_bytes());
        let mut records = vec![record::topic(name, id)];
        records.extend((0..partitions).map(|partition| partition_record(id, partition, 0)));
        records.extend(configs.iter().map(|(key, value)| record::config(ResourceType::Topic, name, key, Some(value))));
        self.change(&records);
        id
    }

    /// Raises the leader epoch of a partition.
    pub fn new_epoch(&mut self, topic: Uuid, partition: i32, epoch: i32) {
        self.change(&[partition_record(topic, partition, epoch)]);
    }

    /// Applies metadata records everywhere.
    pub fn change(&mut self, records: &[Record]) {
        if let Some(controller) = self.brokers[0].controller_host.controller() {
            let mut plan = controller.plan();
            records.iter().for_each(|record| plan.push(record.clone()));
            controller.stage(plan);
            self.image = Arc::clone(controller.uncommitted_image());
            self.brokers[0].drive_controller();
            return self.run();
        }

        // The broker was not started, so the test stands in for its controller.
        let next = self.image.with(records, self.image.end_offset() + records.len() as i64);
        self.image = Arc::new(next.expect("the records fit the image"));
        self.publish();
    }

    fn publish(&mut self) {
        let image = Arc::clone(&self.image);
        self.brokers[0].publish_image(&image);
        self.run();
    }

    /// Opens a connection at a shard.
    pub fn connect(&mut self, shard: usize) -> ConnId {
        self.connect_with(shard, None)
    }

    /// The same with a certificate of this subject.
    pub fn connect_with(&mut self, shard: usize, subject: Option<&str>) -> ConnId {
        let conn = ConnId(self.conns.len() as u64);
        self.conns.insert(conn, (shard, 0));
        let address = SocketAddr::from(([127, 0, 0, 1], 9092));
        let client = Client::new(address, address).with_subject(subject.map(str::to_owned));
        self.brokers[shard].handle_input(Input::Opened { conn, client }, self.now);
        conn
    }

    /// Closes a connection.
    pub fn disconnect(&mut self, conn: ConnId) {
        let (shard, _) = self.conns[&conn];
        self.brokers[shard].handle_input(Input::Closed { conn }, self.now);
    }

    /// Sends a request frame and returns its sequence number on the connection. It does not run the shards.
    pub fn send(&mut self, conn: ConnId, frame: Vec<u8>) -> u64 {
        let (shard, next) = self.conns.get_mut(&conn).expect("the connection is open");
        let shard = *shard;
        let seq = *next;
        *next += 1;
        self.brokers[shard].handle_input(Input::Frame { conn, seq, frame: MemoryChunk::from_vec(frame) }, self.now);
        self.drain(shard);
        seq
    }

    /// How a request ended, if it did.
    pub fn outcome(&self, conn: ConnId, seq: u64) -> Option<&Outcome> {
        self.outcomes.get(&(conn, seq))
    }

    /// Sends a request, runs, and returns how it ended.
    pub fn ask(&mut self, conn: ConnId, frame: Vec<u8>) -> Outcome {
        let seq = self.send(conn, frame);
        self.run();
        self.outcome(conn, seq).cloned().expect("the request has ended")
    }

    /// Lets time pass and ticks every shard.
    pub fn advance(&mut self, ms: u64) {
        self.now.mono_ms += ms;
        self.now.wall_ms += ms as i64;
        for broker in &mut self.brokers {
            broker.handle_input(Input::Tick, self.now);
        }
        self.run();
    }

    /// Tells every shard that the process stops.
    pub fn stop(&mut self) {
        for broker in &mut self.brokers {
            broker.handle_input(Input::Stopping, self.now);
        }
        self.run();
    }

    /// Runs until nothing is in flight.
    pub fn run(&mut self) {
        loop {
            while self.step() {}
            if !self.flushes || !self.is_dirty() {
                return;
            }
            self.flush();
        }
    }

    /// Runs only until this request has completed.
    pub fn run_until_answered(&mut self, conn: ConnId, seq: u64) {
        while self.outcome(conn, seq).is_none() {
            if !self.step() {
                assert!(self.is_dirty(), "nothing is under way");
                self.flush();
            }
        }
    }

    fn is_dirty(&self) -> bool {
        self.unflushed.1 || self.brokers.iter().any(|broker| broker.store().is_dirty())
    }

    /// Makes all appends durable. The shards are notified in [`World::run`].
    pub fn flush(&mut self) {
        if std::mem::take(&mut self.unflushed.1) {
            self.metadata.log.append(&mut self.unflushed.0);
            self.disk[0].push_back(Underway::Cluster(ClusterInput::Disk(Vec::new())));
        }
        for broker in &mut self.brokers {
            broker.store_mut().flush();
        }
    }

    /// Makes the remote states of all tiered logs durable, and runs. Until then their writes stay pending.
    pub fn flush_remote_states(&mut self) {
        for broker in &mut self.brokers {
            broker.store_mut().flush_remote_states();
        }
        self.run();
    }

    /// The shard and log of a partition.
    pub fn log_of(&self, topic: Uuid, partition: i32) -> (usize, LogId) {
        let shard = usize::from(shard_of(topic, partition, self.brokers.len() as u16).0);
        (shard, self.brokers[shard].store().log_of(topic.0, partition).expect("the partition exists"))
    }

    /// Appends a batch of the broker's own, such as a marker, to a partition.
    pub fn append_own(&mut self, topic: Uuid, partition: i32, batch: Vec<u8>) {
        let (shard, _) = self.log_of(topic, partition);
        // No coordinator waits under this number.
        let then = AppendCallback::Group(u64::MAX);
        self.brokers[shard].append_then(PartitionKey { topic, index: partition }, batch, then);
        self.run();
    }

    /// Simulates a power loss: discards what was not durable, and restarts from storage with `shards` shards.
    pub fn restart(&mut self, shards: u16) {
        self.reboot(shards);
        self.publish();
    }

    /// As [`World::restart`] with one shard, after which reads of a partition fail with an I/O error.
    pub fn restart_unreadable(&mut self, topic: Uuid, partition: i32) {
        self.reboot(1);
        let (_, log) = self.log_of(topic, partition);
        self.brokers[0].store_mut().spoiled.push(Spoiled::Io(log));
        self.publish();
    }

    /// The broker has another incarnation id after the next restart, as a new process has.
    pub fn change_incarnation(&mut self) {
        Arc::make_mut(&mut self.settings).incarnation += 1;
    }

    /// As [`World::restart`], with the metadata that the controller wrote into its log.
    pub fn restart_from_metadata(&mut self, shards: u16) {
        self.reboot(shards);
        self.brokers[0].adopt_cluster(self.metadata.clone(), Default::default());
        for broker in &mut self.brokers {
            broker.start(self.now);
        }
        self.run();
    }

    fn reboot(&mut self, shards: u16) {
        let mut logs = Vec::new();
        for broker in self.brokers.drain(..) {
            let mut store = broker.store().clone();
            store.crash();
            logs.extend(store.logs.into_values());
        }
        self.mail.clear();
        self.unflushed = Default::default();
        self.outcomes.clear();
        self.conns.clear();
        self.boot(shards);
        for log in logs {
            let topic_id = Uuid(log.spec.topic_id);
            let partition = log.spec.partition;
            let shard = usize::from(shard_of(topic_id, partition, shards).0);
            let broker = &mut self.brokers[shard];
            let id = <Memory as LogStorage>::create(broker.store_mut(), &log.spec);
            let snapshot = log.snapshot.clone();
            let topic = log.spec.topic.clone();
            broker.store_mut().logs.insert(id, log);
            let upto = snapshot.as_ref().map_or(0, |(upto, _)| *upto);
            let batches = broker.store().batches_from(id, upto);
            broker.adopt(&RecoveredLog { log: id, topic, topic_id, partition, snapshot, batches });
        }
    }

    /// Delivers one pending input, chosen by the seed. Returns false if there is none.
    fn step(&mut self) -> bool {
        for shard in 0..self.brokers.len() {
            self.drain(shard);
        }
        let mut choices: Vec<Choice> = Vec::new();
        choices.extend(
            self.mail.iter().filter(|(_, queue)| !queue.is_empty()).map(|((from, to), _)| Choice::Mail(*from, *to)),
        );
        choices.extend((0..self.events.len()).filter(|shard| !self.events[*shard].is_empty()).map(Choice::Event));
        choices.extend((0..self.disk.len()).filter(|shard| !self.disk[*shard].is_empty()).map(Choice::Disk));
        choices.extend(
            (0..self.brokers.len())
                .filter(|shard| self.brokers[*shard].cluster.wake_ms == 0 || self.brokers[*shard].is_share_state_due())
                .map(Choice::Tick),
        );
        if choices.is_empty() {
            return false;
        }
        let choice = choices[self.draw() as usize % choices.len()];
        let shard = self.deliver(choice);
        self.drain(shard);
        true
    }

    /// Returns the shard that has handled the chosen input.
    fn deliver(&mut self, choice: Choice) -> usize {
        let (shard, input) = match choice {
            Choice::Mail(from, to) => {
                let msg = self.mail.get_mut(&(from, to)).and_then(VecDeque::pop_front).expect("there is mail");
                self.brokers[usize::from(to.0)].handle_message(from, msg, self.now);
                return usize::from(to.0);
            }
            Choice::Tick(shard) => (shard, Input::Tick),
            Choice::Event(shard) => {
                let event = self.events[shard].pop_front().expect("there is an event");
                self.brokers[shard].handle_storage_event(&event, self.now);
                return shard;
            }
            Choice::Disk(shard) => {
                let at = self.draw() as usize % self.disk[shard].len();
                let underway = self.disk[shard].remove(at).expect("a read is under way");
                let store = self.brokers[shard].store();
                let input = match underway {
                    Underway::Cluster(input) => Input::Cluster(input),
                    Underway::Read { ticket, log, range } => {
                        Input::ReadDone { ticket, result: store.read_disk(log, range) }
                    }
                    Underway::Measure { ticket } => {
                        let volume = |total_bytes: u64| Volume { total_bytes, usable_bytes: total_bytes / 2 };
                        let volumes = (1..).take(self.settings.log_dirs.len());
                        Input::DirsMeasured { ticket, volumes: volumes.map(|nth| Some(volume(nth << 30))).collect() }
                    }
                    Underway::Find { ticket, log, timestamp } => {
                        Input::TimestampFound { ticket, result: store.find_time(log, timestamp) }
                    }
                };
                (shard, input)
            }
        };
        self.brokers[shard].handle_input(input, self.now);
        shard
    }

    /// Collects a shard's effects.
    fn drain(&mut self, shard: usize) {
        while let Some(effect) = self.brokers[shard].poll_shard_effect() {
            match effect {
                Effect::Reply { conn, seq, parts } => self.end(conn, seq, Outcome::Reply(joined(parts))),
                Effect::NoReply { conn, seq } => self.end(conn, seq, Outcome::NoReply),
                Effect::Close { conn, seq, reason } => self.end(conn, seq, Outcome::Close(reason)),
                Effect::Control { conn, control } => self.controls.push((conn, control)),
                Effect::Move { .. } | Effect::MetadataPublished | Effect::Telemetry(_) => {}
                Effect::Cluster(effect) => self.act_on_files(effect),
                Effect::Reconfigured => self.reconfigured += 1,
                Effect::Loggers(loggers) => self.loggers = loggers,
                Effect::Send { to, msg } => {
                    let from = ShardId(shard as u16);
                    assert_ne!(from, to, "no shard writes to itself");
                    self.mail.entry((from, to)).or_default().push_back(msg);
                }
                Effect::ReadDisk { ticket, log, range, .. } => {
                    self.disk[shard].push_back(Underway::Read { ticket, log, range });
                }
                Effect::ValidateKeystores { .. } => {
                    unreachable!("stores are files, which only tests of a whole node have")
                }
                Effect::MeasureDirs { ticket } => self.disk[shard].push_back(Underway::Measure { ticket }),
                Effect::FindTimestamp { ticket, log, timestamp } => {
                    self.disk[shard].push_back(Underway::Find { ticket, log, timestamp });
                }
            }
        }
        let events = self.brokers[shard].store_mut().take_storage_events();
        self.events[shard].extend(events);
    }

    fn act_on_files(&mut self, effect: ClusterEffect) {
        let done = match effect {
            ClusterEffect::Disk(DiskOp::Flush) => return self.unflushed.1 = true,
            ClusterEffect::Disk(op) => {
                if let DiskOp::Append(batches) = op {
                    self.unflushed.0.extend(batches);
                }
                ClusterInput::Disk(Vec::new())
            }
            ClusterEffect::StoreSnapshot(id, bytes) => {
                ClusterInput::SnapshotStored(id, self.metadata.snapshot.insert((id, bytes)).1.len() as u64)
            }
            ClusterEffect::ProbeDir(dir) => ClusterInput::DirProbed(dir, Probed::Inconclusive),
            effect => unreachable!("a single node wants {effect:?}"),
        };
        self.disk[0].push_back(Underway::Cluster(done));
    }

    fn end(&mut self, conn: ConnId, seq: u64, outcome: Outcome) {
        let before = self.outcomes.insert((conn, seq), outcome);
        assert_eq!(before, None, "a request ends once");
    }

    fn draw(&mut self) -> u64 {
        self.random.next_u64() >> 8
    }
}

fn partition_record(topic: Uuid, partition: i32, leader_epoch: i32) -> Record {
    record::partition(topic, partition, vec![1], leader_epoch)
}

/// The frame behind its length prefix, which is checked.
pub(super) fn joined(parts: Vec<ReplyPart<MemoryChunk>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in parts {
        match part {
            ReplyPart::Bytes(own) => bytes.extend(own),
            ReplyPart::Chunk(chunk) => bytes.extend_from_slice(&chunk),
        }
    }
    let (prefix, frame) = bytes.split_first_chunk::<4>().expect("a frame has a length");
    assert_eq!(i32::from_be_bytes(*prefix) as usize, frame.len(), "the length prefix");
    frame.to_vec()
}
