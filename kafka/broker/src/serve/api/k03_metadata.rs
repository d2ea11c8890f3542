//! Metadata, key 3, versions 0 to 13.
//!
//! Behaviour: an empty topic list means all topics in version 0, and none from version 1 on, where null means all.
//! Topics are named, or from version 12 on identified by id. Missing topics are auto-created if both
//! `allow_auto_topic_creation` and `auto.create.topics.enable` allow it, and the response waits for them. An invalid
//! name is INVALID_TOPIC_EXCEPTION, an unknown one UNKNOWN_TOPIC_OR_PARTITION, and an unknown id UNKNOWN_TOPIC_ID. A
//! repeated name or id is listed once. Endpoints are those of the listener that the client connected to.
//!
//! KIPs: 4, 204, 430 (authorized operations), 516 (topic ids), 700 (from version 11 on, only DescribeCluster has the
//! cluster's authorized operations), 1102 (top-level error code from version 13 on).
//!
//! Deviations: while a topic is being created, Kafka returns LEADER_NOT_AVAILABLE or UNKNOWN_TOPIC_OR_PARTITION; here
//! the response waits until the topic is writable. The controller id is the active controller's, if that is a broker
//! too. With `core.endpoints` each core is a broker, and is listed as the leader and replica of its partitions
//! ([`cores`](crate::cores)). With `replication.path=bucket`, a client that names a zone is given the replica there as the leader.

use super::dedup::distinct_by;
use crate::access::{Access, OPERATIONS_OMITTED};
use crate::controller::names;
use crate::cores::Endpoint;
use crate::metadata::{MetadataImage, TopicImage};
use crate::request::{Disconnect, Request};
use crate::serve::connections::connection_context;
use crate::{Broker, PartitionKey, Storage};
use protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use protocol::{ErrorCode, Str, Uuid};
use security::acl::{Operation, Resource};
use std::net::SocketAddr;

/// First version that takes topic ids.
const TOPIC_IDS_SINCE: i16 = 12;

/// Responds to a Metadata request, after auto-creating its missing topics.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if !broker.is_ready() {
        broker.controller_host.defer_until_ready(request);
        return Ok(());
    }

    if request.origin.shard == broker.shard
        && broker.connections.withholds_metadata(connection_context!(broker), request.origin)
    {
        return Ok(());
    }

    let body = request.body(MetadataRequest::decode)?;
    let missing = topics_to_create(&broker.image, broker.access(request).unaudited(), &body);
    if missing.is_empty() {
        return respond(broker, request);
    }

    if !broker.pass_to_controller_shard(request) {
        broker.request_topics(&missing, &[], Some(request));
    }
    Ok(())
}

/// Responds from the current metadata image.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(MetadataRequest::decode)?;
    let image = broker.image.clone();
    let mut response = response(&image, broker.access(request), &body, request.header.version, request.client.local);
    if let Some(zone) = broker.steered_zone(&request.client, &request.header) {
        steer(broker, zone, &mut response);
    }
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// Names the replicas in the client's zone as the leaders, with the true leader epochs.
fn steer<S: Storage>(broker: &Broker<S>, zone: &str, response: &mut MetadataResponse<'_>) {
    for topic in &mut response.topics {
        for partition in &mut topic.partitions {
            let key = PartitionKey { topic: topic.topic_id, index: partition.partition_index };
            let entry = broker.steered_leader(key, zone).map(|id| broker.settings.shown(id, key.topic, key.index));
            let is_reachable = |id: &i32| response.brokers.iter().any(|listed| listed.node_id == *id);
            partition.leader_id = entry.filter(is_reachable).unwrap_or(partition.leader_id);
        }
    }
}

/// The missing topics of a request that have valid names, and that the client may create.
fn topics_to_create(image: &MetadataImage, access: Access<'_>, body: &MetadataRequest<'_>) -> Vec<String> {
    if !auto_creates(image, body) {
        return Vec::new();
    }
    let named = body.topics.iter().flatten().filter(|topic| topic.topic_id.is_zero());
    let missing = named
        .filter_map(|topic| topic.name.as_deref())
        .filter(|name| image.topic(name).is_none() && names::validate(name).is_ok())
        .filter(|name| access.topic_name(name).is_ok() && may_create(access, name));
    let mut missing: Vec<String> = missing.map(str::to_owned).collect();
    missing.sort_unstable();
    missing.dedup();
    missing
}

fn auto_creates(image: &MetadataImage, body: &MetadataRequest<'_>) -> bool {
    body.allow_auto_topic_creation && image.settings().auto_create_topics_enable
}

pub(super) fn may_create(access: Access<'_>, name: &str) -> bool {
    access.unaudited().may_on_cluster(Operation::Create) || access.may(Operation::Create, Resource::Topic, name)
}

