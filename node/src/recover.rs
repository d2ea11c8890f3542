//! Log recovery at startup. Shard 0 scans the log directories, and then each shard opens its partitions' logs and
//! passes them to its broker.
//!
//! What happens to a partition directory that the metadata does not have:
//!
//! | An unexpected `orders-0` | Result |
//! |---|---|
//! | From another broker, with a topic id | Served under that id, if the name is free |
//! | With a different topic id than `orders` | Set aside |
//! | Without a topic id | Served as data from Kafka before 2.8. Where that is impossible, it is set aside when `orders` is created and written to |

mod shard_map;

#[doc(hidden)]
pub use crate::compat::in_recover::*;

use crate::budget::CleanerShare;
use crate::format_state::STANDALONE_MARKER;
use crate::kafka_folder::{self, Kafka};
use crate::metadata_log::{self, MetadataLog, begin, released, share};
use crate::shard_settings::ShardSettings;
use crate::store::cluster_files::ClusterFiles;
use crate::store::{EngineChunk, EngineStore, StoreDir};
use broker::controller::plan::{FoundTopic, TakeOver, first_image};
use broker::internal::Storage;
use broker::log_dirs::LogDir;
use broker::metadata::{MetadataImage, ShardMap};
use broker::{Broker, ShardId};
use engine::internal::{CacheBudget, Devices, FlushPolicy, ScannedDir};
use engine::io::Op;
use engine::log::{self, CheckpointedLog, FoundLog, LogSet, ShardDir};
use engine::shard::{Io, join_bounded};
pub use node_storage::RecoverError;
use node_storage::journal;
use node_storage::quorum_log::Inspected;
use protocol::Uuid;
use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A file in the first log directory: the ids of the topics that are being imported into the metadata, one per line.
const TAKE_OVER: &str = ".ringlog/take-over";

/// The largest text file that is read whole, in bytes. A checkpoint of 100,000 leader epochs is far smaller.
const TEXT_BYTES_MAX: u64 = 64 << 20;

/// How many logs are opened concurrently. A disk serves many small reads in the time of one.
const OPEN_CONCURRENCY: usize = 32;

/// Directory names with a partition number from this one up are ignored as implausible.
const PARTITIONS_MAX: usize = 100_000;

/// The contents of the log directories.
#[derive(Clone, Debug)]
pub struct ScanResult {
    /// The online log directories.
    dirs: Vec<ShardDir>,
    /// The partitions' logs.
    logs: Vec<FoundLog>,
    /// This start has created the metadata log, with all imported topics in it.
    is_metadata_log_new: bool,
    /// The last shutdown may have been unclean: a log was not closed cleanly, or there is neither a log nor a clean checkpoint.
    may_have_crashed: bool,
    /// Interrupted moves between log directories: topic id, partition and destination.
    moves: Vec<([u8; 16], i32, PathBuf)>,
    /// The checkpointed offsets of logs whose directory is missing. Most belong to deleted topics.
    missing_logs: Vec<CheckpointedLog>,
    /// Partition directories without a topic id, and for each whether that is due to a read error.
    unidentified: BTreeMap<PathBuf, bool>,
    /// The assignment of partitions to shards, for the shard count that [`scan`] was given. If it is `None`, partitions
    /// are assigned by hash, as `core.endpoints` requires.
    shard_map: Option<Arc<ShardMap>>,
    /// The shared metadata log, if it was read. Shard 0 reads it again when it opens it, but need not decode it again.
    metadata: Option<Arc<Inspected>>,
    /// The per-disk state that the shards share; `None` only during the scan.
    devices: Option<Devices>,
    /// Topics that another broker, such as Kafka, has written to these log directories, and which the controller is to
    /// import.
    pub topics: Vec<FoundTopic>,
    /// Kafka's own metadata for those topics.
    pub kafka: Kafka,
}

