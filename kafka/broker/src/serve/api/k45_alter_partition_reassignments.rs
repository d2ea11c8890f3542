//! AlterPartitionReassignments, key 45, versions 0 and 1.
//!
//! Behaviour: starts to reassign each partition to the given replicas, or cancels its reassignment if they are null.
//! The response is sent once that is committed. ListPartitionReassignments shows whether the new replicas have caught
//! up.
//!
//! KIPs: 455, 860 (replication factor, version 1). Deviations: a cancellation that would lose records is refused even
//! where unclean elections are allowed.

use super::controller_request::{Change, Planning, error_of};
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};

/// Starts and cancels reassignments.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AlterPartitionReassignmentsRequest::decode)?;
    let (mut plan, allow_replication_factor_change) =
        (planning.controller.plan(), body.allow_replication_factor_change);
    let mut started = Vec::new();
    let mut alter = |topic: &str, requested: &ReassignablePartition| {
        let old = plan.partition_by_name(topic, requested.partition_index)?;
        let factor = old.replicas.len().saturating_sub(old.removing_replicas.len());
        match &requested.replicas {
            None => plan.cancel_reassignment(&old),
            Some(target) if !allow_replication_factor_change && target.len() != factor => {
                let message = format!("The replication factor is changed from {factor} to {}", target.len());
                Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message))
            }
            Some(target) => {
                plan.check_policy_for_reassignment(topic, &old, target)?;
                plan.reassign(&old, target).map(|()| started.push(old))
            }
        }
    };

    let mut response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change,
        error_message: None,
        ..Default::default()
    };

    for topic in &body.topics {
        let partitions = topic.partitions.iter().map(|requested| {
            let (error_code, error_message) = error_of(alter(&topic.name, requested));
            ReassignablePartitionResponse { partition_index: requested.partition_index, error_code, error_message }
        });
        response
            .responses
            .push(ReassignableTopicResponse { name: topic.name.to_string().into(), partitions: partitions.collect() });
    }

    plan.add_manual_moves(&started);
    Ok(Change::of(plan, response))
}
