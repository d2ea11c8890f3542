//! A client's connection ends on both sides in the same way. If this breaks, answers get lost, or sockets stay open for ever.

use crate::broker::{Plan, Reply, frame};
use crate::client::Client;
use crate::connected;
use protocol::messages::{HeartbeatRequest, MetadataRequest, ProduceRequest};
use std::io::{ErrorKind, Write};
use std::net::Shutdown;
use std::sync::mpsc;
use std::time::{Duration, Instant};

#[test]
fn who_sends_no_more_still_gets_the_answers() {
    let (_broker, _gateway, mut client) = connected(Plan::new(1));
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
fn a_request_without_an_answer_is_not_waited_for() {
    let (_broker, _gateway, mut client) =
        connected(Plan::new(1).answering(|r| r.is::<ProduceRequest<'_>>().then_some(Reply::Nothing)));
    for version in [3, 8, 9, 13] {
        client.send(&ProduceRequest::default(), version);
        assert_eq!(client.cluster().0, 1);
    }
}

#[test]
fn a_broker_that_resets_a_stream_resets_the_client() {
    let (_broker, _gateway, mut client) =
        connected(Plan::new(1).answering(|r| r.is::<HeartbeatRequest<'_>>().then_some(Reply::Reset)));
    assert_eq!(client.cluster().0, 1);
    client.send(&HeartbeatRequest::default(), 4);
    assert_eq!(client.end().unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn the_last_words_of_a_broker_arrive() {
    let last = |request: &crate::broker::Request| {
        let Reply::Frame(bytes) = request.answer(|_, _| Ok(())) else { unreachable!() };
        request.is::<HeartbeatRequest<'_>>().then_some(Reply::Last(bytes))
    };
    let (_broker, _gateway, mut client) = connected(Plan::new(1).answering(last));
    client.send(&HeartbeatRequest::default(), 4);
    assert_eq!(client.receive().unwrap()[..4], 1i32.to_be_bytes());
    client.end().unwrap();
    // The broker takes no more requests. The client learns that as over TCP: by a reset, at the latest with its second one.
    let end = Instant::now() + Duration::from_secs(10);
    while client.tcp.write_all(&frame(&HeartbeatRequest::default(), 4, 2)).is_ok() {
        assert!(Instant::now() < end, "requests are taken for ever");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_stop_waits_for_answers_that_are_on_their_way() {
    let (came, arrived) = mpsc::channel();
    let slow = move |request: &crate::broker::Request| {
        if request.is::<HeartbeatRequest<'_>>() {
            came.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        }
        None
    };
    let (_broker, gateway, mut client) = connected(Plan::new(1).answering(slow));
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
fn bytes_that_are_no_requests_end_their_connection_only() {
    let (_broker, gateway, mut good) = connected(Plan::new(1));
    assert_eq!(good.cluster().0, 1);
    for bytes in [&b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"[..], &[0xff; 64], &[0; 64]] {
        let mut bad = Client::to(gateway.address());
        bad.tcp.write_all(bytes).unwrap();
        // Some are the begin of a request that never comes whole.
        bad.tcp.shutdown(Shutdown::Write).unwrap();
        let _ = bad.end();
    }
    let mut cut = Client::to(gateway.address());
    cut.tcp.write_all(&frame(&MetadataRequest::default(), 9, 1)[..9]).unwrap();
    cut.tcp.shutdown(Shutdown::Write).unwrap();
    let _ = cut.end();
    assert_eq!(good.cluster().0, 1);
}
