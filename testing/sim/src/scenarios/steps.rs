//! The cluster of three nodes that scenarios run on, and the steps that they share.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::plan::{Feature, Links, Plan};
use crate::scene::Scene;
use broker::metadata::PartitionImage;
use broker::partition::ReplicaState;
use engine::log::LogLimits;
use protocol::batch::BatchBuilder;
use protocol::messages::create_topics::CreateTopicsRequest;
use protocol::messages::produce::ProduceRequest;
use std::rc::Rc;

/// A topic that is compacted, and loses its tombstones, as early as possible.
pub(super) const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01"), ("delete.retention.ms", "1")];

#[cfg(test)]
pub(super) fn play(script: impl AsyncFnOnce(Actor) -> Checked + 'static) {
    play_with(|_| {}, script);
}

#[cfg(test)]
pub(super) fn play_with(change: fn(&mut LogLimits), script: impl AsyncFnOnce(Actor) -> Checked + 'static) {
    run_with(3, &[], change, script).unwrap();
}

/// `features` only select the nodes' settings: the script is the whole workload.
pub(super) fn run(features: &[Feature], script: impl AsyncFnOnce(Actor) -> Checked + 'static) -> Checked {
    run_with(3, features, |_| {}, script)
}

/// The nodes after the third are only brokers.
pub(super) fn run_on(nodes: usize, script: impl AsyncFnOnce(Actor) -> Checked + 'static) -> Checked {
    run_with(nodes, &[], |_| {}, script)
}

pub(super) fn run_with(
    nodes: usize,
    features: &[Feature],
    change: fn(&mut LogLimits),
    script: impl AsyncFnOnce(Actor) -> Checked + 'static,
) -> Checked {
    let features = features.iter().copied().collect();
    run_plan(&Plan { features, nodes, voters: 3, links: Links::Tcp, ..Plan::draw(1) }, change, script)
}

pub(super) fn run_plan(
    plan: &Plan,
    change: fn(&mut LogLimits),
    script: impl AsyncFnOnce(Actor) -> Checked + 'static,
) -> Checked {
    let scene = Rc::new(Scene::new(plan));
    for node in scene.nodes.borrow_mut().iter_mut() {
        let limits = &mut node.setup.log_limits;
        (limits.segment_bytes_max, limits.scrub_interval_ms) = (8 << 10, 0);
        limits.clean_backoff_ms = (node.id != 2).then_some(50);
        change(limits);
    }

    Actor::spawn(&scene, "the test", async move |me| script(me).await);
    crate::run::play(&scene, &mut |_| ())
}

/// Creates `t0` with one partition and, unless `configs` has it, `min.insync.replicas=1`.
pub(super) async fn create(me: &mut Actor, replicas: &[i32], configs: &[(&'static str, &'static str)]) -> Checked {
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    let default = Some(("min.insync.replicas", "1")).filter(|(key, _)| configs.iter().all(|it| it.0 != *key));
    let configs = Vec::from_iter(configs.iter().copied().chain(default));
    let request = requests::create_assigned_topic("t0", [replicas.to_vec()], &configs);
    me.call(1, 7, &CreateTopicsRequest { timeout_ms: 2_000, ..request }).await?;
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await
}

/// Writes one record to node 1, which must get `offset`.
pub(super) async fn produce(me: &mut Actor, offset: i64, key: u8, value: Option<&[u8]>) -> Checked {
    let batch = me.scene.batch(BatchBuilder::new(), Some(&[key]), value);
    let mut request = ProduceRequest { timeout_ms: 2_000, ..requests::produce("", 0, &batch) };
    request.topic_data[0].topic_id = me.scene.partitions()[0].topic;
    let response = me.call(1, 13, &request).await?.ok_or("no response")?;
    let base_offset = response.read().responses[0].partition_responses[0].base_offset;
    ensure!(base_offset == offset, "offset {offset} is not written");
    me.sleep(50).await;
    Ok(())
}

/// Starts a node, and waits until every replica is in sync.
pub(super) async fn rejoin(me: &Actor, id: i32) -> Checked {
    me.start(&[id]);
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await
}

/// Returns within a millisecond of the condition coming true.
pub(super) async fn until_exactly(me: &Actor, holds: impl Fn(&Scene) -> bool) -> Checked {
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while !holds(&me.scene) {
        ensure!(me.now() < deadline, "stuck: {:?}", me.scene.image().topic("t0").map(|topic| &topic.partitions));
        me.sleep(1).await;
    }
    Ok(())
}

pub(super) fn replica(scene: &Scene, id: i32) -> Option<ReplicaState> {
    scene.replica(id, scene.partitions()[0])
}

#[expect(clippy::expect_used, reason = "scripts begin with `create`")]
pub(super) fn state(scene: &Scene) -> PartitionImage {
    scene.image().topic("t0").expect("t0 exists").partitions[0].clone()
}

/// Creates the coordinator's topic if necessary, and waits until it is loaded.
pub(super) async fn await_coordinator(me: &mut Actor, key: &str, key_type: i8) -> Checked<i32> {
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    me.find_coordinator(key, key_type).await?;
    me.sleep(1_000).await;
    Ok(me.find_coordinator(key, key_type).await?.ok_or("no coordinator")?)
}
