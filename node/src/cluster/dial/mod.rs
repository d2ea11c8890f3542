//! A shard's links to other nodes: frames out, frames in, over [`tcp`] or [`quic`]. Timeouts and what the frames mean are the broker's.

mod quic;
mod resolver;
mod tcp;

pub use quic::QuicLinks;
pub use resolver::{Lookup, Resolver};

use super::Inbox;
use crate::store::Mem;
use broker::Input;
use broker::cluster::{ClusterInput, Destination, LinkId};
use broker::metadata::MetadataImage;
use engine::shard::Io;
use engine::time::Mono;
use security::tls::config::Connector;
use tcp::TcpLinks;

/// Milliseconds for one address to answer: a first packet that was lost is sent again within them.
const CONNECT_MS: u64 = 1_500;
/// Longest answer, in bytes. The first four bytes of HTTP, SSH and TLS all read as more.
pub const FRAME_BYTES_MAX: usize = 320 << 20;

/// The links of one shard. Their frames and their ends come to the inbox.
pub struct Dialer {
    io: Io,
    inbox: Inbox,
    tcp: TcpLinks,
    /// With `inter.broker.transport=quic`.
    pub quic: Option<QuicLinks>,
}

impl Dialer {
    /// One that speaks TCP.
    pub fn new(io: Io, inbox: Inbox) -> Dialer {
        Dialer { io, inbox, tcp: TcpLinks::default(), quic: None }
    }

    /// Speaks TLS over TCP to brokers, and to controllers, where there is a way for that.
    pub fn speak(&mut self, tls: [Option<Connector>; 2]) {
        self.quic.iter_mut().for_each(|quic| quic.questions.tls.clone_from(&tls));
        self.tcp.tls = tls;
    }

    /// Replaces the system's name service.
    pub(crate) fn resolve_with(&mut self, resolver: Resolver) {
        self.quic.iter_mut().for_each(|quic| quic.questions.resolver = resolver.clone());
        self.tcp.resolver = resolver;
    }

    /// Looks up every node that a failover may make this one connect to.
    pub(crate) fn prefetch(&self, image: &MetadataImage) {
        let Some(cluster) = &image.settings().cluster else { return };
        let prefetch = |host: &str| self.tcp.resolver.prefetch(&self.io, host);
        cluster.voters.values().chain(&cluster.bootstrap_servers).for_each(|at| prefetch(&at.host));
        image.members().controllers.values().flat_map(|it| &it.end_points).for_each(|at| prefetch(&at.host));
        let brokers = image.brokers().into_iter().filter(|_| cluster.is_broker);
        brokers
            .filter_map(|id| image.endpoint(id, &cluster.inter_broker_listener_name))
            .for_each(|at| prefetch(&at.host));
    }

    /// Opens a link.
    pub fn connect(&mut self, id: LinkId, to: Destination) {
        match &mut self.quic {
            Some(quic) => quic.connect(id, to),
            None => self.connect_tcp(id, to),
        }
    }

    /// Sends a frame, once the link is there.
    pub fn send(&mut self, id: LinkId, frame: Vec<u8>) {
        match self.quic.as_mut().filter(|quic| quic.has(id)) {
            Some(quic) => quic.send(id, frame),
            None => self.tcp.send(id, frame),
        }
    }

    /// Ends a link.
    pub fn close(&mut self, id: LinkId) {
        self.quic.iter_mut().for_each(|quic| quic.close(id));
        self.tcp.close(id);
    }

    /// Passes on what has happened over QUIC. Once a turn, behind its completions.
    pub fn tick(&mut self, now: Mono) {
        self.quic.iter_mut().for_each(|quic| quic.tick(now));
        while let Some(news) = self.quic.as_mut().and_then(QuicLinks::poll) {
            match news {
                quic::News::Input(input) => self.inbox.borrow_mut().push_back(Input::Cluster(input)),
                quic::News::NeedsTcp(id, to, frames) => {
                    self.connect_tcp(id, to);
                    frames.into_iter().for_each(|frame| self.tcp.send(id, frame));
                }
            }
        }
    }

    fn connect_tcp(&mut self, id: LinkId, to: Destination) {
        let inbox = self.inbox.clone();
        self.tcp.connect(&self.io, id, to, move |heard| {
            let input = heard.map_or_else(
                |error| ClusterInput::Closed(id, error),
                |frame| ClusterInput::Frame(id, Mem::Slice(frame)),
            );
            inbox.borrow_mut().push_back(Input::Cluster(input));
        });
    }
}
