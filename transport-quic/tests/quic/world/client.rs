//! An independent client, written directly on `quinn_proto`.

use bytes::BytesMut;
use quinn_proto::crypto::rustls::QuicClientConfig;
use quinn_proto::{
    ClientConfig, Connection, ConnectionHandle, DatagramEvent, Dir, Endpoint, EndpointConfig, Event, ReadError,
    StreamEvent, StreamId, TransportConfig, VarInt,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{RootCertStore, crypto::aws_lc_rs};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most datagrams in one send, as in quinn's tokio runtime.
const SEGMENTS: usize = 10;

/// What a stream has received, and what it has yet to send.
#[derive(Debug, Default)]
pub struct StreamState {
    pub bytes: Vec<u8>,
    /// The server has finished its side.
    pub is_finished: bool,
    /// The code with which it was reset.
    pub reset: Option<u64>,
    /// The code of the server's STOP_SENDING.
    pub stopped: Option<u64>,
    /// Bytes that wait for flow control.
    unsent: Vec<u8>,
    finishes: bool,
}

pub struct Client {
    pub address: SocketAddr,
    pub server: SocketAddr,
    endpoint: Endpoint,
    handle: ConnectionHandle,
    pub connection: Connection,
    pub streams: BTreeMap<StreamId, StreamState>,
    pub is_connected: bool,
    pub lost: Option<String>,
    /// It does not read its streams.
    pub is_stalled: bool,
}

pub fn config(certificate: &str, alpn: &[u8], idle_ms: Option<u32>) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(certificate.as_bytes()).expect("a certificate")).expect("a usable one");
    let tls = rustls::ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
    let tls = tls.with_protocol_versions(&[&rustls::version::TLS13]).expect("it is there");
    let mut tls = tls.with_root_certificates(roots).with_no_client_auth();
    tls.alpn_protocols = vec![alpn.to_vec()];
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).expect("it has the ciphers")));
    let mut transport = TransportConfig::default();
    transport.max_idle_timeout(idle_ms.map(|ms| VarInt::from_u32(ms).into()));
    transport.keep_alive_interval(idle_ms.map(|ms| Duration::from_millis(u64::from(ms) / 3)));
    config.transport_config(Arc::new(transport));
    config
}

impl Client {
    pub fn new(config: ClientConfig, address: SocketAddr, server: SocketAddr, now: Instant, seed: u8) -> Client {
        let mut endpoint = Endpoint::new(Arc::new(EndpointConfig::default()), None, true, Some([seed; 32]));
        let (handle, connection) = endpoint.connect(now, config, server, "localhost").expect("a fine address");
        let (streams, lost) = (BTreeMap::new(), None);
        Client { address, server, endpoint, handle, connection, streams, is_connected: false, lost, is_stalled: false }
    }

    /// A new stream.
    pub fn open(&mut self) -> StreamId {
        let id = self.connection.streams().open(Dir::Bi).expect("the server allows one more");
        self.streams.insert(id, StreamState::default());
        id
    }

    pub fn send(&mut self, stream: StreamId, bytes: &[u8]) {
        self.streams.get_mut(&stream).expect("it is open").unsent.extend_from_slice(bytes);
    }

    /// No more will be sent on this stream.
    pub fn finish(&mut self, stream: StreamId) {
        self.streams.get_mut(&stream).expect("it is open").finishes = true;
    }

    pub fn reset(&mut self, stream: StreamId) {
        self.connection.send_stream(stream).reset(VarInt::from_u32(0)).expect("it is open");
    }

    pub fn stream_state(&self, stream: StreamId) -> &StreamState {
        &self.streams[&stream]
    }

    /// Bytes that flow control holds back.
    pub fn unsent(&self, stream: StreamId) -> usize {
        self.streams[&stream].unsent.len()
    }

    /// A datagram from the server.
    pub fn receive(&mut self, bytes: &[u8], now: Instant) {
        let event = self.endpoint.handle(now, self.server, None, None, BytesMut::from(bytes), &mut Vec::new());
        if let Some(DatagramEvent::ConnectionEvent(_, event)) = event {
            self.connection.handle_event(event);
        }
    }

    pub fn deadline(&mut self) -> Option<Instant> {
        self.connection.poll_timeout()
    }

    /// Runs one turn, and returns the datagrams to send.
    pub fn turn(&mut self, now: Instant) -> Vec<Vec<u8>> {
        self.handle_events(now);
        self.streams_turn();
        let mut sent = Vec::new();
        self.transmit(now, |datagram| sent.push(datagram.to_vec()));
        sent
    }

    /// Handles timers and the connection's events; false if it had no event.
    pub fn handle_events(&mut self, now: Instant) -> bool {
        if self.connection.poll_timeout().is_some_and(|at| at <= now) {
            self.connection.handle_timeout(now);
        }
        let mut had_events = false;
        loop {
            while let Some(event) = self.connection.poll_endpoint_events() {
                if let Some(event) = self.endpoint.handle_event(self.handle, event) {
                    self.connection.handle_event(event);
                }
            }
            match self.connection.poll() {
                None => return had_events,
                Some(Event::Connected) => self.is_connected = true,
                Some(Event::ConnectionLost { reason }) => self.lost = Some(format!("{reason:?}")),
                Some(Event::Stream(StreamEvent::Stopped { id, error_code })) => {
                    self.streams.entry(id).or_default().stopped = Some(error_code.into_inner());
                }
                Some(_) => {}
            }
            had_events = true;
        }
    }

    /// Passes every datagram that is ready to `send`.
    pub fn transmit(&mut self, now: Instant, mut send: impl FnMut(&[u8])) {
        let mut packets = Vec::new();
        while let Some(transmit) = self.connection.poll_transmit(now, SEGMENTS, &mut packets) {
            packets.chunks(transmit.segment_size.unwrap_or(transmit.size)).for_each(&mut send);
            packets.clear();
        }
    }

    fn streams_turn(&mut self) {
        for (id, stream_state) in &mut self.streams {
            if !stream_state.unsent.is_empty()
                && let Ok(count) = self.connection.send_stream(*id).write(&stream_state.unsent)
            {
                stream_state.unsent.drain(..count);
            }
            if stream_state.unsent.is_empty() && std::mem::take(&mut stream_state.finishes) {
                let _ = self.connection.send_stream(*id).finish();
            }
            let mut stream = self.connection.recv_stream(*id);
            let (false, Ok(mut chunks)) = (self.is_stalled, stream.read(true)) else { continue };
            loop {
                match chunks.next(usize::MAX) {
                    Ok(Some(chunk)) => stream_state.bytes.extend_from_slice(&chunk.bytes),
                    Ok(None) => stream_state.is_finished = true,
                    Err(ReadError::Reset(code)) => stream_state.reset = Some(code.into_inner()),
                    Err(ReadError::Blocked) => break,
                }
                if stream_state.is_finished || stream_state.reset.is_some() {
                    break;
                }
            }
        }
    }
}
