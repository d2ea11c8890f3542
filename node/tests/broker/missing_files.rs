//! Files that disappear from a stopped broker are detected, so acknowledged records are never silently replaced. If
//! this breaks, offsets are assigned twice, and consumers find different records at their committed offsets.

use crate::common::{
    Broker, CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR, assert_contains, files_with_extension, output, program, refused,
    reserve, ringlog, ringlog_at, succeeds, temp_dir, until, written_by,
};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs a subcommand. Returns its exit code, and its stdout and stderr together.
fn run(command: &str, path: &Path) -> (i32, String) {
    let (code, stdout, stderr) = output(program(&[command]).arg(path));
    (code, stdout + &stderr)
}

/// A log directory whose partition `t-0` has 12 records of about half a segment each.
fn written() -> tempfile::TempDir {
    written_by(|broker| {
        let mut client = broker.client();
        assert_eq!(client.create_topic_with("t", 1, &[("segment.bytes", "1048576")]), 0);
        client.produce_each("t", 0..12, |n| format!("{n}{}", "x".repeat(400_000)));
    })
}

/// Removes the newest `count` segments. Returns the resulting log end offset.
fn remove_newest(log: &Path, count: usize) -> i64 {
    let mut segments = files_with_extension(log, "log");
    let gone = segments.split_off(segments.len().saturating_sub(count));
    gone.iter().for_each(|path| fs::remove_file(path).expect("it is there"));
    let end = gone[0].file_stem().expect("a name").to_string_lossy().parse().expect("digits");
    if segments.is_empty() { 0 } else { end }
}

#[test]
fn missing_segments_are_reported_until_their_loss_is_accepted() {
    // Remove one segment, several, all, and the partition directory itself.
    for count in [1, 2, usize::MAX, 0] {
        let data = written();
        let log = data.path().join("t-0");
        let end = match count {
            0 => {
                fs::remove_dir_all(&log).expect("it is there");
                0
            }
            count => remove_newest(&log, count),
        };
        let named = format!("offsets {end} to 11");
        let (code, message) = run("verify", data.path());
        assert!(code == 1 && message.contains(&named) && message.contains("accept-loss"), "{count}: {code}: {message}");
        for _ in 0..2 {
            let broker = Broker::start(data.path(), &[]);
            assert!(broker.logged("were acknowledged").contains("t-0"), "{count}");
            let mut client = broker.client();
            assert_eq!(client.produce("t", 0, &["other"]).0, KAFKA_STORAGE_ERROR, "{count}");
            assert_eq!(client.list_offset("t", 0, -1), (0, 12), "{count}");
            for at in 0..end {
                let (error, values) = client.fetch("t", 0, at);
                assert!(error == 0 && values[0].starts_with(&at.to_string()), "{count}: {at}");
            }
            assert_eq!(client.fetch("t", 0, end), (CORRUPT_MESSAGE, Vec::new()), "{count}");
            broker.stop();
        }
        let (code, message) = run("accept-loss", &log);
        assert!(code == 0 && message.contains(&format!("from offset {end} to 11 are given up")), "{count}: {message}");
        assert_eq!(run("verify", data.path()).0, 0, "{count}: {:?}", run("verify", data.path()));
        let broker = Broker::start(data.path(), &[]);
        let mut client = broker.client();
        assert_eq!(client.produce("t", 0, &["other"]), (0, 12), "{count}");
        let (_, values, _) = output(&mut program(&["consume", "t", "-e", "-b", &broker.address.to_string()]));
        assert!(values.ends_with("\nother\n") || values == "other\n", "{count}: consumers pass over what is missing");
        assert_eq!(values.lines().count() as i64, end + 1, "{count}");
        broker.stop();
        let (code, message) = run("accept-loss", &log);
        assert!(code == 0 && message.contains("nothing was changed"), "{count}: {message}");
    }
}

