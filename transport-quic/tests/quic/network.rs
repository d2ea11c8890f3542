//! Migration, steering and datagram faults. If this breaks, clients that change address lose their connections, or loss
//! on one channel blocks the others.

use crate::world::{Packet, SERVER, World, framed};
use engine::io::sim::Rng;
use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use transport::server::ServerTransport;
use transport::{Admission, Limits};

#[test]
fn a_client_may_migrate_in_the_middle_of_a_request() {
    let (mut world, client, channel) = World::with(3, Limits::default(), Admission::unlimited()).connected();
    let frame = framed(&[7; 100_000]);
    world.clients[client].send(channel, &frame[..50_000]);
    world.run_ms(50);
    world.clients[client].address = SocketAddr::from(([192, 168, 3, 4], 555));
    world.clients[client].send(channel, &frame[50_000..]);
    world.run_until(|world| !world.frames().is_empty());
    let frames = world.frames();
    assert_eq!((frames.len(), &*frames[0].2), (1, &frame[4..]));
    world.reply(frames[0].0, 0, b"here you are");
    world.run_ms(1000);
    assert_eq!(world.clients[client].stream_state(channel).bytes, framed(b"here you are"));
    assert_eq!(world.log(), ["opened 40000"], "and the application saw no change");
}

#[test]
fn per_ip_limits_follow_a_migrating_client() {
    let other = [192, 168, 3, 4];
    let (mut world, client, channel) =
        World::with(1, Limits::default(), Admission::new(9, 9, [(other.into(), 0)].into())).connected();
    world.request(client, channel, b"question");
    world.clients[client].address = SocketAddr::from((other, 555));
    world.clients[client].send(channel, &framed(b"question"));
    world.run_ms(1000);
    assert!(world.log()[1].contains("0 connections from this address"), "{:?}", world.log());
    assert_eq!(world.shards[0].transport.connection_count(), 0);
}

#[test]
fn each_connection_stays_on_its_shard() {
    let mut world = World::with(4, Limits::default(), Admission::unlimited());
    world.echoes = true;
    for round in 0..2 {
        // First, datagrams are steered to their shard. Then they are spread by address, as without the BPF program.
        world.scatter = (round == 1).then_some(|packet: &Packet| usize::from(packet.from.port()));
        let clients: Vec<usize> = (0..16).map(|_| world.connect()).collect();
        let channels: Vec<_> = clients.iter().map(|client| (*client, world.clients[*client].open())).collect();
        channels.iter().for_each(|(client, channel)| world.clients[*client].send(*channel, &framed(b"question")));
        world.run_ms(500);
        for (client, channel) in channels {
            assert_eq!(world.clients[client].stream_state(channel).bytes, framed(b"question"));
        }
        let misrouted: usize = world.shards.iter().map(|shard| shard.misrouted).sum();
        assert_eq!(misrouted > 0, round == 1);
    }
    assert!(world.shards.iter().filter(|shard| !shard.frames.is_empty()).count() >= 2, "they spread");
}

#[test]
fn a_lost_datagram_holds_up_its_own_channel_only() {
    let mut world = World::new(Limits::default());
    let client = world.connect();
    let (held_up, other) = (world.clients[client].open(), world.clients[client].open());
    world.run_ms(500);
    let loses = Rc::new(Cell::new(true));
    let rule = Rc::clone(&loses);
    world.rule = Box::new(move |packet| if rule.get() { Vec::new() } else { vec![packet] });
    world.clients[client].send(held_up, &framed(b"first"));
    let end = world.now;
    world.step(end);
    loses.set(false);
    world.clients[client].send(other, &framed(b"second"));
    world.run_until(|world| world.frames().len() == 2);
    let frames: Vec<Vec<u8>> = world.frames().iter().map(|(.., frame)| frame.to_vec()).collect();
    assert_eq!(frames, [b"second".to_vec(), b"first".to_vec()]);
}

/// Drops, truncates, duplicates, corrupts and reorders some datagrams, and injects random ones.
fn faulty_network(seed: u64) -> impl FnMut(Packet) -> Vec<Packet> {
    let (mut rng, mut held): (Rng, Option<Packet>) = (Rng::new(seed), None);
    move |mut packet| {
        let len = packet.bytes.len();
        let mut packets = Vec::new();
        match rng.below(20) {
            0 => return packets,
            1 => packet.bytes.truncate(rng.below(len as u64 + 1) as usize),
            2 => packets.push(packet.clone()),
            3 => packet.bytes[rng.below(len as u64) as usize] ^= 1 << rng.below(8),
            4 if held.is_none() => {
                held = Some(packet);
                return packets;
            }
            5 => {
                let bytes = (0..rng.below(1500)).map(|_| rng.below(256) as u8).collect();
                packets.push(Packet { bytes, ..packet.clone() });
            }
            _ => {}
        }
        packets.push(packet);
        packets.extend(held.take());
        packets
    }
}

#[test]
fn frames_survive_datagram_faults() {
    for seed in 0..10 {
        let mut world = World::with(2, Limits::default(), Admission::unlimited());
        world.echoes = true;
        world.rule = Box::new(faulty_network(seed));
        let client = world.connect();
        let channels: Vec<_> = (0..4).map(|_| world.clients[client].open()).collect();
        let body: Vec<u8> = (0..60_000).map(|at: usize| (at * 7 + at / 251) as u8).collect();
        channels.iter().for_each(|channel| world.clients[client].send(*channel, &framed(&body)));
        let has_all = |world: &World| {
            channels.iter().all(|channel| world.clients[client].stream_state(*channel).bytes.len() >= body.len() + 4)
        };
        world.run_until(has_all);
        assert!(
            channels.iter().all(|channel| world.clients[client].stream_state(*channel).bytes == framed(&body)),
            "seed {seed}"
        );
    }
}

#[test]
fn corrupt_initial_packets_leave_no_state() {
    let mut world = World::new(Limits::default());
    let mut rng = Rng::new(1);
    // A real client's first datagram, to be corrupted.
    let client = world.add(world.client_config());
    let now = world.instant();
    let first = world.clients[client].turn(now).remove(0);
    world.clients.clear();
    for number in 0..3000u16 {
        let mut bytes = first.clone();
        for _ in 0..rng.below(4) {
            let at = rng.below(60) as usize;
            bytes[at] = rng.below(256) as u8;
        }
        if rng.below(4) == 0 {
            bytes.truncate(rng.below(1300) as usize);
        }
        let from = SocketAddr::from(([10, 7, (number >> 8) as u8, number as u8], 1000 + number));
        world.send(Packet { from, to: SERVER.into(), bytes });
    }
    world.run_ms(60_000);
    let transport = &world.shards[0].transport;
    assert_eq!((transport.next_deadline(), transport.connection_count(), transport.used_bytes()), (None, 0, 0));
    assert!(world.log().is_empty(), "{:?}", world.log());
}
