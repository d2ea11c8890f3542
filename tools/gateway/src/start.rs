//! A gateway's settings, startup and shutdown. It runs on its own thread, so that it can be a standalone process or be
//! embedded in a command.

use crate::cluster::{Cluster, Target};
use crate::leases::{self, LeaseStore, Leases};
use crate::limits::{ACCEPT_BACKOFF, CLOSE_TIMEOUT, DEFAULT_CONNECT_TIMEOUT, DRAIN_TIMEOUT, IN_PROCESS_CLOSE_TIMEOUT};
use crate::link::{Dialer, LinkError};
use crate::nodes::Nodes;
use crate::trust::{Trust, TrustError};
use crate::upstream::{Address, DEFAULT_PORT, Upstream, UpstreamError, split};
use crate::wire;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;
use transport_quic::congestion::Congestion;
use transport_quic::tls::{Policy, Stores};

/// Where clients connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    /// The host as it was given, which is advertised to clients: an IP address or `localhost`.
    host: String,
    ip: IpAddr,
    port: u16,
}

/// An invalid listen address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{got}` is not a valid listen address; expected HOST:PORT, where the host is localhost or an IP address of this \
     machine (IPv6 in brackets)"
)]
pub struct ListenError {
    got: String,
}

impl FromStr for Listen {
    type Err = ListenError;

