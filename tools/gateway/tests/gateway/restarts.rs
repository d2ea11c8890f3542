//! A port keeps leading to the same broker across restarts. If this breaks, running producers write to another cluster,
//! or find their broker's port closed.

use crate::broker::{Broker, BrokerSpec, Peers, Reply};
use crate::client::Client;
use gateway::{Gateway, Settings, StartError};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU8, Ordering};
use tempfile::TempDir;
use transport_quic::tls::Policy;

/// Below the ephemeral ports.
const PORT: u16 = 7310;

/// A state directory, and a loopback address that no other test uses.
struct Host {
    state: TempDir,
    ip: Ipv4Addr,
}

impl Host {
    fn new() -> Host {
        static NEXT: AtomicU8 = AtomicU8::new(2);
        crate::log::capture();
        let [.., high, low] = std::process::id().to_be_bytes();
        let ip = Ipv4Addr::new(127, high, low, NEXT.fetch_add(1, Ordering::Relaxed));
        Host { state: tempfile::tempdir().unwrap(), ip }
    }

    fn start(&self, port: u16, upstream: &str) -> Result<Gateway, StartError> {
        let upstream = gateway::parse_list(upstream)?;
        let settings = Settings { listen: format!("{}:{port}", self.ip).parse().unwrap(), ..Settings::new(upstream) };
        Gateway::start_for_clusters(settings, Policy::default(), Some(self.state.path()), &[])
    }
}

/// Brokers 1 and 2. Like brokers with SASL, they refuse the gateway's own Metadata request, which has version 1.
fn cluster() -> [Broker; 2] {
    let peers = Peers::default();
    [1, 2].map(|id| peers.spec(id).with_handler(|request| (request.version == 1).then_some(Reply::Reset)).start())
}

fn bootstrap(gateway: &Gateway) -> Vec<(i32, SocketAddr)> {
    Client::to(gateway.address()).cluster().1
}

/// Connects as a running client does, without bootstrapping.
fn check_ports(known: &[(i32, SocketAddr)]) {
    for (id, address) in known.iter().rev() {
        assert_eq!(Client::to(*address).cluster(), (*id, known.to_vec()));
    }
}

#[test]
fn neighbours_reopen_their_own_ports_in_any_order() {
    let (host, clusters) = (Host::new(), [cluster(), cluster()]);
    let start = |index: usize| host.start(PORT + index as u16, &clusters[index][0].url()).unwrap();
    let known = [0, 1].map(start).each_ref().map(bootstrap);
    let _restarted = [1, 0].map(|index| (start(index), check_ports(&known[index])));
}

#[test]
fn a_new_gateway_avoids_the_ports_of_a_stopped_one() {
    let (host, old, new) = (Host::new(), cluster(), cluster());
    let known = bootstrap(&host.start(PORT + 2, &old[0].url()).unwrap());
    let newcomer = host.start(PORT, &new[0].url()).unwrap();
    assert_eq!(bootstrap(&newcomer).iter().map(|(_, address)| address.port() - PORT).collect::<Vec<_>>(), [3, 6]);
    let _restarted = host.start(PORT + 2, &old[0].url()).unwrap();
    check_ports(&known);
}

#[test]
fn another_upstream_does_not_reopen_ports_to_the_old_cluster() {
    let (host, old, new) = (Host::new(), cluster(), cluster());
    let known = bootstrap(&host.start(PORT, &old[0].url()).unwrap());
    let gateway = host.start(PORT, &new[0].url()).unwrap();
    assert!(TcpStream::connect(known[0].1).is_err());
    assert_eq!(bootstrap(&gateway), known);
    assert_eq!(gateway.broker_at(known[1].1.port()).unwrap().port, new[1].address.port());
}

#[test]
fn reopened_ports_lead_only_to_the_recorded_cluster() {
    let (host, [first, second]) = (Host::new(), cluster());
    let upstream = format!("quic://{},quic://{}", first.address, second.address);
    let known = bootstrap(&host.start(PORT, &upstream).unwrap());
    let _stranger = crate::identity::replace(first);
    let _restarted = host.start(PORT, &upstream).unwrap();
    assert_eq!([0, 1].map(|index| Client::to(known[index].1).is_served()), [false, true]);
}

#[test]
fn a_port_is_not_moved_unless_that_can_be_recorded() {
    let (host, brokers) = (Host::new(), cluster());
    let _taken = TcpListener::bind((host.ip, PORT + 3)).unwrap();
    let gateway = host.start(PORT, &brokers[0].url()).unwrap();
    host.state.close().unwrap();
    let mut client = Client::to(gateway.address());
    client.send(&protocol::messages::MetadataRequest::default(), 9);
    assert!(client.receive().is_err());
    assert!(!crate::log::wait_for(&format!("port {} for broker 2 is taken", PORT + 3), 1).is_empty());
}

#[test]
fn a_corrupt_state_file_is_named() {
    let host = Host::new();
    let file = host.state.path().join(format!("{}:{PORT}.ports", host.ip));
    std::fs::write(&file, "upstream quic://a:1\nbroker 1\n").unwrap();
    let error = host.start(PORT, &BrokerSpec::new(1).start().url()).unwrap_err().to_string();
    assert!(error.contains(&format!("{}: the file is corrupt", file.display())), "{error}");
}
