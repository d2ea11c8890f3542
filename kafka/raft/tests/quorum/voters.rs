//! Adding, removing and updating voters. If these tests fail, two majorities may not overlap, or none can be reached.

use crate::support::*;

fn count_of(cluster: &Cluster, key: ApiKey) -> usize {
    cluster.sent.iter().filter(|sent| sent.request.key() == key).count()
}

#[test]
fn an_addition_is_committed_by_the_new_set_and_no_change_overtakes_it() {
    let mut cluster = Cluster::new(1, 2);
    cluster.run(5000);
    cluster.stalls.insert(2, |_| true);
    let Request::AddRaftVoter(mut add) = add_voter(key(2)) else { unreachable!() };
    add.timeout_ms = 100;
    assert_eq!(error_in(&cluster.round_trip(1, &Request::AddRaftVoter(add))), ErrorCode::RequestTimedOut);
    assert_eq!(error_in(&cluster.round_trip(1, &add_voter(key(3)))), ErrorCode::RequestTimedOut);
    assert_eq!(cluster.voter_ids(1), [1, 2]);
    cluster.heal();
    cluster.settle();
    assert_eq!(error_in(&cluster.round_trip(1, &add_voter(key(3)))), ErrorCode::None);
}

#[test]
fn changes_that_are_refused() {
    let mut cluster = Cluster::new(1, 1);
    let table = [
        (2, add_voter(key(2)), ErrorCode::NotLeaderOrFollower),
        (1, add_voter(ReplicaKey { id: 1, ..key(9) }), ErrorCode::DuplicateVoter),
        (1, add_voter(ReplicaKey { id: 2, ..key(0) }), ErrorCode::InvalidRequest),
        (1, add_voter_at(key(2), &Address::default()), ErrorCode::InvalidRequest),
        (1, add_voter_at(key(2), &Address { host: "node".into(), port: 1 }), ErrorCode::InvalidRequest),
        (1, add_voter_at(key(2), &Address { host: "node".into(), port: 99 }), ErrorCode::RequestTimedOut),
        (1, add_voter(ReplicaKey { id: 2, ..key(9) }), ErrorCode::RequestTimedOut),
        (1, remove_voter(key(2)), ErrorCode::VoterNotFound),
        (1, remove_voter(key(1)), ErrorCode::VoterNotFound),
    ];
    for (id, request, expected) in table {
        assert_eq!(
            (error_in(&cluster.round_trip(id, &request)), cluster.voter_ids(1)),
            (expected, vec![1]),
            "{request:?}"
        );
    }
}

#[test]
fn a_voter_that_lost_its_disk_does_not_vote_and_can_replace_its_entry() {
    let mut cluster = Cluster::new(3, 0);
    cluster.crash(3);
    cluster.append(1).unwrap();
    cluster.settle();
    cluster.crash(1);
    cluster.wipe(2).auto_join = true;
    cluster.start(2);
    cluster.start(3);
    cluster.run(6000);
    assert_eq!(cluster[3].quorum.leader().epoch, 1);
    cluster.heal();
    cluster.until(|it| it[3].quorum.voters().contains(it[2].config.local));
}

#[test]
fn a_reformatted_voter_does_not_elect_a_stale_one() {
    let mut cluster = Cluster::new(3, 0);
    cluster.crash(2);
    cluster.append(1).unwrap();
    cluster.settle();
    cluster.crash(1);
    let voters = cluster[3].quorum.voters().clone();
    cluster.kill(3).1 = Files::formatted(&voters);
    cluster.start(2);
    cluster.start(3);
    cluster.run(20_000);
    assert_eq!(cluster.leader(), None);
    cluster.heal();
    assert_eq!(cluster.settle(), 1);
}

#[test]
fn a_removal_waits_until_a_majority_of_the_remaining_voters_has_records() {
    let mut cluster = Cluster::formatted(1, 3, 0);
    cluster.start(1);
    cluster.until(|it| it[1].quorum.state() != State::Unattached);
    cluster.start(2);
    let leader = cluster.settle();
    for id in [1, 2] {
        assert_eq!(error_in(&cluster.round_trip(leader, &remove_voter(key(id)))), ErrorCode::RequestTimedOut);
        assert_eq!(cluster.voter_ids(leader), [1, 2, 3]);
    }

    cluster.start(3);
    cluster.settle();
    cluster.run(100);
    assert_eq!(error_in(&cluster.round_trip(leader, &remove_voter(key(2)))), ErrorCode::None);
}

#[test]
fn two_voters_make_progress_when_only_the_removed_one_knows_of_its_removal() {
    let mut cluster = Cluster::new(2, 0);
    cluster.isolate(1);
    cluster.submit(1, &remove_voter(key(1)));
    cluster.run(5000);
    cluster.heal();
    assert_eq!((cluster.settle(), cluster.voter_ids(2)), (2, vec![2]));
}

