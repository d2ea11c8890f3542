//! The transaction coordinator inside the broker. Whoever has questions, a client or a partition, asks each on the shard that
//! coordinates its id, and the answers are put together where they were asked.

use super::hanging::Suspects;
use crate::api::{k22_init_producer_id, k24_add_partitions_to_txn, k25_add_offsets_to_txn, k26_end_txn};
use crate::api::{k65_describe_transactions, k66_list_transactions};
use crate::config::value::boolean;
use crate::group::offsets::TopicPartition;
use crate::metadata::{Coordinated, MetadataImage};
use crate::partition::ask::{Enlisting, PartTicket, Question};
use crate::request::Request;
use crate::txn::ask::{Told, TxnAnswer, TxnAsk, TxnQuestion, TxnRequest, TxnTell};
use crate::txn::coordinator::{Markers, TxnCoordinator, TxnOutput};
use crate::txn::limits::KAFKA_RESIGNS_MS;
use crate::txn::settings::TxnSettings;
use crate::txn::state::BUMPS_SINCE;
use crate::{Broker, BrokerSettings, CallBack, Effect, Message, ShardId, Store};
use protocol::{ApiKey, ErrorCode};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What partitions ask about one transaction, each with the name that its coordinator knows it by. Not empty.
pub(super) type Questions = Vec<(TopicPartition, Question)>;

/// Who gets the answers.
#[derive(Debug)]
pub(super) enum Asker<C> {
    Client(Request<C>),
    Partitions(Questions),
    /// The look for hanging transactions.
    Suspects(Suspects),
}

/// Questions that are out.
#[derive(Debug)]
struct TxnGather<C> {
    asker: Asker<C>,
    slots: Vec<Option<TxnAnswer>>,
    open: usize,
}

/// Transactions on one shard.
#[derive(Debug)]
pub(crate) struct Transactions<C> {
    pub(super) coordinator: TxnCoordinator,
    gathers: BTreeMap<u64, TxnGather<C>>,
    /// What partitions have asked in this turn.
    pub(super) questions: Vec<Question>,
    /// Markers that are out at this broker's shards, by the number of their tickets, and how many have not been answered.
    pub(super) marking: BTreeMap<u64, (Markers, usize)>,
    /// Transactions that were open at the start, until somebody is known to end them; and when that is asked.
    pub(super) suspects: (Suspects, u64),
    /// Partitions of `__transaction_state` that have come from a running Kafka, and until when that may not know, in monotonic milliseconds.
    contested: BTreeMap<i32, u64>,
}

impl<C> Transactions<C> {
    pub(super) fn new(settings: &BrokerSettings) -> Self {
        Transactions {
            coordinator: TxnCoordinator::new(TxnSettings::of(settings)),
            gathers: BTreeMap::new(),
            questions: Vec::new(),
            marking: BTreeMap::new(),
            suspects: (Vec::new(), 0),
            contested: BTreeMap::new(),
        }
    }

    /// When there is something to do, in monotonic milliseconds.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        let suspects_ms = (!self.suspects.0.is_empty()).then_some(self.suspects.1);
        self.coordinator.next_deadline().into_iter().chain(suspects_ms).min()
    }
}

impl<S: Store> Broker<S> {
    /// How partitions come to be in the transaction `id`; in the second protocol the broker `adds` them.
    pub(crate) fn enlisting(&self, id: &str, adds: bool) -> Enlisting {
        let setting = || self.image.layers().broker_value("transaction.partition.verification.enable");
        let is_verified = !adds && setting().and_then(|(value, _)| boolean(value.trim())) == Some(false);
        Enlisting { id: Arc::from(id), adds, is_verified }
    }

    /// Notes what this broker has taken over since the image `old` from a Kafka that still runs.
    pub(super) fn note_contested(&mut self, old: &MetadataImage) {
        let (me, name) = (self.settings.node_id, Coordinated::Transactions.topic());
        let Some((was, is)) = old.topic(name).zip(self.image.topic(name)) else { return };
        for (was, is) in was.partitions.iter().zip(is.partitions.iter()) {
            let runs = || self.image.members().brokers.get(&was.leader).is_some_and(|broker| !broker.fenced);
            if is.leader == me && was.leader != me && runs() && !self.image.is_ringlog(was.leader) {
                self.transactions.contested.insert(is.partition_id, self.now.mono_ms + KAFKA_RESIGNS_MS);
            }
        }
    }

