//! Which records a member gets, and what its acknowledgements do.

use super::queue::*;
use broker::testing::{Memory, Spoiled};

#[test]
fn only_released_records_are_redelivered() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[5, 5, 5]);
        assert_eq!(q.fetch(a, 6), [(0, 9, 1)]);
        q.ack(a, &[(0, 4, &[ACCEPT, RELEASE, RELEASE, REJECT, GAP])]).unwrap();
        assert_eq!(q.stored(0), (1, 2));
        assert_eq!(q.fetch(b, 500), [(1, 2, 2), (10, 14, 1)]);
        assert_eq!(q.fetch(a, 500), []);
    });
}

#[test]
fn a_bad_acknowledgement_changes_nothing() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[5, 5]);
        assert_eq!((q.fetch(a, 5), q.fetch(b, 5)), (vec![(0, 4, 1)], vec![(5, 9, 1)]));
        let invalid: [Ack<'_>; 7] = [
            (0, 1, &[ACCEPT]),
            (3, 2, &[ACCEPT]),
            (1, 1, &[]),
            (1, 3, &[ACCEPT; 2]),
            (1, 1, &[5]),
            (1, 10, &[ACCEPT]),
            (1, i64::MAX, &[GAP]),
        ];
        for bad in invalid {
            assert_eq!(q.ack(a, &[(0, 0, &[ACCEPT]), bad]), Err(ErrorCode::InvalidRequest), "{bad:?}");
        }
        assert_eq!(q.ack(a, &[(0, 5, &[ACCEPT])]), Err(ErrorCode::InvalidRecordState));
        q.ack(a, &[(0, 4, &[RELEASE])]).unwrap();
        assert_eq!(q.ack(a, &[(0, 4, &[ACCEPT])]), Err(ErrorCode::InvalidRecordState));
        assert_eq!(q.fetch(b, 5), [(0, 4, 2)]);
    });
}

#[test]
fn the_limits_of_a_fetch_hold_across_shards_and_partitions_take_turns() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.fetch(a, 1);
        (0..2).for_each(|partition| q.produce(partition, &[4; 4]));
        let mut both = |adjust: fn(&mut Fetch)| {
            let response = q.fetch_with(a, adjust);
            [0, 1].map(|partition| acquired(&response, partition))
        };
        assert_eq!(both(|it| it.max_bytes = 1), [vec![], vec![(0, 3, 1)]]);
        assert_eq!(both(|it| (it.max_records, it.share_acquire_mode) = (18, 1)), [[(0, 15, 1)], [(4, 5, 1)]]);
        assert_eq!(both(|it| it.batch_size = 5), [vec![], vec![(6, 11, 1), (12, 15, 1)]]);
    });
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[2]);
        q.fetch(a, 2);
        q.rig.world.advance(LOCK_MS - 1);
        q.ack(a, &[(1, 1, &[RENEW])]).unwrap();
        let waiting = q.send_fetch(b, |_| {});
        assert_eq!(q.fetched(waiting), None);

        q.rig.world.advance(1);
        assert_eq!((q.fetched(waiting).unwrap(), q.count(|it| it.lock_timeouts)), (vec![(0, 0, 2)], 1));
        q.set("share.renew.acknowledge.enable", "false");
        assert_eq!(q.ack(a, &[(1, 1, &[RENEW])]), Err(ErrorCode::InvalidRecordState));
        q.set("share.record.lock.duration.ms", "1000");
        assert_eq!(q.fetch_with(a, |_| {}).acquisition_lock_timeout_ms, 15_000, "the broker's minimum");
    });
}

/// KAFKA-19972 and KAFKA-17541.
#[test]
fn a_record_that_crashes_its_consumers_is_isolated_and_archived() {
    each_queue(|q| {
        q.produce(0, &[8]);
        for expected in [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5), (1, 1, 5)] {
            let [member] = &mut q.members();
            assert_eq!(q.fetch(member, 500), [expected]);
            q.rig.world.disconnect(member.conn);
            q.rig.world.run();
        }
    });
}

