//! The liveness check for faults that all nodes share. Slow flushes or slow DNS fence no broker, and do not stop a
//! failover.
//!
//! `story` calls this while all replicas are in sync and no other fault is active.

use crate::actor::Actor;
use crate::checks::{Checked, ensure};
use crate::cluster::process::NEVER;
use crate::faults::sickness;
use crate::plan::Feature;

/// The metadata changes that clients and leaders request, or retry, during the slowest election.
const QUEUED_CHANGES_MAX: u64 = 30;

/// Slows all nodes down, kills the active controller, and writes to every partition that can do without it.
pub(crate) async fn check_progress(me: &mut Actor, fault: Feature) -> Checked {
    let flush_ms = if fault == Feature::SlowFlushes { me.pick(&[300, 700, 2_000]) } else { 0 };
    let (lookup_ms, is_down) =
        if fault == Feature::SlowDns { me.pick(&[(5_000, false), (10_000, true), (0, true)]) } else { (0, false) };
    // Each of the tiny segments takes several flushes, so with `acks=1` the backlog grows without end. No broker may be
    // fenced even then, but writes have a deadline only without that load.
    let is_overloaded = flush_ms > 0 && me.rng.coin();
    me.scene.is_load_bounded.set(flush_ms > 0 && !is_overloaded);
    tracing::info!(flush_ms, lookup_ms, is_down, is_overloaded, "all nodes are slow");
    for node in me.scene.nodes.borrow().iter() {
        node.machine.faults(|faults| faults.flush_delay_ms = flush_ms);
        node.dns.latency_ms.set(lookup_ms);
        node.dns.is_down.set(is_down);
        node.dns.lookup_count.set(0);
    }

    let began = me.now();
    let is_controller = |id: &i32| me.scene.node(*id).image().is_some_and(|image| image.controller_id() == Some(*id));
    let victim = me.scene.ids().into_iter().find(is_controller).unwrap_or(1);
    stay_unfenced(me, -1, 4 * flush_ms).await?;
    me.scene.node(victim).machine.kill();
    me.scene.node(victim).down_until = NEVER;

    // An election and the first commits take about ten flushes, after timeouts that have grown by eight.
    // With tiny quorum fetches, each change that was requested meanwhile takes another two before the fence commits.
    let has_tiny_fetches = me.scene.node(victim).setup.broker.cluster().quorum_fetch_max_bytes < 1_000;
    let flushes = if has_tiny_fetches { 40 + 2 * QUEUED_CHANGES_MAX } else { 40 };
    let deadline = me.now().plus_millis(8_000 + flushes * flush_ms);
    while me.scene.image().is_unfenced(victim) {
        ensure!(me.now() < deadline, "no progress: node {victim} is not replaced during {fault:?}");
        stay_unfenced(me, victim, 100).await?;
    }

    // The other clients keep the disks busy, and segments here are so small that most writes wait for a roll.
    let usual_ms = me.request_timeout_ms;
    me.request_timeout_ms += 100 * flush_ms;
    if !is_overloaded {
        let fault = format!("{fault:?} and a kill");
        sickness::write_everywhere(me, victim, me.request_timeout_ms, me.request_timeout_ms as i32, &fault).await?;
    }
    me.request_timeout_ms = usual_ms;
    stay_unfenced(me, victim, if is_overloaded { 20 * flush_ms } else { 100 }).await?;
    me.scene.is_load_bounded.set(false);

    let lookups_max = (me.now().since(began).as_secs() + 1) * me.scene.plan.nodes as u64;
    for node in me.scene.nodes.borrow().iter() {
        let count = node.dns.lookup_count.get();
        ensure!(count <= lookups_max, "query storm: node {} made {count} DNS lookups", node.id);
        node.machine.faults(|faults| faults.flush_delay_ms = 0);
        // The killed node returns with an empty cache to a name server that is still slow.
        node.dns.latency_ms.update(|ms| ms.min(5_000));
        node.dns.is_down.set(false);
    }
    me.start(&[victim]);
    Ok(())
}

/// Waits for `ms`, during which only `victim` may be fenced.
async fn stay_unfenced(me: &Actor, victim: i32, ms: u64) -> Checked {
    for _ in 0..ms.div_ceil(100) {
        me.sleep(100).await;
        let fenced = me.scene.ids().into_iter().find(|id| *id != victim && !me.scene.image().is_unfenced(*id));
        ensure!(fenced.is_none(), "fenced: node {fenced:?} is no slower than the others");
    }
    Ok(())
}
