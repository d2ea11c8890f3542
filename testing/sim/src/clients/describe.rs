//! Describe and list requests, and what their responses must contain. Each check returns false if it got no usable
//! response.

use super::{admin, configs, log_dirs, member};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, Violation, ensure};
use crate::plan::Feature;
use broker::PartitionKey;
use protocol::messages::describe_producers::TopicRequest;
use protocol::messages::describe_topic_partitions::Cursor;
use protocol::messages::offset_for_leader_epoch::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;

const APIS: [ApiKey; 12] = [
    ApiKey::ApiVersions,
    ApiKey::DescribeCluster,
    ApiKey::DescribeTopicPartitions,
    ApiKey::ListConfigResources,
    ApiKey::UnregisterBroker,
    ApiKey::CreateTopics,
    ApiKey::DescribeProducers,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::DescribeLogDirs,
    ApiKey::ListGroups,
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
];
const GROUP_STATES: [&str; 6] =
    ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Assigning", "Reconciling"];
/// A topic whose creation is only ever validated.
const VALIDATED_TOPIC: &str = "never";

pub(crate) async fn monitor(mut me: Actor) -> Checked {
    me.enter_zone();
    let gap_ms = me.pick(&[100, 700]);
    while !me.scene.is_ending.get() {
        let (api, key) = (me.pick(&APIS), me.pick(&me.scene.named_partitions()));
        check(&mut me, api, key).await?;
        me.sleep_about(gap_ms).await;
    }
    Ok(())
}

/// At the end, every request succeeds.
pub(crate) async fn audit(me: &mut Actor) -> Checked {
    let (deadline, keys) = (me.now().plus_millis(WAIT_TIMEOUT_MS), me.scene.named_partitions());
    for api in APIS {
        let is_per_partition = matches!(api, ApiKey::DescribeProducers | ApiKey::OffsetForLeaderEpoch);
        for &key in if is_per_partition { &keys[..] } else { &keys[..1] } {
            while me.scene.plan.has(Feature::Operator) && !check(me, api, key).await? {
                ensure!(me.now() < deadline, "stuck: {api:?} keeps failing");
                me.sleep(100).await;
            }
        }
    }
    Ok(())
}

async fn check(me: &mut Actor, api: ApiKey, key: PartitionKey) -> Checked<bool> {
    let any = me.any_node();
    let (leader, is_damaged) = (me.leader_of(key).unwrap_or(any), me.scene.log(key).is_damaged);
    match api {
        ApiKey::ApiVersions => versions(me, any).await,
        ApiKey::DescribeCluster => cluster(me, any).await,
        ApiKey::DescribeTopicPartitions => topic_pages(me, any).await,
        ApiKey::ListConfigResources => config_resources(me, any).await,
        ApiKey::UnregisterBroker => unregister(me, any).await,
        ApiKey::CreateTopics => validate_topic(me, any).await,
        ApiKey::DescribeProducers => Ok(producers(me, leader, key).await? || is_damaged),
        ApiKey::OffsetForLeaderEpoch => Ok(epoch_end(me, leader, key).await? || is_damaged),
        ApiKey::DescribeLogDirs => log_dirs::describe(me, any).await,
        ApiKey::ListGroups => list_groups(me, any).await,
        _ => group_members(me, api).await,
    }
}

fn wrong(me: &Actor, got: impl std::fmt::Debug) -> Violation {
    Violation::WrongResponse { who: me.name.clone(), what: me.last_api, got: format!("{got:?}") }
}

async fn versions(me: &mut Actor, to: i32) -> Checked<bool> {
    let request = ApiVersionsRequest { client_software_name: "sim".into(), client_software_version: "1".into() };
    let Some(reply) = me.call(to, 4, &request).await? else { return Ok(false) };
    let response = reply.read();
    let mut used = APIS.into_iter().chain([ApiKey::OffsetDelete, ApiKey::DeleteGroups, ApiKey::AlterReplicaLogDirs]);
    ensure!(used.all(|api| response.api_keys.iter().any(|it| it.api_key == api as i16)), wrong(me, &response));
    me.succeeded(response.error_code)
}

