//! DescribeTopicPartitions, key 75, version 0.
//!
//! Behaviour: the named topics, or all, in the order of their names, up to a limit of partitions. If more remain, the
//! response has a cursor for the next request. A negative cursor partition or a limit below 1 is INVALID_REQUEST for
//! every topic. An unknown topic is UNKNOWN_TOPIC_OR_PARTITION.
//!
//! KIPs: 966. Deviations: none known.

use crate::access::Access;
use crate::controller::names;
use crate::metadata::{MetadataImage, TopicImage};
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::messages::describe_topic_partitions::{
    Cursor, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use protocol::{ErrorCode, Str};

/// Describes topics, page by page.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if !broker.is_ready() {
        broker.controller_host.defer_until_ready(request);
        return Ok(());
    }
    let body = request.body(DescribeTopicPartitionsRequest::decode)?;
    let image = broker.image.clone();
    let response = response(&image, broker.access(request), &body);
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn response<'a>(
    image: &'a MetadataImage,
    access: Access<'_>,
    body: &DescribeTopicPartitionsRequest<'a>,
) -> DescribeTopicPartitionsResponse<'a> {
    let first = body.cursor.as_ref();
    let from = usize::try_from(first.map_or(0, |cursor| cursor.partition_index));
    let limit = body.response_partition_limit.min(image.settings().max_request_partition_size_limit);
    let (Ok(from), Ok(mut partitions_left @ 1..)) = (from, usize::try_from(limit)) else {
        let topics = body.topics.iter().map(|topic| failed(ErrorCode::InvalidRequest, topic.name.clone()));
        return DescribeTopicPartitionsResponse { topics: topics.collect(), ..Default::default() };
    };

    let start = first.map_or("", |cursor| &*cursor.topic_name);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names_from(image, body, start) {
        if body.topics.is_empty() && access.unaudited().topic_name(&name).is_err() {
            continue;
        } else if let Err(code) = access.topic_name(&name) {
            response.topics.push(failed(code, name));
            continue;
        } else if partitions_left == 0 {
            response.next_cursor = Some(Cursor { topic_name: name, partition_index: 0 });
            break;
        }
        let Some(topic) = image.topic(&name) else {
            let is_valid = names::validate(&name).is_ok();
            let code = if is_valid { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::InvalidTopicException };
            let topic_authorized_operations = access.operations(true, security::acl::Resource::Topic, &name);
            response
                .topics
                .push(DescribeTopicPartitionsResponseTopic { topic_authorized_operations, ..failed(code, name) });
            continue;
        };
        let skip = if *name == *start { from } else { 0 };
        let end = topic.partitions.len().min(skip.saturating_add(partitions_left));
        partitions_left -= end.saturating_sub(skip);
        response.topics.push(page(image, access, topic, skip, end));
        if end < topic.partitions.len() {
            let partition_index = i32::try_from(end).unwrap_or(i32::MAX);
            response.next_cursor = Some(Cursor { topic_name: name, partition_index });
            break;
        }
    }
    response
}

/// The requested names from the cursor on, sorted and without duplicates.
fn names_from<'a>(image: &'a MetadataImage, body: &DescribeTopicPartitionsRequest<'a>, start: &str) -> Vec<Str<'a>> {
    if body.topics.is_empty() {
        return image.topics_from(start).map(|topic| Str::Borrowed(&*topic.name)).collect();
    }
    let wanted = body.topics.iter().map(|topic| topic.name.clone());
    let mut names: Vec<Str<'a>> = wanted.filter(|name| &**name >= start).collect();
    names.sort_unstable();
    names.dedup();
    names
}

fn failed(code: ErrorCode, name: Str<'_>) -> DescribeTopicPartitionsResponseTopic<'_> {
    DescribeTopicPartitionsResponseTopic { error_code: code.code(), name: Some(name), ..Default::default() }
}

fn page<'a>(
    image: &MetadataImage,
    access: Access<'_>,
    topic: &'a TopicImage,
    skip: usize,
    end: usize,
) -> DescribeTopicPartitionsResponseTopic<'a> {
    let settings = image.settings();
    let wanted = (0..).zip(&topic.partitions).take(end).skip(skip);
    let partitions = wanted.map(|(partition_index, partition)| {
        let code = if partition.leader < 0 { ErrorCode::LeaderNotAvailable } else { ErrorCode::None };
        DescribeTopicPartitionsResponsePartition {
            error_code: code.code(),
            partition_index,
            leader_id: settings.shown(partition.leader, topic.id, partition_index),
            leader_epoch: partition.leader_epoch,
            replica_nodes: settings.shown_all(&partition.replicas, topic.id, partition_index),
            isr_nodes: settings.shown_all(&partition.isr, topic.id, partition_index),
            eligible_leader_replicas: Some(partition.eligible_leader_replicas.clone().unwrap_or_default()),
            last_known_elr: Some(partition.last_known_elr.clone().unwrap_or_default()),
            offline_replicas: image.offline_replicas(partition),
        }
    });

    DescribeTopicPartitionsResponseTopic {
        error_code: ErrorCode::None.code(),
        name: Some(Str::Borrowed(&topic.name)),
        topic_id: topic.id,
        is_internal: topic.internal || topic.is_shadow(),
        partitions: partitions.collect(),
        topic_authorized_operations: access.operations(true, security::acl::Resource::Topic, &topic.name),
    }
}
