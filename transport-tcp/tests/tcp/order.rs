//! Pipelined requests get their responses in order, in as few sends as possible. Otherwise clients would match
//! responses to the wrong requests.

use crate::world::{World, framed};
use engine::mem::Slice;
use transport::Limits;
use transport::server::ServerTransport;

#[test]
fn responses_are_sent_in_request_order() {
    let (mut world, a) = World::connected(Limits::default());
    world.send(a, &[framed(b"r0"), framed(b"r1"), framed(b"r2")].concat());
    assert_eq!(
        world.frames.iter().map(|(_, seq, frame)| (*seq, frame.to_vec())).collect::<Vec<_>>(),
        [(0, b"r0".to_vec()), (1, b"r1".to_vec()), (2, b"r2".to_vec())]
    );
    world.reply(a, 2, b"a2");
    world.reply(a, 1, b"a1");
    world.run();
    assert_eq!(world.peer(a).incoming, b"");
    world.reply(a, 0, b"a0");
    world.run();
    assert_eq!(world.peer(a).incoming, [framed(b"a0"), framed(b"a1"), framed(b"a2")].concat());
    assert_eq!(world.peer(a).sends, 1, "responses of one turn share a send");
}

#[test]
fn a_close_follows_the_earlier_responses() {
    let (mut world, a) = World::connected(Limits::default());
    world.send(a, &[framed(b"good"), framed(b"bad"), framed(b"late")].concat());
    let conn = world.conn(a);
    world.transport.close(conn, 1, "unknown API key 9999".into());
    world.run();
    assert!(!world.peer(a).was_shut_down);
    world.reply(a, 0, b"fine");
    world.run();
    assert_eq!(world.peer(a).incoming, framed(b"fine"));
    assert!(world.peer(a).was_closed);
    assert_eq!(world.log, ["opened 0", "closed 0: unknown API key 9999"]);
    world.reply(a, 2, b"too late");
    assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
}

#[test]
fn a_response_beyond_iov_max_takes_several_sends() {
    let (mut world, a) = World::connected(Limits::default());
    world.send(a, &framed(b"r"));
    let parts = (0..2500).map(|i| Slice::from(vec![i as u8])).collect();
    let conn = world.conn(a);
    world.transport.reply(conn, 0, parts);
    world.run();
    assert_eq!(world.peer(a).incoming, (0..2500).map(|i| i as u8).collect::<Vec<_>>());
    assert_eq!(world.peer(a).sends, 3);
}

#[test]
fn copied_responses_keep_their_place_among_the_others() {
    let orders = (0..256).map(|n| [n & 3, n >> 2 & 3, n >> 4 & 3, n >> 6]);
    for order in orders.filter(|order| (0..4).all(|step| order.contains(&step))) {
        let (mut world, a) = World::connected(Limits::default());
        world.send(a, &framed(b"request").repeat(6));
        let (conn, responses) = (world.conn(a), [b"a0", b"a1", b"a2", b"a3", b"a4"].map(|it| framed(it)));
        for step in order {
            match step {
                0 => world.transport.reply_copied(conn, 0..2, &responses[..2].concat()),
                1 => world.reply(a, 2, b"a2"),
                2 => world.transport.reply_copied(conn, 3..5, &responses[3..].concat()),
                _ => world.transport.close(conn, 5, "done".into()),
            }
        }
        world.run();

        assert_eq!(world.peer(a).incoming, responses.concat(), "{order:?}");
        assert_eq!(world.transport.counters().answers, 5);
        assert_eq!((world.transport.connection_count(), world.transport.used_bytes()), (0, 0));
    }
}
