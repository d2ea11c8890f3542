//! DescribeProducers, and the queries that find hanging transactions.

use super::transactions::OpenTransaction;
use crate::partition::request::{PartitionResponse, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;

impl<S: Storage> Partitions<S> {
    pub(in crate::partition) fn describe_producers(&mut self, reply_to: ReplyTo, key: PartitionKey) {
        let result = self.partition(&key).and_then(|it| it.check_loaded().map(|()| it.producers.active().collect()));
        self.respond(reply_to, PartitionResponse::DescribeProducers(result));
    }

    /// A partition's open transactions, with their producer ids.
    pub(crate) fn open_transactions(&self, key: &PartitionKey) -> impl Iterator<Item = (i64, OpenTransaction)> + '_ {
        self.table.get(key).into_iter().flat_map(|partition| partition.producers.transactions.open())
    }

    pub(crate) fn open_transaction(&self, key: &PartitionKey, producer_id: i64) -> Option<OpenTransaction> {
        self.table.get(key)?.producers.transactions.open_transaction(producer_id)
    }
}
