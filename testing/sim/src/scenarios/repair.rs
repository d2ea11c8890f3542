//! Scripted repairs of a compacted partition whose replicas have compacted differently: node 1 leads and compacts, node 2 never
//! compacts. Without these rules a deleted key would come back, or the only intact copy of a record would leave service.

use crate::actor::{Actor, PATIENCE_MS};
use crate::checks::{Checked, ensure};
use crate::cluster::process::NEVER;
use crate::faults::disasters::await_stop;
use crate::faults::unlinking::{base_of, delete_active_segments, files_of};
use crate::plan::{Links, Plan};
use crate::scene::Scene;
use engine::io::sim::SimWorld;
use engine::log::LogLimits;
use protocol::Records;
use protocol::batch::{BatchBuilder, Limits, iter_batches};
use protocol::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use protocol::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// The offsets below have a key each, and fill more than a segment. Offset 0 has the key that is deleted.
const UNIQUE_END: i64 = 12;
const TOMBSTONE: i64 = 30;
const END: i64 = 70;

#[test]
fn a_repair_from_another_compaction_does_not_bring_a_deleted_key_back() {
    play(async |mut me| {
        fill(&mut me, &[1, 2, 3]).await?;
        // With a single replica in sync, node 2 is not copied again.
        stop(&me, 3).await?;
        damage_tombstone(&me, |machine, path| {
            let bytes = machine.read_file(path)?;
            let batches = iter_batches(&bytes).map_while(Result::ok).take_while(|it| it.base_offset() <= TOMBSTONE);
            machine.flip_bit(path, batches.map(|batch| batch.size_bytes() as u64).sum::<u64>() - 1, 0)
        })
        .await?;
        check_keys(&mut me, 2).await
    });
}

#[test]
fn a_replica_is_not_set_aside_while_its_leader_needs_it() {
    play(async |mut me| {
        fill(&mut me, &[1, 2]).await?;
        let machine = me.scene.node(1).machine.clone();
        me.scene.node(1).may_be_damaged = true;
        machine.flip_bit(&files_of(&machine, "t0-0")[0], 2_500, 0)?;
        damage_tombstone(&me, |machine, path| machine.remove_file(path)).await?;
        me.until(PATIENCE_MS, Scene::check_whole).await?;
        check_keys(&mut me, 1).await?;
        check_keys(&mut me, 2).await
    });
}

#[test]
fn a_replica_whose_active_segment_is_deleted_is_restored() {
    play(async |mut me| {
        fill(&mut me, &[1, 2, 3]).await?;
        delete_active_segments(&mut me).await?;
        me.until(PATIENCE_MS, Scene::check_whole).await?;
        for id in me.scene.ids() {
            check_keys(&mut me, id).await?;
        }
        Ok(())
    });
}

pub(super) fn play(script: impl AsyncFnOnce(Actor) -> Checked + 'static) {
    play_with(|_| {}, script);
}

pub(super) fn play_with(change: fn(&mut LogLimits), script: impl AsyncFnOnce(Actor) -> Checked + 'static) {
    let plan = Plan { features: BTreeSet::new(), nodes: 3, voters: 3, links: Links::Tcp, ..Plan::draw(1) };
    let scene = Rc::new(Scene::new(&plan));
    for node in scene.nodes.borrow_mut().iter_mut() {
        let limits = &mut node.setup.log_limits;
        (limits.segment_bytes_max, limits.scrub_interval_ms) = (8 << 10, 0);
        limits.clean_backoff_ms = (node.id != 2).then_some(50);
        change(limits);
    }
    Actor::spawn(&scene, "the test", async move |me| script(me).await);
    crate::run::play(&scene, &mut |_| ()).unwrap();
}

async fn fill(me: &mut Actor, replicas: &[i32]) -> Checked {
    let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01"), ("delete.retention.ms", "1")];
    create(me, replicas, &configs).await?;
    for offset in 0..END {
        let key = if offset == TOMBSTONE { 0 } else { offset.min(UNIQUE_END) };
        produce(me, offset, key as u8, (offset != TOMBSTONE).then_some(&[7; 900][..])).await?;
    }
    Ok(())
}

