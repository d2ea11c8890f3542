//! The transaction coordinator: epochs, fencing, timeouts, and decisions that hold despite later failures.

use super::rig::{
    ID, OVERDUE_MS, Rig, add_request, batch, each_rig, each_rig_with, end_request, init_request, result_of,
};
use protocol::ErrorCode::*;
use protocol::messages::*;

const NOTHING: [&str; 0] = [];

#[test]
fn a_retried_end_txn_gets_the_same_response_even_after_a_restart() {
    for (version, is_commit) in [(4, true), (4, false), (5, true), (5, false)] {
        each_rig(|rig| {
            let producer = rig.init();
            rig.add(3, producer, &[0]);
            rig.write(11, producer, 0, 0, "a").unwrap();
            let next = rig.end(version, producer, is_commit).unwrap();
            assert_eq!(next, (producer.0, i16::from(version == 5)));
            for _ in 0..2 {
                assert_eq!(rig.end(version, producer, is_commit), Ok(next));
                let other = if version == 5 && !is_commit { ProducerFenced } else { InvalidTxnState };
                assert_eq!(rig.end(version, producer, !is_commit), Err(other));
                assert_eq!(rig.committed(0).len(), usize::from(is_commit));
                rig.restart();
            }
        });
    }
}

#[test]
fn a_new_instance_aborts_the_open_transaction_and_fences_the_old_one() {
    each_rig(|rig| {
        let first = rig.begin("zombie");
        let second = rig.init();
        assert_eq!(second, (first.0, 2));
        rig.write(12, second, 0, 0, "twin").unwrap();
        for (version, code) in [(1, InvalidProducerEpoch), (2, ProducerFenced)] {
            assert_eq!((rig.add(version, first, &[1]), rig.end(version, first, true)), (vec![Err(code)], Err(code)));
            assert_eq!(rig.init_with(version + 2, first), Err(code));
        }
        assert_eq!(rig.end(5, first, false), Err(ProducerFenced));
        assert_eq!([0, 1].map(|index| rig.write(12, first, index, 1 - index, "late")), [Err(InvalidProducerEpoch); 2]);
        rig.end(5, second, true).unwrap();
        assert_eq!((rig.committed(0), rig.committed(1)), (vec!["twin".to_owned()], vec![]));
    });
}

#[test]
fn after_the_timeout_a_commit_is_rejected_and_an_abort_succeeds() {
    each_rig(|rig| {
        let producer = rig.begin("slow");
        rig.world.advance(30_000);
        // The restart does not reset the transaction's timeout.
        rig.restart();
        assert_eq!(rig.read(0, 0, true).last_stable_offset, 0);
        rig.world.advance(OVERDUE_MS - 30_000);
        assert_eq!((rig.state(), rig.committed(0)), (Ok(("CompleteAbort".to_owned(), 1)), vec![]));
        assert_eq!(rig.write(12, producer, 0, 1, "more"), Err(InvalidProducerEpoch));
        assert_eq!([4, 5].map(|version| rig.end(version, producer, true)), [Err(ProducerFenced); 2]);
        let next = rig.end(5, producer, false).unwrap();
        rig.transact(next, "quick", true);
        assert_eq!(rig.committed(0), ["quick"]);
    });
}

#[test]
fn a_producer_that_runs_out_of_epochs_gets_another_id_once() {
    each_rig(|rig| {
        let mut producer = rig.init();
        while producer.1 < Rig::EPOCH_MAX {
            producer = rig.end(5, producer, false).unwrap();
        }
        let next = rig.transact(producer, "last", true);
        assert!(next.0 != producer.0 && next.1 == 0, "{next:?}");
        rig.restart();
        assert_eq!((rig.end(5, producer, true), rig.init_with(5, producer)), (Ok(next), Ok(next)));
        rig.transact(next, "first", true);
        assert_eq!(rig.committed(0), ["last", "first"]);
    });
    each_rig(|rig| {
        let last = (0..=Rig::EPOCH_MAX).map(|_| rig.init()).last().unwrap();
        rig.write(12, last, 0, 0, "open").unwrap();
        let successor = rig.init();
        assert_ne!(successor.0, last.0);
        assert!(rig.end(5, last, false).is_err() && rig.init_with(5, last).is_err());
        assert_eq!(rig.committed(0), NOTHING);
    });
}

