//! Faults that destroy copies of the metadata log: one node's, which it fetches again, or all, which needs
//! `ringlog cluster recover --merge`. Committed metadata and records must survive each. The loss of a majority is in
//! `recovery`.
//!
//! `story` calls these while all replicas are in sync and no other fault is active.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::cluster::process::DATA;
use crate::faults::disasters::{blackout, placed_batches};
use engine::io::sim::{End, SimWorld};
use engine::shard::Io;
use node::cluster::quorum_log::Merged;
use node::metadata_log::FOLDER;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// One of the last batches, which looks like a torn write.
    CorruptTail,
    CorruptFile,
    MissingFile,
    MissingDirectory,
}

/// A minority of the voters falls behind, all machines lose power, and one up-to-date metadata log is damaged.
///
/// The damaged node and those that are behind return first. Together they can be a majority, which must not elect a
/// leader.
pub(crate) async fn damage_log(me: &mut Actor) -> Checked {
    let victim = me.any_node();
    let behind = pick_voters(me, me.scene.plan.voters / 2, victim);
    behind.iter().for_each(|id| me.crash(*id));
    let missing = format!("not all of {behind:?} are fenced");
    me.wait_for(WAIT_TIMEOUT_MS, &missing, |scene| behind.iter().all(|id| !scene.image().is_unfenced(*id))).await?;
    blackout(me).await?;

    let machine = me.scene.node(victim).machine.clone();
    damage(me, &machine)?;
    me.start(&behind);
    me.start(&[victim]);
    interrupt(me, &machine, 4).await;
    me.sleep(3_000).await;

    me.start(&me.scene.ids());
    interrupt(me, &machine, 8).await;
    await_registrations(me).await
}

/// All machines lose power, and each voter has another corrupt batch. The operator merges their logs, perhaps after a
/// failed start.
pub(crate) async fn damage_all_logs(me: &mut Actor) -> Checked {
    blackout(me).await?;
    let voters: Vec<SimWorld> = (1..=me.scene.plan.voters as i32).map(|id| me.scene.node(id).machine.clone()).collect();
    let logs = voters.iter().map(batches).collect::<Checked<Vec<_>>>()?;
    let mut shared: Vec<&Vec<u8>> = logs[0].iter().map(|(.., batch)| batch).collect();
    shared.retain(|batch| logs.iter().all(|log| log.iter().any(|(.., other)| other == *batch)));
    // Only a later batch that two logs share shows that they have not diverged.
    shared.pop();
    for (machine, log) in voters.iter().zip(&logs).take(shared.len()) {
        let victim = me.take_any(&mut shared);
        for (path, end, _) in log.iter().filter(|(.., batch)| batch == victim) {
            machine.flip_bit(path, end - 1, 0)?;
        }
    }
    if me.rng.coin() {
        me.start(&me.scene.ids());
        me.sleep(3_000).await;
        blackout(me).await?;
    }

    let copies: Vec<PathBuf> = (0..voters.len()).map(|nth| format!("/copy-{nth}").into()).collect();
    for (from, copy) in voters.iter().zip(&copies) {
        for (path, _) in from.fs_list() {
            let Some(name) = path.strip_prefix(DATA[0]).ok().filter(|it| it.to_string_lossy().starts_with(FOLDER))
            else {
                continue;
            };
            voters.iter().try_for_each(|to| to.write_file(copy.join(name), &from.read_file(&path)?))?;
        }
    }
    for machine in &voters {
        loop {
            machine.end_after(1 + me.rng.below(400), me.pick(&[End::Kill, End::PowerCut]));
            let copies = copies.clone();
            let merge = async move |io: Io| match Merged::read(&io, Path::new(DATA[0]), &copies).await? {
                Some(merged) => merged.write(&io).await,
                None => Ok(()),
            };
            if run_command(me, machine, merge).await? {
                break;
            }
        }
        machine.end_not();
        machine.crash();
    }
    me.start(&me.scene.ids());
    await_registrations(me).await
}

/// A cleanup job removes the metadata log's segments, or all its files, on every node at once. They must be back before
/// a power cut.
pub(crate) async fn delete_while_running(me: &mut Actor) -> Checked {
    let takes_all = me.rng.coin();
    let machines: Vec<SimWorld> = me.scene.nodes.borrow().iter().map(|node| node.machine.clone()).collect();
    for _ in 0..me.pick(&[1, 2]) {
        for machine in &machines {
            for (path, _) in log_files(machine) {
                let kind = path.extension().unwrap_or_default();
                if kind == "log" || (takes_all && (kind == "checkpoint" || path.ends_with("quorum-state"))) {
                    machine.remove_file(&path)?;
                }
            }
        }
        me.sleep(5_000).await;
    }

    blackout(me).await?;
    me.start(&me.scene.ids());
    await_registrations(me).await
}

