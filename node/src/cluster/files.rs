//! What a shard stores beside its partitions, in the first data folder; `kafka/broker/METADATA.md` lists the files.

use super::quorum_log::{Membership, QuorumLog, is_out_of_space};
use super::{Inbox, checkpoints};
use crate::data_dir::KAFKA_WAS_HERE;
use crate::identity;
use crate::metadata_log::{FILE_BYTES_MAX, FOLDER, MetadataLog, MetadataLogError};
use crate::recover::RecoverError;
use crate::store::EngineStore;
use broker::cluster::{ClusterInput, FoundMetadata, Predecessors, incarnation_id};
use broker::replication::checkpoint::HighWatermarks;
use broker::{Broker, Input, PartitionKey, ShardId};
use engine::log;
use engine::shard::Io;
use protocol::Uuid;
use raft::{DiskOp, OffsetAndEpoch};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

pub(super) const PRIVATE: &str = ".ringlog";
/// With the shard's number behind it.
pub(super) const HIGH_WATERMARKS: &str = "high-watermarks-";
/// The ids of the last processes, 16 bytes each. A folder without the one that registered last is not as that process left it.
const INCARNATIONS: &str = "incarnations";
/// The broker epoch of a Kafka that stopped cleanly on these folders before they were ours.
const KAFKA_EPOCH: &str = "kafka-epoch";
/// Starts that may fail in a row before the last registration is forgotten.
const INCARNATIONS_MAX: usize = 250;

/// Work on the metadata log.
pub enum Work {
    /// The quorum's.
    Op(DiskOp),
    /// A snapshot of this node's.
    Snapshot(OffsetAndEpoch, Vec<u8>),
}

/// The files of one shard, and the tasks that write them.
pub struct ClusterFiles {
    io: Io,
    /// On shard 0, while no task has it. After a failure it never comes back.
    log: Cell<Option<QuorumLog>>,
    work: RefCell<VecDeque<Work>>,
    /// A file of the log seems to be lost, which the next task looks into.
    is_suspect: Cell<bool>,
    /// The node serves clients. Until then a full disk fails the start instead of delaying it.
    pub(crate) is_serving: Rc<Cell<bool>>,
    is_log_busy: Cell<bool>,
    /// At the end of the quorum's log, as of its last operation.
    pub(crate) membership: Cell<Option<Membership>>,
    high_watermarks: PathBuf,
    unwritten: Cell<Option<Vec<u8>>>,
    is_writing: Cell<bool>,
    /// The last write of the high watermarks has failed, which was logged.
    has_failed: Cell<bool>,
}

impl ClusterFiles {
    /// Reads them, and gives `broker` what they say.
    pub async fn open(io: &Io, me: ShardId, data: &Path, broker: &mut Broker<EngineStore>) -> Result<(), RecoverError> {
        let private = data.join(PRIVATE);
        let (mut log, mut metadata) = (None, FoundMetadata::default());
        if let (ShardId(0), Some(cluster)) = (me, broker.image().settings().cluster.clone()) {
            let opened = QuorumLog::start(io, data, &cluster)
                .await
                .map_err(|error| RecoverError::Home { path: data.join(FOLDER), error })?;
            if let Some((end, kraft_version)) = opened.0.loss() {
                broker.adopt_metadata_loss(end, kraft_version);
            }
            (log, metadata) = (Some(opened.0), opened.1);
            let own = incarnation_id(broker.image().settings());
            metadata.predecessors = note_incarnation(io, data, own)
                .await
                .map_err(|error| RecoverError::Home { path: private.join(INCARNATIONS), error })?;
        } else if me == ShardId(0)
            && let Some(ours) = MetadataLog::find(io, data).await?
        {
            let opened = QuorumLog::open_private(io, &ours).await?;
            (log, metadata) = (Some(opened.0), opened.1);
        }
        let high_watermarks = high_watermarks(io, data).await?;
        broker.adopt_cluster(metadata, high_watermarks);
        broker.store_mut().cluster = Some(Rc::new(ClusterFiles {
            io: io.clone(),
            log: Cell::new(log),
            work: RefCell::default(),
            is_suspect: Cell::default(),
            is_serving: Rc::default(),
            is_log_busy: Cell::default(),
            membership: Cell::default(),
            high_watermarks: checkpoints::path(data, me),
            unwritten: Cell::default(),
            is_writing: Cell::default(),
            has_failed: Cell::default(),
        }));
        Ok(())
    }

