//! Forwards admin requests from shard 0 to the active controller in an Envelope (KIP-590). As in Kafka, the node's own
//! requests are sent without one, so that the controller authorizes them by the connection's principal.
//!
//! Kafka responds as soon as the controller has, so a client may not find the topic that it has just created. Ringlog
//! instead requests the end of the controller's metadata log, and holds the response until this node has applied the
//! log up to there.

use super::NO_CONTROLLER;
use crate::access::needs_group_support;
use crate::client::Principal;
use crate::cluster::lifecycle::has_unregistered_cordons;
use crate::cluster::links::{Call, CallError, Channel, Outcome};
use crate::controller::plan::{Layout, Rejection, auto_topic, internal_defaults};
use crate::io::Timer;
use crate::limits::{CONTROLLER_RETRY_MS, CONTROLLER_WAIT_MS, FORWARDED_MAX};
use crate::metadata::MetadataImage;
use crate::request::Request;
use crate::{Chunk, Client};
use protocol::client::InFlight;
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialUpsertion,
};
use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeQuorumResponse, EnvelopeRequest, EnvelopeResponse,
};
use protocol::{ApiKey, ErrorCode, Reader, RequestHeader, ResponseHeader, VersionRange, Writer};
use security::acl::ANONYMOUS;
use security::internal::GroupSupport;
use security::sasl::scram::Hash;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

/// The header of the request that adds the initial SCRAM users.
pub(crate) const ADD_USERS: InFlight =
    InFlight { key: ApiKey::AlterUserScramCredentials, version: 0, correlation_id: 0 };
/// Milliseconds between two attempts to add the initial users.
const ADD_USERS_MS: u64 = 5_000;
/// The header of this node's own CreateTopics requests. Every controller supports the version.
pub(crate) const CREATE_TOPICS: InFlight = InFlight { key: ApiKey::CreateTopics, version: 7, correlation_id: 0 };

/// Why a request fails whose principal the controller cannot deserialize.
const NO_GROUP_SUPPORT: &str = "The active controller does not support ACLs for groups, and this request depends on \
                                the user's groups. Upgrade the controllers";

type Context<'a> = super::context::Context<'a, ForwardCall>;
/// A completed request: who sent it, and its response.
pub(crate) type Completed<C> = (ForwardedFor<C>, Result<Vec<u8>, Rejection>);

/// What a request to the controller is for.
#[derive(Debug)]
pub(crate) enum ForwardCall {
    Forward(u64),
    /// Requests the end of the metadata log after the forwarded request with this id.
    MetadataEnd(u64),
}

/// The originator of a forwarded request.
#[derive(Debug)]
pub(crate) enum ForwardedFor<C> {
    /// A client, which waits for the response.
    Client(Request<C>),
    /// This node, for topics that it needs or that a waiting request needs.
    Topics(Option<Request<C>>),
    /// A member of the streams group with this id, for its internal topics.
    StreamsTopics(String, Box<Client>),
    /// This node, for the initial SCRAM users that were given when it was formatted.
    FirstUsers,
}

impl<C> ForwardedFor<C> {
    fn has_groups(&self) -> bool {
        match self {
            ForwardedFor::Client(request) | ForwardedFor::Topics(Some(request)) => !request.client.groups().is_empty(),
            ForwardedFor::StreamsTopics(_, client) => !client.groups().is_empty(),
            ForwardedFor::Topics(None) | ForwardedFor::FirstUsers => false,
        }
    }
}

#[derive(Debug)]
enum Step {
    Unsent {
        at_ms: u64,
    },
    Sent,
    /// Holds the response's header and body until the metadata log has been applied up to this offset.
    Responded(Vec<u8>, i64),
}

#[derive(Debug)]
struct Forward<C> {
    /// The request's header and body.
    request: C,
    originator: ForwardedFor<C>,
    step: Step,
    /// When to request the end of the controller's log, if that is needed.
    describe_at_ms: Option<u64>,
    /// When it stops waiting for a controller, or for the metadata.
    deadline_ms: u64,
}

/// The forwarded requests in progress, in order of arrival.
#[derive(Debug)]
pub(crate) struct Forwards<C> {
    by_id: BTreeMap<u64, Forward<C>>,
    next_id: u64,
    /// When the initial SCRAM users are sent next. `u64::MAX` once the metadata has had a user.
    first_users_ms: u64,
    ended: VecDeque<Completed<C>>,
}

