//! Backpressure bounds memory. Without it, slow readers and fast writers would exhaust a shard's memory.

use crate::world::{ANY_BYTES, World, framed};
use engine::mem::{pooled_bytes, trim};
use transport::Limits;
use transport::server::ServerTransport;

#[test]
fn a_connection_with_enough_requests_in_flight_is_not_read() {
    let (mut world, a) = World::connected(Limits { requests_in_flight_max: 2, ..Limits::default() });
    for i in 0..4 {
        world.send(a, &framed(&[i; 10]));
    }
    assert_eq!((world.frames.len(), world.peer(a).outgoing.len()), (2, 28));
    world.reply(a, 0, b"x");
    world.run();
    assert_eq!(world.frames.len(), 4, "both waiting frames fit one receive");
}

#[test]
fn an_exhausted_budget_pauses_all_connections_until_responses_are_sent() {
    let mut world = World::new(Limits { budget_bytes: 10_000, ..Limits::default() });
    let (a, b) = (world.connect(), world.connect());
    world.send(a, &framed(&[1; 12_000]));
    world.send(b, &framed(b"1"));
    // The receive that was pending when the budget ran out still completes; the next one waits.
    world.send(b, &framed(b"2"));
    world.send(a, &framed(b"3"));
    assert_eq!(world.frames.len(), 2);
    world.reply(a, 0, b"x");
    world.run();
    assert_eq!(world.frames.len(), 4);
}

#[test]
fn a_connection_is_read_within_its_reserve_while_the_budget_is_exhausted() {
    let mut world = World::new(Limits { budget_bytes: 10_000, ..Limits::default() });
    let (client, follower) = (world.connect(), world.connect());
    world.send(client, &framed(&[1; 12_000]));
    world.send(follower, &framed(&[2; 100]));
    world.send(follower, &framed(&[3; 100]));
    assert_eq!(world.frames.len(), 2, "only the pending receive");

    let conn = world.conn(follower);
    world.transport.reserve_memory(conn, 150);
    world.run();
    world.send(follower, &framed(&[4; 100]));
    assert_eq!(world.frames.len(), 3, "two unanswered requests fill the reserve");
    world.reply(follower, 0, b"x");
    world.run();
    assert_eq!(world.frames.len(), 4);
}

#[test]
fn unsent_responses_pause_reading() {
    let (mut world, a) = World::connected(Limits { unsent_bytes_max: 5000, ..Limits::default() });
    world.peer(a).is_stalled = true;
    world.send(a, &framed(b"r0"));
    world.reply(a, 0, &[7; 6000]);
    world.run();
    world.send(a, &framed(b"r1"));
    world.send(a, &framed(b"r2"));
    assert_eq!(world.frames.len(), 2, "one receive was pending, the next does not start");
    world.peer(a).is_stalled = false;
    world.run();
    assert_eq!((world.frames.len(), world.peer(a).incoming.len()), (3, 6004));
}

/// Kafka processes one request per connection at a time. Ringlog serializes only those with large responses.
#[test]
fn a_large_response_is_sent_before_the_next_large_request_is_dispatched() {
    let mut world = World::new(Limits { is_large_ask: |frame| frame[0] == b'L', ..Limits::default() });
    let (a, b) = (world.connect(), world.connect());
    world.peer(a).is_stalled = true;
    world.send(a, &[&b"s0"[..], b"L1", b"s2", b"L3", b"s4"].map(framed).concat());
    world.send(b, &framed(b"L0"));
    assert_eq!(world.frames.len(), 4, "s0, L1 and s2 of one connection, L0 of the other");
    for seq in [1, 2, 0] {
        world.reply(a, seq, &[7; 1000]);
        world.run();
        assert_eq!(world.frames.len(), 4, "the peer has not taken what it asked for");
    }
    world.peer(a).is_stalled = false;
    world.run();
    assert_eq!(world.frames.len(), 6);
    world.reply(a, 3, b"x");
    world.reply(a, 4, b"y");
    world.run();
    assert_eq!(world.peer(a).incoming.len(), 3 * 1004 + 2 * 5);
}

