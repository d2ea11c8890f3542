//! The topic policy in a cluster of three brokers. If this breaks, a client evades a rule, or a rule blocks the
//! maintenance of a topic that predates it. `tests/api/topic_policy.rs` covers the request handlers.

use super::plan::{ConfigChange, ConfigResource, Layout, NewTopic, Plan, Rejection, violated_rule};
use super::random::Random;
use crate::BrokerSettings;
use crate::config::alter::{Operation, Step};
use crate::config::resource::ResourceType;
use crate::config::topic_policy::{CONFIGS, MAX_PARTITIONS, MIN_FACTOR, MIN_ISR, NAME_PATTERN};
use crate::metadata::{INTERNAL_TOPICS, MetadataImage, record, region};
use crate::settings::ClusterSettings;
use crate::testing::{cluster_image, settings_with, values};
use protocol::messages::RegisterBrokerRecord;
use std::sync::Arc;

/// The key of the violated rule, if any. Any other rejection fails the test.
fn verdict<T>(result: Result<T, Rejection>) -> Option<&'static str> {
    result.err().map(|rejection| violated_rule(&rejection).unwrap_or_else(|| panic!("{rejection:?}")))
}

fn counted(partitions: i32, factor: i16) -> Layout {
    Layout::Count { partitions: Some(partitions), replication_factor: Some(factor) }
}

fn create(plan: &mut Plan, name: &str, layout: Layout, configs: &[(&str, &str)]) -> Option<&'static str> {
    let new = NewTopic { name: name.to_owned(), layout, configs: values(configs) };
    verdict(plan.create_topic(&new, &mut Random::new(1)))
}

fn step(operation: Operation, key: &str, value: &str) -> ConfigChange {
    ConfigChange::Steps(vec![Step { key: key.to_owned(), operation, value: value.to_owned() }])
}

fn set_default(plan: &mut Plan, key: &str, value: &str) -> Result<(), Rejection> {
    plan.alter_configs(&ConfigResource::AllBrokers, &step(Operation::Set, key, value))
}

/// A cluster with these rules, and two topics that predate them: `old` has 4 partitions with 1 replica, and `wide` 1 with 3.
fn cluster(rules: &[(&str, &str)]) -> Plan {
    let mut plan = Plan::new(cluster_image(&[]));
    (0..3).for_each(|broker_id| {
        plan.push(RegisterBrokerRecord { broker_id, fenced: false, ..Default::default() }.into())
    });
    assert_eq!(create(&mut plan, "old", counted(4, 1), &[("retention.ms", "-1")]), None);
    assert_eq!(create(&mut plan, "wide", counted(1, 3), &[("retention.ms", "5"), ("min.insync.replicas", "2")]), None);
    rules.iter().for_each(|(key, value)| set_default(&mut plan, key, value).unwrap());
    plan
}

#[test]
fn a_new_topic_obeys_every_rule_also_with_defaults_and_manual_assignments() {
    let defaults = || Layout::Count { partitions: None, replication_factor: None };
    let two_in_sync = &[("min.insync.replicas", "2")][..];
    for (rule, name, layout, configs, is_allowed) in [
        ((NAME_PATTERN, "app-[a-z]+"), "app-x", defaults(), &[][..], true),
        ((NAME_PATTERN, "app-[a-z]+"), "app-x1", defaults(), &[], false),
        ((NAME_PATTERN, "a|b"), "ab", defaults(), &[], false),
        ((MAX_PARTITIONS, "2"), "t", counted(2, 1), &[], true),
        ((MAX_PARTITIONS, "2"), "t", counted(3, 1), &[], false),
        ((MAX_PARTITIONS, "2"), "t", Layout::Manual(vec![vec![0]; 3]), &[], false),
        ((MIN_FACTOR, "2"), "t", counted(1, 2), &[], true),
        ((MIN_FACTOR, "2"), "t", defaults(), &[], false),
        ((MIN_FACTOR, "2"), "t", Layout::Manual(vec![vec![0]]), &[], false),
        ((MIN_ISR, "2"), "t", counted(1, 2), two_in_sync, true),
        ((MIN_ISR, "2"), "t", counted(1, 1), two_in_sync, false),
        ((MIN_ISR, "2"), "t", counted(1, 3), &[], false),
        ((CONFIGS, "retention.ms=..9"), "t", defaults(), &[("retention.ms", " +9")], true),
        ((CONFIGS, "retention.ms=..9"), "t", defaults(), &[("retention.ms", "-1")], false),
        ((CONFIGS, "retention.ms=..9"), "t", defaults(), &[], false),
        ((CONFIGS, "local.retention.ms=..9"), "t", defaults(), &[("retention.ms", "9")], true),
        ((CONFIGS, "local.retention.ms=..9"), "t", defaults(), &[("retention.ms", "10")], false),
        ((CONFIGS, "segment.bytes=1048576.."), "t", defaults(), &[("internal.segment.bytes", "100")], false),
    ] {
        let mut plan = cluster(&[rule]);
        assert_eq!(create(&mut plan, name, layout, configs), (!is_allowed).then_some(rule.0), "{rule:?}: {configs:?}");
        assert_eq!(plan.image().topic(name).is_some(), is_allowed);
    }
}

