//! The steps of a hand-back, all of them through a driver, so that the power can fail after each in a test.
//!
//! | step | a crash behind it leaves |
//! |---|---|
//! | logs are opened as at a start | a folder of ours |
//! | Kafka's files are put beside segments and into data folders | a folder of ours: nothing of it means anything to us |
//! | a checkpoint goes to `__cluster_metadata-0` | the same; we pass over it, and a second hand-back writes another |
//! | our files go from the folders of logs | a folder of ours: its logs count as begun by Kafka |
//! | `.kafka_cleanshutdown` is written | the same |
//! | `.ringlog` goes, last from the folder that has the metadata | a folder of ours until the last one is gone, Kafka's from then on |
//! | our metadata log goes, if Kafka's place is another folder | before it: a folder that Kafka refuses, naming this log |
//!
//! So at every moment the command can be given again, or Ringlog be started.

use super::Trouble;
use broker::controller::plan::listed;
use broker::hand_back::{HandBack, Lies, bootstrap};
use broker::metadata::MetadataImage;
use broker::metadata::quorum::QuorumState;
use broker::metadata::replay::Replay;
use broker::partition::kafka_snapshot;
use broker::partition::lifecycle::recover_producers;
use broker::{BrokerSettings, LogId};
use engine::internal::REPLAY_WINDOW_BYTES;
use engine::io::Op;
use engine::log::{self, DataDir, FoundLog, RecoverHints, RecoveredLog};
use engine::shard::{Io, join_bounded};
use node_storage::data_dir::{KAFKA_WAS_HERE, NOT_BY_FIRST};
use node_storage::metadata_log::{self, FOLDER, MetadataLog, released};
use node_storage::quorum_log::QuorumLog;
use node_storage::{journal, kafka_folder};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A start has found topics that the metadata does not have yet.
const TAKE_OVER: &str = ".ringlog/take-over";
/// Logs that are prepared side by side.
const AT_ONCE: usize = 32;
/// Folders that Kafka passes over although they are no partitions.
const KAFKA_PASSES: [&str; 4] = ["-delete", "-future", "-stray", "remote-log-index-cache"];

/// One data folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folder {
    /// Where it is.
    pub path: PathBuf,
    /// Its `directory.id`.
    pub id: Uuid,
}

/// What is to go back.
#[derive(Clone, Debug)]
pub struct Job {
    /// All data folders, that with our metadata first.
    pub folders: Vec<Folder>,
    /// Where Kafka has, or will have, its metadata log.
    pub metadata: Folder,
    /// Who votes where Kafka has no metadata log yet; `None` where nobody said it.
    pub voters: Option<QuorumState>,
    /// The broker's own settings.
    pub settings: Arc<BrokerSettings>,
}

/// What we and Kafka know.
#[derive(Clone, Debug)]
pub struct Known {
    /// Our metadata; `None` where this broker never served the folder.
    pub image: Option<MetadataImage>,
    /// Kafka's, as they were when the folder was taken over.
    pub kafka: Option<Replay>,
    /// Our log, if it lies in Kafka's place.
    pub in_place: Option<MetadataLog>,
    /// Our log, if it lies in another data folder, where Kafka bears none.
    pub in_the_way: Option<MetadataLog>,
}

/// What became of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Done {
    /// Settings that Kafka does not know.
    pub left_out: BTreeSet<String>,
    /// Folders of logs that belong to no topic.
    pub strays: Vec<String>,
}

/// A log on its way.
#[derive(Clone, Debug)]
pub(super) struct Handed {
    pub(super) found: FoundLog,
    pub(super) start: i64,
    /// Exclusive; `None` for a log to which nothing was ever appended here.
    pub(super) end: Option<i64>,
    first_dirty: i64,
    leader_epoch: i32,
}

