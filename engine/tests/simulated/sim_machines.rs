//! Machines of a simulated world and the network between them. If this breaks, the simulator proves nothing about clusters.
#![allow(clippy::expect_used, reason = "a test that cannot go on fails")]

use engine::io::sim::{SimDriver, SimWorld};
use engine::io::{
    ConnId, DATAGRAM_ROOM, Datagrams, Driver, Ecn, ListenerId, Op, OpCompletion, Owner, RecvInto, Token, UdpId,
};
use engine::mem::{Buf, Slice};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

const PORT: u16 = 9092;

/// A machine with one shard.
struct Node {
    machine: SimWorld,
    driver: SimDriver,
    listener: ListenerId,
    next: u64,
    held: Vec<OpCompletion>,
}

impl Node {
    fn new(machine: SimWorld) -> Node {
        let mut driver = machine.driver();
        let listener = driver.listen(SocketAddr::new(machine.address(), PORT));
        Node { machine, driver, listener, next: 0, held: Vec::new() }
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::new(self.machine.address(), PORT)
    }

    fn submit(&mut self, op: Op) -> Token {
        self.next += 1;
        let token = Token::new(Owner::Node, self.next);
        self.driver.submit(token, op);
        token
    }

    fn accept(&mut self) -> Token {
        self.submit(Op::Accept { listener: self.listener, peer: None, local: None })
    }

    fn connect(&mut self, to: SocketAddr, within_ms: u64) -> Token {
        let until = self.machine.now().plus_millis(within_ms);
        self.submit(Op::Connect { to, until, local: None })
    }

    fn send(&mut self, conn: ConnId, bytes: &[u8]) -> Token {
        self.submit(Op::Send { conn, bufs: vec![Slice::copy_of(bytes)] })
    }

    fn fill(&mut self, conn: ConnId, bytes: usize) -> Token {
        self.submit(Op::Recv { conn, into: RecvInto::Fill(Buf::with_capacity(bytes)) })
    }

    fn bind(&mut self) -> UdpId {
        let token = self.submit(Op::UdpBind { address: self.address() });
        UdpId(self.take(token).and_then(|done| done.result.ok()).expect("it is done at once"))
    }

    fn take(&mut self, token: Token) -> Option<OpCompletion> {
        self.driver.reap(&mut self.held);
        let index = self.held.iter().position(|done| done.token == token)?;
        Some(self.held.remove(index))
    }
}

fn two(seed: u64) -> [Node; 2] {
    let world = SimWorld::new(seed);
    let other = world.add_machine();
    [Node::new(world), Node::new(other)]
}

/// Runs all machines until the one at index `at` has completed `token`.
fn wait(nodes: &mut [Node], at: usize, token: Token) -> OpCompletion {
    for _ in 0..1_000_000 {
        if let Some(done) = nodes[at].take(token) {
            return done;
        }
        for node in nodes.iter_mut() {
            node.driver.reap(&mut node.held);
            node.driver.park(None);
        }
    }
    panic!("{token:?} never completed");
}

fn ok(nodes: &mut [Node], at: usize, token: Token) -> u32 {
    wait(nodes, at, token).result.expect("it works")
}

fn failed(nodes: &mut [Node], at: usize, token: Token) -> ErrorKind {
    wait(nodes, at, token).result.expect_err("it fails").kind()
}

/// A connection from the first to the second.
fn connected(nodes: &mut [Node]) -> [ConnId; 2] {
    let accept = nodes[1].accept();
    let to = nodes[1].address();
    let connect = nodes[0].connect(to, 10_000);
    [ConnId(ok(nodes, 0, connect)), ConnId(ok(nodes, 1, accept))]
}

fn received(nodes: &mut [Node], at: usize, token: Token) -> Vec<u8> {
    match wait(nodes, at, token).op {
        Op::Recv { into: RecvInto::Fill(buf), .. } => buf.as_slice().to_vec(),
        other => panic!("{other:?} came back for a receive"),
    }
}

fn cut(nodes: &[Node], is_cut: bool) {
    nodes[0].machine.link(&nodes[1].machine, |way| way.is_cut = is_cut);
}