#[test]
fn a_single_node_with_a_controller_listener_can_accept_the_loss_of_a_partition() {
    let (data, (_first, listen), (_second, controller)) = (written(), reserve(), reserve());
    let start = || Broker::spawn(ringlog_at(&listen, data.path(), &["--controller", &controller]));
    start().stop();
    let log = data.path().join("t-0");
    fs::remove_dir_all(&log).expect("it is there");

    let (code, report) = run("verify", data.path());
    assert!(code == 1 && report.contains("offsets 0 to 11") && report.contains("accept-loss"), "{report}");
    start().stop();
    assert_eq!(run("accept-loss", &log).0, 0);
    assert_eq!(run("verify", data.path()).0, 0);

    let broker = start();
    assert_eq!(broker.client().produce("t", 0, &["next"]), (0, 12));
    broker.stop();
}

/// The shutdown cannot be clean, but it still records the log end offset.
#[test]
fn a_partition_directory_removed_at_runtime_is_reported() {
    let data = temp_dir();
    let mut broker = Broker::start(data.path(), &[]);
    let mut client = broker.client_with_batch("t", &["a", "b"]);
    fs::remove_dir_all(data.path().join("t-0")).expect("it is there");
    // The segment is still open, so appends succeed until the broker notices.
    let mut last_offset = 1;
    let is_refused = || {
        let (code, offset) = client.produce("t", 0, &["c"]);
        last_offset = if code == 0 { offset } else { last_offset };
        code == KAFKA_STORAGE_ERROR
    };
    until(is_refused, "the missing file is noticed");
    broker.signal("TERM");
    assert_eq!(broker.wait().code(), Some(1));
    let (code, message) = run("verify", data.path());
    assert!(code == 1 && message.contains(&format!("offsets 0 to {last_offset}")), "{message}");
    let broker = Broker::start(data.path(), &[]);
    assert_eq!(broker.client().produce("t", 0, &["other"]).0, KAFKA_STORAGE_ERROR);
    broker.stop();
}

/// Segments that are legitimately absent are not reported.
#[test]
fn idle_empty_and_deleted_logs_are_not_reported_missing() {
    let data = written();
    let args = ["--override", "log.retention.check.interval.ms=10"];
    let broker = Broker::start(data.path(), &args);
    let mut client = broker.client_with_topic("never.written", 3);
    // Its records are from 2023.
    assert_eq!(client.create_topic_with("emptied", 1, &[("retention.ms", "1000")]), 0);
    assert_eq!(client.produce("emptied", 0, &["x"]), (0, 0));
    assert_eq!(client.delete_topic("t"), 0);
    until(|| client.list_offset("emptied", 0, -2) == (0, 1), "retention empties the log");
    broker.stop();
    for _ in 0..2 {
        let (code, message) = run("verify", data.path());
        assert_eq!(code, 0, "{message}");
        let broker = Broker::start(data.path(), &args);
        let message = broker.log_so_far().join("\n");
        assert!(!message.contains("ERROR"), "{message}");
        assert_eq!(broker.client().list_offset("emptied", 0, -1), (0, 1), "offsets go on");
        broker.stop();
    }
}

#[test]
fn a_copy_without_the_ringlog_directory_is_refused() {
    let (data, new) = (written(), temp_dir());
    let copy = format!("cp -r {}/* {}/", data.path().display(), new.path().display());
    succeeds(Command::new("sh").args(["-c", &copy]));
    assert_contains(&refused(ringlog(new.path(), &[])), &["t-0 was written by ringlog", "/.ringlog is missing"]);
    fs::remove_dir_all(new.path()).expect("ours");
    let copy = format!("cp -a {}/. {}/", data.path().display(), new.path().display());
    succeeds(Command::new("sh").args(["-c", &copy]));
    Broker::start(new.path(), &[]).stop();
}

#[test]
fn verify_reports_a_partition_that_a_backup_lacks_and_its_original_has() {
    let (data, backup) = (written_by(|broker| drop(broker.client_with_batch("t", &["a", "b"]))), temp_dir());
    succeeds(Command::new("cp").arg("-a").arg(data.path().join(".")).arg(backup.path()));
    assert_eq!(run("verify", backup.path()).0, 0);

    fs::remove_dir_all(backup.path().join("t-0")).expect("it is there");
    let (code, report) = run("verify", backup.path());
    assert!(code == 1 && report.contains("offsets 0 to 1"), "{report}");
}
