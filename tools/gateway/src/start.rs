//! A gateway from its settings to its end. It runs in a thread of its own, so that a program can be one, or have one.

use crate::cluster::{Cluster, Target};
use crate::leases::{self, LeaseStore, Leases};
use crate::limits::{ACCEPT_AGAIN, ANSWER_WITHIN, DRAIN, GOODBYE, GOODBYE_OWN};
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
    /// As it was given, and as clients are told: an IP address or `localhost`.
    host: String,
    ip: IpAddr,
    port: u16,
}

/// An address that cannot be listened on by clients' rules.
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
        let wrong = || ListenError { got: text.to_owned() };
        let (host, port) = split(text).ok_or_else(wrong)?;
        let is_name = host.eq_ignore_ascii_case("localhost");
        let ip = if is_name { Ipv4Addr::LOCALHOST.into() } else { host.parse().map_err(|_| wrong())? };
        let port = port.map_or(Ok(DEFAULT_PORT), |port| port.parse().map_err(|_| wrong()))?;
        Ok(Listen { host: host.to_owned(), ip, port })
    }
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Listen { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// What a gateway is to do.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Where clients connect; with port 0, the system chooses all ports.
    pub listen: Listen,
    /// Brokers, any of which leads to the others.
    pub upstream: Vec<Upstream>,
    /// The authorities that sign their certificates, and what brokers are shown that ask for one.
    pub stores: Stores,
    /// How fast requests are sent.
    pub congestion: Congestion,
    /// How long a broker has for the handshake.
    pub connect_timeout: Duration,
}

impl Settings {
    /// On a loopback port that the system chooses.
    pub fn new(upstream: Vec<Upstream>) -> Settings {
        let listen = Listen { host: "127.0.0.1".to_owned(), ip: Ipv4Addr::LOCALHOST.into(), port: 0 };
        Settings {
            listen,
            upstream,
            stores: Stores::default(),
            congestion: Congestion::default(),
            connect_timeout: ANSWER_WITHIN,
        }
    }
}

