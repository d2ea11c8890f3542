//! The environment variables of containers and service managers, through the binary. Their mapping to settings is
//! tested with the configuration code.

use crate::common::{Broker, HANG_TIMEOUT, output, program, reserve, ringlog, temp_dir};
use std::os::unix::net::UnixDatagram;
use std::process::Command;

/// The binary without arguments, with these variables.
fn with(variables: &[(&str, &str)]) -> Command {
    let mut command = program(&[]);
    command.envs(variables.iter().copied());
    command
}

#[test]
fn a_container_is_set_up_by_its_variables() {
    const CLUSTER: &str = "4L6g3nShT-eMCtK--X86sw";
    let parent = temp_dir();
    let data = parent.path().join("data");
    let variables = [
        ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_LOG_DIRS", data.to_str().expect("a plain path")),
        ("KAFKA_CFG_NUM_PARTITIONS", "3"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
        ("CLUSTER_ID", CLUSTER),
    ];
    let broker = Broker::spawn(with(&variables));
    assert!(broker.started.join("\n").contains(CLUSTER), "{:#?}", broker.started);
    assert_eq!(broker.client().metadata("made"), (0, vec![0, 1, 2]));
    let warnings = broker.configuration_warnings();
    assert!(warnings.is_empty(), "{warnings:?}");
    broker.stop();
    let variables = [variables[0], variables[1], ("CLUSTER_ID", "MkU3OEVBNTcwNTJENDM2Qg")];
    let broker = Broker::spawn(with(&variables));
    assert!(broker.logged("CLUSTER_ID").contains(CLUSTER));
    broker.stop();
}

#[test]
fn the_service_manager_is_notified_of_readiness_and_shutdown() {
    let data = temp_dir();
    let path = data.path().join("notify");
    let manager = UnixDatagram::bind(&path).expect("a new name");
    manager.set_read_timeout(Some(HANG_TIMEOUT)).expect("it is not zero");
    let next_notification = || {
        let mut bytes = [0; 64];
        let length = manager.recv(&mut bytes).expect("something is said in time");
        String::from_utf8_lossy(&bytes[..length]).into_owned()
    };
    let mut command = ringlog(&data.path().join("data"), &[]);
    command.env("NOTIFY_SOCKET", &path);
    let broker = Broker::spawn(command);
    assert_eq!(next_notification(), "READY=1");
    assert_eq!(broker.client().create_topic("t", 1), 0);
    broker.signal("TERM");
    assert_eq!(next_notification(), "STOPPING=1");
    broker.logged("stopped cleanly");
}

/// The `KAFKA_*` variables that `packaging/container-start` passes on. A link named `ringlog` runs `env`, which prints
/// them.
fn exported_variables(variables: &[(&str, &str)], args: &[&str]) -> Vec<String> {
    let programs = temp_dir();
    std::os::unix::fs::symlink("/usr/bin/env", programs.path().join("ringlog")).expect("a new name");
    let path = format!("{}:/usr/bin:/bin", programs.path().display());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/container-start");
    let mut command = Command::new("sh");
    command.arg(script).args(args).env_clear().env("PATH", path).envs(variables.iter().copied());
    let (_, text, _) = output(&mut command);
    let mut lines: Vec<String> = text.lines().filter(|line| line.starts_with("KAFKA_")).map(str::to_owned).collect();
    lines.sort();
    lines
}

#[test]
fn a_container_defaults_log_dirs_and_listeners_unless_they_are_set() {
    const DATA: &str = "KAFKA_LOG_DIRS=/var/lib/ringlog";
    let defaults = ["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092", "KAFKA_LISTENERS=PLAINTEXT://:9092", DATA];
    assert_eq!(exported_variables(&[], &[]), defaults);
    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092");
    assert_eq!(exported_variables(&[advertised], &[]), ["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092", DATA]);
    let log_dirs = ("KAFKA_CFG_LOG_DIRS", "/data");
    assert_eq!(exported_variables(&[log_dirs, advertised], &[])[1], "KAFKA_CFG_LOG_DIRS=/data");
    assert!(exported_variables(&[], &["env"]).is_empty(), "a command is no broker");
}

#[test]
fn the_advice_for_an_open_listener_fits_where_the_container_runs() {
    // This stands in for a container's host name: the broker treats it as a name, and it resolves to loopback without
    // DNS.
    const NAME: &str = "127.1";
    let held = [reserve(), reserve()];
    let [port, outside] = held.each_ref().map(|(_, address)| address.rsplit(':').next().expect("a port"));
    let listeners = format!("INTERNAL://:0,HOST://:{port}");
    let published = format!("as in 127.0.0.1:{outside}:{port}, closes it");
    for (host, kubernetes, advice) in [
        ("localhost", None, published.as_str()),
        (NAME, None, "publishing ports only on 127.0.0.1 closes it"),
        ("localhost", Some("127.0.0.1"), "; a NetworkPolicy can limit which pods connect, and"),
    ] {
        let data = temp_dir();
        let mut command = with(&[
            ("RINGLOG_CONTAINER", "1"),
            ("KAFKA_LOG_DIRS", data.path().to_str().expect("a plain path")),
            ("KAFKA_LISTENERS", &listeners),
            ("KAFKA_ADVERTISED_LISTENERS", &format!("INTERNAL://{NAME}:0,HOST://{host}:{outside}")),
            ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "INTERNAL:PLAINTEXT,HOST:PLAINTEXT"),
            ("KAFKA_METRICS_LISTENER", "127.0.0.1:0"),
            ("KAFKA_ADMIN_LISTENER", "127.0.0.1:0"),
        ]);
        command.env_remove("KUBERNETES_SERVICE_HOST").envs(kubernetes.map(|host| ("KUBERNETES_SERVICE_HOST", host)));
        let broker = Broker::spawn(command);
        let warning = broker.logged("all addresses are served");
        assert!(warning.contains(advice), "{warning}");
        broker.stop();
    }
}
