//! End-to-end latency against offered load: the rate doubles until the broker falls behind. Each partition has one
//! producer and one consumer.

use super::drive::of_side;
use super::produce::{TOPIC, load_line};
use super::{Job, MeasureError, cluster, wait_until};
use crate::load::{Pace, STALL_S};
use crate::peers::Broker;
use crate::scenario::{Produce, SWEEP_STEPS, Sweep};
use crate::{disk, frames};
use serde_json::{Value, json};
use std::time::Duration;

const LOAD: Produce = Produce {
    partitions: 6,
    connections: 6,
    pace: Pace::Closed { depth: 1 },
    batch: 16_000,
    record: 1_000,
    steady: false,
};

/// A step that delivers less of its offered load is saturated: its latency would only measure the step's length.
const DELIVERED_MIN: f64 = 0.9;

pub(super) fn run(job: &Job<'_>, sweep: Sweep) -> Result<Value, MeasureError> {
    if sweep.replicated {
        let (nodes, leaders) = cluster::with_topic(job, LOAD.partitions)?;
        return measure(job, &nodes, &leaders);
    }
    let broker = job.lease()?;
    job.topic(&broker, TOPIC, LOAD.partitions, None)?;
    measure(job, std::slice::from_ref(&broker), &[0; LOAD.partitions as usize])
}

/// `leaders` has an index into `nodes` for each partition.
fn measure(job: &Job<'_>, nodes: &[Broker], leaders: &[usize]) -> Result<Value, MeasureError> {
    let leaders: Vec<&Broker> = leaders.iter().map(|id| &nodes[*id]).collect();

    job.warm_up(nodes, &command(&leaders, LOAD.pace)?)?;
    disk::settle();

    let batch_bytes = LOAD.encoded_batch_bytes() as f64;
    let mut figures = json!({"mb_per_s": 0.0});
    let (mut steps, mut steal) = (Vec::new(), 0.0);
    for step in SWEEP_STEPS {
        let load = command(&leaders, Pace::Open { per_s: step.mb_per_s * 1e6 / batch_bytes })?;
        let seconds = job.timing().sweep_step_s();
        let bytes_max = disk::free_bytes(&job.context.dir) / 3 / nodes.len() as u64;
        // The warm-up leaves out each connection's first requests.
        let line = format!("{load} --warm-up 0 --warm-up-requests 200 --seconds {seconds} --bytes-max {bytes_max}");
        let result = of_side(job.drive_all(nodes, &line)?, "delivered");
        let delivered = result["mb_per_s"].as_f64().unwrap_or(0.0);

        steal += result["steal"].as_f64().unwrap_or(0.0);
        steps.push(json!({"offered_mb_per_s": step.mb_per_s, "mb_per_s": delivered, "p50_us": result["p50_us"],
            "p99_us": result["p99_us"], "produce_p99_us": result["writes"]["p99_us"], "cpu_share": result["cpu_share"]}));
        figures["mb_per_s"] = json!(figures["mb_per_s"].as_f64().map(|best| best.max(delivered)));
        for key in ["generator_busy", "peak_resident_mb"] {
            figures[key] = result[key].clone();
        }

        if delivered < step.mb_per_s * DELIVERED_MIN {
            break;
        }
        figures[step.p50_key] = result["p50_us"].clone();
        figures[step.p99_key] = result["p99_us"].clone();
    }

    figures["steal"] = json!(steal / steps.len() as f64);
    figures["steps"] = json!(steps);
    Ok(figures)
}

fn command(leaders: &[&Broker], pace: Pace) -> Result<String, MeasureError> {
    let addresses: Vec<String> = leaders.iter().map(|leader| leader.address.to_string()).collect();
    let offsets: Vec<String> = end_offsets(leaders)?.iter().map(i64::to_string).collect();
    let load = load_line(&Produce { pace, ..LOAD });
    Ok(format!("{load} --leaders {} --consume-from {}", addresses.join(","), offsets.join(",")))
}

/// The high watermarks once they stand still. A late batch of the previous step would be mistaken for one of the next.
fn end_offsets(leaders: &[&Broker]) -> Result<Vec<i64>, MeasureError> {
    let high_watermark = |(leader, partition): (&&Broker, i32)| {
        let response = leader.request(frames::FetchTemplate::new(TOPIC, partition, 1, 0).ok()?.at(0)).ok()?;
        Some(frames::fetch_head(&response, response.len()).ok()??.high_watermark)
    };

    let mut previous = None;
    wait_until("the end of the previous step's writes", STALL_S, Duration::from_millis(200), || {
        let offsets = leaders.iter().zip(0..).map(high_watermark).collect::<Option<Vec<i64>>>();
        let stands_still = std::mem::replace(&mut previous, offsets.clone()) == offsets;
        Ok(offsets.filter(|_| stands_still))
    })
}