/// Why there is no gateway.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A broker's address.
    #[error(transparent)]
    Upstream(#[from] UpstreamError),
    /// How brokers are known.
    #[error(transparent)]
    Trust(#[from] TrustError),
    /// The clients' address.
    #[error("cannot listen on {listen}: {error}. Choose another address with --listen")]
    Listen {
        /// The address.
        listen: Listen,
        /// The system's answer.
        error: io::Error,
    },
    /// No broker can be reached. Only [`Gateway::start_own`] waits to see that.
    #[error(transparent)]
    Link(#[from] LinkError),
    /// Something else that the system refuses.
    #[error("cannot {what}: {error}")]
    System {
        /// What was tried.
        what: &'static str,
        /// The system's answer.
        error: io::Error,
    },
}

/// Whose clients a gateway has.
#[derive(Clone, Copy, Debug)]
enum Clients {
    /// Of other processes: what happens is logged, and a stop waits for their answers.
    Others,
    /// Of this program, which tells its user how the start went, and wants nothing more when it ends the gateway.
    Own(fn(SocketAddr) -> bool),
}

/// A gateway that runs. It ends when this is dropped.
#[derive(Debug)]
pub struct Gateway {
    address: SocketAddr,
    cluster: Arc<Cluster>,
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<()>>,
}

impl Gateway {
    /// Listens; clients are served from now on. Brokers are connected to meanwhile, and what goes wrong there is logged.
    pub fn start(settings: Settings) -> Result<Gateway, StartError> {
        Gateway::start_for_clusters(settings, Policy::default(), None, &[])
    }

    /// As [`Gateway::start`], with a choice of cipher suites and hostname verification.
    ///
    /// `state_dir` records the brokers' ports across restarts. The default is the user's state directory. Nothing is recorded if the
    /// system chooses the ports.
    ///
    /// The gateway serves only one of `cluster_ids`. With none, it serves whichever cluster the upstream leads to.
    pub fn start_for_clusters(
        settings: Settings,
        policy: Policy,
        state_dir: Option<&Path>,
        cluster_ids: &[String],
    ) -> Result<Gateway, StartError> {
        Ok(Gateway::begin(settings, policy, state_dir, cluster_ids, Clients::Others)?.0)
    }

    /// A gateway for this program alone: `is_own` is asked about each connection that has sent something. Waits for a broker, and
    /// fails if none can be reached.
    pub fn start_own(settings: Settings, is_own: fn(SocketAddr) -> bool) -> Result<Gateway, StartError> {
        Gateway::start_own_with(settings, Policy::default(), is_own)
    }

    /// As [`Gateway::start_own`], with a choice of cipher suites and hostname verification.
    pub fn start_own_with(
        settings: Settings,
        policy: Policy,
        is_own: fn(SocketAddr) -> bool,
    ) -> Result<Gateway, StartError> {
        let (gateway, connected) = Gateway::begin(settings, policy, None, &[], Clients::Own(is_own))?;
        // Without an answer the thread has ended, which a client sees as well.
        connected.blocking_recv().unwrap_or(Ok(()))?;
        Ok(gateway)
    }

    /// The second part tells how the first try to connect to a broker ended.
    fn begin(
        settings: Settings,
        policy: Policy,
        state_dir: Option<&Path>,
        cluster_ids: &[String],
        clients: Clients,
    ) -> Result<(Gateway, oneshot::Receiver<Result<(), LinkError>>), StartError> {
        let Settings { listen, upstream, stores, congestion, connect_timeout } = settings;
        let dialer = Dialer { trust: Trust::new(&upstream, stores, policy)?, congestion, connect_timeout };
        let refused = |error| StartError::Listen { listen: listen.clone(), error };
        let listener = TcpListener::bind((listen.ip, listen.port)).map_err(refused)?;
        let address = listener.local_addr().map_err(refused)?;
        let system = |what| move |error| StartError::System { what, error };
        let state = if listen.port == 0 { Ok(None) } else { open_state(state_dir, address, &upstream) };
        let nodes = Nodes::new(listen.ip, listen.port, state.map_err(system("use the state directory (--state-dir)"))?);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(system("start"))?;
        let (stop, stopping) = watch::channel(false);
        let (opened, listeners) = mpsc::unbounded_channel();
        let cluster = Arc::new(Cluster::new(&upstream, dialer, nodes, cluster_ids, opened.clone()));
        // It is taken as soon as the thread runs.
        let _ = opened.send((listener, Target::Any));
        let (first, connected) = oneshot::channel();
        let shared = Arc::clone(&cluster);
        let work = async move {
            if matches!(clients, Clients::Others) {
                let learning = tokio::spawn(Arc::clone(&shared).learn());
                let mut served = serve(Arc::clone(&shared), listen, clients, listeners, stopping).await;
                learning.abort();
                if timeout(DRAIN, served.recv()).await.is_err() {
                    tracing::warn!("clients are disconnected after {DRAIN:?}: unacknowledged requests may be lost");
                }
                shared.close(GOODBYE).await;
            } else {
                let _ = first.send(shared.learn_once().with_subscriber(NoSubscriber::default()).await);
                serve(Arc::clone(&shared), listen, clients, listeners, stopping).await;
                shared.close(GOODBYE_OWN).await;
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
        if port == self.address.port() { self.cluster.best() } else { self.cluster.broker_at(port) }
    }

    /// Why the broker that has `port` could not be reached. Its clients see only a closed connection.
    pub fn failure_at(&self, port: u16) -> Option<LinkError> {
        self.cluster.failure_at(port)
    }

    /// Ends it: requests that are on their way are answered, brokers are told.
    pub fn stop(self) {
        drop(self);
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        // An error means that it has ended.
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

/// Accepts clients on every listener until the stop. The channel that it returns ends with the last of them.
async fn serve(
    cluster: Arc<Cluster>,
    listen: Listen,
    clients: Clients,
    mut listeners: mpsc::UnboundedReceiver<(TcpListener, Target)>,
    stopping: watch::Receiver<bool>,
) -> mpsc::Receiver<()> {
    let mut stop = stopping.clone();
    // Each client holds a clone; when all are gone, the other end says so.
    let (alive, served) = mpsc::channel::<()>(1);
    let mut accepting = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            () = wire::asked_to_stop(&mut stop) => break,
            Some((listener, target)) = listeners.recv() => {
                let (cluster, stopping, alive) = (Arc::clone(&cluster), stopping.clone(), alive.clone());
                let door = Door { target, clients, listen: listen.clone(), cluster, stopping, alive };
                accepting.spawn(door.accept(listener));
            }
        }
    }
    accepting.shutdown().await;
    served
}

/// One listener, with what its clients need.
#[derive(Clone)]
struct Door {
    target: Target,
    clients: Clients,
    listen: Listen,
    cluster: Arc<Cluster>,
    stopping: watch::Receiver<bool>,
    alive: mpsc::Sender<()>,
}

impl Door {
    async fn accept(self, listener: TcpListener) {
        let listener = listener.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener));
        let listener = match listener {
            Ok(listener) => listener,
            Err(error) => return tracing::error!("cannot accept clients for {:?}: {error}", self.target),
        };
        let mut is_refused = false;
        loop {
            match listener.accept().await {
                Ok((tcp, _)) => {
                    is_refused = false;
                    tokio::spawn(self.clone().serve(tcp));
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_refused, true) {
                        tracing::warn!("clients cannot be accepted: {error}");
                    }
                    sleep(ACCEPT_AGAIN).await;
                }
            }
        }
    }

    async fn serve(self, tcp: tokio::net::TcpStream) {
        if let Clients::Own(is_own) = self.clients
            && !(tcp.peek(&mut [0]).await.is_ok() && tcp.peer_addr().is_ok_and(is_own))
        {
            return;
        }
        // Answers are small and waited for.
        let _ = tcp.set_nodelay(true);
        let host = match tcp.local_addr() {
            // All of the machine's addresses: the client gets the one that it has reached.
            Ok(local) if self.listen.ip.is_unspecified() => local.ip().to_canonical().to_string(),
            _ => self.listen.host,
        };
        wire::serve(tcp, self.target, &host, &self.cluster, self.stopping).await;
        drop(self.alive);
    }
}
