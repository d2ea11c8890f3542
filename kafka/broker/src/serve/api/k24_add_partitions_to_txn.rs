//! AddPartitionsToTxn, key 24, versions 0 to 5.
//!
//! Behaviour: up to version 3 a client adds partitions to its transaction, all or none; from 4 on the leaders of partitions do it for
//! several producers, or only ask whether it was done. The answer leaves when the coordinator's record is durable.
//!
//! KIPs: 98, 588 (PRODUCER_FENCED), 890. Deviations: while the transaction before is being completed the request waits, up to half a
//! second, where Kafka answers CONCURRENT_TRANSACTIONS at once.

use crate::group::offsets::TopicPartition;
use crate::request::{Disconnect, Request};
use crate::txn::ask::{TxnOutcome, TxnQuery, TxnRequest, TxnResult};
pub(crate) use crate::txn::remote::INTER_BROKER_SINCE;
use crate::txn::state::BUMPS_SINCE;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult,
};
use std::sync::Arc;

/// First version that knows PRODUCER_FENCED; the same for AddOffsetsToTxn and EndTxn.
pub(super) const FENCED_SINCE: i16 = 2;

/// Asks the coordinators.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(AddPartitionsToTxnRequest::decode)?;
    if request.header.version >= INTER_BROKER_SINCE {
        if let Err(code) = broker.access(request).as_node().cluster() {
            let response = AddPartitionsToTxnResponse { error_code: code.code(), ..Default::default() };
            broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
            return Ok(());
        }
        let questions = body.transactions.iter().map(|it| {
            let (producer, partitions) = ((it.producer_id, it.producer_epoch), partitions_of(&it.topics));
            let asked = if it.verify_only {
                TxnRequest::Verify { producer, partitions }
            } else {
                TxnRequest::Add { producer, partitions, version: BUMPS_SINCE }
            };
            TxnQuery::Request(Arc::from(&*it.transactional_id), asked)
        });
        broker.query_transactions(request, questions);
        return Ok(());
    }
    let partitions = partitions_of(&body.v3_and_below_topics);
    let access = broker.access(request);
    if let Err(code) = access.transactional_id(&body.v3_and_below_transactional_id) {
        return respond(broker, request, &[Err(code)]);
    }
    let refusal = |topic: &str, index| match access.topic(topic) {
        Ok(topic) if topic.internal && broker.settings.security.authorizer.is_some() => {
            Some(ErrorCode::TopicAuthorizationFailed)
        }
        Ok(topic) => topic.partition(index).is_none().then_some(ErrorCode::UnknownTopicOrPartition),
        Err(code) => Some(code),
    };
    if partitions.iter().all(|at| refusal(&at.topic, at.partition).is_none()) {
        let producer = (body.v3_and_below_producer_id, body.v3_and_below_producer_epoch);
        let add = TxnRequest::Add { producer, partitions, version: 0 };
        broker.query_transactions(request, [TxnQuery::Request(Arc::from(&*body.v3_and_below_transactional_id), add)]);
        return Ok(());
    }
    let results_by_topic_v3_and_below = results(&body.v3_and_below_topics, |topic, index| {
        refusal(topic, index).unwrap_or(ErrorCode::OperationNotAttempted)
    });
    let response = AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn partitions_of(topics: &[AddPartitionsToTxnTopic<'_>]) -> Vec<TopicPartition> {
    let mut all = Vec::new();
    for asked in topics {
        let topic: Arc<str> = Arc::from(&*asked.name);
        all.extend(asked.partitions.iter().map(|&partition| TopicPartition { topic: Arc::clone(&topic), partition }));
    }
    all
}

/// Answers once every coordinator has.
pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    answers: &[TxnResult],
) -> Result<(), Disconnect> {
    let (body, version) = (request.body(AddPartitionsToTxnRequest::decode)?, request.header.version);
    let told = |topics, answer| {
        results(topics, |topic, index| {
            TxnOutcome::of_partition(answer, topic, index)
                .err()
                .map_or(ErrorCode::None, |code| downgrade_fenced(version, FENCED_SINCE, code))
        })
    };
    let mut response = AddPartitionsToTxnResponse::default();
    if version < INTER_BROKER_SINCE {
        response.results_by_topic_v3_and_below = told(&body.v3_and_below_topics, &answers[0]);
    }
    for (asked, answer) in body.transactions.iter().zip(answers) {
        let (transactional_id, topic_results) = (asked.transactional_id.clone(), told(&asked.topics, answer));
        response.results_by_transaction.push(AddPartitionsToTxnResult { transactional_id, topic_results });
    }
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn results<'a>(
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

/// A coordinator's code for a client that knows PRODUCER_FENCED only from version `fenced_since` on.
pub(super) fn downgrade_fenced(version: i16, fenced_since: i16, code: ErrorCode) -> ErrorCode {
    if code == ErrorCode::ProducerFenced && version < fenced_since { ErrorCode::InvalidProducerEpoch } else { code }
}
