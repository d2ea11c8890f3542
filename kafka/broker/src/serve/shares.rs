//! Drives the data path of share groups: delivers the messages between share sessions and share partitions, and gives
//! the share partitions access to the log and the persister.

use super::cluster::context;
use crate::api::{k78_share_fetch, k79_share_acknowledge};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::controller::CONTROLLER;
use crate::counters::ShareCounters;
use crate::partition::request::{Acks, PartitionRequest, PartitionResponse, ProduceParams, ReplyTo};
use crate::serve::host::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::share::dead_letters::{self, DeadLetterCall, Output};
use crate::share::limits::DEAD_LETTER_PRODUCE_MS;
use crate::share::message::ShareMessage;
use crate::share::{Shares, leader, requests};
use crate::{Broker, Chunk, PartitionKey, ShardId, Storage};
use protocol::flat_produce::TOPIC_IDS_SINCE;
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData};
use protocol::{ApiKey, ErrorCode, Records, VersionRange, Writer};
use smallvec::SmallVec;

/// A message between the shards of a share consumer's connection, session and partitions.
#[derive(Debug)]
pub struct SharePayload<C>(pub(super) Box<ShareMessage<C>>);

impl<S: Storage> Broker<S> {
    /// This shard's share group counters.
    pub fn share_counters(&self) -> ShareCounters {
        self.shares.as_ref().map_or_else(ShareCounters::default, |shares| ShareCounters {
            sessions: shares.requests.session_count() as u64,
            partitions: shares.leader.partition_count() as u64,
            in_flight: shares.leader.in_flight_count(),
            dead_letters: shares.dead_letters.written,
            dropped_dead_letters: shares.dead_letters.dropped,
            ..shares.counters
        })
    }

    /// Queues a message, which is delivered at the end of the current input.
    pub(super) fn send_share(&mut self, to: ShardId, message: ShareMessage<S::Chunk>) {
        self.shares.get_or_insert_default().outbox.push_back((to, message));
    }

    /// Handles one queued message, partition change or dead-letter action, and returns whether there was one. Not
    /// inlined, because most brokers have no share groups.
    #[inline(never)]
    pub(super) fn drive_shares(&mut self) -> bool {
        let Some(shares) = &mut self.shares else { return false };
        if let Some((to, message)) = shares.outbox.pop_front() {
            if to == self.shard {
                self.handle_share_message(to, message);
            } else {
                self.effects.push_back(Effect::Send { to, msg: ShardMessage::Share(SharePayload(Box::new(message))) });
            }
        } else if let Some(partition) = self.partitions.poll_changed_for_share_groups() {
            self.with_share_leader(|leader, cx| leader.handle_change(cx, partition));
        } else if let Some(output) = shares.dead_letters.poll(self.now, &self.image) {
            self.act_on_dead_letters(output);
        } else {
            return false;
        }
        true
    }

    pub(super) fn handle_share_timers(&mut self) {
        if self.shares.is_some() {
            self.with_share_leader(|leader, cx| leader.handle_timers(cx));
            self.with_share_requests(|requests, cx| requests.handle_timers(cx));
        }
    }

    /// Passes the result of a read to the share partition or dead-letter writer that made it.
    pub(super) fn handle_share_log_read(&mut self, reply_to: ReplyTo, response: PartitionResponse<S::Chunk>) {
        match (&mut self.shares, response) {
            (Some(shares), PartitionResponse::Fetch(fetched)) if reply_to.slot == dead_letters::SLOT => {
                shares.dead_letters.handle_read(self.now, &self.image, reply_to.request_id, &fetched);
            }
            (_, response) => self.with_share_leader(|leader, cx| leader.handle_read(cx, reply_to.request_id, response)),
        }
    }

    #[cold]
    pub(super) fn dead_letters_written(&mut self, ticket: u64, code: ErrorCode) {
        let result = if code == ErrorCode::None { Ok(()) } else { Err(code) };
        self.shares.get_or_insert_default().dead_letters.handle_written(self.now, ticket, result);
    }