impl<C: Chunk> Forwards<C> {
    pub(crate) fn new() -> Self {
        Forwards { by_id: BTreeMap::new(), next_id: 0, first_users_ms: 0, ended: VecDeque::new() }
    }

    /// The next request that is complete, with the header and body of its response. Poll after every other call.
    pub(crate) fn poll_completed(&mut self) -> Option<Completed<C>> {
        self.ended.pop_front()
    }

    pub(crate) fn handle_response(&mut self, cx: &mut Context<'_>, call: ForwardCall, outcome: &Outcome<C>) {
        match call {
            ForwardCall::Forward(id) => self.handle_forward_response(cx, id, outcome),
            ForwardCall::MetadataEnd(id) => self.handle_metadata_end_response(cx, id, outcome),
        }
    }

    fn end(&mut self, originator: ForwardedFor<C>, response: Result<Vec<u8>, Rejection>) {
        self.ended.push_back((originator, response));
    }

    /// Requests that the controller create topics with the defaults for their names. The `waiting` request is returned
    /// when that completes.
    pub(crate) fn request_topics(
        &mut self,
        cx: &mut Context<'_>,
        names: &[String],
        configs: &[(&str, &str)],
        waiting: Option<&Request<C>>,
    ) {
        let settings = cx.settings;
        let topic = |name: &String| {
            let (mut partitions, mut factor) = (None, None);
            if let Layout::Count { partitions: count, replication_factor } = auto_topic(cx.image, name).layout {
                (partitions, factor) = (count, replication_factor);
            }
            // Settings that this broker's configuration omits take the controller's defaults.
            let is_set = |key| settings.statics.contains_key(key);
            let configs = internal_defaults(cx.image, name)
                .into_iter()
                .chain(configs.iter().map(|&(key, value)| (key.into(), value.into())));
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
        let client_id = waiting.and_then(|request| request.header.client_id.as_deref());
        let frame = create_topics_frame(names.iter().map(topic).collect(), client_id, settings.request_timeout_ms);
        if waiting.is_some() || self.by_id.values().all(|other| *other.request != frame) {
            self.begin(cx, C::from_vec(frame), ForwardedFor::Topics(waiting.cloned()));
        }
    }

    pub(crate) fn begin(&mut self, cx: &mut Context<'_>, request: C, originator: ForwardedFor<C>) {
        // A Metadata response for other topics must not wait for a topic that cannot be created.
        let lacks_controller = matches!(originator, ForwardedFor::Topics(_)) && cx.image.controller_id().is_none();
        if lacks_controller || self.by_id.len() >= FORWARDED_MAX {
            return self.end(
                originator,
                Err(Rejection::new(ErrorCode::RequestTimedOut, "Too many requests are waiting for the controller")),
            );
        }
        self.next_id += 1;
        let deadline_ms = cx.now.mono_ms + CONTROLLER_WAIT_MS;
        self.by_id.insert(
            self.next_id,
            Forward { request, originator, step: Step::Unsent { at_ms: 0 }, describe_at_ms: None, deadline_ms },
        );
        cx.wake();
    }

    /// Whether this node was formatted with users, and the metadata has never been seen with one.
    pub(crate) fn lacks_bootstrap_users(&self, image: &MetadataImage) -> bool {
        let has_some = !image.settings().security.first_users.is_empty() && self.first_users_ms != u64::MAX;
        has_some && image.clients().credentials.is_empty()
    }

    /// Stops sending the initial SCRAM users once the metadata has had a user.
    pub(crate) fn stop_first_users_once_added(&mut self, image: &MetadataImage) {
        if !self.lacks_bootstrap_users(image) {
            self.first_users_ms = u64::MAX;
        }
    }

    /// Sends the initial SCRAM users. The node that was formatted with them may never become the controller, so it
    /// sends them in a request, as a client would.
    pub(crate) fn send_first_users(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        if !timer.is_due(self.first_users_ms) {
            return;
        }
        self.first_users_ms = timer.after(ADD_USERS_MS);
        // A request may name each user only once, so each SCRAM mechanism gets a separate request.
        for hash in [Hash::Sha256, Hash::Sha512] {
            let users = cx.settings.security.first_users.iter().filter(|(_, salted)| salted.hash == hash);
            let upsertions = users.map(|(name, it)| ScramCredentialUpsertion {
                name: name.into(),
                mechanism: hash as i8,
                iterations: it.iterations,
                salt: (&it.salt).into(),
                salted_password: (&it.password.0).into(),
            });
            let request = AlterUserScramCredentialsRequest { deletions: Vec::new(), upsertions: upsertions.collect() };
            if let Ok(mut frame) = ADD_USERS.frame("ringlog", |w| request.encode(w, ADD_USERS.version)) {
                self.begin(cx, C::from_vec(frame.split_off(size_of::<u32>())), ForwardedFor::FirstUsers);
            }
        }
    }

    /// Sends and completes the requests that are due. `applied` is the offset up to which all shards have applied the
    /// metadata log.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>, applied: i64, timer: &mut Timer) {
        let ended = self.by_id.extract_if(.., |_, forward| match forward.step {
            Step::Sent => false,
            // A change of `cordoned.log.dirs` reaches the controller in a heartbeat. Wait for that too, so that the
            // change applies to the next topic that the client creates.
            Step::Responded(_, end_offset) if end_offset <= applied && !has_unregistered_cordons(cx.image) => true,
            _ => timer.is_due(forward.deadline_ms),
        });
        for (_, Forward { originator, step, .. }) in ended.collect::<Vec<_>>() {
            match step {
                Step::Responded(response, _) => self.end(originator, Ok(response)),
                _ => self.end(originator, Err(Rejection::new(ErrorCode::RequestTimedOut, NO_CONTROLLER))),
            }
        }
        self.request_metadata_ends(cx, timer);
        let Some(to) = cx.image.controller_address() else { return };
        for (id, forward) in &mut self.by_id {
            if !matches!(forward.step, Step::Unsent { at_ms } if timer.is_due(at_ms)) {
                continue;
            }
            forward.step = Step::Sent;
            let call = match &forward.originator {
                ForwardedFor::Client(request) => {
                    enveloped(cx.image, &forward.request, request.header.key, &request.client)
                }
                ForwardedFor::Topics(Some(request)) => {
                    enveloped(cx.image, &forward.request, CREATE_TOPICS.key, &request.client)
                }
                ForwardedFor::StreamsTopics(_, client) => {
                    enveloped(cx.image, &forward.request, CREATE_TOPICS.key, client)
                }
                ForwardedFor::Topics(None) => direct(&forward.request, CREATE_TOPICS),
                ForwardedFor::FirstUsers => direct(&forward.request, ADD_USERS),
            };
            let deadline_ms = timer.now_ms + u64::from(cx.settings.request_timeout_ms.unsigned_abs());
            cx.links.call(to, Channel::Forwarding, call, ForwardCall::Forward(*id), deadline_ms);
        }
    }

