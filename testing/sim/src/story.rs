//! The top-level script of a run, from the first topic to the final audit, and the faults that destroy a replica's
//! data.
//!
//! No cluster survives the loss of its last good copy. So a copy is destroyed only while all replicas are in sync and
//! the quorum knows every voter's directory id, and other faults are paused until the cluster can know of the loss.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure, key_of};
use crate::clients::{self, admin, consumer, describe, ledger, log_dirs, share, tiering, transactor, zones};
use crate::cluster::process::NEVER;
use crate::faults::mistakes::{self, Mistake};
use crate::faults::{
    bucket, clocks, copies, disasters, growth, last_copy, metadata_loss, nemesis, recovery, sickness, single_node,
    slowness,
};
use crate::node::{Backup, Node};
use crate::plan::{Feature, Links};
use crate::scenarios::tiered_loss;
use crate::scene::Scene;
use broker::cluster::health::DirHealth;
use std::path::Path;
use std::rc::Rc;

/// Milliseconds until the operator restarts nodes that keep a replica out of service.
const RESTART_MS: u64 = 5_000;
/// The most turns that a node may take in a second without clients.
const IDLE_TURNS_MAX: u64 = 1_500;
/// A node that is busy for this many seconds without clients and without a compaction is spinning.
const BUSY_SECONDS_MAX: u32 = 3;
/// Compactions that keep a node busy for longer never end. Each of a run's thousands of tiny segments takes about 30
/// turns.
const COMPACTING_SECONDS_MAX: u32 = 180;
/// The turns that each end of a QUIC link to a controller adds. A ping takes a timer, a send and a response, and both
/// ends ping.
const PING_TURNS: u64 = 6 * 1_000 / transport_quic::CONTROLLER_PING_MS;
/// What a restore point adds on the active controller: ten steps, each with a call to every broker, and a metadata
/// change.
const POINT_TURNS_PER_NODE: u64 = 30;

pub(crate) async fn run(mut me: Actor) -> Checked {
    if me.scene.plan.is_single() && me.scene.plan.has(Feature::Wipe) {
        run_workload(&mut me).await?;
        single_node::wipe(&mut me).await?;
    } else if me.scene.plan.has(Feature::Growth) && !me.scene.plan.is_garbled {
        growth::grow_from_one_node(&mut me).await?;
    }
    run_workload(&mut me).await?;
    tiered_loss::run_drawn(&me.scene)
}

async fn run_workload(me: &mut Actor) -> Checked {
    let scene = Rc::clone(&me.scene);
    let plan = &scene.plan;
    if plan.has(Feature::Zones) {
        zones::enable(me).await?;
    }
    admin::create_first_topics(me).await?;
    if plan.has(Feature::Zones) && zones::must_transfer(&scene) {
        zones::await_first_transfer(me).await?;
    }
    if plan.has(Feature::ShareGroups) {
        share::start(me).await?;
    }
    clients::spawn(me);
    if plan.has(Feature::Tiered) {
        me.sleep(tiering::HEAD_START_MS).await;
    }
    let rollback = copies::inject(me).await?;
    let overlap = me.pick(if plan.is_single() { &[1, 1, 2] } else { &[1, 2, 3] });
    (0..overlap).for_each(|n| Actor::spawn(&scene, &format!("nemesis {n}"), nemesis::inject));
    bucket::spawn(&scene);
    if plan.is_garbled {
        return garble(me).await;
    } else if plan.is_single() {
        single_node::begin_faults(&scene);
    }

    let losses: Vec<_> = plan.features.range(Feature::BitRot..).copied().filter(|_| !plan.is_single()).collect();
    let phase_ms = plan.seconds * 1_000 / (losses.len() as u64 + 1);
    for loss in losses {
        if loss <= Feature::StaleDisk {
            lose_copy(me, loss, phase_ms).await?;
        } else {
            inject_into_healthy_cluster(me, loss, phase_ms).await?;
        }
    }
    me.sleep(phase_ms).await;
    scene.is_ending.set(true);
    finish(me).await?;
    if let Some(copy) = rollback {
        copy.roll_back(me).await?;
    }
    Ok(())
}

