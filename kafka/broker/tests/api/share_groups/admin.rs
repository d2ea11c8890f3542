//! Describing, resetting and deleting offsets, and deleting the group.

use super::calls::*;
use broker::testing::{produce, records};
use protocol::ErrorCode;
use protocol::messages::*;

fn delete_request() -> DeleteGroupsRequest<'static> {
    DeleteGroupsRequest { groups_names: vec![GROUP.into()] }
}

fn delete_group(rig: &mut Rig) -> ApiResult {
    result_of(rig.ask(2, &delete_request()).results[0].error_code)
}

fn delete_offsets(rig: &mut Rig) -> ApiResult {
    let topics = vec![delete_share_group_offsets::DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() }];
    let response = rig.ask(0, &DeleteShareGroupOffsetsRequest { group_id: GROUP.into(), topics });
    result_of(response.error_code).and_then(|()| result_of(response.responses[0].error_code))
}

#[test]
fn lag_excludes_completed_records_until_a_reset() {
    each_group(&[], |rig| {
        read(rig, 0).unwrap();
        let (conn, batch) = (rig.world.connect(0), records(rig.world.now.wall_ms, &["v"; 10]));
        produce(&mut rig.world, conn, &[("t", 0, &batch)]);
        write(rig, (2, 0), 3, &[(5, 5, 2, 1)]).unwrap();
        assert_eq!(offsets(rig), [(3, 6)]);

        assert_eq!(alter(rig, 2, 0), Err(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(alter(rig, 0, -2), Err(ErrorCode::InvalidRequest));
        alter(rig, 0, 1).unwrap();
        assert_eq!(write(rig, (2, 0), 4, &[]), Err(ErrorCode::FencedStateEpoch));
        assert_eq!((offsets(rig), read(rig, 0)), (vec![(1, 9)], Ok((1, vec![]))));
    });
}

#[test]
fn a_reset_takes_effect_after_rewinds() {
    for state_epoch in [3, 11] {
        each_group(&[], |rig| {
            use initialize_share_group_state::*;
            let partitions = vec![PartitionData { partition: 0, state_epoch, start_offset: 0 }];
            let topics = vec![InitializeStateData { topic_id: rig.topic_id("t"), partitions }];
            rig.ask(0, &InitializeShareGroupStateRequest { group_id: GROUP.into(), topics });
            read(rig, 0).unwrap();
            write(rig, (state_epoch, 0), 4, &[]).unwrap();

            let seq = rig.send(0, &alter_request(0, 0));
            settle(rig);
            assert_eq!((altered(rig, seq), read(rig, 0)), (Some(Ok(())), Ok((0, vec![]))));
        });
    }
}

#[test]
fn describe_requests_cannot_amplify_without_bound() {
    each_group(&[], |rig| {
        use describe_share_group_offsets::*;
        let request = ShareGroupDescribeRequest { group_ids: vec![GROUP.into(); 2], ..Default::default() };
        assert_eq!(rig.ask(1, &request).groups.len(), 1);

        for (count, expected) in [(1, Ok(())), (100_001, Err(ErrorCode::InvalidRequest))] {
            let topic = DescribeShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions: vec![0; count] };
            let group = |topics| DescribeShareGroupOffsetsRequestGroup { group_id: GROUP.into(), topics };
            let request = DescribeShareGroupOffsetsRequest { groups: vec![group(Some(vec![topic])), group(None)] };
            let groups = rig.ask(1, &request).groups;
            assert_eq!((groups.len(), result_of(groups[0].error_code)), (1, expected));
        }
    });
}

#[test]
fn only_an_empty_group_is_changed() {
    each_group(&[], |rig| {
        heartbeat(rig, "a", 0).unwrap();
        assert_eq!([alter(rig, 0, 0), delete_offsets(rig), delete_group(rig)], [Err(ErrorCode::NonEmptyGroup); 3]);

        heartbeat(rig, "a", -1).unwrap();
        assert_eq!([delete_offsets(rig), delete_offsets(rig)], [Ok(()), Err(ErrorCode::UnknownTopicOrPartition)]);
        rig.restart();
        assert_eq!((offsets(rig), read(rig, 0)), (vec![], Err(ErrorCode::InvalidRequest)));
        assert_eq!(rig.ask(5, &ListGroupsRequest::default()).groups[0].group_type, "share");
    });
}

#[test]
fn an_interrupted_deletion_can_be_repeated_and_leaves_no_state() {
    for flushes in 0..2 {
        each_group(&[], |rig| {
            rig.world.flushes = false;
            rig.send(2, &delete_request());
            (0..flushes).for_each(|_| rig.flush());
            assert_eq!(heartbeat(rig, "a", 0), Err(ErrorCode::CoordinatorLoadInProgress));
            assert_eq!(alter(rig, 0, 0), Err(ErrorCode::CoordinatorLoadInProgress));

            rig.restart();
            delete_group(rig).unwrap();
            rig.restart();
            assert_eq!(read(rig, 0), Err(ErrorCode::InvalidRequest));
            assert_eq!(result_of(describe(rig).error_code), Err(ErrorCode::GroupIdNotFound));
        });
    }
}

#[test]
fn a_reset_fails_once_its_retries_are_exhausted() {
    each_group(&[], |rig| {
        let (store, log) = state_log(rig);
        store.fence(log);
        let seq = rig.send(0, &alter_request(0, 5));
        settle(rig);
        assert_eq!(altered(rig, seq), None);
        rig.world.advance(15_000);
        assert_eq!(altered(rig, seq), Some(Err(ErrorCode::CoordinatorNotAvailable)));
    });
}

#[test]
fn lag_excludes_deleted_records_without_a_fetch() {
    each_group(&[], |rig| {
        let (conn, batch) = (rig.world.connect(0), records(rig.world.now.wall_ms, &["v"; 10]));
        produce(&mut rig.world, conn, &[("t", 0, &batch)]);
        rig.ask(2, &requests::delete_records("t", 0, 7));
        assert_eq!(offsets(rig), [(0, 3)]);
    });
}

/// Kafka's `testDescribeShareGroupOffsetsForEmptySharePartition`.
#[test]
fn a_fetch_from_an_empty_partition_shows_no_start_offset_until_its_first_record() {
    each_rig(&[], |rig| {
        heartbeat(rig, "a", 0).unwrap();
        settle(rig);
        let topic = share_fetch::FetchTopic { topic_id: rig.topic_id("t"), partitions: vec![Default::default()] };
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some("a".into()),
            max_bytes: 1 << 20,
            max_records: 1,
            topics: vec![topic],
            ..Default::default()
        };
        rig.ask(2, &request);
        assert_eq!(offsets(rig), [(-1, -1); 2]);

        rig.restart();
        let (conn, batch) = (rig.world.connect(0), records(rig.world.now.wall_ms, &["v"; 10]));
        produce(&mut rig.world, conn, &[("t", 0, &batch)]);
        assert_eq!(offsets(rig), [(0, 10), (-1, -1)]);
    });
}

