//! Creating a log while a deleted topic's directory still has its name, and another shard is about to rename it.

use crate::compaction::boot;
use crate::rig::{limits, small, world, write_topic_id};
use engine::io::Op;
use std::time::Duration;

#[test]
fn the_old_directory_may_be_renamed_at_any_moment() {
    for step in 0..300 {
        let world = world(step);
        let mut rig = boot(&world, limits());
        write_topic_id(&world, [7; 16]);
        world.write_file("/data/t-0/00000000000000000000.log", b"old").unwrap();
        let io = rig.io.clone();
        rig.io.spawn(async move {
            io.sleep_until(io.now() + Duration::from_micros(10 * step)).await;
            io.call(Op::Rename { from: "/data/t-0".into(), to: "/data/gone".into() }).await.result.unwrap();
        });
        let id = rig.create("t-0", small());
        rig.write(id, 1, 100);
        assert!(!rig.set().is_unwritable(id), "step {step}: {:?}", rig.events);
        assert_eq!(rig.read_all(id), [(0, 0)]);
        assert_eq!(world.read_file("/data/gone/00000000000000000000.log").unwrap(), b"old");
    }
}
