//! Creates the metadata log at the first start: empty, converted from the first release's log, or continuing Kafka's.
//!
//! | Step | After a crash |
//! |---|---|
//! | The first segment is written under a staging name | Nothing has changed, and an older release still starts |
//! | The first release's log is fenced | Older releases refuse to start, and the next start begins again |
//! | A marker file records the log's location and our first offset | The next start does the last step |
//! | The segment is renamed to its final name | The log is complete |
//!
//! | `__cluster_metadata-0` contains | Ringlog's log |
//! |---|---|
//! | Nothing | Starts there, at offset 0 in epoch 1 |
//! | This node's single-node Kafka log | Continues it in the next epoch, with records that bring it to the state Ringlog serves |
//! | A multi-node cluster's log, or a partly unreadable one | Is kept in `.ringlog/metadata/`, which is laid out as a log directory |
//!
//! Appending to one replica of a cluster's log would be unsafe: its higher epoch would win the next election and impose
//! this node's changes on the others. The separate location is therefore also used if the configuration names other
//! controllers. The same applies if Kafka's log belongs elsewhere, in `metadata.log.dir` or a later entry of
//! `log.dirs`. The location is chosen once.

use super::{
    APART, FILE_BYTES_MAX, FOLDER, MARK, MetadataLog, MetadataLogError, PIECE_BYTES, PRIVATE, at, list, released,
    segment_name, segments,
};
use crate::kafka_folder;
use crate::quorum_log::FLUSHED;
use broker::BrokerSettings;
use broker::config::value::words_of;
use broker::metadata::replay::Replay;
use broker::metadata::snapshot::SnapshotId;
use broker::metadata::{MetadataImage, first_segment};
use broker::partition::METADATA_LOG;
use engine::io::{DirEntry, Op};
use engine::log;
use engine::shard::Io;
use protocol::batch::iter_batches;
use std::io;
use std::path::{Path, PathBuf};

/// The staging name of the first segment.
pub(crate) const STAGED: &str = "ringlog.first";

/// Creates the log from `image`, whose version is the end offset of the first release's log.
pub async fn begin(io: &Io, data_dirs: &[PathBuf], image: &MetadataImage) -> Result<MetadataLog, MetadataLogError> {
    let data = &data_dirs[0];
    let (home, before) = match in_kafkas_place(io, data_dirs, image.settings()).await {
        Ok(before) => (data.clone(), before),
        Err(why) => {
            let home = data.join(APART);
            tracing::info!("the metadata log is stored separately, in {}: {why}", home.display());
            for path in [home.clone(), home.join(PRIVATE)] {
                io.call(Op::MakeDir { path: path.clone() }).await.result.map_err(at(&path))?;
            }
            (home, Replay::default())
        }
    };
    let ours = MetadataLog { home, from: before.next_offset() };
    let (dir, private) = (ours.dir(), data.join(PRIVATE));
    // A leftover flushed offset would describe a log that the operator has removed.
    log::unlink(io, &ours.home.join(FLUSHED)).await.map_err(at(&private))?;
    io.call(Op::SyncDir { path: private.clone() }).await.result.map_err(at(&private))?;
    let entries = list(io, &dir).await?;
    if !entries.iter().any(|entry| entry.name == "partition.metadata") {
        io.call(Op::MakeDir { path: dir.clone() }).await.result.map_err(at(&dir))?;
        io.call(Op::SyncDir { path: ours.home.clone() }).await.result.map_err(at(&dir))?;
        kafka_folder::write_topic_id(io, &dir, METADATA_LOG.topic).await.map_err(at(&dir))?;
    }
    let staged = dir.join(STAGED);
    let segment = first_segment::encode(&before, image);
    let size = segment.len();
    log::replace(io, &staged, segment)
        .await
        .map_err(|error| at(&staged)(format!("cannot write its {size} bytes: {error}")))?;
    released::fence(io, data, image.end_offset()).await?;
    let mark = ours.home.join(PRIVATE).join(format!("{MARK}{}", ours.from));
    log::replace(io, &mark, Vec::new()).await.map_err(at(&mark))?;
    finish(io, &ours).await?;
    if image.end_offset() > 0 {
        tracing::info!(
            "the metadata is converted to Kafka's records, in {}; older versions do not start on it",
            dir.display()
        );
    }
    Ok(ours)
}

/// Renames the staged first segment, unless that is already done.
pub async fn finish(io: &Io, ours: &MetadataLog) -> Result<(), MetadataLogError> {
    let (dir, private) = (ours.dir(), ours.home.join(PRIVATE));
    let (entries, name) = (list(io, &dir).await?, segment_name(ours.from));
    if !is_staged(&entries, ours.from) {
        return Ok(());
    }
    // A killed process may have created the marker file without flushing it.
    io.call(Op::SyncDir { path: private.clone() }).await.result.map_err(at(&private))?;
    io.call(Op::Rename { from: dir.join(STAGED), to: dir.join(name) }).await.result.map_err(at(&dir))?;
    io.call(Op::SyncDir { path: dir.clone() }).await.result.map(drop).map_err(at(&dir))
}

