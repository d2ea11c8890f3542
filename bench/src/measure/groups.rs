//! Consumer groups: the rebalance time of one group, and the cost of many idle ones.

use super::commits::wait_for_coordinator;
use super::produce::TOPIC;
use super::{Job, MeasureError};
use crate::members::Protocol;
use crate::peers::Broker;
use serde_json::Value;

/// The heartbeat interval in the classic protocol, which is the Java client's default.
const HEARTBEAT_MS: u64 = 3_000;

pub(super) fn settle(
    job: &Job<'_>,
    members: usize,
    partitions: i32,
    protocol: Protocol,
) -> Result<Value, MeasureError> {
    let broker = ready(job, partitions, 1)?;
    drive(job, &broker, &format!("settle --members {members} --partitions {partitions} --protocol {}", protocol.name()))
}

pub(super) fn live(job: &Job<'_>, groups: usize) -> Result<Value, MeasureError> {
    let broker = ready(job, 1, groups)?;
    drive(job, &broker, &format!("live --groups {groups} --members 1 --partitions 1"))
}

/// A broker with the topic, and a coordinator for every group.
fn ready(job: &Job<'_>, partitions: i32, groups: usize) -> Result<Broker, MeasureError> {
    let broker = job.start()?;
    job.topic(&broker, TOPIC, partitions, None)?;
    // Groups spread over the partitions of `__consumer_offsets`, which are loaded one by one.
    for group in 0..groups.min(200) {
        wait_for_coordinator(&broker, &format!("warm-{group}"), TOPIC)?;
    }
    Ok(broker)
}

fn drive(job: &Job<'_>, broker: &Broker, load: &str) -> Result<Value, MeasureError> {
    let timing = job.timing();
    let warm_s = if job.is_jvm() { timing.warm_jvm_s } else { timing.warm_s };
    let window = format!("--seconds {} --warm-up {warm_s}", timing.seconds);
    job.drive(broker, &format!("{load} --topic {TOPIC} --heartbeat-ms {HEARTBEAT_MS} {window}"))
}
