//! The controller's rules for the schema registry's topic. If this breaks, an older broker ignores the condition of an append, or the
//! registry misses a loss and assigns an id again.

use super::plan::{ConfigChange, ConfigResource, Layout, NewTopic, Plan};
use crate::config::Values;
use crate::config::resource::ResourceType;
use crate::config::schemas::REGISTRY;
use crate::metadata::features::{self, RINGLOG_VERSION};
use crate::metadata::image::RECOVERING;
use crate::metadata::record;
use crate::metadata::recovery::LEADER_EPOCH_GAP;
use crate::metadata::region::GENERATION;
use crate::metadata::schemas::{SCHEMAS_SINCE, SchemaWriteBlock};
use crate::random::Random;
use crate::testing::{cluster_image, values};
use protocol::messages::{PartitionChangeRecord, RegisterBrokerRecord};
use protocol::{ErrorCode, Uuid};

const TOPIC: &str = "_schemas";
const MARKED: [(&str, &str); 2] = [("cleanup.policy", "compact"), (REGISTRY, "true")];

/// Brokers 1 and 2.
fn cluster(level: i16) -> Plan {
    let mut plan = Plan::new(cluster_image(&[]));
    plan.activate();
    plan.push(record::feature(RINGLOG_VERSION, level));
    for broker_id in [1, 2] {
        let features = features::of_broker_with(&Values::new()).collect();
        plan.push(RegisterBrokerRecord { broker_id, features, fenced: false, ..Default::default() }.into());
    }
    plan
}

fn create(plan: &mut Plan, partitions: usize) -> Result<Uuid, ErrorCode> {
    let layout = Layout::Manual(vec![vec![1, 2]; partitions]);
    let new = NewTopic { name: TOPIC.to_owned(), layout, configs: values(&MARKED) };
    plan.create_topic(&new, &mut Random::new(1)).map(|topic| topic.id).map_err(|rejection| rejection.code)
}

#[test]
fn a_cluster_needs_the_level_and_then_keeps_it() {
    let mut old = cluster(SCHEMAS_SINCE - 1);
    assert_eq!(create(&mut old, 1), Err(ErrorCode::InvalidConfig));
    assert_eq!(old.image().schema_write_block(), Some(SchemaWriteBlock::OldVersion));

    let mut plan = cluster(SCHEMAS_SINCE);
    create(&mut plan, 1).unwrap();
    assert_eq!(plan.image().schema_write_block(), None);
    let refusal = plan.update_feature(RINGLOG_VERSION, SCHEMAS_SINCE - 1).unwrap_err();
    assert!(refusal.message.contains(TOPIC), "{refusal:?}");
}

#[test]
fn the_topic_has_one_partition() {
    let mut plan = cluster(SCHEMAS_SINCE);
    assert_eq!(create(&mut plan, 2), Err(ErrorCode::InvalidConfig));
    create(&mut plan, 1).unwrap();
    let refusal = plan.create_partitions(TOPIC, 2, None).unwrap_err();
    assert!(refusal.code == ErrorCode::PolicyViolation && refusal.message.contains(REGISTRY), "{refusal:?}");
}

#[test]
fn the_history_changes_with_each_loss_and_with_nothing_else() {
    let mut plan = cluster(SCHEMAS_SINCE);
    let topic_id = create(&mut plan, 1).unwrap();
    let election = |leader| PartitionChangeRecord {
        topic_id,
        partition_id: 0,
        leader,
        isr: Some(vec![leader]),
        ..Default::default()
    };
    let history = |plan: &Plan| plan.image().schema_history();

    plan.push(election(2).into());
    assert_eq!((history(&plan), plan.image().schema_leader_epoch()), (None, Some(1)));
    plan.push(PartitionChangeRecord { leader_recovery_state: RECOVERING, ..election(1) }.into());
    assert_eq!(history(&plan).as_deref(), Some("0.0.2"));

    // A legacy AlterConfigs omits the setting that records the election.
    plan.alter_configs(&ConfigResource::Topic(TOPIC.to_owned()), &ConfigChange::Replace(values(&MARKED))).unwrap();
    assert_eq!(history(&plan).as_deref(), Some("0.0.2"));

    plan.push(record::partition(topic_id, 0, vec![1], 2 + LEADER_EPOCH_GAP));
    assert_eq!(history(&plan).as_deref(), Some("0.1.2"));
    plan.push(record::config(ResourceType::Broker, "", GENERATION, Some("1")));
    assert_eq!(history(&plan).as_deref(), Some("1.1.2"));
}
