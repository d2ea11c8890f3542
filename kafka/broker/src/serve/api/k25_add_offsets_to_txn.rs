//! AddOffsetsToTxn, key 25, versions 0 to 4.
//!
//! Behaviour: AddPartitionsToTxn for the group's partition of `__consumer_offsets`. If that topic does not exist, the
//! request waits until it is created: KafkaJS does not retry this request.
//!
//! KIPs: 98, 588. Deviations: if the topic cannot be created, the response is COORDINATOR_LOAD_IN_PROGRESS. Kafka fails
//! the FindCoordinator that follows. `serve::lost_coordinator` may close librdkafka's connection if the transaction
//! then stalls.

use super::k24_add_partitions_to_txn::{FENCED_SINCE, downgrade_fenced};
use crate::group::offsets::TopicPartition;
use crate::metadata::{CoordinatorType, OFFSETS_TOPIC};
use crate::request::{Disconnect, Request};
use crate::txn::operation::{TxnOperation, TxnRequest, TxnResult};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use std::sync::Arc;

/// Authorizes the request, and has the offsets topic created if necessary.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(AddOffsetsToTxnRequest::decode)?;
    let access = broker.access(request);
    if let Err(code) = access.transactional_id(&body.transactional_id).and_then(|()| access.group(&body.group_id)) {
        respond(broker, request, &Err(code));
        return Ok(());
    }

    if request.origin.shard == broker.shard {
        broker.connections.watch_offset_commit(request.origin.conn, broker.now.mono_ms);
    }
    if broker.image.topic(OFFSETS_TOPIC).is_some() {
        return add(broker, request);
    }

    if !broker.pass_to_controller_shard(request) {
        broker.request_topics(&[OFFSETS_TOPIC.to_owned()], &[], Some(request));
    }
    Ok(())
}

/// Passes an authorized request to the transaction coordinator.
pub(crate) fn add<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(AddOffsetsToTxnRequest::decode)?;
    let Some(state_partition) = CoordinatorType::Groups.partition_for(&broker.image, &body.group_id) else {
        respond(broker, request, &Err(ErrorCode::CoordinatorLoadInProgress));
        return Ok(());
    };
    let partitions = vec![TopicPartition { topic: OFFSETS_TOPIC.into(), partition: state_partition.partition_id }];
    let add = TxnRequest::Add { producer: (body.producer_id, body.producer_epoch), partitions, version: 0 };
    broker.submit_txn_operations(request, [TxnOperation::Request(Arc::from(&*body.transactional_id), add)]);
    Ok(())
}

/// Responds with the transaction coordinator's result.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>, result: &TxnResult) {
    let code = result
        .as_ref()
        .err()
        .map_or(ErrorCode::None, |code| downgrade_fenced(request.header.version, FENCED_SINCE, *code));
    let response = AddOffsetsToTxnResponse { throttle_time_ms: 0, error_code: code.code() };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
}
