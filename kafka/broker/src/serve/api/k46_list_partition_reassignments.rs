//! ListPartitionReassignments, key 46, version 0.
//!
//! Behaviour: lists the given partitions, or all, that have adding or removing replicas.
//!
//! KIPs: 455. Deviations: none known.

use super::controller_request::{Change, Planning};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
    OngoingTopicReassignment,
};
use std::collections::HashSet;

/// Lists the reassignments in progress.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(ListPartitionReassignmentsRequest::decode)?;
    let plan = planning.controller.plan();
    let named: HashSet<(&str, i32)> = body
        .topics
        .iter()
        .flatten()
        .flat_map(|topic| topic.partition_indexes.iter().map(|index| (&*topic.name, *index)))
        .collect();
    let mut response = ListPartitionReassignmentsResponse { error_message: None, ..Default::default() };
    for topic in plan.image().topics() {
        let moving =
            topic.partitions.iter().filter(|it| !it.adding_replicas.is_empty() || !it.removing_replicas.is_empty());
        let wanted = moving.filter(|it| body.topics.is_none() || named.contains(&(&*topic.name, it.partition_id)));
        let partitions: Vec<_> = wanted
            .map(|it| OngoingPartitionReassignment {
                partition_index: it.partition_id,
                replicas: it.replicas.clone(),
                adding_replicas: it.adding_replicas.clone(),
                removing_replicas: it.removing_replicas.clone(),
            })
            .collect();
        if !partitions.is_empty() {
            response.topics.push(OngoingTopicReassignment { name: topic.name.to_string().into(), partitions });
        }
    }
    Ok(Change::of(plan, response))
}
