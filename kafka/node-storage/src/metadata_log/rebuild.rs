//! Replaces the damaged metadata log of a single node by a private one that is rebuilt from its partition directories.
//!
//! | Step | After a crash |
//! |---|---|
//! | The new log is written to a staging directory | Nothing has changed |
//! | That is renamed to [`REBUILT`] | The node refuses to start, and the command does the remaining steps |
//! | The old log and its marks move to a `-stray` directory, and new marks are written | The same |
//! | [`REBUILT`] becomes `__cluster_metadata-0` | The node starts |
//!
//! Leader epochs continue 1,000 above the last one written, and producer ids 2³² above the highest one seen.

use super::share::{self, Stage};
use super::{
    BEFORE_RINGLOG, FOLDER, MARK, MetadataLog, MetadataLogError, PRIVATE, TOPIC, at, list, marked_offset, released,
    segment_name,
};
use crate::member::MEMBER;
use crate::quorum_log::{ACKNOWLEDGED, FLUSHED, Inspected};
use crate::{checkpoints, journal, kafka_folder};
use broker::controller::plan::FoundTopic;
use broker::metadata::replay::Replay;
use broker::metadata::{MetadataImage, first_segment};
use broker::partition::{METADATA_LOG, snapshot};
use broker::replication::checkpoint::HighWatermarks;
use engine::internal::REPLAY_WINDOW_BYTES;
use engine::io::Op;
use engine::log::{self, RecoveredLog};
use engine::shard::Io;
use protocol::Uuid;
use protocol::batch::Marker;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The new log, while it is written.
const STAGING: &str = ".ringlog/rebuilding";
/// The new log, once it is complete and until it is in place.
pub const REBUILT: &str = ".ringlog/rebuilt";
/// Directories with a partition index at or above this limit are ignored.
const PARTITIONS_MAX: usize = 100_000;

/// The result of checking a log directory's metadata log.
#[derive(Debug)]
#[non_exhaustive]
pub struct Diagnosis {
    /// `None` if it is intact.
    pub damage: Option<String>,
    /// The metadata from its readable part.
    pub known: MetadataImage,
    /// Another node or region has taken part in the cluster, or may have.
    pub has_peers: bool,
}

/// Reads the log of the node `node_id` in `data`. Changes nothing.
pub async fn diagnose(io: &Io, data: &Path, node_id: i32) -> Result<Diagnosis, MetadataLogError> {
    let is_shared = Stage::of(io, data).await?.is_shared();
    let log = Inspected::read(io, data).await.map_err(at(data))?;
    let replay = log.replay(MetadataImage::default());
    let damage = if is_shared {
        log.incompleteness().or_else(|| replay.as_ref().err().map(ToString::to_string))
    } else {
        super::read_at_rest(io, data, MetadataImage::default()).await.err().map(|error| error.reason)
    };

    let known = replay.map(|replay| replay.image().clone()).unwrap_or_default();
    let was_replicated =
        checkpoints::merge(checkpoints::read_all(io, data).await?.values()) != HighWatermarks::default();
    let has_peers = is_shared && (!log.is_only_voter() || was_replicated || !known.has_only_node(node_id));
    Ok(Diagnosis { damage, known, has_peers })
}

/// What the partition directories hold.
#[derive(Debug, Default)]
pub struct Partitions {
    /// The last leader epoch of each, by topic name and id.
    epochs: BTreeMap<(String, Uuid), Vec<Option<i32>>>,
    /// The highest producer id in the logs.
    pub producer_id: i64,
}

impl Partitions {
    /// Goes by the directories' names and topic ids, and changes nothing. Partitions that are only in a journal are missing.
    pub async fn list(io: &Io, dirs: &[PathBuf]) -> Result<Partitions, MetadataLogError> {
        let mut partitions = Partitions::default();
        for dir in dirs {
            for entry in list(io, dir).await? {
                let Some((topic, index)) = log::parse_partition_dir(&entry.name) else { continue };
                let file = log::read_whole(io, &dir.join(&entry.name).join("partition.metadata"), 1 << 16).await;
                if let Some(id) = log::topic_id_of_text(&String::from_utf8_lossy(&file.unwrap_or_default())) {
                    partitions.add(topic, id, index, 0);
                }
            }
        }
        Ok(partitions)
    }

