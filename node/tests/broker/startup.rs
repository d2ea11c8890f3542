//! The startup banner, and the reasons for refusing to start. Each error says what is wrong, where, and what to do.

use crate::common::{Broker, assert_contains, output, program, refused, ringlog, ringlog_at, temp_dir, unprivileged};
use std::fs;
use std::os::unix::fs::PermissionsExt;

#[test]
fn the_banner_shows_address_directory_driver_and_durability() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &["--io", "posix", "--shards", "1"]);
    let text = broker.started.join("\n");
    let path = data.path().canonicalize().expect("it exists").display().to_string();
    assert_contains(&text, &[&broker.address.to_string(), &path, "posix (asked for with --io)", "1 shard", "fsync"]);
    assert!(broker.started.last().is_some_and(|line| line.starts_with("ready: ")));
}

#[test]
fn the_advertised_address_comes_before_the_ready_line() {
    let data = temp_dir();
    let mut command = program(&["--shards", "1", "--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override"]);
    command.args(["advertised.listeners=PLAINTEXT://localhost:0", "--data-dir"]).arg(data.path());
    let broker = Broker::spawn(command);
    let (bound, port) = (broker.address, broker.address.port());
    let expect = [
        format!("advertised: clients must be able to reach localhost:{port}"),
        format!("ready: Kafka clients can connect to {bound} (0 topics, 0 partitions)"),
    ];
    assert!(broker.started.ends_with(&expect), "{:?}", broker.started);
}

#[test]
fn describe_configs_reports_the_log_directory() {
    let parent = temp_dir();
    let data = parent.path().join("data");
    let broker = Broker::start(&data, &[]);
    let at = broker.address.to_string();
    let (_, reported, _) = output(&mut program(&["configs", "describe", "broker", "1", "--all", "-b", &at]));
    for key in ["log.dir ", "log.dirs "] {
        let line = reported.lines().find(|line| line.starts_with(key)).unwrap_or_default();
        assert!(line.contains(&data.display().to_string()), "{key}: {line:?}");
    }
    let backlog = std::fs::read_to_string("/proc/sys/net/core/somaxconn").expect("Linux has it");
    let line = reported.lines().find(|line| line.starts_with("socket.listen.backlog.size ")).unwrap_or_default();
    assert_eq!(line.split_whitespace().nth(1), Some(backlog.trim()));
    broker.stop();
}

#[test]
fn the_banner_describes_each_driver() {
    for (driver, message) in [
        ("posix", "threads per log directory"),
        ("uring", "entries, "),
        ("tokio-uring", "tokio-uring 0.5, "),
        ("glommio", "glommio 0.9, 3 rings of "),
    ] {
        if driver != "posix" && !skips::require(skips::Need::IoUring) {
            continue;
        }
        let broker = Broker::fresh(&["--io", driver]);
        let requested = format!("{driver} (asked for with --io); ");
        let line = broker.started.iter().find(|line| line.contains(&requested));
        assert!(line.is_some_and(|line| line.contains(message)), "{message:?} is not in {:#?}", broker.started);
    }
}

#[test]
fn a_second_start_on_the_log_directory_is_refused() {
    let data = temp_dir();
    let broker = Broker::start(data.path(), &[]);
    let holder = format!("is in use by process {}", broker.pid());
    assert_contains(&refused(ringlog(data.path(), &[])), &[&holder, ".lock"]);
}

#[test]
fn a_second_start_on_the_port_is_refused() {
    let (data, other) = (temp_dir(), temp_dir());
    let broker = Broker::start(data.path(), &[]);
    let address = broker.address.to_string();
    let text = refused(ringlog_at(&address, other.path(), &[]));
    assert!(text.contains(&format!("cannot listen on {address}")) && text.contains("--listen"), "{text}");
}

#[test]
fn a_read_only_log_directory_is_named_in_the_error() {
    let parent = temp_dir();
    let data = parent.path().join("read-only");
    fs::create_dir(&data).expect("new");
    fs::set_permissions(parent.path(), fs::Permissions::from_mode(0o755)).expect("ours");
    fs::set_permissions(&data, fs::Permissions::from_mode(0o555)).expect("ours");
    assert_contains(&refused(unprivileged(&data, &[])), &["read-only", "Permission denied", "--data-dir"]);
}

#[test]
fn bad_arguments_are_refused_before_anything_is_touched() {
    // The installed binary lacks the two drivers that exist for comparison.
    let is_installed = std::env::var_os("RINGLOG_BIN").is_some();
    let drivers = if is_installed { "auto, uring, posix" } else { "auto, uring, posix, tokio-uring, glommio" };
    for (args, message) in [
        (&["--shards", "0"][..], "--shards"),
        (&["--io", "kqueue"][..], drivers),
        (&["--listen", "nonsense"][..], "HOST:PORT"),
        (&["--override", "no-equals-sign"][..], "KEY=VALUE"),
    ] {
        let parent = temp_dir();
        let data = parent.path().join("data");
        let text = refused(ringlog(&data, args));
        assert!(text.contains(message), "{args:?}: {text}");
        assert!(!data.exists(), "{args:?} created the directory");
    }
}

#[test]
fn a_bad_property_stops_the_start_before_anything_is_touched() {
    let parent = temp_dir();
    let (file, data) = (parent.path().join("server.properties"), parent.path().join("data"));
    fs::write(&file, "num.partitions=3\nlog.segment.bytes=many\n").expect("writable");
    let path = file.to_str().expect("a plain path");
    let text = refused(ringlog(&data, &[path]));
    assert_contains(&text, &["server.properties:2: log.segment.bytes: expected a whole number from", "got `many`"]);
    assert!(!data.exists());
    fs::write(&file, "num.partitions=3\nlisteners=PLAINTEXT://127.0.0.1:1\nzookeeper.connect=127.0.0.1:0\n")
        .expect("writable");
    let broker = Broker::start(&data, &[path]);
    assert_eq!(broker.client().metadata("made"), (0, vec![0, 1, 2]));
    assert!(broker.logged("no effect here").contains("zookeeper.connect (line 3)"));
    broker.stop();
}