#[test]
fn an_alteration_is_checked_only_where_it_changes_an_effective_value() {
    use Operation::{Append, Delete, Set, Subtract};
    let rules = [(MIN_ISR, "2"), (NAME_PATTERN, "x"), (CONFIGS, "retention.ms=..9,cleanup.policy=delete")];
    for (name, how, expected) in [
        ("old", step(Set, "segment.ms", "7"), None),
        ("old", step(Set, "retention.ms", "9"), None),
        ("old", step(Set, "retention.ms", "10"), Some(CONFIGS)),
        ("old", ConfigChange::Replace(values(&[("retention.ms", "-1"), ("segment.ms", "7")])), None),
        ("wide", step(Delete, "retention.ms", ""), Some(CONFIGS)),
        ("wide", step(Append, "cleanup.policy", "compact"), Some(CONFIGS)),
        ("wide", step(Subtract, "cleanup.policy", "delete"), Some(CONFIGS)),
        ("wide", step(Set, "min.insync.replicas", "3"), None),
        ("wide", step(Set, "min.insync.replicas", "1"), Some(MIN_ISR)),
        ("wide", ConfigChange::Replace(values(&[("retention.ms", "5")])), Some(MIN_ISR)),
    ] {
        let mut plan = cluster(&rules);
        let before = plan.image().topic(name).unwrap().overrides.clone();
        assert_eq!(verdict(plan.alter_configs(&ConfigResource::Topic(name.to_owned()), &how)), expected, "{how:?}");
        assert_eq!(plan.image().topic(name).unwrap().overrides == before, expected.is_some(), "{how:?}");
    }
}

#[test]
fn a_broker_default_cannot_cease_to_comply() {
    let mut plan = cluster(&[(MIN_ISR, "2"), (CONFIGS, "retention.ms=..9")]);
    for (key, value, expected) in [
        ("log.retention.ms", "20", None),
        ("log.retention.ms", "9", None),
        ("log.retention.ms", "-1", Some(CONFIGS)),
        ("min.insync.replicas", "2", None),
        ("min.insync.replicas", "1", Some(MIN_ISR)),
    ] {
        assert_eq!(verdict(set_default(&mut plan, key, value)), expected, "{key}={value}");
    }
    for (target, how) in [
        (ConfigResource::AllBrokers, step(Operation::Delete, "log.retention.ms", "")),
        (ConfigResource::Broker(1), step(Operation::Set, "log.retention.ms", "10")),
    ] {
        assert_eq!(verdict(plan.alter_configs(&target, &how)), Some(CONFIGS), "{target:?}");
    }
}

#[test]
fn partitions_can_be_added_up_to_the_maximum_whatever_the_other_rules() {
    let mut plan = cluster(&[(MAX_PARTITIONS, "5"), (MIN_FACTOR, "3"), (NAME_PATTERN, "x")]);
    assert_eq!(verdict(plan.create_partitions("old", 5, None)), None);
    assert_eq!(verdict(plan.create_partitions("old", 6, None)), Some(MAX_PARTITIONS));
    assert_eq!(verdict(plan.create_partitions("old", 6, Some(vec![vec![0]]))), Some(MAX_PARTITIONS));
}

#[test]
fn a_replication_factor_cannot_be_lowered_below_the_minimum() {
    for key in [MIN_FACTOR, MIN_ISR] {
        for (name, target, is_allowed) in [("old", &[1][..], true), ("old", &[0, 1], true), ("wide", &[0, 1], false)] {
            let (mut plan, expected) = (cluster(&[(key, "3")]), (!is_allowed).then_some(key));
            let old = plan.partition_by_name(name, 0).unwrap();
            assert_eq!(verdict(plan.check_policy_for_reassignment(name, &old, target)), expected);

            let job = format!("replication-factor {name} {}", target.len());
            assert_eq!(verdict(set_default(&mut plan, balancer::job::JOB, &job)), expected);
        }
    }
}

