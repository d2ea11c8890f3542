//! The transaction coordinator inside the broker. Whoever has questions, a client or a partition, asks each on the shard that
//! coordinates its id, and the answers are put together where they were asked.

use super::cluster::context;
use super::hanging_transactions::Suspects;
use crate::api::{
    k22_init_producer_id, k24_add_partitions_to_txn, k25_add_offsets_to_txn, k26_end_txn, k65_describe_transactions,
    k66_list_transactions,
};
use crate::config::value::boolean;
use crate::coordinator::Append;
use crate::metadata::{Coordinated, MetadataImage, TRANSACTIONS_TOPIC};
use crate::partition::produce::internal::AppendCallback;
use crate::partition::request::{PartitionRequest, ReplyTo, TxnMarkerParams, TxnVerification};
use crate::request::Request;
use crate::serve::shard_message::ShardMessage;
use crate::txn::ask::{TxnOutcome, TxnQuery, TxnRequest, TxnResult};
use crate::txn::coordinator::{Markers, TxnOutput};
use crate::txn::remote;
use crate::txn::service::{Questions, Sent};
use crate::txn::state::BUMPS_SINCE;
use crate::{Broker, ShardId, Store};
use protocol::batch::Marker;
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Who gets the answers.
#[derive(Debug)]
pub(super) enum TxnCaller<C> {
    Client(Request<C>),
    Partitions(Questions),
    /// The look for hanging transactions.
    Suspects(Suspects),
}

impl TxnVerification {
    /// How partitions come to be in the transaction `id`; in the second protocol the broker `adds` them.
    pub(crate) fn configured(image: &MetadataImage, id: &str, adds: bool) -> TxnVerification {
        let setting = || image.layers().broker_value("transaction.partition.verification.enable");
        let is_verified = !adds && setting().and_then(|(value, _)| boolean(value.trim())) == Some(false);
        TxnVerification { transactional_id: Arc::from(id), adds_partition: adds, is_verified }
    }
}

impl<S: Store> Broker<S> {
    /// Has each question that the client has the right to answered by its coordinator, a list by every shard, and then the request by its API.
    pub(crate) fn query_transactions(
        &mut self,
        request: &Request<S::Chunk>,
        questions: impl IntoIterator<Item = TxnQuery>,
    ) {
        self.send_txn_queries(TxnCaller::Client(request.clone()), questions);
    }

    pub(super) fn send_txn_queries(
        &mut self,
        asker: TxnCaller<S::Chunk>,
        questions: impl IntoIterator<Item = TxnQuery>,
    ) {
        let mut asks = Vec::new();
        for question in questions {
            match &question {
                // Without an owner the coordinator here has the right error.
                TxnQuery::Request(id, _) | TxnQuery::Describe(id) => {
                    let owner = Coordinated::Transactions.shard(&self.image, id, self.shard_count);
                    asks.push((owner.unwrap_or(self.shard), question));
                }
                TxnQuery::List(_) => asks.extend((0..self.shard_count).map(|shard| (ShardId(shard), question.clone()))),
            }
        }
        if asks.is_empty() {
            return self.complete_txn_queries(asker, &[]);
        }
        let denial = |(_, question): &(ShardId, TxnQuery)| match (&asker, question) {
            (TxnCaller::Client(request), TxnQuery::Request(id, _) | TxnQuery::Describe(id)) => {
                let is_of_a_node = request.header.key == ApiKey::AddPartitionsToTxn
                    && request.header.version >= k24_add_partitions_to_txn::INTER_BROKER_SINCE;
                if is_of_a_node {
                    self.access(request).as_node().cluster()
                } else {
                    self.access(request).transactional_id(id)
                }
                .err()
            }
            _ => None,
        };
        let denials: Vec<Option<ErrorCode>> = asks.iter().map(denial).collect();
        let gather = self.pending_requests.next_id();
        self.txn_queries.open(gather, asker, asks.len());
        for (slot, (to, question)) in (0..).zip(asks) {
            let (ticket, ask) = (ReplyTo { shard: self.shard, request_id: gather, slot }, question);
            match denials[slot as usize] {
                Some(code) => self.send_txn_result(ticket, Err(code)),
                None => self.send(to, ShardMessage::TxnQuery { reply_to: ticket, query: ask }),
            }
        }
    }

    pub(super) fn send_txn_result(&mut self, ticket: ReplyTo, answer: TxnResult) {
        self.send(ticket.shard, ShardMessage::TxnResult { reply_to: ticket, result: answer });
    }

