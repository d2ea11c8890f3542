//! Many channels on one connection, each as independent as a TCP connection. If this breaks, clients get each other's
//! responses.

use crate::world::{World, by_channel, framed};
use transport::Limits;

#[test]
fn each_channel_has_its_own_order() {
    let mut world = World::new(Limits::default());
    let client = world.connect();
    let channels: Vec<_> = (0..40).map(|_| world.clients[client].open()).collect();
    for round in 0..5 {
        for (at, channel) in channels.iter().enumerate() {
            world.clients[client].send(*channel, &framed(format!("{at}/{round}").as_bytes()));
        }
    }
    world.run_until(|world| world.frames().len() == 200);
    let frames = world.frames();
    let by_channel = by_channel(&frames);
    assert_eq!(by_channel.len(), 40);
    for frames in by_channel.values() {
        let (at, _) = std::str::from_utf8(&frames[0]).expect("text").split_once('/').expect("both numbers");
        let expected: Vec<_> = (0..5).map(|round| format!("{at}/{round}").into_bytes()).collect();
        assert_eq!(*frames, expected);
    }
    // Responses complete in reverse order.
    for (conn, seq, frame) in frames.iter().rev() {
        world.reply(*conn, *seq, frame);
    }
    world.run_ms(100);
    for (at, channel) in channels.iter().enumerate() {
        let expected: Vec<u8> = (0..5).flat_map(|round| framed(format!("{at}/{round}").as_bytes())).collect();
        assert_eq!(world.clients[client].stream_state(*channel).bytes, expected);
    }
    assert_eq!(world.shards[0].transport.used_bytes(), 0, "nothing is held once the client has it all");
}

#[test]
fn large_frames_pass_in_both_directions() {
    let mut world = World::new(Limits::default());
    world.echoes = true;
    let client = world.connect();
    let channels: Vec<_> = (0..3).map(|_| world.clients[client].open()).collect();
    let body: Vec<u8> = (0..5_000_000).map(|at: usize| (at * 7 + at / 251) as u8).collect();
    channels.iter().for_each(|channel| world.clients[client].send(*channel, &framed(&body)));
    world.run_until(|world| {
        channels.iter().all(|channel| world.clients[client].stream_state(*channel).bytes.len() > body.len())
    });
    assert!(channels.iter().all(|channel| world.clients[client].stream_state(*channel).bytes == framed(&body)));
}
