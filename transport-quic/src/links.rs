//! Links between nodes over QUIC. All links from a shard to one address are streams of one connection.
//!
//! If the handshake fails or is slow, an ApiVersions request over TCP probes whether the peer serves QUIC. A peer that
//! does not, such as Kafka or a node that has yet to be restarted, is connected over TCP instead. A peer that serves
//! QUIC is never downgraded: a blocked port or a wrong certificate is an error.

use crate::refusals::Refusals;
use crate::{CONTROLLER_PING_MS, ClientCrypto, DialEvent, DialTarget, QuicDialer};
use engine::io::OpCompletion;
use engine::mem::Slice;
use engine::shard::Io;
use engine::time::Mono;
use protocol::ApiKey;
use protocol::client::{Answer, InFlight};
use protocol::messages::ApiVersionsRequest;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use transport::limits::CONNECT_MS;
use transport::{Destination, Dial, Dialer, LinkId, Sink};
use transport_tcp::TcpDialer;

/// The ApiVersions feature with which a node advertises links over QUIC.
pub const QUIC_FEATURE: &str = "ringlog.quic";

/// The logger's name starts with `node`, because operators configure its level under that prefix.
const LOGGER: &str = "node::cluster::dial::quic";
/// How long a handshake may take before the TCP probe starts, in milliseconds.
const HEAD_START_MS: u64 = 150;
/// The probe's timeout, in milliseconds. A host that loses power does not close its connections.
const PROBE_TIMEOUT_MS: u64 = 5_000;
/// The ping interval towards a broker, in milliseconds. It can be long, because the metadata reports dead brokers.
const BROKER_PING_MS: u64 = 1_000;
/// A connection whose ping is unacknowledged for this many milliseconds is replaced when a new link needs it, because
/// its retransmissions have backed off.
const UNRESPONSIVE_MS: u64 = 1_000;
/// The request header of the TCP probe. Version 4 is the first that lists features with a minimum version of 0.
const PROBE_HEADER: InFlight = InFlight { key: ApiKey::ApiVersions, version: 4, correlation_id: 0 };

/// Work that `tick` does after it has processed all events.
enum Deferred {
    /// A response, or the end of a link.
    Deliver(Sink, io::Result<Slice>),
    /// Moves a link to TCP.
    NeedsTcp(LinkId, Link),
}

struct Link {
    dial: Dial,
    /// Frames that wait for the handshake.
    unsent: Vec<Vec<u8>>,
}

/// The result of a DNS lookup or a probe, from a background task.
enum TaskResult {
    Addresses(io::Result<Vec<IpAddr>>),
    ProbeResponse(io::Result<Slice>),
    /// The addresses were stale, and these are current.
    Confirmed(Vec<IpAddr>),
}

/// The state of the TCP probe that checks whether the peer serves QUIC.
enum Probe {
    StartAt(Mono),
    /// Waits for the response until this deadline.
    InFlight(Mono),
    ServesQuic,
    Unreachable(io::Error),
}

/// The state of a connection that is not established yet.
struct Attempt {
    /// The addresses left to try, the next one last. `None` during the DNS lookup.
    addresses: Option<Vec<IpAddr>>,
    /// The deadline of the handshake in progress.
    until: Option<Mono>,
    /// The error of the first address that failed.
    failure: Option<io::Error>,
    probe: Probe,
}

struct PeerConnection {
    to: Destination,
    links: BTreeMap<LinkId, Link>,
    attempt: Option<Attempt>,
    /// The address that was dialed last.
    ip: Option<IpAddr>,
    /// The DNS confirmation task stops when this is dropped.
    _alive: Rc<()>,
}