#[test]
fn a_full_window_holds_fetches_back_until_its_start_moves() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.set("share.partition.max.record.locks", "100");
        q.produce(0, &[60, 60, 60]);
        assert_eq!(q.fetch(a, 500), [(0, 119, 1)]);
        let waiting = q.send_fetch(b, |_| {});
        q.ack(a, &[(1, 119, &[ACCEPT])]).unwrap();
        assert_eq!(q.fetched(waiting), None);
        q.ack(a, &[(0, 0, &[ACCEPT])]).unwrap();
        assert_eq!(q.fetched(waiting).unwrap(), [(120, 179, 1)]);
    });
}

#[test]
fn waiting_fetches_are_served_in_order() {
    each_queue(|q| {
        let mut members = q.members::<4>();
        let waiting = members.each_mut().map(|member| {
            let sent = q.send_fetch(member, |it| (it.max_records, it.share_acquire_mode) = (1, 1));
            assert_eq!(q.fetched(sent), None);
            sent
        });
        q.rig.world.disconnect(members[0].conn);
        q.produce(0, &[2]);
        assert_eq!(waiting.map(|sent| q.fetched(sent)), [None, Some(vec![(0, 0, 1)]), Some(vec![(1, 1, 1)]), None]);
    });
}

#[test]
fn a_fetch_collects_records_until_min_bytes() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[1, 1]);
        q.fetch(a, 1);
        let waiting = q.send_fetch(b, |it| it.min_bytes = 1_000);
        assert_eq!(q.fetched(waiting), None);
        q.close(a);
        q.produce(0, &[100]);
        assert_eq!(q.fetched(waiting).unwrap(), [(0, 0, 2), (1, 1, 1), (2, 101, 1)]);
    });
}

#[test]
fn read_committed_skips_aborted_records_and_stops_at_open_transactions() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.set("share.isolation.level", "read_committed");
        let producer = q.rig.init();
        let producer = q.rig.transact(producer, "aborted", false);
        let producer = q.rig.transact(producer, "committed", true);
        q.rig.write(12, producer, 0, 0, "open").unwrap();
        assert_eq!(q.fetch(a, 500), [(1, 3, 1)]);
        q.set("share.isolation.level", "read_uncommitted");
        assert_eq!(q.fetch(a, 500), [(4, 4, 1)]);
    });
}

#[test]
fn a_new_group_starts_where_its_reset_strategy_says() {
    each_queue(|q| {
        for _ in 0..3 {
            q.produce(0, &[1]);
            q.rig.world.advance(60_000);
        }
        for (strategy, start) in [("latest", 3), ("earliest", 0), ("by_duration:PT1S", 3), ("by_duration:PT2M30S", 1)] {
            let [member] = &mut q.members();
            q.set("share.auto.offset.reset", strategy);
            q.reset(-1);
            assert_eq!(q.fetch(member, 500), Vec::from_iter((start < 3).then_some((start, 2, 1))), "{strategy}");
            assert_eq!(q.stored(0).0, start);
            q.close(member);
        }
    });
}

/// KAFKA-17351.
#[test]
fn compacted_and_deleted_records_are_archived() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.produce(0, &[10; 4]);
        q.fetch(a, 20);
        q.ack(a, &[(0, 19, &[RELEASE])]).unwrap();
        let (store, log) = q.rig.log(0);
        store.lose_below(log, 10);
        assert_eq!((q.fetch(a, 10), q.stored(0)), (vec![(10, 19, 2)], (10, 0)));

        q.rig.ask(2, &requests::delete_records("t", 0, 35));
        q.ack(a, &[(10, 14, &[ACCEPT]), (15, 19, &[RELEASE])]).unwrap();
        assert_eq!((q.fetch(a, 500), q.stored(0)), (vec![(35, 39, 1)], (35, 0)));
    });
}

/// KAFKA-18918.
#[test]
fn a_failed_disk_read_does_not_block_the_partition() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[3]);
        q.rig.stores(Memory::cool);
        let (store, log) = q.rig.log(0);
        store.spoiled.push(Spoiled::Io(log));
        assert_eq!(
            result_of(q.fetch_with(a, |_| {}).responses[0].partitions[0].error_code),
            Err(ErrorCode::KafkaStorageError)
        );

        q.rig.stores(|store| store.spoiled.clear());
        let waiting = q.send_fetch(b, |_| {});
        q.rig.world.advance(WAIT_MS - 1);
        assert_eq!(q.fetched(waiting).unwrap(), [(0, 2, 1)]);
    });
}
