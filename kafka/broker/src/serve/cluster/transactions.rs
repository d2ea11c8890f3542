//! What brokers ask each other about transactions: a partition's leader the coordinator (AddPartitionsToTxn from version 4), and the
//! coordinator the leaders (WriteTxnMarkers). The two have connections of their own, since a question may wait for markers.

use super::Purpose;
use crate::api::k24_add_partitions_to_txn::OF_BROKERS_SINCE;
use crate::cluster::links::{Call, Lane, Outcome};
use crate::group::offsets::by_topic;
use crate::serve::markers::Sent;
use crate::serve::transactions::Questions;
use crate::txn::limits::CALL_MS;
use crate::{Broker, Store};
use protocol::decision_times;
use protocol::messages::add_partitions_to_txn::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use protocol::messages::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use protocol::{ErrorCode, VersionRange};
use raft::Address;
use std::collections::BTreeMap;

impl<S: Store> Broker<S> {
    /// Where a broker that serves is reached by others.
    pub(super) fn broker_address(&self, id: i32) -> Option<Address> {
        let listener = &self.settings.cluster.as_ref()?.inter_broker_listener_name;
        self.image
            .endpoint(id, listener)
            .filter(|_| self.image.is_alive(id))
            .map(|at| Address { host: at.host, port: at.port })
    }

    /// A broker that is fenced may never answer, and its partitions have other leaders.
    pub(super) fn hang_up_on_fenced(&mut self) {
        let alive: Vec<Address> = self.image.brokers().into_iter().filter_map(|id| self.broker_address(id)).collect();
        self.cluster
            .links
            .hang_up(|to, lane| matches!(lane, Lane::Verifications | Lane::Markers) && !alive.contains(to));
    }

    fn call_broker(&mut self, id: i32, lane: Lane, call: Call, purpose: Purpose) {
        match self.broker_address(id) {
            Some(to) => self.cluster.links.call(&to, lane, call, purpose, self.now.mono_ms + CALL_MS),
            None => self.cluster.links.refuse(purpose),
        }
        self.cluster.wake_ms = 0;
    }

    pub(in crate::serve) fn call_with_questions(&mut self, coordinator: i32, questions: Questions) {
        let (_, first) = &questions[0];
        let topics = by_topic(questions.iter().map(|(at, _)| at)).into_iter();
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: first.enlisting.id.to_string().into(),
            producer_id: first.producer_id,
            producer_epoch: first.epoch,
            verify_only: !first.enlisting.adds,
            topics: topics
                .map(|(name, partitions)| AddPartitionsToTxnTopic { name: name.to_string().into(), partitions })
                .collect(),
        };
        let call = Call::of(AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() });
        let call = Call { versions: VersionRange::new(OF_BROKERS_SINCE, call.versions.max), ..call };
        self.call_broker(coordinator, Lane::Verifications, call, Purpose::Questions(questions));
    }

    pub(super) fn questions_answered(&mut self, questions: &Questions, outcome: &Outcome<S::Chunk>) {
        let answer = outcome.read(AddPartitionsToTxnResponse::decode).unwrap_or_default();
        let mut codes = BTreeMap::new();
        for topic in answer.results_by_transaction.iter().flat_map(|it| &it.topic_results) {
            codes.extend(
                topic
                    .results_by_partition
                    .iter()
                    .map(|it| ((&*topic.name, it.partition_index), it.partition_error_code)),
            );
        }
        for (at, question) in questions {
            self.partitions.verified(self.now, question, result_of(codes.get(&(&*at.topic, at.partition))));
        }
    }

    pub(in crate::serve) fn call_with_markers(&mut self, leader: i32, sent: Vec<Sent>) {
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
        let times: Vec<i64> = sent.iter().map(|(markers, _)| markers.decided_ms).collect();
        let call = Call {
            key: WriteTxnMarkersRequest::KEY,
            versions: WriteTxnMarkersRequest::VERSIONS,
            encode: Box::new(move |writer, version| decision_times::encode(&request, &times, writer, version)),
        };
        self.call_broker(leader, Lane::Markers, call, Purpose::Markers(sent));
    }

    pub(super) fn markers_answered(&mut self, sent: &[Sent], outcome: &Outcome<S::Chunk>) {
        let answer = outcome.read(WriteTxnMarkersResponse::decode).unwrap_or_default();
        let mut codes = BTreeMap::new();
        for (marker, topic) in
            answer.markers.iter().flat_map(|marker| marker.topics.iter().map(move |topic| (marker, topic)))
        {
            codes.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| ((marker.producer_id, &*topic.name, it.partition_index), it.error_code)),
            );
        }
        for (markers, at) in sent.iter().flat_map(|(markers, _)| markers.partitions.iter().map(move |at| (markers, at)))
        {
            let result = result_of(codes.get(&(markers.producer_id, &*at.topic, at.partition)));
            self.transactions.coordinator.marked(self.now, &markers.id, markers.round, at, result);
        }
    }
}

/// What an answer has said of a partition, if anything.
fn result_of(code: Option<&i16>) -> Result<(), ErrorCode> {
    match code.map_or(Ok(ErrorCode::RequestTimedOut), |code| ErrorCode::try_from(*code)) {
        Ok(ErrorCode::None) => Ok(()),
        other => Err(other.unwrap_or(ErrorCode::UnknownServerError)),
    }
}
