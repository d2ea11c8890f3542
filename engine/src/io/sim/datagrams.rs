//! The UDP sockets of the simulated network. Each datagram is delivered independently.

use super::super::{DATAGRAM_ROOM, Datagrams, Ecn, Op, OpCompletion, Token, UdpId};
use super::machine::concat_bufs;
use super::net::Waiting;
use super::rng::Rng;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;

/// A socket's receive buffer, in bytes. Datagrams beyond it are dropped.
const INBOX_BYTES_MAX: usize = 1 << 20;

/// The ports for sockets that bind to port 0, as clients do.
const EPHEMERAL_PORTS: Range<u16> = 20_000..40_000;

/// One datagram in flight.
#[derive(Clone)]
pub(super) struct Packet {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) ecn: Ecn,
    pub(super) bytes: Vec<u8>,
}

impl Packet {
    /// Whether it goes to the side that opened the flow, as a stateful firewall sees it.
    pub(super) fn is_reply(&self) -> bool {
        EPHEMERAL_PORTS.contains(&self.to.port())
    }
}

struct Socket {
    machine: usize,
    driver: usize,
    address: SocketAddr,
    inbox: VecDeque<Packet>,
    receives: VecDeque<Waiting>,
}

/// All datagram sockets of one world. Their ids are never reused here.
#[derive(Default)]
pub(super) struct DatagramSockets {
    sockets: BTreeMap<u32, Socket>,
    next: u32,
}

impl DatagramSockets {
    pub(super) fn bind(&mut self, machine: usize, driver: usize, address: &mut SocketAddr) -> u32 {
        self.next += 1;
        if address.port() == 0 {
            address.set_port(EPHEMERAL_PORTS.start + (self.next as usize % EPHEMERAL_PORTS.len()) as u16);
        }
        let (inbox, receives) = (VecDeque::new(), VecDeque::new());
        self.sockets.insert(self.next, Socket { machine, driver, address: *address, inbox, receives });
        self.next
    }

    pub(super) fn close(&mut self, socket: UdpId) {
        let idle = self.sockets.remove(&socket.0).is_some_and(|socket| socket.receives.is_empty());
        assert!(idle, "a datagram socket is closed once, when nothing is pending on it");
    }

    #[expect(clippy::expect_used, reason = "a UdpId is issued by bind only, and valid until close")]
    fn socket(&mut self, socket: UdpId) -> &mut Socket {
        self.sockets.get_mut(&socket.0).expect("the socket is open")
    }

    /// Splits a send from the machine at `own` into datagrams. Also returns their total size.
    pub(super) fn packets(&mut self, op: &Op, own: IpAddr) -> (Vec<Packet>, usize) {
        let Op::UdpSend { socket, datagrams, bufs } = op else { unreachable!("only sends come here") };
        let address = self.socket(*socket).address;
        let Datagrams { peer: to, local, ecn, each } = **datagrams;
        let usual = match address.ip() {
            ip if !ip.is_unspecified() => ip,
            _ if to.ip().to_canonical().is_loopback() => to.ip(),
            _ => own,
        };
        let ip = local.unwrap_or(usual);
        let from = SocketAddr::new(ip, address.port());
        let bytes = concat_bufs(bufs);
        assert!(each > 0 || bytes.is_empty(), "{} bytes in datagrams of none", bytes.len());
        let packet = |bytes: &[u8]| Packet { from, to, ecn, bytes: bytes.to_vec() };
        if bytes.is_empty() { (vec![packet(&[])], 0) } else { (bytes.chunks(each).map(packet).collect(), bytes.len()) }
    }

    pub(super) fn recv(&mut self, socket: UdpId, waiting: Waiting, rng: &mut Rng) -> Option<(usize, OpCompletion)> {
        let Op::UdpRecv { buf, .. } = &waiting.op else { unreachable!("only receives come here") };
        assert!(buf.spare_len() >= DATAGRAM_ROOM, "a receive of datagrams has room for {} bytes", buf.spare_len());
        let socket = self.socket(socket);
        assert!(socket.driver == waiting.driver, "a socket belongs to the driver that bound it");
        socket.receives.push_back(waiting);
        socket.complete_receive(rng)
    }

    /// Delivers a datagram on `machine`. It is dropped if no socket is bound to its port.
    pub(super) fn arrive(&mut self, machine: usize, packet: Packet, rng: &mut Rng) -> Option<(usize, OpCompletion)> {
        let matches_address = |address: SocketAddr| {
            address.port() == packet.to.port() && (address.ip() == packet.to.ip() || address.ip().is_unspecified())
        };
        let sockets =
            self.sockets.iter_mut().filter(|(_, socket)| socket.machine == machine && matches_address(socket.address));
        let mut sockets: Vec<&mut Socket> = sockets.map(|(_, socket)| socket).collect();
        if sockets.is_empty() {
            return None;
        }
        // As with SO_REUSEPORT, the source selects one of the sockets.
        let index = usize::from(packet.from.port()) % sockets.len();
        let socket = &mut *sockets[index];
        let held: usize = socket.inbox.iter().map(|packet| packet.bytes.len()).sum();
        if held + packet.bytes.len() <= INBOX_BYTES_MAX {
            socket.inbox.push_back(packet);
        }
        socket.complete_receive(rng)
    }

    /// Removes the waiting receive of `driver` with this token.
    pub(super) fn cancel(&mut self, driver: usize, token: Token) -> Option<Waiting> {
        self.sockets.values_mut().find_map(|socket| {
            let ours = |waiting: &Waiting| waiting.driver == driver && waiting.token == token;
            let index = socket.receives.iter().position(ours)?;
            socket.receives.remove(index)
        })
    }

    /// Closes the sockets of a machine whose process has ended.
    pub(super) fn end(&mut self, machine: usize) {
        self.sockets.retain(|_, socket| socket.machine != machine);
    }
}

impl Socket {
    /// Completes the oldest receive if a datagram is queued. Similar datagrams may be coalesced, as by GRO.
    fn complete_receive(&mut self, rng: &mut Rng) -> Option<(usize, OpCompletion)> {
        let first = self.inbox.front()?;
        let mut waiting = self.receives.pop_front()?;
        let (from, to, ecn, each) = (first.from, first.to, first.ecn, first.bytes.len());
        let Op::UdpRecv { buf, datagrams, .. } = &mut waiting.op else { unreachable!("only receives wait here") };
        let (had, mut is_last) = (buf.len(), false);
        while let Some(next) = self.inbox.front()
            && !is_last
            && next.bytes.len() <= each.min(buf.spare_len())
            && (next.from, next.to, next.ecn) == (from, to, ecn)
        {
            buf.extend_from_slice(&next.bytes);
            is_last = next.bytes.len() < each || each == 0 || rng.below(8) == 0;
            self.inbox.pop_front();
        }
        let count = (buf.len() - had) as u32;
        *datagrams = Some(Box::new(Datagrams { peer: from, local: Some(to.ip()), ecn, each }));
        Some(waiting.done(io::Result::Ok(count)))
    }
}