#[test]
fn each_machine_has_a_disk_and_a_clock_of_its_own() {
    let nodes = two(1);
    let (a, b) = (&nodes[0].machine, &nodes[1].machine);
    a.write_file("/data/f", b"here").expect("an empty disk takes it");
    assert!(b.read_file("/data/f").is_err());
    b.jump_wall(5000);
    assert_eq!(b.wall_ms() - a.wall_ms(), 5000);
    a.advance(Duration::from_secs(1));
    assert_eq!(a.now(), b.now(), "all machines share the monotonic clock");
    b.crash();
    assert!(a.is_alive(0) && !a.is_alive(1));
    assert_ne!(a.address(), b.address());
}

#[test]
fn bytes_keep_their_order_whatever_is_lost() {
    let bytes: Vec<u8> = (0..2_000_000).map(|at: usize| (at * 7 + at / 251) as u8).collect();
    for seed in 0..5 {
        let mut nodes = two(seed);
        nodes[0].machine.link(&nodes[1].machine, |way| way.lost_ppm = 200_000);
        let [from, to] = connected(&mut nodes);
        let fill = nodes[1].fill(to, bytes.len());
        let send = nodes[0].send(from, &bytes);
        assert!(received(&mut nodes, 1, fill) == bytes, "seed {seed}");
        ok(&mut nodes, 0, send);
        let token = nodes[0].submit(Op::CloseConn { conn: from });
        ok(&mut nodes, 0, token);
        let end = nodes[1].fill(to, 10);
        assert_eq!(ok(&mut nodes, 1, end), 0, "the end of the stream follows the data");
    }
}

#[test]
fn a_partition_holds_everything_back_until_it_is_over() {
    let mut nodes = two(3);
    let [from, to] = connected(&mut nodes);
    cut(&nodes, true);
    let fill = nodes[1].fill(to, 5);
    nodes[0].send(from, b"hello");
    let address = nodes[1].address();
    let late = nodes[0].connect(address, 2000);
    assert_eq!(failed(&mut nodes, 0, late), ErrorKind::TimedOut);
    assert!(nodes[1].take(fill).is_none(), "nothing got through in two seconds");
    let (accept, in_time) = (nodes[1].accept(), nodes[0].connect(address, 10_000));
    nodes[0].machine.advance(Duration::from_secs(5));
    cut(&nodes, false);
    ok(&mut nodes, 0, in_time);
    ok(&mut nodes, 1, accept);
    assert_eq!(received(&mut nodes, 1, fill), b"hello");
}

#[test]
fn a_closed_port_and_an_unreachable_host_fail_differently() {
    let mut nodes = two(4);
    let closed = SocketAddr::new(nodes[1].machine.address(), 1);
    let token = nodes[0].connect(closed, 10_000);
    assert_eq!(failed(&mut nodes, 0, token), ErrorKind::ConnectionRefused);
    let token = nodes[0].connect(SocketAddr::from(([10, 9, 9, 9], PORT)), 10_000);
    assert_eq!(failed(&mut nodes, 0, token), ErrorKind::HostUnreachable);
    // The loopback address is each machine's own, and has no listener.
    let token = nodes[0].connect(SocketAddr::from(([127, 0, 0, 1], PORT)), 10_000);
    assert_eq!(failed(&mut nodes, 0, token), ErrorKind::ConnectionRefused);
}

