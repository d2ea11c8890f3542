//! Episodes in which the bucket fails, for all nodes or for one. They overlap with the faults of the `nemesis`.

use crate::actor::Actor;
use crate::bucket::fault::{Episode, FailureMode, Fault};
use crate::checks::Checked;
use crate::plan::Feature;
use crate::scene::Scene;
use std::rc::Rc;

/// Starts a script for each bucket fault in the plan.
pub(crate) fn spawn(scene: &Rc<Scene>) {
    for fault in [Feature::FlakyBucket, Feature::BucketOutage].into_iter().filter(|it| scene.plan.has(*it)) {
        Actor::spawn(scene, &fault.to_string(), |me| inject(me, fault));
    }
}

async fn inject(mut me: Actor, fault: Feature) -> Checked {
    let gap_ms = me.pick(&[500, 2_000]) * if fault == Feature::BucketOutage { 2 } else { 1 };
    while !me.scene.is_ending.get() {
        me.sleep_about(gap_ms).await;
        if me.scene.are_faults_paused.get() {
            continue;
        }
        let mode = if fault == Feature::BucketOutage && me.scene.plan.has(Feature::Zones) && me.rng.coin() {
            use Fault::*;
            FailureMode::RelayDownloads(me.pick(&[Unavailable, Hang, LostObject, ShortRead, CorruptRead]))
        } else if fault == Feature::BucketOutage {
            FailureMode::Outage(me.pick(&[Fault::Unavailable, Fault::Stalled, Fault::Denied]))
        } else {
            FailureMode::Flaky(me.pick(&[5, 20, 50]))
        };
        let (any, scale_ms) = (me.any_node(), me.pick(&[500, 3_000, 8_000]));
        let (node, ms) = (me.rng.coin().then_some(any), 1 + me.rng.below(scale_ms));
        tracing::info!(?node, "{mode:?} of the bucket for {ms} ms");
        me.scene.count_fault(format!("{fault:?}"));

        me.scene.bucket.begin(Episode { until: me.now().plus_millis(ms), node, mode });
        me.scene.disruption_count.update(|count| count + 1);
        me.sleep(ms).await;
        me.scene.disruption_count.update(|count| count - 1);
    }
    Ok(())
}
