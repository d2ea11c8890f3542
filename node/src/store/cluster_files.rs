//! The metadata log and the high watermark checkpoints, in the first log directory. `kafka/broker/METADATA.md` lists
//! the files.

use super::{EngineChunk, EngineStore, disk_probe};
use broker::cluster::{ClusterInput, FoundMetadata, Predecessors, incarnation_id};
use broker::internal::Storage;
use broker::{Broker, ShardId};
use engine::internal::Shortage;
use engine::log::{self, LogLimits};
use engine::shard::{Io, join_bounded};
use engine::time::Mono;
use node_storage::RecoverError;
use node_storage::checkpoints::{self, PRIVATE, high_watermarks};
use node_storage::member::{INCARNATIONS, note_incarnation, predecessors};
use node_storage::quorum_log::{Membership, QuorumLog, scrub};
use protocol::Uuid;
use raft::{DiskOp, OffsetAndEpoch};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::rc::Rc;

/// The logger name that `RUST_LOG` and `BROKER_LOGGER` settings refer to.
const LOGGER: &str = "node::cluster::files";

/// As for partitions, the first scrub begins at most this many milliseconds after startup.
const SCRUB_FIRST_MS: u64 = 60_000;

/// Takes the results of cluster I/O, and queues them for the shard's broker.
pub(crate) type ClusterSink = Rc<dyn Fn(ClusterInput<EngineChunk>)>;

/// The schedule of the next scrub of the metadata log.
#[derive(Clone, Copy)]
struct Scrub {
    due: Mono,
    interval_ms: u64,
    bytes_per_s: u64,
}

/// An operation on the metadata log.
pub enum Work {
    /// A disk operation of the Raft quorum.
    Op(DiskOp),
    /// Write a snapshot that this node has taken.
    Snapshot(OffsetAndEpoch, Vec<u8>),
}

/// The files of one shard, and the tasks that write them.
pub struct ClusterFiles {
    io: Io,
    /// The metadata log, on shard 0 and while no task is using it. It is not put back after a failure.
    log: Cell<Option<QuorumLog>>,
    work: RefCell<VecDeque<Work>>,
    /// A file of the log seems to be lost or corrupt, which the next task verifies.
    is_suspect: Cell<bool>,
    /// `None` while a scrub is running, or if scrubbing is off.
    scrub: Cell<Option<Scrub>>,
    /// The files that the last scrub found to be corrupt, which the next task verifies again.
    suspect_files: Cell<Vec<String>>,
    /// The node serves clients. Until then a full disk fails the start instead of delaying it.
    pub(crate) is_serving: Rc<Cell<bool>>,
    is_log_busy: Cell<bool>,
    /// The voters at the end of the metadata log, as of its last operation.
    pub(crate) membership: Cell<Option<Membership>>,
    /// The log's committed offset at that time.
    pub(crate) committed: Cell<Option<OffsetAndEpoch>>,
    high_watermarks: PathBuf,
    unwritten: Cell<Option<Vec<u8>>>,
    is_writing: Cell<bool>,
    /// The last write of the high watermarks has failed, which was logged.
    has_failed: Cell<bool>,
}

impl ClusterFiles {
    /// Opens the metadata log on shard 0, reads the checkpoints, and passes both to `broker`.
    pub(crate) async fn load<R>(
        io: &Io,
        me: ShardId,
        data: &Path,
        broker: &mut Broker<EngineStore<R>>,
    ) -> Result<(), RecoverError>
    where
        EngineStore<R>: Storage<Chunk = EngineChunk>,
    {
        let private = data.join(PRIVATE);
        let (mut log, mut metadata) = (None, FoundMetadata::default());
        if me == ShardId(0) {
            let settings = broker.image().settings();
            let (own, mut opened, mut noted) = (incarnation_id(settings), None, None);
            let dirs = broker.store().dirs().iter().zip(&settings.log_dirs);
            let dirs: Vec<_> = dirs.map(|(dir, state)| (!state.is_offline).then(|| dir.path.clone())).collect();
            let steps: [Pin<Box<dyn Future<Output = ()>>>; 2] = [
                Box::pin(async { opened = Some(QuorumLog::start(io, data, settings.cluster()).await) }),
                // An existing incarnations file shows that the log is shared, so it can be updated while the log opens.
                // Only its creation has to wait for the log.
                Box::pin(async {
                    if predecessors(io, data).await.is_ok_and(|it| !it.incarnations.is_empty()) {
                        noted = Some(record_incarnation(io, data, &dirs, own).await);
                    }
                }),
            ];
            join_bounded(steps.len(), steps).await;

            let Some((mut opened, mut found)) = opened.transpose()? else { unreachable!("both steps have ended") };
            opened.sizes = broker::internal::MetadataLogSizes::of(settings);
            if let Some((end, kraft_version)) = opened.loss() {
                broker.adopt_metadata_loss(end, kraft_version);
            }
            if !opened.is_private() {
                let noted =
                    if let Some(noted) = noted { noted } else { record_incarnation(io, data, &dirs, own).await };
                let (earlier, probe_contents) =
                    noted.map_err(|error| RecoverError::Home { path: private.join(INCARNATIONS), error })?;
                found.predecessors = earlier;
                broker.adopt_previous_run(probe_contents, opened.committed());
            }
            (log, metadata) = (Some(opened), found);
        }
        let high_watermarks = high_watermarks(io, data).await?;
        broker.adopt_cluster(metadata, high_watermarks);
        broker.store_mut().cluster = Some(Rc::new(ClusterFiles {
            io: io.clone(),
            log: Cell::new(log),
            work: RefCell::default(),
            is_suspect: Cell::default(),
            scrub: Cell::default(),
            suspect_files: Cell::default(),
            is_serving: Rc::default(),
            is_log_busy: Cell::default(),
            membership: Cell::default(),
            committed: Cell::default(),
            high_watermarks: checkpoints::path(data, me),
            unwritten: Cell::default(),
            is_writing: Cell::default(),
            has_failed: Cell::default(),
        }));
        Ok(())
    }

