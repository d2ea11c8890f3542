//! The OpenMessaging Benchmark's usual workload on three nodes: keyed 1 KB records over 100 partitions, at a fixed
//! rate.

use super::ALL;
use super::nodes::Cluster;
use crate::disk;
use crate::measure::drive::of_side;
use crate::measure::produce::TOPIC;
use crate::measure::{Job, MeasureError};
use crate::peers::cluster::NODES;
use serde_json::{Value, json};

const PARTITIONS: i32 = 100;
const RECORD_BYTES: usize = 1_000;

/// Producers, and as many consumers, for each of the load generator's CPUs.
const CLIENTS_PER_CPU: usize = 2;

pub(super) fn run(job: &Job<'_>, cluster: &mut Cluster) -> Result<Value, MeasureError> {
    cluster.create((TOPIC.to_owned(), PARTITIONS))?;
    let partitions = cluster.settle(&ALL)?;
    let leaders: Vec<String> = partitions.iter().map(|info| cluster.nodes[info.leader].address.to_string()).collect();

    let cpus = &job.context.cpus;
    let (rate, clients) = (job.timing().keyed_rate as usize * cpus.broker.count(), CLIENTS_PER_CPU * cpus.load.count());
    // All replicas together may take half of what is free.
    let free = disk::free_bytes(&job.context.dir) / NODES as u64;
    let line = format!(
        "keyed --topic {TOPIC} --partitions {PARTITIONS} --leaders {} --producers {clients} --consumers {clients} \
         --record {RECORD_BYTES} --rate {rate} {}",
        leaders.join(","),
        job.window(free / 6, free / 3),
    );
    let mut figures = of_side(job.drive_all(&cluster.nodes, &line)?, "delivered");

    // The delivered side counts each record as a request.
    let [requests, records] = ["requests_per_s", "records_per_s"].map(|key| figures["writes"][key].as_f64());
    figures["requests_per_s"] = json!(requests);
    figures["records_per_request"] = json!(records.zip(requests).map(|(records, requests)| records / requests));
    figures["produce_p99_us"] = figures["writes"]["p99_us"].clone();
    figures["offered_per_s"] = json!(rate);
    Ok(figures)
}
