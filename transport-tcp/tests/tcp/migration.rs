//! Migration between shards: no received byte is lost, every request gets its response, and the old shard keeps
//! nothing.

#![allow(clippy::expect_used, reason = "a broken script should fail its test")]

use crate::world::{World, framed};
use std::sync::Arc;
use transport::server::ServerTransport;
use transport::{Admission, Limits};
use transport_tcp::{Migration, TcpTransport};

/// Returns a `World` that drives the transport of shard 0, and the transport of shard 1.
fn shards() -> (World, TcpTransport, Arc<Admission>) {
    let limits = Limits { idle_ms: Some(60_000), ..Limits::default() };
    let admission = Arc::new(Admission::unlimited());
    let mut world = World::admitting(limits.clone(), Arc::clone(&admission));
    let mut other = TcpTransport::new(limits, Arc::clone(&admission));
    world.transport.enable_migration(0);
    other.enable_migration(1);
    (world, other, admission)
}

fn start_migration(world: &mut World, socket: u32) {
    world.transport.move_to(world.conn(socket), 1);
    world.run();
}

/// Delivers the migrating connection to shard 1, whose transport the world drives from then on.
fn finish_migration(world: &mut World, other: TcpTransport, socket: u32) {
    let Migration { to, conn, socket: released, moving } = world.transport.poll_migration().expect("it leaves");
    assert_eq!((to, conn, released.0), (1, Some(world.conn(socket)), socket));
    assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
    world.transport = other;
    let conn = world.transport.adopt(released, moving, world.now).expect("it does not stop");
    world.conns.insert(socket, conn);
    world.run();
}

#[test]
fn a_partial_frame_survives_migration_at_any_split() {
    const LEN: usize = 100_000;
    let body: Vec<u8> = (0..LEN).map(|i| (i % 251) as u8).collect();
    let frame = framed(&body);
    for cut in [0, 1, 3, 4, 5, 1000, 2051, 2052, 10_000, 32 << 10, 40_000, 99_999, LEN + 3] {
        let (mut world, other, admission) = shards();
        let a = world.connect();
        world.send(a, &frame[..cut]);
        start_migration(&mut world, a);
        finish_migration(&mut world, other, a);
        world.send(a, &[&frame[cut..], &framed(b"next")[..]].concat());
        let got: Vec<_> = world.frames.iter().map(|(_, seq, frame)| (*seq, frame.to_vec())).collect();
        assert!(got == [(0, body.clone()), (1, b"next".to_vec())], "cut at {cut}");
        world.hang_up(a);
        assert_eq!((admission.open(), world.transport.used_bytes()), (0, 0), "cut at {cut}");
    }
}

#[test]
fn migration_waits_for_pending_responses() {
    let (mut world, other, _) = shards();
    let a = world.connect();
    world.send(a, &[framed(b"r0"), framed(b"r1")].concat());
    start_migration(&mut world, a);
    // New requests wait in the socket.
    world.send(a, &framed(b"r2"));
    world.reply(a, 1, b"a1");
    world.run();
    assert!(world.transport.poll_migration().is_none() && world.frames.len() == 2);
    world.peer(a).is_stalled = true;
    world.reply(a, 0, b"a0");
    world.run();
    assert!(world.transport.poll_migration().is_none(), "the responses are not taken yet");
    world.peer(a).is_stalled = false;
    world.run();
    finish_migration(&mut world, other, a);
    assert_eq!(world.peer(a).incoming, [framed(b"a0"), framed(b"a1")].concat());
    let (_, seq, frame) = world.frames.last().expect("it was waiting").clone();
    assert_eq!((seq, &*frame), (0, &b"r2"[..]), "the sequence restarts");
    world.reply(a, 0, b"a2");
    world.run();
    assert_eq!(world.peer(a).incoming, [framed(b"a0"), framed(b"a1"), framed(b"a2")].concat());
}

#[test]
fn migration_waits_for_a_zero_copy_frame() {
    let (mut world, other, _) = shards();
    world.zero_copy_from = Some(70);
    let a = world.connect();
    let frame = framed(&vec![7; 100_000]);
    world.send(a, &frame[..60_000]);
    start_migration(&mut world, a);
    assert!(world.transport.poll_migration().is_none());
    world.send(a, &frame[60_000..]);
    assert_eq!(world.zero_copy_frames.len(), 1);
    world.reply(a, 0, b"done");
    world.run();
    finish_migration(&mut world, other, a);
}

#[test]
fn a_stopping_transport_neither_migrates_nor_adopts() {
    let (mut world, mut other, admission) = shards();
    let [a, b] = [(); 2].map(|()| world.queue_connect());
    world.run();
    // The second was assigned to the other shard.
    let Migration { to, conn, socket, moving } = world.transport.poll_migration().expect("dealt out");
    assert_eq!((to, conn, socket.0), (1, None, b));
    other.stop();
    assert!(other.adopt(socket, moving, world.now).is_none());
    world.transport.stop();
    start_migration(&mut world, a);
    assert!(world.transport.poll_migration().is_none());
    assert_eq!((admission.open(), world.log.last().map(String::as_str)), (0, Some("closed 0: the server is stopping")));
}

#[test]
fn timeouts_continue_after_migration() {
    for begun in [true, false] {
        let (mut world, other, admission) = shards();
        let a = world.connect();
        world.send(a, &framed(b"a frame")[..if begun { 6 } else { 0 }]);
        start_migration(&mut world, a);
        finish_migration(&mut world, other, a);
        world.advance_ms(30_001);
        assert_eq!(admission.open(), usize::from(!begun), "a frame that has begun must come on");
        world.advance_ms(30_000);
        assert_eq!(admission.open(), 0, "idle for a minute");
    }
}
