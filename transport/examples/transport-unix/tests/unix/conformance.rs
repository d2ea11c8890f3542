//! The conformance suite.

use transport::conformance::Fixture;
use transport::{Listener, Plugin, Role};
use transport_unix::UnixSockets;

transport::conformance_tests!(fixture());

fn fixture() -> Fixture {
    let (dir, address) = (tempfile::tempdir().unwrap(), ([127, 0, 0, 1], 1).into());
    let listener = Listener { name: "PLAINTEXT".to_owned(), role: Role::Broker, address, requires_tls: false };
    let binding = UnixSockets { dir: dir.path().into() }.bind(&[listener], 1).unwrap().remove(0);

    let mut fixture = Fixture { guard: Box::new(dir), ..Fixture::on_loopback(binding, address.port()) };
    fixture.closed.port += 1;
    fixture
}
