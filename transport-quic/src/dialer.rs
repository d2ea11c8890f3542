//! The client side of QUIC, for links between nodes: connections, with one stream per channel. The caller assigns the
//! ids of both, and decides when to give up on a connection.

use crate::clock::Clock;
use crate::close::CloseCode;
use crate::congestion::Congestion;
use crate::limits::{SEND_DATAGRAMS, SHARDS_MAX};
use crate::sockets::{self, Outcome, Sockets};
use crate::steering::{ShardIdGenerator, Steering};
use crate::tuning;
use aws_lc_rs::hmac;
use bytes::{Bytes, BytesMut};
use engine::io::{Datagrams, Op, OpCompletion, Token, UdpId};
use engine::mem::Slice;
use engine::time::Mono;
use quinn_proto::{
    ClientConfig, ConnectionError, ConnectionHandle, ConnectionId, ConnectionIdGenerator, DatagramEvent, Dir, Endpoint,
    EndpointConfig, EndpointEvent, Event, ReadError, StreamEvent, StreamId, crypto,
};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use transport::inbound::{Inbound, ReceivedFrame};

/// A client's TLS configuration, as from [`NodeTls::client`](crate::tls::NodeTls::client).
pub type ClientCrypto = Arc<dyn crypto::ClientConfig>;

/// The server to connect to, and how.
#[derive(Clone)]
pub struct DialTarget {
    /// Its address.
    pub address: SocketAddr,
    /// The host that its certificate must name.
    pub host: String,
    /// The client TLS configuration: its certificate and the trusted CAs.
    pub greeting: ClientCrypto,
    /// The keep-alive interval, in milliseconds. A dead peer process is detected only when a packet to it causes an
    /// ICMP error.
    pub ping_ms: u64,
}

/// An event of a [`QuicDialer`].
#[derive(Debug)]
pub enum DialEvent {
    /// This connection is established, and can carry channels.
    Connected(u64),
    /// This connection has closed, with all its channels.
    Lost(u64, io::Error),
    /// A response on this channel, without its length prefix.
    Frame(u64, Slice),
    /// This channel has closed.
    Ended(u64, io::Error),
}

struct Channel {
    /// `None` until the first write, and while the peer's stream limit is reached.
    stream: Option<StreamId>,
    unsent: VecDeque<Bytes>,
    inbound: Inbound,
}

struct ClientConnection {
    handle: ConnectionHandle,
    quic: quinn_proto::Connection,
    socket: usize,
    channels: BTreeMap<u64, Channel>,
    /// When its last datagram arrived.
    last_received_at: Mono,
    /// When quinn's next timer expires.
    timer_at: Option<Mono>,
    /// It has received a datagram since the last tick.
    has_events: bool,
    /// It may have something to send.
    is_dirty: bool,
}

/// The outgoing connections of one shard: a sans-I/O state machine with the calling order of a
/// [`ServerTransport`](transport::server::ServerTransport).
pub struct QuicDialer {
    endpoint: Endpoint,
    sockets: Sockets,
    congestion: Congestion,
    /// Generates initial destination connection ids that the peer steers to its shard with the same number as this one.
    /// If the peer has as many shards, that shard owns the same partitions as this one.
    initial_ids: Arc<dyn Fn() -> ConnectionId + Send + Sync>,
    frame_bytes_max: usize,
    clock: Clock,
    now: Mono,
    connections: BTreeMap<u64, ClientConnection>,
    events: VecDeque<DialEvent>,
    packets: Vec<u8>,
}