#[test]
fn a_killed_process_is_noticed_and_a_power_cut_is_not() {
    let mut nodes = two(5);
    let [from, to] = connected(&mut nodes);
    let (fill, last) = (nodes[0].fill(from, 10), nodes[1].send(to, b"bye"));
    ok(&mut nodes, 1, last);
    nodes[1].machine.kill();
    assert_eq!(received(&mut nodes, 0, fill), b"bye", "what the system had taken arrives, and then the end");

    nodes[1] = Node::new(nodes[1].machine.clone());
    let [from, _] = connected(&mut nodes);
    let (fill, unread) = (nodes[0].fill(from, 10), nodes[0].send(from, b"are you there?"));
    ok(&mut nodes, 0, unread);
    nodes[0].machine.advance(Duration::from_secs(1));
    nodes[1].machine.kill();
    assert_eq!(failed(&mut nodes, 0, fill), ErrorKind::ConnectionReset, "it died with unread data");

    nodes[1] = Node::new(nodes[1].machine.clone());
    let [from, _] = connected(&mut nodes);
    let fill = nodes[0].fill(from, 10);
    nodes[1].machine.crash();
    let address = nodes[1].address();
    let connect = nodes[0].connect(address, 5000);
    assert_eq!(failed(&mut nodes, 0, connect), ErrorKind::TimedOut, "a machine without power refuses no connection");
    assert!(nodes[0].take(fill).is_none(), "and closes none");
    // Once it is back it knows nothing of that connection.
    nodes[1] = Node::new(nodes[1].machine.clone());
    nodes[0].send(from, b"are you there?");
    assert_eq!(failed(&mut nodes, 0, fill), ErrorKind::ConnectionReset);
}

/// The numbered datagrams that arrive over a link with this `change`, in order of arrival.
fn datagrams(seed: u64, change: impl FnOnce(&mut engine::io::sim::SimLink)) -> Vec<u8> {
    let mut nodes = two(seed);
    nodes[0].machine.link(&nodes[1].machine, change);
    let (from, to) = (nodes[0].bind(), nodes[1].bind());
    let what = Box::new(Datagrams { peer: nodes[1].address(), local: None, ecn: Ecn::Ect0, each: 1 });
    let numbers: Vec<u8> = (0..200).collect();
    nodes[0].submit(Op::UdpSend { socket: from, datagrams: what, bufs: vec![Slice::copy_of(&numbers)] });
    nodes[0].machine.advance(Duration::from_secs(1));
    let mut arrived = Vec::new();
    loop {
        let buf = Buf::with_capacity(DATAGRAM_ROOM);
        let token = nodes[1].submit(Op::UdpRecv { socket: to, buf, datagrams: None });
        let Some(done) = nodes[1].take(token) else { return arrived };
        let Op::UdpRecv { buf, datagrams: Some(what), .. } = done.op else { panic!("{:?} came back", done.op) };
        assert_eq!((what.peer, what.local, what.each), (nodes[0].address(), Some(nodes[1].machine.address()), 1));
        arrived.extend_from_slice(buf.as_slice());
    }
}

#[test]
fn datagrams_are_reordered_lost_and_duplicated() {
    let all: BTreeSet<u8> = (0..200).collect();
    let arrived = datagrams(1, |_| {});
    assert_eq!((arrived.len(), arrived.iter().copied().collect::<BTreeSet<_>>()), (200, all.clone()));
    assert!(!arrived.is_sorted(), "each has its own latency");
    let arrived = datagrams(2, |way| way.lost_ppm = 300_000);
    assert!((100..180).contains(&arrived.len()), "{} of 200", arrived.len());
    let arrived = datagrams(3, |way| way.doubled_ppm = 300_000);
    assert!((220..300).contains(&arrived.len()), "{} of 200", arrived.len());
    assert_eq!(arrived.into_iter().collect::<BTreeSet<_>>(), all);
    assert!(datagrams(4, |way| way.is_cut = true).is_empty());
}

#[test]
fn a_seed_reproduces_every_machine() {
    let trace = |seed| {
        let mut nodes = two(seed);
        nodes[0].machine.link(&nodes[1].machine, |way| way.lost_ppm = 100_000);
        let [from, to] = connected(&mut nodes);
        let (fill, send) = (nodes[1].fill(to, 300_000), nodes[0].send(from, &[7; 300_000]));
        ok(&mut nodes, 1, fill);
        ok(&mut nodes, 0, send);
        nodes[0].machine.trace()
    };
    let traces: BTreeSet<u64> = (0..10).map(trace).collect();
    assert_eq!(traces.len(), 10, "different seeds, different runs");
    assert_eq!(traces, (0..10).map(trace).collect());
}
