//! A consumer's fetch session skips idle partitions. If this breaks, consumers pay for them in every fetch, or miss
//! their changes.

use crate::calls::{Calls, NOW_MS};
use broker::metadata::record;
use broker::testing::{FetchCall, World, produce, records};
use broker::{Broker, ConnId};
use protocol::{ErrorCode, Uuid};

struct Consumer {
    world: World,
    topic: Uuid,
    conn: ConnId,
    call: FetchCall,
}

impl Consumer {
    /// After ten fetches of an empty topic.
    fn idle(shards: u16, seed: u64, partitions: i32) -> Consumer {
        let mut world = World::new(shards, seed);
        let (topic, conn) = (world.topic("t", partitions, &[]), world.connect(0));
        let call = FetchCall { session: (0, 0), current_epoch: 0, ..FetchCall::default() };
        let mut consumer = Consumer { world, topic, conn, call };
        consumer.fetch(&Vec::from_iter((0..partitions).map(|index| (index, 0))), |_| {});
        for _ in 1..10 {
            assert_eq!(consumer.fetch(&[], |_| {}), []);
        }
        consumer
    }

    /// Returns each partition of the response with its error code and batch count.
    fn fetch(&mut self, offsets: &[(i32, i64)], meanwhile: impl FnOnce(&mut World)) -> Vec<(i32, ErrorCode, usize)> {
        let parts = Vec::from_iter(offsets.iter().map(|(index, offset)| ("t", Uuid::ZERO, *index, *offset)));
        let seq = self.world.submit(self.conn, self.call.frame(&parts));
        assert_eq!(self.world.outcome(self.conn, seq).is_none(), self.call.max_wait_ms > 0, "whether it waits");
        meanwhile(&mut self.world);

        let Some(response) = self.world.outcome(self.conn, seq) else { panic!("the fetch still waits") };
        let (code, id, parts) = self.call.read(response);
        assert_eq!(code, ErrorCode::None);
        self.call.session = (id, self.call.session.1 + 1);
        parts.iter().map(|part| (part.partition, part.code, part.batches.len())).collect()
    }
}

fn consumers() -> impl Iterator<Item = Consumer> {
    [1, 3, 3, 3, 4].into_iter().zip(1..).map(|(shards, seed)| Consumer::idle(shards, seed, 6))
}

fn append(world: &mut World, partition: i32) {
    let conn = world.connect(0);
    produce(world, conn, &[("t", partition, &records(NOW_MS, &["a"]))]);
}

#[test]
fn work_does_not_grow_with_idle_partitions() {
    let [few, many] = [1, 600].map(|partitions| {
        let mut consumer = Consumer::idle(3, 1, partitions);
        let visits = |world: &World| world.brokers.iter().map(Broker::partition_visits).sum::<u64>();
        let before = visits(&consumer.world);
        consumer.call.max_wait_ms = 500;
        for offset in 0..20 {
            assert_eq!(consumer.fetch(&[(0, offset)], |world| append(world, 0)), [(0, ErrorCode::None, 1)]);
        }
        visits(&consumer.world) - before
    });
    assert_eq!(many, few);
}

#[test]
fn a_change_between_fetches_is_in_the_next_response() {
    for mut consumer in consumers() {
        append(&mut consumer.world, 4);
        assert_eq!(consumer.fetch(&[], |_| {}), [(4, ErrorCode::None, 1)]);
        assert_eq!(consumer.fetch(&[(4, 1), (2, 7)], |_| {}), [(2, ErrorCode::OffsetOutOfRange, 0)]);
    }
}

#[test]
fn records_of_several_idle_partitions_add_up_to_min_bytes() {
    for mut consumer in consumers() {
        (consumer.call.max_wait_ms, consumer.call.min_bytes) = (500, 3 * records(NOW_MS, &["a"]).len() as i32);
        assert_eq!(consumer.fetch(&[], |world| world.advance(500)), []);
        let parts = consumer.fetch(&[], |world| [1, 2, 1].into_iter().for_each(|index| append(world, index)));
        assert_eq!(parts, [(1, ErrorCode::None, 2), (2, ErrorCode::None, 1)]);
    }
}

#[test]
fn a_new_epoch_or_a_deletion_ends_the_wait() {
    for (mut consumer, mut other) in consumers().zip(consumers()) {
        let topic = consumer.topic;
        (consumer.call.max_wait_ms, other.call.max_wait_ms) = (500, 500);
        assert_eq!(consumer.fetch(&[], |world| world.new_epoch(topic, 3, 1)), [(3, ErrorCode::FencedLeaderEpoch, 0)]);
        let parts = other.fetch(&[], |world| world.change(&[record::remove_topic(topic)]));
        assert_eq!(parts[0].1, ErrorCode::UnknownTopicOrPartition);
    }
}

#[test]
fn fetches_count_for_idle_topics() {
    for mut consumer in consumers() {
        let count = |it: &Consumer| it.world.brokers[0].counters().topics[&it.topic].fetches;
        assert_eq!(count(&consumer), 10);
        append(&mut consumer.world, 4);
        consumer.fetch(&[], |_| {});
        assert_eq!(count(&consumer), 11);
        consumer.call.session.1 = -1;
        consumer.fetch(&[(0, 0)], |_| {});
        assert_eq!(count(&consumer), 12);
    }
}

#[test]
fn a_session_holds_no_oversized_name_and_few_unknown_partitions() {
    for (name_bytes, count, fits) in [(249, 500, true), (250, 1, false), (1, 501, false)] {
        let Consumer { mut world, conn, mut call, .. } = Consumer::idle(3, 1, 6);
        let (name, (id, epoch)) = ("x".repeat(name_bytes), call.session);
        let parts = Vec::from_iter((0..count).map(|index| (name.as_str(), Uuid::ZERO, index, 0)));
        let mut fetch = |session, parts: &[_]| {
            call.session = session;
            let seq = world.submit(conn, call.frame(parts));
            call.read(world.outcome(conn, seq).unwrap())
        };

        // The limit is for the session, not for one request.
        assert_eq!(fetch((id, epoch), &parts[1..]).0, ErrorCode::None);
        let expected = if fits { ErrorCode::None } else { ErrorCode::FetchSessionIdNotFound };
        assert_eq!(fetch((id, epoch + 1), &parts[..1]).0, expected);
        let expected = if fits { ErrorCode::InvalidFetchSessionEpoch } else { expected };
        assert_eq!(fetch((id, epoch), &[]).0, expected, "whether the session still exists");

        let (code, new_id, results) = fetch((0, 0), &parts);
        assert_eq!((code, new_id != 0, results.len()), (ErrorCode::None, fits, parts.len()));
    }
}
