//! DeleteTopics, key 20, versions 1 to 6; 0 for clients before 0.11.
//!
//! Behaviour: topics are identified by name or, from version 6 on, by name or id. Giving both or neither is
//! INVALID_REQUEST, as is a topic that is named twice. With `delete.topic.enable=false` everything is refused:
//! TOPIC_DELETION_DISABLED, INVALID_REQUEST before version 3.
//!
//! KIPs: 4, 516 (ids). Deviations: internal topics are refused with INVALID_TOPIC_EXCEPTION; Kafka deletes
//! them. `offsets.topic.delete.enable` allows it for `__consumer_offsets`. With a backup, a deletion first waits up to
//! five seconds for a restore point.

use super::controller_request::{Change, Planning, error_of, invalid};
use super::mutation_quota::MutationQuota;
use crate::access::Access;
use crate::controller::plan::{Plan, Rejection};
use crate::metadata::{MetadataImage, TopicImage, ensemble};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse,
};
use protocol::{ErrorCode, Uuid};
use security::acl::{Operation, Resource};
use std::sync::Arc;

/// First version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_SINCE: i16 = 5;

/// Deletes topics.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(DeleteTopicsRequest::decode)?;
    let version = request.header.version;

    // Convert older versions to the form of version 6, which has both a name and an id.
    let named: Vec<DeleteTopicState<'_>> = if version >= 6 {
        body.topics
    } else {
        body.topic_names.into_iter().map(|name| DeleteTopicState { name: Some(name), topic_id: Uuid::ZERO }).collect()
    };

    let allowed = is_enabled(planning.controller.uncommitted_image());
    let mut mutations = MutationQuota::of(planning, request, STRICT_QUOTA_SINCE);
    let (plan, responses) = if allowed {
        plan(planning, &mut mutations, &named)
    } else {
        let code = if version < 3 { ErrorCode::InvalidRequest } else { ErrorCode::TopicDeletionDisabled };
        let disabled = Rejection::new(code, "Topics cannot be deleted: delete.topic.enable is false");
        let refused = named.iter().map(|topic| result(topic, None, Err(disabled.clone()))).collect();
        (planning.controller.plan(), refused)
    };

    Ok(Change {
        timeout_ms: Some(body.timeout_ms),
        ..Change::of(plan, DeleteTopicsResponse { throttle_time_ms: mutations.throttle_time_ms(), responses })
    })
}

/// How long the response may take, in milliseconds. `None` if the request would delete nothing.
pub(crate) fn deletion_timeout_ms<C: Chunk>(
    image: &MetadataImage,
    access: Access<'_>,
    request: &Request<C>,
) -> Option<u64> {
    let body = request.body(DeleteTopicsRequest::decode).ok().filter(|_| is_enabled(image))?;
    let names = body.topic_names.iter().chain(body.topics.iter().filter_map(|topic| topic.name.as_ref()));
    let by_id = body.topics.iter().filter_map(|topic| image.topic_by_id(topic.topic_id));
    let mut targets = names.filter_map(|name| image.topic(name)).chain(by_id);
    targets.find(|topic| access.unaudited().topic_name(&topic.name).is_ok())?;

    // A timeout of 0 only means that the client does not wait for the commit.
    let own_ms = if body.timeout_ms > 0 { body.timeout_ms } else { i32::MAX };
    Some(own_ms.min(image.settings().request_timeout_ms).unsigned_abs().into())
}

fn is_enabled(image: &MetadataImage) -> bool {
    image.brokers_setting(ensemble::DELETE_TOPICS).unwrap_or(image.settings().delete_topic_enable)
}

fn plan(
    planning: &Planning<'_>,
    mutations: &mut MutationQuota,
    named: &[DeleteTopicState<'_>],
) -> (Plan, Vec<DeletableTopicResult<'static>>) {
    let Planning { controller, access, .. } = planning;
    let may_describe = |name: &str| {
        access.unaudited().may_on_cluster(Operation::Delete) || access.may(Operation::Describe, Resource::Topic, name)
    };

    let mut plan = controller.plan();
    let before = Arc::clone(controller.uncommitted_image());
    let targets: Vec<Result<Arc<TopicImage>, Rejection>> = named
        .iter()
        .map(|topic| match (topic.name.as_deref(), topic.topic_id) {
            (Some(_), id) if !id.is_zero() => Err(invalid("Specify either a topic name or a topic id, not both")),
            (None, Uuid::ZERO) => Err(invalid("Specify a topic name or a topic id")),
            (Some(name), _) if !may_describe(name) => Err(ErrorCode::TopicAuthorizationFailed.into()),
            (Some(name), _) => before.topic(name).cloned().ok_or_else(|| {
                Rejection::new(ErrorCode::UnknownTopicOrPartition, "This broker has no topic of that name")
            }),
            (None, id) => before
                .topic_by_id(id)
                .cloned()
                .ok_or_else(|| Rejection::new(ErrorCode::UnknownTopicId, "This broker has no topic of that id")),
        })
        .collect();
    let mut results = Vec::with_capacity(named.len());
    for (topic, target) in named.iter().zip(&targets) {
        let occurrences = |id: Uuid| targets.iter().flatten().filter(|other| other.id == id).count();
        let (found, outcome) = match target {
            Err(rejection) => (None, Err(rejection.clone())),
            Ok(found) if !may_describe(&found.name) => (None, Err(ErrorCode::TopicAuthorizationFailed.into())),
            Ok(found) if occurrences(found.id) > 1 => {
                (None, Err(invalid("The request names this topic more than once")))
            }
            Ok(found) => {
                let allowed = access.topic_name(&found.name).map_err(Rejection::from).and_then(|()| mutations.check());
                (
                    Some(found),
                    allowed
                        .and_then(|()| plan.delete_topic_at(found, planning.now.wall_ms))
                        .inspect(|()| mutations.count(found.partitions.len())),
                )
            }
        };
        results.push(result(topic, found.map(AsRef::as_ref), outcome));
    }
    (plan, results)
}

fn result(
    named: &DeleteTopicState<'_>,
    found: Option<&TopicImage>,
    outcome: Result<(), Rejection>,
) -> DeletableTopicResult<'static> {
    let name = found.map(|topic| &*topic.name).or(named.name.as_deref()).map(|name| name.to_owned().into());
    let (topic_id, (error_code, error_message)) = (found.map_or(named.topic_id, |topic| topic.id), error_of(outcome));
    DeletableTopicResult { name, topic_id, error_code, error_message }
}
