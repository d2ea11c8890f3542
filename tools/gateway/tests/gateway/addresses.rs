//! Every address that a client learns leads through the gateway. If this breaks, clients get addresses that they cannot
//! reach, or that bypass the gateway.

use crate::broker::{BrokerSpec, Peers, Reply, Request};
use crate::client::Client;
use crate::{connected, gateway};
use protocol::Records;
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::fetch::{self, FetchableTopicResponse, PartitionData};
use protocol::messages::find_coordinator::Coordinator;
use protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, FetchRequest, FetchResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, MetadataRequest, ProduceRequest, ProduceResponse, produce,
};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

#[test]
fn every_broker_has_an_address_of_its_own_and_keeps_it() {
    let peers = Peers::default();
    let start = |id| peers.spec(id).start();
    let brokers = [start(1), start(2), start(3)];
    let gateway = gateway(&brokers.each_ref());
    let (_, named) = Client::to(gateway.address()).cluster();
    assert_eq!(named.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [1, 2, 3]);
    for (id, address) in &named {
        assert!(!peers.list().iter().any(|(_, direct)| direct == address), "{address} bypasses the gateway");
        assert_eq!(Client::to(*address).cluster(), (*id, named.clone()));
    }
}

#[test]
fn a_broker_that_moves_keeps_its_address_at_the_gateway() {
    let peers = Peers::default();
    let start = |id| peers.spec(id).start();
    let (first, second) = (start(1), start(2));
    // A new certificate would need both fingerprints, but a loopback address needs none.
    let gateway = crate::started(&first.url()).unwrap();
    let (_, named) = Client::to(gateway.address()).cluster();
    assert_eq!(Client::to(named[1].1).cluster().0, 2);
    drop(second);
    let moved = start(2);
    assert_eq!(Client::to(gateway.address()).cluster().1, named);
    assert_eq!(Client::to(named[1].1).cluster().0, 2);
    drop(moved);
}

#[test]
fn a_moved_broker_is_found_without_a_bootstrap_once_the_upstream_serves_metadata() {
    let peers = Peers::default();
    let rejected = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&rejected);
    let first = peers.spec(1).with_handler(move |request| {
        let is_gateway = request.frame[10..].starts_with(b"ringlog-gateway");
        (is_gateway && request.is::<MetadataRequest<'_>>()).then(|| {
            count.fetch_add(1, Ordering::Relaxed);
            Reply::Reset
        })
    });
    let (first, second) = (first.start(), peers.spec(2).start());
    let gateway = crate::started(&first.url()).unwrap();
    let mut client = Client::to(gateway.address());
    let port = client.cluster().1[1].1;

    let _unavailable = BrokerSpec { alpn: b"other", ..BrokerSpec::new(2) }.replace(second);
    let _moved = peers.spec(2).start();
    for _ in 0..5 {
        let _ = Client::to(port).end();
    }
    // The request at startup may overlap the first client's.
    assert!((1..=2).contains(&rejected.load(Ordering::Relaxed)));

    let _restarted = peers.spec(1).replace(first);
    client.end().unwrap();
    assert_eq!(Client::to(port).cluster().0, 2);
}

/// The address of broker 2, which the mock broker puts into every kind of response.
const ELSEWHERE: (&str, i32) = ("127.0.0.1", 7);

fn sends_elsewhere(request: &Request) -> Option<Reply> {
    let (host, port) = ELSEWHERE;
    let records = vec![1; 200 << 10];
    if request.is::<FindCoordinatorRequest<'_>>() {
        let found = Coordinator { node_id: 2, host: host.into(), port, ..Default::default() };
        let response = match request.version {
            4.. => FindCoordinatorResponse { coordinators: vec![found], ..Default::default() },
            _ => FindCoordinatorResponse { node_id: 2, host: host.into(), port, ..Default::default() },
        };
        return Some(request.respond(|w, version| response.encode(w, version)));
    }
    if request.is::<ProduceRequest<'_>>() {
        let endpoint = produce::NodeEndpoint { node_id: 2, host: host.into(), port, rack: None };
        let node_endpoints = if request.version >= 10 { vec![endpoint] } else { Vec::new() };
        return Some(
            request.respond(|w, version| ProduceResponse { node_endpoints, ..Default::default() }.encode(w, version)),
        );
    }
    if request.is::<FetchRequest<'_>>() {
        let fetch_request = FetchRequest::decode(&mut body(request), request.version).unwrap();
        let endpoint = fetch::NodeEndpoint { node_id: 2, host: host.into(), port, rack: None };
        // The test selects the response size with `max_bytes`.
        let records = &records[..(fetch_request.max_bytes as usize).min(records.len())];
        let partition = PartitionData { records: Records::Bytes(records), ..Default::default() };
        let topic = FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
        let node_endpoints = if request.version >= 16 { vec![endpoint] } else { Vec::new() };
        let response = FetchResponse { responses: vec![topic], node_endpoints, ..Default::default() };
        return Some(request.respond(|w, version| response.encode(w, version)));
    }
    None
}

