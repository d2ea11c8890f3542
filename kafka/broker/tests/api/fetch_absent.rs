//! A fetch of unknown partitions together with existing ones. If this breaks, consumers with manually assigned
//! partitions send thousands of fetches per second once one of their topics is deleted.

use crate::calls::{Calls, NOW_MS};
use broker::testing::{FetchCall, World, produce, records};
use protocol::{ErrorCode, Uuid};

const UNKNOWN_ID: Uuid = Uuid([9; 16]);

/// Runs `check` by topic name and by id: without a session, with a new session and with an existing one.
fn each_way(check: impl Fn(&mut World, FetchCall, [(&'static str, Uuid, i32, i64); 3])) {
    for (shards, seed) in [(1, 1), (3, 2), (3, 3)] {
        for version in [4, 12, 13, 18] {
            for session in [None, Some(0), Some(1)] {
                if version < 7 && session.is_some() {
                    continue;
                }
                let mut world = World::new(shards, seed);
                let id = world.topic("t", 1, &[]);
                let parts = [("t", id, 0, 0), ("gone", UNKNOWN_ID, 0, 0), ("t", id, 7, 0)];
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
fn the_fetch_waits_for_the_existing_partitions() {
    each_way(|world, call, parts| {
        let (conn, producer) = (world.connect(0), world.connect(0));
        let seq = world.submit(conn, call.frame(&parts));
        world.advance(499);
        assert_eq!(codes(&call, world, conn, seq), None, "{call:?}");
        world.advance(1);
        let results = codes(&call, world, conn, seq).expect("its time is over");
        let unknown = if call.version < 13 { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::UnknownTopicId };
        assert!(
            results.contains(&(unknown, 0)) && results.contains(&(ErrorCode::UnknownTopicOrPartition, 0)),
            "{results:?}"
        );
        let call = FetchCall { session: (0, -1), ..call };
        let seq = world.submit(conn, call.frame(&parts));
        produce(world, producer, &[("t", 0, &records(NOW_MS, &["a"]))]);
        let results = codes(&call, world, conn, seq).expect("a record ends the wait");
        assert_eq!(results[0], (ErrorCode::None, 1));
    });
}

#[test]
fn a_fetch_of_only_unknown_partitions_returns_immediately() {
    each_way(|world, call, parts| {
        let conn = world.connect(0);
        let call = FetchCall { session: (0, -1), ..call };
        let seq = world.submit(conn, call.frame(&parts[1..]));
        assert_eq!(codes(&call, world, conn, seq).map(|results| results.len()), Some(2), "{call:?}");
    });
}
