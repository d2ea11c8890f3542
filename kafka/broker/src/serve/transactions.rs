//! Connects the transaction coordinator to the rest of the broker.
//!
//! Client requests and partition leaders send operations to the coordinator on the shard that owns the transactional
//! id, and the results return to the requesting shard. The coordinator in turn appends to `__transaction_state`, and
//! sends markers to partitions.

use super::cluster::context;
use super::hanging_transactions::PossiblyHanging;
use crate::api::{
    k22_init_producer_id, k24_add_partitions_to_txn, k25_add_offsets_to_txn, k26_end_txn, k65_describe_transactions,
    k66_list_transactions,
};
use crate::config::value::boolean;
use crate::coordinator::Append;
use crate::metadata::{CoordinatorType, MetadataImage, TRANSACTIONS_TOPIC};
use crate::partition::produce::internal::AppendCallback;
use crate::partition::request::{PartitionRequest, ReplyTo, TxnMarkerParams, TxnVerification};
use crate::request::Request;
use crate::serve::shard_message::ShardMessage;
use crate::txn::coordinator::{Markers, TxnOutput};
use crate::txn::operation::{TxnOperation, TxnOutcome, TxnRequest, TxnResult};
use crate::txn::remote;
use crate::txn::service::{MarkersWithEpoch, Verifications};
use crate::txn::state::TRANSACTION_VERSION_2;
use crate::{Broker, ShardId, Storage};
use protocol::batch::Marker;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The sender of a set of operations, which gets their results.
#[derive(Debug)]
pub(super) enum TxnCaller<C> {
    Client(Request<C>),
    /// Partition leaders that verify that they are in a producer's transaction (KIP-890).
    Partitions(Verifications),
    /// The check for hanging transactions, with the open transactions that may be hanging.
    HangingCheck(PossiblyHanging),
}

impl TxnVerification {
    /// How a partition verifies that it is in the transaction `id`. With transaction protocol version 2 (KIP-890) the
    /// broker adds the partition itself.
    pub(crate) fn configured(image: &MetadataImage, id: &str, adds_partition: bool) -> TxnVerification {
        let setting = || image.layers().broker_value("transaction.partition.verification.enable");
        // With verification disabled, the batch counts as verified from the start.
        let is_verified = !adds_partition && setting().and_then(|(value, _)| boolean(value.trim())) == Some(false);
        TxnVerification { transactional_id: Arc::from(id), adds_partition, is_verified }
    }
}

impl<S: Storage> Broker<S> {
    /// Sends a client's authorized operations to their coordinators. The request's API handler responds once all
    /// results are in.
    pub(crate) fn submit_txn_operations(
        &mut self,
        request: &Request<S::Chunk>,
        operations: impl IntoIterator<Item = TxnOperation>,
    ) {
        self.send_txn_operations(TxnCaller::Client(request.clone()), operations);
    }

    pub(super) fn send_txn_operations(
        &mut self,
        caller: TxnCaller<S::Chunk>,
        operations: impl IntoIterator<Item = TxnOperation>,
    ) {
        let mut routed = Vec::new();
        for operation in operations {
            match &operation {
                // If no shard owns the id, the coordinator here returns the right error.
                TxnOperation::Request(id, _) | TxnOperation::Describe(id) => {
                    let owner = CoordinatorType::Transactions.shard(&self.image, id, self.shard_count);
                    routed.push((owner.unwrap_or(self.shard), operation));
                }
                TxnOperation::List(_) => {
                    routed.extend((0..self.shard_count).map(|shard| (ShardId(shard), operation.clone())))
                }
            }
        }

        if routed.is_empty() {
            return self.complete_txn_operations(caller, &[]);
        }
        let denial = |(_, operation): &(ShardId, TxnOperation)| match (&caller, operation) {
            (TxnCaller::Client(request), TxnOperation::Request(id, _) | TxnOperation::Describe(id)) => {
                let is_from_broker = request.header.key == ApiKey::AddPartitionsToTxn
                    && request.header.version >= k24_add_partitions_to_txn::INTER_BROKER_SINCE;
                if is_from_broker {
                    self.access(request).as_inter_broker().cluster()
                } else {
                    self.access(request).transactional_id(id)
                }
                .err()
            }
            _ => None,
        };

        let denials: Vec<Option<ErrorCode>> = routed.iter().map(denial).collect();
        let request_id = self.pending_requests.next_id();
        self.txn_operations.open(request_id, caller, routed.len());
        for (slot, (to, operation)) in (0..).zip(routed) {
            let reply_to = ReplyTo { shard: self.shard, request_id, slot };
            match denials[slot as usize] {
                Some(code) => self.send_txn_result(reply_to, Err(code)),
                None => self.send(to, ShardMessage::TxnOperation { reply_to, operation }),
            }
        }
    }

    pub(super) fn send_txn_result(&mut self, reply_to: ReplyTo, result: TxnResult) {
        self.send(reply_to.shard, ShardMessage::TxnResult { reply_to, result });
    }

