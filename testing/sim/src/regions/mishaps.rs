//! A lost disk or a wrong clock in a region of three nodes, while the other faults are paused and the clients keep
//! running.

use super::{check_healthy, ids, image};
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::faults::clocks;
use crate::plan::Feature;
use crate::scene::Scene;

/// Injects those of the two faults that the plan has, each into a random region.
pub(super) async fn inject(me: &mut Actor) -> Checked {
    let regions = Vec::from_iter([0, 1].into_iter().filter(|region| ids(&me.scene, *region).len() > 1));
    for fault in [Feature::Wipe, Feature::WrongClock] {
        if regions.is_empty() || !me.scene.plan.has(fault) {
            continue;
        }
        let (region, were_faults_paused) = (me.pick(&regions), me.scene.are_faults_paused.replace(true));
        while me.scene.disruption_count.get() > 0 {
            me.sleep(100).await;
        }
        // Messages that the faults have delayed may still take effect.
        me.sleep(2_000).await;
        me.until(WAIT_TIMEOUT_MS, |scene| check_in_sync(scene, region)).await?;

        tracing::info!("{fault:?} in region {region}");
        me.scene.count_fault(format!("{fault:?}"));
        if fault == Feature::Wipe {
            wipe(me, region).await?;
        } else {
            clocks::set_one_wrong(me, ids(&me.scene, region)).await?;
        }
        me.until(WAIT_TIMEOUT_MS, |scene| check_in_sync(scene, region)).await?;
        me.scene.are_faults_paused.set(were_faults_paused);
    }
    Ok(())
}

async fn wipe(me: &mut Actor, region: usize) -> Checked {
    // A follower copies the replication factor, so behind a single node it has partitions with one replica.
    let (image, mut candidates) = (image(&me.scene, region).unwrap_or_default(), ids(&me.scene, region));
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
fn check_in_sync(scene: &Scene, region: usize) -> Checked {
    check_healthy(scene, region)?;
    let image = image(scene, region).unwrap_or_default();
    for id in ids(scene, region) {
        let directory_id = scene.node(id).directories[0];
        ensure!(image.quorum().voters().contains(&(id, directory_id)), "node {id} does not vote");
        ensure!(!clocks::is_skewed(scene, id), "the clock of node {id} is skewed");
    }
    let behind = image.partitions().find(|state| state.isr.len() < state.replicas.len());
    ensure!(behind.is_none(), "region {region} has {behind:?}");
    Ok(())
}
