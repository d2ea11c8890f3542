//! The controller's rules for tiered storage. If this breaks, a topic holds its segments for a bucket that does not
//! exist, loses its remote records, or leaves its objects behind.

use super::plan::{ConfigChange, ConfigResource, Direction, Layout, NewTopic, PeerTopic, Plan};
use crate::BrokerSettings;
use crate::config::Values;
use crate::config::alter::{Operation, Step};
use crate::config::remote::{ENABLE, EVER_TIERED, URL};
use crate::config::resource::ResourceType;
use crate::metadata::features::{self, RINGLOG_VERSION};
use crate::metadata::{MetadataImage, SHARE_STATE_TOPIC, record};
use crate::random::Random;
use crate::testing::values;
use protocol::Uuid;
use protocol::messages::RegisterBrokerRecord;
use std::sync::Arc;

const TIERED: (&str, &str) = (ENABLE, "true");

#[derive(Clone, Copy, PartialEq)]
enum Node {
    Kafka,
    NoBucket,
    Bucket,
}

/// A cluster of brokers 1, 2, … whose controller has no remote settings.
fn cluster(brokers: &[Node], level: i16) -> Plan {
    let mut plan = Plan::new(MetadataImage::new(Arc::new(BrokerSettings::new(100, Vec::new(), Values::new()))));
    plan.activate();
    plan.push(record::feature(RINGLOG_VERSION, level));
    (1..).zip(brokers).for_each(|(id, node)| register(&mut plan, id, *node));
    plan
}

fn register(plan: &mut Plan, broker_id: i32, node: Node) {
    let statics = values(&[(URL, if node == Node::Bucket { "s3://bucket" } else { "" })]);
    let features = features::of_broker_with(&statics).filter(|_| node != Node::Kafka).collect();
    plan.push(RegisterBrokerRecord { broker_id, features, fenced: false, ..Default::default() }.into());
}

fn create(plan: &mut Plan, name: &str, configs: &[(&str, &str)]) -> Result<(), String> {
    let new = NewTopic { name: name.to_owned(), layout: Layout::Manual(vec![vec![1]; 2]), configs: values(configs) };
    plan.create_topic(&new, &mut Random::new(1)).map(drop).map_err(|rejection| rejection.message)
}

fn alter(plan: &mut Plan, target: &ConfigResource, configs: &[(&str, &str)]) -> Result<(), String> {
    let step = |&(key, value): &(&str, &str)| Step { key: key.into(), operation: Operation::Set, value: value.into() };
    plan.alter_configs(target, &ConfigChange::Steps(configs.iter().map(step).collect()))
        .map_err(|rejection| rejection.message)
}

fn topic() -> ConfigResource {
    ConfigResource::Topic("t".to_owned())
}

fn is_enabled(plan: &Plan) -> bool {
    plan.image().remote_config(plan.image().topic("t").unwrap()).is_enabled
}

/// An empty `error` means success.
#[track_caller]
fn check(result: Result<(), String>, error: &str) {
    let message = result.err().unwrap_or_default();
    assert!(message.contains(error) && message.is_empty() == error.is_empty(), "expected {error:?}, got {message:?}");
}

#[test]
fn every_broker_needs_a_bucket_and_the_level_must_be_finalized() {
    use Node::{Bucket, Kafka, NoBucket};
    for (brokers, level, error) in [
        (&[NoBucket, Kafka][..], 0, "disabled in the broker. Topic cannot"),
        (&[Bucket, Kafka], 0, "[2] run Kafka"),
        (&[NoBucket, Bucket, NoBucket], 2, "[1, 3]. Restart them with remote.log.storage.url"),
        (&[Bucket, Bucket], 1, "upgrade --feature ringlog.version=2"),
        (&[Bucket, Bucket], 2, ""),
    ] {
        let mut plan = cluster(brokers, level);
        check(create(&mut plan, "new", &[TIERED]), error);
        check(create(&mut plan, "t", &[]), "");
        check(alter(&mut plan, &topic(), &[TIERED]), error);
        assert_eq!(is_enabled(&plan), error.is_empty());
    }
    check(create(&mut cluster(&[Bucket], 2), SHARE_STATE_TOPIC, &[TIERED]), "internal topic");
}