/// Each second, picks a random node and corrupts its outgoing traffic, including that to itself.
async fn garble(me: &mut Actor) -> Checked {
    let machines: Vec<_> = me.scene.nodes.borrow().iter().map(|node| node.machine.clone()).collect();
    loop {
        let (from, ppm) = (me.pick(&machines), me.pick(&[10_000, 100_000, 400_000]));
        machines.iter().for_each(|to| from.link(to, |link| link.garbled_ppm = ppm));
        me.sleep(1_000).await;
        machines.iter().for_each(|to| from.link(to, |link| link.garbled_ppm = 0));
    }
}

/// Ends all faults and waits until the cluster is healthy.
async fn heal(me: &Actor) -> Checked {
    me.scene.are_faults_paused.set(true);
    while me.scene.disruption_count.get() > 0 {
        me.sleep(100).await;
    }
    if me.scene.plan.is_single() {
        single_node::end_faults(me).await?;
    } else {
        clocks::synchronize(&me.scene);
    }
    tracing::info!("the faults have stopped");
    if me.until(RESTART_MS, Scene::check_healthy).await.is_err() {
        restart_unhealthy(&me.scene, |_| true);
    }
    wait_with_restarts(me, Scene::check_healthy).await
}

/// Waits until `check` passes. The effect of a disk error on a process may show only much later, and then needs a
/// restart.
async fn wait_with_restarts(me: &Actor, check: impl Fn(&Scene) -> Checked) -> Checked {
    let (mut rounds, mut lowest_lag) = (1, total_lag(&me.scene));
    while rounds < WAIT_TIMEOUT_MS / RESTART_MS {
        let lag = total_lag(&me.scene);
        if me.until(RESTART_MS, &check).await.is_ok() {
            return Ok(());
        }
        restart_unhealthy(&me.scene, |node| node.has_met_disk_fault);
        // A throttled replica or a group that is catching up is not stuck.
        let now = total_lag(&me.scene);
        rounds = if now < lowest_lag { 1 } else { rounds + u64::from(now >= lag) };
        lowest_lag = lowest_lag.min(now);
    }
    me.until(RESTART_MS, check).await
}

/// The committed records that running replicas lack, minus those that groups have consumed. Only its trend is
/// meaningful.
fn total_lag(scene: &Scene) -> i64 {
    let lag_of = |key| -> i64 {
        let committed = scene.log(key).committed;
        let replicas = scene.ids().into_iter().filter_map(|id| scene.replica(id, key));
        replicas.map(|replica| (committed - replica.offsets.end).max(0)).sum()
    };
    let consumed: i64 = scene.oracle.borrow().groups.values().flat_map(|group| group.issued.values()).sum();
    let completed: i64 = scene.oracle.borrow().shares.values().map(|partition| partition.start).sum();
    scene.partitions().into_iter().map(lag_of).sum::<i64>() - consumed - completed
}

/// Restarts the nodes selected by `among` that have a failed log directory or a replica out of service.
fn restart_unhealthy(scene: &Scene, among: fn(&Node) -> bool) {
    let mut keys: Vec<_> = scene.image().partitions().map(key_of).collect();
    keys.retain(|key| !scene.log(*key).is_damaged);
    let is_unhealthy = |node: &Node| {
        node.image().is_some_and(|image| image.health().has(DirHealth::Failed))
            || keys.iter().any(|key| node.replica(*key).is_some_and(|it| !it.is_well))
    };
    for node in scene.nodes.borrow_mut().iter_mut().filter(|node| among(node) && is_unhealthy(node)) {
        tracing::info!("the operator restarts node {}", node.id);
        scene.count_fault("RestartByOperator".to_owned());
        node.request_stop();
    }
}

