//! CreatePartitions, key 37, versions 0 to 3.
//!
//! Behaviour: raises the number of partitions, never lowers it: a count that is not above the current one is
//! INVALID_PARTITIONS. A topic that is named twice is INVALID_REQUEST. `validate_only` validates the request without
//! changing anything.
//!
//! KIPs: 195, 599 (THROTTLING_QUOTA_EXCEEDED, version 3). Deviations: none known.

use super::controller_request::{Change, Planning, error_of, unique_topics};
use super::mutation_quota::MutationQuota;
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};

/// First version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_SINCE: i16 = 3;

/// Adds partitions to topics.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(CreatePartitionsRequest::decode)?;
    let (mut plan, mut mutations) =
        (planning.controller.plan(), MutationQuota::of(planning, request, STRICT_QUOTA_SINCE));
    let mut results = Vec::new();
    for (topic, unique) in unique_topics(&body.topics, |topic| &topic.name) {
        let current = plan.image().topic(&topic.name).map_or(0, |known| known.partitions.len());
        let grown = unique
            .and_then(|()| planning.access.topic_name(&topic.name).map_err(Rejection::from))
            .and_then(|()| mutations.check())
            .and_then(|()| plan.create_partitions(&topic.name, topic.count, manual_assignments(topic)))
            .inspect(|()| mutations.count((topic.count.unsigned_abs() as usize).saturating_sub(current)));
        let (error_code, error_message) = error_of(grown);
        results.push(CreatePartitionsTopicResult { name: topic.name.to_string().into(), error_code, error_message });
    }

    let response = CreatePartitionsResponse { throttle_time_ms: mutations.throttle_time_ms(), results }.into();
    Ok(Change { plan: (!body.validate_only).then_some(plan), response, timeout_ms: Some(body.timeout_ms) })
}

fn manual_assignments(topic: &CreatePartitionsTopic<'_>) -> Option<Vec<Vec<i32>>> {
    let assignments = topic.assignments.as_ref()?;
    Some(assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect())
}
