//! The way to one broker: QUIC connections, made when a client wants one, and made anew after a loss. Each client has a stream on them.
//!
//! A loss is said once, and so is that a broker cannot be reached, however many clients try.

use crate::identity;
use crate::limits::{ADDRESSES_MAX, CONNECTIONS_MAX, KEEP_ALIVE, REFUSAL_GRACE};
use crate::lock;
use crate::socket::{endpoint_on, socket_to};
use crate::trust::Trust;
use crate::udp::Udp;
use crate::upstream::Address;
use quinn::{ClientConfig, ConnectionError, Endpoint, RecvStream, SendStream, TransportErrorCode, VarInt};
use std::io;
use std::mem::discriminant;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep, timeout};
use transport_quic::congestion::Congestion;
use transport_quic::{ALPN_CLIENT, CloseCode, tuning};

/// TLS's alert of a server that does not speak what was asked for (RFC 7301).
const NO_APPLICATION_PROTOCOL: u8 = 120;

/// QUIC's error codes that stand for alerts of TLS (RFC 9001 4.8).
const TLS_ALERTS: std::ops::Range<u64> = 0x100..0x200;

const PORT_CLOSED: &str = "its host reports that the UDP port is closed";

/// Why there is no way to a broker.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LinkError {
    /// The name leads nowhere.
    #[error("{address}: the name cannot be resolved ({why})")]
    Name {
        /// The broker.
        address: Address,
        /// What the resolver says.
        why: String,
    },
    /// Nothing came back.
    #[error(
        "{address} has not responded within {} s (--connect-timeout). Either UDP is blocked, or no broker with `--transport \
         quic` listens at that address",
        .within.as_secs_f64()
    )]
    NoAnswer {
        /// How long it was waited for.
        within: Duration,
        /// The broker.
        address: Address,
    },
    /// Somebody is there, and there is no connection.
    #[error("cannot connect to {address}: {why}")]
    Refused {
        /// The broker.
        address: Address,
        /// What went wrong.
        why: String,
    },
    /// It is not known how the broker proves what it is, or the system has no socket.
    #[error("{0}")]
    Here(String),
    /// The broker takes no more clients.
    #[error("{address} allows no more clients on {CONNECTIONS_MAX} connections")]
    Full {
        /// The broker.
        address: Address,
    },
    /// No answer has named the broker yet.
    #[error("broker {id} is not known yet")]
    Unknown {
        /// Its id.
        id: i32,
    },
}

/// How connections to any broker are made.
#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) trust: Trust,
    pub(crate) congestion: Congestion,
    pub(crate) connect_timeout: Duration,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) address: Address,
    config: Result<Config, LinkError>,
    lines: Mutex<Lines>,
    /// Where its name led last.
    reached: std::sync::Mutex<Option<SocketAddr>>,
    /// Why its last connection was not admitted.
    rejected: std::sync::Mutex<Option<String>>,
}

#[derive(Clone, Debug)]
struct Config {
    quic: ClientConfig,
    congestion: Congestion,
    is_only_local: bool,
    within: Duration,
}

#[derive(Debug, Default)]
struct Lines {
    open: Vec<Arc<Line>>,
    /// The last try to connect, if it failed, and when that was known.
    failed: Option<(Instant, LinkError)>,
}

/// One QUIC connection with a socket of its own.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) cluster_id: Option<String>,
    /// The broker rejected the gateway's own Metadata request, as it does with SASL, and would log every further one.
    pub(crate) refuses_metadata: AtomicBool,
    connection: quinn::Connection,
    endpoint: Endpoint,
    /// Its loss was said.
    is_told: AtomicBool,
    /// Runs [`close_when_refused`] until the line is dropped.
    _watcher: JoinSet<()>,
}

/// A client's stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) send: SendStream,
    pub(crate) recv: RecvStream,
    pub(crate) line: Arc<Line>,
    address: Address,
}

impl Stream {
    /// As [`Line::refusal`].
    pub(crate) fn refusal(&self) -> Option<LinkError> {
        self.line.refusal(&self.address)
    }

    /// Says that the connection was lost, if no other client's stream has.
    pub(crate) fn tell_loss(&self, why: &ConnectionError) {
        let is_ours = matches!(why, ConnectionError::LocallyClosed);
        if !is_ours && !self.line.is_told.swap(true, Ordering::Relaxed) {
            log_loss(&self.address, &why_refused(why));
        }
    }
}

