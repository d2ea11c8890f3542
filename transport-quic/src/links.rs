//! Links over QUIC: all of a shard's to one address are streams of one connection, its line.
//!
//! A line that fails or is slow to come has the peer asked over TCP whether it serves QUIC at all. One that does not, a Kafka or a node
//! that has yet to be restarted, is linked by TCP. One that does never is: a blocked port or a wrong certificate is an error.

use crate::refusals::Refusals;
use crate::{CONTROLLER_PING_MS, Callee, Dialed, Greeting, QuicDialer};
use engine::io::Done;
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

/// The feature in ApiVersions by which a node says that it accepts links over QUIC.
pub const QUIC_FEATURE: &str = "ringlog.quic";

/// Operators set this logger's level under `node`.
const LOGGER: &str = "node::cluster::dial::quic";
/// Milliseconds that a handshake has before the peer is asked over TCP.
const HEAD_START_MS: u64 = 150;
/// Milliseconds that the peer has to respond over TCP. A machine that loses power meanwhile closes no connection.
const RESPONSE_MS: u64 = 5_000;
/// A quiet line to a broker carries a packet so often, in milliseconds. That a broker has ended, the metadata says.
const BROKER_PING_MS: u64 = 1_000;
/// A line whose ping has had no answer for so many milliseconds takes no new link: by now it tries ever more seldom.
const SILENT_MS: u64 = 1_000;
/// The question over TCP; features of level 0 are named from this version on.
const QUESTION: InFlight = InFlight { key: ApiKey::ApiVersions, version: 4, correlation_id: 0 };

/// What comes of the links.
enum News {
    /// A response, or the end of a link.
    Deliver(Sink, io::Result<Slice>),
    NeedsTcp(LinkId, Link),
}

struct Link {
    dial: Dial,
    /// Frames that wait for the handshake.
    unsent: Vec<Vec<u8>>,
}

/// What a task has found out for a line.
enum Finding {
    Addresses(io::Result<Vec<IpAddr>>),
    Answer(io::Result<Slice>),
    /// The addresses were stale, and these are current.
    Confirmed(Vec<IpAddr>),
}

/// The peer's word on whether it serves QUIC.
enum Word {
    AskAt(Mono),
    /// Until this deadline.
    Asked(Mono),
    Serves,
    Unreachable(io::Error),
}

/// A line that is not there yet.
struct Attempt {
    /// `None` while they are looked up; the next one is last.
    addresses: Option<Vec<IpAddr>>,
    /// When the handshake that is under way is given up.
    until: Option<Mono>,
    /// That of the first address.
    failure: Option<io::Error>,
    word: Word,
}

struct Line {
    to: Destination,
    links: BTreeMap<LinkId, Link>,
    attempt: Option<Attempt>,
    /// The address that was dialed last.
    ip: Option<IpAddr>,
    /// Shows the task that confirms its addresses that the line still exists.
    _alive: Rc<()>,
}

/// A shard's links over QUIC, and over TCP to peers that do not serve QUIC.
pub struct QuicLinks {
    io: Io,
    dialer: QuicDialer,
    refusals: Refusals,
    /// For brokers, unless this node is only a controller, and for controllers.
    greetings: (Option<Greeting>, Greeting),
    lines: BTreeMap<u64, Line>,
    line_count: u64,
    line_of: BTreeMap<LinkId, u64>,
    /// Numbered as their lines.
    questions: TcpDialer,
    /// The links to peers without QUIC.
    fallback: TcpDialer,
    findings: Rc<RefCell<VecDeque<(u64, Finding)>>>,
    /// Peers of which the operator knows that they are linked by TCP.
    without_quic: BTreeSet<Destination>,
    news: VecDeque<News>,
}

impl QuicLinks {
    /// Over a dialer that has its sockets.
    pub fn new(io: Io, dialer: QuicDialer, refusals: Refusals, greetings: (Option<Greeting>, Greeting)) -> QuicLinks {
        QuicLinks {
            io: io.clone(),
            dialer,
            refusals,
            greetings,
            lines: BTreeMap::new(),
            line_count: 0,
            line_of: BTreeMap::new(),
            questions: TcpDialer::new(io.clone()),
            fallback: TcpDialer::new(io),
            findings: Rc::default(),
            without_quic: BTreeSet::new(),
            news: VecDeque::new(),
        }
    }