#[test]
fn a_recreated_group_refuses_the_old_leaders_write_after_a_failover() {
    each_group(&[], |rig| {
        read(rig, 0).unwrap();
        delete_group(rig).unwrap();
        alter(rig, 0, 0).unwrap();
        rig.world.advance(PRUNE_MS);
        rig.restart();

        read(rig, -1).unwrap();
        assert_eq!(write(rig, (2, 0), 4, &[]), Err(ErrorCode::FencedStateEpoch));
        assert_eq!(read(rig, 0), Ok((0, vec![])));
        write(rig, (2, 0), 4, &[]).unwrap();
    });
}

#[test]
fn empty_groups_have_a_memory_limit() {
    let limits = [("group.members.bytes.max", "1048576"), ("offsets.topic.num.partitions", "1")];
    each_group(&limits, |rig| {
        let id = |number: usize| format!("{number:0500}");
        let create = |rig: &mut Rig, number| {
            let request = AlterShareGroupOffsetsRequest { group_id: id(number).into(), ..alter_request(0, 0) };
            result_of(rig.ask(0, &request).error_code)
        };
        let count = (0..200).find(|number| create(rig, *number).is_err()).unwrap();

        let topics = vec![create_partitions::CreatePartitionsTopic { name: "t".into(), count: 500, assignments: None }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 1_000, validate_only: false };
        assert_eq!(rig.ask(3, &request).results[0].error_code, 0);
        assert_eq!(heartbeat(rig, "a", 0).err(), None, "a topic that has grown locks out no member");

        // With more shards after a restart, the groups exceed their shard's budget.
        for _ in 0..2 {
            let join = ShareGroupHeartbeatRequest { group_id: id(count).into(), ..heartbeat_request("a", 0) };
            assert_eq!(
                [create(rig, count), result_of(rig.ask(1, &join).error_code)],
                [Err(ErrorCode::GroupMaxSizeReached); 2]
            );
            assert_eq!(create(rig, 0), Ok(()), "an existing group is served");
            assert_eq!(rig.ask(5, &ListGroupsRequest::default()).groups.len(), count + 1);
            let shards = rig.world.brokers.len();
            rig.restart();
            while rig.world.brokers.len() < shards {
                rig.restart();
            }
        }

        rig.ask(2, &DeleteGroupsRequest { groups_names: (0..count).map(|number| id(number).into()).collect() });
        assert_eq!(create(rig, count), Ok(()));
    });
}