impl QuicDialer {
    /// Creates the dialer of shard `own_shard`, without sockets. `seed` makes all non-secret randomness deterministic.
    pub fn new(own_shard: usize, congestion: Congestion, frame_bytes_max: usize, seed: Option<[u8; 32]>) -> QuicDialer {
        let steering = Steering::new(own_shard, SHARDS_MAX);
        let seeded = |seed: [u8; 32]| EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, &seed)));
        let mut config = seed.map(seeded).unwrap_or_default();
        config.cid_generator(move || Box::new(ShardIdGenerator::new(steering, seed)));
        let initial_ids = Mutex::new(ShardIdGenerator::new(steering, seed.map(|seed| seed.map(|byte| !byte))));
        QuicDialer {
            endpoint: Endpoint::new(Arc::new(config), None, true, seed),
            sockets: Sockets::new(transport::Namespace::DIALER),
            congestion,
            initial_ids: Arc::new(move || initial_ids.lock().unwrap_or_else(PoisonError::into_inner).generate_cid()),
            frame_bytes_max,
            clock: Clock::new(),
            now: Mono(0),
            connections: BTreeMap::new(),
            events: VecDeque::new(),
            packets: Vec::new(),
        }
    }

    /// Adds `socket`, which is bound to `address`, for peers of that address family.
    pub fn send_from(&mut self, socket: UdpId, address: SocketAddr) {
        self.sockets.listen(socket, address);
    }

    /// Whether the completion of `token` belongs to [`QuicDialer::handle`].
    pub fn is_mine(token: Token) -> bool {
        sockets::is_dialer_op(token)
    }

    /// Starts a connection with the id `connection`.
    pub fn connect(&mut self, connection: u64, target: DialTarget) -> io::Result<()> {
        let socket = self.sockets.socket_for(target.address).ok_or(io::ErrorKind::NetworkUnreachable)?;
        let client_tls = target.greeting;
        let mut config = ClientConfig::new(client_tls);
        config.transport_config(Arc::new(tuning::link(target.address.ip(), self.congestion, target.ping_ms)));
        config.initial_dst_cid_provider(Arc::clone(&self.initial_ids));
        let started = self.endpoint.connect(self.clock.instant(self.now), config, target.address, &target.host);
        let (handle, quic) = started.map_err(io::Error::other)?;
        let (channels, last_received_at) = (BTreeMap::new(), self.now);
        self.connections.insert(
            connection,
            ClientConnection {
                handle,
                quic,
                socket,
                channels,
                last_received_at,
                timer_at: None,
                has_events: false,
                is_dirty: true,
            },
        );
        Ok(())
    }

    /// Closes a connection and its channels. CONNECTION_CLOSE is sent once; if it is lost, the peer times out.
    pub fn disconnect(&mut self, connection: u64) {
        let Some(mut connection) = self.connections.remove(&connection) else { return };
        let now = self.clock.instant(self.now);
        connection.quic.close(now, CloseCode::NoError.into(), Bytes::new());
        connection.transmit(&mut self.sockets, &mut self.packets, now);
        self.endpoint.handle_event(connection.handle, EndpointEvent::drained());
    }

    /// When a connection last received a datagram.
    pub fn last_received_at(&self, connection: u64) -> Option<Mono> {
        self.connections.get(&connection).map(|connection| connection.last_received_at)
    }

    /// Opens a channel on an established connection.
    pub fn open(&mut self, connection: u64, channel: u64) {
        let new = Channel { stream: None, unsent: VecDeque::new(), inbound: Inbound::new(self.frame_bytes_max) };
        self.connections.get_mut(&connection).map(|connection| connection.channels.insert(channel, new));
    }

    /// Queues a frame, with its length prefix.
    pub fn send(&mut self, connection: u64, channel: u64, frame: Vec<u8>) {
        let Some(connection) = self.connections.get_mut(&connection) else { return };
        let Some(channel) = connection.channels.get_mut(&channel) else { return };
        channel.unsent.push_back(frame.into());
        connection.is_dirty = true;
    }

    /// Resets a channel.
    pub fn close(&mut self, connection: u64, channel: u64) {
        self.connections.get_mut(&connection).into_iter().for_each(|connection| connection.end(channel));
    }

    /// Fails the connections to `peer`, whose host has reported the port unreachable.
    pub fn refused(&mut self, peer: SocketAddr) {
        for (id, connection) in
            self.connections.extract_if(.., |_, connection| connection.quic.remote_address() == peer)
        {
            self.endpoint.handle_event(connection.handle, EndpointEvent::drained());
            self.events.push_back(DialEvent::Lost(id, io::ErrorKind::ConnectionRefused.into()));
        }
    }

    /// Takes the completion of an op from [`QuicDialer::poll_op`].
    pub fn handle(&mut self, done: OpCompletion, now: Mono) {
        self.now = now;
        let mut arrived = None;
        self.sockets.handle(done, now, |outcome| {
            if let Outcome::Arrived { datagrams, bytes, .. } = outcome {
                arrived = Some((datagrams, BytesMut::from(bytes)));
            }
        });
        let Some((Datagrams { peer, ecn, each: segment_size, .. }, mut bytes)) = arrived else { return };

        let (instant, ecn) = (self.clock.instant(now), sockets::ecn_of(ecn));
        let mut connection: Option<&mut ClientConnection> = None;
        while !bytes.is_empty() {
            let datagram = bytes.split_to(segment_size.clamp(1, bytes.len()));
            self.packets.clear();
            let event = self.endpoint.handle(instant, peer, None, ecn, datagram, &mut self.packets);
            let Some(DatagramEvent::ConnectionEvent(handle, event)) = event else { continue };

            // The datagrams of one receive nearly always belong to one connection.
            if connection.as_ref().is_none_or(|connection| connection.handle != handle) {
                connection = self.connections.values_mut().find(|connection| connection.handle == handle);
            }
            if let Some(connection) = &mut connection {
                connection.quic.handle_event(event);
                (connection.last_received_at, connection.has_events) = (now, true);
            }
        }
    }

    /// When [`QuicDialer::tick`] next has work.
    pub fn next_deadline(&self) -> Option<Mono> {
        let now = (!self.events.is_empty()).then_some(self.now);
        self.connections
            .values()
            .filter_map(|connection| connection.timer_at)
            .chain(now)
            .chain(self.sockets.retry_at())
            .min()
    }

    /// Runs timers, and reads received stream data.
    pub fn tick(&mut self, now: Mono) {
        self.now = now;
        self.sockets.tick(now);
        self.connections.retain(|id, connection| {
            if connection.timer_at.take_if(|timer_at| *timer_at <= now).is_some() {
                connection.quic.handle_timeout(self.clock.instant(now));
            } else if !connection.has_events {
                return true;
            }

            (connection.has_events, connection.is_dirty) = (false, true);
            let Err(error) = connection.process_events(*id, &mut self.endpoint, &mut self.events) else { return true };
            // Send the pending CONNECTION_CLOSE, which reports to the peer why its handshake was rejected.
            connection.transmit(&mut self.sockets, &mut self.packets, self.clock.instant(now));
            if !connection.quic.is_drained() {
                self.endpoint.handle_event(connection.handle, EndpointEvent::drained());
            }
            self.events.push_back(DialEvent::Lost(*id, describe_error(&error)));
            false
        });
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<DialEvent> {
        self.events.pop_front()
    }

    /// The next op to submit.
    pub fn poll_op(&mut self) -> Option<(Token, Op)> {
        if self.sockets.ops.is_empty() {
            for connection in self.connections.values_mut().filter(|connection| connection.is_dirty) {
                connection.write();
                connection.is_dirty =
                    !connection.transmit(&mut self.sockets, &mut self.packets, self.clock.instant(self.now));
                connection.timer_at = connection.quic.poll_timeout().map(|at| self.clock.mono(at));
            }
        }
        self.sockets.ops.pop_front()
    }
}