/// A shard's links over QUIC, and over TCP to peers that do not serve QUIC.
pub struct QuicLinks {
    io: Io,
    dialer: QuicDialer,
    refusals: Refusals,
    /// The client TLS configurations: for brokers (`None` on a controller-only node), and for controllers.
    client_tls: (Option<ClientCrypto>, ClientCrypto),
    connections: BTreeMap<u64, PeerConnection>,
    connection_count: u64,
    connection_of: BTreeMap<LinkId, u64>,
    /// The probe connections. Each has the id of its QUIC connection.
    probes: TcpDialer,
    /// The links to peers without QUIC.
    fallback: TcpDialer,
    task_results: Rc<RefCell<VecDeque<(u64, TaskResult)>>>,
    /// Peers whose fallback to TCP has been logged.
    without_quic: BTreeSet<Destination>,
    deferred: VecDeque<Deferred>,
}

impl QuicLinks {
    /// Creates the links of a shard. `dialer` already has its sockets.
    pub fn new(
        io: Io,
        dialer: QuicDialer,
        refusals: Refusals,
        client_tls: (Option<ClientCrypto>, ClientCrypto),
    ) -> QuicLinks {
        QuicLinks {
            io: io.clone(),
            dialer,
            refusals,
            client_tls,
            connections: BTreeMap::new(),
            connection_count: 0,
            connection_of: BTreeMap::new(),
            probes: TcpDialer::new(io.clone()),
            fallback: TcpDialer::new(io),
            task_results: Rc::default(),
            without_quic: BTreeSet::new(),
            deferred: VecDeque::new(),
        }
    }

    /// Takes the completion of one of [its ops](QuicDialer::is_mine).
    pub fn handle(&mut self, done: OpCompletion, now: Mono) {
        // An ICMP "port unreachable" error fails the connections to that peer.
        if let Some(done) = self.refusals.filter_completion(&self.io, done, |peer| self.dialer.refused(peer)) {
            self.dialer.handle(done, now);
        }
    }

    /// Closes connections without links, and submits the turn's ops. Call it last in a turn.
    pub fn submit_ops(&mut self) {
        while let Some((&unused, _)) = self.connections.iter().find(|(_, connection)| connection.links.is_empty()) {
            self.remove(unused);
        }
        while let Some((token, op)) = self.dialer.poll_op() {
            self.io.submit(token, op);
        }
    }

    /// When `tick` next has work.
    pub fn next_deadline(&self) -> Option<Mono> {
        let attempts = self.connections.values().filter_map(|connection| connection.attempt.as_ref());
        let due = attempts.flat_map(|it| {
            [it.until, if let Probe::StartAt(at) | Probe::InFlight(at) = it.probe { Some(at) } else { None }]
        });
        let has_work = !self.deferred.is_empty() || !self.task_results.borrow().is_empty();
        due.chain([self.dialer.next_deadline(), has_work.then_some(Mono(0))]).flatten().min()
    }
}

impl Dialer for QuicLinks {
    fn connect(&mut self, id: LinkId, dial: Dial) {
        let mut known = self
            .connections
            .iter()
            .find(|(_, connection)| connection.to == dial.to)
            .map(|(conn_id, connection)| (*conn_id, connection.attempt.is_none()));

        // A connection that has received nothing lately is probably dead, and would delay the new link.
        let is_unresponsive =
            |received_at: Mono| received_at.plus_millis(ping_ms(&dial.to) + UNRESPONSIVE_MS) < self.io.now();
        if let Some((conn_id, _)) = known
            .take_if(|(conn_id, is_up)| *is_up && self.dialer.last_received_at(*conn_id).is_some_and(is_unresponsive))
        {
            self.fail(conn_id, &io::Error::new(io::ErrorKind::TimedOut, "it has stopped responding"));
        }

        let (conn_id, is_up) = known.unwrap_or_else(|| (self.start_connection(&dial), false));
        if is_up {
            self.dialer.open(conn_id, id.0);
        }
        self.connections
            .get_mut(&conn_id)
            .map(|connection| connection.links.insert(id, Link { dial, unsent: Vec::new() }));
        self.connection_of.insert(id, conn_id);
    }

