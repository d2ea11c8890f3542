//! AlterPartitionReassignments, key 45, versions 0 and 1.
//!
//! Behaviour: begins to move each partition to the brokers that are named, or cancels its move where none are. The answer leaves when
//! that is written down; ListPartitionReassignments says when the records have been copied.
//!
//! KIPs: 455, 860 (replication factor, version 1). Deviations: a cancellation that would lose records is refused even where unclean
//! elections are allowed.

use super::controller_request::{Change, Planning, error_of};
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignablePartitionResponse, ReassignableTopicResponse,
};

/// Begins and cancels moves.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AlterPartitionReassignmentsRequest::decode)?;
    let (mut plan, allow_replication_factor_change) =
        (planning.controller.plan(), body.allow_replication_factor_change);
    let mut started = Vec::new();
    let mut alter = |topic: &str, asked: &ReassignablePartition| {
        let old = plan.partition_by_name(topic, asked.partition_index)?;
        let factor = old.replicas.len().saturating_sub(old.removing_replicas.len());
        match &asked.replicas {
            None => plan.cancel_reassignment(&old),
            Some(target) if !allow_replication_factor_change && target.len() != factor => {
                let message = format!("The replication factor is changed from {factor} to {}", target.len());
                Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message))
            }
            Some(target) => plan.reassign(&old, target).map(|()| started.push(old)),
        }
    };
    let mut response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change,
        error_message: None,
        ..Default::default()
    };
    for topic in &body.topics {
        let partitions = topic.partitions.iter().map(|asked| {
            let (error_code, error_message) = error_of(alter(&topic.name, asked));
            ReassignablePartitionResponse { partition_index: asked.partition_index, error_code, error_message }
        });
        response
            .responses
            .push(ReassignableTopicResponse { name: topic.name.to_string().into(), partitions: partitions.collect() });
    }
    plan.add_manual_moves(&started);
    Ok(Change::of(plan, response))
}
