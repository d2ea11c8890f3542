//! Closing channels and connections, and what each side observes. If this breaks, partial requests are processed, or
//! clients wait for responses that never come.

use crate::world::client::{self, StreamState};
use crate::world::{World, framed};
use quinn_proto::{StreamId, VarInt};
use transport::limits::FRAME_GRACE_MS;
use transport::server::ServerTransport;
use transport::{Admission, Limits};
use transport_quic::CloseCode;

fn connected(limits: Limits) -> (World, usize, StreamId) {
    World::new(limits).connected()
}

fn code(code: CloseCode) -> Option<u64> {
    Some(code as u64)
}

fn stream_state(world: &World, client: usize, channel: StreamId) -> &StreamState {
    world.clients[client].stream_state(channel)
}

fn reply_to(world: &mut World, request: &[u8], response: &[u8]) {
    let (conn, seq, _) = world.frames().into_iter().find(|(.., frame)| **frame == *request).expect("it came");
    world.reply(conn, seq, response);
}

fn last(world: &World) -> String {
    world.log().pop().expect("something happened")
}

#[test]
fn a_half_closed_channel_still_gets_its_responses() {
    let (mut world, client, channel) = connected(Limits::default());
    world.clients[client].send(channel, &[framed(b"one"), framed(b"two")].concat());
    world.clients[client].finish(channel);
    world.run_until(|world| world.frames().len() == 2);
    world.run_ms(1000);
    assert_eq!(last(&world), "opened 40000", "its requests wait");
    for (conn, seq, frame) in world.frames() {
        world.reply(conn, seq, &frame);
    }
    world.run_ms(100);
    let stream_state = stream_state(&world, client, channel);
    assert_eq!((&stream_state.bytes, stream_state.is_finished), (&[framed(b"one"), framed(b"two")].concat(), true));
    assert_eq!(last(&world), "closed 40000: the peer closed the connection");
    assert_eq!(world.shards[0].transport.connection_count(), 1, "the connection stays for other channels");
}

#[test]
fn an_incomplete_or_invalid_frame_is_not_dispatched() {
    for (bytes, ends_by_reset, expected_code, message) in [
        (&framed(b"unfinished")[..9], false, CloseCode::FrameCut, "after 5 bytes of a frame of 10 bytes"),
        (&framed(b"unfinished")[..2], false, CloseCode::FrameCut, "after 2 bytes of a frame of 4 bytes"),
        (&framed(b"unfinished")[..9], true, CloseCode::FrameCut, "after 5 bytes of a frame of 10 bytes"),
        (&[0, 0, 0, 0, 1][..], false, CloseCode::FrameLength, "frame length 0 is not in"),
        (b"GET / HTTP/3", false, CloseCode::FrameLength, "the peer speaks HTTP"),
    ] {
        let (mut world, client, channel) = connected(Limits::default());
        world.clients[client].send(channel, &[&framed(b"whole")[..], bytes].concat());
        world.run_until(|world| !world.frames().is_empty());
        if ends_by_reset {
            world.clients[client].reset(channel);
        } else {
            world.clients[client].finish(channel);
        }
        world.run_ms(100);
        assert!(last(&world).contains(message), "{} is not {message}", last(&world));
        assert_eq!(world.frames().len(), 1, "{message}");
        assert_eq!(stream_state(&world, client, channel).reset, code(expected_code), "{message}");
        // Other channels are unaffected.
        let other = world.clients[client].open();
        world.request(client, other, b"fine");
        assert_eq!(world.shards[0].transport.connection_count(), 1);
    }
}

#[test]
fn a_refused_request_closes_its_channel_after_earlier_responses() {
    let (mut world, client, channel) = connected(Limits::default());
    world.clients[client].send(channel, &["fine", "bad", "late"].map(|text| framed(text.as_bytes())).concat());
    world.run_until(|world| world.frames().len() == 3);
    let (conn, ..) = world.frames()[0];
    world.shards[0].transport.close(conn, 1, "it makes no sense".into());
    assert!(!world.log().iter().any(|line| line.contains("no sense")), "the one before has no response");
    world.reply(conn, 0, b"answer");
    world.run_ms(100);
    assert_eq!(last(&world), "closed 40000: it makes no sense");
    let stream_state = stream_state(&world, client, channel);
    assert_eq!((&stream_state.bytes, stream_state.is_finished), (&framed(b"answer"), true));
    assert_eq!(stream_state.stopped, code(CloseCode::RequestRefused));
    // A late response is ignored.
    world.shards[0].transport.reply(conn, 2, Vec::new());
    world.run_ms(100);
}

