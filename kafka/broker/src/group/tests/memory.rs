//! The memory limit for the metadata of all members. A bug here lets any client exhaust the broker's memory with large
//! subscriptions, or locks members out permanently.

use super::consumers::Beat;
use super::*;
use crate::group::consumer::heartbeat::ConsumerHeartbeat;
use crate::group::limits::{
    MEMBER_ID_COPIES, MEMBER_ID_SUFFIX_BYTES, MEMBER_OVERHEAD_BYTES, PROTOCOL_OVERHEAD_BYTES, RECORD_TEXT_BYTES_MAX,
};

const MAX: usize = 1 << 20;

fn small() -> Scene {
    Scene::with(|settings| settings.member_bytes_max = MAX)
}

fn used(scene: &Scene) -> usize {
    scene.coordinator.cx.memory.used()
}

/// A join of the numbered group with `bytes` of metadata, in a version that needs no MEMBER_ID_REQUIRED.
fn large_join(group: usize, bytes: usize) -> Join {
    let join = Join::new().version(3).group(&format!("g{group}"));
    join.protocols(&[("range", &vec![b'x'; bytes])]).protocol_type("connect")
}

#[test]
fn ten_thousand_members_with_large_metadata_stay_within_the_limit() {
    let mut s = small();
    let mut refused = 0;
    for n in 0..10_000 {
        let ticket = s.join(large_join(n % 100, 20_000));
        if !s.is_waiting(ticket) {
            assert_eq!(s.joined(ticket).error, ErrorCode::GroupMaxSizeReached);
            refused += 1;
        }
        assert!(used(&s) <= MAX, "{} bytes after {n} members", used(&s));
    }
    let ids = "client".len() + ("client".len() + MEMBER_ID_SUFFIX_BYTES) * MEMBER_ID_COPIES;
    let protocol = 20_000 + "range".len() + PROTOCOL_OVERHEAD_BYTES;
    assert_eq!(10_000 - refused, MAX / (ids + protocol + MEMBER_OVERHEAD_BYTES));

    // No member sends SyncGroup, so they all time out and release their memory.
    s.wait(3_600_000);
    assert_eq!(used(&s), 0);
    assert_eq!(s.join_alone(large_join(1, 20_000)).error, ErrorCode::None, "there is room again");
}

#[test]
fn at_the_limit_existing_members_stay_but_may_not_grow() {
    let mut s = small();
    let ids = s.stable(2);
    let filler = s.join(large_join(1, MAX - 10 * MEMBER_OVERHEAD_BYTES));
    assert!(s.is_waiting(filler));
    let larger = Join::new().member(&ids[1]).protocols(&[("range", &[b'x'; 20_000])]);
    assert_eq!(s.join_now(larger).error, ErrorCode::GroupMaxSizeReached);
    assert_eq!(s.heartbeat(&ids[1], 1), Ok(()), "the member is unchanged");
    let ticket = s.join(Join::new().member(&ids[0]));
    assert!(s.is_waiting(ticket), "a member that does not grow may always rejoin");
}

#[test]
fn charges_follow_members_through_a_restart_and_go_with_them() {
    let mut s = small();
    assert_eq!(used(&s), 0);
    let ids = s.stable(3);
    let before = used(&s);
    assert!(before > 3 * MEMBER_OVERHEAD_BYTES);
    s.restart();
    assert_eq!(used(&s), before, "read back from records");
    let leaving: Vec<(&str, Option<&str>)> = ids.iter().map(|id| (id.as_str(), None)).collect();
    s.leave(&leaving).unwrap();
    assert_eq!(used(&s), 0);
}

