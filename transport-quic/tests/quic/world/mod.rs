//! A test harness: a server's shards and its clients on a network with a virtual clock, a delay, and a rule that may
//! drop, change or duplicate any datagram.
#![allow(dead_code, unreachable_pub, reason = "each test file uses its part of the world")]

pub mod client;

use client::Client;
use engine::io::{Datagrams, Ecn, Op, OpCompletion, Token, UdpId};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use quinn_proto::{ClientConfig, StreamId};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transport::server::ServerTransport;
use transport::{Admission, ConnId, Event, Limits};
use transport_quic::tls::{self, ClientAuth, Identity};
use transport_quic::{ALPN_CLIENT, QuicTransport, Server};

/// The server's address.
pub const SERVER: ([u8; 4], u16) = ([10, 0, 0, 9], 9092);

/// One datagram in flight.
#[derive(Clone, Debug)]
pub struct Packet {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

/// One shard of the server.
pub struct Shard {
    pub transport: QuicTransport,
    /// Pending receives.
    receives: VecDeque<(Token, Op)>,
    /// Pending sends.
    sends: Vec<(Token, Op)>,
    pub frames: Vec<(ConnId, u64, Slice)>,
    /// Frames that got a zero-copy receive: head and remainder.
    pub zero_copy_frames: Vec<(ConnId, u64, Slice, Buf)>,
    pub log: Vec<String>,
    /// The peak memory of its channels, in bytes.
    pub used_bytes_max: usize,
    /// Datagrams that came from other shards.
    pub misrouted: usize,
}

/// The server, the clients and the network.
pub struct World {
    pub shards: Vec<Shard>,
    pub clients: Vec<Client>,
    pub now: Mono,
    pub delay: Duration,
    /// Maps each sent datagram to those that arrive.
    pub rule: Box<dyn FnMut(Packet) -> Vec<Packet>>,
    /// Chooses the receiving shard, as a kernel without the steering program would.
    pub scatter: Option<fn(&Packet) -> usize>,
    /// Whether each frame is echoed at once.
    pub echoes: bool,
    begin: Instant,
    in_flight: BTreeMap<(Mono, u64), Packet>,
    sent: u64,
    pub certificate: String,
    /// If set, large frames get a zero-copy receive from this byte position on.
    pub zero_copy_at: Option<usize>,
}

/// `body` with its length prefix.
pub fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as i32).to_be_bytes()[..], body].concat()
}

/// A server with `shards` shards, and its self-signed certificate.
pub fn server(shards: usize) -> (Server, String) {
    let certificate = tls::self_signed(&["localhost".to_owned()]).expect("a fine name");
    let identity = Identity::from_pem(certificate.as_bytes(), certificate.as_bytes()).expect("both are there");
    let tls = tls::server_config(identity, ClientAuth::None).expect("a pair");
    (Server::new(&[tls], shards, Default::default(), b"secret"), certificate)
}

impl World {
    pub fn new(limits: Limits) -> World {
        World::with(1, limits, Admission::unlimited())
    }

    pub fn with(shards: usize, limits: Limits, admission: Admission) -> World {
        let (server, certificate) = server(shards);
        let admission = Arc::new(admission);
        let shard = |own_shard: usize| {
            let seed = Some([own_shard as u8; 32]);
            let mut transport = QuicTransport::new(limits.clone(), Arc::clone(&admission), &server, own_shard, seed);
            transport.listen(UdpId(0), SERVER.into());
            let (receives, frames, zero_copy_frames, log) = (VecDeque::new(), Vec::new(), Vec::new(), Vec::new());
            Shard {
                transport,
                receives,
                sends: Vec::new(),
                frames,
                zero_copy_frames,
                log,
                used_bytes_max: 0,
                misrouted: 0,
            }
        };
        World {
            shards: (0..shards).map(shard).collect(),
            clients: Vec::new(),
            now: Mono(1_000_000_000),
            delay: Duration::from_millis(5),
            rule: Box::new(|packet| vec![packet]),
            scatter: None,
            echoes: false,
            begin: Instant::now(),
            in_flight: BTreeMap::new(),
            sent: 0,
            certificate,
            zero_copy_at: None,
        }
    }

    pub fn instant(&self) -> Instant {
        self.begin + Duration::from_nanos(self.now.0)
    }