impl Link {
    /// Connects when the first client comes.
    pub(crate) fn new(address: Address, dialer: &Dialer) -> Link {
        let config = Config::new(&address, dialer);
        Link { address, config, lines: Mutex::default(), reached: None.into(), rejected: None.into() }
    }

    /// Whether `named` is this broker. One without advertised.listeners names itself by the IP address that was reached, which its
    /// certificate need not have.
    pub(crate) fn leads_to(&self, named: &Address) -> bool {
        let reached = *lock(&self.reached);
        *named == self.address || named.host.parse().is_ok_and(|ip| reached == Some(SocketAddr::new(ip, named.port)))
    }

    /// Why the last attempt to connect failed, unless another is in progress.
    pub(crate) fn failure(&self) -> Option<LinkError> {
        let failed = self.lines.try_lock().ok()?.failed.as_ref().map(|(_, error)| error.clone());
        let rejected = lock(&self.rejected).clone();
        failed.or(rejected.map(|why| LinkError::Refused { address: self.address.clone(), why }))
    }

    /// Returns `stream` if it is admitted. Otherwise closes its connection, so that the next one resolves the name again.
    pub(crate) fn enforce(&self, stream: Stream, admission: Result<(), String>) -> Result<Stream, LinkError> {
        let mut rejected = lock(&self.rejected);
        let previous = std::mem::replace(&mut *rejected, admission.err());
        let Some(why) = rejected.clone() else { return Ok(stream) };

        stream.line.close();
        if previous != *rejected {
            tracing::warn!("{} gets no clients: {why}", self.address);
        }
        Err(LinkError::Refused { address: self.address.clone(), why })
    }

    /// A stream for one more client.
    pub(crate) async fn open(&self) -> Result<Stream, LinkError> {
        let came = Instant::now();
        let mut lines = self.lines.lock().await;
        lines.open.retain(|line| line.connection.close_reason().is_none());
        for line in &lines.open {
            if let Some((send, recv)) = line.free_stream().await {
                return Ok(Stream { send, recv, line: Arc::clone(line), address: self.address.clone() });
            }
        }
        // Who waited while another client tried in vain need not try again.
        if let Some((_, error)) = lines.failed.as_ref().filter(|(when, _)| *when >= came) {
            return Err(error.clone());
        }
        if lines.open.len() >= CONNECTIONS_MAX {
            return Err(LinkError::Full { address: self.address.clone() });
        }
        let made = self.connect().await.and_then(|line| line.refusal(&self.address).map_or(Ok(line), Err));
        self.tell(&mut lines, &made);
        let line = Arc::new(made?);
        *lock(&self.reached) = Some(line.connection.remote_address());
        let free = line.free_stream().await;
        let (send, recv) = free.ok_or_else(|| LinkError::Full { address: self.address.clone() })?;
        lines.open.push(Arc::clone(&line));
        Ok(Stream { send, recv, line, address: self.address.clone() })
    }

    /// Says how a try ended where that is news.
    fn tell(&self, lines: &mut Lines, made: &Result<Line, LinkError>) {
        match made {
            Ok(line) => {
                // One that refused our certificate may be about to do so again.
                if lines.failed.take().is_some_and(|(_, error)| !matches!(error, LinkError::Refused { .. })) {
                    tracing::info!("{} can be reached again", self.address);
                }
                tracing::debug!(rtt = ?line.connection.rtt(), "connected to {}", self.address);
            }
            Err(error) => {
                if lines.failed.as_ref().is_none_or(|(_, last)| discriminant(last) != discriminant(error)) {
                    tracing::warn!("{error}");
                }
                lines.failed = Some((Instant::now(), error.clone()));
            }
        }
    }