#[test]
fn peers_that_do_not_read_are_evicted_under_memory_pressure() {
    let mut world = World::new(Limits { budget_bytes: 10_000, ..Limits::default() });
    let (small, large, healthy) = (world.connect(), world.connect(), world.connect());
    for (peer, bytes) in [(small, 4_000), (large, 8_000)] {
        world.peer(peer).is_stalled = true;
        world.send(peer, &framed(b"r"));
        world.reply(peer, 0, &vec![7; bytes]);
        world.run();
    }
    // A receive was pending when the budget was spent; the next is not started.
    world.send(healthy, &framed(b"1"));
    world.send(healthy, &framed(b"2"));
    assert_eq!(world.frames.len(), 3);
    for _ in 0..19 {
        world.advance_ms(500);
    }
    let ended = |world: &World| -> Vec<String> {
        world.log.iter().filter(|line| line.contains("memory is short")).cloned().collect()
    };
    assert_eq!(ended(&world), [""; 0]);
    for _ in 0..3 {
        world.advance_ms(500);
    }
    assert_eq!(world.frames.len(), 4);
    let ended = ended(&world);
    assert!(ended.len() == 1 && ended[0].contains("none of 8004 response bytes"), "one is enough: {ended:?}");
}

#[test]
fn a_stalled_peer_is_evicted_even_if_no_completion_follows_its_response() {
    let (mut world, stalled) = World::connected(Limits { budget_bytes: 10_000, ..Limits::default() });
    world.peer(stalled).is_stalled = true;
    world.send(stalled, &framed(b"r"));
    world.reply(stalled, 0, &[7; 12_000]);
    world.run();
    (0..21).for_each(|_| world.advance_ms(500));
    assert_eq!(world.transport.used_bytes(), 0, "{:?}", world.log);
}

#[test]
fn partial_frames_cannot_deadlock_the_budget() {
    let mut world = World::new(Limits { budget_bytes: 100 << 10, ..Limits::default() });
    let peers = [world.connect(), world.connect(), world.connect()];
    let body = vec![5; 200 << 10];
    for peer in peers {
        world.send(peer, &framed(&body)[..60 << 10]);
    }
    for peer in peers {
        world.send(peer, &framed(&body)[60 << 10..]);
    }
    for _ in 0..3 {
        let (conn, seq, frame) = world.frames.pop().expect("one frame gets through at a time");
        assert_eq!(frame.len(), body.len());
        world.transport.no_reply(conn, seq);
        drop(frame);
        world.run();
    }
    assert_eq!(world.transport.used_bytes(), 0);
}

#[test]
fn a_connection_that_is_not_read_leaves_the_overcommit_to_others() {
    let mut world = World::new(Limits { budget_bytes: 1 << 20, ..Limits::default() });
    let (held, other, large) = (world.connect(), world.connect(), framed(&vec![5; 2 << 20]));
    world.send(held, &[&framed(b"poll")[..], &large[..ANY_BYTES]].concat());
    world.transport.control(world.frames[0].0, transport::Control::Mute(true));
    world.send(held, &large[ANY_BYTES..]);
    world.send(other, &large);
    assert_eq!(world.frames.iter().map(|(_, _, frame)| frame.len()).collect::<Vec<_>>(), [4, 2 << 20]);
}

#[test]
fn read_pressure_stops_new_frames_and_finishes_partial_ones() {
    let mut world = World::new(Limits::default());
    let (a, b) = (world.connect(), world.connect());
    world.send(a, &framed(&[1; 30_000])[..ANY_BYTES]);
    world.transport.set_read_pressure(true);
    world.send(a, &framed(&[1; 30_000])[ANY_BYTES..]);
    world.send(b, &framed(b"pending already"));
    world.send(b, &framed(b"new"));
    assert_eq!(world.frames.iter().map(|(_, _, frame)| frame.len()).collect::<Vec<_>>(), [30_000, 15]);
    world.transport.set_read_pressure(false);
    world.run();
    assert_eq!(world.frames.len(), 3);
}

