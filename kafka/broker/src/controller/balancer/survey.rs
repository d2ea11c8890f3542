//! Collects disk use and partition sizes from the brokers, and turns them and the metadata into the planner's input.

use super::mover::{Mover, Queue, Running};
use super::{Inputs, Measurement, is_moving};
use crate::metadata::MetadataImage;
use balancer::slices::{Budget, Sliced};
use balancer::{Broker, Cluster, Condition, Disk, Goal, Obstacle, Partition, State};
use protocol::Uuid;
use protocol::messages::DescribeLogDirsResponse;
use rustc_hash::FxHashMap;

#[derive(Debug, Default)]
pub(super) struct Survey {
    began_ms: u64,
    unsent: Vec<i32>,
    awaited: Vec<i32>,
    /// Of the brokers that responded.
    disks: FxHashMap<i32, Option<Disk>>,
    /// The largest replica, by topic and partition.
    sizes: FxHashMap<Uuid, Vec<u64>>,
}

/// A plan, ready to run.
#[derive(Debug)]
pub(super) struct Planned {
    pub(super) queue: Queue,
    /// All reassignments that were in progress.
    pub(super) running: Vec<Running>,
    pub(super) refusal: Option<Obstacle>,
    pub(super) shortfall: Option<Obstacle>,
}

impl Survey {
    pub(super) fn new(image: &MetadataImage, now_ms: u64) -> Survey {
        let alive = Vec::from_iter(image.brokers().into_iter().filter(|id| image.is_alive(*id)));
        Survey { began_ms: now_ms, unsent: alive.clone(), awaited: alive, ..Survey::default() }
    }

    pub(super) fn poll(&mut self) -> Option<Measurement> {
        // Few at a time, since responses that arrive together are decoded in one turn.
        let in_flight = self.awaited.len().saturating_sub(self.unsent.len());
        let broker = self.unsent.pop_if(|_| in_flight < crate::controller::limits::MEASUREMENTS_IN_FLIGHT)?;
        Some(Measurement { broker, survey_ms: self.began_ms })
    }

    pub(super) fn is_complete(&self) -> bool {
        self.awaited.is_empty()
    }

    pub(super) fn record(
        &mut self,
        image: &MetadataImage,
        of: Measurement,
        response: Option<&DescribeLogDirsResponse<'_>>,
    ) {
        if of.survey_ms != self.began_ms {
            return;
        }
        self.awaited.retain(|id| *id != of.broker);
        let Some(response) = response.filter(|response| response.error_code == 0) else {
            return tracing::warn!(
                "balancer: broker {} does not report its disk use. The controller must reach its inter-broker listener, and have \
                 DESCRIBE on the cluster",
                of.broker
            );
        };

        self.disks.insert(of.broker, Disk::of(response.results.iter().map(|dir| (dir.total_bytes, dir.usable_bytes))));
        for reported in response.results.iter().flat_map(|dir| &dir.topics) {
            let Some(topic) = image.topic(&reported.name) else { continue };
            let sizes = self.sizes.entry(topic.id).or_default();
            sizes.resize(topic.partitions.len(), 0);
            for replica in &reported.partitions {
                if let Some(size) = usize::try_from(replica.partition_index).ok().and_then(|at| sizes.get_mut(at)) {
                    *size = replica.partition_size.max(0).unsigned_abs().max(*size);
                }
            }
        }
    }

    /// Everything that grows with the partition count happens in the slices.
    pub(super) fn plan(
        self,
        image: MetadataImage,
        inputs: &Inputs,
        mover: &Mover,
        goal: Goal,
    ) -> Sliced<'static, Planned> {
        let brokers = inputs.brokers.iter().map(|(&id, &state)| Broker {
            id,
            rack: image.rack(id).map(str::to_owned),
            // A silent broker may be full. If all are silent, this controller has no access to them, and plans by counts.
            state: if self.disks.contains_key(&id) || self.disks.is_empty() { state } else { state.max(State::Paused) },
            disk: self.disks.get(&id).copied().flatten(),
            releasing_bytes: mover.released_bytes(id),
        });
        let mut cluster =
            Cluster { brokers: brokers.collect(), partitions: Vec::new(), watermarks: inputs.settings.watermarks };

        Sliced::new(async move {
            let budget = &mut Budget::default();
            let running = self.add_partitions(&image, &mut cluster, budget).await;
            let plan = balancer::plan_in_slices(&cluster, &goal, budget).await;

            let mut queue = Queue::default();
            for step in plan.moves {
                queue.push(step);
                budget.spend(5).await;
            }
            Planned { queue, running, refusal: plan.refusal, shortfall: plan.shortfall }
        })
    }

    async fn add_partitions(&self, image: &MetadataImage, cluster: &mut Cluster, budget: &mut Budget) -> Vec<Running> {
        let mut running = Vec::new();
        for topic in image.topics() {
            let sizes = self.sizes.get(&topic.id).map_or(&[][..], Vec::as_slice);
            for (at, state) in topic.partitions.iter().enumerate() {
                let size_bytes = sizes.get(at).copied().unwrap_or(0);
                let mut condition = if state.leader < 0 { Condition::Offline } else { Condition::Online };
                if is_moving(state) {
                    condition = Condition::Moving(state.adding_replicas.clone());
                    running.push(Running::new(state, size_bytes));
                    for broker in cluster.brokers.iter_mut().filter(|it| state.removing_replicas.contains(&it.id)) {
                        broker.releasing_bytes = broker.releasing_bytes.saturating_add(size_bytes);
                    }
                }

                cluster.partitions.push(Partition {
                    topic: topic.name.clone(),
                    index: state.partition_id,
                    replicas: state
                        .replicas
                        .iter()
                        .copied()
                        .filter(|id| !state.removing_replicas.contains(id))
                        .collect(),
                    size_bytes,
                    min_isr: topic.settings.min_insync_replicas.unsigned_abs() as usize,
                    condition,
                });
                budget.spend(10).await;
            }
        }
        running
    }
}
