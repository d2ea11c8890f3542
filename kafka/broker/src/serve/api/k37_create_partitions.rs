//! CreatePartitions, key 37, versions 0 to 3.
//!
//! Behaviour: raises the number of partitions, never lowers it: a count that is not above the present one is
//! INVALID_PARTITIONS. A topic that is named twice is INVALID_REQUEST. `validate_only` checks and changes nothing.
//!
//! KIPs: 195, 599 (version 3 says that clients understand throttling). Deviations: none known.

use super::answer::{Change, Planning};
use super::mutations::Mutations;
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use std::collections::BTreeMap;

/// First version that knows THROTTLING_QUOTA_EXCEEDED.
const STRICT_SINCE: i16 = 3;

/// Adds partitions to topics.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(CreatePartitionsRequest::decode)?;
    let (mut plan, mut mutations) = (planning.controller.plan(), Mutations::of(planning, request, STRICT_SINCE));
    let mut results = Vec::new();
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    body.topics.iter().for_each(|topic| *times.entry(&topic.name).or_default() += 1);
    for topic in &body.topics {
        // Answered once, at the first mention.
        let Some(times) = times.remove(&*topic.name) else { continue };
        let outcome = if times > 1 {
            Err(Rejection::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else {
            let had = plan.image().topic(&topic.name).map_or(0, |known| known.partitions.len());
            let may = planning.access.topic_name(&topic.name).map_err(Rejection::from).and_then(|()| mutations.check());
            let grown = may.and_then(|()| plan.grow_topic(&topic.name, topic.count, manual(topic)));
            grown.inspect(|()| mutations.count((topic.count.unsigned_abs() as usize).saturating_sub(had)))
        };
        results.push(result(&topic.name, outcome));
    }
    let answer = CreatePartitionsResponse { throttle_time_ms: mutations.throttle_time_ms(), results }.into();
    Ok(Change { plan: (!body.validate_only).then_some(plan), answer, timeout_ms: Some(body.timeout_ms) })
}

fn manual(topic: &CreatePartitionsTopic<'_>) -> Option<Vec<Vec<i32>>> {
    let assignments = topic.assignments.as_ref()?;
    Some(assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect())
}

fn result(name: &str, outcome: Result<(), Rejection>) -> CreatePartitionsTopicResult<'static> {
    let rejection = outcome.err();
    CreatePartitionsTopicResult {
        name: name.to_owned().into(),
        error_code: rejection.as_ref().map_or(ErrorCode::None, |rejection| rejection.code).code(),
        error_message: rejection.map(|rejection| rejection.message.into()),
    }
}
