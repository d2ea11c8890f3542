//! The QUIC connections to one broker. They are opened on demand and reopened after a loss. Each client gets its own
//! stream on one of them.
//!
//! A lost connection or an unreachable broker is logged once, however many clients are affected.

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

/// The TLS alert of a server that does not support the requested ALPN protocol (RFC 7301).
const NO_APPLICATION_PROTOCOL: u8 = 120;

/// The QUIC error codes that carry TLS alerts (RFC 9001 4.8).
const TLS_ALERTS: std::ops::Range<u64> = 0x100..0x200;

const PORT_CLOSED: &str = "its host reports that the UDP port is closed";

/// Why a broker cannot be reached.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LinkError {
    /// The host name cannot be resolved.
    #[error("{address}: the name cannot be resolved ({why})")]
    Name {
        /// The broker.
        address: Address,
        /// The resolver's error.
        why: String,
    },
    /// The handshake timed out.
    #[error(
        "{address} has not responded within {} s (--connect-timeout). Either UDP is blocked, or no broker with `--transport \
         quic` listens at that address",
        .within.as_secs_f64()
    )]
    NoAnswer {
        /// How long the gateway waited.
        within: Duration,
        /// The broker.
        address: Address,
    },
    /// The host responded, but the connection failed or was rejected.
    #[error("cannot connect to {address}: {why}")]
    Refused {
        /// The broker.
        address: Address,
        /// What went wrong.
        why: String,
    },
    /// A local failure, such as an unusable TLS configuration or a socket that cannot be opened.
    #[error("{0}")]
    Here(String),
    /// The broker accepts no more clients.
    #[error("{address} allows no more clients on {CONNECTIONS_MAX} connections")]
    Full {
        /// The broker.
        address: Address,
    },
    /// No response has named the broker yet.
    #[error("broker {id} is not known yet")]
    Unknown {
        /// Its id.
        id: i32,
    },
}

/// The settings for connections to any broker.
#[derive(Debug)]
pub(crate) struct Dialer {
    pub(crate) trust: Trust,
    pub(crate) congestion: Congestion,
    pub(crate) connect_timeout: Duration,
}

/// The connection pool for one broker.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) address: Address,
    config: Result<Config, LinkError>,
    pool: Mutex<Pool>,
    /// The resolved address of the last successful connection.
    reached: std::sync::Mutex<Option<SocketAddr>>,
    /// Why its last connection was not admitted.
    rejected: std::sync::Mutex<Option<String>>,
}

#[derive(Clone, Debug)]
struct Config {
    quic: ClientConfig,
    congestion: Congestion,
    is_loopback_only: bool,
    within: Duration,
}

#[derive(Debug, Default)]
struct Pool {
    open: Vec<Arc<BrokerConnection>>,
    /// The time and error of the last connection attempt, if it failed.
    failed: Option<(Instant, LinkError)>,
}

/// One QUIC connection, with its own UDP socket.
#[derive(Debug)]
pub(crate) struct BrokerConnection {
    pub(crate) cluster_id: Option<String>,
    /// The broker rejected the gateway's own Metadata request, as it does with SASL, and would log every further one.
    pub(crate) refuses_metadata: AtomicBool,
    connection: quinn::Connection,
    endpoint: Endpoint,
    /// The loss of this connection has been logged.
    is_loss_logged: AtomicBool,
    /// Runs [`close_when_refused`] until the connection is dropped.
    _watcher: JoinSet<()>,
}

/// A client's stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) send: SendStream,
    pub(crate) recv: RecvStream,
    pub(crate) conn: Arc<BrokerConnection>,
    address: Address,
}

impl Stream {
    /// As [`BrokerConnection::refusal`].
    pub(crate) fn refusal(&self) -> Option<LinkError> {
        self.conn.refusal(&self.address)
    }

    /// Logs the loss of the connection, unless another client's stream already has.
    pub(crate) fn log_loss_once(&self, why: &ConnectionError) {
        let is_closed_locally = matches!(why, ConnectionError::LocallyClosed);
        if !is_closed_locally && !self.conn.is_loss_logged.swap(true, Ordering::Relaxed) {
            log_loss(&self.address, &describe_close(why));
        }
    }
}

