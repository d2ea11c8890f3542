//! Produce and fetch: a topic, a load, its window.

use super::drive::{flags, of_side};
use super::restart::a_record_each;
use super::{Job, MeasureError};
use crate::disk;
use crate::load::Pace;
use crate::peers::ControlGroup;
use crate::scenario::Produce;
use serde_json::Value;

pub(super) const TOPIC: &str = "bench";

/// What all partitions together keep in steady retention, in bytes.
const RETAINED: u64 = 2 << 30;

/// What a fetch reads round and round, in batches: it fits into the memory that ours keeps of recent batches, and any page cache.
const HOT_BATCHES: u64 = 2_000;

pub(super) fn produce(job: &Job<'_>, work: &Produce) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    let retain = work.steady.then(|| RETAINED / u64::try_from(work.partitions).unwrap_or(1));
    job.topic(&broker, TOPIC, work.partitions, retain)?;
    // A growing log may take half of what is free.
    let free = disk::free_bytes(&job.context.dir);
    let (warm_max, bytes_max) = if work.steady { (u64::MAX, u64::MAX) } else { (free / 6, free / 3) };
    let mut words = vec!["produce".to_owned()];
    words.extend(load_flags(work));
    words.extend(job.protocol());
    words.extend(job.window(warm_max, bytes_max));
    Ok(of_side(job.drive(&broker, &words)?, "writes"))
}

/// The disk is slow from the start; the partitions' first records, which make their files, come before the window.
pub(super) fn slow_disk(job: &Job<'_>, work: &Produce, writes_per_s: u64) -> Result<Value, MeasureError> {
    let what = "slowing the disk, which takes root and the blkio controller of cgroup v1".to_owned();
    let group =
        ControlGroup::writes(&job.context.dir, writes_per_s).map_err(|error| MeasureError::Ask { what, error })?;
    let broker = job.start_with(Some(&group), job.context.tools.kafka.heap_mib, &[])?;
    job.topic(&broker, TOPIC, work.partitions, None)?;
    job.drive(&broker, &a_record_each(TOPIC, work.partitions))?;
    let words = [vec!["produce".to_owned()], load_flags(work), job.window(u64::MAX, u64::MAX)].concat();
    Ok(of_side(job.drive(&broker, &words)?, "writes"))
}

/// The load generator's flags for a produce load.
pub(super) fn load_flags(work: &Produce) -> Vec<String> {
    let pace = match work.pace {
        Pace::Closed { depth } => ("--depth", depth.to_string()),
        Pace::Open { per_s } => ("--rate", per_s.to_string()),
    };
    flags(&[
        ("--topic", TOPIC.to_owned()),
        ("--partitions", work.partitions.to_string()),
        ("--connections", work.connections.to_string()),
        ("--batch", work.batch.to_string()),
        ("--record", work.record.to_string()),
        pace,
    ])
}

pub(super) fn fetch(job: &Job<'_>, max_bytes: i32, consumers: usize) -> Result<Value, MeasureError> {
    let broker = job.lease()?;
    job.topic(&broker, TOPIC, 1, None)?;
    let batch = max_bytes.min(16_000) as usize;
    job.drive(&broker, &job.fill(TOPIC, 1, batch, HOT_BATCHES * batch as u64))?;
    let mut words = vec!["fetch".to_owned()];
    words.extend(flags(&[
        ("--topic", TOPIC.to_owned()),
        ("--max-bytes", max_bytes.to_string()),
        ("--connections", consumers.to_string()),
    ]));
    words.extend(job.window(u64::MAX, u64::MAX));
    Ok(of_side(job.drive(&broker, &words)?, "reads"))
}
