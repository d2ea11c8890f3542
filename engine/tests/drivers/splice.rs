//! Large sends, which `uring` and `posix` splice. The kernel then refers to the sender's pages for as long as the peer
//! does not read. If this breaks, a slow consumer receives the records of other partitions.

use crate::rig::{Peer, Rig};
use engine::io::{ConnId, Op};
use engine::mem::{Buf, Slice, Tail};

crate::on_every_real_driver!(
    a_peer_that_stops_reading_gets_the_bytes_that_were_sent,
    large_and_small_slices_arrive_in_order_through_a_full_socket,
    a_send_to_a_peer_that_has_gone_fails_and_leaves_nothing_for_the_next,
    a_blocked_send_can_be_cancelled,
    a_shutdown_ends_a_blocked_send,
);

/// Fits the socket buffers of a peer that does not read.
const SENT: usize = 256 << 10;

fn pattern(len: usize, salt: u8) -> Vec<u8> {
    (0..len).map(|at| (at * 7 + at / 251) as u8 ^ salt).collect()
}

/// Sends `slice` so often that its buffer is spliced from now on, whatever the size of its pages.
fn warm_up(rig: &mut Rig, slice: &Slice) {
    let (conn, peer) = rig.connect();
    let token = rig.submit(Op::Send { conn, bufs: vec![slice.clone(); 3] });
    rig.read_from(&peer, 3 * slice.len());
    rig.wait(token).result.expect("the peer has read it");
    rig.ok(Op::CloseConn { conn });
}

/// A send that is far larger than the socket buffers.
fn blocked_send(rig: &mut Rig) -> (ConnId, Peer, engine::io::Token) {
    let slice = Slice::copy_of(&pattern(2 << 20, 1));
    warm_up(rig, &slice);
    let (conn, peer) = rig.connect();
    peer.shrink_receive_buffer();
    let token = rig.submit(Op::Send { conn, bufs: vec![slice; 32] });
    rig.linger();
    assert!(rig.poll(token).is_none());
    (conn, peer, token)
}

fn a_peer_that_stops_reading_gets_the_bytes_that_were_sent(rig: &mut Rig) {
    for (size, is_tail) in [(SENT, false), (1 << 20, true), (2 << 20, false), (2 << 20, true)] {
        let bytes = pattern(size, 0);
        let slice = if is_tail {
            let mut tail = Tail::new(size);
            tail.append(&bytes);
            tail.publish();
            tail.slice(0..size)
        } else {
            Slice::copy_of(&bytes)
        };
        warm_up(rig, &slice);
        let (conn, peer) = rig.connect();
        rig.ok(Op::Send { conn, bufs: vec![slice.slice(0..SENT)] });
        rig.ok(Op::CloseConn { conn });

        // The pool hands the same addresses to the next user.
        let address = slice.as_ptr();
        drop(slice);
        let mut next = Buf::with_capacity(size);
        next.extend_from_slice(&vec![0xEE; size]);
        assert_eq!(next.as_slice().as_ptr(), address);
        assert!(peer.read_to_end() == bytes[..SENT], "{size} bytes: the peer got the next user's bytes");
    }
}

fn large_and_small_slices_arrive_in_order_through_a_full_socket(rig: &mut Rig) {
    let large = Slice::copy_of(&pattern(2 << 20, 2));
    warm_up(rig, &large);
    let (header, trailer) = (Slice::from(b"header".to_vec()), Slice::from_static(b"!"));
    let (unaligned, vector) = (large.slice(77..700_001), Slice::from(pattern(300_000, 3)));
    let parts = [header, large.clone(), unaligned, Slice::empty(), vector, large.slice(5..9), large, trailer];
    let bufs = [parts.clone(), parts].concat();
    let expected: Vec<u8> = bufs.iter().flat_map(|slice| slice.to_vec()).collect();

    let (conn, peer) = rig.connect();
    let token = rig.submit(Op::Send { conn, bufs });
    rig.linger();
    assert!(rig.read_from(&peer, expected.len()) == expected);
    assert_eq!(rig.wait(token).result.expect("the peer has read it") as usize, expected.len());
    rig.ok(Op::CloseConn { conn });
}

fn a_send_to_a_peer_that_has_gone_fails_and_leaves_nothing_for_the_next(rig: &mut Rig) {
    let (conn, peer, token) = blocked_send(rig);
    drop(peer);
    assert!(rig.wait(token).result.is_err());
    rig.ok(Op::CloseConn { conn });
    large_and_small_slices_arrive_in_order_through_a_full_socket(rig);
}

fn a_blocked_send_can_be_cancelled(rig: &mut Rig) {
    let (conn, _peer, token) = blocked_send(rig);
    rig.ok(Op::Cancel(token));
    assert_eq!(rig.wait(token).result.expect_err("it was cancelled").kind(), std::io::ErrorKind::Interrupted);
    rig.ok(Op::CloseConn { conn });
}

fn a_shutdown_ends_a_blocked_send(rig: &mut Rig) {
    let (conn, _peer, token) = blocked_send(rig);
    rig.ok(Op::Shutdown { conn });
    assert!(rig.wait(token).result.is_err());
    rig.ok(Op::CloseConn { conn });
}

#[test]
fn a_sandbox_that_refuses_to_splice_gets_copies() {
    for call in [libc::SYS_vmsplice, libc::SYS_splice] {
        crate::refused::refusing(call, libc::EPERM as u32, || {
            for mut rig in [Some(Rig::posix()), Rig::uring()].into_iter().flatten() {
                large_and_small_slices_arrive_in_order_through_a_full_socket(&mut rig);
            }
        });
    }
}

/// A replaced page is zero, while a copied buffer returns to the pool as it was.
#[test]
fn a_large_send_is_not_copied() {
    for mut rig in [Some(Rig::posix()), Rig::uring()].into_iter().flatten() {
        let slice = Slice::copy_of(&pattern(2 << 20, 4));
        warm_up(&mut rig, &slice);
        warm_up(&mut rig, &slice);
        let address = slice.as_ptr();
        drop(slice);

        let mut byte = [0xFF];
        let memory = std::fs::File::open("/proc/self/mem").expect("a process may read its own memory");
        std::os::unix::fs::FileExt::read_exact_at(&memory, &mut byte, address.addr() as u64).expect("it is pooled");
        assert_eq!(byte, [0], "{}", rig.driver.caps().name);
    }
}
