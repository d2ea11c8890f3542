//! Administration goes to the active controller in an Envelope (KIP-590), from shard 0. As in Kafka, the node's own requests go
//! without one, so that the controller authorizes them by the connection's principal.
//!
//! Kafka answers as soon as the controller has, so that a client may not find the topic that it has just made. Here the controller is
//! then asked where its log ends, and the answer waits until this node has applied that much.

use super::{NO_CONTROLLER, Purpose};
use crate::api::{self, Api, k03_metadata, k58_envelope};
use crate::cluster::links::{Call, CallError, Lane, Outcome};
use crate::cluster::member::has_unregistered_cordons;
use crate::controller::plan::{Layout, Rejection, auto_topic, internal_defaults};
use crate::io::{ReplyPart, Timer};
use crate::limits::{CONTROLLER_RETRY_MS, CONTROLLER_WAIT_MS, FORWARDED_MAX};
use crate::request::{Disconnect, Request};
use crate::{Broker, Chunk, Client, Store};
use protocol::client::InFlight;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialUpsertion,
};
use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::describe_quorum::{PartitionData, TopicData};
use protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeQuorumRequest, DescribeQuorumResponse, EnvelopeRequest,
    EnvelopeResponse,
};
use protocol::{ApiKey, ErrorCode, Reader, RequestHeader, ResponseHeader, VersionRange, Writer};
use security::sasl::scram::Hash;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// How this node adds the first users.
const ADD_USERS: InFlight = InFlight { key: ApiKey::AlterUserScramCredentials, version: 0, correlation_id: 0 };
/// Milliseconds between two attempts at that.
const ADD_USERS_MS: u64 = 5_000;
/// How this node asks for topics itself; every controller has the version.
const CREATE_TOPICS: InFlight = InFlight { key: ApiKey::CreateTopics, version: 7, correlation_id: 0 };

/// Who waits for the controller.
#[derive(Debug)]
enum Asker<C> {
    /// A client, for the answer to its request.
    Client(Request<C>),
    /// This node, for topics that it needs or that a Metadata request names.
    Topics(Option<Request<C>>),
    /// This node, for the users that it was formatted with.
    FirstUsers,
}

#[derive(Debug)]
enum Step {
    Unsent {
        at_ms: u64,
    },
    Sent,
    /// With the answer's header and body, and the version of the metadata that it waits for.
    Answered(Vec<u8>, i64),
}

#[derive(Debug)]
struct Forward<C> {
    /// Header and body.
    request: C,
    asker: Asker<C>,
    step: Step,
    /// When to ask the controller where its log ends, if that is due.
    describe_at_ms: Option<u64>,
    /// When it stops waiting for a controller, or for the metadata.
    deadline_ms: u64,
}

/// The requests that are on their way, in order of arrival.
#[derive(Debug)]
pub(super) struct Forwards<C> {
    by_id: BTreeMap<u64, Forward<C>>,
    next_id: u64,
    /// When the first users are sent next; never, once the metadata has had a user.
    first_users_ms: u64,
}

impl<C> Forwards<C> {
    pub(super) fn new() -> Self {
        Forwards { by_id: BTreeMap::new(), next_id: 0, first_users_ms: 0 }
    }
}

impl<S: Store> Broker<S> {
    /// Has the controller answer a client.
    pub(crate) fn forward_request(&mut self, request: &Request<S::Chunk>) {
        self.begin_forward(request.frame.clone(), Asker::Client(request.clone()));
    }

    /// Has the controller make topics with the defaults for their names, and then answers a Metadata request.
    pub(in crate::serve) fn request_topics(&mut self, names: &[String], metadata: Option<&Request<S::Chunk>>) {
        let settings = &self.settings;
        let topic = |name: &String| {
            let (mut partitions, mut factor) = (None, None);
            if let Layout::Count { partitions: count, replication_factor } = auto_topic(&self.image, name).layout {
                (partitions, factor) = (count, replication_factor);
            }
            // What this broker's file leaves open, the controller's says.
            let is_set = |key| settings.statics.contains_key(key);
            let configs = internal_defaults(&self.image, name).into_iter();
            CreatableTopic {
                name: name.clone().into(),
                num_partitions: partitions
                    .or(is_set("num.partitions").then_some(settings.num_partitions))
                    .unwrap_or(-1),
                replication_factor: factor
                    .or(is_set("default.replication.factor").then_some(settings.default_replication_factor))
                    .unwrap_or(-1),
                assignments: Vec::new(),
                configs: configs
                    .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
                    .collect(),
            }
        };
        let request = CreateTopicsRequest {
            topics: names.iter().map(topic).collect(),
            timeout_ms: settings.request_timeout_ms,
            validate_only: false,
        };
        #[expect(clippy::expect_used, reason = "the names were checked, and the version has every field")]
        let frame = CREATE_TOPICS
            .frame("ringlog", |w| request.encode(w, CREATE_TOPICS.version))
            .expect("it can be written")
            .split_off(size_of::<u32>());
        if metadata.is_some() || self.cluster.forwards.by_id.values().all(|other| *other.request != frame) {
            self.begin_forward(S::Chunk::from_vec(frame), Asker::Topics(metadata.cloned()));
        }
    }

