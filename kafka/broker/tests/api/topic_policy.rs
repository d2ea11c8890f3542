//! The topic policy through the request handlers. If this breaks, some API creates or alters topics unchecked. The
//! rules themselves are tested in `src/controller/policy_tests.rs`.

use crate::calls::{Calls, code, create_acl};
use broker::config::resource::ResourceType;
use broker::settings::SecuritySettings;
use broker::testing::{World, settings_with, values};
use broker::{BrokerSettings, ConnId};
use protocol::ErrorCode;
use protocol::messages::*;
use security::acl::{CLUSTER, Operation, Permission, Resource};

const NAMES: (&str, &str) = ("topic.policy.name.pattern", "app-.*");

fn create(world: &mut World, conn: ConnId, name: &str, configs: &[(&str, &str)]) -> ErrorCode {
    code(world.call(conn, 7, &requests::create_topic(name, 1, 1, configs)).topics[0].error_code)
}

#[test]
fn validate_only_reports_the_violated_rule() {
    let mut world = World::new(2, 1).started();
    let conn = world.connect(1);
    assert_eq!(create(&mut world, conn, "t", &[]), ErrorCode::None);
    let rules = [NAMES, ("topic.policy.max.partitions", "2"), ("topic.policy.configs", "segment.ms=1000..")];
    let request = requests::set_configs(ResourceType::Broker as i8, "", &rules);
    assert_eq!(world.call(conn, 1, &request).responses[0].error_code, 0);

    let violation = |message: &'static str| (ErrorCode::PolicyViolation.code(), Some(message.into()));
    for validate_only in [true, false] {
        let request = CreateTopicsRequest { validate_only, ..requests::create_topic("u", 1, 1, &[]) };
        let result = world.call(conn, 7, &request).topics.remove(0);
        assert_eq!(
            (result.error_code, result.error_message),
            violation("Violation of topic.policy.name.pattern=app-.*: the name 'u' does not match.")
        );

        let topics = vec![create_partitions::CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }];
        let result = world
            .call(conn, 3, &CreatePartitionsRequest { topics, timeout_ms: 1_000, validate_only })
            .results
            .remove(0);
        assert_eq!(
            (result.error_code, result.error_message),
            violation("Violation of topic.policy.max.partitions=2: topic 't' would have 3 partitions.")
        );

        let request = requests::set_configs(ResourceType::Topic as i8, "t", &[("segment.ms", "5")]);
        let result =
            world.call(conn, 1, &IncrementalAlterConfigsRequest { validate_only, ..request }).responses.remove(0);
        assert_eq!(
            (result.error_code, result.error_message),
            violation("Violation of topic.policy.configs=[segment.ms=1000..]: topic 't' would have segment.ms=5.")
        );
    }
}

#[test]
fn auto_creation_obeys_a_policy_from_the_file() {
    let mut world = World::with(2, 1, settings_with(&[NAMES])).started();
    let conn = world.connect(1);
    for (name, expected) in [("other", ErrorCode::UnknownTopicOrPartition), ("app-1", ErrorCode::None)] {
        assert_eq!(code(world.call(conn, 12, &requests::metadata(name)).topics[0].error_code), expected);
    }
}

#[test]
fn a_restored_topic_is_exempt_only_for_a_user_who_may_change_the_policy() {
    let security = SecuritySettings::new(&values(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]));
    let mut world = World::with(1, 1, BrokerSettings { security, ..settings_with(&[NAMES]) }).started();
    let conn = world.connect(0);
    let restored = [("mirror.source", "cluster/topic/backup-at-7")];

    assert_eq!(create(&mut world, conn, "mirrored", &[("mirror.source", "cluster/topic")]), ErrorCode::PolicyViolation);
    assert_eq!(create(&mut world, conn, "first", &restored), ErrorCode::None);

    let denial = create_acl(Permission::Deny, "User:*", Operation::AlterConfigs, Resource::Cluster, CLUSTER);
    assert_eq!(world.call(conn, 3, &denial).results[0].error_code, 0);
    let result = world.call(conn, 7, &requests::create_topic("second", 1, 1, &restored)).topics.remove(0);
    assert_eq!(code(result.error_code), ErrorCode::PolicyViolation);
    assert!(result.error_message.as_deref().is_some_and(|it| it.contains("ALTER_CONFIGS on the cluster")));
}
