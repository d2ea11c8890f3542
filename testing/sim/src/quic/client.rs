//! A client's QUIC connection and its streams, without sockets or a clock. The owner delivers its datagrams.

use super::plain::Plain;
use super::random_bytes;
use bytes::{Buf, Bytes, BytesMut};
use engine::io::sim::Rng;
use engine::time::Mono;
use quinn_proto::{
    ClientConfig, Connection, ConnectionError, ConnectionHandle, ConnectionId, ConnectionIdGenerator, DatagramEvent,
    Dir, Endpoint, EndpointConfig, Event, ReadError, StreamEvent, StreamId, VarInt, WriteError,
};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transport_quic::CloseCode;
use transport_quic::congestion::Congestion;

const ID_BYTES: usize = 8;

/// The keep-alive pings per idle timeout.
const PINGS: u64 = 5;

/// The transport settings of a client.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The congestion controller.
    pub congestion: Congestion,
    /// The receive window of each stream.
    pub window_bytes: u32,
    /// The idle timeout.
    pub silence_ms: u32,
}

/// One connection. The owner identifies each stream by a number of its choice.
///
/// Calling order: [`Client::receive`] and commands at any time, [`Client::turn`] when [`Client::due`] has come.
pub struct Client {
    endpoint: Endpoint,
    handle: ConnectionHandle,
    quic: Connection,
    /// Represents the start of the simulated clock. Only differences from it matter.
    zero: Instant,
    due: Option<Mono>,
    streams: BTreeMap<u32, StreamState>,
    touched: Vec<u32>,
    loss: Option<ConnectionError>,
}

struct StreamState {
    on: StreamId,
    unsent: BytesMut,
    /// The stream is finished once `unsent` is empty.
    is_finishing: bool,
    arrived: Vec<u8>,
    /// Nothing more will arrive.
    is_closed: bool,
}

impl Client {
    /// Begins the handshake with `server`, which has a host and a port.
    pub fn connect(server: SocketAddr, tuning: Tuning, seed: u64, now: Mono) -> Client {
        let mut rng = Rng::new(seed);
        let (first_id, seed) = (ConnectionId::new(&random_bytes::<ID_BYTES>(&mut rng)), random_bytes(&mut rng));
        let mut config = EndpointConfig::default();
        config.cid_generator(move || Box::new(Ids(rng.clone())));
        let mut endpoint = Endpoint::new(Arc::new(config), None, true, Some(seed));
        let mut transport = transport_quic::tuning::client(tuning.congestion);
        transport
            .stream_receive_window(tuning.window_bytes.into())
            .max_idle_timeout(Some(VarInt::from_u32(tuning.silence_ms).into()))
            .keep_alive_interval(Some(Duration::from_millis(u64::from(tuning.silence_ms) / PINGS)));
        let mut config = ClientConfig::new(Arc::new(Plain));
        config.transport_config(Arc::new(transport)).initial_dst_cid_provider(Arc::new(move || first_id));
        let zero = Instant::now();
        let connecting = endpoint.connect(zero + Duration::from_nanos(now.0), config, server, "node");
        #[expect(clippy::expect_used, reason = "a new endpoint has ids, and the stand-in refuses nothing")]
        let (handle, quic) = connecting.expect("the address has a host and a port");
        Client {
            endpoint,
            handle,
            quic,
            zero,
            due: Some(now),
            streams: BTreeMap::new(),
            touched: Vec::new(),
            loss: None,
        }
    }

    /// When it needs a turn.
    pub fn due(&self) -> Option<Mono> {
        self.due
    }

    /// Why the connection has ended, if it has.
    pub fn loss(&self) -> Option<&ConnectionError> {
        self.loss.as_ref()
    }

    /// Whether no more bytes will arrive on a stream.
    pub fn is_closed(&self, stream: u32) -> bool {
        self.loss.is_some() || self.streams.get(&stream).is_none_or(|stream| stream.is_closed)
    }

    /// Opens the stream with this number unless it exists. Returns false without an established connection, or at the
    /// server's stream limit.
    pub fn open(&mut self, stream: u32) -> bool {
        if !self.streams.contains_key(&stream)
            && !self.quic.is_handshaking()
            && let Some(on) = self.quic.streams().open(Dir::Bi)
        {
            let (unsent, arrived) = (BytesMut::new(), Vec::new());
            self.streams.insert(stream, StreamState { on, unsent, is_finishing: false, arrived, is_closed: false });
        }
        self.streams.contains_key(&stream)
    }

    /// Queues bytes, which are sent as flow control allows.
    pub fn write(&mut self, stream: u32, bytes: &[u8]) {
        self.streams.entry(stream).and_modify(|stream| stream.unsent.extend_from_slice(bytes));
        self.wake();
    }

    /// Takes all bytes that have arrived on a stream.
    pub fn read(&mut self, stream: u32) -> Vec<u8> {
        self.streams.get_mut(&stream).map(|stream| std::mem::take(&mut stream.arrived)).unwrap_or_default()
    }