    fn request_metadata_ends(&mut self, cx: &mut Context<'_>, timer: &mut Timer) {
        if cx.image.controller_address().is_none() {
            return;
        }
        let due =
            self.by_id.iter_mut().filter_map(|(id, it)| it.describe_at_ms.take_if(|ms| timer.is_due(*ms)).map(|_| *id));
        for id in due.collect::<Vec<_>>() {
            cx.call_controller(Call::describe_quorum(), ForwardCall::MetadataEnd(id));
        }
    }

    fn handle_forward_response(&mut self, cx: &mut Context<'_>, id: u64, outcome: &Outcome<C>) {
        let Some(mut forward) = self.by_id.remove(&id) else { return };
        let response = match forward.originator {
            ForwardedFor::Client(_) | ForwardedFor::Topics(Some(_)) | ForwardedFor::StreamsTopics(..) => {
                outcome.read(EnvelopeResponse::decode)
            }
            ForwardedFor::Topics(None) => as_envelope(outcome, CREATE_TOPICS),
            ForwardedFor::FirstUsers => as_envelope(outcome, ADD_USERS),
        };
        match response {
            Ok(EnvelopeResponse { error_code: 0, response_data: Some(response) }) => {
                (forward.step, forward.describe_at_ms) = (Step::Responded(response.to_vec(), i64::MAX), Some(0));
                forward.deadline_ms = cx.now.mono_ms + CONTROLLER_WAIT_MS;
            }
            Ok(EnvelopeResponse { error_code, .. })
                if error_code == ErrorCode::PrincipalDeserializationFailure.code()
                    && forward.originator.has_groups() =>
            {
                let denial = Rejection::new(ErrorCode::ClusterAuthorizationFailed, NO_GROUP_SUPPORT);
                return self.end(forward.originator, Err(denial));
            }
            Ok(EnvelopeResponse { error_code, .. }) if error_code != ErrorCode::NotController.code() => {
                let code = ErrorCode::try_from(error_code)
                    .ok()
                    .filter(|code| *code != ErrorCode::None)
                    .unwrap_or(ErrorCode::UnknownServerError);
                return self.end(
                    forward.originator,
                    Err(Rejection::new(code, format!("The controller refuses the request: {code}"))),
                );
            }
            _ => forward.step = Step::Unsent { at_ms: cx.now.mono_ms + CONTROLLER_RETRY_MS },
        }
        self.by_id.insert(id, forward);
    }