impl ScanResult {
    fn of(dirs: Vec<log::DataDir>, kafka: Kafka) -> ScanResult {
        let mut found = ScanResult {
            dirs: Vec::new(),
            logs: Vec::new(),
            is_metadata_log_new: false,
            may_have_crashed: false,
            moves: Vec::new(),
            missing_logs: missing_logs(&dirs),
            unidentified: BTreeMap::new(),
            shard_map: None,
            metadata: None,
            devices: None,
            topics: Vec::new(),
            kafka,
        };
        for dir in dirs {
            found.moves.extend(dir.futures.iter().map(|&(uid, partition)| (uid, partition, dir.path.clone())));
            found.dirs.push(ShardDir { path: dir.path.clone(), incarnation: dir.incarnation });
            let (known, foreign): (Vec<_>, Vec<_>) =
                dir.logs.into_iter().filter(|log| log.topic != metadata_log::TOPIC).partition(|log| log.uid.is_some());
            foreign.iter().for_each(report_unidentified);
            found.unidentified.extend(foreign.into_iter().map(|log| (log.name.dir, log.unreadable.is_some())));
            found.logs.extend(known);
        }
        found.may_have_crashed =
            found.logs.is_empty() || found.logs.iter().any(|log| !log.hints.clean && !log.hints.closed_by_kafka);
        found
    }

    /// Replaces the default flush policy, for `shards` shards.
    pub(crate) fn with_flush_policy(self, shards: usize, policy: FlushPolicy) -> ScanResult {
        ScanResult { devices: Some(Devices::new(shards, policy)), ..self }
    }

    /// The memory that the shards' read caches may borrow.
    pub(crate) fn cache_budget(&self) -> Arc<CacheBudget> {
        let Some(devices) = &self.devices else { unreachable!("a scan ends with the devices") };
        Arc::clone(devices.cache_budget())
    }

    /// The topics that the controller is to import.
    pub fn take_over(&self) -> TakeOver {
        let Kafka { ref image, was_told, .. } = self.kafka;
        TakeOver { topics: self.topics.clone(), kafka: image.clone(), was_told: was_told || self.is_metadata_log_new }
    }

    /// Divides the logs among `shards` shards. The count may change at any start, because nothing on disk names a
    /// shard.
    pub fn split_by_shard(&self, shards: usize) -> Vec<ScanResult> {
        let none = ScanResult { logs: Vec::new(), missing_logs: Vec::new(), ..self.clone() };
        let (mut shares, map) = (vec![none; shards], self.shard_map.clone().unwrap_or_default());
        for log in &self.logs {
            shares[owner(&map, log.uid, log.partition, shards)].logs.push(log.clone());
        }
        for lost in &self.missing_logs {
            shares[owner(&map, Some(lost.uid), lost.partition, shards)].missing_logs.push(lost.clone());
        }
        shares
    }
}

fn owner(map: &ShardMap, uid: Option<[u8; 16]>, partition: i32, shards: usize) -> usize {
    let count = u16::try_from(shards).unwrap_or(u16::MAX);
    uid.map_or(0, |uid| usize::from(map.owner(Uuid(uid), partition, count).0))
}

/// The checkpoint entries of logs that are in no log directory. If a log has several, because it was moved, the one
/// with the highest end offset counts.
fn missing_logs(dirs: &[log::DataDir]) -> Vec<CheckpointedLog> {
    let found: HashSet<_> = dirs.iter().flat_map(|dir| &dir.logs).map(|log| (log.uid, log.partition)).collect();
    let mut missing: BTreeMap<([u8; 16], i32), &CheckpointedLog> = BTreeMap::new();
    for lost in
        dirs.iter().flat_map(|dir| &dir.unclaimed).filter(|lost| !found.contains(&(Some(lost.uid), lost.partition)))
    {
        let known = missing.entry((lost.uid, lost.partition)).or_insert(lost);
        if lost.offsets.end > known.offsets.end {
            *known = lost;
        }
    }
    missing.into_values().cloned().collect()
}

/// Lists the log directories. It removes their clean-shutdown markers, so that the next start notices a crash from here
/// on.
pub async fn scan(io: &Io, settings: &ShardSettings) -> Result<ScanResult, RecoverError> {
    scan_with(io, settings, None).await
}

/// As [`scan`]. `metadata` is the shared metadata log, if it was read since the log directories were locked.
pub(crate) async fn scan_with(
    io: &Io,
    settings: &ShardSettings,
    metadata: Option<Arc<Inspected>>,
) -> Result<ScanResult, RecoverError> {
    Ok(scan_dirs(io, settings, metadata).await?.with_flush_policy(settings.shards, FlushPolicy::default()))
}

