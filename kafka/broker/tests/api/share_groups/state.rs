//! The share coordinator, as another broker sees it.

use super::calls::*;
use protocol::ErrorCode;
use protocol::messages::*;

const EPOCHS: (i32, i32) = (2, 0);

#[test]
fn snapshots_and_updates_survive_pruning_and_restarts() {
    each_group(&[("share.coordinator.snapshot.update.records.per.snapshot", "2")], |rig| {
        read(rig, 0).unwrap();
        for (start, batch) in [(-1, (0, 9, 0, 1)), (2, (4, 5, 2, 1)), (-1, (6, 6, 2, 1)), (3, (9, 9, 0, 2))] {
            write(rig, EPOCHS, start, &[batch]).unwrap();
        }
        assert_eq!(state_records(rig), "SSUUSU");

        rig.restart();
        rig.world.flushes = false;
        rig.world.advance(PRUNE_MS);
        assert_eq!(state_records(rig), "SSUUSUS", "nothing is pruned before the new snapshot is durable");
        rig.flush();
        rig.world.advance(PRUNE_MS);
        assert_eq!(state_records(rig), "S", "an idle log is not rewritten");

        rig.restart();
        assert_eq!(read(rig, 0), Ok((3, vec![(3, 3, 0, 1), (4, 6, 2, 1), (7, 8, 0, 1), (9, 9, 0, 2)])));
    });
}

#[test]
fn old_epochs_and_malformed_batches_are_refused() {
    each_group(&[], |rig| {
        read(rig, 5).unwrap();
        rig.restart();
        assert_eq!(read(rig, 4), Err(ErrorCode::FencedLeaderEpoch));
        assert_eq!(write(rig, (2, 4), 1, &[]), Err(ErrorCode::FencedLeaderEpoch));
        assert_eq!(write(rig, (1, 5), 1, &[]), Err(ErrorCode::FencedStateEpoch));
        for (first, last) in [(-1, 0), (3, 2), (0, i64::MAX)] {
            assert_eq!(write(rig, (2, 5), 1, &[(first, last, 2, 1)]), Err(ErrorCode::InvalidRequest));
        }
        assert_eq!(read(rig, 5), Ok((0, vec![])));
    });
}

#[test]
fn a_leaders_largest_window_fits_but_the_state_is_bounded() {
    each_group(&[], |rig| {
        read(rig, 0).unwrap();
        let batches = Vec::from_iter((0..32_001_i64).map(|at| (at, at, (at % 2 * 2) as i8, 1_i16)));
        assert_eq!(write(rig, EPOCHS, 0, &batches[..30_000]), Ok(()));
        assert_eq!(write(rig, EPOCHS, 0, &batches[30_000..]), Err(ErrorCode::InvalidRequest));
        assert_eq!(read(rig, 0).unwrap().1.len(), 30_000);
    });
}

#[test]
fn late_duplicates_revive_no_records() {
    each_group(&[], |rig| {
        use initialize_share_group_state::*;
        read(rig, 0).unwrap();
        write(rig, EPOCHS, 7, &[(9, 9, 2, 2)]).unwrap();
        write(rig, EPOCHS, 3, &[(9, 9, 0, 1)]).unwrap();
        for (state_epoch, start_offset, expected) in
            [(2, -1, Ok(())), (2, 0, Ok(())), (1, -1, Err(ErrorCode::FencedStateEpoch))]
        {
            let partitions = vec![PartitionData { partition: 0, state_epoch, start_offset }];
            let topics = vec![InitializeStateData { topic_id: rig.topic_id("t"), partitions }];
            let response = rig.ask(0, &InitializeShareGroupStateRequest { group_id: GROUP.into(), topics });
            assert_eq!(result_of(response.results[0].partitions[0].error_code), expected);
        }
        assert_eq!(read(rig, 0), Ok((7, vec![(9, 9, 2, 2)])));
    });
}

#[test]
fn a_write_waits_for_its_commit_until_the_timeout() {
    each_group(&[("share.coordinator.write.timeout.ms", "100")], |rig| {
        read(rig, 0).unwrap();
        rig.world.flushes = false;
        let seq = send_write(rig, EPOCHS, 1, &[]);
        assert_eq!(written(rig, seq), None);
        rig.world.advance(100);
        assert_eq!(written(rig, seq), Some(Err(ErrorCode::CoordinatorNotAvailable)));
    });
}

/// A coordinator that has been replaced commits nothing, and its successor may have initialized the share partition.
#[test]
fn only_a_coordinator_that_can_commit_rejects_an_uninitialized_share_partition() {
    each_group(&[("share.coordinator.write.timeout.ms", "100")], |rig| {
        let response = rig.ask(2, &DeleteGroupsRequest { groups_names: vec![GROUP.into()] });
        assert_eq!(result_of(response.results[0].error_code), Ok(()));

        rig.world.flushes = false;
        let request = read_request(rig, 0);
        let seq = rig.send(0, &request);
        assert!(rig.poll_response::<ReadShareGroupStateRequest>(0, seq).is_none());
        rig.world.advance(100);
        let response = rig.poll_response::<ReadShareGroupStateRequest>(0, seq).unwrap();
        assert_eq!(result_of(response.results[0].partitions[0].error_code), Err(ErrorCode::CoordinatorNotAvailable));
        rig.flush();

        let seq = send_write(rig, EPOCHS, 1, &[]);
        assert_eq!(written(rig, seq), None);
        rig.flush();
        assert_eq!(written(rig, seq), Some(Err(ErrorCode::InvalidRequest)));

        rig.world.flushes = true;
        assert_eq!(read(rig, 0), Err(ErrorCode::InvalidRequest));
    });
}

#[test]
fn a_failed_append_is_followed_by_a_snapshot() {
    each_group(&[], |rig| {
        read(rig, 0).unwrap();
        rig.world.flushes = false;
        let seq = send_write(rig, EPOCHS, 1, &[]);
        rig.world.run();
        let (store, log) = state_log(rig);
        store.reject(log);
        assert_eq!(written(rig, seq), Some(Err(ErrorCode::NotCoordinator)));

        rig.world.flushes = true;
        write(rig, EPOCHS, -1, &[(5, 5, 2, 1)]).unwrap();
        assert_eq!(state_records(rig), "SSS");
    });
}

#[test]
fn find_coordinator_validates_the_key_and_creates_the_topic() {
    each_rig(&[("log.retention.bytes", "1")], |rig| {
        let key = format!("a:b:{}:0", rig.topic_id("t"));
        for (version, key, expected) in [
            (5, &*key, Err(ErrorCode::InvalidRequest)),
            (6, "g:t:0", Err(ErrorCode::InvalidRequest)),
            (6, &key, Err(ErrorCode::CoordinatorNotAvailable)),
            (6, &key, Ok(())),
        ] {
            let request =
                FindCoordinatorRequest { key_type: 2, coordinator_keys: vec![key.into()], ..Default::default() };
            assert_eq!(result_of(rig.ask(version, &request).coordinators[0].error_code), expected);
        }
        assert_eq!(read(rig, 0), Err(ErrorCode::InvalidRequest), "not initialized");
        assert_eq!(rig.world.brokers[0].image().topic(STATE_TOPIC).unwrap().settings.retention_bytes, -1);
    });
}
