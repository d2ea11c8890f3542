//! Which transactional batches and markers a partition accepts.

use super::rig::{ID, OVERDUE_MS, batch, each_rig, each_rig_with, result_of};
use broker::metadata::record;
use protocol::ErrorCode::*;
use protocol::batch::{BatchBuilder, Marker};
use protocol::messages::*;

#[test]
fn a_batch_needs_its_partition_in_its_transaction() {
    each_rig(|rig| {
        let producer = rig.init();
        assert_eq!(
            [10, 11].map(|version| rig.write(version, producer, 0, 0, "a")),
            [Err(InvalidTxnState), Err(TransactionAbortable)]
        );
        assert_eq!(rig.write(12, (producer.0 + 1, 0), 0, 0, "a"), Err(InvalidProducerIdMapping));
        let nameless = rig.send_batch(12, Option::None, 0, &batch(producer, 0, "a"));
        assert_eq!(rig.produced(12, nameless), Some(Err(TransactionalIdAuthorizationFailed)));
        assert_eq!(rig.write(12, producer, 0, 3, "a"), Err(OutOfOrderSequenceNumber));

        rig.add(3, producer, &[0]);
        assert_eq!(rig.write(11, producer, 0, 0, "a"), Ok(0));
        let mut plain = BatchBuilder::new().producer(producer.0, producer.1, 1);
        plain.append(1_700_000_000_000, Option::None, Option::None, &[]);
        let plain = rig.send_batch(11, Option::None, 0, &plain.build());
        assert_eq!(rig.produced(11, plain), Some(Err(InvalidTxnState)));
        rig.end(4, producer, true).unwrap();
        // The first is a duplicate. The second would start a hanging transaction.
        assert_eq!(
            [0, 1].map(|sequence| rig.write(11, producer, 0, sequence, "a")),
            [Ok(0), Err(TransactionAbortable)]
        );
        assert_eq!(rig.committed(0), ["a"]);
    });
}

#[test]
fn batches_keep_their_order_during_verification() {
    each_rig(|rig| {
        let producer = rig.init();
        let sent = [0, 1, 2].map(|sequence| rig.send_batch(12, Some(ID), 0, &batch(producer, sequence, "a")));
        assert_eq!(sent.map(|seq| rig.produced(12, seq)), [0, 1, 2].map(|offset| Some(Ok(offset))));
    });
}

#[test]
fn a_second_batch_does_not_overtake_a_rejected_first() {
    each_rig(|rig| {
        let producer = rig.init();
        assert!(rig.write(11, producer, 0, 0, "first").is_err());
        rig.add(3, producer, &[0]);
        (0..2).for_each(|_| assert_eq!(rig.write(11, producer, 0, 1, "second"), Err(NotLeaderOrFollower)));
        assert_eq!([0, 1].map(|sequence| rig.write(11, producer, 0, sequence, "again")), [Ok(0), Ok(1)]);
    });
}

#[test]
fn a_producer_whose_state_has_expired_continues_at_once() {
    each_rig(|rig| {
        let producer = rig.init();
        for sequence in 0..2 {
            rig.add(3, producer, &[0]);
            assert_eq!(rig.write(7, producer, 0, sequence, "a"), Ok(2 * i64::from(sequence)));
            rig.end(4, producer, true).unwrap();
            rig.world.advance(2 * 86_400_000);

            let topic = describe_producers::TopicRequest { name: "t".into(), partition_indexes: vec![0] };
            let response = rig.ask(0, &DescribeProducersRequest { topics: vec![topic] });
            assert!(response.topics[0].partitions[0].active_producers.is_empty());
        }
    });
}

#[test]
fn a_late_marker_does_not_end_the_next_transaction() {
    each_rig(|rig| {
        let first = rig.init();
        let second = rig.transact(first, "a", true);
        let commit = |coordinator_epoch| Marker { is_commit: true, coordinator_epoch };
        assert_eq!(rig.mark(second, 2, commit(7)), Ok(()), "a repetition");
        rig.write(12, second, 0, 0, "b").unwrap();
        assert_eq!([rig.mark(second, 2, commit(7)), rig.mark(first, 0, commit(7))], [Err(InvalidProducerEpoch); 2]);
        assert_eq!(rig.mark(second, 0, commit(6)), Err(TransactionCoordinatorFenced));
        rig.restart();
        let requested = describe_producers::TopicRequest { name: "t".into(), partition_indexes: vec![0] };
        let reply = rig.ask(0, &DescribeProducersRequest { topics: vec![requested] });
        let it = &reply.topics[0].partitions[0].active_producers[0];
        assert_eq!(
            (it.producer_epoch, it.last_sequence, it.coordinator_epoch, it.current_txn_start_offset),
            (1, 0, 7, 3)
        );
        rig.end(5, second, false).unwrap();
        assert_eq!(rig.committed(0), ["a"]);
    });
}

#[test]
fn startup_aborts_only_hanging_transactions() {
    each_rig_with(&[("transaction.partition.verification.enable", "false")], |rig| {
        let producer = rig.init();
        rig.add(3, producer, &[1]);
        (0..2).for_each(|index| _ = rig.write(11, producer, index, 0, "a").unwrap());
        rig.restart();
        (0..3).for_each(|_| rig.world.advance(100));
        assert_eq!((rig.committed(0), rig.read(1, 0, true).last_stable_offset), (vec![], 0));
        rig.end(4, producer, true).unwrap();
        rig.world.advance(OVERDUE_MS);
        assert_eq!(rig.committed(1), ["a"]);
    });
}

#[test]
fn the_transaction_version_is_stored_in_the_metadata() {
    each_rig(|rig| {
        for (feature, level, upgrade_type, outcome) in [
            ("transaction.version", 2, 1, Ok(())),
            ("transaction.version", 1, 2, Ok(())),
            ("share.version", 3, 1, Err(InvalidUpdateVersion)),
        ] {
            let update = update_features::FeatureUpdateKey {
                feature: feature.into(),
                max_version_level: level,
                upgrade_type,
                ..Default::default()
            };
            let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
            assert_eq!(result_of(rig.ask(1, &request).error_code), outcome);
        }
        rig.restart();
        let request = ApiVersionsRequest { client_software_name: "a".into(), client_software_version: "1".into() };
        let levels = rig.ask(4, &request).finalized_features;
        assert_eq!(levels.iter().find(|it| it.name == "transaction.version").unwrap().max_version_level, 1);
    });
}

#[test]
fn no_transaction_begins_while_a_kafka_broker_may_still_act_as_its_coordinator() {
    for (fenced, first) in [(false, Err(NotEnoughReplicas)), (true, Ok(0))] {
        each_rig(|rig| {
            let producer = rig.init();
            let topic = rig.topic_id("__transaction_state");
            let led_by = |replicas: &[i32], epoch| {
                Vec::from_iter((0..3).map(|index| record::partition(topic, index, replicas.to_vec(), epoch)))
            };
            rig.world.change(&[RegisterBrokerRecord { broker_id: 2, fenced, ..Default::default() }.into()]);
            rig.world.change(&led_by(&[2, 1], 1));
            rig.world.change(&led_by(&[1], 2));
            assert_eq!(rig.write(12, producer, 0, 0, "a"), first);
            rig.world.advance(1_000);
            rig.transact(producer, "a", true);
            assert_eq!(rig.committed(0), ["a"]);
        });
    }
}
