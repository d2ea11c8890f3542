//! The liveness check for one faulty node: while all others are healthy, `acks=all` writes resume within a deadline.
//!
//! `story` calls this while all replicas are in sync and no other fault is active.

use crate::actor::Actor;
use crate::checks::{Checked, ensure, key_of};
use crate::clients::router::Router;
use crate::faults::nemesis::{DISK_ERRORS, set_odds};
use crate::scene::Scene;
use broker::PartitionKey;
use broker::partition::ReplicaState;
use engine::io::sim::SimWorld;
use protocol::sickness::Sickness as Cause;

/// What is wrong with the node. Its process keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sickness {
    DeadDisk,
    FullDisk,
    HangingDisk,
    /// Nothing passes between it and the other nodes.
    Isolated,
    /// It can connect to the other nodes, which cannot connect to it.
    Unreachable,
    /// The other nodes can connect to it, and it cannot connect to them.
    Mute,
}

impl Sickness {
    /// How long writes may stall, in milliseconds.
    fn deadline_ms(self) -> u64 {
        if matches!(self, Sickness::DeadDisk | Sickness::FullDisk) { 3_000 } else { 10_000 }
    }
}

/// Within this time a node with a network fault reports it and has moved its leaderships away, and no other node
/// reports one.
const DIAGNOSIS_MS: u64 = 15_000;

/// How long a disk hangs, in milliseconds. It is longer than any deadline.
const HANG_MS: u64 = 12_000;

/// Injects a fault into one node, writes to every partition that can do without it, and ends the fault.
pub(crate) async fn check_progress(me: &mut Actor) -> Checked {
    use Sickness::*;
    let (sickness, image) = (me.pick(&[DeadDisk, FullDisk, HangingDisk, Isolated, Unreachable]), me.scene.image());
    let sickness = if sickness == Unreachable && me.rng.coin() { Mute } else { sickness };
    let any = me.any_node();
    let id = image.controller_id().filter(|_| me.rng.below(3) == 0).unwrap_or(any);
    tracing::info!("{sickness:?} of node {id}");
    me.scene.count_fault(format!("{sickness:?}"));

    let began = me.now();
    set_sickness(me, id, sickness, true);
    write_everywhere(me, id, sickness.deadline_ms(), 1_000, &format!("{sickness:?}")).await?;

    if matches!(sickness, Isolated | Unreachable | Mute) {
        me.until(DIAGNOSIS_MS, |scene| {
            for node in scene.nodes.borrow().iter() {
                let causes = [Cause::CutOff, Cause::NoController];
                let is_sick = node.image().is_some_and(|image| causes.iter().any(|it| image.health().suffers(*it)));
                ensure!(is_sick == (node.id == id), "node {} has the wrong diagnosis of {sickness:?}", node.id);
            }
            let image = scene.image();
            let mut partitions = image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
            let kept =
                partitions.find(|(topic, it)| it.leader == id && it.isr.len() > topic.min_isr(it)).map(|(_, it)| it);
            ensure!(kept.is_none(), "node {id} still leads despite {sickness:?}: {kept:?}");
            Ok(())
        })
        .await?;
    }
    if sickness == HangingDisk {
        // Other timeouts can move the leaders too, so progress alone does not show that the node knows.
        let left_ms = sickness.deadline_ms().saturating_sub(me.now().since(began).as_millis() as u64);
        let knows = |scene: &Scene| scene.node(id).image().is_some_and(|it| it.health().suffers(Cause::DiskHanging));
        me.wait_for(left_ms, &format!("node {id} does not say that its disk hangs"), knows).await?;
        me.sleep(HANG_MS.saturating_sub(me.now().since(began).as_millis() as u64)).await;
    }
    set_sickness(me, id, sickness, false);
    // Operations that are in flight still fail after the fault has ended, and the cluster looks healthy until then.
    me.sleep(1_000).await;
    Ok(())
}

/// Writes to every partition that can do without node `id`, as a client that was connected to that node.
pub(crate) async fn write_everywhere(me: &mut Actor, id: i32, within_ms: u64, timeout_ms: i32, fault: &str) -> Checked {
    write_where(me, id, |_| true, within_ms, timeout_ms, fault).await
}

