//! The client for requests to other nodes, comparable to Kafka's `NetworkClient`.
//!
//! There is one connection, called a *link*, per address and [`Channel`]. It is opened on first use, and negotiates API
//! versions and authenticates before it sends requests. Each call completes exactly once. Retrying is up to the caller.

use super::context::Outbound;
use super::{ClusterEffect, Destination, LinkId};
use crate::io::Timer;
use crate::limits::{KERBEROS_POLL_MS, RELOGIN_MS_MIN};
use crate::replication::wan::Queue;
use crate::settings::BrokerSettings;
use crate::store::Chunk;
use protocol::client::{Api, InFlight};
use protocol::messages::ApiVersionsResponse;
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::describe_quorum::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::{ApiKey, DecodeError, EncodeError, Reader, VersionRange, Writer};
use raft::Address;
use rustc_hash::FxHashMap;
use security::internal::kerberos::{Job, LoginStep, Workers};
use security::sasl::client::{Credentials, Login, Progress};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::{fmt, io};

/// The address of this node's own controller, or of its own broker. No real host has this empty name.
pub(crate) const IN_PROCESS: Address = Address { host: String::new(), port: u16::MAX };
/// A warning is logged once an address has been unreachable for this many milliseconds, which is longer than a restart
/// takes.
const WARN_MS: u64 = 3_000;
/// The interval at which that warning repeats, in milliseconds.
const WARN_AGAIN_MS: u64 = 60_000;
/// The first request of every connection.
const API_VERSIONS: InFlight = InFlight { key: ApiKey::ApiVersions, version: 0, correlation_id: 0 };

/// Selects one of the connections to a node. Responses arrive in request order, so each kind of request that can block,
/// such as a long-polling fetch, has a connection of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Channel {
    /// Raft election requests.
    Elections,
    /// Fetches of the metadata log and its snapshots.
    Metadata,
    /// Broker registrations and heartbeats.
    Heartbeats,
    /// The broker's own requests to the controller, such as AlterPartition.
    BrokerToController,
    /// Client requests that are forwarded to the controller.
    Forwarding,
    /// Fetches of followers that are in the ISR, by fetcher id.
    InSync(u8),
    /// The same for topics with `replication.path=bucket`, so that other topics do not wait behind a download.
    Relayed(u8),
    /// Fetches of followers that are outside the ISR, by fetcher id. The leader serves them from disk.
    CatchingUp(u8),
    /// Fetches of followers that are subject to a replication quota.
    Throttled,
    /// Fetches that repair the corrupt offset ranges of a replica from another broker.
    Repairs,
    /// The controller's requests for the brokers' disk use.
    Balancer,
    /// Produce requests to the dead-letter topics of share groups.
    DeadLetters,
    /// Probes of the neighbouring brokers.
    Probes,
    /// A follower's requests that the leader responds to without waiting, such as reports of its durable offsets.
    Acknowledgements,
    /// Transaction verification requests, from partition leaders to transaction coordinators.
    Verifications,
    /// WriteTxnMarkers requests, from transaction coordinators to partition leaders.
    Markers,
    /// Requests to share coordinators.
    ShareState,
    /// Requests for high watermarks, for the lag of share groups.
    ShareLag,
    /// Fetches from the leaders in another region.
    CrossRegion(Queue),
    /// Probes of the round-trip time to the other region's leaders.
    RegionProbes,
    /// Requests to the other region about its topics and configuration.
    Region,
    /// Requests to the other region that need its metadata quorum.
    RegionQuorum,
    /// Requests for the other region's group offsets and log end offsets.
    RegionOffsets,
    /// Status reports to the other region's controller.
    RegionReports,
    /// Requests from a follower region's controller to its own brokers.
    RegionLocal,
    /// The controller's requests to its brokers for the checkpoints of a backup.
    Backup,
    /// Batches and other writes that a broker in their client's zone forwards to their leader.
    EntryProduces,
    /// Other requests that such a broker forwards.
    EntryQueries,
}

impl Channel {
    /// The WAN queue, if this channel fetches from another region.
    pub(crate) fn cross_region_queue(self) -> Option<Queue> {
        if let Channel::CrossRegion(queue) = self { Some(queue) } else { None }
    }

