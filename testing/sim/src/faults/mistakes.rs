//! An operator's mistakes with log directories and node ids. None destroys the last copy of a record, and the operator
//! consents to no loss. So no replica may lead that lacks a committed record, and every record must be served once the
//! mistake is undone.
//!
//! `story` calls these while all replicas are in sync and no other fault is active.

use super::disasters::blackout;
use super::last_copy::{plain_partition, reassign, restart};
use super::metadata_loss::leave_behind;
use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::clients::consumer;
use crate::clients::router::Router;
use crate::cluster::process::{DATA, Phase, Process, Setup};
use crate::node::Backup;
use crate::run::TURNS_MAX;
use crate::scene::Scene;
use broker::PartitionKey;
use engine::io::sim::{Rng, SimWorld};
use protocol::Uuid;
use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;

/// Milliseconds until the operator notices a mistake: longer than an election waits for a replica.
const UNNOTICED_MS: u64 = 6_000;
/// Milliseconds until the controller knows a later generation of a log directory.
const GENERATION_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    /// A node starts on empty directories, because its volume is not mounted.
    UnmountedVolume,
    /// It starts on a backup from before its last restart.
    OldBackup,
    /// One of its disks is replaced by a snapshot that was taken while its last process ran.
    OldDisk,
    /// All machines lose power, and one is restored from a snapshot of its running process.
    RestoredSnapshot,
    /// All voters lose power. One gets an old copy of its metadata, and makes a majority with those that were down.
    RestoredVoter,
    /// A new node has the id of a running one, which is then restarted.
    DuplicateId,
    /// The same, and the new node has a copy of the running one's disk.
    ClonedDisk,
    /// The same, and the new node is only a controller.
    ClonedVoter,
}

/// Makes a partition depend on one or two of its replicas, and then makes the mistake with the first.
pub(crate) async fn make(me: &mut Actor, mistake: Mistake) -> Checked {
    if mistake == Mistake::RestoredVoter {
        return restore_voter(me).await;
    }
    let Some((key, replicas)) = plain_partition(&me.scene).filter(|(_, all)| all.len() > 1) else { return Ok(()) };
    let mut left = replicas.clone();
    let [victim, other] = [(); 2].map(|()| me.take_any(&mut left));
    // After a blackout, no controller knows the last generations of the only replica's directory.
    let other = (mistake == Mistake::RestoredSnapshot || me.rng.coin()).then_some(other);
    tracing::info!(?other, "{mistake:?} on node {victim}");
    me.scene.count_fault(format!("{mistake:?}"));

    reassign(me, key, &Vec::from_iter([victim].into_iter().chain(other))).await?;
    match mistake {
        Mistake::UnmountedVolume => start_on(me, key, (victim, other), |_| None).await?,
        Mistake::OldBackup => {
            me.stop(&[victim]).await?;
            let backup = me.scene.node(victim).back_up();
            restart(me, &[victim]).await?;
            start_on(me, key, (victim, other), |_| Some(backup)).await?;
        }
        Mistake::OldDisk => {
            me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
            let (snapshot, name) = (me.scene.node(victim).back_up(), me.scene.log(key).name.clone());
            me.sleep(GENERATION_MS).await;
            let with_old_disk = |own: &Backup| {
                let has_log = |disk: &&str| own.iter().any(|(path, _)| path.starts_with(Path::new(disk).join(&name)));
                let disk = DATA.into_iter().find(has_log).unwrap_or(DATA[0]);
                Some(roll_back(own, snapshot, |path| path.starts_with(disk)))
            };
            start_on(me, key, (victim, other), with_old_disk).await?;
        }
        Mistake::RestoredSnapshot => restore_snapshot(me, key, victim, other).await?,
        _ => restart_beside_duplicate(me, key, victim, mistake).await?,
    }

    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    consumer::audit(me).await?;
    reassign(me, key, &replicas).await
}

/// Starts the victim on what `backup` makes of its files or on an empty disk, and later on its own again.
/// The other replica has missed the last writes.
async fn start_on(
    me: &mut Actor,
    key: PartitionKey,
    (victim, other): (i32, Option<i32>),
    backup: impl FnOnce(&Backup) -> Option<Backup>,
) -> Checked {
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    me.stop(other.as_slice()).await?;
    write(me, key, victim).await?;
    me.stop(&[victim]).await?;
    restart(me, other.as_slice()).await?;
    await_fencing(me, victim).await?;

    let own = me.scene.node(victim).back_up();
    let directories = me.scene.node(victim).directories.clone();
    match backup(&own) {
        Some(backup) => me.scene.node(victim).restore(&backup),
        None => me.scene.node(victim).wipe(),
    }
    restart(me, &[victim]).await?;
    watch_leaders(me, key).await?;

    // What the wrong disk alone has acknowledged since would be lost with it.
    let is_needed = |scene: &Scene| scene.image().partitions().any(|it| it.isr == [victim]);
    me.wait_for(WAIT_TIMEOUT_MS, &format!("node {victim} stays the only replica in sync"), |it| !is_needed(it)).await?;
    me.stop(&[victim]).await?;
    await_fencing(me, victim).await?;
    {
        let mut node = me.scene.node(victim);
        node.restore(&own);
        node.cluster_settings()?.directory_ids.clone_from(&directories);
        node.directories = directories;
    }
    restart(me, &[victim]).await
}

