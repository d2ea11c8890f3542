//! One node's clock is wrong by more than any retention. Nothing may expire: not records, not offsets and not
//! producers.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::Checked;
use crate::scene::Scene;
use protocol::sickness::Sickness;

/// The `retention.ms` of topics that must keep their records: 1,000 days.
pub(crate) const RETENTION_MS: &str = "86400000000";
/// Twice that.
pub(crate) const ERROR_MS: i64 = 172_800_000_000;
/// Longer than any interval between two retention checks.
pub(crate) const CHECKED_MS: u64 = 6_000;

/// The clock jumps under a running node, or is wrong when it boots. It is corrected after the node has noticed.
pub(crate) async fn set_one_wrong(me: &mut Actor, mut ids: Vec<i32>) -> Checked {
    // The clients read the clock of node 1.
    ids.retain(|id| *id != 1);
    let (id, by_ms) = (me.pick(&ids), me.pick(&[ERROR_MS, ERROR_MS, -ERROR_MS]));
    let machine = me.scene.node(id).machine.clone();
    if me.rng.coin() {
        me.crash(id);
        me.await_stop(&[id]).await?;
        me.start(&[id]);
    }
    tracing::info!("the clock of node {id} jumps by {by_ms} ms");
    machine.jump_wall(by_ms);

    me.wait_for(WAIT_TIMEOUT_MS, &format!("node {id} does not notice its clock"), |scene| is_skewed(scene, id)).await?;
    me.sleep(CHECKED_MS).await;
    machine.jump_wall(-by_ms);
    Ok(())
}

/// The operator synchronizes all clocks with that of node 1.
pub(crate) fn synchronize(scene: &Scene) {
    scene.nodes.borrow().iter().for_each(|node| node.machine.drift_wall(0));
    scene.set_clocks(scene.world.wall_ms());
}

pub(crate) fn is_skewed(scene: &Scene, id: i32) -> bool {
    scene.node(id).image().is_some_and(|image| image.health().suffers(Sickness::ClockSkew))
}
