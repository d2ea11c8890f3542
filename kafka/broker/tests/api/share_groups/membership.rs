//! Heartbeats, and the initialization of share state.

use super::calls::*;
use protocol::ErrorCode;
use protocol::messages::*;

/// KAFKA-19204.
#[test]
fn members_that_join_at_once_initialize_each_partition_once() {
    each_rig(&[("group.share.max.size", "10")], |rig| {
        (0..10).for_each(|member| _ = rig.send(1, &heartbeat_request(&member.to_string(), 0)));
        settle(rig);

        let mut members_of = [0; 2];
        for member in 0..10 {
            let (epoch, partitions) = heartbeat(rig, &member.to_string(), 2 + member).unwrap();
            assert_eq!((epoch, partitions.len()), (12, 1));
            members_of[partitions[0] as usize] += 1;
        }
        assert_eq!((members_of, &*state_records(rig)), ([5, 5], "SS"));
        assert_eq!(heartbeat(rig, "late", 0), Err(ErrorCode::GroupMaxSizeReached));
    });
}

#[test]
fn a_member_keeps_its_assignment_over_a_restart_until_its_session_ends() {
    each_rig(&[], |rig| {
        assert_eq!(rig.ask(1, &heartbeat_request("a", 0)).heartbeat_interval_ms, 500);
        settle(rig);
        assert_eq!(heartbeat(rig, "a", 2), Ok((3, vec![0, 1])));
        let before = describe(rig);

        rig.restart();
        assert_eq!(describe(rig), before);
        for (epoch, has_assignment) in [(2, true), (3, false)] {
            let request = ShareGroupHeartbeatRequest { subscribed_topic_names: None, ..heartbeat_request("a", epoch) };
            let response = rig.ask(1, &request);
            assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (3, 5_000));
            assert_eq!(response.assignment.is_some(), has_assignment);
        }
        assert_eq!(heartbeat(rig, "a", 4), Err(ErrorCode::FencedMemberEpoch));
        assert_eq!(heartbeat(rig, "a", 0), Ok((3, vec![0, 1])));

        rig.restart();
        rig.world.advance(45_000);
        rig.restart();
        assert_eq!(heartbeat(rig, "a", 3), Err(ErrorCode::UnknownMemberId));
        let group = describe(rig);
        assert_eq!((&*group.group_state, group.group_epoch, group.assignment_epoch), ("Empty", 4, 4));
    });
}

#[test]
fn an_initialization_completes_after_a_crash_at_any_step() {
    for flushes in 0..3 {
        each_group(&[], |rig| {
            rig.world.flushes = false;
            rig.send(1, &heartbeat_request("a", 0));
            (0..flushes).for_each(|_| rig.flush());
            rig.restart();

            let (epoch, partitions) = heartbeat(rig, "a", 0).unwrap();
            assert_eq!(partitions, [0], "only initialized partitions are assigned");
            assert_eq!(heartbeat(rig, "a", epoch).unwrap().1, [0, 1]);
            assert_eq!(offsets(rig), [(0, 0); 2]);
        });
    }
}

#[test]
fn a_slow_initialization_costs_no_second_assignment_interval() {
    each_rig(&[("group.share.assignment.interval.ms", "1000")], |rig| {
        rig.world.flushes = false;
        for member in ["a", "b"] {
            rig.send(1, &heartbeat_request(member, 0));
        }
        rig.world.run();
        rig.world.advance(1_000);

        rig.world.flushes = true;
        settle(rig);
        assert_eq!(heartbeat(rig, "a", 2), Ok((3, vec![0])));
    });
}

/// KAFKA-20742.
#[test]
fn an_added_partition_starts_at_zero_unlike_a_resumed_initialization() {
    each_rig(&[], |rig| {
        heartbeat(rig, "a", 0).unwrap();
        rig.restart();
        heartbeat(rig, "a", 0).unwrap();
        settle(rig);

        let topics = vec![create_partitions::CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }];
        rig.ask(3, &CreatePartitionsRequest { topics, timeout_ms: 1_000, validate_only: false });
        heartbeat(rig, "a", 0).unwrap();
        assert_eq!(offsets(rig), [(-1, -1), (-1, -1), (0, 0)]);
    });
}

#[test]
fn a_recreated_topic_starts_without_state() {
    each_group(&[], |rig| {
        let (epoch, _) = heartbeat(rig, "a", 0).unwrap();
        rig.ask(5, &DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1_000, ..Default::default() });
        assert_eq!(state_records(rig), "SSTT");

        rig.create("t");
        assert_eq!(heartbeat(rig, "a", epoch), Ok((epoch + 1, vec![])));
        assert_eq!(heartbeat(rig, "a", epoch + 1), Ok((epoch + 2, vec![0, 1])));
        assert_eq!(offsets(rig), [(-1, -1); 2]);
    });
}

#[test]
fn invalid_heartbeats_create_no_group() {
    each_rig(&[], |rig| {
        let (join, long) = (|| heartbeat_request("a", 0), "x".repeat(30_000));
        for request in [
            heartbeat_request("", 0),
            heartbeat_request(&long[..37], 0),
            heartbeat_request("a", -2),
            ShareGroupHeartbeatRequest { group_id: " ".into(), ..join() },
            ShareGroupHeartbeatRequest { rack_id: Some("".into()), ..join() },
            ShareGroupHeartbeatRequest { subscribed_topic_names: Some(vec![]), ..join() },
            ShareGroupHeartbeatRequest {
                subscribed_topic_names: Some((0..40).map(|n| long[n..].into()).collect()),
                ..join()
            },
        ] {
            assert_eq!(result_of(rig.ask(1, &request).error_code), Err(ErrorCode::InvalidRequest));
        }
        assert_eq!(heartbeat(rig, "a", 1), Err(ErrorCode::GroupIdNotFound));
        assert_eq!(rig.ask(5, &ListGroupsRequest::default()).groups, []);
    });
}

#[test]
fn a_group_of_another_type_is_not_converted() {
    each_rig(&[], |rig| {
        rig.ask(9, &requests::offset_commit(GROUP, "t", 0, 0));
        assert_eq!(heartbeat(rig, "a", 0), Err(ErrorCode::GroupIdNotFound));
        assert_eq!(alter(rig, 0, 0), Err(ErrorCode::GroupIdNotFound));
    });
}
