//! Replays the journal of a log directory, and decides from the metadata which records without a segment are set aside.

use crate::metadata_log::read_at_rest;
use crate::metadata_log::share::Stage;
use crate::quorum_log::Inspected;
use broker::metadata::MetadataImage;
use engine::internal::{LogKey, ScannedDir, StrayLabel};
use engine::log::{self, DataDir, DataDirError};
use engine::shard::Io;
use protocol::Uuid;
use protocol::strays::{Cause, StrayReason};
use std::path::Path;

/// The node that a log directory belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    /// Its first log directory, which has the metadata log.
    pub home: &'a Path,
    /// Without it, the node may have a replica of any partition.
    pub node_id: Option<i32>,
}

/// As [`engine::internal::scan_data_dir_within`]. If a partition of `owner` misses a segment, its records in the journal become a stray directory.
pub async fn scan(io: &Io, dir: &Path, owner: Owner<'_>, window_bytes: usize) -> Result<DataDir, DataDirError> {
    scan_at_startup(io, dir, owner, window_bytes).await.map(|scanned| scanned.dir)
}

/// As [`scan`], which leaves out how the last run ended.
#[doc(hidden)]
pub async fn scan_at_startup(
    io: &Io,
    dir: &Path,
    owner: Owner<'_>,
    window_bytes: usize,
) -> Result<ScannedDir, DataDirError> {
    let choose = async move |logs: Vec<LogKey>| {
        let image = Box::pin(read_metadata(io, owner.home)).await;
        Vec::from_iter(logs.into_iter().filter_map(|log| stray_of(image.as_ref(), owner.node_id, log)))
    };
    engine::internal::scan_data_dir_keeping(io, dir, window_bytes, choose).await
}

/// `None` if it is missing or damaged.
async fn read_metadata(io: &Io, home: &Path) -> Option<MetadataImage> {
    let image = if Stage::of(io, home).await.ok()?.is_shared() {
        Inspected::read(io, home).await.ok()?.image(MetadataImage::default())?
    } else {
        read_at_rest(io, home, MetadataImage::default()).await.ok()?
    };
    (image.end_offset() > 0).then_some(image)
}

/// The topic name and label of the log's stray directory. `None` if the log was deleted or reassigned.
fn stray_of(image: Option<&MetadataImage>, node_id: Option<i32>, log: LogKey) -> Option<(LogKey, String, StrayLabel)> {
    let (topic_id, index) = log;
    let label = |cause| StrayReason { cause, offset: 0 }.to_bytes();
    let Some(image) = image else { return Some((log, log::base64_url(&topic_id), label(Cause::Unknown))) };

    let topic = image.topic_by_id(Uuid(topic_id))?;
    let replicas = &topic.partition(index)?.replicas;
    // Another replica normally has the records too, and the repair fetches them.
    let cause = if replicas.len() > 1 { Cause::Unknown } else { Cause::Lost };
    node_id.is_none_or(|id| replicas.contains(&id)).then(|| (log, topic.name.to_string(), label(cause)))
}