    fn send(&mut self, id: LinkId, frame: Vec<u8>) {
        let Some(&conn_id) = self.connection_of.get(&id) else { return self.fallback.send(id, frame) };
        match self
            .connections
            .get_mut(&conn_id)
            .filter(|connection| connection.attempt.is_some())
            .and_then(|connection| connection.links.get_mut(&id))
        {
            Some(link) => link.unsent.push(frame),
            None => self.dialer.send(conn_id, id.0, frame),
        }
    }

    fn close(&mut self, id: LinkId) {
        let Some(conn_id) = self.connection_of.remove(&id) else { return self.fallback.close(id) };
        self.connections.get_mut(&conn_id).map(|connection| connection.links.remove(&id));
        self.dialer.close(conn_id, id.0);
    }

    fn handle(&mut self, done: OpCompletion, now: Mono) {
        QuicLinks::handle(self, done, now);
    }

    fn tick(&mut self, now: Mono) {
        self.process_events(now);
        while let Some(deferred) = self.deferred.pop_front() {
            match deferred {
                Deferred::Deliver(sink, received) => sink(received),
                Deferred::NeedsTcp(id, Link { dial, unsent }) => {
                    self.fallback.connect(id, dial);
                    unsent.into_iter().for_each(|frame| self.fallback.send(id, frame));
                }
            }
        }
    }

    fn submit_ops(&mut self) {
        QuicLinks::submit_ops(self);
    }

    fn next_deadline(&self) -> Option<Mono> {
        QuicLinks::next_deadline(self)
    }
}

