//! Changes topics and moves replicas through random nodes. The outcome of a request is learned from the metadata.

use super::admin::{self, RECREATED_TOPIC};
use super::configs::{BROKER, TOPIC};
use super::log_dirs;
use crate::actor::Actor;
use crate::checks::{Checked, key_of};
use crate::plan::Feature;
use broker::PartitionKey;
use protocol::ErrorCode;
use protocol::Str;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::messages::delete_records::DeleteRecordsRequest;
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::{DeleteTopicsRequest, ElectLeadersRequest};

const TIMEOUT_MS: i32 = 2_000;

pub(crate) async fn operate(mut me: Actor) -> Checked {
    let operations: Vec<_> = me.scene.plan.features.range(Feature::TopicChanges..=Feature::MinIsr).copied().collect();
    let gap_ms = me.pick(&[30, 150, 700]) * if me.scene.plan.is_single() { 4 } else { 1 };
    while !operations.is_empty() && !me.scene.is_ending.get() {
        if !me.scene.are_faults_paused.get() {
            let operation = me.pick(&operations);
            me.scene.disruption_count.update(|count| count + 1);
            change(&mut me, operation).await?;
            me.scene.disruption_count.update(|count| count - 1);
        }
        me.sleep_about(gap_ms).await;
    }
    Ok(())
}

async fn change(me: &mut Actor, operation: Feature) -> Checked {
    let (image, to) = (me.scene.image(), me.any_node());
    let mut all: Vec<_> =
        image.topics().flat_map(|topic| topic.partitions.iter().map(move |state| (topic, state))).collect();
    if me.rng.coin() {
        all.retain(|(_, state)| key_of(state) == me.scene.partitions()[0]);
    }
    let (topic, state) = me.pick(&all);
    let name: Str<'_> = topic.name.to_string().into();
    let (partition_index, timeout_ms) = (state.partition_id, TIMEOUT_MS);
    match operation {
        Feature::TopicChanges if image.topic(RECREATED_TOPIC).is_none() => {
            let spec = admin::draw_topic(me, RECREATED_TOPIC);
            return admin::create(me, &spec).await.map(drop);
        }
        Feature::TopicChanges if me.rng.below(3) == 0 => {
            me.scene.record_deletion_request(RECREATED_TOPIC);
            me.send(to, 5, &DeleteTopicsRequest { timeout_ms, ..requests::delete_topic(RECREATED_TOPIC) });
        }
        Feature::Reassignments => {
            let mut ids = me.scene.ids();
            let target = (0..me.pick(&[2, 3, 3])).map(|_| me.take_any(&mut ids)).collect();
            let replicas = (state.adding_replicas.is_empty() || me.rng.coin()).then_some(target);
            tracing::info!("{name}-{partition_index} is to move to {replicas:?}");
            me.send(to, 0, &reassignment(&topic.name, partition_index, replicas));
        }
        Feature::Elections => {
            me.send(to, 2, &ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms })
        }
        Feature::DeleteRecords if state.leader >= 0 => return delete_records(me, state.leader, key_of(state)).await,
        Feature::LogDirMoves => return log_dirs::move_replica(me, to, key_of(state)).await,
        Feature::Throttles => {
            let (side, replicas) = (me.pick(&["leader", "follower"]), me.pick(&["*", "*", ""]));
            let resources = vec![
                setting((TOPIC, name), format!("{side}.replication.throttled.replicas"), replicas),
                setting((BROKER, to.to_string().into()), format!("{side}.replication.throttled.rate"), "500000"),
            ];
            me.send(to, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
        }
        Feature::MinIsr => {
            let count = me.pick(&["1", "2", "3"]);
            // Alters the topic, or the default of all brokers.
            let resource = if me.rng.below(4) > 0 { (TOPIC, name) } else { (BROKER, "".into()) };
            let resources = vec![setting(resource, "min.insync.replicas".to_owned(), count)];
            me.send(to, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
        }
        _ => return Ok(()),
    }
    me.receive_frame().await.map(drop)
}

async fn delete_records(me: &mut Actor, leader: i32, key: PartitionKey) -> Checked {
    // As in Kafka, records of a compacted topic cannot be deleted.
    if !me.scene.named_partitions().contains(&key) || me.scene.log(key).compacts {
        return Ok(());
    }

    let (back, known) = (me.pick(&[0, 1, 10, 50, 500]), me.scene.log(key).bounds());
    let (name, offset) = (me.scene.log(key).topic.clone(), (known.end - back).max(0));
    me.scene.log(key).permit_deletion(offset);
    tracing::info!("{name}-{} is to start at {offset}", key.index);

    let request = DeleteRecordsRequest { timeout_ms: TIMEOUT_MS, ..requests::delete_records(&name, key.index, offset) };
    let sent_at = me.now();
    let Some(reply) = me.call(leader, 2, &request).await? else { return Ok(()) };
    let result = &reply.read().topics[0].partitions[0];
    // A checkpoint that a fault has failed is retried only a while after that has ended.
    let had_faults = me.scene.fault_free_since.get().is_none_or(|since| since > sent_at);
    if result.error_code == ErrorCode::RequestTimedOut.code() && had_faults {
        return Ok(());
    }
    // A new leader's high watermark may be behind, and a restart may have lost the records.
    if result.error_code != ErrorCode::OffsetOutOfRange.code() && me.succeeded_for(key, result.error_code)? {
        me.scene.log(key).starts_at(result.low_watermark, &known)?;
    }
    Ok(())
}

/// A target of `None` cancels the reassignment.
pub(crate) fn reassignment(
    topic: &str,
    partition_index: i32,
    replicas: Option<Vec<i32>>,
) -> AlterPartitionReassignmentsRequest<'_> {
    let partitions = vec![ReassignablePartition { partition_index, replicas }];
    let topics = vec![ReassignableTopic { name: topic.into(), partitions }];
    AlterPartitionReassignmentsRequest { timeout_ms: TIMEOUT_MS, topics, ..Default::default() }
}

fn setting<'a>((resource_type, resource_name): (i8, Str<'a>), key: String, value: &'a str) -> AlterConfigsResource<'a> {
    tracing::info!("{resource_name:?} is to have {key}={value}");
    let configs = vec![AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) }];
    AlterConfigsResource { resource_type, resource_name, configs }
}