    /// The first address of the name that answers.
    async fn connect(&self) -> Result<Line, LinkError> {
        let Config { mut quic, congestion, is_only_local, within } = self.config.clone()?;
        let Address { host, port } = &self.address;
        let mut error = LinkError::NoAnswer { within, address: self.address.clone() };
        let reached = *lock(&self.reached);
        let mut tries = JoinSet::new();
        let first = async {
            let found = tokio::net::lookup_host((host.as_str(), *port)).await;
            let found = found.map_err(|why| LinkError::Name { address: self.address.clone(), why: why.to_string() })?;
            for peer in found.filter(|peer| !is_only_local || peer.ip().is_loopback()).take(ADDRESSES_MAX) {
                let mut transport = tuning::client_to(peer.ip(), congestion);
                transport.keep_alive_interval(Some(KEEP_ALIVE));
                quic.transport_config(Arc::new(transport));
                tries.spawn(handshake(quic.clone(), peer, self.address.clone(), reached));
            }
            while let Some(ended) = tries.join_next().await {
                match ended {
                    Ok(Ok(line)) => return Ok(line),
                    Ok(Err(why)) => error = why,
                    Err(_) => {}
                }
            }
            Err(error.clone())
        };
        match timeout(within, first).await {
            Ok(made) => made,
            Err(_) => Err(error),
        }
    }

    /// Ends all connections. Each endpoint is idle when the broker has been told.
    pub(crate) async fn close(&self) -> Vec<Endpoint> {
        let lines = std::mem::take(&mut self.lines.lock().await.open);
        let close = |line: Arc<Line>| {
            line.close();
            line.endpoint.clone()
        };
        lines.into_iter().map(close).collect()
    }
}

impl Line {
    /// Disconnects its clients.
    pub(crate) fn close(&self) {
        self.connection.close(CloseCode::NoError.into(), b"");
    }

    /// Why the connection has ended, if it has. A broker judges our certificate when the handshake is over for us.
    fn refusal(&self, address: &Address) -> Option<LinkError> {
        Some(LinkError::Refused { address: address.clone(), why: why_refused(&self.connection.close_reason()?) })
    }

    /// A stream, if the broker allows one more right now.
    async fn free_stream(&self) -> Option<(SendStream, RecvStream)> {
        tokio::select! {
            biased;
            opened = self.connection.open_bi() => opened.ok(),
            () = std::future::ready(()) => None,
        }
    }
}

/// `reached` is where the broker last responded, if it ever has.
async fn handshake(
    config: ClientConfig,
    peer: SocketAddr,
    address: Address,
    reached: Option<SocketAddr>,
) -> Result<Line, LinkError> {
    let here = |error: io::Error| LinkError::Here(format!("cannot open a UDP socket: {error}"));
    let udp = socket_to(peer).map_err(here)?;
    let endpoint = endpoint_on(Arc::clone(&udp)).map_err(here)?;
    let refused = |why: String| LinkError::Refused { address: address.clone(), why };
    let connecting = endpoint.connect_with(config, peer, &address.host).map_err(|error| refused(error.to_string()))?;
    let begin = Instant::now();
    let connected = tokio::select! {
        connected = connecting => connected,
        // A broker that was never reached may still be starting, and gets the whole timeout.
        Ok(()) = udp.refused(), if reached.is_some() => return Err(refused(PORT_CLOSED.to_owned())),
    };
    match connected {
        Ok(connection) => {
            let cluster_id = identity::probe(&connection).await.map_err(|error| match connection.close_reason() {
                Some(reason) => refused(why_refused(&reason)),
                None => refused(format!("its cluster id cannot be read: {error}")),
            })?;
            let mut watcher = JoinSet::new();
            watcher.spawn(close_when_refused(connection.clone(), udp, address));
            Ok(Line {
                cluster_id,
                refuses_metadata: AtomicBool::new(false),
                connection,
                endpoint,
                is_told: AtomicBool::new(false),
                _watcher: watcher,
            })
        }
        Err(ConnectionError::TimedOut) => {
            Err(LinkError::NoAnswer { address, within: Duration::from_secs(begin.elapsed().as_secs()) })
        }
        Err(error) => Err(refused(why_refused(&error))),
    }
}

/// Detects a killed broker. No kernel closes a dead process's QUIC connections, as it does for TCP.
async fn close_when_refused(connection: quinn::Connection, udp: Arc<Udp>, address: Address) {
    while udp.refused().await.is_ok() {
        let received = connection.stats().udp_rx.datagrams;
        sleep(KEEP_ALIVE + connection.rtt() * 2 + REFUSAL_GRACE).await;
        if connection.stats().udp_rx.datagrams == received && connection.close_reason().is_none() {
            log_loss(&address, PORT_CLOSED);
            return connection.close(CloseCode::NoError.into(), b"");
        }
    }
}

fn log_loss(address: &Address, why: &str) {
    tracing::warn!(
        "the connection to {address} is lost ({why}); its clients are disconnected, and the next client reconnects"
    );
}

