//! State writes that are slow or fail, restarts and leader changes.

use super::queue::*;
use broker::metadata::record;

#[test]
fn acknowledgements_wait_for_the_disk_and_share_a_write() {
    each_queue(|q| {
        let a = &mut q.member_holding(10);
        q.rig.world.flushes = false;
        let sent = Vec::from_iter((0..10).map(|offset| q.send_acks(a, 0, &[(offset, offset, &[ACCEPT])])));
        assert!(sent.iter().all(|sent| q.acknowledged(*sent).is_none()));

        q.rig.world.flushes = true;
        assert!(sent.iter().all(|sent| q.acknowledged(*sent) == Some(Ok(()))));
        assert_eq!((q.stored(0), q.count(|it| it.state_writes)), ((10, 0), 2));
    });
}

/// KAFKA-18084.
#[test]
fn a_record_is_not_delivered_while_its_release_is_written() {
    each_queue(|q| {
        let [a, b] = &mut q.members();
        q.produce(0, &[1]);
        q.fetch(a, 1);
        q.rig.world.flushes = false;
        q.send_acks(a, 0, &[(0, 0, &[RELEASE])]);
        assert_eq!(q.fetch(b, 1), []);
        q.rig.world.flushes = true;
        assert_eq!(q.fetch(b, 1), [(0, 0, 2)]);

        // An expired record is delivered at once, and its new lock survives the write.
        q.rig.world.flushes = false;
        q.rig.world.advance(LOCK_MS);
        assert_eq!(q.fetch(a, 1), [(0, 0, 3)]);
        q.rig.world.flushes = true;
        assert_eq!(q.fetch(b, 1), []);
        q.ack(a, &[(0, 0, &[ACCEPT])]).unwrap();
    });
}

/// KAFKA-19476.
#[test]
fn a_lock_that_expires_during_a_failed_write_releases_or_archives() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.set("share.delivery.count.limit", "2");
        q.produce(0, &[1]);
        for count in 1..=2 {
            assert_eq!(q.fetch(a, 1), [(0, 0, count)]);
            q.rig.stores(|store| store.full = true);
            let sent = q.send_acks(a, 0, &[(0, 0, &[ACCEPT])]);
            q.rig.world.run();
            q.rig.world.advance(LOCK_MS);
            assert_eq!(q.acknowledged(sent), Some(Err(ErrorCode::CoordinatorNotAvailable)));
            q.rig.stores(|store| store.full = false);
            (0..3).for_each(|_| q.rig.world.advance(1_000));
        }
        assert_eq!((q.fetch(a, 1), q.stored(0)), (vec![], (1, 0)));
    });
}

/// KAFKA-18494 and KAFKA-19485.
#[test]
fn after_a_restart_only_unacknowledged_records_return() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.produce(0, &[10; 3]);
        q.fetch(a, 30);
        q.ack(a, &[(10, 19, &[ACCEPT]), (20, 29, &[RELEASE])]).unwrap();
        q.rig.restart();

        a.conn = q.rig.world.connect(0);
        assert_eq!(q.ack(a, &[(0, 9, &[ACCEPT])]), Err(ErrorCode::ShareSessionNotFound));
        a.epoch = 0;
        assert_eq!(result_of(q.fetch_with(a, piggyback(0, 9, ACCEPT)).error_code), Err(ErrorCode::InvalidRequest));
        a.epoch = 0;
        assert_eq!(q.fetch(a, 30), [(0, 9, 1), (20, 29, 2)]);
    });
}

#[test]
fn locks_are_lost_if_another_broker_may_have_led() {
    each_queue(|q| {
        let a = &mut q.member_holding(2);
        q.rig.world.new_epoch(q.topic, 0, 1);
        q.ack(a, &[(0, 0, &[ACCEPT])]).unwrap();
        q.rig.world.new_epoch(q.topic, 0, 3);
        assert_eq!(q.ack(a, &[(1, 1, &[ACCEPT])]), Err(ErrorCode::InvalidRecordState));
        assert_eq!(q.fetch(a, 2), [(1, 1, 1)]);
    });
}

#[test]
fn an_offset_reset_fences_the_loaded_state() {
    each_queue(|q| {
        let a = &mut q.member_holding(4);
        q.reset(2);
        assert_eq!(q.ack(a, &[(0, 3, &[ACCEPT])]), Err(ErrorCode::NotLeaderOrFollower));
        assert_eq!(q.fetch(a, 4), [(2, 3, 1)]);
    });
}

#[test]
fn deleting_the_topic_ends_a_waiting_fetch_and_frees_its_state() {
    each_queue(|q| {
        let [a] = &mut q.members();
        let waiting = q.send_fetch(a, |_| {});
        assert_eq!((q.fetched(waiting), q.count(|it| it.partitions)), (None, 2));
        q.rig.world.change(&[record::remove_topic(q.topic)]);
        assert_eq!((q.fetched(waiting), q.count(|it| it.partitions)), (Some(vec![]), 0));
        assert_eq!(
            result_of(q.fetch_with(a, |_| {}).responses[0].partitions[0].error_code),
            Err(ErrorCode::UnknownTopicId)
        );
    });
}

#[test]
fn the_start_offset_of_an_empty_partition_survives_a_restart() {
    each_queue(|q| {
        let [a] = &mut q.members();
        q.reset(-1);
        assert_eq!((q.fetch(a, 1), q.stored(0).0), (vec![], 0));
        q.rig.restart();
        q.produce(0, &[1]);
        let [b] = &mut q.members();
        assert_eq!(q.fetch(b, 1), [(0, 0, 1)]);
    });
}

#[test]
fn an_offset_reset_reaches_a_partition_that_the_first_fetch_has_no_room_for() {
    each_queue(|q| {
        let [a, b, c] = &mut q.members();
        q.produce(1, &[1]);
        q.fetch(a, 1);
        q.send_acks(a, 1, &[(0, 0, &[ACCEPT])]);
        q.close(a);
        q.reset(0);

        q.produce(0, &[1, 1]);
        q.fetch_with(b, |it| {
            it.max_records = 1;
            it.topics[0].partitions.truncate(1);
        });
        assert_eq!(q.fetch(c, 1), [(1, 1, 1)]);
        assert_eq!(acquired(&q.fetch_with(c, |_| {}), 1), [(0, 0, 1)]);
    });
}

#[test]
fn a_recreated_group_does_not_inherit_the_loaded_state() {
    each_queue(|q| {
        let a = &mut q.member_holding(4);
        q.recreate();
        assert_eq!(q.ack(a, &[(0, 3, &[ACCEPT])]), Err(ErrorCode::NotLeaderOrFollower));
        assert_eq!(q.fetch(a, 4), [(0, 3, 1)]);
    });
}
