//! Records over QUIC are those over TCP, whatever the driver, the shard and the client's address.

use super::relay::Relay;
use super::{QUIC, gateway, printed, program};
use crate::common::{Broker, Client, EVERY_DRIVER, folder, refused};
use protocol::messages::MetadataRequest;
use std::net::SocketAddr;

#[test]
fn both_transports_serve_the_same_records_on_every_driver() {
    for (driver, congestion) in EVERY_DRIVER.into_iter().zip(["cubic", "rate", "rate", "rate"]) {
        let data = folder();
        let args = ["--transport", "tcp,quic", "--io", driver, "--shards", "2", "--congestion", congestion];
        let broker = Broker::start(data.path(), &args);
        let gateway = gateway(&printed(&broker)[0], &["--congestion", congestion]);
        let (mut tcp, mut quic, large) = (broker.client(), gateway.client(), "x".repeat(500_000));
        assert_eq!(quic.create_topic("t", 2), 0);
        for partition in 0..2 {
            assert_eq!(tcp.produce("t", partition, &["small"]), (0, 0), "{driver}");
            assert_eq!(quic.produce("t", partition, &[&large]), (0, 1), "{driver}");
            for client in [&mut tcp, &mut quic] {
                assert!(client.fetch_all("t", partition) == ["small", &large], "{driver}");
            }
        }
        broker.stop();
        assert!(quic.is_closed(), "{driver}");
        gateway.stop();
    }
}

#[test]
fn a_client_that_moves_in_mid_stream_notices_nothing_and_stays_on_its_shard() {
    let data = folder();
    let broker = Broker::start(data.path(), &["--transport", "quic", "--shards", "3"]);
    let relay = Relay::to(broker.address);
    let gateway = gateway(&format!("quic://{}", relay.address), &[]);
    let mut client = gateway.client();
    assert_eq!(client.create_topic("t", 1), 0);
    let values: Vec<String> = (0..10).map(|number| number.to_string().repeat(500_000)).collect();
    for (value, offset) in values.iter().zip(0..) {
        assert_eq!(client.produce("t", 0, &[value]), (0, offset));
    }
    assert!(client.fetch_all("t", 0) == values);
    assert!(relay.moves() >= 6, "{} moves", relay.moves());
    assert!(broker.counts(3).iter().all(|counts| counts["strays"] == 0), "the kernel steers by the connection id");
}

#[test]
fn a_broker_that_was_killed_is_known_again_and_says_that_connections_are_gone() {
    let data = folder();
    let broker = Broker::start(data.path(), &QUIC);
    let (known, address) = (printed(&broker), broker.address.to_string());
    let gateway = gateway(&known[0], &[]);
    let mut client = gateway.client();
    assert_eq!((client.create_topic("t", 1), client.produce("t", 0, &["kept"])), (0, (0, 0)));
    broker.kill();
    let mut again = program(&["--transport", "quic", "--listen", &address, "--data-dir"]);
    again.arg(data.path());
    let broker = Broker::spawn(again);
    assert_eq!(printed(&broker), known);
    client.ask_to_wait("t", 0, 0, 0);
    gateway.logged("as after a restart");
    assert!(client.is_closed());
    assert_eq!(gateway.client().fetch_all("t", 0), ["kept"]);
}

#[test]
fn a_second_broker_cannot_share_the_port() {
    let (data, other) = (folder(), folder());
    let broker = Broker::start(data.path(), &["--transport", "quic", "--shards", "2"]);
    let mut second = program(&["--transport", "quic", "--listen", &broker.address.to_string(), "--data-dir"]);
    second.arg(other.path());
    let said = refused(second);
    assert!(said.contains("UDP") && said.contains("Another process serves this port"), "{said}");
}

#[test]
fn cores_with_ports_of_their_own_are_each_reached() {
    let data = folder();
    let broker =
        Broker::start(data.path(), &["--transport", "quic", "--shards", "2", "--override", "core.endpoints=true"]);
    let gateway = gateway(&printed(&broker)[0], &[]);
    let answer = gateway.client().ask(1, &MetadataRequest::default());
    let reach =
        |port: i32| broker.shard_of(&mut Client::connect(SocketAddr::new(gateway.address.ip(), port as u16)), 2);
    assert_eq!(answer.read().brokers.iter().map(|core| reach(core.port)).collect::<Vec<_>>(), [0, 1]);
}