    fn from_str(text: &str) -> Result<Self, ListenError> {
        let invalid = || ListenError { got: text.to_owned() };
        let (host, port) = split(text).ok_or_else(invalid)?;
        let is_name = host.eq_ignore_ascii_case("localhost");
        let ip = if is_name { Ipv4Addr::LOCALHOST.into() } else { host.parse().map_err(|_| invalid())? };
        let port = port.map_or(Ok(DEFAULT_PORT), |port| port.parse().map_err(|_| invalid()))?;
        Ok(Listen { host: host.to_owned(), ip, port })
    }
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Listen { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// The configuration of a gateway.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Where clients connect; with port 0, the system chooses all ports.
    pub listen: Listen,
    /// The bootstrap brokers. The others are discovered through any of them.
    pub upstream: Vec<Upstream>,
    /// The CAs that sign the brokers' certificates, and the client certificate for mTLS.
    pub stores: Stores,
    /// The congestion control for requests.
    pub congestion: Congestion,
    /// The timeout for a broker's handshake.
    pub connect_timeout: Duration,
}

impl Settings {
    /// Default settings, which listen on a loopback port that the system chooses.
    pub fn new(upstream: Vec<Upstream>) -> Settings {
        let listen = Listen { host: "127.0.0.1".to_owned(), ip: Ipv4Addr::LOCALHOST.into(), port: 0 };
        Settings {
            listen,
            upstream,
            stores: Stores::default(),
            congestion: Congestion::default(),
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        }
    }
}

/// Why a gateway cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// An upstream address is invalid.
    #[error(transparent)]
    Upstream(#[from] UpstreamError),
    /// A broker's certificate could not be verified with these settings.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The listen address cannot be bound.
    #[error("cannot listen on {listen}: {error}. Choose another address with --listen")]
    Listen {
        /// The address.
        listen: Listen,
        /// The operating system's error.
        error: io::Error,
    },
    /// No broker can be reached. Only [`Gateway::start_in_process`] waits to see that.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// Another system call failed.
    #[error("cannot {what}: {error}")]
    System {
        /// What was tried.
        what: &'static str,
        /// The operating system's error.
        error: io::Error,
    },
}

/// Whether the gateway is standalone or in-process.
#[derive(Clone, Copy, Debug)]
enum Mode {
    /// The clients are other processes. Events are logged, and a shutdown waits for in-flight requests.
    Standalone,
    /// The clients belong to this process, which reports a failed start itself and has no requests in flight at
    /// shutdown.
    InProcess(fn(SocketAddr) -> bool),
}

/// A running gateway. Dropping it shuts it down.
#[derive(Debug)]
pub struct Gateway {
    address: SocketAddr,
    cluster: Arc<Cluster>,
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Gateway {
    /// Starts serving clients. Connections to brokers are opened in the background, and their failures are logged.
    pub fn start(settings: Settings) -> Result<Gateway, StartError> {
        Gateway::start_for_clusters(settings, Policy::default(), None, &[])
    }

    /// As [`Gateway::start`], with a choice of cipher suites and hostname verification.
    ///
    /// `state_dir` records the brokers' ports across restarts. The default is the user's state directory. Nothing is
    /// recorded if the system chooses the ports.
    ///
    /// The gateway serves only one of `cluster_ids`. With none, it serves whichever cluster the upstream leads to.
    pub fn start_for_clusters(
        settings: Settings,
        policy: Policy,
        state_dir: Option<&Path>,
        cluster_ids: &[String],
    ) -> Result<Gateway, StartError> {
        Ok(Gateway::begin(settings, policy, state_dir, cluster_ids, Mode::Standalone)?.0)
    }

    /// Starts a gateway for this process alone: `is_own` must accept a connection's peer address once it has sent data.
    /// Waits for a broker, and fails if none can be reached.
    pub fn start_in_process(settings: Settings, is_own: fn(SocketAddr) -> bool) -> Result<Gateway, StartError> {
        Gateway::start_in_process_with(settings, Policy::default(), is_own)
    }

    /// As [`Gateway::start_in_process`], with a choice of cipher suites and hostname verification.
    pub fn start_in_process_with(
        settings: Settings,
        policy: Policy,
        is_own: fn(SocketAddr) -> bool,
    ) -> Result<Gateway, StartError> {
        let (gateway, connected) = Gateway::begin(settings, policy, None, &[], Mode::InProcess(is_own))?;
        // Without a result the thread has exited, which a client will notice too.
        connected.blocking_recv().unwrap_or(Ok(()))?;
        Ok(gateway)
    }

    /// Starts the gateway's thread. For an in-process gateway, the receiver gets the result of the first connection
    /// attempt.
    fn begin(
        settings: Settings,
        policy: Policy,
        state_dir: Option<&Path>,
        cluster_ids: &[String],
        mode: Mode,
    ) -> Result<(Gateway, oneshot::Receiver<Result<(), LinkError>>), StartError> {
        let Settings { listen, upstream, stores, congestion, connect_timeout } = settings;
        let dialer = Dialer { trust: Trust::new(&upstream, stores, policy)?, congestion, connect_timeout };
        let listen_error = |error| StartError::Listen { listen: listen.clone(), error };
        let listener = TcpListener::bind((listen.ip, listen.port)).map_err(listen_error)?;
        let address = listener.local_addr().map_err(listen_error)?;
        let system = |what| move |error| StartError::System { what, error };
        let state = if listen.port == 0 { Ok(None) } else { open_state(state_dir, address, &upstream) };
        let nodes = Nodes::new(listen.ip, listen.port, state.map_err(system("use the state directory (--state-dir)"))?);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(system("start"))?;
        let (stop, stopping) = watch::channel(false);
        let (opened, listeners) = mpsc::unbounded_channel();
        let cluster = Arc::new(Cluster::new(&upstream, dialer, nodes, cluster_ids, opened.clone()));
        // The accept loop receives it as soon as the thread runs.
        let _ = opened.send((listener, Target::Any));
        let (first, connected) = oneshot::channel();
        let shared = Arc::clone(&cluster);
        let work = async move {
            if matches!(mode, Mode::Standalone) {
                let discovery = tokio::spawn(Arc::clone(&shared).discover());
                let mut served = serve(Arc::clone(&shared), listen, mode, listeners, stopping).await;
                discovery.abort();
                if timeout(DRAIN_TIMEOUT, served.recv()).await.is_err() {
                    tracing::warn!(
                        "clients are disconnected after {DRAIN_TIMEOUT:?}: unacknowledged requests may be lost"
                    );
                }
                shared.close(CLOSE_TIMEOUT).await;
            } else {
                let _ = first.send(shared.discover_once().with_subscriber(NoSubscriber::default()).await);
                serve(Arc::clone(&shared), listen, mode, listeners, stopping).await;
                shared.close(IN_PROCESS_CLOSE_TIMEOUT).await;
            }
        };
        let serve = move || runtime.block_on(work);
        let thread = std::thread::Builder::new().name("gateway".to_owned()).spawn(serve);
        let thread = thread.map_err(system("start a thread"))?;
        Ok((Gateway { address, cluster, stop, thread: Some(thread) }, connected))
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The broker that clients of `port` reach.
    pub fn broker_at(&self, port: u16) -> Option<Address> {
        if port == self.address.port() { self.cluster.last_upstream() } else { self.cluster.broker_at(port) }
    }

    /// Why the broker that has `port` could not be reached. Its clients see only a closed connection.
    pub fn failure_at(&self, port: u16) -> Option<LinkError> {
        self.cluster.failure_at(port)
    }

    /// Shuts down: waits for the responses to in-flight requests, and closes the connections to brokers.
    pub fn stop(self) {
        drop(self);
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        // An error means that the thread has already exited.
        let _ = self.stop.send(true);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// A gateway can run without the default directory, as on a read-only file system, but not with a corrupt one.
fn open_state(
    dir: Option<&Path>,
    listen: SocketAddr,
    upstream: &[Upstream],
) -> io::Result<Option<(LeaseStore, Leases)>> {
    let path = dir.map_or_else(leases::default_dir, |dir| Ok(dir.to_owned()));
    match path.and_then(|path| LeaseStore::open(&path, listen, upstream)) {
        Err(error) if dir.is_none() && error.kind() != io::ErrorKind::InvalidData => {
            tracing::warn!(
                "cannot record the brokers' ports ({error}). After a restart, SASL clients must bootstrap again, and another \
                 gateway may have taken the ports. Name a writable --state-dir"
            );
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Accepts clients on every listener until shutdown. The returned channel closes when the last client has disconnected.
async fn serve(
    cluster: Arc<Cluster>,
    listen: Listen,
    mode: Mode,
    mut listeners: mpsc::UnboundedReceiver<(TcpListener, Target)>,
    stopping: watch::Receiver<bool>,
) -> mpsc::Receiver<()> {
    let mut stop = stopping.clone();
    // Each client holds a clone of the sender, so the channel closes when all are gone.
    let (alive, served) = mpsc::channel::<()>(1);
    let mut accepting = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            () = wire::wait_for_shutdown(&mut stop) => break,
            Some((listener, target)) = listeners.recv() => {
                let (cluster, stopping, alive) = (Arc::clone(&cluster), stopping.clone(), alive.clone());
                let acceptor = Acceptor { target, mode, listen: listen.clone(), cluster, stopping, alive };
                accepting.spawn(acceptor.accept(listener));
            }
        }
    }
    accepting.shutdown().await;
    served
}

/// Accepts and serves the clients of one listener.
#[derive(Clone)]
struct Acceptor {
    target: Target,
    mode: Mode,
    listen: Listen,
    cluster: Arc<Cluster>,
    stopping: watch::Receiver<bool>,
    alive: mpsc::Sender<()>,
}

impl Acceptor {
    async fn accept(self, listener: TcpListener) {
        let listener = listener.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener));
        let listener = match listener {
            Ok(listener) => listener,
            Err(error) => return tracing::error!("cannot accept clients for {:?}: {error}", self.target),
        };
        let mut is_failing = false;
        loop {
            match listener.accept().await {
                Ok((tcp, _)) => {
                    is_failing = false;
                    tokio::spawn(self.clone().serve(tcp));
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!("clients cannot be accepted: {error}");
                    }
                    sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn serve(self, tcp: tokio::net::TcpStream) {
        if let Mode::InProcess(is_own) = self.mode
            && !(tcp.peek(&mut [0]).await.is_ok() && tcp.peer_addr().is_ok_and(is_own))
        {
            return;
        }
        // Responses are small and clients wait for them, so Nagle's algorithm would only add latency.
        let _ = tcp.set_nodelay(true);
        let host = match tcp.local_addr() {
            // With a wildcard address, the client gets the address on which it connected.
            Ok(local) if self.listen.ip.is_unspecified() => local.ip().to_canonical().to_string(),
            _ => self.listen.host,
        };
        wire::serve(tcp, self.target, &host, &self.cluster, self.stopping).await;
        drop(self.alive);
    }
}