async fn scan_dirs(
    io: &Io,
    settings: &ShardSettings,
    mut metadata: Option<Arc<Inspected>>,
) -> Result<ScanResult, RecoverError> {
    let data_dirs = &settings.data_dirs[..];
    let data = &data_dirs[0];
    let stage = share::Stage::of(io, data).await?;
    let stays_private = !settings.broker.cluster().has_quorum_address() && !stage.is_shared();
    create_private_dirs(io, data, &data.join(if stays_private { released::HOME } else { ".ringlog" })).await?;
    // The tail caches are still empty, so the journal replay can use their memory.
    let window_bytes = settings.log_limits.tail_cache_bytes.saturating_mul(settings.shards);
    let (mut dirs, node) = (Vec::new(), journal::Owner { home: data, node_id: Some(settings.broker.node_id) });
    let mut has_clean_checkpoints = true;
    for path in data_dirs {
        let ScannedDir { mut dir, has_clean_checkpoint } =
            journal::scan_at_startup(io, path, node, window_bytes).await?;
        has_clean_checkpoints &= has_clean_checkpoint;
        node_storage::unfinished::remove_all(io, &mut dir).await;
        dirs.push(dir);
    }
    log::settle_moves(io, &mut dirs).await?;

    let is_private = stays_private || stage == share::Stage::Private;
    let is_empty = dirs.iter().all(|dir| dir.logs.is_empty() && dir.unclaimed.is_empty());
    let first = || {
        first_image(MetadataImage::new(settings.broker.clone()), &TakeOver::default(), &mut || {
            kafka_folder::random_id(io)
        })
    };
    let (mut found, image) = if is_private && !stays_private && is_empty && share::begin_new(io, data, &first()).await?
    {
        (ScanResult::of(dirs, Kafka::default()), Some(MetadataImage::default()))
    } else if is_private {
        let (found, private_log) = scan_private(io, settings, dirs).await?;
        if stays_private {
            return Ok(found);
        }

        let known = private_log.read(io, MetadataImage::new(settings.broker.clone())).await?;
        let is_unknown = |topic: &FoundTopic| known.topic(&topic.name).is_none() && !known.was_deleted(topic.id);
        if found.topics.iter().any(is_unknown) && !has_optional_listener(io, data).await {
            let why = "these topics are not in the metadata yet. Start once without --join and --controller";
            return Err(metadata_log::at(&data.join(TAKE_OVER))(why).into());
        }
        share::begin(io, data, &private_log, &settings.broker).await?;
        (found, Some(known))
    } else {
        scan_shared(io, settings, dirs, &mut metadata).await?
    };
    if stage != share::Stage::Shared {
        share::finish(io, data).await?;
    }
    // A partition has no files before its first write, so a broker without logs may still have replicas.
    if has_clean_checkpoints && found.logs.is_empty() && found.missing_logs.is_empty() && found.unidentified.is_empty()
    {
        found.may_have_crashed = false;
    }
    if !settings.broker.core_ports.is_empty() {
        return Ok(ScanResult { metadata, ..found });
    }

    let logs = found.logs.iter().filter_map(|log| Some((log.uid?, log.partition)));
    let mut on_disk = Vec::from_iter(logs.chain(found.missing_logs.iter().map(|lost| (lost.uid, lost.partition))));
    for path in data_dirs {
        let marked = LogSet::marked_partitions(io, path).await;
        on_disk.extend(marked.map_err(|error| RecoverError::Home { path: path.clone(), error })?);
    }
    let on_disk = on_disk.into_iter().map(|(uid, index)| broker::PartitionKey { topic: Uuid(uid), index });
    let shard_map = Some(Arc::new(shard_map::choose(io, settings, image.as_ref(), on_disk).await?));
    Ok(ScanResult { shard_map, metadata, ..found })
}