    fn begin_forward(&mut self, request: S::Chunk, asker: Asker<S::Chunk>) {
        let forwards = &mut self.cluster.forwards;
        // Metadata of other topics is not held up for one that cannot be made.
        let is_hopeless = matches!(asker, Asker::Topics(_)) && self.image.controller_id().is_none();
        if is_hopeless || forwards.by_id.len() >= FORWARDED_MAX {
            return self.end_forward(
                asker,
                Err(Rejection::new(ErrorCode::RequestTimedOut, "Too many requests wait for the controller")),
            );
        }
        forwards.next_id += 1;
        let deadline_ms = self.now.mono_ms + CONTROLLER_WAIT_MS;
        forwards.by_id.insert(
            forwards.next_id,
            Forward { request, asker, step: Step::Unsent { at_ms: 0 }, describe_at_ms: None, deadline_ms },
        );
        self.cluster.wake_ms = 0;
    }

    /// Whether this node was formatted with users, and the metadata has never been seen with one.
    pub(super) fn lacks_first_users(&self) -> bool {
        let has_some =
            !self.settings.security.first_users.is_empty() && self.cluster.forwards.first_users_ms != u64::MAX;
        has_some && self.image.clients().credentials.is_empty()
    }

    /// The node that was formatted need not become the controller, so it asks as a client would.
    fn send_first_users(&mut self, timer: &mut Timer) {
        if !self.lacks_first_users() {
            self.cluster.forwards.first_users_ms = u64::MAX;
            return;
        }
        let has_caught_up = self.image.is_alive(self.settings.node_id) || self.controller_host.controller.is_some();
        if self.cluster.seat.is_none() || !has_caught_up || !timer.is_due(self.cluster.forwards.first_users_ms) {
            return;
        }
        self.cluster.forwards.first_users_ms = timer.after(ADD_USERS_MS);
        // A request may name a user once, so each mechanism has its own.
        for hash in [Hash::Sha256, Hash::Sha512] {
            let users = self.settings.security.first_users.iter().filter(|(_, salted)| salted.hash == hash);
            let upsertions = users.map(|(name, it)| ScramCredentialUpsertion {
                name: name.into(),
                mechanism: hash as i8,
                iterations: it.iterations,
                salt: (&it.salt).into(),
                salted_password: (&it.password.0).into(),
            });
            let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: upsertions.collect() };
            if let Ok(mut frame) = ADD_USERS.frame("ringlog", |w| request.encode(w, ADD_USERS.version)) {
                self.begin_forward(S::Chunk::from_vec(frame.split_off(size_of::<u32>())), Asker::FirstUsers);
            }
        }
    }

    pub(super) fn drive_forwards(&mut self, timer: &mut Timer) {
        self.send_first_users(timer);
        let applied = self.cluster.seat.as_ref().map_or(0, |seat| seat.standing.applied());
        let ended = self.cluster.forwards.by_id.extract_if(.., |_, forward| match forward.step {
            Step::Sent => false,
            // A new cordon reaches the controller by heartbeat, and must hold for the next topic that the client creates.
            Step::Answered(_, version) if version <= applied && !has_unregistered_cordons(&self.image) => true,
            _ => timer.is_due(forward.deadline_ms),
        });
        for (_, Forward { asker, step, .. }) in ended.collect::<Vec<_>>() {
            match step {
                Step::Answered(answer, _) => self.end_forward(asker, Ok(answer)),
                _ => self.end_forward(asker, Err(Rejection::new(ErrorCode::RequestTimedOut, NO_CONTROLLER))),
            }
        }
        self.request_metadata_ends(timer);
        let Some(to) = self.image.controller_address() else { return };
        for (id, forward) in &mut self.cluster.forwards.by_id {
            if !matches!(forward.step, Step::Unsent { at_ms } if timer.is_due(at_ms)) {
                continue;
            }
            forward.step = Step::Sent;
            let call = match &forward.asker {
                Asker::Client(request) | Asker::Topics(Some(request)) => enveloped(&forward.request, &request.client),
                Asker::Topics(None) => direct(&forward.request, CREATE_TOPICS),
                Asker::FirstUsers => direct(&forward.request, ADD_USERS),
            };
            let deadline_ms = timer.now_ms + u64::from(self.settings.request_timeout_ms.unsigned_abs());
            self.cluster.links.call(to, Lane::Forwarding, call, Purpose::Forward(*id), deadline_ms);
        }
    }

    fn request_metadata_ends(&mut self, timer: &mut Timer) {
        if self.image.controller_address().is_none() {
            return;
        }
        let forwards = self.cluster.forwards.by_id.iter_mut();
        let due = forwards.filter_map(|(id, it)| it.describe_at_ms.take_if(|ms| timer.is_due(*ms)).map(|_| *id));
        for id in due.collect::<Vec<_>>() {
            let partitions = vec![PartitionData { partition_index: 0 }];
            let topics = vec![TopicData { topic_name: raft::TOPIC.into(), partitions }];
            self.call_controller(Call::of(DescribeQuorumRequest { topics }), Purpose::MetadataEnd(id));
        }
    }

    pub(super) fn forward_answered(&mut self, id: u64, outcome: &Outcome<S::Chunk>) {
        let Some(mut forward) = self.cluster.forwards.by_id.remove(&id) else { return };
        let response = match forward.asker {
            Asker::Client(_) | Asker::Topics(Some(_)) => outcome.read(EnvelopeResponse::decode),
            Asker::Topics(None) => as_envelope(outcome, CREATE_TOPICS),
            Asker::FirstUsers => as_envelope(outcome, ADD_USERS),
        };
        match response {
            Ok(EnvelopeResponse { error_code: 0, response_data: Some(answer) }) => {
                (forward.step, forward.describe_at_ms) = (Step::Answered(answer.to_vec(), i64::MAX), Some(0));
                forward.deadline_ms = self.now.mono_ms + CONTROLLER_WAIT_MS;
            }
            Ok(EnvelopeResponse { error_code, .. }) if error_code != ErrorCode::NotController.code() => {
                let code = ErrorCode::try_from(error_code)
                    .ok()
                    .filter(|code| *code != ErrorCode::None)
                    .unwrap_or(ErrorCode::UnknownServerError);
                return self.end_forward(
                    forward.asker,
                    Err(Rejection::new(code, format!("The controller refuses the request: {code}"))),
                );
            }
            _ => forward.step = Step::Unsent { at_ms: self.now.mono_ms + CONTROLLER_RETRY_MS },
        }
        self.cluster.forwards.by_id.insert(id, forward);
    }

    pub(super) fn metadata_end_told(&mut self, id: u64, outcome: &Outcome<S::Chunk>) {
        let forward = self.cluster.forwards.by_id.get_mut(&id);
        let Some(Forward { step: Step::Answered(_, version), describe_at_ms, .. }) = forward else { return };
        let response = outcome.read(DescribeQuorumResponse::decode).unwrap_or_default();
        match response.topics.first().and_then(|topic| topic.partitions.first()) {
            _ if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() => *version = 0,
            Some(log) if log.error_code == ErrorCode::None.code() && log.high_watermark > 0 => {
                *version = log.high_watermark
            }
            // The controller has failed since its response. Its successor has the change too.
            _ => *describe_at_ms = Some(self.now.mono_ms + CONTROLLER_RETRY_MS),
        }
    }

    fn end_forward(&mut self, asker: Asker<S::Chunk>, answer: Result<Vec<u8>, Rejection>) {
        let (served, request) = match (asker, answer) {
            (Asker::Client(request), Ok(answer)) => {
                let frame = [&(answer.len() as u32).to_be_bytes()[..], &answer].concat();
                return self.answer(request.origin, vec![ReplyPart::Bytes(frame)]);
            }
            (Asker::Client(request), Err(why)) => (self.refuse(&request, &why), request),
            (Asker::FirstUsers, answer) => {
                let body = answer.as_ref().ok().and_then(|answer| ADD_USERS.body(answer).ok()).unwrap_or_default();
                let results = AlterUserScramCredentialsResponse::decode(&mut Reader::new(body), ADD_USERS.version)
                    .unwrap_or_default()
                    .results;
                for refused in results.iter().filter(|it| it.error_code != 0) {
                    let why = refused.error_message.as_deref().unwrap_or_default();
                    tracing::warn!(
                        "user {} of --add-scram cannot be added: {why}; is this node among super.users?",
                        refused.user
                    );
                }
                return;
            }
            (Asker::Topics(metadata), answer) => {
                self.note_refused_topics(&answer.unwrap_or_default());
                let Some(request) = metadata else { return };
                (k03_metadata::answer(self, &request), request)
            }
        };
        if let Err(refusal) = served {
            self.close(request.origin, &refusal);
        }
    }

    fn note_refused_topics(&mut self, answer: &[u8]) {
        let body = CREATE_TOPICS.body(answer).unwrap_or_default();
        for topic in
            CreateTopicsResponse::decode(&mut Reader::new(body), CREATE_TOPICS.version).unwrap_or_default().topics
        {
            if let Some(code) = ErrorCode::try_from(topic.error_code).ok().filter(|code| *code != ErrorCode::None) {
                self.controller_host.note_refused(
                    &self.image,
                    &topic.name,
                    &Rejection::new(code, topic.error_message.unwrap_or_default()),
                );
            }
        }
    }

    /// Answers a request that no controller has served.
    pub(crate) fn refuse(&mut self, request: &Request<S::Chunk>, why: &Rejection) -> Result<(), Disconnect> {
        if let Api::Change(planner) = api::cluster_row::<S>(request.header.key) {
            return self.answer_without_controller(request, planner, Some(why));
        } else if request.header.key == ApiKey::DescribeConfigs {
            return api::region::refuse(self, request, why);
        }
        let mut response =
            request.body(|r, version| raft::Request::decode(r, request.header.key, version))?.refusal(why.code);
        let message = Some(why.message.clone().into());
        match &mut response {
            raft::Response::DescribeQuorum(it) => it.error_message = message,
            raft::Response::AddRaftVoter(it) => it.error_message = message,
            raft::Response::RemoveRaftVoter(it) => it.error_message = message,
            _ => {}
        }
        self.respond(request.origin, &request.header, |w, version| raft::Reply::from(response).encode(w, version));
        Ok(())
    }
}