    /// Finishes a stream after the bytes that were written.
    pub fn finish(&mut self, stream: u32) {
        self.streams.entry(stream).and_modify(|stream| stream.is_finishing = true);
        self.wake();
    }

    /// Resets a stream in both directions, and forgets it.
    pub fn reset(&mut self, stream: u32) {
        let Some(stream) = self.streams.remove(&stream) else { return };
        // Each call fails if its direction has already ended.
        let _ = self.quic.send_stream(stream.on).reset(CloseCode::NoError.into());
        let _ = self.quic.recv_stream(stream.on).stop(CloseCode::NoError.into());
        self.wake();
    }

    /// Closes the connection with all its streams. The next turn notifies the server.
    pub fn close(&mut self, now: Mono) {
        self.quic.close(self.instant(now), CloseCode::NoError.into(), Bytes::new());
        self.lose(ConnectionError::LocallyClosed);
        self.wake();
    }

    /// Reports a change of the local address. The connection switches to a new connection id and sends a packet.
    pub fn moved(&mut self) {
        // The endpoint has forgotten a drained connection, and would panic at its new id.
        if !self.quic.is_handshaking() && !self.quic.is_drained() {
            self.quic.local_address_changed();
            self.wake();
        }
    }

    /// Handles a datagram from the server.
    pub fn receive(&mut self, datagram: &[u8], now: Mono) {
        let (now, server) = (self.instant(now), self.quic.remote_address());
        let event = self.endpoint.handle(now, server, None, None, datagram.into(), &mut Vec::new());
        if let Some(DatagramEvent::ConnectionEvent(_, event)) = event {
            self.quic.handle_event(event);
            self.wake();
        }
    }

    /// Does all that is due, and returns the datagrams to send.
    pub fn turn(&mut self, now: Mono) -> Vec<Vec<u8>> {
        let now = self.instant(now);
        self.quic.handle_timeout(now);
        while let Some(event) = self.quic.poll_endpoint_events() {
            if let Some(reply) = self.endpoint.handle_event(self.handle, event) {
                self.quic.handle_event(reply);
            }
        }
        while let Some(event) = self.quic.poll() {
            match event {
                Event::ConnectionLost { reason } => self.lose(reason),
                Event::Stream(StreamEvent::Readable { id }) => {
                    if let Some((number, stream)) = self.streams.iter_mut().find(|(_, stream)| stream.on == id) {
                        stream.receive(&mut self.quic);
                        self.touched.push(*number);
                    }
                }
                _ => {}
            }
        }
        self.streams.values_mut().for_each(|stream| stream.send(&mut self.quic));
        let (mut datagrams, mut next) = (Vec::new(), Vec::new());
        while self.quic.poll_transmit(now, 1, &mut next).is_some() {
            datagrams.push(std::mem::take(&mut next));
        }
        self.due = self.quic.poll_timeout().map(|at| Mono(0) + at.saturating_duration_since(self.zero));
        datagrams
    }

    /// The streams that have received bytes or closed since the last call.
    pub fn take_touched(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.touched)
    }

    fn lose(&mut self, reason: ConnectionError) {
        self.loss.get_or_insert(reason);
        self.touched.extend(self.streams.keys());
    }

    fn wake(&mut self) {
        self.due = Some(Mono(0));
    }

    fn instant(&self, at: Mono) -> Instant {
        self.zero + Duration::from_nanos(at.0)
    }
}

impl StreamState {
    fn receive(&mut self, quic: &mut Connection) {
        let mut stream = quic.recv_stream(self.on);
        let Ok(mut chunks) = stream.read(true) else { return };
        while !self.is_closed {
            match chunks.next(usize::MAX) {
                Ok(Some(chunk)) => self.arrived.extend_from_slice(&chunk.bytes),
                Ok(None) | Err(ReadError::Reset(_)) => self.is_closed = true,
                Err(ReadError::Blocked) => break,
            }
        }
    }

    fn send(&mut self, quic: &mut Connection) {
        while !self.unsent.is_empty() {
            match quic.send_stream(self.on).write(&self.unsent) {
                Ok(count) => self.unsent.advance(count),
                Err(WriteError::Blocked) => return,
                // The last responses may still arrive.
                Err(WriteError::Stopped(_) | WriteError::ClosedStream) => self.unsent.clear(),
            }
        }
        if std::mem::take(&mut self.is_finishing) {
            // This fails if the server has stopped the stream.
            let _ = quic.send_stream(self.on).finish();
        }
    }
}

struct Ids(Rng);

impl ConnectionIdGenerator for Ids {
    fn generate_cid(&mut self) -> ConnectionId {
        ConnectionId::new(&random_bytes::<ID_BYTES>(&mut self.0))
    }

    fn cid_len(&self) -> usize {
        ID_BYTES
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}