/// Opens the data folders as a start does: journals are emptied, moves settled. All logs but those of metadata.
pub async fn open(io: &Io, job: &Job) -> Result<Vec<DataDir>, Trouble> {
    let data = &job.folders[0].path;
    let mut dirs = scan(io, job).await?;
    // What a crash left behind the last batch of the metadata is cut.
    if let Some(ours) = MetadataLog::find(io, data).await.map_err(Trouble::unusable)? {
        ours.prepare(io, &dirs[0]).await.map_err(Trouble::unusable)?;
        let damaged = |error| {
            Trouble::InTheWay(format!("{}: {error}. `ringlog verify` says what is damaged", ours.dir().display()))
        };
        QuorumLog::open(io, data).await.map_err(damaged)?;
        super::member::remove_outdated(io, &ours.dir()).await.map_err(Trouble::unusable)?;
    } else {
        released::open(io, data, MetadataImage::default()).await.map_err(Trouble::unusable)?;
    }
    for dir in &mut dirs {
        dir.logs.retain(|log| log.name.dir.file_name().is_none_or(|name| name != FOLDER));
    }
    Ok(dirs)
}

/// Empties journals and settles moves.
pub(super) async fn scan(io: &Io, job: &Job) -> Result<Vec<DataDir>, Trouble> {
    let mut dirs = Vec::new();
    let owner = journal::Owner { home: &job.folders[0].path, node_id: None };
    for folder in &job.folders {
        dirs.push(journal::scan(io, &folder.path, owner, REPLAY_WINDOW_BYTES).await.map_err(Trouble::unusable)?);
    }
    log::settle_moves(io, &mut dirs).await.map_err(Trouble::unusable)?;
    Ok(dirs)
}

/// Reads both metadata logs and changes nothing.
pub async fn look(io: &Io, job: &Job) -> Result<Known, Trouble> {
    let home = &job.folders[0].path;
    let image = metadata_log::read_at_rest(io, home, MetadataImage::new(Arc::clone(&job.settings))).await;
    let image = image.map_err(|error| Trouble::InTheWay(error.to_string()))?;
    let mut in_place = MetadataLog::find(io, home).await.map_err(Trouble::unusable)?.filter(|ours| ours.home == *home);
    let folder = job.metadata.path.join(FOLDER);
    let in_the_way = in_place.take_if(|ours| ours.dir() != folder);
    if in_the_way.as_ref().is_some_and(|ours| ours.from > 0) {
        return Err(misplaced_metadata(job));
    }
    let kafka = match kafka_folder::read_log(io, &folder, in_place.as_ref()).await {
        // Ours has all of it but the settings that never counted here.
        Ok(None) | Err(_) if in_place.as_ref().is_some_and(|ours| ours.from > 0) => Some(Replay::new(image.clone())),
        Ok(kafka) => kafka,
        Err(error) => {
            return Err(Trouble::InTheWay(format!(
                "{}: {error}. Kafka's own metadata cannot be read, and everything in it other than topics would be \
                 lost. Move the directory away to go back without it",
                folder.display()
            )));
        }
    };
    // One that was only formatted has nothing to say.
    let kafka = kafka.filter(|log| log.next_offset() > 0);
    Ok(Known { image: Some(image).filter(|image| image.version() > 0), kafka, in_place, in_the_way })
}

pub(super) fn misplaced_metadata(job: &Job) -> Trouble {
    Trouble::InTheWay(format!(
        "the metadata log is in {0}, and Kafka would look for it in {1}. Set this in the file, and hand back again:\nmetadata.log.dir={0}",
        job.folders[0].path.display(),
        job.metadata.path.display()
    ))
}

/// Says why Kafka would not start, or would lose something, before anything is done.
pub async fn check(io: &Io, job: &Job, known: &Known) -> Result<(), Trouble> {
    let pending = job.folders[0].path.join(TAKE_OVER);
    if log::read_whole(io, &pending, u64::MAX).await.is_ok() {
        return Err(Trouble::InTheWay(format!(
            "a start of Ringlog has not taken over all topics yet ({}). Start it once more and stop it, then hand back",
            pending.display()
        )));
    }
    check_folders(io, job).await?;
    check_metadata(job, known)
}