/// Creates `t0` with one partition and, unless `configs` has it, `min.insync.replicas=1`.
pub(super) async fn create(me: &mut Actor, replicas: &[i32], configs: &[(&'static str, &'static str)]) -> Checked {
    me.until(PATIENCE_MS, Scene::check_whole).await?;
    let default = Some(("min.insync.replicas", "1")).filter(|(key, _)| configs.iter().all(|it| it.0 != *key));
    let configs = configs.iter().copied().chain(default);
    let topic = CreatableTopic {
        name: "t0".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() }],
        configs: configs
            .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
            .collect(),
    };
    me.ask(1, 7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 2_000, validate_only: false }).await?;
    me.until(PATIENCE_MS, Scene::check_whole).await
}

/// Writes one record to node 1, which must get `offset`.
pub(super) async fn produce(me: &mut Actor, offset: i64, key: u8, value: Option<&[u8]>) -> Checked {
    let mut builder = BatchBuilder::new();
    builder.append(me.scene.world.wall_ms(), Some(&[key]), value, &[]);
    let (batch, topic_id) = (builder.build(), me.scene.partitions()[0].topic);
    let partition_data = vec![PartitionProduceData { index: 0, records: Records::Bytes(&batch), mirror_at: -1 }];
    let topic_data = vec![TopicProduceData { name: "".into(), topic_id, partition_data }];
    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 2_000, topic_data };
    let response = me.ask(1, 13, &request).await?.ok_or("no response")?;
    let base_offset = response.read::<ProduceRequest<'_>>("a test")?.responses[0].partition_responses[0].base_offset;
    ensure!(base_offset == offset, "offset {offset} is not written");
    me.sleep(50).await;
    Ok(())
}

pub(super) async fn stop(me: &Actor, id: i32) -> Checked {
    me.scene.node(id).down_until = NEVER;
    me.scene.node(id).request_stop();
    await_stop(me, id).await
}

/// Restarts node 2, with `damage` done to the segment that has the tombstone.
async fn damage_tombstone(me: &Actor, damage: fn(&SimWorld, &Path) -> io::Result<()>) -> Checked {
    stop(me, 2).await?;
    let machine = me.scene.node(2).machine.clone();
    let files = files_of(&machine, "t0-0");
    damage(&machine, files.iter().rfind(|path| base_of(path) <= TOMBSTONE).ok_or("no segment")?)?;
    me.scene.node(2).note_data_loss();
    me.scene.node(2).down_until = me.now();
    Ok(())
}

/// The replica on node `id` has a value for every key but the deleted one.
async fn check_keys(me: &mut Actor, id: i32) -> Checked {
    let (topic_id, deadline) = (me.scene.partitions()[0].topic, me.now().plus_millis(PATIENCE_MS));
    let (mut offset, mut has_value) = (0, [false; UNIQUE_END as usize + 1]);
    while offset < END {
        ensure!(me.now() < deadline, "node {id} does not serve offset {offset}");
        me.sleep(20).await;
        let partition = FetchPartition { fetch_offset: offset, partition_max_bytes: 1 << 20, ..Default::default() };
        let topics = vec![FetchTopic { topic_id, partitions: vec![partition], ..Default::default() }];
        let Some(response) = me.ask(id, 13, &FetchRequest { topics, ..Default::default() }).await? else { continue };
        let part = &response.read::<FetchRequest<'_>>("a test")?.responses[0].partitions[0];
        for batch in iter_batches(part.records.bytes().unwrap_or_default()) {
            let batch = batch?;
            for record in batch.records(&Limits::default())?.iter() {
                let record = record?;
                has_value[usize::from(record.key.ok_or("no key")?[0])] = record.value.is_some();
            }
            offset = batch.next_offset();
        }
    }
    ensure!(!has_value[0], "the deleted key is back on node {id}");
    ensure!(has_value[1..].iter().all(|it| *it), "node {id} has lost a key: {has_value:?}");
    Ok(())
}
