//! The conformance suite, in plaintext and over TLS.
#![expect(clippy::unwrap_used, reason = "a broken fixture should fail its test")]

use security::Keys;
use security::listener::Certificates;
use security::tls::config::{Acceptor, Connector};
use security::tls::{Identity, Stores, Trusted, self_signed};
use transport::Role;
use transport::conformance::Fixture;
use transport_tcp::TcpBinding;

fn fixture(tls: Option<Acceptor>) -> Fixture {
    let socket = transport_tcp::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port();
    Fixture::on_loopback(Box::new(TcpBinding(vec![(Role::Broker, socket, tls)])), port)
}

fn tls_fixture() -> Fixture {
    let pem = self_signed(&["127.0.0.1".to_owned()]).unwrap().into_bytes();
    let stores = Stores { identity: Identity::from_pem(&pem, &pem).ok(), trusted: Trusted::from_pem(&pem).ok() };
    let settings = Default::default();
    let acceptor = Acceptor::read(Keys::new(&settings), &stores, Certificates::Required, &mut Vec::new()).unwrap();
    Fixture { tls: Some(Connector::with(Keys::new(&settings), &stores).unwrap()), ..fixture(Some(acceptor)) }
}

mod plaintext {
    transport::conformance_tests!(super::fixture(None));
}

mod tls {
    transport::conformance_tests!(super::tls_fixture());
}
