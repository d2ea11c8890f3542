//! Consumers that read a log once from its start: right after it was written, or from disk.

use super::drive::of_side;
use super::warm_jvm::Lease;
use super::{Job, MeasureError, cold};
use crate::disk;
use crate::peers::Broker;
use serde_json::{Value, json};

const LOG_BYTES: u64 = 1_000_000_000;

/// Written to another topic before a cold read, to displace the log from a broker's own cache of recent records.
const DISPLACING_BYTES: u64 = 300_000_000;

pub(super) fn fresh(job: &Job<'_>, consumers: usize) -> Result<Value, MeasureError> {
    let broker = start_filled(job)?;
    // Kafka's write-back would compete with the reads. Its pages stay cached.
    disk::settle();
    let mut figures = read_once(job, &broker, consumers)?;

    // A cache that only reads fill is warm by the third pass.
    read_once(job, &broker, consumers)?;
    let third = read_once(job, &broker, consumers)?;
    figures["third_pass_mb_per_s"] = third["mb_per_s"].clone();
    figures["peak_resident_mb"] = third["peak_resident_mb"].clone();
    Ok(figures)
}

/// Reads alone for the throughput, then beside producers for their latency.
pub(super) fn from_disk(job: &Job<'_>) -> Result<Value, MeasureError> {
    let broker = start_filled(job)?;
    job.topic(&broker, cold::HOT, cold::PARTITIONS, None)?;
    job.fill(&broker, cold::HOT, cold::PARTITIONS, 256_000, DISPLACING_BYTES)?;
    disk::evict(broker.dir());
    let mut figures = read_once(job, &broker, 1)?;

    let quiet = job.drive(&broker, &format!("produce {} --warm-up 1 --seconds 2", cold::producers()))?;
    let beside = cold::catch_up(job, &broker, 1)?;
    let [quiet_us, beside_us] = [&quiet, &beside].map(|run| run["writes"]["p99_us"].as_f64());
    figures["quiet_p99_us"] = json!(quiet_us);
    figures["produce_p99_us"] = json!(beside_us);
    figures["p99_of_quiet"] = json!(beside_us.zip(quiet_us).map(|(beside, quiet)| beside / quiet));
    figures["peak_resident_mb"] = beside["peak_resident_mb"].clone();
    Ok(figures)
}

/// The fetch path is warmed on another topic, so that the measured read is the log's first.
fn start_filled<'a>(job: &'a Job<'_>) -> Result<Lease<'a>, MeasureError> {
    let broker = job.lease()?;
    write(job, &broker, "warm-up", 32_000_000)?;
    let window = job.window(u64::MAX, 0);
    job.drive(&broker, &format!("fetch --topic warm-up --connections 4 --max-bytes 64000 {window}"))?;
    write(job, &broker, cold::COLD, LOG_BYTES)?;
    Ok(broker)
}

/// Creates a topic of one partition and fills it with batches of the Java producer's default size.
fn write(job: &Job<'_>, broker: &Broker, topic: &str, bytes: u64) -> Result<(), MeasureError> {
    job.topic(broker, topic, 1, None)?;
    let load = format!("produce --topic {topic} --connections 16 --depth 5 --batch 16000 --record 1000");
    job.drive(broker, &format!("{load} --warm-up 0 --seconds 600 --bytes-max {bytes}")).map(drop)
}

fn read_once(job: &Job<'_>, broker: &Broker, consumers: usize) -> Result<Value, MeasureError> {
    // `--max-bytes` is the Java consumer's `max.partition.fetch.bytes`.
    let load = format!("fetch --once --topic {} --connections {consumers} --max-bytes 1048576", cold::COLD);
    let before = disk::read_bytes(&job.context.dir);
    let mut figures = of_side(job.drive(broker, &format!("{load} --warm-up 0 --seconds 600"))?, "reads");

    // Shows how much came from a cache.
    let read = disk::read_bytes(&job.context.dir).zip(before);
    figures["disk_read_mb"] = json!(read.map(|(after, before)| (after - before) as f64 / 1e6));
    Ok(figures)
}
