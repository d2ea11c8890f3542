//! The brokers as the gateway knows them: those of the command line, and those that answers have named.

use crate::identity::Identity;
use crate::limits::{LEARN_AGAIN, LEARN_AGAIN_MAX};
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

/// The answer to a question about brokers is a few dozen bytes for each.
const BROKERS_BYTES_MAX: usize = 1 << 20;

/// Whom clients of a listener want.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Any broker: the gateway's own port.
    Any,
    /// The broker with this id.
    Node(i32),
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Cluster {
    dialer: Dialer,
    given: Vec<Arc<Link>>,
    /// The given broker that answered last.
    best: AtomicUsize,
    nodes: Mutex<Nodes>,
    identity: Mutex<Identity>,
    /// Where listeners of new brokers go.
    listeners: UnboundedSender<(TcpListener, Target)>,
}

impl Cluster {
    /// Nothing is connected yet. The previous run's ports are open again, since their clients may never bootstrap again.
    pub(crate) fn new(
        given: &[Upstream],
        dialer: Dialer,
        nodes: Nodes,
        cluster_ids: &[String],
        listeners: UnboundedSender<(TcpListener, Target)>,
    ) -> Cluster {
        let given = given.iter().map(|upstream| Arc::new(Link::new(upstream.address.clone(), &dialer))).collect();
        let leased = nodes.leased();
        let identity = Mutex::new(Identity::new(cluster_ids, nodes.recorded_cluster()));
        let cluster =
            Cluster { identity, dialer, given, best: AtomicUsize::new(0), nodes: Mutex::new(nodes), listeners };
        for (id, address) in leased {
            if let Err(error) = cluster.open_port(id, &address) {
                tracing::warn!("{error}");
            }
        }
        cluster
    }

    /// A stream to whom the client wants.
    pub(crate) async fn open(&self, target: Target) -> Result<Stream, LinkError> {
        match target {
            Target::Any => self.open_any().await,
            Target::Node(id) => self.open_node(id).await,
        }
    }

    /// A client may never bootstrap again, so a failure here must find out whether the broker or the upstream has moved.
    async fn open_node(&self, id: i32) -> Result<Stream, LinkError> {
        let link = lock(&self.nodes).link(id).ok_or(LinkError::Unknown { id })?;
        let opened = link.open().await;
        if !opened.as_ref().is_ok_and(|stream| lock(&self.identity).admit(&stream.line).is_ok()) {
            let _ = self.learn_once().await;
            let moved = lock(&self.nodes).link(id).filter(|current| !Arc::ptr_eq(current, &link));
            if let Some(moved) = moved {
                return self.admit(&moved, moved.open().await?);
            }
        }
        self.admit(&link, opened?)
    }