/// Destroys one node's data after `after_ms` of other faults.
async fn lose_copy(me: &mut Actor, loss: Feature, after_ms: u64) -> Checked {
    let (id, scene, mut backup) = (me.any_node(), Rc::clone(&me.scene), Backup::new());
    me.sleep(after_ms / 2).await;
    if loss == Feature::StaleDisk {
        // Copies of running nodes are among the operator's mistakes.
        scene.node(id).machine.crash();
        backup = scene.node(id).back_up();
    }
    me.sleep(after_ms / 2).await;
    heal(me).await?;
    // Heartbeats and packets that the faults have delayed still have their effects.
    me.sleep(2_000).await;
    heal(me).await?;
    tracing::info!("{loss:?} of node {id}");
    scene.count_fault(format!("{loss:?}"));
    let epoch = scene.image().broker_epoch(id);
    scene.node(id).down_until = NEVER;
    if loss == Feature::BitRot {
        // After a crash, corruption of the last writes is indistinguishable from a torn write.
        scene.node(id).request_stop();
    } else {
        scene.node(id).machine.crash();
    }
    me.until(WAIT_TIMEOUT_MS, |scene| {
        ensure!(scene.node(id).process.is_none(), "node {id} does not stop");
        // A voter that has forgotten records under its old directory id must not be needed to elect the node that has
        // them.
        ensure!(loss != Feature::StaleDisk || !scene.image().is_unfenced(id), "node {id} is not fenced");
        Ok(())
    })
    .await?;
    match loss {
        Feature::BitRot => inject_bit_rot(me, id)?,
        Feature::Wipe => scene.node(id).wipe(),
        _ => scene.node(id).restore(&backup),
    }
    me.start(&[id]);
    let missing = format!("node {id} does not register");
    me.wait_for(WAIT_TIMEOUT_MS, &missing, |scene| scene.image().broker_epoch(id) != epoch).await?;
    if loss == Feature::BitRot {
        // Bit rot is detected only when the batch is read.
        audit_quietly(me).await?;
    } else if scene.plan.seed >= 4_000_000 {
        // Lower seeds are recorded as regression tests, and keep their schedules.
        make_mistake(me, loss).await?;
    }
    scene.are_faults_paused.set(false);
    Ok(())
}

/// The operator who replaces disks also starts nodes on the wrong ones.
async fn make_mistake(me: &mut Actor, loss: Feature) -> Checked {
    use Mistake::*;
    let mistake = if loss == Feature::Wipe {
        me.pick(&[UnmountedVolume, DuplicateId])
    } else {
        me.pick(&[OldBackup, OldDisk, RestoredSnapshot, RestoredVoter, ClonedDisk, ClonedVoter])
    };
    heal(me).await?;
    me.scene.is_quiet.set(true);
    mistakes::make(me, mistake).await?;
    me.scene.is_quiet.set(false);
    heal(me).await?;
    me.scene.nodes.borrow_mut().iter_mut().for_each(|node| node.has_lost_data = false);
    Ok(())
}

