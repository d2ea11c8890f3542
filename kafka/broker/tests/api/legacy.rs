//! Clients that Kafka 4.0 no longer supports: what they produce, what they fetch, and that their API versions are
//! advertised only on request. If this breaks, old applications lose their broker, or newer ones fall back to old
//! versions.

#![expect(clippy::unwrap_used, reason = "a failure in a helper should fail its test")]

use crate::calls::{Calls, NOW_MS, code, with_topic, worlds, worlds_with_topic};
use broker::config::LegacyClients;
use broker::testing::{
    Call, FetchCall, Outcome, Produced, World, body_of, fetch, produce, produce_frame, produced, records,
};
use broker::{BrokerSettings, ConnId};
use protocol::batch::message_set::{DownRules, First, Magic, Message, down, messages};
use protocol::batch::{BatchBuilder, Header, Limits};
use protocol::compress::Codec;
use protocol::messages::api_versions::ApiVersionsRequest;
use protocol::messages::fetch::FetchResponse;
use protocol::{ApiKey, ErrorCode, Reader, Uuid, legacy};

fn batch(codec: Codec, values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new().compression(codec, None);
    for (timestamp, value) in (NOW_MS..).zip(values) {
        builder.append(timestamp, Some(b"k"), Some(value.as_bytes()), &[Header { key: b"h", value: None }]);
    }
    builder.build()
}

/// The same records as a client before 0.11 sends them.
fn set(magic: Magic, codec: Codec, values: &[&str]) -> Vec<u8> {
    let (bytes_max, room_bytes, limits) = (1 << 20, 1 << 22, Limits::default());
    let rules = DownRules { magic, from: 0, bytes_max, first: First::Whole, room_bytes, limits };
    down([&batch(codec, values)[..]], &rules).unwrap().set
}

fn produce_at_version(world: &mut World, conn: ConnId, version: i16, set: &[u8]) -> Produced {
    let outcome = world.ask(conn, produce_frame(version, -1, &[("t", Uuid::ZERO, 0, set)]));
    produced(&outcome, version).remove(0)
}

/// Code, high watermark and records of each partition of `t`, fetched at these offsets.
fn fetch_at(world: &mut World, conn: ConnId, call: FetchCall, offsets: &[i64]) -> Vec<(ErrorCode, i64, Vec<u8>)> {
    let parts = Vec::from_iter((0..).zip(offsets).map(|(index, offset)| ("t", Uuid::ZERO, index, *offset)));
    let outcome = world.ask(conn, call.frame(&parts));
    let mut reader = Reader::new(body_of(&outcome, ApiKey::Fetch, call.version));
    let response = FetchResponse::decode(&mut reader, call.version).unwrap();
    reader.finish().unwrap();
    let parts = response.responses.iter().flat_map(|topic| &topic.partitions);
    parts.map(|part| (code(part.error_code), part.high_watermark, part.records.bytes().unwrap().to_vec())).collect()
}

fn fetch_first(world: &mut World, conn: ConnId, call: FetchCall, offset: i64) -> (ErrorCode, i64, Vec<u8>) {
    fetch_at(world, conn, call, &[offset]).remove(0)
}

fn commit_marker() -> Vec<u8> {
    let mut marker = BatchBuilder::new().producer(9, 0, -1).transactional().control();
    marker.append(NOW_MS, Some(&[0, 0, 0, 1]), Some(&[0; 6]), &[]);
    marker.build()
}

fn old(version: i16) -> FetchCall {
    FetchCall { version, max_bytes: i32::MAX, ..FetchCall::default() }
}

fn offsets(set: &[u8]) -> Vec<i64> {
    messages(set).map(|message| message.unwrap().offset).collect()
}