async fn cluster(me: &mut Actor, to: i32) -> Checked<bool> {
    let Some(reply) = me.call(to, 2, &DescribeClusterRequest { endpoint_type: 1, ..Default::default() }).await? else {
        return Ok(false);
    };
    let response = reply.read();
    let ids = Vec::from_iter(response.brokers.iter().filter(|it| !it.is_fenced).map(|it| it.broker_id));
    let is_whole = ids == me.scene.ids() && ids.contains(&response.controller_id);
    let is_ours = me.scene.node(to).setup.broker.cluster_id.as_deref() == Some(&*response.cluster_id);
    let is_right = is_ours && (is_whole || !me.scene.plan.is_single());
    ensure!(!me.succeeded(response.error_code)? || is_right, wrong(me, &response));
    Ok(is_whole)
}

/// A partition that exists from the first page to the last is on exactly one.
async fn topic_pages(me: &mut Actor, to: i32) -> Checked<bool> {
    let (keys, mut seen, mut cursor) = (me.scene.partitions(), Vec::new(), None);
    loop {
        let request = DescribeTopicPartitionsRequest { topics: Vec::new(), response_partition_limit: 3, cursor };
        let Some(reply) = me.call(to, 0, &request).await?.filter(|_| me.was_current) else { return Ok(false) };
        let response = reply.read();
        for topic in &response.topics {
            ensure!(topic.name.as_deref() != Some(VALIDATED_TOPIC) && topic.error_code == 0, wrong(me, topic));
            seen.extend(
                topic.partitions.iter().map(|it| PartitionKey { topic: topic.topic_id, index: it.partition_index }),
            );
        }
        let Some(next) = response.next_cursor else { break };
        cursor = Some(Cursor { topic_name: next.topic_name.to_string().into(), partition_index: next.partition_index });
    }

    for key in keys.into_iter().filter(|key| me.scene.exists(*key)) {
        let count = seen.iter().filter(|it| **it == key).count();
        ensure!(count == 1, "pagination: {} is on {count} pages", me.scene.log(key).name);
    }
    Ok(true)
}

async fn config_resources(me: &mut Actor, to: i32) -> Checked<bool> {
    let (keys, request) = (me.scene.partitions(), ListConfigResourcesRequest { resource_types: vec![configs::TOPIC] });
    let Some(reply) = me.call(to, 1, &request).await?.filter(|_| me.was_current) else { return Ok(false) };
    let response = reply.read();
    let is_listed = |key| response.config_resources.iter().any(|it| *it.resource_name == *me.scene.log(key).topic);
    ensure!(keys.into_iter().all(|key| is_listed(key) || !me.scene.exists(key)), wrong(me, &response));
    Ok(true)
}

/// Neither an unknown broker nor the only one can be unregistered.
async fn unregister(me: &mut Actor, to: i32) -> Checked<bool> {
    let is_only = me.scene.plan.is_single() && me.rng.coin();
    let (broker_id, expected) =
        if is_only { (1, ErrorCode::InvalidRequest) } else { (99, ErrorCode::BrokerIdNotRegistered) };
    let Some(reply) = me.call(to, 0, &UnregisterBrokerRequest { broker_id }).await? else { return Ok(false) };
    let code = reply.read().error_code;
    ensure!(code == expected.code() || !me.succeeded(code)?, "unregistered: broker {broker_id}");
    Ok(code == expected.code())
}

async fn validate_topic(me: &mut Actor, to: i32) -> Checked<bool> {
    let request = requests::create_topic(VALIDATED_TOPIC, 2, 1, &[]);
    let request = CreateTopicsRequest { timeout_ms: 2_000, validate_only: true, ..request };
    let Some(reply) = me.call(to, 7, &request).await? else { return Ok(false) };
    let code = reply.read().topics.first().ok_or("no result")?.error_code;
    Ok(!admin::lacks_brokers(me, code) && me.succeeded(code)?)
}

/// Every producer id was given to a producer.
async fn producers(me: &mut Actor, to: i32, key: PartitionKey) -> Checked<bool> {
    let topics =
        vec![TopicRequest { name: me.scene.log(key).topic.clone().into(), partition_indexes: vec![key.index] }];
    let Some(reply) = me.call(to, 0, &DescribeProducersRequest { topics }).await? else { return Ok(false) };
    let result = &reply.read().topics[0].partitions[0];
    let are_known =
        result.active_producers.iter().all(|it| me.scene.oracle.borrow().producer_ids.contains(&it.producer_id));
    ensure!(are_known, wrong(me, result));
    me.succeeded_for(key, result.error_code)
}