/// Refuses directories that Kafka does not accept beside partitions, and partitions whose oldest records it cannot read.
pub(super) async fn check_folders(io: &Io, job: &Job) -> Result<(), Trouble> {
    for folder in &job.folders {
        let done = io.call(Op::List { path: folder.path.clone(), entries: Vec::new() }).await;
        let Op::List { entries, .. } = done.op else { unreachable!("a completion returns its op") };
        for entry in entries.iter().filter(|entry| entry.is_dir && entry.name != ".ringlog") {
            if !log::is_partition_dir(&entry.name) && !KAFKA_PASSES.iter().any(|end| entry.name.ends_with(end)) {
                let path = folder.path.join(&entry.name);
                return Err(Trouble::InTheWay(format!(
                    "Kafka does not start while there is a directory in log.dirs that is not a partition. Move {} away, and hand back again",
                    path.display()
                )));
            }
            if !KAFKA_PASSES.iter().any(|end| entry.name.ends_with(end)) {
                super::tiered::check_files(io, &folder.path.join(&entry.name)).await?;
            }
        }
    }
    Ok(())
}

fn check_metadata(job: &Job, known: &Known) -> Result<(), Trouble> {
    // Nothing was ever served here: only files of ours go, and Kafka finds its metadata as they were.
    let Some(image) = &known.image else { return Ok(()) };
    let Some(kafka) = &known.kafka else {
        return match job.voters {
            Some(_) => Ok(()),
            None => Err(Trouble::InTheWay(
                "Kafka has no metadata log yet, and its controller address must come from its server.properties. \
                 Name that instead of the directory: ringlog hand-back server.properties"
                    .to_owned(),
            )),
        };
    };
    // Our log went on in it because this node was alone there.
    if known.in_place.is_some() {
        return Ok(());
    }
    let voters = kafka.image().quorum().voters();
    let node = job.settings.node_id;
    let is_other = |id: &i32| *id != node;
    // A file has said who votes from now on; without one it is as it was.
    let decides_alone = job.voters.is_some()
        || !(kafka.image().members().controllers.keys().any(is_other)
            || kafka.image().quorum().electorate().iter().any(is_other));
    if !decides_alone || voters.iter().any(|voter| *voter != (node, job.metadata.id)) {
        return Err(Trouble::InTheWay(format!(
            "Kafka's metadata log in {} has other voters than this node, so it does not decide alone which topics \
             there are: topics created here since would be treated as stray. Move that directory away, and hand back with a \
             file that names this node alone",
            job.metadata.path.display()
        )));
    }
    let elsewhere = elsewhere(image, kafka, node);
    if !elsewhere.is_empty() {
        return Err(Trouble::InTheWay(format!(
            "Kafka's metadata in {} has partitions that exist on other brokers only, and Kafka would lose them: {}. \
             To go back without them, move that directory away, and hand back with a file that names this node \
             alone; or copy what was created here into the cluster, with MirrorMaker for example",
            job.metadata.path.join(FOLDER).display(),
            listed(&elsewhere)
        )));
    }
    if !kafka.is_understood() {
        return Err(Trouble::InTheWay(format!(
            "Kafka's metadata in {} was written by a newer Kafka than this Ringlog knows: parts of it would \
             be lost. A newer Ringlog can hand the directory back",
            job.metadata.path.display()
        )));
    }
    Ok(())
}

/// Partitions of which Kafka's metadata have no replica here. Those of topics that were deleted here are gone by right.
fn elsewhere(image: &MetadataImage, kafka: &Replay, node: i32) -> Vec<String> {
    let mut names = Vec::new();
    for topic in kafka.image().topics() {
        let others: Vec<_> = topic.partitions.iter().filter(|p| !p.replicas.contains(&node)).collect();
        let was_here = others.len() < topic.partitions.len();
        if !(was_here && image.topic_by_id(topic.id).is_none()) {
            names.extend(others.iter().map(|other| format!("{}-{}", topic.name, other.partition_id)));
        }
    }
    names
}

