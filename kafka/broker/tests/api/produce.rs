//! Produce: what is acknowledged, when, and with which error. If this breaks, clients lose records or retry forever.

use crate::calls::{Calls, NOW_MS, encoded, with_topic, worlds, worlds_with_topic};
use broker::config::LegacyClients;
use broker::internal::Effect;
use broker::io::ReplyPart;
use broker::testing::{Call, Outcome, Produced, World, fetch, produce, produce_frame, produced, records};
use broker::{BrokerSettings, Chunk};
use protocol::messages::keys::ApiKey;
use protocol::messages::produce::ProduceRequest;
use protocol::{ErrorCode, Uuid};

#[test]
fn offsets_are_consecutive_in_every_partition() {
    for (mut world, conn, _) in worlds_with_topic(3) {
        let (two, three) = (records(NOW_MS, &["a", "b"]), records(NOW_MS, &["c", "d", "e"]));
        let got = produce(&mut world, conn, &[("t", 0, &two), ("t", 2, &three)]);
        assert_eq!(got, [Produced::at(0), Produced::at(0)]);
        let got = produce(&mut world, conn, &[("t", 0, &three), ("t", 1, &two), ("t", 2, &two)]);
        assert_eq!(got, [Produced::at(2), Produced::at(0), Produced::at(3)]);
        let parts = fetch(&mut world, conn, &[("t", 0, 0), ("t", 1, 0), ("t", 2, 0)]);
        let batches: Vec<_> = parts.into_iter().map(|part| (part.high_watermark, part.batches)).collect();
        assert_eq!(batches, [(5, vec![0, 2]), (2, vec![0]), (5, vec![0, 3])]);
    }
}

#[test]
fn every_version_by_name_and_by_id() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        let set = records(NOW_MS, &["a"]);
        for (offset, version) in (3..=13).enumerate() {
            let outcome = world.ask(conn, produce_frame(version, 1, &[("t", id, 0, &set)]));
            assert_eq!(produced(&outcome, version), [Produced::at(offset as i64)], "version {version}");
        }
    }
}

#[test]
fn old_versions_close_the_connection_where_they_are_off() {
    let settings = BrokerSettings { legacy_clients: LegacyClients::Off, ..BrokerSettings::default() };
    let mut world = World::with(1, 1, settings);
    let conn = world.connect(0);
    for version in 0..3 {
        let frame = Call::new(ApiKey::Produce, version).frame(|_, _| Ok(()));
        let expect = format!("Produce version {version} is not served");
        assert_eq!(world.ask(conn, frame), Outcome::Close(expect));
    }
}

#[test]
fn one_bad_partition_leaves_the_others_alone() {
    for mut world in worlds() {
        world.topic("t", 2, &[("max.message.bytes", "1000")]);
        world.topic("__consumer_offsets", 1, &[]);
        let conn = world.connect(0);
        let good = records(NOW_MS, &["a"]);
        let large = records(NOW_MS, &["x".repeat(1000).as_str()]);
        let future = records(NOW_MS + 4_000_000, &["a", "b"]);
        let mut damaged = good.clone();
        *damaged.last_mut().unwrap() ^= 1;
        let parts: [(&str, i32, &[u8]); 9] = [
            ("t", 0, &good),
            ("t", 1, &damaged),
            ("t", 1, &large),
            ("t", 1, &future),
            ("t", 1, &[]),
            ("t", 2, &good),
            ("nope", 0, &good),
            ("__consumer_offsets", 0, &good),
            ("t", 1, &good),
        ];
        let got = produce(&mut world, conn, &parts);
        let codes: Vec<_> = got.iter().map(|part| part.code).collect();
        let expect = [
            ErrorCode::None,
            ErrorCode::CorruptMessage,
            ErrorCode::MessageTooLarge,
            ErrorCode::InvalidTimestamp,
            ErrorCode::InvalidRecord,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::InvalidTopicException,
            ErrorCode::None,
        ];
        assert_eq!(codes, expect);
        assert_eq!(got[3].bad_records, [0, 1], "all that are refused are named");
        assert_eq!(got[8], Produced::at(0));
    }
}

#[test]
fn unknown_ids_and_acks() {
    for (mut world, conn, _) in worlds_with_topic(1) {
        let set = records(NOW_MS, &["a"]);
        let outcome = world.ask(conn, produce_frame(13, -1, &[("", Uuid([9; 16]), 0, &set)]));
        assert_eq!(produced(&outcome, 13), [Produced::failed(ErrorCode::UnknownTopicId)]);
        for acks in [2, -2, 77] {
            let outcome = world.ask(conn, produce_frame(9, acks, &[("t", Uuid::ZERO, 0, &set)]));
            assert_eq!(produced(&outcome, 9), [Produced::failed(ErrorCode::InvalidRequiredAcks)]);
        }
    }
}

#[test]
fn a_transactional_id_does_not_make_a_batch_transactional() {
    let (mut world, conn, _) = with_topic(World::new(1, 1), 1);
    let set = records(NOW_MS, &["a"]);
    let request = ProduceRequest { transactional_id: Some("tx".into()), ..requests::produce("t", 0, &set) };
    let frame = encoded(9, &request);
    assert_eq!(produced(&world.ask(conn, frame), 9)[0].code, ErrorCode::None);
    assert_eq!(fetch(&mut world, conn, &[("t", 0, 0)])[0].high_watermark, 1);
}