#[test]
fn every_old_version_produces_and_fetches() {
    for (mut world, conn, _) in worlds_with_topic(1) {
        let mut at = 0;
        for version in 0..3 {
            let magic = if version < 2 { Magic::V0 } else { Magic::V1 };
            for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4] {
                let got = produce_at_version(&mut world, conn, version, &set(magic, codec, &["a", "b"]));
                assert_eq!(got, Produced::at(at), "version {version} {codec:?}");
                at += 2;
            }
        }
        for version in 0..4 {
            let (code, high_watermark, set) = fetch_first(&mut world, conn, old(version), 1);
            assert_eq!((code, high_watermark), (ErrorCode::None, at), "version {version}");
            let all: Vec<Message<'_>> = messages(&set).map(Result::unwrap).collect();
            assert_eq!(all[0].offset, 1, "plain messages begin where they were asked for");
            assert_eq!(all.last().unwrap().offset, at - 1);
            let magic = if version < 2 { Magic::V0 } else { Magic::V1 };
            assert!(all.iter().all(|message| message.magic == magic), "version {version}");
            let codecs: Vec<u8> = all.iter().map(Message::codec).collect();
            assert_eq!(codecs, [0, 1, 2, 3, 0, 0, 1, 2, 3, 0, 0, 1, 2, 3], "version {version}");
            assert_eq!((all[0].key, all[0].value), (Some(&b"k"[..]), Some(&b"b"[..])));
        }
        let newer = fetch(&mut world, conn, &[("t", 0, 0)]).remove(0);
        assert_eq!(newer.batches.len(), 12, "what is stored are batches");
    }
}

#[test]
fn invalid_message_sets_fail_their_partition() {
    let mut world = World::new(1, 1);
    world.topic("t", 1, &[("max.message.bytes", "2000")]);
    let conn = world.connect(0);
    let good = set(Magic::V1, Codec::None, &["a"]);
    let mut flipped = good.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let mut foreign = good.clone();
    foreign[16] = 3;
    let mixed = [good.clone(), set(Magic::V0, Codec::None, &["a"])].concat();
    let large = set(Magic::V1, Codec::None, &["x".repeat(2000).as_str()]);
    let many: Vec<String> = (0..100).map(|i| format!("value number {i}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    for (set, code) in [
        (&flipped, ErrorCode::CorruptMessage),
        (&foreign, ErrorCode::CorruptMessage),
        (&good[..good.len() - 1].to_vec(), ErrorCode::CorruptMessage),
        (&mixed, ErrorCode::InvalidRecord),
        (&vec![], ErrorCode::InvalidRecord),
        (&large, ErrorCode::MessageTooLarge),
        (&set(Magic::V1, Codec::None, &many), ErrorCode::MessageTooLarge),
    ] {
        assert_eq!(produce_at_version(&mut world, conn, 2, set), Produced::failed(code));
    }
    assert_eq!(produce_at_version(&mut world, conn, 2, &good), Produced::at(0));
    assert_eq!(
        produce_at_version(&mut world, conn, 2, &batch(Codec::None, &["b"])),
        Produced::at(1),
        "Kafka took these as well"
    );
    assert_eq!(
        produce_at_version(&mut world, conn, 3, &good),
        Produced::failed(ErrorCode::InvalidRecord),
        "as Kafka does"
    );
}

#[test]
fn topic_configs_apply_to_old_clients() {
    let mut world = World::new(1, 1);
    let id = world.topic("t", 1, &[("compression.type", "zstd"), ("message.timestamp.type", "LogAppendTime")]);
    let conn = world.connect(0);
    let got = produce_at_version(&mut world, conn, 2, &set(Magic::V1, Codec::Gzip, &["a", "b"]));
    assert_eq!(got, Produced { append_time_ms: NOW_MS, ..Produced::at(0) });
    let log = world.brokers[0].store().log_of(id.0, 0).unwrap();
    let bytes = world.brokers[0].store().bytes_of(log);
    assert_eq!(protocol::batch::BatchView::parse(&bytes).unwrap().0.codec(), Codec::Zstd);
    let (code, _, set) = fetch_first(&mut world, conn, old(3), 0);
    assert_eq!((code, set.len()), (ErrorCode::UnsupportedCompressionType, 0), "zstd is nothing for old clients");
}

#[test]
fn the_size_limit_truncates_the_first_message_only_before_version_3() {
    for (mut world, conn, _) in worlds_with_topic(1) {
        produce(&mut world, conn, &[("t", 0, &batch(Codec::None, &["x".repeat(500).as_str(), "y"]))]);
        produce(&mut world, conn, &[("t", 0, &batch(Codec::None, &["z"]))]);
        for (version, bytes) in [(0, 100), (1, 100), (2, 100), (3, 535)] {
            let call = FetchCall { partition_bytes: 100, ..old(version) };
            assert_eq!(fetch_first(&mut world, conn, call, 0).2.len(), bytes, "version {version}");
        }
        let call = FetchCall { partition_bytes: 100, ..old(2) };
        assert_eq!(offsets(&fetch_first(&mut world, conn, call, 1).2), [1], "what comes first and fits");
    }
}

/// Before version 3 there is no response-wide limit, so each partition must make progress on its own.
#[test]
fn every_partition_of_an_old_fetch_has_its_first_message() {
    for (mut world, conn, _) in worlds_with_topic(2) {
        let large = batch(Codec::None, &["x".repeat(5000).as_str()]);
        produce(&mut world, conn, &[("t", 0, &large), ("t", 1, &large)]);
        let call = FetchCall { partition_bytes: 100, ..old(1) };
        let lens = Vec::from_iter(fetch_at(&mut world, conn, call, &[0, 0]).iter().map(|(.., set)| set.len()));
        assert_eq!(lens, [100, 100]);
    }
}

/// Control batches that fill the size limit must not stall a client that cannot receive them.
#[test]
fn an_old_fetch_skips_control_batches() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        for _ in 0..5 {
            world.append_own(id, 0, commit_marker());
        }
        produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &["a"]))]);
        let call = FetchCall { partition_bytes: 90, ..old(2) };
        assert_eq!(offsets(&fetch_first(&mut world, conn, call, 0).2), [5]);
    }
}