    /// Replays the journals and recovers the logs, as a start would.
    pub async fn recover(io: &Io, dirs: &[PathBuf]) -> Result<Partitions, MetadataLogError> {
        let mut partitions = Partitions::default();
        for dir in dirs {
            let owner = journal::Owner { home: &dirs[0], node_id: None };
            for found in journal::scan(io, dir, owner, REPLAY_WINDOW_BYTES).await.map_err(at(dir))?.logs {
                let Some(id) = found.uid.filter(|_| found.topic != TOPIC) else { continue };
                let log = Box::pin(log::recover(io, found.name, found.hints)).await.map_err(at(dir))?;
                partitions.add(&found.topic, id, found.partition, log.epochs.entries().last().map_or(0, |it| it.0));
                partitions.producer_id = partitions.producer_id.max(highest_producer_id(&log));
            }
        }
        Ok(partitions)
    }

    /// Their topics, by name.
    pub fn topics(&self) -> Vec<FoundTopic> {
        let topics = self.epochs.iter();
        topics
            .map(|((name, id), epochs)| FoundTopic { name: name.clone(), id: *id, leader_epochs: epochs.clone() })
            .collect()
    }

    fn add(&mut self, topic: &str, id: [u8; 16], index: i32, last_epoch: i32) {
        let Some(index) = usize::try_from(index).ok().filter(|index| *index < PARTITIONS_MAX && topic != TOPIC) else {
            return;
        };
        let epochs = self.epochs.entry((topic.to_owned(), Uuid(id))).or_default();
        epochs.resize(epochs.len().max(index + 1), None);
        epochs[index] = epochs[index].max(Some(last_epoch));
    }
}

fn highest_producer_id(log: &RecoveredLog) -> i64 {
    let earlier = log.snapshot.as_ref().and_then(|(_, bytes)| snapshot::decode(bytes).ok()?.highest_id());
    let later = log.batches_after_snapshot.iter().map(|batch| batch.header.producer_id);
    later.chain(earlier).filter(|id| *id != Marker::GAP_PRODUCER_ID).max().unwrap_or(0)
}

/// Does the first two steps, with a log that contains `image`.
pub async fn stage(io: &Io, data: &Path, image: &MetadataImage) -> Result<(), MetadataLogError> {
    let staging = data.join(STAGING);
    share::make_dir(io, data, STAGING).await?;
    kafka_folder::write_topic_id(io, &staging, METADATA_LOG.topic).await.map_err(at(&staging))?;
    let segment = first_segment::encode(&Replay::default(), image);
    log::replace(io, &staging.join(segment_name(0)), segment).await.map_err(at(&staging))?;
    share::rename(io, &staging, &data.join(REBUILT)).await
}

/// Does the remaining steps. Returns the directory with the old files.
pub async fn finish(io: &Io, data: &Path) -> Result<PathBuf, MetadataLogError> {
    let is_shared = Stage::of(io, data).await?.is_shared();
    let ours = MetadataLog::find(io, data).await?.filter(|_| !is_shared);
    let home = ours.map_or_else(|| data.to_owned(), |ours| ours.home);

    let stray = log::stray_dir(&data.join(FOLDER), &kafka_folder::random_id(io).to_be_bytes());
    share::rename(io, &home.join(FOLDER), &stray).await?;
    io.call(Op::MakeDir { path: stray.clone() }).await.result.map_err(at(&stray))?;

    // The new mark comes first, so that a second run finds the same home.
    let private = home.join(PRIVATE);
    log::replace(io, &private.join(format!("{MARK}0")), Vec::new()).await.map_err(at(&private))?;
    let entries = list(io, &private).await?;
    let marks = entries.iter().filter(|it| marked_offset(&it.name) > Some(0)).map(|it| private.join(&it.name));
    let others = [ACKNOWLEDGED, BEFORE_RINGLOG, share::STAGING, share::RETIRED, released::HOME, MEMBER]
        .map(|name| data.join(name));
    for path in marks.chain([home.join(FLUSHED)]).chain(others) {
        share::rename(io, &path, &stray.join(path.file_name().unwrap_or_default())).await?;
    }

    share::make_dir(io, data, released::HOME).await?;
    released::fence(io, data, 0).await?;
    share::rename(io, &data.join(REBUILT), &home.join(FOLDER)).await?;
    Ok(stray)
}
