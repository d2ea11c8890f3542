//! Replication through the bucket: the operator who switches it, the steering of clients, and the checks of its objects.
//!
//! The other checks apply unchanged. They compare the records, epochs and timestamps of all replicas, and allow a producer
//! neither CORRUPT_MESSAGE nor a duplicate.

use super::admin::PERMANENT_TOPIC;
use super::configs::{BROKER, TOPIC};
use super::finalize;
use super::router::Router;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::scene::Scene;
use broker::PartitionKey;
use broker::metadata::features::RINGLOG_VERSION;
use broker::metadata::{MetadataImage, PartitionImage};
use tiering::relay::is_relay;

/// The topic setting.
pub(crate) const PATH: &str = "replication.path";
/// The `ringlog.version` that it needs.
const LEVEL: i16 = 3;
/// No object is left this long after the load.
const CLEANUP_MS: u64 = 120_000;

/// The `client.id` of a client in `zone`. Each zone has another of the spellings.
pub(crate) fn client_id(zone: &str) -> &'static str {
    match zone {
        "a" => "zone=a",
        "b" => "sim,diskless_az=b",
        _ => "sim_ws_az=c-producer-1",
    }
}

/// The broker that Metadata names to a client in `zone` as the leader.
pub(crate) fn steer(image: &MetadataImage, state: &PartitionImage, zone: &str) -> i32 {
    let is_relayed = image
        .topic_by_id(crate::checks::key_of(state).topic)
        .is_some_and(|topic| topic.overrides.get(PATH).is_some_and(|path| path == "bucket"));
    let is_in_zone = |id: &i32| image.rack(*id) == Some(zone);
    if !is_relayed || state.leader < 0 || is_in_zone(&state.leader) {
        return state.leader;
    }
    state.isr.iter().copied().filter(|id| is_in_zone(id) && image.is_active(*id)).max().unwrap_or(state.leader)
}

/// As [`Actor::leader_of`], but a client with a zone mostly sends a Metadata request.
pub(super) async fn find_leader(me: &mut Actor, key: PartitionKey) -> Checked<Option<i32>> {
    if me.zone.is_some() && me.rng.below(4) > 0 {
        Router::new(me.any_node()).leader(me, key).await
    } else {
        Ok(me.leader_of(key))
    }
}

/// Raises `ringlog.version` on all nodes. No fault has begun.
pub(crate) async fn enable(me: &mut Actor) -> Checked {
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while me.scene.image().features().get(RINGLOG_VERSION).is_none_or(|level| *level < LEVEL) {
        ensure!(me.now() < deadline, "stuck: {RINGLOG_VERSION} cannot be raised to {LEVEL}");
        me.call(1, 2, &finalize::upgrade(LEVEL)).await?;
        me.sleep(50).await;
    }
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await
}

/// Writes to the permanent topic until a node has uploaded a batch, and another has downloaded it. No fault has begun.
pub(crate) async fn await_first_transfer(me: &mut Actor) -> Checked {
    let (deadline, mut router) = (me.now().plus_millis(WAIT_TIMEOUT_MS), Router::new(1));
    let key = *me.scene.partitions_of(PERMANENT_TOPIC).first().ok_or("no topic")?;
    while me.scene.bucket.relay_download_count() == 0 {
        ensure!(me.now() < deadline, "not relayed: no node downloads a batch from a healthy bucket");
        router.write(me, key, 2_000).await?;
    }
    Ok(())
}

/// Whether the batches of [`await_first_transfer`] are large and frequent enough to be uploaded.
pub(crate) fn must_transfer(scene: &Scene) -> bool {
    let compresses = scene
        .image()
        .topic(PERMANENT_TOPIC)
        .is_some_and(|topic| topic.overrides.get("compression.type").is_some_and(|codec| codec == "lz4"));
    scene.plan.relay_bytes_per_s_min() == 0 && !compresses
}

/// Switches topics both ways under load. They use the bucket most of the time.
pub(crate) async fn switch_paths(mut me: Actor) -> Checked {
    let gap_ms = me.pick(&[300, 1_000, 4_000]);
    while !me.scene.is_ending.get() {
        me.sleep_about(gap_ms).await;
        if me.scene.are_faults_paused.get() {
            continue;
        }
        let image = me.scene.image();
        let topics = Vec::from_iter(image.topics().filter(|it| !it.internal).map(|it| it.name.to_string()));
        let (topic, path, to) = (me.pick(&topics), me.pick(&["bucket", "bucket", "direct"]), me.any_node());

        tracing::info!("{topic} is to have {PATH}={path}");
        me.scene.count_fault("PathSwitch".to_owned());
        me.scene.disruption_count.update(|count| count + 1);
        set(&mut me, to, Some(&topic), &[(PATH, path)]).await?;
        me.scene.disruption_count.update(|count| count - 1);
    }
    Ok(())
}

/// Alters a topic, or else the default of all brokers, through node `to`. True if that is acknowledged.
pub(crate) async fn set(
    me: &mut Actor,
    to: i32,
    topic: Option<&str>,
    configs: &[(&'static str, &'static str)],
) -> Checked<bool> {
    let (kind, name) = topic.map_or((BROKER, ""), |name| (TOPIC, name));
    let Some(reply) = me.call(to, 1, &requests::set_configs(kind, name, configs)).await? else { return Ok(false) };
    let code = reply.read().responses.first().ok_or("no result")?.error_code;
    me.succeeded(code)
}

/// After the load, all relay objects disappear. Only some seeds wait for that.
pub(crate) async fn audit(me: &mut Actor) -> Checked {
    if me.scene.plan.rng("zones audit").below(5) > 0 {
        return Ok(());
    }

    // Without any such topic, the objects of a crashed node stay for an hour.
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while !set(me, 1, Some(PERMANENT_TOPIC), &[(PATH, "bucket")]).await? {
        ensure!(me.now() < deadline, "stuck: {PATH} cannot be set");
        me.sleep(100).await;
    }

    // An object that a wrong clock has dated in the future is swept later.
    let ms = CLEANUP_MS + if me.scene.plan.has_clock_faults() { tiering::relay::SWEEP_AGE_MS } else { 0 };
    me.until(ms, |scene| {
        let left = Vec::from_iter(scene.bucket.objects().keys().into_iter().filter(|key| is_relay(key)));
        ensure!(left.is_empty(), "the relay objects {left:?} are not deleted");
        Ok(())
    })
    .await
}
