//! How Kafka 4.3.1 is started: KRaft in one process, G1 by name (on one core the JVM would quietly take the serial
//! collector), buffers of a megabyte, threads for one core. The page cache stays the kernel's.

use super::process::{BrokerError, Setup, Tools, free_address, run_tool};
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

/// Program and arguments; also writes the configuration and formats the folder.
pub(super) fn command(setup: &Setup<'_>, folder: &Path, address: SocketAddr) -> Result<Vec<String>, BrokerError> {
    let config = folder.join("server.properties");
    let classpath = format!("{}/*", setup.tools.kafka_libs.display());
    fs::write(&config, properties(setup, folder, address)?).map_err(|e| BrokerError::file(&config, e))?;
    format(&classpath, &config, CLUSTER_ID)?;
    Ok(java(setup.kafka_heap_mib, &[], classpath, &config))
}

/// The JVM's command line, with a heap of so many MiB.
pub(super) fn java(heap: u64, options: &[&str], classpath: String, config: &Path) -> Vec<String> {
    let mut words = vec!["java".to_owned(), format!("-Xms{heap}m"), format!("-Xmx{heap}m")];
    words.extend(JVM.iter().chain(options).map(|w| (*w).to_owned()));
    words.extend(["-cp".to_owned(), classpath, "kafka.Kafka".to_owned(), config.display().to_string()]);
    words
}

/// Threads and buffers, as lines of a configuration.
pub(super) fn tuning(tools: &Tools) -> String {
    format!(
        "num.network.threads={}\nnum.io.threads={}\nsocket.send.buffer.bytes=1048576\nsocket.receive.buffer.bytes=1048576\n",
        tools.kafka.network_threads, tools.kafka.io_threads,
    )
}

fn properties(setup: &Setup<'_>, folder: &Path, address: SocketAddr) -> Result<String, BrokerError> {
    let controller = free_address()?;
    let mut text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT\nlog.dirs={}\n\
         offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\n{}",
        folder.join("data").display(),
        tuning(setup.tools),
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
