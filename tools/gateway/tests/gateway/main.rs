//! Integration tests of the gateway between Kafka clients and mock brokers, over real sockets on loopback.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on fails")]

mod addresses;
mod broker;
mod client;
mod close;
mod identity;
mod large;
mod log;
mod losses;
mod restarts;
mod trust;

use broker::{Broker, BrokerSpec};
use client::Client;
use gateway::{Gateway, Settings};

/// One broker, a gateway to it, and a client of that gateway.
fn connected(spec: BrokerSpec) -> (Broker, Gateway, Client) {
    let broker = spec.start();
    let gateway = gateway(&[&broker]);
    let client = Client::to(gateway.address());
    (broker, gateway, client)
}

/// A gateway to brokers that are pinned by their fingerprints.
fn gateway(brokers: &[&Broker]) -> Gateway {
    let list: Vec<String> = brokers.iter().map(|broker| broker.pinned()).collect();
    started(&list.join(",")).expect("a gateway")
}

/// A gateway on ports that the system chooses.
fn started(upstream: &str) -> Result<Gateway, gateway::StartError> {
    log::capture();
    let upstream = gateway::parse_list(upstream)?;
    Gateway::start(Settings::new(upstream))
}