/// The other replica boots last.
async fn restore_snapshot(me: &mut Actor, key: PartitionKey, victim: i32, other: Option<i32>) -> Checked {
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    let snapshot = me.scene.node(victim).back_up();
    write(me, key, victim).await?;
    // Every other voter has the whole metadata log then, so the one that forgets decides no election wrongly.
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    blackout(me).await?;

    me.scene.node(victim).restore(&snapshot);
    me.scene.node(victim).record_data_loss();
    restart(me, &Vec::from_iter(me.scene.ids().into_iter().filter(|id| Some(*id) != other))).await?;
    watch_leaders(me, key).await?;
    restart(me, other.as_slice()).await
}

/// The voters that have all metadata boot last, if an observer can report the committed offset in their place.
async fn restore_voter(me: &mut Actor) -> Checked {
    let mut intact = Vec::from_iter(1..=me.scene.plan.voters as i32);
    let victim = me.take_any(&mut intact);
    let stale = Vec::from_iter((0..me.scene.plan.voters / 2).map(|_| me.take_any(&mut intact)));
    tracing::info!(?stale, "RestoredVoter on node {victim}");
    me.scene.count_fault("RestoredVoter".to_owned());

    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await?;
    let snapshot = me.scene.node(victim).back_up();
    for id in &stale {
        leave_behind(me, *id).await?;
    }
    let committed = me.scene.image().end_offset();
    let is_known =
        |scene: &Scene| scene.ids().iter().all(|id| stale.contains(id) || scene.node(*id).version() >= committed);
    me.wait_for(WAIT_TIMEOUT_MS, "the metadata does not reach all nodes", is_known).await?;

    let running = [&intact[..], &[victim]].concat();
    running.iter().for_each(|id| me.crash(*id));
    me.await_stop(&running).await?;
    let own = me.scene.node(victim).back_up();
    let is_metadata =
        |path: &Path| ["__cluster_metadata", ".ringlog/metadata-"].iter().any(|it| path.to_string_lossy().contains(it));
    me.scene.node(victim).restore(&roll_back(&own, snapshot, is_metadata));

    let has_broker = me.scene.plan.nodes > me.scene.plan.voters;
    if !has_broker {
        me.start(&intact);
    }
    me.start(&stale);
    // A node that looks for the leader connects to one voter at a time, and waits for each one that is unreachable.
    let knows_committed_offset = |scene: &Scene, id: i32| {
        let node = scene.node(id);
        let mut quorums = node.process.iter().flat_map(Process::brokers).filter_map(|it| it.quorum());
        quorums.any(|it| it.unfetched_committed_end().unwrap_or(it.log_end()).offset >= committed)
    };
    let missing = "a stale voter does not learn what is committed";
    let learned =
        me.wait_for(WAIT_TIMEOUT_MS, missing, |scene| stale.iter().all(|id| knows_committed_offset(scene, *id))).await;
    me.start(&[victim]);
    let end = me.now().plus_millis(UNNOTICED_MS);
    while has_broker && me.now() < end {
        let leads = |id: &i32| {
            me.scene.node(*id).process.iter().flat_map(Process::brokers).any(|it| it.controller_epoch().is_some())
        };
        let leader = me.scene.ids().into_iter().find(leads);
        ensure!(leader.is_none(), "hidden: node {leader:?} is elected without the metadata up to offset {committed}");
        me.sleep(50).await;
    }
    // A wrong election is the more specific violation, so it is reported first.
    learned?;
    me.start(&intact);
    me.wait_for(WAIT_TIMEOUT_MS, "no voter registers again", |scene| scene.image().end_offset() > committed).await?;
    me.until(WAIT_TIMEOUT_MS, Scene::check_healthy).await
}

/// The files of `own`, with the chosen ones as they were in `old`.
fn roll_back(own: &Backup, old: Backup, is_chosen: impl Fn(&Path) -> bool) -> Backup {
    let kept = own.iter().filter(|(path, _)| !is_chosen(path)).cloned();
    kept.chain(old.into_iter().filter(|(path, _)| is_chosen(path))).collect()
}

/// A service manager starts the duplicate again while the victim is down.
async fn restart_beside_duplicate(me: &mut Actor, key: PartitionKey, victim: i32, mistake: Mistake) -> Checked {
    // A copy of a voter has its vote. It must not be there when the quorum elects.
    let is_leader = me.scene.image().controller_id() == Some(victim);
    let (machine, setup) = duplicate_of(me, victim, if is_leader { Mistake::DuplicateId } else { mistake })?;
    let is_wanted = Rc::new(Cell::new(true));
    let (supervised, flag) = (machine.clone(), Rc::clone(&is_wanted));
    let name = format!("{mistake:?} of node {victim}");
    Actor::spawn(&me.scene, &name, async move |me| supervise(me, &supervised, &setup, &flag).await);

    let is_reported = |scene: &Scene| {
        let duplicates = scene.image().duplicates();
        duplicates.iter().any(|it| it.address.as_ref().is_some_and(|at| at.starts_with(&machine.address().to_string())))
    };
    me.wait_for(WAIT_TIMEOUT_MS, &format!("the duplicate of node {victim} is not reported"), is_reported).await?;
    write(me, key, victim).await?;

    me.stop(&[victim]).await?;
    machine.kill();
    watch_leaders(me, key).await?;
    let endpoints = me.scene.image().quorum().voter_endpoints();
    let has_vote = endpoints.iter().any(|(host, _)| *host == machine.address().to_string());
    ensure!(!has_vote, "taken over: the duplicate of node {victim} is among the voters");
    restart(me, &[victim]).await?;
    is_wanted.set(false);
    Ok(())
}