#[test]
fn stop_sending_closes_the_channel() {
    let (mut world, client, channel) = connected(Limits::default());
    world.request(client, channel, b"question");
    world.clients[client].connection.recv_stream(channel).stop(VarInt::from_u32(0)).expect("it is open");
    world.run_ms(100);
    assert_eq!(last(&world), "closed 40000: the peer closed the connection");
    assert_eq!(world.shards[0].transport.used_bytes(), 0);
}

#[test]
fn a_connection_ends_with_all_its_channels() {
    let (mut world, client, channel) = connected(Limits::default());
    let other = world.clients[client].open();
    world.clients[client].send(channel, &framed(b"question"));
    world.clients[client].send(other, &framed(b"unfinished")[..6]);
    world.run_until(|world| !world.frames().is_empty());
    let now = world.instant();
    world.clients[client].connection.close(now, VarInt::from_u32(0), Default::default());
    world.run_ms(100);
    let log = world.log();
    assert!(log[2].ends_with("the peer closed the connection") && log[3].contains("after 2 bytes"), "{log:?}");
    assert_eq!(world.shards[0].transport.connection_count(), 0);
    world.run_ms(10_000);
    assert_eq!(world.shards[0].transport.next_deadline(), None, "nothing is left of it");
}

#[test]
fn a_vanished_client_times_out() {
    let (mut world, client, channel) = connected(Limits::default());
    world.request(client, channel, b"question");
    world.clients.clear();
    world.run_ms(29_000);
    assert_eq!(world.log().len(), 1);
    world.run_ms(10_000);
    assert_eq!(last(&world), "closed 40000: idle for 30000 ms");
    assert_eq!((world.shards[0].transport.connection_count(), world.shards[0].transport.used_bytes()), (0, 0));
}

#[test]
fn idle_and_slow_channels_time_out() {
    let (mut world, client, idle) = connected(Limits { idle_ms: Some(60_000), ..Limits::default() });
    let (slow, busy) = (world.clients[client].open(), world.clients[client].open());
    world.clients[client].send(idle, &framed(b"once"));
    world.clients[client].send(slow, &framed(b"unfinished")[..6]);
    world.clients[client].send(busy, &framed(b"a question that takes long"));
    world.run_until(|world| world.frames().len() == 2);
    reply_to(&mut world, b"once", b"answered");
    world.run_ms(FRAME_GRACE_MS - 1000);
    assert_eq!(world.log().len(), 3);
    world.run_ms(2000);
    assert!(last(&world).contains("slower than any client waits"), "{}", last(&world));
    assert_eq!(stream_state(&world, client, slow).reset, code(CloseCode::RequestRefused));
    world.run_ms(40_000);
    assert_eq!(last(&world), "closed 40000: idle for 60000 ms");
    assert_eq!(stream_state(&world, client, idle).reset, code(CloseCode::NoError));
    world.run_ms(100_000);
    assert_eq!(world.log().len(), 5, "the one that waits for us stays");
}

#[test]
fn a_connection_without_channels_is_idle_too() {
    let mut world = World::new(Limits { idle_ms: Some(60_000), ..Limits::default() });
    let client = world.connect();
    world.run_ms(59_000);
    assert_eq!(world.clients[client].lost, None);
    world.run_ms(2000);
    assert!(world.clients[client].lost.is_some() && world.shards[0].transport.connection_count() == 0);
}

