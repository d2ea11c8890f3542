//! The ends of a transfer that run as in a node: Ringlog's transport on an I/O driver, in the calling order of the
//! shard loop.

use super::{DEPTH, Error, FRAME, Meter, Setup, bind};
use engine::io::SharedDatagrams;
use engine::mem::{Buf, Slice};
use engine::shard::Io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use transport::server::ServerTransport;
use transport::{Admission, Event, Limits};
use transport_quic::congestion::Congestion;
use transport_quic::{DialEvent, DialTarget, QuicDialer, QuicTransport, Server};

/// Responds to every request. A large one is placed in a buffer, as in a log's tail.
pub(super) fn serve(setup: &Setup, mut bound: SharedDatagrams, driver: &str) -> Result<Meter, Error> {
    let io = Io::new(crate::append::driver(driver)?);
    let server = Server::new(&[setup.tls.server(true)?], 1, Congestion::default(), b"bench");
    let mut quic = QuicTransport::new(Limits::default(), Arc::new(Admission::unlimited()), &server, 0, None);
    quic.listen(io.with_driver(|driver| driver.adopt_datagrams(bound.sockets.remove(0)))?, bound.address);

    let (response, mut meter, mut dones) = (Slice::from(setup.response.clone()), Meter::default(), Vec::new());
    let end = io.now() + (setup.window.end - Instant::now());
    while io.now() < end {
        io.turn(&mut dones);
        let now = io.now();
        dones.drain(..).for_each(|done| quic.handle(done, now));
        quic.tick(now);
        while let Some(event) = quic.poll_event() {
            if let Event::Placed { conn, seq, .. } | Event::Frame { conn, seq, .. } = event {
                meter.count_frame(&setup.window);
                quic.reply(conn, seq, vec![response.clone()]);
            }
        }
        while let Some(conn) = quic.poll_large_frame() {
            if quic.peek_large_frame(conn).is_some() {
                quic.receive_into(conn, 0, Buf::with_capacity(FRAME));
            }
        }
        while let Some((token, op)) = quic.poll_op() {
            io.submit(token, op);
        }
        io.park(Some(quic.next_deadline().map_or(end, |at| at.min(end))));
    }
    Ok(meter)
}

/// Keeps requests in flight, as a follower does.
pub(super) fn dial(setup: &Setup, address: SocketAddr, driver: &str) -> Result<Meter, Error> {
    let (io, mut bound) = (Io::new(crate::append::driver(driver)?), bind()?);
    let mut quic = QuicDialer::new(0, Congestion::default(), FRAME, None);
    quic.send_from(io.with_driver(|driver| driver.adopt_datagrams(bound.sockets.remove(0)))?, bound.address);
    quic.tick(io.now());
    quic.connect(
        0,
        DialTarget { address, host: "localhost".to_owned(), greeting: setup.tls.client()?, ping_ms: 1_000 },
    )?;

    let (mut meter, mut dones) = (Meter::default(), Vec::new());
    let end = io.now() + (setup.window.end - Instant::now());
    while io.now() < end {
        io.turn(&mut dones);
        let now = io.now();
        dones.drain(..).for_each(|done| quic.handle(done, now));
        quic.tick(now);
        while let Some(event) = quic.poll_event() {
            match event {
                DialEvent::Connected(line) => {
                    quic.open(line, 0);
                    (0..DEPTH).for_each(|_| quic.send(line, 0, setup.request.clone()));
                }
                DialEvent::Frame(wire, _) => {
                    meter.count_frame(&setup.window);
                    quic.send(0, wire, setup.request.clone());
                }
                DialEvent::Lost(_, error) | DialEvent::Ended(_, error) => return Err(error.into()),
            }
        }
        while let Some((token, op)) = quic.poll_op() {
            io.submit(token, op);
        }
        io.park(Some(quic.next_deadline().map_or(end, |at| at.min(end))));
    }
    Ok(meter)
}
