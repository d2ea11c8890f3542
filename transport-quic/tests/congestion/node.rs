//! One end of a flow: an endpoint with one connection, the application that writes or reads, and the pacer, used as its docs say.

use bytes::{Bytes, BytesMut};
use quinn_proto::{
    ClientConfig, Connection, ConnectionHandle, DatagramEvent, Dir, Endpoint, EndpointConfig, IdleTimeout,
    ServerConfig, StreamId, TransportConfig, VarInt, WriteError,
};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use transport_quic::congestion::{self, Pace, Pacer};

/// What an application writes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    /// Nothing.
    Silent,
    /// As much as the connection takes.
    Greedy,
    /// So many bytes every 10 ms.
    Steady(u64),
}

/// An endpoint, its connection and its application.
pub(crate) struct Node {
    endpoint: Endpoint,
    connection: Option<(ConnectionHandle, Connection)>,
    peer: SocketAddr,
    pacer: Option<Pacer>,
    paced_until: Option<Instant>,
    source: Source,
    writes_at: Instant,
    backlog: u64,
    stream: Option<StreamId>,
    read: u64,
    touched: bool,
    timeout: Option<Instant>,
}

const SENDER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1)), 1);
const RECEIVER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1)), 2);
const TICK: Duration = Duration::from_millis(10);

/// What the kernel takes in one call.
const SEGMENTS: usize = 64;

/// A sender that begins its handshake, and the receiver it will meet. `controller` is a name of [`congestion::by_name`]; with `+` behind
/// it the sender has no pacer but quinn's.
pub(crate) fn pair(now: Instant, controller: &str, source: Source, seed: u64) -> (Node, Node) {
    let (certificate, key) = identity();
    let name = controller.trim_end_matches('+');
    let transport = Arc::new(transport(name));
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let mut client = ClientConfig::with_root_certificates(Arc::new(roots)).unwrap();
    client.transport_config(transport.clone());
    let mut server = ServerConfig::with_single_cert(vec![certificate], key).unwrap();
    server.transport_config(transport);

    let mut sender = Node::new(now, None, RECEIVER, seed);
    sender.connection = Some(sender.endpoint.connect(now, client, RECEIVER, "localhost").unwrap());
    sender.pacer = (!controller.ends_with('+')).then(|| Pacer::new(now));
    sender.source = source;
    (sender, Node::new(now, Some(Arc::new(server)), SENDER, seed + 1))
}

fn transport(controller: &str) -> TransportConfig {
    let mut transport = TransportConfig::default();
    transport
        .congestion_controller_factory(
            if controller == "cubic" { congestion::Congestion::Cubic } else { congestion::Congestion::Rate }.factory(),
        )
        .stream_receive_window(VarInt::from_u32(32 << 20))
        .send_window(32 << 20)
        .max_idle_timeout(Some(IdleTimeout::from(VarInt::from_u32(60_000))))
        .keep_alive_interval(Some(Duration::from_secs(1)));
    transport
}