#[test]
fn the_settings_of_a_tiered_topic_must_fit_together() {
    let no_copy = ("remote.log.copy.disable", "true");
    for (configs, error) in [
        (&[("cleanup.policy", "compact,delete")][..], "only supports topics with cleanup.policy=delete"),
        (&[("cleanup.policy", "")], ""),
        (&[("retention.ms", "5"), ("local.retention.ms", "6")], "not be more than retention.ms property value: 5"),
        (&[("retention.bytes", "5"), ("local.retention.bytes", "-1")], "must not be -1 as retention.bytes"),
        (&[("retention.ms", "-1"), ("local.retention.ms", "-1"), ("local.retention.bytes", "9")], ""),
        (&[("retention.ms", "5"), ("remote.copy.lag.ms", "6")], "exceed local.retention.ms (effective value: 5)"),
        (&[("remote.copy.lag.bytes", "6")], ""),
        (&[no_copy, ("local.retention.ms", "5")], "`local.retention.ms` and `retention.ms` must be set to the"),
        (&[no_copy, ("local.retention.ms", "5"), ("retention.ms", "5")], ""),
    ] {
        let mut plan = cluster(&[Node::Bucket], 2);
        check(create(&mut plan, "plain", configs), "");
        check(create(&mut plan, "new", &[configs, &[TIERED]].concat()), error);
        check(create(&mut plan, "t", &[TIERED]), "");
        check(alter(&mut plan, &topic(), configs), error);
    }
}

#[test]
fn broker_defaults_must_suit_tiered_topics() {
    let mut plan = cluster(&[Node::Bucket], 2);
    check(create(&mut plan, "t", &[TIERED]), "");
    for target in [ConfigResource::AllBrokers, ConfigResource::Broker(1)] {
        check(alter(&mut plan, &target, &[("log.cleanup.policy", "compact")]), "topic t would be compacted");
        let retention = |local| [("log.retention.ms", "5"), ("log.local.retention.ms", local)];
        check(alter(&mut plan, &target, &retention("6")), "more than log.retention.ms");
        check(alter(&mut plan, &target, &retention("5")), "");
    }
}

#[test]
fn disabling_and_downgrading_never_drop_remote_records_silently() {
    let mut plan = cluster(&[Node::Bucket], 2);
    check(create(&mut plan, "t", &[TIERED]), "");
    check(alter(&mut plan, &topic(), &[(ENABLE, "false")]), "without deleting remote data");
    assert!(plan.alter_configs(&topic(), &ConfigChange::Replace(Values::new())).is_err());
    assert!(plan.move_feature(RINGLOG_VERSION, 1, Direction::UnsafeDowngrade).is_err());

    // Clients can neither set the mark nor remove it.
    check(alter(&mut plan, &topic(), &[(EVER_TIERED, "x")]), "Unknown topic config");
    plan.alter_configs(&topic(), &ConfigChange::Replace(values(&[TIERED]))).unwrap();
    assert!(is_enabled(&plan));

    check(alter(&mut plan, &topic(), &[(ENABLE, "false"), ("remote.log.delete.on.disable", "true")]), "");
    assert!(!is_enabled(&plan));
    plan.update_feature(RINGLOG_VERSION, 0).unwrap();
    assert!(!plan.image().topic("t").unwrap().overrides.contains_key(EVER_TIERED));
}

#[test]
fn a_value_that_kafka_stored_takes_effect_only_when_it_is_set_again() {
    let mut plan = cluster(&[Node::Bucket], 2);
    check(create(&mut plan, "t", &[("local.retention.ms", "1")]), "");
    plan.push(record::config(ResourceType::Topic, "t", ENABLE, Some("true")));
    check(alter(&mut plan, &topic(), &[("retention.ms", "100")]), "");
    let config = plan.image().remote_config(plan.image().topic("t").unwrap());
    assert_eq!((config.is_enabled, config.local_retention_ms), (false, 100));

    check(alter(&mut plan, &topic(), &[TIERED]), "");
    assert!(is_enabled(&plan));
}

