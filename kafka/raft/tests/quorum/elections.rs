//! Leader elections. If these tests fail, an epoch has two leaders, or a healthy quorum has none.

use crate::support::*;

#[test]
fn a_lone_voter_leads_without_a_timeout() {
    let mut cluster = Cluster::formatted(1, 1, 0);
    for epoch in 1..=2 {
        cluster.start(1);
        assert!(cluster.until(|it| it[1].leads()) < 10);
        assert_eq!((cluster[1].quorum.leader().epoch, cluster[1].quorum.deadline_ms()), (epoch, None));
        cluster.crash(1);
    }
}

#[test]
fn a_vote_is_durable_before_its_response_and_survives_a_crash() {
    let mut cluster = Cluster::new(3, 0);
    let end = cluster[3].quorum.log_end();
    let from = |candidate| vote(Ballot::Vote, candidate, key(3), 2, end);
    cluster.isolate(3);
    cluster.round_trip(3, &vote(Ballot::PreVote, key(2), key(3), 2, end));
    cluster.stalls.insert(3, |_| true);
    let reply_to = cluster.submit(3, &from(key(2)));
    cluster.run(300);
    assert!(cluster.replies.is_empty());
    cluster.stalls.clear();
    cluster.until(|it| it.replies.get(&reply_to).is_some_and(is_granted));
    cluster.crash(3);
    cluster.start(3);
    assert!(!is_granted(&cluster.round_trip(3, &from(key(1)))));
    assert!(!is_granted(&cluster.round_trip(3, &from(ReplicaKey { id: 2, ..key(9) }))));
    assert!(is_granted(&cluster.round_trip(3, &from(key(2)))));
}

#[test]
fn only_a_log_that_is_up_to_date_gets_a_vote() {
    for (epoch, more, expected) in [(1, -1, false), (0, 9, false), (1, 0, true), (2, -1, true)] {
        let mut cluster = Cluster::new(3, 0);
        let end = OffsetAndEpoch { epoch, offset: cluster[3].committed + more };
        for ballot in [Ballot::PreVote, Ballot::Vote] {
            assert_eq!(is_granted(&cluster.round_trip(3, &vote(ballot, key(2), key(3), 3, end))), expected, "{end:?}");
        }
    }
}

#[test]
fn a_voter_cut_off_from_the_leader_does_not_depose_it() {
    let mut cluster = Cluster::new(3, 0);
    cluster.cuts.insert((1, 3));
    cluster.run(10_000);
    cluster.heal();
    assert_eq!((cluster.settle(), cluster[3].quorum.leader().epoch), (1, 1));
}

#[test]
fn the_epoch_comes_from_the_log_if_quorum_state_is_older() {
    let mut cluster = Cluster::new(3, 0);
    cluster.kill(2).1.state = QuorumState::default();
    cluster.start(2);
    assert_eq!((cluster[2].quorum.state(), cluster[2].quorum.leader().epoch), (State::Unattached, 1));
}

#[test]
fn static_voters_work_in_the_oldest_versions() {
    let mut cluster = Cluster::formatted(0, 3, 1);
    cluster.version = |key| versions_of(key).min;
    cluster.heal();
    let first = cluster.settle();
    cluster.on(first, |node, now| node.quorum.resign(now));
    assert!(cluster.until(|it| it.leader().is_some_and(|id| id != first)) < 100);
}

#[test]
fn kafka_10527_a_leader_that_restarts_does_not_lead_its_epoch_again() {
    let mut cluster = Cluster::new(3, 0);
    cluster.run(10);
    cluster.stalls.insert(1, |op| *op == DiskOp::Flush);
    let end_offset = cluster.append(1).unwrap();
    cluster.until(|it| it[2].files.durable_offset == end_offset);
    cluster.crash(1);
    cluster.start(1);
    assert!(cluster[1].quorum.log_end().offset < end_offset);
    assert_eq!((cluster[1].quorum.state(), cluster.append(1)), (State::Resigned, Err(AppendError::NotLeader(1))));
    assert_ne!(cluster.settle(), 1);
}

#[test]
fn kafka_15489_a_leader_without_its_majority_resigns() {
    let mut cluster = Cluster::new(3, 2);
    cluster.crash(2);
    cluster.run(5000);
    assert!(cluster[1].leads());
    cluster.crash(3);
    let ms = cluster.until(|it| it[1].quorum.state() == State::Resigned);
    assert!((2400..=3010).contains(&ms), "{ms}");
}

#[test]
fn kafka_16144_a_lone_voter_never_resigns() {
    let mut cluster = Cluster::new(1, 1);
    cluster.run(10_000);
    assert_eq!(cluster[1].quorum.leader(), LeaderAndEpoch { leader_id: Some(1), epoch: 1 });
}

fn leader_whose_host_lags() -> Cluster {
    let mut cluster = Cluster::formatted(1, 1, 0);
    cluster.start(1);
    cluster.on(1, |node, _| node.lags = true);
    cluster.until(|it| it[1].committed > 0);
    cluster
}

