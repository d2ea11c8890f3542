//! Consumers that read a log once from its start: right after it was written, or from disk.

use super::drive::{flags, of_side};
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
    job.drive(&broker, &job.fill(cold::HOT, cold::PARTITIONS, 256_000, DISPLACING_BYTES))?;
    disk::evict(broker.folder());
    let mut figures = read_once(job, &broker, 1)?;

    let window = flags(&[("--warm-up", "1".into()), ("--seconds", "2".into())]);
    let quiet = job.drive(&broker, &[vec!["produce".into()], cold::producers(), window].concat())?;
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
    let fetch = ["fetch", "--topic", "warm-up", "--connections", "4", "--max-bytes", "64000"];
    job.drive(&broker, &[fetch.map(str::to_owned).into(), job.window(u64::MAX, 0)].concat())?;
    write(job, &broker, cold::COLD, LOG_BYTES)?;
    Ok(broker)
}

/// Creates a topic of one partition and fills it with batches of the Java producer's default size.
fn write(job: &Job<'_>, broker: &Broker, topic: &str, bytes: u64) -> Result<(), MeasureError> {
    job.topic(broker, topic, 1, None)?;
    let load = flags(&[
        ("--topic", topic.into()),
        ("--connections", "16".into()),
        ("--depth", "5".into()),
        ("--batch", "16000".into()),
        ("--record", "1000".into()),
        ("--warm-up", "0".into()),
        ("--seconds", "600".into()),
        ("--bytes-max", bytes.to_string()),
    ]);
    job.drive(broker, &[vec!["produce".into()], load].concat()).map(drop)
}

fn read_once(job: &Job<'_>, broker: &Broker, consumers: usize) -> Result<Value, MeasureError> {
    let load = flags(&[
        ("--topic", cold::COLD.into()),
        ("--connections", consumers.to_string()),
        // The Java consumer's `max.partition.fetch.bytes`.
        ("--max-bytes", "1048576".into()),
        ("--warm-up", "0".into()),
        ("--seconds", "600".into()),
    ]);
    let before = disk::read_bytes(&job.context.dir);
    let mut figures = of_side(job.drive(broker, &[vec!["fetch".into(), "--once".into()], load].concat())?, "reads");

    // Shows how much came from a cache.
    let read = disk::read_bytes(&job.context.dir).zip(before);
    figures["disk_read_mb"] = json!(read.map(|(after, before)| (after - before) as f64 / 1e6));
    Ok(figures)
}