#[test]
fn a_follower_region_tiers_its_copy_once_it_has_a_bucket() {
    let there = PeerTopic { name: "t", id: Uuid([7; 16]), partitions: 1, replication_factor: 1 };
    let mut plan = cluster(&[Node::NoBucket], 2);
    plan.copy_topic(&there, Some(&values(&[TIERED]))).unwrap();
    assert!(!is_enabled(&plan));

    register(&mut plan, 1, Node::Bucket);
    let mut remote_ids = Vec::new();
    for _ in 0..2 {
        (0..2).for_each(|_| plan.copy_topic(&there, Some(&values(&[TIERED]))).unwrap());
        assert!(is_enabled(&plan));
        let copy = Arc::clone(plan.image().topic("t").unwrap());
        remote_ids.push(copy.remote_id());
        plan.delete_topic(&copy).unwrap();
    }
    assert_ne!(remote_ids[0], remote_ids[1], "the first copy's manifests are marked as deleted");
}

#[test]
fn only_a_topic_that_was_ever_tiered_leaves_a_pending_deletion() {
    let mut plan = cluster(&[Node::Bucket], 2);
    check(create(&mut plan, "plain", &[]), "");
    check(create(&mut plan, "t", &[TIERED]), "");
    check(alter(&mut plan, &topic(), &[(ENABLE, "false"), ("remote.log.delete.on.disable", "true")]), "");
    let before = plan.image().clone();
    before.topics().for_each(|topic| plan.delete_topic_at(topic, 77).unwrap());

    plan.alter_configs(&ConfigResource::AllBrokers, &ConfigChange::Replace(Values::new())).unwrap();
    let id = before.topic("t").unwrap().id;
    let pending =
        plan.image().remote_deletions().map(|it| (it.remote_id, it.name, it.partition_count, it.deleted_at_ms));
    assert_eq!(Vec::from_iter(pending), [(id, "t", 2, 77)]);

    let step = |operation| [Step { key: id.to_string(), operation, value: "other,1,1".to_owned() }];
    assert!(plan.complete_remote_deletions(&step(Operation::Set)).is_err());
    plan.complete_remote_deletions(&step(Operation::Delete)).unwrap();
    assert_eq!(plan.image().remote_deletions().count(), 0);
}

#[test]
fn a_clock_that_is_behind_does_not_date_a_deletion_before_the_backups_window() {
    use crate::metadata::backup::{ID, PHASE, PURGED_MS, RUNNING, WINDOW_CLOCK_MS};
    let mut plan = cluster(&[Node::Bucket], 2);
    check(create(&mut plan, "t", &[TIERED]), "");
    for (key, value) in [(ID, "1"), (PHASE, RUNNING), (WINDOW_CLOCK_MS, "900"), (PURGED_MS, "800")] {
        plan.set_backup(key, Some(value));
    }
    let topic = Arc::clone(plan.image().topic("t").unwrap());
    plan.delete_topic_at(&topic, 77).unwrap();
    let retained = plan.image().remote_deletions().map(|deletion| plan.image().backup_retains(&deletion));
    assert_eq!(Vec::from_iter(retained), [true]);
}

#[test]
fn a_new_cluster_with_a_bucket_needs_no_finalization() {
    for (url, level) in [("", 0), ("file:///bucket", 3)] {
        let settings = BrokerSettings::new(1, Vec::new(), values(&[(URL, url)]));
        let image = MetadataImage::new(Arc::new(settings));
        let mut plan = Plan::new(image.clone());
        plan.activate();
        assert_eq!(plan.level(RINGLOG_VERSION), level);

        // A single node's log has its levels before any controller is active.
        let mut replay = crate::metadata::replay::Replay::default();
        let segment = crate::metadata::first_segment::encode(&replay, &image);
        replay.batches(&segment).unwrap();
        assert_eq!(Plan::new(replay.image().clone()).level(RINGLOG_VERSION), level);
    }
}
