//! Producers with their own pace, well below the disk's bandwidth, through segment rolls and retention.
//!
//! The load counts from the topic's first record, because a broker's background work is heaviest then.

use super::drive::of_side;
use super::produce::{TOPIC, load_line};
use super::{Job, MeasureError};
use crate::disk;
use crate::estimate::Estimate;
use crate::load::Pace;
use crate::peers::Broker;
use crate::scenario::{Produce, Segments};
use crate::stats::WINDOW_S;
use serde_json::{Value, json};

pub(super) const BATCH_BYTES: usize = 16_000;
const DEFAULT_SEGMENT_BYTES: u64 = 1 << 30;
/// The least that Kafka accepts.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

const LOAD: Produce = Produce {
    partitions: 4,
    connections: 4,
    pace: Pace::Closed { depth: 5 },
    batch: BATCH_BYTES,
    record: 1_000,
    steady: true,
};

/// A quarter of the disk's bandwidth.
pub(super) fn requests_per_s(fio_mb_per_s: f64) -> f64 {
    (fio_mb_per_s * 1e6 / 4.0 / LOAD.encoded_batch_bytes() as f64).ceil()
}

pub(super) fn run(job: &Job<'_>, segments: Segments) -> Result<Value, MeasureError> {
    let reason = "not installed, or it failed; this scenario takes its rate from it".into();
    let per_s = requests_per_s(job.baseline.mb_per_s.ok_or(MeasureError::Load { program: "fio".into(), reason })?);
    let partition_bytes_per_s = per_s as u64 * LOAD.encoded_batch_bytes() as u64 / LOAD.partitions as u64;
    let (seconds, segment_bytes) = extent(segments, partition_bytes_per_s, job.timing().steady_s());

    let broker = job.lease()?;
    if job.is_jvm() {
        warm_jvm(job, &broker)?;
    }
    // A segment is deleted shortly after it is sealed.
    let configs =
        [("segment.bytes", segment_bytes), ("retention.bytes", segment_bytes / 16), ("file.delete.delay.ms", 1_000)];
    job.topic_with(&broker, TOPIC, LOAD.partitions, &configs)?;

    let load = load_line(&Produce { pace: Pace::Open { per_s }, ..LOAD });
    let mut figures = of_side(job.drive(&broker, &format!("{load} --warm-up 0 --seconds {seconds}"))?, "writes");

    let windows = figures["window_p99_us"].as_array().into_iter().flatten();
    let windows: Vec<f64> = windows.filter_map(Value::as_f64).collect();
    let worst = windows.iter().copied().reduce(f64::max);
    figures["worst_window_p99_us"] = json!(worst);
    figures["median_window_p99_us"] = json!(Estimate::of(&windows).map(|it| it.median));
    figures["fio_p99_us"] = json!(job.baseline.paced_p99_us);
    figures["worst_window_of_fio"] = json!(worst.zip(job.baseline.paced_p99_us).map(|(ours, fio)| ours / fio));
    figures["offered_per_s"] = json!(per_s);
    figures["segment_bytes"] = json!(segment_bytes);
    Ok(figures)
}

/// The run's seconds and the segment size, such that every partition rolls and deletes a segment.
fn extent(segments: Segments, partition_bytes_per_s: u64, seconds_min: u64) -> (u64, u64) {
    match segments {
        Segments::Scaled => {
            let bytes = (partition_bytes_per_s * seconds_min / 4).next_multiple_of(SEGMENT_BYTES_MIN);
            (seconds_min, bytes.min(DEFAULT_SEGMENT_BYTES))
        }
        Segments::Default => {
            let seconds = DEFAULT_SEGMENT_BYTES * 9 / 8 / partition_bytes_per_s + WINDOW_S;
            (seconds.next_multiple_of(WINDOW_S).max(seconds_min), DEFAULT_SEGMENT_BYTES)
        }
    }
}

/// Otherwise Kafka's first windows would measure its JIT compiler. The topic is another one, so that the measured one
/// is new.
fn warm_jvm(job: &Job<'_>, broker: &Broker) -> Result<(), MeasureError> {
    job.topic(broker, "warm-up", LOAD.partitions, None)?;
    let Produce { partitions, connections, record, .. } = LOAD;
    let load =
        format!("produce --topic warm-up --partitions {partitions} --connections {connections} --record {record}");
    job.warm_up(std::slice::from_ref(broker), &load)?;
    disk::settle();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_run_outlasts_a_roll_and_a_deletion_on_slow_and_fast_disks() {
        for bytes_per_s in [1_000_000, 27_000_000, 500_000_000] {
            for segments in [Segments::Scaled, Segments::Default] {
                let (seconds, segment) = extent(segments, bytes_per_s, 8);
                // The retention check and the deletion take a second each.
                assert!((seconds - 2) * bytes_per_s > segment + segment / 16, "{segments:?} at {bytes_per_s}");
                assert_eq!(seconds % WINDOW_S, 0);
            }
        }
    }
}
