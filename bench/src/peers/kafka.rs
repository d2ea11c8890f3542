//! Starts Kafka 4.3.1 as one combined KRaft node, with 1 MiB socket buffers and thread counts that match its CPUs.
//!
//! G1 is selected explicitly, because on one core the JVM would default to the serial collector. The page cache is not
//! limited.

use super::process::{BrokerError, KafkaTuning, Setup, free_address, run_tool};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

pub(super) const CLUSTER_ID: &str = "Ringlog_bench_cluster0";

/// Kafka's own options for its JVM, from `kafka-run-class.sh`.
const JVM: &[&str] = &[
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

/// Returns the command line. Also writes the configuration and formats the log directory.
pub(super) fn command(setup: &Setup<'_>, dir: &Path, address: SocketAddr) -> Result<Vec<String>, BrokerError> {
    let config = dir.join("server.properties");
    let classpath = format!("{}/*", setup.tools.kafka_libs.display());
    fs::write(&config, properties(setup, dir, address)?).map_err(|e| BrokerError::file(&config, e))?;
    format(&classpath, &config, CLUSTER_ID)?;
    Ok(java(setup.kafka_heap_mib, &[], classpath, &config))
}

/// The JVM's command line, with a heap of `heap` MiB.
pub(super) fn java(heap: u64, options: &[&str], classpath: String, config: &Path) -> Vec<String> {
    let mut args = vec!["java".to_owned(), format!("-Xms{heap}m"), format!("-Xmx{heap}m")];
    args.extend(JVM.iter().chain(options).map(|w| (*w).to_owned()));
    args.extend(["-cp".to_owned(), classpath, "kafka.Kafka".to_owned(), config.display().to_string()]);
    args
}

/// The properties that set the thread counts for `cpus` CPUs, and the socket buffers.
pub(super) fn tuning(tuning: &KafkaTuning, cpus: usize) -> String {
    let network = tuning.network_threads.map_or(cpus.max(2), |threads| threads as usize);
    let io = tuning.io_threads.map_or(cpus.max(4), |threads| threads as usize);
    format!(
        "num.network.threads={network}\nnum.io.threads={io}\nnum.replica.fetchers={cpus}\n\
         socket.send.buffer.bytes=1048576\nsocket.receive.buffer.bytes=1048576\n"
    )
}

fn properties(setup: &Setup<'_>, dir: &Path, address: SocketAddr) -> Result<String, BrokerError> {
    let controller = free_address()?;
    let mut text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\nlog.dirs={}\n\
         offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\n{}",
        dir.join("data").display(),
        tuning(&setup.tools.kafka, setup.cpus.count()),
    );
    for (key, value) in setup.properties {
        text.push_str(&format!("{key}={value}\n"));
    }
    Ok(text)
}

pub(super) fn format(classpath: &str, config: &Path, cluster_id: &str) -> Result<(), BrokerError> {
    let config = config.display().to_string();
    let tool = ["-XX:TieredStopAtLevel=1", "-cp", classpath, "kafka.tools.StorageTool"];
    run_tool("Kafka's storage tool", "java", &[&tool[..], &["format", "-t", cluster_id, "-c", &config]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_follow_the_cpus_unless_they_are_named() {
        let default = KafkaTuning::default();
        assert!(tuning(&default, 1).starts_with("num.network.threads=2\nnum.io.threads=4\nnum.replica.fetchers=1\n"));
        assert!(tuning(&default, 16).starts_with("num.network.threads=16\nnum.io.threads=16\n"));
        assert!(tuning(&KafkaTuning { io_threads: Some(3), ..default }, 16).contains("num.io.threads=3\n"));
    }
}