#[test]
fn members_of_the_consumer_protocol_are_charged_for_their_subscriptions() {
    let mut s = small();
    let names: Vec<String> = (0..1000).map(|n| format!("{n:0>100}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut admitted = 0;
    for n in 0..20 {
        match s.beat_now(Beat::join(&format!("m{n}")).names(&names)) {
            Ok(_) => admitted += 1,
            Err(error) => assert_eq!(error, ErrorCode::GroupMaxSizeReached),
        }
        assert!(used(&s) <= MAX);
    }
    assert_eq!(admitted, 7);
    let before = used(&s);
    s.restart();
    assert_eq!(used(&s), before);

    // Heartbeats that add no metadata are accepted at the limit.
    assert_ne!(s.beat_now(Beat::at("m0", 2)), Err(ErrorCode::GroupMaxSizeReached));
    for n in 0..7 {
        drop(s.beat_now(Beat::at(&format!("m{n}"), -1)));
    }
    assert_eq!(used(&s), 0);
}

/// A different string of 30,000 bytes for each number.
fn long(number: usize) -> String {
    format!("{number:x<30000}")
}

#[test]
fn members_of_the_consumer_protocol_are_charged_for_their_ids() {
    let setters: [fn(&mut ConsumerHeartbeat, String); 4] = [
        |request, id| request.member = id.into(),
        |request, id| request.instance = Some(id.into()),
        |request, id| request.rack = Some(id.into()),
        |request, id| request.client_id = id.into(),
    ];
    for (row, set) in setters.into_iter().enumerate() {
        let mut s = small();
        let refused = (0..100).find_map(|n| {
            let mut beat = Beat::join(&format!("m{n}"));
            set(&mut beat.0, long(n));
            s.beat_now(beat).err()
        });
        assert_eq!(refused, Some(ErrorCode::GroupMaxSizeReached), "row {row}");

        let before = used(&s);
        assert!(before <= MAX, "row {row}");
        s.restart();
        assert_eq!(used(&s), before, "row {row}");
    }
}

#[test]
fn classic_members_of_a_consumer_group_are_charged_for_their_ids() {
    let mut s = small();
    s.beat_now(Beat::join("a")).unwrap();

    // A version 0 subscription to no topics.
    let join = |n| Join::new().protocols(&[("range", &[0; 10])]).member(&long(n));
    let refused = (0..100).map(|n| s.join_now(join(n)).error).find(|error| *error != ErrorCode::None);
    assert_eq!(refused, Some(ErrorCode::GroupMaxSizeReached));
    assert!(used(&s) <= MAX);
}

#[test]
fn a_consumer_is_charged_for_ids_that_it_sends_after_joining() {
    let mut s = small();
    s.beat_now(Beat::join("a").instance("i")).unwrap();
    s.beat_now(Beat::at("a", -2).instance("i")).unwrap();
    let epoch = s.beat_now(Beat::join(&long(0)).instance("i")).unwrap().epoch;
    assert!(used(&s) > 30_000, "the static member has a new id");

    let filler = s.join(large_join(1, MAX - used(&s) - 2 * MEMBER_OVERHEAD_BYTES));
    assert!(s.is_waiting(filler));
    let with_rack = |member: &str| Beat(ConsumerHeartbeat { rack: Some(long(1).into()), ..Beat::at(member, epoch).0 });
    assert_eq!(s.beat_now(with_rack(&long(0))), Err(ErrorCode::GroupMaxSizeReached));
    assert_eq!(s.beat_now(with_rack("stranger")), Err(ErrorCode::UnknownMemberId));
    assert!(s.beat_now(Beat::at(&long(0), epoch)).is_ok());
}

#[test]
fn classic_members_and_pending_members_are_charged_for_their_ids() {
    let joins: [fn(usize) -> Join; 4] = [
        |n| Join::new().version(3).client_id(&long(n)),
        |n| Join::new().client_id(&long(n)),
        |n| Join::new().instance(&long(n)),
        |_| Join::new().version(3).protocols(&vec![("", &b""[..]); 1_000]),
    ];
    for (row, join) in joins.into_iter().enumerate() {
        let mut s = small();
        let is_refused = (0..100).any(|n| {
            let ticket = s.join(join(n));
            !s.is_waiting(ticket) && s.joined(ticket).error == ErrorCode::GroupMaxSizeReached
        });
        assert!(is_refused, "row {row}");
        assert!(used(&s) <= MAX, "row {row}");

        s.wait(3_600_000);
        assert_eq!(used(&s), 0, "row {row}");
    }
}

#[test]
fn a_classic_member_cannot_trade_a_client_id_that_is_kept_for_metadata() {
    let mut s = small();
    let id = s.join_alone(Join::new().client_id(&long(0))).member;
    let filler = s.join(large_join(1, MAX - used(&s) - 2 * MEMBER_OVERHEAD_BYTES));
    assert!(s.is_waiting(filler));

    let larger = Join::new().member(&id).protocols(&[("range", &[b'x'; 20_000])]);
    assert_eq!(s.join_now(larger).error, ErrorCode::GroupMaxSizeReached);
}

#[test]
fn long_group_ids_have_a_memory_limit_that_short_ones_ignore() {
    let commit = |s: &mut Scene, group: &str| {
        s.commit_with_now(CommitRequest { group: group.into(), ..commit_request("", -1, &[("t", 0, 1)]) })
    };
    let mut s = small();
    let refused = (0..2_000).map(|n| commit(&mut s, &long(n))).find(|error| *error != ErrorCode::None);
    assert_eq!(refused, Some(ErrorCode::InvalidGroupId));

    s.restart();
    assert_eq!(commit(&mut s, &long(2_000)), ErrorCode::InvalidGroupId);
    assert_eq!(commit(&mut s, &long(0)), ErrorCode::None, "a known group");
    assert_eq!(commit(&mut s, "short"), ErrorCode::None);

    s.coordinator.unload(s.now, 0);
    assert!(s.coordinator.cx.oversized_names.has_room_for(&long(2_000)));
}

#[test]
fn long_protocol_types_have_a_memory_limit_that_short_ones_ignore() {
    let mut s = Scene::with(|settings| settings.shards = 64);
    let refused = (0..100).find_map(|n| {
        let ticket = s.join(large_join(n, 0).protocol_type(&long(n)));
        (!s.is_waiting(ticket)).then(|| s.joined(ticket).error)
    });
    assert_eq!(refused, Some(ErrorCode::GroupMaxSizeReached));
    assert_eq!(s.join_alone(Join::new()).error, ErrorCode::None);
}

#[test]
fn a_topic_name_that_kafka_could_not_load_is_refused() {
    let mut s = small();
    let name = "t".repeat(RECORD_TEXT_BYTES_MAX + 1);
    assert_eq!(s.beat_now(Beat::join("a").names(&[name.as_str()])), Err(ErrorCode::InvalidRequest));
}

#[test]
fn a_consumer_group_is_charged_for_the_groups_of_its_principal() {
    let used_with = |name: &str| {
        let (address, mut scene) = (std::net::SocketAddr::from(([127, 0, 0, 1], 1)), Scene::with_topics(&[("t", 1)]));
        let (mut client, mut beat) = (crate::Client::new(address, address), Beat::join("a"));
        let mut principal = crate::client::Principal::new("User:alice".to_owned());
        principal.groups = security::acl::Groups::new([name]).unwrap();
        client.identity = Some(std::sync::Arc::new(principal));
        beat.0.principal = Some(Box::new(client));
        assert!(scene.beat_now(beat).is_ok());
        used(&scene)
    };
    assert_eq!(used_with(&"g".repeat(1_001)) - used_with("g"), 1_000);
}