impl ClientConnection {
    /// Handles quinn's pending events. An error means that the connection has closed.
    fn process_events(
        &mut self,
        connection_id: u64,
        endpoint: &mut Endpoint,
        events: &mut VecDeque<DialEvent>,
    ) -> Result<(), ConnectionError> {
        loop {
            while let Some(event) = self.quic.poll_endpoint_events() {
                endpoint.handle_event(self.handle, event).into_iter().for_each(|reply| self.quic.handle_event(reply));
            }
            match self.quic.poll() {
                None => return Ok(()),
                Some(Event::Connected) => events.push_back(DialEvent::Connected(connection_id)),
                Some(Event::ConnectionLost { reason }) => return Err(reason),
                Some(Event::Stream(StreamEvent::Readable { id })) => {
                    let Some((&channel_id, channel)) =
                        self.channels.iter_mut().find(|(_, channel)| channel.stream == Some(id))
                    else {
                        continue;
                    };
                    if let Err(error) =
                        channel.read(&mut self.quic, id, |frame| events.push_back(DialEvent::Frame(channel_id, frame)))
                    {
                        self.end(channel_id);
                        events.push_back(DialEvent::Ended(channel_id, error));
                    }
                }
                // A peer that sends STOP_SENDING also closes its own direction, which is reported above.
                Some(_) => {}
            }
        }
    }

