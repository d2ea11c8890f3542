//! A Kafka 4.3.1 controller in a temporary directory, run from the jars that the client suite installs.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use tempfile::TempDir;

use crate::support::*;

/// Kafka's own jars include no logger, so without the second entry its errors would not be logged.
const CLASS_PATH: [&str; 2] = ["kafka/libs/*", "ecosystem/libs/slf4j-simple-1.7.36.jar"];

/// The process is killed on drop.
pub(super) struct Controller {
    id: i32,
    process: Child,
    directory: TempDir,
}

impl Controller {
    /// `quorum` is the property that lists the other controllers.
    pub(super) fn start(id: i32, port: u16, quorum: &str, format_options: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let properties = [
            &format!("node.id={id}"),
            "process.roles=controller",
            &format!("listeners={LISTENER}://127.0.0.1:{port}"),
            &format!("advertised.listeners={LISTENER}://127.0.0.1:{port}"),
            &format!("controller.listener.names={LISTENER}"),
            &format!("log.dirs={}", directory.path().join("data").display()),
            quorum,
            &format!("controller.quorum.fetch.timeout.ms={}", super::LONG_TIMEOUTS.fetch_ms),
            &format!("controller.quorum.request.timeout.ms={}", super::LONG_TIMEOUTS.request_ms),
            &format!("controller.quorum.election.timeout.ms={}", super::LONG_TIMEOUTS.election_ms),
            "metadata.log.max.record.bytes.between.snapshots=1000",
            // Otherwise Kafka logs an error for each write that waits 2 s while our node is down.
            "controller.performance.always.log.threshold.ms=600000",
            "num.network.threads=1",
            "num.io.threads=2",
        ];
        fs::write(directory.path().join("server.properties"), properties.join("\n")).unwrap();
        let format = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", "server.properties"];
        let formatted = java(directory.path()).args(format).args(format_options).output().unwrap();
        assert!(formatted.status.success(), "{formatted:?}");
        let log = File::create(directory.path().join("log")).unwrap();
        let process = java(directory.path())
            .args(["kafka.Kafka", "server.properties"])
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Controller { id, process, directory }
    }

    pub(super) fn key(&self) -> ReplicaKey {
        let meta = fs::read_to_string(self.directory.path().join("data/meta.properties")).unwrap();
        let directory_id = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();
        ReplicaKey { id: self.id, directory_id: directory_id.parse().unwrap() }
    }

    /// The contents of the metadata log's files with this suffix, in name order.
    pub(super) fn files(&self, suffix: &str) -> Vec<Vec<u8>> {
        let entries = fs::read_dir(self.directory.path().join("data/__cluster_metadata-0")).into_iter().flatten();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths.iter().filter(|path| path.to_string_lossy().ends_with(suffix)).flat_map(fs::read).collect()
    }

    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.directory.path().join("log")).unwrap()).into_owned()
    }

    pub(super) fn assert_no_errors(&mut self) {
        let log = self.log();
        assert!(log.contains("Completed transition to"), "Kafka does not log");
        let words = [" ERROR ", "FATAL", "Unexpected", "non-monotonic", "nonmonotonic", "IllegalState"];
        let errors: Vec<&str> = log.lines().filter(|line| words.iter().any(|word| line.contains(word))).collect();
        assert!(errors.is_empty(), "{errors:#?}");
        assert_eq!(self.process.try_wait().unwrap(), None, "Kafka has ended");
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        // The test runner shows this if the test has failed.
        println!("The log of Kafka {}:\n{}", self.id, self.log());
    }
}

/// Whether Kafka can run here. Records a skip if it cannot.
pub(super) fn is_available() -> bool {
    if !skips::require(skips::Need::Program { name: "java", package: "openjdk-25-jdk-headless" }) {
        return false;
    }
    let has_jars = CLASS_PATH.iter().all(|entry| cache().join(entry.trim_end_matches('*')).exists());
    if !has_jars {
        skips::skip("needs Kafka's jars (cargo xtask install)");
    }
    has_jars
}

fn cache() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.cache")
}

fn java(directory: &Path) -> Command {
    let mut java = Command::new("java");
    java.current_dir(directory).args([
        "-Xmx256m",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-XX:-UsePerfData",
        "-cp",
    ]);
    java.arg(std::env::join_paths(CLASS_PATH.map(|entry| cache().join(entry))).unwrap());
    java
}
