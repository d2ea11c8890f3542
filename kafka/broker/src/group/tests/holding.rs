//! Held heartbeats: which ones are held, what ends a hold and with which response, and that holds do not affect
//! sessions.

use super::consumers::{Beat, Client, SESSION, id_of};
use super::*;
use crate::client::HeartbeatHold;
use crate::client::heartbeat_hold::HoldEndReason;
use crate::group::consumer::heartbeat::{ConsumerHeartbeat, HeartbeatReply};

impl Scene {
    /// Handles a classic heartbeat as the broker does. Returns the ticket if it is held, and otherwise the error code.
    fn held_heartbeat(
        &mut self,
        member: &str,
        generation: i32,
        heartbeat_hold: HeartbeatHold,
    ) -> Result<RequestTicket, ErrorCode> {
        let request = HeartbeatRequest { group: "g".into(), generation, member: member.into(), instance: None };
        let outcome = self.coordinator.heartbeat(self.now, &request);
        let waits = outcome.is_ok().then(|| self.coordinator.hold_ms(&request, heartbeat_hold)).flatten();
        let ticket = self.ticket();
        match waits {
            Some(ms) => self.coordinator.hold(ticket, request, ms),
            None => self.coordinator.cx.reply(ticket, Reply::Heartbeat(outcome.err().unwrap_or(ErrorCode::None))),
        }
        self.pump();
        if self.is_waiting(ticket) { Ok(ticket) } else { Err(self.heartbeat_reply(ticket)) }
    }

    #[track_caller]
    fn heartbeat_reply(&mut self, ticket: RequestTicket) -> ErrorCode {
        match self.replies.remove(&ticket) {
            Some(Reply::Heartbeat(error)) => error,
            other => panic!("expected a response to Heartbeat, got {other:?}"),
        }
    }

    fn end(&mut self, ticket: RequestTicket, reason: HoldEndReason) {
        self.coordinator.end_hold(self.now, ticket, reason);
        self.pump();
    }
}

fn holdable(beat: Beat) -> Beat {
    Beat(ConsumerHeartbeat { heartbeat_hold: HeartbeatHold::Both, ..beat.0 })
}

/// The members of a stable consumer group, each with a held heartbeat.
fn waiting_clients(s: &mut Scene, ids: &[&str]) -> (Vec<Client>, Vec<RequestTicket>) {
    let clients = s.settled(ids);
    let tickets: Vec<RequestTicket> = clients.iter().map(|client| s.beat(holdable(client.beat()))).collect();
    assert!(tickets.iter().all(|ticket| s.is_waiting(*ticket)));
    (clients, tickets)
}

fn take_reply(s: &mut Scene, ticket: RequestTicket) -> Option<HeartbeatReply> {
    (!s.is_waiting(ticket)).then(|| s.beat_reply(ticket).unwrap())
}

#[test]
pub(super) fn held_heartbeats_report_a_rebalance_when_it_begins() {
    let mut s = Scene::new();
    let ids = s.stable(3);
    let waiting: Vec<RequestTicket> =
        ids.iter().map(|id| s.held_heartbeat(id, 1, HeartbeatHold::Both).unwrap()).collect();
    s.wait(1_000);
    assert!(waiting.iter().all(|ticket| s.is_waiting(*ticket)), "there is nothing to report");
    s.enter(Join::new());
    for ticket in waiting {
        assert_eq!(s.heartbeat_reply(ticket), ErrorCode::RebalanceInProgress);
    }
}

