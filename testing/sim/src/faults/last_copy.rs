//! Faults after which a reassignment or an election could discard the best copy of a partition.
//!
//! `story` calls these while all replicas are in sync and no other fault is active.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::clients::router::Router;
use crate::clients::{balancing, consumer, operator};
use crate::faults::disasters::{blackout, placed_batches};
use crate::faults::unlinking::files_of;
use crate::plan::Feature;
use crate::scene::Scene;
use broker::PartitionKey;
use broker::metadata::{MetadataImage, PartitionImage};
use protocol::batch::layout::MAGIC;
use protocol::batch::{BatchView, iter_batches};
use protocol::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use std::ops::Range;
use std::path::PathBuf;

/// More batches than fill the largest segment.
const WRITES_MAX: usize = 400;
/// Milliseconds for which a replica stays down: longer than the controller waits for its log.
const ABSENCE_MS: u64 = 10_000;

/// A partition is reassigned to one of its replicas, whose oldest segment has a corrupt batch that no read has found.
pub(crate) async fn move_to_damaged_replica(me: &mut Actor) -> Checked {
    let Some((key, replicas)) = plain_partition(&me.scene) else { return Ok(()) };
    let victim = me.pick(&replicas);
    roll(me, key, victim).await?;
    // A running node may still have the batch in memory.
    let stopped = if me.rng.coin() { vec![victim] } else { Vec::new() };
    me.stop(&stopped).await?;

    let (machine, start) = (me.scene.node(victim).machine.clone(), me.scene.log(key).start);
    let committed = me.scene.log(key).committed;
    let is_served = |batch: &BatchView<'_>| (start..committed).contains(&batch.base_offset());
    let (oldest, active) =
        (find_batches(&me.scene, victim, key, is_served)?.into_iter().next(), files(&me.scene, victim, key).pop());
    if let Some((path, bytes, offset)) = oldest.filter(|(path, ..)| Some(path) != active.as_ref()) {
        tracing::info!("offset {offset} of {} is corrupt on node {victim}", path.display());
        machine.flip_bit(path, bytes.end - 1, 0)?;
    }
    me.scene.node(victim).record_data_loss();
    restart(me, &stopped).await?;
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;

    reassign(me, key, &[victim]).await?;
    me.stop(&[victim]).await?;
    restart(me, &[victim]).await?;
    consumer::audit(me).await?;
    reassign(me, key, &replicas).await
}

/// Only two replicas are in sync when all machines lose power. The first to return has lost the segment that it had
/// just begun.
pub(crate) async fn lose_newest_segment(me: &mut Actor) -> Checked {
    let Some((key, mut stale)) = plain_partition(&me.scene) else { return Ok(()) };
    let [victim, witness] = [(); 2].map(|()| me.take_any(&mut stale));
    me.stop(&stale).await?;
    let has_rolled = roll(me, key, victim).await?;
    blackout(me).await?;

    let is_witnessed = state(&me.scene, key)?.isr.contains(&witness);
    if let Some(newest) = files(&me.scene, victim, key).pop().filter(|_| has_rolled && is_witnessed) {
        tracing::info!("{} is lost on node {victim}", newest.display());
        me.scene.node(victim).machine.remove_file(newest)?;
        me.scene.node(victim).record_data_loss();
    }
    let before = me.scene.image();
    for id in me.scene.ids() {
        me.scene.node(id).down_until = me.now().plus_millis(if id == witness { ABSENCE_MS } else { 0 });
    }
    await_registration(me, &me.scene.ids(), &before).await?;

    // If the victim had the only whole copy of a batch, and the witness a torn one, no node can tell that it was never
    // committed.
    let end = |id: i32| me.scene.replica(id, key).map(|replica| replica.offsets.end);
    let is_offline = me.until(ABSENCE_MS, |scene| check_led(scene, key)).await.is_err();
    if is_offline && end(victim) > end(witness) {
        // The victim discards those of its further records that were in the lost segment, and keeps any later ones.
        let uncommitted = me.scene.log(key).committed..end(victim).unwrap_or(0);
        me.scene.log(key).discarded_offsets.extend(uncommitted);
        elect_unclean(me, key).await?;
    }
    Ok(())
}

