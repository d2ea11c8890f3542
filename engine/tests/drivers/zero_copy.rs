//! Zero-copy sends, forced on loopback, where the kernel copies anyway. Buffers must be returned only once the kernel
//! has finished with them, and the driver must stop using zero-copy when the kernel reports that it copied.

use crate::rig::{Peer, Rig};
use engine::io::{ConnId, Op, Token};
use engine::mem::Slice;

/// Fits the sender's socket buffer and not the window of a receiver that does not read.
const BYTES: usize = 1 << 20;

fn bytes() -> Vec<u8> {
    (0..BYTES).map(|at| (at * 7 + at / 251) as u8).collect()
}

/// Sends in a few pieces, to a peer that reads nothing yet.
fn send(rig: &mut Rig, conn: ConnId) -> Token {
    let whole = Slice::from(bytes());
    let bufs = (0..BYTES).step_by(BYTES / 4).map(|at| whole.slice(at..at + BYTES / 4)).collect();
    rig.submit(Op::Send { conn, bufs })
}

/// A connection whose peer has a small receive buffer.
fn connect(rig: &mut Rig) -> (ConnId, Peer) {
    let (conn, peer) = rig.connect();
    peer.shrink_receive_buffer();
    (conn, peer)
}

/// Runs `case` with a zero-copy driver and a connection, unless zero-copy is unavailable.
fn with_zero_copy(case: impl Fn(&mut Rig, ConnId, Peer)) {
    let Some(mut rig) = Rig::zero_copy() else { return };
    if !skips::require(skips::Need::Linux(6, 1)) {
        return;
    }
    assert!(rig.driver.caps().notes.iter().any(|note| note.contains("zero-copy")), "the kernel has zero-copy sendmsg");
    let (conn, peer) = connect(&mut rig);
    case(&mut rig, conn, peer);
}

#[test]
fn buffers_come_back_once_the_peer_has_the_bytes() {
    with_zero_copy(|rig, conn, peer| {
        let token = send(rig, conn);
        rig.linger();
        assert!(rig.poll(token).is_none(), "the kernel still reads the buffers for what the peer has not taken");
        assert!(rig.read_from(&peer, BYTES) == bytes(), "every byte, in order");
        let done = rig.wait(token);
        assert_eq!(done.result.expect("it was sent") as usize, BYTES);
        assert!(matches!(done.op, Op::Send { bufs, .. } if bufs.len() == 4), "with its buffers");
        rig.ok(Op::CloseConn { conn });
    });
}

#[test]
fn zero_copy_is_disabled_once_the_kernel_reports_a_copy() {
    with_zero_copy(|rig, conn, peer| {
        let token = send(rig, conn);
        assert!(rig.read_from(&peer, BYTES) == bytes());
        rig.wait(token);
        // From now on the kernel copies immediately, and returns the buffers before the peer reads.
        let (other, slow) = connect(rig);
        let token = send(rig, other);
        assert_eq!(rig.wait(token).result.expect("the kernel took it") as usize, BYTES);
        assert!(rig.read_from(&slow, BYTES) == bytes());
        for conn in [conn, other] {
            rig.ok(Op::CloseConn { conn });
        }
    });
}

#[test]
fn small_sends_are_copied() {
    with_zero_copy(|rig, conn, peer| {
        let bufs = vec![Slice::copy_of(&[7; (16 << 10) - 1])];
        let token = rig.submit(Op::Send { conn, bufs });
        assert!(rig.wait(token).result.is_ok(), "the kernel has its copy, whatever the peer does");
        assert_eq!(rig.read_from(&peer, (16 << 10) - 1), [7; (16 << 10) - 1]);
        rig.ok(Op::CloseConn { conn });
    });
}

#[test]
fn a_shutdown_ends_the_wait_for_a_peer_that_never_reads() {
    with_zero_copy(|rig, conn, peer| {
        let token = send(rig, conn);
        rig.linger();
        assert!(rig.poll(token).is_none());
        rig.ok(Op::Shutdown { conn });
        let done = rig.wait(token);
        assert!(matches!(done.op, Op::Send { .. }));
        rig.ok(Op::CloseConn { conn });
        drop(peer);
    });
}

#[test]
fn a_driver_that_is_dropped_meanwhile_leaves_the_buffers_alone() {
    with_zero_copy(|rig, conn, peer| {
        send(rig, conn);
        rig.linger();
        rig.drop_driver();
        // These allocations would reuse any buffer that was freed too early.
        let scribbles: Vec<_> = (0..64).map(|_| Slice::from(vec![0xEE; BYTES])).collect();
        let expect = bytes();
        let got = peer.read_to_end();
        assert!(got == expect[..got.len()], "the kernel sent the bytes of a reused buffer");
        drop(scribbles);
    });
}
