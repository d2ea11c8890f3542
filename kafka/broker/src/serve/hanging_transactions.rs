//! A hanging transaction is open in a partition and nowhere else: no marker will come, so readers of committed records and compaction
//! wait for ever. A Kafka may have left one, or a power cut with a weak durability. A single node aborts them when it starts,
//! once all of its coordinators have said that they know nothing of them. In a cluster no such word covers all coordinators at one
//! moment, and an administrator decides.

use crate::group::offsets::TopicPartition;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::Partitions;
use crate::partition::request::{PartitionRequest, TxnMarkerParams};
use crate::partition::transactions::OpenTransaction;
use crate::txn::ask::{Filter, TxnOutcome, TxnQuery, TxnResult};
use crate::txn::state::{State, Transaction};
use crate::{Broker, Now, PartitionKey, Store};
use protocol::ErrorCode;
use protocol::batch::Marker;
use std::sync::Arc;

/// Milliseconds until coordinators are asked again, or a marker that was not written.
const ASK_AGAIN_MS: u64 = 100;

/// Open transactions, each with its partition and producer id.
pub(super) type Suspects = Vec<(PartitionKey, i64, OpenTransaction)>;

/// The transactions that were open at the start, until a coordinator is known to end them.
#[derive(Debug, Default)]
pub(super) struct HangingTransactions {
    suspects: Suspects,
    /// When the coordinators are asked next, in monotonic milliseconds.
    due_ms: u64,
}

impl HangingTransactions {
    /// A partition was opened.
    pub(super) fn suspect(&mut self, partitions: &Partitions<impl Store>, topic: &TopicImage, key: PartitionKey) {
        // The coordinators of a mirrored topic are in another cluster.
        if !partitions.has_peers && !topic.settings.is_mirrored {
            self.suspects.extend(partitions.open_transactions(&key).map(|(id, open)| (key, id, open)));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        (!self.suspects.is_empty()).then_some(self.due_ms)
    }

    /// The suspects and the query about them for all coordinators, if that is due.
    pub(super) fn poll_query(&mut self, now: Now, image: &MetadataImage) -> Option<(Suspects, TxnQuery)> {
        if self.next_deadline()? > now.mono_ms {
            return None;
        }
        let producer_ids = self.suspects.iter().map(|(_, producer_id, _)| *producer_id).collect();
        let filter = Filter { producer_ids, metadata_version: image.version(), ..Filter::default() };
        Some((std::mem::take(&mut self.suspects), TxnQuery::List(Arc::new(filter))))
    }

    /// Returns the suspects to abort.
    pub(super) fn handle_answers(
        &mut self,
        now: Now,
        partitions: &Partitions<impl Store>,
        image: &MetadataImage,
        mut suspects: Suspects,
        answers: &[TxnResult],
    ) -> Suspects {
        if partitions.has_peers || answers.contains(&Err(ErrorCode::CoordinatorNotAvailable)) {
            return Vec::new();
        }
        suspects.retain(|(key, producer_id, open)| partitions.open_transaction(key, *producer_id) == Some(*open));
        let is_certain = answers.iter().all(Result::is_ok);
        if is_certain {
            let listed = answers
                .iter()
                .flatten()
                .flat_map(|told| if let TxnOutcome::Transactions(all) = told { &all[..] } else { &[] });
            let known: Vec<&Transaction> = listed.map(|(_, transaction)| transaction).collect();
            suspects.retain(|suspect| !known.iter().any(|transaction| is_claimed(image, suspect, transaction)));
        }
        self.suspects.extend_from_slice(&suspects);
        self.due_ms = now.mono_ms + ASK_AGAIN_MS;
        if is_certain { suspects } else { Vec::new() }
    }
}

/// Whether the end of `transaction` brings the suspect its marker.
fn is_claimed(
    image: &MetadataImage,
    (key, producer_id, open): &(PartitionKey, i64, OpenTransaction),
    transaction: &Transaction,
) -> bool {
    let bumps = i32::from(transaction.epoch) - i32::from(open.epoch);
    let is_same = if transaction.state == State::Ongoing { bumps == 0 } else { (0..=1).contains(&bumps) };
    let at = image
        .topic_by_id(key.topic)
        .map(|topic| TopicPartition { topic: Arc::clone(&topic.name), partition: key.index });
    transaction.producer_id == *producer_id && is_same && at.is_some_and(|at| transaction.partitions.contains(&at))
}

impl<S: Store> Broker<S> {
    /// Nobody waits for the answer: the suspect is looked at again.
    pub(super) fn abort_hanging(&mut self, (key, producer_id, open): (PartitionKey, i64, OpenTransaction)) {
        let marker = Marker { is_commit: false, coordinator_epoch: 0 };
        let ask =
            TxnMarkerParams { producer_id, epoch: open.epoch.max(0), marker, bumps_epoch: false, may_be_stale: false };
        let gather = self.pending_requests.next_id();
        self.handle_partition_requests(self.shard, gather, [(0, key, PartitionRequest::WriteTxnMarker(ask, None))]);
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
