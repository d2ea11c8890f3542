//! Large frames that are received in place. A bug here would write into memory that its owner considers free, or leak
//! zero-copy slots.

use crate::world::{World, framed};
use transport::Limits;
use transport::server::ServerTransport;

fn body(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i % 251) as u8).collect()
}

/// A world that receives large frames in place from byte 70 on, with one connected peer.
fn with_zero_copy(limits: Limits) -> (World, u32) {
    let (mut world, socket) = World::connected(limits);
    world.zero_copy_from = Some(70);
    (world, socket)
}

/// Sends a frame in two parts, so that a zero-copy receive can start between them.
fn send_in_two(world: &mut World, socket: u32, frame: &[u8]) {
    world.send(socket, &frame[..40_000]);
    world.send(socket, &frame[40_000..]);
}

#[test]
fn a_zero_copy_frame_is_intact_at_any_split() {
    const LEN: usize = 100_000;
    let frame = framed(&body(LEN));
    let near = |at: usize| at.saturating_sub(6)..(at + 6).min(LEN + 4);
    for cut in [0, 4, 74, 16 << 10, 32 << 10, (32 << 10) + 4, 64 << 10, LEN + 4].into_iter().flat_map(near) {
        let (mut world, a) = with_zero_copy(Limits::default());
        world.send(a, &frame[..cut]);
        world.send(a, &frame[cut..]);
        world.send(a, &framed(b"next"));
        assert_eq!(world.zero_copy_frames.len(), 1, "cut at {cut}");
        let (_, seq, head, rest) = &world.zero_copy_frames[0];
        assert_eq!((*seq, head.len(), rest.len()), (0, 70, LEN - 70), "cut at {cut}");
        assert!([head, rest.as_slice()].concat() == body(LEN), "cut at {cut}");
        assert_eq!(&*world.frames[0].2, b"next", "cut at {cut}");
    }
}

#[test]
fn the_remainder_is_received_in_place() {
    let (mut world, a) = with_zero_copy(Limits::default());
    world.send(a, &framed(&body(1 << 20)));
    assert_eq!(world.recv_capacity_max, (1 << 20) - 70, "no room was made for the whole frame");
    assert_eq!(world.zero_copy_frames.len(), 1);
}

#[test]
fn small_and_very_large_frames_are_not_offered() {
    for len in [30_000, (2 << 20) + 1] {
        let (mut world, a) = with_zero_copy(Limits::default());
        world.send(a, &framed(&body(len)));
        assert_eq!((world.zero_copy_frames.len(), world.frames.len()), (0, 1), "{len} bytes");
    }
}

#[test]
fn a_disconnect_or_timeout_releases_a_zero_copy_frame() {
    for dies in [true, false] {
        let (mut world, a) = with_zero_copy(Limits { idle_ms: Some(1000), ..Limits::default() });
        world.send(a, &framed(&body(100_000))[..60_004]);
        if dies {
            world.hang_up(a);
            assert_eq!(
                world.log[1],
                "closed 0: the peer closed the connection after 60000 bytes of a frame of 100000 bytes"
            );
        } else {
            world.advance_ms(1000);
            world.advance_ms(1000);
            assert_eq!(world.log[1], "closed 0: idle for 1000 ms");
        }
        assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
        assert!(world.zero_copy_frames.is_empty() && world.frames.is_empty());
    }
}

#[test]
fn zero_copy_frames_are_limited_and_their_slots_reused() {
    let mut world = World::new(Limits::default());
    world.zero_copy_from = Some(70);
    let peers: Vec<u32> = (0..20).map(|_| world.connect()).collect();
    let frame = framed(&body(50_000));
    peers.iter().for_each(|peer| world.send(*peer, &frame[..40_000]));
    peers.iter().for_each(|peer| world.send(*peer, &frame[40_000..]));
    assert_eq!((world.zero_copy_frames.len(), world.frames.len()), (16, 4));
    peers[..8].iter().for_each(|peer| world.send(*peer, &frame[..40_000]));
    for peer in &peers[..8] {
        world.peer(*peer).is_closed = true;
    }
    world.run();
    send_in_two(&mut world, peers[9], &frame);
    assert_eq!(world.zero_copy_frames.len(), 17);
}

#[test]
fn an_exhausted_budget_allows_no_zero_copy_receive() {
    let (mut world, a) = with_zero_copy(Limits { budget_bytes: 90_000, ..Limits::default() });
    world.send(a, &framed(&body(80_000)));
    assert_eq!((world.zero_copy_frames.len(), world.frames.len()), (0, 1));
}

#[test]
fn a_zero_copy_frame_waits_behind_a_large_response() {
    for dies in [true, false] {
        let (mut world, a) = with_zero_copy(Limits { is_large_ask: |frame| frame == b"fetch", ..Limits::default() });
        world.send(a, &framed(b"fetch"));
        world.send(a, &framed(b"fetch"));
        let frame = framed(&body(50_000));
        send_in_two(&mut world, a, &frame);
        assert_eq!((world.frames.len(), world.zero_copy_frames.len()), (1, 0));
        if dies {
            world.hang_up(a);
            assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
        } else {
            world.reply(a, 0, b"records");
            world.run();
            assert_eq!((world.frames.len(), world.zero_copy_frames.len(), world.zero_copy_frames[0].1), (2, 1, 2));
        }
        let b = world.connect();
        let before = world.zero_copy_frames.len();
        send_in_two(&mut world, b, &frame);
        assert_eq!(world.zero_copy_frames.len(), before + 1);
    }
}

#[test]
fn after_a_large_frame_only_the_next_head_is_received_first() {
    let (mut world, a) = with_zero_copy(Limits::default());
    let frame = framed(&body(100_000));
    (0..9).for_each(|_| world.send(a, &frame));
    let before = world.transport.counters();
    (0..9).for_each(|_| world.send(a, &frame));
    let after = world.transport.counters();
    assert_eq!(world.zero_copy_frames.len(), 18);
    assert_eq!(after.moved_bytes - before.moved_bytes, 0, "heads are as long as those before them");
    assert_eq!(after.receives - before.receives, 18, "a head and the rest of each");
}

#[test]
fn a_declared_length_is_trusted_only_up_to_the_previous_frame() {
    let (mut world, a) = with_zero_copy(Limits::default());
    let b = world.connect();
    world.send(a, &framed(&body(50_000)));
    world.recv_capacity_max = 0;
    world.send(a, &framed(&body(1 << 20))[..600]);
    assert!(
        world.recv_capacity_max <= 16 << 10,
        "room for {} bytes of a frame 20 times as large as the last",
        world.recv_capacity_max
    );
    world.send(b, &framed(&body(50_000)));
    world.recv_capacity_max = 0;
    world.send(b, &framed(&body(50_000))[..600]);
    assert_eq!(world.recv_capacity_max, 50_000 - 70, "as much as the last");
}

#[test]
fn a_small_frame_ends_head_only_receives() {
    let (mut world, a) = with_zero_copy(Limits::default());
    world.send(a, &framed(&body(50_000)));
    world.send(a, &framed(b"small"));
    let before = world.transport.counters();
    let many: Vec<u8> = (0..100).flat_map(|_| framed(b"small")).collect();
    world.send(a, &many);
    assert_eq!(world.transport.counters().receives - before.receives, 1, "all come in one buffer again");
    assert_eq!(world.frames.len(), 102);
}