    /// Whether it has the fetches of followers that are in the ISR.
    pub(crate) fn is_in_sync(self) -> bool {
        matches!(self, Channel::InSync(_) | Channel::Relayed(_))
    }

    pub(crate) fn is_to_controllers(self) -> bool {
        matches!(
            self,
            Channel::Elections
                | Channel::Metadata
                | Channel::Heartbeats
                | Channel::BrokerToController
                | Channel::Forwarding
        )
    }

    pub(crate) fn is_between_regions(self) -> bool {
        matches!(
            self,
            Channel::CrossRegion(_)
                | Channel::RegionProbes
                | Channel::Region
                | Channel::RegionQuorum
                | Channel::RegionOffsets
                | Channel::RegionReports
        )
    }
}

/// Why a call got no response. The peer may still have executed the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// The connection was refused, or no address is known.
    Refused,
    /// The connection failed or timed out, or the response was malformed.
    Broken,
    /// The peer supports no version in which the request can be encoded.
    Version,
}

type Encode = Box<dyn FnOnce(&mut Writer, i16) -> Result<(), EncodeError>>;

/// A request that is encoded once its version has been negotiated.
pub(crate) struct Call {
    pub(crate) key: ApiKey,
    pub(crate) versions: VersionRange,
    pub(crate) encode: Encode,
}

impl Call {
    pub(crate) fn of<Q: Api + 'static>(request: Q) -> Call {
        Call::with_version_adapter(request, |_, _| {})
    }

    /// Requests the leader and high watermark of the metadata log.
    pub(crate) fn describe_quorum() -> Call {
        let partitions = vec![PartitionData { partition_index: 0 }];
        Call::of(DescribeQuorumRequest { topics: vec![TopicData { topic_name: raft::TOPIC.into(), partitions }] })
    }

    /// A request that `adapt` adjusts to the negotiated version before it is encoded.
    pub(crate) fn with_version_adapter<Q: Api + 'static>(mut request: Q, adapt: fn(&mut Q, i16)) -> Call {
        let encode = move |w: &mut Writer, version| {
            adapt(&mut request, version);
            request.encode(w, version)
        };
        Call { key: Q::KEY, versions: Q::VERSIONS, encode: Box::new(encode) }
    }

    /// Encodes the request in the highest version that the peer supports too. `None` if there is none, or encoding fails.
    fn into_frame(
        self,
        peer_versions: &[ApiVersion],
        client_id: &str,
        correlation_id: i32,
    ) -> Option<(InFlight, Vec<u8>)> {
        let Call { key, versions, encode } = self;
        let overlaps = |it: &&ApiVersion| {
            it.api_key == key as i16 && it.min_version <= versions.max && versions.min <= it.max_version
        };
        // A broker serves the Envelopes of other brokers, but does not list that API to clients.
        let listed = peer_versions.iter().find(overlaps).map(|it| it.max_version.min(versions.max));
        let version = listed.or((key == ApiKey::Envelope).then_some(versions.min))?;
        let request = InFlight { key, version, correlation_id };
        Some((request, request.frame(client_id, |w| encode(w, version)).ok()?))
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.key.fmt(f)
    }
}

/// The result of a call: the request's header and the response body, or an error.
#[derive(Debug)]
pub(crate) struct Outcome<C>(Result<(InFlight, C), CallError>);