    pub fn client_config(&self) -> ClientConfig {
        client::config(&self.certificate, ALPN_CLIENT, Some(30_000))
    }

    /// Adds a client that is not connected yet, and returns its index.
    pub fn add(&mut self, config: ClientConfig) -> usize {
        let number = self.clients.len();
        let address = SocketAddr::from(([10, 0, 1, (number % 200) as u8], 40_000 + number as u16));
        let client = Client::new(config, address, SERVER.into(), self.instant(), number as u8);
        self.clients.push(client);
        number
    }

    /// A new client that is connected.
    pub fn connect(&mut self) -> usize {
        let number = self.add(self.client_config());
        self.run_until(|world| world.clients[number].is_connected);
        number
    }

    /// This world with a new client that is connected and has opened a channel.
    pub fn connected(mut self) -> (World, usize, StreamId) {
        let client = self.connect();
        let channel = self.clients[client].open();
        (self, client, channel)
    }

    /// Sends a request, and waits until a shard has dispatched it.
    pub fn request(&mut self, client: usize, channel: StreamId, body: &[u8]) {
        let before = self.frames().len();
        self.clients[client].send(channel, &framed(body));
        self.run_until(|world| world.frames().len() == before + 1);
    }

    /// All frames that any shard has dispatched.
    pub fn frames(&self) -> Vec<(ConnId, u64, Slice)> {
        self.shards.iter().flat_map(|shard| shard.frames.clone()).collect()
    }

    /// The event logs of all shards.
    pub fn log(&self) -> Vec<String> {
        self.shards.iter().flat_map(|shard| shard.log.clone()).collect()
    }

    pub fn reply(&mut self, conn: ConnId, seq: u64, body: &[u8]) {
        let is_there = |shard: &&mut Shard| shard.frames.iter().any(|(id, ..)| *id == conn);
        let shard = self.shards.iter_mut().find(is_there).expect("it had a request");
        shard.transport.reply(conn, seq, vec![Slice::from(framed(body))]);
    }

    /// Advances time until `is_done` returns true. Fails after a virtual minute.
    pub fn run_until(&mut self, mut is_done: impl FnMut(&World) -> bool) {
        let end = self.now.plus_millis(60_000);
        while !is_done(self) {
            assert!(self.now < end, "it never came: {:?}", self.log());
            self.step(end);
        }
    }

    /// Advances time by `ms`.
    pub fn run_ms(&mut self, ms: u64) {
        let end = self.now.plus_millis(ms);
        while self.now < end {
            self.step(end);
        }
    }

    /// Runs everything that is due, then advances time to the next event.
    pub fn step(&mut self, end: Mono) {
        while let Some(entry) = self.in_flight.first_entry()
            && entry.key().0 <= self.now
        {
            let packet = entry.remove();
            self.deliver(packet);
        }
        let now = self.instant();
        for number in 0..self.clients.len() {
            let client = &mut self.clients[number];
            let (from, to) = (client.address, client.server);
            client.turn(now).into_iter().for_each(|bytes| self.send(Packet { from, to, bytes }));
        }
        (0..self.shards.len()).for_each(|shard| self.turn(shard));
        let shards = self.shards.iter().filter_map(|shard| shard.transport.next_deadline());
        let begin = self.begin;
        let mono = |at: Instant| Mono(0) + at.saturating_duration_since(begin);
        let clients = self.clients.iter_mut().filter_map(Client::deadline).map(mono);
        let next = shards.chain(clients).chain(self.in_flight.keys().map(|(at, _)| *at)).min().unwrap_or(end);
        self.now = next.clamp(self.now, end);
    }

    /// Sends a datagram through the rule.
    pub fn send(&mut self, packet: Packet) {
        for packet in (self.rule)(packet) {
            self.sent += 1;
            self.in_flight.insert((self.now + self.delay, self.sent), packet);
        }
    }

