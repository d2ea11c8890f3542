//! The transport on the engine's simulated network, with real ops, GRO batches and socket closes. If this breaks, it
//! submits ops that drivers reject.

use crate::world::client::{self, Client};
use crate::world::{framed, server};
use engine::io::sim::{SimDriver, SimWorld};
use engine::io::{DATAGRAM_ROOM, Datagrams, Driver, Ecn, Op, Owner, Token, UdpId};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use transport::server::ServerTransport;
use transport::{Admission, Event, Limits};
use transport_quic::{ALPN_CLIENT, QuicTransport};

fn bind(driver: &mut SimDriver, address: SocketAddr) -> (UdpId, SocketAddr) {
    driver.submit(Token::new(Owner::Node, 0), Op::UdpBind { address });
    let mut completions = Vec::new();
    driver.reap(&mut completions);
    let done = completions.pop().expect("it is done at once");
    let Op::UdpBind { address } = done.op else { unreachable!("nothing else was asked for") };
    (UdpId(done.result.expect("it is free")), address)
}

fn receive(driver: &mut SimDriver, socket: UdpId) {
    let buf = Buf::with_capacity(DATAGRAM_ROOM);
    driver.submit(Token::new(Owner::Node, 1), Op::UdpRecv { socket, buf, datagrams: None });
}

/// One turn of the server's shard, which echoes every frame.
fn serve(driver: &mut SimDriver, transport: &mut QuicTransport) {
    let (now, mut completions) = (driver.now(), Vec::new());
    driver.reap(&mut completions);
    completions.into_iter().for_each(|done| transport.handle(done, now));
    if transport.next_deadline().is_some_and(|at| at <= now) {
        transport.tick(now);
    }
    while let Some(event) = transport.poll_event() {
        if let Event::Frame { conn, seq, frame } = event {
            transport.reply(conn, seq, vec![Slice::from(framed(&frame))]);
        }
    }
    while let Some((token, op)) = transport.poll_op() {
        driver.submit(token, op);
    }
}

#[test]
fn a_round_trip_over_simulated_sockets() {
    let here = SimWorld::new(7);
    let there = here.add_machine();
    there.link(&here, |link| link.lost_ppm = 20_000);
    let (mut near, mut far) = (here.driver(), there.driver());
    let (socket, address) = bind(&mut near, SocketAddr::new(here.address(), 9092));
    let (client_socket, client_address) = bind(&mut far, SocketAddr::new(there.address(), 0));

    let (server, certificate) = server(1);
    let mut transport = QuicTransport::new(Limits::default(), Arc::new(Admission::unlimited()), &server, 0, None);
    transport.listen(socket, address);

    let begin = Instant::now();
    let instant = |at: Mono| begin + Duration::from_nanos(at.0);
    let config = client::config(&certificate, ALPN_CLIENT, None);
    let mut client = Client::new(config, client_address, address, instant(far.now()), 1);
    receive(&mut far, client_socket);
    let (body, mut channel) = (vec![7; 300_000], None);
    for _ in 0..200_000 {
        serve(&mut near, &mut transport);
        let (now, mut completions) = (instant(far.now()), Vec::new());
        far.reap(&mut completions);
        for done in completions {
            if let Op::UdpRecv { buf, datagrams: Some(datagrams), .. } = done.op {
                buf.as_slice().chunks(datagrams.each).for_each(|bytes| client.receive(bytes, now));
                receive(&mut far, client_socket);
            }
        }
        if client.is_connected && channel.is_none() {
            channel = Some(client.open());
            client.send(channel.expect("just opened"), &framed(&body));
        }
        for bytes in client.turn(now) {
            let datagrams = Datagrams { peer: address, local: None, ecn: Ecn::NotCapable, each: bytes.len() };
            let (datagrams, bufs) = (Box::new(datagrams), vec![Slice::from(bytes)]);
            far.submit(Token::new(Owner::Node, 2), Op::UdpSend { socket: client_socket, datagrams, bufs });
        }
        if channel.is_some_and(|channel| client.stream_state(channel).bytes.len() > body.len()) {
            break;
        }
        near.park(transport.next_deadline());
        far.park(client.deadline().map(|at| Mono(0) + at.saturating_duration_since(begin)));
    }
    assert_eq!(client.stream_state(channel.expect("it connected")).bytes, framed(&body));

    transport.stop();
    transport.close_all();
    for _ in 0..1000 {
        serve(&mut near, &mut transport);
        if transport.connection_count() == 0 {
            transport.close_sockets();
        }
        near.park(transport.next_deadline());
        far.park(None);
    }
    assert_eq!((transport.connection_count(), transport.socket_count()), (0, 0));
}
