//! AlterPartition, key 56, versions 2 and 3, at a controller.
//!
//! Behaviour: a leader proposes the ISRs of its partitions; each is accepted if the request has the partition's current
//! leader epoch and partition epoch.
//!
//! KIPs: 497, 704 (recovery), 841 (fenced replicas), 903 (broker epochs). Deviations: INELIGIBLE_REPLICA bumps the
//! partition epoch.

use super::controller_request::{Change, Planning};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, PartitionResult, TopicResult,
};

/// Changes ISRs.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AlterPartitionRequest::decode)?;
    let (mut plan, mut response) = (planning.controller.plan(), AlterPartitionResponse::default());
    if let Err(code) = plan.check_broker_epoch(body.broker_id, body.broker_epoch) {
        return Ok(Change::of(plan, AlterPartitionResponse { error_code: code.code(), ..response }));
    }

    for topic in &body.topics {
        let partitions = topic.partitions.iter().map(|requested| {
            let empty = PartitionResult { partition_index: requested.partition_index, ..Default::default() };
            match plan.alter_partition(body.broker_id, topic.topic_id, requested) {
                Err(code) => PartitionResult { error_code: code.code(), ..empty },
                Ok(new) => PartitionResult {
                    leader_id: new.leader,
                    leader_epoch: new.leader_epoch,
                    isr: new.isr,
                    leader_recovery_state: new.leader_recovery_state,
                    partition_epoch: new.partition_epoch,
                    ..empty
                },
            }
        });
        response.topics.push(TopicResult { topic_id: topic.topic_id, partitions: partitions.collect() });
    }
    Ok(Change::of(plan, response))
}