#[test]
fn static_voters_change_only_after_an_upgrade() {
    let mut cluster = Cluster::formatted(0, 3, 0).led_by_first();
    let upgrade = |node: &mut Node, now| node.quorum.upgrade_kraft_version(now).map(drop).map_err(|it| it.0);
    assert_eq!(cluster.on(1, upgrade), Err(ErrorCode::InvalidUpdateVersion));
    assert_eq!(error_in(&cluster.round_trip(1, &remove_voter(key(3)))), ErrorCode::UnsupportedVersion);
    cluster.run(5000);
    assert_eq!((cluster.on(1, upgrade), count_of(&cluster, ApiKey::UpdateRaftVoter)), (Ok(()), 2));
    assert_eq!(cluster.settle(), 1);
    assert!(cluster[2].quorum.voters().iter().map(|voter| voter.key).eq((1..=3).map(key)));
    assert_eq!(
        error_in(&cluster.round_trip(1, &remove_voter(ReplicaKey { id: 3, ..key(9) }))),
        ErrorCode::VoterNotFound
    );
    assert_eq!(error_in(&cluster.round_trip(1, &remove_voter(key(3)))), ErrorCode::None);
}

#[test]
fn kafka_16530_16531_a_leader_that_removes_itself_does_not_count_itself() {
    let mut cluster = Cluster::new(3, 0);
    let committed = cluster[1].committed;
    cluster.crash(3);
    cluster.submit(1, &remove_voter(key(1)));
    let ms = cluster.until(|it| it[1].quorum.state() == State::Resigned);
    assert!((2400..=3010).contains(&ms) && cluster[1].committed == committed, "{ms}");
}

#[test]
fn kafka_17608_a_removed_leader_resigns_and_becomes_an_observer() {
    let mut cluster = Cluster::new(3, 0);
    assert_eq!(error_in(&cluster.round_trip(1, &remove_voter(key(1)))), ErrorCode::None);
    assert!(cluster.until(|it| it.leader().is_some_and(|id| id != 1)) < 50);
    cluster.settle();
    assert_eq!((cluster[1].quorum.state(), cluster.voter_ids(1)), (State::Follower, vec![2, 3]));
}

#[test]
fn kafka_17604_describe_lists_an_added_voter_with_its_endpoints() {
    let mut cluster = Cluster::new(1, 2);
    cluster.run(10);
    cluster.round_trip(1, &add_voter(key(2)));
    cluster.run(100);
    let reply = cluster.round_trip(1, &describe());
    let Response::DescribeQuorum(it) = reply.response() else { unreachable!() };
    assert!(it.nodes.iter().map(|node| (node.node_id, node.listeners[0].port)).eq([(1, 1), (2, 2)]));
    let (partition, end) = (&it.topics[0].partitions[0], cluster[1].committed);
    assert!(partition.current_voters.iter().map(|it| (it.replica_id, it.log_end_offset)).eq([(1, end), (2, end)]));
    assert!(partition.observers.iter().map(|it| (it.replica_id, it.log_end_offset)).eq([(3, end)]));
    assert!(
        partition.high_watermark == end && partition.observers[0].last_caught_up_timestamp > cluster.now.wall_ms - 200
    );
    assert!((0..=2).all(|version| encoded(|w| reply.encode(w, version)).is_some()));
}

#[test]
fn kafka_17426_a_voter_is_its_id_and_its_directory() {
    let mut cluster = Cluster::new(3, 0);
    let copy = ReplicaKey { id: 4, ..key(2) };
    assert_eq!(error_in(&cluster.round_trip(1, &add_voter(copy))), ErrorCode::DuplicateVoter);
    cluster.isolate(1);
    let end_offset = cluster.append(1).unwrap();
    for stranger in [copy, ReplicaKey { id: 2, ..key(4) }] {
        cluster.submit(1, &fetch(stranger, 1, cluster[1].quorum.log_end(), -1));
    }
    cluster.run(100);
    assert!(cluster[1].committed < end_offset);
}

#[test]
fn kafka_17751_an_up_to_date_entry_causes_no_requests() {
    let mut cluster = Cluster::new(3, 0);
    let sent_count = cluster.sent.len();
    cluster.run(10_000);
    assert!(cluster.sent.len() - sent_count <= 2 * 21 && count_of(&cluster, ApiKey::UpdateRaftVoter) == 0);
}

#[test]
fn kafka_19850_a_removed_voter_does_not_join_again() {
    let mut cluster = Cluster::new(1, 1);
    cluster.kill(2).0.auto_join = true;
    cluster.start(2);
    cluster.until(|it| it.voter_ids(1) == [1, 2]);
    cluster.settle();
    cluster.round_trip(1, &remove_voter(key(2)));
    cluster.run(10_000);
    assert_eq!(cluster.voter_ids(1), [1]);
}

#[test]
fn kafka_20661_only_a_reachable_endpoint_enters_the_voter_set() {
    let mut cluster = Cluster::new(3, 0);
    let renamed = Endpoints::new([(LISTENER, "renamed", 3)]).unwrap();
    let cases = [(endpoints(99), endpoints(3)), (endpoints(1), endpoints(3)), (renamed.clone(), renamed)];
    for (advertised, expected) in cases {
        cluster.kill(3).0.endpoints = advertised.clone();
        cluster.start(3);
        cluster.run(3000);
        assert_eq!(cluster[2].quorum.voters().by_id(3).unwrap().endpoints, expected);
        assert_eq!(cluster.on(3, |node, _| node.alarms.pop()).is_some(), advertised == endpoints(1));
    }
}

#[test]
fn a_leader_updates_its_own_entry() {
    let mut cluster = Cluster::new(1, 1);
    cluster.kill(1).0.endpoints = Endpoints::new([(LISTENER, "renamed", 1)]).unwrap();
    cluster.start(1);
    cluster.until(|it| it[2].quorum.voters().by_id(1).unwrap().endpoints == it[1].config.endpoints);
}