    /// `answers` are in the order of the questions.
    pub(super) fn complete_txn_queries(&mut self, asker: TxnCaller<S::Chunk>, answers: &[TxnResult]) {
        let request = match asker {
            TxnCaller::Client(request) => request,
            TxnCaller::Suspects(suspects) => {
                let hanging = self.hanging_transactions.handle_answers(
                    self.now,
                    &self.partitions,
                    &self.image,
                    suspects,
                    answers,
                );
                return hanging.into_iter().for_each(|suspect| self.abort_hanging(suspect));
            }
            TxnCaller::Partitions(questions) => {
                for (at, question) in questions {
                    self.partitions.handle_verification(
                        self.now,
                        &question,
                        TxnOutcome::of_partition(&answers[0], &at.topic, at.partition),
                    );
                }
                return;
            }
        };
        let served = match request.header.key {
            ApiKey::InitProducerId => return k22_init_producer_id::respond(self, &request, &answers[0]),
            ApiKey::AddPartitionsToTxn => k24_add_partitions_to_txn::respond(self, &request, answers),
            ApiKey::AddOffsetsToTxn => return k25_add_offsets_to_txn::respond(self, &request, &answers[0]),
            ApiKey::EndTxn => return k26_end_txn::respond(self, &request, &answers[0]),
            ApiKey::DescribeTransactions => k65_describe_transactions::respond(self, &request, answers),
            ApiKey::ListTransactions => k66_list_transactions::respond(self, &request, answers),
            other => unreachable!("{other:?} asks no transaction coordinator"),
        };
        if let Err(refusal) = served {
            self.close_connection(request.origin, &refusal);
        }
    }

    /// Carries out what partitions and coordinator want of each other; false if that was nothing. It comes last in a turn, so that one
    /// record speaks for all partitions of a request.
    pub(super) fn drive_transactions(&mut self) -> bool {
        self.drain_partitions();
        (!self.coordinators.transactions.questions.is_empty()
            || self.coordinators.transactions.coordinator.may_have_output())
            && self.act_on_transactions()
    }

    /// Not inlined, because most inputs leave nothing to do.
    #[inline(never)]
    fn act_on_transactions(&mut self) -> bool {
        let mut has_acted = !self.coordinators.transactions.questions.is_empty();
        if has_acted {
            self.send_verifications();
        }
        let mut remote = BTreeMap::new();
        while let Some(output) = self.coordinators.transactions.coordinator.poll() {
            has_acted = true;
            match output {
                TxnOutput::Answer(ticket, answer) => self.send_txn_result(ticket, answer),
                TxnOutput::Append { partition, batch, token } => {
                    let append =
                        Append { partition, batch, txn_verification: None, then: AppendCallback::Transaction(token) };
                    self.append_for(Coordinated::Transactions, append);
                }
                TxnOutput::Mark(markers) => self.send_markers(&markers, &mut remote),
                TxnOutput::WantIds => self.request_producer_id_block(),
            }
        }
        remote.into_iter().for_each(|(leader, markers)| remote::send_markers(context!(self), leader, markers));
        has_acted
    }

    /// Sends the markers for this broker, and adds the others to `remote`, by leader.
    fn send_markers(&mut self, markers: &Markers, remote: &mut BTreeMap<i32, Vec<Sent>>) {
        let home = self.image.partition_key(TRANSACTIONS_TOPIC, markers.home);
        // The markers of one that has resigned must not have its successor's epoch.
        let Some(coordinator_epoch) = self.partitions.leader_epoch(&home).filter(|_| self.partitions.leads(&home))
        else {
            return;
        };
        let ask = TxnMarkerParams {
            producer_id: markers.producer_id,
            epoch: markers.epoch,
            marker: Marker { is_commit: markers.is_commit, coordinator_epoch },
            bumps_epoch: markers.version >= BUMPS_SINCE,
            may_be_stale: self.image.has_peers(),
        };

        let mut by_leader = self.coordinators.transactions.route_markers(self.now, &self.image, markers);
        if let Some(local) = by_leader.remove(&self.settings.node_id) {
            let asks = (0..).zip(&local.partitions).map(|(slot, at)| {
                let key = self.image.partition_key(&at.topic, at.partition);
                let owner = self.image.owner(key.topic, key.index, self.shard_count);
                (owner, slot, key, PartitionRequest::WriteTxnMarker(ask, Some(markers.decided_ms)))
            });
            let (asks, gather) = (asks.collect(), self.pending_requests.next_id());
            self.coordinators.transactions.await_markers(gather, local);
            self.send_to_owners(gather, asks);
        }
        for (leader, markers) in by_leader {
            remote.entry(leader).or_default().push((markers, coordinator_epoch));
        }
    }

    fn send_verifications(&mut self) {
        for questions in self.coordinators.transactions.take_questions(&self.image) {
            let (_, first) = &questions[0];
            let (id, adds) =
                (Arc::clone(&first.txn_verification.transactional_id), first.txn_verification.adds_partition);
            let producer = (first.producer_id, first.epoch);
            let home = Coordinated::Transactions.home(&self.image, &id);
            if let Some(leader) = home.map(|home| home.leader).filter(|leader| *leader != self.settings.node_id) {
                remote::send_questions(context!(self), leader, questions);
                continue;
            }
            let partitions = questions.iter().map(|(at, _)| at.clone()).collect();
            let request = if adds {
                TxnRequest::Add { producer, partitions, version: BUMPS_SINCE }
            } else {
                TxnRequest::Verify { producer, partitions }
            };
            self.send_txn_queries(TxnCaller::Partitions(questions), [TxnQuery::Request(id, request)]);
        }
    }
}