#[test]
fn memory_follows_received_bytes_not_the_declared_length() {
    let (mut world, a) = World::connected(Limits::default());
    world.send(a, &(100i32 << 20).to_be_bytes());
    for _ in 0..1000 {
        world.send(a, b"x");
        assert!(world.transport.used_bytes() <= 2000, "a crawling client holds {} bytes", world.transport.used_bytes());
    }
    assert_eq!(world.recv_capacity_max, ANY_BYTES, "the driver's own buffer, for as long as it has bytes");
    world.hang_up(a);
    assert_eq!(world.log[1], "closed 0: the peer closed the connection after 1000 bytes of a frame of 104857600 bytes");
    assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
}

/// 2,000 connections each declare 100 MB and send 100 bytes. With buffers sized by the declared length, 16 would
/// exhaust this budget.
#[test]
fn many_large_declared_lengths_do_not_exhaust_the_budget() {
    let mut world = World::new(Limits { budget_bytes: 1 << 20, ..Limits::default() });
    let claim = [&(100i32 << 20).to_be_bytes()[..], &[0; 100]].concat();
    for _ in 0..2_000 {
        let peer = world.queue_connect();
        world.peer(peer).outgoing.extend(&claim);
    }
    world.run();
    assert_eq!(world.transport.connection_count(), 2_000);
    assert!(world.transport.used_bytes() <= 400_000, "{} bytes", world.transport.used_bytes());
    let healthy = world.connect();
    world.send(healthy, &framed(b"served"));
    assert_eq!(world.frames.len(), 1);
}

/// Large frames that stall exhaust the budget. They are evicted before other clients time out.
#[test]
fn stalled_frames_are_evicted_under_memory_pressure() {
    let mut world = World::new(Limits { budget_bytes: 4 << 20, ..Limits::default() });
    let (stops, also_stops, healthy) = (world.connect(), world.connect(), world.connect());
    for peer in [stops, also_stops] {
        world.send(peer, &framed(&[7; 2 << 20])[..60_000]);
    }
    world.send(healthy, &framed(b"pending already"));
    world.send(healthy, &framed(b"waits"));
    assert_eq!(world.frames.len(), 1);
    for _ in 0..21 {
        world.advance_ms(500);
    }
    let ended = world.log.iter().filter(|line| line.contains("a frame that holds 2097152 bytes has stalled")).count();
    assert_eq!((ended, world.frames.len()), (1, 2), "{:?}", world.log);
}

/// Requests that are queued behind a large one do not pin their receive buffers.
#[test]
fn queued_frames_release_their_receive_buffers() {
    let (mut world, a) = World::connected(Limits { is_large_ask: |frame| frame[0] == b'L', ..Limits::default() });
    trim();
    for _ in 0..3 {
        world.send(a, &framed(b"L"));
    }
    // The dispatched frame pins its buffer. The buffers of the two queued frames are back in the pool.
    assert_eq!((world.frames.len(), pooled_bytes()), (1, ANY_BYTES));
    for seq in 0..2 {
        world.reply(a, seq, b"x");
        world.run();
    }
    assert_eq!(world.frames.len(), 3);
}

/// Unsent responses may pin another component's memory. When that reports a shortage, stalled peers are evicted even
/// within the budget.
#[test]
fn stalled_peers_are_evicted_when_another_component_wants_memory() {
    let mut world = World::new(Limits::default());
    let (stalled, reading) = (world.connect(), world.connect());
    world.peer(stalled).is_stalled = true;
    for peer in [stalled, reading] {
        world.send(peer, &framed(b"r"));
        world.reply(peer, 0, &[7; 1000]);
        world.run();
    }
    world.transport.set_memory_demand(1);
    world.run();
    (0..20).for_each(|_| world.advance_ms(500));
    assert_eq!(world.log[2..], [""; 0], "a moment more");
    world.advance_ms(500);
    assert!(world.log[2].starts_with("closed 0: memory is short"), "{:?}", world.log);
    assert_eq!((world.log.len(), world.transport.connection_count()), (3, 1));
}
