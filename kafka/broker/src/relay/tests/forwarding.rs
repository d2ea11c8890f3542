//! An entry and a leader, joined by a link in memory. If this breaks, batches are lost, duplicated or reordered.

use super::{BODY_BYTES, KEY, STATICS, image_with, location, produce_params, tasks, timer, uploaded};
use crate::Client;
use crate::cluster::context::Context;
use crate::cluster::links::Links;
use crate::cluster::{ClusterEffect, LinkId};
use crate::io::{ConnId, Now, Origin, PartitionKey, ShardId};
use crate::metadata::{MetadataImage, record};
use crate::partition::request::{Acks, PartitionRequest, PartitionResponse, ProduceParams, ProduceResult, ReplyTo};
use crate::relay::inbound::WAIT_MS;
use crate::relay::outbound::{Part, RelayCall};
use crate::relay::wire::{Message, decode_message};
use crate::relay::{Output, Relay};
use crate::request::Request;
use crate::store::Chunk;
use crate::testing::MemoryChunk;
use protocol::batch::HEADER_LEN;
use protocol::messages::{EnvelopeRequest, EnvelopeResponse, PartitionChangeRecord};
use protocol::{ApiKey, Writer};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use tiering::relay::{Body, RelayReply, RelayTask};
use tiering::request::Failure;
use tiering::task::Reply;

/// The sizes of a batch that is uploaded, and of one that is not.
const LARGE: usize = HEADER_LEN + BODY_BYTES;
const SMALL: usize = 100;

const CLIENT: ConnId = ConnId(7);

/// A batch has a number, which fills its bytes and is its request id and its offset.
struct Pair {
    entry: Relay<MemoryChunk>,
    leader: Relay<MemoryChunk>,
    entry_image: MetadataImage,
    leader_image: MetadataImage,
    links: Links<RelayCall, MemoryChunk>,
    link: LinkId,
    now_ms: u64,
    /// What the next batch has: its connection, partition, `acks`, and the leader unless that is the entry.
    conn: ConnId,
    key: PartitionKey,
    acks: Acks,
    to: Option<i32>,
    /// Whether the leader's replica answers.
    commits: bool,
    /// The tickets of the uploads, by batch.
    uploads: BTreeMap<u8, u64>,
    downloads: Vec<(u64, RelayTask)>,
    events: Vec<String>,
}

impl Pair {
    fn new() -> Pair {
        let image = image_with(&STATICS);
        Pair {
            entry: Relay::new(),
            leader: Relay::new(),
            links: Links::new(image.settings()),
            entry_image: image.clone(),
            leader_image: image,
            link: LinkId(0),
            now_ms: 0,
            conn: CLIENT,
            key: KEY,
            acks: Acks::All,
            to: Some(2),
            commits: true,
            uploads: BTreeMap::new(),
            downloads: Vec::new(),
            events: Vec::new(),
        }
    }

    fn produce(&mut self, number: u8, size_bytes: usize) -> &mut Pair {
        let params = ProduceParams { acks: self.acks, ..produce_params(vec![number; size_bytes]) };
        let reply_to = ReplyTo { shard: ShardId(0), request_id: number.into(), slot: 0 };
        let mut part = Part::new(self.conn, reply_to, self.key, PartitionRequest::Produce(params));
        part.upload(&mut self.entry.transfers, self.entry_image.partition(self.key).unwrap());
        self.entry.outbound.push(part, self.to);
        let tasks = tasks(&mut self.entry.transfers, &self.entry_image, self.now_ms);
        self.uploads.extend(tasks.iter().map(|(ticket, _)| (number, *ticket)));
        self
    }

    fn upload(&mut self, number: u8) -> &mut Pair {
        self.entry.transfers.handle_reply(self.uploads[&number], Ok(uploaded(number)), 1, self.now_ms);
        self
    }

    /// Completes the leader's download with this index.
    fn download(&mut self, index: usize) -> &mut Pair {
        let (ticket, RelayTask::Download(locations)) = &self.downloads[index] else { panic!("not a download") };
        let bodies = locations.iter().map(|it| Body::from(vec![it.section().object.random as u8; BODY_BYTES]));
        let reply = Reply::Relay(RelayReply::Downloaded(bodies.collect()));
        self.leader.transfers.handle_reply(*ticket, Ok(reply), 2, self.now_ms);
        self
    }

    fn break_link(&mut self) {
        self.links.handle_closed(self.link, &io::Error::from(io::ErrorKind::ConnectionReset), self.now_ms);
        self.leader.inbound.handle_closed(ConnId(self.link.0), &mut self.leader.transfers);
    }

    /// Runs both brokers until they wait, and checks what has happened.
    #[track_caller]
    fn check(&mut self, expected: &str) {
        for _ in 0..4 {
            self.drive_entry();
            self.deliver_requests();
            self.drive_leader();
        }
        assert_eq!(std::mem::take(&mut self.events).join(", "), expected);
    }