    fn deliver(&mut self, packet: Packet) {
        if packet.to != SocketAddr::from(SERVER) {
            let now = self.instant();
            if let Some(client) = self.clients.iter_mut().find(|client| client.address == packet.to) {
                client.receive(&packet.bytes, now);
            }
            return;
        }
        let at = if packet.bytes.first().is_some_and(|flags| flags & 0x80 != 0) { 6 } else { 1 };
        let by_id = usize::from(packet.bytes.get(at).copied().unwrap_or(0));
        let shard = self.scatter.map_or(by_id, |scatter| scatter(&packet)) % self.shards.len();
        let shard = &mut self.shards[shard];
        if shard.receives.is_empty() {
            shard.submit();
        }
        let Some((token, op)) = shard.receives.pop_front() else { return };
        let Op::UdpRecv { socket, mut buf, .. } = op else { unreachable!("only receives wait there") };
        buf.extend_from_slice(&packet.bytes);
        let local = Some(packet.to.ip());
        let datagrams = Datagrams { peer: packet.from, local, ecn: Ecn::NotCapable, each: packet.bytes.len() };
        let op = Op::UdpRecv { socket, buf, datagrams: Some(Box::new(datagrams)) };
        shard.transport.handle(OpCompletion { token, result: Ok(packet.bytes.len() as u32), op }, self.now);
    }

    fn turn(&mut self, number: usize) {
        let (now, echoes) = (self.now, self.echoes);
        let shard = &mut self.shards[number];
        if shard.transport.next_deadline().is_some_and(|at| at <= now) {
            shard.transport.tick(now);
        }
        while let Some(event) = shard.transport.poll_event() {
            shard.note(event, echoes);
        }
        while let Some(conn) = shard.transport.poll_large_frame() {
            let front = shard.transport.peek_large_frame(conn).map(|(_, len)| len);
            if let (Some(at), Some(len)) = (self.zero_copy_at, front) {
                shard.transport.receive_into(conn, at, Buf::with_capacity(len - at));
            }
        }
        shard.submit();
        let sent = std::mem::take(&mut shard.sends);
        shard.used_bytes_max = shard.used_bytes_max.max(shard.transport.used_bytes());
        let misrouted: Vec<_> = std::iter::from_fn(|| shard.transport.poll_misrouted()).collect();
        for (owner, datagrams) in misrouted {
            assert_ne!(owner, number, "it is not ours");
            self.shards[owner].misrouted += 1;
            self.shards[owner].transport.receive_forwarded(datagrams, now);
        }
        for (token, op) in sent {
            let Op::UdpSend { datagrams, bufs, .. } = &op else { unreachable!("only sends are there") };
            let bytes: Vec<u8> = bufs.iter().flat_map(|buf| buf.to_vec()).collect();
            let packets = bytes.chunks(datagrams.each).map(<[u8]>::to_vec);
            let (from, to) = (SERVER.into(), datagrams.peer);
            packets.for_each(|bytes| self.send(Packet { from, to, bytes }));
            self.shards[number].transport.handle(OpCompletion { token, result: Ok(0), op }, now);
        }
    }
}

impl Shard {
    /// Takes the ops of the transport.
    fn submit(&mut self) {
        while let Some((token, op)) = self.transport.poll_op() {
            match op {
                Op::UdpRecv { .. } => self.receives.push_back((token, op)),
                Op::UdpSend { .. } => self.sends.push((token, op)),
                other => panic!("a transport has no business with {other:?}"),
            }
        }
    }

    fn note(&mut self, event: Event, echoes: bool) {
        match event {
            Event::Opened { peer, .. } => self.log.push(format!("opened {}", peer.port())),
            Event::Frame { conn, seq, frame } => {
                if echoes {
                    self.transport.reply(conn, seq, vec![Slice::from(framed(&frame))]);
                }
                self.frames.push((conn, seq, frame));
            }
            Event::Placed { conn, seq, head, rest } => self.zero_copy_frames.push((conn, seq, head, rest)),
            Event::Closed { peer, reason, .. } => self.log.push(format!("closed {}: {reason}", peer.port())),
            Event::Refused { peer, reason } => self.log.push(format!("refused {}: {reason}", peer.port())),
            Event::AcceptFailed(error) => self.log.push(format!("receive failed: {error}")),
        }
    }
}

/// Groups frames by channel.
pub fn by_channel(frames: &[(ConnId, u64, Slice)]) -> HashMap<ConnId, Vec<Vec<u8>>> {
    let mut channels: HashMap<ConnId, Vec<Vec<u8>>> = HashMap::new();
    for (conn, seq, frame) in frames {
        let channel = channels.entry(*conn).or_default();
        assert_eq!(channel.len() as u64, *seq, "frames are counted without gaps");
        channel.push(frame.to_vec());
    }
    channels
}
