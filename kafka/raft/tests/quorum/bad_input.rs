//! Misbehaving peers. If these tests fail, a peer can crash this process, or a response can terminate a Kafka
//! controller.

use protocol::Reader;
use protocol::batch::{BatchBuilder, ControlRecord};
use protocol::messages::fetch::{EpochEndOffset, SnapshotId};

use crate::support::*;

const EMPTY: OffsetAndEpoch = OffsetAndEpoch { epoch: 0, offset: 0 };

#[test]
fn requests_that_are_refused() {
    let mut cluster = Cluster::new(3, 0);
    let end = cluster.on(1, Node::take_snapshot).unwrap();
    let table = [
        (1, Request::Vote(Default::default()), ErrorCode::InvalidRequest),
        (1, vote(Ballot::Vote, key(2), key(1), 0, EMPTY), ErrorCode::FencedLeaderEpoch),
        (1, vote(Ballot::Vote, key(-1), key(1), 2, end), ErrorCode::InvalidRequest),
        (1, vote(Ballot::Vote, key(2), key(1), 1, end), ErrorCode::InvalidRequest),
        (1, vote(Ballot::PreVote, key(2), key(3), 1, end), ErrorCode::InvalidVoterKey),
        (1, vote(Ballot::Vote, key(1), key(1), 2, end), ErrorCode::InvalidVoterKey),
        (1, begin_epoch(2, 0, &[]), ErrorCode::FencedLeaderEpoch),
        (1, begin_epoch(1, 2, &[]), ErrorCode::InvalidVoterKey),
        (1, fetch(key(9), 0, EMPTY, -1), ErrorCode::FencedLeaderEpoch),
        (1, fetch(key(9), 2, EMPTY, -1), ErrorCode::UnknownLeaderEpoch),
        (1, fetch(key(9), 1, OffsetAndEpoch { epoch: -1, ..end }, -1), ErrorCode::InvalidRequest),
        (1, fetch(key(9), 1, OffsetAndEpoch { epoch: 2, ..end }, -1), ErrorCode::InvalidRequest),
        (1, fetch(key(9), 1, OffsetAndEpoch { offset: -1, ..end }, -1), ErrorCode::InvalidRequest),
        (2, fetch(key(9), 1, EMPTY, -1), ErrorCode::NotLeaderOrFollower),
        (1, fetch_snapshot(1, EMPTY, 0), ErrorCode::SnapshotNotFound),
        (1, fetch_snapshot(1, end, -1), ErrorCode::PositionOutOfRange),
        (1, fetch_snapshot(1, end, i64::MAX), ErrorCode::PositionOutOfRange),
        (2, describe(), ErrorCode::NotLeaderOrFollower),
    ];
    for (id, request, expected) in table {
        assert_eq!((error_in(&cluster.round_trip(id, &request)), cluster.leader()), (expected, Some(1)), "{request:?}");
    }
}

#[test]
fn a_node_of_another_cluster_raises_one_alarm_per_peer() {
    let mut cluster = Cluster::new(2, 1);
    cluster.wipe(3).cluster_id = "another".into();
    cluster.start(3);
    cluster.run(1000);
    assert!(matches!(cluster[3].alarms[..], [Alarm::Refused(_, ErrorCode::InconsistentClusterId), _]), "one a peer");
    assert_eq!(cluster[3].quorum.log_end(), EMPTY);
}

#[test]
fn a_diverging_fetch_does_not_advance_the_high_watermark() {
    let mut cluster = Cluster::new(3, 0);
    cluster.isolate(1);
    let end_offset = cluster.on(1, |node, now| node.append(now, &[vec![1], vec![2]])).unwrap();
    cluster.run(10);
    for (epoch, offset) in [(1, end_offset + 1), (1, end_offset - 1), (0, end_offset), (1, i64::MAX)] {
        let reply = cluster.round_trip(1, &fetch(key(2), 1, OffsetAndEpoch { epoch, offset }, -1));
        assert_eq!((fetched_in(&reply).diverging_epoch.epoch, cluster[1].committed), (epoch, end_offset - 2));
    }
}