    /// Passes the results to their caller. They are in the order of the operations.
    pub(super) fn complete_txn_operations(&mut self, caller: TxnCaller<S::Chunk>, results: &[TxnResult]) {
        let request = match caller {
            TxnCaller::Client(request) => request,
            TxnCaller::HangingCheck(suspects) => {
                let hanging = self.hanging_transactions.handle_results(
                    self.now,
                    &self.partitions,
                    &self.image,
                    suspects,
                    results,
                );
                return hanging.into_iter().for_each(|suspect| self.abort_hanging(suspect));
            }
            TxnCaller::Partitions(verifications) => {
                for (partition, verification) in verifications {
                    self.partitions.handle_verification(
                        self.now,
                        &verification,
                        TxnOutcome::of_partition(&results[0], &partition.topic, partition.partition),
                    );
                }
                return;
            }
        };

        let served = match request.header.key {
            ApiKey::InitProducerId => return k22_init_producer_id::respond(self, &request, &results[0]),
            ApiKey::AddPartitionsToTxn => k24_add_partitions_to_txn::respond(self, &request, results),
            ApiKey::AddOffsetsToTxn => return k25_add_offsets_to_txn::respond(self, &request, &results[0]),
            ApiKey::EndTxn => return k26_end_txn::respond(self, &request, &results[0]),
            ApiKey::DescribeTransactions => k65_describe_transactions::respond(self, &request, results),
            ApiKey::ListTransactions => k66_list_transactions::respond(self, &request, results),
            other => unreachable!("{other:?} submits no transaction operations"),
        };

        if let Err(refusal) = served {
            self.close_connection(request.origin, &refusal);
        }
    }

    /// Passes verifications to the coordinator, and performs its outputs. Returns whether there was any work. It runs
    /// in `finish_input`, after the shard has handled a whole event such as a request, a message or a timer, so that
    /// one record covers all partitions of a request.
    pub(super) fn drive_transactions(&mut self) -> bool {
        (!self.coordinators.transactions.verifications.is_empty()
            || self.coordinators.transactions.coordinator.may_have_output())
            && self.route_txn_outputs()
    }

    /// The body of `drive_transactions`. It is not inlined, because after most events there is nothing to do.
    #[inline(never)]
    fn route_txn_outputs(&mut self) -> bool {
        let mut has_acted = !self.coordinators.transactions.verifications.is_empty();
        if has_acted {
            self.send_verifications();
        }

        let mut remote = BTreeMap::new();
        while let Some(output) = self.coordinators.transactions.coordinator.poll() {
            has_acted = true;
            match output {
                TxnOutput::OperationResult(reply_to, result) => self.send_txn_result(reply_to, result),
                TxnOutput::Append { partition, batch, token } => {
                    let append =
                        Append { partition, batch, txn_verification: None, then: AppendCallback::Transaction(token) };
                    self.append_for(CoordinatorType::Transactions, append);
                }
                TxnOutput::WriteMarkers(markers) => self.send_markers(&markers, &mut remote),
                TxnOutput::RequestProducerIds => self.request_producer_id_block(),
            }
        }

        remote.into_iter().for_each(|(leader, markers)| remote::send_markers(context!(self), leader, markers));
        has_acted
    }

    /// Sends the markers for the partitions that this broker leads, and adds the others to `remote`, by leader.
    fn send_markers(&mut self, markers: &Markers, remote: &mut BTreeMap<i32, Vec<MarkersWithEpoch>>) {
        let state_partition = self.image.partition_key(TRANSACTIONS_TOPIC, markers.state_partition);
        // A coordinator that has resigned must not send markers with its successor's epoch.
        let Some(coordinator_epoch) =
            self.partitions.leader_epoch(&state_partition).filter(|_| self.partitions.leads(&state_partition))
        else {
            return;
        };

        let marker = Marker { is_commit: markers.is_commit, coordinator_epoch };
        let bumps_epoch = markers.version >= TRANSACTION_VERSION_2;
        // Only a cluster with other brokers can have a newer coordinator.
        let checks_coordinator_epoch = self.image.has_peers();
        let params = TxnMarkerParams {
            producer_id: markers.producer_id,
            epoch: markers.epoch,
            marker,
            bumps_epoch,
            checks_coordinator_epoch,
        };

        let mut by_leader = self.coordinators.transactions.route_markers(self.now, &self.image, markers);
        if let Some(local) = by_leader.remove(&self.settings.node_id) {
            let routed = (0..).zip(&local.partitions).map(|(slot, partition)| {
                let key = self.image.partition_key(&partition.topic, partition.partition);
                let owner = self.image.owner(key.topic, key.index, self.shard_count);
                (owner, slot, key, PartitionRequest::WriteTxnMarker(params, Some(markers.prepared_ms)))
            });
            let (routed, request_id) = (routed.collect(), self.pending_requests.next_id());
            // Each partition's result returns through `handle_partition_response` in `pending_requests.rs`, which
            // passes it to the coordinator's `handle_marker_result`.
            self.coordinators.transactions.await_markers(request_id, local);
            self.send_to_shards(request_id, routed);
        }

        for (leader, markers) in by_leader {
            remote.entry(leader).or_default().push((markers, coordinator_epoch));
        }
    }

    /// Sends the partitions' pending verifications to their coordinators, on this broker or another.
    fn send_verifications(&mut self) {
        for verifications in self.coordinators.transactions.take_verifications(&self.image) {
            let (_, first) = &verifications[0];
            let (id, adds_partition) =
                (Arc::clone(&first.txn_verification.transactional_id), first.txn_verification.adds_partition);
            let producer = (first.producer_id, first.epoch);
            let state_partition = CoordinatorType::Transactions.partition_for(&self.image, &id);
            if let Some(leader) = state_partition.map(|it| it.leader).filter(|leader| *leader != self.settings.node_id)
            {
                remote::send_verifications(context!(self), leader, verifications);
                continue;
            }
            let partitions = verifications.iter().map(|(partition, _)| partition.clone()).collect();
            let request = if adds_partition {
                TxnRequest::Add { producer, partitions, version: TRANSACTION_VERSION_2 }
            } else {
                TxnRequest::Verify { producer, partitions }
            };
            self.send_txn_operations(TxnCaller::Partitions(verifications), [TxnOperation::Request(id, request)]);
        }
    }
}
