//! Kafka clients and brokers with a gateway between them: real sockets on loopback, brokers that answer what a test has written down.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on fails")]

mod addresses;
mod broker;
mod client;
mod ends;
mod identity;
mod known;
mod large;
mod log;
mod losses;
mod restarts;

use broker::{Broker, Plan};
use client::Client;
use gateway::{Gateway, Settings};

/// One broker, a gateway to it, and a client of that gateway.
fn connected(plan: Plan) -> (Broker, Gateway, Client) {
    let broker = plan.start();
    let gateway = gateway(&[&broker]);
    let client = Client::to(gateway.address());
    (broker, gateway, client)
}

/// A gateway to brokers that are known by their fingerprints.
fn gateway(brokers: &[&Broker]) -> Gateway {
    let list: Vec<String> = brokers.iter().map(|broker| broker.pinned()).collect();
    started(&list.join(",")).expect("a gateway")
}

/// A gateway on ports that the system chooses.
fn started(upstream: &str) -> Result<Gateway, gateway::StartError> {
    log::keep();
    let upstream = gateway::parse_list(upstream)?;
    Gateway::start(Settings::new(upstream))
}
