//! Rewrites a response of every API that carries addresses.

use super::*;
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::{
    describe_cluster::DescribeClusterBroker, fetch, find_coordinator::Coordinator, metadata::MetadataResponseBroker,
    produce, share_acknowledge, share_fetch,
};

/// Encodes a response in every version from `from` on, rewrites it, and reads the resulting addresses with
/// `read_addresses`. If the addresses map to themselves, no byte may change.
fn check(
    key: ApiKey,
    from: i16,
    encode: impl Fn(&mut Writer, i16) -> Result<(), EncodeError>,
    read_addresses: impl Fn(&[u8], i16) -> Vec<(String, i32)>,
) {
    for version in readable(key).unwrap().iter().filter(|version| *version >= from) {
        let request = InFlight { key, version, correlation_id: 9 };
        let frame = framed(&request, |w| encode(w, version)).unwrap();
        let mut identity =
            |_: i32, host: &str, port: i32| Ok(LocalAddress { host: host.to_owned(), port: port as u16 });
        let got = rewritten(&request, &frame[4..], &mut identity).unwrap();
        assert_eq!(got, Some(frame.clone()), "{key:?} {version}");

        let mut to_local = |id: i32, host: &str, port: i32| {
            assert_eq!((host, port), ("far", 1));
            Ok(LocalAddress { host: "a.longer.host".to_owned(), port: 100 + id as u16 })
        };
        let got = rewritten(&request, &frame[4..], &mut to_local).unwrap().unwrap();
        let seen = read_addresses(request.body(&got[4..]).unwrap(), version);
        assert_eq!(seen, [("a.longer.host".to_owned(), 102)], "{key:?} {version}");
    }
}

fn unchanged(key: ApiKey, version: i16, encode: impl Fn(&mut Writer) -> Result<(), EncodeError>) {
    let request = InFlight { key, version, correlation_id: 9 };
    let frame = framed(&request, encode).unwrap();
    let mut never_called = |id: i32, _: &str, _: i32| panic!("{key:?}: broker {id}");
    let got = rewritten(&request, &frame[4..], &mut never_called).unwrap();
    assert!(got.is_none_or(|got| got == frame), "{key:?} {version}");
}

/// Reads the addresses from a response's list of brokers.
macro_rules! addresses {
    ($response:ty, $list:ident) => {
        |body: &[u8], version: i16| {
            let response = <$response>::decode(&mut Reader::new(body), version).unwrap();
            response.$list.iter().map(|broker| (broker.host.to_string(), broker.port)).collect()
        }
    };
}

#[test]
fn every_broker_of_a_cluster() {
    let brokers = vec![MetadataResponseBroker { node_id: 2, host: "far".into(), port: 1, rack: None }];
    let response = MetadataResponse { brokers, ..Default::default() };
    check(ApiKey::Metadata, 0, |w, version| response.encode(w, version), addresses!(MetadataResponse, brokers));

    let brokers = vec![DescribeClusterBroker { broker_id: 2, host: "far".into(), port: 1, ..Default::default() }];
    let mut response = DescribeClusterResponse { brokers, ..Default::default() };
    check(
        ApiKey::DescribeCluster,
        0,
        |w, version| response.encode(w, version),
        addresses!(DescribeClusterResponse, brokers),
    );
    response.endpoint_type = 2;
    unchanged(ApiKey::DescribeCluster, 1, |w| response.encode(w, 1));
}

#[test]
fn coordinators_that_were_found() {
    let single = FindCoordinatorResponse { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
    let found = Coordinator { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
    let several = FindCoordinatorResponse { coordinators: vec![found], ..Default::default() };
    let response = |version| if version < 4 { &single } else { &several };
    let read_addresses = |body: &[u8], version: i16| {
        let response = FindCoordinatorResponse::decode(&mut Reader::new(body), version).unwrap();
        match response.coordinators.first() {
            Some(found) => vec![(found.host.to_string(), found.port)],
            None => vec![(response.host.to_string(), response.port)],
        }
    };
    check(ApiKey::FindCoordinator, 0, |w, version| response(version).encode(w, version), read_addresses);

    let missing = FindCoordinatorResponse { error_code: 15, node_id: -1, port: -1, ..Default::default() };
    unchanged(ApiKey::FindCoordinator, 2, |w| missing.encode(w, 2));
    let missing = Coordinator { error_code: 15, node_id: -1, port: -1, ..Default::default() };
    let missing = FindCoordinatorResponse { coordinators: vec![missing], ..Default::default() };
    unchanged(ApiKey::FindCoordinator, 4, |w| missing.encode(w, 4));
}

#[test]
fn leaders_that_clients_are_sent_to() {
    macro_rules! endpoints {
        ($key:ident, $response:ident, $module:ident, $from:expr) => {
            let endpoint = $module::NodeEndpoint { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
            let response = $response { node_endpoints: vec![endpoint], ..Default::default() };
            check(ApiKey::$key, $from, |w, version| response.encode(w, version), addresses!($response, node_endpoints));
            unchanged(ApiKey::$key, $from, |w| $response::default().encode(w, $from));
            assert!(may_need_rewrite(ApiKey::$key, $from));
        };
    }
    endpoints!(Produce, ProduceResponse, produce, 10);
    endpoints!(Fetch, FetchResponse, fetch, 16);
    endpoints!(ShareFetch, ShareFetchResponse, share_fetch, 1);
    endpoints!(ShareAcknowledge, ShareAcknowledgeResponse, share_acknowledge, 1);
    assert!(!may_need_rewrite(ApiKey::Produce, 9) && !may_need_rewrite(ApiKey::Fetch, 15));
    assert!(!may_need_rewrite(ApiKey::DescribeQuorum, 2));
}

#[test]
fn versions_that_the_gateway_cannot_read_are_not_offered() {
    let row = |key, min_version, max_version| ApiVersion { api_key: key, min_version, max_version };
    let response = |error_code, api_keys| ApiVersionsResponse { error_code, api_keys, ..Default::default() };
    let lowered = |version: i16, response_version: i16, response: &ApiVersionsResponse<'_>| {
        let request = InFlight { key: ApiKey::ApiVersions, version, correlation_id: 9 };
        let frame = framed(&request, |w| response.encode(w, response_version)).unwrap();
        let mut never_called = |_: i32, _: &str, _: i32| panic!("there are no brokers in it");
        let got = rewritten(&request, &frame[4..], &mut never_called).unwrap();
        got.map(|got| {
            let response = ApiVersionsResponse::decode(&mut Reader::new(&got[8..]), response_version).unwrap();
            response.api_keys.iter().map(|row| (row.api_key, row.min_version, row.max_version)).collect::<Vec<_>>()
        })
    };
    let newer = vec![row(0, 0, 99), row(3, 0, 13), row(1, 99, 100), row(17, 0, 1), row(2, 1, 99), row(500, 0, 1)];
    let expect = vec![(0, 0, 13), (3, 0, 13), (17, 0, 1), (2, 1, 99), (500, 0, 1)];
    for version in 0..=4 {
        assert_eq!(lowered(version, version, &response(0, newer.clone())), Some(expect.clone()), "{version}");
    }
    assert_eq!(lowered(4, 4, &response(0, vec![row(3, 0, 13)])), None);
    // A request version that the broker does not support gets a response in version 0.
    assert_eq!(lowered(i16::MAX, 0, &response(35, vec![row(18, 0, 5)])), Some(vec![(18, 0, 4)]));
    assert_eq!(lowered(4, 0, &response(35, vec![row(18, 0, 3)])), None);
}
