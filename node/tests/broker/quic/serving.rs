//! QUIC serves the same records as TCP, whatever the driver, the shard and the client's address.

use super::relay::Relay;
use super::{QUIC, gateway, printed};
use crate::common::{Broker, Client, EVERY_DRIVER, batch_of, output, program, refused, ringlog_at, temp_dir, until};
use protocol::messages::MetadataRequest;
use std::io::Write;
use std::net::SocketAddr;

#[test]
fn both_transports_serve_the_same_records_on_every_driver() {
    for (driver, congestion) in EVERY_DRIVER.into_iter().zip(["cubic", "rate", "rate", "rate"]) {
        let args = ["--transport", "tcp,quic", "--io", driver, "--shards", "2", "--congestion", congestion];
        let broker = Broker::fresh(&args);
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
fn a_gateway_verifies_the_cluster_id_without_sasl_credentials() {
    let data = temp_dir();
    let settings =
        ["--override=listeners=SASL_PLAINTEXT://127.0.0.1:0", "--override=sasl.enabled.mechanisms=SCRAM-SHA-512"];
    let mut command = program(&[QUIC, settings].concat());
    command.arg("--data-dir").arg(data.path());
    let broker = Broker::spawn(command);
    let meta = std::fs::read_to_string(data.path().join("meta.properties")).unwrap();
    let id = meta.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap();

    let upstream = &printed(&broker)[0];
    gateway(upstream, &["--cluster-id", &format!("-other, {id}")]).logged(&format!("serving cluster {id}"));
    let wrong = gateway(upstream, &["--cluster-id", "other"]);
    wrong.logged(&format!("it belongs to cluster {id}, but --cluster-id is other"));
    assert!(wrong.client().is_closed());
}

#[test]
fn a_nat_rebinding_is_transparent_and_keeps_the_shard() {
    let broker = Broker::fresh(&["--transport", "quic", "--shards", "3"]);
    let relay = Relay::to(broker.address);
    let gateway = gateway(&format!("quic://{}", relay.address), &[]);
    let mut client = gateway.client_with_topic("t", 1);
    let values: Vec<String> = (0..10).map(|number| number.to_string().repeat(500_000)).collect();
    client.produce_each("t", 0..10, |offset| values[offset as usize].clone());
    assert!(client.fetch_all("t", 0) == values);
    assert!(relay.moves() >= 6, "{} moves", relay.moves());
    assert!(broker.counts(3).iter().all(|counts| counts["strays"] == 0), "the kernel steers by the connection id");
}

#[test]
fn a_restarted_broker_keeps_its_fingerprint_and_resets_old_connections() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &QUIC);
    let (known, address) = (printed(&broker), broker.address.to_string());
    // The relay passes no ICMP, which would reveal the kill before the restart does.
    let relay = Relay::to(broker.address);
    let gateway = gateway(&known[0].replace(&address, &relay.address.to_string()), &[]);
    let mut client = gateway.client_with_batch("t", &["kept"]);
    broker.kill();
    let broker = Broker::spawn(ringlog_at(&address, data.path(), &QUIC));
    assert_eq!(printed(&broker), known);
    client.send_long_poll("t", 0, 0, 0);
    gateway.logged("as after a restart");
    assert!(client.is_closed());
    assert_eq!(gateway.client().fetch_all("t", 0), ["kept"]);
}

#[test]
fn a_killed_broker_is_detected_without_a_timeout() {
    let broker = Broker::fresh(&QUIC);
    let gateway = gateway(&printed(&broker)[0], &[]);
    let mut client = gateway.client_with_topic("t", 1);
    broker.kill();
    gateway.logged("is lost (its host reports that the UDP port is closed)");
    assert!(client.is_closed() && Client::connect(gateway.address).is_closed());
    gateway.logged(": its host reports that the UDP port is closed");
}

#[test]
fn a_second_broker_cannot_share_the_port() {
    let (data, other) = (temp_dir(), temp_dir());
    let broker = Broker::start(data.path(), &["--transport", "quic", "--shards", "2"]);
    let message = refused(ringlog_at(&broker.address.to_string(), other.path(), &QUIC));
    assert!(message.contains("UDP") && message.contains("Another process is using this port"), "{message}");
}

#[test]
fn cores_with_ports_of_their_own_are_each_reached() {
    let broker = Broker::fresh(&["--transport", "quic", "--shards", "2", "--override", "core.endpoints=true"]);
    let gateway = gateway(&printed(&broker)[0], &[]);
    let reply = gateway.client().ask(1, &MetadataRequest::default());
    let reach =
        |port: i32| broker.shard_of(&mut Client::connect(SocketAddr::new(gateway.address.ip(), port as u16)), 2);
    assert_eq!(reply.read().brokers.iter().map(|core| reach(core.port)).collect::<Vec<_>>(), [0, 1]);
}

#[test]
fn a_command_delivers_its_records_and_closes_its_connections_before_it_exits() {
    let (data, files) = (temp_dir(), temp_dir());
    let broker = Broker::start(data.path(), &["--transport", "tcp,quic", "--override", "max.connections.per.ip=6"]);
    let lines = files.path().join("lines");
    std::fs::write(&lines, "record\n".repeat(1_000)).unwrap();
    for _ in 0..7 {
        let mut produce = program(&["produce", "t", "--acks", "0", "-b", &printed(&broker)[0]]);
        let (code, _, stderr) = output(produce.stdin(std::fs::File::open(&lines).unwrap()));
        assert_eq!(code, 0, "{stderr}");
        assert_eq!(stderr.matches("using acks=1").count(), 1, "{stderr}");
    }
    // With acks=0 the command does not wait for the flush that makes its records visible.
    let mut client = broker.client();
    until(|| client.list_offset("t", 0, -1) == (0, 7_000), "all records are stored");
}

#[test]
fn requests_sent_before_a_connection_reset_are_processed() {
    let broker = Broker::fresh(&QUIC);
    let gateway = gateway(&printed(&broker)[0], &[]);
    let mut resetting = gateway.client_with_topic("t", 1);
    let frame = resetting.produce_frame(9, "t", 0, &batch_of(&["record"]));
    // Closing a socket with an unread response sends a TCP reset.
    resetting.stream.write_all(&frame).unwrap();
    resetting.stream.peek(&mut [0]).unwrap();
    resetting.stream.write_all(&frame.repeat(49)).unwrap();
    drop(resetting);
    let mut client = gateway.client();
    until(|| client.list_offset("t", 0, -1) == (0, 50), "all records are stored");
}

#[test]
fn commands_name_the_broker_and_not_their_own_gateway() {
    let broker = Broker::fresh(&QUIC);
    let address = format!("QUIC://{}", broker.address);
    let output = program(&["kafka-broker-api-versions", "--bootstrap-server", &address]).output().unwrap();
    assert!(output.stdout.starts_with(format!("{} (id: ", broker.address).as_bytes()), "{output:?}");
}
