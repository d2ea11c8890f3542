//! A fetch that names what is not there beside what is. If this breaks, consumers with assigned partitions ask thousands of times a
//! second from the moment that one of their topics is deleted.

use crate::calls::{Calls, NOW_MS};
use broker::testing::{FetchCall, World, produce, records};
use protocol::{ErrorCode, Uuid};

const GONE: Uuid = Uuid([9; 16]);

/// By name and by id, without a session, in a new one and in one that goes on.
fn each_way(check: impl Fn(&mut World, FetchCall, [(&'static str, Uuid, i32, i64); 3])) {
    for (shards, seed) in [(1, 1), (3, 2), (3, 3)] {
        for version in [4, 12, 13, 18] {
            for session in [None, Some(0), Some(1)] {
                if version < 7 && session.is_some() {
                    continue;
                }
                let mut world = World::new(shards, seed);
                let id = world.topic("t", 1, &[]);
                let parts = [("t", id, 0, 0), ("gone", GONE, 0, 0), ("t", id, 7, 0)];
                let mut call = FetchCall { version, ..FetchCall::default() };
                if let Some(epoch) = session {
                    call.session = (0, 0);
                    if epoch > 0 {
                        let conn = world.connect(0);
                        call.session = (call.run(&mut world, conn, &parts).1, epoch);
                    }
                }
                check(&mut world, FetchCall { max_wait_ms: 500, ..call }, parts);
            }
        }
    }
}

fn codes(call: &FetchCall, world: &World, conn: broker::ConnId, seq: u64) -> Option<Vec<(ErrorCode, usize)>> {
    let parts = call.read(world.outcome(conn, seq)?).2;
    Some(parts.into_iter().map(|part| (part.code, part.batches.len())).collect())
}

#[test]
fn it_waits_for_the_others() {
    each_way(|world, call, parts| {
        let (conn, producer) = (world.connect(0), world.connect(0));
        let seq = world.submit(conn, call.frame(&parts));
        world.advance(499);
        assert_eq!(codes(&call, world, conn, seq), None, "{call:?}");
        world.advance(1);
        let told = codes(&call, world, conn, seq).expect("its time is over");
        let unknown = if call.version < 13 { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::UnknownTopicId };
        assert!(told.contains(&(unknown, 0)) && told.contains(&(ErrorCode::UnknownTopicOrPartition, 0)), "{told:?}");
        let call = FetchCall { session: (0, -1), ..call };
        let seq = world.submit(conn, call.frame(&parts));
        produce(world, producer, &[("t", 0, &records(NOW_MS, &["a"]))]);
        let told = codes(&call, world, conn, seq).expect("a record ends the wait");
        assert_eq!(told[0], (ErrorCode::None, 1));
    });
}

#[test]
fn with_nothing_there_it_is_answered_at_once() {
    each_way(|world, call, parts| {
        let conn = world.connect(0);
        let call = FetchCall { session: (0, -1), ..call };
        let seq = world.submit(conn, call.frame(&parts[1..]));
        assert_eq!(codes(&call, world, conn, seq).map(|told| told.len()), Some(2), "{call:?}");
    });
}