fn why_refused(error: &ConnectionError) -> String {
    let protocol = TransportErrorCode::crypto(NO_APPLICATION_PROTOCOL);
    match error {
        ConnectionError::ConnectionClosed(close) if close.error_code == protocol => {
            "it does not speak Kafka over QUIC for clients".to_owned()
        }
        ConnectionError::ConnectionClosed(close) if TLS_ALERTS.contains(&close.error_code.into()) => format!(
            "it sent the TLS alert {:?}. If it has ssl.client.auth, name a certificate that it trusts: ssl.keystore.location in --command-config. \
             If it has ssl.cipher.suites, allow one of them",
            String::from_utf8_lossy(&close.reason)
        ),
        ConnectionError::ApplicationClosed(close) if close.error_code == VarInt::from(CloseCode::GoingAway) => {
            "it is shutting down".to_owned()
        }
        ConnectionError::ApplicationClosed(close) if close.error_code == VarInt::from(CloseCode::TOO_MANY_STREAMS) => {
            "it has reached max.connections or max.connections.per.ip".to_owned()
        }
        ConnectionError::Reset => "it does not know the connection, as after a restart".to_owned(),
        // What TLS says of a certificate is in the reason; the library's prefix says nothing.
        ConnectionError::TransportError(error) if !error.reason.is_empty() => {
            error.reason.trim_start_matches("unexpected error: ").to_owned()
        }
        error => error.to_string(),
    }
}

impl Config {
    fn new(address: &Address, dialer: &Dialer) -> Result<Config, LinkError> {
        let proof = dialer.trust.proof(address, ALPN_CLIENT).map_err(|error| LinkError::Here(error.to_string()))?;
        Ok(Config {
            quic: ClientConfig::new(proof.tls),
            congestion: dialer.congestion,
            is_only_local: proof.is_only_local,
            within: dialer.connect_timeout,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn::udp::Transmit;
    use quinn::{ServerConfig, TransportConfig};
    use transport_quic::tls::{Identity, NodeTls, Trusted, self_signed};

    /// Provokes ICMP errors on an idle connection, until it is closed or has sent eight pings. Returns why it was closed.
    async fn after_icmp_errors(keep_alive: Option<Duration>) -> Option<ConnectionError> {
        let pem = self_signed(&["localhost".to_owned()]).unwrap().into_bytes();
        let (identity, trusted) = (Identity::from_pem(&pem, &pem).unwrap(), Trusted::from_pem(&pem).unwrap());
        let tls = NodeTls { identity, trusted, checks_names: true };
        let server =
            Endpoint::server(ServerConfig::with_crypto(tls.server(true).unwrap()), ([127, 0, 0, 1], 0).into()).unwrap();
        let peer = server.local_addr().unwrap();

        let (mut config, mut transport) = (ClientConfig::new(tls.client().unwrap()), TransportConfig::default());
        transport.keep_alive_interval(keep_alive).mtu_discovery_config(None);
        config.transport_config(Arc::new(transport));
        let udp = socket_to(peer).unwrap();
        let connecting = endpoint_on(Arc::clone(&udp)).unwrap().connect_with(config, peer, "localhost").unwrap();
        let (connection, _accepted) =
            tokio::try_join!(connecting, async { server.accept().await.unwrap().await }).unwrap();
        let address = Address { host: "localhost".to_owned(), port: peer.port() };
        tokio::spawn(close_when_refused(connection.clone(), Arc::clone(&udp), address));

        // A connected socket keeps its port, and the kernel refuses datagrams to it from anywhere else.
        let closed = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        closed.connect(peer).unwrap();
        let destination = closed.local_addr().unwrap();
        while connection.close_reason().is_none() && connection.stats().frame_tx.ping < 8 {
            udp.try_send(&Transmit { destination, ecn: None, contents: b"x", segment_size: None, src_ip: None })
                .unwrap();
            sleep(REFUSAL_GRACE).await;
        }
        connection.close_reason()
    }

    #[tokio::test]
    async fn an_icmp_error_closes_only_a_connection_that_stays_silent() {
        let (answering, silent) = tokio::join!(after_icmp_errors(Some(KEEP_ALIVE / 4)), after_icmp_errors(None));
        assert_eq!((answering, silent), (None, Some(ConnectionError::LocallyClosed)));
    }
}
