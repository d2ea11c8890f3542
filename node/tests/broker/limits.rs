//! Resource limits on locked memory (for io_uring) and on open files. The broker starts within them, and recovers from
//! a temporary shortage without a restart.

use crate::common::{Broker, assert_contains, refused, ringlog, temp_dir, unprivileged, until};
use nix::sys::resource::{Resource, setrlimit};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Makes `command` run with this setrlimit(2) limit.
fn limited(mut command: Command, resource: Resource, limit: u64) -> Command {
    let set = move || setrlimit(resource, limit, limit).map_err(std::io::Error::from);
    // SAFETY: between fork and exec this makes one system call.
    unsafe { command.pre_exec(set) };
    command
}

/// For users other than root, all rings together count against `RLIMIT_MEMLOCK`.
#[test]
fn the_auto_driver_starts_under_any_locked_memory_limit() {
    if !skips::require(skips::Need::IoUring) {
        return;
    }
    for (kib, shards) in [(0, 2), (16, 2), (64, 2), (64, 16), (512, 8), (8192, 64)] {
        let data = temp_dir();
        fs::set_permissions(data.path(), fs::Permissions::from_mode(0o777)).expect("ours");
        let command = unprivileged(data.path(), &["--io", "auto", "--shards", &shards.to_string()]);
        let broker = Broker::spawn(limited(command, Resource::RLIMIT_MEMLOCK, kib << 10));
        let mut client = broker.client();
        assert_eq!(client.create_topic("t", 1), 0, "{kib} KiB, {shards} shards");
        assert_eq!(client.produce("t", 0, &["x"]), (0, 0), "{kib} KiB, {shards} shards");
        // A machine with little memory also gets a warning about so many shards.
        let mut warnings = broker.log_so_far();
        warnings.retain(|line| line.contains("WARN") && !line.contains("MiB of memory are enough for"));
        let is_slower = broker.started.iter().any(|line| line.contains("I/O driver  posix"));
        assert!(warnings.len() <= 1 && (!is_slower || warnings.len() == 1), "{warnings:?}");
        for line in warnings {
            assert_contains(&line, &[&format!("locked-memory limit is {kib} KiB"), "ulimit -l"]);
        }
        broker.kill();
    }
}

#[test]
fn too_few_descriptors_to_start_are_blamed_on_the_limit() {
    if !skips::require(skips::Need::IoUring) {
        return;
    }
    let data = temp_dir();
    let command = ringlog(data.path(), &["--io", "uring", "--shards", "64"]);
    assert_contains(&refused(limited(command, Resource::RLIMIT_NOFILE, 32)), &["Too many open files", "ulimit -n"]);
}

#[test]
fn a_topic_may_have_more_partitions_than_there_are_descriptors() {
    const PARTITIONS: i32 = 300;
    let data = temp_dir();
    let command = ringlog(data.path(), &["--io", "auto", "--shards", "1"]);
    let broker = Broker::spawn(limited(command, Resource::RLIMIT_NOFILE, 200));
    let mut client = broker.client_with_topic("t", PARTITIONS);
    for round in 0..2 {
        for partition in 0..PARTITIONS {
            assert_eq!(client.produce_with_retries("t", partition, "x"), round, "partition {partition}");
        }
    }
    let log = broker.log_so_far();
    assert!(log.iter().all(|line| !line.contains("ERROR")), "{log:#?}");
    assert!(
        log.iter().filter(|line| line.contains("WARN")).count() <= 2,
        "said once, not {PARTITIONS} times: {log:#?}"
    );
    broker.stop();
}

#[test]
fn a_listener_has_its_own_connection_limit() {
    const KEY: &str = "listener.name.plaintext.max.connections";
    let broker = Broker::fresh(&["--override", &format!("{KEY}=1")]);
    let mut first = broker.client_with_topic("t", 1);
    assert_eq!(broker.client().produce_or_closed("t", 0, &["x"]), None);

    assert_eq!(first.set_broker_configs("1", &[(KEY, "2")]), 0);
    // Each attempt closes its connection, so more than one succeeds only if closing frees the slot.
    for _ in 0..3 {
        until(|| broker.client().produce_or_closed("t", 0, &["x"]).is_some(), "a second connection is admitted");
    }
    broker.stop();
}
