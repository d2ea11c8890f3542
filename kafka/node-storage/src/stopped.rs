//! Helpers for offline tools. They read a stopped broker's metadata, replay its journals, and find checkpointed
//! partitions whose directories are missing.

use crate::member::is_member;
use crate::metadata_log::{self, read_at_rest, released};
use crate::quorum_log::Inspected;
use crate::{identity, journal, log_dirs};
use broker::metadata::MetadataImage;
use engine::internal::REPLAY_WINDOW_BYTES;
use engine::io::posix::PosixDriver;
use engine::log::{Advice, CheckpointedLog, Finding, base64_url};
use engine::shard::Io;
use protocol::Uuid;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Where the first release may have left batches of its metadata log that no segment has yet.
const METADATA_PRIVATE: &str = ".ringlog/cluster/.ringlog";

/// Reads the private metadata log of the broker that owns `data`. Returns `None` if it is missing or incomplete.
pub fn metadata(data: &Path) -> Option<MetadataImage> {
    let known = log_dirs::remembered(data);
    let homes = std::iter::once(data.to_owned()).chain(known);
    let home = homes.into_iter().find(|dir| dir.join(released::HOME).is_dir())?;
    if has_journal(&home.join(METADATA_PRIVATE)) {
        return None;
    }
    run(async move |io| read_at_rest(io, &home, MetadataImage::default()).await.map_err(io::Error::other)).ok()
}

/// Reads a cluster node's metadata log, Kafka's or ours. Its tail may be uncommitted, and the node may be running.
pub fn metadata_of_member(data: &Path) -> Option<MetadataImage> {
    // Our stored offsets distinguish a torn write from corruption, so this accepts whatever startup accepts.
    if is_member(data)
        && let Ok(log) = inspect(data)
        && log.incompleteness().is_none()
    {
        return log.image(MetadataImage::default()).filter(|image| image.end_offset() > 0);
    }

    let metadata_log_dir = data.join(metadata_log::FOLDER);
    let replay =
        run(async move |io| crate::kafka_folder::read_log(io, &metadata_log_dir, None).await.map_err(io::Error::other));
    Some(replay.ok()??.image().clone())
}

/// The id and the metadata of the node that `data` is a log directory of, whether its metadata log is private or shared.
pub fn node_of(data: &Path) -> Option<(i32, MetadataImage)> {
    let image = shared_home(data).map_or_else(|| metadata(data), |home| metadata_of_member(&home))?;
    // Without `meta.properties`, the metadata gives the node id only in a single-node cluster.
    let only_node =
        || image.topics().next()?.partition(0)?.replicas.first().copied().filter(|id| image.has_only_node(*id));
    let stored = || Some(identity::stored(data).ok()??.node_id);
    Some((stored().or_else(only_node)?, image))
}

/// The log directory of the same node that has a shared metadata log.
pub fn shared_home(data: &Path) -> Option<PathBuf> {
    std::iter::once(data.to_owned()).chain(log_dirs::remembered(data)).find(|dir| is_member(dir))
}

/// Runs a task to its end, on a blocking driver of its own.
pub fn run<T: 'static>(task: impl AsyncFnOnce(&Io) -> io::Result<T> + 'static) -> io::Result<T> {
    let io = Io::new(Box::new(PosixDriver::new()?));
    let task_io = io.clone();
    let outcome = io.block_on(async move { task(&task_io).await }, |_| {});
    io.abandon_tasks();
    outcome
}

/// Reads and checks the metadata log.
pub fn inspect(data: &Path) -> io::Result<Inspected> {
    reinspect(data, None)
}

/// As [`inspect`], but returns an intact `earlier` result if no file of the log has changed since.
pub fn reinspect(data: &Path, earlier: Option<Inspected>) -> io::Result<Inspected> {
    let stamp = |entry: fs::DirEntry| entry.metadata().and_then(|it| Ok((entry.path(), it.len(), it.modified()?)));
    let stamps = fs::read_dir(data.join(metadata_log::FOLDER)).and_then(|all| all.map(|it| stamp(it?)).collect()).ok();
    if let Some(log) = earlier.filter(|it| stamps.is_some() && it.stamps == stamps && it.incompleteness().is_none()) {
        return Ok(log);
    }

    let data = data.to_owned();
    let mut log = run(async move |io| Inspected::read(io, &data).await)?;
    log.stamps = stamps;
    Ok(log)
}

/// Moves the acknowledged records that a crash has left in journals to their segments. Without a journal, nothing is changed.
pub fn replay_journals(data: &Path) -> io::Result<()> {
    if !has_journal(&data.join(crate::checkpoints::PRIVATE)) {
        return Ok(());
    }
    let mut homes = std::iter::once(data.to_owned()).chain(log_dirs::remembered(data));
    let home = homes.find(|dir| is_member(dir) || dir.join(released::HOME).is_dir());
    let (data, node_id) = (data.to_owned(), identity::stored(data).ok().flatten().map(|stored| stored.node_id));
    run(async move |io| {
        let owner = journal::Owner { home: home.as_deref().unwrap_or(data.as_path()), node_id };
        journal::scan(io, &data, owner, REPLAY_WINDOW_BYTES).await.map(drop).map_err(io::Error::other)
    })
}

fn has_journal(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|entry| entry.path().extension() == Some("rjnl".as_ref()))
}

/// Finds partitions that are assigned to this node and have acknowledged records, but no partition directory.
pub fn missing_folders(data: &Path, unclaimed: &[CheckpointedLog]) -> Vec<Finding> {
    let Some((node_id, image)) = node_of(data).filter(|_| !unclaimed.is_empty()) else { return Vec::new() };
    let others = log_dirs::remembered(data);
    let finding = |lost: &CheckpointedLog| {
        let topic = image.topic_by_id(Uuid(lost.uid))?;
        topic.partition(lost.partition).filter(|partition| partition.replicas.contains(&node_id))?;
        let partition_dir = format!("{}-{}", topic.name, lost.partition);
        let is_elsewhere = others.iter().any(|dir| dir.join(&partition_dir).exists());
        (!is_elsewhere && !lost.offsets.is_empty()).then(|| Finding {
            file: data.join(partition_dir),
            position: 0,
            offsets: Some(lost.offsets.clone()),
            what: format!("the partition's folder is missing (topic id {})", base64_url(&lost.uid)),
            advice: Advice::RestoreMissing,
        })
    };
    unclaimed.iter().filter_map(finding).collect()
}