/// Scans the log directories of a node whose metadata log is shared with a KRaft quorum. In a cluster, the controllers'
/// metadata decides which logs are valid; only a single node with an optional controller listener imports another
/// broker's topics.
///
/// It also returns the metadata, if the import or the shard map needs it. Corruption is reported when the log is
/// opened.
async fn scan_shared(
    io: &Io,
    settings: &ShardSettings,
    mut dirs: Vec<log::DataDir>,
    log: &mut Option<Arc<Inspected>>,
) -> Result<(ScanResult, Option<MetadataImage>), RecoverError> {
    let data = &settings.data_dirs[0];
    let is_foreign = |log: &FoundLog| log.topic != metadata_log::TOPIC && log.hints.recovery_point.is_none();
    let pending = pending_take_over(io, data).await;
    let may_take_over = (!pending.is_empty() || dirs.iter().flat_map(|dir| &dir.logs).any(is_foreign))
        && has_optional_listener(io, data).await;

    let needs_image = may_take_over || settings.shards > 1;
    if needs_image && log.is_none() {
        *log = Inspected::read(io, data).await.ok().map(Arc::new);
    }
    let image = log.as_ref().filter(|_| needs_image).and_then(|log| log.image(MetadataImage::default()));
    if !may_take_over || image.as_ref().is_none_or(|it| !it.has_only_node(settings.broker.node_id)) {
        return Ok((ScanResult::of(dirs, Kafka::default()), image));
    }

    kafka_folder::give_ids(io, &mut dirs, None).await?;
    let mut found = ScanResult::of(dirs, Kafka::default());
    found.topics = foreign_topics(io, &found.logs, &pending).await;
    write_take_over(io, data, &found.topics).await?;
    Ok((found, image))
}

async fn has_optional_listener(io: &Io, data: &Path) -> bool {
    log::read_whole(io, &data.join(STANDALONE_MARKER), TEXT_BYTES_MAX).await.is_ok()
}

/// Scans the log directories of a node whose metadata log is private, which means that no other node replicates it.
/// Opens, converts or creates that log, and finds the topics to import.
async fn scan_private(
    io: &Io,
    settings: &ShardSettings,
    mut dirs: Vec<log::DataDir>,
) -> Result<(ScanResult, MetadataLog), RecoverError> {
    let (data_dirs, data) = (&settings.data_dirs, &settings.data_dirs[0]);
    let metadata_dir = settings.broker.statics.get("metadata.log.dir").map(Path::new);
    let private_log = MetadataLog::find(io, data).await?;
    let mut known = MetadataImage::new(settings.broker.clone());
    match &private_log {
        Some(private_log) => private_log.prepare(io, &dirs[0]).await?,
        None => known = released::open(io, data, known).await?,
    }
    let kafka = kafka_folder::look(io, &mut dirs, private_log.as_ref(), metadata_dir).await?;
    let is_first = private_log.is_none() && known.end_offset() == 0;
    if let Some(image) = kafka.image.as_deref().filter(|_| is_first) {
        kafka_folder::refuse_missing(io, &dirs, image, settings.broker.node_id).await?;
    }
    let mut found = ScanResult::of(dirs, kafka);
    let pending = pending_take_over(io, data).await;
    found.topics = foreign_topics(io, &found.logs, &pending).await;
    let offline = settings.broker.log_dirs.iter().find(|dir| dir.is_offline);
    if let Some(dir) = offline.filter(|_| is_first && !found.topics.is_empty()) {
        return Err(RecoverError::Partial { path: dir.path.clone() });
    }
    write_take_over(io, data, &found.topics).await?;
    let private_log = match private_log {
        Some(private_log) => private_log,
        None => {
            let image = first_image(known, &found.take_over(), &mut || kafka_folder::random_id(io));
            found.is_metadata_log_new = true;
            begin::begin(io, data_dirs, &image).await?
        }
    };
    Ok((found, private_log))
}

/// The ids of topics whose import an earlier start did not finish. Their logs may have checkpoints by now.
async fn pending_take_over(io: &Io, data_dir: &Path) -> String {
    text(io, &data_dir.join(TAKE_OVER)).await
}

/// The contents of a small text file, or an empty string if it cannot be read.
async fn text(io: &Io, path: &Path) -> String {
    let bytes = log::read_whole(io, path, TEXT_BYTES_MAX).await.unwrap_or_default();
    String::from_utf8(bytes).unwrap_or_default()
}

/// Durably records the topics to import, before a checkpoint makes their logs look like this broker's own.
async fn write_take_over(io: &Io, data_dir: &Path, topics: &[FoundTopic]) -> Result<(), RecoverError> {
    if topics.is_empty() {
        return Ok(());
    }
    let path = data_dir.join(TAKE_OVER);
    let text: String = topics.iter().map(|topic| format!("{}\n", topic.id)).collect();
    log::replace(io, &path, text.into_bytes()).await.map_err(|error| RecoverError::Home { path, error })
}

/// Records that the metadata has all imported topics.
pub async fn finish_take_over(io: &Io, data_dir: &Path, kafka: &Kafka) {
    kafka_folder::told(io, data_dir, kafka).await;
    // If the file stays, it names topics that are already known, which is harmless.
    let _ = log::unlink(io, &data_dir.join(TAKE_OVER)).await;
}