/// Startup finds the same batch corrupt on every replica that still has its segments. The operator runs an unclean
/// election. Sometimes an intact replica is down until after that.
pub(crate) async fn damage_last_copy(me: &mut Actor) -> Checked {
    let Some((key, replicas)) = plain_partition(&me.scene) else { return Ok(()) };
    let mut router = Router::new(me.any_node());
    for _ in 0..3 {
        router.write(me, key, 1_000).await?;
    }
    let committed = me.scene.log(key).committed;
    let survivor = me.rng.coin().then(|| me.pick(&replicas));
    me.stop(&me.scene.ids()).await?;

    // No idempotent producer depends on a batch that the router wrote.
    let is_routers =
        |it: &BatchView<'_>| it.header().producer_id < 0 && it.record_count() == 1 && it.base_offset() < committed;
    let found = find_batches(&me.scene, replicas[0], key, is_routers)?;
    let Some(&(_, _, offset)) = found.get(found.len().wrapping_sub(me.pick(&[1, 2, 3]))) else {
        return restart(me, &me.scene.ids()).await;
    };
    let ends = replicas.iter().map(|id| Ok(find_batches(&me.scene, *id, key, |_| true)?.pop().map(|(.., last)| last)));
    let ends = ends.collect::<Checked<Vec<_>>>()?;
    // The stop may have left replicas with different ends, and then not every one can be the last copy.
    let survivor = survivor.filter(|_| ends.iter().all(|end| *end == ends[0]));
    let absent = (survivor.is_none() && replicas.len() > 2 && me.rng.coin()).then(|| me.pick(&replicas));
    let absent = absent.filter(|_| ends.iter().all(|end| *end == ends[0]));
    tracing::info!(?survivor, ?absent, "offset {offset} is corrupt");

    for &id in replicas.iter().filter(|id| Some(**id) != absent) {
        let machine = me.scene.node(id).machine.clone();
        me.scene.node(id).record_data_loss();
        if survivor.is_some_and(|survivor| survivor != id) {
            files(&me.scene, id, key).into_iter().try_for_each(|path| machine.remove_file(path))?;
        }
        for (path, bytes, _) in find_batches(&me.scene, id, key, |batch| batch.base_offset() == offset)? {
            machine.flip_bit(&path, me.pick(&[bytes.start + MAGIC as u64, bytes.end - 1]), 2)?;
            // Startup reads a segment that has no index. After a crash, it may have none already.
            let index = path.with_extension("ridx");
            if machine.read_file(&index).is_ok() {
                machine.remove_file(index)?;
            }
        }
    }
    me.scene.log(key).discarded_offsets.push(offset);
    let running: Vec<i32> = me.scene.ids().into_iter().filter(|id| Some(*id) != absent).collect();
    restart(me, &running).await?;
    elect_unclean(me, key).await?;
    let Some(id) = absent else { return Ok(()) };

    // The bucket may have repaired the batch, or have it instead of the disks.
    let is_kept = me.scene.plan.has(Feature::Tiered) && !has_discarded(&me.scene, key, offset)?;
    restart(me, &[id]).await?;
    // All replicas must serve the same records, and the one that was discarded must stay on some disk.
    if is_kept { Ok(()) } else { await_set_aside(me, id, key, offset).await }
}

/// Whether the leader's local log should have a batch at `offset`, and has none.
fn has_discarded(scene: &Scene, key: PartitionKey, offset: i64) -> Checked<bool> {
    let leader = scene.ids().into_iter().find(|id| scene.replica(*id, key).is_some_and(|it| it.leads));
    let Some(id) = leader.filter(|id| scene.node(*id).local_start(key).is_some_and(|start| start <= offset)) else {
        return Ok(false);
    };
    Ok(find_batches(scene, id, key, |batch| batch.base_offset() == offset && batch.record_count() > 0)?.is_empty())
}

/// Waits until node `id` has the batch at `offset` only in a stray directory.
pub(crate) async fn await_set_aside(me: &Actor, id: i32, key: PartitionKey, offset: i64) -> Checked {
    let is_discarded = |batch: &BatchView<'_>| batch.base_offset() == offset && batch.record_count() > 0;
    me.until(WAIT_TIMEOUT_MS, |scene| {
        ensure!(find_batches(scene, id, key, is_discarded)?.is_empty(), "node {id} still serves offset {offset}");
        let machine = scene.node(id).machine.clone();
        let strays = machine.fs_list().into_iter().filter(|(path, _)| path.to_string_lossy().contains("-stray/"));
        let mut files = strays.filter_map(|(path, _)| machine.read_file(path).ok());
        let is_kept = files.any(|bytes| iter_batches(&bytes).map_while(Result::ok).any(|batch| is_discarded(&batch)));
        ensure!(is_kept, "node {id} has not set offset {offset} aside");
        Ok(())
    })
    .await
}

/// A partition that keeps all its records until they are deleted by request, and its replicas.
pub(super) fn plain_partition(scene: &Scene) -> Option<(PartitionKey, Vec<i32>)> {
    let key = scene.partitions().into_iter().find(|key| {
        let log = scene.log(*key);
        !log.compacts && log.deletable < i64::MAX
    })?;
    Some((key, state(scene, key).ok()?.replicas))
}

