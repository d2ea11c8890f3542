//! A producer's requests to its transaction coordinator.
//!
//! Like Kafka's producer, it follows the cluster's `transaction.version` (KIP-890). From version 2, leaders add
//! partitions to the transaction and each transaction has a new epoch. Brokers infer the protocol from request
//! versions, so version 1 must use older ones.

use super::accumulator::ProducerIdAndEpoch;
use crate::{Client, CoordinatorKind, Error};
use protocol::messages::add_partitions_to_txn::AddPartitionsToTxnTopic;
use protocol::messages::{AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest};

/// `transactional.id` and `transaction.timeout.ms`.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct TransactionSettings {
    pub id: String,
    pub timeout_ms: i32,
}

/// How a transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub enum Decision {
    Commit,
    Abort,
}

/// One transaction after another: [`add`](Self::add) before each record, then [`end`](Self::end).
pub(super) struct Transactions {
    pub(super) id_and_epoch: ProducerIdAndEpoch,
    coordinator: Coordinator,
    is_version_2: bool,
    /// The partitions of the open transaction, sorted.
    partitions: Vec<i32>,
}

impl Transactions {
    /// Fences earlier producers with the same transactional id.
    pub(super) fn init(client: &mut Client, settings: &TransactionSettings) -> Result<Self, Error> {
        let home = client.bootstrap_connection()?.address().clone();
        let is_version_2 = client.hello(&home)?.finalized.get("transaction.version").is_some_and(|level| *level >= 2);

        let mut coordinator = Coordinator { transactional_id: settings.id.clone(), broker: None };
        let mut id_and_epoch = ProducerIdAndEpoch { id: -1, epoch: -1 };
        coordinator.call(client, &mut |client, broker, id| {
            let request = InitProducerIdRequest {
                transactional_id: Some(id.into()),
                transaction_timeout_ms: settings.timeout_ms,
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdRequest::default()
            };
            let response = client.broker(broker, &request)?.read();
            id_and_epoch = ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch };
            Ok(response.error_code)
        })?;
        Ok(Transactions { id_and_epoch, coordinator, is_version_2, partitions: Vec::new() })
    }

    pub(super) fn produce_version_max(&self) -> i16 {
        if self.is_version_2 { i16::MAX } else { 11 }
    }

    pub(super) fn add(&mut self, client: &mut Client, topic: &str, partition: i32) -> Result<(), Error> {
        let Err(at) = self.partitions.binary_search(&partition) else { return Ok(()) };
        if !self.is_version_2 {
            self.coordinator.call(client, &mut |client, broker, id| {
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: id.into(),
                    v3_and_below_producer_id: self.id_and_epoch.id,
                    v3_and_below_producer_epoch: self.id_and_epoch.epoch,
                    v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                        name: topic.into(),
                        partitions: vec![partition],
                    }],
                    transactions: Vec::new(),
                };
                let response = client.broker_up_to(broker, &request, 3)?;
                let topics = response.read().results_by_topic_v3_and_below;
                let result = topics.first().and_then(|topic| topic.results_by_partition.first());
                Ok(result.map_or(-1, |result| result.partition_error_code))
            })?;
        }
        self.partitions.insert(at, partition);
        Ok(())
    }

    /// Ends the open transaction, if any. This may change the producer id and epoch.
    pub(super) fn end(&mut self, client: &mut Client, decision: Decision) -> Result<(), Error> {
        if std::mem::take(&mut self.partitions).is_empty() {
            return Ok(());
        }
        self.coordinator.call(client, &mut |client, broker, id| {
            let request = EndTxnRequest {
                transactional_id: id.into(),
                producer_id: self.id_and_epoch.id,
                producer_epoch: self.id_and_epoch.epoch,
                committed: decision == Decision::Commit,
            };
            let version_max = if self.is_version_2 { i16::MAX } else { 4 };
            let response = client.broker_up_to(broker, &request, version_max)?.read();
            if response.error_code == 0 && response.producer_id >= 0 {
                self.id_and_epoch = ProducerIdAndEpoch { id: response.producer_id, epoch: response.producer_epoch };
            }
            Ok(response.error_code)
        })
    }
}

struct Coordinator {
    transactional_id: String,
    /// Looked up again after any error.
    broker: Option<i32>,
}

/// Sends a request to a broker for a transactional id, and returns the response's error code.
type Attempt<'a> = &'a mut dyn FnMut(&mut Client, i32, &str) -> Result<i16, Error>;

impl Coordinator {
    fn call(&mut self, client: &mut Client, attempt: Attempt<'_>) -> Result<(), Error> {
        let id = self.transactional_id.as_str();
        client.retrying(|client| {
            let broker = self.broker.take().map_or_else(|| client.coordinator(CoordinatorKind::Transaction, id), Ok)?;
            Error::check(attempt(client, broker, id)?, None, || format!("transactional id `{id}`"))?;
            self.broker = Some(broker);
            Ok(())
        })
    }
}