    /// Prefers the current cluster. Another takes its place only if every given address leads elsewhere, as after a failover by DNS.
    /// An address that does not respond may be a broker of the current cluster that is restarting.
    async fn open_any(&self) -> Result<Stream, LinkError> {
        let best = self.best.load(Ordering::Relaxed);
        let mut outcome = Err(LinkError::Here("no broker was given".to_owned()));
        let mut reached = Vec::new();
        for at in (0..self.given.len()).map(|step| (best + step) % self.given.len()) {
            match self.given[at].open().await {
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
        if reached.len() == self.given.len() && !self.has_current(&reached) {
            self.switch_to_first(&reached);
        }

        for (at, stream) in reached {
            let admitted = self.admit(&self.given[at], stream);
            outcome = outcome.or_else(|_| admitted.inspect(|_| self.best.store(at, Ordering::Relaxed)));
        }
        outcome
    }

    fn has_current(&self, reached: &[(usize, Stream)]) -> bool {
        reached.iter().any(|(_, stream)| lock(&self.identity).admit(&stream.line).is_ok())
    }

    /// Makes the first allowed cluster among `reached` the current one.
    fn switch_to_first(&self, reached: &[(usize, Stream)]) {
        let mut identity = lock(&self.identity);
        // Another client may have rejected a connection meanwhile.
        let open = reached.iter().filter(|(_, stream)| stream.refusal().is_none());
        let mut clusters =
            open.filter_map(|(at, stream)| Some((&self.given[*at].address, stream.line.cluster_id.as_deref()?)));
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
        let admission = lock(&self.identity).admit(&stream.line);
        link.enforce(stream, admission)
    }

    /// The given broker that answered last.
    pub(crate) fn best(&self) -> Option<Address> {
        self.given.get(self.best.load(Ordering::Relaxed)).map(|link| link.address.clone())
    }

    /// The broker that has `port` here.
    pub(crate) fn broker_at(&self, port: u16) -> Option<Address> {
        lock(&self.nodes).at(port).map(|link| link.address.clone())
    }

    pub(crate) fn failure_at(&self, port: u16) -> Option<LinkError> {
        lock(&self.nodes).at(port)?.failure()
    }

    /// The port here for a broker that an answer names. It is open when this returns.
    pub(crate) fn port_of(&self, id: i32, host: &str, port: i32) -> Result<u16, NodeError> {
        // A port that is none leads nowhere, which shows when a client wants to go there.
        let address = Address { host: host.to_owned(), port: u16::try_from(port).unwrap_or(0) };
        let port = self.open_port(id, &address)?;
        lock(&self.nodes).renew(id);
        Ok(port)
    }

    fn open_port(&self, id: i32, address: &Address) -> Result<u16, NodeError> {
        let link = |address: Address| {
            let given = self.given.iter().find(|link| link.leads_to(&address));
            given.map_or_else(|| Arc::new(Link::new(address, &self.dialer)), Arc::clone)
        };
        let (port, listener) = lock(&self.nodes).meet(id, address.clone(), link)?;
        if let Some(listener) = listener {
            tracing::info!("broker {id} ({}) has port {port} here", address.to_string().trim_start_matches("quic://"));
            // Nobody takes it when the gateway stops.
            let _ = self.listeners.send((listener, Target::Node(id)));
        }
        Ok(port)
    }

    /// Connects, and asks for the brokers: clients that know their addresses from an earlier run of the gateway may come there first.
    pub(crate) async fn learn(self: Arc<Self>) {
        let mut pause = LEARN_AGAIN;
        while self.learn_once().await.is_err() {
            sleep(pause).await;
            pause = (2 * pause).min(LEARN_AGAIN_MAX);
        }
    }

    /// One try of [`Cluster::learn`].
    pub(crate) async fn learn_once(&self) -> Result<(), LinkError> {
        let mut stream = self.open_any().await?;
        // A broker that wants to know first who asks says nothing; then the first client's question names the brokers.
        if !stream.line.refuses_metadata.load(Ordering::Relaxed)
            && let Err(why) =
                timeout(self.dialer.connect_timeout, self.ask_for_brokers(&mut stream)).await.unwrap_or(Ok(()))
        {
            stream.line.refuses_metadata.store(!why.is::<NodeError>(), Ordering::Relaxed);
            tracing::debug!("the cluster's brokers are not known yet: {why}");
        }
        stream.refusal().inspect(|error| tracing::warn!("{error}")).map_or(Ok(()), Err)
    }

    async fn ask_for_brokers(&self, stream: &mut Stream) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        // Without topics; every broker serves this version.
        let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let asked = InFlight { key: ApiKey::Metadata, version: 1, correlation_id: 0 };
        let frame = asked.frame("ringlog-gateway", |w| request.encode(w, asked.version))?;
        stream.send.write_all(&frame).await?;
        stream.send.finish()?;
        let mut frame = stream.recv.read_to_end(BROKERS_BYTES_MAX).await?;
        let answer = Answer::<MetadataRequest<'_>>::new(&asked, frame.split_off(4.min(frame.len())))?;
        let mut brokers = answer.read().brokers;
        // Where ports are taken, the next one depends on who came before.
        brokers.sort_by_key(|broker| broker.node_id);
        for broker in brokers {
            self.port_of(broker.node_id, &broker.host, broker.port).inspect_err(|error| tracing::warn!("{error}"))?;
        }
        Ok(())
    }

    /// Ends all connections, and waits a moment until brokers have been told.
    pub(crate) async fn close(&self, within: std::time::Duration) {
        let links: Vec<Arc<Link>> = self.given.iter().chain(lock(&self.nodes).links()).cloned().collect();
        let told = async {
            let mut closed = Vec::new();
            for link in links {
                closed.extend(link.close().await);
            }
            for endpoint in closed {
                endpoint.wait_idle().await;
            }
        };
        // Who has not heard it by then learns it by hearing nothing.
        let _ = timeout(within, told).await;
    }
}