    fn end(&mut self, channel: u64) {
        let Some(stream) = self.channels.remove(&channel).and_then(|channel| channel.stream) else { return };
        // Either call fails if the peer has already closed that direction.
        let _ = self.quic.recv_stream(stream).stop(CloseCode::NoError.into());
        let _ = self.quic.send_stream(stream).reset(CloseCode::NoError.into());
        self.is_dirty = true;
    }

    /// Writes each channel's queued requests to its stream, as far as flow control allows.
    fn write(&mut self) {
        for channel in self.channels.values_mut().filter(|channel| !channel.unsent.is_empty()) {
            channel.stream = channel.stream.or_else(|| self.quic.streams().open(Dir::Bi));
            if let Some(stream) = channel.stream
                && let Ok(written) = self.quic.send_stream(stream).write_chunks(channel.unsent.make_contiguous())
            {
                channel.unsent.drain(..written.chunks);
            }
        }
    }

    /// Sends the pending packets. Returns false if the socket is backed up.
    fn transmit(&mut self, sockets: &mut Sockets, packets: &mut Vec<u8>, now: Instant) -> bool {
        while sockets.has_room(self.socket) {
            packets.clear();
            let Some(transmit) = self.quic.poll_transmit(now, SEND_DATAGRAMS, packets) else { return true };
            sockets.send(self.socket, &transmit, packets.clone());
        }
        false
    }
}

impl Channel {
    /// Decodes the received stream data into frames. An error closes the channel.
    fn read(
        &mut self,
        quic: &mut quinn_proto::Connection,
        id: StreamId,
        mut on_frame: impl FnMut(Slice),
    ) -> io::Result<()> {
        let closed = || io::Error::other("it closes the stream");
        let (mut stream, mut frames) = (quic.recv_stream(id), Vec::new());
        let mut chunks = stream.read(true).map_err(|_| closed())?;
        let outcome = loop {
            match chunks.next(usize::MAX) {
                Ok(Some(chunk)) if self.inbound.push(&chunk.bytes, &mut frames).is_ok() => {}
                Ok(Some(_)) => break Err(io::Error::other("its response is not valid Kafka protocol")),
                Err(ReadError::Blocked) => break Ok(()),
                Ok(None) | Err(ReadError::Reset(_)) => break Err(closed()),
            }
        };

        // The connection transmits in this turn anyway.
        let _ = chunks.finalize();
        for frame in frames {
            let ReceivedFrame::Frame(frame) = frame else { unreachable!("a response is never received in place") };
            on_frame(frame);
        }
        outcome
    }
}

/// Describes a connection error for the operator.
fn describe_error(error: &ConnectionError) -> io::Error {
    // The peer controls part of this text.
    let message: String = error.to_string().replace(char::is_control, " ").chars().take(400).collect();
    let is_tls_error = |code: quinn_proto::TransportErrorCode| (0x100..0x200).contains(&u64::from(code));
    let kind = match error {
        ConnectionError::TimedOut => io::ErrorKind::TimedOut,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(
        kind,
        match error {
            ConnectionError::ConnectionClosed(close) if is_tls_error(close.error_code) => {
                format!(
                    "it refuses this node's TLS handshake; its ssl.truststore.location must have the CA of this node's certificate, and its ssl.cipher.suites a suite that this node enables ({message})"
                )
            }
            _ => message,
        },
    )
}
