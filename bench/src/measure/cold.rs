//! A consumer reads a log that is larger than memory, while producers write to another topic.
//!
//! The broker and its page cache share one memory limit, if a cgroup can be created. Otherwise the files are only
//! evicted from the page cache beforehand, which is weaker, because read-ahead pages stay cached. The results record
//! which method was used.

use super::drive::of_side;
use super::{Job, MeasureError};
use crate::disk;
use crate::peers::ControlGroup;
use serde_json::{Value, json};

pub(super) const COLD: &str = "cold";
pub(super) const HOT: &str = "hot";
pub(super) const PARTITIONS: i32 = 4;

/// Kafka's heap under that limit. It leaves half of the memory to the page cache, on which Kafka depends.
const KAFKA_HEAP_MIB: u64 = 384;

/// The concurrent produce load, in 16 KB batches per second: 20 MB/s.
const RATE: &str = "1250";

pub(super) fn run(job: &Job<'_>) -> Result<Value, MeasureError> {
    let group = ControlGroup::memory(job.timing().cold_limit).ok();
    let broker = job.start_with(group.as_ref(), KAFKA_HEAP_MIB, &[])?;
    job.topic(&broker, COLD, PARTITIONS, None)?;
    job.topic(&broker, HOT, PARTITIONS, None)?;
    job.fill(&broker, COLD, PARTITIONS, 64_000, job.timing().cold_bytes)?;
    let quiet = job.measure(&broker, &format!("produce {}", producers()), "writes")?;
    // Once to warm up the code that reads, once to measure.
    catch_up(job, &broker, PARTITIONS)?;
    let measured = catch_up(job, &broker, PARTITIONS)?;
    let (reads, writes) = (measured["reads"].clone(), measured["writes"].clone());
    let mut figures = of_side(measured, "reads");
    for key in ["p50_us", "p99_us", "p999_us", "max_us", "curve"] {
        figures[format!("fetch_{key}")] = reads[key].clone();
        figures[key] = writes[key].clone();
    }
    figures["quiet_p99_us"] = quiet["p99_us"].clone();
    figures["memory_bound"] = match &group {
        Some(group) => json!(format!("control group of {} MiB", group.limit >> 20)),
        None => json!("none: no control group can be made here; files put out of the page cache"),
    };
    Ok(figures)
}

pub(super) fn catch_up(job: &Job<'_>, broker: &crate::peers::Broker, partitions: i32) -> Result<Value, MeasureError> {
    disk::evict(broker.dir());
    let cold = format!("--cold-topic {COLD} --cold-partitions {partitions} --max-bytes 1000000");
    job.drive(broker, &format!("catch-up {} {cold} --warm-up 0 --seconds 300", producers()))
}

pub(super) fn producers() -> String {
    format!("--topic {HOT} --partitions {PARTITIONS} --connections 4 --batch 16000 --record 1000 --rate {RATE}")
}
