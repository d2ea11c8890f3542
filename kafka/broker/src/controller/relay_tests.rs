//! The controller's rules for `replication.path=bucket`. If this breaks, the setting is accepted without effect, or a broker gets
//! messages that it cannot read.

use super::plan::{ConfigChange, ConfigResource, Layout, NewTopic, Plan};
use crate::BrokerSettings;
use crate::config::Values;
use crate::config::relay::{BUCKET, PATH};
use crate::config::remote::URL;
use crate::metadata::features::{self, RELAY_SINCE, RINGLOG_VERSION};
use crate::metadata::{MetadataImage, SHARE_STATE_TOPIC, record};
use crate::random::Random;
use crate::testing::values;
use protocol::messages::RegisterBrokerRecord;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq)]
enum Node {
    Ready,
    Kafka,
    NoBucket,
    NoRack,
    FencedWithEmptyRack,
}

/// Broker 1 is ready, and broker 2 is `second`.
fn cluster(second: Node, level: i16) -> Plan {
    let mut plan = Plan::new(MetadataImage::new(Arc::new(BrokerSettings::new(100, Vec::new(), Values::new()))));
    plan.activate();
    plan.push(record::feature(RINGLOG_VERSION, level));
    register(&mut plan, 1, Node::Ready);
    register(&mut plan, 2, second);
    plan
}

fn register(plan: &mut Plan, broker_id: i32, node: Node) {
    let statics = values(&[(URL, if node == Node::NoBucket { "" } else { "s3://bucket" })]);
    let features = features::of_broker_with(&statics).filter(|_| node != Node::Kafka).collect();
    let fenced = node == Node::FencedWithEmptyRack;
    let rack = (node != Node::NoRack).then_some(if fenced { "" } else { "a" }).map(Into::into);
    plan.push(RegisterBrokerRecord { broker_id, features, rack, fenced, ..Default::default() }.into());
}

fn create(plan: &mut Plan, name: &str, path: &str) -> Result<(), String> {
    let new =
        NewTopic { name: name.to_owned(), layout: Layout::Manual(vec![vec![1]]), configs: values(&[(PATH, path)]) };
    plan.create_topic(&new, &mut Random::new(1)).map(drop).map_err(|rejection| rejection.message)
}

fn alter(plan: &mut Plan, configs: &[(&str, &str)]) -> Result<(), String> {
    plan.alter_configs(&ConfigResource::Topic("t".to_owned()), &ConfigChange::Replace(values(configs)))
        .map_err(|rejection| rejection.message)
}

fn is_relayed(plan: &Plan) -> bool {
    plan.image().is_relayed(plan.image().topic("t").unwrap())
}

/// An empty `error` means success.
#[track_caller]
fn check(result: Result<(), String>, error: &str) {
    let message = result.err().unwrap_or_default();
    assert!(message.contains(error) && message.is_empty() == error.is_empty(), "expected {error:?}, got {message:?}");
}

#[test]
fn every_broker_needs_ringlog_a_bucket_and_a_rack_and_the_level_must_be_finalized() {
    for (second, level, error) in [
        (Node::Kafka, 0, "[2] run Kafka"),
        (Node::NoBucket, RELAY_SINCE, "Restart [2] with remote.log.storage.url"),
        (Node::NoRack, RELAY_SINCE, "Restart [2] with broker.rack"),
        (Node::NoRack, RELAY_SINCE - 1, "broker.rack. It also needs ringlog.version 3"),
        (Node::FencedWithEmptyRack, RELAY_SINCE, "Restart [2] with broker.rack"),
        (Node::Ready, RELAY_SINCE - 1, "upgrade --feature ringlog.version=3"),
        (Node::Ready, RELAY_SINCE, ""),
    ] {
        let mut plan = cluster(second, level);
        check(create(&mut plan, "new", BUCKET), error);
        check(create(&mut plan, "t", "direct"), "");
        check(alter(&mut plan, &[(PATH, BUCKET)]), error);
        assert_eq!(is_relayed(&plan), error.is_empty());
    }

    let mut plan = cluster(Node::Ready, RELAY_SINCE);
    check(create(&mut plan, SHARE_STATE_TOPIC, BUCKET), "is internal");
    check(create(&mut plan, "t", "s3"), PATH);
}

#[test]
fn an_unsuitable_broker_that_joins_later_blocks_no_other_change() {
    let mut plan = cluster(Node::Ready, RELAY_SINCE);
    check(create(&mut plan, "t", BUCKET), "");
    register(&mut plan, 3, Node::NoBucket);
    check(alter(&mut plan, &[(PATH, BUCKET), ("retention.ms", "5")]), "");
    check(alter(&mut plan, &[]), "");
    check(alter(&mut plan, &[(PATH, BUCKET)]), "Restart [3]");
}

#[test]
fn the_level_falls_only_once_no_topic_has_the_setting() {
    let mut plan = cluster(Node::Ready, RELAY_SINCE);
    let lower = |plan: &mut Plan| plan.update_feature(RINGLOG_VERSION, RELAY_SINCE - 1).map_err(|it| it.message);
    check(create(&mut plan, "t", BUCKET), "");
    check(lower(&mut plan), "The topic t has replication.path=bucket");
    check(alter(&mut plan, &[(PATH, "direct")]), "");
    check(lower(&mut plan), "");
}
