//! The brokers that the gateway knows: the upstreams from the command line, and those that responses have named.
//!
//! If a broker moves to another address, the gateway queries an upstream for the new one. With SASL it cannot, and
//! learns it from the next Metadata response to a client; if no known broker is left, a client must bootstrap again.

use crate::identity::Identity;
use crate::limits::{DISCOVERY_BACKOFF, DISCOVERY_BACKOFF_MAX};
use crate::link::{Dialer, Link, LinkError, Stream};
use crate::lock;
use crate::nodes::{NodeError, Nodes};
use crate::upstream::{Address, Upstream};
use protocol::ApiKey;
use protocol::client::{Answer, InFlight};
use protocol::messages::MetadataRequest;
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{sleep, timeout};

/// The limit for the gateway's own Metadata response, which has a few dozen bytes per broker.
const METADATA_BYTES_MAX: usize = 1 << 20;

/// The broker to which a listener's clients are forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Any upstream. This is the target of the gateway's bootstrap port.
    Any,
    /// The broker with this id.
    Node(i32),
}

/// Routes clients to brokers, and decides when to switch to another cluster.
#[derive(Debug)]
pub(crate) struct Cluster {
    dialer: Dialer,
    upstreams: Vec<Arc<Link>>,
    /// The index of the upstream that responded last.
    last_upstream: AtomicUsize,
    nodes: Mutex<Nodes>,
    identity: Mutex<Identity>,
    /// Sends the listeners for new brokers to the accept loop.
    listeners: UnboundedSender<(TcpListener, Target)>,
}

impl Cluster {
    /// Nothing is connected yet. The previous run's ports are open again, since their clients may never bootstrap
    /// again.
    pub(crate) fn new(
        upstreams: &[Upstream],
        dialer: Dialer,
        nodes: Nodes,
        cluster_ids: &[String],
        listeners: UnboundedSender<(TcpListener, Target)>,
    ) -> Cluster {
        let upstreams =
            upstreams.iter().map(|upstream| Arc::new(Link::new(upstream.address.clone(), &dialer))).collect();
        let leased = nodes.leased();
        let identity = Mutex::new(Identity::new(cluster_ids, nodes.recorded_cluster()));
        let cluster = Cluster {
            identity,
            dialer,
            upstreams,
            last_upstream: AtomicUsize::new(0),
            nodes: Mutex::new(nodes),
            listeners,
        };
        for (id, address) in leased {
            if let Err(error) = cluster.open_port(id, &address) {
                tracing::warn!("{error}");
            }
        }
        cluster
    }

    /// Opens a stream to `target`.
    pub(crate) async fn open(&self, target: Target) -> Result<Stream, LinkError> {
        match target {
            Target::Any => self.open_any().await,
            Target::Node(id) => self.open_node(id).await,
        }
    }

    /// A client may never bootstrap again, so a failure here must find out whether the broker or the upstream has
    /// moved.
    async fn open_node(&self, id: i32) -> Result<Stream, LinkError> {
        let link = lock(&self.nodes).link(id).ok_or(LinkError::Unknown { id })?;
        let opened = link.open().await;
        if !opened.as_ref().is_ok_and(|stream| lock(&self.identity).admit(&stream.conn).is_ok()) {
            let _ = self.discover_once().await;
            let moved = lock(&self.nodes).link(id).filter(|current| !Arc::ptr_eq(current, &link));
            if let Some(moved) = moved {
                return self.admit(&moved, moved.open().await?);
            }
        }
        self.admit(&link, opened?)
    }

    /// Prefers the current cluster. Another replaces it only if every upstream leads elsewhere, as after a failover by
    /// DNS. An upstream that does not respond may be a broker of the current cluster that is restarting.
    async fn open_any(&self) -> Result<Stream, LinkError> {
        let last_upstream = self.last_upstream.load(Ordering::Relaxed);
        let mut outcome = Err(LinkError::Here("no broker was given".to_owned()));
        let mut reached = Vec::new();
        for at in (0..self.upstreams.len()).map(|step| (last_upstream + step) % self.upstreams.len()) {
            match self.upstreams[at].open().await {
                Ok(stream) => reached.push((at, stream)),
                Err(error) => outcome = Err(error),
            }
            if lock(&self.identity).current().is_none() {
                self.switch_to_first(&reached);
            }
            if self.has_current(&reached) {
                break;
            }
        }
        if reached.len() == self.upstreams.len() && !self.has_current(&reached) {
            self.switch_to_first(&reached);
        }

        for (at, stream) in reached {
            let admitted = self.admit(&self.upstreams[at], stream);
            outcome = outcome.or_else(|_| admitted.inspect(|_| self.last_upstream.store(at, Ordering::Relaxed)));
        }
        outcome
    }

    fn has_current(&self, reached: &[(usize, Stream)]) -> bool {
        reached.iter().any(|(_, stream)| lock(&self.identity).admit(&stream.conn).is_ok())
    }