    fn drive_entry(&mut self) {
        let Relay { outbound, transfers, outputs, .. } = &mut self.entry;
        while let Some((call, outcome)) = self.links.completed.pop_front() {
            outbound.handle_response(&call, &outcome, transfers, outputs, self.now_ms);
        }
        let (now, image) = (Now { mono_ms: self.now_ms, wall_ms: 0 }, &self.entry_image);
        let mut wake_ms = u64::MAX;
        let mut cx = Context { now, image, settings: image.settings(), links: &mut self.links, wake_ms: &mut wake_ms };
        outbound.drive(&mut cx, transfers, outputs);

        self.events.extend(outputs.drain(..).map(|output| match output {
            Output::Submit(_, _, PartitionRequest::Produce(params)) => describe(&params),
            Output::Result(reply_to, PartitionResponse::Produce(Ok(result))) => {
                assert_eq!(result.base_offset as u64, reply_to.request_id, "the result of another batch");
                format!("ack {}", reply_to.request_id)
            }
            Output::Result(reply_to, PartitionResponse::Produce(Err(error))) => {
                format!("{:?} {}", error.code, reply_to.request_id)
            }
            Output::Fence(conn) => format!("fence {}", conn.0),
            other => panic!("{other:?}"),
        }));
    }

    fn deliver_requests(&mut self) {
        while let Some(effect) = self.links.effects.pop_front() {
            let ClusterEffect::Send(link, frame) = effect else { continue };
            self.link = link;
            let origin = Origin { shard: ShardId(0), conn: ConnId(link.0), seq: 0 };
            let address = SocketAddr::from(([127, 0, 0, 1], 9092));
            let frame = MemoryChunk::from_vec(frame[4..].to_vec());
            let Ok(request) = Request::decode(origin, Client::new(address, address), frame) else {
                panic!("no header")
            };
            if request.header.key == ApiKey::ApiVersions {
                // No error, and no API: a broker does not list Envelope.
                self.links.handle_frame(link, &MemoryChunk::from_vec(vec![0; 10]), self.now_ms);
                continue;
            }

            let Ok(envelope) = request.body(EnvelopeRequest::decode) else { panic!("no envelope") };
            let Some(Message::Forward(forward)) = decode_message(&envelope.request_data) else { panic!("malformed") };
            let Relay { inbound, transfers, .. } = &mut self.leader;
            inbound.receive(origin, request.header.clone(), forward, transfers, self.now_ms);
        }
    }

    fn drive_leader(&mut self) {
        let Relay { inbound, transfers, outputs, .. } = &mut self.leader;
        inbound.drive(&self.leader_image, transfers, &mut timer(self.now_ms), outputs);
        self.downloads.extend(tasks(transfers, &self.leader_image, self.now_ms));

        let mut responses = BTreeMap::new();
        while let Some(output) = outputs.pop_front() {
            match output {
                Output::Submit(reply_to, _, PartitionRequest::Produce(params)) => {
                    self.events.push(describe(&params));
                    let result =
                        ProduceResult { base_offset: params.records[0].into(), append_time_ms: -1, log_start: 0 };
                    if self.commits {
                        inbound.handle_result(reply_to, PartitionResponse::Produce(Ok(result)), outputs);
                    }
                }
                Output::Respond(_, header, data) => assert!(responses.insert(header.correlation_id, data).is_none()),
                Output::Close(..) => {
                    self.events.push("close".to_owned());
                    outputs.clear();
                    return self.break_link();
                }
                other => panic!("{other:?}"),
            }
        }

        for (correlation_id, data) in responses {
            let mut writer = Writer::from_vec([&correlation_id.to_be_bytes()[..], &[0][..]].concat());
            EnvelopeResponse { response_data: Some(data.into()), error_code: 0 }.encode(&mut writer, 0).unwrap();
            self.links.handle_frame(self.link, &MemoryChunk::from_vec(writer.as_bytes().to_vec()), self.now_ms);
        }
    }
}

/// Checks that a replica gets a whole batch, and says which way it took.
fn describe(params: &ProduceParams<MemoryChunk>) -> String {
    let number = params.records[0];
    assert!([SMALL, LARGE].into_iter().any(|size_bytes| params.records.to_vec() == vec![number; size_bytes]));
    assert!(params.location.as_deref().is_none_or(|it| *it == location(number)));
    format!("{} {number}", if params.location.is_some() { "bucket" } else { "direct" })
}

#[test]
fn a_leader_appends_its_own_batches_in_order_whenever_their_uploads_end() {
    let mut pair = Pair { to: None, ..Pair::new() };
    pair.produce(1, LARGE).produce(2, SMALL).produce(3, LARGE).produce(4, LARGE).upload(3).check("");
    pair.upload(1).check("bucket 1, direct 2, bucket 3");
    assert!(pair.entry.outbound.has_local(&KEY));

    pair.entry.transfers.handle_reply(pair.uploads[&4], Err(Failure::Unavailable("503".to_owned())), 1, 0);
    pair.check("direct 4");
    assert!(!pair.entry.outbound.has_local(&KEY) && pair.entry.outbound.is_empty());
}