#[test]
fn the_next_transaction_waits_for_the_markers_instead_of_being_refused() {
    each_rig(|rig| {
        let producer = rig.begin("a");
        rig.world.flushes = false;
        let end = rig.send(5, &end_request(producer, true));
        assert!(rig.poll_response::<EndTxnRequest<'_>>(5, end).is_none(), "the decision is not durable");
        rig.flush();
        assert_eq!(rig.poll_response::<EndTxnRequest<'_>>(5, end).unwrap().error_code, 0);
        assert_eq!(rig.read(0, 0, true).values, NOTHING, "the marker is not");

        let next = (producer.0, 1);
        let add = rig.send(3, &add_request(next, &[1]));
        rig.world.run();
        rig.world.advance(500);
        let late = rig.poll_response::<AddPartitionsToTxnRequest<'_>>(3, add).unwrap();
        assert_eq!(
            result_of(late.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code),
            Err(ConcurrentTransactions)
        );
        let write = rig.send_batch(12, Some(ID), 0, &batch(next, 0, "b"));
        assert!(rig.produced(12, write).is_none());
        rig.world.flushes = true;
        assert_eq!(rig.produced(12, write), Some(Ok(2)));
    });
}

#[test]
fn a_power_cut_between_any_two_flushes_leaves_all_or_nothing() {
    for flushes in 0..4 {
        each_rig(|rig| {
            let producer = rig.init();
            (0..2).for_each(|index| _ = rig.write(12, producer, index, 0, "a").unwrap());
            rig.world.flushes = false;
            rig.send(5, &end_request(producer, true));
            (0..flushes).for_each(|_| rig.flush());
            rig.restart();
            rig.world.advance(OVERDUE_MS);
            assert_eq!(
                [0, 1].map(|index| rig.committed(index).len()),
                [usize::from(flushes > 0); 2],
                "{flushes} flushes"
            );
        });
    }
}

#[test]
fn a_full_disk_delays_markers_and_costs_no_epoch() {
    each_rig(|rig| {
        let producer = rig.begin("a");
        rig.stores(|store| store.full = true);
        (0..30).for_each(|_| assert_eq!(rig.init_with(5, (-1, -1)), Err(NotCoordinator)));
        assert_eq!(rig.end(5, producer, true), Err(NotCoordinator));
        rig.stores(|store| store.full = false);

        rig.world.flushes = false;
        rig.send(5, &end_request(producer, true));
        rig.world.run();
        rig.stores(|store| store.full = true);
        rig.flush();
        rig.world.flushes = true;
        (0..5).for_each(|_| rig.world.advance(1_000));
        assert_eq!(rig.state(), Ok(("PrepareCommit".to_owned(), 1)));
        rig.stores(|store| store.full = false);
        rig.world.advance(1_000);
        assert_eq!((rig.state(), rig.committed(0)), (Ok(("CompleteCommit".to_owned(), 1)), vec!["a".to_owned()]));
    });
}

#[test]
fn a_transaction_ends_although_its_topic_was_deleted_or_recreated() {
    for is_recreated in [false, true] {
        each_rig(|rig| {
            let producer = rig.begin("a");
            rig.ask(5, &requests::delete_topic("t"));
            is_recreated.then(|| rig.create("t"));
            rig.end(5, producer, false).unwrap();
            assert_eq!(rig.state(), Ok(("CompleteAbort".to_owned(), 1)));
            assert!(!is_recreated || rig.read(0, 0, true).aborted == Some(vec![]));
        });
    }
}

#[test]
fn an_idle_transactional_id_expires_and_its_producer_id_is_never_reused() {
    each_rig(|rig| {
        let old = rig.init();
        rig.stores(|store| store.full = true);
        rig.world.advance(8 * 86_400_000);
        rig.stores(|store| store.full = false);
        assert!(rig.state().is_ok(), "its tombstone was not written");
        rig.world.advance(3_600_000);
        rig.restart();
        assert_eq!((rig.state(), rig.end(4, old, true)), (Err(TransactionalIdNotFound), Err(InvalidProducerIdMapping)));
        assert_ne!(rig.init().0, old.0);
    });
}

#[test]
fn invalid_requests_get_kafkas_error_codes() {
    each_rig_with(&[("transaction.max.timeout.ms", "60000")], |rig| {
        for (id, transaction_timeout_ms, code) in
            [("", 1, InvalidRequest), (ID, 0, InvalidTransactionTimeout), (ID, 60_001, InvalidTransactionTimeout)]
        {
            let request = requests::init_producer_id(id, transaction_timeout_ms);
            assert_eq!(result_of(rig.ask(5, &request).error_code), Err(code));
        }
        assert_eq!(rig.add(3, (5, 0), &[0]), [Err(InvalidProducerIdMapping)]);
        let (id, epoch) = rig.init();
        assert_eq!(rig.add(3, (id, epoch), &[0, 9]), [Err(OperationNotAttempted), Err(UnknownTopicOrPartition)]);
        assert_eq!([4, 5].map(|version| rig.end(version, (id, epoch), true)), [Err(InvalidTxnState); 2]);
        assert_eq!(
            [(id + 1, epoch), (id, epoch + 1)].map(|it| rig.end(3, it, true)),
            [Err(InvalidProducerIdMapping), Err(ProducerFenced)]
        );
        assert_eq!(
            [0; 2].map(|_| rig.init_with(5, (id, epoch))),
            [Ok((id, epoch + 1)); 2],
            "the second is a repetition"
        );
    });
}

#[test]
fn many_ids_are_listed_by_state_producer_age_and_pattern() {
    each_rig(|rig| {
        (0..1_500).for_each(|n| _ = rig.send(5, &init_request(&format!("other-{n}"))));
        let producer = rig.begin("a");
        rig.restart();
        rig.world.advance(5_000);
        let mut count = |request: ListTransactionsRequest<'_>| {
            let response = rig.ask(2, &request);
            result_of(response.error_code).map(|()| response.transaction_states.len())
        };
        let open = || ListTransactionsRequest { state_filters: vec!["Ongoing".into()], ..Default::default() };
        let named = |pattern: &'static str| ListTransactionsRequest {
            transactional_id_pattern: Some(pattern.into()),
            ..Default::default()
        };
        assert_eq!(count(ListTransactionsRequest::default()), Ok(1_501));
        assert_eq!(
            count(ListTransactionsRequest { producer_id_filters: vec![producer.0], ..Default::default() }),
            Ok(1)
        );
        assert_eq!(
            [4_000, 6_000].map(|duration_filter| count(ListTransactionsRequest { duration_filter, ..open() })),
            [Ok(1), Ok(0)]
        );
        assert_eq!(["other-1.", "ther-1", "("].map(named).map(count), [Ok(10), Ok(0), Err(InvalidRegularExpression)]);
    });
}