#[test]
fn responses_and_consumers_wait_for_the_flush() {
    for acks in [1, -1] {
        for (mut world, conn, _) in worlds_with_topic(1) {
            world.flushes = false;
            let seq = world.submit(conn, produce_frame(9, acks, &[("t", Uuid::ZERO, 0, &records(NOW_MS, &["a"]))]));
            assert_eq!(world.outcome(conn, seq), None);
            assert_eq!(fetch(&mut world, conn, &[("t", 0, 0)])[0].batches, [0; 0]);
            world.flush();
            world.run();
            assert_eq!(produced(world.outcome(conn, seq).unwrap(), 9), [Produced::at(0)]);
            assert_eq!(fetch(&mut world, conn, &[("t", 0, 0)])[0].batches, [0]);
        }
    }
}

#[test]
fn acks_0_gets_no_response_and_a_failure_closes_the_connection() {
    for (mut world, conn, _) in worlds_with_topic(2) {
        let set = records(NOW_MS, &["a"]);
        let parts = [("t", Uuid::ZERO, 0, set.as_slice()), ("t", Uuid::ZERO, 1, set.as_slice())];
        world.flushes = false;
        assert_eq!(world.ask(conn, produce_frame(9, 0, &parts)), Outcome::NoReply);
        let bad = [parts[0], ("t", Uuid::ZERO, 7, set.as_slice())];
        let expect = "a produce request with acks=0 failed: UNKNOWN_TOPIC_OR_PARTITION";
        assert_eq!(world.ask(conn, produce_frame(9, 0, &bad)), Outcome::Close(expect.to_owned()));
    }
}

#[test]
fn pipelined_requests_keep_their_order_even_when_memory_is_short() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        let (shard, _) = world.log_of(id, 0);
        world.brokers[shard].store_mut().busy = 3;
        let seqs: Vec<u64> = (0..8)
            .map(|i| {
                let set = records(NOW_MS, &[i.to_string().as_str()]);
                world.send(conn, produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &set)]))
            })
            .collect();
        for _ in 0..4 {
            world.advance(5);
        }
        for (offset, seq) in (0..).zip(seqs) {
            assert_eq!(produced(world.outcome(conn, seq).unwrap(), 9), [Produced::at(offset)]);
        }
    }
}

#[test]
fn an_append_that_is_not_durable_in_time_times_out() {
    for (mut world, conn, _) in worlds_with_topic(1) {
        world.flushes = false;
        let seq = world.submit(conn, produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &records(NOW_MS, &["a"]))]));
        world.advance(29_999);
        assert_eq!(world.outcome(conn, seq), None);
        world.advance(1);
        let outcome = world.outcome(conn, seq).unwrap();
        assert_eq!(produced(outcome, 9), [Produced::failed(ErrorCode::RequestTimedOut)]);
        world.flush();
        world.run();
    }
}

#[test]
fn topics_can_override_the_timestamp_and_the_codec() {
    for mut world in worlds() {
        world.topic("clock", 1, &[("message.timestamp.type", "LogAppendTime")]);
        let zipped = world.topic("zip", 1, &[("compression.type", "zstd")]);
        let conn = world.connect(0);
        let set = records(5, &["a", "b"]);
        let got = produce(&mut world, conn, &[("clock", 0, &set), ("zip", 0, &set)]);
        assert_eq!(got, [Produced { append_time_ms: NOW_MS, ..Produced::at(0) }, Produced::at(0)]);
        let (shard, log) = world.log_of(zipped, 0);
        let stored = world.brokers[shard].store().bytes_of(log);
        let (batch, _) = protocol::batch::BatchView::parse(&stored).unwrap();
        assert_eq!((batch.codec(), batch.check_crc()), (protocol::compress::Codec::Zstd, Ok(())));
    }
}

#[test]
fn responses_leave_in_runs_or_singly_and_in_order_with_other_effects() {
    let mut world = World::new(1, 1);
    world.topic("t", 1, &[]);
    let (conn, now, set) = (world.connect(0), world.now, records(NOW_MS, &["a"]));
    let broker = &mut world.brokers[0];
    broker.store_mut().instant = true;
    for (seq, acks) in (0..).zip([-1, -1, -1, -1, 0, -1]) {
        broker.set_request_clock(if seq < 3 { 0 } else { 100 });
        broker.handle_frame(conn, seq, Chunk::from_vec(produce_frame(9, acks, &[("t", Uuid::ZERO, 0, &set)])), now);
        for event in broker.store_mut().take_storage_events() {
            broker.handle_storage_event(&event, now);
        }
    }
    broker.set_request_clock(1000);

    let Some(Effect::Reply { seq: 0, parts, .. }) = broker.poll_shard_effect() else { panic!("the first response") };
    let [ReplyPart::Bytes(frame)] = &parts[..] else { panic!("{parts:?}") };
    assert_eq!(broker.poll_responses().map(|run| (run.seqs, run.frames.len())), Some((1..4, 3 * frame.len())));
    assert!(broker.poll_responses().is_none());
    assert!(matches!(broker.poll_shard_effect(), Some(Effect::NoReply { seq: 4, .. })));
    assert_eq!(broker.poll_responses().map(|run| run.seqs), Some(5..6));
    assert!(broker.poll_shard_effect().is_none());

    let counters = broker.counters();
    let latency = counters.latencies[ApiKey::Produce as usize];
    assert_eq!((latency.counts.iter().sum::<u64>(), latency.sum_us), (6, 3 * 1000 + 3 * 900));
    assert_eq!(Vec::from_iter(counters.topics.values().map(|topic| topic.produces)), [6]);
}
