//! A Kafka 4.3.1 controller in a temporary folder, from the jars that the client suite installs.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use tempfile::TempDir;

use crate::support::*;

/// Kafka's own jars have no logger: without the second entry it would complain to nobody.
const CLASS_PATH: [&str; 2] = ["kafka/libs/*", "ecosystem/libs/slf4j-simple-1.7.36.jar"];

/// Is killed when it is dropped.
pub(super) struct Controller {
    id: i32,
    process: Child,
    folder: TempDir,
}

impl Controller {
    /// `quorum` is the property that names the others.
    pub(super) fn start(id: i32, port: u16, quorum: &str, format_options: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let properties = [
            &format!("node.id={id}"),
            "process.roles=controller",
            &format!("listeners={LISTENER}://127.0.0.1:{port}"),
            &format!("advertised.listeners={LISTENER}://127.0.0.1:{port}"),
            &format!("controller.listener.names={LISTENER}"),
            &format!("log.dirs={}", folder.path().join("data").display()),
            quorum,
            &format!("controller.quorum.fetch.timeout.ms={}", super::PATIENT.fetch_ms),
            &format!("controller.quorum.request.timeout.ms={}", super::PATIENT.request_ms),
            &format!("controller.quorum.election.timeout.ms={}", super::PATIENT.election_ms),
            "metadata.log.max.record.bytes.between.snapshots=1000",
            // Else Kafka logs an error of its own for each write that waits 2 s while our node is down.
            "controller.performance.always.log.threshold.ms=600000",
            "num.network.threads=1",
            "num.io.threads=2",
        ];
        fs::write(folder.path().join("server.properties"), properties.join("\n")).unwrap();
        let format = ["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", "server.properties"];
        let formatted = java(folder.path()).args(format).args(format_options).output().unwrap();
        assert!(formatted.status.success(), "{formatted:?}");
        let log = File::create(folder.path().join("log")).unwrap();
        let process = java(folder.path())
            .args(["kafka.Kafka", "server.properties"])
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Controller { id, process, folder }
    }

    pub(super) fn key(&self) -> ReplicaKey {
        let meta = fs::read_to_string(self.folder.path().join("data/meta.properties")).unwrap();
        let directory_id = meta.lines().find_map(|line| line.strip_prefix("directory.id=")).unwrap();
        ReplicaKey { id: self.id, directory_id: directory_id.parse().unwrap() }
    }

    /// The files of the metadata log whose names end so, in order.
    pub(super) fn files(&self, suffix: &str) -> Vec<Vec<u8>> {
        let entries = fs::read_dir(self.folder.path().join("data/__cluster_metadata-0")).into_iter().flatten();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths.iter().filter(|path| path.to_string_lossy().ends_with(suffix)).flat_map(fs::read).collect()
    }

    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.path().join("log")).unwrap()).into_owned()
    }

    pub(super) fn assert_no_complaints(&mut self) {
        let log = self.log();
        assert!(log.contains("Completed transition to"), "Kafka does not log");
        let words = [" ERROR ", "FATAL", "Unexpected", "non-monotonic", "nonmonotonic", "IllegalState"];
        let complaints: Vec<&str> = log.lines().filter(|line| words.iter().any(|word| line.contains(word))).collect();
        assert!(complaints.is_empty(), "{complaints:#?}");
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
    if !skips::require(skips::Need::Program { name: "java", package: "default-jdk-headless" }) {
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

fn java(folder: &Path) -> Command {
    let mut java = Command::new("java");
    java.current_dir(folder).args([
        "-Xmx256m",
        "-XX:TieredStopAtLevel=1",
        "-XX:+UseSerialGC",
        "-XX:-UsePerfData",
        "-cp",
    ]);
    java.arg(std::env::join_paths(CLASS_PATH.map(|entry| cache().join(entry))).unwrap());
    java
}
