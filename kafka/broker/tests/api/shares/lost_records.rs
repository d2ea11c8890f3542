//! A log loses records that the group has acknowledged, and new records get their offsets.

use super::queue::*;
use broker::internal::LogStorage;
use broker::metadata::record::Record;
use broker::testing::Memory;
use protocol::messages::RegisterBrokerRecord;

/// Produces offsets 0 to 5, one batch each, and acknowledges them with `acks`. Then a crash loses the records from
/// `end` on.
fn consume_and_lose(q: &mut Queue<'_>, acks: &[i8; 6], end: i64) {
    let [a] = &mut q.members();
    q.produce(0, &[1; 6]);
    q.fetch(a, 6);
    q.ack(a, &[(0, 5, acks)]).unwrap();
    lose(q, end);
}

fn lose(q: &mut Queue<'_>, end: i64) {
    let (store, log) = q.rig.log(0);
    <Memory as LogStorage>::truncate_by_epoch(store, log, i32::MAX, end).unwrap();
    q.rig.world.change_incarnation();
    q.rig.restart();
}

fn fetch_as_new_member(q: &mut Queue<'_>) -> Vec<Acquired> {
    let [member] = &mut q.members();
    q.fetch(member, 100)
}

#[test]
fn new_records_are_delivered_however_many_precede_the_next_fetch() {
    for (end, count) in [(3, 1), (3, 10), (0, 10)] {
        each_queue(|q| {
            consume_and_lose(q, &[ACCEPT; 6], end);
            q.produce(0, &[count]);
            q.rig.restart();
            assert_eq!(fetch_as_new_member(q), [(end, end + count as i64 - 1, 1)]);
        });
    }
}

#[test]
fn the_state_of_the_remaining_records_is_kept() {
    each_queue(|q| {
        consume_and_lose(q, &[ACCEPT, RELEASE, ACCEPT, ACCEPT, ACCEPT, RELEASE], 3);
        q.produce(0, &[5]);
        for _ in 0..2 {
            assert_eq!(fetch_as_new_member(q), [(1, 1, 2), (3, 7, 1)]);
            q.rig.restart();
        }
    });
}

#[test]
fn a_start_offset_after_the_log_end_moves_back_to_it() {
    each_queue(|q| {
        q.produce(0, &[1; 6]);
        q.reset(6);
        lose(q, 3);
        assert_eq!((fetch_as_new_member(q), q.stored(0)), (vec![], (3, 0)));
        q.produce(0, &[1]);
        assert_eq!(fetch_as_new_member(q), [(3, 3, 1)]);
    });
}

#[test]
fn a_reset_into_a_later_epoch_is_no_loss() {
    each_queue(|q| {
        consume_and_lose(q, &[ACCEPT; 6], 6);
        q.produce(0, &[1; 4]);
        q.reset(9);
        q.rig.restart();
        assert_eq!(fetch_as_new_member(q), [(9, 9, 1)]);
    });
}

/// Kafka leaves an old leader epoch in the state while the group continues to consume.
#[test]
fn an_epoch_that_was_stored_with_kafka_in_the_cluster_is_not_compared() {
    use protocol::messages::{UnregisterBrokerRecord, WriteShareGroupStateRequest, write_share_group_state as write};
    each_queue(|q| {
        consume_and_lose(q, &[ACCEPT; 6], 6);
        q.produce(0, &[1; 4]);

        q.rig.world.change(&[Record::from(RegisterBrokerRecord { broker_id: 2, fenced: true, ..Default::default() })]);
        let partition = write::PartitionData { state_epoch: 1, leader_epoch: 0, start_offset: 9, ..Default::default() };
        let topics = vec![write::WriteStateData { topic_id: q.topic, partitions: vec![partition] }];
        let response = q.rig.ask(1, &WriteShareGroupStateRequest { group_id: "g".into(), topics });
        result_of(response.results[0].partitions[0].error_code).unwrap();
        q.rig.world.change(&[UnregisterBrokerRecord { broker_id: 2, broker_epoch: 0 }.into()]);

        q.rig.restart();
        assert_eq!(fetch_as_new_member(q), [(9, 9, 1)]);
    });
}
