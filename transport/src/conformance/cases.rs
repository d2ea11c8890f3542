//! The cases, one behaviour each. `conformance_tests!` lists them.
#![expect(missing_docs, reason = "the name of a case says what it checks")]

use super::Fixture;
use super::pair::{Pair, framed};
use crate::{CloseReason, Control, Limits};
use std::collections::HashMap;

/// Bytes with a prime period, so that a shifted or repeated buffer shows.
fn pattern(len: usize) -> Vec<u8> {
    Vec::from_iter(0..251).repeat(len / 251 + 1)[..len].to_vec()
}

pub fn responses_keep_request_order(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    (0..6).for_each(|byte| pair.send(channel, &[byte]));
    let seqs = Vec::from_iter((0..6).map(|byte| pair.expect_request(channel, &[byte])));

    pair.reply(channel, seqs[5], &[5]);
    pair.transport().reply_copied(channel.conn, seqs[3]..seqs[5], &[framed(&[3]), framed(&[4])].concat());
    pair.transport().no_reply(channel.conn, seqs[1]);
    pair.reply(channel, seqs[2], &[2]);
    pair.exercise_another_channel();
    pair.reply(channel, seqs[0], &[0]);
    for byte in [0, 2, 3, 4, 5] {
        pair.expect_response(channel, &[byte]);
    }
}

pub fn tiny_and_large_frames_arrive_intact(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    let bodies = [1, 2, 4_092, 16_385, 1, 65_537, (2 << 20) + 1, 3].map(pattern);
    bodies.iter().for_each(|body| pair.send(channel, body));
    bodies.iter().for_each(|body| pair.echo(channel, body));
}

pub fn a_placed_frame_arrives_intact(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.uses_zero_copy = true;
    let bodies = [(1 << 20) + 1, 1].map(pattern);
    bodies.iter().for_each(|body| pair.send(channel, body));
    bodies.iter().for_each(|body| pair.echo(channel, body));
}

pub fn many_wires_are_independent(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channels = Vec::from_iter((0..50).map(|byte| (pair.open(), [byte])));
    channels.iter().for_each(|(channel, body)| pair.send(*channel, body));
    channels.iter().rev().for_each(|(channel, body)| pair.echo(*channel, body));
}

pub fn pending_requests_pause_only_their_wire(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits { requests_in_flight_max: 2, ..Limits::default() });
    let channel = pair.open();
    let body = pattern(64 << 10);
    (0..32).for_each(|_| pair.send(channel, &body));
    pair.wait("two requests", |pair| (pair.accepted[&channel.conn].unread.len() >= 2).then_some(()));
    pair.exercise_another_channel();

    // The receive that reaches the limit may bring several frames.
    let count = pair.accepted[&channel.conn].unread.len();
    assert!(count <= 16, "{count} requests were read with a limit of 2");
    (0..32).for_each(|_| pair.echo(channel, &body));
}

pub fn a_spent_budget_delays_frames_but_loses_none(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits { budget_bytes: 64 << 10, ..Limits::default() });
    let channel = pair.open();
    let body = pattern(100_000);
    (0..8).for_each(|_| pair.send(channel, &body));
    (0..8).for_each(|_| pair.echo(channel, &body));
}

pub fn a_long_poll_does_not_starve_a_large_frame(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits { budget_bytes: 256 << 10, ..Limits::default() });
    let (polling, channel, body) = (pair.open(), pair.open(), pattern(1_000_000));
    pair.send(polling, b"poll");
    pair.expect_request(polling, b"poll");
    pair.send(channel, &body);
    pair.echo(channel, &body);
}

pub fn large_responses_are_served_one_at_a_time(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits { is_large_ask: |frame| frame == b"fetch", ..Limits::default() });
    let channel = pair.open();
    (0..2).for_each(|_| pair.send(channel, b"fetch"));
    let seq = pair.expect_request(channel, b"fetch");
    pair.exercise_another_channel();
    assert!(pair.accepted[&channel.conn].unread.is_empty());

    pair.reply(channel, seq, b"records");
    pair.expect_response(channel, b"records");
    pair.echo(channel, b"fetch");
}