impl QuicLinks {
    /// Processes the dialer's events and the tasks' results, then advances the connection attempts.
    fn process_events(&mut self, now: Mono) {
        self.dialer.tick(now);
        while let Some(event) = self.dialer.poll_event() {
            match event {
                DialEvent::Connected(conn_id) => self.connected(conn_id),
                DialEvent::Lost(conn_id, error) => {
                    match self.connections.get_mut(&conn_id).and_then(|connection| connection.attempt.as_mut()) {
                        Some(attempt) => attempt.failed(error),
                        None => self.fail(conn_id, &error),
                    }
                }
                DialEvent::Frame(id, frame) => self.deliver(LinkId(id), Ok(frame)),
                DialEvent::Ended(id, error) => self.deliver(LinkId(id), Err(error)),
            }
        }

        for (conn_id, result) in self.task_results.take() {
            match (result, self.connections.get_mut(&conn_id).and_then(|connection| connection.attempt.as_mut())) {
                (TaskResult::Confirmed(current), _) => {
                    if self.connections.get(&conn_id).is_some_and(|connection| connection.is_outdated(&current)) {
                        self.fail(
                            conn_id,
                            &io::Error::new(io::ErrorKind::ConnectionAborted, "its address has changed"),
                        );
                    }
                }
                (_, None) => {}
                (TaskResult::Addresses(Ok(all)), Some(attempt)) => {
                    attempt.addresses = Some(all.into_iter().rev().collect())
                }
                (TaskResult::Addresses(Err(error)), _) => self.fail(conn_id, &error),
                (TaskResult::ProbeResponse(Ok(frame)), Some(attempt)) if serves_quic(&frame) => {
                    attempt.probe = Probe::ServesQuic
                }
                (TaskResult::ProbeResponse(Ok(_)), _) => self.fall_back(conn_id),
                (TaskResult::ProbeResponse(Err(error)), Some(attempt)) => attempt.probe = Probe::Unreachable(error),
            }
        }

        let attempts: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, connection)| connection.attempt.is_some())
            .map(|(conn_id, _)| *conn_id)
            .collect();
        attempts.into_iter().for_each(|conn_id| self.advance(conn_id, now));
    }

    fn deliver(&mut self, id: LinkId, received: io::Result<Slice>) {
        if let Some(link) =
            self.connection_of.get(&id).and_then(|conn_id| self.connections.get(conn_id)?.links.get(&id))
        {
            self.deferred.push_back(Deferred::Deliver(Rc::clone(&link.dial.sink), received));
        }
    }

    /// Creates a connection to the destination, and starts its DNS lookup. Returns its id.
    fn start_connection(&mut self, Dial { to, resolver, .. }: &Dial) -> u64 {
        self.connection_count += 1;
        let (conn_id, io, host, task_results) =
            (self.connection_count, self.io.clone(), to.host.clone(), Rc::clone(&self.task_results));
        let (resolver, alive) = (resolver.clone(), Rc::new(()));
        let connection = Rc::downgrade(&alive);
        self.io.spawn(async move {
            let report = |result| task_results.borrow_mut().push_back((conn_id, result));
            let resolved = match resolver.resolve(&io, &host).await {
                Ok(resolved) => resolved,
                Err(error) => return report(TaskResult::Addresses(Err(error))),
            };
            report(TaskResult::Addresses(Ok(resolved.addresses)));
            if resolved.is_stale
                && let Some(current) = resolver.confirm(&io, &host, &|| connection.strong_count() > 0).await
            {
                report(TaskResult::Confirmed(current));
            }
        });

        let probe = Probe::StartAt(self.io.now().plus_millis(HEAD_START_MS));
        let attempt = Some(Attempt { addresses: None, until: None, failure: None, probe });
        self.connections.insert(
            conn_id,
            PeerConnection { to: to.clone(), links: BTreeMap::new(), attempt, ip: None, _alive: alive },
        );
        conn_id
    }

    /// Takes the next steps of a connection attempt.
    fn advance(&mut self, conn_id: u64, now: Mono) {
        let Some(PeerConnection { to, links, attempt: Some(attempt), ip: dialed, .. }) =
            self.connections.get_mut(&conn_id)
        else {
            return;
        };

        if attempt.until.is_some_and(|until| until <= now) {
            self.dialer.disconnect(conn_id);
            attempt.failed(io::ErrorKind::TimedOut.into());
        }
        if matches!(attempt.probe, Probe::InFlight(until) if until <= now) {
            attempt.probe = Probe::Unreachable(io::ErrorKind::TimedOut.into());
        }

        // Try the addresses one at a time.
        let tls = self.client_tls.0.as_ref().filter(|_| !to.is_controller).unwrap_or(&self.client_tls.1);
        while attempt.until.is_none()
            && let Some(ip) = attempt.addresses.as_mut().and_then(Vec::pop)
        {
            *dialed = Some(ip);
            let (address, host) = (SocketAddr::new(ip, to.port), to.host.clone());
            match self
                .dialer
                .connect(conn_id, DialTarget { address, host, greeting: tls.clone(), ping_ms: ping_ms(to) })
            {
                Ok(()) => attempt.until = Some(now.plus_millis(CONNECT_MS)),
                Err(error) => attempt.failed(error),
            }
        }

        // The attempt fails once all addresses have failed and the probe has finished, which gives the most useful
        // error.
        let has_failed = attempt.until.is_none() && attempt.addresses.is_some();
        let error = match (&attempt.probe, &attempt.failure) {
            (Probe::StartAt(at), _) if has_failed || *at <= now => {
                // A connection without links is removed at the end of the turn.
                let Some(link) = links.values().next() else { return };
                attempt.probe = Probe::InFlight(now.plus_millis(PROBE_TIMEOUT_MS));
                let (task_results, id) = (Rc::clone(&self.task_results), LinkId(conn_id));
                let report =
                    move |received| task_results.borrow_mut().push_back((conn_id, TaskResult::ProbeResponse(received)));
                self.probes.connect(id, Dial { sink: Rc::new(report), ..link.dial.clone() });
                return probe_request().into_iter().for_each(|frame| self.probes.send(id, frame));
            }
            _ if !has_failed => return,
            (Probe::StartAt(_) | Probe::InFlight(_), _) => return,
            (Probe::ServesQuic, Some(error)) if error.kind() == io::ErrorKind::Other => copy_error(error),
            (Probe::ServesQuic, _) => {
                io::Error::other("it responds over TCP, but not over QUIC; allow UDP traffic to the same port")
            }
            (Probe::Unreachable(_), Some(error)) if error.kind() != io::ErrorKind::TimedOut => copy_error(error),
            (Probe::Unreachable(error), _) => copy_error(error),
        };
        self.fail(conn_id, &error);
    }

    fn connected(&mut self, conn_id: u64) {
        let Some(connection) = self.connections.get_mut(&conn_id) else { return };
        marks::reached!("links: a QUIC connection was established");
        connection.attempt = None;
        self.probes.close(LinkId(conn_id));
        if self.without_quic.remove(&connection.to) {
            tracing::info!(target: LOGGER, "{} is linked by QUIC now", connection.to);
        }

        for (id, link) in &mut connection.links {
            self.dialer.open(conn_id, id.0);
            link.unsent.drain(..).for_each(|frame| self.dialer.send(conn_id, id.0, frame));
        }
    }

    fn fall_back(&mut self, conn_id: u64) {
        let Some(PeerConnection { to, links, .. }) = self.remove(conn_id) else { return };
        marks::reached!("links: a peer without QUIC was linked by TCP");
        if self.without_quic.insert(to.clone()) {
            tracing::warn!(target: LOGGER, "{to} is linked by TCP, in plaintext, until it has inter.broker.transport=quic too");
        }
        self.deferred.extend(links.into_iter().map(|(id, link)| Deferred::NeedsTcp(id, link)));
    }

    fn fail(&mut self, conn_id: u64, error: &io::Error) {
        let links = self.remove(conn_id).into_iter().flat_map(|connection| connection.links.into_values());
        self.deferred.extend(links.map(|link| Deferred::Deliver(link.dial.sink, Err(copy_error(error)))));
    }

    fn remove(&mut self, conn_id: u64) -> Option<PeerConnection> {
        self.dialer.disconnect(conn_id);
        self.probes.close(LinkId(conn_id));
        self.connection_of.retain(|_, connection| *connection != conn_id);
        self.connections.remove(&conn_id)
    }
}