    /// Takes the completion of one of [its ops](QuicDialer::is_mine).
    pub fn handle(&mut self, done: Done, now: Mono) {
        if let Some(done) = self.refusals.sift(&self.io, done, |peer| self.dialer.refused(peer)) {
            self.dialer.handle(done, now);
        }
    }

    /// Ends the lines that nothing needs, and sends. Last in a turn.
    pub fn submit_ops(&mut self) {
        while let Some((&unused, _)) = self.lines.iter().find(|(_, line)| line.links.is_empty()) {
            self.remove(unused);
        }
        while let Some((token, op)) = self.dialer.poll_op() {
            self.io.submit(token, op);
        }
    }

    /// When there is something to do.
    pub fn next_deadline(&self) -> Option<Mono> {
        let attempts = self.lines.values().filter_map(|line| line.attempt.as_ref());
        let due = attempts
            .flat_map(|it| [it.until, if let Word::AskAt(at) | Word::Asked(at) = it.word { Some(at) } else { None }]);
        let has_news = !self.news.is_empty() || !self.findings.borrow().is_empty();
        due.chain([self.dialer.next_deadline(), has_news.then_some(Mono(0))]).flatten().min()
    }
}

impl Dialer for QuicLinks {
    fn connect(&mut self, id: LinkId, dial: Dial) {
        let mut known = self
            .lines
            .iter()
            .find(|(_, line)| line.to == dial.to)
            .map(|(number, line)| (*number, line.attempt.is_none()));
        let is_silent = |heard: Mono| heard.plus_millis(ping_ms(&dial.to) + SILENT_MS) < self.io.now();
        if let Some((number, _)) =
            known.take_if(|(number, is_up)| *is_up && self.dialer.heard(*number).is_some_and(is_silent))
        {
            self.fail(number, &io::Error::new(io::ErrorKind::TimedOut, "it has stopped responding"));
        }
        let (number, is_up) = known.unwrap_or_else(|| (self.begin(&dial), false));
        if is_up {
            self.dialer.open(number, id.0);
        }
        self.lines.get_mut(&number).map(|line| line.links.insert(id, Link { dial, unsent: Vec::new() }));
        self.line_of.insert(id, number);
    }

    fn send(&mut self, id: LinkId, frame: Vec<u8>) {
        let Some(&number) = self.line_of.get(&id) else { return self.fallback.send(id, frame) };
        match self.lines.get_mut(&number).filter(|line| line.attempt.is_some()).and_then(|line| line.links.get_mut(&id))
        {
            Some(link) => link.unsent.push(frame),
            None => self.dialer.send(number, id.0, frame),
        }
    }

    fn close(&mut self, id: LinkId) {
        let Some(number) = self.line_of.remove(&id) else { return self.fallback.close(id) };
        self.lines.get_mut(&number).map(|line| line.links.remove(&id));
        self.dialer.close(number, id.0);
    }

    fn handle(&mut self, done: Done, now: Mono) {
        QuicLinks::handle(self, done, now);
    }

