//! TxnOffsetCommit, key 28, versions 0 to 6.
//!
//! Behaviour: as OffsetCommit, but the offsets take effect only when their transaction commits; until it ends,
//! OffsetFetch with `require_stable` returns UNSTABLE_OFFSET_COMMIT for them. The group's partition of
//! `__consumer_offsets` must be in the transaction, and from version 5 on is added to it. A request with a member id
//! must have the group's generation; one without may always commit.
//!
//! KIPs: 98, 320, 447, 890, 1319 (topic ids). Deviations: none known.

use super::k08_offset_commit::partition_error;
use crate::group::commit::{CommitPartition, CommitReply, CommitRequest, CommitTopic};
use crate::group::transactional::InTransaction;
use crate::partition::request::TxnVerification;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::messages::txn_offset_commit_v6::{
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// Clients before this version treat COORDINATOR_LOAD_IN_PROGRESS as fatal (KAFKA-9656).
const LOAD_IN_PROGRESS_SINCE: i16 = 2;
const ABORTABLE_SINCE: i16 = 4;
/// First version of transaction protocol 2 (KIP-890).
const ADDS_PARTITIONS_SINCE: i16 = 5;
/// First version with topic ids, GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH.
const TOPIC_IDS_SINCE: i16 = 6;

/// Stages the offsets of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(TxnOffsetCommitRequest::decode)?;
    broker.access(request).transactional_id(&body.transactional_id).map_err(Unserved::Denied)?;
    broker.route_group(request, &body.group_id)?;
    let request_error = if body.group_id.is_empty() {
        Some(ErrorCode::InvalidGroupId)
    } else {
        (body.producer_id < 0 || body.producer_epoch < 0).then_some(ErrorCode::InvalidProducerIdMapping)
    };

    let topics = body.topics.iter().map(|requested| {
        let access = broker.access(request);
        let topic = if request.header.version >= TOPIC_IDS_SINCE {
            access.topic_by_id(requested.topic_id)
        } else {
            access.topic(&requested.name)
        };
        let partitions = requested.partitions.iter().map(|it| CommitPartition {
            index: it.partition_index,
            offset: it.committed_offset,
            leader_epoch: it.committed_leader_epoch,
            metadata: it.committed_metadata.as_deref().unwrap_or_default().into(),
            refused: partition_error(&topic, it.partition_index).or(request_error),
        });
        let name = topic.as_ref().map_or_else(|_| Arc::from(&*requested.name), |topic| topic.name.clone());
        CommitTopic { name, id: requested.topic_id.0, partitions: partitions.collect() }
    });

    let txn_verification = TxnVerification::configured(
        &broker.image,
        &body.transactional_id,
        request.header.version >= ADDS_PARTITIONS_SINCE,
    );
    let commit = CommitRequest {
        version: request.header.version,
        group: (&*body.group_id).into(),
        member: (&*body.member_id).into(),
        instance: body.group_instance_id.as_deref().map(Into::into),
        generation: body.generation_id_or_member_epoch,
        retention_ms: None,
        topics: topics.collect(),
        transaction: Some(InTransaction {
            producer_id: body.producer_id,
            epoch: body.producer_epoch,
            txn_verification,
        }),
    };

    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.commit(broker.now, ticket, &commit);
    Ok(())
}

/// Builds the response, once the records are durable or have failed.
pub(crate) fn response(reply: &CommitReply, version: i16) -> TxnOffsetCommitResponse<'_> {
    let partition = |&(partition_index, error): &(i32, ErrorCode)| {
        let code = match error {
            ErrorCode::CoordinatorLoadInProgress if version < LOAD_IN_PROGRESS_SINCE => {
                ErrorCode::CoordinatorNotAvailable
            }
            ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => ErrorCode::InvalidTxnState,
            ErrorCode::StaleMemberEpoch | ErrorCode::GroupIdNotFound if version < TOPIC_IDS_SINCE => {
                ErrorCode::IllegalGeneration
            }
            other => other,
        };
        TxnOffsetCommitResponsePartition { partition_index, error_code: code.code() }
    };

    let topics = reply.topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: (&*topic.name).into(),
        topic_id: Uuid(topic.id),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    TxnOffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() }
}
