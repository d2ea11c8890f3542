//! A transaction's first batch in a partition waits until its coordinator says that the partition is in it (KIP-890). Otherwise no
//! marker would ever come, and readers of committed records would wait for ever. The producer's later batches wait behind it, in order.

use crate::io::Now;
use crate::limits::{OPEN_TRANSACTIONS_MAX, UNVERIFIED_BATCHES_MAX};
use crate::partition::producers::BatchSequence;
use crate::partition::replica::Parked;
use crate::partition::request::{TxnVerification, VerificationRequest};
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::store::{Chunk, Storage};
use protocol::ErrorCode;
use protocol::batch::{Attributes, BatchHeader};

/// One producer's batches that wait for a coordinator.
#[derive(Debug)]
pub(crate) struct Verifying<C> {
    /// Of the question.
    token: u64,
    /// Which the question is about.
    pub(in crate::partition) epoch: i16,
    /// A marker has come meanwhile, and a "yes" may be about the transaction that it ended.
    pub(in crate::partition) is_overtaken: bool,
    pub(in crate::partition) waiting: Vec<Parked<C>>,
}

impl<C: Chunk> Parked<C> {
    /// The header of a transaction's batch, as far as one can be believed before it is checked.
    fn transactional_header(&self) -> Option<BatchHeader> {
        let bytes = match self {
            Parked::Produce(_, ask) if ask.txn_verification.is_some() => &ask.records[..],
            Parked::Own(batch, Some(_), _) => batch,
            _ => return None,
        };
        let header = BatchHeader::decode(bytes.first_chunk()?);
        (header.attributes.has(Attributes::TRANSACTIONAL) && header.producer_id >= 0).then_some(header)
    }

    fn txn_verification(&mut self) -> Option<&mut TxnVerification> {
        match self {
            Parked::Produce(_, ask) => ask.txn_verification.as_mut(),
            Parked::Own(_, txn_verification, _) => txn_verification.as_mut(),
            Parked::Marker(..) => None,
        }
    }
}

impl<S: Storage> Partitions<S> {
    /// Takes an append that has to wait for a coordinator, and gives back any other.
    pub(in crate::partition) fn unless_unverified(
        &mut self,
        key: PartitionKey,
        mut append: Parked<S::Chunk>,
    ) -> Option<Parked<S::Chunk>> {
        let Some(header) = append.transactional_header() else { return Some(append) };
        let (Some(partition), Some(txn_verification)) = (self.by_key.get_mut(&key), append.txn_verification()) else {
            return Some(append);
        };
        if txn_verification.is_verified || partition.leader().is_err() {
            return Some(append);
        }
        let (producer_id, epoch, txn_verification) =
            (header.producer_id, header.producer_epoch, txn_verification.clone());
        let is_asked = partition.verifying.contains_key(&producer_id);
        let is_refused_or_repeated = match &append {
            Parked::Produce(..) => {
                BatchSequence::of(&header).is_none_or(|batch| partition.producers.check(&batch) != Ok(None))
            }
            _ => partition.producers.is_fenced(producer_id, epoch),
        };
        if !is_asked && (is_refused_or_repeated || partition.producers.is_in_transaction(producer_id, epoch)) {
            return Some(append);
        }
        let is_full = match partition.verifying.get(&producer_id) {
            Some(verifying) => verifying.waiting.len() >= UNVERIFIED_BATCHES_MAX,
            None => partition.verifying.len() + partition.producers.transactions.open().len() >= OPEN_TRANSACTIONS_MAX,
        };
        if is_full {
            self.refuse_unverified(append, ErrorCode::CoordinatorNotAvailable);
            return None;
        }
        if !is_asked {
            self.questions += 1;
            let question = VerificationRequest { key, token: self.questions, producer_id, epoch, txn_verification };
            self.outputs.push_back(PartitionOutput::VerifyTransaction(question));
        }
        let new = Verifying { token: self.questions, epoch, is_overtaken: false, waiting: Vec::new() };
        partition.verifying.entry(producer_id).or_insert(new).waiting.push(append.kept());
        None
    }

    /// A coordinator has answered [`PartitionOutput::VerifyTransaction`], or none will.
    pub(crate) fn handle_verification(
        &mut self,
        now: Now,
        question: &VerificationRequest,
        answer: Result<(), ErrorCode>,
    ) {
        let VerificationRequest { key, producer_id, token, .. } = *question;
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if partition.verifying.get(&producer_id).is_none_or(|verifying| verifying.token != token) {
            return;
        }
        let Some(Verifying { epoch, is_overtaken, mut waiting, .. }) = partition.verifying.remove(&producer_id) else {
            return;
        };
        let is_meant =
            |append: &Parked<S::Chunk>| append.transactional_header().is_some_and(|it| it.producer_epoch == epoch);
        let mut refused = Vec::new();
        match answer {
            Ok(()) if is_overtaken && !marks::planted!("partition: believe a coordinator after a marker") => {
                marks::reached!("partition: a marker overtook a coordinator's answer");
            }
            Ok(()) => {
                let meant = waiting.iter_mut().filter(|append| is_meant(append));
                meant
                    .filter_map(Parked::txn_verification)
                    .for_each(|txn_verification| txn_verification.is_verified = true);
            }
            Err(code) => refused.extend(waiting.extract_if(.., |append| is_meant(append)).map(|append| (append, code))),
        }
        // Before any marker that waits for memory.
        waiting.into_iter().rev().for_each(|append| partition.parked.push_front(append));
        refused.into_iter().for_each(|(append, code)| self.refuse_unverified(append, code));
        self.retry_parked_of(now, key);
    }

    /// Tells a producer what its coordinator said, in the words that it expects of a partition.
    fn refuse_unverified(&mut self, append: Parked<S::Chunk>, code: ErrorCode) {
        let code = match code {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::InvalidProducerEpoch
            | ErrorCode::TransactionAbortable
            | ErrorCode::InvalidTxnState
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::InvalidRequest => code,
            _ => ErrorCode::NotEnoughReplicas,
        };
        self.fail_parked(append, code.into());
    }
}
