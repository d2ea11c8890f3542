//! Faults that destroy no flushed data. Several of these scripts run at once, so their faults overlap. The faults that
//! destroy a copy are in `story`.

use super::single_node;
use crate::actor::Actor;
use crate::checks::{Checked, key_of};
use crate::plan::Feature;
use engine::io::sim::{Chance, End, SimFaults, SimLink};

pub(crate) const ENOMEM: i32 = 12;
const EMFILE: i32 = 24;
pub(super) const DISK_ERRORS: [Chance; 3] = [Chance::ReadError, Chance::WriteError, Chance::SyncError];

pub(crate) async fn inject(mut me: Actor) -> Checked {
    let is_single = me.scene.plan.is_single();
    let mut faults: Vec<_> = me.scene.plan.features.range(Feature::Kill..Feature::BitRot).copied().collect();
    // A single node has these throughout the run.
    faults.retain(|fault| !(is_single && matches!(fault, Feature::DiskErrors | Feature::Resets)));
    // An upload needs a leader that lasts for a while.
    let gap_ms = me.pick(&[200, 700, 1_500]) * if me.scene.plan.has(Feature::Tiered) { 2 } else { 1 };
    while !faults.is_empty() && !me.scene.is_ending.get() {
        me.sleep_about(gap_ms).await;
        let changed_node = if me.rng.coin() { await_role_change(&mut me).await } else { None };
        if is_single {
            single_node::await_start(&me).await?;
        }
        if me.scene.are_faults_paused.get() {
            continue;
        }
        let (fault, any, scale_ms) = (me.pick(&faults), me.any_node(), me.pick(&[200, 2_000, 5_000]));
        let id = changed_node.or(me.scene.image().controller_id().filter(|_| me.rng.below(3) == 0)).unwrap_or(any);
        let ms = 1 + me.rng.below(scale_ms);
        tracing::info!("{fault:?} of node {id} for {ms} ms");
        me.scene.count_fault(format!("{fault:?}"));
        me.scene.disruption_count.update(|count| count + 1);
        match fault {
            Feature::SuccessiveKills => kill_in_sequence(&mut me, id).await,
            Feature::Partitions if is_single => stall_client(&mut me, 4 * ms).await,
            Feature::StuckDisk => inject_disk_fault(&mut me, fault, id, 4 * ms).await,
            Feature::Partitions | Feature::OneWay => partition_network(&mut me, fault, id, ms).await,
            Feature::DiskErrors if me.scene.plan.has(Feature::OneWay) && me.rng.coin() => {
                fail_disk_behind_slow_link(&mut me, id).await
            }
            Feature::SlowDisk | Feature::FullDisk | Feature::DiskErrors => {
                inject_disk_fault(&mut me, fault, id, ms).await
            }
            _ => inject_machine_fault(&mut me, fault, id, ms).await,
        }
        me.scene.disruption_count.update(|count| count - 1);
    }
    Ok(())
}

/// Waits up to a second for a node that has just become a leader, a replica or a member of an ISR. A fault is most
/// likely to expose a bug then.
async fn await_role_change(me: &mut Actor) -> Option<i32> {
    let old = me.scene.image();
    for _ in 0..100 {
        me.sleep(10).await;
        let (new, mut ids) = (me.scene.image(), Vec::new());
        for state in new.partitions() {
            let Some(before) = old.partition(key_of(state)) else { continue };
            ids.extend(Some(state.leader).filter(|id| ![-1, before.leader].contains(id)));
            ids.extend(state.replicas.iter().filter(|id| !before.replicas.contains(id)));
            ids.extend(state.isr.iter().filter(|id| !before.isr.contains(id)));
        }
        if !ids.is_empty() {
            return Some(me.pick(&ids));
        }
    }
    None
}

async fn kill_in_sequence(me: &mut Actor, mut id: i32) {
    for _ in 0..3 {
        let ms = 700 + me.rng.below(1_000);
        me.scene.node(id).machine.kill();
        me.scene.node(id).down_until = me.now().plus_millis(ms);
        let overlap_ms = me.rng.below(200);
        me.sleep(ms - 100 + overlap_ms).await;
        let key = me.any_partition();
        let leader = me.lookup_partition(key).map(|state| state.leader).filter(|id| *id >= 0 && me.rng.coin());
        id = leader.or(me.scene.image().controller_id()).unwrap_or(id);
    }
}