pub fn a_muted_wire_delivers_nothing(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.transport().control(channel.conn, Control::Mute(true));
    pair.send(channel, b"throttled");
    pair.exercise_another_channel();
    assert!(pair.accepted[&channel.conn].unread.is_empty());

    pair.transport().control(channel.conn, Control::Mute(false));
    pair.echo(channel, b"throttled");
}

pub fn the_listener_closes_after_earlier_responses(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    (0..2).for_each(|_| pair.send(channel, b"?"));
    let [first, second] = [(); 2].map(|()| pair.expect_request(channel, b"?"));
    pair.transport().close(channel.conn, second, "enough".to_owned());
    pair.reply(channel, first, &pattern(500_000));

    pair.expect_response(channel, &pattern(500_000));
    assert!(pair.receive(channel.link).is_err());
    assert!(matches!(pair.expect_closed(channel), CloseReason::Requested(reason) if reason == "enough"));
    pair.send(channel, b"dropped");
    pair.exercise_another_channel();
}

pub fn the_dialer_closes_with_a_request_pending(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.send(channel, b"?");
    let seq = pair.expect_request(channel, b"?");
    pair.dialer.close(channel.link);
    pair.expect_closed(channel);
    pair.expect_drained();

    // The late response must not reach a channel that took the old one's place.
    let next = pair.open();
    pair.reply(channel, seq, b"late");
    pair.send(next, b"next");
    pair.echo(next, b"next");
}

pub fn a_refused_dial_fails_its_link(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let link = pair.dial(pair.fixture.closed.clone());
    assert!(pair.receive(link).is_err());
    pair.dialer.close(link);
    pair.exercise_another_channel();
}

pub fn the_connection_limit_refuses_a_dial(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    pair.context.admission.limit(0, usize::MAX, HashMap::new());
    let link = pair.dial(pair.fixture.listening.clone());
    assert!(matches!(pair.wait("the refusal", |pair| pair.refusals.pop()), CloseReason::TooMany { .. }));
    assert!(pair.receive(link).is_err() && pair.accepted.is_empty());
}

pub fn an_oversized_request_closes_only_its_wire(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits { frame_bytes_max: 100, ..Limits::default() });
    let channel = pair.open();
    let other = pair.open();
    pair.send(channel, &pattern(101));
    assert!(matches!(pair.expect_closed(channel), CloseReason::FrameLength { len: 101, max: 100, .. }));
    assert!(pair.receive(channel.link).is_err());

    pair.send(other, &pattern(100));
    pair.echo(other, &pattern(100));
}

pub fn a_wire_can_get_a_lower_frame_limit(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.transport().control(channel.conn, Control::FrameBytesMax(Some(10)));
    pair.send(channel, &pattern(11));
    assert!(matches!(pair.expect_closed(channel), CloseReason::FrameLength { max: 10, .. }));
}

pub fn an_oversized_response_fails_its_link(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.send(channel, b"?");
    let seq = pair.expect_request(channel, b"?");
    pair.transport().reply(channel.conn, seq, vec![b"HTTP/1.1 400".to_vec().into()]);
    assert!(pair.receive(channel.link).is_err());
}

pub fn stop_completes_pending_requests(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.send(channel, b"last");
    let seq = pair.expect_request(channel, b"last");
    let idle = pair.open();
    pair.transport().stop();
    assert!(matches!(pair.expect_closed(idle), CloseReason::Stopping));

    pair.reply(channel, seq, b"last");
    pair.expect_response(channel, b"last");
    assert!(matches!(pair.expect_closed(channel), CloseReason::Stopping));
    assert!(pair.receive(channel.link).is_err());
    pair.expect_drained();
}

pub fn close_all_abandons_pending_requests(fixture: Fixture) {
    let mut pair = Pair::new(fixture, Limits::default());
    let channel = pair.open();
    pair.send(channel, b"?");
    pair.expect_request(channel, b"?");
    pair.transport().close_all();
    assert!(matches!(pair.expect_closed(channel), CloseReason::Stopping));
    assert!(pair.receive(channel.link).is_err());
    pair.expect_drained();
}
