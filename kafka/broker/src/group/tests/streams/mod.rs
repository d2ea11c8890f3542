//! The harness for streams groups: [`Thread`] behaves like a stream thread. The default topology reads `t` in the
//! stateful subtopology "0", whose changelog is `log`.

mod assignor;
mod lifecycle;
mod membership;
mod model;
mod topologies;

use super::*;
use crate::config::resource::ResourceType;
use crate::group::modern::GroupError;
use crate::group::streams::describe::DescribedStreamsGroup;
use crate::group::streams::heartbeat::StreamsReply;
use crate::group::streams::request::{Sender, StreamsHeartbeat};
use crate::group::streams::status::StatusCode;
use crate::group::streams::tasks::{self, Role, Task, Tasks};
use crate::metadata::record;
use protocol::messages::create_topics::CreatableTopic;
use protocol::messages::streams_group_heartbeat_v1::{self as wire, Subtopology, TopicInfo};
use std::collections::BTreeSet;

type Request = wire::StreamsGroupHeartbeatRequest<'static>;

fn internal(name: &str) -> TopicInfo<'static> {
    TopicInfo { name: name.to_owned().into(), ..Default::default() }
}

/// A subtopology from words: `source`, `<repartition source`, `>repartition sink` and `+changelog`.
fn subtopology(id: usize, topics: &str) -> Subtopology<'static> {
    let mut it = Subtopology { subtopology_id: id.to_string().into(), ..Default::default() };
    for word in topics.split_whitespace() {
        match word.split_at(1) {
            ("<", name) => it.repartition_source_topics.push(internal(name)),
            (">", name) => it.repartition_sink_topics.push(name.to_owned().into()),
            ("+", name) => it.state_changelog_topics.push(internal(name)),
            _ => it.source_topics.push(word.to_owned().into()),
        }
    }
    it
}

fn task(partition: i32) -> Task {
    Task { subtopology: "0".into(), partition }
}

fn codes(reply: &StreamsReply) -> Vec<StatusCode> {
    reply.statuses.iter().map(|status| status.code).collect()
}

/// A member. The first letter of its id is its process.
#[derive(Clone, Debug, Default)]
struct Thread {
    id: String,
    epoch: i32,
    endpoint_epoch: i32,
    owned: Tasks,
    /// As in the real client, tasks are reported only after a change or a failure.
    has_reported: bool,
    instance: Option<&'static str>,
    port: Option<u16>,
    /// It sends version 0, as Kafka Streams 4.3 does.
    is_legacy: bool,
}

impl Thread {
    fn new(id: &str) -> Self {
        Thread { id: id.to_owned(), ..Thread::default() }
    }

    fn request(&self) -> Request {
        let mut request = Request {
            group_id: "g".into(),
            member_id: self.id.clone().into(),
            member_epoch: self.epoch,
            endpoint_information_epoch: self.endpoint_epoch,
            instance_id: self.instance.map(Into::into),
            ..Default::default()
        };
        if !self.has_reported {
            let entry = |id: &str, partitions| wire::TaskIds { subtopology_id: id.to_owned().into(), partitions };
            [request.active_tasks, request.standby_tasks, request.warmup_tasks] =
                tasks::to_lists(&self.owned, entry).map(Some);
        }
        if self.epoch == 0 {
            request.topology = Some(wire::Topology { epoch: 1, subtopologies: vec![subtopology(0, "t +log")] });
            request.rebalance_timeout_ms = REBALANCE_MS;
            request.process_id = Some(self.id[..1].to_owned().into());
            request.user_endpoint = self.port.map(|port| wire::Endpoint { host: "h".into(), port });
        }
        request
    }

    fn at_epoch(&self, member_epoch: i32) -> Request {
        Request { member_epoch, topology: None, ..self.request() }
    }

