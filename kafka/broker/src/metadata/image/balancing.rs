//! The balancer's durable state. It is kept in cluster-wide broker configs, which Kafka and earlier releases store and ignore.

use super::{MetadataImage, PartitionImage};
use balancer::job::{DECOMMISSIONED, JOB, Job, LAST_JOB, MAINTENANCE, parse_ids};

impl MetadataImage {
    /// The running job.
    pub(crate) fn job(&self) -> Option<Job> {
        self.layers().cluster.get(JOB)?.parse().ok()
    }

    /// The last job of an operator that has ended.
    pub(crate) fn last_job(&self) -> Option<Job> {
        self.layers().cluster.get(LAST_JOB)?.parse().ok()
    }

    /// The running job's throttle, in bytes per second.
    pub(crate) fn job_throttle(&self) -> Option<u64> {
        self.job()?.throttle
    }

    /// Whether the running job's throttle applies to this replica until it is in sync.
    pub(crate) fn is_throttled_by_balancer(&self, partition: &PartitionImage, replica: i32) -> bool {
        partition.adding_replicas.contains(&replica) && self.job_throttle().is_some()
    }

    /// The brokers that lead only where no other replica can.
    pub(crate) fn brokers_in_maintenance(&self) -> Vec<i32> {
        self.listed_brokers(MAINTENANCE)
    }

    /// The nodes that are drained. They are unregistered once they stop, and stay listed in case they start again.
    pub(crate) fn decommissioned_brokers(&self) -> Vec<i32> {
        self.listed_brokers(DECOMMISSIONED)
    }

    /// The brokers that are decommissioned or being drained.
    pub(crate) fn leaving_brokers(&self) -> Vec<i32> {
        let mut ids = self.decommissioned_brokers();
        ids.extend(self.job().iter().flat_map(|job| job.task.leaving()));
        ids
    }

    fn listed_brokers(&self, key: &str) -> Vec<i32> {
        self.layers().cluster.get(key).and_then(|list| parse_ids(list)).unwrap_or_default()
    }
}
