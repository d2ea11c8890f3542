//! Faults of a single node. No replica can repair them, so the checks learn which logs may refuse requests or lose
//! records.

use super::disasters::{blackout, segments};
use crate::actor::Actor;
use crate::checks::{Checked, Oracle};
use crate::clients::ledger::LEDGER_TOPIC;
use crate::cluster::process::{DATA, NEVER};
use crate::node::Ended;
use crate::plan::{Feature, pick};
use crate::scene::Scene;
use engine::io::sim::{Chance, End, Rng};
use std::path::Path;

/// How long a start may take on a disk that works.
const START_MS: u64 = 120_000;
/// Half of the bit flips hit this many bytes at the end of a file, which recovery examines.
const TAIL_BYTES: u64 = 2_000;

/// Sets the probabilities of the faults that occur at random throughout the run.
pub(crate) fn begin_faults(scene: &Scene) {
    use Chance::*;
    let (rng, mut node) = (&mut scene.plan.rng("chances"), scene.node(1));
    scene.world.spare(&[".ringlog/cluster", "__", LEDGER_TOPIC, ".rckp", ".rjnl"]);
    for (feature, chances, per_million) in [
        (Feature::DiskErrors, &[ReadError, WriteError, SyncError][..], [30, 300]),
        (Feature::DiskDamage, &[LatentSector, BitFlip, Misdirected, Phantom], [30, 300]),
        (Feature::PacketLoss, &[PacketLoss], [1_000, 20_000]),
        (Feature::Resets, &[Reset], [20, 300]),
    ] {
        for &chance in chances {
            let odds = pick(rng, &per_million);
            if rng.coin() && scene.plan.has(feature) {
                scene.world.faults(|faults| faults.set_odds(chance, odds));
                node.disk_faults += u32::from(!matches!(chance, PacketLoss | Reset));
            }
        }
    }
    (node.has_met_disk_fault, node.may_be_damaged) = (node.disk_faults > 0, node.disk_faults > 0);
    scene.world.faults(|faults| faults.net_latency_ns = pick(rng, &[1_000..50_000, 100_000..3_000_000]));
}

/// Ends all faults. If the disk has had any, restarts the node as an operator would. From then on only damage explains
/// an error.
pub(crate) async fn end_faults(me: &Actor) -> Checked {
    let scene = &me.scene;
    scene.world.end_not();
    scene.world.faults(|faults| faults.end_all());
    scene.world.drift_wall(0);
    scene.gateways.end_faults();
    scene.node(1).disk_faults = 0;
    if scene.node(1).may_be_damaged {
        scene.world.kill();
    }

    await_start(me).await?;
    let (mut node, has_damage) = (scene.node(1), scene.oracle.borrow().has_damage());
    (node.has_met_disk_fault, node.may_be_damaged) = (has_damage, has_damage);
    Ok(())
}

/// Waits until the node serves, so that no later fault hides a start that hangs.
pub(crate) async fn await_start(me: &Actor) -> Checked {
    me.wait_for(START_MS, "the node does not start", |scene| {
        let node = scene.node(1);
        node.is_serving() || (node.disk_faults > 0 && scene.is_ending.get())
    })
    .await
}

/// The loop calls this between the end of a process and the next start.
pub(crate) fn while_down(scene: &Scene, mut ended: Ended) -> Checked {
    let (plan, starts) = (&scene.plan, scene.node(1).starts);
    let (rng, is_active) = (&mut plan.rng(&format!("end {starts}")), !scene.are_faults_paused.get());
    if is_active && ended < Ended::Killed && plan.has(Feature::PowerCut) && rng.coin() {
        scene.world.crash();
        // A clean stop has flushed everything, whatever the topics' durability.
        ended = if ended == Ended::Cleanly { ended } else { Ended::PowerCut };
    }
    scene.oracle.borrow_mut().expect_recovery(&scene.node(1), ended);
    if !is_active {
        return Ok(());
    }

    if plan.has(Feature::BitRot) && rng.below(3) == 0 {
        flip_bit(scene, rng)?;
    }
    let logs = if plan.has(Feature::ManualEdits) && rng.below(3) == 0 {
        Vec::from_iter(segments(&scene.world))
    } else {
        Vec::new()
    };
    if !logs.is_empty() {
        let (directory, files) = pick(rng, &logs);
        if let Some(newest) = files.last().filter(|_| rng.coin()) {
            record_damage(scene, Feature::ManualEdits, newest);
            scene.world.remove_file(newest)?;
        } else if scene.world.link_folder(&directory, format!("/elsewhere/{starts}/log")).is_ok() {
            tracing::info!("{} is a symbolic link now", directory.display());
        }
    }
    crash_soon(scene, rng, 400);
    Ok(())
}