fn state(scene: &Scene, key: PartitionKey) -> Checked<PartitionImage> {
    let state = scene.image().partition(key).cloned();
    Ok(state.ok_or("a partition is deleted while the operator is held")?)
}

fn topic_name(scene: &Scene, key: PartitionKey) -> Checked<String> {
    Ok(scene.image().topic_by_id(key.topic).ok_or("a topic is deleted while the operator is held")?.name.to_string())
}

/// Writes until node `id` has committed a batch in a new segment. False if the ISR is too small for that.
async fn roll(me: &mut Actor, key: PartitionKey, id: i32) -> Checked<bool> {
    let (mut router, before) = (Router::new(id), files(&me.scene, id, key).pop());
    for _ in 0..WRITES_MAX {
        let has_rolled = files(&me.scene, id, key).pop() != before;
        if router.write(me, key, 1_000).await? && has_rolled {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) async fn restart(me: &Actor, ids: &[i32]) -> Checked {
    let before = me.scene.image();
    me.start(ids);
    await_registration(me, ids, &before).await
}

async fn await_registration(me: &Actor, ids: &[i32], before: &MetadataImage) -> Checked {
    let is_back = |image: &MetadataImage, id| image.broker_epoch(id) != before.broker_epoch(id) && image.is_active(id);
    let missing = format!("not all of {ids:?} register");
    me.wait_for(WAIT_TIMEOUT_MS, &missing, |scene| ids.iter().all(|id| is_back(&scene.image(), *id))).await
}

fn check_led(scene: &Scene, key: PartitionKey) -> Checked {
    let leads = |id: &i32| scene.replica(*id, key).is_some_and(|it| it.leads && it.is_well);
    ensure!(scene.ids().iter().any(leads), "{key:?} has no leader");
    Ok(())
}

/// Requests an unclean election until the partition has a leader. The checks of committed records stay in force.
pub(crate) async fn elect_unclean(me: &mut Actor, key: PartitionKey) -> Checked {
    let topic = topic_name(&me.scene, key)?;
    let topic_partitions = Some(vec![TopicPartitions { topic: topic.into(), partitions: vec![key.index] }]);
    let request = ElectLeadersRequest { election_type: 1, topic_partitions, timeout_ms: 2_000 };
    let deadline = me.now().plus_millis(WAIT_TIMEOUT_MS);
    while check_led(&me.scene, key).is_err() {
        ensure!(me.now() < deadline, "stuck: no unclean election gives {key:?} a leader");
        let to = me.any_node();
        me.call(to, 2, &request).await?;
        me.sleep(500).await;
    }
    Ok(())
}

pub(crate) async fn reassign(me: &mut Actor, key: PartitionKey, target: &[i32]) -> Checked {
    let topic = topic_name(&me.scene, key)?;
    let request = operator::reassignment(&topic, key.index, Some(target.to_vec()));
    let (mut deadline, mut least_lag) = (me.now().plus_millis(WAIT_TIMEOUT_MS), i64::MAX);
    while state(&me.scene, key)?.replicas != target {
        // A log of thousands of tiny segments takes long to copy, so the timeout restarts whenever the lag shrinks.
        let durable = |id: &i32| me.scene.replica(*id, key).map(|it| it.offsets.durable);
        let lowest = target.iter().map(durable).min().flatten();
        let lag = lowest.map_or(i64::MAX, |lowest| me.scene.log(key).committed - lowest);
        if lag < least_lag {
            (deadline, least_lag) = (me.now().plus_millis(WAIT_TIMEOUT_MS), lag);
        }
        ensure!(me.now() < deadline, "stuck: {:?} does not move to {target:?}", state(&me.scene, key)?);
        balancing::disable_again(me).await?;
        let to = me.any_node();
        me.call(to, 0, &request).await?;
        me.sleep(500).await;
    }
    Ok(())
}

/// A replica's segment files, oldest first.
fn files(scene: &Scene, id: i32, key: PartitionKey) -> Vec<PathBuf> {
    files_of(&scene.node(id).machine, &scene.log(key).name)
}

/// The file, bytes and base offset of each wanted batch of a replica, oldest first.
pub(crate) fn find_batches(
    scene: &Scene,
    id: i32,
    key: PartitionKey,
    is_wanted: impl Fn(&BatchView<'_>) -> bool,
) -> Checked<Vec<(PathBuf, Range<u64>, i64)>> {
    let mut found = Vec::new();
    for path in files(scene, id, key) {
        let bytes = scene.node(id).machine.read_file(&path)?;
        let wanted = placed_batches(&bytes).filter(|(_, batch)| is_wanted(batch));
        found.extend(wanted.map(|(place, batch)| (path.clone(), place, batch.base_offset())));
    }
    Ok(found)
}
