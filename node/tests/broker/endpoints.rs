//! One port and one broker id per core (`core.endpoints`): the metadata that clients get, where their requests go, and
//! that the wrong core still serves a request. If this breaks, clients are sent to brokers that do not exist.

use crate::common::{Broker, Client, DRIVERS, refused, ringlog, ringlog_at, temp_dir};
use protocol::messages::{describe_cluster, find_coordinator, list_groups};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

const ENDPOINTS: &str = "core.endpoints=true";

fn start(data: &Path, driver: &str, shards: usize) -> Broker {
    Broker::start(data, &["--io", driver, "--shards", &shards.to_string(), "--override", ENDPOINTS])
}

/// The brokers' addresses and the leader of each partition of a topic, from a Metadata response.
fn brokers_and_leaders(client: &mut Client, topic: &str) -> (BTreeMap<i32, SocketAddr>, Vec<i32>) {
    let reply = client.ask(9, &requests::metadata(topic));
    let response = reply.read();
    let address = |host: &str, port: i32| format!("{host}:{port}").parse().expect("an address");
    let brokers = response.brokers.iter().map(|at| (at.node_id, address(&at.host, at.port))).collect();
    let partitions = response.topics[0].partitions.iter();
    let leaders = partitions.map(|partition| {
        assert_eq!(partition.replica_nodes, [partition.leader_id]);
        assert_eq!(partition.isr_nodes, [partition.leader_id]);
        partition.leader_id
    });
    (brokers, leaders.collect())
}

fn coordinator(client: &mut Client, group: &str) -> (i16, i32, i32) {
    let version = 3;
    let request = find_coordinator::FindCoordinatorRequest { key: group.to_owned().into(), ..Default::default() };
    let reply = client.ask(version, &request);
    let response = reply.read();
    (response.error_code, response.node_id, response.port)
}

#[test]
fn a_client_that_follows_its_metadata_causes_no_cross_shard_messages() {
    for driver in DRIVERS {
        let data = temp_dir();
        let broker = start(data.path(), driver, 2);
        let mut client = broker.client_with_topic("t", 6);
        let (brokers, leaders) = brokers_and_leaders(&mut client, "t");
        assert_eq!(brokers.keys().copied().collect::<Vec<_>>(), [1, 1_000_001]);
        assert_eq!(brokers[&1], broker.address, "core 0 is where the listener is");
        assert!([1, 1_000_001].iter().all(|core| leaders.iter().filter(|id| *id == core).count() == 3), "{leaders:?}");
        let mut clients: BTreeMap<i32, Client> = brokers.iter().map(|(id, at)| (*id, Client::connect(*at))).collect();
        for (id, at) in &brokers {
            assert_eq!(brokers_and_leaders(&mut Client::connect(*at), "t").0, brokers, "broker {id} says the same");
        }
        let done = broker.counted(2, || {
            for (partition, leader) in (0..).zip(&leaders) {
                let client = clients.get_mut(leader).expect("the leader is in the metadata");
                assert_eq!(client.produce("t", partition, &["near"]), (0, 0));
                assert_eq!(client.fetch("t", partition, 0), (0, vec!["near".to_owned()]));
            }
        });
        assert!(
            done.iter().all(|done| done["cross_shard_messages"] == 0 && done["produced_bytes"] > 0),
            "over {driver}: {done:?}"
        );
        let done = broker.counted(2, || {
            for (partition, leader) in (0..).zip(&leaders) {
                let (_, far) = clients.iter_mut().find(|(id, _)| *id != leader).expect("there are two");
                assert_eq!(far.produce("t", partition, &["far"]), (0, 1), "no NOT_LEADER");
            }
        });
        assert_eq!(
            done.iter().map(|done| done["cross_shard_messages"]).sum::<u64>(),
            12,
            "each crossed once, and back"
        );
        broker.stop();
    }
}

#[test]
fn groups_are_coordinated_and_listed_by_their_core() {
    let data = temp_dir();
    let broker = start(data.path(), "posix", 2);
    let mut client = broker.client_with_topic("t", 1);
    crate::common::until(|| coordinator(&mut client, "g0").0 == 0, "there is a coordinator");
    let (brokers, _) = brokers_and_leaders(&mut client, "__consumer_offsets");
    let mut by_core: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for at in 0..10 {
        let group = format!("g{at}");
        let (error, id, port) = coordinator(&mut client, &group);
        assert_eq!((error, port), (0, i32::from(brokers[&id].port())));
        client.commit_with_retries(&group, "t", 5);
        by_core.entry(id).or_default().push(group);
    }
    assert_eq!(by_core.len(), 2, "ten groups fall on both: {by_core:?}");
    for (id, groups) in &by_core {
        let reply = Client::connect(brokers[id]).ask(4, &list_groups::ListGroupsRequest::default());
        let response = reply.read();
        let mut listed: Vec<String> = response.groups.iter().map(|group| group.group_id.to_string()).collect();
        listed.sort_unstable();
        assert_eq!(&listed, groups, "of core {id}, each once over all cores");
    }
    let reply = client.ask(0, &describe_cluster::DescribeClusterRequest::default());
    let described = reply.read();
    let ids = described.brokers.iter().map(|broker| (broker.broker_id, broker.port));
    let ports = brokers.iter().map(|(id, at)| (*id, i32::from(at.port()))).collect();
    assert_eq!((described.controller_id, ids.collect::<Vec<_>>()), (1, ports));
    broker.stop();
}

#[test]
fn another_number_of_cores_serves_the_same_records() {
    let data = temp_dir();
    for (round, shards) in [2, 3, 1, 2].into_iter().enumerate() {
        let broker = start(data.path(), "posix", shards);
        let mut client = broker.client();
        if round == 0 {
            assert_eq!(client.create_topic("t", 6), 0);
        }
        let (brokers, leaders) = brokers_and_leaders(&mut client, "t");
        assert_eq!(brokers.len(), shards);
        for (partition, leader) in (0..).zip(leaders) {
            let mut client = Client::connect(brokers[&leader]);
            assert_eq!(client.produce("t", partition, &[&format!("round {round}")]), (0, round as i64));
            assert_eq!(client.fetch_all("t", partition), (0..=round).map(|r| format!("round {r}")).collect::<Vec<_>>());
        }
        broker.stop();
    }
}

#[test]
fn bad_combinations_stop_the_start() {
    for (args, message) in [
        (
            &["--override", "core.connection.moves=true"][..],
            "core.connection.moves=true: must be false with core.endpoints",
        ),
        (&["--override", "node.id=1000000"][..], "node.id is 1000000, and must be below 1000000"),
    ] {
        let data = temp_dir();
        let text = refused(ringlog(data.path(), &[args, &["--shards", "2", "--override", ENDPOINTS]].concat()));
        assert!(text.contains(message), "{text}");
    }
    let data = temp_dir();
    let text = refused(ringlog_at("127.0.0.1:65535", data.path(), &["--shards", "2", "--override", ENDPOINTS]));
    assert!(text.contains("needs the ports 65535 to 65536 for 2 cores"), "{text}");
}