    /// Queues `work` behind earlier operations. Its result goes to `sink`.
    pub(crate) fn submit(self: Rc<Self>, work: Work, sink: ClusterSink) {
        self.work.borrow_mut().push_back(work);
        self.resume(sink);
    }

    pub(crate) fn schedule_scrub(&self, limits: &LogLimits) {
        let (interval_ms, bytes_per_s) = (limits.scrub_interval_ms, limits.scrub_bytes_per_s);
        let due = self.io.now().plus_millis(interval_ms.min(SCRUB_FIRST_MS));
        self.scrub.set((interval_ms > 0 && bytes_per_s > 0).then_some(Scrub { due, interval_ms, bytes_per_s }));
    }

    /// Looks for deleted files of the metadata log and, when due, for corrupt ones, unless the log is busy. The check
    /// does not hold the log, so it delays no Raft operation.
    pub(crate) async fn check_files(self: Rc<Self>, sink: ClusterSink) {
        let Some(log) = self.log.take() else { return };
        let (expected, dir) = (log.expected_files(), log.dir.clone());
        self.log.set(Some(log));

        let now = self.io.now();
        if expected.lost(&self.io).await.is_empty() {
            let Some(pass) = self.scrub.get().filter(|it| it.due <= now) else { return };
            self.scrub.set(None);
            let suspects = scrub(&self.io, &dir, pass.bytes_per_s).await;
            self.scrub.set(Some(Scrub { due: now.plus_millis(pass.interval_ms), ..pass }));
            if suspects.is_empty() {
                return;
            }
            self.suspect_files.set(suspects);
        }
        self.is_suspect.set(true);
        self.resume(sink);
    }

    fn resume(self: Rc<Self>, sink: ClusterSink) {
        let Some(mut log) = self.log.take() else { return };
        let (notify, is_serving) = (Rc::clone(&sink), Rc::clone(&self.is_serving));
        log.on_shortage = Some(Box::new(move || {
            notify(ClusterInput::MetadataDiskFull);
            is_serving.get()
        }));

        self.is_log_busy.set(true);
        self.io.clone().spawn(async move {
            let next = || self.work.borrow_mut().pop_front();
            loop {
                for name in self.suspect_files.take() {
                    log.confirm_corruption(name).await;
                }
                if self.is_suspect.take()
                    && let Err(error) = log.leave_lost_files().await
                {
                    return sink(ClusterInput::DiskFailed(format!("{}: {error}", log.dir.display())));
                }
                if log.take_loss() {
                    sink(ClusterInput::MetadataFilesLost);
                }

                let Some(work) = next() else { break };
                if let Some(membership) = self.membership.get() {
                    log.note_membership(membership);
                }
                if let Some(end) = self.committed.get() {
                    log.note_committed(end);
                }
                let done = match work {
                    Work::Op(op) => log.run(op).await.map(ClusterInput::Disk),
                    Work::Snapshot(id, bytes) => {
                        let stored = ClusterInput::SnapshotStored(id, bytes.len() as u64);
                        match log.store_snapshot(id, bytes).await {
                            // The log has the same records, or the next check of its files triggers another snapshot.
                            Err(error) if Shortage::of(&error).is_some() => continue,
                            Err(error) if log.is_only_voter() => {
                                tracing::warn!(
                                    target: LOGGER,
                                    "{}: {error}; without this snapshot startup replays more of the log",
                                    log.dir.display()
                                );
                                continue;
                            }
                            result => result.map(|()| stored),
                        }
                    }
                };
                match done {
                    Ok(input) => sink(input),
                    Err(error) => {
                        self.is_log_busy.set(false);
                        return sink(ClusterInput::DiskFailed(format!("{}: {error}", log.dir.display())));
                    }
                }
            }
            self.log.set(Some(log));
            self.is_log_busy.set(false);
        });
    }

    /// Writes the high watermark checkpoint. Of several that arrive during one write, only the last is written.
    ///
    /// Each write's result goes to `sink`. Salvaging a damaged log waits for that.
    pub(crate) fn write_high_watermarks(self: Rc<Self>, bytes: Vec<u8>, sink: ClusterSink) {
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
                        target: LOGGER,
                        "{}: {error}. Until a retry succeeds, a restart uses older high watermarks, and a damaged log that wins \
                         an unclean election stays offline",
                        self.high_watermarks.display()
                    );
                }
                sink(ClusterInput::HighWatermarksStored(written.is_ok().then_some(bytes)));
            }
            self.is_writing.set(false);
        });
    }

    /// Whether a stop should wait for the high watermarks or the metadata log.
    pub fn is_writing(&self) -> bool {
        self.is_writing.get() || self.is_log_busy.get()
    }
}

/// Records this process's incarnation id in the log directory `data`. Returns the earlier incarnations, and the
/// contents of each log directory's probe file. Offline directories are `None` in `dirs`.
async fn record_incarnation(
    io: &Io,
    data: &Path,
    dirs: &[Option<PathBuf>],
    own: Uuid,
) -> io::Result<(Predecessors, Vec<Vec<u8>>)> {
    let mut probe_contents = Vec::new();
    for dir in dirs {
        probe_contents.push(match dir {
            Some(dir) => disk_probe::read(io, dir).await,
            None => Vec::new(),
        });
    }

    Ok((note_incarnation(io, data, own).await?, probe_contents))
}
