//! A lost disk or a wrong clock in a region of three nodes, while the other faults are paused and the clients keep
//! running.

use super::{check_whole, ids, image};
use crate::actor::{Actor, PATIENCE_MS};
use crate::checks::{Checked, ensure};
use crate::faults::clocks;
use crate::plan::Feature;
use crate::scene::Scene;

/// Injects those of the two faults that the plan has, each into a random region.
pub(super) async fn strike(me: &mut Actor) -> Checked {
    let sides = Vec::from_iter([0, 1].into_iter().filter(|side| ids(&me.scene, *side).len() > 1));
    for fault in [Feature::Wipe, Feature::WrongClock] {
        if sides.is_empty() || !me.scene.plan.has(fault) {
            continue;
        }
        let (side, was_held) = (me.pick(&sides), me.scene.is_held.replace(true));
        while me.scene.deeds.get() > 0 {
            me.sleep(100).await;
        }
        // Messages that the faults have delayed may still take effect.
        me.sleep(2_000).await;
        me.until(PATIENCE_MS, |scene| check_in_sync(scene, side)).await?;

        tracing::info!("{fault:?} in region {side}");
        me.scene.count_fault(format!("{fault:?}"));
        if fault == Feature::Wipe {
            wipe(me, side).await?;
        } else {
            clocks::set_one_wrong(me, ids(&me.scene, side)).await?;
        }
        me.until(PATIENCE_MS, |scene| check_in_sync(scene, side)).await?;
        me.scene.is_held.set(was_held);
    }
    Ok(())
}

async fn wipe(me: &mut Actor, side: usize) -> Checked {
    // A follower copies the replication factor, so behind a single node it has partitions with one replica.
    let (image, mut candidates) = (image(&me.scene, side).unwrap_or_default(), ids(&me.scene, side));
    candidates.retain(|id| image.partitions().all(|state| state.replicas != [*id]));
    if candidates.is_empty() {
        return Ok(());
    }
    let id = me.pick(&candidates);
    me.crash(id);
    me.await_stop(&[id]).await?;
    me.scene.node(id).wipe();
    me.start(&[id]);
    Ok(())
}

/// Every node votes with its present disk and has the right time, and every replica is in sync.
fn check_in_sync(scene: &Scene, side: usize) -> Checked {
    check_whole(scene, side)?;
    let image = image(scene, side).unwrap_or_default();
    for id in ids(scene, side) {
        let directory_id = scene.node(id).directories[0];
        ensure!(image.quorum().voters().contains(&(id, directory_id)), "node {id} does not vote");
        ensure!(!clocks::is_skewed(scene, id), "the clock of node {id} is skewed");
    }
    let behind = image.partitions().find(|state| state.isr.len() < state.replicas.len());
    ensure!(behind.is_none(), "region {side} has {behind:?}");
    Ok(())
}