/// A partition that always has records must not stall one whose next batch the client cannot receive.
#[test]
fn control_batches_are_skipped_per_partition() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        world.append_own(id, 1, commit_marker());
        produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &["a"])), ("t", 1, &records(NOW_MS, &["b"]))]);
        let call = FetchCall { partition_bytes: 90, ..old(2) };
        let found = Vec::from_iter(fetch_at(&mut world, conn, call, &[0, 0]).iter().map(|(.., set)| offsets(set)));
        assert_eq!(found, [[0], [1]]);
    }
}

#[test]
fn a_limit_of_zero_bytes_returns_no_records() {
    let (mut world, conn, _) = with_topic(World::new(1, 1), 1);
    produce(&mut world, conn, &[("t", 0, &records(NOW_MS, &["a"]))]);
    for version in 0..3 {
        let call = FetchCall { partition_bytes: 0, ..old(version) };
        assert_eq!(fetch_first(&mut world, conn, call, 0), (ErrorCode::None, 1, vec![]), "version {version}");
    }
}

#[test]
fn conversion_waits_for_its_memory() {
    let settings = BrokerSettings { legacy_bytes_max: 1 << 20, ..BrokerSettings::default() };
    let (mut world, conn, _) = with_topic(World::with(1, 1, settings), 1);
    produce(&mut world, conn, &[("t", 0, &batch(Codec::Gzip, &["a"]))]);
    let one = set(Magic::V1, Codec::None, &["b"]);
    world.brokers[0].store_mut().rebuilt_elsewhere = 1 << 20;
    let (code, _, set) = fetch_first(&mut world, conn, old(2), 0);
    assert_eq!((code, set.len()), (ErrorCode::None, 0), "nothing now, and no error: it asks again");
    let seq = world.submit(conn, produce_frame(2, -1, &[("t", Uuid::ZERO, 0, &one)]));
    assert_eq!(world.outcome(conn, seq), None, "an append waits");
    world.brokers[0].store_mut().rebuilt_elsewhere = 0;
    world.advance(10);
    let outcome = world.outcome(conn, seq).unwrap();
    assert_eq!(produced(outcome, 2), [Produced::at(1)]);
    assert_eq!(offsets(&fetch_first(&mut world, conn, old(2), 0).2), [0, 1]);
}

/// A batch that can never be converted must not leave its consumer retrying forever.
#[test]
fn a_batch_above_the_conversion_budget_is_an_error() {
    let settings = BrokerSettings { legacy_bytes_max: 4096, ..BrokerSettings::default() };
    let (mut world, conn, _) = with_topic(World::with(1, 1, settings), 1);
    let large = "x".repeat(3000);
    produce(&mut world, conn, &[("t", 0, &batch(Codec::Gzip, &[large.as_str()]))]);
    assert_eq!(fetch_first(&mut world, conn, old(2), 0).0, ErrorCode::MessageTooLarge);
    let got = produce_at_version(&mut world, conn, 2, &set(Magic::V1, Codec::Gzip, &[large.as_str()]));
    assert_eq!(got, Produced::failed(ErrorCode::MessageTooLarge));
}