impl Link {
    /// Creates the link. It connects when the first stream is opened.
    pub(crate) fn new(address: Address, dialer: &Dialer) -> Link {
        let config = Config::new(&address, dialer);
        Link { address, config, pool: Mutex::default(), reached: None.into(), rejected: None.into() }
    }

    /// Whether `named` is this broker. A broker without `advertised.listeners` advertises the IP address on which it
    /// was reached, which its certificate need not list.
    pub(crate) fn leads_to(&self, named: &Address) -> bool {
        let reached = *lock(&self.reached);
        *named == self.address || named.host.parse().is_ok_and(|ip| reached == Some(SocketAddr::new(ip, named.port)))
    }

    /// Why the last attempt to connect failed, unless another is in progress.
    pub(crate) fn failure(&self) -> Option<LinkError> {
        let failed = self.pool.try_lock().ok()?.failed.as_ref().map(|(_, error)| error.clone());
        let rejected = lock(&self.rejected).clone();
        failed.or(rejected.map(|why| LinkError::Refused { address: self.address.clone(), why }))
    }

    /// Returns `stream` if it is admitted. Otherwise closes its connection, so that the next one resolves the name
    /// again.
    pub(crate) fn enforce(&self, stream: Stream, admission: Result<(), String>) -> Result<Stream, LinkError> {
        let mut rejected = lock(&self.rejected);
        let previous = std::mem::replace(&mut *rejected, admission.err());
        let Some(why) = rejected.clone() else { return Ok(stream) };

        stream.conn.close();
        if previous != *rejected {
            tracing::warn!("{} gets no clients: {why}", self.address);
        }
        Err(LinkError::Refused { address: self.address.clone(), why })
    }

    /// Opens a stream for one more client, on a new connection if necessary.
    pub(crate) async fn open(&self) -> Result<Stream, LinkError> {
        let requested_at = Instant::now();
        let mut pool = self.pool.lock().await;
        pool.open.retain(|conn| conn.connection.close_reason().is_none());
        for conn in &pool.open {
            if let Some((send, recv)) = conn.try_open_stream().await {
                return Ok(Stream { send, recv, conn: Arc::clone(conn), address: self.address.clone() });
            }
        }
        // A client that waited for the lock while another's attempt failed shares that failure.
        if let Some((_, error)) = pool.failed.as_ref().filter(|(when, _)| *when >= requested_at) {
            return Err(error.clone());
        }
        if pool.open.len() >= CONNECTIONS_MAX {
            return Err(LinkError::Full { address: self.address.clone() });
        }
        let result = self.connect().await.and_then(|conn| conn.refusal(&self.address).map_or(Ok(conn), Err));
        self.record_attempt(&mut pool, &result);
        let conn = Arc::new(result?);
        *lock(&self.reached) = Some(conn.connection.remote_address());
        let opened_stream = conn.try_open_stream().await;
        let (send, recv) = opened_stream.ok_or_else(|| LinkError::Full { address: self.address.clone() })?;
        pool.open.push(Arc::clone(&conn));
        Ok(Stream { send, recv, conn, address: self.address.clone() })
    }

    /// Records the result of a connection attempt, and logs it if it differs from the previous one.
    fn record_attempt(&self, pool: &mut Pool, result: &Result<BrokerConnection, LinkError>) {
        match result {
            Ok(conn) => {
                // A broker that refused our certificate may still refuse it after the handshake, so it is not reported
                // as back.
                if pool.failed.take().is_some_and(|(_, error)| !matches!(error, LinkError::Refused { .. })) {
                    tracing::info!("{} can be reached again", self.address);
                }
                tracing::debug!(rtt = ?conn.connection.rtt(), "connected to {}", self.address);
            }
            Err(error) => {
                if pool.failed.as_ref().is_none_or(|(_, last)| discriminant(last) != discriminant(error)) {
                    tracing::warn!("{error}");
                }
                pool.failed = Some((Instant::now(), error.clone()));
            }
        }
    }

