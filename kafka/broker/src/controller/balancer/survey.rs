//! Collects disk use and partition sizes from the brokers, and turns them and the metadata into the planner's input.

use super::mover::{Mover, Queue, Running};
use super::{Inputs, Measurement, is_moving};
use crate::metadata::MetadataImage;
use crate::metadata::image::directory_of;
use balancer::slices::{Budget, Sliced};
use balancer::{Broker, Cluster, Condition, Disk, Goal, LogDir, Obstacle, Partition, PlacedPlan, State};
use protocol::Uuid;
use protocol::messages::DescribeLogDirsResponse;
use rustc_hash::FxHashMap;

#[derive(Debug, Default)]
pub(super) struct Survey {
    began_ms: u64,
    unsent: Vec<i32>,
    awaited: Vec<i32>,
    /// The disk use of the brokers that responded.
    disks: FxHashMap<i32, Option<Disk>>,
    /// The open log directories of the brokers that have several, each with its id if that is known.
    dirs: Vec<(LogDir, Option<Uuid>)>,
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
        let alive = Vec::from_iter(image.brokers().into_iter().filter(|id| image.is_unfenced(*id)));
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
        self.record_dirs(image, of.broker, response);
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

    fn record_dirs(&mut self, image: &MetadataImage, broker: i32, response: &DescribeLogDirsResponse<'_>) {
        let online = Vec::from_iter(response.results.iter().filter(|dir| dir.error_code == 0));
        if online.len() < 2 {
            return;
        }

        // The response has paths and the registration has ids. Ringlog lists both in the order of `log.dirs`; Kafka does not.
        let ids = image.broker(broker).map(|it| &it.log_dirs);
        let ids = ids.filter(|ids| image.is_ringlog(broker) && ids.len() == online.len());
        for (at, dir) in online.iter().enumerate().filter(|(_, dir)| !dir.is_cordoned) {
            if let Some(disk) = Disk::of([(dir.total_bytes, dir.usable_bytes)]) {
                self.dirs.push((LogDir { broker, disk }, ids.map(|ids| ids[at])));
            }
        }
    }

    /// Everything that grows with the partition count happens in the slices.
    pub(super) fn plan(
        mut self,
        image: MetadataImage,
        inputs: &Inputs,
        mover: &Mover,
        goal: Goal,
    ) -> Sliced<'static, Planned> {
        let brokers = inputs.brokers.iter().map(|(&id, &state)| Broker {
            id,
            rack: image.rack(id).map(str::to_owned),
            // A broker that did not respond may be full. If none responded, this controller has no access to them, and
            // plans by replica counts.
            state: if self.disks.contains_key(&id) || self.disks.is_empty() { state } else { state.max(State::Paused) },
            disk: self.disks.get(&id).copied().flatten(),
            releasing_bytes: mover.released_bytes(id),
        });
        let mut cluster =
            Cluster { brokers: brokers.collect(), partitions: Vec::new(), watermarks: inputs.settings.watermarks };

        Sliced::new(async move {
            let budget = &mut Budget::default();
            let running = self.add_partitions(&image, &mut cluster, budget).await;
            let dirs = Vec::from_iter(self.dirs.iter().map(|(dir, _)| *dir));
            let PlacedPlan { plan, dirs: chosen, .. } = balancer::plan_on_dirs(&cluster, &dirs, &goal, budget).await;

            let mut queue = Queue::default();
            for (step, chosen) in plan.moves.into_iter().zip(chosen) {
                let ids = chosen.into_iter().filter_map(|at| Some((dirs[at].broker, self.dirs[at].1?)));
                queue.push(step, ids.collect());
                budget.spend(5).await;
            }
            Planned { queue, running, refusal: plan.refusal, shortfall: plan.shortfall }
        })
    }

    async fn add_partitions(
        &mut self,
        image: &MetadataImage,
        cluster: &mut Cluster,
        budget: &mut Budget,
    ) -> Vec<Running> {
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
                    for (dir, id) in self.dirs.iter_mut().filter(|(dir, _)| state.adding_replicas.contains(&dir.broker))
                    {
                        if *id == Some(directory_of(state, dir.broker)) {
                            dir.disk.used_bytes = dir.disk.used_bytes.saturating_add(size_bytes);
                        }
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
