//! A gateway's UDP socket and its path to the node. The world's links lose, duplicate and reorder datagrams; this
//! module truncates them. The world picks the node's socket by the sender's port, as a kernel without steering does, so
//! most datagrams reach the wrong shard first.

use crate::cluster::process::{PORT, bind};
use crate::plan::{Feature, Plan};
use engine::io::sim::{Rng, SimDriver, SimLink, SimWorld};
use engine::io::{DATAGRAM_ROOM, Datagrams, Driver, Ecn, Op, Owner, Token, UdpId};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use std::collections::BTreeMap;
use std::net::SocketAddr;

pub(super) struct Socket {
    node: SimWorld,
    /// The socket is on one of these machines at a time.
    machines: [SimWorld; 2],
    driver: SimDriver,
    id: UdpId,
    rng: Rng,
    /// How many datagrams per million are truncated.
    truncated_ppm: u64,
    /// All datagrams are dropped until these times, towards the node and from it.
    pub(super) held: (Mono, Mono),
    /// Event counts by name.
    pub(super) counts: BTreeMap<&'static str, u64>,
}

impl Socket {
    pub(super) fn new(plan: &Plan, node: &SimWorld, mut rng: Rng) -> Socket {
        let machines = [node.add_machine(), node.add_machine()];
        let (driver, id) = open(&machines[0]);
        let usual_ns = [50_000, 500_000, 3_000_000][rng.below(3) as usize];
        let mut pick = |values: [u64; 3]| values[rng.below(3) as usize] * u64::from(plan.has(Feature::BadDatagrams));
        let latency_ns = usual_ns..usual_ns + pick([0, usual_ns / 10, usual_ns]);
        let [lost_ppm, doubled_ppm, truncated_ppm] = [[500, 3_000, 20_000]; 3].map(pick);
        let (held, counts) = ((Mono(0), Mono(0)), BTreeMap::new());
        let socket = Socket { node: node.clone(), machines, driver, id, rng, truncated_ppm, held, counts };
        socket.change_links(|link| {
            (link.latency_ns, link.lost_ppm, link.doubled_ppm) = (latency_ns.clone(), lost_ppm, doubled_ppm);
        });
        socket
    }

    /// From now on every datagram arrives whole, once and in order.
    pub(super) fn end_faults(&mut self) {
        (self.truncated_ppm, self.held) = (0, (Mono(0), Mono(0)));
        self.change_links(|link| {
            (link.latency_ns.end, link.lost_ppm, link.doubled_ppm) = (link.latency_ns.start, 0, 0)
        });
    }

    /// Moves to another port, and perhaps another host. Datagrams in flight to the old address are lost.
    pub(super) fn change_address(&mut self) {
        self.driver.world().kill();
        (self.driver, self.id) = open(&self.machines[self.rng.below(2) as usize]);
        *self.counts.entry("AddressChange").or_default() += 1;
    }

    pub(super) fn send(&mut self, mut datagram: Vec<u8>) {
        if self.node.now() < self.held.0 {
            return;
        }
        datagram.truncate(self.delivered_len(datagram.len()));
        let peer = SocketAddr::new(self.node.address(), PORT);
        let datagrams = Box::new(Datagrams { peer, local: None, ecn: Ecn::NotCapable, each: datagram.len() });
        let op = Op::UdpSend { socket: self.id, datagrams, bufs: vec![Slice::from(datagram)] };
        self.driver.submit(Token::new(Owner::Node, 0), op);
    }

    /// Returns all datagrams that have arrived.
    pub(super) fn receive(&mut self) -> Vec<Vec<u8>> {
        let (mut arrived, mut dones) = (Vec::new(), Vec::new());
        while self.driver.reap(&mut dones) > 0 {
            for done in dones.drain(..) {
                let Op::UdpRecv { socket, mut buf, datagrams: Some(datagrams) } = done.op else { continue };
                if self.held.1 <= self.node.now() {
                    let each = buf.as_slice().chunks(datagrams.each);
                    arrived.extend(each.map(|datagram| datagram[..self.delivered_len(datagram.len())].to_vec()));
                }
                buf.clear();
                self.driver.submit(done.token, Op::UdpRecv { socket, buf, datagrams: None });
            }
        }
        arrived
    }

    /// How many bytes arrive of a datagram of `len` bytes.
    fn delivered_len(&mut self, len: usize) -> usize {
        if self.rng.below(1_000_000) >= self.truncated_ppm {
            return len;
        }
        *self.counts.entry("CutDatagram").or_default() += 1;
        self.rng.below(len as u64) as usize
    }

    fn change_links(&self, change: impl Fn(&mut SimLink)) {
        for machine in &self.machines {
            machine.link(&self.node, &change);
            self.node.link(machine, &change);
        }
    }
}

fn open(machine: &SimWorld) -> (SimDriver, UdpId) {
    let mut driver = machine.driver();
    let Some(socket) = bind(&mut driver, SocketAddr::new(machine.address(), 0)) else {
        unreachable!("only the node's machine has misfortunes")
    };
    let buf = Buf::with_capacity(DATAGRAM_ROOM);
    driver.submit(Token::new(Owner::Node, 1), Op::UdpRecv { socket, buf, datagrams: None });
    (driver, socket)
}