impl<C: Chunk> Outcome<C> {
    /// Decodes the response with `decode`.
    pub(crate) fn read<'a, T>(
        &'a self,
        decode: impl FnOnce(&mut Reader<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, CallError> {
        let (request, body) = self.0.as_ref().map_err(|error| *error)?;
        decode(&mut Reader::new(body), request.version).map_err(|_| CallError::Broken)
    }
}

/// One connection. Each queued call has the caller's tag and a deadline in monotonic milliseconds.
#[derive(Debug)]
struct Link<P> {
    to: Address,
    channel: Channel,
    /// The peer's supported versions, once its ApiVersions response has arrived.
    versions: Option<Vec<ApiVersion>>,
    /// The SASL exchange in progress. No other request is sent during it.
    login: Option<Login>,
    /// When to re-authenticate (KIP-368), in monotonic milliseconds.
    reauthenticate_ms: Option<u64>,
    unsent: VecDeque<(Call, P, u64)>,
    sent: VecDeque<(InFlight, P, u64)>,
    correlation_id: i32,
}

/// The failure history of an unreachable address.
#[derive(Debug)]
struct Failing {
    since_ms: u64,
    last_ms: u64,
    /// When to log the next warning.
    warn_ms: u64,
    /// The last error, unless it was only a timeout or a refused connection.
    fault: Option<String>,
    /// Whether the last attempt was refused.
    is_connection_refused: bool,
}

/// When a broker of another region last responded during a connection's handshake (TLS, ApiVersions and SASL), and when
/// a handshake with that broker last completed.
#[derive(Debug, Default)]
struct Handshakes {
    responded_ms: u64,
    completed_ms: Option<u64>,
}

/// The outgoing connections of one shard. `P` is the caller's tag for a call, which is returned with its outcome.
///
/// After each method, the caller drains `effects`, `local_requests` and `completed`.
#[derive(Debug)]
pub(crate) struct Links<P, C> {
    client_id: String,
    /// The SASL credentials for broker listeners and for controller listeners.
    credentials: [Option<Arc<Credentials>>; 2],
    /// The SASL credentials for another region, if they differ.
    region_credentials: Option<Arc<Credentials>>,
    kerberos: Option<Arc<Workers>>,
    /// The links whose next SASL message a Kerberos worker is creating.
    login_steps: BTreeMap<LinkId, Job<LoginStep>>,
    by_id: BTreeMap<LinkId, Link<P>>,
    next_id: u64,
    failing: BTreeMap<Address, Failing>,
    handshakes: BTreeMap<Address, Handshakes>,
    /// Calls to [`IN_PROCESS`], by number. They cannot be lost, so they have no deadline, and they may complete in any
    /// order.
    local_calls: FxHashMap<u64, (InFlight, P)>,
    /// The request frames of those calls, without length prefix. Their responses go to
    /// [`Links::handle_local_response`].
    pub(crate) local_requests: VecDeque<(u64, Channel, C)>,
    pub(crate) effects: VecDeque<ClusterEffect>,
    pub(crate) completed: VecDeque<(P, Outcome<C>)>,
}

impl<P, C: Chunk> Links<P, C> {
    pub(crate) fn new(settings: &BrokerSettings) -> Self {
        Links {
            client_id: format!("ringlog-{}", settings.node_id),
            credentials: [settings.security.broker_login.clone(), settings.security.controller_login.clone()],
            region_credentials: settings.security.region_login.clone(),
            kerberos: settings.security.kerberos.clone(),
            login_steps: BTreeMap::new(),
            by_id: BTreeMap::new(),
            next_id: 0,
            failing: BTreeMap::new(),
            handshakes: BTreeMap::new(),
            local_calls: FxHashMap::default(),
            local_requests: VecDeque::new(),
            effects: VecDeque::new(),
            completed: VecDeque::new(),
        }
    }

    /// Sends a request. If there is no response by `deadline_ms`, the connection is closed and all its calls fail.
    pub(crate) fn call(&mut self, to: &Address, channel: Channel, call: Call, purpose: P, deadline_ms: u64) {
        if *to == IN_PROCESS && (channel.is_to_controllers() || channel == Channel::Backup) {
            return self.call_in_process(channel, call, purpose);
        }

        let known = self.by_id.iter().find(|(_, link)| link.channel == channel && link.to == *to).map(|(id, _)| *id);
        let id = known.unwrap_or(LinkId(self.next_id));
        let link = self.by_id.entry(id).or_insert_with(|| {
            self.next_id += 1;
            let is_controller = channel.is_to_controllers();
            self.effects.push_back(ClusterEffect::Connect(id, Destination { address: to.clone(), is_controller }));
            self.effects
                .extend(API_VERSIONS.frame(&self.client_id, |_| Ok(())).map(|frame| ClusterEffect::Send(id, frame)));
            Link {
                to: to.clone(),
                channel,
                versions: None,
                login: None,
                reauthenticate_ms: None,
                unsent: VecDeque::new(),
                sent: VecDeque::new(),
                correlation_id: 0,
            }
        });
        link.unsent.push_back((call, purpose, deadline_ms));
        self.send(id);
    }