/// Makes the folders Kafka's. `dirs` are what [`open`] found.
pub async fn carry_out(io: &Io, job: &Job, known: &Known, dirs: Vec<DataDir>) -> Result<Done, Trouble> {
    let mut done = Done::default();
    let mut broker_epoch = -1;
    refuse_missing(known.image.as_ref(), &dirs, |_| true)?;
    let found: Vec<FoundLog> = dirs.into_iter().flat_map(|dir| dir.logs).collect();
    let mut folders: Vec<PathBuf> = found.iter().map(|log| log.name.dir.clone()).collect();
    if let Some(image) = &known.image {
        let is_served = |log: &FoundLog| {
            let topic = log.uid.and_then(|uid| image.topic_by_id(Uuid(uid)));
            topic.is_some_and(|topic| topic.partition(log.partition).is_some())
        };
        let (served, strays): (Vec<_>, Vec<_>) = found.into_iter().partition(is_served);
        done.strays = strays.iter().map(|log| log.name.dir.display().to_string()).collect();
        let logs = prepare_all(io, job, served).await?;
        for folder in &job.folders {
            write_offsets(io, &folder.path, &logs, &|log| log.end).await.map_err(Trouble::unusable)?;
        }
        let checkpoint = write_metadata(io, job, known, image, &logs).await.map_err(Trouble::unusable)?;
        (done.left_out, broker_epoch) = checkpoint;
        folders.push(job.metadata.path.join(FOLDER));
    }
    let_go(io, job, &folders, known.image.as_ref().map(|_| broker_epoch)).await?;
    if let Some(ours) = &known.in_the_way {
        log::remove_at_once(io, &ours.home, FOLDER).await.map_err(Trouble::unusable)?;
    }
    Ok(done)
}

/// Takes our files from the `folders` of logs and from the data folders. With an epoch, Kafka believes that it stopped cleanly in it.
pub(super) async fn let_go(io: &Io, job: &Job, folders: &[PathBuf], broker_epoch: Option<i64>) -> Result<(), Trouble> {
    let removed = join_bounded(AT_ONCE, folders.iter().map(|folder| log::remove_our_files(io, folder))).await;
    removed.into_iter().collect::<Result<Vec<_>, _>>().map_err(Trouble::unusable)?;
    // That with the metadata last: until it is gone the others are found again.
    for folder in job.folders.iter().rev() {
        if let Some(broker_epoch) = broker_epoch {
            let text = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
            log::replace(io, &folder.path.join(KAFKA_WAS_HERE), text.into_bytes()).await.map_err(Trouble::unusable)?;
        }
        log::remove_private_dir(io, &folder.path).await.map_err(Trouble::unusable)?;
    }
    Ok(())
}

/// A partition whose folder is gone would begin anew at Kafka, and nobody would hear that records are missing.
/// `is_only_copy` gets a partition's replicas.
pub(super) fn refuse_missing(
    image: Option<&MetadataImage>,
    dirs: &[DataDir],
    is_only_copy: impl Fn(&[i32]) -> bool,
) -> Result<(), Trouble> {
    let Some(image) = image else { return Ok(()) };
    let is_found = |uid, partition| {
        dirs.iter().flat_map(|dir| &dir.logs).any(|log| (log.uid, log.partition) == (Some(uid), partition))
    };
    for lost in dirs.iter().flat_map(|dir| &dir.unclaimed).filter(|lost| !lost.offsets.is_empty()) {
        let topic = image
            .topic_by_id(Uuid(lost.uid))
            .filter(|topic| topic.partition(lost.partition).is_some_and(|it| is_only_copy(&it.replicas)));
        if let Some(topic) = topic.filter(|_| !is_found(lost.uid, lost.partition)) {
            return Err(Trouble::InTheWay(format!(
                "the directory of {}-{} is missing in {}, and it had records. Start Ringlog: it reports how to recover",
                topic.name,
                lost.partition,
                lost.data.display()
            )));
        }
    }
    Ok(())
}