    /// Makes the first allowed cluster among `reached` the current one.
    fn switch_to_first(&self, reached: &[(usize, Stream)]) {
        let mut identity = lock(&self.identity);
        // Another client may have rejected a connection meanwhile.
        let open = reached.iter().filter(|(_, stream)| stream.refusal().is_none());
        let mut clusters =
            open.filter_map(|(at, stream)| Some((&self.upstreams[*at].address, stream.conn.cluster_id.as_deref()?)));
        let Some((address, id)) = clusters.find(|(_, id)| identity.allows(id)) else { return };

        // --cluster-id may have ruled out the recorded cluster, whose ports were reopened.
        if identity.current().is_some() || lock(&self.nodes).recorded_cluster().is_some_and(|recorded| recorded != id) {
            lock(&self.nodes).redirect_all(|| Link::new(address.clone(), &self.dialer));
        }
        match identity.switch(id) {
            Some(previous) => {
                tracing::warn!(
                    "no upstream leads to cluster {previous} any more, so all clients move to cluster {id} at {address}. Use \
                 --cluster-id to prevent this"
                );
            }
            None => tracing::info!("serving cluster {id}"),
        }
        lock(&self.nodes).record_cluster(id);
    }

    fn admit(&self, link: &Link, stream: Stream) -> Result<Stream, LinkError> {
        let admission = lock(&self.identity).admit(&stream.conn);
        link.enforce(stream, admission)
    }

    /// The upstream that responded last.
    pub(crate) fn last_upstream(&self) -> Option<Address> {
        self.upstreams.get(self.last_upstream.load(Ordering::Relaxed)).map(|link| link.address.clone())
    }

    /// The broker whose local port is `port`.
    pub(crate) fn broker_at(&self, port: u16) -> Option<Address> {
        lock(&self.nodes).at(port).map(|link| link.address.clone())
    }

    pub(crate) fn failure_at(&self, port: u16) -> Option<LinkError> {
        lock(&self.nodes).at(port)?.failure()
    }

    /// The local port for a broker that a response names. It is listening when this returns.
    pub(crate) fn port_of(&self, id: i32, host: &str, port: i32) -> Result<u16, NodeError> {
        // An invalid port becomes 0, so the error shows only when a client connects to that broker.
        let address = Address { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) };
        let port = self.open_port(id, &address)?;
        lock(&self.nodes).renew(id);
        Ok(port)
    }

    fn open_port(&self, id: i32, address: &Address) -> Result<u16, NodeError> {
        let link = |address: Address| {
            let upstream = self.upstreams.iter().find(|link| link.leads_to(&address));
            upstream.map_or_else(|| Arc::new(Link::new(address, &self.dialer)), Arc::clone)
        };
        let (port, listener) = lock(&self.nodes).register(id, address.clone(), link)?;
        if let Some(listener) = listener {
            tracing::info!("broker {id} ({}) has port {port} here", address.to_string().trim_start_matches("quic://"));
            // The receiver is gone if the gateway is stopping.
            let _ = self.listeners.send((listener, Target::Node(id)));
        }
        Ok(port)
    }

    /// Discovers the brokers, retrying until it succeeds. A client that knows their local ports from an earlier run of
    /// the gateway may connect there without bootstrapping.
    pub(crate) async fn discover(self: Arc<Self>) {
        let mut backoff = DISCOVERY_BACKOFF;
        while self.discover_once().await.is_err() {
            sleep(backoff).await;
            backoff = (2 * backoff).min(DISCOVERY_BACKOFF_MAX);
        }
    }

    /// One attempt of [`Cluster::discover`].
    pub(crate) async fn discover_once(&self) -> Result<(), LinkError> {
        let mut stream = self.open_any().await?;
        // A broker that requires authentication rejects this request. The first client's Metadata response then names
        // the brokers.
        if !stream.conn.refuses_metadata.load(Ordering::Relaxed)
            && let Err(why) =
                timeout(self.dialer.connect_timeout, self.fetch_brokers(&mut stream)).await.unwrap_or(Ok(()))
        {
            stream.conn.refuses_metadata.store(!why.is::<NodeError>(), Ordering::Relaxed);
            tracing::debug!("the cluster's brokers are not known yet: {why}");
        }
        stream.refusal().inspect(|error| tracing::warn!("{error}")).map_or(Ok(()), Err)
    }

    async fn fetch_brokers(&self, stream: &mut Stream) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        // The request lists no topics, and every broker serves version 1.
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let in_flight = InFlight { key: ApiKey::Metadata, version: 1, correlation_id: 0 };
        let frame = in_flight.frame("ringlog-gateway", |w| request.encode(w, in_flight.version))?;
        stream.send.write_all(&frame).await?;
        stream.send.finish()?;
        let mut frame = stream.recv.read_to_end(METADATA_BYTES_MAX).await?;
        let response = Answer::<MetadataRequest<'_>>::new(&in_flight, frame.split_off(4.min(frame.len())))?;
        let mut brokers = response.read().brokers;
        // When ports collide, the result depends on the order of assignment, so that order must be deterministic.
        brokers.sort_by_key(|broker| broker.node_id);
        for broker in brokers {
            self.port_of(broker.node_id, &broker.host, broker.port).inspect_err(|error| tracing::warn!("{error}"))?;
        }
        Ok(())
    }

    /// Closes all connections, and waits up to `within` for the brokers to be notified.
    pub(crate) async fn close(&self, within: std::time::Duration) {
        let links: Vec<Arc<Link>> = self.upstreams.iter().chain(lock(&self.nodes).links()).cloned().collect();
        let notified = async {
            let mut closed = Vec::new();
            for link in links {
                closed.extend(link.close().await);
            }
            for endpoint in closed {
                endpoint.wait_idle().await;
            }
        };
        // A broker that misses the close detects it by its idle timeout.
        let _ = timeout(within, notified).await;
    }
}
