//! The settings of the `server.properties` files that ship with each version of Kafka and Confluent Platform. Each
//! starts with one warning and listens on every address, like the broker that it was written for.

use crate::common::{Broker, Client, temp_dir};
use crate::properties::with_file;
use crate::stock_properties::{KRAFT, KRAFT_4};
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, TcpStream};

/// The settings of Kafka 0.10, on which the later ZooKeeper files build.
const ZOOKEEPER: &str = "
broker.id=0
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kafka-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
zookeeper.connect=localhost:2181
zookeeper.connection.timeout.ms=6000
";

/// From 0.11 to 3.9, in which only a timeout changed.
const REPLICATION_FACTOR_1: &str = "
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
";

const CONFLUENT_5: &str = "
confluent.support.metrics.enable=true
confluent.support.customer.id=anonymous
confluent.license.topic.replication.factor=1
confluent.metadata.topic.replication.factor=1
";

const CONFLUENT_7: &str = "
confluent.license.topic.replication.factor=1
confluent.metadata.topic.replication.factor=1
confluent.security.event.logger.exporter.kafka.topic.replicas=1
confluent.balancer.enable=true
confluent.balancer.topic.replication.factor=1
";

const KRAFT_3: &str = "
controller.quorum.voters=1@localhost:9093
advertised.listeners=PLAINTEXT://localhost:9092
";

/// Free ports in place of the files' own.
const PORT: &str = "port=0";
const LISTENERS: &str = "listeners=PLAINTEXT://:0,CONTROLLER://:0";

#[test]
fn shipped_files_start_and_serve_every_address() {
    let has_ipv6 = skips::require(skips::Need::Ipv6);
    for (version, parts, free_port) in [
        ("0.10", &[ZOOKEEPER][..], PORT),
        ("0.11 to 3.9", &[ZOOKEEPER, REPLICATION_FACTOR_1], PORT),
        ("Confluent 5", &[ZOOKEEPER, REPLICATION_FACTOR_1, CONFLUENT_5], PORT),
        ("Confluent 7", &[ZOOKEEPER, REPLICATION_FACTOR_1, CONFLUENT_7], PORT),
        ("KRaft 3", &[KRAFT, KRAFT_3], LISTENERS),
        ("4", &[KRAFT, KRAFT_4], LISTENERS),
        ("Confluent 8", &[KRAFT, KRAFT_4, CONFLUENT_7], LISTENERS),
    ] {
        let parent = temp_dir();
        let (file, dirs) = (parent.path().join("server.properties"), format!("log.dirs={}", parent.path().display()));
        // Nothing can listen on port 0, so the broker joins no controller that happens to run on this machine.
        fs::write(&file, parts.concat().replace("localhost:2181", "127.0.0.1:0")).expect("writable");
        let args = ["--io", "posix", "--shards", "1", "--override", &dirs, "--override", free_port];
        let broker = Broker::spawn(with_file(&file, &args));
        let port = broker.address.port();
        let mut client = Client::connect((Ipv4Addr::LOCALHOST, port).into());
        assert_eq!(client.metadata("made"), (0, vec![0]), "{version}");
        assert!(!has_ipv6 || TcpStream::connect((Ipv6Addr::LOCALHOST, port)).is_ok(), "{version}: by IPv6");
        let warnings = broker.configuration_warnings();
        assert!(warnings.len() == 1 && warnings[0].contains("all addresses are served"), "{version}: {warnings:#?}");
        broker.stop();
    }
}

#[test]
fn a_failed_auto_creation_is_logged_once() {
    let parent = temp_dir();
    let (file, dirs) = (parent.path().join("server.properties"), format!("log.dirs={}", parent.path().display()));
    fs::write(&file, "listeners=PLAINTEXT://127.0.0.1:0\ndefault.replication.factor=3\n").expect("writable");
    let broker = Broker::spawn(with_file(&file, &["--shards", "1", "--override", &dirs]));
    let mut client = broker.client();
    for topic in ["a", "a", "b"] {
        assert_ne!(client.metadata(topic).0, 0, "it cannot be made");
    }
    let line = broker.logged("cannot be auto-created");
    assert!(line.contains("topic a") && line.contains("Set default.replication.factor=1"), "{line}");
    broker.signal("TERM");
    let rest = std::iter::repeat_with(|| broker.logged("")).take_while(|line| !line.contains("stopped cleanly"));
    assert_eq!(rest.filter(|line| line.contains("cannot be auto-created")).count(), 0, "once is enough");
}
