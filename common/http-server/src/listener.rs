//! Ports, and the loop that accepts their connections.

use crate::connection::{Connection, IO_TIMEOUT, Service};
use crate::{Handler, Limits};
use nix::sys::resource::{Resource, getrlimit};
use security::tls::config::Acceptor;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// How long an idle handler thread is kept.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(10);

/// A listener may take the process's file descriptors divided by this, and always [`CONNECTIONS_MIN`].
const DESCRIPTORS_DIVISOR: u64 = 8;
const CONNECTIONS_MIN: usize = 64;

/// How many of `wanted` connections a listener keeps open, given the hard limit on file descriptors.
pub fn affordable_connections(wanted: usize) -> usize {
    let descriptors = getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(_, hard)| hard);
    wanted.min(usize::try_from(descriptors / DESCRIPTORS_DIVISOR).unwrap_or(usize::MAX).max(CONNECTIONS_MIN))
}

/// A port.
#[derive(Debug)]
pub struct Listener {
    /// Its address.
    pub address: SocketAddr,
    /// `None` while another process has the port; it is bound once it is free.
    pub socket: Option<std::net::TcpListener>,
    /// For `https://`.
    pub tls: Option<Acceptor>,
}

/// Serves listeners. Call [`listen`](Self::listen) for each, and then [`run`](Self::run) or [`run_with`](Self::run_with).
/// Handler threads are started from the thread that runs it, and inherit its priority.
#[derive(Debug)]
pub struct Server {
    runtime: Runtime,
}

impl Server {
    /// A server whose handler threads have this name.
    pub fn new(thread_name: &str) -> io::Result<Server> {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().thread_name(thread_name).thread_keep_alive(THREAD_KEEP_ALIVE).build()?;
        Ok(Server { runtime })
    }

    /// Adds a listener.
    pub fn listen(&self, listener: Listener, limits: Limits, handler: Arc<dyn Handler>) {
        self.runtime.spawn(accept(listener, Arc::new(Service::new(handler, limits))));
    }

    /// Serves for as long as the process lives.
    pub fn run(self) -> io::Result<()> {
        self.runtime.block_on(std::future::pending())
    }

    /// Like [`run`](Self::run), and calls `tick`, which may block, after every `interval`.
    pub fn run_with(self, interval: Duration, tick: impl Fn() + Clone + Send + 'static) -> io::Result<()> {
        self.runtime.block_on(async {
            loop {
                sleep(interval).await;
                let _ = tokio::task::spawn_blocking(tick.clone()).await;
            }
        })
    }
}

async fn accept(Listener { address: local, socket, tls }: Listener, service: Arc<Service>) -> io::Result<()> {
    let listener = match socket {
        Some(socket) => socket.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(socket))?,
        None => loop {
            sleep(Duration::from_secs(1)).await;
            if let Ok(listener) = tokio::net::TcpListener::bind(local).await {
                tracing::info!("{local} has become free; listening on it now");
                break listener;
            }
        },
    };
    let connections_max = affordable_connections(service.limits.connections_max);
    let slots = Arc::new(Semaphore::new(connections_max));
    let mut open = VecDeque::<JoinHandle<()>>::new();
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let is_full = slots.available_permits() == 0;
        if is_full || open.len() >= connections_max {
            open.retain(|task| !task.is_finished());
        }
        if is_full && let Some(oldest) = open.pop_front() {
            oldest.abort();
        }
        let slot = Arc::clone(&slots).acquire_owned().await.map_err(io::Error::other)?;
        let _ = socket.set_nodelay(true);

        let mut connection = Connection {
            service: Arc::clone(&service),
            peer: peer.ip(),
            certificates: Arc::default(),
            local,
            _slot: Arc::new(slot),
        };
        let tls = tls.as_ref().map(|it| tokio_rustls::TlsAcceptor::from(it.current()));
        open.push_back(tokio::spawn(async move {
            let Some(tls) = tls else { return connection.serve(socket).await };
            if let Ok(Ok(socket)) = timeout(IO_TIMEOUT, tls.accept(socket)).await {
                let chain = socket.get_ref().1.peer_certificates().unwrap_or_default();
                connection.certificates = chain.iter().map(|der| der.to_vec()).collect();
                connection.serve(socket).await;
            }
        }));
    }
}
