//! Starts three combined broker and controller nodes on loopback, with the same properties for Ringlog and Kafka. Each
//! system keeps its default timeouts. Faults are injected by [`measure`](crate::measure).

use super::process::{Broker, BrokerError, Tools, confined, create_broker_dir, free_addresses, run_tool};
use super::{Contender, Peer, kafka};
use crate::placement::Placement;
use rigs::disk::Disk;
use rigs::node::cluster_properties;
use std::fs;
use std::path::{Path, PathBuf};

/// The number of nodes, and the replication factor. A node's id is its index.
pub const NODES: usize = 3;

/// Formats and starts the nodes, and waits until they listen. Their data is on `disks`, if there are any.
pub(crate) fn start(
    contender: Contender,
    tools: &Tools,
    placement: &Placement,
    parent: &Path,
    disks: &[Disk],
    properties: &[(String, String)],
) -> Result<Vec<Broker>, BrokerError> {
    let properties: String = properties.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    let addresses = free_addresses(2 * NODES)?;
    let (brokers, controllers) = addresses.split_at(NODES);
    let mut nodes = Vec::new();
    for (id, address) in brokers.iter().enumerate() {
        let dir = create_broker_dir(parent)?;
        let file = dir.path().join("server.properties");
        let log_dir = disks.get(id).map_or(dir.path(), Disk::path).join("data");
        let text = cluster_properties(id, brokers, controllers, &log_dir) + &properties;
        let (cpus, shards) = placement.node(id);
        let program = match contender.peer {
            Peer::Kafka => kafka_node(tools, &file, &text, kafka::CLUSTER_ID, shards)?,
            _ => ringlog_node(tools, &file, &text, kafka::CLUSTER_ID, shards)?,
        };
        nodes.push(Broker::launch(confined(program, cpus, None), contender.name(), *address, dir)?);
    }
    nodes.iter_mut().try_for_each(Broker::wait_for_port)?;
    Ok(nodes)
}

/// What the active controller logs when it fences a silent broker; `None` for a Kafka without a logger.
pub fn fencing_message(contender: Contender, tools: &Tools) -> Option<&'static str> {
    match contender.peer {
        Peer::Kafka => kafka_logger(tools).map(|_| "because its session has timed out"),
        _ => Some("its heartbeats have stopped"),
    }
}

pub(super) fn ringlog_node(
    tools: &Tools,
    file: &Path,
    text: &str,
    cluster_id: &str,
    shards: usize,
) -> Result<Vec<String>, BrokerError> {
    fs::write(file, text).map_err(|e| BrokerError::file(file, e))?;
    let (program, file) = (tools.ringlog.display().to_string(), file.display().to_string());
    run_tool("ringlog format", &program, &["format", "--cluster-id", cluster_id, &file])?;
    Ok([&program, "start", &file, "--io", &tools.io, "--shards", &shards.to_string()].map(str::to_owned).into())
}

pub(super) fn kafka_node(
    tools: &Tools,
    file: &Path,
    text: &str,
    cluster_id: &str,
    cpus: usize,
) -> Result<Vec<String>, BrokerError> {
    let text = format!("{}replica.socket.receive.buffer.bytes=1048576\n{text}", kafka::tuning(&tools.kafka, cpus));
    fs::write(file, text).map_err(|e| BrokerError::file(file, e))?;
    let logger = kafka_logger(tools).map_or_else(String::new, |jar| format!(":{}", jar.display()));
    let jars = format!("{}/*", tools.kafka_libs.display());
    kafka::format(&jars, file, cluster_id)?;
    let levels = [
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
        "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.controller.ReplicationControlManager=info",
    ];
    Ok(kafka::java(tools.kafka.heap_mib, &levels, jars + &logger, file))
}

/// Kafka's own jars log nothing; those of the client suite, beside them, have a logger.
fn kafka_logger(tools: &Tools) -> Option<PathBuf> {
    let mut jars = fs::read_dir(tools.kafka_libs.join("../../ecosystem/libs")).ok()?.flatten();
    jars.find(|jar| jar.file_name().to_string_lossy().starts_with("slf4j-simple")).map(|jar| jar.path())
}
