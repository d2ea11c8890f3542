//! The harness for consumer groups: [`Beat`] builds heartbeats, [`Client`] behaves like a consumer, and [`Scene`] gains
//! topics.

use super::*;
use crate::client::HeartbeatHold;
use crate::config::resource::ResourceType;
use crate::group::consumer::heartbeat::{ConsumerHeartbeat, HeartbeatReply};
use crate::group::consumer::partitions::{self, PartitionSet};
use crate::metadata::MetadataImage;
use crate::metadata::record::{self, Record as MetadataRecord};
use protocol::Uuid;
use std::collections::BTreeSet;

pub(super) const SESSION: u64 = 45_000;

/// Builds heartbeats.
#[derive(Clone)]
pub(super) struct Beat(pub(super) ConsumerHeartbeat);

impl Beat {
    pub(super) fn at(member: &str, epoch: i32) -> Self {
        Beat(ConsumerHeartbeat {
            principal: None,
            version: 1,
            heartbeat_hold: HeartbeatHold::None,
            client_id: "client".into(),
            client_host: "/127.0.0.1".into(),
            group: "g".into(),
            member: member.into(),
            epoch,
            instance: None,
            rack: None,
            rebalance_timeout_ms: -1,
            subscribed_topic_names: None,
            regex: None,
            assignor: None,
            owned: None,
        })
    }

    /// The heartbeat of a member that joins and subscribes to `t`.
    pub(super) fn join(member: &str) -> Self {
        Beat::at(member, 0).names(&["t"]).owns(&PartitionSet::new()).rebalance_ms(REBALANCE_MS)
    }

    pub(super) fn names(self, names: &[&str]) -> Self {
        Beat(ConsumerHeartbeat {
            subscribed_topic_names: Some(names.iter().map(|name| Arc::from(*name)).collect()),
            ..self.0
        })
    }

    pub(super) fn regex(self, regex: &str) -> Self {
        Beat(ConsumerHeartbeat { regex: Some(regex.into()), ..self.0 })
    }

    pub(super) fn owns(self, owned: &PartitionSet) -> Self {
        Beat(ConsumerHeartbeat { owned: Some(owned.clone()), ..self.0 })
    }

    pub(super) fn rebalance_ms(self, ms: i32) -> Self {
        Beat(ConsumerHeartbeat { rebalance_timeout_ms: ms, ..self.0 })
    }

    pub(super) fn instance(self, instance: &str) -> Self {
        Beat(ConsumerHeartbeat { instance: Some(instance.into()), ..self.0 })
    }

    pub(super) fn assignor(self, name: &str) -> Self {
        Beat(ConsumerHeartbeat { assignor: Some(name.into()), ..self.0 })
    }
}

/// The client-side state of a consumer.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) id: String,
    pub(super) epoch: i32,
    pub(super) owned: PartitionSet,
    pub(super) instance: Option<&'static str>,
    pub(super) names: &'static [&'static str],
    /// It missed a response. Like a real client it then sends a full request, which gets it the whole assignment.
    pub(super) missed: bool,
    pub(super) rebalance_ms: i32,
}

impl Client {
    pub(super) fn new(id: &str) -> Self {
        Client {
            id: id.to_owned(),
            epoch: 0,
            owned: PartitionSet::new(),
            instance: None,
            names: &["t"],
            missed: false,
            rebalance_ms: REBALANCE_MS,
        }
    }

    /// Its next heartbeat: a full one when it joins, and afterwards the owned partitions.
    pub(super) fn beat(&self) -> Beat {
        let beat = match self.epoch {
            0 => Beat::join(&self.id).names(self.names).rebalance_ms(self.rebalance_ms),
            epoch => Beat::at(&self.id, epoch).owns(&self.owned),
        };
        let beat = if self.missed { beat.names(self.names).rebalance_ms(self.rebalance_ms) } else { beat };
        match self.instance {
            Some(instance) => beat.instance(instance),
            None => beat,
        }
    }