#[test]
fn a_slow_state_log_write_times_out() {
    each_rig(|rig| {
        let producer = rig.begin("a");
        rig.world.flushes = false;
        let seq = rig.send(5, &end_request(producer, true));
        assert!(rig.poll_response::<EndTxnRequest<'_>>(5, seq).is_none());
        rig.world.advance(2_501);
        assert_eq!(
            result_of(rig.poll_response::<EndTxnRequest<'_>>(5, seq).unwrap().error_code),
            Err(CoordinatorNotAvailable)
        );
        assert_eq!(rig.end(5, producer, true), Err(CoordinatorNotAvailable));
        rig.world.flushes = true;
        rig.flush();
        assert_eq!(rig.end(5, producer, true), Ok((producer.0, producer.1 + 1)));
        assert_eq!(rig.committed(0), ["a"]);
    });
}

#[test]
fn an_id_is_described_once_and_with_the_partitions_that_lack_their_marker() {
    each_rig(|rig| {
        let producer = rig.init();
        (0..2).for_each(|index| _ = rig.write(12, producer, index, 0, "a").unwrap());
        let (store, log) = rig.log(1);
        store.fence(log);
        rig.end(5, producer, true).unwrap();
        let states =
            rig.ask(0, &DescribeTransactionsRequest { transactional_ids: vec![ID.into(); 3] }).transaction_states;
        let shown: Vec<_> = states.iter().map(|it| (&*it.transaction_state, &it.topics[0].partitions[..])).collect();
        assert_eq!(shown, [("PrepareCommit", &[1][..])]);
    });
}

#[test]
fn a_fenced_producer_cannot_claim_the_outcome_of_its_successor() {
    each_rig(|rig| {
        for (theirs, ours) in [(false, false), (false, true), (true, false), (true, true)] {
            let (first, successor) = (rig.init(), rig.init());
            rig.add(3, successor, &[0]);
            rig.end(4, successor, theirs).unwrap();
            assert_eq!(rig.end(5, first, ours), Err(ProducerFenced));
        }
    });
}
