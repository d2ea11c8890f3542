//! Detects a job that makes no progress: it has a persistent obstacle, or its new replicas have stopped growing.

use super::{Balancer, Controller, Measurement, Stage};
use crate::metadata::{MetadataImage, PartitionImage};
use balancer::job::Task;
use protocol::messages::DescribeLogDirsResponse;
use std::collections::BTreeMap;

/// How long an obstacle must last, in milliseconds. A broker restarts in less.
const OBSTACLE_MS: u64 = 10_000;
/// How long a broker must have copied nothing, in milliseconds. It is seen only in surveys.
const IDLE_MS: u64 = 30_000;

/// The evidence for the running job.
#[derive(Debug, Default)]
pub(super) struct Stall {
    /// What blocks the job, and since when.
    obstacle: Option<(String, u64)>,
    /// The last tick was in the middle of planning, which forgets obstacles.
    was_planning: bool,
    /// By broker id.
    copies: BTreeMap<i32, Copies>,
}

/// The new replicas of one broker.
#[derive(Debug)]
struct Copies {
    /// See [`version`].
    version: i64,
    bytes: i64,
    /// The times of the first and the last survey that found these values.
    since_ms: u64,
    until_ms: u64,
}

impl Balancer {
    /// Call it at the end of each tick.
    pub(super) fn note_obstacle(&mut self, now_ms: u64) {
        let Some(job) = &self.inputs.job else {
            self.stall = Stall::default();
            return;
        };
        let is_planning =
            matches!(self.stage, Stage::Due | Stage::Measuring(_) | Stage::Planning(_)) && job.task != Task::Cancel;
        if std::mem::replace(&mut self.stall.was_planning, is_planning) || is_planning {
            return;
        }

        // An automatic job does what it can, and reports the rest as an obstacle.
        let text = self.obstacle.as_ref().filter(|_| job.task != Task::Automatic).or(self.mover.stall.as_ref());
        let since_ms = self.stall.obstacle.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
        self.stall.obstacle = text.map(|text| (text.clone(), since_ms));
    }
}

impl Stall {
    /// Records a broker's response to a survey.
    pub(super) fn note_sizes(
        &mut self,
        image: &MetadataImage,
        of: Measurement,
        response: &DescribeLogDirsResponse<'_>,
    ) {
        let Some(version) = version(image, of.broker) else {
            self.copies.remove(&of.broker);
            return;
        };

        let mut bytes = 0_i64;
        for reported in response.results.iter().flat_map(|dir| &dir.topics) {
            let Some(topic) = image.topic(&reported.name) else { continue };
            for replica in &reported.partitions {
                if topic.partition(replica.partition_index).is_some_and(|state| is_copying(state, of.broker)) {
                    bytes = bytes.saturating_add(replica.partition_size);
                }
            }
        }
        let same = self.copies.get(&of.broker).filter(|known| (known.version, known.bytes) == (version, bytes));
        let since_ms = same.map_or(of.survey_ms, |known| known.since_ms);
        self.copies.insert(of.broker, Copies { version, bytes, since_ms, until_ms: of.survey_ms });
    }

    /// Why the job makes no progress, if that has lasted.
    pub(super) fn cause(&self, image: &MetadataImage, now_ms: u64) -> Option<String> {
        if let Some((text, _)) = self.obstacle.as_ref().filter(|(_, since_ms)| now_ms >= since_ms + OBSTACLE_MS) {
            return Some(text.clone());
        }
        let mut idle = self.copies.iter().filter(|(_, it)| it.until_ms >= it.since_ms + IDLE_MS);
        let (&broker, _) = idle.find(|(broker, it)| version(image, **broker) == Some(it.version))?;
        let state = image.partitions().find(|state| is_copying(state, broker))?;
        let (topic, index) = (image.topic_name(state.topic_id), state.partition_id);
        Some(format!("broker {broker} has stopped copying its new replicas, such as {topic}-{index}; its log says why"))
    }
}

impl Controller {
    /// Why the running job makes no progress, if that has lasted.
    pub(crate) fn job_stall(&self, now_ms: u64) -> Option<String> {
        let job = self.committed.job().filter(|job| self.balancer.inputs.job.as_ref() == Some(job))?;
        let cause = self.balancer.stall.cause(&self.committed, now_ms)?;
        Some(format!("the job `{}` is stalled: {cause}", job.task))
    }
}

fn is_copying(state: &PartitionImage, broker: i32) -> bool {
    state.adding_replicas.contains(&broker) && !state.isr.contains(&broker)
}

/// Changes whenever the broker begins or ends a copy; `None` while it has none.
fn version(image: &MetadataImage, broker: i32) -> Option<i64> {
    let copies = image.partitions().filter(|state| is_copying(state, broker));
    let numbers = copies.map(|state| i64::from(state.partition_id) << 32 | i64::from(state.partition_epoch));
    numbers.reduce(|sum, number| sum.wrapping_mul(31).wrapping_add(number))
}
