//! Testcontainers starts Kafka's images with its own script, which calls programs in the image, and waits for a line of
//! output. Here the scripts of its modules run as ordinary processes, with the image's files in a temporary directory.
//! If this breaks, users' tests do not start with Ringlog's image.

use crate::common::{Broker, binary, succeeds, temp_dir};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging");

/// The variables that all modules set. Here the system chooses the ports.
const VARIABLES: [(&str, &str); 8] = [
    ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0,BROKER://127.0.0.1:0,CONTROLLER://0.0.0.0:9094"),
    ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
    ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_BROKER_ID", "1"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
    ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
];

const EXPORT_ADVERTISED: &str = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32768,BROKER://broker:9092\n";

/// The modules, with the steps of each script and what it waits for.
const MODULES: [(&str, &str, &str); 5] = [
    ("Java, KafkaContainer", "/etc/kafka/docker/run \n", "Transitioning from RECOVERY to RUNNING"),
    (
        "Java, ConfluentKafkaContainer and the older one",
        "echo '' > /etc/confluent/docker/ensure \n/etc/confluent/docker/run \n",
        "Transitioning from RECOVERY to RUNNING",
    ),
    (
        "Go",
        "source /etc/confluent/docker/bash-config\nsed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure\n\
         echo 'kafka-storage format --ignore-formatted -t \"$(kafka-storage random-uuid)\" -c /etc/kafka/kafka.properties' >> \
         /etc/confluent/docker/configure\necho '' > /etc/confluent/docker/ensure\n/etc/confluent/docker/configure\n\
         /etc/confluent/docker/launch",
        "Transitioning from RECOVERY to RUNNING",
    ),
    ("Rust, apache", "/etc/kafka/docker/run \n", "Kafka Server started"),
    (
        "Python",
        "echo 'clientPort=2181' > /etc/zookeeper.properties\nzookeeper-server-start /etc/zookeeper.properties &\n\
         . /etc/confluent/docker/bash-config\n/etc/confluent/docker/configure\n/etc/confluent/docker/launch",
        "[KafkaServer id=1] started",
    ),
];

/// Lays out the image's files under `root/etc` and its programs in `root/bin`.
fn image(root: &Path) {
    let places = Path::new(PACKAGING).join("container-places");
    succeeds(Command::new("sh").arg(places).arg(root));
    let programs = root.join("bin");
    fs::create_dir(&programs).expect("new");
    for name in ["ringlog", "kafka-storage", "zookeeper-server-start"] {
        symlink(binary(), programs.join(name)).expect("new");
    }
    symlink(Path::new(PACKAGING).join("container-start"), programs.join("container-start")).expect("new");
}

#[test]
fn every_module_starts_a_broker_by_its_own_script() {
    for (module, steps, awaited) in MODULES {
        let root = temp_dir();
        image(root.path());
        let script = root.path().join("start.sh");
        let here = format!("{}/etc/", root.path().display());
        fs::write(&script, format!("{EXPORT_ADVERTISED}{steps}").replace("/etc/", &here)).expect("new");
        // The script does not exec the broker. `timeout` forwards the signal to both processes, and kills both if the
        // test has failed.
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", "60", "bash"]).arg(&script).env_clear().envs(VARIABLES).stdin(Stdio::null());
        command.env("PATH", format!("{}/bin:/usr/bin:/bin", root.path().display()));
        command.env("KAFKA_LOG_DIRS", root.path().join("data"));
        command.env("KAFKA_METRICS_LISTENER", "127.0.0.1:0");
        let mut broker = Broker::spawn(command);
        assert!(broker.started.iter().any(|line| line.contains(awaited)), "{module}: {:#?}", broker.started);
        assert_eq!(broker.client().create_topic("t", 1), 0, "{module}");
        assert_eq!(broker.client().produce("t", 0, &["a"]), (0, 0), "{module}");
        broker.signal("TERM");
        broker.logged("stopped cleanly");
        broker.wait();
    }
}