    /// Connects to the host's addresses in parallel, and returns the first connection that succeeds.
    async fn connect(&self) -> Result<BrokerConnection, LinkError> {
        let Config { mut quic, congestion, is_loopback_only, within } = self.config.clone()?;
        let Address { host, port } = &self.address;
        let mut error = LinkError::NoAnswer { within, address: self.address.clone() };
        let reached = *lock(&self.reached);
        let mut attempts = JoinSet::new();
        let first = async {
            let found = tokio::net::lookup_host((host.as_str(), *port)).await;
            let found = found.map_err(|why| LinkError::Name { address: self.address.clone(), why: why.to_string() })?;
            for peer in found.filter(|peer| !is_loopback_only || peer.ip().is_loopback()).take(ADDRESSES_MAX) {
                let mut transport = tuning::client_to(peer.ip(), congestion);
                transport.keep_alive_interval(Some(KEEP_ALIVE));
                quic.transport_config(Arc::new(transport));
                attempts.spawn(handshake(quic.clone(), peer, self.address.clone(), reached));
            }
            while let Some(ended) = attempts.join_next().await {
                match ended {
                    Ok(Ok(conn)) => return Ok(conn),
                    Ok(Err(why)) => error = why,
                    Err(_) => {}
                }
            }
            Err(error.clone())
        };
        match timeout(within, first).await {
            Ok(result) => result,
            Err(_) => Err(error),
        }
    }

    /// Closes all connections. Each returned endpoint becomes idle once its close has been sent and drained.
    pub(crate) async fn close(&self) -> Vec<Endpoint> {
        let pool = std::mem::take(&mut self.pool.lock().await.open);
        let close = |conn: Arc<BrokerConnection>| {
            conn.close();
            conn.endpoint.clone()
        };
        pool.into_iter().map(close).collect()
    }
}

impl BrokerConnection {
    /// Disconnects its clients.
    pub(crate) fn close(&self) {
        self.connection.close(CloseCode::NoError.into(), b"");
    }

    /// Why the connection has closed, if it has. A broker verifies the client certificate only after the handshake is
    /// complete on the client's side.
    fn refusal(&self, address: &Address) -> Option<LinkError> {
        Some(LinkError::Refused { address: address.clone(), why: describe_close(&self.connection.close_reason()?) })
    }

    /// Opens a stream if the broker's stream limit allows it without waiting.
    async fn try_open_stream(&self) -> Option<(SendStream, RecvStream)> {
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
) -> Result<BrokerConnection, LinkError> {
    let local_error = |error: io::Error| LinkError::Here(format!("cannot open a UDP socket: {error}"));
    let udp = socket_to(peer).map_err(local_error)?;
    let endpoint = endpoint_on(Arc::clone(&udp)).map_err(local_error)?;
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
                Some(reason) => refused(describe_close(&reason)),
                None => refused(format!("its cluster id cannot be read: {error}")),
            })?;
            let mut watcher = JoinSet::new();
            watcher.spawn(close_when_refused(connection.clone(), udp, address));
            Ok(BrokerConnection {
                cluster_id,
                refuses_metadata: AtomicBool::new(false),
                connection,
                endpoint,
                is_loss_logged: AtomicBool::new(false),
                _watcher: watcher,
            })
        }
        Err(ConnectionError::TimedOut) => {
            Err(LinkError::NoAnswer { address, within: Duration::from_secs(begin.elapsed().as_secs()) })
        }
        Err(error) => Err(refused(describe_close(&error))),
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

fn describe_close(error: &ConnectionError) -> String {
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
        // The reason holds the certificate error. The prefix that rustls adds says nothing.
        ConnectionError::TransportError(error) if !error.reason.is_empty() => {
            error.reason.trim_start_matches("unexpected error: ").to_owned()
        }
        error => error.to_string(),
    }
}

impl Config {
    fn new(address: &Address, dialer: &Dialer) -> Result<Config, LinkError> {
        let client_tls =
            dialer.trust.client_tls(address, ALPN_CLIENT).map_err(|error| LinkError::Here(error.to_string()))?;
        Ok(Config {
            quic: ClientConfig::new(client_tls.tls),
            congestion: dialer.congestion,
            is_loopback_only: client_tls.is_loopback_only,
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

    /// Provokes ICMP errors on an idle connection, until it is closed or has sent eight pings. Returns why it was
    /// closed.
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
        let (responsive, silent) = tokio::join!(after_icmp_errors(Some(KEEP_ALIVE / 4)), after_icmp_errors(None));
        assert_eq!((responsive, silent), (None, Some(ConnectionError::LocallyClosed)));
    }
}