async fn inject_machine_fault(me: &mut Actor, fault: Feature, id: i32, ms: u64) {
    let (machine, until) = (me.scene.node(id).machine.clone(), me.now().plus_millis(ms));
    let end = if fault == Feature::Kill { End::Kill } else { End::PowerCut };
    match fault {
        Feature::Kill | Feature::PowerCut if ms > 500 && me.rng.coin() => {
            machine.end_after_names(1 + me.rng.below(4), end)
        }
        Feature::Kill | Feature::PowerCut => machine.end_after(1 + me.rng.below(100), end),
        Feature::Blackout => {
            for node in me.scene.nodes.borrow_mut().iter_mut() {
                node.machine.crash();
                node.down_until = node.machine.now().plus_millis(me.rng.below(ms));
            }
        }
        Feature::Restart => me.scene.node(id).request_stop(),
        Feature::Pause => {
            machine.forget_deadlines();
            me.scene.node(id).paused_until = until;
        }
        Feature::Resets => machine.faults(|faults| set_odds(faults, &[Chance::Reset, Chance::PacketLoss], 10_000)),
        _ => {
            if fault != Feature::ClockDrift {
                machine.jump_wall(me.pick(&[1_000, 60_000, 3_600_000, 86_400_000]) * me.pick(&[-1, 1]));
            }
            if fault != Feature::ClockJumps {
                machine.drift_wall(me.pick(&[-100_000, -100, 0, 100, 100_000]));
            }
            return;
        }
    }
    // Nothing happens while a single node is down.
    if fault <= Feature::Restart && !me.scene.plan.is_single() {
        me.scene.node(id).down_until = until;
    }
    me.sleep(ms).await;
    match fault {
        Feature::Kill | Feature::PowerCut => _ = machine.end_not(),
        Feature::Resets => machine.faults(|faults| set_odds(faults, &[Chance::Reset, Chance::PacketLoss], 0)),
        _ => {}
    }
}

async fn inject_disk_fault(me: &mut Actor, fault: Feature, id: i32, ms: u64) {
    let (machine, until) = (me.scene.node(id).machine.clone(), me.now().plus_millis(ms));
    let (used_bytes, is_single) = (machine.used_bytes(), me.scene.plan.is_single());
    // The disk of a single node gets so slow that requests and stops may time out.
    let fails = fault != Feature::SlowDisk || is_single;
    machine.faults(|faults| match fault {
        Feature::SlowDisk if me.rng.coin() => faults.disk_stuck_until = until,
        Feature::StuckDisk => faults.disk_stuck_until = until,
        Feature::SlowDisk => faults.disk_slowness = if is_single { 100 } else { 50 },
        Feature::FullDisk if me.rng.coin() => faults.short_of = me.pick(&[EMFILE, ENOMEM]),
        Feature::FullDisk => faults.capacity = used_bytes + me.rng.below(10_000) * me.pick(&[1, 1, 10]),
        _ => faults.set_odds(me.pick(&DISK_ERRORS), me.pick(&[30_000, 300_000, 1_000_000])),
    });
    me.scene.node(id).disk_faults += u32::from(fails);
    me.scene.node(id).has_met_disk_fault |= fails;
    me.scene.node(id).may_be_damaged |= fails;
    me.sleep(ms).await;
    machine.faults(|faults| match fault {
        Feature::SlowDisk => faults.disk_slowness = 1,
        Feature::FullDisk => (faults.short_of, faults.capacity) = (0, u64::MAX),
        Feature::StuckDisk => {}
        _ => set_odds(faults, &DISK_ERRORS, 0),
    });
    me.scene.node(id).disk_faults -= u32::from(fails);
}

/// A disk fails briefly while its node's messages to another node take a second. When they arrive, they describe a log
/// that has been replaced.
async fn fail_disk_behind_slow_link(me: &mut Actor, id: i32) {
    let other = me.any_node();
    let [from, to] = [id, other].map(|id| me.scene.node(id).machine.clone());
    from.link(&to, |link| link.latency_ns = 900_000_000..1_000_000_000);
    inject_disk_fault(me, Feature::DiskErrors, id, 300).await;
    me.sleep(700).await;
    from.link(&to, |link| link.latency_ns = 200_000..1_000_000);
}

/// Nothing passes between the node and one client, in one or both directions.
async fn stall_client(me: &mut Actor, ms: u64) {
    let (now, until) = (me.now(), me.now().plus_millis(ms));
    let stall = me.pick(&[(until, until), (until, now), (now, until)]);
    me.scene.stall.set(Some(stall));
    me.sleep(ms).await;
}

pub(super) fn set_odds(faults: &mut SimFaults, chances: &[Chance], per_million: u64) {
    chances.iter().for_each(|chance| faults.set_odds(*chance, per_million));
}

/// Partitions node `id`, perhaps with a second node, from all others or from one. Clients can reach both sides.
async fn partition_network(me: &mut Actor, fault: Feature, id: i32, ms: u64) {
    let mut near = vec![id, if me.rng.coin() { id } else { me.any_node() }];
    let mut far: Vec<i32> = me.scene.ids().into_iter().filter(|other| !near.contains(other)).collect();
    if me.rng.below(3) == 0 {
        far = vec![me.pick(&far)];
    }
    if me.rng.coin() {
        std::mem::swap(&mut near, &mut far);
    }
    let change: fn(&mut SimLink, bool) = match fault {
        Feature::Partitions => |link, is_on| link.is_cut = is_on,
        _ if me.rng.coin() => |link, is_on| link.blocks_calls = is_on,
        _ => |link, is_on| link.latency_ns = 50_000..if is_on { 2_000_000_000 } else { 1_000_000 },
    };
    tracing::info!("from {near:?} to {far:?}");
    let machine = |id: &i32| me.scene.node(*id).machine.clone();
    let switch = |is_on| {
        near.iter()
            .for_each(|from| far.iter().for_each(|to| machine(from).link(&machine(to), |link| change(link, is_on))))
    };
    switch(true);
    me.sleep(ms).await;
    switch(false);
}