#[test]
fn held_heartbeats_report_every_cause_of_a_rebalance() {
    type Act = fn(&mut Scene, &[String]);
    let acts: [(&str, Act); 3] = [
        ("a member leaves", |s, ids| _ = s.leave(&[(&ids[1], None)]).unwrap()),
        ("a member was silent for its session", |s, _| s.wait(1_500)),
        ("the leader joins again", |s, ids| _ = s.join(Join::new().member(&ids[2]))),
    ];
    for (what, act) in acts {
        let mut s = Scene::new();
        let mut ids = s.stable(3);
        ids.rotate_left(1);
        s.wait(SESSION_MS as u64 - 1_500);
        s.heartbeat(&ids[2], 1).unwrap();
        let ticket = s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both).unwrap();
        act(&mut s, &ids);
        assert_eq!(s.heartbeat_reply(ticket), ErrorCode::RebalanceInProgress, "{what}");
    }
}

#[test]
fn a_held_heartbeat_reports_the_removal_of_its_member() {
    let mut s = Scene::new();
    let ids = s.stable(2);
    let ticket = s.held_heartbeat(&ids[1], 1, HeartbeatHold::Both).unwrap();
    s.leave(&[(&ids[1], None)]).unwrap();
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::UnknownMemberId);
    let ticket = s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both);
    assert_eq!(ticket, Err(ErrorCode::RebalanceInProgress), "no heartbeat is held in the join phase");
}

#[test]
fn a_hold_can_end_without_a_group_change() {
    let mut s = Scene::new();
    let ids = s.stable(2);
    let hold = |s: &mut Scene| s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both).unwrap();

    // The hold times out after a third of the session, which here is less than `group.heartbeat.hold.ms`.
    let ticket = hold(&mut s);
    s.wait(SESSION_MS as u64 / 3 - 1);
    assert!(s.is_waiting(ticket));
    s.wait(1);
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::None);

    // The client sends another request.
    let ticket = hold(&mut s);
    s.end(ticket, HoldEndReason::NextRequest);
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::None);

    // The member sends its next heartbeat on another connection.
    let ticket = hold(&mut s);
    let next = hold(&mut s);
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::None);

    // The broker shuts down, after which nothing is held.
    s.coordinator.end_all_holds(s.now);
    s.pump();
    assert_eq!(s.heartbeat_reply(next), ErrorCode::None);
    assert_eq!(s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both), Err(ErrorCode::None));

    // The group's partition is unloaded.
    let mut s = Scene::new();
    let ids = s.stable(1);
    let ticket = s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both).unwrap();
    s.coordinator.unload(s.now, 0);
    s.pump();
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::NotCoordinator);
}

#[test]
fn a_held_heartbeat_is_completed_when_its_partition_is_loaded_again() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    let ticket = s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both).unwrap();

    // No output is polled in between, so the heartbeat is checked only once the load has begun.
    s.coordinator.unload(s.now, 0);
    s.coordinator.begin_load(0);
    s.pump();
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::None);
    assert!(s.coordinator.holds.is_empty());
}

#[test]
fn some_clients_are_never_held() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    assert_eq!(s.held_heartbeat(&ids[0], 1, HeartbeatHold::None), Err(ErrorCode::None), "an unknown client");

    // A client that disconnected during a hold may have a shorter request timeout.
    let ticket = s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both).unwrap();
    s.end(ticket, HoldEndReason::Closed);
    s.heartbeat_reply(ticket);
    assert_eq!(s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both), Err(ErrorCode::None));
    for (join, what) in [
        (Join::new().instance("i"), "a static member"),
        (Join::new().protocols(&[("stream", b"")]), "a member of Kafka Streams"),
    ] {
        let mut s = Scene::new();
        let is_static = join.0.instance.is_some();
        let id = s.join_alone(join).member;
        let ticket = s.sync_as(&id, is_static.then_some("i"), 1, &[]);
        s.synced(ticket);
        let request = HeartbeatRequest { group: "g".into(), generation: 1, member: id.as_str().into(), instance: None };
        assert_eq!(s.coordinator.heartbeat(s.now, &request), Ok(()), "{what}");
        assert_eq!(s.coordinator.hold_ms(&request, HeartbeatHold::Both), None, "{what}");
    }
}