/// The newest leader epoch does not end below what was committed.
async fn epoch_end(me: &mut Actor, to: i32, key: PartitionKey) -> Checked<bool> {
    let known = me.scene.log(key).bounds();
    let leader_epoch = me.scene.log(key).leader_epoch();
    let partitions = vec![OffsetForLeaderPartition { partition: key.index, current_leader_epoch: -1, leader_epoch }];
    let topics = vec![OffsetForLeaderTopic { topic: me.scene.log(key).topic.clone().into(), partitions }];
    let Some(reply) = me.call(to, 4, &OffsetForLeaderEpochRequest { replica_id: -1, topics }).await? else {
        return Ok(false);
    };
    let result = &reply.read().topics[0].partitions[0];
    if result.error_code == 0 && result.leader_epoch == leader_epoch {
        me.scene.log(key).ends_at(result.end_offset, &known)?;
    }
    me.succeeded_for(key, result.error_code)
}

/// A group that has an offset throughout the request is listed by its coordinator.
async fn list_groups(me: &mut Actor, to: i32) -> Checked<bool> {
    let before = Vec::from_iter(
        me.scene.oracle.borrow().groups.iter().map(|(name, it)| (name.clone(), it.acknowledged.clone())),
    );
    let version = me.scene.image().end_offset();
    let Some(reply) = me.call(to, 5, &ListGroupsRequest::default()).await? else { return Ok(false) };
    let response = reply.read();
    if !me.succeeded(response.error_code)? || !me.must_be_current() || me.scene.image().end_offset() != version {
        return Ok(false);
    }

    for group in &response.groups {
        let is_valid = GROUP_STATES.contains(&&*group.group_state)
            && ["classic", "consumer", "share"].contains(&&*group.group_type);
        ensure!(is_valid, wrong(me, group));
    }
    for (name, offsets) in before.into_iter().filter(|(name, _)| me.scene.coordinates(to, name)) {
        let has_offset = offsets
            .iter()
            .any(|(key, offset)| me.scene.exists(*key) && me.scene.group(&name).acknowledged.get(key) == Some(offset));
        ensure!(!has_offset || response.groups.iter().any(|it| *it.group_id == *name), Violation::GroupLost(name));
    }
    Ok(true)
}

/// No partition is assigned to two members.
async fn group_members(me: &mut Actor, api: ApiKey) -> Checked<bool> {
    let groups = Vec::from_iter(me.scene.oracle.borrow().groups.keys().cloned().chain(["unknown".to_owned()]));
    let group = me.pick(&groups);
    let Some(to) = me.find_coordinator(&group, 0).await? else { return Ok(false) };
    let (groups, include_authorized_operations) = (vec![group.clone().into()], true);

    let mut assigned = Vec::new();
    let (code, state) = if api == ApiKey::DescribeGroups {
        let request = DescribeGroupsRequest { groups, include_authorized_operations };
        let Some(reply) = me.call(to, 6, &request).await? else { return Ok(false) };
        let found = reply.read().groups.remove(0);
        for it in &found.members {
            assigned.extend(
                member::assigned(&it.member_assignment)?.into_iter().map(|index| (index, it.member_id.to_string())),
            );
        }
        (found.error_code, found.group_state.to_string())
    } else {
        let request = ConsumerGroupDescribeRequest { group_ids: groups, include_authorized_operations };
        let Some(reply) = me.call(to, 1, &request).await? else { return Ok(false) };
        let found = reply.read().groups.remove(0);
        for it in &found.members {
            let partitions = it.assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions);
            assigned.extend(partitions.map(|index| (*index, it.member_id.to_string())));
        }
        (found.error_code, found.group_state.to_string())
    };

    ensure!(code != 0 || GROUP_STATES.contains(&&*state), wrong(me, &state));
    let mut owners = BTreeMap::new();
    for (partition, second) in assigned {
        if let Some(first) = owners.insert(partition, second.clone()) {
            return Err(Violation::TwoHolders { group, partition, first, second }.into());
        }
    }
    // The group may use the other protocol.
    Ok(code == ErrorCode::GroupIdNotFound.code() || me.succeeded(code)?)
}