#[test]
fn internal_topics_and_follower_regions_are_exempt() {
    let mut plan = cluster(&[(NAME_PATTERN, "x"), (MIN_FACTOR, "3"), (MAX_PARTITIONS, "1"), (CONFIGS, "segment.ms=5")]);
    for name in INTERNAL_TOPICS.iter().chain(&["_schemas"]) {
        assert_eq!(create(&mut plan, name, counted(2, 1), &[]), None);
        let how = step(Operation::Set, "segment.ms", "7");
        assert_eq!(verdict(plan.alter_configs(&ConfigResource::Topic((*name).to_owned()), &how)), None);
    }
    assert_eq!(create(&mut plan, "__mine", counted(2, 1), &[]), Some(NAME_PATTERN));

    plan.push(record::config(ResourceType::Broker, "", region::ROLE, Some("follower")));
    let old = plan.partition_by_name("wide", 0).unwrap();
    assert_eq!(plan.check_policy_for_reassignment("wide", &old, &[0]), Ok(()));
}

#[test]
fn a_bad_rule_cannot_be_set_and_an_inherited_one_allows_nothing() {
    let mut plan = cluster(&[]);
    for (key, value) in [(NAME_PATTERN, "("), (MIN_FACTOR, "many"), (CONFIGS, "retention.ms=9..1")] {
        assert!(set_default(&mut plan, key, value).unwrap_err().message.contains(key));

        plan.push(record::config(ResourceType::Broker, "", key, Some(value)));
        assert_eq!(create(&mut plan, "t", counted(1, 1), &[]), Some(key));
        plan.alter_configs(&ConfigResource::AllBrokers, &step(Operation::Delete, key, "")).unwrap();
    }
    assert!(set_default(&mut plan, MAX_PARTITIONS, "0").is_err());
    assert!(
        set_default(&mut plan, "topic.policy.max.partition", "5").is_err(),
        "a misspelled rule would allow everything"
    );
    assert!(plan.alter_configs(&ConfigResource::Broker(1), &step(Operation::Set, MAX_PARTITIONS, "5")).is_err());
    assert_eq!(create(&mut plan, "t", counted(9, 1), &[]), None);
}

#[test]
fn a_dedicated_controller_does_not_guess_the_brokers_defaults() {
    let mut dedicated = ClusterSettings::new(&values(&[]));
    dedicated.is_broker = false;
    let settings = BrokerSettings { cluster: Some(dedicated), ..settings_with(&[("log.retention.hours", "168")]) };
    let mut plan = Plan::new(MetadataImage::new(Arc::new(settings)));
    plan.push(RegisterBrokerRecord { broker_id: 0, fenced: false, ..Default::default() }.into());
    set_default(&mut plan, CONFIGS, "retention.ms=..604800000").unwrap();

    assert_eq!(create(&mut plan, "inherits", counted(1, 1), &[]), Some(CONFIGS));
    assert_eq!(create(&mut plan, "own", counted(1, 1), &[("retention.ms", "604800000")]), None);
    let how = step(Operation::Delete, "retention.ms", "");
    assert_eq!(verdict(plan.alter_configs(&ConfigResource::Topic("own".to_owned()), &how)), Some(CONFIGS));

    assert_eq!(verdict(set_default(&mut plan, "log.retention.ms", "-1")), Some(CONFIGS));
    set_default(&mut plan, "log.retention.ms", "1000").unwrap();
    let how = step(Operation::Delete, "log.retention.ms", "");
    assert_eq!(verdict(plan.alter_configs(&ConfigResource::AllBrokers, &how)), Some(CONFIGS));
    assert_eq!(create(&mut plan, "inherits", counted(1, 1), &[]), None);
}

#[test]
fn a_group_cannot_name_a_dead_letter_topic_that_cannot_be_created() {
    let mut plan = cluster(&[(NAME_PATTERN, "dlq.app.*")]);
    for (name, expected) in [("dlq.jobs", Some(NAME_PATTERN)), ("dlq.app", None), ("old", None), ("", None)] {
        let how = step(Operation::Set, "errors.deadletterqueue.topic.name", name);
        assert_eq!(verdict(plan.alter_configs(&ConfigResource::Group("g".to_owned()), &how)), expected, "{name}");
    }
}

#[test]
fn a_hand_back_says_that_kafka_ignores_the_policy() {
    let notices = |rules: &[(&str, &str)]| crate::hand_back::unenforced_rules(cluster(rules).image()).concat();
    assert_eq!(notices(&[]), "");
    assert!(notices(&[(MAX_PARTITIONS, "5")]).contains("topic.policy"));
}
