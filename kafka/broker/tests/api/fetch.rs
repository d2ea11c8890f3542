//! Fetch: size limits, long polls and disk reads. If this breaks, consumers stall, spin or lose their position.

use crate::calls::{Calls, NOW_MS, with_topic, worlds};
use broker::ConnId;
use broker::testing::{FetchCall, FetchedPart, Outcome, Spoiled, World, fetch, produce, produce_frame, records};
use protocol::{ErrorCode, Uuid};
use std::sync::atomic::Ordering::Relaxed;

fn worlds_with_topic(partitions: i32) -> impl Iterator<Item = (World, ConnId, Uuid)> {
    worlds().chain([World::new(3, 4)]).map(move |world| with_topic(world, partitions))
}

fn part(partition: i32, high_watermark: i64, batches: &[i64]) -> FetchedPart {
    FetchedPart { partition, code: ErrorCode::None, high_watermark, log_start: 0, batches: batches.to_vec() }
}

fn failed(partition: i32, code: ErrorCode) -> FetchedPart {
    FetchedPart { partition, code, high_watermark: -1, log_start: -1, batches: Vec::new() }
}

/// A record set of about a thousand bytes.
fn kilobyte() -> Vec<u8> {
    records(NOW_MS, &["x".repeat(930).as_str()])
}

#[test]
fn every_version_by_name_and_by_id() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &["a", "b"]))]);
        for version in 4..=18 {
            let call = FetchCall { version, ..FetchCall::default() };
            let (code, session, parts) = call.run(&mut world, conn, &[("t", id, 0, 1)]);
            let expect = FetchedPart { log_start: if version < 5 { -1 } else { 0 }, ..part(0, 2, &[0]) };
            assert_eq!((code, session, parts), (ErrorCode::None, 0, vec![expect]), "version {version}");
        }
    }
}

#[test]
fn errors_are_per_partition() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        world.new_epoch(id, 1, 3);
        produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &["a"])), ("t", 1, &records(NOW_MS, &["a"]))]);
        let got = fetch(&mut world, conn, &[("t", 0, 2), ("t", 0, -1), ("t", 5, 0), ("u", 0, 0), ("t", 1, 0)]);
        let out = ErrorCode::OffsetOutOfRange;
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let expect = [failed(0, out), failed(0, out), failed(5, unknown), failed(0, unknown), part(1, 1, &[0])];
        assert_eq!(got, expect);
        for (current_epoch, code) in
            [(2, ErrorCode::FencedLeaderEpoch), (4, ErrorCode::UnknownLeaderEpoch), (3, ErrorCode::None)]
        {
            let call = FetchCall { current_epoch, version: 13, ..FetchCall::default() };
            let (.., parts) = call.run(&mut world, conn, &[("", id, 1, 0), ("", Uuid([8; 16]), 0, 0)]);
            let codes: Vec<_> = parts.iter().map(|part| part.code).collect();
            assert_eq!(codes, [code, ErrorCode::UnknownTopicId]);
        }
    }
}

