//! In a cluster, a leader rejects a batch for its order only if it has rejected an earlier one that the producer will
//! retry.
//!
//! If it rejects more, KafkaJS rolls back the sequences of the whole request and loses records. If it rejects less, a
//! pipelined batch overtakes its producer's first, which can then never be appended.

use crate::calls::NOW_MS;
use broker::ConnId;
use broker::metadata::record::{self, Record};
use broker::testing::{Replicas, produce_frame, produced};
use protocol::ErrorCode::{self, *};
use protocol::Uuid;
use protocol::batch::BatchBuilder;
use protocol::messages::PartitionChangeRecord;

const ID: Uuid = Uuid([3; 16]);
/// The log directory of every node of [`Replicas`].
const DIRECTORY: Uuid = Uuid([9; 16]);

/// A producer with a connection to node 0 of three.
struct Producer {
    cluster: Replicas,
    conn: ConnId,
}

impl Producer {
    fn without_topic() -> Producer {
        let mut cluster = Replicas::new(3, 2);
        Producer { conn: cluster.connect(0), cluster }
    }

    /// Node 0 leads `t-0`.
    fn new() -> Producer {
        let mut producer = Producer::without_topic();
        producer.cluster.topic("t", ID, 1);
        producer
    }

    fn elect(&mut self, leader: i32) {
        self.change(PartitionChangeRecord { leader, ..Default::default() });
    }

    /// Changes `t-0` once its followers have caught up.
    fn change(&mut self, change: PartitionChangeRecord) {
        self.cluster.advance(1_000);
        self.cluster.change(&[PartitionChangeRecord { topic_id: ID, partition_id: 0, ..change }.into()]);
    }

    fn send_batch(&mut self, sequence: i32, values: &[&[u8]]) -> Result<i64, ErrorCode> {
        let mut builder = BatchBuilder::new().producer(7, 0, sequence);
        for value in values {
            builder.append(NOW_MS, Option::None, Some(value), &[]);
        }
        let outcome = self.cluster.ask(self.conn, produce_frame(7, 1, &[("t", Uuid::ZERO, 0, &builder.build())]));
        let result = &produced(&outcome, 7)[0];
        if result.code == ErrorCode::None { Ok(result.base_offset) } else { Err(result.code) }
    }

    fn send<const N: usize>(&mut self, sequences: [i32; N]) -> [Result<i64, ErrorCode>; N] {
        sequences.map(|sequence| self.send_batch(sequence, &[b"v"]))
    }

    /// Sends a batch while node 1 leads.
    fn send_to_follower(&mut self, sequence: i32) {
        self.elect(1);
        assert_eq!(self.send([sequence]), [Err(NotLeaderOrFollower)]);
        self.elect(0);
    }
}

#[test]
fn an_unknown_producer_continues_at_once_even_on_a_new_leader() {
    let mut producer = Producer::new();
    producer.elect(1);
    producer.elect(0);
    assert_eq!(producer.send([500, 501]), [Ok(0), Ok(1)]);
}

#[test]
fn a_producer_continues_at_once_in_a_recreated_topic() {
    let mut producer = Producer::new();
    assert_eq!(producer.send([0, 1]), [Ok(0), Ok(1)]);
    producer.cluster.change(&[record::remove_topic(ID)]);
    producer.cluster.topic("t", Uuid([4; 16]), 1);
    assert_eq!(producer.send([2]), [Ok(0)]);
}

#[test]
fn no_batch_overtakes_a_first_batch_that_arrived_before_the_election() {
    for first in [0, 500] {
        let mut producer = Producer::new();
        producer.send_to_follower(first);
        assert_eq!(producer.send([first + 1, first + 2, first + 1]), [Err(NotLeaderOrFollower); 3]);
        assert_eq!(producer.send([first, first + 1]), [Ok(0), Ok(1)]);
    }
}

#[test]
fn no_batch_overtakes_a_first_batch_that_arrived_before_the_topic() {
    let mut producer = Producer::without_topic();
    assert_eq!(producer.send([0]), [Err(UnknownTopicOrPartition)]);
    producer.cluster.topic("t", ID, 1);
    assert_eq!(producer.send([1, 2]), [Err(NotLeaderOrFollower); 2]);
    assert_eq!(producer.send([0, 1, 2]), [Ok(0), Ok(1), Ok(2)]);
}

#[test]
fn no_batch_overtakes_a_first_batch_that_arrived_before_the_replica() {
    let mut producer = Producer::without_topic();
    let mut partition = record::partition(ID, 0, vec![1], 0);
    if let Record::Partition(state) = &mut partition {
        state.directories = vec![DIRECTORY];
    }
    producer.cluster.change(&[record::topic("t", ID), partition]);
    assert_eq!(producer.send([0]), [Err(NotLeaderOrFollower)]);

    let (replicas, directories) = (Some(vec![0, 1]), Some(vec![DIRECTORY; 2]));
    producer.change(PartitionChangeRecord {
        leader: 0,
        isr: replicas.clone(),
        replicas,
        directories,
        ..Default::default()
    });
    assert_eq!(producer.send([1, 0, 1]), [Err(NotLeaderOrFollower), Ok(0), Ok(1)]);
}

#[test]
fn an_invalid_first_batch_holds_nothing_back() {
    let mut producer = Producer::new();
    assert_eq!(producer.send_batch(0, &[&vec![0; 2 << 20]]), Err(MessageTooLarge));
    assert_eq!(producer.send([1]), [Ok(0)]);
}

#[test]
fn no_batch_overtakes_the_parts_of_a_first_batch_that_was_too_large() {
    let mut producer = Producer::new();
    let value = vec![0; 600_000];
    assert_eq!(producer.send_batch(0, &[&value, &value]), Err(MessageTooLarge));
    assert_eq!(producer.send([2, 0, 1, 2]), [Err(NotLeaderOrFollower), Ok(0), Ok(1), Ok(2)]);
}

#[test]
fn an_abandoned_first_batch_costs_a_bounded_number_of_retries() {
    let mut producer = Producer::new();
    producer.send_to_follower(0);
    assert_eq!(producer.send([1; 10]), [Err(NotLeaderOrFollower); 10]);
    assert_eq!(producer.send([1]), [Ok(0)]);
}

#[test]
fn after_a_rejection_a_gap_is_retriable_and_a_reused_sequence_is_not() {
    let mut producer = Producer::new();
    assert!(producer.send([0, 1, 2, 3, 4, 5]).iter().all(Result::is_ok));
    producer.send_to_follower(6);
    assert_eq!(producer.send([0, 7, 6]), [Err(OutOfOrderSequenceNumber), Err(NotLeaderOrFollower), Ok(6)]);
}
