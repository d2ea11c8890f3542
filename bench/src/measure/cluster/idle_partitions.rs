//! The CPU time of three nodes per acks=all record to one partition, before and after many idle partitions are created.

use super::nodes::Cluster;
use crate::load::Pace;
use crate::measure::drive::of_side;
use crate::measure::produce::{TOPIC, load_line};
use crate::measure::{Job, MeasureError, restart};
use crate::peers::Broker;
use crate::scenario::Produce;
use serde_json::{Value, json};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// One record at a time, so that no batching hides the cost of a replica fetch.
const LOAD: Produce =
    Produce { partitions: 1, connections: 1, pace: Pace::Closed { depth: 1 }, batch: 1, record: 100, steady: false };

/// Covers several heartbeats and empty replica fetches.
const REST: Duration = Duration::from_secs(2);

/// Nodes that use more cores than this without load are taken to be still creating replicas, for at most [`RESTS_MAX`]
/// periods.
const REST_CORES_MAX: f64 = 0.3;
const RESTS_MAX: usize = 10;

pub(super) fn run(job: &Job<'_>, cluster: &mut Cluster, idle: i32) -> Result<Value, MeasureError> {
    cluster.create((TOPIC.to_owned(), 1))?;
    let (alone_us, _) = cost(job, cluster)?;

    restart::topics_of(idle).into_iter().try_for_each(|topic| cluster.create_empty(topic))?;
    let (beside_us, mut figures) = cost(job, cluster)?;

    figures["cpu_us_alone"] = json!(alone_us);
    figures["cpu_us_beside_idle"] = json!(beside_us);
    figures["idle_partition_factor"] = json!(beside_us / alone_us);
    Ok(figures)
}

/// CPU microseconds per record, less what the nodes use at rest, and the run's figures.
fn cost(job: &Job<'_>, cluster: &mut Cluster) -> Result<(f64, Value), MeasureError> {
    let all = cluster.settle(&[])?;
    let before = (0..RESTS_MAX).map(|_| cores_at_rest(&cluster.nodes)).find(|cores| *cores <= REST_CORES_MAX);

    // The busy topic was created first.
    let leader = cluster.nodes[all[0].leader].address;
    let line = format!("{} --leaders {leader} {}", load_line(&LOAD), job.window(u64::MAX, u64::MAX));
    let mut figures = of_side(job.drive_all(&cluster.nodes, &line)?, "writes");

    // The lower of two samples, because subtracting leftover work would flatter the result.
    let rest = cores_at_rest(&cluster.nodes).min(before.unwrap_or(f64::INFINITY));
    figures["rest_cpu_share"] = json!(rest);
    let figure = |key: &str| figures[key].as_f64().unwrap_or(f64::NAN);
    Ok(((figure("cpu_share") - rest) * 1e6 / figure("requests_per_s"), figures))
}

fn cores_at_rest(nodes: &[Broker]) -> f64 {
    let cpu_s = || nodes.iter().map(Broker::cpu_s).sum::<f64>();
    let (before, begin) = (cpu_s(), Instant::now());
    sleep(REST);
    (cpu_s() - before) / begin.elapsed().as_secs_f64()
}