/// A request that the controller authorizes as `client`.
fn enveloped(request: &[u8], client: &Client) -> Call {
    let host = match client.peer.ip().to_canonical() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    Call::of(EnvelopeRequest {
        request_data: request.to_vec().into(),
        request_principal: Some(k58_envelope::principal(client.identity.as_deref()).into()),
        client_host_address: host.into(),
    })
}

/// The node's own request. The link writes a new header.
fn direct(request: &[u8], InFlight { key, version, .. }: InFlight) -> Call {
    let mut reader = Reader::new(request);
    let header = RequestHeader::decode(&mut reader);
    assert!(header.is_ok_and(|it| it.api_version == version), "this node wrote the request");

    let body = request[reader.position()..].to_vec();
    let encode = move |writer: &mut Writer, _| {
        writer.put_encoded(&body);
        Ok(())
    };
    Call { key, versions: VersionRange { min: version, max: version }, encode: Box::new(encode) }
}

/// The response to a [`direct`] request in the shape of an enveloped one, so that both are retried and awaited alike.
fn as_envelope<C: Chunk>(outcome: &Outcome<C>, request: InFlight) -> Result<EnvelopeResponse<'static>, CallError> {
    // A former controller gives every item the same error.
    let first_code = match request.key {
        ApiKey::CreateTopics => outcome.read(CreateTopicsResponse::decode)?.topics.first().map(|it| it.error_code),
        _ => outcome.read(AlterUserScramCredentialsResponse::decode)?.results.first().map(|it| it.error_code),
    };
    let error_code = first_code.filter(|code| *code == ErrorCode::NotController.code()).unwrap_or(0);

    let (mut writer, header) = (Writer::new(), ResponseHeader { correlation_id: request.correlation_id });
    header.encode(&mut writer, request.key, request.version).map_err(|_| CallError::Broken)?;
    writer.put_encoded(outcome.read(|reader, _| reader.take(reader.remaining()))?);
    Ok(EnvelopeResponse { error_code, response_data: writer.into_bytes().ok().map(Into::into) })
}