#[test]
fn forwarded_batches_keep_their_order_whenever_their_uploads_and_downloads_end() {
    let mut pair = Pair::new();
    pair.produce(1, LARGE).produce(2, SMALL).produce(3, LARGE).upload(3).check("");
    pair.upload(1).check("");
    pair.produce(4, LARGE).upload(4).check("");
    pair.download(1).check("");
    pair.download(0).check("bucket 1, direct 2, bucket 3, bucket 4, ack 1, ack 2, ack 3, ack 4");
    assert!(pair.entry.outbound.is_empty() && pair.leader.inbound.is_empty());
}

#[test]
fn after_a_failed_download_that_batch_and_all_later_ones_go_directly_and_once() {
    let mut pair = Pair::new();
    pair.produce(1, LARGE).upload(1).check("");
    pair.produce(2, LARGE).upload(2).check("");
    pair.produce(3, SMALL).check("");
    pair.produce(4, LARGE).download(0).check("bucket 1, ack 1");

    pair.leader.transfers.handle_reply(pair.downloads[1].0, Err(Failure::Corrupt("checksum".to_owned())), 2, 0);
    pair.check("direct 2, direct 3, direct 4, ack 2, ack 3, ack 4");
    assert!(pair.entry.transfers.fallback(0).unwrap().cause.contains("broker 2 cannot download"));
    pair.upload(4).check("");
    assert!(pair.entry.outbound.is_empty() && pair.leader.inbound.is_empty());
}

#[test]
fn a_broken_link_fences_the_clients_that_had_batches_on_it_and_nothing_is_sent_again() {
    let mut pair = Pair::new();
    pair.produce(1, LARGE).upload(1).produce(2, LARGE).check("");
    pair.conn = ConnId(8);
    pair.produce(3, SMALL).break_link();
    pair.check("fence 7, RequestTimedOut 1, RequestTimedOut 2, direct 3, ack 3");
    pair.download(0).upload(2).check("");
    assert!(pair.entry.outbound.is_empty() && pair.leader.inbound.is_empty());
}

#[test]
fn the_unsent_batches_of_a_closed_client_are_dropped_unless_it_expects_no_response() {
    for (to, acks, expected) in [
        (None, Acks::All, "direct 2, RequestTimedOut 1"),
        (None, Acks::None, "bucket 1, direct 2"),
        (Some(2), Acks::Leader, "RequestTimedOut 1, direct 2, ack 2"),
        (Some(2), Acks::None, "bucket 1, direct 2, ack 1, ack 2"),
    ] {
        let mut pair = Pair { to, acks, ..Pair::new() };
        pair.produce(1, LARGE).conn = ConnId(8);
        pair.produce(2, SMALL).entry.outbound.cancel(CLIENT);
        pair.upload(1);
        if (to, acks) == (Some(2), Acks::None) {
            pair.check("");
            pair.download(0);
        }
        pair.check(expected);
        assert!(pair.entry.outbound.is_empty());
    }
}

#[test]
fn a_leader_responds_by_itself_if_its_replica_does_not() {
    let mut pair = Pair { commits: false, ..Pair::new() };
    pair.produce(1, SMALL).check("direct 1");
    for (now_ms, expected) in [(WAIT_MS - 1, ""), (WAIT_MS, "fence 7, RequestTimedOut 1")] {
        pair.now_ms = now_ms;
        pair.check(expected);
    }
    assert!(pair.entry.outbound.is_empty() && pair.leader.inbound.is_empty());
}

#[test]
fn a_batch_for_a_partition_that_the_leader_lacks_waits_only_for_newer_metadata() {
    let created = image_with(&STATICS).with(&[record::partition(KEY.topic, 1, vec![2, 1], 0)], 8).unwrap();
    for (leader_image, now_ms, expected) in [
        (created.clone(), 2999, "direct 1, ack 1"),
        (image_with(&STATICS), 2999, ""),
        (image_with(&STATICS), 3000, "close, fence 7, RequestTimedOut 1"),
        (created.with(&[record::remove_topic(KEY.topic)], 9).unwrap(), 1, "fence 7, NotLeaderOrFollower 1"),
    ] {
        let mut pair = Pair { entry_image: created.clone(), key: PartitionKey { index: 1, ..KEY }, ..Pair::new() };
        pair.produce(1, SMALL).check("");
        (pair.leader_image, pair.now_ms) = (leader_image, now_ms);
        pair.check(expected);
    }
}

#[test]
fn a_leader_refuses_an_entry_that_has_left_the_isr_meanwhile() {
    let mut pair = Pair::new();
    let isr = Some(vec![2, 3]);
    let change = PartitionChangeRecord { topic_id: KEY.topic, partition_id: KEY.index, isr, ..Default::default() };
    pair.leader_image = pair.leader_image.with(&[change.into()], 8).unwrap();
    pair.produce(1, SMALL).produce(2, LARGE).check("fence 7, NotLeaderOrFollower 1, RequestTimedOut 2");
}
