//! Aborts hanging transactions when a single-node cluster starts.
//!
//! A hanging transaction (KIP-664) is open in a partition but unknown to its coordinator. No marker will end it, so it
//! blocks `read_committed` consumers and compaction forever. It can be inherited from Kafka, or follow a power loss
//! with weak durability.
//!
//! A single node aborts it once all its coordinators have reported that they do not know it. In a larger cluster no
//! report covers all coordinators at one moment, so an administrator decides.

use crate::group::offsets::TopicPartition;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::Partitions;
use crate::partition::request::{PartitionRequest, TxnMarkerParams};
use crate::partition::transactions::OpenTransaction;
use crate::txn::operation::{Filter, TxnOperation, TxnOutcome, TxnResult};
use crate::txn::state::{State, Transaction};
use crate::{Broker, Now, PartitionKey, Storage};
use protocol::ErrorCode;
use protocol::batch::Marker;
use std::sync::Arc;

/// Milliseconds until the coordinators are queried again, or a failed marker is retried.
const RETRY_MS: u64 = 100;

/// Open transactions, each with its partition and producer id.
pub(super) type PossiblyHanging = Vec<(PartitionKey, i64, OpenTransaction)>;

/// The transactions that were open at startup, and that no coordinator has reported as its own yet. They are suspected
/// of hanging.
#[derive(Debug, Default)]
pub(super) struct HangingTransactions {
    suspects: PossiblyHanging,
    /// When the coordinators are queried next, in monotonic milliseconds.
    due_ms: u64,
}

impl HangingTransactions {
    /// Adds the open transactions of a partition that was just opened.
    pub(super) fn suspect(&mut self, partitions: &Partitions<impl Storage>, topic: &TopicImage, key: PartitionKey) {
        // The coordinators of a mirrored topic are in another cluster.
        if !partitions.has_peers && !topic.settings.is_mirrored {
            self.suspects.extend(partitions.open_transactions(&key).map(|(id, open)| (key, id, open)));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        (!self.suspects.is_empty()).then_some(self.due_ms)
    }

    /// If a check is due, returns the suspects and the operation to send to all coordinators.
    pub(super) fn poll_query(&mut self, now: Now, image: &MetadataImage) -> Option<(PossiblyHanging, TxnOperation)> {
        if self.next_deadline()? > now.mono_ms {
            return None;
        }
        let producer_ids = self.suspects.iter().map(|(_, producer_id, _)| *producer_id).collect();
        let filter = Filter { producer_ids, metadata_offset: image.end_offset(), ..Filter::default() };
        Some((std::mem::take(&mut self.suspects), TxnOperation::List(Arc::new(filter))))
    }

    /// Returns the suspects to abort.
    pub(super) fn handle_results(
        &mut self,
        now: Now,
        partitions: &Partitions<impl Storage>,
        image: &MetadataImage,
        mut suspects: PossiblyHanging,
        results: &[TxnResult],
    ) -> PossiblyHanging {
        if partitions.has_peers || results.contains(&Err(ErrorCode::CoordinatorNotAvailable)) {
            return Vec::new();
        }

        // Transactions may have ended while the operation was in flight.
        suspects.retain(|(key, producer_id, open)| partitions.open_transaction(key, *producer_id) == Some(*open));
        let is_certain = results.iter().all(Result::is_ok);
        if is_certain {
            let listed = results
                .iter()
                .flatten()
                .flat_map(|outcome| if let TxnOutcome::Transactions(all) = outcome { &all[..] } else { &[] });
            let known: Vec<&Transaction> = listed.map(|(_, transaction)| transaction).collect();
            suspects
                .retain(|suspect| !known.iter().any(|transaction| belongs_to_transaction(image, suspect, transaction)));
        }

        // Transactions that are about to be aborted also stay suspects, in case the marker is not written.
        self.suspects.extend_from_slice(&suspects);
        self.due_ms = now.mono_ms + RETRY_MS;
        if is_certain { suspects } else { Vec::new() }
    }
}

/// Whether the suspect belongs to `transaction`, so that the coordinator will send its partition a marker when
/// `transaction` ends.
fn belongs_to_transaction(
    image: &MetadataImage,
    (key, producer_id, open): &(PartitionKey, i64, OpenTransaction),
    transaction: &Transaction,
) -> bool {
    let bumps = i32::from(transaction.epoch) - i32::from(open.epoch);
    let is_same = if transaction.state == State::Ongoing { bumps == 0 } else { (0..=1).contains(&bumps) };
    let partition = image
        .topic_by_id(key.topic)
        .map(|topic| TopicPartition { topic: Arc::clone(&topic.name), partition: key.index });
    transaction.producer_id == *producer_id
        && is_same
        && partition.is_some_and(|partition| transaction.partitions.contains(&partition))
}

impl<S: Storage> Broker<S> {
    /// Appends an abort marker. Its result is ignored: the next check finds out whether the transaction is still open.
    pub(super) fn abort_hanging(&mut self, (key, producer_id, open): (PartitionKey, i64, OpenTransaction)) {
        let marker = Marker { is_commit: false, coordinator_epoch: 0 };
        let params = TxnMarkerParams {
            producer_id,
            epoch: open.epoch.max(0),
            marker,
            bumps_epoch: false,
            checks_coordinator_epoch: false,
        };
        let request_id = self.pending_requests.next_id();
        self.handle_partition_requests(
            self.shard,
            request_id,
            [(0, key, PartitionRequest::WriteTxnMarker(params, None))],
        );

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