#[test]
fn no_response_would_terminate_a_kafka_controller() {
    let mut cluster = Cluster::new(3, 0);
    let end = cluster[1].quorum.log_end();
    assert_eq!(fetched_in(&cluster.round_trip(2, &fetch(key(1), 0, EMPTY, -1))).current_leader.leader_id, -1);
    assert_eq!(fetched_in(&cluster.round_trip(1, &fetch(key(9), 1, end, end.offset + 1))).high_watermark, -1);

    let reply = cluster.round_trip(1, &fetch(key(9), 1, OffsetAndEpoch { offset: 50, ..end }, 50));
    assert_eq!((error_in(&reply), fetched_in(&reply).diverging_epoch.epoch), (ErrorCode::UnknownServerError, -1));
    assert_eq!(cluster[1].alarms, [Alarm::CommittedDiverges { replica_id: 9, high_watermark: 50 }]);

    let reply = cluster.round_trip(2, &begin_epoch(3, 1, &[LISTENER]));
    assert!(matches!(reply.response(), Response::BeginQuorumEpoch(it) if it.topics[0].partitions[0].leader_id == -1));
    assert_eq!(cluster[2].alarms, [Alarm::TwoLeaders { epoch: 1, got: 3, expected: 1 }]);
}

#[test]
fn invalid_fetch_responses_leave_the_log_unchanged() {
    let control = |kind: ControlRecord, value: &[u8]| {
        let mut builder = BatchBuilder::new().control().position(3, 1);
        builder.append(0, Some(&kind.encode_key()), Some(value), &[]);
        builder.build()
    };
    let (gap, older, mut damaged) =
        (batch(4, 1, 0, &[vec![1]]), batch(3, 0, 0, &[vec![1]]), batch(3, 1, 0, &[vec![1]]));
    damaged[30] ^= 1;
    let no_voters = control(ControlRecord::KraftVoters, &[0, 0, 1, 0]);
    let future = control(ControlRecord::KraftVersion, &[0, 0, 0, 2, 0]);
    let table = [
        (fetched(&gap, |_| {}), "expected offset 3"),
        (fetched(&older, |_| {}), "epoch 1 or later"),
        (fetched(&damaged, |_| {}), "sent invalid data"),
        (fetched(&no_voters, |_| {}), "0 voters"),
        (fetched(&future, |_| {}), "kraft.version 2"),
        (fetched(&[], |it| it.diverging_epoch = EpochEndOffset { epoch: 0, end_offset: 0 }), "committed records"),
        (
            fetched(&[], |it| it.diverging_epoch = EpochEndOffset { epoch: 1, end_offset: 9 }),
            "does not match the request",
        ),
        (fetched(&[], |it| it.snapshot_id = SnapshotId { epoch: 1, end_offset: 2 }), "committed records"),
        (fetched(&[], |it| it.snapshot_id = SnapshotId { epoch: 2, end_offset: 9 }), "does not match the request"),
        (fetched(&[], |it| it.current_leader.leader_id = 2), "is reported as leader"),
        (fetched(&[], |it| it.partition_index = 1), "does not match the request"),
        (granted(1), "does not match the request"),
    ];
    for (response, why) in table {
        let mut cluster = Cluster::new(1, 1);
        let request = cluster.next_request(2, 1, ApiKey::Fetch);
        cluster.respond(2, request, response);
        assert!(cluster[2].alarms[0].to_string().contains(why), "{why}: {:?}", cluster[2].alarms);
        assert_eq!(cluster[2].quorum.log_end(), OffsetAndEpoch { epoch: 1, offset: 3 });
    }
}

#[test]
fn the_last_epoch_does_not_overflow() {
    for epoch in [i32::MAX - 1, i32::MAX] {
        let mut cluster = Cluster::new(1, 0);
        cluster.round_trip(1, &vote(Ballot::Vote, key(2), key(1), epoch, EMPTY));
        cluster.run(5000);
        cluster.on(1, |node, now| node.quorum.resign(now));
        cluster.run(5000);
        assert_eq!(cluster[1].quorum.leader().epoch, i32::MAX);
    }
}

