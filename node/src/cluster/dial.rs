//! The broker's outgoing connections to other nodes, called links: replica fetchers, Raft and controller requests use
//! them. A transport's [`Dialer`](transport::Dialer) owns the sockets.

pub use crate::transports::QuicLinks;
pub use transport::limits::RESPONSE_BYTES_MAX as FRAME_BYTES_MAX;
pub use transport::resolver::{Lookup, Resolver};

use crate::store::EngineChunk;
use crate::store::cluster_files::ClusterSink;
use broker::cluster::{ClusterInput, Destination, LinkId};
use broker::metadata::MetadataImage;
use engine::shard::Io;
use engine::time::Mono;
use security::tls::config::Connector;
use std::rc::Rc;
use transport::Dial;

/// The links of one shard. Their responses and failures go to the sink.
pub struct Dialer {
    io: Io,
    sink: ClusterSink,
    /// The TLS configurations for brokers and for controllers.
    tls: [Option<Connector>; 2],
    pub(crate) resolver: Resolver,
    /// The transport of the links. Replace it before the first link is opened.
    pub transport: Box<dyn transport::Dialer>,
    /// Overrides `transport`.
    #[deprecated(note = "set `transport`")]
    pub quic: Option<QuicLinks>,
}

impl Dialer {
    /// A dialer that uses TCP.
    #[expect(deprecated)]
    pub(crate) fn with_sink(io: Io, sink: ClusterSink) -> Dialer {
        let transport = crate::transports::default_dialer(&io);
        Dialer { io, sink, tls: [None, None], resolver: Resolver::default(), transport, quic: None }
    }

    /// Sets the TLS configuration for brokers, and for controllers.
    pub fn set_tls(&mut self, tls: [Option<Connector>; 2]) {
        self.tls = tls;
    }

    /// Resolves in advance the host name of every node that this one may have to connect to after a failover.
    pub(crate) fn prefetch(&self, image: &MetadataImage) {
        let Some(cluster) = &image.settings().cluster else { return };
        let prefetch = |host: &str| self.resolver.prefetch(&self.io, host);
        cluster.voters.values().chain(&cluster.bootstrap_servers).for_each(|at| prefetch(&at.host));
        image.members().controllers.values().flat_map(|it| &it.end_points).for_each(|at| prefetch(&at.host));
        let brokers = image.brokers().into_iter().filter(|_| cluster.is_broker);
        brokers
            .filter_map(|id| image.endpoint(id, &cluster.inter_broker_listener_name))
            .for_each(|at| prefetch(&at.host));
    }

    /// Opens a link. Each response frame, and a failure, goes to the sink.
    pub fn connect(&mut self, id: LinkId, Destination { address, is_controller }: Destination) {
        let report = Rc::clone(&self.sink);
        let sink = Rc::new(move |received| {
            report(match received {
                Ok(frame) => ClusterInput::Frame(id, EngineChunk::Slice(frame)),
                Err(error) => ClusterInput::Closed(id, error),
            });
        });

        let to = transport::Destination { host: address.host, port: address.port, is_controller };
        let dial =
            Dial { to, tls: self.tls[usize::from(is_controller)].clone(), resolver: self.resolver.clone(), sink };
        self.active().connect(transport::LinkId(id.0), dial);
    }

    /// Sends a request frame, which is queued until the link is connected.
    pub fn send(&mut self, id: LinkId, frame: Vec<u8>) {
        self.active().send(transport::LinkId(id.0), frame);
    }

    /// Closes a link.
    pub fn close(&mut self, id: LinkId) {
        self.active().close(transport::LinkId(id.0));
    }

    /// Runs the transport's timers. Call it once per turn, after the completions have been handled.
    pub fn tick(&mut self, now: Mono) {
        self.active().tick(now);
    }

    #[expect(deprecated)]
    fn active(&mut self) -> &mut dyn transport::Dialer {
        self.quic.as_mut().map_or(&mut *self.transport, |quic| quic)
    }
}