#[test]
fn kafka_15345_a_leader_is_announced_only_after_its_host_has_caught_up() {
    let mut cluster = leader_whose_host_lags();
    assert_eq!((cluster.leader(), cluster.append(1)), (None, Err(AppendError::NotLeader(1))));
    cluster.on(1, |node, now| node.quorum.handle_applied(now, node.committed));
    assert!(cluster[1].leads());
}

#[test]
fn kafka_17333_a_resigned_leader_is_not_announced() {
    let mut cluster = leader_whose_host_lags();
    cluster.on(1, |node, now| node.quorum.resign(now));
    cluster.on(1, |node, now| node.quorum.handle_applied(now, node.committed));
    assert_eq!(cluster.leader(), None);
}

#[test]
fn kafka_17067_only_voters_become_candidates() {
    let mut cluster = Cluster::new(1, 1);
    cluster.crash(1);
    cluster.run(8000);
    assert!(cluster.sent.iter().all(|sent| sent.request.key() == ApiKey::Fetch));
}

#[test]
fn kafka_16927_a_leader_gains_endpoints_within_its_epoch() {
    let mut cluster = Cluster::new(3, 0);
    cluster.round_trip(2, &begin_epoch(1, 1, &[LISTENER, "SECURE"]));
    let effect = cluster.on(2, |node, now| {
        node.quorum.handle_request(now, ReplyTo(0), "SECURE", &fetch(key(9), 0, OffsetAndEpoch::default(), -1));
        node.quorum.poll_effect()
    });
    let Some(Effect::Reply(_, reply)) = effect else { panic!("{effect:?}") };
    assert!(matches!(reply.response(), Response::Fetch(it) if it.node_endpoints[0].port == 1));
}

#[test]
fn kafka_20895_a_graceful_shutdown_elects_the_most_up_to_date_voter_in_one_epoch() {
    let mut cluster = Cluster::new(5, 0);
    for id in 2..5 {
        cluster.stalls.insert(id, |op| *op == DiskOp::Flush);
    }
    cluster.append(1).unwrap();
    cluster.run(50);
    cluster.on(1, |node, now| node.quorum.shut_down(now));
    assert!(cluster.until(|it| it[5].quorum.state() == State::Candidate) < 10);
    assert!(!cluster[1].stopped);
    cluster.stalls.clear();
    assert!(cluster.until(|it| it[5].leads() && it[1].stopped) < 100);
    assert_eq!(cluster[5].quorum.leader().epoch, 2);
}

#[test]
fn a_late_fetch_response_does_not_revive_a_resigned_leader() {
    let mut cluster = Cluster::new(3, 0);
    cluster.crash(2);
    let late = cluster.next_request(3, 1, ApiKey::Fetch);
    cluster.cuts.insert((3, 1));
    cluster.on(1, |node, now| node.quorum.resign(now));
    cluster.run(10);
    cluster.respond(3, late, fetched(&[], |_| {}));
    assert_eq!(
        cluster.until(|it| it[3].quorum.state() == State::Prospective),
        491,
        "second in line: 500 ms after the news"
    );
}

#[test]
fn a_leader_without_a_successor_still_shuts_down() {
    let mut cluster = Cluster::new(3, 0);
    cluster.isolate(1);
    cluster.on(1, |node, now| node.quorum.shut_down(now));
    assert_eq!(cluster.until(|it| it[1].stopped), 2000);
}

#[test]
fn a_vote_request_names_its_receiver() {
    let cluster = Cluster::new(3, 0);
    for sent in &cluster.sent {
        if let Request::Vote(it) = &sent.request {
            let directory_id = it.topics[0].partitions[0].voter_directory_id;
            assert_eq!(ReplicaKey { id: it.voter_id, directory_id }, key(sent.to));
        }
    }
}

#[test]
fn a_late_pre_vote_is_not_counted_and_a_candidacy_survives_a_restart() {
    let mut cluster = Cluster::formatted(1, 3, 0);
    cluster.isolate(1);
    cluster.start(1);
    let (first, late) = (cluster.next_request(1, 2, ApiKey::Vote), cluster.sent.last().unwrap().id);
    cluster.respond(1, first, granted(0));
    cluster.respond(1, late, granted(1));
    cluster.run(10);
    assert_eq!(cluster[1].quorum.state(), State::Candidate);
    cluster.crash(1);
    cluster.start(1);
    assert_eq!((cluster[1].quorum.state(), cluster[1].quorum.leader().epoch), (State::Candidate, 1));
}

#[test]
fn quorum_state_is_written_as_kafka_writes_it() {
    let voters = Cluster::new(2, 0)[1].quorum.voters().clone();
    let state = QuorumState { epoch: 3, leader_id: Some(1), voted: None };
    let texts = [
        r#"{"clusterId":"","leaderId":1,"leaderEpoch":3,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1},{"voterId":2}],"data_version":0}"#,
        r#"{"leaderId":1,"leaderEpoch":3,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#,
    ];
    for (version, text) in (0..).zip(texts) {
        assert_eq!((state.text(version, &voters), text.parse().unwrap()), (text.to_owned(), state));
    }
    for (from, to, why) in [
        ("}", "", "not valid JSON"),
        (":3", ":-3", "leaderEpoch"),
        (":1}", ":2}", "data_version 2"),
        ("AA", "A", "Directory"),
    ] {
        assert!(texts[1].replace(from, to).parse::<QuorumState>().unwrap_err().to_string().contains(why), "{why}");
    }
}