    /// Does `work` behind what came before it, and tells `inbox`.
    pub fn begin(self: Rc<Self>, work: Work, inbox: Inbox) {
        self.work.borrow_mut().push_back(work);
        self.resume(inbox);
    }

    /// Looks for files of the metadata log that were deleted, unless the log is busy. No vote waits for the listing.
    pub(crate) async fn check_files(self: Rc<Self>, inbox: Inbox) {
        let Some(log) = self.log.take() else { return };
        let expected = log.expected_files();
        self.log.set(Some(log));
        if !expected.lost(&self.io).await.is_empty() {
            self.is_suspect.set(true);
            self.resume(inbox);
        }
    }

    fn resume(self: Rc<Self>, inbox: Inbox) {
        let Some(mut log) = self.log.take() else { return };
        let (notified, is_serving) = (Rc::clone(&inbox), Rc::clone(&self.is_serving));
        log.on_shortage = Some(Box::new(move || {
            notified.borrow_mut().push_back(Input::Cluster(ClusterInput::MetadataDiskFull));
            is_serving.get()
        }));

        self.is_log_busy.set(true);
        self.io.clone().spawn(async move {
            let (next, tell) =
                (|| self.work.borrow_mut().pop_front(), |input| inbox.borrow_mut().push_back(Input::Cluster(input)));
            loop {
                if self.is_suspect.take()
                    && let Err(error) = log.leave_lost_files().await
                {
                    return tell(ClusterInput::DiskFailed(format!("{}: {error}", log.dir.display())));
                }
                if log.take_loss() {
                    tell(ClusterInput::MetadataFilesLost);
                }

                let Some(work) = next() else { break };
                if let Some(membership) = self.membership.get() {
                    log.note_membership(membership);
                }
                let done = match work {
                    Work::Op(op) => log.run(op).await.map(ClusterInput::Disk),
                    Work::Snapshot(id, bytes) => {
                        let stored = ClusterInput::SnapshotStored(id, bytes.len() as u64);
                        match log.store_snapshot(id, bytes).await {
                            // The log has the same records, or the next check of its files asks for another snapshot.
                            Err(error) if is_out_of_space(&error) => continue,
                            Err(error) if log.is_private() => {
                                tracing::warn!(
                                    "{}: {error}; without this snapshot a start replays more",
                                    log.dir.display()
                                );
                                continue;
                            }
                            result => result.map(|()| stored),
                        }
                    }
                };
                match done {
                    Ok(input) => tell(input),
                    Err(error) => {
                        self.is_log_busy.set(false);
                        return tell(ClusterInput::DiskFailed(format!("{}: {error}", log.dir.display())));
                    }
                }
            }
            self.log.set(Some(log));
            self.is_log_busy.set(false);
        });
    }

    /// Writes the high watermarks; of several in a row the last counts.
    pub fn store_high_watermarks(self: Rc<Self>, bytes: Vec<u8>) {
        self.store_high_watermarks_for(bytes, Inbox::default());
    }

    /// The same, and tells `inbox` how each write has ended. A salvage waits for that.
    pub fn store_high_watermarks_for(self: Rc<Self>, bytes: Vec<u8>, inbox: Inbox) {
        self.unwritten.set(Some(bytes));
        if self.is_writing.replace(true) {
            return;
        }
        self.io.clone().spawn(async move {
            while let Some(bytes) = self.unwritten.take() {
                let written = log::replace(&self.io, &self.high_watermarks, log::seal_copy(&bytes)).await;
                let had_failed = self.has_failed.replace(written.is_err());
                if let Some(error) = written.as_ref().err().filter(|_| !had_failed) {
                    tracing::warn!(
                        "{}: {error}. Until a retry succeeds, a restart uses older high watermarks, and a damaged log that wins \
                         an unclean election stays offline",
                        self.high_watermarks.display()
                    );
                }
                let stored = ClusterInput::HighWatermarksStored(written.is_ok().then_some(bytes));
                inbox.borrow_mut().push_back(Input::Cluster(stored));
            }
            self.is_writing.set(false);
        });
    }