/// As [`write_everywhere`], only for the partitions that `is_chosen` accepts.
pub(crate) async fn write_where(
    me: &mut Actor,
    id: i32,
    is_chosen: impl Fn(PartitionKey) -> bool,
    within_ms: u64,
    timeout_ms: i32,
    fault: &str,
) -> Checked {
    let (image, plain, mut router) = (me.scene.image(), me.scene.partitions(), Router::new(id));
    let deadline = me.now().plus_millis(within_ms);
    for (topic, state) in image.topics().flat_map(|topic| topic.partitions.iter().map(move |state| (topic, state))) {
        let healthy = state.replicas.iter().filter(|replica| **replica != id).count();
        // Flushes that outlast replica.lag.time.max.ms can shrink the ISR to that node. No other may lead then.
        let has_only_copy = state.leader < 0 && state.eligible_leader_replicas.as_deref() == Some(&[id]);
        let key = key_of(state);
        if healthy < topic.min_isr(state).max(1) || has_only_copy || !plain.contains(&key) || !is_chosen(key) {
            continue;
        }

        // If the ISR keeps falling below min ISR, a write can fail with NOT_ENOUGH_REPLICAS_AFTER_APPEND every time.
        // The partition must still append records, and commit some. If that takes two followers, one may always have to
        // leave before the other has joined, so only the ISR must keep changing.
        let (mut before, own_deadline) = (leader_state(&me.scene, key), me.now().plus_millis(within_ms));
        while !router.write(me, key, timeout_ms).await? {
            before = before.or_else(|| leader_state(&me.scene, key));
            let is_flapping = topic.min_isr(state) > 1 && do_flushes_outlast_lag(me, id, key)?;
            // Such progress takes time to show, and the earlier partitions may have used it up.
            let deadline = if is_flapping { own_deadline } else { deadline };
            let epoch = me.scene.image().partition(key).map_or(0, |it| it.partition_epoch);
            let followers_alternate = topic.min_isr(state) > 2 && epoch >= state.partition_epoch + 2;
            if is_flapping
                && let (Some(before), Some(leader)) = (&before, leader_state(&me.scene, key))
                && leader.offsets.end > before.offsets.end
                && (leader.high_watermark > before.high_watermark || followers_alternate)
            {
                tracing::info!("{}-{} appends records while its ISR flaps", topic.name, state.partition_id);
                break;
            }
            ensure!(
                me.now() < deadline,
                "no progress: {}-{} takes no writes during {fault} of node {id}",
                topic.name,
                state.partition_id
            );
        }
    }
    Ok(())
}

/// Whether the flushes that a new record waits for take `replica.lag.time.max.ms` or longer, so that the leader must
/// remove healthy followers from the ISR. Each sealed segment ahead of it needs at least two: one for its directory
/// entry, and one for its records.
fn do_flushes_outlast_lag(me: &Actor, id: i32, key: PartitionKey) -> Checked<bool> {
    let mut flush_ms = 0;
    me.scene.node(id).machine.faults(|faults| flush_ms = faults.flush_delay_ms);
    let lag_ms_max = me.scene.node(id).cluster_settings()?.replica_lag_time_max_ms;

    let leader = me.scene.image().partition(key).map(|it| it.leader).filter(|id| *id >= 0);
    let segments = leader.map(|id| me.scene.node(id).segments(key)).unwrap_or_default();
    let durable = leader_state(&me.scene, key).map_or(i64::MAX, |it| it.offsets.durable);
    let unflushed_count = segments.iter().filter(|it| !it.is_active && it.base >= durable).count() as u64;
    Ok((1 + 2 * unflushed_count) * flush_ms >= lag_ms_max)
}

fn leader_state(scene: &Scene, key: PartitionKey) -> Option<ReplicaState> {
    let leader = scene.image().partition(key).map(|it| it.leader).filter(|id| *id >= 0)?;
    scene.replica(leader, key)
}

pub(crate) fn set_sickness(me: &Actor, id: i32, sickness: Sickness, is_on: bool) {
    let machine = me.scene.node(id).machine.clone();
    let others = me.scene.ids().into_iter().filter(|other| *other != id);
    let others: Vec<SimWorld> = others.map(|other| me.scene.node(other).machine.clone()).collect();
    let (used_bytes, now) = (machine.used_bytes(), me.now());
    match sickness {
        Sickness::DeadDisk => {
            machine.faults(|faults| set_odds(faults, &DISK_ERRORS, if is_on { 1_000_000 } else { 0 }))
        }
        Sickness::FullDisk => machine.faults(|faults| faults.capacity = if is_on { used_bytes } else { u64::MAX }),
        Sickness::HangingDisk if is_on => machine.faults(|faults| faults.disk_stuck_until = now.plus_millis(HANG_MS)),
        Sickness::HangingDisk => {}
        Sickness::Isolated => others.iter().for_each(|other| {
            other.link(&machine, |link| link.is_cut = is_on);
            machine.link(other, |link| link.is_cut = is_on);
        }),
        Sickness::Mute => others.iter().for_each(|other| machine.link(other, |link| link.blocks_calls = is_on)),
        Sickness::Unreachable => others.iter().for_each(|other| other.link(&machine, |link| link.blocks_calls = is_on)),
    }

    if matches!(sickness, Sickness::DeadDisk | Sickness::FullDisk) {
        let mut node = me.scene.node(id);
        node.disk_faults = u32::from(is_on);
        (node.has_met_disk_fault, node.may_be_damaged) = (true, true);
    }
}
