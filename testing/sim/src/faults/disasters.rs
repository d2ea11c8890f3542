//! Faults that destroy committed records on some replicas while at least one good copy remains. The cluster must keep
//! that copy.
//!
//! `story` calls these while all replicas are in sync and no other fault is active.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, key_of};
use crate::faults::sickness::write_where;
use crate::faults::unlinking::files_of;
use crate::node::Node;
use crate::scene::Scene;
use broker::metadata::PartitionImage;
use engine::io::sim::SimWorld;
use engine::log::is_partition_dir;
use protocol::batch::{BatchView, iter_batches};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Milliseconds until every node has checkpointed a committed offset and its high watermark.
pub(crate) const CHECKPOINTED_MS: u64 = 6_500;

/// All machines lose power. On one of them, a recent batch of every partition is corrupt, which recovery treats as a
/// torn write.
pub(crate) async fn corrupt_tails(me: &mut Actor) -> Checked {
    let victim = me.any_node();
    blackout(me).await?;

    let machine = me.scene.node(victim).machine.clone();
    for last in segments(&machine).values().filter_map(|segments| segments.last()) {
        let ends = Vec::from_iter(placed_batches(&machine.read_file(last)?).map(|(bytes, _)| bytes.end));
        if !ends.is_empty() {
            let position = me.pick(&ends[ends.len().saturating_sub(3)..]) - 1;
            tracing::info!("byte {position} of {} is corrupt on node {victim}", last.display());
            machine.flip_bit(last, position, 0)?;
        }
    }
    me.scene.node(victim).record_data_loss();

    // The others may stay down for longer than the controller waits for a log to compare.
    let spread_ms = me.pick(&[1, 2_000, 10_000]);
    for id in me.scene.ids() {
        let delay_ms = if id == victim { 0 } else { me.rng.below(spread_ms) };
        me.scene.node(id).down_until = me.now().plus_millis(delay_ms);
    }
    Ok(())
}

/// All machines lose power, and the cluster has to elect leaders and take writes without one of them.
pub(crate) async fn leave_one_down(me: &mut Actor) -> Checked {
    let (absent, before) = (me.any_node(), me.scene.image());
    blackout(me).await?;
    me.start_within(me.scene.ids().into_iter().filter(|id| *id != absent), 5_000);

    me.until(WAIT_TIMEOUT_MS, |scene| {
        let image = scene.image();
        for state in image.partitions() {
            let has_new_leader =
                state.leader >= 0 && image.broker_epoch(state.leader) != before.broker_epoch(state.leader);
            ensure!(
                has_new_leader || lacks_second_copy(scene, state, absent),
                "no leader without node {absent}: {state:?}"
            );
        }
        Ok(())
    })
    .await?;
    // If the new leaders lack committed records, new writes reuse those offsets, which the checks detect.
    let image = me.scene.image();
    let waiting = Vec::from_iter(image.partitions().filter(|it| lacks_second_copy(&me.scene, it, absent)).map(key_of));
    write_where(me, absent, |key| !waiting.contains(&key), WAIT_TIMEOUT_MS, 1_000, "the absence").await?;
    me.start(&[absent]);
    Ok(())
}

/// Whether the partition may stay offline until node `absent` returns, because no second log confirms the most complete
/// one.
///
/// After a crash, any log may have lost its tail. An empty log confirms no other, because it may have replaced a lost
/// one. So a partition also waits if the power failed during its first write, which only one of the survivors has kept.
fn lacks_second_copy(scene: &Scene, state: &PartitionImage, absent: i32) -> bool {
    let survivors = Vec::from_iter(state.replicas.iter().copied().filter(|id| *id != absent));
    let logs = Vec::from_iter(survivors.iter().filter_map(|id| scene.replica(*id, key_of(state))));
    let is_first_write_unconfirmed = state.leader < 0
        && state.replicas.contains(&absent)
        && logs.len() == survivors.len()
        && logs.iter().all(|log| log.high_watermark == 0)
        && logs.iter().filter(|log| log.offsets.end > 0).count() == 1;
    survivors.len() < 2 || is_first_write_unconfirmed
}

/// An operator stops a node and deletes its oldest segment files.
pub(crate) async fn delete_oldest_segments(me: &mut Actor) -> Checked {
    let victim = me.any_node();
    me.stop(&[victim]).await?;

    let machine = me.scene.node(victim).machine.clone();
    for segments in segments(&machine).values() {
        for path in &segments[..me.rng.below(segments.len() as u64) as usize] {
            tracing::info!("{} is deleted on node {victim}", path.display());
            machine.remove_file(path)?;
        }
    }
    me.scene.node(victim).record_data_loss();
    me.start(&[victim]);
    Ok(())
}

/// Damages the segments of all nodes, after a clean shutdown or a power cut. No offset is damaged twice.
pub(crate) async fn damage_all_replicas(me: &mut Actor) -> Checked {
    // Above its last checkpoint, recovery treats damage as a torn write. `corrupt_tails` covers that.
    let mut checkpointed = Vec::new();
    for key in me.scene.partitions() {
        let replicas = me.scene.ids().into_iter().filter_map(|id| me.scene.replica(id, key)).count();
        checkpointed.extend((replicas > 1).then(|| (key, me.scene.log(key).committed)));
    }
    me.sleep(CHECKPOINTED_MS).await;
    if me.rng.coin() {
        me.stop(&me.scene.ids()).await?;
    }
    blackout(me).await?;

    for (key, end) in checkpointed {
        let name = me.scene.log(key).name.clone();
        let start = me.scene.log(key).start;
        let mut avoided = vec![i64::MIN..start, end..i64::MAX];
        for id in [me.scene.ids(), me.scene.ids()].concat() {
            let files = files_of(&me.scene.node(id).machine, &name);
            if files.is_empty() {
                continue;
            }
            let path = me.pick(&files);
            let may_delete = Some(&path) != files.last();
            avoided.extend(damage_segment(me, id, &path, may_delete, &avoided)?);
        }
    }

    me.scene.nodes.borrow_mut().iter_mut().for_each(Node::record_data_loss);
    me.start_within(me.scene.ids(), 4_000);
    Ok(())
}

