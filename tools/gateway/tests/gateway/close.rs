//! A close on one side of the gateway is mirrored on the other. If this breaks, responses are lost or sockets leak.

use crate::broker::{BrokerSpec, Reply, frame};
use crate::client::Client;
use crate::connected;
use protocol::messages::{HeartbeatRequest, MetadataRequest, ProduceRequest};
use std::io::{ErrorKind, Write};
use std::net::Shutdown;
use std::sync::mpsc;
use std::time::{Duration, Instant};

#[test]
fn a_half_closed_client_still_gets_its_responses() {
    let (_broker, _gateway, mut client) = connected(BrokerSpec::new(1));
    for _ in 0..100 {
        client.send(&HeartbeatRequest::default(), 4);
    }
    client.tcp.shutdown(Shutdown::Write).unwrap();
    for number in 1..=100 {
        assert_eq!(client.receive().unwrap()[..4], i32::to_be_bytes(number));
    }
    client.end().unwrap();
}

#[test]
fn no_response_is_expected_for_acks_0() {
    let (_broker, _gateway, mut client) =
        connected(BrokerSpec::new(1).with_handler(|r| r.is::<ProduceRequest<'_>>().then_some(Reply::Nothing)));
    for version in [3, 8, 9, 13] {
        client.send(&ProduceRequest::default(), version);
        assert_eq!(client.cluster().0, 1);
    }
}

#[test]
fn a_broker_that_resets_a_stream_resets_the_client() {
    let (_broker, _gateway, mut client) =
        connected(BrokerSpec::new(1).with_handler(|r| r.is::<HeartbeatRequest<'_>>().then_some(Reply::Reset)));
    assert_eq!(client.cluster().0, 1);
    client.send(&HeartbeatRequest::default(), 4);
    assert_eq!(client.end().unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn the_last_response_before_a_close_arrives() {
    let last = |request: &crate::broker::Request| {
        let Reply::Frame(bytes) = request.respond(|_, _| Ok(())) else { unreachable!() };
        request.is::<HeartbeatRequest<'_>>().then_some(Reply::Last(bytes))
    };
    let (_broker, _gateway, mut client) = connected(BrokerSpec::new(1).with_handler(last));
    client.send(&HeartbeatRequest::default(), 4);
    assert_eq!(client.receive().unwrap()[..4], 1i32.to_be_bytes());
    client.end().unwrap();
    // The broker accepts no more requests. As over TCP, the client gets a reset, at the latest on its second request.
    let end = Instant::now() + Duration::from_secs(10);
    while client.tcp.write_all(&frame(&HeartbeatRequest::default(), 4, 2)).is_ok() {
        assert!(Instant::now() < end, "requests are taken for ever");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_shutdown_waits_for_in_flight_requests() {
    let (came, arrived) = mpsc::channel();
    let slow = move |request: &crate::broker::Request| {
        if request.is::<HeartbeatRequest<'_>>() {
            came.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        }
        None
    };
    let (_broker, gateway, mut client) = connected(BrokerSpec::new(1).with_handler(slow));
    let mut idle = Client::to(gateway.address());
    idle.cluster();
    client.send(&HeartbeatRequest::default(), 4);
    arrived.recv().unwrap();
    gateway.stop();
    client.receive().unwrap();
    client.end().unwrap();
    idle.end().unwrap();
}

#[test]
fn invalid_bytes_close_only_their_own_connection() {
    let (_broker, gateway, mut good) = connected(BrokerSpec::new(1));
    assert_eq!(good.cluster().0, 1);
    for bytes in [&b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..], &[0xff; 64], &[0; 64]] {
        let mut bad = Client::to(gateway.address());
        bad.tcp.write_all(bytes).unwrap();
        // Some of these look like the start of a request that never completes.
        bad.tcp.shutdown(Shutdown::Write).unwrap();
        let _ = bad.end();
    }
    let mut truncated = Client::to(gateway.address());
    truncated.tcp.write_all(&frame(&MetadataRequest::default(), 9, 1)[..9]).unwrap();
    truncated.tcp.shutdown(Shutdown::Write).unwrap();
    let _ = truncated.end();
    assert_eq!(good.cluster().0, 1);
}