/// Opens every log and puts Kafka's files beside it. One that is damaged stops it all while the folder is still ours.
pub(super) async fn prepare_all(io: &Io, job: &Job, found: Vec<FoundLog>) -> Result<Vec<Handed>, Trouble> {
    // Logs move between the folders.
    let mut is_fit = true;
    for folder in &job.folders {
        is_fit &= was_born_fit(io, &folder.path).await;
    }
    let prepared = join_bounded(AT_ONCE, found.into_iter().map(|log| prepare(io, log, is_fit))).await;
    let mut logs = prepared.into_iter().collect::<Result<Vec<_>, _>>()?;
    client::sort::by(&mut logs, |a, b| (&a.found.topic, a.found.partition).cmp(&(&b.found.topic, b.found.partition)));
    Ok(logs)
}

async fn prepare(io: &Io, found: FoundLog, is_fit: bool) -> Result<Handed, Trouble> {
    let mut log = log::recover(io, found.name.clone(), found.hints).await.map_err(Trouble::unusable)?;
    if !is_fit && !log.read_only && log.repack_for_kafka(io).await.map_err(Trouble::unusable)? {
        let hints = RecoverHints { clean: false, header_proof: None, ..found.hints };
        log = log::recover(io, found.name.clone(), hints).await.map_err(Trouble::unusable)?;
    }
    if log.read_only && !log.is_of_old_format {
        let damage = log
            .damage
            .first()
            .map(|(file, damage)| format!("{}: byte {}: {}", file.display(), damage.position, damage.reason));
        let other = || log.report.last().map(|repair| format!("{}: {}", repair.file.display(), repair.reason));
        return Err(Trouble::InTheWay(format!(
            "{}. Kafka would not see this, and serve what is there or truncate the log. `ringlog verify` reports how \
             to recover; or delete the topic here first",
            damage.or_else(other).unwrap_or_else(|| found.name.dir.display().to_string())
        )));
    }
    super::tiered::check_log(io, &found.name.dir, log.start).await?;
    write_for_kafka(io, &mut log).await?;
    let leader_epoch = log.epochs.entries().last().map_or(-1, |(epoch, _)| *epoch);
    let end = Some(log.end).filter(|_| !log.read_only);
    Ok(Handed { start: log.start, end, first_dirty: log.first_dirty(), leader_epoch, found })
}

/// Whether a release that takes only what Kafka's consumers can read has made the data folder ours.
async fn was_born_fit(io: &Io, data: &Path) -> bool {
    log::read_whole(io, &data.join(NOT_BY_FIRST), u64::MAX).await.is_ok()
}

/// Puts Kafka's files beside a log. Its open transactions stay open: Kafka's coordinator goes on where ours has stopped.
async fn write_for_kafka(io: &Io, log: &mut RecoveredLog) -> Result<(), Trouble> {
    let (topic_id, snapshot, batches) =
        (Uuid(log.uid), log.snapshot.take(), std::mem::take(&mut log.batches_after_snapshot));
    let recovered = broker::RecoveredLog {
        log: LogId(0),
        topic: String::new(),
        topic_id,
        partition: log.partition,
        snapshot,
        batches,
    };
    let producers = recover_producers(&recovered, log.first_dirty(), io.wall().0)
        .map_err(|error| Trouble::InTheWay(format!("{}: {error}", log.name.dir.display())))?;
    log.write_for_kafka(io, kafka_snapshot::encode(&producers), &kafka_snapshot::aborted(&producers))
        .await
        .map_err(Trouble::unusable)
}

