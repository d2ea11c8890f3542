//! Peers that do not read, send too much, or are too many. If this breaks, one client can exhaust a shard's memory or
//! CPU.

use crate::world::{Packet, SERVER, World, framed};
use engine::mem::Buf;
use std::cell::RefCell;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use transport::limits::STALLED_MS;
use transport::server::ServerTransport;
use transport::{Admission, Limits};

#[test]
fn a_client_that_does_not_read_holds_bounded_memory() {
    let limits = Limits { unsent_bytes_max: 1 << 20, budget_bytes: 8 << 20, ..Limits::default() };
    let mut world = World::new(limits);
    world.echoes = true;
    let (stalled, other) = (world.connect(), world.connect());
    world.clients[stalled].is_stalled = true;
    let (channel, quick) = (world.clients[stalled].open(), world.clients[other].open());
    for _ in 0..80 {
        world.clients[stalled].send(channel, &framed(&[1; 200_000]));
    }
    world.run_ms(5000);
    assert!(world.clients[stalled].unsent(channel) > 0, "what it does not read it cannot ask for");
    for round in 1..=10 {
        world.clients[other].send(quick, &framed(&[2; 100_000]));
        world.run_until(|world| world.clients[other].stream_state(quick).bytes.len() == round * 100_004);
    }
    assert!(world.shards[0].used_bytes_max < 4 << 20, "{} bytes", world.shards[0].used_bytes_max);
    world.clients[stalled].is_stalled = false;
    world.run_until(|world| world.clients[stalled].stream_state(channel).bytes.len() == 80 * 200_004);
}

#[test]
fn clients_that_do_not_read_are_evicted_under_memory_pressure() {
    let mut world = World::new(Limits { budget_bytes: 2 << 20, ..Limits::default() });
    let clients: Vec<usize> = (0..4).map(|_| world.connect()).collect();
    for client in &clients[..3] {
        world.clients[*client].is_stalled = true;
        let channel = world.clients[*client].open();
        world.clients[*client].send(channel, &framed(b"a lot, please"));
    }
    world.run_until(|world| world.frames().len() == 3);
    for (conn, seq, _) in world.frames() {
        world.reply(conn, seq, &vec![1; 3 << 20]);
    }
    world.echoes = true;
    world.run_ms(STALLED_MS / 2);
    let channel = world.clients[clients[3]].open();
    world.clients[clients[3]].send(channel, &framed(b"may I"));
    world.run_until(|world| !world.clients[clients[3]].stream_state(channel).bytes.is_empty());
    let ended = world.log().into_iter().filter(|line| line.contains("memory is short")).count();
    assert!(ended >= 1, "{:?}", world.log());
}

#[test]
fn reading_pauses_at_the_in_flight_limit() {
    let (mut world, client, channel) =
        World::new(Limits { requests_in_flight_max: 10, ..Limits::default() }).connected();
    let frames: Vec<u8> = (0..100).flat_map(|_| framed(&[1; 100_000])).collect();
    world.clients[client].send(channel, &frames);
    world.run_ms(5000);
    assert!(world.frames().len() < 13 && world.clients[client].unsent(channel) > 0, "{} frames", world.frames().len());
    let mut responded = 0;
    while responded < 100 {
        for (conn, seq, _) in world.frames().split_off(responded) {
            world.reply(conn, seq, b"x");
            responded += 1;
        }
        world.run_ms(50);
    }
    assert_eq!(world.clients[client].stream_state(channel).bytes.len(), 500);
}

#[test]
fn connections_share_half_the_memory_for_unread_bytes_whatever_their_channels() {
    let mut world = World::new(Limits { requests_in_flight_max: 1, budget_bytes: 6 << 20, ..Limits::default() });
    let (_, client) = (world.connect(), world.connect());
    let channels: Vec<_> = (0..64).map(|_| world.clients[client].open()).collect();
    let frames = framed(&[1; 10_000]).repeat(300);
    world.clients[client].send(channels[63], &frames);
    world.run_ms(2000);
    let taken_bytes = frames.len() - world.clients[client].unsent(channels[63]);
    assert!((1 << 20..3 << 19).contains(&taken_bytes), "{taken_bytes} bytes");
}

#[test]
fn barely_started_frames_hold_little_memory() {
    let mut world = World::new(Limits::default());
    let client = world.connect();
    for _ in 0..64 {
        let channel = world.clients[client].open();
        world.clients[client].send(channel, &[&(90i32 << 20).to_be_bytes()[..], &[1; 2000]].concat());
    }
    assert!(world.clients[client].connection.streams().open(quinn_proto::Dir::Bi).is_none(), "these are all");
    world.run_ms(1000);
    assert!(world.shards[0].used_bytes_max < 64 * 10_000, "{} bytes", world.shards[0].used_bytes_max);
}

