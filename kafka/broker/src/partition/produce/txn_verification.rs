//! Transaction verification (KIP-890). A transaction's first batch in a partition waits until the coordinator confirms that the
//! partition belongs to the transaction. Otherwise no marker would ever arrive, and the hanging transaction would block
//! `read_committed` consumers. The producer's later batches wait behind it, in order.

use crate::io::Now;
use crate::limits::{OPEN_TRANSACTIONS_MAX, UNVERIFIED_BATCHES_MAX};
use crate::partition::producers::BatchSequence;
use crate::partition::replica::purgatory::QueuedAppend;
use crate::partition::request::{TxnMarkerParams, TxnVerification, VerificationRequest};
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::store::{Chunk, Storage};
use protocol::ErrorCode;
use protocol::batch::{Attributes, BatchHeader};
use std::collections::BTreeMap;

/// The verifications in flight for one partition, by producer id.
#[derive(Debug)]
pub(crate) struct PendingVerifications<C>(BTreeMap<i64, PendingVerification<C>>);

#[derive(Debug)]
struct PendingVerification<C> {
    /// The token of the request to the coordinator.
    token: u64,
    /// The producer epoch that is being verified.
    epoch: i16,
    /// A marker was appended after the request was sent, so a positive response may concern the transaction that it ended.
    is_stale: bool,
    appends: Vec<QueuedAppend<C>>,
}

impl<C> PendingVerifications<C> {
    pub(crate) fn new() -> Self {
        PendingVerifications(BTreeMap::new())
    }

    /// Abandons all verifications, and returns the appends that waited for them.
    pub(crate) fn take_all(&mut self) -> Vec<QueuedAppend<C>> {
        std::mem::take(&mut self.0).into_values().flat_map(|pending| pending.appends).collect()
    }

    /// A marker was appended. It invalidates its producer's verification, like Kafka's `VerificationGuard`.
    pub(super) fn handle_marker(&mut self, marker: &TxnMarkerParams) {
        if let Some(pending) = self.0.get_mut(&marker.producer_id) {
            // A marker that bumps the epoch carries the epoch of the next transaction, whose verification stays valid.
            pending.is_stale |= !(marker.bumps_epoch && pending.epoch == marker.epoch);
        }
    }
}

impl<S: Storage> Partitions<S> {
    /// Queues the append if it must wait for verification. Otherwise returns it.
    pub(super) fn hold_for_verification(
        &mut self,
        key: PartitionKey,
        mut append: QueuedAppend<S::Chunk>,
    ) -> Option<QueuedAppend<S::Chunk>> {
        let Some(header) = append.transactional_header() else { return Some(append) };
        let (Some(partition), Some(verification)) = (self.table.get_mut(&key), append.verification_mut()) else {
            return Some(append);
        };
        if verification.is_verified || partition.leader().is_err() {
            return Some(append);
        }
        let (producer_id, epoch, txn_verification) = (header.producer_id, header.producer_epoch, verification.clone());

        // A batch that will be rejected, is a duplicate, or continues an open transaction needs no verification. It must still
        // wait behind its producer's earlier batches.
        let (producers, PendingVerifications(pending)) =
            (&partition.producers, partition.purgatory.verifications_mut());
        let is_in_flight = pending.contains_key(&producer_id);
        let is_rejected_or_duplicate = match &append {
            QueuedAppend::Produce(..) => {
                BatchSequence::of(&header).is_none_or(|batch| producers.check(&batch) != Ok(None))
            }
            _ => producers.is_fenced(producer_id, epoch),
        };
        if !is_in_flight && (is_rejected_or_duplicate || producers.is_in_transaction(producer_id, epoch)) {
            return Some(append);
        }

        // Waiting batches hold memory, and each verification may open a transaction. The error is retriable.
        let is_at_limit = match pending.get(&producer_id) {
            Some(in_flight) => in_flight.appends.len() >= UNVERIFIED_BATCHES_MAX,
            None => pending.len() + producers.transactions.open().len() >= OPEN_TRANSACTIONS_MAX,
        };
        if is_at_limit {
            self.fail_unverified(append, ErrorCode::CoordinatorNotAvailable);
            return None;
        }

        // Only the producer's first waiting batch sends a request. The later ones share its result.
        let in_flight = pending.entry(producer_id).or_insert_with(|| {
            self.appends.verification_token += 1;
            let token = self.appends.verification_token;
            let request = VerificationRequest { key, token, producer_id, epoch, txn_verification };
            self.outputs.push_back(PartitionOutput::VerifyTransaction(request));
            PendingVerification { token, epoch, is_stale: false, appends: Vec::new() }
        });
        in_flight.appends.push(append.copy_small_records());
        None
    }

