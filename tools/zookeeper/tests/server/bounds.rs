//! A single client must not crash the node, exhaust its memory, or lock out other clients.

use crate::rig::*;
use zookeeper::limits::*;
use zookeeper::{Reason, Server};

#[test]
fn what_is_no_request_ends_the_connection() {
    let endless_list = frame(101, &[0x7f; 12]);
    for (bytes, reason) in [
        (b"GET / HTTP/1.1".to_vec(), Reason::Stranger),
        (sized([0, 18, 0, 0, 0, 0, 0, 1, 0, 0]), Reason::Stranger),
        ([greeting(0), vec![0, 16, 0, 0]].concat(), Reason::FrameSize { got: 1 << 20, max: FRAME_BYTES_MAX }),
        ([greeting(0), endless_list].concat(), Reason::Malformed),
    ] {
        let mut rig = Rig::new("");
        rig.connect(&bytes);
        assert_eq!((rig.is_open(), rig.reason()), (false, Some(reason)));
    }
}

#[test]
fn connections_are_counted_and_silent_ones_make_room() {
    let mut server = Server::default();
    assert_eq!((0..99).filter_map(|_| server.handle_accept(peer(0), 0)).count(), CONNECTIONS_PER_ADDRESS_MAX);
    let others = (1..=255).filter_map(|host| server.handle_accept(peer(host), 0)).count();
    assert_eq!(others + CONNECTIONS_PER_ADDRESS_MAX, CONNECTIONS_MAX);
    server.handle_time(GRACE_MS);
    assert_eq!(server.deadline_ms(), None);
    assert_eq!(std::iter::from_fn(|| server.poll_notice()).count(), NOTICES_MAX);
}

#[test]
fn a_ping_keeps_a_session_and_a_trickle_does_not() {
    let mut rig = Rig::new("");
    rig.server.handle_received(rig.client, &frame(PING, &[]), 5_000);
    rig.server.handle_received(rig.client, &frame(PING, &[])[..9], 10_000);
    assert_eq!(rig.server.deadline_ms(), Some(11_000));
    rig.server.handle_time(11_000);
    assert_eq!((rig.is_open(), rig.reason()), (false, Some(Reason::Timeout)));
}

#[test]
fn requests_wait_while_responses_are_unread() {
    let mut rig = Rig::new("");
    rig.server.handle_received(rig.client, &request(CHILDREN, "/", &[0]).repeat(2_000), 0);
    let wants = rig.server.wants(rig.client).unwrap();
    assert!(!wants.read && wants.send.len() < UNSENT_BYTES_PAUSE + 1_000);
    assert_eq!(pieces(&rig.exchange(&[])).count(), 2_000);
}

#[test]
fn the_client_that_hoards_watches_goes_and_the_other_stays() {
    let mut rig = Rig::new("");
    let modest = rig.client;
    rig.connect(&greeting(0));
    let name = "x".repeat(500_000);
    for index in 0..=HELD_BYTES_MAX / name.len() {
        rig.exchange(&request(ADD_WATCH, &format!("/{index}{name}"), &[0; 4]));
    }
    assert!(matches!(rig.reason(), Some(Reason::Memory(_))));
    assert!(!rig.is_open() && rig.server.wants(modest).is_some());
}

#[test]
fn garbage_in_any_pieces_harms_only_its_sender() {
    let mut rig = Rig::new("");
    let (bystander, before) = (rig.client, rig.data("/cluster/id"));
    for seed in 1..=3_000_u64 {
        let mut state = seed;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        let mut bytes = greeting(0);
        for _ in 0..8 {
            let operation = [below(24), 100 + below(9)][below(2)] as i32;
            let rest: Vec<u8> = (0..below(40)).map(|_| [0, 0, 0, 1, 0x7f, 0xff][below(6)]).collect();
            bytes.extend(request(operation, ["/", "", "é/", "/controller", STATE][below(5)], &rest));
        }
        for _ in 0..below(4) {
            let position = below(bytes.len());
            bytes[position] = below(256) as u8;
        }
        rig.connect(&[]);
        let got: Vec<u8> = bytes.chunks(1 + below(50)).flat_map(|piece| rig.exchange(piece)).collect();
        assert_eq!(pieces(&got).map(|frame| 4 + frame.len()).sum::<usize>(), got.len(), "seed {seed}");
        rig.change(|cluster| cluster.controller_epoch += 1);
        rig.server.handle_end(rig.client, 0);
        assert!(!rig.is_open(), "seed {seed}");
    }
    rig.client = bystander;
    assert_eq!(rig.data("/cluster/id"), before);
}
