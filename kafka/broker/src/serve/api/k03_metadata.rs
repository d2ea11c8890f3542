//! Metadata, key 3, versions 0 to 13.
//!
//! Behaviour: all topics for an empty list in version 0 and for null from 1 on; none for an empty list from 1 on. By name, or
//! from version 12 on by id. Topics that are not there are made when client and broker allow it
//! (`allow_auto_topic_creation`, `auto.create.topics.enable`); the answer waits for them. A name that Kafka refuses is
//! INVALID_TOPIC_EXCEPTION, an unknown one UNKNOWN_TOPIC_OR_PARTITION, an unknown id UNKNOWN_TOPIC_ID. A repeated name or id is answered once.
//! The endpoint is that of the listener which the client reached.
//!
//! KIPs: 4, 204, 430 (authorized operations), 516 (topic ids), 700 (cluster operations left to DescribeCluster from 11 on),
//! 1102 (top-level error code from 13 on).
//!
//! Deviations: Kafka answers LEADER_NOT_AVAILABLE or UNKNOWN_TOPIC_OR_PARTITION while a topic is made; here the answer
//! comes once the topic can be written to. The controller is the active one, if that is a broker too.
//! With `core.endpoints` each core is a broker, and
//! shown as leader and replica of what it owns ([`cores`](crate::cores)).

use super::dedup::distinct_by;
use crate::access::{Access, NOT_ASKED};
use crate::controller::names;
use crate::cores::Endpoint;
use crate::metadata::{MetadataImage, TopicImage};
use crate::request::{Disconnect, Request};
use crate::serve::connections::connection_context;
use crate::{Broker, Storage};
use protocol::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use protocol::{ErrorCode, Str, Uuid};
use security::acl::{Operation, Resource};
use std::net::SocketAddr;

/// First version that takes topic ids.
const BY_ID_FROM: i16 = 12;

/// Answers a Metadata request, or has missing topics made first.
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
    let missing = to_be_made(&broker.image, broker.access(request).quietly(), &body);
    if missing.is_empty() {
        return respond(broker, request);
    }
    if !broker.pass_to_controller_shard(request) {
        broker.request_topics(&missing, &[], Some(request));
    }
    Ok(())
}

/// Answers with what is there.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(MetadataRequest::decode)?;
    let image = broker.image.clone();
    let response = response(&image, broker.access(request), &body, request.header.version, request.client.local);
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// Names in the request that no topic has and that the client may give to one.
fn to_be_made(image: &MetadataImage, access: Access<'_>, body: &MetadataRequest<'_>) -> Vec<String> {
    if !makes_topics(image, body) {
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

fn makes_topics(image: &MetadataImage, body: &MetadataRequest<'_>) -> bool {
    body.allow_auto_topic_creation && image.settings().auto_create_topics_enable
}

pub(super) fn may_create(access: Access<'_>, name: &str) -> bool {
    access.quietly().may_on_cluster(Operation::Create) || access.may(Operation::Create, Resource::Topic, name)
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
            .filter(|topic| access.quietly().topic_name(&topic.name).is_ok())
            .map(|topic| found(image, topic))
            .collect()
    } else {
        // A name beside an id is ignored, so it must not tell two entries apart.
        distinct_by(body.topics.iter().flatten(), |&it| {
            (it.topic_id, it.name.as_deref().filter(|_| it.topic_id.is_zero()))
        })
        .map(|asked| one(image, access, asked, version, makes_topics(image, body)))
        .collect()
    };
    let is_told = |topic: &MetadataResponseTopic<'_>| {
        topic.name.is_some() && topic.error_code != ErrorCode::TopicAuthorizationFailed.code()
    };
    for topic in topics.iter_mut().filter(|it| is_told(it) && body.include_topic_authorized_operations) {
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

/// Clients of version 0 look every replica up among the brokers of the response, so it lists only those that are there.
fn drop_unavailable(partition: &mut MetadataResponsePartition, live: &[Endpoint]) {
    let is_live = |id: &i32| live.iter().any(|broker| broker.id == *id);
    if partition.error_code == ErrorCode::None.code() && !partition.replica_nodes.iter().all(is_live) {
        partition.error_code = ErrorCode::ReplicaNotAvailable.code();
    }
    partition.replica_nodes.retain(is_live);
    partition.isr_nodes.retain(is_live);
}

fn one<'a>(
    image: &'a MetadataImage,
    access: Access<'_>,
    asked: &MetadataRequestTopic<'a>,
    version: i16,
    makes_topics: bool,
) -> MetadataResponseTopic<'a> {
    let by_id = !asked.topic_id.is_zero();
    let name = asked.name.clone();
    if (by_id || name.is_none()) && version < BY_ID_FROM {
        return failed(ErrorCode::InvalidRequest, Some(name.unwrap_or_default()), asked.topic_id);
    }
    if by_id {
        return match image.topic_by_id(asked.topic_id) {
            Some(topic) if access.topic_name(&topic.name).is_ok() => found(image, topic),
            Some(_) => failed(ErrorCode::TopicAuthorizationFailed, None, asked.topic_id),
            None => failed(ErrorCode::UnknownTopicId, None, asked.topic_id),
        };
    }
    let name = name.unwrap_or_default();
    let is_denied = access.topic_name(&name).is_err()
        || (makes_topics && image.topic(&name).is_none() && !may_create(access, &name));
    match image.topic(&name) {
        _ if is_denied => failed(ErrorCode::TopicAuthorizationFailed, Some(name), Uuid::ZERO),
        Some(topic) => found(image, topic),
        None if names::validate(&name).is_err() => failed(ErrorCode::InvalidTopicException, Some(name), Uuid::ZERO),
        None => failed(ErrorCode::UnknownTopicOrPartition, Some(name), Uuid::ZERO),
    }
}

fn failed(code: ErrorCode, name: Option<Str<'_>>, topic_id: Uuid) -> MetadataResponseTopic<'_> {
    MetadataResponseTopic { error_code: code.code(), name, topic_id, ..Default::default() }
}

fn found<'a>(image: &MetadataImage, topic: &'a TopicImage) -> MetadataResponseTopic<'a> {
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
        topic_authorized_operations: NOT_ASKED,
    }
}