/// The files in the metadata log's directory, with their sizes.
fn log_files(machine: &SimWorld) -> Vec<(PathBuf, u64)> {
    let dir = Path::new(DATA[0]).join(FOLDER);
    machine.fs_list().into_iter().filter(|(path, _)| path.starts_with(&dir)).collect()
}

/// The file, end position and bytes of each batch in a stopped node's metadata log.
fn batches(machine: &SimWorld) -> Checked<Vec<(PathBuf, u64, Vec<u8>)>> {
    let mut found = Vec::new();
    for (path, _) in log_files(machine) {
        if path.extension().is_some_and(|kind| kind == "log") {
            let bytes = machine.read_file(&path)?;
            let placed = placed_batches(&bytes);
            found.extend(placed.map(|(place, batch)| (path.clone(), place.end, batch.bytes().to_vec())));
        }
    }
    Ok(found)
}

/// Cuts a node's power, and waits until the others have changed the metadata without it.
pub(crate) async fn leave_behind(me: &Actor, id: i32) -> Checked {
    me.crash(id);
    me.wait_for(WAIT_TIMEOUT_MS, &format!("node {id} is not fenced"), |scene| !scene.image().is_unfenced(id)).await
}

/// Runs a command as a process on a machine whose node is stopped. Returns false if a crash interrupted it.
pub(super) async fn run_command(
    me: &Actor,
    machine: &SimWorld,
    command: impl AsyncFnOnce(Io) -> std::io::Result<()> + 'static,
) -> Checked<bool> {
    let driver = machine.driver();
    let (number, io) = (driver.number(), Io::new(Box::new(driver)));
    let task_io = io.clone();
    let outcome = io.spawn_for_result(async move { command(task_io).await });
    while machine.is_alive(number) && io.tasks_running() > 0 {
        io.turn(&mut Vec::new());
        me.sleep(1).await;
    }
    io.abandon_tasks();

    let outcome =
        outcome.take().transpose().map_err(|error| format!("recover failed: {}: {error}", machine.address()))?;
    Ok(outcome.is_some())
}

fn damage(me: &mut Actor, machine: &SimWorld) -> Checked {
    use Damage::*;
    let files = Vec::from_iter(log_files(machine).into_iter().filter(|(_, size)| *size > 0));
    let (damage, (path, size_bytes)) =
        (me.pick(&[CorruptTail, CorruptFile, MissingFile, MissingDirectory]), me.pick(&files));
    tracing::info!("{damage:?} in the metadata log of {}, by choice {}", machine.address(), path.display());

    match damage {
        CorruptTail => {
            let last = files.iter().rfind(|(path, _)| path.extension().is_some_and(|kind| kind == "log"));
            let path = last.map_or(&path, |(path, _)| path);
            let mut ends = vec![1_u64];
            ends.extend(placed_batches(&machine.read_file(path)?).map(|(bytes, _)| bytes.end));
            machine.flip_bit(path, me.pick(&ends[ends.len().saturating_sub(3)..]) - 1, 0)?;
        }
        CorruptFile => machine.flip_bit(path, me.rng.below(size_bytes), me.rng.below(8) as u8)?,
        MissingFile => machine.remove_file(path)?,
        MissingDirectory => files.iter().try_for_each(|(path, _)| machine.remove_file(path))?,
    }
    Ok(())
}

/// Crashes the machine's process in some of `rounds` short rounds. Its supervisor restarts it.
pub(super) async fn interrupt(me: &mut Actor, machine: &SimWorld, rounds: u32) {
    for _ in 0..rounds {
        let end = me.pick(&[End::Kill, End::PowerCut]);
        match me.rng.below(4) {
            0 => machine.end_after(1 + me.rng.below(200), end),
            1 => machine.end_after_names(1 + me.rng.below(8), end),
            _ => {}
        }
        me.sleep(300).await;
        machine.end_not();
    }
}

fn pick_voters(me: &mut Actor, count: usize, except: i32) -> Vec<i32> {
    let mut voters: Vec<i32> = (1..=me.scene.plan.voters as i32).filter(|id| *id != except).collect();
    (0..count).map(|_| me.take_any(&mut voters)).collect()
}

pub(super) async fn await_registrations(me: &Actor) -> Checked {
    me.until(WAIT_TIMEOUT_MS, |scene| {
        let waiting = scene.ids().into_iter().find(|id| scene.node(*id).image().is_none());
        ensure!(waiting.is_none(), "node {waiting:?} does not register");
        Ok(())
    })
    .await
}
