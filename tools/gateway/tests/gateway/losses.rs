//! Brokers that stop, restart or are unreachable. If this breaks, clients hang, or one event floods the log.

use crate::broker::BrokerSpec;
use crate::client::Client;
use crate::{log, started};
use gateway::{LinkError, StartError};
use std::net::UdpSocket;

#[test]
fn a_lost_connection_is_logged_once_and_reopened() {
    let broker = BrokerSpec::new(1).start();
    let address = broker.address;
    let gateway = started(&format!("quic://{address}")).unwrap();
    let mut clients: Vec<Client> = (0..20).map(|_| Client::to(gateway.address())).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.cluster().0, 1));
    drop(broker);
    clients.iter_mut().for_each(|client| client.end().unwrap());
    let again = BrokerSpec { port: address.port(), ..BrokerSpec::new(1) }.start();
    assert_eq!(Client::to(gateway.address()).cluster().0, 1);
    let lost = log::lines(&format!("quic://{address}"));
    assert!(lost.len() == 1 && lost[0].contains("is lost"), "{lost:?}");
    drop(again);
}

/// Each case waits for the connect timeout of five seconds, so they run in parallel.
#[test]
fn an_unresponsive_broker_times_out() {
    std::thread::scope(|scope| {
        for case in
            [clients_are_closed_and_the_causes_named, another_upstream_is_used, an_in_process_gateway_fails_to_start]
        {
            scope.spawn(move || {
                let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
                case(&format!("quic://{}", silent.local_addr().unwrap()));
            });
        }
    });
}

fn clients_are_closed_and_the_causes_named(silent: &str) {
    let gateway = started(silent).unwrap();
    let mut clients: Vec<Client> = (0..10).map(|_| Client::to(gateway.address())).collect();
    clients.iter_mut().for_each(|client| client.end().unwrap());
    let lines = log::lines(silent);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].contains("within 5 s") && lines[0].contains("--transport quic"), "{lines:?}");
}

fn another_upstream_is_used(silent: &str) {
    let broker = BrokerSpec::new(1).start();
    let gateway = started(&format!("{silent},quic://{}", broker.address)).unwrap();
    assert_eq!(Client::to(gateway.address()).cluster().0, 1);
}

fn an_in_process_gateway_fails_to_start(silent: &str) {
    let error = in_process(silent, |_| true).unwrap_err();
    assert!(matches!(error, StartError::Link(LinkError::NoAnswer { .. })), "{error}");
}

#[test]
fn an_in_process_gateway_serves_only_its_own_clients() {
    let broker = BrokerSpec::new(1).start();
    let gateway = in_process(&broker.pinned(), |_| true).unwrap();
    let address = gateway.address();
    assert!(address.ip().is_loopback());
    assert_eq!(Client::to(address).cluster().0, 1);
    assert_eq!(gateway.broker_at(address.port()).unwrap().port, broker.address.port());
    let closed = in_process(&broker.pinned(), |_| false).unwrap();
    let mut stranger = Client::to(closed.address());
    stranger.send(&protocol::messages::MetadataRequest::default(), 1);
    assert!(stranger.receive().is_err());
}

fn in_process(upstream: &str, is_own: fn(std::net::SocketAddr) -> bool) -> Result<gateway::Gateway, StartError> {
    gateway::Gateway::start_in_process(gateway::Settings::new(gateway::parse_list(upstream)?), is_own)
}