/// After `after_ms` of other faults, injects only `fault` and waits until the cluster has recovered.
async fn inject_into_healthy_cluster(me: &mut Actor, fault: Feature, after_ms: u64) -> Checked {
    me.sleep(after_ms).await;
    heal(me).await?;
    // The deadlines hold once timeouts that pauses and slow disks have stretched are back to normal.
    let is_stretched = fault >= Feature::SickNode
        && [Feature::Pause, Feature::SlowDisk, Feature::SlowFlushes]
            .iter()
            .any(|it| *it < fault && me.scene.plan.has(*it));
    if is_stretched {
        me.scene.is_quiet.set(true);
        me.sleep(10_000).await;
        me.scene.is_quiet.set(false);
    }
    me.sleep(2_000).await;
    heal(me).await?;

    tracing::info!("{fault:?}");
    me.scene.count_fault(format!("{fault:?}"));
    let before = me.scene.image();
    match fault {
        Feature::CorruptTails => disasters::corrupt_tails(me).await?,
        Feature::BadBlocks => disasters::damage_all_replicas(me).await?,
        Feature::NoReturn => disasters::leave_one_down(me).await?,
        Feature::LostSegments => disasters::delete_oldest_segments(me).await?,
        Feature::LostDisks => disasters::lose_disks(me).await?,
        Feature::DamagedTarget => last_copy::move_to_damaged_replica(me).await?,
        Feature::LostTail => last_copy::lose_newest_segment(me).await?,
        Feature::DamagedLastCopy => last_copy::damage_last_copy(me).await?,
        Feature::UnlinkedSegments => crate::faults::unlinking::delete_active_segments(me).await?,
        Feature::DamagedMetadata => metadata_loss::damage_log(me).await?,
        Feature::DamagedVoters => metadata_loss::damage_all_logs(me).await?,
        Feature::UnlinkedMetadata => metadata_loss::delete_while_running(me).await?,
        Feature::LostQuorum => recovery::lose_quorum(me).await?,
        Feature::WrongClock => clocks::set_one_wrong(me, me.scene.ids()).await?,
        Feature::SlowFlushes | Feature::SlowDns => slowness::check_progress(me, fault).await?,
        _ => sickness::check_progress(me).await?,
    }

    // The metadata still shows a healthy cluster until the stopped nodes have registered again.
    let has_stopped = |id: &i32| fault == Feature::LostDisks || me.scene.node(*id).process.is_none();
    let stopped: Vec<i32> = me.scene.ids().into_iter().filter(has_stopped).collect();
    let is_new = |id: &i32| me.scene.image().broker_epoch(*id) != before.broker_epoch(*id);
    me.wait_for(WAIT_TIMEOUT_MS, &format!("not all of {stopped:?} register"), |_| stopped.iter().all(is_new)).await?;
    audit_quietly(me).await?;
    heal(me).await?;
    me.scene.nodes.borrow_mut().iter_mut().for_each(|node| node.has_lost_data = false);
    me.scene.are_faults_paused.set(false);
    Ok(())
}

/// The cluster recovers under the full workload, and is read under a light one.
async fn audit_quietly(me: &mut Actor) -> Checked {
    heal(me).await?;
    me.scene.is_quiet.set(true);
    consumer::audit(me).await?;
    me.scene.is_quiet.set(false);
    Ok(())
}

fn inject_bit_rot(me: &mut Actor, id: i32) -> Checked {
    let machine = me.scene.node(id).machine.clone();
    me.scene.node(id).may_be_damaged = true;
    let mut segments = machine.fs_list();
    segments.retain(|(path, size_bytes)| *size_bytes > 0 && disasters::is_plain_segment(path));
    if !segments.is_empty() {
        let (path, size_bytes) = me.pick(&segments);
        let position = me.rng.below(size_bytes);
        if !is_detected_by_read(&me.scene, &path, &machine.read_file(&path)?, position) {
            return Ok(());
        }
        tracing::info!("byte {position} of {} rots", path.display());
        machine.flip_bit(path, position, me.rng.below(8) as u8)?;
    }
    Ok(())
}

/// Whether a read detects a flipped bit at this position of a segment. Only the scrubber detects one in a deleted
/// batch, or in a base offset that stays within its compaction gap.
fn is_detected_by_read(scene: &Scene, path: &Path, segment: &[u8], position: u64) -> bool {
    let Some((bytes, batch)) = disasters::placed_batches(segment).find(|(bytes, _)| position < bytes.end) else {
        return true;
    };
    scene.partitions().into_iter().any(|key| {
        let log = scene.log(key);
        path.parent().is_some_and(|dir| dir.ends_with(&log.name))
            && batch.next_offset() > log.start
            && !(log.compacts && position == bytes.start + 7)
    })
}

