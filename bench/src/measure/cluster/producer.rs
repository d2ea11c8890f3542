//! Kafka's Java producer in a child process. `Counting.java` drives it, and documents the commands.

use super::nodes::Cluster;
use crate::measure::produce::TOPIC;
use crate::measure::{Job, MeasureError};
use crate::peers::process::pinned;
use rigs::process::Process;
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

/// Four for each leader.
const PARTITIONS: i32 = 12;

/// Dropping it kills the process.
pub(super) struct Producer {
    process: Process,
}

impl Producer {
    /// Creates the topic, and returns when the producer is warm. `setting` overrides one default.
    pub(super) fn start(
        job: &Job<'_>,
        cluster: &mut Cluster,
        setting: Option<String>,
    ) -> Result<Producer, MeasureError> {
        cluster.create((TOPIC.to_owned(), PARTITIONS))?;
        let source = cluster.nodes[0].dir().join("Counting.java");
        std::fs::write(&source, include_str!("Counting.java")).map_err(failed)?;
        let servers: Vec<String> = cluster.nodes.iter().map(|node| node.address.to_string()).collect();
        let cpus = &job.context.cpus;
        let child = pinned(if cpus.nodes_share_cpus() { cpus.all() } else { cpus.load.clone() }, "java")
            .args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"])
            .args([job.context.tools.kafka_libs.join("*"), source])
            .args([servers.join(","), TOPIC.to_owned(), PARTITIONS.to_string()])
            .args(setting)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let mut producer = Producer { process: Process(child.map_err(failed)?) };
        producer.gap_ms()?;
        std::thread::sleep(super::SETTLE);
        producer.gap_ms()?;
        Ok(producer)
    }

    /// Waits until every partition makes progress. Returns the longest gap on any of them since the last call.
    pub(super) fn gap_ms(&mut self) -> Result<u64, MeasureError> {
        self.send_command("gap")?.as_u64().ok_or_else(|| failed("the reported gap is not a number"))
    }

    /// Stops, reads the topic, and counts records: `acknowledged`, `errors`, `lost`, `doubled`, `reordered`.
    pub(super) fn finish(mut self) -> Result<Value, MeasureError> {
        self.send_command("finish")
    }

    fn send_command(&mut self, command: &str) -> Result<Value, MeasureError> {
        let (Some(stdin), Some(stdout)) = (&mut self.process.0.stdin, &mut self.process.0.stdout) else {
            return Err(failed("no pipes"));
        };
        writeln!(stdin, "{command}").map_err(failed)?;
        // Each command gets one line, so the temporary buffer cannot swallow part of the next response.
        let line = BufReader::new(stdout).lines().next().ok_or_else(|| failed("it has ended"))?.map_err(failed)?;
        serde_json::from_str(&line).map_err(|_| failed(&line))
    }
}

fn failed(reason: impl std::fmt::Display) -> MeasureError {
    MeasureError::Load { program: "Kafka's Java producer".into(), reason: reason.to_string() }
}