    /// Handles the coordinator's response to [`PartitionOutput::VerifyTransaction`], or the failure to get one.
    pub(crate) fn handle_verification(
        &mut self,
        now: Now,
        request: &VerificationRequest,
        result: Result<(), ErrorCode>,
    ) {
        // Ignore the response to a verification that was abandoned, for example by a leader change.
        let VerificationRequest { key, producer_id, token, .. } = *request;
        let Some(partition) = self.table.get_mut(&key) else { return };
        let PendingVerifications(pending) = partition.purgatory.verifications_mut();
        if pending.get(&producer_id).is_none_or(|in_flight| in_flight.token != token) {
            return;
        }
        let Some(PendingVerification { epoch, is_stale, mut appends, .. }) = pending.remove(&producer_id) else {
            return;
        };
        assert!(!appends.is_empty(), "{key:?}: a verification is requested only for a waiting append");

        // The result applies only to the batches of the verified epoch. The others start a new verification when they are retried.
        let is_covered = |append: &QueuedAppend<S::Chunk>| {
            append.transactional_header().is_some_and(|header| header.producer_epoch == epoch)
        };
        let mut failed = Vec::new();
        match result {
            Ok(()) if is_stale && !marks::injected_bug!("partition: trust a verification after a marker") => {
                marks::reached!("partition: a marker overtook a coordinator's response");
            }
            Ok(()) => {
                let covered = appends.iter_mut().filter(|append| is_covered(append));
                covered.filter_map(QueuedAppend::verification_mut).for_each(|it| it.is_verified = true);
            }
            Err(code) => {
                failed.extend(appends.extract_if(.., |append| is_covered(append)).map(|append| (append, code)))
            }
        }

        // These appends must precede any marker that is blocked on memory.
        appends.into_iter().rev().for_each(|append| partition.purgatory.push_blocked_append_front(append));
        failed.into_iter().for_each(|(append, code)| self.fail_unverified(append, code));
        self.retry_blocked_appends_of(now, key);
    }

    /// Translates a coordinator's error into one that producers expect in a Produce response.
    fn fail_unverified(&mut self, append: QueuedAppend<S::Chunk>, code: ErrorCode) {
        let code = match code {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::InvalidProducerEpoch
            | ErrorCode::TransactionAbortable
            | ErrorCode::InvalidTxnState
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidRequest => code,
            _ => ErrorCode::NotEnoughReplicas,
        };
        self.fail_queued_append(append, code.into());
    }
}

impl<C: Chunk> QueuedAppend<C> {
    /// The batch header, if the batch is transactional. It has not been validated.
    fn transactional_header(&self) -> Option<BatchHeader> {
        let bytes = match self {
            QueuedAppend::Produce(_, params) if params.txn_verification.is_some() => &params.records[..],
            QueuedAppend::Internal(batch, Some(_), _) => batch,
            _ => return None,
        };
        let header = BatchHeader::decode(bytes.first_chunk()?);
        (header.attributes.has(Attributes::TRANSACTIONAL) && header.producer_id >= 0).then_some(header)
    }

    fn verification_mut(&mut self) -> Option<&mut TxnVerification> {
        match self {
            QueuedAppend::Produce(_, params) => params.txn_verification.as_mut(),
            QueuedAppend::Internal(_, verification, _) => verification.as_mut(),
            QueuedAppend::TxnMarker(..) => None,
        }
    }
}