/// Whether the first segment, at offset `from`, still has its staging name.
pub(crate) fn is_staged(entries: &[DirEntry], from: i64) -> bool {
    // Kafka may have left an empty segment of that name. A non-empty one is ours, so the staged file is from a backup.
    let name = segment_name(from);
    entries.iter().any(|entry| entry.name == STAGED) && !entries.iter().any(|entry| entry.name == name && entry.len > 0)
}

/// Replays the log at Kafka's location, if there is one. Fails with the reason if ours cannot continue there.
async fn in_kafkas_place(io: &Io, data_dirs: &[PathBuf], settings: &BrokerSettings) -> Result<Replay, String> {
    let words = |key: &str| words_of(settings.statics.get(key).map_or("", String::as_str)).collect::<Vec<_>>();
    let is_other = |voter: &&str| voter.split('@').next() != Some(&settings.node_id.to_string());
    if words("process.roles") == ["broker"]
        || words("controller.quorum.voters").iter().any(is_other)
        || words("controller.quorum.bootstrap.servers").len() > 1
    {
        return Err("the settings name other controllers, whose log belongs in Kafka's place".to_owned());
    }
    if words("metadata.log.dir").iter().any(|dir| Path::new(dir) != data_dirs[0]) {
        return Err("metadata.log.dir is left to Kafka".to_owned());
    }
    for other in data_dirs[1..].iter().map(|dir| dir.join(FOLDER)) {
        if !list(io, &other).await.is_ok_and(|entries| entries.is_empty()) {
            return Err(format!("Kafka has its own in {}", other.display()));
        }
    }
    let dir = data_dirs[0].join(FOLDER);
    let left_alone = |why: &str| format!("{} is left as it is, because {why}", dir.display());
    let kafka = kafka_folder::read_log(io, &dir, None).await.map(Option::unwrap_or_default);
    let kafka = match kafka {
        Ok(kafka) if is_whole(io, &dir, kafka.next_offset()).await => kafka,
        _ => return Err(left_alone("not all of it can be read")),
    };
    // The bootstrap snapshot has the initial voters.
    let mut formatted = Replay::default();
    if kafka.next_offset() == 0 {
        let path = dir.join(SnapshotId { end_offset: 0, epoch: 0 }.file_name());
        if log::read_whole(io, &path, FILE_BYTES_MAX).await.is_ok_and(|bytes| formatted.restore(0, &bytes).is_err()) {
            return Err(left_alone("not all of it can be read"));
        }
    }
    // Before Kafka 3.7 a snapshot names neither voters nor controllers.
    let state = log::read_whole(io, &dir.join("quorum-state"), FILE_BYTES_MAX).await.unwrap_or_default();
    let has_others = named_nodes(&String::from_utf8_lossy(&state)).any(|id| id != settings.node_id);
    if has_others || ![&kafka, &formatted].into_iter().all(|log| first_segment::can_append(log, settings.node_id)) {
        return Err(left_alone("it belongs to a multi-node cluster, or its version is outside Kafka 3.3 to 4.4"));
    }
    Ok(kafka)
}

/// The leader, the candidate and the voters in a `quorum-state` file: every field whose name ends in `Id` and that is a number from 0.
fn named_nodes(json: &str) -> impl Iterator<Item = i32> {
    json.split("Id\":")
        .skip(1)
        .filter_map(|rest| rest.trim_start().split(|c: char| !c.is_ascii_digit()).next()?.parse().ok())
}

/// Whether all segments hold valid, contiguous batches up to `end`, even below a snapshot, and no snapshot is newer.
/// Recovery would treat anything else as a torn write, and truncate our segment along with it.
async fn is_whole(io: &Io, dir: &Path, end: i64) -> bool {
    let Ok(entries) = list(io, dir).await else { return false };
    let files = segments(dir, &entries);
    let mut next = files.first().map_or(end, |(base, _)| *base);
    for (base, path) in files {
        if base != next {
            return false;
        }
        let read = log::read_through(io, &path, PIECE_BYTES, |piece| {
            let mut used = 0;
            for batch in iter_batches(piece).map_while(Result::ok) {
                if batch.base_offset() != next || batch.check_crc().is_err() {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                (next, used) = (batch.next_offset(), used + batch.size_bytes());
            }
            Ok(used)
        });
        if !matches!(read.await, Ok(0)) {
            return false;
        }
    }
    next == end && entries.iter().filter_map(|entry| SnapshotId::of_file(&entry.name)).all(|id| id.end_offset <= end)
}