    /// Applies a response, with any revocation and assignment. Returns whether anything changed.
    pub(super) fn apply(&mut self, reply: &HeartbeatReply) -> bool {
        let before = (self.epoch, self.owned.clone());
        self.epoch = reply.epoch;
        self.missed = false;
        if let Some(assignment) = &reply.assignment {
            self.owned = assignment.clone();
        }
        before != (self.epoch, self.owned.clone())
    }

    pub(super) fn cycle(&mut self, scene: &mut Scene) -> bool {
        let reply = scene.beat_now(self.beat()).expect("the heartbeat is accepted");
        self.apply(&reply)
    }

    pub(super) fn count(&self) -> usize {
        partitions::iter(&self.owned).count()
    }
}

/// Derives a topic id from its name.
pub(super) fn id_of(name: &str) -> Uuid {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    Uuid(id)
}

pub(super) fn partition_record(topic: &str, partition: i32) -> MetadataRecord {
    record::partition(id_of(topic), partition, vec![1], 0)
}

/// Checks that no partition has two owners.
#[track_caller]
pub(super) fn check_disjoint<'a>(clients: impl Iterator<Item = &'a Client>) {
    let mut seen = BTreeSet::new();
    for client in clients {
        for at in partitions::iter(&client.owned) {
            assert!(seen.insert(at), "{at:?} has two owners, one of them {}", client.id);
        }
    }
}

impl Scene {
    /// A broker with these topics, and without an assignment interval.
    pub(super) fn with_topics(topics: &[(&str, i32)]) -> Self {
        let mut scene = Scene::new();
        scene.set_assignment_interval(0);
        topics.iter().for_each(|(name, count)| scene.add_topic(name, *count));
        scene
    }

    pub(super) fn set_assignment_interval(&mut self, ms: u64) {
        let key = "group.consumer.assignment.interval.ms";
        self.change_topics(&[record::config(ResourceType::Broker, "", key, Some(&ms.to_string()))]);
    }

    pub(super) fn add_topic(&mut self, name: &str, count: i32) {
        let mut records = vec![record::topic(name, id_of(name))];
        records.extend((0..count).map(|partition| partition_record(name, partition)));
        self.change_topics(&records);
    }

    pub(super) fn change_topics(&mut self, records: &[MetadataRecord]) {
        let image: &MetadataImage = &self.coordinator.cx.image;
        let image = image.with(records, image.end_offset() + 1).unwrap();
        self.coordinator.set_image(Arc::new(image));
    }

    pub(super) fn beat(&mut self, beat: Beat) -> RequestTicket {
        self.submit(|coordinator, now, ticket| coordinator.consumer_heartbeat(now, ticket, beat.0))
    }

    #[track_caller]
    pub(super) fn beat_reply(&mut self, ticket: RequestTicket) -> Result<HeartbeatReply, ErrorCode> {
        match self.replies.remove(&ticket) {
            Some(Reply::ConsumerHeartbeat(reply)) => reply.map_err(|refused| refused.error),
            other => panic!("expected a response to ConsumerGroupHeartbeat, got {other:?}"),
        }
    }

    #[track_caller]
    pub(super) fn beat_now(&mut self, beat: Beat) -> Result<HeartbeatReply, ErrorCode> {
        let ticket = self.beat(beat);
        self.beat_reply(ticket)
    }

    /// Sends the clients' heartbeats in turn until nothing changes, and checks that no partition ever has two owners.
    #[track_caller]
    pub(super) fn settle(&mut self, clients: &mut [Client]) {
        for _ in 0..30 {
            let mut changed = false;
            for at in 0..clients.len() {
                changed |= clients[at].cycle(self);
                check_disjoint(clients.iter());
            }
            if !changed {
                return;
            }
        }
        panic!("the group does not settle: {clients:?}");
    }

    /// Joins members with these ids, and returns them once the group has converged.
    #[track_caller]
    pub(super) fn settled(&mut self, ids: &[&str]) -> Vec<Client> {
        let mut clients: Vec<Client> = ids.iter().map(|id| Client::new(id)).collect();
        self.settle(&mut clients);
        clients
    }

    pub(super) fn consumer_state(&self) -> &'static str {
        self.coordinator.describe_consumer(&"g".into()).unwrap().map_or("none", |group| group.state)
    }
}
