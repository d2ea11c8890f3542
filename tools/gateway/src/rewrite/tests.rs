//! Answers of every API that carries addresses, before and after.

use super::*;
use protocol::messages::api_versions::ApiVersion;
use protocol::messages::{
    describe_cluster::DescribeClusterBroker, fetch, find_coordinator::Coordinator, metadata::MetadataResponseBroker,
    produce, share_acknowledge, share_fetch,
};

/// Encodes an answer in every version from `from` on, has it rewritten, and gives what comes out to `see`. With addresses that stay
/// the same, every byte must stay.
fn check(
    key: ApiKey,
    from: i16,
    encode: impl Fn(&mut Writer, i16) -> Result<(), EncodeError>,
    see: impl Fn(&[u8], i16) -> Vec<(String, i32)>,
) {
    for version in readable(key).unwrap().iter().filter(|version| *version >= from) {
        let request = InFlight { key, version, correlation_id: 9 };
        let frame = framed(&request, |w| encode(w, version)).unwrap();
        let mut same = |_: i32, host: &str, port: i32| Ok(Local { host: host.to_owned(), port: port as u16 });
        let got = rewritten(&request, &frame[4..], &mut same).unwrap();
        assert_eq!(got, Some(frame.clone()), "{key:?} {version}");

        let mut here = |id: i32, host: &str, port: i32| {
            assert_eq!((host, port), ("far", 1));
            Ok(Local { host: "a.longer.host".to_owned(), port: 100 + id as u16 })
        };
        let got = rewritten(&request, &frame[4..], &mut here).unwrap().unwrap();
        let seen = see(request.body(&got[4..]).unwrap(), version);
        assert_eq!(seen, [("a.longer.host".to_owned(), 102)], "{key:?} {version}");
    }
}

fn unchanged(key: ApiKey, version: i16, encode: impl Fn(&mut Writer) -> Result<(), EncodeError>) {
    let request = InFlight { key, version, correlation_id: 9 };
    let frame = framed(&request, encode).unwrap();
    let mut nobody = |id: i32, _: &str, _: i32| panic!("{key:?}: broker {id}");
    let got = rewritten(&request, &frame[4..], &mut nobody).unwrap();
    assert!(got.is_none_or(|got| got == frame), "{key:?} {version}");
}

/// The addresses of a list of brokers.
macro_rules! places {
    ($answer:ty, $list:ident) => {
        |body: &[u8], version: i16| {
            let answer = <$answer>::decode(&mut Reader::new(body), version).unwrap();
            answer.$list.iter().map(|broker| (broker.host.to_string(), broker.port)).collect()
        }
    };
}

#[test]
fn every_broker_of_a_cluster() {
    let brokers = vec![MetadataResponseBroker { node_id: 2, host: "far".into(), port: 1, rack: None }];
    let answer = MetadataResponse { brokers, ..Default::default() };
    check(ApiKey::Metadata, 0, |w, version| answer.encode(w, version), places!(MetadataResponse, brokers));

    let brokers = vec![DescribeClusterBroker { broker_id: 2, host: "far".into(), port: 1, ..Default::default() }];
    let mut answer = DescribeClusterResponse { brokers, ..Default::default() };
    check(
        ApiKey::DescribeCluster,
        0,
        |w, version| answer.encode(w, version),
        places!(DescribeClusterResponse, brokers),
    );
    answer.endpoint_type = 2;
    unchanged(ApiKey::DescribeCluster, 1, |w| answer.encode(w, 1));
}

