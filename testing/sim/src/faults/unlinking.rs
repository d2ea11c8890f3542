//! Deletes the active segment files of a running node. Its replicas must not stay in service with records that only an
//! open descriptor holds.

use crate::actor::{Actor, WAIT_TIMEOUT_MS};
use crate::checks::{Checked, ensure};
use crate::faults::disasters::segments;
use engine::io::sim::SimWorld;
use protocol::batch::iter_batches;
use std::path::{Path, PathBuf};

pub(crate) async fn delete_active_segments(me: &mut Actor) -> Checked {
    let victim = me.any_node();
    let (machine, mut deleted) = (me.scene.node(victim).machine.clone(), Vec::new());
    for key in me.scene.partitions() {
        let name = me.scene.log(key).name.clone();
        let Some(path) = files_of(&machine, &name).pop() else { continue };
        // Only a read or the scrubber finds a segment missing once sealing has checked its file. That check comes
        // before the preallocated space is removed, and may come before the next file exists, so only the node knows
        // the active segment.
        let is_active = me.scene.node(victim).segments(key).last().is_some_and(|it| it.base == base_of(&path));
        let (size, last_offset) = valid_part(&machine, &path)?;
        let is_preallocated = size < machine.read_file(&path)?.len();
        if let Some(offset) = last_offset.filter(|_| is_active && is_preallocated) {
            tracing::info!("{} is deleted on node {victim}", path.display());
            machine.remove_file(&path)?;
            deleted.push((key, name, offset));
        }
    }
    me.scene.node(victim).record_data_loss();
    // A replica is copied again once per run. After that it stays fenced, and the process exits with an error when it
    // is stopped.
    me.scene.node(victim).has_met_disk_fault = true;

    me.until(WAIT_TIMEOUT_MS, |scene| {
        for (key, name, offset) in &deleted {
            let is_local = scene.node(victim).local_start(*key).is_some_and(|start| start <= *offset);
            let is_served = is_local && scene.replica(victim, *key).is_some_and(|it| it.is_well);
            let mut files = files_of(&machine, name);
            files.retain(|path| base_of(path) <= *offset);
            let stored = files.last().map(|path| valid_part(&machine, path)).transpose()?.and_then(|(_, last)| last);
            ensure!(!is_served || stored >= Some(*offset), "node {victim} has no file for offset {offset} of {name}");
        }
        Ok(())
    })
    .await
}

/// The segment files of the partition `name`, oldest first.
pub(crate) fn files_of(machine: &SimWorld, name: &str) -> Vec<PathBuf> {
    segments(machine).into_iter().find(|(directory, _)| directory.ends_with(name)).unwrap_or_default().1
}

pub(crate) fn base_of(path: &Path) -> i64 {
    path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).unwrap_or(0)
}

/// The size of a segment's batches, and their last offset. A recycled file has older batches after them.
fn valid_part(machine: &SimWorld, path: &Path) -> Checked<(usize, Option<i64>)> {
    let bytes = machine.read_file(path)?;
    let batches = iter_batches(&bytes).map_while(Result::ok).take_while(|batch| batch.base_offset() >= base_of(path));
    Ok(batches.fold((0, None), |(size, _), batch| (size + batch.size_bytes(), Some(batch.last_offset()))))
}
