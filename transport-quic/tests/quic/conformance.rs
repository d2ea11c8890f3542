//! The conformance suite, with the configuration of links between nodes.
#![expect(clippy::unwrap_used, reason = "a broken fixture should fail its test")]

use std::net::TcpListener;
use transport::conformance::Fixture;
use transport_quic::congestion::Congestion;
use transport_quic::tls::{Identity, NodeTls, Trusted, self_signed};
use transport_quic::{Linking, QuicBinding, Server};

transport::conformance_tests!(fixture());

fn fixture() -> Fixture {
    // After a slow handshake the dialer probes the same port over TCP, so the fixture must own that too.
    let bind_both = |_| {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        Some((transport_quic::bind(tcp.local_addr().unwrap(), 1).ok()?, tcp))
    };
    let (mut udp, tcp) = (0..100).find_map(bind_both).unwrap();

    let pem = self_signed(&["127.0.0.1".to_owned()]).unwrap().into_bytes();
    let (identity, trusted) = (Identity::from_pem(&pem, &pem).unwrap(), Trusted::from_pem(&pem).unwrap());
    let (tls, congestion) = (NodeTls { identity, trusted, checks_names: true }, Congestion::default());
    let server = Server::new(&[tls.server(false).unwrap()], 1, congestion, b"conformance");
    let binding = QuicBinding {
        shard: 0,
        server: Some((server.clone(), 0)),
        sockets: vec![(udp.sockets.remove(0), udp.address)],
        linking: Some(Linking { greetings: (None, tls.client().unwrap()), controller: server, congestion }),
        controller: None,
    };
    Fixture { guard: Box::new(tcp), ..Fixture::on_loopback(Box::new(binding), udp.address.port()) }
}
