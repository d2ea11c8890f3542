//! The gateway connects only to the intended broker. If this breaks, a man in the middle can read and change all
//! traffic.

use crate::broker::{BrokerSpec, Peers};
use crate::client::Client;
use crate::{connected, log, started};
use gateway::{Gateway, Settings};
use protocol::messages::MetadataRequest;
use transport_quic::tls::{Stores, Trusted};

#[test]
fn another_certificate_is_refused_with_both_fingerprints() {
    let (intended, other) = (BrokerSpec::new(1).start(), BrokerSpec::new(2).start());
    let hash = intended.fingerprint();
    let gateway = started(&format!("quic://{}#{hash}", other.address)).unwrap();
    let mut client = Client::to(gateway.address());
    client.end().unwrap();
    let lines = log::wait_for(&other.url(), 1);
    let got = other.fingerprint();
    assert!(lines[0].contains(&format!("its certificate is {got}, expected {hash}")), "{lines:?}");
}

#[test]
fn a_broker_whose_fingerprint_is_not_listed_is_refused_with_advice() {
    let peers = Peers::default();
    let brokers = [1, 2].map(|id| peers.spec(id).start());
    let gateway = crate::gateway(&[&brokers[0]]);
    let (_, unlisted) = Client::to(gateway.address()).cluster().1[1];
    Client::to(unlisted).end().unwrap();
    let error = gateway.failure_at(unlisted.port()).unwrap().to_string();
    assert!(error.contains("List every broker"), "{error}");
}

#[test]
fn a_ca_verifies_the_host_name() {
    log::capture();
    for (name, name_matches) in [("127.0.0.1", true), ("broker.example", false)] {
        let broker = BrokerSpec { name, ..BrokerSpec::new(1) }.start();
        let upstream = gateway::parse_list(&broker.url()).unwrap();
        let stores = Stores { identity: None, trusted: Some(Trusted::from_pem(broker.pem.as_bytes()).unwrap()) };
        let gateway =
            Gateway::start(Settings { listen: "localhost:0".parse().unwrap(), stores, ..Settings::new(upstream) })
                .unwrap();
        let mut client = Client::to(gateway.address());
        if name_matches {
            // The gateway advertises the host of its listen address as it was given.
            let response = client.call(&MetadataRequest::default(), 1);
            assert_eq!(response.read().brokers[0].host, "localhost");
        } else {
            client.end().unwrap();
            let lines = log::wait_for(&broker.url(), 1);
            assert!(lines[0].contains("not valid for name"), "{lines:?}");
        }
    }
}

#[test]
fn a_server_with_another_alpn_protocol_is_reported() {
    let (broker, _gateway, mut client) = connected(BrokerSpec { alpn: b"h3", ..BrokerSpec::new(1) });
    client.end().unwrap();
    let lines = log::wait_for(&broker.url(), 1);
    assert!(lines[0].contains("does not speak Kafka over QUIC"), "{lines:?}");
}