/// The final audit: every client gets its responses, every replica has and serves the whole log, and the nodes become
/// idle.
async fn finish(me: &mut Actor) -> Checked {
    heal(me).await?;
    copies::await_clone(me).await?;
    if me.scene.plan.has(Feature::Balancer) {
        clients::balancing::rebalance(me).await?;
        wait_with_restarts(me, clients::balancing::check_done).await?;
    }
    me.scene.fault_free_since.set(Some(me.now()));
    wait_with_restarts(me, |scene| {
        ensure!(
            scene.running.borrow().len() == 1,
            "{:?} get no answer; {:?}",
            &scene.running.borrow()[1..],
            scene.check_healthy()
        );
        scene.check_healthy()?;
        for key in scene.image().partitions().map(key_of) {
            let log = scene.log(key);
            let replicas: Vec<_> = scene.nodes.borrow().iter().map(|node| node.replica(key)).collect();
            let are_caught_up =
                replicas.iter().flatten().all(|it| [it.offsets.end, it.high_watermark] == [log.committed; 2]);
            ensure!(
                are_caught_up || log.is_damaged,
                "{} is committed up to {}, with {replicas:?}",
                log.name,
                log.committed
            );
        }
        Ok(())
    })
    .await?;
    log_dirs::await_moves(me).await?;
    describe::audit(me).await?;
    if me.scene.plan.is_single() {
        single_node::restart_cleanly(me).await?;
    }

    consumer::audit(me).await?;
    me.scene.partitions().into_iter().try_for_each(|key| me.scene.log(key).check_compacted())?;
    share::audit(&me.scene)?;
    if me.scene.plan.has(Feature::Transactions) {
        let offsets = transactor::offsets(me).await?;
        ledger::audit(me, &offsets).await?;
    }
    // A backup keeps calling the bucket, and has extents of every topic.
    if me.scene.plan.has(Feature::Backup) {
        clients::backup::audit(me).await?;
        tiering::audit_idle_partitions(me).await?;
    } else if me.scene.plan.has(Feature::Tiered) {
        tiering::audit(me).await?;
    }
    admin::audit(me).await?;
    if me.scene.plan.has(Feature::Zones) {
        zones::audit(me).await?;
    }
    await_idle(me).await
}

/// Waits for a second in which all nodes are idle. The cleaner may have a backlog of the whole run, because every
/// restart discards its pass.
async fn await_idle(me: &Actor) -> Checked {
    let (mut busy_seconds, mut compacting_seconds) = (0, 0);
    loop {
        let before: Vec<_> = me.scene.nodes.borrow().iter().map(|node| (node.turns, node.is_compacting())).collect();
        me.sleep(1_000).await;

        let (nodes, turns_max) = (me.scene.nodes.borrow(), idle_turns_max(&me.scene));
        let activity = |(node, (turns, was_compacting)): (&Node, (u64, bool))| {
            (node.id, node.turns - turns, was_compacting || node.is_compacting())
        };
        let busy: Vec<_> = nodes.iter().zip(before).map(activity).filter(|(_, turns, _)| *turns >= turns_max).collect();
        if let Some((id, turns, _)) = busy.iter().find(|(_, _, is_compacting)| !is_compacting) {
            busy_seconds += 1;
            ensure!(busy_seconds < BUSY_SECONDS_MAX, "spinning: node {id} takes {turns} turns in an idle second");
        } else if let Some((id, turns, _)) = busy.first() {
            compacting_seconds += 1;
            ensure!(
                compacting_seconds < COMPACTING_SECONDS_MAX,
                "spinning: node {id} still compacts after {compacting_seconds} s, with {turns} turns per second"
            );
        } else {
            return Ok(());
        }
    }
}

/// A node that takes this many turns in a second without clients is busy.
fn idle_turns_max(scene: &Scene) -> u64 {
    let (plan, node_count) = (&scene.plan, scene.nodes.borrow().len() as u64);
    // The quorum leader has a link from every node, including itself, and one to every voter.
    let link_ends = if plan.links == Links::Tcp { 0 } else { 2 * node_count };
    let point_count = if plan.has(Feature::Backup) { 1_000_u64.div_ceil(plan.backup_interval_ms()) } else { 0 };
    IDLE_TURNS_MAX + link_ends * PING_TURNS + point_count * POINT_TURNS_PER_NODE * node_count
}