/// A new machine, and the settings of a node there that has the id of node `id`.
fn duplicate_of(me: &mut Actor, id: i32, mistake: Mistake) -> Checked<(SimWorld, Setup)> {
    let machine = me.scene.world.add_machine();
    let mut setup = Setup { quic: None, ..me.scene.node(id).setup.clone() };
    for listener in &mut setup.broker.listeners {
        listener.bind.set_ip(machine.address());
        listener.advertised = None;
    }

    let cluster = setup.broker.cluster.as_mut().ok_or("a node has no cluster")?;
    cluster.bootstrap_servers = std::mem::take(&mut cluster.voters).into_values().collect();
    (cluster.auto_join, cluster.has_quic_links) = (false, false);
    cluster.controller.take_if(|_| mistake != Mistake::ClonedVoter);
    if let Some(listener) = &mut cluster.controller {
        listener.bind.set_ip(machine.address());
        listener.advertised.host = machine.address().to_string();
        cluster.is_broker = false;
    }
    let files = if mistake != Mistake::DuplicateId {
        me.scene.node(id).back_up()
    } else {
        cluster.directory_ids.fill_with(|| Uuid(((2 << 64) | u128::from(me.rng.next_u64())).to_be_bytes()));
        DATA[..setup.folders].iter().map(|dir| (Path::new(dir).join(".keep"), Vec::new())).collect()
    };
    files.iter().try_for_each(|(path, bytes)| machine.write_file(path, bytes))?;
    Ok((machine, setup))
}

/// Runs the duplicate, and starts it again whenever it ends. It must never become a broker or the active controller.
async fn supervise(mut me: Actor, machine: &SimWorld, setup: &Setup, is_wanted: &Cell<bool>) -> Checked {
    let id = setup.broker.node_id;
    while is_wanted.get() {
        let mut process = Process::start(machine, setup, Rng::new(me.rng.next_u64()));
        process.resolver = Some(Rc::clone(&me.scene.node(id).dns).resolver());
        let mut turns = 0;
        while is_wanted.get() && process.is_alive(machine) && process.phase() != Phase::Ended {
            turns += 1;
            ensure!(turns < TURNS_MAX, "spinning: the duplicate of node {id}");
            if !process.step(machine) {
                // A deadline that passes while this script sleeps would hold the clock to its smallest step.
                machine.forget_deadlines();
                me.sleep(2).await;
                turns = 0;
            }
            let is_broker = setup.broker.cluster().is_broker && process.brokers().any(|it| it.is_ready());
            let leads = process.brokers().any(|it| it.controller_epoch().is_some());
            ensure!(!is_broker && !leads, "taken over: a duplicate has become node {id}");
        }
        tracing::info!("the duplicate of node {id} ends: {:?}", process.failure());
        machine.kill();
        drop(process);
        me.sleep(500).await;
    }
    Ok(())
}

/// Until the operator notices, the partition has no leader, or one with every committed record.
async fn watch_leaders(me: &Actor, key: PartitionKey) -> Checked {
    me.scene.inspect(key)?;
    let (committed, end) = (me.scene.log(key).committed, me.now().plus_millis(UNNOTICED_MS));
    while me.now() < end {
        for id in me.scene.ids() {
            let short = me.scene.replica(id, key).filter(|it| it.leads && it.offsets.end < committed);
            ensure!(short.is_none(), "hidden: {committed} records are committed, and node {id} leads with {short:?}");
        }
        me.sleep(50).await;
    }
    Ok(())
}

/// Writes a few records, where the ISR allows it.
async fn write(me: &mut Actor, key: PartitionKey, bootstrap: i32) -> Checked {
    let mut router = Router::new(bootstrap);
    for _ in 0..5 {
        router.write(me, key, 1_000).await?;
    }
    Ok(())
}

/// A voter that has forgotten records under its old directory id must not be needed to elect the node that has them.
async fn await_fencing(me: &Actor, id: i32) -> Checked {
    let is_fenced = |scene: &Scene| {
        let image = scene.image();
        let follows_another = |other: &i32| {
            scene.node(*other).image().is_some_and(|it| it.controller_id().is_some_and(|controller| controller != id))
        };
        !image.is_unfenced(id) && scene.ids().iter().filter(|other| **other != id).all(follows_another)
    };
    me.wait_for(WAIT_TIMEOUT_MS, &format!("node {id} is not fenced"), is_fenced).await
}
