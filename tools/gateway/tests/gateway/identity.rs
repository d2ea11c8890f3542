//! An address can come to serve another cluster. If this breaks, a running producer writes to the wrong cluster, or to
//! two.

use crate::broker::{Broker, BrokerSpec, Peers};
use crate::client::Client;
use crate::{log, started};
use gateway::{Gateway, Settings};
use transport_quic::tls::Policy;

fn east() -> [Broker; 2] {
    let peers = Peers::default();
    [1, 2].map(|id| peers.spec(id).start())
}

/// Broker 7 of the cluster "west" takes over the address.
pub(crate) fn replace(old: Broker) -> Broker {
    BrokerSpec { cluster_id: Some("west"), ..BrokerSpec::new(7) }.replace(old)
}

fn restricted(broker: &Broker, ids: &[&str]) -> Gateway {
    log::capture();
    let settings = Settings::new(gateway::parse_list(&broker.url()).unwrap());
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    Gateway::start_for_clusters(settings, Policy::default(), None, &ids).unwrap()
}

#[test]
fn an_advertised_address_in_another_cluster_is_refused_until_it_is_back() {
    let [first, second] = east();
    let gateway = restricted(&first, &[]);
    let port = Client::to(gateway.address()).cluster().1[1].1;
    let stranger = replace(second);
    (0..3).for_each(|_| assert!(!Client::to(port).is_served()));
    let lines = log::lines(&format!("quic://{} ", stranger.address));
    assert!(lines.len() == 1 && lines[0].contains("cluster west instead of east"), "{lines:?}");

    let _back = BrokerSpec::new(2).replace(stranger);
    assert_eq!(Client::to(port).cluster().0, 2);
}

#[test]
fn one_upstream_in_another_cluster_is_skipped() {
    let [first, second] = east();
    let gateway = started(&format!("quic://{},quic://{}", first.address, second.address)).unwrap();
    let mut client = Client::to(gateway.address());
    assert_eq!(client.cluster().0, 1);
    let _stranger = replace(first);
    client.end().unwrap();
    assert_eq!(Client::to(gateway.address()).cluster().0, 2);
}

#[test]
fn a_broker_restart_moves_no_client_to_another_upstreams_cluster() {
    let (east, west) =
        (BrokerSpec::new(1).start(), BrokerSpec { cluster_id: Some("west"), ..BrokerSpec::new(7) }.start());
    let gateway = started(&format!("quic://{},quic://{}", east.address, west.address)).unwrap();
    let mut client = Client::to(gateway.address());
    assert_eq!(client.cluster().0, 1);

    // A failed handshake stands in for the outage, and needs no timeout.
    let _unavailable = BrokerSpec { alpn: b"other", ..BrokerSpec::new(1) }.replace(east);
    client.end().unwrap();
    assert!(!Client::to(gateway.address()).is_served());
}

#[test]
fn a_failover_moves_all_clients_unless_the_cluster_is_not_listed() {
    for (allowed, follows) in [(&[][..], true), (&["east", "west"], true), (&["east"], false)] {
        let [first, _second] = east();
        let gateway = restricted(&first, allowed);
        let ports = Client::to(gateway.address()).cluster().1;
        let mut clients = [0, 1].map(|index| Client::to(ports[index].1));
        assert!(clients.iter_mut().all(Client::is_served));

        let _west = replace(first);
        clients[0].end().unwrap();
        assert_eq!(Client::to(ports[0].1).is_served(), follows, "{allowed:?}");
        assert_eq!(Client::to(gateway.address()).is_served(), follows, "{allowed:?}");
        assert_eq!(clients[1].is_served(), !follows, "{allowed:?}");
        assert_eq!(Client::to(ports[1].1).cluster().0, if follows { 7 } else { 2 }, "{allowed:?}");
    }
}

#[test]
fn a_client_that_knows_only_a_dead_broker_follows_a_failover() {
    let [first, second] = east();
    let gateway = restricted(&first, &[]);
    let mut client = Client::to(gateway.address());
    let port = client.cluster().1[1].1;

    let _unavailable = BrokerSpec { alpn: b"other", ..BrokerSpec::new(2) }.replace(second);
    let _west = replace(first);
    client.end().unwrap();
    assert_eq!(Client::to(port).cluster().0, 7);
}

#[test]
fn a_broker_without_an_id_is_refused_only_if_one_is_required() {
    let old = BrokerSpec { cluster_id: None, ..BrokerSpec::new(1) }.start();
    assert!(Client::to(restricted(&old, &[]).address()).is_served());
    assert!(!Client::to(restricted(&old, &["east"]).address()).is_served());
}
