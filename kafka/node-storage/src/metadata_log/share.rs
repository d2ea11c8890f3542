//! Opens a private metadata log to other nodes, at the first start with a controller listener.
//!
//! The shared log starts from a snapshot that names this node as the only voter. New nodes therefore never replay what Kafka or an
//! earlier release wrote, and cannot elect each other.
//!
//! | Step | After a crash |
//! |---|---|
//! | The snapshot is written to a staging directory | Nothing has changed, and the node also starts without the listener |
//! | `.ringlog/member` is written | The node needs its listener, and the next start does the remaining steps |
//! | The private log is moved to `.ringlog/before-sharing`, and a file replaces `.ringlog/cluster` | The same |
//! | The staging directory becomes `__cluster_metadata-0` | The log is shared |
//!
//! A new node takes the same steps without ever writing a private log.

use super::{APART, BEFORE_RINGLOG, FOLDER, MARK, MetadataLog, MetadataLogError, PRIVATE, at, list, released};
use crate::member::{FENCE, MEMBER, Past};
use crate::quorum_log::{FLUSHED, Inspected, QuorumLog};
use broker::BrokerSettings;
use broker::controller::plan::{min_isr_batch, shared_image};
use broker::metadata::replay::Replay;
use broker::metadata::snapshot::SnapshotId;
use broker::metadata::{MetadataImage, first_segment};
use engine::io::{DirEntry, Op};
use engine::log;
use engine::shard::Io;
use raft::DiskOp;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The shared log, until it is in place.
pub(crate) const STAGING: &str = ".ringlog/sharing";
/// The private log afterwards. It is never read again.
pub(super) const RETIRED: &str = ".ringlog/before-sharing";

/// How far sharing has come in a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It has no log of ours.
    Unused,
    /// It has a private log, in any release's format.
    Private,
    /// Only the first two steps are certain to be done.
    Unfinished,
    /// Other nodes may have fetched its log.
    Shared,
}

impl Stage {
    /// Returns the stage of the log directory `data`.
    pub async fn of(io: &Io, data: &Path) -> Result<Stage, MetadataLogError> {
        let entries = list(io, &data.join(PRIVATE)).await?;
        let has = |path| find(&entries, path).is_some();
        Ok(match has(MEMBER) || is_fenced(&entries) {
            true if has(STAGING) => Stage::Unfinished,
            true => Stage::Shared,
            false if has(released::HOME) => Stage::Private,
            false => Stage::Unused,
        })
    }

    /// Whether the shared log is the authoritative one.
    pub fn is_shared(self) -> bool {
        matches!(self, Stage::Unfinished | Stage::Shared)
    }
}

/// Does the first two steps.
pub async fn begin(
    io: &Io,
    data: &Path,
    ours: &MetadataLog,
    settings: &Arc<BrokerSettings>,
) -> Result<(), MetadataLogError> {
    let homes = settings.log_dirs.iter().map(|it| &it.path).chain(settings.statics.get("metadata.log.dir"));
    for other in homes.map(|home| Path::new(home).join(FOLDER)).filter(|_| ours.home != data) {
        if !super::segments(&other, &list(io, &other).await?).is_empty() {
            return Err(at(&other)(
                "this is the log of a Kafka cluster with the same cluster id. Make sure that none of its nodes runs, and move the \
             directory away; or start without --join and --controller",
            ));
        }
    }

    stage(io, data, ours.read(io, MetadataImage::new(Arc::clone(settings))).await?).await
}

/// Does the first two steps for a node without logs, with the metadata `first`. Does nothing, and returns false, if any metadata exists.
pub async fn begin_new(io: &Io, data: &Path, first: &MetadataImage) -> Result<bool, MetadataLogError> {
    let elsewhere = first.settings().statics.get("metadata.log.dir").map(|home| Path::new(home).join(FOLDER));
    for dir in [released::HOME, FOLDER, RETIRED].map(|name| data.join(name)).into_iter().chain(elsewhere) {
        if !list(io, &dir).await?.is_empty() {
            return Ok(false);
        }
    }
    if MetadataLog::find(io, data).await?.is_some() {
        return Ok(false);
    }

    // A leftover flushed offset would describe a log that the operator has removed.
    log::unlink(io, &data.join(FLUSHED)).await.map_err(at(data))?;
    let mut replay = Replay::new(MetadataImage::new(Arc::clone(first.settings())));
    replay.batches(&first_segment::encode(&Replay::default(), first)).map_err(at(data))?;
    stage(io, data, replay.finish().map_err(at(data))?).await.map(|()| true)
}