/// Where logs begin and end and how far they are `committed`, in the files that Kafka has for it in each data folder.
pub(super) async fn write_offsets(
    io: &Io,
    data: &Path,
    logs: &[Handed],
    committed: &dyn Fn(&Handed) -> Option<i64>,
) -> std::io::Result<()> {
    let here: Vec<&Handed> = logs.iter().filter(|log| log.found.name.data_dir() == data).collect();
    let write = |name: &str, offset: &dyn Fn(&Handed) -> Option<i64>| {
        let lines = here.iter().filter_map(|log| Some((log.found.topic.as_str(), log.found.partition, offset(log)?)));
        let lines: Vec<_> = lines.collect();
        (data.join(name), log::offsets_text(lines.into_iter()).into_bytes())
    };
    for (path, bytes) in [
        write("recovery-point-offset-checkpoint", &|log| log.end),
        write("replication-offset-checkpoint", committed),
        write("log-start-offset-checkpoint", &|log| Some(log.start).filter(|start| *start > 0)),
        write("cleaner-offset-checkpoint", &|log| Some(log.first_dirty).filter(|offset| *offset > 0)),
    ] {
        log::replace(io, &path, bytes).await?;
    }
    Ok(())
}

/// Writes what makes the topics known to Kafka; what was left out, and the epoch that the broker has in it.
async fn write_metadata(
    io: &Io,
    job: &Job,
    known: &Known,
    image: &MetadataImage,
    logs: &[Handed],
) -> std::io::Result<(BTreeSet<String>, i64)> {
    let id_of = |dir: &Path| job.folders.iter().find(|folder| folder.path == dir).map(|folder| folder.id);
    let lies = logs.iter().filter_map(|log| {
        let directory = id_of(log.found.name.data_dir())?;
        Some(((Uuid(log.found.uid?), log.found.partition), Lies { directory, leader_epoch: log.leader_epoch }))
    });
    let lies: BTreeMap<(Uuid, i32), Lies> = lies.collect_map();
    let kafka = known.kafka.clone().unwrap_or_default();
    let directories: Vec<Uuid> = job.folders.iter().map(|folder| folder.id).collect();
    let (mut quorum, mut end) = match &known.kafka {
        Some(kafka) => (kafka.image().quorum().clone(), kafka.next_offset()),
        None => (job.voters.clone().unwrap_or_default(), image.version()),
    };
    if known.in_place.is_some() {
        (quorum.epoch, end) = (image.quorum().epoch, image.version());
    }

    // A log that continues Kafka's began with Kafka's levels, so every difference is an operator's change.
    let mut before = kafka.image().clone();
    if known.in_place.is_some() && before.metadata_version() > 0 {
        for name in kafka.image().features().keys().chain(image.features().keys()) {
            let level = image.features().get(name).copied().unwrap_or(0);
            before.apply(&broker::metadata::record::feature(name, level)).map_err(std::io::Error::other)?;
        }
    }

    let hand_back = HandBack {
        image,
        before: &before,
        quorum: &quorum,
        directories: &directories,
        logs: &lies,
        end,
        now_ms: io.wall().0,
    };
    let checkpoint = hand_back.checkpoint();
    let folder = job.metadata.path.join(FOLDER);
    io.call(Op::MakeDir { path: folder.clone() }).await.result?;
    io.call(Op::SyncDir { path: job.metadata.path.clone() }).await.result?;
    let homes = job.folders.iter().chain([&job.metadata]).map(|folder| folder.path.join("bootstrap.checkpoint"));
    for path in homes.collect_set() {
        if log::read_whole(io, &path, u64::MAX).await.is_err() {
            log::replace(io, &path, bootstrap(io.wall().0)).await?;
        }
    }
    log::replace(io, &folder.join(checkpoint.name), checkpoint.bytes).await?;
    Ok((checkpoint.left_out, checkpoint.broker_epoch))
}
