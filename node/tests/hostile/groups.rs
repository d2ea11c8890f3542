//! Illegitimate group members: with a wrong generation, fenced, unknown, with megabytes of metadata, or joining in a
//! flood. Each gets Kafka's error code, real members are unaffected, and memory is bounded. This would break if a
//! fenced consumer could commit, if any client could force a new generation, or if a table grew with every request.

use crate::alone;
use crate::common::groups::{GROUP_MAX_SIZE_REACHED, MEMBER_ID_REQUIRED};
use crate::common::witness::{StopOnDrop, Witness};
use crate::common::{Broker, Client, Join, tmpfs_dir};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

const UNKNOWN_SERVER_ERROR: i16 = -1;
const ILLEGAL_GENERATION: i16 = 22;
const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
const INVALID_GROUP_ID: i16 = 24;
const UNKNOWN_MEMBER_ID: i16 = 25;
const INVALID_REQUEST: i16 = 42;
const FENCED_INSTANCE_ID: i16 = 82;

fn start() -> (Broker, Client) {
    let broker = Broker::owning(tmpfs_dir(), &[]);
    let client = broker.client_with_topic("t", 1);
    (broker, client)
}

#[test]
fn a_non_member_can_neither_commit_nor_disturb_the_group() {
    let (_broker, mut client) = start();
    let (member, generation) = client.join_as_only_member(&Join::of("g"));
    assert_eq!(client.commit_as(("g", &member, generation), None, "t", 5), 0);
    for (who, at, error) in [
        (&*member, generation - 1, ILLEGAL_GENERATION),
        (&*member, generation + 1, ILLEGAL_GENERATION),
        (&*member, i32::MAX, ILLEGAL_GENERATION),
        ("somebody", generation, UNKNOWN_MEMBER_ID),
        ("somebody", i32::MIN, UNKNOWN_MEMBER_ID),
        ("", generation, UNKNOWN_MEMBER_ID),
        ("", -1, UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(client.commit_as(("g", who, at), None, "t", 99), error, "commit of '{who}' at {at}");
        if at >= 0 {
            assert_eq!(client.heartbeat("g", who, None, at), error, "heartbeat of '{who}' at {at}");
            assert_eq!(client.sync("g", who, at, &[]).0, error, "sync of '{who}' at {at}");
        }
    }
    assert_eq!(client.leave("g", "somebody"), UNKNOWN_MEMBER_ID);
    assert_eq!(client.join_once(&Join { member: "somebody", ..Join::of("g") }).error, UNKNOWN_MEMBER_ID);
    assert_eq!(
        client.join_once(&Join { protocol_type: "connect", ..Join::of("g") }).error,
        INCONSISTENT_GROUP_PROTOCOL
    );
    assert_eq!(client.join_once(&Join { protocol_type: "", ..Join::of("h") }).error, INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(client.join_once(&Join::of("")).error, INVALID_GROUP_ID);
    assert_eq!(client.committed("g", "t"), (0, 5), "no other commit was accepted");
    assert_eq!(client.heartbeat("g", &member, None, generation), 0, "the generation stands");
}

#[test]
fn a_replaced_static_member_is_fenced() {
    let (_broker, mut client) = start();
    let join = Join { instance: Some("i"), ..Join::of("g") };
    let (old, generation) = client.join_as_only_member(&join);
    assert_eq!(client.commit_as(("g", &old, generation), Some("i"), "t", 5), 0);
    let new = client.join_once(&join);
    assert_eq!((new.error, new.generation), (0, generation), "it takes its place without a rebalance");
    assert_ne!(new.member, old);
    assert_eq!(client.heartbeat("g", &old, Some("i"), generation), FENCED_INSTANCE_ID);
    assert_eq!(client.commit_as(("g", &old, generation), Some("i"), "t", 99), FENCED_INSTANCE_ID);
    assert_eq!(client.join_once(&Join { member: &old, ..join }).error, FENCED_INSTANCE_ID);
    assert_eq!(client.heartbeat("g", &old, Some("j"), generation), UNKNOWN_MEMBER_ID);
    assert_eq!(client.heartbeat("g", &new.member, Some("i"), generation), 0);
    assert_eq!(client.commit_as(("g", &new.member, generation), Some("i"), "t", 6), 0);
    assert_eq!(client.committed("g", "t"), (0, 6));
}

#[test]
fn oversized_member_metadata_costs_bounded_memory() {
    let (broker, mut client) = start();
    let (member, generation) = client.join_as_only_member(&Join::of("honest"));
    let before = broker.peak_kib();
    // Metadata too large for a record is admitted, since the member might leave again. It fails when the assignment is
    // stored.
    let large = vec![b'x'; 2 << 20];
    let joined = client.join(&Join { metadata: &large, ..Join::of("g") });
    assert_eq!(joined.error, 0);
    let (error, assignment) = client.sync("g", &joined.member, joined.generation, &[(&joined.member, b"a")]);
    assert_eq!((error, assignment.len()), (UNKNOWN_SERVER_ERROR, 0), "as Kafka 4.3.1 responds");
    let more = vec![b'x'; 17 << 20];
    assert_eq!(client.join(&Join { metadata: &more, ..Join::of("more") }).error, INVALID_REQUEST);
    // An assignment too large for a record fails only its own group.
    let joined = client.join(&Join::of("assigned"));
    let (error, _) = client.sync("assigned", &joined.member, joined.generation, &[(&joined.member, &large)]);
    assert_eq!(error, UNKNOWN_SERVER_ERROR);
    let moved = broker.peak_growth_kib(before);
    println!("figure: 21 MiB of metadata and assignments moved the peak by {moved} KiB");
    assert!(moved < 64 << 10, "{moved} KiB");
    assert_eq!(client.heartbeat("honest", &member, None, generation), 0);
    let (member, generation) = client.join_as_only_member(&Join::of("next"));
    assert_eq!(client.commit_as(("next", &member, generation), None, "t", 1), 0);
}

/// The number of JoinGroups in the flood: several times a group's limit of pending members.
const JOINS: u64 = 40_000;

/// JoinGroups that a flooder has in flight.
const IN_FLIGHT: usize = 50;

/// The memory budget for ten thousand pending members and the witness's log, in KiB.
const PENDING_KIB: u64 = 48 << 10;

#[test]
fn joins_by_the_ten_thousand_leave_members_alone() {
    let _alone = alone();
    let (broker, mut client) = start();
    let (member, generation) = client.join_as_only_member(&Join::of("honest"));
    let (inside, at) = client.join_as_only_member(&Join::of("flooded"));
    let mut witness = Witness::new(&broker, "w");
    (0..100).for_each(|_| witness.is_served());
    let (before_kib, is_over, responses, full) =
        (broker.peak_kib(), AtomicBool::new(false), AtomicU64::new(0), AtomicU64::new(0));
    let begin = Instant::now();
    std::thread::scope(|scope| {
        let flooders =
            [broker.client(), broker.client()].map(|client| scope.spawn(|| flood(client, &is_over, &responses, &full)));
        let _ends = StopOnDrop(&is_over);
        while !flooders.iter().all(|flooder| flooder.is_finished()) {
            witness.is_served();
            assert_eq!(client.heartbeat("honest", &member, None, generation), 0);
            assert_eq!(client.heartbeat("flooded", &inside, None, at), 0, "ids that are handed out disturb no member");
        }
    });
    let (count, moved) = (responses.into_inner(), broker.peak_growth_kib(before_kib));
    let per_s = count as f64 / begin.elapsed().as_secs_f64();
    println!(
        "figure: {per_s:.0} joins a second, {} refused, moved the peak by {moved} KiB",
        full.load(Ordering::Relaxed)
    );
    assert!(full.into_inner() > 0, "from some number on a group hands out no more ids");
    assert!(moved <= PENDING_KIB, "{moved} KiB");
    assert_eq!(client.commit_as(("flooded", &inside, at), None, "t", 4), 0);
}

/// Repeatedly joins as a new member, and never rejoins with the assigned member id.
fn flood(mut client: Client, is_over: &AtomicBool, responses: &AtomicU64, full: &AtomicU64) {
    while !is_over.load(Ordering::Relaxed) && responses.load(Ordering::Relaxed) < JOINS {
        (0..IN_FLIGHT).for_each(|_| client.send_join(&Join::of("flooded")));
        for _ in 0..IN_FLIGHT {
            match client.joined().error {
                MEMBER_ID_REQUIRED => {}
                GROUP_MAX_SIZE_REACHED => drop(full.fetch_add(1, Ordering::Relaxed)),
                error => panic!("a join failed with {error}"),
            }
            responses.fetch_add(1, Ordering::Relaxed);
        }
    }
}