    fn apply(&mut self, reply: &StreamsReply) {
        (self.epoch, self.endpoint_epoch) = (reply.epoch, reply.endpoint_epoch);
        self.has_reported = reply.tasks.as_ref().is_none_or(|tasks| *tasks == self.owned);
        self.owned = reply.tasks.as_ref().unwrap_or(&self.owned).clone();
    }

    fn send(&self, scene: &mut Scene) -> Result<StreamsReply, ErrorCode> {
        scene.streams_at(i16::from(!self.is_legacy), self.request())
    }

    #[track_caller]
    fn beat(&mut self, scene: &mut Scene) -> StreamsReply {
        let reply = self.send(scene).unwrap();
        self.apply(&reply);
        reply
    }

    fn partitions(&self, role: Role) -> Vec<i32> {
        self.owned.iter().filter(|(_, it)| **it == role).map(|(task, _)| task.partition).collect()
    }
}

/// No task is active twice, and no process has a task twice.
#[track_caller]
fn check_exclusive<'a>(threads: impl IntoIterator<Item = &'a Thread>) {
    let (mut active, mut in_process) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        for (task, role) in &thread.owned {
            assert!(*role != Role::Active || active.insert(task), "{task:?} is active twice");
            assert!(in_process.insert((&thread.id[..1], task)), "the process of {} has {task:?} twice", thread.id);
        }
    }
}

impl Scene {
    /// Has the topics of the default topology, and assigns without delay.
    fn for_streams(partitions: i32) -> Self {
        let mut scene = Scene::with_topics(&[("t", partitions), ("log", partitions)]);
        scene.set_streams("initial.rebalance.delay.ms", "0");
        scene.set_streams("assignment.interval.ms", "0");
        scene
    }

    fn set_streams(&mut self, key: &str, value: &str) {
        self.change_topics(&[record::config(ResourceType::Group, "g", &format!("streams.{key}"), Some(value))]);
    }

    fn send_streams(&mut self, request: Request) -> Result<(RequestTicket, Vec<CreatableTopic<'static>>), GroupError> {
        self.send_streams_at(1, request)
    }

    fn send_streams_at(
        &mut self,
        version: i16,
        request: Request,
    ) -> Result<(RequestTicket, Vec<CreatableTopic<'static>>), GroupError> {
        let sender = Sender { version, client_id: "client".into(), client_host: "/127.0.0.1".into() };
        let ticket = self.ticket();
        let topics =
            self.coordinator.streams_heartbeat(self.now, ticket, &StreamsHeartbeat::parse(sender, request)?, &|_| true);
        self.pump();
        Ok((ticket, topics))
    }

    fn streams_reply(&mut self, ticket: RequestTicket) -> Result<StreamsReply, GroupError> {
        let Some(Reply::StreamsHeartbeat(reply)) = self.replies.remove(&ticket) else { panic!("no response") };
        reply
    }

    fn streams(&mut self, request: Request) -> Result<StreamsReply, ErrorCode> {
        self.streams_at(1, request)
    }

    fn streams_at(&mut self, version: i16, request: Request) -> Result<StreamsReply, ErrorCode> {
        self.send_streams_at(version, request)
            .and_then(|(ticket, _)| self.streams_reply(ticket))
            .map_err(|refused| refused.error)
    }

    fn streams_group(&self) -> DescribedStreamsGroup {
        self.coordinator.describe_streams(&"g".into()).unwrap().unwrap()
    }

    #[track_caller]
    fn converge<const N: usize>(&mut self, mut threads: [Thread; N]) -> [Thread; N] {
        for at in (0..N).cycle().take(6 * N) {
            threads[at].beat(self);
            check_exclusive(&threads);
        }
        assert_eq!(self.streams_group().state, "Stable");
        threads
    }

    /// Keeps the last record of each key, as the log cleaner does.
    fn compact_log(&mut self) {
        let mut seen = BTreeSet::new();
        self.log.reverse();
        self.log.retain(|record| seen.insert(record.key.clone()));
        self.log.reverse();
    }
}