#[test]
fn size_limits_apply_except_to_the_first_batch() {
    for (mut world, conn, _) in worlds_with_topic(3) {
        for _ in 0..3 {
            let set = kilobyte();
            produce(&mut world, conn, &[("t", 0, &set), ("t", 1, &set), ("t", 2, &set)]);
        }
        let all = [("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 1, 0), ("t", Uuid::ZERO, 2, 0)];
        let mut count = |max_bytes, partition_bytes| {
            let call = FetchCall { max_bytes, partition_bytes, ..FetchCall::default() };
            call.run(&mut world, conn, &all).2.iter().map(|part| part.batches.len()).sum::<usize>()
        };
        assert_eq!(count(1, 1), 1, "one batch comes whole");
        assert_eq!(count(1 << 20, 1 << 20), 9);
        assert_eq!(count(2100, 1 << 20), 2);
        assert!((4..=6).contains(&count(1 << 20, 2100)), "two of each, and whole first batches");
    }
}

#[test]
fn the_shards_together_read_no_more_than_the_response_takes() {
    let (mut world, conn, _) = with_topic(World::new(8, 1), 16);
    for partition in (0..16).cycle().take(16 * 20) {
        produce(&mut world, conn, &[("t", partition, &kilobyte())]);
    }
    world.brokers.iter_mut().for_each(|broker| broker.store_mut().cool());

    let all = Vec::from_iter((0..16).map(|partition| ("t", Uuid::ZERO, partition, 0)));
    let call = FetchCall { max_bytes: 40_000, partition_bytes: 20_000, ..FetchCall::default() };
    let batches: usize = call.run(&mut world, conn, &all).2.iter().map(|part| part.batches.len()).sum();
    let read: usize = world.brokers.iter().map(|broker| broker.store().disk_bytes.load(Relaxed)).sum();
    assert!(batches >= 30 && read <= 60_000, "{batches} batches of the {read} bytes that were read");
}

#[test]
fn the_backlog_of_one_shard_ends_a_wait_for_more_than_its_share() {
    let (mut world, conn, _) = with_topic(World::new(8, 1), 16);
    for _ in 0..20 {
        produce(&mut world, conn, &[("t", 3, &kilobyte())]);
    }

    let all = Vec::from_iter((0..16).map(|partition| ("t", Uuid::ZERO, partition, 0)));
    let call = FetchCall {
        max_wait_ms: 500,
        min_bytes: 8_500,
        max_bytes: 40_000,
        partition_bytes: 20_000,
        ..FetchCall::default()
    };
    let seq = world.submit(conn, call.frame(&all));
    assert!(world.outcome(conn, seq).is_some());
}

#[test]
fn a_long_poll_ends_at_min_bytes_or_max_wait() {
    for (mut world, conn, _) in worlds_with_topic(3) {
        let producer = world.connect(0);
        let all = [("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 1, 0), ("t", Uuid::ZERO, 2, 0)];
        let call = FetchCall { max_wait_ms: 500, min_bytes: 1500, ..FetchCall::default() };
        let seq = world.submit(conn, call.frame(&all));
        assert_eq!(world.outcome(conn, seq), None);
        produce(&mut world, producer, &[("t", 2, &kilobyte())]);
        assert_eq!(world.outcome(conn, seq), None, "half of it");
        produce(&mut world, producer, &[("t", 1, &kilobyte())]);
        let (_, _, parts) = call.read(world.outcome(conn, seq).unwrap());
        assert_eq!(parts, [part(0, 0, &[]), part(1, 1, &[0]), part(2, 1, &[0])]);
        let seq = world.submit(conn, FetchCall { min_bytes: 1 << 20, ..call }.frame(&all));
        world.advance(499);
        assert_eq!(world.outcome(conn, seq), None);
        world.advance(1);
        let (_, _, parts) = call.read(world.outcome(conn, seq).unwrap());
        assert_eq!(parts.iter().map(|part| part.batches.len()).sum::<usize>(), 2, "what there is");
        world.advance(60_000);
    }
}

#[test]
fn a_long_poll_sees_nothing_that_is_not_durable() {
    for (mut world, conn, _) in worlds_with_topic(1) {
        let producer = world.connect(0);
        let call = FetchCall { max_wait_ms: 500, ..FetchCall::default() };
        let seq = world.send(conn, call.frame(&[("t", Uuid::ZERO, 0, 0)]));
        world.flushes = false;
        world.submit(producer, produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &kilobyte())]));
        assert_eq!(world.outcome(conn, seq), None);
        world.flush();
        world.run();
        assert_eq!(call.read(world.outcome(conn, seq).unwrap()).2, [part(0, 1, &[0])]);
    }
}

#[test]
fn an_error_or_a_topic_deletion_ends_a_long_poll() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        let call = FetchCall { max_wait_ms: 500, ..FetchCall::default() };
        let outcome = world.ask(conn, call.frame(&[("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 1, 9)]));
        assert_eq!(call.read(&outcome).2[1], failed(1, ErrorCode::OffsetOutOfRange));
        let seq = world.submit(conn, call.frame(&[("t", Uuid::ZERO, 0, 0)]));
        world.change(&[broker::metadata::record::remove_topic(id)]);
        let parts = call.read(world.outcome(conn, seq).unwrap()).2;
        assert_eq!(parts, [failed(0, ErrorCode::UnknownTopicOrPartition)]);
    }
}

#[test]
fn polls_of_a_closed_connection_are_forgotten() {
    for (mut world, conn, _) in worlds_with_topic(2) {
        let producer = world.connect(0);
        let call = FetchCall { max_wait_ms: 500, ..FetchCall::default() };
        let seq = world.submit(conn, call.frame(&[("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 1, 0)]));
        world.disconnect(conn);
        world.run();
        produce(&mut world, producer, &[("t", 0, &kilobyte()), ("t", 1, &kilobyte())]);
        world.advance(1000);
        assert_eq!(world.outcome(conn, seq), None);
    }
}

#[test]
fn cold_data_is_read_from_disk_and_read_errors_are_per_partition() {
    for (mut world, conn, id) in worlds_with_topic(3) {
        for _ in 0..2 {
            let set = kilobyte();
            produce(&mut world, conn, &[("t", 0, &set), ("t", 1, &set), ("t", 2, &set)]);
        }
        for broker in &mut world.brokers {
            broker.store_mut().cool();
        }
        produce(&mut world, conn, &[("t", 0, &kilobyte())]);
        for (partition, fault) in [(1, Spoiled::Corrupt as fn(_) -> _), (2, Spoiled::Io as fn(_) -> _)] {
            let (shard, log) = world.log_of(id, partition);
            world.brokers[shard].store_mut().spoiled.push(fault(log));
        }
        let call = FetchCall { max_wait_ms: 500, max_bytes: 3 << 20, ..FetchCall::default() };
        let parts = [("t", Uuid::ZERO, 0, 1), ("t", Uuid::ZERO, 1, 0), ("t", Uuid::ZERO, 2, 0)];
        let outcome = world.ask(conn, call.frame(&parts));
        let expect =
            [part(0, 3, &[1, 2]), failed(1, ErrorCode::CorruptMessage), failed(2, ErrorCode::KafkaStorageError)];
        assert_eq!(call.read(&outcome).2, expect);
    }
}

#[test]
fn an_unreadable_partition_does_not_starve_later_ones() {
    let (mut world, conn, id) = with_topic(World::new(1, 1), 2);
    produce(&mut world, conn, &[("t", 0, &kilobyte()), ("t", 1, &kilobyte())]);
    world.brokers[0].store_mut().cool();
    let (_, log) = world.log_of(id, 0);
    world.brokers[0].store_mut().spoiled.push(Spoiled::Io(log));
    // The limit is below one batch, so only the first partition with records gets any.
    let call = FetchCall { max_bytes: 100, ..FetchCall::default() };
    let parts = [("t", Uuid::ZERO, 0, 0), ("t", Uuid::ZERO, 1, 0)];
    for batches in [&[][..], &[0]] {
        let (.., fetched) = call.run(&mut world, conn, &parts);
        assert_eq!(fetched, [failed(0, ErrorCode::KafkaStorageError), part(1, 1, batches)]);
    }
}

#[test]
fn followers_are_refused_and_records_are_never_null() {
    let (mut world, conn, id) = with_topic(World::new(1, 1), 1);
    for version in [12, 15] {
        let mut request = requests::fetch_many([("t", 0, 0)], 100);
        request.topics[0].topic_id = id;
        if version < 15 {
            request.replica_id = 2;
        } else {
            request.replica_state.replica_id = 2;
        }
        let response = world.call(conn, version, &request);
        let part = &response.responses[0].partitions[0];
        assert_eq!(part.error_code, ErrorCode::TopicAuthorizationFailed.code());
        assert_eq!(part.records.bytes(), Some(&[][..]));
    }
}

#[test]
fn http_on_the_port_and_unknown_keys_close_the_connection() {
    let mut world = World::new(1, 1);
    let conn = world.connect(0);
    for frame in [b"GET / HTTP/1.1\r\n".to_vec(), vec![], vec![0], vec![0, 99, 0, 0, 0, 0, 0, 0, 0, 0], vec![0xff; 64]]
    {
        let outcome = world.ask(conn, frame);
        assert!(matches!(outcome, Outcome::Close(_)), "{outcome:?}");
    }
}
