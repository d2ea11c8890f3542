//! Measures the broker's CPU time under Kafka's unmodified producer at a fixed rate.
//!
//! That producer reports whole milliseconds, so the load generator measures end-to-end latency afterwards, at the same
//! rate on the same warm broker. Running both at once would make them share a core.

use super::kafka_tools::Report;
use super::{Job, MeasureError};
use crate::peers::{Broker, Usage};
use rigs::process::Process;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStdout, Stdio};

const TOPIC: &str = "java";
const FOLLOWED: &str = "followed";
const PARTITIONS: i32 = 4;

/// With 1 KB records, this is 50 MB/s.
const RECORDS_PER_S: u64 = 50_000;
const RECORD_BYTES: usize = 1_000;

/// The load generator's rate: the same 50 MB/s, as 1 KB records in 16 KB batches.
const BATCHES_PER_S: &str = "3125";

/// The seconds after the producer's first report that are ignored, because its own JVM is warming up.
const SETTLE_S: u64 = 5;

pub(super) fn run(job: &Job<'_>) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    job.topic(&broker, TOPIC, PARTITIONS, None)?;
    job.topic(&broker, FOLLOWED, PARTITIONS, None)?;
    let cpu = under_java(job, &broker)?;
    let load = format!(
        "end-to-end --topic {FOLLOWED} --partitions {PARTITIONS} --connections {PARTITIONS} --batch 16000 \
         --record {RECORD_BYTES} --rate {BATCHES_PER_S}"
    );
    let mut figures = job.measure(&broker, &load, "delivered")?;
    figures["end_to_end_cpu_share"] = figures["cpu_share"].take();
    for (key, value) in cpu {
        figures[key] = json!(value);
    }
    Ok(figures)
}

/// The broker's CPU time while the Java producer sends.
fn under_java(job: &Job<'_>, broker: &Broker) -> Result<Vec<(&'static str, f64)>, MeasureError> {
    let failed = |reason: String| MeasureError::Load { program: "Kafka's ProducerPerformance".into(), reason };
    let payload = broker.dir().join("payload.txt");
    // Use a fixed payload, because randomizing each record would cost the producer more than sending it.
    std::fs::write(&payload, "x".repeat(RECORD_BYTES) + "\n").map_err(|e| failed(e.to_string()))?;
    let mut producer = Process(start(job, broker, &payload).map_err(|e| failed(e.to_string()))?);
    let watched = producer.0.stdout.take().and_then(|stdout| watch(stdout, broker, job));
    let (before, after, records, seconds) = watched.ok_or_else(|| failed("ended before its window did".into()))?;
    let cpu_s = after.cpu_s - before.cpu_s;
    Ok(vec![
        ("cpu_share", cpu_s / seconds),
        ("cpu_s_per_gb", cpu_s / (records * RECORD_BYTES as f64 / 1e9)),
        ("mb_per_s", records * RECORD_BYTES as f64 / 1e6 / seconds),
    ])
}

fn start(job: &Job<'_>, broker: &Broker, payload: &std::path::Path) -> std::io::Result<Child> {
    job.kafka_tool("ProducerPerformance", broker)
        .args(["--topic", TOPIC, "--reporting-interval", "1000"])
        .args(["--num-records", "2000000000", "--throughput", &RECORDS_PER_S.to_string()])
        .arg("--payload-file")
        .arg(payload)
        .args(["--command-property", "acks=all"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
}

/// Reads the tool's reports, one per second. Returns the usage at both ends of the window, and its records and seconds.
fn watch(stdout: ChildStdout, broker: &Broker, job: &Job<'_>) -> Option<(Usage, Usage, f64, f64)> {
    let warm = SETTLE_S + if job.is_jvm() { job.timing().warm_jvm_s } else { job.timing().warm_s };
    let mut reports = BufReader::new(stdout).lines().map_while(Result::ok).filter_map(|line| Report::parse(&line));
    reports.nth(usize::try_from(warm).unwrap_or(0))?;
    let (before, begin) = (broker.usage(), std::time::Instant::now());
    let mut records = 0.0;
    for _ in 0..job.timing().seconds {
        records += reports.next()?.records;
    }
    Some((before, broker.usage(), records, begin.elapsed().as_secs_f64()))
}
