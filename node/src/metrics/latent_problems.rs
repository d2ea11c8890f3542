//! Problems that need an operator although every partition may be online: stray directories and stalled controller
//! jobs.

use super::probe::Readings;
use broker::cluster::health::DirHealth;
use broker::log_dirs::DirId;
use console::exposition::Exposition;
use console::exposition::Kind::Gauge;
use protocol::strays::Stray;
use std::fs::{self, DirEntry};
use std::path::Path;

pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    let strays = strays(readings);
    let hiding = strays.iter().filter(|stray| stray.hides_records()).count();
    out.family("ringlog_stray_bytes", Gauge, "Size of the segments in stray directories.")
        .series(&[], strays.iter().map(|stray| stray.bytes).sum::<u64>());
    out.family(
        "ringlog_set_aside_directories",
        Gauge,
        "Stray directories with records that the cluster may have lost.",
    )
    .series(&[], hiding);
    out.family("ringlog_job_stalled", Gauge, "1 on the active controller while its job makes no progress.")
        .series(&[], u8::from(job_stall(readings).is_some()));
    conflict_family(has_metadata_conflict(readings), out);
}

/// This metric is also exposed during startup, because a node with a metadata conflict never finishes starting.
pub(super) fn conflict_family(has_conflict: bool, out: &mut Exposition<'_>) {
    out.family("ringlog_metadata_conflict", Gauge, "1 while a controller lacks metadata that this node has committed.")
        .series(&[], u8::from(has_conflict));
}

pub(super) fn problems(readings: &Readings) -> Vec<String> {
    let hiding = strays(readings).iter().filter(|stray| stray.hides_records()).count();
    let set_aside = (hiding > 0).then(|| {
        format!("stray directories on this node with records that the cluster may have lost: {hiding}; run ringlog strays list")
    });
    let conflict = has_metadata_conflict(readings).then(|| {
        "a controller lacks metadata that this node has committed; the node's log says how to recover".to_owned()
    });
    set_aside.into_iter().chain(job_stall(readings).cloned()).chain(conflict).collect()
}

fn has_metadata_conflict(readings: &Readings) -> bool {
    readings.supplements.iter().any(|shard| shard.has_metadata_conflict)
}

fn job_stall(readings: &Readings) -> Option<&String> {
    readings.supplements.iter().find_map(|shard| shard.job_stall.as_ref())
}

/// Reads the log directories, except those that hang; blocks.
fn strays(readings: &Readings) -> Vec<Stray> {
    let size = |dir: &Path| {
        let segments = entries(dir).filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
        segments.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum()
    };
    let responds = |id| matches!(readings.image().health().of(DirId(id)), DirHealth::Healthy | DirHealth::Full);
    let dirs =
        (0..).zip(&readings.shards[0].folders).filter(|(id, dir)| dir.is_online && responds(*id)).map(|(_, dir)| dir);
    let found = dirs.flat_map(|dir| entries(&dir.path)).filter_map(|entry| {
        let mut stray = Stray::new(entry.file_name().to_str()?, 0)?;
        stray.bytes = size(&entry.path());
        Some(stray)
    });
    found.collect()
}

fn entries(dir: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}
