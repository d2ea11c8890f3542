//! Closing connections: limits, timeouts, other protocols and vanishing peers. Each close releases the memory and the
//! socket, and reports a reason.

use crate::world::{World, framed};
use std::collections::HashMap;
use transport::server::ServerTransport;
use transport::{Admission, Limits};

#[test]
fn other_protocols_are_named_in_the_close_reason() {
    for (bytes, message) in [
        (
            &b"GET / HTTP/1.1\r\n\r\n"[..],
            "1195725856 is not in 1..=104857600: this is a Kafka port, and the peer speaks HTTP",
        ),
        (
            &[0x16, 3, 1, 2, 0, 1][..],
            "369295618 is not in 1..=104857600: this is a plaintext Kafka port, and the peer speaks TLS",
        ),
        (&[0xFF; 8][..], "-1 is not in 1..=104857600: the peer does not speak the Kafka protocol"),
        (&[0; 4][..], "0 is not in 1..=104857600: the peer does not speak the Kafka protocol"),
        (
            &[0x7F, 0xFF, 0xFF, 0xFF][..],
            "2147483647 is not in 1..=104857600: the peer does not speak the Kafka protocol",
        ),
    ] {
        let (mut world, a) = World::connected(Limits::default());
        world.send(a, bytes);
        assert_eq!(world.log[1], format!("closed 0: frame length {message}"));
        assert!(world.peer(a).was_closed);
    }
}

#[test]
fn idle_connections_close_and_busy_ones_stay() {
    let mut world = World::new(Limits { idle_ms: Some(1000), ..Limits::default() });
    let (idle, busy, parked) = (world.connect(), world.connect(), world.connect());
    world.send(parked, &framed(b"long poll"));
    for byte in [0, 0, 0, 2] {
        world.advance_ms(400);
        world.send(busy, &[byte]);
    }
    assert_eq!(world.log[3..], ["closed 0: idle for 1000 ms"]);
    assert!(world.peer(idle).was_closed);
    world.reply(parked, 0, b"at last");
    world.run();
    world.advance_ms(2000);
    world.advance_ms(2000);
    assert_eq!(world.transport.connection_count(), 0);
}

#[test]
fn a_peer_that_does_not_read_is_idle() {
    let (mut world, a) = World::connected(Limits { idle_ms: Some(1000), ..Limits::default() });
    world.peer(a).is_stalled = true;
    world.send(a, &framed(b"r"));
    world.reply(a, 0, &[0; 100]);
    world.run();
    world.advance_ms(1000);
    assert_eq!(world.log[1..], ["closed 0: idle for 1000 ms"]);
    assert!(world.peer(a).was_closed);
    assert_eq!(world.transport.used_bytes(), 0);
}

/// One byte per second defeats the idle timeout, but not the partial-frame timeout.
#[test]
fn only_a_frame_below_the_minimum_rate_closes_its_connection() {
    let mut world = World::new(Limits::default());
    let (slow, fast, silent) = (world.connect(), world.connect(), world.connect());
    let frame = framed(&[7; 1 << 20]);
    world.send(silent, &frame[..2]);
    for second in 0..60 {
        world.send(slow, &frame[second..=second]);
        world.send(fast, &frame[second * 17_000..(second + 1) * 17_000]);
        world.advance_ms(1000);
    }
    assert_eq!(
        world.log[3..],
        [
            "closed 0: 26 bytes of a frame of 1048576 bytes arrived in 30000 ms, slower than any client waits for its response",
            "closed 2: 2 bytes of a frame of 4 bytes arrived in 30000 ms, slower than any client waits for its response",
        ]
    );
    assert!(world.peer(slow).was_closed && world.peer(silent).was_closed);
    world.send(fast, &frame[60 * 17_000..]);
    assert_eq!(world.frames.len(), 1);
}

#[test]
fn an_unfinished_large_frame_times_out() {
    let (mut world, a) = World::connected(Limits::default());
    world.send(a, &framed(&[7; 2 << 20])[..60_000]);
    for _ in 0..180 {
        world.advance_ms(1000);
    }
    assert!(
        world.log[1].starts_with("closed 0: 59996 bytes of a frame of 2097152 bytes arrived in 1"),
        "{:?}",
        world.log
    );
    assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
}

#[test]
fn a_frame_does_not_time_out_while_reading_is_paused() {
    let (mut world, a) = World::connected(Limits { requests_in_flight_max: 1, ..Limits::default() });
    world.send(a, &[framed(b"asked"), framed(&[7; 100])[..50].to_vec()].concat());
    world.send(a, &framed(&[7; 100])[50..]);
    for _ in 0..100 {
        world.advance_ms(1000);
    }
    assert_eq!(world.log[1..], [""; 0]);
    world.reply(a, 0, b"answered");
    world.run();
    assert_eq!(world.frames.len(), 2);
}

#[test]
fn too_many_connections_are_refused_with_the_limit() {
    let overrides = HashMap::from([([10, 0, 0, 1].into(), 0)]);
    let mut world = World::admitting(Limits::default(), Admission::new(2, 1, overrides));
    // Addresses end in the peer's number modulo 3.
    for _ in 0..6 {
        world.connect();
    }
    assert_eq!(
        world.log,
        [
            "opened 0",
            "refused 1: 0 connections from this address are open already (max.connections.per.ip)",
            "opened 2",
            "refused 3: 2 connections are open already (max.connections)",
            "refused 4: 2 connections are open already (max.connections)",
            "refused 5: 2 connections are open already (max.connections)",
        ]
    );
    world.hang_up(0);
    world.connect();
    assert_eq!(world.log[6..], ["closed 0: the peer closed the connection", "opened 6"]);
}

/// Each connection schedules a ten-minute idle timeout. A flood of short connections must not leave millions of them.
#[test]
fn short_connections_leave_no_timers() {
    let (mut world, stays) = World::connected(Limits::default());
    for _ in 0..3000 {
        let a = world.connect();
        world.send(a, &[0, 0]);
        world.hang_up(a);
        assert!(world.transport.timer_count() <= 2200, "{} times", world.transport.timer_count());
    }
    world.advance_ms(600_000);
    assert!(world.peer(stays).was_closed, "the one that stayed still has its time");
}

#[test]
fn ids_are_never_reused() {
    let mut world = World::new(Limits::default());
    let mut seen = Vec::new();
    for _ in 0..50 {
        let a = world.connect();
        seen.push(world.conn(a));
        world.hang_up(a);
    }
    seen.sort_unstable();
    seen.dedup();
    assert_eq!((seen.len(), world.transport.connection_count()), (50, 0));
}