#[test]
fn tracked_observers_and_waiting_fetches_are_bounded() {
    let mut cluster = Cluster::new(1, 0);
    let end = cluster[1].quorum.log_end();
    for id in 0..limits::REPLICAS_MAX.max(limits::WAITING_FETCHES_MAX) + 10 {
        cluster.submit(1, &fetch(key(id as i32 + 2), 1, end, end.offset));
    }
    assert_eq!(cluster.pending_requests.len(), limits::WAITING_FETCHES_MAX);
    for expected in [limits::REPLICAS_MAX, 0] {
        let reply = cluster.round_trip(1, &describe());
        let Response::DescribeQuorum(it) = reply.response() else { unreachable!() };
        assert_eq!(it.topics[0].partitions[0].observers.len(), expected);
        cluster.run(limits::OBSERVER_SILENCE_MS_MAX);
    }
}

/// Three nodes, with one message in six corrupted. They may diverge, so only the local checks of `Node` apply.
#[test]
fn garbled_messages_never_panic() {
    for seed in 0..60 {
        let Cluster { down, mut now, .. } = Cluster::formatted(i16::from(seed % 3 != 2), 2, 1);
        let start =
            |(config, files)| Node::start(now, Config { fetch_bytes_max: 200, auto_join: true, ..config }, files);
        let mut nodes: Vec<Node> = down.into_values().map(start).collect();
        let (mut random, mut requests) = (Random(seed), Vec::new());
        for turn in 0..400 {
            now.mono_ms += 25;
            let node = &mut nodes[turn % 3];
            node.quorum.handle_timeout(now);
            match random.below(60) {
                0 => node.quorum.resign(now),
                1..6 => drop(node.compact(now)),
                6..20 => drop(node.append(now, &[vec![1], vec![2]])),
                _ => {}
            }
            let mut effects: Vec<_> = drain(&mut nodes, turn % 3, now);
            while let Some((from, effect)) = effects.pop() {
                let to = match effect {
                    Effect::Send { id, to, request } => {
                        let (to, key, version) =
                            (usize::from(to.port - 1) % 3, request.key(), versions_of(request.key()).max);
                        let bytes = garble(&mut random, encoded(|w| request.encode(w, version)).unwrap());
                        let Ok(request) = Request::decode(&mut Reader::new(&bytes), key, version) else {
                            nodes[from].quorum.handle_response(now, id, Err(Failure::Unreachable));
                            effects.extend(drain(&mut nodes, from, now));
                            continue;
                        };
                        nodes[to].quorum.handle_request(now, ReplyTo(requests.len() as u64), LISTENER, &request);
                        requests.push((from, id, key, version));
                        to
                    }
                    Effect::Reply(ReplyTo(index), reply) => {
                        let (to, id, key, version) = requests[index as usize];
                        let bytes = garble(&mut random, encoded(|w| reply.encode(w, version)).unwrap());
                        let response = Response::decode(&mut Reader::new(&bytes), key, version);
                        nodes[to].quorum.handle_response(now, id, response.map_err(|_| Failure::Unreachable));
                        to
                    }
                    _ => continue,
                };
                effects.extend(drain(&mut nodes, to, now));
            }
        }
    }
}

fn drain(nodes: &mut [Node], index: usize, now: Now) -> Vec<(usize, Effect)> {
    nodes[index].drain(now).into_iter().map(|effect| (index, effect)).collect()
}

fn garble(random: &mut Random, mut bytes: Vec<u8>) -> Vec<u8> {
    if random.below(6) == 0 {
        let at = random.below(bytes.len() as u64) as usize;
        let (near, max) = ([bytes[at] ^ 1], i64::MAX.to_be_bytes());
        let with = random.pick::<&[u8]>(&[&near, &[0], &[2], &[0x80], &[0xff; 4], &max[..4], &max]);
        bytes[at..].iter_mut().zip(with).for_each(|(byte, with)| *byte = *with);
    }
    bytes
}
