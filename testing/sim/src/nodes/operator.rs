//! Changes topics and moves replicas through any node. What has come of a request, the metadata says.

use super::actor::Actor;
use super::ledger::LEDGER_TOPIC;
use super::plan::Feature;
use super::truth::{Checked, key_of};
use crate::cluster::process::DATA;
use protocol::Str;
use protocol::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::messages::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use protocol::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use protocol::messages::{DeleteTopicsRequest, ElectLeadersRequest};

/// It is never deleted.
pub(super) const LASTING_TOPIC: &str = "t0";
pub(super) const PASSING_TOPIC: &str = "t1";
const TIMEOUT_MS: i32 = 2_000;
/// Kinds of resources that have settings.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

pub(super) async fn operate(mut me: Actor) -> Checked {
    let duties: Vec<_> = me.scene.plan.features.range(Feature::TopicChanges..=Feature::MinIsr).copied().collect();
    let gap_ms = me.pick(&[30, 150, 700]);
    while !duties.is_empty() && !me.scene.is_ending.get() {
        if !me.scene.is_held.get() {
            let duty = me.pick(&duties);
            me.scene.deeds.update(|count| count + 1);
            change(&mut me, duty).await?;
            me.scene.deeds.update(|count| count - 1);
        }
        me.sleep_about(gap_ms).await;
    }
    Ok(())
}

async fn change(me: &mut Actor, duty: Feature) -> Checked {
    let (image, to) = (me.scene.image(), me.any_node());
    let mut all: Vec<_> =
        image.topics().flat_map(|topic| topic.partitions.iter().map(move |state| (topic, state))).collect();
    if me.rng.coin() {
        all.retain(|(_, state)| key_of(state) == me.scene.partitions()[0]);
    }
    let (topic, state) = me.pick(&all);
    let name: Str<'_> = topic.name.to_string().into();
    let (partition_index, timeout_ms) = (state.partition_id, TIMEOUT_MS);
    match duty {
        Feature::TopicChanges if image.topic(PASSING_TOPIC).is_none() => return create(me, PASSING_TOPIC).await,
        Feature::TopicChanges if me.rng.below(3) == 0 => {
            me.send(
                to,
                5,
                &DeleteTopicsRequest { topic_names: vec![PASSING_TOPIC.into()], timeout_ms, ..Default::default() },
            );
        }
        Feature::Reassignments => {
            let mut ids = me.scene.ids();
            let target =
                (0..me.pick(&[2, 3, 3])).map(|_| ids.remove(me.rng.below(ids.len() as u64) as usize)).collect();
            let replicas = (state.adding_replicas.is_empty() || me.rng.coin()).then_some(target);
            tracing::info!("{name}-{partition_index} is to move to {replicas:?}");
            let topics =
                vec![ReassignableTopic { name, partitions: vec![ReassignablePartition { partition_index, replicas }] }];
            me.send(to, 0, &AlterPartitionReassignmentsRequest { timeout_ms, topics, ..Default::default() });
        }
        Feature::Elections => {
            me.send(to, 2, &ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms })
        }
        // The request has only a name, and may be late: it must not meet another topic.
        Feature::DeleteRecords if &*topic.name == LASTING_TOPIC && state.leader >= 0 => {
            let (back, scene) = (me.pick(&[0, 1, 10, 50]), std::rc::Rc::clone(&me.scene));
            let mut truth = scene.truth.borrow_mut();
            let log = truth.log(key_of(state));
            let offset = (log.committed - back).max(0);
            log.deletable = log.deletable.max(offset);
            tracing::info!("{} is to start at {offset}", log.name);
            let topics =
                vec![DeleteRecordsTopic { name, partitions: vec![DeleteRecordsPartition { partition_index, offset }] }];
            me.send(state.leader, 2, &DeleteRecordsRequest { topics, timeout_ms });
        }
        Feature::Folders => {
            let path = me.pick(&DATA[..2]);
            tracing::info!("{name}-{partition_index} is to lie in {path} of node {to}");
            let topics = vec![AlterReplicaLogDirTopic { name, partitions: vec![partition_index] }];
            me.send(
                to,
                2,
                &AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: path.into(), topics }] },
            );
        }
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
            // Of the topic, or the default of all brokers.
            let resource = if me.rng.below(4) > 0 { (TOPIC, name) } else { (BROKER, "".into()) };
            let resources = vec![setting(resource, "min.insync.replicas".to_owned(), count)];
            me.send(to, 1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
        }
        _ => return Ok(()),
    }
    me.receive().await.map(drop)
}

/// Asks once for a topic.
pub(super) async fn create(me: &mut Actor, name: &'static str) -> Checked {
    let mut configs = vec![
        ("retention.ms", "-1"),
        // Clocks jump by days here.
        ("message.timestamp.after.max.ms", "8640000000"),
        ("file.delete.delay.ms", me.pick(&["0", "1000", "60000"])),
    ];
    if me.scene.plan.has(Feature::Compaction) && me.rng.coin() {
        configs.extend([
            ("cleanup.policy", "compact"),
            ("min.cleanable.dirty.ratio", "0.1"),
            ("delete.retention.ms", me.pick(&["500", "31536000000"])),
        ]);
    } else if me.scene.plan.has(Feature::Retention) && name != LEDGER_TOPIC && me.rng.coin() {
        configs.push(("retention.bytes", me.pick(&["1", "20000"])));
    }
    tracing::info!("{name} is to be made with {configs:?}");
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: me.pick(&[1, 1, 2, 3]),
        replication_factor: me.pick(&[2, 3, 3, 3]),
        assignments: Vec::new(),
        configs: configs
            .into_iter()
            .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
            .collect(),
    };
    let to = me.any_node();
    me.ask(to, 7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false })
        .await
        .map(drop)
}

fn setting<'a>((resource_type, resource_name): (i8, Str<'a>), key: String, value: &'a str) -> AlterConfigsResource<'a> {
    tracing::info!("{resource_name:?} is to have {key}={value}");
    let configs = vec![AlterableConfig { name: key.into(), config_operation: 0, value: Some(value.into()) }];
    AlterConfigsResource { resource_type, resource_name, configs }
}