/// One certificate for all: its kind has signatures of one length, so that handshakes differ in nothing that a link could see.
fn identity() -> (CertificateDer<'static>, PrivateKeyDer<'static>) {
    static IDENTITY: OnceLock<(CertificateDer<'static>, Vec<u8>)> = OnceLock::new();
    let (certificate, key) = IDENTITY.get_or_init(|| {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let certificate = rcgen::CertificateParams::new(vec!["localhost".into()]).unwrap().self_signed(&key).unwrap();
        (certificate.der().clone(), key.serialize_der())
    });
    (certificate.clone(), PrivateKeyDer::Pkcs8(key.clone().into()))
}

impl Node {
    fn new(now: Instant, server: Option<Arc<ServerConfig>>, peer: SocketAddr, seed: u64) -> Node {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        Node {
            endpoint: Endpoint::new(Arc::new(EndpointConfig::default()), server, true, Some(bytes)),
            connection: None,
            peer,
            pacer: None,
            paced_until: None,
            source: Source::Silent,
            writes_at: now,
            backlog: 0,
            stream: None,
            read: 0,
            touched: true,
            timeout: None,
        }
    }

    /// Bytes that the application has read, in order.
    pub(crate) fn read(&self) -> u64 {
        self.read
    }

    /// Bytes sent, and bytes thought lost.
    pub(crate) fn sent(&self) -> (u64, u64) {
        let stats = self.connection.as_ref().map(|(_, connection)| connection.stats()).unwrap_or_default();
        (stats.udp_tx.bytes, stats.path.lost_bytes)
    }

    /// The connection; it exists once a handshake has begun.
    pub(crate) fn connection(&self) -> &Connection {
        &self.connection.as_ref().expect("a handshake has begun").1
    }

    /// From now on the application writes like this.
    pub(crate) fn write(&mut self, now: Instant, source: Source) {
        (self.source, self.writes_at, self.backlog, self.touched) = (source, now, 0, true);
    }

    /// When the node has something to do by itself.
    pub(crate) fn wakes_at(&self) -> Option<Instant> {
        let writes_at = matches!(self.source, Source::Steady(_)).then_some(self.writes_at);
        [self.timeout, self.paced_until, writes_at].into_iter().flatten().min()
    }

    /// Takes a datagram.
    pub(crate) fn receive(&mut self, now: Instant, datagram: &[u8]) {
        let mut answer = Vec::new();
        match self.endpoint.handle(now, self.peer, None, None, BytesMut::from(datagram), &mut answer) {
            Some(DatagramEvent::NewConnection(incoming)) => {
                self.connection = self.endpoint.accept(incoming, now, &mut answer, None).ok();
            }
            Some(DatagramEvent::ConnectionEvent(_, event)) => {
                self.connection.as_mut().expect("it has events").1.handle_event(event);
            }
            Some(DatagramEvent::Response(_)) | None => {}
        }
        self.touched = true;
    }

    /// Does what is due, and hands out what is to be sent.
    pub(crate) fn drive(&mut self, now: Instant, mut send: impl FnMut(Vec<u8>)) {
        if !self.touched && self.wakes_at().is_none_or(|at| at > now) {
            return;
        }
        let Some((handle, mut connection)) = self.connection.take() else { return };
        if self.timeout.is_some_and(|at| at <= now) {
            connection.handle_timeout(now);
        }
        while let Some(event) = connection.poll_endpoint_events() {
            if let Some(event) = self.endpoint.handle_event(handle, event) {
                connection.handle_event(event);
            }
        }
        while connection.poll().is_some() {}
        self.write_stream(now, &mut connection);
        self.read_streams(&mut connection);
        self.transmit(now, &mut connection, &mut send);
        self.timeout = connection.poll_timeout();
        self.connection = Some((handle, connection));
        self.touched = false;
    }

    fn write_stream(&mut self, now: Instant, connection: &mut Connection) {
        static BLOCK: Bytes = Bytes::from_static(&[7; 64 << 10]);
        if let Source::Steady(bytes) = self.source
            && self.writes_at <= now
        {
            self.backlog += bytes;
            self.writes_at = now + TICK;
        }
        if connection.is_handshaking() || matches!(self.source, Source::Silent) {
            return;
        }
        self.stream = self.stream.or_else(|| connection.streams().open(Dir::Uni));
        let Some(stream) = self.stream else { return };
        loop {
            let greedy = matches!(self.source, Source::Greedy);
            let size = if greedy { BLOCK.len() } else { BLOCK.len().min(self.backlog as usize) };
            if size == 0 {
                return;
            }
            match connection.send_stream(stream).write_chunks(&mut [BLOCK.slice(..size)]) {
                Ok(written) => self.backlog = self.backlog.saturating_sub(written.bytes as u64),
                Err(WriteError::Blocked) => return,
                Err(error) => panic!("the stream is open: {error}"),
            }
        }
    }

    fn read_streams(&mut self, connection: &mut Connection) {
        self.stream = self.stream.or_else(|| connection.streams().accept(Dir::Uni));
        let Some(stream) = self.stream.filter(|stream| stream.initiator() != connection.side()) else { return };
        let mut receive = connection.recv_stream(stream);
        let Ok(mut chunks) = receive.read(true) else { return };
        while let Ok(Some(chunk)) = chunks.next(usize::MAX) {
            self.read += chunk.bytes.len() as u64;
        }
        let _ = chunks.finalize();
    }

    fn transmit(&mut self, now: Instant, connection: &mut Connection, send: &mut impl FnMut(Vec<u8>)) {
        self.paced_until = None;
        let mut buffer = Vec::new();
        loop {
            let packets = match self
                .pacer
                .as_mut()
                .map_or(Pace::Send { packets: SEGMENTS }, |pacer| pacer.ask(now, connection))
            {
                Pace::Send { packets } => packets.min(SEGMENTS),
                Pace::Wait { until } => {
                    self.paced_until = Some(until);
                    return;
                }
            };
            buffer.clear();
            let Some(transmit) = connection.poll_transmit(now, packets, &mut buffer) else { return };
            if let Some(pacer) = &mut self.pacer {
                pacer.sent(transmit.size);
            }
            buffer[..transmit.size]
                .chunks(transmit.segment_size.unwrap_or(transmit.size))
                .for_each(|datagram| send(datagram.to_vec()));
        }
    }
}
