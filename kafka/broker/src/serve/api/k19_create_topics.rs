//! CreateTopics, key 19, versions 2 to 7; 0 and 1 for clients before 0.11.
//!
//! Behaviour: each topic succeeds or fails on its own; a name that appears twice is INVALID_REQUEST. -1 partitions or
//! replicas take the broker's defaults. A manual assignment numbers its partitions from 0 without gaps and leaves both
//! counts at -1. `validate_only` validates the request without changing anything. The response is sent once the topics
//! are writable.
//!
//! KIPs: 4, 464 (defaults), 525 (configuration in the response from version 5 on), 516 (topic id from 7 on).
//!
//! Deviations: `remote.storage.enable=true` needs a bucket on every broker, and `ringlog.version` 2.

use super::config_entries::{Describe, is_wanted};
use super::controller_request::{Change, Planning, invalid, unique_topics};
use super::mutation_quota::MutationQuota;
use crate::access::Access;
use crate::config::Values;
use crate::controller::plan::{Layout, NewTopic, Policy, Rejection, violated_rule};
use crate::metadata::{MetadataImage, TopicImage};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
    CreateTopicsResponse,
};
use security::acl::{Operation, Resource};

/// First version that supports THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_SINCE: i16 = 6;

/// Plans the creation of topics.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(CreateTopicsRequest::decode)?;
    let mut mutations = MutationQuota::of(planning, request, STRICT_QUOTA_SINCE);
    let Planning { controller, access, .. } = planning;
    let mut plan = controller.plan();
    let mut topics: Vec<CreatableTopicResult<'static>> = Vec::new();
    for (topic, unique) in unique_topics(&body.topics, |topic| &topic.name) {
        let planned = unique
            .and_then(|()| access.topic_name(&topic.name).map_err(|code| Rejection::new(code, "Authorization failed.")))
            .and_then(|()| mutations.check())
            .and_then(|()| new_topic(topic))
            .and_then(|new| {
                let created = plan.create_topic_under(policy_for(&new, *access), &new, controller.random());
                created.map_err(|rejection| with_restore_hint(&new, rejection))
            });
        planned.iter().for_each(|created| mutations.count(created.partitions.len()));
        topics.push(match planned {
            Ok(created) if !access.unaudited().may(Operation::DescribeConfigs, Resource::Topic, &created.name) => {
                CreatableTopicResult {
                    topic_config_error_code: ErrorCode::TopicAuthorizationFailed.code(),
                    num_partitions: -1,
                    replication_factor: -1,
                    configs: Some(Vec::new()),
                    ..succeeded(plan.image(), &created)
                }
            }
            Ok(created) => succeeded(plan.image(), &created),
            Err(rejection) => failed(topic.name.to_string(), rejection),
        });
    }

    let response = CreateTopicsResponse { throttle_time_ms: mutations.throttle_time_ms(), topics }.into();
    Ok(Change { plan: (!body.validate_only).then_some(plan), response, timeout_ms: Some(body.timeout_ms) })
}

/// `ringlog restore --topic` creates a mirror whose source is `CLUSTER/TOPIC/backup…`.
fn is_restore(new: &NewTopic) -> bool {
    let source = new.configs.get("mirror.source").and_then(|source| source.split('/').nth(2));
    source.is_some_and(|it| it.starts_with("backup"))
}

/// Any client can claim to restore a topic, so the policy is waived only for one that may also change it.
fn policy_for(new: &NewTopic, access: Access<'_>) -> Policy {
    if is_restore(new) && access.may_on_cluster(Operation::AlterConfigs) { Policy::Waived } else { Policy::Enforced }
}

fn with_restore_hint(new: &NewTopic, mut rejection: Rejection) -> Rejection {
    if is_restore(new) && violated_rule(&rejection).is_some() {
        rejection.message.push_str(" A restore is exempt for a user with ALTER_CONFIGS on the cluster.");
    }
    rejection
}

fn new_topic(requested: &CreatableTopic<'_>) -> Result<NewTopic, Rejection> {
    let partitions = requested.num_partitions;
    let factor = requested.replication_factor;
    let layout = if requested.assignments.is_empty() {
        Layout::Count {
            partitions: (partitions != -1).then_some(partitions),
            replication_factor: (factor != -1).then_some(factor),
        }
    } else if partitions != -1 || factor != -1 {
        let message = "With a manual assignment, the number of partitions and the replication factor must be -1";
        return Err(invalid(message));
    } else {
        manual_layout(&requested.assignments)?
    };
    Ok(NewTopic { name: requested.name.to_string(), layout, configs: configs(requested)? })
}

/// A new topic's configuration. If a key is repeated, the last value is used, as in Kafka.
fn configs(requested: &CreatableTopic<'_>) -> Result<Values, Rejection> {
    let nulls = requested.configs.iter().filter(|config| config.value.is_none()).map(|config| &*config.name);
    let nulls: Vec<&str> = nulls.collect();
    if !nulls.is_empty() {
        let message = format!("Null value not supported for topic configs: {}", nulls.join(","));
        return Err(Rejection::new(ErrorCode::InvalidConfig, message));
    }
    let pairs = requested.configs.iter().filter_map(|config| Some((config.name.to_string(), config.value.as_ref()?)));
    Ok(pairs.map(|(key, value)| (key, value.to_string())).collect_map())
}

fn manual_layout(assignments: &[CreatableReplicaAssignment]) -> Result<Layout, Rejection> {
    let bad = |message: String| Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
    let mut sorted: Vec<&CreatableReplicaAssignment> = assignments.iter().collect();
    sorted.sort_unstable_by_key(|assignment| assignment.partition_index);
    for (expected, assignment) in (0..).zip(&sorted) {
        if assignment.partition_index != expected {
            return bad(format!(
                "Partitions must be numbered from 0 without gaps and repetitions; {expected} is missing or repeated"
            ));
        }
    }
    Ok(Layout::Manual(sorted.into_iter().map(|assignment| assignment.broker_ids.clone()).collect()))
}

fn succeeded(image: &MetadataImage, topic: &TopicImage) -> CreatableTopicResult<'static> {
    let entries = Describe { image, synonyms: false, documentation: false }.topic(topic);
    let configs = entries.into_iter().filter(|entry| is_wanted(entry, None)).map(|entry| CreatableTopicConfigs {
        name: entry.name,
        value: entry.value,
        read_only: entry.read_only,
        config_source: entry.config_source,
        is_sensitive: entry.is_sensitive,
    });

    let factor = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    CreatableTopicResult {
        name: topic.name.to_string().into(),
        topic_id: topic.id,
        num_partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: i16::try_from(factor).unwrap_or(i16::MAX),
        configs: Some(configs.collect()),
        // The default is an empty string, but Kafka sends null.
        error_message: None,
        ..CreatableTopicResult::default()
    }
}

fn failed(name: String, rejection: Rejection) -> CreatableTopicResult<'static> {
    CreatableTopicResult {
        name: name.into(),
        error_code: rejection.code.code(),
        error_message: Some(rejection.message.into()),
        ..CreatableTopicResult::default()
    }
}