fn body(request: &Request) -> protocol::Reader<'_> {
    let mut reader = protocol::Reader::new(&request.frame);
    protocol::RequestHeader::decode(&mut reader).unwrap();
    reader
}

#[test]
fn coordinators_and_leaders_are_found_through_the_gateway() {
    let (_broker, _gateway, mut client) = connected(BrokerSpec::new(1).with_handler(sends_elsewhere));
    let mut seen: Vec<(String, i32)> = Vec::new();
    for version in [0, 3, 4, 6] {
        let response = client.call(&FindCoordinatorRequest::default(), version);
        let response = response.read();
        let found = response.coordinators.first().map(|found| (found.host.to_string(), found.port));
        seen.push(found.unwrap_or_else(|| (response.host.to_string(), response.port)));
    }
    let produce = ProduceRequest { acks: 1, ..Default::default() };
    assert!(client.call(&produce, 9).read().node_endpoints.is_empty());
    let response = client.call(&produce, 10);
    seen.extend(response.read().node_endpoints.iter().map(|node| (node.host.to_string(), node.port)));
    let fetch = |max_bytes| FetchRequest { max_bytes, ..Default::default() };
    assert!(client.call(&fetch(100), 15).read().node_endpoints.is_empty());
    let response = client.call(&fetch(100), 16);
    seen.extend(response.read().node_endpoints.iter().map(|node| (node.host.to_string(), node.port)));

    let local: SocketAddr = format!("{}:{}", seen[0].0, seen[0].1).parse().unwrap();
    assert!(local.ip().is_loopback() && i32::from(local.port()) != ELSEWHERE.1);
    assert_eq!(seen, vec![seen[0].clone(); 6]);

    // This response is too large to buffer, so the address is hidden and the records are unchanged.
    let response = client.call(&fetch(200 << 10), 17);
    let response = response.read();
    assert!(response.node_endpoints.is_empty());
    assert_eq!(response.responses[0].partitions[0].records.len(), 200 << 10);
}

#[test]
fn a_newer_brokers_versions_are_capped_to_those_the_gateway_can_read() {
    let newer = |request: &Request| {
        if !request.is::<ApiVersionsRequest<'_>>() {
            return None;
        }
        let row = |api_key, max_version| ApiVersion { api_key, min_version: 0, max_version };
        let response = ApiVersionsResponse { api_keys: vec![row(3, 99), row(18, 9)], ..Default::default() };
        if request.version <= 4 {
            return Some(request.respond(|w, version| response.encode(w, version)));
        }
        // This broker supports versions 5 to 9, but the gateway sends one that it does not support.
        assert_eq!(request.version, i16::MAX);
        Some(request.respond(|w, _| ApiVersionsResponse { error_code: 35, ..response }.encode(w, 0)))
    };
    let (_broker, _gateway, mut client) = connected(BrokerSpec::new(1).with_handler(newer));
    let offered = |response: &ApiVersionsResponse<'_>| {
        response.api_keys.iter().map(|row| (row.api_key, row.max_version)).collect::<Vec<_>>()
    };
    assert_eq!(offered(&client.call(&ApiVersionsRequest::default(), 4).read()), [(3, 13), (18, 4)]);

    use std::io::Write;
    let mut request = crate::broker::frame(&ApiVersionsRequest::default(), 4, 7);
    request[7] = 5;
    client.tcp.write_all(&request).unwrap();
    let frame = client.receive().unwrap();
    let response = ApiVersionsResponse::decode(&mut protocol::Reader::new(&frame[4..]), 0).unwrap();
    assert_eq!((response.error_code, offered(&response)), (35, vec![(3, 13), (18, 4)]));

    // A client that uses an unreadable version anyway is disconnected.
    let mut request = crate::broker::frame(&protocol::messages::MetadataRequest::default(), 13, 8);
    request[7] = 14;
    client.tcp.write_all(&request).unwrap();
    let _ = client.end();
}