#[test]
fn a_client_that_cannot_leave_during_a_hold_is_held_only_in_the_classic_protocol() {
    let mut s = Scene::new();
    let ids = s.stable(1);
    assert!(s.held_heartbeat(&ids[0], 1, HeartbeatHold::Classic).is_ok());
    let mut s = Scene::with_topics(&[("t", 2)]);
    let (clients, _) = waiting_clients(&mut s, &["a"]);
    let beat = Beat(ConsumerHeartbeat { heartbeat_hold: HeartbeatHold::Classic, ..clients[0].beat().0 });
    let ticket = s.beat(beat);
    assert_eq!(take_reply(&mut s, ticket).expect("an immediate response").epoch, clients[0].epoch);
}

#[test]
fn a_heartbeat_with_long_ids_is_not_held() {
    let long: Arc<str> = "c".repeat(2_000).into();
    let mut s = Scene::new();
    let id = s.join_alone(Join::new().client_id(&long)).member;
    s.sync_now(&id, 1, &[]);
    assert_eq!(s.held_heartbeat(&id, 1, HeartbeatHold::Both), Err(ErrorCode::None));

    // The first heartbeat stores the new client id, and the second changes nothing.
    let mut s = Scene::with_topics(&[("t", 2)]);
    let clients = s.settled(&["a"]);
    for _ in 0..2 {
        let ticket = s.beat(holdable(Beat(ConsumerHeartbeat { client_id: long.clone(), ..clients[0].beat().0 })));
        assert!(!s.is_waiting(ticket));
    }
}

#[test]
fn a_hold_does_not_extend_a_session() {
    let mut s = Scene::new();
    let ids = s.stable(2);
    s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both).unwrap();
    s.wait(SESSION_MS as u64 - 1);
    s.heartbeat(&ids[1], 1).unwrap();
    assert_eq!(s.state(), "Stable");
    s.wait(1);
    assert_eq!(s.state(), "PreparingRebalance", "the session counts from the request");
}

#[test]
fn held_heartbeats_report_revocations_and_assignments_at_once() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let (mut clients, tickets) = waiting_clients(&mut s, &["a"]);
    let mut second = Client::new("b");
    second.cycle(&mut s);
    assert_eq!(second.count(), 0);
    let reply = take_reply(&mut s, tickets[0]).expect("there are partitions to revoke");
    clients[0].apply(&reply);
    assert_eq!(clients[0].count(), 2);

    // The second member owns nothing, and is held until the first has revoked.
    let waiting = s.beat(holdable(second.beat()));
    assert!(s.is_waiting(waiting));

    // While the first member is revoking it is not held, because that would delay its acknowledgement.
    let reply = s.beat_now(holdable(Beat::at("a", clients[0].epoch))).unwrap();
    assert_eq!(reply.assignment, None);
    clients[0].cycle(&mut s);
    second.apply(&take_reply(&mut s, waiting).expect("partitions are free"));
    assert_eq!(second.count(), 2);
    assert_eq!(s.consumer_state(), "Stable");
}

#[test]
fn the_heartbeat_interval_is_short_while_partitions_are_unreleased() {
    let mut s = Scene::with_topics(&[("t", 4)]);
    let (mut clients, tickets) = waiting_clients(&mut s, &["a"]);
    let joined = s.beat_now(Client::new("b").beat()).unwrap();
    assert_eq!((joined.assignment.is_none_or(|all| all.is_empty()), joined.interval_ms), (true, 500));
    clients[0].apply(&take_reply(&mut s, tickets[0]).expect("there are partitions to revoke"));
    let waiting = s.beat(holdable(Beat::at("b", joined.epoch)));
    assert!(s.is_waiting(waiting));
    clients[0].cycle(&mut s);
    assert_eq!(take_reply(&mut s, waiting).expect("partitions are free").interval_ms, 5_000);
}