    pub(super) fn handle_share_message(&mut self, from: ShardId, message: ShareMessage<S::Chunk>) {
        match message {
            ShareMessage::Request(request) => {
                // The share state is taken out of the broker for this call, because the authorizer borrows the broker.
                let (mut shares, client) = (self.shares.take().unwrap_or_default(), request.client.clone());
                let (now_ms, image, outbox) = (self.now.mono_ms, &self.image, &mut shares.outbox);
                let (me, shards, session_memory) = (self.shard, self.shard_count, &self.fetch_sessions.share_memory);
                let cx = &mut requests::Context { now_ms, me, shards, image, outbox, session_memory };
                shares.requests.handle_request(cx, &self.access_of(&client, request.header.key), request);
                self.shares = Some(shares);
            }
            ShareMessage::Response(request, result) if request.header.key == ApiKey::ShareFetch => {
                let bytes = k78_share_fetch::respond(self, request.origin, &request.header, result);
                self.note_traffic(request.origin, from, bytes);
            }
            ShareMessage::Response(request, result) => {
                k79_share_acknowledge::respond(self, request.origin, &request.header, result);
            }

            ShareMessage::Disconnected(conn) => self.with_share_requests(|it, cx| it.handle_disconnected(cx, conn)),
            ShareMessage::Acknowledged(ticket, result) => {
                self.with_share_requests(|it, cx| it.handle_acknowledged(cx, ticket, result));
            }
            ShareMessage::Acquired(visit) => self.with_share_requests(|it, cx| it.handle_acquired(cx, from, visit)),
            ShareMessage::Wake(id) => self.with_share_requests(|it, cx| it.handle_wake(cx, from, id)),

            ShareMessage::Acknowledge { ticket, key, member, acks } => {
                self.with_share_leader(|it, cx| it.handle_acknowledge(cx, ticket, &key, &member, &acks));
            }
            ShareMessage::Release { key, member } => {
                self.with_share_leader(|it, cx| it.handle_release(cx, &key, &member))
            }
            ShareMessage::Acquire(visit) => self.with_share_leader(|it, cx| it.handle_acquire(cx, visit)),
            ShareMessage::Cancel(id) => self.with_share_leader(|it, cx| it.handle_cancel(cx, (from, id))),

            ShareMessage::StopSteering(id) => _ = self.relay.zones.exempt(id, self.now.mono_ms),
            ShareMessage::CreateDeadLetterTopic(name) => {
                self.request_topics(&[name], dead_letters::TOPIC_CONFIGS, None)
            }
        }
    }

    fn act_on_dead_letters(&mut self, output: Output) {
        match output {
            Output::Create(name) => self.send_share(CONTROLLER, ShareMessage::CreateDeadLetterTopic(name)),
            Output::Read { ticket, source, ask: params } => self.send_to_shards(
                ticket,
                SmallVec::from([(self.shard, dead_letters::SLOT, source, PartitionRequest::Fetch(params))]),
            ),
            Output::Write { ticket, target, leader, batch } if leader == self.settings.node_id => {
                let params = ProduceParams {
                    records: S::Chunk::from_vec(batch),
                    acks: Acks::All,
                    zstd_allowed: true,
                    may_be_message_set: false,
                    txn_verification: None,
                    expected_end_offset: None,
                    location: None,
                };
                let owner = self.image.owner(target.topic, target.index, self.shard_count);
                self.send_to_shards(
                    ticket,
                    SmallVec::from([(owner, dead_letters::SLOT, target, PartitionRequest::Produce(params))]),
                );
            }
            Output::Write { ticket, target, leader, batch } => {
                let Some(to) = self.image.broker_address(leader) else {
                    return self.dead_letters_written(ticket, ErrorCode::LeaderNotAvailable);
                };
                let (cx, call) = (context!(self), produce_call(target, batch));
                cx.links.call(
                    &to,
                    Channel::DeadLetters,
                    call,
                    DeadLetterCall(ticket),
                    cx.now.mono_ms + DEAD_LETTER_PRODUCE_MS,
                );
                cx.wake();
            }
            Output::Done(key, letters) => self.with_share_leader(|it, cx| it.handle_dead_lettered(cx, &key, &letters)),
        }
    }

    fn with_share_requests(
        &mut self,
        action: impl FnOnce(&mut requests::Requests<S::Chunk>, &mut requests::Context<'_, S::Chunk>),
    ) {
        let Shares { requests, outbox, .. } = &mut **self.shares.get_or_insert_default();
        let (now_ms, image, session_memory) = (self.now.mono_ms, &self.image, &self.fetch_sessions.share_memory);
        action(
            requests,
            &mut requests::Context { now_ms, me: self.shard, shards: self.shard_count, image, outbox, session_memory },
        );
    }

    pub(super) fn with_share_leader(
        &mut self,
        action: impl FnOnce(&mut leader::Leader<S::Chunk>, &mut leader::Context<'_, S>),
    ) {
        let Broker { now, shard: me, ref image, ref mut partitions, ref mut persister, ref mut shares, .. } = *self;
        let Shares { leader, dead_letters, outbox, counters, .. } = &mut **shares.get_or_insert_default();
        let memory = &mut self.fetch_sessions.share_partition_memory;
        action(
            leader,
            &mut leader::Context { now, me, image, partitions, persister, dead_letters, outbox, counters, memory },
        );
    }
}

fn produce_call(target: PartitionKey, batch: Vec<u8>) -> Call {
    let encode = move |writer: &mut Writer, version| {
        let partition = PartitionProduceData { index: target.index, records: Records::Bytes(&batch), mirror_at: -1 };
        let topic_data =
            vec![TopicProduceData { name: "".into(), topic_id: target.topic, partition_data: vec![partition] }];
        let timeout_ms = DEAD_LETTER_PRODUCE_MS as i32;
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topic_data }.encode(writer, version)
    };
    let versions = VersionRange::new(TOPIC_IDS_SINCE, ProduceRequest::VERSIONS.max);
    Call { key: ApiKey::Produce, versions, encode: Box::new(encode) }
}

/// The result of a [`produce_call`].
pub(super) fn produce_result(outcome: &Outcome<impl Chunk>) -> ErrorCode {
    let response = outcome.read(ProduceResponse::decode).unwrap_or_default();
    let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
    partition.and_then(|it| ErrorCode::try_from(it.error_code).ok()).unwrap_or(ErrorCode::NetworkException)
}
