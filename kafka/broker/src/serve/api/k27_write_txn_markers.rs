//! WriteTxnMarkers, key 27, versions 1 and 2. Version 0 is served too if `legacy.clients` allows old versions.
//!
//! Behaviour: another broker's coordinator, or an administrator who aborts a hanging transaction, appends markers. Each
//! partition succeeds once its marker is committed.
//!
//! | error | when |
//! |---|---|
//! | TRANSACTION_COORDINATOR_FENCED | a coordinator of a later epoch has written a marker of this producer |
//! | INVALID_PRODUCER_EPOCH | the producer is in a later epoch |
//! | NOT_LEADER_OR_FOLLOWER, NOT_ENOUGH_REPLICAS, KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT | as for Produce |
//!
//! KIPs: 98, 664, 1228. Deviations: a commit marker from a Ringlog coordinator has the time of PrepareCommit, not of its
//! append.

use crate::partition::request::{PartitionRequest, PartitionResponse, TxnMarkerParams};
use crate::request::{Disconnect, Request};
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::txn::limits::WRITE_WAIT_MS;
use crate::txn::state::TRANSACTION_VERSION_2;
use crate::{Broker, Storage};
use protocol::batch::Marker;
use protocol::messages::write_txn_markers::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult, WriteTxnMarkersResponse,
};
use protocol::prepare_times;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// Sends each marker to the shard that owns its partition.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let (body, times) = request.body(prepare_times::decode)?;
    let mut parts = SplitRequest::new();
    let markers = body.markers.iter().enumerate();
    for (position, marker, requested) in
        markers.flat_map(|(position, marker)| marker.topics.iter().map(move |topic| (position, marker, topic)))
    {
        let params = TxnMarkerParams {
            producer_id: marker.producer_id,
            epoch: marker.producer_epoch,
            marker: Marker { is_commit: marker.transaction_result, coordinator_epoch: marker.coordinator_epoch },
            bumps_epoch: i16::from(marker.transaction_version) >= TRANSACTION_VERSION_2,
            checks_coordinator_epoch: true,
        };
        parts.add_topic(Arc::from(&*requested.name), Uuid::ZERO);
        let topic = broker.access(request).topic_ref(&requested.name);
        for &index in &requested.partition_indexes {
            match topic.and_then(|topic| broker.locate(topic, index)) {
                Err(code) => parts.add_result(index, PartitionResponse::WriteTxnMarker(Err(code))),
                Ok((owner, key)) => parts.add_request(
                    owner,
                    key,
                    PartitionRequest::WriteTxnMarker(params, times.get(position).copied()),
                ),
            }
        }
    }

    let kind = RequestKind::WriteTxnMarkers(
        body.markers.iter().map(|marker| (marker.producer_id, marker.topics.len())).collect(),
    );
    broker.fan_out(request.origin, &request.header, Some(broker.now.mono_ms + WRITE_WAIT_MS), parts, kind);
    Ok(())
}

/// Responds once every partition has a result. `markers` has each marker's producer id and number of topics.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, pending: &PendingRequest<S::Chunk>, markers: &[(i64, usize)]) {
    let mut topics = pending
        .results(encode)
        .map(|(name, partitions)| WritableTxnMarkerTopicResult { name: name.into(), partitions });
    let marker =
        |&(producer_id, count)| WritableTxnMarkerResult { producer_id, topics: topics.by_ref().take(count).collect() };
    let response = WriteTxnMarkersResponse { markers: markers.iter().map(marker).collect() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode<C>(partition_index: i32, slot: &Option<PartitionResponse<C>>) -> WritableTxnMarkerPartitionResult {
    let code = match slot {
        Some(PartitionResponse::WriteTxnMarker(result)) => result.err().unwrap_or(ErrorCode::None),
        _ => ErrorCode::RequestTimedOut,
    };
    WritableTxnMarkerPartitionResult { partition_index, error_code: code.code() }
}