async fn create_private_dirs(io: &Io, data_dir: &Path, home: &Path) -> Result<(), RecoverError> {
    let paths = home.ancestors().take_while(|path| *path != data_dir).map(Path::to_owned);
    for path in Vec::from_iter(paths).into_iter().rev() {
        let made = io.call(Op::MakeDir { path: path.clone() }).await.result;
        made.map_err(|error| RecoverError::Home { path, error })?;
    }
    Ok(())
}

/// The topics to import: those whose logs have no Ringlog recovery point, because another broker wrote them, and those
/// whose ids are in `pending`.
async fn foreign_topics(io: &Io, logs: &[FoundLog], pending: &str) -> Vec<FoundTopic> {
    let mut topics: BTreeMap<(&str, [u8; 16]), Vec<Option<i32>>> = BTreeMap::new();
    let is_pending = |log: &FoundLog| {
        !pending.is_empty() && log.uid.is_some_and(|uid| pending.lines().any(|id| id == Uuid(uid).to_string()))
    };
    let is_foreign = |log: &FoundLog| log.hints.recovery_point.is_none() || is_pending(log);
    let foreign: Vec<_> = logs.iter().filter(|log| is_foreign(log)).collect();
    let epochs = foreign.iter().map(|log| next_leader_epoch(io, &log.name.dir));
    let next_epochs = join_bounded(OPEN_CONCURRENCY, epochs).await;
    for (log, next_epoch) in foreign.into_iter().zip(next_epochs) {
        let (Some(uid), Ok(index)) = (log.uid, usize::try_from(log.partition)) else { continue };
        if index >= PARTITIONS_MAX {
            tracing::warn!("{} is ignored: its partition number is implausible", log.name.dir.display());
            continue;
        }
        let epochs = topics.entry((&log.topic, uid)).or_default();
        if epochs.len() <= index {
            epochs.resize(index + 1, None);
        }
        epochs[index] = Some(next_epoch);
    }
    let topic = |((name, uid), leader_epochs): ((&str, _), _)| FoundTopic {
        name: name.to_owned(),
        id: Uuid(uid),
        leader_epochs,
    };
    topics.into_iter().map(topic).collect()
}

/// The epoch after the last one in Kafka's `leader-epoch-checkpoint`, so that epochs never decrease; 0 if there is
/// none. The file has a version, a count, and then one line per epoch.
async fn next_leader_epoch(io: &Io, dir: &Path) -> i32 {
    let text = text(io, &dir.join("leader-epoch-checkpoint")).await;
    let last = text.lines().skip(2).filter_map(|line| line.split_once(' ')?.0.parse::<i32>().ok()).max();
    last.map_or(0, |epoch| epoch.saturating_add(1))
}

fn report_unidentified(log: &FoundLog) {
    let dir = log.name.dir.display();
    if let Some(reason) = &log.unreadable {
        tracing::error!(
            "{reason}: cannot identify the topic of {dir}, so the partition is offline until this is fixed and the broker restarted"
        );
    } else {
        tracing::warn!("{dir} has no usable partition.metadata, so its topic id is unknown: it is ignored");
    }
}

/// Recovers this shard's logs, and returns the broker that owns them.
pub(crate) async fn open_broker<R>(
    io: &Io,
    me: ShardId,
    settings: &ShardSettings,
    found: ScanResult,
) -> Result<Broker<EngineStore<R>>, RecoverError>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    let limits = settings.log_limits.clone();
    let Some(devices) = &found.devices else { unreachable!("a scan ends with the devices") };
    let logs = LogSet::sharing(devices, io.clone(), limits, me.0, found.dirs);
    let share = CleanerShare::whole(settings.shards, settings.log_limits.tail_cache_bytes);
    let mut store = EngineStore::<R>::with_logs(logs, me.0, store_dirs(settings), share);
    store.set_missing_logs(found.missing_logs, found.unidentified);
    let shards = u16::try_from(settings.shards).unwrap_or(u16::MAX);
    let mut broker = Broker::new(store, me, shards, settings.broker.clone());
    if let Some(map) = &found.shard_map {
        broker.adopt_shard_map(Arc::clone(map));
    }

    if found.may_have_crashed {
        broker.note_crash();
    }

    // Unreadable metadata fails the start. An unreadable log only takes its partition offline.
    ClusterFiles::load(io, me, &settings.data_dirs[0], &mut broker).await?;
    if let Some((log, restored)) = found.metadata.as_ref().and_then(|log| Some((log, log.restored()?))) {
        broker.reuse_snapshot(&log.found, restored);
    }
    broker.store().cluster.iter().for_each(|files| files.schedule_scrub(&settings.log_limits));
    for (log, recovered) in open_logs(io, found.logs).await {
        match recovered {
            Ok(recovered) => adopt(&mut broker, log.topic, recovered, &found.moves),
            Err(error) => adopt_unreadable(&mut broker, &log, &error),
        }
    }
    if let Some(map) = &found.shard_map {
        let is_own = |uid, partition| owner(map, Some(uid), partition, settings.shards) == usize::from(me.0);
        let lost = broker.store_mut().logs.lost_segments(is_own).await;
        for (topic, index) in lost.map_err(|error| RecoverError::Home { path: settings.data_dirs[0].clone(), error })? {
            broker.note_truncated(broker::PartitionKey { topic: Uuid(topic), index });
        }
    }
    Ok(broker)
}