#[test]
fn a_graceful_shutdown_completes_pending_requests() {
    let (mut world, client, busy) = connected(Limits::default());
    let idle = world.clients[client].open();
    world.clients[client].send(busy, &framed(b"question"));
    world.clients[client].send(idle, &framed(b"answered"));
    world.run_until(|world| world.frames().len() == 2);
    reply_to(&mut world, b"answered", b"early");
    world.run_ms(100);
    world.shards[0].transport.stop();
    world.run_ms(100);
    assert_eq!(last(&world), "closed 40000: the server is stopping");
    let early = stream_state(&world, client, idle);
    assert_eq!((early.is_finished, early.stopped), (true, code(CloseCode::GoingAway)));
    let refused = world.clients[client].open();
    world.clients[client].send(refused, &framed(b"too late"));
    let newcomer = world.add(world.client_config());
    world.run_ms(100);
    assert_eq!(stream_state(&world, client, refused).reset, code(CloseCode::GoingAway));
    assert!(world.clients[newcomer].lost.as_ref().is_some_and(|why| why.contains("CONNECTION_REFUSED")));
    assert_eq!(world.shards[0].transport.connection_count(), 1);
    reply_to(&mut world, b"question", b"late");
    world.run_ms(1000);
    assert_eq!(stream_state(&world, client, busy).bytes, framed(b"late"));
    let lost = world.clients[client].lost.clone().expect("the connection ended");
    assert!(lost.contains("ApplicationClosed") && lost.contains("error_code: 5"), "{lost}");
    assert_eq!(world.shards[0].transport.connection_count(), 0);
}

#[test]
fn close_all_closes_connections_at_once() {
    let (mut world, client, channel) = connected(Limits::default());
    world.request(client, channel, b"question");
    world.shards[0].transport.stop();
    world.shards[0].transport.close_all();
    world.run_ms(100);
    assert!(world.clients[client].lost.as_ref().is_some_and(|why| why.contains("error_code: 5")));
    assert_eq!((world.shards[0].transport.connection_count(), world.shards[0].transport.used_bytes()), (0, 0));
}

#[test]
fn each_channel_counts_against_the_connection_limit() {
    let mut world = World::with(1, Limits::default(), Admission::new(9, 2, Default::default()));
    let client = world.connect();
    let channels: Vec<_> = (0..3).map(|_| world.clients[client].open()).collect();
    channels.iter().for_each(|channel| world.clients[client].send(*channel, &framed(b"x")));
    world.run_ms(100);
    assert_eq!(world.frames().len(), 2, "the first channel has the place of its connection");
    assert_eq!(stream_state(&world, client, channels[2]).reset, code(CloseCode::TOO_MANY_STREAMS));
    assert!(last(&world).starts_with("refused 40000: 2 connections from this address"), "{}", last(&world));
    let (conn, seq, _) = world.frames().remove(0);
    world.reply(conn, seq, b"done");
    channels.iter().for_each(|channel| world.clients[client].finish(*channel));
    world.run_until(|world| world.log().iter().any(|line| line.starts_with("closed")));
    let another = world.clients[client].open();
    world.clients[client].send(another, &framed(b"now there is a place"));
    world.run_until(|world| world.frames().len() == 3);
}

#[test]
fn an_unknown_alpn_is_rejected() {
    let mut world = World::new(Limits::default());
    let config = client::config(&world.certificate, b"h3", None);
    let client = world.add(config);
    world.run_until(|world| world.clients[client].lost.is_some());
    let lost = world.clients[client].lost.clone().expect("it was");
    assert!(lost.contains("Code::crypto(78)"), "it is no_application_protocol: {lost}");
    world.run_ms(60_000);
    assert_eq!(world.shards[0].transport.next_deadline(), None, "nothing is left of it");
}

#[test]
fn requests_that_arrive_with_a_close_are_dispatched() {
    for closes in [false, true] {
        let (mut world, client, channel) = connected(Limits::default());
        world.run_ms(100);
        let now = world.instant();
        let client = &mut world.clients[client];
        client.send(channel, &framed(b"no answer needed").repeat(5));
        let (from, to, packets) = (client.address, client.server, client.turn(now));
        if closes {
            client.connection.close(now, VarInt::from_u32(0), Default::default());
        } else {
            client.connection.recv_stream(channel).stop(VarInt::from_u32(0)).expect("it is open");
        }
        packets.into_iter().for_each(|bytes| world.send(crate::world::Packet { from, to, bytes }));
        world.run_ms(100);
        assert_eq!((world.frames().len(), &*last(&world)), (5, "closed 40000: the peer closed the connection"));
    }
}

#[test]
fn a_half_closed_channel_times_out_during_a_long_poll() {
    let (mut world, client, channel) = connected(Limits::default());
    world.clients[client].send(channel, &framed(b"wait for days"));
    world.clients[client].finish(channel);
    world.run_ms(9_000);
    assert_eq!(last(&world), "opened 40000");
    world.run_ms(2_000);
    assert_eq!(stream_state(&world, client, channel).reset, code(CloseCode::NoError));
}
