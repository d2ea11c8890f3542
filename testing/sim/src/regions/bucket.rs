//! Regions with tiered storage and a backup. Each has its own directory in the bucket, and only the primary is backed
//! up.

use super::{Log, PARTITIONS, TOPIC, image, pipeline};
use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use crate::clients::backup::{Restore, await_restore};
use crate::clients::tiering::ENABLE;
use crate::faults::clocks::RETENTION_MS;
use crate::plan::Feature;
use crate::scene::Scene;
use protocol::batch::iter_batches;
use protocol::messages::FetchRequest;

/// The settings of the topics that are not compacted.
pub(super) fn draw_configs(me: &mut Actor) -> Vec<(&'static str, &'static str)> {
    let mut configs = Vec::new();
    if me.scene.plan.has(Feature::Tiered) {
        configs.extend([
            (ENABLE, "true"),
            ("local.retention.bytes", me.pick(&["1", "8000"])),
            ("segment.ms", me.pick(&["600", "2000"])),
        ]);
    }
    configs.extend(me.scene.plan.has(Feature::WrongClock).then_some(("retention.ms", RETENTION_MS)));
    configs
}

/// Lets a fetch wait for a download.
pub(super) fn waiting<'a>(scene: &Scene, request: FetchRequest<'a>) -> FetchRequest<'a> {
    if scene.plan.has(Feature::Tiered) { FetchRequest { max_wait_ms: 200, min_bytes: 1, ..request } } else { request }
}

/// The backup of an idle primary eventually has its `log`, and nothing of a tail that a failback has truncated.
pub(super) async fn audit_backup(me: &Actor, region: usize, log: &Log) -> Checked {
    if !me.scene.plan.has(Feature::Backup) {
        return Ok(());
    }
    let image = image(&me.scene, region).unwrap_or_default();
    await_restore(me, &image, |restore| Ok(check_has(restore, region, log))).await.map(drop)
}

/// Sometimes restores the primary into a new cluster while its jobs run. They must have their results exactly once
/// there.
pub(super) fn restore_running(me: &mut Actor, region: usize) -> Checked {
    if !me.scene.plan.has(Feature::Backup) || me.rng.coin() {
        return Ok(());
    }
    let image = image(&me.scene, region).unwrap_or_default();
    let restore = Restore::latest(&me.scene, &image)?;
    let Some(restore) = restore.filter(|it| !it.batches(pipeline::STATE, 0).is_empty()) else { return Ok(()) };
    restore.restore_into_new_cluster(&me.scene, async |me| pipeline::check(me, 0).await?)
}

fn check_has(restore: &Restore, region: usize, log: &Log) -> Checked {
    let mut restored = Log::new();
    for index in 0..PARTITIONS {
        for batch in iter_batches(restore.batches(TOPIC, index)) {
            let batch = batch?;
            restored.insert((index, batch.base_offset()), (batch.leader_epoch(), batch.crc()));
        }
    }
    // The marker of a transaction that times out can still follow the log.
    let wrong = log.iter().find(|(at, batch)| restored.get(at) != Some(batch));
    let found = wrong.and_then(|(at, _)| restored.get(at));
    ensure!(wrong.is_none(), "backup differs: region {region} has {wrong:?}, and its backup {found:?}");
    Ok(())
}