/// The entries of `log.dirs`, in the store's form.
fn store_dirs(settings: &ShardSettings) -> Vec<StoreDir> {
    let store_dir = |(at, (dir, path)): (usize, (&LogDir, &PathBuf))| StoreDir {
        path: path.clone(),
        is_online: !dir.is_offline && settings.broker.is_for_partitions(at),
        is_cordoned: settings.broker.is_cordoned(&dir.path),
        logs: 0,
    };
    settings.broker.log_dirs.iter().zip(&settings.log_dirs).enumerate().map(store_dir).collect()
}

type Opened = (FoundLog, Result<log::RecoveredLog, log::RecoverError>);

async fn open_logs(io: &Io, logs: Vec<FoundLog>) -> Vec<Opened> {
    let recovered = engine::internal::recover_each(io, OPEN_CONCURRENCY, &logs).await;
    logs.into_iter().zip(recovered).collect()
}

fn adopt_unreadable<R>(broker: &mut Broker<EngineStore<R>>, found: &FoundLog, error: &dyn std::fmt::Display)
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    tracing::error!("a partition is offline until a restart can read it; its files are unchanged: {error}");
    let store = broker.store_mut();
    store.count_log(found.name.data_dir());
    let log = store.logs.add_recovered(log::RecoveredLog::unreadable(found), log::LogConfig::unknown());
    broker.adopt_unreadable(log, &found.topic, Uuid(found.uid.unwrap_or_default()), found.partition);
}

/// Passes a recovered log to the store and the broker, and resumes its move to another log directory if `moves` has
/// one.
fn adopt<R>(
    broker: &mut Broker<EngineStore<R>>,
    name: String,
    mut recovered: log::RecoveredLog,
    moves: &[([u8; 16], i32, PathBuf)],
) where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    for (file, damage) in &recovered.damage {
        tracing::error!(
            "{}: byte {}: {}; the partition is served up to there only",
            file.display(),
            damage.position,
            damage.reason
        );
    }
    let batches = std::mem::take(&mut recovered.batches_after_snapshot);
    let (topic_id, index) = (recovered.uid, recovered.partition);
    let snapshot = recovered.snapshot.take();
    let dir = recovered.name.data_dir().to_owned();
    let (missing_start, was_truncated) = (recovered.missing_start(), recovered.was_truncated());
    let store = broker.store_mut();
    store.count_log(&dir);
    // The log gets its topic's configuration from the metadata before any append, but perhaps after the first retention
    // check. Retention deletes nothing until then, and never deletes from a log whose topic is not in the metadata.
    let log = store.logs.add_recovered(recovered, log::LogConfig::unknown());
    if missing_start.is_some() {
        store.logs.set_missing_start(log, missing_start);
    }
    if let Some((_, _, to)) = moves.iter().find(|(uid, partition, _)| (*uid, *partition) == (topic_id, index)) {
        // A damaged log stays where it is, and was reported above.
        let _ = store.logs.relocate(log, to);
    }
    let topic_id = Uuid(topic_id);
    broker.adopt(&broker::RecoveredLog { log, topic: name, topic_id, partition: index, snapshot, batches });

    if was_truncated {
        broker.note_truncated(broker::PartitionKey { topic: topic_id, index });
    }
}
