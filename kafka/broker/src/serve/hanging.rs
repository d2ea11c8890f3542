//! A hanging transaction is open in a partition and nowhere else: no marker will come, so readers of committed records and compaction
//! wait for ever. A Kafka may have left one, or a power cut with a weak durability. A single node aborts them when it starts,
//! once all of its coordinators have said that they know nothing of them. In a cluster no such word covers all coordinators at one
//! moment, and an administrator decides.

use super::transactions::Asker;
use crate::group::offsets::TopicPartition;
use crate::partition::ask::{Ask, MarkAsk};
use crate::partition::transactions::Open;
use crate::txn::ask::{Filter, Told, TxnAnswer, TxnQuestion};
use crate::txn::state::{State, Transaction};
use crate::{Broker, PartitionKey, Store};
use protocol::ErrorCode;
use protocol::batch::Marker;
use std::sync::Arc;

/// Milliseconds until coordinators are asked again, or a marker that was not written.
const ASK_AGAIN_MS: u64 = 100;

/// Open transactions, each with its partition and producer id.
pub(super) type Suspects = Vec<(PartitionKey, i64, Open)>;

impl<S: Store> Broker<S> {
    /// A partition was opened.
    pub(super) fn suspect_transactions(&mut self, key: PartitionKey) {
        // The coordinators of a mirrored topic are in another cluster.
        if !self.partitions.has_peers
            && self.image.topic_by_id(key.topic).is_none_or(|topic| !topic.settings.is_mirrored)
        {
            self.suspects.0.extend(self.partitions.open_transactions(&key).map(|(id, open)| (key, id, open)));
        }
    }

    /// Asks all coordinators about the suspects, if that is due.
    pub(super) fn look_for_hanging(&mut self) {
        let (suspects, due_ms) = &mut self.suspects;
        if suspects.is_empty() || *due_ms > self.now.mono_ms {
            return;
        }
        let producer_ids = suspects.iter().map(|(_, producer_id, _)| *producer_id).collect();
        let filter = Filter { producer_ids, metadata_version: self.image.version(), ..Filter::default() };
        let asker = Asker::Suspects(std::mem::take(suspects));
        self.gather_transactions(asker, [TxnQuestion::List(Arc::new(filter))]);
    }

    pub(super) fn suspects_told(&mut self, mut suspects: Suspects, answers: &[TxnAnswer]) {
        if self.partitions.has_peers || answers.contains(&Err(ErrorCode::CoordinatorNotAvailable)) {
            return;
        }
        suspects.retain(|(key, producer_id, open)| self.partitions.open_transaction(key, *producer_id) == Some(*open));
        if answers.iter().all(Result::is_ok) {
            let listed = answers
                .iter()
                .flatten()
                .flat_map(|told| if let Told::Transactions(all) = told { &all[..] } else { &[] });
            let known: Vec<&Transaction> = listed.map(|(_, transaction)| transaction).collect();
            suspects.retain(|suspect| !known.iter().any(|transaction| self.is_claimed(suspect, transaction)));
            suspects.iter().for_each(|suspect| self.abort_hanging(suspect));
        }
        self.suspects.0.extend(suspects);
        self.suspects.1 = self.now.mono_ms + ASK_AGAIN_MS;
    }

    /// Whether the end of `transaction` brings the suspect its marker.
    fn is_claimed(&self, (key, producer_id, open): &(PartitionKey, i64, Open), transaction: &Transaction) -> bool {
        let bumps = i32::from(transaction.epoch) - i32::from(open.epoch);
        let is_same = if transaction.state == State::Ongoing { bumps == 0 } else { (0..=1).contains(&bumps) };
        let at = self
            .image
            .topic_by_id(key.topic)
            .map(|topic| TopicPartition { topic: Arc::clone(&topic.name), partition: key.index });
        transaction.producer_id == *producer_id && is_same && at.is_some_and(|at| transaction.partitions.contains(&at))
    }

    /// Nobody waits for the answer: the suspect is looked at again.
    fn abort_hanging(&mut self, &(key, producer_id, open): &(PartitionKey, i64, Open)) {
        let marker = Marker { is_commit: false, coordinator_epoch: 0 };
        let ask = MarkAsk { producer_id, epoch: open.epoch.max(0), marker, bumps_epoch: false, may_be_stale: false };
        let gather = self.gathers.next_id();
        self.asked(self.me, gather, [(0, key, Ask::Mark(ask))]);
        if let Some(topic) =
            self.image.topic_by_id(key.topic).filter(|_| self.partitions.open_transaction(&key, producer_id).is_none())
        {
            let (name, index, first) = (&topic.name, key.index, open.first);
            tracing::warn!(
                "{name}-{index}: the transaction of producer {producer_id} from offset {first} on is aborted: no coordinator knows it"
            );
        }
    }
}