    fn tick(&mut self, now: Mono) {
        self.collect_news(now);
        while let Some(news) = self.news.pop_front() {
            match news {
                News::Deliver(sink, received) => sink(received),
                News::NeedsTcp(id, Link { dial, unsent }) => {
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
    fn collect_news(&mut self, now: Mono) {
        self.dialer.tick(now);
        while let Some(event) = self.dialer.poll_event() {
            match event {
                Dialed::Connected(number) => self.connected(number),
                Dialed::Lost(number, error) => match self.lines.get_mut(&number).and_then(|line| line.attempt.as_mut())
                {
                    Some(attempt) => attempt.failed(error),
                    None => self.fail(number, &error),
                },
                Dialed::Frame(id, frame) => self.deliver(LinkId(id), Ok(frame)),
                Dialed::Ended(id, error) => self.deliver(LinkId(id), Err(error)),
            }
        }
        for (number, finding) in self.findings.take() {
            match (finding, self.lines.get_mut(&number).and_then(|line| line.attempt.as_mut())) {
                (Finding::Confirmed(current), _) => {
                    if self.lines.get(&number).is_some_and(|line| line.is_outdated(&current)) {
                        self.fail(number, &io::Error::new(io::ErrorKind::ConnectionAborted, "its address has changed"));
                    }
                }
                (_, None) => {}
                (Finding::Addresses(Ok(all)), Some(attempt)) => {
                    attempt.addresses = Some(all.into_iter().rev().collect())
                }
                (Finding::Addresses(Err(error)), _) => self.fail(number, &error),
                (Finding::Answer(Ok(frame)), Some(attempt)) if serves_quic(&frame) => attempt.word = Word::Serves,
                (Finding::Answer(Ok(_)), _) => self.fall_back(number),
                (Finding::Answer(Err(error)), Some(attempt)) => attempt.word = Word::Unreachable(error),
            }
        }
        let attempts: Vec<u64> =
            self.lines.iter().filter(|(_, line)| line.attempt.is_some()).map(|(number, _)| *number).collect();
        attempts.into_iter().for_each(|number| self.advance(number, now));
    }

    fn deliver(&mut self, id: LinkId, received: io::Result<Slice>) {
        if let Some(link) = self.line_of.get(&id).and_then(|number| self.lines.get(number)?.links.get(&id)) {
            self.news.push_back(News::Deliver(Rc::clone(&link.dial.sink), received));
        }
    }

    fn begin(&mut self, Dial { to, resolver, .. }: &Dial) -> u64 {
        self.line_count += 1;
        let (number, io, host, findings) =
            (self.line_count, self.io.clone(), to.host.clone(), Rc::clone(&self.findings));
        let (resolver, alive) = (resolver.clone(), Rc::new(()));
        let line = Rc::downgrade(&alive);
        self.io.spawn(async move {
            let tell = |finding| findings.borrow_mut().push_back((number, finding));
            let resolved = match resolver.resolve(&io, &host).await {
                Ok(resolved) => resolved,
                Err(error) => return tell(Finding::Addresses(Err(error))),
            };
            tell(Finding::Addresses(Ok(resolved.addresses)));
            if resolved.is_stale
                && let Some(current) = resolver.confirm(&io, &host, &|| line.strong_count() > 0).await
            {
                tell(Finding::Confirmed(current));
            }
        });

        let word = Word::AskAt(self.io.now().plus_millis(HEAD_START_MS));
        let attempt = Some(Attempt { addresses: None, until: None, failure: None, word });
        self.lines.insert(number, Line { to: to.clone(), links: BTreeMap::new(), attempt, ip: None, _alive: alive });
        number
    }

    /// Takes the next steps towards a line.
    fn advance(&mut self, number: u64, now: Mono) {
        let Some(Line { to, links, attempt: Some(attempt), ip: dialed, .. }) = self.lines.get_mut(&number) else {
            return;
        };
        if attempt.until.is_some_and(|until| until <= now) {
            self.dialer.hang_up(number);
            attempt.failed(io::ErrorKind::TimedOut.into());
        }
        if matches!(attempt.word, Word::Asked(until) if until <= now) {
            attempt.word = Word::Unreachable(io::ErrorKind::TimedOut.into());
        }
        let greeting = self.greetings.0.as_ref().filter(|_| !to.is_controller).unwrap_or(&self.greetings.1);
        while attempt.until.is_none()
            && let Some(ip) = attempt.addresses.as_mut().and_then(Vec::pop)
        {
            *dialed = Some(ip);
            let (address, host) = (SocketAddr::new(ip, to.port), to.host.clone());
            match self
                .dialer
                .connect(number, Callee { address, host, greeting: greeting.clone(), ping_ms: ping_ms(to) })
            {
                Ok(()) => attempt.until = Some(now.plus_millis(CONNECT_MS)),
                Err(error) => attempt.failed(error),
            }
        }
        let has_failed = attempt.until.is_none() && attempt.addresses.is_some();
        let error = match (&attempt.word, &attempt.failure) {
            (Word::AskAt(at), _) if has_failed || *at <= now => {
                // A line without links is removed at the end of the turn.
                let Some(link) = links.values().next() else { return };
                attempt.word = Word::Asked(now.plus_millis(RESPONSE_MS));
                let (findings, id) = (Rc::clone(&self.findings), LinkId(number));
                let tell = move |heard| findings.borrow_mut().push_back((number, Finding::Answer(heard)));
                self.questions.connect(id, Dial { sink: Rc::new(tell), ..link.dial.clone() });
                return question().into_iter().for_each(|frame| self.questions.send(id, frame));
            }
            _ if !has_failed => return,
            (Word::AskAt(_) | Word::Asked(_), _) => return,
            (Word::Serves, Some(error)) if error.kind() == io::ErrorKind::Other => copy(error),
            (Word::Serves, _) => {
                io::Error::other("it responds over TCP, but not over QUIC; allow UDP traffic to the same port")
            }
            (Word::Unreachable(_), Some(error)) if error.kind() != io::ErrorKind::TimedOut => copy(error),
            (Word::Unreachable(error), _) => copy(error),
        };
        self.fail(number, &error);
    }

    fn connected(&mut self, number: u64) {
        let Some(line) = self.lines.get_mut(&number) else { return };
        marks::reached!("links: a line over QUIC was made");
        line.attempt = None;
        self.questions.close(LinkId(number));
        if self.without_quic.remove(&line.to) {
            tracing::info!(target: LOGGER, "{} is linked by QUIC now", line.to);
        }
        for (id, link) in &mut line.links {
            self.dialer.open(number, id.0);
            link.unsent.drain(..).for_each(|frame| self.dialer.send(number, id.0, frame));
        }
    }

    fn fall_back(&mut self, number: u64) {
        let Some(Line { to, links, .. }) = self.remove(number) else { return };
        marks::reached!("links: a peer without QUIC was linked by TCP");
        if self.without_quic.insert(to.clone()) {
            tracing::warn!(target: LOGGER, "{to} is linked by TCP, in plaintext, until it has inter.broker.transport=quic too");
        }
        self.news.extend(links.into_iter().map(|(id, link)| News::NeedsTcp(id, link)));
    }

    fn fail(&mut self, number: u64, error: &io::Error) {
        let links = self.remove(number).into_iter().flat_map(|line| line.links.into_values());
        self.news.extend(links.map(|link| News::Deliver(link.dial.sink, Err(copy(error)))));
    }

    fn remove(&mut self, number: u64) -> Option<Line> {
        self.dialer.hang_up(number);
        self.questions.close(LinkId(number));
        self.line_of.retain(|_, line| *line != number);
        self.lines.remove(&number)
    }
}

impl Line {
    /// Whether it uses, or may still try, an address that is not among the `current` ones.
    fn is_outdated(&self, current: &[IpAddr]) -> bool {
        let untried = self.attempt.iter().flat_map(|attempt| attempt.addresses.iter().flatten());
        self.ip.iter().chain(untried).any(|ip| !current.contains(ip))
    }
}

impl Attempt {
    /// The handshake with one address has.
    fn failed(&mut self, error: io::Error) {
        self.until = None;
        self.failure.get_or_insert(error);
    }
}

fn ping_ms(to: &Destination) -> u64 {
    if to.is_controller { CONTROLLER_PING_MS } else { BROKER_PING_MS }
}

fn copy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

fn question() -> Option<Vec<u8>> {
    let request = ApiVersionsRequest {
        client_software_name: "ringlog".into(),
        client_software_version: protocol::build::VERSION.into(),
    };
    QUESTION.frame("ringlog", |w| request.encode(w, QUESTION.version)).ok()
}

fn serves_quic(frame: &[u8]) -> bool {
    let answer = Answer::<ApiVersionsRequest<'_>>::new(&QUESTION, frame.to_vec());
    answer.is_ok_and(|answer| answer.read().supported_features.iter().any(|feature| feature.name == QUIC_FEATURE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_outlives_the_addresses_that_it_does_not_use() {
        let [used, other] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let to = Destination { host: "node".to_owned(), port: 9092, is_controller: false };
        let attempt = Some(Attempt { addresses: Some(vec![other]), until: None, failure: None, word: Word::Serves });
        let mut line = Line { to, links: BTreeMap::new(), attempt, ip: Some(used), _alive: Rc::new(()) };
        assert!(!line.is_outdated(&[other, used]));
        assert!(line.is_outdated(&[used]), "the handshake may still fail over to the other address");

        line.attempt = None;
        assert!(!line.is_outdated(&[used]));
        assert!(line.is_outdated(&[other]));
    }
}
