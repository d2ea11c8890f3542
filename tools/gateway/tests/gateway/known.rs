//! Only the broker that was meant is spoken to. If this breaks, whoever sits between could read and change everything.

use crate::broker::{Peers, Plan};
use crate::client::Client;
use crate::{connected, log, started};
use gateway::{Gateway, Settings};
use protocol::messages::MetadataRequest;
use transport_quic::tls::{Stores, Trusted};

#[test]
fn another_certificate_is_refused_with_both_fingerprints() {
    let (meant, other) = (Plan::new(1).start(), Plan::new(2).start());
    let hash = meant.fingerprint();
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
    let brokers = [1, 2].map(|id| peers.plan(id).start());
    let gateway = crate::gateway(&[&brokers[0]]);
    let (_, unlisted) = Client::to(gateway.address()).cluster().1[1];
    Client::to(unlisted).end().unwrap();
    let error = gateway.failure_at(unlisted.port()).unwrap().to_string();
    assert!(error.contains("List every broker"), "{error}");
}

#[test]
fn an_authority_answers_for_names() {
    log::keep();
    for (name, is_meant) in [("127.0.0.1", true), ("broker.example", false)] {
        let broker = Plan { name, ..Plan::new(1) }.start();
        let upstream = gateway::parse_list(&broker.url()).unwrap();
        let stores = Stores { identity: None, trusted: Some(Trusted::from_pem(broker.pem.as_bytes()).unwrap()) };
        let gateway =
            Gateway::start(Settings { listen: "localhost:0".parse().unwrap(), stores, ..Settings::new(upstream) })
                .unwrap();
        let mut client = Client::to(gateway.address());
        if is_meant {
            // Clients are told the host that was given.
            let answer = client.ask(&MetadataRequest::default(), 1);
            assert_eq!(answer.read().brokers[0].host, "localhost");
        } else {
            client.end().unwrap();
            let lines = log::wait_for(&broker.url(), 1);
            assert!(lines[0].contains("not valid for name"), "{lines:?}");
        }
    }
}

#[test]
fn what_speaks_something_else_is_named() {
    let (broker, _gateway, mut client) = connected(Plan { alpn: b"h3", ..Plan::new(1) });
    client.end().unwrap();
    let lines = log::wait_for(&broker.url(), 1);
    assert!(lines[0].contains("does not speak Kafka over QUIC"), "{lines:?}");
}