    /// Whether a stop should wait for the high watermarks or the metadata log.
    pub fn is_writing(&self) -> bool {
        self.is_writing.get() || self.is_log_busy.get()
    }
}

/// Those of all shards.
pub async fn high_watermarks(io: &Io, data: &Path) -> Result<HighWatermarks, MetadataLogError> {
    Ok(checkpoints::merge(checkpoints::read_all(io, data).await?.values()))
}

/// Who had the folder.
pub async fn predecessors(io: &Io, data: &Path) -> io::Result<Predecessors> {
    let bytes = read_sealed(io, &data.join(PRIVATE).join(INCARNATIONS)).await?;
    let epoch = read_sealed(io, &data.join(PRIVATE).join(KAFKA_EPOCH)).await?;
    Ok(Predecessors {
        incarnations: bytes.as_chunks().0.iter().copied().map(Uuid).collect(),
        kafka_epoch: epoch.try_into().ok().map(i64::from_be_bytes),
    })
}

/// Adds this process, durably, and gives those before it.
async fn note_incarnation(io: &Io, data: &Path, own: Uuid) -> io::Result<Predecessors> {
    let earlier = predecessors(io, data).await?;
    let all: Vec<u8> =
        std::iter::once(&own).chain(&earlier.incarnations).take(INCARNATIONS_MAX).flat_map(|id| id.0).collect();
    log::replace(io, &data.join(PRIVATE).join(INCARNATIONS), log::seal_copy(&all)).await.map(|()| earlier)
}

/// Keeps what a Kafka knew of its replicas, before the folders are a member's: how far each was committed, and that it lost nothing.
pub fn inherit(dirs: &[PathBuf]) -> io::Result<()> {
    let text = |path: PathBuf| std::fs::read_to_string(path).unwrap_or_default();
    let keep = |name: &str, bytes: &[u8]| identity::replace(&dirs[0].join(PRIVATE).join(name), &log::seal_copy(bytes));
    let (mut committed, mut epochs) = (HighWatermarks::default(), BTreeSet::new());
    for dir in dirs {
        let offsets = log::offsets_of_text(&text(dir.join("replication-offset-checkpoint")));
        for (name, index, offset) in offsets.iter().flatten() {
            if let Some(id) = log::topic_id_of_text(&text(dir.join(format!("{name}-{index}/partition.metadata")))) {
                committed.inherit(PartitionKey { topic: Uuid(id), index: *index }, *offset);
            }
        }
        let clean = text(dir.join(KAFKA_WAS_HERE));
        let epoch = clean
            .split_once("\"brokerEpoch\":")
            .and_then(|(_, rest)| rest.split([',', '}']).next()?.trim().parse::<i64>().ok());
        // One for the metadata alone is never marked.
        if offsets.is_some_and(|of_replicas| !of_replicas.is_empty()) {
            epochs.insert(epoch);
        }
    }
    if committed != HighWatermarks::default() {
        keep(&format!("{HIGH_WATERMARKS}0"), &committed.encode())?;
    }
    match Vec::from_iter(epochs)[..] {
        [Some(epoch)] => keep(KAFKA_EPOCH, &epoch.to_be_bytes()),
        _ => Ok(()),
    }
}

/// Nothing for a file that is missing or damaged.
pub(super) async fn read_sealed(io: &Io, path: &Path) -> io::Result<Vec<u8>> {
    match log::read_whole(io, path, FILE_BYTES_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => Ok(log::open_copy(&read?).unwrap_or_default().to_vec()),
    }
}
