//! What a shard of a cluster's node stores beside its partitions, in the first data folder; `broker/METADATA.md` lists the files.

use super::Inbox;
use super::quorum_log::QuorumLog;
use crate::metadata_log::{self, FILE_BYTES_MAX, FOLDER};
use crate::recover::RecoverError;
use crate::store::EngineStore;
use broker::cluster::{ClusterInput, FoundMetadata, incarnation_id};
use broker::replication::checkpoint::HighWatermarks;
use broker::{Broker, Input, ShardId};
use engine::log;
use engine::shard::Io;
use protocol::Uuid;
use raft::{DiskOp, OffsetAndEpoch};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

const PRIVATE: &str = ".ringlog";
/// With the shard's number behind it.
const HIGH_WATERMARKS: &str = "high-watermarks-";
/// The ids of the last processes, 16 bytes each. A folder without the one that registered last is not as that process left it.
const INCARNATIONS: &str = "incarnations";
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
    high_watermarks: PathBuf,
    unwritten: Cell<Option<Vec<u8>>>,
    is_writing: Cell<bool>,
}

impl ClusterFiles {
    /// Reads them, and gives `broker` what they say.
    pub async fn open(io: &Io, me: ShardId, data: &Path, broker: &mut Broker<EngineStore>) -> Result<(), RecoverError> {
        let private = data.join(PRIVATE);
        let (mut log, mut metadata, mut high_watermarks) = (None, FoundMetadata::default(), HighWatermarks::default());
        if me == ShardId(0) {
            let opened = QuorumLog::open(io, data)
                .await
                .map_err(|error| RecoverError::Home { path: data.join(FOLDER), error })?;
            (log, metadata) = (Some(opened.0), opened.1);
            let path = private.join(INCARNATIONS);
            let noted = note_incarnation(io, &path, incarnation_id(broker.image().settings())).await;
            metadata.incarnations = noted.map_err(|error| RecoverError::Home { path, error })?;
        }
        for entry in metadata_log::list(io, &private).await? {
            if entry.name.strip_prefix(HIGH_WATERMARKS).is_some_and(|shard| shard.parse::<u16>().is_ok()) {
                // Without them, consumers wait until the followers have fetched.
                let _ = high_watermarks.read(&read_sealed(io, &private.join(entry.name)).await.unwrap_or_default());
            }
        }
        broker.adopt_cluster(metadata, high_watermarks);
        broker.store_mut().cluster = Some(Rc::new(ClusterFiles {
            io: io.clone(),
            log: Cell::new(log),
            work: RefCell::default(),
            high_watermarks: private.join(format!("{HIGH_WATERMARKS}{}", me.0)),
            unwritten: Cell::default(),
            is_writing: Cell::default(),
        }));
        Ok(())
    }

    /// Does `work` behind what came before it, and tells `inbox`.
    pub fn begin(self: Rc<Self>, work: Work, inbox: Inbox) {
        self.work.borrow_mut().push_back(work);
        let Some(mut log) = self.log.take() else { return };
        self.io.clone().spawn(async move {
            let (next, tell) =
                (|| self.work.borrow_mut().pop_front(), |input| inbox.borrow_mut().push_back(Input::Cluster(input)));
            while let Some(work) = next() {
                let done = match work {
                    Work::Op(op) => log.run(op).await.map(ClusterInput::Disk),
                    Work::Snapshot(id, bytes) => {
                        let stored = ClusterInput::SnapshotStored(id, bytes.len() as u64);
                        log.store_snapshot(id, bytes).await.map(|()| stored)
                    }
                };
                match done {
                    Ok(input) => tell(input),
                    Err(error) => return tell(ClusterInput::DiskFailed(format!("{}: {error}", log.dir.display()))),
                }
            }
            self.log.set(Some(log));
        });
    }

    /// Writes the high watermarks; of several in a row the last counts.
    pub fn store_high_watermarks(self: Rc<Self>, bytes: Vec<u8>) {
        self.unwritten.set(Some(bytes));
        if self.is_writing.replace(true) {
            return;
        }
        self.io.clone().spawn(async move {
            while let Some(bytes) = self.unwritten.take() {
                if let Err(error) = log::replace(&self.io, &self.high_watermarks, log::seal_copy(&bytes)).await {
                    tracing::warn!(
                        "{}: {error}; the next start has older high watermarks",
                        self.high_watermarks.display()
                    );
                }
            }
            self.is_writing.set(false);
        });
    }

    /// Whether a stop should wait for that.
    pub fn is_writing(&self) -> bool {
        self.is_writing.get()
    }
}

/// Adds this process, durably, and gives those before it.
async fn note_incarnation(io: &Io, path: &Path, own: Uuid) -> io::Result<Vec<Uuid>> {
    let bytes = read_sealed(io, path).await?;
    let earlier: Vec<Uuid> = bytes.as_chunks().0.iter().copied().map(Uuid).collect();
    let all: Vec<u8> = std::iter::once(&own).chain(&earlier).take(INCARNATIONS_MAX).flat_map(|id| id.0).collect();
    log::replace(io, path, log::seal_copy(&all)).await.map(|()| earlier)
}

/// Nothing for a file that is missing or damaged.
async fn read_sealed(io: &Io, path: &Path) -> io::Result<Vec<u8>> {
    match log::read_whole(io, path, FILE_BYTES_MAX).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => Ok(log::open_copy(&read?).unwrap_or_default().to_vec()),
    }
}
