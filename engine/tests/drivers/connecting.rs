//! Outgoing connections must behave like accepted ones, and their failures must be distinguishable.

use crate::rig::Rig;
use engine::io::{ConnId, Op, RecvInto};
use engine::mem::{Buf, Slice};
use std::io::ErrorKind;
use std::net::SocketAddr;

crate::on_every_driver!(
    both_ends_are_the_same_kind,
    many_connect_at_once,
    a_closed_port_refuses_the_connection,
    an_unresponsive_peer_times_out,
    a_cancelled_connect_is_interrupted,
);

/// A deadline long enough for any reachable peer.
const CONNECT_TIMEOUT_MS: u64 = 10_000;

fn connect(rig: &Rig, to: SocketAddr, within_ms: u64) -> Op {
    Op::Connect { to, until: rig.driver.now().plus_millis(within_ms), local: None }
}

fn send(rig: &mut Rig, conn: ConnId, text: &'static [u8]) {
    rig.ok(Op::Send { conn, bufs: vec![Slice::from_static(text)] });
}

fn fill(rig: &mut Rig, conn: ConnId, bytes: usize) -> Vec<u8> {
    match rig.ok(Op::Recv { conn, into: RecvInto::Fill(Buf::with_capacity(bytes)) }) {
        (_, Op::Recv { into: RecvInto::Fill(buf), .. }) => buf.as_slice().to_vec(),
        (_, other) => panic!("{other:?} came back for a receive"),
    }
}

fn both_ends_are_the_same_kind(rig: &mut Rig) {
    let accept = rig.submit(Op::Accept { listener: rig.listener, peer: None, local: None });
    let (ours, op) = rig.ok(connect(rig, rig.address, CONNECT_TIMEOUT_MS));
    let Op::Connect { local: Some(from), .. } = op else { panic!("{op:?} has no address") };
    let accepted = rig.wait(accept);
    let Op::Accept { peer, local, .. } = accepted.op else { panic!("{:?} came back", accepted.op) };
    assert_eq!((peer, local), (Some(from), Some(rig.address)));
    let (ours, theirs) = (ConnId(ours), ConnId(accepted.result.expect("a peer has connected")));
    assert_ne!(ours, theirs);
    for (from, to) in [(ours, theirs), (theirs, ours)] {
        send(rig, from, b"how are you?");
        assert_eq!(fill(rig, to, 12), b"how are you?");
    }
    // More than the socket buffers hold, so that each side has to wait for the other.
    let bytes: Vec<u8> = (0..8 << 20).map(|at: usize| (at * 7 + at / 251) as u8).collect();
    let sent = rig.submit(Op::Send { conn: ours, bufs: vec![Slice::from(bytes.clone())] });
    assert!(fill(rig, theirs, bytes.len()) == bytes, "every byte, in order");
    rig.wait(sent).result.expect("all of it was taken");
    send(rig, ours, b"bye");
    rig.ok(Op::CloseConn { conn: ours });
    assert_eq!(fill(rig, theirs, 10), b"bye", "and then the end");
    rig.ok(Op::CloseConn { conn: theirs });
}

fn many_connect_at_once(rig: &mut Rig) {
    const COUNT: usize = 50;
    let accepts: Vec<_> =
        (0..COUNT).map(|_| rig.submit(Op::Accept { listener: rig.listener, peer: None, local: None })).collect();
    let connects: Vec<_> = (0..COUNT).map(|_| rig.submit(connect(rig, rig.address, CONNECT_TIMEOUT_MS))).collect();
    let mut conns: Vec<u32> =
        connects.into_iter().chain(accepts).map(|token| rig.wait(token).result.expect("there is room")).collect();
    conns.sort_unstable();
    conns.dedup();
    assert_eq!(conns.len(), 2 * COUNT, "each end has an id of its own");
    for conn in conns {
        rig.ok(Op::CloseConn { conn: ConnId(conn) });
    }
}

fn a_closed_port_refuses_the_connection(rig: &mut Rig) {
    // A port that was merely released could be given to another test.
    let reserved = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).expect("a socket");
    reserved.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).expect("a free port");
    let closed = reserved.local_addr().ok().and_then(|address| address.as_socket()).expect("it is bound");
    let error = rig.run(connect(rig, closed, CONNECT_TIMEOUT_MS)).result.expect_err("it does not listen");
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

fn an_unresponsive_peer_times_out(rig: &mut Rig) {
    let unresponsive = rig.unresponsive();
    let start = rig.driver.now();
    let error = rig.run(connect(rig, unresponsive.address, 30)).result.expect_err("the peer does not respond");
    assert_eq!(error.kind(), ErrorKind::TimedOut);
    assert!(rig.driver.now() >= start.plus_millis(30), "it timed out before the deadline");
}

fn a_cancelled_connect_is_interrupted(rig: &mut Rig) {
    let unresponsive = rig.unresponsive();
    let token = rig.submit(connect(rig, unresponsive.address, 3_600_000));
    rig.linger();
    assert!(rig.poll(token).is_none(), "the peer does not respond");
    rig.ok(Op::Cancel(token));
    assert_eq!(rig.wait(token).result.expect_err("it was cancelled").kind(), ErrorKind::Interrupted);
}