#[test]
fn a_leave_completes_all_held_consumer_heartbeats() {
    let mut s = Scene::with_topics(&[("t", 6)]);
    let (mut clients, tickets) = waiting_clients(&mut s, &["a", "b", "c"]);
    s.beat_now(Beat::at("c", -1)).unwrap();
    let written = s.log.len();
    for (client, ticket) in clients.iter_mut().zip(&tickets).take(2) {
        client.apply(&take_reply(&mut s, *ticket).expect("its assignment has grown"));
    }
    assert_eq!(clients[0].count() + clients[1].count(), 6);
    assert_eq!(s.beat_reply(tickets[2]), Err(ErrorCode::UnknownMemberId));
    assert_eq!(s.log.len(), written, "their assignments were already written");
}

#[test]
fn a_held_response_waits_until_its_records_are_durable() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let (_, tickets) = waiting_clients(&mut s, &["a", "b"]);
    s.disk(Disk::Stalled);
    let leave = s.beat(Beat::at("b", -1));
    assert!(s.is_waiting(leave) && s.is_waiting(tickets[0]), "the disk is stalled");
    s.disk(Disk::Fine);
    assert_eq!(take_reply(&mut s, tickets[0]).unwrap().assignment.map(|all| all[&id_of("t")].len()), Some(2));
}

#[test]
fn a_consumer_heartbeat_is_held_for_less_than_its_interval() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let (clients, tickets) = waiting_clients(&mut s, &["a"]);
    s.wait(4_499);
    assert!(s.is_waiting(tickets[0]));
    s.wait(1);
    let reply = take_reply(&mut s, tickets[0]).unwrap();
    assert_eq!((reply.epoch, reply.interval_ms, reply.assignment), (clients[0].epoch, 5_000, None));
    // Its session began with the heartbeat.
    let ticket = s.beat(holdable(clients[0].beat()));
    s.wait(SESSION - 1);
    take_reply(&mut s, ticket).unwrap();
    assert_eq!(s.consumer_state(), "Stable");
    s.wait(1);
    assert_eq!(s.consumer_state(), "Empty");
}

#[test]
fn the_first_heartbeat_after_new_partitions_completes_the_held_ones() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let (mut clients, tickets) = waiting_clients(&mut s, &["a", "b"]);
    s.change_topics(&[2, 3].map(|p| super::consumers::partition_record("t", p)));
    clients[0].cycle(&mut s);
    assert_eq!(clients[0].count(), 2);
    clients[1].apply(&take_reply(&mut s, tickets[1]).expect("its assignment has grown"));
    assert_eq!(clients[1].count(), 2);
}

#[test]
fn an_upgrade_completes_the_held_heartbeat_of_a_classic_member() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let id = super::migration::classic(&mut s);
    let ticket = s.held_heartbeat(&id, 1, HeartbeatHold::Both).unwrap();
    let mut modern = Client::new("b");
    modern.cycle(&mut s);
    assert_eq!(s.heartbeat_reply(ticket), ErrorCode::RebalanceInProgress);
}

#[test]
fn heartbeats_are_not_held_by_default() {
    let settings = BrokerSettings::new(1, Vec::new(), Default::default());
    let mut s = Scene::new();
    s.coordinator.set_image(Arc::new(MetadataImage::new(Arc::new(settings))));
    let ids = s.stable(1);
    assert_eq!(s.held_heartbeat(&ids[0], 1, HeartbeatHold::Both), Err(ErrorCode::None));
}

#[test]
fn no_hold_state_remains_after_members_leave() {
    let mut s = Scene::with_topics(&[("t", 2)]);
    let (_, tickets) = waiting_clients(&mut s, &["a", "b"]);
    ["a", "b"].iter().for_each(|id| drop(s.beat_now(Beat::at(id, -1)).unwrap()));
    tickets.iter().for_each(|ticket| assert!(!s.is_waiting(*ticket)));
    assert!(s.coordinator.holds.is_empty());
}