fn response<'a>(
    image: &'a MetadataImage,
    access: Access<'_>,
    body: &MetadataRequest<'a>,
    version: i16,
    local: SocketAddr,
) -> MetadataResponse<'a> {
    let all = match &body.topics {
        None => true,
        Some(topics) => topics.is_empty() && version == 0,
    };

    let mut topics: Vec<MetadataResponseTopic<'a>> = if all {
        image
            .topics()
            .filter(|topic| access.unaudited().topic_name(&topic.name).is_ok())
            .map(|topic| describe_topic(image, topic))
            .collect()
    } else {
        // The name is ignored if there is an id, so it must not distinguish two entries.
        distinct_by(body.topics.iter().flatten(), |&it| {
            (it.topic_id, it.name.as_deref().filter(|_| it.topic_id.is_zero()))
        })
        .map(|requested| describe_requested(image, access, requested, version, auto_creates(image, body)))
        .collect()
    };

    let is_visible = |topic: &MetadataResponseTopic<'_>| {
        topic.name.is_some() && topic.error_code != ErrorCode::TopicAuthorizationFailed.code()
    };
    for topic in topics.iter_mut().filter(|it| is_visible(it) && body.include_topic_authorized_operations) {
        topic.topic_authorized_operations =
            access.operations(true, Resource::Topic, topic.name.as_deref().unwrap_or_default());
    }

    let live = image.live_endpoints(local);
    if version == 0 {
        topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| drop_unavailable(it, &live));
    }

    let brokers = live.into_iter().map(|at| MetadataResponseBroker {
        node_id: at.id,
        host: at.host.into(),
        port: i32::from(at.port),
        rack: image.rack(at.id).map(Str::Borrowed),
    });

    MetadataResponse {
        throttle_time_ms: 0,
        brokers: brokers.collect(),
        cluster_id: image.cluster_id().map(Str::Borrowed),
        controller_id: image.controller_for_clients(),
        topics,
        cluster_authorized_operations: access.cluster_operations(body.include_cluster_authorized_operations),
        error_code: ErrorCode::None.code(),
    }
}

/// Version 0 clients look up every replica among the response's brokers, so only live ones are listed.
fn drop_unavailable(partition: &mut MetadataResponsePartition, live: &[Endpoint]) {
    let is_live = |id: &i32| live.iter().any(|broker| broker.id == *id);
    if partition.error_code == ErrorCode::None.code() && !partition.replica_nodes.iter().all(is_live) {
        partition.error_code = ErrorCode::ReplicaNotAvailable.code();
    }
    partition.replica_nodes.retain(is_live);
    partition.isr_nodes.retain(is_live);
}

fn describe_requested<'a>(
    image: &'a MetadataImage,
    access: Access<'_>,
    requested: &MetadataRequestTopic<'a>,
    version: i16,
    auto_creates: bool,
) -> MetadataResponseTopic<'a> {
    let by_id = !requested.topic_id.is_zero();
    let name = requested.name.clone();
    if (by_id || name.is_none()) && version < TOPIC_IDS_SINCE {
        return failed(ErrorCode::InvalidRequest, Some(name.unwrap_or_default()), requested.topic_id);
    }

    if by_id {
        return match image.topic_by_id(requested.topic_id) {
            Some(topic) if access.topic_name(&topic.name).is_ok() => describe_topic(image, topic),
            Some(_) => failed(ErrorCode::TopicAuthorizationFailed, None, requested.topic_id),
            None => failed(ErrorCode::UnknownTopicId, None, requested.topic_id),
        };
    }

    let name = name.unwrap_or_default();
    let is_denied = access.topic_name(&name).is_err()
        || (auto_creates && image.topic(&name).is_none() && !may_create(access, &name));
    match image.topic(&name) {
        _ if is_denied => failed(ErrorCode::TopicAuthorizationFailed, Some(name), Uuid::ZERO),
        Some(topic) => describe_topic(image, topic),
        None if names::validate(&name).is_err() => failed(ErrorCode::InvalidTopicException, Some(name), Uuid::ZERO),
        None => failed(ErrorCode::UnknownTopicOrPartition, Some(name), Uuid::ZERO),
    }
}

fn failed(code: ErrorCode, name: Option<Str<'_>>, topic_id: Uuid) -> MetadataResponseTopic<'_> {
    MetadataResponseTopic { error_code: code.code(), name, topic_id, ..Default::default() }
}

fn describe_topic<'a>(image: &MetadataImage, topic: &'a TopicImage) -> MetadataResponseTopic<'a> {
    let settings = image.settings();
    let partitions = (0..).zip(&topic.partitions).map(|(partition_index, partition)| {
        let code = if partition.leader < 0 { ErrorCode::LeaderNotAvailable } else { ErrorCode::None };
        MetadataResponsePartition {
            error_code: code.code(),
            partition_index,
            leader_id: settings.shown(partition.leader, topic.id, partition_index),
            leader_epoch: partition.leader_epoch,
            replica_nodes: settings.shown_all(&partition.replicas, topic.id, partition_index),
            isr_nodes: settings.shown_all(&partition.isr, topic.id, partition_index),
            offline_replicas: image.offline_replicas(partition),
        }
    });

    MetadataResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Str::Borrowed(&topic.name)),
        topic_id: topic.id,
        is_internal: topic.internal || topic.is_shadow(),
        partitions: partitions.collect(),
        topic_authorized_operations: OPERATIONS_OMITTED,
    }
}
