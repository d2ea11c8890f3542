//! The produce and fetch scenarios on a single broker.

use super::drive::of_side;
use super::restart::seed_partitions_line;
use super::{Job, MeasureError};
use crate::disk;
use crate::load::Pace;
use crate::peers::{ControlGroup, Peer};
use crate::scenario::{Json, Produce};
use serde_json::Value;

pub(super) const TOPIC: &str = "bench";

/// The total retention limit of all partitions in the `-steady` scenarios, in bytes.
const RETAINED: u64 = 2 << 30;

/// The number of batches that are fetched repeatedly. They fit into Ringlog's in-memory tail, and into the page cache.
const HOT_BATCHES: u64 = 2_000;

pub(super) fn produce(job: &Job<'_>, work: &Produce) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    let retain = work.steady.then(|| RETAINED / u64::try_from(work.partitions).unwrap_or(1));
    job.topic(&broker, TOPIC, work.partitions, retain)?;
    // A growing log may take half of what is free.
    let free = disk::free_bytes(&job.context.dir);
    let (warm_max, bytes_max) = if work.steady { (u64::MAX, u64::MAX) } else { (free / 6, free / 3) };
    let protocol = if job.contender.peer == Peer::Nats { "nats" } else { "kafka" };
    let line = format!("{} --protocol {protocol} {}", load_line(work), job.window(warm_max, bytes_max));
    Ok(of_side(job.drive(&broker, &line)?, "writes"))
}

pub(super) fn json(job: &Job<'_>, work: Json) -> Result<Value, MeasureError> {
    let Json { codec, is_validated } = work;
    let broker = job.lease()?;
    // Kafka has no such setting, and always decompresses.
    let skip_validation =
        (!is_validated && job.contender.peer == Peer::Ringlog).then_some(("compression.validate", false));
    job.topic_with(&broker, TOPIC, Json::PARTITIONS, skip_validation.as_slice())?;

    let free = disk::free_bytes(&job.context.dir);
    let (partitions, connections, batch) = (Json::PARTITIONS, Json::CONNECTIONS, Json::PLAIN_BATCH_BYTES);
    let load = format!("produce --topic {TOPIC} --partitions {partitions} --connections {connections} --batch {batch}");
    let line = format!("{load} --codec {} {}", codec.name(), job.window(free / 6, free / 3));
    Ok(of_side(job.drive(&broker, &line)?, "writes"))
}

/// The disk is throttled from the start. Each partition's first record creates its files, so it precedes the window.
pub(super) fn slow_disk(job: &Job<'_>, work: &Produce, writes_per_s: u64) -> Result<Value, MeasureError> {
    let what = "throttling the disk, which needs root and the blkio controller of cgroup v1".to_owned();
    let group =
        ControlGroup::writes(&job.context.dir, writes_per_s).map_err(|error| MeasureError::Io { what, error })?;
    let broker = job.start_with(Some(&group), job.context.tools.kafka.heap_mib, &[])?;
    job.topic(&broker, TOPIC, work.partitions, None)?;
    job.drive(&broker, &seed_partitions_line(TOPIC, work.partitions))?;
    job.measure(&broker, &load_line(work), "writes")
}

/// The load generator's command line for a produce load.
pub(super) fn load_line(work: &Produce) -> String {
    let Produce { partitions, connections, batch, record, .. } = work;
    let pace = match work.pace {
        Pace::Closed { depth } => format!("--depth {depth}"),
        Pace::Open { per_s } => format!("--rate {per_s}"),
    };
    let sizes = format!("--batch {batch} --record {record}");
    format!("produce --topic {TOPIC} --partitions {partitions} --connections {connections} {sizes} {pace}")
}

pub(super) fn fetch(job: &Job<'_>, max_bytes: i32, consumers: usize) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    job.topic(&broker, TOPIC, 1, None)?;
    let batch = max_bytes.min(16_000) as usize;
    job.fill(&broker, TOPIC, 1, batch, HOT_BATCHES * batch as u64)?;
    job.measure(&broker, &format!("fetch --topic {TOPIC} --max-bytes {max_bytes} --connections {consumers}"), "reads")
}
