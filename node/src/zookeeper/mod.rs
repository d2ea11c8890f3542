//! `zookeeper.listener`: a thread of its own, off the shards, that shows the newest metadata image to ZooKeeper's
//! clients. The protocol is in the crate `zookeeper`.

mod sockets;
mod view;

use crate::listen::{self, ListenError};
use crate::log_throttle::LogThrottle;
use broker::metadata::MetadataImage;
use client::time::now_ms as unix_ms;
use engine::time::Mono;
use sockets::Sockets;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixDatagram;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use view::View;
use zookeeper::{Chroot, Mode, Server};

/// After it has converted a metadata image, the thread takes no new one for this many times as long as the conversion
/// took. Frequent metadata changes in a large cluster then cost at most a fifth of a core.
const PAUSE_FACTOR: u64 = 4;

/// The listener that was started before boot, which boot then takes over without closing the port.
static STARTED: OnceLock<Arc<ZooKeeper>> = OnceLock::new();

/// The value of `zookeeper.listener`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Where to listen; port 0 lets the system choose.
    pub bind: SocketAddr,
    /// The path under which the cluster is shown.
    pub chroot: Chroot,
}

/// Why ZooKeeper's clients cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum ZooKeeperError {
    /// The address cannot be bound.
    #[error("zookeeper.listener: {0}")]
    Listen(ListenError),
    /// A socket or the thread cannot be created.
    #[error("zookeeper.listener: {0}")]
    System(#[from] io::Error),
}

/// The handle of the thread, which runs until the process exits.
#[derive(Debug)]
pub struct ZooKeeper {
    /// `HOST:PORT/CHROOT`, with the port that was bound.
    pub address: String,
    /// The image that the thread has yet to take. A newer one replaces it.
    newest: Mutex<Option<Arc<MetadataImage>>>,
    wake: UnixDatagram,
}

impl ZooKeeper {
    /// Binds the port and starts the thread. Clients get sessions once there is a cluster to [`show`](Self::show).
    pub fn start(plan: &Plan) -> Result<Arc<Self>, ZooKeeperError> {
        STARTED.get().cloned().map_or_else(|| Self::spawn(plan, None), Ok)
    }

    /// Starts the client port of a controller that stands in for a ZooKeeper server. `conf` is its response to that
    /// four-letter word.
    pub(crate) fn start_before_boot(plan: &Plan, conf: String) -> Result<(), ZooKeeperError> {
        assert!(STARTED.set(Self::spawn(plan, Some(conf))?).is_ok(), "a process runs one node");
        Ok(())
    }

    fn spawn(plan: &Plan, conf: Option<String>) -> Result<Arc<Self>, ZooKeeperError> {
        let listener = bind(plan.bind)?;
        let address = format!("{}{}", listener.local_addr()?, plan.chroot);
        let (wake, woken) = UnixDatagram::pair()?;
        wake.set_nonblocking(true)?;
        let sockets = Sockets::new(listener, woken)?;
        let server = Server::new(plan.chroot.clone(), unix_ms().cast_unsigned() << 20).with_conf(conf);
        let this = Arc::new(Self { address, newest: Mutex::default(), wake });
        let shared = Arc::clone(&this);
        crate::sys::spawn_without_signals("zookeeper", move || {
            if let Err(error) = shared.serve(sockets, server) {
                tracing::error!("zookeeper.listener is closed until the next start: cannot wait for clients: {error}");
            }
        })?;
        Ok(this)
    }

    /// Hands an image over, without waiting for the thread.
    pub fn show(&self, image: &Arc<MetadataImage>) {
        if self.swap(Some(Arc::clone(image))).is_none() {
            // A full socket already has a wake-up pending.
            let _ = self.wake.send(&[0]);
        }
    }

    fn swap(&self, image: Option<Arc<MetadataImage>>) -> Option<Arc<MetadataImage>> {
        std::mem::replace(&mut self.newest.lock().unwrap_or_else(PoisonError::into_inner), image)
    }

    fn serve(&self, mut sockets: Sockets, mut server: Server) -> io::Result<()> {
        let (mut view, mut log, mut pause_until_ms) = (View::default(), LogThrottle::default(), None);
        loop {
            sockets.turn(&mut server, pause_until_ms)?;
            let now_ms = sockets.now_ms();
            pause_until_ms = pause_until_ms.filter(|until_ms| *until_ms > now_ms);
            if pause_until_ms.is_none()
                && let Some(image) = self.swap(None)
                && view.should_show(&image)
            {
                let chroot = image.chroot().and_then(|path| path.parse().ok());
                let is_only_voter = image.settings().cluster().voters.len() == 1;
                let mut cluster = view.cluster(image);
                if STARTED.get().is_some() {
                    server.handle_chroot(chroot.unwrap_or_default(), unix_ms());
                    cluster.mode = if is_only_voter { Mode::Standalone } else { cluster.mode };
                }
                server.handle_cluster(cluster, unix_ms());
                let done_ms = sockets.now_ms();
                pause_until_ms = Some(done_ms + (done_ms - now_ms) * PAUSE_FACTOR);
            }
            while let Some(notice) = server.poll_notice() {
                if let Some(hidden) = log.admit(Mono(0).plus_millis(now_ms)) {
                    tracing::info!("{notice}{hidden}");
                }
            }
        }
    }
}

fn bind(address: SocketAddr) -> Result<TcpListener, ZooKeeperError> {
    listen::bind(address).map_err(|mut refusal| {
        if let ListenError::Bind { error, hint, .. } = &mut refusal {
            *hint = match error.kind() {
                io::ErrorKind::AddrInUse => "If a ZooKeeper still runs there, stop it; else choose another port",
                _ => "Choose another address",
            };
        }
        ZooKeeperError::Listen(refusal)
    })
}