#[test]
fn disks_that_are_slower_than_the_election_timeout_still_get_a_leader() {
    let mut cluster = Cluster::formatted(1, 3, 0);
    cluster.disk_ms_max = 800;
    cluster.down.values_mut().for_each(|(config, _)| config.timeouts.election_ms = 5);
    (1..=2).for_each(|id| cluster.start(id));
    cluster.until(|it| it.leader().is_some());
}

#[test]
fn a_refused_connection_shortens_the_fetch_timeout() {
    let mut cluster = Cluster::new(3, 0);
    cluster.run(1000);
    let fetch = cluster.next_request(2, 1, ApiKey::Fetch);
    cluster.crash(1);
    cluster.on(2, |node, now| node.quorum.handle_response(now, fetch, Err(Failure::Refused)));
    let ms = cluster.until(|it| it[2].quorum.state() == State::Prospective);
    assert!(ms < 100, "{ms}");
}

#[test]
fn followers_that_time_out_together_do_not_split_the_vote() {
    let mut cluster = Cluster::new(3, 0);
    let mut wasted_epochs = 0;
    for _ in 0..50 {
        let old = cluster.settle();
        cluster.delay_ms_max = 10;
        cluster.append(old).unwrap();
        cluster.run(200);
        let epoch = cluster[old].quorum.leader().epoch;

        cluster.isolate(old);
        cluster.until(|it| (1..=3).any(|id| id != old && it[id].quorum.state() == State::Leader));
        wasted_epochs += (1..=3).map(|id| cluster[id].quorum.leader().epoch).max().unwrap() - epoch - 1;
        cluster.heal();
    }
    assert_eq!(wasted_epochs, 0);
}

#[test]
fn an_unresponsive_node_delays_leader_discovery_by_at_most_the_fetch_timeout() {
    let mut cluster = Cluster::formatted(1, 3, 1);
    let timeouts = Timeouts { fetch_ms: 1_000, request_ms: 30_000, ..Timeouts::default() };
    cluster.down.values_mut().for_each(|(config, _)| config.timeouts = timeouts);
    let mut cluster = cluster.led_by_first();
    cluster.isolate(4);
    cluster.until(|it| it[4].quorum.state() == State::Unattached);

    let seen = cluster.sent.len();
    let has_tried = |it: &Cluster, voter: i32| it.sent[seen..].iter().any(|sent| (sent.from, sent.to) == (4, voter));
    let ms = cluster.until(|it| (1..=3).all(|voter| has_tried(it, voter)));
    assert!(ms <= 3 * (timeouts.fetch_ms + timeouts.retry_backoff_ms), "{ms}");
}

#[test]
fn self_formatted_voters_bootstrap_only_unanimously() {
    let mut cluster = Cluster::formatted(0, 3, 0);
    cluster.down.values_mut().for_each(|(config, _)| config.founds_unanimously = true);
    (1..=2).for_each(|id| cluster.start(id));
    cluster.run(10_000);
    assert_eq!(cluster.leader(), None);
    cluster.start(3);
    let leader = cluster.settle();
    cluster.crash(leader);
    cluster.until(|it| it.leader().is_some());
}

/// Three voters with the broker's default timeouts, led by node 1.
fn with_short_timeouts() -> Cluster {
    let mut cluster = Cluster::formatted(1, 3, 0);
    for (config, _) in cluster.down.values_mut() {
        (config.timeouts.election_ms, config.timeouts.fetch_ms) = (250, 1_000);
    }
    cluster.led_by_first()
}

#[test]
fn slow_disks_keep_their_leader_and_elect_a_successor() {
    for ms in [300, 700, 2_000] {
        let mut cluster = with_short_timeouts();
        cluster.flush_ms.extend([(1, ms), (2, ms), (3, ms)]);
        for _ in 0..3 {
            cluster.append(1).unwrap();
            cluster.settle();
        }
        assert_eq!(cluster[1].quorum.leader().epoch, 1, "{ms} ms per flush");

        cluster.crash(1);
        cluster.settle();
    }
}

#[test]
fn a_fast_candidate_backs_off_until_a_slow_voter_has_responded() {
    let mut cluster = with_short_timeouts();
    cluster.flush_ms.insert(3, 1_500);
    cluster.crash(1);
    cluster.settle();
}

#[test]
fn timeouts_are_as_configured_once_the_disk_is_fast_again() {
    let mut cluster = with_short_timeouts();
    let mut extension_after = |ms| {
        cluster.on(2, |node, now| {
            node.quorum.handle_flush_latency(now, ms);
            node.quorum.timeout_extension_ms()
        })
    };
    assert_eq!([50, 400, 5, 5, 5].map(&mut extension_after), [0, 2_800, 1_200, 400, 0]);
}