#[test]
fn coordinators_that_were_found() {
    let single = FindCoordinatorResponse { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
    let found = Coordinator { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
    let several = FindCoordinatorResponse { coordinators: vec![found], ..Default::default() };
    let answer = |version| if version < 4 { &single } else { &several };
    let see = |body: &[u8], version: i16| {
        let answer = FindCoordinatorResponse::decode(&mut Reader::new(body), version).unwrap();
        match answer.coordinators.first() {
            Some(found) => vec![(found.host.to_string(), found.port)],
            None => vec![(answer.host.to_string(), answer.port)],
        }
    };
    check(ApiKey::FindCoordinator, 0, |w, version| answer(version).encode(w, version), see);

    let missing = FindCoordinatorResponse { error_code: 15, node_id: -1, port: -1, ..Default::default() };
    unchanged(ApiKey::FindCoordinator, 2, |w| missing.encode(w, 2));
    let missing = Coordinator { error_code: 15, node_id: -1, port: -1, ..Default::default() };
    let missing = FindCoordinatorResponse { coordinators: vec![missing], ..Default::default() };
    unchanged(ApiKey::FindCoordinator, 4, |w| missing.encode(w, 4));
}

#[test]
fn leaders_that_clients_are_sent_to() {
    macro_rules! endpoints {
        ($key:ident, $answer:ident, $module:ident, $from:expr) => {
            let endpoint = $module::NodeEndpoint { node_id: 2, host: "far".into(), port: 1, ..Default::default() };
            let answer = $answer { node_endpoints: vec![endpoint], ..Default::default() };
            check(ApiKey::$key, $from, |w, version| answer.encode(w, version), places!($answer, node_endpoints));
            unchanged(ApiKey::$key, $from, |w| $answer::default().encode(w, $from));
            assert!(is_looked_into(ApiKey::$key, $from));
        };
    }
    endpoints!(Produce, ProduceResponse, produce, 10);
    endpoints!(Fetch, FetchResponse, fetch, 16);
    endpoints!(ShareFetch, ShareFetchResponse, share_fetch, 1);
    endpoints!(ShareAcknowledge, ShareAcknowledgeResponse, share_acknowledge, 1);
    assert!(!is_looked_into(ApiKey::Produce, 9) && !is_looked_into(ApiKey::Fetch, 15));
    assert!(!is_looked_into(ApiKey::DescribeQuorum, 2));
}

#[test]
fn versions_that_the_gateway_cannot_read_are_not_offered() {
    let row = |key, min_version, max_version| ApiVersion { api_key: key, min_version, max_version };
    let answer = |error_code, api_keys| ApiVersionsResponse { error_code, api_keys, ..Default::default() };
    let lowered = |version: i16, said: i16, answer: &ApiVersionsResponse<'_>| {
        let request = InFlight { key: ApiKey::ApiVersions, version, correlation_id: 9 };
        let frame = framed(&request, |w| answer.encode(w, said)).unwrap();
        let mut nobody = |_: i32, _: &str, _: i32| panic!("there are no brokers in it");
        let got = rewritten(&request, &frame[4..], &mut nobody).unwrap();
        got.map(|got| {
            let answer = ApiVersionsResponse::decode(&mut Reader::new(&got[8..]), said).unwrap();
            answer.api_keys.iter().map(|row| (row.api_key, row.min_version, row.max_version)).collect::<Vec<_>>()
        })
    };
    let newer = vec![row(0, 0, 99), row(3, 0, 13), row(1, 99, 100), row(17, 0, 1), row(2, 1, 99), row(500, 0, 1)];
    let expect = vec![(0, 0, 13), (3, 0, 13), (17, 0, 1), (2, 1, 99), (500, 0, 1)];
    for version in 0..=4 {
        assert_eq!(lowered(version, version, &answer(0, newer.clone())), Some(expect.clone()), "{version}");
    }
    assert_eq!(lowered(4, 4, &answer(0, vec![row(3, 0, 13)])), None);
    // What is unknown to the broker is answered in version 0.
    assert_eq!(lowered(i16::MAX, 0, &answer(35, vec![row(18, 0, 5)])), Some(vec![(18, 0, 4)]));
    assert_eq!(lowered(4, 0, &answer(35, vec![row(18, 0, 3)])), None);
}
