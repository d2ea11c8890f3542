//! Serves the private DescribeConfigs resource for [corrupt batches](protocol::damage), on the shard that owns the
//! replica.
//!
//! Listing needs DESCRIBE on the cluster, and the other operations need ALTER. Skipping corrupt batches also needs
//! DELETE on the topic, and is logged.

use super::admin_log::Requester;
use super::api::private_resources::respond_private;
use crate::controller::plan::Rejection;
use crate::io::{PartitionKey, ShardId};
use crate::metadata::CoordinatorType;
use crate::request::Request;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::damage::{self, Listing, Step};
use protocol::internal::calls::PrivateCall;
use security::acl::{Operation, Resource};

impl<S: Storage> Broker<S> {
    /// `line` is the request's first configuration key, which encodes the operation.
    pub(super) fn serve_damage(&mut self, request: &Request<S::Chunk>, line: Option<&str>) {
        let result = match line.and_then(damage::Request::decode) {
            Some(damage::Request::List(shard)) if shard < self.shard_count && ShardId(shard) != self.shard => {
                return self.forward(ShardId(shard), request);
            }
            Some(damage::Request::List(_)) => self.list_damaged(request),
            Some(damage::Request::Replica { topic, partition, step }) => {
                match self.locate_damaged_replica(request, &topic, partition, &step) {
                    Ok((owner, _)) if owner != self.shard => return self.forward(owner, request),
                    Ok((_, key)) => self.run_step(request, &topic, key, step),
                    Err(code) => Err(code),
                }
            }
            Some(damage::Request::Bucket { topic, partition }) => {
                match self.locate_damaged_replica(request, &topic, partition, &Step::Inspect) {
                    Ok((owner, _)) if owner != self.shard => return self.forward(owner, request),
                    Ok((_, key)) => {
                        let found = self.partitions.with_repairs(|repairs| repairs.poll_bucket_offsets(key));
                        found.map(|found| found.encode()).ok_or(ErrorCode::ReplicaNotAvailable)
                    }
                    Err(code) => Err(code),
                }
            }
            _ => Err(ErrorCode::InvalidRequest),
        };

        let (origin, header) = (request.origin, &request.header);
        match result {
            Ok(lines) => respond_private(self, origin, header, PrivateCall::Damage, Ok(lines)),
            Err(code) => respond_private(self, origin, header, PrivateCall::Damage, Err(&Rejection::from(code))),
        }
    }

    fn list_damaged(&self, request: &Request<S::Chunk>) -> Result<Vec<String>, ErrorCode> {
        if !self.access(request).may_on_cluster(Operation::Describe) {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        // The logs of a failed log directory are unusable too, but do not count as corrupt.
        let status = self.partitions.repair_status();
        let unusable = status.unusable_sole_replicas().filter(|_| self.cluster.faults.has_corrupt_log);
        let mut listing = Listing::default();
        listing.shards = self.shard_count;
        listing.replicas =
            status.damaged_replicas(unusable).iter().map(|key| (self.image.topic_name(key.topic), key.index)).collect();
        Ok(listing.encode())
    }

    fn locate_damaged_replica(
        &self,
        request: &Request<S::Chunk>,
        topic: &str,
        partition: i32,
        step: &Step,
    ) -> Result<(ShardId, PartitionKey), ErrorCode> {
        let access = self.access(request);
        if !access.may_on_cluster(Operation::Alter) {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        if matches!(step, Step::Skip(_)) && !access.may(Operation::Delete, Resource::Topic, topic) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        self.locate(self.image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?, partition)
    }

    fn run_step(
        &mut self,
        request: &Request<S::Chunk>,
        topic: &str,
        key: PartitionKey,
        step: Step,
    ) -> Result<Vec<String>, ErrorCode> {
        match step {
            Step::Inspect => self.partitions.with_repairs(|repairs| repairs.start_inspection(key)),
            Step::Skip(accepted) if self.partitions.is_open(&key) => {
                let change = format!("Skipping the corrupt offsets {accepted:?} of {topic}-{}", key.index);
                Requester::new(&request.client, &request.header).log(change);
                self.partitions.with_repairs(|repairs| repairs.start_skip_corrupt(key, accepted));
            }
            _ => {}
        }

        let damage = self
            .partitions
            .with_repairs(|repairs| repairs.poll_inspection(key))
            .ok_or(ErrorCode::ReplicaNotAvailable)?;

        self.reload_coordinator(topic, key);
        Ok(damage.encode())
    }

    /// A coordinator that failed to load this partition tries again, once the corrupt batches are repaired or skipped.
    pub(super) fn reload_coordinator(&mut self, topic: &str, key: PartitionKey) {
        if let Some(kind) = CoordinatorType::KINDS.iter().copied().find(|kind| kind.topic() == topic)
            && self.partitions.needs_reload(key)
        {
            self.coordinators.of(kind).unload(self.now, key.index);
            self.load_or_unload_coordinator(topic, key);
            self.drain_partitions();
        }
    }
}