    fn call_in_process(&mut self, channel: Channel, Call { key, versions, encode }: Call, purpose: P) {
        let request = InFlight { key, version: versions.max, correlation_id: 0 };
        let Ok(mut frame) = request.frame(&self.client_id, |w| encode(w, request.version)) else {
            return self.completed.push_back((purpose, Outcome(Err(CallError::Version))));
        };

        self.next_id += 1;
        self.local_calls.insert(self.next_id, (request, purpose));
        self.local_requests.push_back((self.next_id, channel, C::from_vec(frame.split_off(size_of::<u32>()))));
    }

    /// Handles the response frame, without length prefix, to one of `local_requests`.
    pub(crate) fn handle_local_response(&mut self, number: u64, frame: &[u8]) {
        let Some((request, purpose)) = self.local_calls.remove(&number) else { return };
        let body = request.body(frame).map(|body| (request, C::from_vec(body.to_vec())));
        self.completed.push_back((purpose, Outcome(body.map_err(|_| CallError::Broken))));
    }

    fn send(&mut self, id: LinkId) {
        let Some(Link { versions: Some(peer_versions), login: None, unsent, sent, correlation_id, .. }) =
            self.by_id.get_mut(&id)
        else {
            return;
        };
        for (call, purpose, deadline_ms) in unsent.drain(..) {
            *correlation_id = correlation_id.wrapping_add(1);
            match call.into_frame(peer_versions, &self.client_id, *correlation_id) {
                Some((request, frame)) => {
                    sent.push_back((request, purpose, deadline_ms));
                    self.effects.push_back(ClusterEffect::Send(id, frame));
                }
                None => self.completed.push_back((purpose, Outcome(Err(CallError::Version)))),
            }
        }
    }

    /// Starts SASL authentication if credentials are configured for the peer's listener. Its responses follow those of
    /// the requests in flight.
    fn authenticate(&mut self, id: LinkId) {
        let Some(link) = self.by_id.get_mut(&id) else { return };
        let own = self.credentials[usize::from(link.channel.is_to_controllers())].as_ref();
        let of_region = self.region_credentials.as_ref().filter(|_| link.channel.is_between_regions());
        let Some(credentials) = of_region.or(own).cloned() else {
            self.failing.remove(&link.to);
            return self.send(id);
        };
        let (login, frame) = Login::begin_at(credentials, &link.to.host);
        (link.login, link.reauthenticate_ms) = (Some(login), None);
        self.effects.push_back(ClusterEffect::Send(id, frame));
    }

    /// Handles a response frame: ApiVersions first, then the SASL exchange, then the responses to calls in order.
    pub(crate) fn handle_frame(&mut self, id: LinkId, frame: &C, now_ms: u64) {
        let Some(link) = self.by_id.get_mut(&id) else { return };
        if link.versions.is_none()
            && let Ok(body) = API_VERSIONS.body(frame)
            && let Ok(response) = ApiVersionsResponse::decode(&mut Reader::new(body), API_VERSIONS.version)
        {
            link.versions = Some(response.api_keys);
            self.authenticate(id);
            self.record_handshake(id, now_ms);
        } else if let Some(login) = link.login.as_mut().filter(|_| link.sent.is_empty()) {
            let progress = match &self.kerberos {
                Some(_) if self.login_steps.contains_key(&id) => Err("it responds without a request".to_owned()),
                _ if !login.blocks_on(frame) => login.answered(frame),
                Some(workers) => return drop(self.login_steps.insert(id, workers.answer(login.clone(), frame))),
                None => Err("this node has not started its Kerberos threads".to_owned()),
            };
            self.continue_login(id, progress, now_ms);
        } else if let Some(Ok(body)) = link.sent.front().map(|(request, ..)| request.body(frame))
            && let Some((request, purpose, _)) = link.sent.pop_front()
        {
            self.completed
                .push_back((purpose, Outcome(Ok((request, frame.slice(frame.len() - body.len()..frame.len()))))));
        } else {
            self.handle_closed(id, &io::Error::other("its response is not valid Kafka protocol"), now_ms);
        }
    }

