//! DescribeProducers, key 61, version 0.
//!
//! Behaviour: returns a partition's producer state: each producer's id, epoch, last sequence and timestamp, the
//! coordinator epoch of its last marker, and the first offset of its open transaction. A producer without an open
//! transaction expires after `producer.id.expiration.ms`.
//!
//! KIPs: 664. Deviations: a partition that is named twice is described once.

use crate::partition::producers::ActiveProducer;
use crate::partition::request::{PartitionRequest, PartitionResponse};
use crate::request::{Disconnect, Request};
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::{Broker, Storage};
use protocol::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, PartitionResponse as PartitionProducers, ProducerState,
    TopicResponse,
};
use protocol::{ErrorCode, Uuid};
use std::collections::HashSet;
use std::sync::Arc;

/// Sends the request to the partitions' owners.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(DescribeProducersRequest::decode)?;
    let (mut parts, mut seen) = (SplitRequest::new(), HashSet::new());
    for requested in &body.topics {
        parts.add_topic(Arc::from(&*requested.name), Uuid::ZERO);
        let topic = broker.access(request).topic_ref(&requested.name);
        for &index in &requested.partition_indexes {
            match topic.and_then(|topic| broker.locate(topic, index)) {
                Err(code) => parts.add_result(index, PartitionResponse::DescribeProducers(Err(code))),
                Ok((owner, key)) if seen.insert(key) => {
                    parts.add_request(owner, key, PartitionRequest::DescribeProducers)
                }
                Ok(_) => {}
            }
        }
    }

    broker.fan_out(request.origin, &request.header, None, parts, RequestKind::DescribeProducers);
    Ok(())
}

/// Responds once every partition has a result.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, pending: &PendingRequest<S::Chunk>) {
    let topics = pending.results(encode).map(|(name, partitions)| TopicResponse { name: name.into(), partitions });
    let response = DescribeProducersResponse { topics: topics.collect(), ..DescribeProducersResponse::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode<C>(partition_index: i32, slot: &Option<PartitionResponse<C>>) -> PartitionProducers<'static> {
    let (code, producers) = match slot {
        Some(PartitionResponse::DescribeProducers(Ok(producers))) => (ErrorCode::None, &producers[..]),
        Some(PartitionResponse::DescribeProducers(Err(code))) => (*code, &[][..]),
        _ => (ErrorCode::UnknownServerError, &[][..]),
    };

    let state = |active: &ActiveProducer| ProducerState {
        producer_id: active.producer_id,
        producer_epoch: i32::from(active.epoch),
        last_sequence: active.last_sequence,
        last_timestamp: active.last_timestamp,
        coordinator_epoch: active.coordinator_epoch,
        current_txn_start_offset: active.transaction_start,
    };

    PartitionProducers {
        partition_index,
        error_code: code.code(),
        active_producers: producers.iter().map(state).collect(),
        ..PartitionProducers::default()
    }
}
