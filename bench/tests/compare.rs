//! `bench compare` must report a scenario that fails or cannot run, and go on to the next.

use serde_json::Value;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

#[test]
fn failures_are_reported_and_later_scenarios_still_run() {
    let dir = tempfile::tempdir().unwrap();
    symlink("/bin/false", dir.path().join("fio")).unwrap();
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap());

    // `steady` lacks fio, the broker of `sweep-3n` exits at once, and `e2e-latency` lacks Kafka's jars. `quic-streams` needs none of them.
    let line =
        "compare steady sweep-3n e2e-latency quic-streams --quick --seconds 5 --warm 0 --ringlog /bin/false --peers";
    let mut command = Command::new(env!("CARGO_BIN_EXE_bench"));
    let output = command.args(line.split(' ')).current_dir(&dir).env("PATH", path).output().unwrap();

    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{errors}");
    for expected in [
        "3 pairs failed",
        "steady round 1: Ringlog failed: fio",
        "sweep-3n round 1",
        "e2e-latency round 1",
        "cargo xtask install",
    ] {
        assert!(errors.contains(expected), "no {expected:?} in:\n{errors}");
    }

    let results = fs::read_to_string(dir.path().join("target/bench/results.jsonl")).unwrap();
    let pair: Value = serde_json::from_str(&results).unwrap();
    assert_eq!(pair["scenario"], "quic-streams");
    assert!(pair["facts"]["placement"]["shards"].as_u64() >= Some(1));
    assert!(dir.path().join("target/bench/report.html").exists());
}
