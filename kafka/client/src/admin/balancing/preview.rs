//! Computes the plan that the controller would make for a job, and changes nothing.

use crate::admin::configs::resource::{Kind, Resource};
use crate::admin::health::ClusterSnapshot;
use crate::admin::log_dirs::{self, LogDir};
use crate::admin::topics::read;
use crate::{Client, Error};
use balancer::job::{JOB, Job};
use balancer::slices::{Budget, Sliced};
use balancer::status::Status;
use balancer::{Broker, Cluster, Condition, Disk, Partition, Plan, State};
use protocol::ErrorCode;
use std::collections::HashMap;
use std::sync::Arc;

/// The plan for the topics that this client may describe. Adds the reassignments in progress to `snapshot`.
///
/// # Errors
/// `UnsupportedVersion` if a running broker would ignore the job's throttle.
pub fn preview(client: &mut Client, snapshot: &mut ClusterSnapshot, status: &Status, job: &Job) -> Result<Plan, Error> {
    let running = snapshot.nodes.iter().filter(|(_, node)| node.is_broker && !node.is_fenced && node.silence.is_none());
    let running: Vec<i32> = running.map(|(id, _)| *id).collect();
    for id in running.iter().filter(|_| job.throttle.is_some()) {
        let configs = Resource::new(Kind::Brokers, id.to_string()).read(client, true)?;
        if !configs.iter().any(|entry| entry.name == JOB && !entry.is_strange) {
            let message = Some("it cannot throttle this job; upgrade it, or use --throttle none".to_owned());
            return Err(Error::Refused { what: format!("broker {id}"), code: ErrorCode::UnsupportedVersion, message });
        }
    }

    read::add_reassignments(client, &mut snapshot.topics)?;
    let (dirs, cordons): (Vec<_>, Vec<_>) = log_dirs::read_with_cordons(client, &running, &[])?.into_iter().unzip();
    let brokers = status.brokers.iter().map(|&(id, state)| Broker {
        rack: snapshot.nodes.get(&id).and_then(|node| node.rack.clone()),
        state: if job.task.leaving().contains(&id) { State::Leaving } else { state },
        disk: Disk::of(
            dirs.iter().filter(|dir| dir.broker == id).filter_map(|dir| dir.total_bytes.zip(dir.usable_bytes)),
        ),
        ..Broker::new(id)
    });
    let cluster =
        Cluster { brokers: brokers.collect(), partitions: partitions(snapshot, &dirs), watermarks: status.watermarks };
    let disks =
        Vec::from_iter(dirs.iter().zip(cordons).filter(|(_, is_cordoned)| !is_cordoned).filter_map(|(dir, _)| {
            Some(balancer::LogDir { broker: dir.broker, disk: Disk::of(dir.total_bytes.zip(dir.usable_bytes))? })
        }));
    let (goal, budget) = (job.goal(), &mut Budget::default());
    Ok(Sliced::new(balancer::plan_on_dirs(&cluster, &disks, &goal, budget)).finish().plan)
}

fn partitions(snapshot: &ClusterSnapshot, dirs: &[LogDir]) -> Vec<Partition> {
    let mut sizes: HashMap<(&str, i32), i64> = HashMap::new();
    for replica in dirs.iter().flat_map(|dir| &dir.replicas) {
        let size = sizes.entry((&replica.topic, replica.partition)).or_default();
        *size = replica.size_bytes.max(*size);
    }

    let mut partitions = Vec::new();
    for described in &snapshot.topics {
        let (topic, min_isr) = (Arc::<str>::from(described.topic.name.as_str()), described.min_isr());
        for partition in &described.topic.partitions {
            let (replicas, condition) = match described.moving.get(&partition.index) {
                Some(moving) => (moving.target(), Condition::Moving(moving.adding.clone())),
                None if partition.leader.is_none() => (partition.replicas.clone(), Condition::Offline),
                None => (partition.replicas.clone(), Condition::Online),
            };
            let size_bytes =
                sizes.get(&(described.topic.name.as_str(), partition.index)).map_or(0, |size| size.unsigned_abs());
            partitions.push(Partition {
                topic: topic.clone(),
                index: partition.index,
                replicas,
                size_bytes,
                min_isr,
                condition,
            });
        }
    }
    partitions
}
