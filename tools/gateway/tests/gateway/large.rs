//! Frames of many megabytes, and more clients than a connection has streams. If this breaks, bytes are lost or the
//! gateway buffers what it should stream.

use crate::broker::{BrokerSpec, frame};
use crate::client::Client;
use crate::{connected, gateway};
use protocol::Records;
use protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use protocol::messages::{FetchRequest, HeartbeatRequest, ProduceRequest, ProduceResponse};
use std::io::Write;

/// Pseudo-random bytes.
fn noise(len: usize) -> Vec<u8> {
    let mut state = 1u64;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

#[test]
fn megabytes_pass_both_ways() {
    let content = noise(10 << 20);
    let expect = content.clone();
    let spec = BrokerSpec::new(1).with_handler(move |request| {
        if request.is::<ProduceRequest<'_>>() {
            assert!(request.frame.windows(64).any(|part| part == &expect[..64]) && request.frame.ends_with(&[0, 0, 0]));
            assert!(request.frame.len() > expect.len());
            let from = request.frame.len() - expect.len() - 3;
            assert!(request.frame[from..from + expect.len()] == expect[..]);
            return Some(request.respond(|w, version| ProduceResponse::default().encode(w, version)));
        }
        // Version 11 has no addresses, so the gateway forwards any content.
        let passes = || {
            let mut frame = ((4 + expect.len()) as i32).to_be_bytes().to_vec();
            frame.extend_from_slice(&request.correlation_id.to_be_bytes());
            frame.extend_from_slice(&expect);
            crate::broker::Reply::Frame(frame)
        };
        request.is::<FetchRequest<'_>>().then(passes)
    });
    let (_broker, _gateway, mut client) = connected(spec);
    let partition = PartitionProduceData { index: 0, records: Records::Bytes(&content), mirror_at: -1 };
    let topic = TopicProduceData { name: "t".into(), partition_data: vec![partition], ..Default::default() };
    let produce = ProduceRequest { acks: 1, topic_data: vec![topic], ..Default::default() };
    for _ in 0..2 {
        client.call(&produce, 9);
        client.send(&FetchRequest::default(), 11);
        assert!(client.receive().unwrap()[4..] == content);
    }
}

#[test]
fn clients_beyond_the_streams_of_a_connection_get_another_one() {
    let broker = BrokerSpec { streams: 4, ..BrokerSpec::new(1) }.start();
    let gateway = gateway(&[&broker]);
    let mut clients: Vec<Client> = (0..11).map(|_| Client::to(gateway.address())).collect();
    // All clients send at once, while the first connection is being opened.
    let request = frame(&HeartbeatRequest::default(), 4, 1);
    clients.iter_mut().for_each(|client| client.tcp.write_all(&request).unwrap());
    clients.iter_mut().for_each(|client| drop(client.receive().unwrap()));
    for client in &mut clients {
        assert_eq!(client.cluster().0, 1);
    }
}