/// One time in three, crashes the process within `completions` I/O completions.
pub(crate) fn crash_soon(scene: &Scene, rng: &mut Rng, completions: u64) {
    let mut ends = vec![(Feature::Kill, End::Kill), (Feature::PowerCut, End::PowerCut)];
    ends.retain(|(feature, _)| scene.plan.has(*feature));
    if !ends.is_empty() && rng.below(3) == 0 {
        scene.world.end_after(1 + rng.below(completions), pick(rng, &ends).1);
    }
}

/// A clean stop must be quick, and a power cut after it must lose nothing.
pub(crate) async fn restart_cleanly(me: &mut Actor) -> Checked {
    let mut is_slow = false;
    me.scene.world.faults(|faults| is_slow = faults.disk_latency_ns.start >= 1_000_000);
    me.disconnect();
    me.scene.node(1).down_until = NEVER;
    me.scene.node(1).request_stop();
    let bucket_wait_ms = if me.scene.plan.has(Feature::Backup) { 15_000 } else { 0 };
    let within_ms = if is_slow { 600_000 } else { 10_000 + bucket_wait_ms };
    me.wait_for(within_ms, "the node does not stop", |scene| scene.node(1).process.is_none()).await?;

    me.scene.world.crash();
    me.start(&[1]);
    await_start(me).await?;
    me.scene.fault_free_since.set(Some(me.now()));
    Ok(())
}

/// Replaces the disk after a finished workload, which makes the node a new cluster.
pub(crate) async fn wipe(me: &mut Actor) -> Checked {
    blackout(me).await?;
    let scene = &me.scene;
    scene.count_fault("Wipe".to_owned());
    scene.node(1).wipe();
    scene.bucket.wipe();
    me.start(&[1]);

    scene.oracle.replace(Oracle::new(&scene.plan));
    scene.attempts.take();
    scene.fault_free_since.take();
    scene.are_faults_paused.set(false);
    scene.is_ending.set(false);
    Ok(())
}

/// Flips a bit in a random file of a client's topic.
fn flip_bit(scene: &Scene, rng: &mut Rng) -> Checked {
    let mut files = scene.world.fs_list();
    files.retain(|(path, size)| {
        *size > 0 && DATA.iter().any(|dir| path.to_string_lossy().starts_with(&format!("{dir}/t")))
    });
    if rng.coin() {
        // Recovery can mistake bit rot for a torn write only in a log's newest segment.
        let logs = segments(&scene.world);
        files.retain(|(path, _)| logs.values().any(|segments| segments.last() == Some(path)));
    }
    if !files.is_empty() {
        let (path, size) = pick(rng, &files);
        let span = pick(rng, &[size, TAIL_BYTES.min(size)]);
        scene.world.flip_bit(&path, size - 1 - rng.below(span), rng.below(8) as u8)?;
        record_damage(scene, Feature::BitRot, &path);
    }
    Ok(())
}

fn record_damage(scene: &Scene, fault: Feature, file: &Path) {
    tracing::info!("{fault:?} in {}", file.display());
    scene.count_fault(format!("{fault:?}"));
    scene.node(1).may_be_damaged = true;
    scene.node(1).disk_faults += 1;
    scene.oracle.borrow_mut().logs_with(file).for_each(|log| log.damage_at_rest(file));
}
