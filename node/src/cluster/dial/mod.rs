//! A shard's links to other nodes: frames out, frames in, over [`tcp`] or [`quic`]. Timeouts and what the frames mean are the broker's.

mod quic;
mod tcp;

pub use quic::QuicLinks;

use super::Inbox;
use crate::store::Mem;
use crate::{listen, sys};
use broker::Input;
use broker::cluster::{ClusterInput, Destination, LinkId};
use engine::shard::Io;
use engine::time::Mono;
use security::tls::config::Connector;
use std::io;
use std::net::IpAddr;
use std::sync::mpsc;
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

/// The addresses of a host, IPv4 first. A name is looked up for each connection, since a node may come back at another address. The
/// resolver blocks, so it has a thread.
async fn resolve(io: &Io, host: &str) -> io::Result<Vec<IpAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![ip]);
    }
    let ((sender, receiver), host) = (mpsc::channel(), host.to_owned());
    sys::spawn_undisturbed("resolver", move || drop(sender.send(listen::addresses_of(&host))))?;
    let found = crate::live::received(io, receiver).await.and_then(Result::ok);
    let mut addresses = found.ok_or_else(|| io::Error::other("its name is not known here"))?;
    addresses.sort_by_key(IpAddr::is_ipv6);
    Ok(addresses)
}