async fn stage(io: &Io, data: &Path, image: MetadataImage) -> Result<(), MetadataLogError> {
    let dir = data.join(FOLDER);
    let image = shared_image(image).ok_or_else(|| at(&dir)("a node without the controller role cannot share it"))?;

    let staging = data.join(STAGING);
    make_dir(io, data, STAGING).await?;
    for stale in list(io, &staging).await? {
        log::unlink(io, &staging.join(stale.name)).await.map_err(at(&staging))?;
    }
    let id = SnapshotId { end_offset: image.end_offset(), epoch: image.quorum().epoch };
    let origin = io.with_driver(|driver| driver.random());
    let bytes = broker::internal::encode_snapshot_with_origin(&image, Some(origin));
    log::replace(io, &staging.join(id.file_name()), bytes).await.map_err(at(&staging))?;

    let member = data.join(MEMBER);
    log::replace(io, &member, Past::Joined.text().into_bytes()).await.map_err(at(&member))
}

/// Does the remaining steps, if there are any. For a log directory that is not [private](Stage::Private).
pub async fn finish(io: &Io, data: &Path) -> Result<(), MetadataLogError> {
    let entries = list(io, &data.join(PRIVATE)).await?;
    if find(&entries, STAGING).is_none() {
        return Ok(());
    }

    let (fence, is_fenced) = (data.join(FENCE), is_fenced(&entries));
    let is_new = find(&entries, RETIRED).is_none()
        && (is_fenced || list(io, &fence).await?.is_empty())
        && list(io, &data.join(FOLDER)).await?.is_empty();
    if is_new && !is_fenced {
        // Without this mark, the log would pass for one that Kafka wrote.
        let mark = data.join(PRIVATE).join(format!("{MARK}0"));
        log::replace(io, &mark, Vec::new()).await.map_err(at(&mark))?;
        if find(&entries, FENCE).is_some() {
            io.call(Op::RemoveDir { path: fence.clone() }).await.result.map_err(at(&fence))?;
        }
    } else if !is_fenced {
        make_dir(io, data, RETIRED).await?;
        for from in [FOLDER, APART, BEFORE_RINGLOG, FLUSHED, released::HOME].map(|name| data.join(name)) {
            rename(io, &from, &data.join(RETIRED).join(from.file_name().unwrap_or_default())).await?;
        }
    }

    log::replace(io, &fence, Past::Joined.text().into_bytes()).await.map_err(at(&fence))?;
    rename(io, &data.join(STAGING), &data.join(FOLDER)).await?;
    if !is_new {
        tracing::info!("converted the metadata log to the format that other nodes can replicate");
    }
    Ok(())
}

/// Writes the records that sharing leaves for the first peer, before a stopped node that never had one goes back to Kafka.
pub async fn complete_for_kafka(io: &Io, data: &Path, image: &MetadataImage) -> io::Result<()> {
    let inspected = Inspected::read(io, data).await?;
    let is_single = inspected.is_only_voter() && image.has_only_node(image.settings().node_id);
    let Some(batch) = min_isr_batch(image).filter(|_| is_single) else { return Ok(()) };

    // This node led the last epoch, so no other log has a record at that offset.
    let (mut log, _) = QuorumLog::open(io, data).await?;
    log.run(DiskOp::Append(batch)).await?;
    log.run(DiskOp::Flush).await.map(drop)
}

/// `entries` are those of `.ringlog`.
fn find<'e>(entries: &'e [DirEntry], path: &str) -> Option<&'e DirEntry> {
    entries.iter().find(|entry| Path::new(path).ends_with(&entry.name))
}

fn is_fenced(entries: &[DirEntry]) -> bool {
    find(entries, FENCE).is_some_and(|entry| !entry.is_dir)
}

pub(crate) async fn make_dir(io: &Io, data: &Path, name: &str) -> Result<(), MetadataLogError> {
    for op in [Op::MakeDir { path: data.join(name) }, Op::SyncDir { path: data.join(PRIVATE) }] {
        io.call(op).await.result.map_err(at(&data.join(name)))?;
    }
    Ok(())
}

/// Renames durably. A killed process may have renamed already, without the flush.
pub(crate) async fn rename(io: &Io, from: &Path, to: &Path) -> Result<(), MetadataLogError> {
    match io.call(Op::Rename { from: from.to_owned(), to: to.to_owned() }).await.result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(at(from)(error)),
        _ => {}
    }
    for path in [to, from].into_iter().filter_map(Path::parent) {
        io.call(Op::SyncDir { path: path.to_owned() }).await.result.map_err(at(path))?;
    }
    Ok(())
}