    fn is_contested(&self, id: &str) -> bool {
        let contested = &self.transactions.contested;
        !contested.is_empty()
            && Coordinated::Transactions
                .home(&self.image, id)
                .and_then(|home| contested.get(&home.partition_id))
                .is_some_and(|until_ms| self.now.mono_ms < *until_ms)
    }

    /// Has each question that the client has the right to answered by its coordinator, a list by every shard, and then the request by its API.
    pub(crate) fn ask_transactions(
        &mut self,
        request: &Request<S::Chunk>,
        questions: impl IntoIterator<Item = TxnQuestion>,
    ) {
        self.gather_transactions(Asker::Client(request.clone()), questions);
    }

    pub(super) fn gather_transactions(
        &mut self,
        asker: Asker<S::Chunk>,
        questions: impl IntoIterator<Item = TxnQuestion>,
    ) {
        let mut asks = Vec::new();
        for question in questions {
            match &question {
                // Without an owner the coordinator here has the right error.
                TxnQuestion::Request(id, _) | TxnQuestion::Describe(id) => {
                    asks.push((self.shard_coordinating(Coordinated::Transactions, id).unwrap_or(self.me), question))
                }
                TxnQuestion::List(_) => asks.extend((0..self.shards).map(|shard| (ShardId(shard), question.clone()))),
            }
        }
        if asks.is_empty() {
            return self.transactions_gathered(asker, &[]);
        }
        let denial = |(_, question): &(ShardId, TxnQuestion)| match (&asker, question) {
            (Asker::Client(request), TxnQuestion::Request(id, _) | TxnQuestion::Describe(id)) => {
                let is_of_a_node = request.header.key == ApiKey::AddPartitionsToTxn
                    && request.header.version >= k24_add_partitions_to_txn::OF_BROKERS_SINCE;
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
        let gather = self.gathers.next_id();
        self.transactions.gathers.insert(gather, TxnGather { asker, slots: vec![None; asks.len()], open: asks.len() });
        for (slot, (to, question)) in (0..).zip(asks) {
            let (ticket, ask) = (PartTicket { shard: self.me, gather, slot }, TxnAsk(question));
            if let Some(code) = denials[slot as usize] {
                self.transaction_told(ticket, TxnTell(Err(code)));
                continue;
            }
            if to == self.me {
                self.transaction_asked(ticket, ask);
            } else {
                self.effects.push_back(Effect::Send { to, msg: Message::TxnAsk { ticket, ask } });
            }
        }
    }

    pub(super) fn transaction_asked(&mut self, ticket: PartTicket, TxnAsk(question): TxnAsk) {
        let is_unknown =
            |at: &TopicPartition| self.image.topic(&at.topic).and_then(|topic| topic.partition(at.partition)).is_none();
        let is_behind = match &question {
            TxnQuestion::Request(id, TxnRequest::Add { .. }) if self.is_contested(id) => true,
            // A partition that the metadata does not have would be taken for deleted, and get no marker.
            TxnQuestion::Request(_, TxnRequest::Add { partitions, .. } | TxnRequest::Verify { partitions, .. }) => {
                partitions.iter().any(is_unknown)
            }
            TxnQuestion::List(filter) => self.image.version() < filter.metadata_version,
            _ => false,
        };
        if is_behind {
            self.tell_transaction(ticket, Err(ErrorCode::CoordinatorLoadInProgress));
        } else {
            self.transactions.coordinator.ask(self.now, ticket, question);
        }
    }

    fn tell_transaction(&mut self, ticket: PartTicket, answer: TxnAnswer) {
        if ticket.shard == self.me {
            self.transaction_told(ticket, TxnTell(answer));
        } else {
            self.effects
                .push_back(Effect::Send { to: ticket.shard, msg: Message::TxnTell { ticket, tell: TxnTell(answer) } });
        }
    }

    pub(super) fn transaction_told(&mut self, ticket: PartTicket, TxnTell(answer): TxnTell) {
        let Some(gather) = self.transactions.gathers.get_mut(&ticket.gather) else { return };
        gather.slots[ticket.slot as usize] = Some(answer);
        gather.open -= 1;
        if gather.open == 0
            && let Some(TxnGather { asker, slots, .. }) = self.transactions.gathers.remove(&ticket.gather)
        {
            self.transactions_gathered(asker, &slots.into_iter().flatten().collect::<Vec<_>>());
        }
    }

    /// `answers` are in the order of the questions.
    fn transactions_gathered(&mut self, asker: Asker<S::Chunk>, answers: &[TxnAnswer]) {
        let request = match asker {
            Asker::Client(request) => request,
            Asker::Suspects(suspects) => return self.suspects_told(suspects, answers),
            Asker::Partitions(questions) => {
                for (at, question) in questions {
                    self.partitions.verified(
                        self.now,
                        &question,
                        Told::of_partition(&answers[0], &at.topic, at.partition),
                    );
                }
                return;
            }
        };
        let answer = match request.header.key {
            ApiKey::InitProducerId => k22_init_producer_id::answer,
            ApiKey::AddPartitionsToTxn => k24_add_partitions_to_txn::answer,
            ApiKey::AddOffsetsToTxn => k25_add_offsets_to_txn::answer,
            ApiKey::EndTxn => k26_end_txn::answer,
            ApiKey::DescribeTransactions => k65_describe_transactions::answer,
            ApiKey::ListTransactions => k66_list_transactions::answer,
            other => unreachable!("{other:?} asks no transaction coordinator"),
        };
        if let Err(refusal) = answer(self, &request, answers) {
            self.close(request.origin, &refusal);
        }
    }

    /// Carries out what partitions and coordinator want of each other; false if that was nothing. It comes last in a turn, so that one
    /// record speaks for all partitions of a request.
    pub(super) fn drive_transactions(&mut self) -> bool {
        self.drain_partitions();
        (!self.transactions.questions.is_empty() || self.transactions.coordinator.may_have_output())
            && self.act_on_transactions()
    }

    /// Not inlined, because most inputs leave nothing to do.
    #[inline(never)]
    fn act_on_transactions(&mut self) -> bool {
        let mut has_acted = !self.transactions.questions.is_empty();
        if has_acted {
            self.ask_coordinators();
        }
        let mut remote = BTreeMap::new();
        while let Some(output) = self.transactions.coordinator.poll() {
            has_acted = true;
            match output {
                TxnOutput::Answer(ticket, answer) => self.tell_transaction(ticket, answer),
                TxnOutput::Append { partition, batch, token } => {
                    self.append_for(Coordinated::Transactions, partition, batch, None, CallBack::Transaction(token))
                }
                TxnOutput::Mark(markers) => self.send_markers(&markers, &mut remote),
                TxnOutput::WantIds => self.ask_for_ids(),
            }
        }
        remote.into_iter().for_each(|(leader, markers)| self.call_with_markers(leader, markers));
        has_acted
    }

    fn ask_coordinators(&mut self) {
        let mut by_transaction: BTreeMap<_, Questions> = BTreeMap::new();
        for question in std::mem::take(&mut self.transactions.questions) {
            // A partition that is gone has told those who waited.
            let Some(topic) = self.image.topic_by_id(question.key.topic) else { continue };
            let at = TopicPartition { topic: Arc::clone(&topic.name), partition: question.key.index };
            let of =
                (Arc::clone(&question.enlisting.id), (question.producer_id, question.epoch), question.enlisting.adds);
            by_transaction.entry(of).or_default().push((at, question));
        }
        for ((id, producer, adds), questions) in by_transaction {
            let home = Coordinated::Transactions.home(&self.image, &id).filter(|_| !self.image.is_alone());
            if let Some(leader) = home.map(|home| home.leader).filter(|leader| *leader != self.settings.node_id) {
                self.call_with_questions(leader, questions);
                continue;
            }
            let partitions = questions.iter().map(|(at, _)| at.clone()).collect();
            let request = if adds {
                TxnRequest::Add { producer, partitions, version: BUMPS_SINCE }
            } else {
                TxnRequest::Verify { producer, partitions }
            };
            self.gather_transactions(Asker::Partitions(questions), [TxnQuestion::Request(id, request)]);
        }
    }
}