impl PeerConnection {
    /// Whether it uses, or may still try, an address that is not among the `current` ones.
    fn is_outdated(&self, current: &[IpAddr]) -> bool {
        let untried = self.attempt.iter().flat_map(|attempt| attempt.addresses.iter().flatten());
        self.ip.iter().chain(untried).any(|ip| !current.contains(ip))
    }
}

impl Attempt {
    /// Records that the handshake with one address has failed.
    fn failed(&mut self, error: io::Error) {
        self.until = None;
        self.failure.get_or_insert(error);
    }
}

fn ping_ms(to: &Destination) -> u64 {
    if to.is_controller { CONTROLLER_PING_MS } else { BROKER_PING_MS }
}

fn copy_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

fn probe_request() -> Option<Vec<u8>> {
    let request = ApiVersionsRequest {
        client_software_name: "ringlog".into(),
        client_software_version: protocol::build::VERSION.into(),
    };
    PROBE_HEADER.frame("ringlog", |w| request.encode(w, PROBE_HEADER.version)).ok()
}

fn serves_quic(frame: &[u8]) -> bool {
    let response = Answer::<ApiVersionsRequest<'_>>::new(&PROBE_HEADER, frame.to_vec());
    response.is_ok_and(|response| response.read().supported_features.iter().any(|feature| feature.name == QUIC_FEATURE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_outlives_the_addresses_that_it_does_not_use() {
        let [used, other] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let to = Destination { host: "node".to_owned(), port: 9092, is_controller: false };
        let attempt =
            Some(Attempt { addresses: Some(vec![other]), until: None, failure: None, probe: Probe::ServesQuic });
        let mut connection =
            PeerConnection { to, links: BTreeMap::new(), attempt, ip: Some(used), _alive: Rc::new(()) };
        assert!(!connection.is_outdated(&[other, used]));
        assert!(connection.is_outdated(&[used]), "the handshake may still fail over to the other address");

        connection.attempt = None;
        assert!(!connection.is_outdated(&[used]));
        assert!(connection.is_outdated(&[other]));
    }
}