    fn continue_login(&mut self, id: LinkId, progress: Result<Progress, String>, now_ms: u64) {
        let Some(link) = self.by_id.get_mut(&id) else { return };
        match progress {
            Ok(Progress::Send(frame)) => self.effects.push_back(ClusterEffect::Send(id, frame)),
            Ok(Progress::Done { renew_after_ms }) => {
                (link.login, link.reauthenticate_ms) =
                    (None, renew_after_ms.map(|ms| now_ms.saturating_add(ms.max(RELOGIN_MS_MIN))));
                self.failing.remove(&link.to);
                self.record_handshake(id, now_ms);
                self.send(id);
            }
            Err(why) => self.handle_closed(id, &io::Error::other(format!("SASL authentication failed: {why}")), now_ms),
        }
    }

    /// Continues the logins for which a Kerberos worker has a result.
    #[cold]
    fn poll_login_steps(&mut self, timer: &mut Timer) {
        for (id, job) in std::mem::take(&mut self.login_steps) {
            let Some(link) = self.by_id.get_mut(&id) else { continue };
            let Some(step) = job.poll() else {
                timer.after(KERBEROS_POLL_MS);
                self.login_steps.insert(id, job);
                continue;
            };
            let progress = step.map(|(login, progress)| {
                link.login = Some(login);
                progress
            });
            self.continue_login(id, progress, timer.now_ms);
        }
    }

    /// Handles a failed or closed connection, and fails its calls.
    pub(crate) fn handle_closed(&mut self, id: LinkId, error: &io::Error, now_ms: u64) {
        // The host reports this error kind if the peer did respond, for example with a TLS alert or an untrusted
        // certificate.
        if error.kind() == io::ErrorKind::Other {
            self.record_handshake(id, now_ms);
        }
        let Some(Link { to, versions, channel, login, .. }) = self.by_id.get(&id) else { return };
        if versions.is_some() && login.is_none() {
            // The connection was established, and may only have been closed as idle. The next attempt shows whether the
            // peer is down.
            return self.close(id, CallError::Broken);
        }
        self.failing.retain(|_, it| now_ms < it.last_ms + WARN_AGAIN_MS);
        let first = Failing {
            since_ms: now_ms,
            last_ms: now_ms,
            warn_ms: now_ms + WARN_MS,
            fault: None,
            is_connection_refused: false,
        };
        let failing = self.failing.entry(to.clone()).or_insert(first);
        let is_fault =
            matches!(error.kind(), io::ErrorKind::Other | io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof);
        (failing.last_ms, failing.fault) = (now_ms, is_fault.then(|| error.to_string()));
        failing.is_connection_refused = error.kind() == io::ErrorKind::ConnectionRefused;
        if now_ms >= failing.warn_ms {
            failing.warn_ms = now_ms + WARN_AGAIN_MS;
            let keys = if channel.is_between_regions() { "region.peer" } else { "controller.quorum.voters" };
            match &failing.fault {
                Some(fault) => tracing::warn!("{to} cannot be reached: {fault}"),
                None => tracing::warn!(
                    "{to} cannot be reached: {error}. If the node there runs, check that other machines can use this address \
                     (advertised.listeners, {keys})"
                ),
            }
        }
        let error = if failing.is_connection_refused { CallError::Refused } else { CallError::Broken };
        self.close(id, error);
    }

    /// The peer has responded to a step of the handshake.
    fn record_handshake(&mut self, id: LinkId, now_ms: u64) {
        let Some(link) = self.by_id.get(&id).filter(|link| link.channel.is_between_regions()) else { return };
        self.handshakes.retain(|_, it| now_ms < it.responded_ms + WARN_AGAIN_MS);
        let handshakes = self.handshakes.entry(link.to.clone()).or_default();
        handshakes.responded_ms = now_ms;
        if link.versions.is_some() && link.login.is_none() {
            handshakes.completed_ms = Some(now_ms);
        }
    }