/// Deletes a segment, zeroes a run of its batches, or flips a bit. Returns the offsets that this may make unreadable.
fn damage_segment(
    me: &mut Actor,
    id: i32,
    path: &Path,
    may_delete: bool,
    avoided: &[Range<i64>],
) -> Checked<Option<Range<i64>>> {
    let machine = me.scene.node(id).machine.clone();
    let bytes = machine.read_file(path)?;
    let base: i64 = path.file_stem().and_then(|stem| stem.to_str()).unwrap_or_default().parse()?;
    let batches = placed_batches(&bytes).take_while(|(_, batch)| batch.base_offset() >= base);
    let mut bounds = vec![(0, base)];
    bounds.extend(batches.map(|(place, batch)| (place.end as usize, batch.next_offset())));
    let count = bounds.len() - 1;
    if count == 0 {
        return Ok(None);
    }

    let deletes = may_delete && bounds[count].0 == bytes.len() && me.rng.below(3) == 0;
    let first = if deletes { 0 } else { me.rng.below(count as u64) as usize };
    let last = if deletes { count } else { count.min(first + me.pick(&[1, 1, 4])) };
    // The unreadable range includes the gaps around the damage, and a neighbouring batch whose header contradicts it.
    let offsets = bounds[first.saturating_sub(1)].1..bounds[count.min(last + 1)].1;
    if avoided.iter().any(|other| other.start < offsets.end && offsets.start < other.end) {
        return Ok(None);
    }

    tracing::info!(deletes, "offsets {offsets:?} of {} are damaged on node {id}", path.display());
    let positions = bounds[first].0..bounds[last].0;
    if deletes {
        machine.remove_file(path)?;
    } else if me.rng.coin() {
        machine.flip_bit(path, positions.end as u64 - 1, 0)?;
    } else {
        for position in positions {
            (0..8)
                .filter(|bit| bytes[position] >> bit & 1 == 1)
                .try_for_each(|bit| machine.flip_bit(path, position as u64, bit))?;
        }
    }
    Ok(Some(offsets))
}

/// All machines lose power, and up to two disks come back empty. The first keeps its directory ids, which restores a
/// lost quorum.
pub(crate) async fn lose_disks(me: &mut Actor) -> Checked {
    let (image, mut others, mut victims) = (me.scene.image(), me.scene.ids(), Vec::new());
    while victims.len() < 2 && !others.is_empty() {
        victims.push(me.take_any(&mut others));
        if image.partitions().any(|partition| partition.replicas.iter().all(|id| victims.contains(id))) {
            victims.pop();
        }
    }
    blackout(me).await?;

    tracing::info!("the disks of {victims:?} are lost");
    for (nth, id) in victims.iter().enumerate() {
        let mut node = me.scene.node(*id);
        if nth == 0 { node.erase() } else { node.wipe() }
    }
    me.start_within(me.scene.ids().into_iter().filter(|id| victims.get(1) != Some(id)), 3_000);

    // Simulated nodes are always formatted, so two empty ones could elect each other. A real one waits until it has
    // joined.
    if let [first, second] = victims[..] {
        let is_back = |scene: &Scene| scene.image().broker_epoch(first) != image.broker_epoch(first);
        me.wait_for(WAIT_TIMEOUT_MS, &format!("node {first} does not register"), is_back).await?;
        me.start(&[second]);
    }
    Ok(())
}

pub(crate) async fn blackout(me: &Actor) -> Checked {
    me.scene.ids().into_iter().for_each(|id| me.crash(id));
    me.await_stop(&me.scene.ids()).await
}

/// Each batch with its positions, up to the first that is invalid.
pub(crate) fn placed_batches(bytes: &[u8]) -> impl Iterator<Item = (Range<u64>, BatchView<'_>)> {
    iter_batches(bytes).map_while(Result::ok).scan(0_u64, |end, batch| {
        let start = *end;
        *end += batch.size_bytes() as u64;
        Some((start..*end, batch))
    })
}

/// Whether the file is a segment of one of the clients' plain topics.
pub(crate) fn is_plain_segment(path: &Path) -> bool {
    let dir = path.parent().and_then(|dir| dir.file_name()?.to_str()).unwrap_or_default();
    dir.starts_with('t') && is_partition_dir(dir) && path.extension().is_some_and(|kind| kind == "log")
}

/// The segment files of the clients' plain topics by partition directory, oldest first.
pub(crate) fn segments(machine: &SimWorld) -> BTreeMap<PathBuf, Vec<PathBuf>> {
    let mut found: BTreeMap<PathBuf, Vec<PathBuf>> = BTreeMap::new();
    for (path, _) in machine.fs_list().into_iter().filter(|(path, _)| is_plain_segment(path)) {
        found.entry(path.parent().unwrap_or(Path::new("")).to_owned()).or_default().push(path);
    }
    found.values_mut().for_each(|segments| segments.sort());
    found
}
