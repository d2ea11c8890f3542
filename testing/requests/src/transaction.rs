//! The requests of a transactional producer.

use protocol::messages::*;

/// Gets a new epoch for a transactional id.
pub fn init_producer_id(id: &str, transaction_timeout_ms: i32) -> InitProducerIdRequest<'_> {
    InitProducerIdRequest { transactional_id: Some(id.into()), transaction_timeout_ms, ..Default::default() }
}

/// A transactional id, and the producer id and epoch that it was given.
#[derive(Clone, Copy, Debug)]
pub struct Transactional<'a>(pub &'a str, pub (i64, i16));

impl<'a> Transactional<'a> {
    /// Adds the partitions of each topic to the transaction, up to version 3.
    pub fn add_partitions(self, topics: &[(&'a str, &[i32])]) -> AddPartitionsToTxnRequest<'a> {
        use add_partitions_to_txn::AddPartitionsToTxnTopic as Topic;
        let Transactional(id, (producer_id, epoch)) = self;
        let topics = topics.iter().map(|&(name, indexes)| Topic { name: name.into(), partitions: indexes.into() });
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.into(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: epoch,
            v3_and_below_topics: topics.collect(),
            ..Default::default()
        }
    }

    /// Adds a group's partition of `__consumer_offsets` to the transaction.
    pub fn add_offsets(self, group: &'a str) -> AddOffsetsToTxnRequest<'a> {
        let Transactional(id, (producer_id, producer_epoch)) = self;
        AddOffsetsToTxnRequest { transactional_id: id.into(), producer_id, producer_epoch, group_id: group.into() }
    }

    /// Commits one offset in the transaction, without being a member of the group.
    pub fn commit_offset(self, group: &'a str, topic: &'a str, index: i32, offset: i64) -> TxnOffsetCommitRequest<'a> {
        use txn_offset_commit::{TxnOffsetCommitRequestPartition as Partition, TxnOffsetCommitRequestTopic as Topic};
        let AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id } =
            self.add_offsets(group);
        let partitions = vec![Partition { partition_index: index, committed_offset: offset, ..Default::default() }];
        let topics = vec![Topic { name: topic.into(), partitions }];
        TxnOffsetCommitRequest { transactional_id, group_id, producer_id, producer_epoch, topics, ..Default::default() }
    }

    /// Commits or aborts the transaction.
    pub fn end(self, committed: bool) -> EndTxnRequest<'a> {
        let Transactional(id, (producer_id, producer_epoch)) = self;
        EndTxnRequest { transactional_id: id.into(), producer_id, producer_epoch, committed }
    }
}