    /// Re-authenticates where a SASL session is about to expire, and closes the connections on which a response is
    /// overdue.
    pub(crate) fn expire(&mut self, timer: &mut Timer) {
        if !self.login_steps.is_empty() {
            self.poll_login_steps(timer);
        }
        let expiring = self.by_id.iter().filter(|(_, link)| link.reauthenticate_ms.is_some_and(|ms| timer.is_due(ms)));
        expiring.map(|(id, _)| *id).collect::<Vec<_>>().into_iter().for_each(|id| self.authenticate(id));
        let overdue = self.by_id.iter().filter(|(_, link)| {
            link.unsent.iter().map(|it| it.2).chain(link.sent.iter().map(|it| it.2)).any(|ms| timer.is_due(ms))
        });
        for id in overdue.map(|(id, _)| *id).collect::<Vec<_>>() {
            let error = match self.login_steps.remove(&id) {
                Some(_) => io::Error::new(io::ErrorKind::NotFound, "the KDC has not issued a Kerberos ticket in time"),
                None => io::Error::new(io::ErrorKind::TimedOut, "it does not respond in time"),
            };
            self.handle_closed(id, &error, timer.now_ms);
        }
    }

    /// Closes the connections that match `unwanted`, and fails their calls.
    pub(crate) fn disconnect(&mut self, unwanted: impl Fn(&Address, Channel) -> bool) {
        let links = self.by_id.iter().filter(|(_, link)| unwanted(&link.to, link.channel));
        links.map(|(id, _)| *id).collect::<Vec<_>>().into_iter().for_each(|id| self.close(id, CallError::Broken));
    }

    fn close(&mut self, id: LinkId, error: CallError) {
        let Some(link) = self.by_id.remove(&id) else { return };
        self.effects.push_back(ClusterEffect::Close(id));
        let purposes = link.sent.into_iter().map(|it| it.1).chain(link.unsent.into_iter().map(|it| it.1));
        self.completed.extend(purposes.map(|purpose| (purpose, Outcome(Err(error)))));
    }
}

impl<P, Any: From<P>, C: Chunk> Outbound<P> for Links<Any, C> {
    fn call(&mut self, to: &Address, channel: Channel, call: Call, purpose: P, deadline_ms: u64) {
        Links::call(self, to, channel, call, purpose.into(), deadline_ms);
    }

    /// Sends a request that gets no response. Returns false, and sends nothing, unless the connection is ready for it now.
    fn send_one_way(&mut self, to: &Address, channel: Channel, call: Call) -> bool {
        let known = self.by_id.iter_mut().find(|(_, link)| link.channel == channel && link.to == *to);
        let Some((id, Link { versions: Some(peer_versions), login: None, correlation_id, .. })) = known else {
            return false;
        };
        *correlation_id = correlation_id.wrapping_add(1);
        let Some((_, frame)) = call.into_frame(peer_versions, &self.client_id, *correlation_id) else { return false };
        self.effects.push_back(ClusterEffect::Send(*id, frame));
        true
    }

    fn disconnect(&mut self, unwanted: &dyn Fn(&Address, Channel) -> bool) {
        Links::disconnect(self, unwanted);
    }

    /// Fails a call for which no address is known.
    fn fail_unroutable(&mut self, purpose: P) {
        self.completed.push_back((purpose.into(), Outcome(Err(CallError::Refused))));
    }

    /// The error that has prevented connections to an address for several seconds, if waiting is unlikely to fix it.
    fn fault(&self, to: &Address) -> Option<&str> {
        self.failing.get(to).filter(|it| it.last_ms >= it.since_ms + WARN_MS)?.fault.as_deref()
    }

    /// Whether a broker of another region has responded since `since_ms`, but has completed no handshake. The broker
    /// need not have sent an error: after repeated authentication failures, it delays the error for longer than a
    /// call's timeout.
    fn is_rejected(&self, to: &Address, since_ms: u64) -> bool {
        self.handshakes.get(to).is_some_and(|it| it.responded_ms >= since_ms && it.completed_ms < Some(since_ms))
    }

    /// Whether the last attempt to connect to an address found its port closed.
    fn is_connection_refused(&self, to: &Address) -> bool {
        self.failing.get(to).is_some_and(|it| it.is_connection_refused)
    }
}
