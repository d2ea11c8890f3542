//! Brokers that go away, come back, or never were there. If this breaks, clients hang, or the log is full of one event.

use crate::broker::Plan;
use crate::client::Client;
use crate::{log, started};
use gateway::{LinkError, StartError};
use std::net::UdpSocket;

#[test]
fn a_lost_connection_is_said_once_and_made_again() {
    let broker = Plan::new(1).start();
    let address = broker.address;
    let gateway = started(&format!("quic://{address}")).unwrap();
    let mut clients: Vec<Client> = (0..20).map(|_| Client::to(gateway.address())).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.cluster().0, 1));
    drop(broker);
    clients.iter_mut().for_each(|client| client.end().unwrap());
    let again = Plan { port: address.port(), ..Plan::new(1) }.start();
    assert_eq!(Client::to(gateway.address()).cluster().0, 1);
    let lost = log::lines(&format!("quic://{address}"));
    assert!(lost.len() == 1 && lost[0].contains("is lost"), "{lost:?}");
    drop(again);
}

/// Who waits for a broker that does not answer waits for five seconds, so all of them wait at once.
#[test]
fn a_broker_that_does_not_answer() {
    std::thread::scope(|scope| {
        for case in
            [clients_are_closed_and_the_causes_named, another_given_broker_will_do, a_programs_own_gateway_fails]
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

fn another_given_broker_will_do(silent: &str) {
    let broker = Plan::new(1).start();
    let gateway = started(&format!("{silent},quic://{}", broker.address)).unwrap();
    assert_eq!(Client::to(gateway.address()).cluster().0, 1);
}

fn a_programs_own_gateway_fails(silent: &str) {
    let error = own(silent, |_| true).unwrap_err();
    assert!(matches!(error, StartError::Link(LinkError::NoAnswer { .. })), "{error}");
}

#[test]
fn a_program_can_have_a_gateway_of_its_own() {
    let broker = Plan::new(1).start();
    let gateway = own(&broker.pinned(), |_| true).unwrap();
    let address = gateway.address();
    assert!(address.ip().is_loopback());
    assert_eq!(Client::to(address).cluster().0, 1);
    assert_eq!(gateway.broker_at(address.port()).unwrap().port, broker.address.port());
    let closed = own(&broker.pinned(), |_| false).unwrap();
    let mut stranger = Client::to(closed.address());
    stranger.send(&protocol::messages::MetadataRequest::default(), 1);
    assert!(stranger.receive().is_err());
}

fn own(upstream: &str, is_own: fn(std::net::SocketAddr) -> bool) -> Result<gateway::Gateway, StartError> {
    gateway::Gateway::start_own(gateway::Settings::new(gateway::parse_list(upstream)?), is_own)
}
