//! Full or failed disks: the right error codes, no effect on other partitions, and no acknowledgement of lost records.

use crate::calls::{Calls, NOW_MS, worlds, worlds_with_topic};
use broker::config::resource::ResourceType;
use broker::metadata::record;
use broker::testing::{Produced, fetch, produce, produce_frame, produced, records};
use protocol::{ErrorCode, Uuid};

#[test]
fn a_full_disk_rejects_appends_until_space_is_freed() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        let set = records(NOW_MS, &["a"]);
        let (shard, _) = world.log_of(id, 0);
        world.brokers[shard].store_mut().full = true;
        let got = produce(&mut world, conn, &[("t", 0, &set)]);
        assert_eq!(got, [Produced::failed(ErrorCode::KafkaStorageError)]);
        world.brokers[shard].store_mut().full = false;
        assert_eq!(produce(&mut world, conn, &[("t", 0, &set)]), [Produced::at(0)]);
    }
}

#[test]
fn an_unwritable_log_fails_waiting_and_new_produces_and_still_serves_fetches() {
    for (mut world, conn, id) in worlds_with_topic(2) {
        let set = records(NOW_MS, &["a"]);
        produce(&mut world, conn, &[("t", 0, &set), ("t", 1, &set)]);
        let (shard, log) = world.log_of(id, 0);
        world.flushes = false;
        let seq = world.submit(conn, produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &set)]));
        world.brokers[shard].store_mut().busy = 1;
        let parked = world.submit(conn, produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &set)]));
        world.brokers[shard].store_mut().fence(log);
        world.flushes = true;
        world.run();
        let storage = [Produced::failed(ErrorCode::KafkaStorageError)];
        assert_eq!(produced(world.outcome(conn, seq).unwrap(), 9), storage);
        assert_eq!(produced(world.outcome(conn, parked).unwrap(), 9), storage);
        let got = produce(&mut world, conn, &[("t", 0, &set), ("t", 1, &set)]);
        assert_eq!(got, [storage[0].clone(), Produced::at(1)]);
        let parts = fetch(&mut world, conn, &[("t", 0, 0)]);
        assert_eq!((parts[0].high_watermark, &parts[0].batches[..]), (1, &[0][..]));
    }
}

#[test]
fn deleting_a_topic_ends_its_appends() {
    for (mut world, conn, id) in worlds_with_topic(1) {
        let (shard, log) = world.log_of(id, 0);
        world.flushes = false;
        let seq = world.submit(conn, produce_frame(9, -1, &[("t", Uuid::ZERO, 0, &records(NOW_MS, &["a"]))]));
        world.change(&[record::remove_topic(id)]);
        let outcome = world.outcome(conn, seq).unwrap();
        assert_eq!(produced(outcome, 9), [Produced::failed(ErrorCode::UnknownTopicOrPartition)]);
        assert!(world.brokers[shard].store().config_of(log).1, "its log is deleted");
    }
}

#[test]
fn settings_reach_the_log() {
    for mut world in worlds() {
        let id = world.topic("t", 1, &[("retention.ms", "1234")]);
        let (shard, log) = world.log_of(id, 0);
        assert_eq!(world.brokers[shard].store().config_of(log).0.retention_ms, 1234);
        world.change(&[record::config(ResourceType::Topic, "t", "retention.ms", Some("99"))]);
        assert_eq!(world.brokers[shard].store().config_of(log).0.retention_ms, 99);
        world.restart(2);
        let (shard, log) = world.log_of(id, 0);
        assert_eq!(world.brokers[shard].store().config_of(log).0.retention_ms, 99);
    }
}