    fn handle_metadata_end_response(&mut self, cx: &mut Context<'_>, id: u64, outcome: &Outcome<C>) {
        let forward = self.by_id.get_mut(&id);
        let Some(Forward { step: Step::Responded(_, end_offset), describe_at_ms, .. }) = forward else { return };
        let response = outcome.read(DescribeQuorumResponse::decode).unwrap_or_default();
        match response.topics.first().and_then(|topic| topic.partitions.first()) {
            _ if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() => *end_offset = 0,
            Some(log) if log.error_code == ErrorCode::None.code() && log.high_watermark > 0 => {
                *end_offset = log.high_watermark
            }
            // The controller has failed since it responded. The change is committed, so request the log end from the
            // next controller.
            _ => *describe_at_ms = Some(cx.now.mono_ms + CONTROLLER_RETRY_MS),
        }
    }
}

/// Header and body of a CreateTopics request. The controller logs its `client_id`, and applies that client's quota.
#[expect(clippy::expect_used, reason = "the names were checked, and the version has every field")]
pub(crate) fn create_topics_frame(
    topics: Vec<CreatableTopic<'_>>,
    client_id: Option<&str>,
    timeout_ms: i32,
) -> Vec<u8> {
    let request = CreateTopicsRequest { topics, timeout_ms, validate_only: false };
    let client_id = client_id.filter(|id| i16::try_from(id.len()).is_ok()).unwrap_or("ringlog");
    let frame = CREATE_TOPICS.frame(client_id, |w| request.encode(w, CREATE_TOPICS.version));
    frame.expect("it can be written").split_off(size_of::<u32>())
}

/// The failures in the response to a [`create_topics_frame`].
pub(crate) fn refused_topics(response: &[u8]) -> impl Iterator<Item = (String, Rejection)> {
    let body = CREATE_TOPICS.body(response).unwrap_or_default();
    let response = CreateTopicsResponse::decode(&mut Reader::new(body), CREATE_TOPICS.version).unwrap_or_default();
    response.topics.into_iter().filter_map(|topic| {
        let code = ErrorCode::try_from(topic.error_code).ok().filter(|code| *code != ErrorCode::None)?;
        Some((topic.name.into_owned(), Rejection::new(code, topic.error_message.unwrap_or_default())))
    })
}

/// Wraps a request in an Envelope, so that the controller authorizes it as `client`.
fn enveloped(image: &MetadataImage, request: &[u8], key: ApiKey, client: &Client) -> Call {
    let support = if needs_group_support(image, client, key) { GroupSupport::Required } else { GroupSupport::Optional };
    let anonymous = Principal::new(ANONYMOUS.to_owned());
    let principal = client.identity.as_deref().unwrap_or(&anonymous).serialize(support);
    let host = match client.peer.ip().to_canonical() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    Call::of(EnvelopeRequest {
        request_data: request.to_vec().into(),
        request_principal: Some(principal.into()),
        client_host_address: host.into(),
    })
}

/// A request of this node itself, which is sent without an Envelope. The connection replaces its header.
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
    // A node that is no longer the active controller returns NOT_CONTROLLER for every item, so the first item is
    // enough.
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
