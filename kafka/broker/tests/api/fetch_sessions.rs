//! Fetch sessions (KIP-227): requests and responses carry only changes. If this breaks, consumers miss partitions.

use crate::calls::{NOW_MS, encoded, with_topic, worlds, worlds_with_topic};
use broker::BrokerSettings;
use broker::testing::{FetchCall, World, body_of, produce, records};
use protocol::messages::fetch::{FetchRequest, ForgottenTopic};
use protocol::messages::keys::ApiKey;
use protocol::{ErrorCode, Uuid};

const ALL: [(&str, Uuid, i32, i64); 3] = [("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 1, 0), ("t", Uuid::ZERO, 2, 0)];

/// Fetches in a session. Returns the error code, the session id, and each returned partition with its batch count.
fn session_fetch(
    world: &mut World,
    session: (i32, i32),
    parts: &[(&str, Uuid, i32, i64)],
) -> (ErrorCode, i32, Vec<(i32, usize)>) {
    let call = FetchCall { session, ..FetchCall::default() };
    let conn = world.connect(0);
    let (code, id, parts) = call.run(world, conn, parts);
    (code, id, parts.into_iter().map(|part| (part.partition, part.batches.len())).collect())
}

#[test]
fn an_incremental_fetch_returns_only_changes() {
    for (mut world, producer, _) in worlds_with_topic(3) {
        let (code, id, returned) = session_fetch(&mut world, (0, 0), &ALL);
        assert_eq!((code, returned), (ErrorCode::None, vec![(0, 0), (1, 0), (2, 0)]));
        assert!(id > 0);
        assert_eq!(session_fetch(&mut world, (id, 1), &[]), (ErrorCode::None, id, vec![]));
        produce(&mut world, producer, &[("t", 1, &records(NOW_MS, &["a"]))]);
        assert_eq!(session_fetch(&mut world, (id, 2), &[]), (ErrorCode::None, id, vec![(1, 1)]));
        assert_eq!(session_fetch(&mut world, (id, 3), &[("t", Uuid::ZERO, 1, 1)]), (ErrorCode::None, id, vec![]));
        assert_eq!(
            session_fetch(&mut world, (id, 4), &[("t", Uuid::ZERO, 1, 5)]).2,
            [(1, 0)],
            "out of range is reported"
        );
        assert_eq!(session_fetch(&mut world, (id, 5), &[("t", Uuid::ZERO, 1, 1)]).2, [(1, 0)], "and its end, too");
        assert_eq!(session_fetch(&mut world, (id, 6), &[]).2, []);
    }
}

#[test]
fn wrong_ids_and_epochs() {
    for mut world in worlds() {
        world.topic("t", 3, &[]);
        let (_, id, _) = session_fetch(&mut world, (0, 0), &ALL);
        assert_eq!(session_fetch(&mut world, (id, 2), &[]), (ErrorCode::InvalidFetchSessionEpoch, 0, vec![]));
        assert_eq!(session_fetch(&mut world, (id + 1, 1), &[]), (ErrorCode::FetchSessionIdNotFound, 0, vec![]));
        assert_eq!(session_fetch(&mut world, (id, -1), &ALL).1, 0, "the last fetch closes the session");
        assert_eq!(session_fetch(&mut world, (id, 1), &[]), (ErrorCode::FetchSessionIdNotFound, 0, vec![]));
    }
}

#[test]
fn another_shard_does_not_know_the_session() {
    let mut world = World::new(3, 5);
    world.topic("t", 3, &[]);
    let (_, id, _) = session_fetch(&mut world, (0, 0), &ALL);
    let elsewhere = world.connect(2);
    let call = FetchCall { session: (id, 1), ..FetchCall::default() };
    assert_eq!(call.run(&mut world, elsewhere, &[]).0, ErrorCode::FetchSessionIdNotFound);
}

#[test]
fn topics_are_forgotten_by_id() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        let call = FetchCall { version: 15, session: (0, 0), ..FetchCall::default() };
        let session_id = call.run(&mut world, conn, &[("", id, 0, 0), ("", id, 1, 0)]).1;
        produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &["a"])), ("t", 1, &records(NOW_MS, &["a"]))]);
        let request = FetchRequest {
            session_id,
            session_epoch: 1,
            forgotten_topics_data: vec![ForgottenTopic { topic: "".into(), topic_id: id, partitions: vec![0] }],
            ..FetchRequest::default()
        };
        let outcome = world.ask(conn, encoded(15, &request));
        let returned: Vec<_> = call.read(&outcome).2.iter().map(|part| part.partition).collect();
        assert_eq!(returned, [1]);
        assert!(!body_of(&outcome, ApiKey::Fetch, 15).is_empty());
    }
}

#[test]
fn a_topic_that_comes_later_is_found_by_the_session() {
    for mut world in worlds() {
        let (_, id, returned) = session_fetch(&mut world, (0, 0), &ALL[..1]);
        assert_eq!(returned, [(0, 0)]);
        assert_eq!(session_fetch(&mut world, (id, 1), &[]).2, [(0, 0)], "an error is reported in every response");
        world.topic("t", 1, &[]);
        assert_eq!(session_fetch(&mut world, (id, 2), &[]).2, [(0, 0)]);
        assert_eq!(session_fetch(&mut world, (id, 3), &[]).2, []);
    }
}

#[test]
fn without_slots_there_are_no_sessions() {
    let mut world = World::with(1, 1, BrokerSettings { fetch_session_slots: 0, ..BrokerSettings::default() });
    world.topic("t", 3, &[]);
    assert_eq!(session_fetch(&mut world, (0, 0), &ALL), (ErrorCode::None, 0, vec![(0, 0), (1, 0), (2, 0)]));
}

#[test]
fn partitions_rotate_when_the_response_is_full() {
    let (mut world, conn, _) = with_topic(World::new(1, 1), 3);
    let set = records(NOW_MS, &["x".repeat(900).as_str()]);
    produce(&mut world, conn, &[("t", 0, &set), ("t", 1, &set), ("t", 2, &set)]);
    let call = |session| FetchCall { session, max_bytes: 500, ..FetchCall::default() };
    let id = call((0, 0)).run(&mut world, conn, &ALL).1;
    let mut served = Vec::new();
    for epoch in 1..=3 {
        let parts = call((id, epoch)).run(&mut world, conn, &[]).2;
        served.extend(parts.iter().filter(|part| !part.batches.is_empty()).map(|part| part.partition));
    }
    assert_eq!(served, [1, 2, 0]);
}

/// An incremental fetch can name a new partition, and the response then includes it.
#[test]
fn a_partition_may_be_added_to_a_session() {
    for mut world in worlds() {
        world.topic("t", 3, &[]);
        let (_, id, _) = session_fetch(&mut world, (0, 0), &ALL[..1]);
        let request = FetchRequest { session_id: id, session_epoch: 1, ..requests::fetch_many([("t", 2, 0)], 1000) };
        let conn = world.connect(0);
        let call = FetchCall { session: (id, 1), ..FetchCall::default() };
        let outcome = world.ask(conn, encoded(12, &request));
        let returned: Vec<_> = call.read(&outcome).2.iter().map(|part| part.partition).collect();
        assert_eq!(returned, [2]);
    }
}
