//! Inter-broker requests: AddPartitionsToTxn from a partition's leader to the coordinator, and WriteTxnMarkers from the
//! coordinator to the leaders. The two APIs use separate connections, because an AddPartitionsToTxn may wait for the
//! previous transaction's markers, which must not queue behind it.

use super::coordinator::TxnCoordinator;
use super::service::{MarkersWithEpoch, Verifications};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::group::offsets::by_topic;
use crate::partition::Partitions;
use crate::txn::limits::CALL_MS;
use crate::{Chunk, Now, Storage};
use protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use protocol::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use protocol::{ErrorCode, VersionRange, prepare_times};
use std::collections::HashMap;

/// The first version of AddPartitionsToTxn that brokers send, and clients do not.
pub(crate) const INTER_BROKER_SINCE: i16 = 4;

type Context<'a> = crate::cluster::context::Context<'a, TxnCall>;

/// The context that is needed to handle another broker's response.
#[derive(Debug)]
pub(crate) enum TxnCall {
    Verifications(Verifications),
    Markers(Vec<MarkersWithEpoch>),
}

/// Sends a request on the shard's outbound connections (`links`), its counterpart of Kafka's `NetworkClient`.
fn call_broker(cx: &mut Context<'_>, id: i32, channel: Channel, call: Call, purpose: TxnCall) {
    match cx.image.broker_address(id) {
        Some(to) => cx.links.call(&to, channel, call, purpose, cx.now.mono_ms + CALL_MS),
        None => cx.links.fail_unroutable(purpose),
    }
    cx.wake();
}

pub(crate) fn send_verifications(cx: &mut Context<'_>, coordinator: i32, verifications: Verifications) {
    let (_, first) = &verifications[0];
    let topics = by_topic(verifications.iter().map(|(topic_partition, _)| topic_partition)).into_iter();
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: first.txn_verification.transactional_id.to_string().into(),
        producer_id: first.producer_id,
        producer_epoch: first.epoch,
        verify_only: !first.txn_verification.adds_partition,
        topics: topics
            .map(|(name, partitions)| AddPartitionsToTxnTopic { name: name.to_string().into(), partitions })
            .collect(),
    };
    let call = Call::of(AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() });
    let call = Call { versions: VersionRange::new(INTER_BROKER_SINCE, call.versions.max), ..call };
    call_broker(cx, coordinator, Channel::Verifications, call, TxnCall::Verifications(verifications));
}

pub(crate) fn handle_verification_response(
    partitions: &mut Partitions<impl Storage>,
    now: Now,
    verifications: &Verifications,
    outcome: &Outcome<impl Chunk>,
) {
    let response = outcome.read(AddPartitionsToTxnResponse::decode).unwrap_or_default();
    let mut codes = HashMap::new();
    for topic in response.results_by_transaction.iter().flat_map(|it| &it.topic_results) {
        codes.extend(
            topic.results_by_partition.iter().map(|it| ((&*topic.name, it.partition_index), it.partition_error_code)),
        );
    }
    for (topic_partition, request) in verifications {
        partitions.handle_verification(
            now,
            request,
            result_of(codes.get(&(&*topic_partition.topic, topic_partition.partition))),
        );
    }
}

pub(crate) fn send_markers(cx: &mut Context<'_>, leader: i32, sent: Vec<MarkersWithEpoch>) {
    let topic = |(name, partition_indexes): (std::sync::Arc<str>, _)| WritableTxnMarkerTopic {
        name: name.to_string().into(),
        partition_indexes,
    };
    let markers = sent.iter().map(|(markers, coordinator_epoch)| WritableTxnMarker {
        producer_id: markers.producer_id,
        producer_epoch: markers.epoch,
        transaction_result: markers.is_commit,
        topics: by_topic(&markers.partitions).into_iter().map(topic).collect(),
        coordinator_epoch: *coordinator_epoch,
        transaction_version: markers.version as i8,
    });
    let request = WriteTxnMarkersRequest { markers: markers.collect() };

    // Ringlog extends the request with the time of each transaction's PrepareCommit or PrepareAbort record, which
    // becomes a commit marker's timestamp.
    let times: Vec<i64> = sent.iter().map(|(markers, _)| markers.prepared_ms).collect();
    let call = Call {
        key: WriteTxnMarkersRequest::KEY,
        versions: WriteTxnMarkersRequest::VERSIONS,
        encode: Box::new(move |writer, version| prepare_times::encode(&request, &times, writer, version)),
    };
    call_broker(cx, leader, Channel::Markers, call, TxnCall::Markers(sent));
}

pub(crate) fn handle_markers_response(
    coordinator: &mut TxnCoordinator,
    now: Now,
    sent: &[MarkersWithEpoch],
    outcome: &Outcome<impl Chunk>,
) {
    let response = outcome.read(WriteTxnMarkersResponse::decode).unwrap_or_default();
    let mut codes = HashMap::new();
    for (marker, topic) in
        response.markers.iter().flat_map(|marker| marker.topics.iter().map(move |topic| (marker, topic)))
    {
        codes.extend(
            topic.partitions.iter().map(|it| ((marker.producer_id, &*topic.name, it.partition_index), it.error_code)),
        );
    }

    // Every marker that was sent gets a result, even if the response omits it. Otherwise it would never be retried.
    for (markers, topic_partition) in sent
        .iter()
        .flat_map(|(markers, _)| markers.partitions.iter().map(move |topic_partition| (markers, topic_partition)))
    {
        let result = result_of(codes.get(&(markers.producer_id, &*topic_partition.topic, topic_partition.partition)));
        coordinator.handle_marker_result(now, &markers.id, markers.marker_sequence, topic_partition, result);
    }
}

/// A partition's result. One that is missing from the response counts as timed out.
fn result_of(code: Option<&i16>) -> Result<(), ErrorCode> {
    match code.map_or(Ok(ErrorCode::RequestTimedOut), |code| ErrorCode::try_from(*code)) {
        Ok(ErrorCode::None) => Ok(()),
        other => Err(other.unwrap_or(ErrorCode::UnknownServerError)),
    }
}
