//! AddPartitionsToTxn, key 24, versions 0 to 5.
//!
//! Behaviour: up to version 3 a client adds partitions to its transaction, all or none. From version 4 on partition
//! leaders add them for several producers, or only verify that they were added. The response is sent once the
//! coordinator's record is durable.
//!
//! KIPs: 98, 588 (PRODUCER_FENCED), 890. Deviations: while the previous transaction is completing, the request waits,
//! up to half a second, where Kafka returns CONCURRENT_TRANSACTIONS at once.

use crate::group::offsets::TopicPartition;
use crate::request::{Disconnect, Request};
use crate::txn::operation::{TxnOperation, TxnOutcome, TxnRequest, TxnResult};
pub(crate) use crate::txn::remote::INTER_BROKER_SINCE;
use crate::txn::state::TRANSACTION_VERSION_2;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
};
use std::sync::Arc;

/// First version that supports PRODUCER_FENCED, also for AddOffsetsToTxn and EndTxn.
pub(super) const FENCED_SINCE: i16 = 2;

/// Authorizes the request, and passes it to the transaction coordinators.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(AddPartitionsToTxnRequest::decode)?;
    if request.header.version >= INTER_BROKER_SINCE {
        if let Err(code) = broker.access(request).as_inter_broker().cluster() {
            let response = AddPartitionsToTxnResponse { error_code: code.code(), ..Default::default() };
            broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
            return Ok(());
        }
        let operations = body.transactions.iter().map(|it| {
            let (producer, partitions) = ((it.producer_id, it.producer_epoch), partitions_of(&it.topics));
            let requested = if it.verify_only {
                TxnRequest::Verify { producer, partitions }
            } else {
                TxnRequest::Add { producer, partitions, version: TRANSACTION_VERSION_2 }
            };
            TxnOperation::Request(Arc::from(&*it.transactional_id), requested)
        });
        broker.submit_txn_operations(request, operations);
        return Ok(());
    }

    // A client's request reaches the coordinator only if every partition is valid and authorized.
    let partitions = partitions_of(&body.v3_and_below_topics);
    let access = broker.access(request);
    if let Err(code) = access.transactional_id(&body.v3_and_below_transactional_id) {
        return respond(broker, request, &[Err(code)]);
    }

    let error_of = |topic: &str, index| match access.topic(topic) {
        Ok(topic) if topic.internal && broker.settings.security.authorizer.is_some() => {
            Some(ErrorCode::TopicAuthorizationFailed)
        }
        Ok(topic) => topic.partition(index).is_none().then_some(ErrorCode::UnknownTopicOrPartition),
        Err(code) => Some(code),
    };

    if partitions.iter().all(|at| error_of(&at.topic, at.partition).is_none()) {
        let producer = (body.v3_and_below_producer_id, body.v3_and_below_producer_epoch);
        let add = TxnRequest::Add { producer, partitions, version: 0 };
        broker.submit_txn_operations(
            request,
            [TxnOperation::Request(Arc::from(&*body.v3_and_below_transactional_id), add)],
        );
        return Ok(());
    }

    let results_by_topic_v3_and_below = topic_results(&body.v3_and_below_topics, |topic, index| {
        error_of(topic, index).unwrap_or(ErrorCode::OperationNotAttempted)
    });
    let response = AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn partitions_of(topics: &[AddPartitionsToTxnTopic<'_>]) -> Vec<TopicPartition> {
    let mut all = Vec::new();
    for requested in topics {
        let topic: Arc<str> = Arc::from(&*requested.name);
        all.extend(
            requested.partitions.iter().map(|&partition| TopicPartition { topic: Arc::clone(&topic), partition }),
        );
    }
    all
}

/// Responds once every coordinator has returned its result.
pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    results: &[TxnResult],
) -> Result<(), Disconnect> {
    let (body, version) = (request.body(AddPartitionsToTxnRequest::decode)?, request.header.version);
    let encode = |topics, result| {
        topic_results(topics, |topic, index| {
            TxnOutcome::of_partition(result, topic, index)
                .err()
                .map_or(ErrorCode::None, |code| downgrade_fenced(version, FENCED_SINCE, code))
        })
    };

    let mut response = AddPartitionsToTxnResponse::default();
    if version < INTER_BROKER_SINCE {
        response.results_by_topic_v3_and_below = encode(&body.v3_and_below_topics, &results[0]);
    }

    for (requested, result) in body.transactions.iter().zip(results) {
        let (transactional_id, topic_results) = (requested.transactional_id.clone(), encode(&requested.topics, result));
        response.results_by_transaction.push(AddPartitionsToTxnResult { transactional_id, topic_results });
    }

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn topic_results<'a>(
    topics: &[AddPartitionsToTxnTopic<'a>],
    code: impl Fn(&str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult<'a>> {
    let result = |topic: &AddPartitionsToTxnTopic<'a>| {
        let partitions = topic.partitions.iter().map(|&partition_index| AddPartitionsToTxnPartitionResult {
            partition_index,
            partition_error_code: code(&topic.name, partition_index).code(),
        });
        AddPartitionsToTxnTopicResult { name: topic.name.clone(), results_by_partition: partitions.collect() }
    };
    topics.iter().map(result).collect()
}

/// Replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH in versions before `fenced_since`.
pub(super) fn downgrade_fenced(version: i16, fenced_since: i16, code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::ProducerFenced && version < fenced_since { ErrorCode::InvalidProducerEpoch } else { code }
}