fn listed(clients: LegacyClients) -> Vec<(i16, i16)> {
    let mut world = World::with(1, 1, BrokerSettings { legacy_clients: clients, ..BrokerSettings::default() });
    let conn = world.connect(0);
    let response = world.call(conn, 0, &ApiVersionsRequest::default());
    response.api_keys.iter().map(|row| (row.api_key, row.min_version)).collect()
}

#[test]
fn old_versions_are_advertised_only_if_configured() {
    let stock = listed(LegacyClients::Off);
    assert_eq!(listed(LegacyClients::Unadvertised), stock);
    for (key, min) in listed(LegacyClients::Advertised) {
        let old = legacy(ApiKey::try_from(key).unwrap());
        let (_, stock_min) = stock.iter().find(|row| row.0 == key).unwrap();
        assert_eq!(min, old.map_or(*stock_min, |old| old.min), "key {key}");
    }
    assert!(stock.contains(&(1, 4)) && listed(LegacyClients::Advertised).contains(&(1, 0)));
}

#[test]
fn disabled_old_versions_close_the_connection_as_in_kafka() {
    let settings = BrokerSettings { legacy_clients: LegacyClients::Off, ..BrokerSettings::default() };
    for (key, version) in
        [(ApiKey::Produce, 2), (ApiKey::Fetch, 3), (ApiKey::OffsetCommit, 1), (ApiKey::CreateTopics, 0)]
    {
        let mut world = World::with(1, 1, settings.clone());
        let conn = world.connect(0);
        let frame = Call::new(key, version).frame(|_, _| Ok(()));
        assert!(matches!(world.ask(conn, frame), Outcome::Close(_)), "{key:?} {version}");
    }
}

fn list_v0(world: &mut World, conn: ConnId, timestamp: i64, max_num_offsets: i32) -> Vec<i64> {
    let mut request = requests::list_offsets("t", 0, timestamp);
    request.topics[0].partitions[0].max_num_offsets = max_num_offsets;
    let response = world.call(conn, 0, &request);
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
    response.topics[0].partitions[0].old_style_offsets.clone()
}

/// In the tests' storage every batch is a segment.
#[test]
fn list_offsets_0_lists_where_segments_begin() {
    for (mut world, conn, _) in worlds_with_topic(1) {
        assert_eq!(list_v0(&mut world, conn, -1, 5), [0]);
        assert_eq!(list_v0(&mut world, conn, -2, 5), [0]);
        for at in 0..3 {
            produce(&mut world, conn, &[("t", 0, &records(NOW_MS + at * 100, &["a", "b"]))]);
        }
        assert_eq!(list_v0(&mut world, conn, -1, 1), [6]);
        assert_eq!(list_v0(&mut world, conn, -1, 10), [6, 4, 2, 0]);
        assert_eq!(list_v0(&mut world, conn, -2, 10), [0]);
        assert_eq!(list_v0(&mut world, conn, NOW_MS + 150, 10), [2, 0]);
        assert_eq!(list_v0(&mut world, conn, NOW_MS + 150, 1), [2]);
        assert_eq!(list_v0(&mut world, conn, NOW_MS - 1, 10), [] as [i64; 0]);
        assert_eq!(list_v0(&mut world, conn, -1, -3), [] as [i64; 0]);
    }
}

fn fetch_offset(world: &mut World, conn: ConnId, version: i16, partition: i32) -> (i64, i16) {
    let response = world.call(conn, version, &requests::offset_fetch("g", "t", partition));
    let part = &response.topics[0].partitions[0];
    (part.committed_offset, part.error_code)
}

#[test]
fn offset_commit_versions_0_and_1_are_stored_like_later_ones() {
    for mut world in worlds() {
        world.topic("t", 2, &[]);
        world.topic("__consumer_offsets", 3, &[("cleanup.policy", "compact")]);
        let conn = world.connect(0);
        for (version, offset) in [(0, 41), (1, 42)] {
            let response = world.call(conn, version, &requests::offset_commit("g", "t", 0, offset));
            assert_eq!(response.topics[0].partitions[0].error_code, 0, "version {version}");
            for version in 0..8 {
                assert_eq!(fetch_offset(&mut world, conn, version, 0), (offset, 0), "version {version}");
            }
        }
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(fetch_offset(&mut world, conn, 0, 1), (-1, unknown), "so version 0 says that there is none");
        assert_eq!(fetch_offset(&mut world, conn, 1, 1), (-1, 0));
    }
}