#[test]
fn large_frames_are_received_in_place() {
    let (mut world, client, channel) = World::new(Limits::default()).connected();
    let body: Vec<u8> = (0..500_000).map(|at: usize| (at * 7 + at / 251) as u8).collect();
    world.clients[client].send(channel, &framed(&body));
    world.zero_copy_at = Some(100);
    world.run_until(|world| !world.shards[0].zero_copy_frames.is_empty());
    let (conn, seq, head, rest): &(_, _, _, Buf) = &world.shards[0].zero_copy_frames[0];
    assert_eq!((&**head, rest.as_slice(), *seq), (&body[..100], &body[100..], 0));
    let conn = *conn;
    world.shards[0].transport.no_reply(conn, 0);
    assert_eq!(world.shards[0].transport.used_bytes(), 0);
}

/// Datagrams and bytes to each address that the server sends to.
type Sent = Rc<RefCell<HashMap<SocketAddr, (usize, usize)>>>;

#[test]
fn a_flood_of_initial_packets_does_not_block_other_clients() {
    let mut world = World::with(1, Limits::default(), Admission::unlimited());
    let sent: Sent = Rc::default();
    let counts = Rc::clone(&sent);
    world.rule = Box::new(move |packet| {
        if packet.from == SocketAddr::from(SERVER) {
            let mut counts = counts.borrow_mut();
            let (count, bytes) = counts.entry(packet.to).or_default();
            (*count, *bytes) = (*count + 1, *bytes + packet.bytes.len());
        }
        vec![packet]
    });
    for number in 0..600u16 {
        let client = world.add(world.client_config());
        let now = world.instant();
        let bytes = world.clients[client].turn(now).remove(0);
        let from = SocketAddr::from(([10, 7, (number >> 8) as u8, number as u8], 1000));
        world.clients.clear();
        world.send(Packet { from, to: SERVER.into(), bytes });
    }
    world.run_ms(100);
    let flood: Vec<(usize, usize)> = sent.borrow().values().copied().collect();
    assert!(flood.iter().all(|(_, bytes)| *bytes <= 3 * 1200), "the server amplifies no flood");
    assert!(flood.iter().filter(|(count, bytes)| *count == 1 && *bytes < 300).count() >= 300, "most get a Retry");
    let begin = world.now;
    let client = world.connect();
    assert!(world.now.since(begin).as_millis() < 1000);
    let channel = world.clients[client].open();
    world.request(client, channel, b"question");
}

#[test]
fn aborted_handshakes_count_until_their_memory_is_freed() {
    let mut world = World::new(Limits::default());
    for port in 1..=100 {
        let (client, now) = (world.add(world.client_config()), world.instant());
        let mut client = world.clients.remove(client);
        let mut packets = client.turn(now);
        client.connection.close(now, 0u32.into(), Default::default());
        packets.extend(client.turn(now));
        let (from, to) = (SocketAddr::from(([10, 7, 0, 1], port)), SERVER.into());
        packets.into_iter().for_each(|bytes| world.send(Packet { from, to, bytes }));
        world.run_ms(6);
    }
    assert_eq!(world.log().len(), 32, "the others are asked for a proof of their address");
    world.run_ms(1_000);
    assert_eq!(world.shards[0].transport.next_deadline(), None, "nothing is left of them");
}

#[test]
fn channels_that_wait_for_memory_do_not_keep_the_others_from_freeing_it() {
    let mut world = World::new(Limits { budget_bytes: 4 << 20, ..Limits::default() });
    let (client, begin) = (world.connect(), world.now);
    let channels: Vec<_> = (0..12).map(|_| world.clients[client].open()).collect();
    let frames = framed(&[1; 500_000]).repeat(2);
    // Eight partial frames exhaust the budget, four more channels fill the window, and then the eight send their
    // remainder.
    for (channels, bytes) in
        [(&channels[..8], &frames[..50_000]), (&channels[8..], &frames[..]), (&channels[..8], &frames[50_000..])]
    {
        channels.iter().for_each(|channel| world.clients[client].send(*channel, bytes));
        world.run_ms(300);
    }
    let mut responded = 0;
    while responded < 24 {
        world.run_ms(10);
        for (conn, seq, _) in world.frames().split_off(responded) {
            world.reply(conn, seq, b"x");
            responded += 1;
        }
        assert!(world.now < begin.plus_millis(STALLED_MS / 2), "{responded} frames");
    }
    assert!(world.shards[0].used_bytes_max < 7 << 20, "{} bytes", world.shards[0].used_bytes_max);
}

#[test]
fn a_small_response_does_not_wait_for_large_ones_on_other_channels() {
    let mut world = World::new(Limits::default());
    let client = world.connect();
    let channels: Vec<_> = (0..30).map(|_| world.clients[client].open()).collect();
    channels.iter().for_each(|channel| world.clients[client].send(*channel, &framed(b"?")));
    world.run_until(|world| world.frames().len() == 30);
    for (at, (conn, seq, _)) in world.frames().into_iter().enumerate() {
        world.reply(conn, seq, &vec![1; if at < 29 { 1 << 20 } else { 1 }]);
    }
    world.run_until(|world| !world.clients[client].stream_state(channels[29]).bytes.is_empty());
    let before: usize = channels.iter().map(|channel| world.clients[client].stream_state(*channel).bytes.len()).sum();
    assert!(before < 2 << 20, "{before} bytes came before it");
}
